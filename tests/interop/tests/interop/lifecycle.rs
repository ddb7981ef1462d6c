//! Starting with the flags that etcd's own tests pass, and ending by signals.

use interop::{Cluster, MemberSlot, Programs, ours};
use rustix::process::Signal;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;
use std::time::Duration;

/// etcd's own suites start every server like this (one member, TLS between peers, plain clients).
#[test]
fn the_peer_port_answers_over_tls() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("tls").with_peer_tls();
    let peer = slot.peer_url();
    let command =
        slot.command(&ours("etcd"), &["--peer-auto-tls", "--feature-gates=StopGRPCServiceOnDefrag=true"]);
    let server = interop::Server::start(command, slot.path());
    let version = Command::new("curl").args(["--silent", "--insecure", &format!("{peer}/version")]).output();
    let version = String::from_utf8(version.expect("curl is installed").stdout).expect("an answer is text");
    assert!(version.starts_with("{\"etcdserver\":\"3.7.5\""), "{version}");
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    assert_eq!(etcdctl.ok(&["put", "foo", "bar"]), "OK\n");
    let (_, log) = server.end_with(Signal::TERM);
    assert!(log.contains("feature gate has no effect yet"), "the feature gate is named:\n{log}");
}

#[test]
fn a_configuration_file_starts_the_same_member_here_and_there() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("file");
    let (client, peer) = (slot.endpoint(), slot.peer());
    let file = slot.path().join("etcd.yml");
    let text = format!(
        "name: filed\ndata-dir: {}\nlisten-client-urls: http://{client}\nadvertise-client-urls: http://{client}\n\
         listen-peer-urls: http://{peer}\ninitial-advertise-peer-urls: http://{peer}\n\
         initial-cluster: filed=http://{peer}\ninitial-cluster-token: filed\nheartbeat-interval: 50\n\
         client-transport-security: {{auto-tls: false}}\nquota-backend-bytes: 1000000000\n",
        slot.data().display()
    );
    std::fs::write(&file, text).expect("a file can be written");
    let members = [ours("etcd"), programs.path("etcd-3.7")].map(|program| {
        let mut command = Command::new(program);
        command.arg("--config-file").arg(&file);
        let server = interop::Server::start(command, slot.path());
        let etcdctl = programs.go_etcdctl(&client);
        let listed = etcdctl.ok(&["member", "list"]);
        server.stop();
        listed
    });
    assert_eq!(members[0], members[1]);
    assert!(members[0].contains("started, filed"), "{}", members[0]);
}

#[test]
fn a_signal_stops_the_server_in_order_and_ends_it() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    for (signal, number) in [(Signal::TERM, 15), (Signal::INT, 2)] {
        let slot = MemberSlot::new("signal");
        let server = slot.start(&ours("etcd"), &[]);
        let (status, log) = server.end_with(signal);
        assert_eq!(status.signal(), Some(number), "{status}");
        for line in ["received signal; shutting down", "closing etcd server", "closed etcd server"] {
            assert!(log.contains(line), "no {line:?} in\n{log}");
        }
    }
}

/// The shutdown waits for RPCs in flight, here a client that never ends its request.
#[test]
fn a_repeated_signal_does_not_cut_the_shutdown_short() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("second");
    let mut server = slot.start(&ours("etcd"), &[]);
    let mut client = TcpStream::connect(slot.endpoint()).expect("the client port is bound");
    // The preface of HTTP/2, empty settings, and the headers of a put whose body never comes.
    client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").expect("the preface is taken");
    let path = b"/etcdserverpb.KV/Put";
    let mut headers = vec![0x83, 0x86, 0x41, 1, b'x', 0x44, 20];
    headers.extend_from_slice(path);
    headers.extend_from_slice(&[0x5f, 16]);
    headers.extend_from_slice(b"application/grpc");
    let mut frame = vec![0, 0, u8::try_from(headers.len()).expect("short"), 1, 4, 0, 0, 0, 1];
    frame.extend_from_slice(&headers);
    client.write_all(&frame).expect("the headers are taken");
    let mut first = [0; 9];
    client.read_exact(&mut first).expect("the server answers with its settings");
    server.signal(Signal::TERM);
    server.wait_for("received signal; shutting down");
    // As `while kill $pid; do sleep 1; done` does.
    std::thread::sleep(Duration::from_millis(1100));
    server.signal(Signal::TERM);
    drop(client);
    let status = server.wait();
    assert_eq!(status.signal(), Some(15), "{status}");
    assert!(server.log().contains("closed etcd server"), "{}", server.log());
}

#[test]
fn user_signals_are_ignored() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("user-signals");
    let server = slot.start(&ours("etcd"), &[]);
    server.signal(Signal::USR1);
    server.signal(Signal::USR2);
    assert_eq!(server.stop().signal(), Some(15));
}

#[test]
fn flags_are_taken_as_etcd_takes_them() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let outcome = programs.run("etcd", &["--no-such-flag"]);
    assert_eq!(outcome.code(), 2, "{outcome:?}");
    assert!(outcome.stderr.contains("flag provided but not defined: -no-such-flag"), "{outcome:?}");
    let slot = MemberSlot::new("flags");
    let client = format!("--listen-client-urls=http://{}", slot.endpoint());
    // The last one wins.
    let server = slot.start(
        &ours("etcd"),
        &["--listen-client-urls=http://127.0.0.1:1", &client, "--auth-token=simple", "-max-wals", "3"],
    );
    server.stop();
}

/// systemd restarts a `Type=notify` service that exits with another code than 0, or before it has notified.
#[test]
fn a_removed_member_exits_as_a_success_for_systemd() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let (own, slot) = (ours("etcd"), MemberSlot::new("removed"));
    let flags = ["--strict-reconfig-check=false"];
    let mut cluster = Cluster::start("removed", &[own.as_path(); 3], &flags);
    let path = slot.path().join("notify");
    let manager = UnixDatagram::bind(&path).unwrap();
    manager.set_nonblocking(true).unwrap();
    let etcdctl = programs.go_etcdctl(&cluster.endpoint(0));
    let ctl = |args: &[&str]| etcdctl.run(args);
    let list = ctl(&["member", "list"]).expect_success();
    let remove = |name: &str| {
        let line = list.lines().find(|line| line.split(", ").nth(2) == Some(name)).unwrap();
        ctl(&["member", "remove", line.split(',').next().unwrap()]).expect_success();
    };
    // The third misses its removal. The second may apply its own.
    cluster.stop(2);
    ctl(&["put", "k", "v"]).expect_success();
    remove("m3");
    remove("m2");
    assert!(cluster.server(1).wait().success());
    for index in [1, 2, 1, 2] {
        cluster.spawn(index, &own, &[("NOTIFY_SOCKET", path.to_str().unwrap())]);
        let (status, log) = (cluster.server(index).wait(), cluster.server(index).log());
        assert!(status.success() && log.contains("permanently removed from the cluster"), "{status}: {log}");
        let mut message = [0; 7];
        // A slow start extends its timeout first.
        while manager.recv(&mut message).is_ok() && &message == b"EXTEND_" {}
        assert_eq!(&message, b"READY=1");
    }
}
