//! Members that return without their data or with an old copy, and copies that must not return at all.

use crate::clusters::{check_hashes, put_at_last};
use crate::rejoin::assert_rejected;
use interop::http::get;
use interop::{
    Cluster, MemberSlot, Programs, READY, Server, free_ports, initial_cluster_flag, ours, wait_until_within,
};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const PROGRAMS: [&str; 4] = ["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7"];
const FLAGS: [&str; 3] =
    ["--heartbeat-interval=50", "--election-timeout=500", "--strict-reconfig-check=false"];
const NEW: &str = "--initial-cluster-state=new";
/// For what takes several election timeouts, or a retry that backs off.
const LIMIT: Duration = Duration::from_secs(90);
const RECOVERING: &str = "\"state\":\"recovering\"";

fn id_of(programs: &Programs, cluster: &Cluster, index: usize) -> String {
    let (members, name) = (
        programs.go_etcdctl(&cluster.endpoints()).ok(&["member", "list"]),
        format!(", {}, ", cluster.name(index)),
    );
    members
        .lines()
        .find(|line| line.contains(&name))
        .and_then(|line| line.split(',').next())
        .expect("the member is listed")
        .to_owned()
}

fn move_leader(programs: &Programs, cluster: &Cluster, to: usize) {
    let leader = cluster.endpoint(cluster.leader(programs));
    programs.go_etcdctl(&leader).ok(&["move-leader", &id_of(programs, cluster, to)]);
}

fn copy(programs: &Programs, from: &Path, to: &Path) {
    programs
        .run_command(Command::new("cp").args(["-a", "--sparse=always"]).args([from, to]))
        .expect_success();
}

#[test]
fn an_emptied_member_returns_under_its_id_to_the_leader_that_knew_its_log() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    for (peers, emptied) in [(vec![&*etcd, &etcd], ""), (vec![&*go, &go], "member/wal"), (vec![&*go], "")] {
        let mut cluster = Cluster::start("emptied", &[&[&*etcd], &peers[..]].concat(), &FLAGS);
        move_leader(&programs, &cluster, 1);
        put_at_last(&programs, &cluster.endpoint(0), "before");
        let before = programs.go_etcdctl(&cluster.endpoint(1)).ok(&["member", "list"]);
        cluster.kill(0);
        fs::remove_dir_all(cluster.data(0).join(emptied)).unwrap();
        // As if the third member had been added later.
        let stale = cluster.initial_cluster_flag(0..2);
        cluster.run(0, &etcd, &[&stale]);
        assert!(cluster.server(0).log().contains("\"state\":\"recovering\""));
        assert_eq!(
            programs.go_etcdctl(&cluster.endpoint(0)).ok(&["get", "k", "--print-value-only"]),
            "before\n"
        );
        assert_eq!(programs.go_etcdctl(&cluster.endpoint(0)).ok(&["member", "list"]), before);
        check_hashes(&programs, &cluster);
        // It counts for a quorum again.
        move_leader(&programs, &cluster, 0);
        put_at_last(&programs, &cluster.endpoint(0), "after");
    }
}

#[test]
fn an_emptied_quorum_is_rejected_with_the_way_out() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start("emptied-quorum", &[&*etcd; 3], &FLAGS);
    for index in 0..2 {
        cluster.kill(index);
        fs::remove_dir_all(cluster.data(index)).unwrap();
    }
    cluster.spawn_with_flags(0, &etcd, &[]);
    cluster.server(0).wait_for("waiting to recover the lost Raft log");
    assert_rejected(&mut cluster, 1, &[], &["2 of 3 voters have lost their data", "--force-new-cluster"]);
    assert_eq!(cluster.server(0).wait().code(), Some(1), "both exit, whichever is first");
    cluster.kill(2);
    cluster.run(2, &etcd, &["--force-new-cluster"]);
    put_at_last(&programs, &cluster.endpoint(2), "v");
}

#[test]
fn a_member_that_was_fenced_for_a_rollback_recovers_under_the_next_leader() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start("rollback-heals", &[&*etcd; 3], &FLAGS);
    move_leader(&programs, &cluster, 1);
    let old = cluster.data(0).with_extension("old");
    cluster.stop(0);
    copy(&programs, &cluster.data(0), &old);
    cluster.run(0, &etcd, &[]);
    put_at_last(&programs, &cluster.endpoint(0), "later");
    cluster.stop(0);
    fs::remove_dir_all(cluster.data(0)).unwrap();
    fs::rename(old, cluster.data(0)).unwrap();
    assert_rejected(&mut cluster, 0, &[], &["restored from an older copy"]);
    move_leader(&programs, &cluster, 2);
    cluster.run(0, &etcd, &[]);
    assert!(cluster.server(0).log().contains("\"state\":\"recovering\""));
    check_hashes(&programs, &cluster);
}

#[test]
fn a_copy_at_other_urls_leaves_the_original_alone_and_a_moved_member_starts() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start("copy", &[&*etcd; 3], &FLAGS);
    let (slot, before) =
        (MemberSlot::new("copy-staging"), programs.go_etcdctl(&cluster.endpoints()).ok(&["member", "list"]));
    cluster.stop(0);
    copy(&programs, &cluster.data(0), &slot.data());
    let own = slot.peer_url();
    let other = MemberSlot::new("copy-absent").named("m2");
    let start = || {
        let staging = initial_cluster_flag(&[&slot, &other]);
        Server::spawn(slot.command(&etcd, &[&staging, "--auto-rejoin"]), slot.path())
    };
    let mut copied = start();
    copied.wait_for("looks like a copy");
    cluster.run(0, &etcd, &[]);
    assert_eq!(copied.wait().code(), Some(1));
    assert!(copied.log().contains("is a copy: its member"), "{}", copied.log());
    assert_eq!(programs.go_etcdctl(&cluster.endpoints()).ok(&["member", "list"]), before);

    let id = id_of(&programs, &cluster, 0);
    cluster.stop(0);
    fs::remove_dir_all(slot.data()).unwrap();
    copy(&programs, &cluster.data(0), &slot.data());
    put_at_last(&programs, &cluster.endpoint(1), "v");
    programs.go_etcdctl(&cluster.endpoint(1)).ok(&["member", "update", &id, "--peer-urls", &own]);
    start().wait_until_ready();
}

#[test]
fn a_member_that_gets_no_hash_says_that_it_serves_unverified() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    let mut cluster = Cluster::start("unverified", &[&etcd, &go], &FLAGS);
    let (id, nowhere) = (id_of(&programs, &cluster, 1), format!("http://127.0.0.1:{}", free_ports::<1>()[0]));
    // The Go member can still dial this one, which is enough for Raft.
    programs.go_etcdctl(&cluster.endpoint(1)).ok(&["member", "update", &id, "--peer-urls", &nowhere]);
    put_at_last(&programs, &cluster.endpoint(0), "v");
    cluster.stop(0);
    cluster.run(0, &etcd, &[]);
    let (endpoint, gauge) = (cluster.endpoint(0), "oxetcd_member_state{state=\"unverified\"} 1");
    assert!(get(&endpoint, "/readyz?verbose").body.contains("[+]history unverified"));
    // The same as leader: the Go member is too slow to campaign.
    (0..2).for_each(|index| cluster.kill(index));
    cluster.spawn_with_flags(0, &etcd, &[]);
    // Until then it may dial the old URL.
    cluster.server(0).wait_for("is starting a new election");
    cluster.spawn_with_flags(1, &go, &["--election-timeout=50000", "--initial-election-tick-advance=false"]);
    cluster.server(0).wait_until_ready();
    assert!(get(&endpoint, "/readyz?verbose").body.contains("[+]history unverified"));
    assert!(get(&endpoint, "/metrics").body.contains(gauge));
    let mut top = Command::new(ours("etcdctl"));
    assert!(
        programs
            .run_command(top.args(["--endpoints", &endpoint, "top", "--once"]))
            .stdout
            .contains("unverified")
    );
    programs.go_etcdctl(&endpoint).ok(&["member", "update", &id, "--peer-urls", &cluster.peer_url(1)]);
    wait_until_within(LIMIT, "the comparison succeeds", || !get(&endpoint, "/metrics").body.contains(gauge));
    assert!(!get(&endpoint, "/readyz?verbose").body.contains("history"));
}

#[test]
fn another_member_at_the_old_address_is_not_the_original() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    for peer in [programs.path("etcd-3.7"), etcd.clone()] {
        let mut cluster = Cluster::start("address-reused", &[&*etcd, &etcd, &peer], &FLAGS);
        cluster.stop(0);
        cluster.stop(2);
        let both = format!("--listen-peer-urls={},{}", cluster.peer_url(2), cluster.peer_url(0));
        cluster.run(2, &peer, &[&both]);
        let slot = MemberSlot::new("address-reused-moved");
        copy(&programs, &cluster.data(0), &slot.data());
        Server::spawn(slot.command(&etcd, &["--name=m1"]), slot.path()).wait_until_ready();
    }
}

#[test]
fn one_of_two_members_returns_from_an_old_copy_under_a_restart_loop() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    // The leader must be in office when the copy starts, so it gets a long election timeout.
    let mut cluster = Cluster::start("rollback-pair", &[&*etcd; 2], &["--election-timeout=2000"]);
    move_leader(&programs, &cluster, 1);
    let old = cluster.data(0).with_extension("old");
    cluster.stop(0);
    copy(&programs, &cluster.data(0), &old);
    cluster.run(0, &etcd, &[]);
    put_at_last(&programs, &cluster.endpoint(0), "later");
    cluster.kill(0);
    fs::remove_dir_all(cluster.data(0)).unwrap();
    fs::rename(old, cluster.data(0)).unwrap();
    cluster.spawn_with_flags(0, &etcd, &[]);
    wait_until_within(LIMIT, "the member serves", || {
        if cluster.server(0).status().is_some() {
            cluster.spawn_with_flags(0, &etcd, &[]);
        }
        cluster.server(0).log().contains(READY)
    });
    assert_eq!(programs.go_etcdctl(&cluster.endpoint(0)).ok(&["get", "k", "--print-value-only"]), "later\n");
}

#[test]
fn an_emptied_founder_that_starts_first_does_not_vote_for_a_go_peer() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    let mut cluster = Cluster::start("emptied-first", &[&*etcd, &go, &go], &FLAGS);
    cluster.stop(2);
    put_at_last(&programs, &cluster.endpoint(0), "acknowledged");
    (0..2).for_each(|index| cluster.kill(index));
    fs::remove_dir_all(cluster.data(0)).unwrap();
    cluster.spawn_with_flags(0, &etcd, &[NEW]);
    cluster.server(0).wait_for("starting local member");
    cluster.spawn_with_flags(2, &go, &[]);
    cluster.server(0).wait_for(RECOVERING);
    cluster.run(1, &go, &[]);
    assert_serves(&programs, &mut cluster, "acknowledged\n");
}

#[test]
fn a_late_founder_joins_the_founders_of_every_go_release() {
    let releases = ["etcd-3.4", "etcd-3.5", "etcd-3.6", "etcd-3.7"];
    let Some(programs) = Programs::find(&[&PROGRAMS[..], &releases].concat()) else { return };
    for release in releases {
        let mut cluster = Cluster::with_slots(&format!("late-{release}"), 3, &FLAGS);
        cluster.begin(&[(&programs.path(release), &[][..]); 2]);
        put_at_last(&programs, &cluster.endpoint(0), "acknowledged");
        cluster.run(2, &ours("etcd"), &[NEW]);
        assert!(cluster.server(2).log().contains(RECOVERING), "{release}");
        assert_eq!(
            programs.go_etcdctl(&cluster.endpoint(2)).ok(&["get", "k", "--print-value-only"]),
            "acknowledged\n"
        );
    }
}

#[test]
fn a_late_founder_waits_for_a_member_that_is_down_and_names_the_way_out() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (etcd, [port]) = (ours("etcd"), free_ports());
    let mut cluster = Cluster::with_slots("late-founder", 3, &FLAGS);
    (1..3).for_each(|index| cluster.spawn_with_flags(index, &etcd, &[NEW]));
    put_at_last(&programs, &cluster.endpoint(1), "acknowledged");
    cluster.kill(2);
    cluster.spawn_with_flags(0, &etcd, &[NEW, &format!("--listen-metrics-urls=http://127.0.0.1:{port}")]);
    cluster.server(0).wait_for("waiting to recover the lost Raft log");
    assert!(cluster.server(0).log().contains("--force-new-cluster"));
    assert!(get(&format!("127.0.0.1:{port}"), "/readyz").body.contains("--force-new-cluster"));
    let mut doctor = Command::new(ours("etcdctl"));
    let report = doctor.args(["--endpoints", &cluster.endpoint(1), "doctor"]).output().unwrap().stdout;
    let report = String::from_utf8_lossy(&report);
    assert!(report.contains("member-recovering: m1") && report.contains("--force-new-cluster"), "{report}");
    (0..2).for_each(|index| cluster.kill(index));
    cluster.run(1, &etcd, &["--force-new-cluster"]);
    programs.go_etcdctl(&cluster.endpoint(1)).ok(&[
        "member",
        "add",
        "m1",
        "--peer-urls",
        &cluster.peer_url(0),
    ]);
    fs::remove_dir_all(cluster.data(0)).unwrap();
    let both = cluster.initial_cluster_flag(0..2);
    cluster.spawn_with_flags(0, &etcd, &[&both]);
    assert_serves(&programs, &mut cluster, "acknowledged\n");
}

#[test]
fn a_member_that_was_killed_while_it_set_its_files_aside_goes_on() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start("half-aside", &[&*etcd; 3], &FLAGS);
    put_at_last(&programs, &cluster.endpoint(0), "acknowledged");
    cluster.kill(0);
    fs::write(cluster.data(0).join("member/fenced"), "\nmoving: files").unwrap();
    cluster.spawn_with_flags(0, &etcd, &[NEW]);
    assert_serves(&programs, &mut cluster, "acknowledged\n");
}

#[test]
fn a_short_wal_stays_in_place_until_a_quorum_is_up_and_is_then_recovered() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    let mut cluster = Cluster::start("short-wal", &[&*etcd, &go, &go], &FLAGS);
    let [wal, old, aside] =
        ["member/wal", "old", "member/replaced-1/snap/db"].map(|it| cluster.data(0).join(it));
    copy(&programs, &wal, &old);
    put_at_last(&programs, &cluster.endpoint(0), "later");
    cluster.stop(0);
    fs::remove_dir_all(&wal).unwrap();
    let unmounted = format!("--wal-dir={}", cluster.data(0).join("unmounted").display());
    assert_rejected(&mut cluster, 0, &[&unmounted], &["check --wal-dir"]);
    fs::rename(old, wal).unwrap();
    cluster.kill(2);
    cluster.spawn_with_flags(0, &etcd, &[NEW]);
    cluster.server(0).wait_for("waiting for a quorum of the other members");
    assert!(!aside.exists());
    cluster.run(2, &go, &[]);
    assert_serves(&programs, &mut cluster, "later\n");
    assert!(aside.exists() && cluster.server(0).log().contains(RECOVERING));
}

#[test]
fn a_removed_member_with_a_short_wal_is_told_to_be_added_again() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start("removed-short-wal", &[&*etcd; 3], &FLAGS);
    let [wal, old] = ["member/wal", "old"].map(|it| cluster.data(0).join(it));
    let id = id_of(&programs, &cluster, 0);
    copy(&programs, &wal, &old);
    put_at_last(&programs, &cluster.endpoint(0), "later");
    cluster.stop(0);
    fs::remove_dir_all(&wal).unwrap();
    fs::rename(old, wal).unwrap();
    put_at_last(&programs, &cluster.endpoint(1), "without it");
    programs.go_etcdctl(&cluster.endpoint(1)).ok(&["member", "remove", &id]);
    assert_rejected(&mut cluster, 0, &[], &["permanently removed", "etcdctl member add"]);
}

#[test]
fn a_wiped_founder_of_a_grown_cluster_returns_unless_it_has_taken_writes() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    let mut cluster = Cluster::start("wiped-founder", &[&*etcd], &FLAGS);
    let alone = cluster.initial_cluster_flag(0..1);
    for name in ["m2", "m3"] {
        let index = cluster.add_slot(name);
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&[
            "member",
            "add",
            name,
            "--peer-urls",
            &cluster.peer_url(index),
        ]);
        cluster.run(index, &go, &[]);
    }
    put_at_last(&programs, &cluster.endpoint(0), "kept");
    (0..3).for_each(|index| cluster.kill(index));
    fs::remove_dir_all(cluster.data(0)).unwrap();
    cluster.run(0, &etcd, &[NEW, &alone]);
    put_at_last(&programs, &cluster.endpoint(0), "meanwhile");
    // One member is no quorum, so it can only campaign.
    cluster.spawn_with_flags(1, &go, &[]);
    assert_eq!(cluster.server(0).wait().code(), Some(1));
    assert!(cluster.server(0).log().contains("move it away and start with the same flags"));

    // Without a write it starts over, and its empty store is no longer the newest state.
    cluster.kill(1);
    fs::remove_dir_all(cluster.data(0)).unwrap();
    cluster.run(0, &etcd, &[NEW, &alone]);
    cluster.spawn_with_flags(1, &go, &[]);
    cluster.server(0).wait_for(RECOVERING);
    let mut read = programs.go_etcdctl(&cluster.endpoint(0)).command(&["--command-timeout=1s", "get", "k"]);
    assert!(!read.output().unwrap().status.success(), "a linearizable read misses the key");
    cluster.kill(0);

    cluster.run(2, &go, &[]);
    fs::remove_dir_all(cluster.data(0)).unwrap();
    cluster.spawn_with_flags(0, &etcd, &[NEW, &alone]);
    wait_until_within(LIMIT, "it has recovered", || {
        let log = cluster.server(0).log();
        log.split_once(RECOVERING).is_some_and(|(_, later)| later.contains("\"state\":\"serving\""))
    });
    assert_serves(&programs, &mut cluster, "kept\n");
}

#[test]
fn one_of_two_voters_with_auto_rejoin_recovers_as_nobody_could_replace_it() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start("rejoin-pair", &[&*etcd; 2], &FLAGS);
    put_at_last(&programs, &cluster.endpoint(0), "kept");
    cluster.kill(0);
    fs::remove_dir_all(cluster.data(0)).unwrap();
    cluster.spawn_with_flags(0, &etcd, &[NEW, "--auto-rejoin"]);
    assert_serves(&programs, &mut cluster, "kept\n");
}

fn assert_serves(programs: &Programs, cluster: &mut Cluster, value: &str) {
    cluster.server(0).wait_until_ready();
    assert_eq!(programs.go_etcdctl(&cluster.endpoint(0)).ok(&["get", "k", "--print-value-only"]), value);
}
