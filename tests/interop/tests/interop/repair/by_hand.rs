//! Directories that an operator has copied, restored or salvaged, opened by oxetcd and then by Go etcd.

use super::{VALUE, rot, save, value_at};
use interop::{Cluster, MemberSlot, Programs, contents, copy, ours};
use std::fs;
use std::path::Path;

/// Replaces `dir` with its older copy.
fn roll_back(dir: &Path, older: &Path) {
    fs::remove_dir_all(dir).expect("it exists");
    fs::rename(older, dir).expect("it exists");
}

fn put_some(programs: &Programs, endpoint: &str, last: &str) {
    programs.probe(&["fill", "--endpoint", endpoint, "--ops=50"]);
    programs.go_etcdctl(endpoint).ok(&["put", "rots", last]);
}

#[test]
fn a_file_backup_of_a_sole_member_starts_whichever_directory_is_older() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcd-3.5", "etcdctl-3.7", "probe"]) else {
        return;
    };
    for (go, hold) in [("etcd-3.7", "--hold-cluster-version=3.7"), ("etcd-3.5", "--hold-cluster-version=3.5")]
    {
        for older in ["member/wal", "member/snap"] {
            let (own, theirs, slot) = (ours("etcd"), programs.path(go), MemberSlot::new("file-backup"));
            let (endpoint, dir, kept) = (slot.endpoint(), slot.data().join(older), slot.path().join("kept"));
            for value in ["early", "late"] {
                let server = slot.start(&theirs, &["--snapshot-count=20"]);
                put_some(&programs, &endpoint, value);
                server.stop();
                if value == "early" {
                    copy(&dir, &kept);
                }
            }
            roll_back(&dir, &kept);
            let mut last = "late";
            let first = [hold, if older == "member/wal" { "--force-new-cluster" } else { hold }];
            for (program, flags, next) in
                [(&own, &first[..], "a"), (&theirs, &[][..], "b"), (&own, &[hold][..], "c")]
            {
                let server = slot.start(program, flags);
                assert_eq!(value_at(&programs, &endpoint), last, "{go} {older}");
                programs.go_etcdctl(&endpoint).ok(&["put", "rots", next]);
                server.stop();
                last = next;
            }
        }
    }
}

#[test]
fn a_file_backup_of_one_of_three_members_founds_a_new_cluster() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7", "probe"]) else { return };
    let own = ours("etcd");
    let mut cluster = Cluster::start("file-backup-of-three", &[&own, &own, &own], &[]);
    let (endpoint, wal) = (cluster.endpoint(0), cluster.data(0).join("member/wal"));
    copy(&wal, &cluster.data(0).with_extension("kept"));
    put_some(&programs, &endpoint, "late");
    (0..3).for_each(|member| cluster.stop(member));
    roll_back(&wal, &cluster.data(0).with_extension("kept"));
    cluster.run(0, &own, &["--force-new-cluster"]);
    assert_eq!(value_at(&programs, &endpoint), "late");
    programs.go_etcdctl(&endpoint).ok(&["put", "rots", "new"]);
    cluster.stop(0);
    cluster.run(0, &programs.path("etcd-3.7"), &[]);
    assert_eq!(value_at(&programs, &endpoint), "new");
    assert_eq!(programs.go_etcdctl(&endpoint).ok(&["member", "list"]).lines().count(), 1);
}

fn restore(programs: &Programs, tool: &str, slot: &MemberSlot) {
    fs::remove_dir_all(slot.data()).expect("it exists");
    let backup = slot.path().join("backup");
    slot.restore(&programs.path(tool), &[&backup.to_string_lossy()]).expect_success();
}

#[test]
fn a_restore_by_go_is_not_undone_by_an_old_wal_dir() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7", "etcdutl-3.7", "etcdutl-3.5", "probe"])
    else {
        return;
    };
    for (tool, snapshots) in
        [("etcdutl-3.7", "--snapshot-count=20"), ("etcdutl-3.5", "--snapshot-count=9999")]
    {
        let (own, slot) = (ours("etcd"), MemberSlot::new("old-wal-dir"));
        let (endpoint, flags) = (slot.endpoint(), ["--wal-dir=wal", snapshots]);
        let server = slot.start(&own, &flags);
        put_some(&programs, &endpoint, "saved");
        assert!(save(&programs, &endpoint, &slot.path().join("backup")));
        programs.go_etcdctl(&endpoint).ok(&["del", "rots"]);
        server.stop();
        restore(&programs, tool, &slot);
        let files = contents(slot.path());
        let output = slot.command(&own, &flags).output().expect("it runs");
        assert!(String::from_utf8_lossy(&output.stderr).contains("not from that restore"), "{output:?}");
        assert!(contents(slot.path()) == files, "the directories are unchanged");
        let _server = slot.start(&own, &[]);
        assert_eq!(value_at(&programs, &endpoint), "saved");
    }
}

#[test]
fn salvage_names_the_key_and_needs_consent_to_keep_changed_data() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let (own, slot) = (ours("etcd"), MemberSlot::new("salvage"));
    let (endpoint, data) = (slot.endpoint(), slot.data());
    let server = slot.start(&own, &[]);
    let etcdctl = programs.go_etcdctl(&endpoint);
    etcdctl.ok(&["put", "large", &"v".repeat(1500)]);
    etcdctl.ok(&["put", "\x1b[2J", "v"]);
    etcdctl.ok(&["put", "rots", VALUE]);
    assert!(save(&programs, &endpoint, &slot.path().join("backup")));
    server.stop();
    restore(&programs, "etcdutl", &slot);
    slot.start(&own, &[]).stop();
    let salvage = |flags: &[&str]| {
        programs.run("etcdutl", &[&["salvage", "--data-dir", &data.to_string_lossy()], flags].concat())
    };
    assert!(salvage(&[]).expect_success().contains("nothing to salvage"));

    rot(&data);
    let (files, original) = (contents(&data), fs::read(data.join("member/snap/db")).expect("it exists"));
    for flags in [&[][..], &["--dry-run", "--accept-changed-data"]] {
        let listed = salvage(flags);
        assert_eq!(listed.code(), 1);
        assert!(listed.stdout.contains("key \"rots\" at revision 4\n"), "{}", listed.stdout);
        assert!(listed.stdout.contains(r#"key "\x1b[2J""#), "{}", listed.stdout);
        assert!(contents(&data) == files, "the directory is unchanged");
    }
    salvage(&["--accept-changed-data"]).expect_success();
    assert!(fs::read(data.join("member/replaced-1/snap/db")).expect("it is kept") == original);
    for program in [own, programs.path("etcd-3.7")] {
        let server = slot.start(&program, &[]);
        assert_eq!(value_at(&programs, &endpoint), VALUE);
        server.stop();
    }
}
