//! A new user's first steps: start a member without flags, try each etcdctl command, run a cluster, press Ctrl-C.

#[path = "../../../core/config/tests/integration/flags_of_3_5.rs"]
mod flags_of_3_5;

use interop::{MemberSlot, Outcome, Programs, Scratch, Server, isolated_script, ours, skip};
use rustix::process::Signal;
use std::net::TcpListener;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A server without arguments takes these; two tests cannot have them at once.
static DEFAULT_PORTS: Mutex<()> = Mutex::new(());

/// `None` if somebody else's server holds the ports.
fn default_ports() -> Option<MutexGuard<'static, ()>> {
    let guard = DEFAULT_PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    if (2379..=2386).any(|port| TcpListener::bind(("127.0.0.1", port)).is_err()) {
        skip("one of the ports from 2379 to 2386 is taken");
        return None;
    }
    Some(guard)
}

fn start_without_arguments(scratch: &Scratch) -> Server {
    let mut command = Command::new(ours("etcd"));
    command.current_dir(scratch.path());
    Server::start(command, scratch.path())
}

#[test]
fn version_has_the_four_lines_that_scripts_read() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let output = programs.run("etcd", &["--version"]).expect_success();
    let lines: Vec<&str> = output.lines().collect();
    assert_eq!(lines.first(), Some(&"etcd Version: 3.7.5"));
    for label in ["Git SHA: ", "Go Version: ", "Go OS/Arch: linux/"] {
        assert!(lines.iter().any(|line| line.starts_with(label)), "no {label:?} in\n{output}");
    }
}

#[test]
fn a_server_without_arguments_has_etcds_ids_directories_and_log() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let Some(_ports) = default_ports() else { return };
    let scratch = Scratch::new("no-arguments");
    let server = start_without_arguments(&scratch);
    assert!(scratch.path().join("default.etcd/member/wal").is_dir());
    assert!(scratch.path().join("default.etcd/member/snap/db").is_file());
    let (status, log) = server.end_with(Signal::INT);
    assert_eq!(status.signal(), Some(2), "{status}");
    assert!(log.contains("received signal; shutting down"), "{log}");
    for id in ["8e9e05c52164694d", "cdf818194e3a8c32"] {
        assert!(log.contains(id), "no {id} in\n{log}");
    }
    for line in log.lines() {
        let fields: serde_json::Value =
            serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        for name in ["level", "ts", "caller", "msg"] {
            assert!(fields[name].as_str().is_some_and(|text| !text.is_empty()), "no {name} in {line}");
        }
    }
}

/// Checks the exact output of the basic key-value commands.
fn tour(etcdctl: &str) {
    let Some(programs) = Programs::find(&["etcd", etcdctl]) else { return };
    let Some(_ports) = default_ports() else { return };
    let scratch = Scratch::new("tour");
    let server = start_without_arguments(&scratch);
    let check = |arguments: &[&str], input: &str, expected: &str| {
        let all = [&["--endpoints=127.0.0.1:2379"], arguments].concat();
        let Outcome { stdout, stderr, status, .. } = programs.run_with_input(etcdctl, &all, input);
        assert!(status.success(), "{arguments:?}: {status}\n{stderr}");
        assert_eq!(stdout, expected, "{arguments:?}");
    };
    check(&["put", "foo", "Hello, World"], "", "OK\n");
    check(&["get", "foo"], "", "foo\nHello, World\n");
    let (cluster, member) = (0xcdf8_1819_4e3a_8c32_u64, 0x8e9e_05c5_2164_694d_u64);
    let header = format!(r#"{{"cluster_id":{cluster},"member_id":{member},"revision":2,"raft_term":2}}"#);
    let pair =
        r#"{"key":"Zm9v","create_revision":2,"mod_revision":2,"version":1,"value":"SGVsbG8sIFdvcmxk"}"#;
    let json = format!("{{\"header\":{header},\"kvs\":[{pair}],\"count\":1}}\n");
    check(&["--write-out=json", "get", "foo"], "", &json);
    for number in 1..=3 {
        check(&["put", &format!("web{number}"), &format!("value{number}")], "", "OK\n");
    }
    check(&["get", "web", "--prefix"], "", "web1\nvalue1\nweb2\nvalue2\nweb3\nvalue3\n");
    check(&["put", "key", "myvalue"], "", "OK\n");
    check(&["put", "k1", "value1"], "", "OK\n");
    check(&["put", "k2", "value2"], "", "OK\n");
    check(&["del", "k", "--prefix"], "", "3\n");
    check(&["put", "user1", "bad"], "", "OK\n");
    let typed = "value(\"user1\") = \"bad\"\n\ndel user1\n\nput user1 good\n\n";
    let answered =
        "compares:\nsuccess requests (get, put, del):\nfailure requests (get, put, del):\nSUCCESS\n\n1\n";
    check(&["txn", "--interactive"], typed, answered);
    check(&["get", "user1"], "", "");
    let snapshot = scratch.path().join("my.db").display().to_string();
    let save = |endpoints| programs.run(etcdctl, &[endpoints, "snapshot", "save", &snapshot]);
    assert_ne!(save("--endpoints=").code(), 0, "an unset variable chooses no member");
    assert!(
        save("--endpoints=127.0.0.1:2379")
            .expect_success()
            .contains(&format!("Snapshot saved at {snapshot}\n"))
    );
    server.stop();
}

#[test]
fn the_tour_works_with_gos_etcdctl() {
    tour("etcdctl-3.7");
}

#[test]
fn the_tour_works_with_our_etcdctl() {
    tour("etcdctl");
}

/// With one endpoint: watch, leases, lock, election, status, snapshot.
fn second_tour(etcdctl: &str) {
    let Some(programs) = Programs::find(&["etcd", etcdctl, "etcdctl"]) else { return };
    let slot = MemberSlot::new("second-tour");
    let server = slot.start(&ours("etcd"), &[]);
    let client = programs.etcdctl_named(etcdctl, &slot.endpoint());
    let run = |arguments: &[&str]| client.ok(arguments);
    let begin = |arguments: &[&str]| Server::spawn(client.command(arguments), slot.path());

    // A watcher says nothing until there is an event, so the first put is one that it may miss.
    let mut watch = begin(&["watch", "stock", "--prefix", "--rev=2"]);
    run(&["put", "stock1", "10"]);
    run(&["put", "stock2", "20"]);
    watch.wait_for("20\n");
    assert_eq!(watch.log(), "PUT\nstock1\n10\nPUT\nstock2\n20\n");
    watch.stop();

    let granted = run(&["lease", "grant", "5"]);
    let lease = granted.split(' ').nth(1).expect("the second word is the lease").to_owned();
    assert_eq!(granted, format!("lease {lease} granted with TTL(5s)\n"));
    assert_eq!(run(&["put", "sample", "value", &format!("--lease={lease}")]), "OK\n");
    let mut keep_alive = begin(&["lease", "keep-alive", &lease]);
    let line = format!("lease {lease} keepalived with TTL(5)\n");
    // More of them than the lease would live without.
    keep_alive.wait_for(&line.repeat(5));
    assert_eq!(run(&["get", "sample"]), "sample\nvalue\n");
    keep_alive.stop();
    let mut watch = begin(&["watch", "sample", "--rev=2"]);
    watch.wait_for("DELETE\nsample\n");
    assert_eq!(run(&["get", "sample"]), "");
    watch.stop();
    if etcdctl == "etcdctl" {
        // A doubled word is accepted; Go's etcdctl shows its help.
        let granted = run(&["lease", "grant", "60"]);
        let lease = granted.split(' ').nth(1).expect("the second word is the lease");
        assert_eq!(run(&["lease", "lease", "revoke", lease]), format!("lease {lease} revoked\n"));
    }

    let mut first = begin(&["lock", "mutex1"]);
    first.wait_for("mutex1/");
    let mut second = begin(&["lock", "mutex1"]);
    let waits = ["get", "mutex1/", "--prefix", "--count-only", "--write-out=fields"];
    while !run(&waits).contains("\"Count\" : 2") {}
    assert_eq!(second.log(), "");
    assert_eq!(first.end_with(Signal::INT).0.code(), Some(0));
    second.wait_for("mutex1/");
    second.end_with(Signal::INT);

    let mut leader = begin(&["elect", "one", "p1"]);
    leader.wait_for("p1\n");
    let mut next = begin(&["elect", "one", "p2"]);
    leader.end_with(Signal::INT);
    next.wait_for("p2\n");
    next.end_with(Signal::INT);

    assert!(run(&["--write-out=table", "endpoint", "status"]).contains("IS LEADER"));
    assert!(run(&["--write-out=table", "endpoint", "healt"]).contains("TOOK"));
    let snapshot = slot.path().join("my.db").display().to_string();
    assert!(run(&["snapshot", "save", &snapshot]).contains(&format!("Snapshot saved at {snapshot}\n")));
    // 3.7.1 has moved this to another program; ours does it still.
    let status = programs.run("etcdctl", &["--write-out=table", "snapshot", "status", &snapshot]);
    assert!(status.expect_success().contains("TOTAL KEYS"));
    server.stop();
}

#[test]
fn the_second_half_of_the_tour_works_with_gos_etcdctl() {
    second_tour("etcdctl-3.7");
}

#[test]
fn the_second_half_of_the_tour_works_with_our_etcdctl() {
    second_tour("etcdctl");
}

/// Bootstraps three members and replaces the second.
fn cluster_script(etcdctl: &str) {
    let Some(programs) = Programs::find(&["etcd", etcdctl]) else { return };
    let Some(mut command) = isolated_script("cluster", include_str!("cluster.sh"), &[]) else { return };
    let scratch = Scratch::new("cluster-script");
    let bin = scratch.path().join("bin");
    std::fs::create_dir(&bin).expect("a directory can be made");
    for (name, program) in [("etcd", "etcd"), ("etcdctl", etcdctl)] {
        std::os::unix::fs::symlink(programs.path(program), bin.join(name)).expect("a link can be made");
    }
    let Outcome { stdout, stderr, .. } = programs.run_command(command.current_dir(scratch.path()));
    let expected = "\
264ae6bc59e99892, started, m1, http://127.0.0.1:2380, http://127.0.0.1:2379, false
5f34407dddde893e, started, m3, http://127.0.0.1:2384, http://127.0.0.1:2383, false
8231876619f7abe6, started, m2, http://127.0.0.1:2382, http://127.0.0.1:2381, false
client used endpoints:
127.0.0.1:2379,127.0.0.1:2381,127.0.0.1:2383
OK
foo
Hello, World
Member 8231876619f7abe6 removed from cluster ce90bd7e57c20800
m2 ended with 0
264ae6bc59e99892, started, m1, http://127.0.0.1:2380, http://127.0.0.1:2379, false
5f34407dddde893e, started, m3, http://127.0.0.1:2384, http://127.0.0.1:2383, false
Member ID added to cluster ce90bd7e57c20800

ETCD_NAME=\"m4\"
ETCD_INITIAL_CLUSTER=\"m1=http://127.0.0.1:2380,m3=http://127.0.0.1:2384,m4=http://127.0.0.1:2386\"
ETCD_INITIAL_ADVERTISE_PEER_URLS=\"http://127.0.0.1:2386\"
ETCD_INITIAL_CLUSTER_STATE=\"existing\"
264ae6bc59e99892, started, m1, http://127.0.0.1:2380, http://127.0.0.1:2379, false
5f34407dddde893e, started, m3, http://127.0.0.1:2384, http://127.0.0.1:2383, false
ID, started, m4, http://127.0.0.1:2386, http://127.0.0.1:2385, false
foo
Hello, World
";
    let initial = |line: &&str| !line.starts_with("ETCD_INITIAL_CLUSTER=");
    // The order of the members is free there.
    let lines = |text: &str| text.lines().filter(initial).map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(lines(&stdout), lines(expected), "{stderr}");
}

#[test]
fn the_cluster_script_works_with_gos_etcdctl() {
    cluster_script("etcdctl-3.7");
}

#[test]
fn the_cluster_script_works_with_our_etcdctl() {
    cluster_script("etcdctl");
}

#[test]
fn every_flag_of_3_5_starts_a_member_at_its_default() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let Some(_ports) = default_ports() else { return };
    for (flag, value) in flags_of_3_5::FLAGS_OF_3_5 {
        let scratch = Scratch::new("flags-of-3-5");
        let mut command = Command::new(ours("etcd"));
        command.current_dir(scratch.path()).arg(format!("--{flag}={value}"));
        if flag == "listen-client-urls" {
            // Every etcd release requires this flag together with `--listen-client-urls`.
            command.arg(format!("--advertise-client-urls={value}"));
        }
        Server::start(command, scratch.path()).stop();
    }
}
