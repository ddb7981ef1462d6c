//! One history: members restored to different points never serve different data, and honest members raise no alarm.

use crate::clusters::check_hashes;
use interop::{Cluster, Programs, READY, Scratch, ours};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const PROGRAMS: [&str; 4] = ["etcd", "etcdutl", "etcd-3.7", "etcdctl-3.7"];
const FLAGS: [&str; 3] =
    ["--heartbeat-interval=50", "--election-timeout=500", "--strict-reconfig-check=false"];
const OUTVOTED: &str = "found data inconsistency with peers";

fn copy_of(cluster: &Cluster, index: usize) -> PathBuf {
    cluster.data(index).with_extension("copy")
}

/// Copies the directory of a stopped member.
fn copy(programs: &Programs, cluster: &Cluster, index: usize) {
    let mut command = Command::new("cp");
    command.args(["-a", "--sparse=always"]).args([cluster.data(index), copy_of(cluster, index)]);
    programs.run_command(&mut command).expect_success();
}

fn roll_back(cluster: &mut Cluster, index: usize) {
    cluster.kill(index);
    fs::remove_dir_all(cluster.data(index)).expect("it exists");
    fs::rename(copy_of(cluster, index), cluster.data(index)).expect("it was copied");
}

fn start(cluster: &mut Cluster, members: &[(usize, &Path)]) {
    for (index, program) in members {
        cluster.spawn_with_flags(*index, program, &[]);
    }
    cluster.wait_until_ready(members.iter().map(|(index, _)| *index));
}

fn assert_outvoted(cluster: &mut Cluster, index: usize, evidence: &str) {
    assert_eq!(cluster.server(index).wait().code(), Some(1));
    let log = cluster.server(index).log();
    assert!(log.contains(OUTVOTED) && log.contains(evidence) && !log.contains(READY), "{log}");
}

fn restore(cluster: &mut Cluster, index: usize, snapshot: &str) {
    cluster.kill(index);
    fs::remove_dir_all(cluster.data(index)).expect("it exists");
    cluster.restore(index, &ours("etcdutl"), &[snapshot]).expect_success();
}

/// Saves a snapshot after each command.
fn snapshots(programs: &Programs, cluster: &Cluster, scratch: &Scratch, commands: &[&[&str]]) -> Vec<String> {
    let save = |(number, command): (usize, &&[&str])| {
        let path = scratch.path().join(format!("{number}.db")).display().to_string();
        programs.go_etcdctl(&cluster.endpoint(0)).ok(command);
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&["snapshot", "save", &path]);
        path
    };
    commands.iter().enumerate().map(save).collect()
}

#[test]
fn a_newer_copy_that_starts_last_is_fenced_and_can_rejoin() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    for peer in [etcd.clone(), programs.path("etcd-3.7")] {
        let mut cluster = Cluster::start("newer-copy", &[&peer, &peer, &etcd], &FLAGS);
        for index in 0..2 {
            cluster.stop(index);
            copy(&programs, &cluster, index);
            cluster.run(index, &peer, &[]);
        }
        (0..10).for_each(|_| drop(programs.go_etcdctl(&cluster.endpoint(2)).ok(&["put", "k", "lost"])));
        cluster.stop(2);
        (0..2).for_each(|index| roll_back(&mut cluster, index));
        start(&mut cluster, &[(0, &peer), (1, &peer)]);
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", "kept"]);

        cluster.spawn_with_flags(2, &etcd, &[]);
        assert_outvoted(&mut cluster, 2, "the committed Raft logs conflict");
        cluster.run(2, &etcd, &["--auto-rejoin"]);
        cluster.server(2).wait_for("rejoined as a voter");
        assert!(cluster.data(2).join("member/replaced-1/snap/db").exists());
        assert_eq!(programs.go_etcdctl(&cluster.endpoint(2)).ok(&["get", "k"]), "k\nkept\n");
    }
}

#[test]
fn members_restored_from_different_snapshots_serve_only_as_a_quorum() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (etcd, scratch) = (ours("etcd"), Scratch::new("snapshots"));
    let mut cluster = Cluster::start("different-snapshots", &[&*etcd; 3], &FLAGS);
    // The second differs from the first in no key.
    let commands: [&[&str]; 3] = [&["put", "k", "1"], &["role", "add", "reader"], &["put", "k", "2"]];
    let saved = snapshots(&programs, &cluster, &scratch, &commands);
    (0..3).for_each(|index| restore(&mut cluster, index, &saved[index]));
    (0..3).for_each(|index| cluster.spawn_with_flags(index, &etcd, &["--auto-rejoin"]));
    for index in 0..3 {
        cluster.server(index).wait_for("no quorum agrees with this member's history");
        assert!(
            !cluster.server(index).log().contains(READY)
                && !cluster.data(index).join("member/fenced").exists()
        );
    }

    restore(&mut cluster, 2, &saved[1]);
    cluster.run(2, &etcd, &[]);
    cluster.server(1).wait_until_ready();
    assert_outvoted(&mut cluster, 0, "the history digests");
    assert_eq!(programs.go_etcdctl(&cluster.endpoint(1)).ok(&["role", "list"]), "reader\n");

    cluster.spawn_with_flags(0, &etcd, &["--auto-rejoin"]);
    assert_outvoted(&mut cluster, 0, "the history digests");
    cluster.run(0, &etcd, &["--auto-rejoin"]);
    cluster.server(0).wait_for("rejoined as a voter");
}

#[test]
fn beside_go_members_an_older_or_newer_snapshot_shows_in_the_revision() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd, scratch) = (programs.path("etcd-3.7"), ours("etcd"), Scratch::new("go-snapshots"));
    let mut cluster = Cluster::start("go-snapshots", &[&*etcd; 3], &FLAGS);
    let commands: [&[&str]; 3] = [&["put", "k", "1"], &["put", "k", "2"], &["compaction", "3", "--physical"]];
    let saved = snapshots(&programs, &cluster, &scratch, &commands);
    for (own, theirs, evidence) in [
        (0, 1, "is at revision 2 and the peer at 3"),
        (1, 0, "is at revision 3 and the peer at 2"),
        (0, 2, "is at revision 2 and the peer at 3"),
        (2, 1, "is compacted at revision 3 and the peer at -1"),
    ] {
        (0..3).for_each(|index| restore(&mut cluster, index, &saved[if index < 2 { theirs } else { own }]));
        start(&mut cluster, &[(0, &go), (1, &go)]);
        cluster.spawn_with_flags(2, &etcd, &[]);
        // Only the operator can tell whether the Go members are right.
        cluster.server(2).wait_for("no quorum agrees with this member's history");
        let log = cluster.server(2).log();
        assert!(log.contains(evidence) && !log.contains(READY), "{log}");
    }
}

#[test]
fn a_newer_copy_that_wins_an_election_replaces_no_write_of_a_restored_quorum() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    // With these flags the newer copy can send only a snapshot.
    let compacts = &["--snapshot-count=5", "--snapshot-catchup-entries=1"][..];
    for (newer, flags) in [(&go, &[][..]), (&go, compacts), (&etcd, compacts)] {
        let mut cluster = Cluster::start("newer-leader", &[&*etcd; 3], &FLAGS);
        (0..3).for_each(|index| cluster.kill(index));
        (0..2).for_each(|index| copy(&programs, &cluster, index));
        start(&mut cluster, &[(0, &etcd), (1, &etcd)]);
        cluster.run(2, newer, flags);
        (0..20).for_each(|_| drop(programs.go_etcdctl(&cluster.endpoint(2)).ok(&["put", "k", "undone"])));
        cluster.stop(2);
        let _absent_after_go = fs::remove_file(cluster.data(2).join("member/history"));
        (0..2).for_each(|index| roll_back(&mut cluster, index));
        start(&mut cluster, &[(0, &etcd), (1, &etcd)]);
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", "kept"]);
        (0..2).for_each(|index| cluster.stop(index));

        cluster.spawn_with_flags(2, newer, flags);
        cluster.spawn_with_flags(0, &etcd, &[]);
        cluster.server(0).wait_for("a peer has another history");
        start(&mut cluster, &[(1, &etcd)]);
        cluster.server(0).wait_until_ready();
        assert_eq!(programs.go_etcdctl(&cluster.endpoint(0)).ok(&["get", "k"]), "k\nkept\n");
    }
}

#[test]
fn a_member_without_auth_is_found_by_preflight_and_stops_serving() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd, scratch) = (programs.path("etcd-3.7"), ours("etcd"), Scratch::new("auth-differs"));
    let mut cluster =
        Cluster::start("auth-differs", &[&*etcd; 3], &[&FLAGS[..], &["--bcrypt-cost=4"]].concat());
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["user", "add", "root:pw"]);
    let early =
        snapshots(&programs, &cluster, &scratch, &[&["user", "grant-role", "root", "root"]]).remove(0);
    let late = scratch.path().join("late.db").display().to_string();
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["auth", "enable"]);
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["--user=root:pw", "snapshot", "save", &late]);
    (0..3).for_each(|index| restore(&mut cluster, index, if index == 2 { &early } else { &late }));
    start(&mut cluster, &[(0, &go), (1, &go), (2, &go)]);
    let preflight =
        programs.run("etcdutl", &["preflight", "--endpoints", &cluster.endpoint(0), "--user=root:pw"]);
    assert!(preflight.stdout.contains("has auth enabled, and m3 has not"), "{preflight:?}");

    for index in [2, 0] {
        cluster.stop(index);
        cluster.spawn_with_flags(index, &etcd, &[]);
    }
    [2, 0]
        .into_iter()
        .for_each(|index| cluster.server(index).wait_for("no quorum agrees with this member's history"));
    cluster.stop(1);
    cluster.run(1, &etcd, &[]);
    assert_eq!(cluster.server(2).wait().code(), Some(1));
    assert!(cluster.server(2).log().contains("users, roles or leases differ"));
}

#[test]
fn a_database_that_was_copied_in_from_another_history_is_found() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    for files in [&["member/snap/db"][..], &["member/snap/db", "member/db.checksums"]] {
        let mut cluster = Cluster::start("copied-in", &[&*etcd; 3], &FLAGS);
        programs.go_etcdctl(&cluster.endpoint(2)).ok(&["put", "k", "other"]);
        // Entries without a revision: the other database must be past the right put, and the right WAL past that.
        let pad = |cluster: &Cluster, count| {
            (0..count).for_each(|_| drop(programs.go_etcdctl(&cluster.endpoint(2)).ok(&["alarm", "list"])))
        };
        pad(&cluster, 4);
        cluster.stop(2);
        copy(&programs, &cluster, 2);
        (0..2).for_each(|index| cluster.kill(index));
        (0..3).for_each(|index| fs::remove_dir_all(cluster.data(index)).unwrap());
        cluster.begin(&[(&etcd, &[][..]); 3]);
        programs.go_etcdctl(&cluster.endpoint(2)).ok(&["put", "k", "right"]);
        pad(&cluster, 10);
        cluster.stop(2);
        for file in files {
            fs::copy(copy_of(&cluster, 2).join(file), cluster.data(2).join(file)).unwrap();
        }
        cluster.spawn_with_flags(2, &etcd, &[]);
        assert_eq!(cluster.server(2).wait().code(), Some(1));
        let log = cluster.server(2).log();
        assert!(log.contains(OUTVOTED) && !log.contains(READY), "{log}");
        let verified = programs.run("etcdutl", &["verify", &cluster.data(2).display().to_string()]);
        assert!(verified.stdout.contains("the member is fenced"), "{verified:?}");
    }
}

#[test]
fn a_leader_whose_only_follower_differs_is_suspended_until_a_quorum_agrees() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd, scratch) = (programs.path("etcd-3.7"), ours("etcd"), Scratch::new("suspended"));
    let mut cluster = Cluster::start("suspended", &[&*etcd; 3], &FLAGS);
    let saved = snapshots(&programs, &cluster, &scratch, &[&["put", "k", "1"], &["put", "k", "2"]]);
    (0..3).for_each(|index| restore(&mut cluster, index, &saved[usize::from(index < 2)]));
    start(&mut cluster, &[(0, &etcd), (1, &etcd)]);
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", "3"]);
    let leader = cluster.leader(&programs);
    cluster.spawn_with_flags(2, &go, &[]);
    cluster.server(leader).wait_for("a peer has another history");
    cluster.kill(2);
    cluster.kill(1 - leader);
    cluster.spawn_with_flags(2, &go, &[]);
    cluster.server(leader).wait_for("stopped serving");
    let read = programs.go_etcdctl(&cluster.endpoint(leader)).run(&["put", "k", "4"]);
    assert!(read.stderr.contains("no quorum agrees"), "{read:?}");
    cluster.run(1 - leader, &etcd, &[]);
    cluster.server(leader).wait_for("serving again");
    assert_eq!(programs.go_etcdctl(&cluster.endpoint(leader)).ok(&["get", "k"]), "k\n3\n");
}

#[test]
fn a_learner_with_other_keys_says_so_and_is_not_promoted() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    let mut cluster =
        Cluster::start("other-keys", &[&*go], &[&FLAGS[..], &["--corrupt-check-time=1h"]].concat());
    let voter = cluster.endpoint(0);
    programs.go_etcdctl(&voter).ok(&["put", "k", "original"]);
    // Go etcd has no checksums, so the database now differs from the Raft log that the learner replays.
    cluster.stop(0);
    let path = cluster.data(0).join("member/snap/db");
    let mut bytes = fs::read(&path).unwrap();
    while let Some(at) = bytes.windows(8).position(|it| it == b"original") {
        bytes[at] = b'O';
    }
    fs::write(&path, bytes).unwrap();
    cluster.run(0, &etcd, &[]);
    cluster.add_slot("other-keys");
    let urls = format!("--peer-urls={}", cluster.peer_url(1));
    programs.go_etcdctl(&voter).ok(&["member", "add", "m2", "--learner", &urls]);
    cluster.run(1, &etcd, &[]);
    cluster.server(0).wait_for("a peer has another history");
    cluster.server(1).wait_for("stopped serving");

    let run = |arguments: &[&str]| programs.etcdctl(&voter).run(arguments);
    let promotion = run(&["member", "promote", "m2"]);
    assert!(promotion.stderr.contains("in sync with leader"), "{promotion:?}");
    let status = programs.go_etcdctl(&cluster.endpoint(1)).ok(&["endpoint", "status"]);
    assert!(status.contains("no quorum agrees"), "{status}");
    let replace = programs.etcdctl(&voter).command(&["member", "replace", "m2", &urls]);
    let scratch = Scratch::new("other-keys-replace");
    interop::Server::spawn(replace, scratch.path()).wait_for("has other data than the voters");
    run(&["put", "k", "v"]).expect_success();
}

#[test]
fn members_that_are_rolled_back_in_turn_lift_their_fences() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start("in-turn", &[&*etcd; 3], &FLAGS);
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", "good"]);
    (0..3).for_each(|index| cluster.stop(index));
    (0..3).for_each(|index| copy(&programs, &cluster, index));
    start(&mut cluster, &[(0, &etcd), (1, &etcd), (2, &etcd)]);
    for index in 0..3 {
        programs.go_etcdctl(&cluster.endpoint(index)).ok(&["put", "k", "mistake"]);
    }
    let leader = cluster.leader(&programs);
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    roll_back(&mut cluster, first);
    cluster.spawn_with_flags(first, &etcd, &[]);
    assert_eq!(cluster.server(first).wait().code(), Some(1));
    [second, leader].into_iter().for_each(|index| roll_back(&mut cluster, index));

    // Without the fenced member there is no quorum, which `--auto-rejoin` would wait for.
    cluster.spawn_with_flags(leader, &etcd, &[]);
    cluster.run(first, &etcd, &["--auto-rejoin"]);
    assert!(cluster.server(first).log().contains("lifted the fence"));
    assert_eq!(programs.go_etcdctl(&cluster.endpoint(first)).ok(&["get", "k"]), "k\ngood\n");
}

#[test]
fn a_restart_needs_no_hash_and_a_spell_under_go_raises_no_alarm() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    let mut cluster = Cluster::start("spell", &[&*etcd; 3], &FLAGS);
    for (program, adopts) in [(&etcd, false), (&go, false), (&etcd, true), (&etcd, false)] {
        cluster.stop(2);
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", "v"]);
        cluster.run(2, program, &[]);
        assert_eq!(cluster.server(2).log().contains("adopted its history digest"), adopts);
        check_hashes(&programs, &cluster);
    }
    for index in 0..3 {
        let log = cluster.server(index).log();
        assert!(!log.contains("another history") && !log.contains("could not compare"), "{log}");
    }
}

#[test]
fn a_go_member_that_is_compacting_an_empty_store_raises_no_alarm() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    let mut cluster = Cluster::with_slots("compacting", 3, &FLAGS);
    let slow = &["--compaction-batch-limit=1", "--compaction-sleep-interval=3s"][..];
    cluster.begin(&[(&go, slow), (&go, slow), (&etcd, &[])]);
    let endpoint = cluster.endpoint(2);
    for command in [&["put", "k", "v"][..]; 8]
        .into_iter()
        .chain([&["del", "k"][..], &["compaction", "10", "--physical"]])
    {
        programs.go_etcdctl(&endpoint).ok(command);
    }
    cluster.stop(2);
    cluster.run(2, &etcd, &[]);
    let log = cluster.server(2).log();
    assert!(log.contains("could not compare") && !log.contains("another history"), "{log}");
}

#[test]
fn a_member_that_missed_auth_enable_is_not_ready_before_it_has_that() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let flags = ["--snapshot-count=10", "--snapshot-catchup-entries=1", "--bcrypt-cost=4"];
    let mut cluster = Cluster::start("missed-auth", &[&*etcd; 3], &flags);
    cluster.stop(2);
    let value = "x".repeat(100_000);
    (0..30).for_each(|_| drop(programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", &value])));
    for command in [&["user", "add", "root:pw"][..], &["auth", "enable"]] {
        programs.go_etcdctl(&cluster.endpoint(0)).ok(command);
    }
    cluster.run(2, &etcd, &[]);
    let log = cluster.server(2).log();
    assert!(log.find("applied snapshot").is_some_and(|applied| Some(applied) < log.find(READY)), "{log}");
    let read = programs.go_etcdctl(&cluster.endpoint(2)).run(&["get", "k", "--consistency=s"]);
    assert!(read.stderr.contains("user name is empty"), "{read:?}");
}

/// Three members restored from snapshots with `k=other`, `k=right` and `k=right`, all at revision 2.
fn restored_with_one_stranger(programs: &Programs, name: &str, flags: &[&'static str]) -> Cluster {
    let (etcd, scratch) = (ours("etcd"), Scratch::new(name));
    let mut cluster = Cluster::start(name, &[&*etcd; 3], flags);
    let other = snapshots(programs, &cluster, &scratch, &[&["put", "k", "other"]]).remove(0);
    (0..3).for_each(|index| cluster.kill(index));
    (0..3).for_each(|index| fs::remove_dir_all(cluster.data(index)).expect("it exists"));
    cluster.begin(&[(&etcd, &[][..]); 3]);
    let second = Scratch::new(name);
    let right = snapshots(programs, &cluster, &second, &[&["put", "k", "right"]]).remove(0);
    (0..3).for_each(|index| restore(&mut cluster, index, if index == 0 { &other } else { &right }));
    cluster
}

#[test]
fn a_repair_takes_no_snapshot_from_a_peer_of_another_history() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (etcd, mut cluster) =
        (ours("etcd"), restored_with_one_stranger(&programs, "repair-stranger", &FLAGS));
    start(&mut cluster, &[(1, &etcd), (2, &etcd)]);
    for index in 1..3 {
        cluster.stop(index);
    }
    // Its consistent index stays readable, so that the WAL is known to be complete.
    let path = cluster.data(1).join("member/snap/db");
    let mut bytes = fs::read(&path).unwrap();
    let copies: Vec<_> =
        (0..bytes.len().min(1 << 20)).filter(|at| bytes[*at..].starts_with(b"right")).collect();
    copies.into_iter().for_each(|at| bytes[at] ^= 1);
    fs::write(path, bytes).unwrap();
    (0..2).for_each(|index| cluster.spawn_with_flags(index, &etcd, &[]));
    cluster.server(0).wait_for("a peer has another history");
    start(&mut cluster, &[(2, &etcd)]);
    cluster.server(1).wait_until_ready();
    assert_eq!(programs.go_etcdctl(&cluster.endpoint(1)).ok(&["get", "k"]), "k\nright\n");
    assert_outvoted(&mut cluster, 0, "the history digests");
}

#[test]
fn a_go_leader_with_other_keys_loses_its_leadership() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    let mut cluster = restored_with_one_stranger(&programs, "go-stranger", &FLAGS);
    start(&mut cluster, &[(0, &go), (1, &go)]);
    programs
        .go_etcdctl(&[0, 1].map(|index| cluster.endpoint(index)).join(","))
        .ok(&["move-leader", &crate::clusters::id_of(&programs, &cluster.endpoint(0), cluster.name(0))]);
    start(&mut cluster, &[(2, &etcd)]);
    cluster.server(2).wait_for("a peer has another history");
    cluster.server(2).wait_for("became leader");
}

#[test]
fn two_wiped_members_do_not_outvote_the_one_with_the_data() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start(
        "wiped-quorum",
        &[&*etcd; 3],
        &[&FLAGS[..], &["--initial-cluster-state=new"]].concat(),
    );
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", "kept"]);
    cluster.stop(0);
    (1..3).for_each(|index| cluster.kill(index));
    (1..3).for_each(|index| fs::remove_dir_all(cluster.data(index)).unwrap());
    start(&mut cluster, &[(1, &etcd), (2, &etcd)]);
    cluster.spawn_with_flags(0, &etcd, &["--auto-rejoin"]);
    (0..3).for_each(|index| cluster.server(index).wait_for("no quorum agrees with this member's history"));
    assert!(cluster.server(0).status().is_none() && !cluster.data(0).join("member/fenced").exists());
}
