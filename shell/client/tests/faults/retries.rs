use crate::member::{Act, LEARNER, NO_LEADER, SERVE, ScriptedMember, config, connected};
use client::{Client, Config};
use h2::Reason;
use proto::etcdserverpb as pb;

#[tokio::test]
async fn a_write_is_resent_only_if_it_was_not_processed_and_a_read_after_any_outage() {
    let bad_gateway = "rpc error: code = Unavailable desc = unexpected HTTP status code received from server: 502 (Bad Gateway)";
    for (first, write_error, is_read_retried) in [
        (Act::Reset(Reason::REFUSED_STREAM), None, true),
        (Act::ResetMidway(Reason::REFUSED_STREAM), Some("rpc error: code = Unavailable"), true),
        (Act::Reset(Reason::INTERNAL_ERROR), Some("rpc error: code = Internal"), true),
        (Act::Reset(Reason::CANCEL), Some("rpc error: code = Canceled"), true),
        (Act::Disconnect, Some("rpc error: code = Unavailable desc = error reading from server"), true),
        (Act::Http(502), Some(bad_gateway), true),
        (Act::Http(429), Some("rpc error: code = Unavailable"), true),
        (Act::Http(404), Some("rpc error: code = Unimplemented"), false),
        (Act::Http(200), Some("rpc error: code = Unknown"), false),
        (Act::Status(14, "etcdserver: request timed out"), Some("etcdserver: request timed out"), true),
        (Act::Status(8, "etcdserver: too many requests"), Some("etcdserver: too many requests"), false),
        (Act::Status(0, ""), Some("rpc error: code = Internal desc = the server sent no response"), false),
        (NO_LEADER, Some("etcdserver: no leader"), true),
        (LEARNER, Some("etcdserver: rpc not supported for learner"), false),
    ] {
        let member = ScriptedMember::start(move |rpc| if rpc.number == 0 { first } else { SERVE }).await;
        let client = Client::new(config(&[&member])).unwrap();
        let written = client.put(pb::PutRequest::default()).await.map_err(|error| error.to_string());
        match write_error {
            Some(text) => assert!(
                written.as_ref().is_err_and(|error| error.starts_with(text)),
                "{first:?}: {written:?}"
            ),
            None => assert!(written.is_ok(), "{first:?}: {written:?}"),
        }
        assert_eq!(member.acts("Put").len(), 1 + usize::from(write_error.is_none()), "{first:?}");
        assert_eq!(client.range(pb::RangeRequest::default()).await.is_ok(), is_read_retried, "{first:?}");
    }
}

#[tokio::test]
async fn a_write_and_a_stream_that_a_goaway_excludes_go_to_a_new_connection() {
    let member = ScriptedMember::start_after(3, |_| SERVE).await;
    Client::new(config(&[&member])).unwrap().put(pb::PutRequest::default()).await.unwrap();
    assert_eq!(member.acts("Put"), [SERVE]);
    let member = ScriptedMember::start_after(3, |_| SERVE).await;
    let client = Client::new(config(&[&member])).unwrap();
    client.forward_exchange("/etcdserverpb.Watch/Watch", client::Raw::default()).await.unwrap();
    assert_eq!(member.acts("Watch"), [SERVE]);
}

#[tokio::test]
async fn a_caller_that_requires_a_leader_hears_of_its_absence_only_from_the_cluster() {
    let (a, b) = (ScriptedMember::start(|_| SERVE).await, ScriptedMember::start(|_| SERVE).await);
    let client = connected(&[&a, &b]).await.with_require_leader(true);
    a.follow(|_| NO_LEADER);
    for _ in 0..4 {
        client.put(pb::PutRequest::default()).await.unwrap();
    }
    b.follow(|_| NO_LEADER);
    assert!(client.range(pb::RangeRequest::default()).await.unwrap_err().is_message("etcdserver: no leader"));
}

#[tokio::test]
async fn a_silent_connection_is_closed_after_its_ping_timeout() {
    use tokio::io::AsyncWriteExt as _;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = vec![listener.local_addr().unwrap().to_string()];
    let client = Client::new(Config { endpoints, call_timeout: None, ..config(&[]) }).unwrap();
    let server = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        socket.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
        let mut received = Vec::new();
        while !received.ends_with(b"key") {
            tokio::io::AsyncReadExt::read_buf(&mut socket, &mut received).await.unwrap();
            received.truncate(
                received.windows(3).position(|bytes| bytes == b"key").map_or(usize::MAX, |at| at + 3),
            );
        }
        tokio::time::pause();
        socket
    };
    let put = client.put(pb::PutRequest { key: "key".into(), ..Default::default() });
    let error = tokio::join!(put, server).0.unwrap_err().to_string();
    assert!(error.ends_with("keepalive ping failed to receive ACK within timeout"), "{error}");
}

#[tokio::test]
async fn a_server_that_sends_every_connection_away_is_not_dialed_in_a_tight_loop() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = vec![listener.local_addr().unwrap().to_string()];
    let call_timeout = Some(std::time::Duration::from_secs(1));
    let client = Client::new(Config { endpoints, call_timeout, ..config(&[]) }).unwrap();
    let mut dials = 0;
    let server = async {
        loop {
            let (mut socket, _) = listener.accept().await.unwrap();
            dials += 1;
            let (settings, goaway) = ([0, 0, 0, 4, 0, 0, 0, 0, 0], [0, 0, 8, 7, 0, 0, 0, 0, 0]);
            socket.write_all(&[&settings[..], &goaway, &[0; 8]].concat()).await.unwrap();
            let _closed = socket.read_to_end(&mut Vec::new()).await;
        }
    };
    tokio::select! {
        written = client.put(pb::PutRequest::default()) => assert_eq!(written, Err(client::Error::DeadlineExceeded)),
        () = server => {}
    }
    assert!(dials < 50, "{dials}");
}

#[tokio::test]
async fn a_read_that_times_out_while_it_retries_reports_its_last_failure() {
    static REPORTS: parking_lot::Mutex<Vec<String>> = parking_lot::Mutex::new(Vec::new());
    let balancer =
        ScriptedMember::start(|rpc| if rpc.method == "Status" { SERVE } else { Act::Http(503) }).await;
    let client = connected(&[&balancer]).await.on_behalf(None, Some(std::time::Duration::from_secs(2)));
    client.on_connect_failure(|_, cause| REPORTS.lock().push(cause.to_owned()));
    assert_eq!(client.range(pb::RangeRequest::default()).await, Err(client::Error::DeadlineExceeded));
    let reports = REPORTS.lock();
    assert!(reports.len() == 1 && reports[0].contains("503 (Service Unavailable)"), "{reports:?}");
}

#[tokio::test]
async fn a_write_that_is_dropped_while_it_waits_for_a_stream_is_never_sent() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = vec![listener.local_addr().unwrap().to_string()];
    let client = Client::new(Config { endpoints, ..config(&[]) }).unwrap();
    let put = |key: &'static str| {
        let client = client.clone();
        tokio::spawn(
            async move { client.put(pb::PutRequest { key: key.into(), ..Default::default() }).await },
        )
    };
    let first = put("first");
    let (socket, _) = listener.accept().await.unwrap();
    let handshake = h2::server::Builder::new().max_concurrent_streams(1).handshake::<_, bytes::Bytes>(socket);
    let mut server = handshake.await.unwrap();
    let (_request, mut occupied) = server.accept().await.unwrap().unwrap();
    let (sender, mut requests) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Some(Ok(request)) = server.accept().await {
            sender.send(request).unwrap();
        }
    });
    let abandoned = put("abandoned");
    tokio::task::yield_now().await;
    abandoned.abort();
    abandoned.await.unwrap_err();
    first.abort();
    assert_eq!(std::future::poll_fn(|cx| occupied.poll_reset(cx)).await.unwrap(), Reason::CANCEL);
    let _last = put("last");
    loop {
        let (request, _respond) = requests.recv().await.unwrap();
        if let Some(Ok(message)) = request.into_body().data().await {
            assert!(message.ends_with(b"last"), "{message:?}");
            break;
        }
    }
}
