//! Peer connections that stop moving without being closed.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use grpc::{BodyWriter, Drain, Limits, Services, serve_connection};
use http::{HeaderMap, Method};
use node::Input;
use proto::raftpb::{Entry, Message};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::{sleep, timeout};
use types::MemberId;

use crate::client::{Client, Dialing, Error, STALL_TIMEOUT, request, upload};
use crate::frames::Kind;
use crate::headers::Identity;
use crate::streams::await_frame;
use crate::transport::tests::transport_to;
use crate::transport::{ToPeers, Transport};

const SECOND: Duration = Duration::from_secs(1);

/// Connects to `transport` as member 2 and sends the head of a request. The task ends with the connection.
pub(crate) async fn call(
    transport: &Rc<Transport>,
    line: &str,
    body_bytes: usize,
) -> (DuplexStream, JoinHandle<()>) {
    let mut services = Services::new();
    let serving = transport.clone();
    services.http(move |request, connection| {
        let transport = serving.clone();
        async move { transport.answer(request, &connection).await }
    });
    let (mut socket, io) = duplex(4096);
    let connection = spawn_local(async move {
        serve_connection(io, Rc::new(services), &Limits::default(), Rc::default(), &Drain::new()).await;
    });
    let mut head = format!("{line} HTTP/1.1\r\nContent-Length: {body_bytes}\r\n");
    let caller = Identity { own: MemberId(2), ..transport.identity().clone() };
    for (name, value) in &caller.request_headers(Some(MemberId(1))) {
        head += &format!("{name}: {}\r\n", value.to_str().unwrap());
    }
    socket.write_all((head + "\r\n").as_bytes()).await.unwrap();
    (socket, connection)
}

pub(crate) async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

#[tokio::test(start_paused = true)]
async fn a_stream_outlives_a_slow_reader_but_not_a_stalled_one() {
    let test = async {
        let (transport, told) = transport_to(Vec::new());
        let (mut socket, connection) = call(&transport, "GET /raft/stream/message/2", 0).await;
        socket.read_u8().await.unwrap();
        let entries = vec![Entry { data: Bytes::from(vec![0; 1 << 20]).into(), ..Entry::default() }];
        transport.obey(ToPeers::Send(vec![Message { to: 2, entries, ..Message::default() }; 4]));
        for _ in 0..5 {
            sleep(transport.timeouts().write - SECOND).await;
            socket.read_exact(&mut [0; 4096]).await.unwrap();
        }
        assert!(told.borrow().is_empty() && !connection.is_finished());
        sleep(transport.timeouts().write + SECOND).await;
        assert!(connection.is_finished());
        assert!(matches!(told.borrow()[..], [Input::Unreachable(MemberId(2))]));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_body_stalls_is_rejected() {
    let test = async {
        let (transport, _) = transport_to(Vec::new());
        for (line, limit) in
            [("POST /raft", transport.timeouts().read), ("POST /raft/snapshot", STALL_TIMEOUT)]
        {
            let (mut socket, _connection) = call(&transport, line, 100).await;
            let mut response = String::new();
            timeout(limit + SECOND, socket.read_to_string(&mut response)).await.expect(line).unwrap();
            assert!(response.starts_with("HTTP/1.1 400"), "{line}: {response}");
        }
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn a_missed_keep_alive_is_reported_to_raft_before_the_stream_times_out() {
    let tasks = LocalSet::new();
    let _entered = tasks.enter();
    for (silence_ms, is_reported, survives) in
        [(1700, false, true), (2100, true, true), (4900, true, true), (5100, true, false)]
    {
        let (transport, told) = transport_to(Vec::new());
        let frame = sleep(Duration::from_millis(silence_ms));
        assert_eq!(await_frame(&transport, MemberId(2), Kind::Message, frame).await.is_ok(), survives);
        assert_eq!(matches!(told.borrow()[..], [Input::Unreachable(MemberId(2))]), is_reported);
    }
}

/// How an upload of `kib` KiB ends whose receiver never reads.
async fn stalled_upload(kib: usize) -> Error {
    let (_listener, url) = listen().await;
    let client = Client::new(Dialing { timeout: 60 * SECOND, source: None, tls: None });
    let mut sender = client.connect(&url).await.unwrap();
    tokio::time::pause();
    let body = move |writer: BodyWriter| async move {
        for _ in 0..kib {
            writer.write(Bytes::from_static(&[0; 1024])).await;
        }
        Ok(())
    };
    let request = request(Method::POST, "/raft/snapshot", HeaderMap::new(), body);
    let uploading = upload(&mut sender, &url, request, SECOND, 100);
    timeout(1000 * STALL_TIMEOUT, uploading).await.expect("the upload hangs").unwrap_err()
}

#[tokio::test]
async fn an_upload_that_fills_the_socket_times_out() {
    let error = LocalSet::new().run_until(stalled_upload(usize::MAX)).await;
    assert!(error.to_string().contains("write timeout"), "{error}");
}

#[tokio::test]
async fn an_upload_that_fits_the_socket_and_gets_no_response_times_out() {
    let error = LocalSet::new().run_until(stalled_upload(1)).await;
    assert!(matches!(error, Error::Timeout), "{error}");
}

#[tokio::test]
async fn a_stream_is_dialled_again_when_its_rejection_stalls() {
    let test = async {
        let (listener, url) = listen().await;
        let _transport = transport_to(vec![url]);
        let (mut open, mut attempts) = (Vec::new(), 0);
        while attempts < 2 {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut head = [0; 4096];
            let count = socket.read(&mut head).await.unwrap();
            attempts += usize::from(head[..count].starts_with(b"GET /raft/stream/message/"));
            socket.write_all(b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 9\r\n\r\n").await.unwrap();
            open.push(socket);
        }
    };
    timeout(60 * SECOND, LocalSet::new().run_until(test)).await.expect("the stream reader hangs");
}
