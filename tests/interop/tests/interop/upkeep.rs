//! What operators do and what a server does by itself, with Go's etcdctl, beside Go's server.

use interop::{MemberSlot, Programs, Server, ours};
use std::path::Path;

#[track_caller]
fn check_ok(programs: &Programs, slot: &MemberSlot, arguments: &[&str], expected: &str) {
    let stdout = programs.go_etcdctl(&slot.endpoint()).ok(arguments);
    assert!(stdout.contains(expected), "{arguments:?}: no {expected:?} in\n{stdout}");
}

#[track_caller]
fn check_error(programs: &Programs, slot: &MemberSlot, arguments: &[&str], expected: &str) {
    let outcome = programs.go_etcdctl(&slot.endpoint()).run(arguments);
    assert!(!outcome.status.success() && outcome.stderr.contains(expected), "{arguments:?}: {outcome:?}");
}

#[test]
fn a_directory_with_a_learner_goes_between_ours_and_gos() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    for [first, second] in
        [[ours("etcd"), programs.path("etcd-3.7")], [programs.path("etcd-3.7"), ours("etcd")]]
    {
        let slot = MemberSlot::new("learner");
        let server = slot.start(&first, &[]);
        let add = ["member", "add", "m2", "--peer-urls=http://127.0.0.1:1", "--learner"];
        check_ok(&programs, &slot, &add, " added as learner to cluster ");
        check_ok(&programs, &slot, &["put", "k", "v"], "OK");
        server.kill();
        // First the log is replayed, then everything is in the backend.
        for (number, program) in [&second, &first, &second].into_iter().enumerate() {
            let server = slot.start(program, &["--snapshot-count=3"]);
            check_ok(&programs, &slot, &["member", "list"], "unstarted, , http://127.0.0.1:1, , true");
            check_ok(&programs, &slot, &["put", "k", &number.to_string()], "OK");
            server.stop();
        }
    }
}

#[test]
fn a_downgraded_directory_opens_in_the_release_below() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.6", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("downgrade");
    let mut server = slot.start(&ours("etcd"), &[]);
    check_ok(&programs, &slot, &["put", "k", "from above"], "OK");
    check_ok(&programs, &slot, &["downgrade", "enable", "3.6"], "Downgrade enable success");
    server.wait_for("\"msg\":\"updated cluster version\"");
    server.kill();
    // Ours takes it up as it was left, and leaves it so.
    slot.start(&ours("etcd"), &[]).stop();
    let mut server = slot.start(&programs.path("etcd-3.6"), &[]);
    check_ok(&programs, &slot, &["get", "k"], "from above");
    server.wait_for("the cluster has been downgraded");
    server.stop();
    let server = slot.start(&ours("etcd"), &[]);
    check_ok(&programs, &slot, &["get", "k"], "from above");
    server.stop();
}

/// The value of `field` in the first line of the log that says `message`.
fn field(log: &str, message: &str, field: &str) -> serde_json::Value {
    let line = log.lines().find(|line| line.contains(message)).unwrap_or_else(|| panic!("no {message:?}"));
    let value: serde_json::Value = serde_json::from_str(line).expect("a line is JSON");
    value[field].clone()
}

/// Writes until the server has compacted by itself; returns its log.
fn compact_by_itself(programs: &Programs, program: &Path) -> String {
    let slot = MemberSlot::new("auto-compaction");
    let flags = ["--auto-compaction-mode=periodic", "--auto-compaction-retention=1s"];
    let mut server: Server = slot.start(program, &flags);
    for number in 0..5 {
        check_ok(programs, &slot, &["put", "k", &number.to_string()], "OK");
    }
    server.wait_for("completed auto periodic compaction");
    while programs.go_etcdctl(&slot.endpoint()).run(&["get", "k", "--rev=5"]).status.success() {
        check_ok(programs, &slot, &["put", "k", "v"], "OK");
    }
    check_error(programs, &slot, &["get", "k", "--rev=5"], "required revision has been compacted");
    server.end_with(rustix::process::Signal::TERM).1
}

#[test]
fn history_goes_by_itself_and_the_log_says_so_as_gos() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    for program in [ours("etcd"), programs.path("etcd-3.7")] {
        let log = compact_by_itself(&programs, &program);
        for message in ["starting auto periodic compaction", "completed auto periodic compaction"] {
            assert_eq!(field(&log, message, "compact-period"), "1s");
            assert!(field(&log, message, "revision").is_i64());
        }
    }
}

#[test]
fn a_full_database_refuses_what_needs_space_until_the_alarm_is_disarmed() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("quota");
    let server = slot.start(&ours("etcd"), &["--quota-backend-bytes=2000000"]);
    let value = "v".repeat(100_000);
    let mut keys = (0..100).map(|number| format!("k{number}"));
    let put = |key: &str| programs.go_etcdctl(&slot.endpoint()).run(&["put", key, &value]);
    let refused = keys.find(|key| !put(key).status.success()).expect("there is an end to it");
    assert_ne!(refused, "k0");
    let exceeded = "etcdserver: mvcc: database space exceeded";
    check_error(&programs, &slot, &["put", "k", "v"], exceeded);
    check_ok(&programs, &slot, &["alarm", "list"], "alarm:NOSPACE");
    check_ok(&programs, &slot, &["get", "k0", "--keys-only"], "k0");
    check_ok(&programs, &slot, &["del", "k0"], "1");
    check_ok(&programs, &slot, &["compaction", "3", "--physical"], "compacted revision 3");
    check_error(&programs, &slot, &["put", "k", "v"], exceeded);
    server.stop();
    // A larger quota alone does not help: the alarm is part of the state.
    let server = slot.start(&ours("etcd"), &["--quota-backend-bytes=-1"]);
    check_error(&programs, &slot, &["put", "k", "v"], exceeded);
    let etcdctl = programs.etcdctl(&slot.endpoint());
    let disarmed = etcdctl.ok(&["alarm", "disarm"]);
    assert!(disarmed.ends_with(" alarm:NOSPACE\n"), "{disarmed}");
    check_ok(&programs, &slot, &["put", "k", "v"], "OK");
    server.stop();
}

#[test]
fn looks_for_corruption_say_in_the_log_what_gos_say() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    for program in [ours("etcd"), programs.path("etcd-3.7")] {
        let slot = MemberSlot::new("corruption");
        slot.start(&program, &[]).stop();
        let flags = [
            "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
            "--corrupt-check-time=1s",
            "--compact-hash-check-time=1s",
            "--warning-unary-request-duration=1us",
            "--warning-apply-duration=1us",
        ];
        let mut server = slot.start(&program, &flags);
        check_ok(&programs, &slot, &["put", "k", "v"], "OK");
        check_ok(&programs, &slot, &["get", "k"], "v");
        check_ok(&programs, &slot, &["compaction", "2", "--physical"], "compacted revision 2");
        for message in [
            "starting initial corruption check",
            "initial corruption checking passed; no corruption",
            "enabled corruption checking",
            "finished scheduled compaction",
            "storing new hash",
            "finished peer corruption check",
            "starting compact hash check",
            "finished compaction hash check",
            "request stats",
            "apply request took too long",
        ] {
            server.wait_for(&format!("\"msg\":\"{message}\""));
        }
        check_ok(&programs, &slot, &["alarm", "list", "-w", "json"], "header");
        let (_, log) = server.end_with(rustix::process::Signal::TERM);
        assert_eq!(field(&log, "finished peer corruption check", "number-of-peers-checked"), 0);
        assert_eq!(field(&log, "storing new hash", "compact-revision"), -1);
        assert_eq!(field(&log, "storing new hash", "revision"), 2);
    }
}
