//! Answers of several MB to Go's client, which pings while it receives them, and as much for its watchers.

use interop::{MemberSlot, Programs, Server, ours};
use rustix::process::Signal;

#[test]
fn large_answer_reaches_a_new_client_over_one_connection() {
    let Some(programs) = Programs::find(&["etcd", "probe"]) else { return };
    let slot = MemberSlot::new("large-answers");
    let server = slot.start(&ours("etcd"), &[]);
    let answers = programs.probe(&["large", "--endpoint", &slot.endpoint()]);
    let (read, watched) = ("80 8000000 1\n".repeat(5), "80 8000000\n".repeat(2));
    assert_eq!(
        answers,
        read + &watched,
        "values, bytes and connections of each client, then of each watcher"
    );
    server.stop();
}

#[test]
fn a_watch_from_the_compacted_revision_gets_a_large_deletion() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("large-deletion");
    let _server = slot.start(&ours("etcd"), &[]);
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    let ask = |words: &[&str], input: &str| etcdctl.run_with_input(words, input).expect_success();
    // Revisions 2 to 6. The keys alone are more than a watch keeps in memory.
    for number in 0..5 {
        ask(&["txn"], &format!("\nput k{number}{} v\n\n\n", "x".repeat(1_000_000)));
    }
    ask(&["del", "--prefix", "k"], "");
    ask(&["put", "k", "the end"], "");
    ask(&["compaction", "--physical", "7"], "");
    let mut watch = Server::spawn(etcdctl.command(&["watch", "--prefix", "k", "--rev=7"]), slot.path());
    watch.wait_for("the end");
    assert_eq!(watch.end_with(Signal::KILL).1.matches("DELETE\n").count(), 5);
}

fn anonymous_mib(server: &Server) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.id())).expect("the server runs");
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next());
    kib.and_then(|kib| kib.parse::<u64>().ok()).expect("Linux reports it") >> 10
}

/// Deletes 38 MB of keys that share no prefix with `command`, in which LEASE stands for their lease.
fn assert_deletion_copies_no_keys(key_len: usize, command: &[&str]) {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("deletion-memory");
    let flags = ["--max-txn-ops=2000", "--snapshot-count=1", "--snapshot-catchup-entries=1"];
    let server = slot.start(&ours("etcd"), &flags);
    let etcdctl = programs.etcdctl(&slot.endpoint());
    let ask = |words: &[&str], input: &str| {
        etcdctl.run_with_input(&[&["--command-timeout=60s"], words].concat(), input).expect_success()
    };
    let granted = ask(&["lease", "grant", "600"], "");
    let lease = granted.split(' ').nth(1).expect("the ID is the second word");
    let (mut rng, padding) = (stdx::prng::Prng::new(1), "x".repeat(key_len));
    for _ in 0..32 {
        let put = |_| format!("put --lease={lease} k{:016x}{padding} v\n", rng.next_u64());
        ask(&["txn"], &format!("\n{}\n\n", (0..1_200_000 / key_len).map(put).collect::<String>()));
    }
    // A new process has no freed memory that would hide the growth.
    server.stop();
    let server = slot.start(&ours("etcd"), &flags);
    let (before, mut peak) = (anonymous_mib(&server), 0);
    let words: Vec<_> = command.iter().map(|word| if *word == "LEASE" { lease } else { word }).collect();
    std::thread::scope(|scope| {
        // The hash waits for the commit.
        let deleting = scope.spawn(|| [ask(&words, ""), ask(&["endpoint", "hashkv"], "")]);
        while !deleting.is_finished() {
            peak = peak.max(anonymous_mib(&server));
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    });
    assert_eq!(ask(&["get", "--prefix", "k"], ""), "");
    assert!(peak < before + 25, "{command:?} of keys of {key_len} bytes: from {before} to {peak} MiB");
}

#[test]
fn deleting_a_prefix_or_a_lease_copies_no_keys() {
    assert_deletion_copies_no_keys(1000, &["del", "--prefix", "k"]);
    assert_deletion_copies_no_keys(1000, &["lease", "revoke", "LEASE"]);
    assert_deletion_copies_no_keys(600_000, &["del", "--prefix", "k"]);
}
