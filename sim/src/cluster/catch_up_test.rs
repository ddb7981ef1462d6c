//! The Raft log that is kept for a member that is away (contract C32), and the transfers that replace it.

use super::script::{idle, run, scripted, steady};
use super::{Cluster, SECOND_NS};
use node::Condition;
use types::LogIndex;

/// Three members under load, whose database has grown for a while, and the places of the leader and the followers.
fn grown(catch_up_bytes_max: Option<u64>) -> (Cluster, [usize; 3]) {
    grown_with_tail(catch_up_bytes_max, 5)
}

/// The same, where members always keep `tail` entries.
fn grown_with_tail(catch_up_bytes_max: Option<u64>, tail: u64) -> (Cluster, [usize; 3]) {
    let (mut cluster, leader) =
        steady(|plan| (plan.features.catch_up_bytes_max, plan.snapshots) = (catch_up_bytes_max, (10, tail)));
    run(&mut cluster, 36);
    cluster.summary.snapshots = 0;
    (cluster, [leader, (leader + 1) % 3, (leader + 2) % 3])
}

/// Returns its last entry.
fn take_away(cluster: &mut Cluster, place: usize, seconds: u64) -> LogIndex {
    let last = cluster.nodes[place].machine.as_ref().unwrap().last_index();
    cluster.crash(place);
    cluster.nodes[place].starts_at = None;
    // A follower keeps the log only once the connection has closed, and these tails last for mere milliseconds.
    cluster.look_at_connections().unwrap();
    run(cluster, seconds);
    last
}

/// Returns the snapshots that it needed.
fn bring_back(cluster: &mut Cluster, place: usize) -> u64 {
    cluster.nodes[place].starts_at = Some(cluster.now);
    idle(cluster, 10);
    assert!(cluster.is_converged());
    cluster.summary.snapshots
}

fn leave_free(disk: &vfs::mem::MemDisk, bytes: u64) {
    disk.set_capacity(Some(1 << 40));
    disk.set_capacity(Some((1 << 40) - vfs::Disk::free_bytes(disk, "/".as_ref()).unwrap() + bytes));
}

fn has(cluster: &Cluster, place: usize, index: LogIndex) -> bool {
    cluster.nodes[place].member().unwrap().raft().term_of(index).is_some()
}

#[test]
fn a_member_that_was_away_needs_no_snapshot_and_then_the_log_is_released() {
    let (mut cluster, [leader, away, other]) = grown(Some(u64::MAX));
    let last = take_away(&mut cluster, away, 2);
    assert!(has(&cluster, leader, last) && has(&cluster, other, last));
    assert_eq!(bring_back(&mut cluster, away), 0);
    assert!(!has(&cluster, leader, last), "without further writes");
    run(&mut cluster, 60);
    assert!(!has(&cluster, other, last));
}

#[test]
fn a_new_leader_has_kept_the_log_too() {
    let (mut cluster, [_, away, other]) = grown(Some(u64::MAX));
    take_away(&mut cluster, away, 2);
    cluster.move_leader(other);
    assert_eq!(bring_back(&mut cluster, away), 0);
}

#[test]
fn the_usual_tail_does_not_count_against_a_followers_limit() {
    let keepers = |cap| {
        let (mut cluster, [leader, away, other]) = grown_with_tail(Some(cap), 100);
        let last = take_away(&mut cluster, away, 0);
        while cluster.nodes[leader].machine.as_ref().unwrap().last_index().0 < last.0 + 130 {
            cluster.run_for(SECOND_NS / 20).unwrap();
        }
        [leader, other].map(|place| has(&cluster, place, last))
    };
    let mut caps = std::iter::successors(Some(6000), |cap| Some(cap * 6 / 5)).take(12);
    let least = caps.find(|cap| keepers(*cap)[0]).expect("the leader keeps the log");
    assert!(least > 6000, "the cap has never applied");
    assert_eq!(keepers(least * 6 / 5), [true; 2]);
}

#[test]
fn the_log_is_not_kept_when_disabled_or_beyond_the_cap() {
    for cap in [None, Some(2000)] {
        let (mut cluster, [leader, away, _]) = grown(cap);
        let last = take_away(&mut cluster, away, 2);
        assert!(!has(&cluster, leader, last), "{cap:?}");
        assert!(bring_back(&mut cluster, away) > 0);
    }
}

#[test]
fn after_a_snapshot_a_member_needs_no_hash() {
    let (mut cluster, [_, away, _]) = grown(None);
    take_away(&mut cluster, away, 2);
    (cluster.plan.features.hash_ns, cluster.plan.features.loses_history_files) = (120 * SECOND_NS, false);
    assert!(bring_back(&mut cluster, away) > 0 && cluster.nodes[away].serves());
}

#[test]
fn without_its_digest_a_member_waits_for_the_long_hash_that_links_its_history() {
    let (mut cluster, [_, away, _]) = grown(Some(u64::MAX));
    take_away(&mut cluster, away, 2);
    vfs::Disk::remove_file(&cluster.nodes[away].disk, "/data/member/history".as_ref()).unwrap();
    cluster.plan.features.hash_ns = 120 * SECOND_NS;
    let state = |cluster: &Cluster| {
        (
            cluster.nodes[away].standing.condition(),
            cluster.counts.get("digests adopted").copied().unwrap_or(0),
        )
    };
    let (_, links) = state(&cluster);
    cluster.nodes[away].starts_at = Some(cluster.now);
    idle(&mut cluster, 10);
    assert_eq!(state(&cluster), (Condition::Starting, links));
    run(&mut cluster, 100);
    assert_eq!(state(&cluster), (Condition::Starting, links));
    run(&mut cluster, 20);
    assert_eq!(state(&cluster), (Condition::Serving, links + 1));
    assert_eq!(cluster.counts["slow hashes"], 1, "no member has taken a peer for Go etcd");
}

#[test]
fn the_log_is_released_when_it_outgrows_half_of_the_database() {
    let (mut cluster, [leader, away, _]) = grown(Some(u64::MAX));
    let last = take_away(&mut cluster, away, 120);
    assert!(!has(&cluster, leader, last));
}

#[test]
fn the_log_is_released_when_the_disk_has_no_room_for_a_defragmentation() {
    let (mut cluster, [leader, away, _]) = grown(Some(u64::MAX));
    let last = take_away(&mut cluster, away, 2);
    idle(&mut cluster, 3);
    assert!(has(&cluster, leader, last));
    let in_use = cluster.machine(leader).member().applier().file().in_use_bytes;
    leave_free(&cluster.nodes[leader].disk, in_use);
    run(&mut cluster, 3);
    assert!(!has(&cluster, leader, last));
}

#[test]
fn the_kept_log_gives_way_when_the_disk_fills_up_at_once() {
    for defragments in [false, true] {
        let (mut cluster, [leader, away, _]) = grown(Some(u64::MAX));
        take_away(&mut cluster, away, 8);
        let disk = cluster.nodes[leader].disk.clone();
        let segments = || wal::segments(&disk, "/data/member/wal".as_ref()).unwrap().len();
        let kept = segments();
        let machine = cluster.machine(leader);
        let (id, file) = (machine.request_id(), machine.member().applier().file().clone());
        leave_free(&disk, if defragments { file.in_use_bytes } else { 0 });
        if defragments {
            cluster.clients.have_stopped = true;
            cluster.tell(leader, node::Input::Request(id, node::Submission::Defragment)).unwrap();
        }
        cluster.run_for(SECOND_NS / 4).unwrap();
        assert!(segments() < kept && cluster.leader() == Some(leader), "{kept}");
        if defragments {
            run(&mut cluster, 3);
        }
        let now = cluster.nodes[leader].member().unwrap().applier().file();
        assert_eq!(!now.root.weak_file().ptr_eq(&file.root.weak_file()), defragments);
        disk.set_capacity(None);
        assert!(bring_back(&mut cluster, away) > 0);
    }
}

#[test]
fn a_member_that_replays_compactions_stays_as_small_as_its_peers() {
    for seed in 1..=6 {
        let mut cluster = scripted(seed, 3, |plan| plan.snapshots = (1_000_000, 0));
        cluster.heal();
        cluster.stop_load();
        run(&mut cluster, 10);
        cluster.miss_compactions().unwrap();
        assert_eq!((cluster.summary.snapshots, cluster.counts[super::space::RETURNS]), (0, 1));
    }
}

#[test]
fn an_entry_follows_a_snapshot_in_an_idle_cluster() {
    let (mut cluster, [leader, away, _]) = grown(None);
    let last = |cluster: &Cluster, place: usize| cluster.nodes[place].machine.as_ref().unwrap().last_index();
    cluster.partition(away, [8, 8]).unwrap();
    run(&mut cluster, 20);
    while last(&cluster, leader).0 <= 5000 {
        run(&mut cluster, 5);
    }
    idle(&mut cluster, 20);
    let before = last(&cluster, leader);
    cluster.cut.clear();
    run(&mut cluster, 10);
    assert!(cluster.summary.snapshots > 0 && cluster.is_converged());
    assert!(last(&cluster, away) > before, "Go etcd would reject every proposal");
}

#[test]
fn a_snapshot_replaces_a_backend_that_has_rotted_unnoticed() {
    let (mut cluster, [_, away, _]) = grown(None);
    // An entry that it applied after its return would rewrite a meta page.
    cluster.stop_load();
    run(&mut cluster, 10);
    cluster.partition(away, [8, 8]).unwrap();
    for _ in 0..50 {
        cluster.propose_at_leader(&super::Clients::put(&"k".into(), &"v".into())).unwrap();
        cluster.run_for(SECOND_NS / 5).unwrap();
    }
    let (node, path) = (&mut cluster.nodes[away], super::sim_node::snap_dir().join("db"));
    // Only a boot reads the meta pages.
    vfs::Disk::open(&node.disk, &path, vfs::OpenMode::ReadWrite).unwrap().write_at(0, &[7; 8192]).unwrap();
    (node.is_damaged, cluster.cut) = (true, Vec::new());
    idle(&mut cluster, 10);
    assert!(cluster.is_converged() && !cluster.nodes[away].is_damaged);
}
