//! Answers of several MB to Go's client, which pings while it receives them, and as much for its watchers.

use interop::{Place, Programs, Server, ours};
use rustix::process::Signal;
use std::process::Command;

#[test]
fn large_answer_reaches_a_new_client_over_one_connection() {
    let Some(programs) = Programs::find(&["etcd", "probe"]) else { return };
    let place = Place::new("large-answers");
    let server = place.start(&ours("etcd"), &[]);
    let answers = programs.probe(&["large", "--endpoint", &place.endpoint()]);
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
    let place = Place::new("large-deletion");
    let _server = place.start(&ours("etcd"), &[]);
    let endpoint = format!("--endpoints={}", place.endpoint());
    let ask = |words: &[&str], input: &str| {
        programs.run_with_input("etcdctl-3.7", &[&[&*endpoint], words].concat(), input).expect_success()
    };
    // Revisions 2 to 6. The keys alone are more than a watch keeps in memory.
    for number in 0..5 {
        ask(&["txn"], &format!("\nput k{number}{} v\n\n\n", "x".repeat(1_000_000)));
    }
    ask(&["del", "--prefix", "k"], "");
    ask(&["put", "k", "the end"], "");
    ask(&["compaction", "--physical", "7"], "");
    let mut command = Command::new(programs.path("etcdctl-3.7"));
    command.args([&endpoint, "watch", "--prefix", "k", "--rev=7"]);
    let mut watch = Server::spawn(command, place.path());
    watch.wait_for("the end");
    assert_eq!(watch.end_with(Signal::KILL).1.matches("DELETE\n").count(), 5);
}
