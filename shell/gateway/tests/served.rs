//! The gateway in front of a server with a few methods: what goes over the connection, and how calls end.
#![allow(clippy::unwrap_used)]

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use grpc::{Code, Drain, Limits, Peer, Phase, Services, Status, serve_connection};
use net::Waiters;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    WatchRequest, WatchResponse,
};
use proto::mvccpb::{Event, KeyValue};
use proto::v3lockpb::{LockRequest, LockResponse};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::runtime::{Builder, LocalOptions};
use tokio::task::JoinHandle;

/// Range answers with `limit` pairs of 1,000 bytes, Put with an error, Lock never. Watch answers each creation, with
/// `start_revision` events, and then waits; LeaseKeepAlive answers each lease.
fn services(waiters: &Waiters<()>) -> Services {
    let mut services = Services::new();
    services.unary("etcdserverpb.KV", "Range", |request: RangeRequest, _| async move {
        let kv = KeyValue { key: request.key, value: vec![7; 1000].into(), ..Default::default() };
        let kvs = vec![kv; usize::try_from(request.limit).unwrap()];
        Ok(RangeResponse { kvs, ..Default::default() })
    });
    services.unary("etcdserverpb.KV", "Put", |_: PutRequest, _| async move {
        Err::<PutResponse, _>(Status::new(Code::InvalidArgument, "etcdserver: key is not provided"))
    });
    let of_locks = waiters.clone();
    services.unary("v3lockpb.Lock", "Lock", move |_: LockRequest, _| {
        let (_, waiting) = of_locks.register();
        async move {
            waiting.await;
            Ok(LockResponse::default())
        }
    });
    let of_watches = waiters.clone();
    services.stream("etcdserverpb.Watch", "Watch", move |mut requests, replies, _| {
        let (_, waiting) = of_watches.register();
        async move {
            while let Some(WatchRequest { request_union }) = requests.next().await? {
                if let Some(RequestUnion::CreateRequest(request)) = request_union {
                    let watch_id = request.watch_id;
                    let kv = KeyValue { value: vec![7; 1000].into(), ..Default::default() };
                    let event = Event { kv: Some(kv), ..Default::default() };
                    let events = vec![event; usize::try_from(request.start_revision).unwrap()];
                    replies.send(WatchResponse { watch_id, created: true, events, ..Default::default() })?;
                }
            }
            waiting.await;
            Ok(())
        }
    });
    services.stream("etcdserverpb.Lease", "LeaseKeepAlive", |mut requests, replies, _| async move {
        while let Some(LeaseKeepAliveRequest { id }) = requests.next().await? {
            if id == 0 {
                return Err(Status::new(Code::NotFound, "no lease"));
            }
            replies.send(LeaseKeepAliveResponse { id, ..Default::default() })?;
        }
        Ok(())
    });
    services
}

/// One connection to such a server.
struct Served {
    client: DuplexStream,
    connection: JoinHandle<()>,
    services: Rc<Services>,
    waiters: Waiters<()>,
    drain: Drain,
}

fn served<F: Future<Output = ()>>(test: impl FnOnce(Served) -> F) {
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default()).unwrap();
    let whole = async {
        let (client, io) = duplex(16 << 10);
        let waiters = Waiters::new();
        let mut services = services(&waiters);
        services.http(|request, connection| gateway::handle(request, connection, None));
        let (services, drain) = (Rc::new(services), Drain::new());
        let (serving, following) = (services.clone(), drain.clone());
        let connection = tokio::task::spawn_local(async move {
            serve_connection(io, serving, &Limits::default(), Rc::new(Peer::default()), &following).await;
        });
        test(Served { client, connection, services, waiters, drain }).await;
    };
    runtime
        .block_on(async { tokio::time::timeout(Duration::from_secs(60), whole).await.expect("test hangs") });
}

impl Served {
    async fn send(&mut self, path: &str, headers: &str, body: &str) {
        let length = body.len();
        let request =
            format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n{headers}\r\n{body}");
        self.client.write_all(request.as_bytes()).await.unwrap();
    }

    /// Reads until `end` has come.
    async fn read_to(&mut self, end: &str) -> String {
        let mut read = Vec::new();
        while !read.ends_with(end.as_bytes()) {
            let byte = self.client.read_u8().await;
            read.push(byte.unwrap_or_else(|_| panic!("ended behind {}", String::from_utf8_lossy(&read))));
        }
        String::from_utf8(read).unwrap()
    }

    /// Closes the client's end.
    async fn leave(&mut self) {
        drop(std::mem::replace(&mut self.client, duplex(1).0));
        settle().await;
    }

    fn handled(&self, method: &str, code: Code) -> u64 {
        self.services.stats().find(|stats| stats.path().ends_with(method)).unwrap().handled(code)
    }
}

/// Lets everything happen that can.
async fn settle() {
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
}

#[test]
fn calls_are_answered_one_after_the_other_on_a_connection() {
    served(async |mut served| {
        for _ in 0..3 {
            served.send("/v3/kv/range", "", r#"{"key":"Zm9v"}"#).await;
            let answer = served.read_to("\r\n\r\n{}").await;
            assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
            for header in ["Content-Type: application/json", "Grpc-Metadata-Content-Type: application/grpc"] {
                assert!(answer.contains(&format!("{header}\r\n")), "{answer}");
            }
            served.send("/v3/kv/put", "", "{}").await;
            let answer = served.read_to("}").await;
            assert!(answer.starts_with("HTTP/1.1 400 Bad Request\r\n"), "{answer}");
            let text = "etcdserver: key is not provided";
            assert!(
                answer.ends_with(&format!(r#"{{"error":"{text}","code":3,"message":"{text}"}}"#)),
                "{answer}"
            );
        }
        assert_eq!(
            (served.handled("/Range", Code::Ok), served.handled("/Put", Code::InvalidArgument)),
            (3, 3)
        );
        served.leave().await;
        assert_eq!(served.drain.connections(), 0);
    });
}

#[test]
fn a_long_answer_comes_in_pieces_and_is_whole() {
    served(async |mut served| {
        served.send("/v3/kv/range", "Connection: close\r\n", r#"{"key":"Zm9v","limit":10000}"#).await;
        let head = served.read_to("\r\n\r\n").await;
        assert!(head.contains("Transfer-Encoding: chunked\r\n"), "{head}");
        let mut body = String::new();
        loop {
            let size = served.read_to("\r\n").await;
            let size = usize::from_str_radix(size.trim_end(), 16).unwrap();
            let mut chunk = vec![0; size + 2];
            served.client.read_exact(&mut chunk).await.unwrap();
            body.push_str(str::from_utf8(&chunk[..size]).unwrap());
            if size == 0 {
                break;
            }
            assert!(size < 128 << 10, "a piece of {size} bytes");
        }
        let answer: serde_json::Value = serde_json::from_str(&body).unwrap();
        let kvs = answer["kvs"].as_array().unwrap();
        assert_eq!(kvs.len(), 10_000);
        assert!(kvs.iter().all(|kv| kv["key"] == "Zm9v" && kv["value"].as_str().unwrap().len() == 1336));
        assert_eq!(served.handled("/Range", Code::Ok), 1);
    });
}

#[test]
fn a_client_that_leaves_ends_its_call() {
    for (path, method) in [("/v3/lock/lock", "/Lock"), ("/v3/watch", "/Watch")] {
        served(async |mut served| {
            served.send(path, "", r#"{"create_request":{}}"#).await;
            settle().await;
            assert_eq!(served.waiters.len(), 1, "{path}");
            served.leave().await;
            assert_eq!(served.waiters.len(), 0, "{path}");
            assert_eq!(served.handled(method, Code::Cancelled), 1, "{path}");
            assert_eq!(served.drain.connections(), 0, "{path}");
        });
    }
}

#[test]
fn a_stream_answers_while_its_requests_come() {
    served(async |mut served| {
        let head = "POST /v3/watch HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n";
        served.client.write_all(head.as_bytes()).await.unwrap();
        for id in 1..=3 {
            let request = format!(r#"{{"create_request":{{"watch_id":{id}}}}}"#);
            let (first, rest) = request.split_at(9);
            for part in [first, rest] {
                let chunk = format!("{:x}\r\n{part}\r\n", part.len());
                served.client.write_all(chunk.as_bytes()).await.unwrap();
                settle().await;
            }
            let answer = served.read_to("}}\n\r\n").await;
            let line = format!("{{\"result\":{{\"watch_id\":\"{id}\",\"created\":true}}}}\n\r\n");
            assert!(answer.ends_with(&line), "{answer}");
        }
        // A server that stops does not wait for it.
        served.drain.advance(Phase::Draining);
        let answer = served.read_to("0\r\n\r\n").await;
        let line = concat!(
            r#"{"error":{"grpc_code":14,"http_code":503,"message":"etcdserver: server stopped","#,
            r#""http_status":"Service Unavailable","code":14}}"#
        );
        assert!(answer.contains(line), "{answer}");
        served.connection.await.unwrap();
    });
}

#[test]
fn an_error_is_a_status_before_the_first_answer_and_a_line_behind_it() {
    served(async |mut served| {
        let error = r#"{"error":{"grpc_code":5,"http_code":404,"message":"no lease","http_status":"Not Found","code":5}}"#;
        served.send("/v3/lease/keepalive", "", "{}").await;
        let answer = served.read_to("}}\n").await;
        assert!(answer.starts_with("HTTP/1.1 404 Not Found\r\n"), "{answer}");
        assert!(answer.ends_with(&format!("\r\n\r\n{error}\n")), "{answer}");
        served.send("/v3/lease/keepalive", "", r#"{"ID":1} {"ID":"2"} {} {"ID":3}"#).await;
        let answer = served.read_to("0\r\n\r\n").await;
        assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
        let lines: Vec<_> = answer.lines().filter(|line| line.starts_with('{')).collect();
        let expected = [r#"{"result":{"ID":"1"}}"#, r#"{"result":{"ID":"2"}}"#, error];
        assert_eq!(lines, expected);
    });
}

#[test]
fn requests_that_are_too_large_are_refused() {
    let message_max = Limits::default().message_received_max;
    // The message is too large; then the text already.
    for length in [message_max / 3 * 4 + 8, message_max * 4] {
        served(async |served| {
            let json = format!("{{\"key\":\"{}\"}}", "A".repeat(length / 4 * 4));
            let request =
                format!("POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n", json.len());
            let (mut reader, mut writer) = tokio::io::split(served.client);
            let sending = async {
                // The server may have had enough before the end.
                let _refused = writer.write_all(request.as_bytes()).await;
                let _refused = writer.write_all(json.as_bytes()).await;
            };
            let mut answer = [0; 32];
            let receiving = async { reader.read_exact(&mut answer).await.unwrap() };
            tokio::join!(sending, receiving);
            assert_eq!(&answer, b"HTTP/1.1 429 Too Many Requests\r\n");
        });
    }
}

#[test]
fn a_websocket_carries_the_same_calls() {
    served(async |mut served| {
        let handshake = concat!(
            "GET /v3/watch HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n",
            "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        served.client.write_all(handshake.as_bytes()).await.unwrap();
        let answer = served.read_to("\r\n\r\n").await;
        assert!(answer.starts_with("HTTP/1.1 101 Switching Protocols\r\n"), "{answer}");
        // The example of RFC 6455, section 1.3.
        assert!(answer.contains("Sec-Websocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"), "{answer}");
        let request = br#"{"create_request":{"watch_id":5}}"#;
        // A text message with a mask of zeros.
        let length = 0x80 | u8::try_from(request.len()).unwrap();
        served.client.write_all(&[&[0x81, length, 0, 0, 0, 0], &request[..]].concat()).await.unwrap();
        let expected = br#"{"result":{"watch_id":"5","created":true}}"#;
        let mut answer = vec![0; 2 + expected.len()];
        served.client.read_exact(&mut answer).await.unwrap();
        assert_eq!((answer[0], &answer[2..]), (0x81, &expected[..]));
        assert_eq!(served.waiters.len(), 1);
        served.leave().await;
        assert_eq!((served.waiters.len(), served.drain.connections()), (0, 0));
    });
}

#[test]
fn bytes_of_any_kind_are_answered() {
    for body in ["\0", "\u{feff}{}", "{\"key\":\"\\ud800\"}", "{\"a\":{]}", "{{{{"] {
        served(async |mut served| {
            served.send("/v3/kv/range", "", body).await;
            let answer = served.read_to("\r\n\r\n").await;
            assert!(answer.starts_with("HTTP/1.1 400 Bad Request\r\n"), "{body:?}: {answer}");
        });
    }
    served(async |mut served| {
        served.client.write_all(&[0xff; 64]).await.unwrap();
        served.connection.await.unwrap();
    });
}

#[test]
fn each_message_of_a_stream_is_one_chunk() {
    served(async |mut served| {
        let counts = [1, 1, 60, 5000, 1];
        let requests = counts.map(|count| format!(r#"{{"create_request":{{"start_revision":{count}}}}}"#));
        served.send("/v3/watch", "", &requests.concat()).await;
        served.read_to("\r\n\r\n").await;
        for count in counts {
            let size = usize::from_str_radix(served.read_to("\r\n").await.trim_end(), 16).unwrap();
            let mut chunk = vec![0; size + 2];
            served.client.read_exact(&mut chunk).await.unwrap();
            let message: serde_json::Value = serde_json::from_slice(&chunk).unwrap();
            assert_eq!(message["result"]["events"].as_array().unwrap().len(), count);
        }
    });
}
