//! Clients that hang up early, or read only the first event of a watch response.

use crate::curl;
use interop::{Cluster, MemberSlot, Programs, ours};
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

fn send(endpoint: &str, request: &[u8]) -> TcpStream {
    let mut socket = TcpStream::connect(endpoint.trim_start_matches("http://")).expect("the member listens");
    socket.set_read_timeout(Some(Duration::from_secs(60))).expect("the timeout is valid");
    socket.write_all(request).expect("the member reads");
    socket
}

fn post(endpoint: &str, path: &str, body: &str) -> TcpStream {
    let request =
        format!("POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    send(endpoint, request.as_bytes())
}

#[test]
fn writes_that_wait_for_a_leader_end_with_their_clients() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let own = ours("etcd");
    let mut cluster = Cluster::start("abandoned", &[&own, &own], &["--enable-v2"]);
    let endpoint = cluster.endpoint(0);
    let metrics = format!("{endpoint}/metrics");
    curl::expect(&format!(r#"{endpoint}/v3/lease/grant -d {{"ID":7,"TTL":600}}"#), "200 ");
    curl::poll(&format!("{endpoint}/v2/keys/earlier -d value=1"), "201 ");
    cluster.kill(1);
    curl::poll(&metrics, "\netcd_server_has_leader 0\n");

    // Clients that stay get the HTTP statuses and errors of Go etcd 3.7.
    let patient = [
        ("kv/put", r#"{"key":"cHV0"}"#, "504 ", "context deadline exceeded"),
        ("lock/unlock", r#"{"key":"cHV0"}"#, "504 ", "context deadline exceeded"),
        ("lease/timetolive", r#"{"ID":7}"#, "503 ", "etcdserver: no leader"),
    ];
    std::thread::scope(|scope| {
        for (path, body, status, text) in patient {
            let request = format!("{endpoint}/v3/{path} -d {body}");
            scope.spawn(move || {
                let response = curl::curl(&request);
                assert!(response.starts_with(status) && response.contains(text), "{path}: {response}");
            });
        }
    });

    programs.go_etcdctl(&endpoint).run(&["--command-timeout=500ms", "put", "grpc", "late"]);
    let clients = [
        post(&endpoint, "/v3/kv/txn", r#"{"success":[{"request_put":{"key":"anNvbg=="}}]}"#),
        post(&endpoint, "/v3/lock/lock", r#"{"name":"bG9jaw==","lease":7}"#),
        post(&endpoint, "/v2/keys/late?value=1", ""),
    ];
    curl::poll(&metrics, "\netcd_server_proposals_pending 3\n");
    drop(clients);
    curl::poll(&metrics, "\netcd_server_proposals_pending 0\n");
    // The transaction was cancelled, and has not merely timed out.
    let cancelled =
        r#"grpc_code="Canceled",grpc_method="Txn",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1"#;
    curl::expect(&metrics, cancelled);

    cluster.run(1, &own, &[]);
    curl::poll(&format!(r#"{endpoint}/v3/kv/put -d {{"key":"bmV3"}}"#), "200 ");
    assert_eq!(programs.go_etcdctl(&endpoint).ok(&["get", "", "--prefix", "--keys-only"]).trim(), "new");
    curl::expect(&format!("{endpoint}/v2/keys/late"), "404 ");
}

/// The payload of the next WebSocket frame.
fn next_frame(socket: &mut BufReader<TcpStream>) -> Vec<u8> {
    let mut read = |length: usize| {
        let mut bytes = vec![0; length];
        socket.read_exact(&mut bytes).expect("the frame is whole");
        bytes
    };
    let length = match read(2)[1] {
        126 => read(2).iter().fold(0, |length, byte| length << 8 | usize::from(*byte)),
        length => usize::from(length),
    };
    read(length)
}

#[test]
fn json_and_websocket_watchers_get_one_response_per_revision() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7"]) else { return };
    let create = r#"{"create_request":{"key":"aw=="}}"#;
    let handshake = "GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                     Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
    for program in ["etcd-3.7", "etcd"] {
        let slot = MemberSlot::new(&format!("first-event-{program}"));
        let (_server, endpoint) = (slot.start(&programs.path(program), &[]), slot.endpoint());
        let lines = BufReader::new(post(&endpoint, "/v3/watch", create)).lines().map(Result::unwrap);
        let mut lines = lines.filter(|line| line.starts_with('{'));
        let mut socket = BufReader::new(send(&endpoint, handshake.as_bytes()));
        assert!((&mut socket).lines().any(|line| line.unwrap().is_empty()));
        let frame = [&[0x81, 0x80 | create.len() as u8, 0, 0, 0, 0], create.as_bytes()].concat();
        socket.get_mut().write_all(&frame).unwrap();
        let mut next_responses = || {
            [lines.next().unwrap().into_bytes(), next_frame(&mut socket)]
                .map(|json| serde_json::from_slice::<Value>(&json).unwrap()["result"].take())
        };
        assert!(next_responses().iter().all(|response| response["created"] == true));

        let _writers = [(); 60].map(|()| post(&endpoint, "/v3/kv/put", r#"{"key":"aw=="}"#));
        for revision in (2..62).map(|revision| revision.to_string()) {
            for response in next_responses() {
                assert_eq!(response["header"]["revision"], revision, "{program}: {response}");
                assert_eq!(response["events"][0]["kv"]["mod_revision"], revision, "{program}: {response}");
            }
        }
    }
}
