//! Looking after the backend file: hashed, made anew, and too full.

use crate::hops::check_file;
use interop::{Etcdctl, MemberSlot, Programs, ours};
use std::path::Path;

fn status(etcdctl: &Etcdctl) -> serde_json::Value {
    let text = etcdctl.ok(&["endpoint", "status", "--write-out=json"]);
    let status: serde_json::Value = serde_json::from_str(&text).expect("a status is JSON");
    status[0]["Status"].clone()
}

#[test]
fn a_file_made_anew_is_small_and_opens_in_go() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7", "bbolt", "probe"]) else {
        return;
    };
    let slot = MemberSlot::new("defragment");
    let server = slot.start(&ours("etcd"), &[]);
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    let endpoint = slot.endpoint();
    let value = "v".repeat(20_000);
    for number in 0..200 {
        etcdctl.ok(&["put", &format!("large/{}", number % 3), &value]);
    }
    let revision = status(&etcdctl)["header"]["revision"].to_string();
    programs.probe(&["fill", "--endpoint", &endpoint, "--seed", "5", "--ops", "200"]);
    let before = programs.probe(&["dump", "--endpoint", &endpoint]);
    let size = |status: serde_json::Value, name: &str| status[name].as_u64().expect("a size is a number");
    assert!(size(status(&etcdctl), "dbSize") > 3_000_000);
    etcdctl.ok(&["compaction", &revision]);
    // Without waiting for the deletes of the compaction: the new file has none of what they are to delete.
    let stdout = etcdctl.ok(&["defrag"]);
    assert!(stdout.starts_with("Finished defragmenting etcd member["), "{stdout}");
    let status = status(&etcdctl);
    assert!(size(status.clone(), "dbSize") < 500_000, "{status}");
    assert!(size(status.clone(), "dbSizeInUse") > size(status, "dbSize") / 2);
    assert_eq!(programs.probe(&["dump", "--endpoint", &endpoint]), before);

    let file = slot.data().join("member/snap/db");
    assert!(is_locked(&programs, &file), "Go's programs see that it is in use");
    etcdctl.ok(&["put", "behind", "it"]);
    server.kill();
    check_file(&programs, &slot, 0);
    let questions: &[&[&str]] = &[&["dump"], &["hashes"], &["file-hash"]];
    let theirs = slot.ask_on_copy(&programs, &programs.path("etcd-3.7"), questions);
    assert!(theirs[0].contains("\"behind\""), "{}", theirs[0]);
    assert_eq!(slot.ask_on_copy(&programs, &ours("etcd"), questions), theirs);
}

/// Whether bbolt's command, which waits for the lock a second, does not get it.
fn is_locked(programs: &Programs, file: &Path) -> bool {
    let mut command = std::process::Command::new("timeout");
    command.arg("3").arg(programs.path("bbolt")).arg("check").arg(file);
    !programs.run_command(&mut command).status.success()
}

/// What an operator does when the space quota is used up, as etcd's documentation has it.
#[test]
fn a_full_member_takes_writes_again_after_compaction_defragmentation_and_disarming() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("no-space");
    let _server = slot.start(&ours("etcd"), &["--quota-backend-bytes=4194304"]);
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    let value = "v".repeat(100_000);
    let no_space = "etcdserver: mvcc: database space exceeded";
    let refused = (0..100)
        .map(|_| etcdctl.run(&["put", "key", &value]))
        .find(|outcome| !outcome.status.success())
        .expect("the quota is used up");
    assert!(refused.stderr.contains(no_space), "{refused:?}");
    assert!(etcdctl.ok(&["alarm", "list"]).contains("alarm:NOSPACE"));
    assert!(etcdctl.run(&["put", "small", "one"]).stderr.contains(no_space));

    let revision = status(&etcdctl)["header"]["revision"].to_string();
    etcdctl.ok(&["compaction", &revision]);
    etcdctl.ok(&["defrag"]);
    assert!(etcdctl.run(&["put", "small", "one"]).stderr.contains(no_space), "the alarm is still active");
    assert!(etcdctl.ok(&["alarm", "disarm"]).contains("alarm:NOSPACE"));
    assert_eq!(etcdctl.ok(&["alarm", "list"]), "");
    for _ in 0..10 {
        etcdctl.ok(&["put", "key", &value]);
    }
}
