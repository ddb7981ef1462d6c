//! Copies of a database have no value that was deleted and compacted.

use super::fixture::{Archive, PROGRAMS, archived, revision};
use interop::{MemberSlot, Programs, ours};
use std::path::Path;

fn has_secret(path: &Path) -> bool {
    std::fs::read(path).expect("it was written").windows(10).any(|window| window == b"classified")
}

/// Go etcd has written half of the values. The compaction may still be running when a copy is asked for.
#[test]
fn snapshots_bases_and_exports_have_no_compacted_value() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["etcd-3.7"]].concat()) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("deleted"));
    let run = |words: &[&str]| programs.go_etcdctl(&slot.endpoint()).ok(words);
    let write = |prefix: &str| {
        let puts = (0..60).map(|it| {
            format!("put secret/{prefix}{it} {}\nput kept/{prefix}{it} v\n", "classified".repeat(it * 9 + 1))
        });
        programs
            .go_etcdctl(&slot.endpoint())
            .run_with_input(&["txn"], &format!("\n{}\n\n", puts.collect::<String>()))
            .expect_success();
    };
    let go = slot.start(&programs.path("etcd-3.7"), &[]);
    write("go");
    go.stop();
    let mut server = archive.start(&slot, &[]);
    server.wait_for("archived a base snapshot");
    write("own");
    run(&["del", "--prefix", "secret/"]);
    run(&["put", "other", "v"]);
    run(&["compaction", &revision(&slot.endpoint()).to_string()]);
    let [saved, exported] = ["saved.db", "exported.db"].map(|name| slot.path().join(name));
    run(&["snapshot", "save", &saved.display().to_string()]);
    run(&["put", "after-the-compaction", "v"]);
    archived(&slot.endpoint());
    archive.run("export", &[&exported.display().to_string()]).expect_success();
    server.stop();

    let copied = slot.path().join("copied");
    let directories =
        [format!("--data-dir={}", slot.data().display()), format!("--backup-dir={}", copied.display())];
    programs.run("etcdutl", &["backup", &directories[0], &directories[1]]).expect_success();

    let later = Archive::on_disk(&programs);
    later.start(&slot, &["--backup-compression=none"]).wait_for("archived a base snapshot");
    assert!(has_secret(&slot.data().join("member/snap/db")), "its free pages have them");
    for copy in [saved, exported, copied.join("member/snap/db"), later.files("db").remove(0)] {
        assert!(!has_secret(&copy), "{}", copy.display());
    }
}

/// The compaction lasts long enough for the member to send an empty chunk, which Go's client must take too.
#[test]
fn a_snapshot_waits_for_a_slow_compaction() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["etcd-3.7"]].concat()) else { return };
    let slot = MemberSlot::new("slow-compaction");
    let run = |words: &[&str]| programs.go_etcdctl(&slot.endpoint()).ok(words);
    let mut server =
        slot.start(&ours("etcd"), &["--compaction-batch-limit=1", "--compaction-sleep-interval=1s"]);
    for _ in 0..9 {
        run(&["put", "secret", "classified"]);
    }
    run(&["put", "secret", "public"]);
    run(&["compaction", &revision(&slot.endpoint()).to_string()]);
    let saved = slot.path().join("saved.db");
    programs.go_etcdctl(&slot.endpoint()).ok(&["snapshot", "save", &saved.display().to_string()]);
    assert!(!has_secret(&saved));
    server.wait_for("a snapshot waits for the compaction in progress");
}
