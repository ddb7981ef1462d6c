//! `etcdctl watch` beside the reference, on events that both see, and across servers that die.

use interop::{MemberSlot, Programs, Server, ours};
use rustix::process::Signal;
use std::process::Command;

/// Words of a `watch`, and what its output holds when the last event is there.
const WATCHES: &[(&[&str], &str)] = &[
    (&["w", "--prefix", "--rev=2"], "PUT\nw9\nend\n"),
    (&["w", "--prefix", "--rev=2", "--prev-kv"], "PUT\nw9\nend\n"),
    (&["w", "--prefix", "--rev=2", "--hex"], "PUT\n\\x77\\x39\n\\x65\\x6e\\x64\n"),
    (&["w", "--prefix", "--rev=2", "--prev-kv", "-w=json"], "\"key\":\"dzk=\""),
    (&["w", "--prefix", "--rev=2", "--prev-kv", "-w=fields"], "\"Value\" : \"end\"\n\"Lease\" : 0\n"),
    (&["w", "--prefix", "--rev=2", "--prev-kv", "-w=protobuf"], "w9"),
    (&["w2", "w99", "--rev=3"], "PUT\nw9\nend\n"),
    (&["w", "--prefix", "--rev=2", "--", "sh", "-c", "env | grep ETCD_WATCH | sort"], "VALUE=\"end\"\n"),
];

/// Words of a `watch` that ends by itself.
const SHORT_WATCHES: &[&[&str]] = &[
    &["w", "--prefix", "--rev=2", "--", "sh", "-c", "echo out; echo err >&2; exit 3"],
    &["w1", "--rev=3", "--", "sh", "-c", "kill -9 $$"],
    &["w1", "--rev=3", "--", "/nonexistent", "a b"],
    &["w1", "--rev=3", "--", "nonexistent"],
    &["w1", "--rev=1"],
    &["w1", "--rev=1", "-w=json"],
    &["w1", "--rev=1", "-w=fields"],
];

/// What a program has said when `last` has come.
fn shown(slot: &MemberSlot, program: &str, words: &[&str], last: &str, programs: &Programs) -> String {
    let mut command = Command::new(programs.path(program));
    command.args(["--endpoints", &slot.endpoint(), "watch"]).args(words);
    let mut watch = Server::spawn(command, slot.path());
    watch.wait_for(last);
    watch.end_with(Signal::KILL).1
}

#[test]
fn etcdctl_shows_events_as_the_reference_shows_them() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("watch-command");
    let server = slot.start(&ours("etcd"), &[]);
    let endpoint = slot.endpoint();
    let change = |words: &[&str]| {
        programs.etcdctl(&endpoint).ok(words);
    };
    change(&["put", "w1", "a \"b\""]);
    change(&["put", "w1", "two"]);
    change(&["put", "w2", "中"]);
    change(&["del", "w1"]);
    change(&["put", "w9", "end"]);
    for (words, last) in WATCHES {
        let [theirs, own] =
            ["etcdctl-3.7", "etcdctl"].map(|program| shown(&slot, program, words, last, &programs));
        assert_eq!(own, theirs, "{words:?}");
    }
    change(&["compaction", "2"]);
    for words in SHORT_WATCHES {
        let [theirs, own] = ["etcdctl-3.7", "etcdctl"].map(|program| {
            let outcome = programs.etcdctl_named(program, &endpoint).run(&[&["watch"], *words].concat());
            (outcome.code(), outcome.stdout, outcome.stderr)
        });
        assert_eq!(own, theirs, "{words:?}");
    }
    server.stop();
}

#[test]
fn a_watch_goes_on_where_it_was_when_servers_die() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("watch-resumed");
    let endpoint = slot.endpoint();
    let mut server = slot.start(&ours("etcd"), &[]);
    let command = programs.etcdctl(&endpoint).command(&["watch", "k", "--rev=2"]);
    let mut watch = Server::spawn(command, slot.path());
    let mut expected = String::new();
    for round in 0..5 {
        for number in 0..3 {
            let value = format!("{round}.{number}");
            programs.etcdctl(&endpoint).ok(&["put", "k", &value]);
            expected.push_str(&format!("PUT\nk\n{value}\n"));
        }
        // In every second round the last events may still be on their way.
        if round % 2 == 0 {
            watch.wait_for(&expected);
        }
        server.kill();
        server = slot.start(&ours("etcd"), &[]);
    }
    watch.wait_for(&expected);
    let (_, log) = watch.end_with(Signal::TERM);
    assert_eq!(log, expected);
    server.stop();
}
