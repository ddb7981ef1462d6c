//! The archive across restarts, leaders, restores and retention.

use super::fixture::{Archive, PROGRAMS, archived, content, content_at, put, to_revision};
use crate::clusters::id_of;
use interop::{Cluster, MemberSlot, Programs, ours, wait_until};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

#[test]
fn kills_and_restarts_leave_one_gapless_timeline() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-restarts"));
    let (server, endpoint) = (archive.start(&slot, &[]), slot.endpoint());
    archived(&endpoint);
    server.kill();
    for (revision, is_graceful) in (2..).zip([false, false, true, true, false]) {
        // No upload is due before the member exits.
        let server = archive.start(&slot, &["--backup-max-lag=1h"]);
        put(&programs, &endpoint, &revision.to_string());
        if is_graceful {
            server.stop();
            assert_eq!(archive.ranges(), [(1, revision)]);
        } else {
            server.kill();
        }
    }
    let _server = archive.start(&slot, &[]);
    assert_eq!(archived(&endpoint), 6);
    assert_eq!(archive.ranges(), [(1, 6)]);
    archive.run("verify", &[]).expect_success();
    for revision in 1..=6 {
        assert_eq!(archive.content(&[&to_revision(revision)]), content_at(&programs, &endpoint, revision));
    }
}

#[test]
fn a_member_on_an_old_copy_takes_no_write_until_its_alarm_is_disarmed() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-rollback"));
    let (endpoint, copy) = (slot.endpoint(), slot.path().join("copy"));
    let run = |arguments: &[&str]| programs.etcdctl(&endpoint).run(arguments);
    for key in ["early", "late"] {
        let server = archive.start(&slot, &[]);
        run(&["put", key, "v"]).expect_success();
        archived(&endpoint);
        server.stop();
        if key == "early" {
            interop::copy(&slot.data(), &copy);
        }
    }
    std::fs::remove_dir_all(slot.data()).expect("it can be removed");
    std::fs::rename(&copy, slot.data()).expect("it can be moved");

    let mut server = archive.start(&slot, &[]);
    server.wait_for("this cluster lacks writes that its backup holds");
    assert!(run(&["put", "k", "v"]).stderr.contains("corrupt cluster"));
    assert!(run(&["doctor"]).stdout.contains("cluster-rolled-back"));
    assert_eq!(archive.ranges(), [(1, 3)]);
    run(&["alarm", "disarm"]).expect_success();
    server.wait_for("started a backup timeline");
    run(&["put", "k", "v"]).expect_success();
}

#[test]
fn followers_archive_under_a_go_leader() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archive = Archive::on_disk(&programs);
    let mut cluster = Cluster::with_slots("backup-go-leader", 3, &[]);
    cluster.begin(&["etcd-3.7", "etcd", "etcd"].map(|name| (programs.path(name), &[][..])));
    let go = id_of(&programs, &cluster.endpoints(), "m1");
    programs.go_etcdctl(&cluster.endpoints()).ok(&["move-leader", &go]);
    for index in [1, 2] {
        cluster.stop(index);
        cluster.run_with_variables(index, &ours("etcd"), &archive.variables());
        // Members that find no timeline at the same moment each start one.
        archived(&cluster.endpoint(index));
    }
    let follower = cluster.endpoint(1);
    programs.probe(&["fill", "--endpoint", &cluster.endpoint(0), "--ops", "100"]);
    let expected = content(&programs, &follower);
    let last = archived(&follower);
    assert_eq!(cluster.leader(&programs), 0);
    assert_eq!(archive.ranges(), [(1, last)]);
    assert_eq!(archive.content(&[]), expected);
}

/// The histories share their member ID, and reuse terms, indexes and revisions.
#[test]
fn a_restored_cluster_with_identical_flags_overwrites_nothing() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-fork"));
    let endpoint = slot.endpoint();
    let write = |keys: &[&str]| {
        let server = archive.start(&slot, &[]);
        archived(&endpoint);
        keys.iter().for_each(|key| put(&programs, &endpoint, key));
        let content = content(&programs, &endpoint);
        server.stop();
        content
    };
    let mut histories = vec![write(&["shared", "a1", "a2"])];
    for keys in [&["b1", "b2"][..], &["c1"]] {
        let before = interop::contents(&archive.path());
        std::fs::remove_dir_all(slot.data()).unwrap();
        archive.restore(&slot, &["--to-revision=2", "--timeline=1", "--take-over"]).expect_success();
        histories.push(write(keys));
        let after = interop::contents(&archive.path());
        for (path, object) in &before {
            assert!(after.get(path) == Some(object), "{} changed", path.display());
        }
    }
    assert_eq!(archive.ranges(), [(1, 4), (2, 4), (2, 3)]);
    archive.run("verify", &[]).expect_success();
    for (range, expected) in archive.list(&[]).iter().zip(&histories) {
        assert_eq!(archive.content(&["--timeline", range["timeline"].as_str().unwrap()]), *expected);
    }
    assert_eq!(archive.content(&[]), histories[2]);
    for revision in [3, 4] {
        assert!(archive.restore_error(&[&to_revision(revision)]).contains("--timeline"));
    }
}

#[test]
fn retention_deletes_old_history_but_not_that_of_another_cluster() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, other) = (Archive::on_disk(&programs), MemberSlot::new("backup-other"));
    let server = archive.start(&other, &[]);
    archived(&other.endpoint());
    put(&programs, &other.endpoint(), "other");
    server.stop();

    let slot = MemberSlot::new("backup-retention");
    slot.start(&ours("etcd"), &[]).stop();
    let server = archive.start(&slot, &["--backup-base-interval=500ms", "--backup-retention=1s"]);
    let endpoint = slot.endpoint();
    archived(&endpoint);
    let mut sent_at = BTreeMap::new();
    wait_until("old revisions expire", || {
        let now = Instant::now();
        put(&programs, &endpoint, "key");
        sent_at.insert(archived(&endpoint), now);
        archive.ranges().get(1).is_some_and(|(first, _)| *first > 2)
    });
    server.stop();
    let stopped_at = Instant::now();

    let _server = slot.start(&ours("etcd"), &[]);
    archive.run("verify", &[]).expect_success();
    let [(1, 2), (first, _)] = archive.ranges()[..] else { panic!("{:?}", archive.list(&[])) };
    assert!(stopped_at - sent_at[&first] >= Duration::from_secs(1), "the whole retention period is kept");
    assert_eq!(
        archive.content(&["--timeline=2", &to_revision(first)]),
        content_at(&programs, &endpoint, first)
    );
    assert_eq!(archive.content(&["--timeline=2"]), content(&programs, &endpoint));
    archive.restore_error(&["--timeline=2", &to_revision(first - 1)]);
}

#[test]
fn a_member_with_its_own_archive_goes_on_after_it_was_sent_a_snapshot() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, etcd) = (Archive::on_disk(&programs), ours("etcd"));
    let mut cluster = Cluster::start(
        "backup-sent-snapshot",
        &[&*etcd; 3],
        &["--snapshot-count=20", "--snapshot-catchup-entries=5"],
    );
    for round in 0..2 {
        cluster.stop(2);
        if round == 1 {
            programs.probe(&["fill", "--endpoint", &cluster.endpoint(0), "--ops", "200"]);
        }
        cluster.run_with_variables(2, &etcd, &archive.variables());
        put(&programs, &cluster.endpoint(2), &round.to_string());
        archived(&cluster.endpoint(2));
    }
    assert_eq!(archive.ranges().len(), 2);
    assert_eq!(archive.content(&[]), content(&programs, &cluster.endpoint(2)));
}
