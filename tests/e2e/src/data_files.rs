//! A running member keeps access to its files, or stops.

use interop::{MemberSlot, Programs, Server, free_ports, wait_until};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

/// Whether a put on this connection is acknowledged.
fn put(mut connection: &TcpStream) -> bool {
    let request = b"POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 14\r\n\r\n{\"key\":\"YQ==\"}";
    let mut lines = BufReader::new(connection).lines().map_while(Result::ok);
    // The rest of the previous response may come first.
    connection.write_all(request).is_ok()
        && lines.find(|line| line.contains("HTTP/1.1 ")).is_some_and(|line| line.ends_with("200 OK"))
}

fn connect(address: &str) -> TcpStream {
    let connection = TcpStream::connect(address).expect("the member listens");
    connection.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout can be set");
    connection
}

#[test]
fn a_member_stops_when_its_files_are_moved_or_replaced() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    for (part, is_replaced) in [("member/wal", false), ("member/snap", false), ("member", true)] {
        let slot = MemberSlot::new("moved");
        let mut member = slot.start(&programs.path("etcd"), &[]);
        let connection = connect(&slot.endpoint());
        assert!(put(&connection));
        let (path, copy) = (slot.data().join(part), slot.path().join("copy"));
        interop::copy(&path, &copy);
        std::fs::rename(&path, slot.path().join("aside")).expect("it can be moved");
        if is_replaced {
            std::fs::rename(&copy, &path).expect("it can be moved");
        }
        wait_until(&format!("{part}: a put fails"), || !put(&connection));
        assert_eq!(member.wait().code(), Some(1), "{part}");
        assert!(member.log().contains("while in use"), "{part}: {}", member.log());
    }
}

#[test]
fn connections_leaked_on_every_listener_leave_descriptors_for_files() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("descriptors");
    let [http, metrics] = free_ports().map(|port| format!("127.0.0.1:{port}"));
    let urls = [
        format!("--listen-client-http-urls=http://{http}"),
        format!("--listen-metrics-urls=http://{metrics}"),
    ];
    let etcd = slot.command(&programs.path("etcd"), &["--snapshot-count=5", &urls[0], &urls[1]]);
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -n 128 && exec \"$0\" \"$@\""]).arg(etcd.get_program()).args(etcd.get_args());
    let mut member = Server::start(limited, slot.path());
    let writer = connect(&http);
    assert!(put(&writer));
    let addresses = [&slot.endpoint(), &http, &metrics, &slot.peer()];
    let leaked: Vec<_> = (0..70).flat_map(|_| addresses.map(|address| connect(address))).collect();
    member.wait_for("accept failed");
    // Each snapshot opens files.
    assert!((0..100).all(|_| put(&writer)), "{}", member.log());
    drop(leaked);
    assert!(put(&connect(&http)), "{}", member.log());
}
