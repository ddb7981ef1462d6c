use super::*;
use crate::cluster::features::Drawn;
use stdx::prng::Prng;

use crate::machine::Delay;
use crate::sweep::{assert_occurred, sweep};

const SEEDS: u64 = 120;

#[test]
fn members_serve_wherever_plain_raft_does() {
    let total = sweep("--liveness", 1..=SEEDS, run);
    let faults = [
        "all disks slow",
        "a slow leader",
        "a slow member",
        "a member down",
        "the leader down",
        "a broken link",
        "a hung leader with slow followers",
    ];
    let outcomes = ["runs in which plain Raft keeps its leader", "runs with an election"];
    assert_occurred(
        &total,
        faults.into_iter().chain(outcomes).chain(["slow-disk transfers", "priority transfers"]),
    );
    assert!(total["runs in which plain Raft serves nobody"] < SEEDS / 2, "{total:?}");
}

/// All fsyncs take 2.3 s and one voter is cut off from the leader. One follower stores an entry an fsync before the others.
#[test]
fn equally_slow_disks_keep_their_leader() {
    let keeps_leader = |seed: u64| -> Result<bool, Text> {
        let mut cluster = idle_cluster(seed, Drawn::default(), NO_SNAPSHOTS, 4 << 20)?;
        let (leader, term, count) = (cluster.leader().unwrap(), cluster.highest_term(), cluster.nodes.len());
        let [one, other] = [leader, (leader + 1) % count].map(|place| cluster.nodes[place].id);
        cluster.cut = [(one, other), (other, one)].into();
        let frozen = Frozen { disks: vec![Some(2300 * MS); count], cut: BTreeSet::new(), bug: None };
        cluster.hold(&frozen, cluster.now + 2 * SECOND_NS)?;
        // The leader needs an fsync for each entry. The follower gets both in one resent append.
        cluster.plan.lost = 1000;
        for key in ["first", "second"] {
            cluster.put_everywhere(key)?;
            cluster.hold(&frozen, cluster.now + 10 * MS)?;
        }
        cluster.plan.lost = 0;
        cluster.hold(&frozen, cluster.now + 10 * SECOND_NS)?;
        assert!(cluster.served("second")?.contains(&leader));
        Ok(cluster.highest_term() == term)
    };
    let moved = (1..=32).filter(|seed| !keeps_leader(*seed).unwrap_or_else(|Text(what)| panic!("{what}")));
    assert_eq!(moved.collect::<Vec<_>>(), [0; 0], "the leadership has moved with these seeds");
}

fn run_with(seed: u64, bug: Option<Bug>) -> Result<(), String> {
    let mut rng = Prng::new(seed);
    let plan = Plan { has_false_alarms: false, ..Plan::of(Preset::Liveness, &mut rng) };
    Cluster::with_plan(seed, rng, plan).run_frozen(bug).map_err(|text| text.0)
}

#[test]
fn safeguards_that_act_without_evidence_are_found() {
    // Each by the fault that it makes worse. These seeds are clean without the bug, as the first test shows.
    for (bug, fault) in
        [(Bug::SlowLeaderGivesUp, "Some(2300000000)"), (Bug::PriorityIgnoresLinks, "cut are {(")]
    {
        let mut found = (1..=SEEDS).filter_map(|seed| run_with(seed, Some(bug)).err());
        let is_found = found.any(|what| what.contains("plain Raft serves") && what.contains(fault));
        assert!(is_found, "{bug:?} is not found");
    }
}

#[derive(Clone, Copy)]
enum Lagging {
    One,
    /// It is cut off from both others, until a minute after the disk has hung.
    OneForLong,
    All,
}

/// An idle cluster of three that keeps no durable entry in memory.
fn with_empty_cache(seed: u64, snapshots: (u64, u64), segment_bytes: u64) -> Result<Cluster, Text> {
    let mut features = Drawn::default();
    (features.raft_cache_bytes_max, features.catch_up_bytes_max) = (Some(1), Some(0));
    features.has_silent_member = seed.is_multiple_of(2);
    idle_cluster(seed, features, snapshots, segment_bytes)
}

fn idle_cluster(
    seed: u64,
    features: Drawn,
    snapshots: (u64, u64),
    segment_bytes: u64,
) -> Result<Cluster, Text> {
    idle_cluster_of(3, seed, features, snapshots, segment_bytes)
}

pub(super) fn idle_cluster_of(
    members: u64,
    seed: u64,
    features: Drawn,
    snapshots: (u64, u64),
    segment_bytes: u64,
) -> Result<Cluster, Text> {
    let mut rng = Prng::new(seed);
    let plan =
        Plan { members, clients: 1, has_false_alarms: false, features, snapshots, ..Plan::draw(&mut rng) };
    let mut cluster = Cluster::with_plan(seed, rng, plan);
    cluster.shape.flags.segment_size_bytes = segment_bytes;
    cluster.begin_steadily()?;
    (cluster.fault_at, cluster.clients.have_stopped) = (None, true);
    cluster.holders.stop();
    cluster.nodes.iter_mut().flat_map(|node| &mut node.machine).for_each(|it| it.set_pace(cluster.pace));
    cluster.run_until(cluster.now + SECOND_NS)?;
    Ok(cluster)
}

/// Followers miss entries that the leader no longer has in memory. They return after its disk has hung.
fn hang_during_catch_up(seed: u64, lagging: Lagging, snapshots: (u64, u64)) -> Result<(), Text> {
    let mut cluster = with_empty_cache(seed, snapshots, 4 << 20)?;
    let leader = cluster.leader().unwrap();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let [first, absent, other] = [leader, followers[0], followers[1]].map(|place| cluster.nodes[place].id);
    cluster.connections_at = cluster.now;
    match lagging {
        Lagging::One => cluster.cut = [(first, absent)].into(),
        Lagging::OneForLong => {
            cluster.cut = [(first, absent), (absent, first), (other, absent), (absent, other)].into()
        }
        Lagging::All => cluster.plan.lost = 1000,
    }
    for round in 0..10 {
        cluster.put_everywhere(&format!("missed {round}"))?;
        cluster.run_until(cluster.now + 30 * MS)?;
    }
    let hung = Delay { min_ns: HUNG_NS, max_ns: HUNG_NS };
    // The backend hangs first, so that a snapshot needs a commit.
    cluster.nodes[leader].machine.as_mut().unwrap().set_pace(Pace { backend_sync: hung, ..cluster.pace });
    cluster.put_everywhere("buffered")?;
    cluster.run_until(cluster.now + 30 * MS)?;
    let pace = Pace { log_sync: hung, backend_sync: hung, ..cluster.pace };
    cluster.nodes[leader].machine.as_mut().unwrap().set_pace(pace);
    cluster.put_everywhere("hung")?;
    let absent_ns = if matches!(lagging, Lagging::OneForLong) { 60 * SECOND_NS } else { 50 * MS };
    cluster.run_until(cluster.now + absent_ns)?;
    cluster.cut.clear();
    (cluster.plan.lost, cluster.connections_at) = (0, cluster.now);

    cluster.run_until(cluster.now + 7 * SECOND_NS)?;
    cluster.put_everywhere("probe")?;
    cluster.run_until(cluster.now + 2 * SECOND_NS)?;
    if cluster.served("probe")?.is_superset(&followers.into()) {
        return Ok(());
    }
    Err(cluster.explain(String::new().into(), "the followers are a quorum, and do not serve"))
}

fn assert_followers_take_over(lagging: Lagging, snapshots: (u64, u64)) {
    for seed in 1..=12 {
        hang_during_catch_up(seed, lagging, snapshots)
            .unwrap_or_else(|Text(what)| panic!("seed {seed}: {what}"));
    }
}

#[test]
fn a_hung_leader_is_replaced_while_a_follower_waits_for_its_wal() {
    assert_followers_take_over(Lagging::One, NO_SNAPSHOTS);
}

#[test]
fn a_hung_leader_is_replaced_while_all_followers_wait_for_its_wal() {
    assert_followers_take_over(Lagging::All, NO_SNAPSHOTS);
}

#[test]
fn a_hung_leader_is_replaced_while_a_follower_waits_for_its_snapshot() {
    assert_followers_take_over(Lagging::One, (5, 0));
    assert_followers_take_over(Lagging::OneForLong, (5, 0));
}

#[test]
fn a_hung_leader_is_replaced_as_soon_as_a_lagging_follower_returns() {
    assert_followers_take_over(Lagging::OneForLong, NO_SNAPSHOTS);
}

/// One read of the WAL returns 1 MiB. With only one or two of them per fsync, a follower never catches up with faster writes.
#[test]
fn a_slow_wal_does_not_limit_a_catch_up_to_one_read_per_fsync() {
    let catch_up = || -> Result<(), Text> {
        let mut cluster = with_empty_cache(1, (1_000_000, 5000), 32 << 20)?;
        // In order, as over TCP.
        cluster.plan.delay = Delay { min_ns: MS / 4, max_ns: MS / 4 };
        let leader = cluster.leader().unwrap();
        let follower = (leader + 1) % 3;
        let last =
            |cluster: &Cluster, place: usize| cluster.nodes[place].machine.as_ref().unwrap().last_index();
        cluster.cut = [(cluster.nodes[leader].id, cluster.nodes[follower].id)].into();
        for _ in 0..24 {
            let put = Clients::put(&"large".into(), &vec![7; 600 << 10].into());
            cluster.nodes[leader].machine.as_mut().unwrap().propose(&put);
            cluster.poll(leader)?;
            cluster.run_until(cluster.now + 50 * MS)?;
        }
        let missed = last(&cluster, leader);
        assert!(last(&cluster, follower).0 + 24 <= missed.0);
        cluster.cut.clear();
        let frozen = Frozen { disks: vec![Some(300 * MS); 3], cut: BTreeSet::new(), bug: None };
        for _ in 0..50 {
            cluster.hold(&frozen, cluster.now + MS)?;
            cluster.put_everywhere("load")?;
            cluster.hold(&frozen, cluster.now + 49 * MS)?;
        }
        assert_eq!(cluster.summary.snapshots, 0, "the entries must come from the WAL");
        assert!(last(&cluster, follower) >= missed, "{} of {missed} entries", last(&cluster, follower));
        Ok(())
    };
    catch_up().unwrap_or_else(|Text(what)| panic!("{what}"));
}
