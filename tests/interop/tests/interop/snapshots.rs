//! Backups: saved and restored by ours and by Go's, in every combination.

use interop::{MemberSlot, Programs, ours};
use std::path::{Path, PathBuf};

/// All keys with all their revisions, and the hash at every revision that is not compacted.
const STATE: &[&[&str]] = &[&["dump"], &["hashes"]];

fn text(path: &Path) -> &str {
    path.to_str().expect("the path is text")
}

/// Makes the data directory of `slot`, in place of any other, from `snapshot`.
fn restore(programs: &Programs, tool: &str, slot: &MemberSlot, snapshot: &Path, extra: &[&str]) {
    if slot.data().exists() {
        std::fs::remove_dir_all(slot.data()).expect("the old directory can be removed");
    }
    let arguments = [&[text(snapshot), "--initial-cluster-token=another"], extra].concat();
    assert_eq!(slot.restore(&programs.path(tool), &arguments).expect_success(), "");
}

/// Names, modes and lengths of everything below `directory`. The database grows in other steps than Go's, and the
/// description of the members in the `.snap` file is shorter: their lengths are left out.
fn files(directory: &Path) -> Vec<(PathBuf, u32, usize)> {
    let entries = interop::contents(directory).into_iter();
    entries
        .map(|(path, (mode, bytes))| {
            let has_own_length = path.ends_with("db") || path.extension().is_some_and(|kind| kind == "snap");
            let path = path.strip_prefix(directory).expect("it lies below").to_owned();
            (path, mode, if has_own_length { 0 } else { bytes.len() })
        })
        .collect()
}

/// What Go's etcdctl tells of the members, header included, and what it finds in the database file.
fn identity(programs: &Programs, slot: &MemberSlot) -> (String, String) {
    let file = slot.data().join("member/snap/db");
    let status = ["snapshot", "status", text(&file), "-w", "json"];
    let status = programs.run("etcdutl-3.7", &status).expect_success();
    // The size is not that of Go's, which has other free pages.
    let status = status.split("\"totalSize\"").next().unwrap_or_default().to_owned();
    let server = slot.start(&ours("etcd"), &[]);
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    let members = etcdctl.ok(&["member", "list", "-w", "json"]);
    server.kill();
    (members, status)
}

#[test]
fn snapshots_are_restored_by_each_tool_and_served_by_each_server() {
    let names = ["etcd", "etcdctl", "etcdutl", "etcd-3.7", "etcdctl-3.7", "etcdutl-3.7", "bbolt", "probe"];
    let Some(programs) = Programs::find(&names) else { return };
    for (program, ctl) in [(ours("etcd"), "etcdctl-3.7"), (programs.path("etcd-3.7"), "etcdctl")] {
        let slot = MemberSlot::new("snapshot");
        let mut server = slot.start(&program, &[]);
        // If Go etcd's first attempt comes before its first backend commit, it has no storage version for 4 s.
        server.wait_for("updated storage version");
        let endpoint = slot.endpoint();
        programs.probe(&["fill", "--endpoint", &endpoint, "--seed", "9", "--ops", "300", "--compact"]);
        let before = programs.probe(&["dump", "--endpoint", &endpoint]);
        let snapshot = slot.path().join("backup.db");
        let etcdctl = programs.etcdctl_named(ctl, &endpoint);
        let saved = etcdctl.ok(&["snapshot", "save", text(&snapshot)]);
        assert!(saved.contains("Snapshot saved at") && saved.contains("Server version 3.7.0"), "{saved}");
        let status = |tool| {
            programs.run(tool, &["snapshot", "status", text(&snapshot), "-w", "json"]).expect_success()
        };
        assert_eq!(status("etcdutl"), status("etcdutl-3.7"));
        // What comes later is not in it.
        etcdctl.ok(&["put", "later", "one"]);
        server.stop();

        for extra in [&[][..], &["--bump-revision=1000", "--mark-compacted"]] {
            let mut outcomes = Vec::new();
            for tool in ["etcdutl-3.7", "etcdutl"] {
                restore(&programs, tool, &slot, &snapshot, extra);
                crate::hops::check_file(&programs, &slot, 0);
                let files = files(&slot.data());
                let states = [ours("etcd"), programs.path("etcd-3.7")]
                    .map(|etcd| slot.ask_on_copy(&programs, &etcd, STATE));
                assert_eq!(states[0], states[1], "{tool} {extra:?}");
                assert!(!extra.is_empty() || states[0][0] == before, "{tool}: {}", states[0][0]);
                outcomes.push((files, states, identity(&programs, &slot)));
            }
            assert_eq!(outcomes[1], outcomes[0], "{extra:?}: ours makes what Go's makes");
        }
    }
}

#[test]
fn a_restored_member_is_readable_by_the_release_that_the_snapshot_came_from() {
    let names = ["etcdctl", "etcdutl", "etcd-3.4", "etcd-3.5", "etcd-3.6", "probe"];
    let Some(programs) = Programs::find(&names) else { return };
    for release in ["etcd-3.4", "etcd-3.5", "etcd-3.6"] {
        let slot = MemberSlot::new("old-snapshot");
        let server = slot.start(&programs.path(release), &[]);
        let endpoint = slot.endpoint();
        programs.probe(&["fill", "--endpoint", &endpoint, "--seed", "3", "--ops", "100"]);
        let before = programs.probe(&["dump", "--endpoint", &endpoint]);
        let snapshot = slot.path().join("backup.db");
        let etcdctl = programs.etcdctl(&endpoint);
        etcdctl.ok(&["snapshot", "save", text(&snapshot)]);
        server.stop();
        restore(&programs, "etcdutl", &slot, &snapshot, &[]);
        let server = slot.start(&programs.path(release), &[]);
        assert_eq!(programs.probe(&["dump", "--endpoint", &endpoint]), before, "{release}");
        server.stop();
    }
}

/// The database keeps the members of the old cluster then.
#[test]
fn what_3_4_has_restored_is_served() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.4", "etcdctl-3.4", "probe"]) else { return };
    let slot = MemberSlot::new("restored-by-3.4");
    let server = slot.start(&programs.path("etcd-3.4"), &[]);
    let endpoint = slot.endpoint();
    programs.probe(&["fill", "--endpoint", &endpoint, "--seed", "4", "--ops", "100"]);
    let before = programs.probe(&["dump", "--endpoint", &endpoint]);
    let snapshot = slot.path().join("backup.db");
    let etcdctl = programs.etcdctl_named("etcdctl-3.4", &endpoint);
    etcdctl.ok(&["snapshot", "save", text(&snapshot)]);
    server.stop();
    restore(&programs, "etcdctl-3.4", &slot, &snapshot, &[]);
    let server = slot.start(&ours("etcd"), &[]);
    assert_eq!(programs.probe(&["dump", "--endpoint", &endpoint]), before);
    let members = etcdctl.ok(&["member", "list"]);
    assert_eq!(members.lines().count(), 1, "{members}");
    server.stop();
}
