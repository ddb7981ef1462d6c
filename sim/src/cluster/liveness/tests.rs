use super::scene::*;
use super::*;
use crate::sweep::{assert_occurred, ci_sweep};

#[test]
fn members_serve_wherever_plain_raft_does() {
    let total = ci_sweep("--liveness");
    assert_occurred(&total, ["all disks slow", "a slow leader", "a slow member", "a broken link"]);
    assert_occurred(&total, ["a member down", "the leader down", "a hung leader with slow followers"]);
    assert_occurred(
        &total,
        ["slow-disk transfers", "priority transfers", "freezes after a change of the voters"],
    );
    let judged = total["runs in which plain Raft keeps its leader"] + total["runs with an election"];
    assert!(total["runs in which plain Raft serves nobody"] < judged, "{total:?}");
}

/// All fsyncs take 2.3 s and one voter is cut off from the leader. One follower stores an entry an fsync before the others.
#[test]
fn equally_slow_disks_keep_their_leader() {
    for seed in 1..=32 {
        let mut scene = Scene::of(seed, 2300 * MS, |_| {});
        scene.cut(&[(0, 1), (1, 0)]);
        scene.wait(2 * SECOND_NS);
        // The leader needs an fsync for each entry. The follower gets both in one resent append.
        scene.cluster.plan.lost = 1000;
        scene.put("first", 10 * MS);
        scene.put("second", 10 * MS);
        scene.cluster.plan.lost = 0;
        scene.wait(10 * SECOND_NS);
        assert!(scene.cluster.served("second").unwrap().contains(&scene.first), "seed {seed}");
        assert_eq!(scene.cluster.highest_term(), scene.term, "seed {seed}");
    }
}

/// Followers miss entries that the leader no longer has in memory: one through these `cut` links, or else all through message loss.
/// They return `absent_ns` after the leader's disk has hung, and need its WAL or its snapshot.
fn assert_followers_take_over(cut: &[(usize, usize)], absent_ns: u64, snapshots: (u64, u64)) {
    for seed in 1..=12 {
        let mut scene = Scene::of(seed, 0, |plan| {
            empty_cache(plan);
            (plan.snapshots, plan.features.has_silent_member) = (snapshots, seed.is_multiple_of(2));
        });
        scene.cut(cut);
        scene.cluster.plan.lost = if cut.is_empty() { 1000 } else { 0 };
        (0..10).for_each(|round| scene.put(&format!("missed {round}"), 30 * MS));
        // The backend hangs first, so that a snapshot needs a commit.
        scene.set_pace(Pace { backend_sync: HUNG, ..scene.cluster.pace });
        scene.put("buffered", 30 * MS);
        scene.set_pace(Pace { log_sync: HUNG, backend_sync: HUNG, ..scene.cluster.pace });
        scene.put("hung", absent_ns);
        scene.cut(&[]);
        scene.cluster.plan.lost = 0;
        scene.wait(7 * SECOND_NS);
        scene.put("probe", 2 * SECOND_NS);
        let followers = [scene.place(1), scene.place(2)].into();
        assert!(
            scene.cluster.served("probe").unwrap().is_superset(&followers),
            "seed {seed}, {cut:?}, {snapshots:?}"
        );
    }
}

#[test]
fn a_hung_leader_is_replaced_while_followers_wait_for_its_disk() {
    assert_followers_take_over(&[], 50 * MS, NO_SNAPSHOTS);
    for snapshots in [NO_SNAPSHOTS, (5, 0)] {
        assert_followers_take_over(&[(0, 1)], 50 * MS, snapshots);
        assert_followers_take_over(&[(0, 1), (1, 0), (2, 1), (1, 2)], 60 * SECOND_NS, snapshots);
    }
}

/// The leader commits an entry only after its disk has hung, and cannot read it from the WAL to apply it. The followers lack later ones.
#[test]
fn a_hung_leader_is_replaced_while_a_committed_entry_waits_for_its_disk() {
    for seed in 1..=6 {
        let mut scene = Scene::of(seed, 0, empty_cache);
        (1..3).for_each(|step| scene.set_disk(step, 500 * MS));
        scene.wait(MS);
        scene.put("acknowledged late", 30 * MS);
        scene.cluster.plan.lost = 1000;
        (0..3).for_each(|round| scene.put(&format!("missed {round}"), 30 * MS));
        scene.set_pace(Pace { log_sync: HUNG, ..scene.cluster.pace });
        scene.put("hung", 30 * MS);
        scene.cluster.plan.lost = 0;
        scene.load(15 * SECOND_NS);
        scene.put("probe", 3 * SECOND_NS);
        let followers = [scene.place(1), scene.place(2)].into();
        assert!(scene.cluster.served("probe").unwrap().is_superset(&followers), "seed {seed}");
    }
}

/// One read of the WAL returns 1 MiB. With only one or two of them per fsync, a follower never catches up with faster writes.
#[test]
fn a_slow_wal_does_not_limit_a_catch_up_to_one_read_per_fsync() {
    let mut scene = Scene::of(1, 0, |plan| {
        empty_cache(plan);
        (plan.snapshots.1, plan.flags.segment_size_bytes) = (5000, 32 << 20);
    });
    scene.cluster.plan.delay = IN_ORDER;
    scene.cut(&[(0, 1)]);
    for _ in 0..24 {
        scene.machine(0).propose(&Clients::put(&"large".into(), &vec![7; 600 << 10].into()));
        scene.cluster.poll(scene.first).unwrap();
        scene.wait(50 * MS);
    }
    let missed = scene.machine(0).last_index();
    assert!(scene.machine(1).last_index().0 + 24 <= missed.0);
    scene.cut(&[]);
    (0..3).for_each(|step| scene.set_disk(step, 300 * MS));
    scene.wait(MS);
    (0..50).for_each(|_| scene.put("load", 50 * MS));
    assert_eq!(scene.cluster.summary.snapshots, 0, "the entries must come from the WAL");
    assert!(scene.machine(1).last_index() >= missed);
}
