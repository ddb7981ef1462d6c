//! Where `--leader-priority` moves the leadership, and when it does not, in virtual time.

use super::script::*;

/// Three members, led by the one at `leader`.
fn settled(priorities: [i64; 3], leader: usize) -> Cluster {
    let (mut cluster, _) = steady(|plan| plan.features.priorities = priorities);
    run(&mut cluster, 12);
    assert_eq!(cluster.leader(), Some(leader));
    cluster
}

#[test]
fn the_highest_priority_gets_the_leadership_in_one_transfer_and_keeps_it() {
    for (priorities, leader) in
        [([3, 2, 1], 0), ([0, 1, 0], 1), ([-2, -1, 0], 2), ([-5, 7, 6], 1), ([-1, -3, -2], 0)]
    {
        let mut cluster = settled(priorities, leader);
        idle(&mut cluster, 100);
        assert_eq!(cluster.leader(), Some(leader), "{priorities:?}");
        assert!(cluster.checker.leaders() <= 2, "{priorities:?}");
    }
}

#[test]
fn equal_priorities_leave_the_leader_alone() {
    let (mut cluster, leader) = steady(|plan| plan.features.priorities = [4; 3]);
    idle(&mut cluster, 100);
    assert_eq!((cluster.leader(), cluster.checker.leaders()), (Some(leader), 1));
}

#[test]
fn the_next_in_rank_leads_while_the_first_is_away() {
    let mut cluster = settled([1, 2, 3], 2);
    cluster.kill(2, Some(30));
    run(&mut cluster, 25);
    assert_eq!(cluster.leader(), Some(1));
    run(&mut cluster, 35);
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn members_that_hear_no_priorities_take_part() {
    for priorities in [[0, 0, 5], [0, 0, -5]] {
        let (mut cluster, _) = steady(|plan| plan.features.priorities = priorities);
        (0..2).for_each(|place| swap_to_go(&mut cluster, place));
        cluster.move_leader(if priorities[2] > 0 { 0 } else { 2 });
        idle(&mut cluster, 320);
        assert_eq!(cluster.leader() == Some(2), priorities[2] > 0);
    }
}

#[test]
fn move_leader_stands_for_five_minutes() {
    for (priorities, to) in [([9, 0, 0], 1), ([9, 5, 0], 2), ([9, 0, -1], 2)] {
        let mut cluster = settled(priorities, 0);
        cluster.move_leader(to);
        idle(&mut cluster, 290);
        assert_eq!(cluster.leader(), Some(to), "{priorities:?}");
        idle(&mut cluster, 30);
        assert_eq!(cluster.leader(), Some(0), "{priorities:?}");
    }
}

#[test]
fn a_slow_disk_outranks_the_priority() {
    let mut cluster = settled([9, -1, 0], 0);
    slow(&mut cluster, 0, 300 * MS);
    run(&mut cluster, 10);
    assert_eq!(cluster.leader(), Some(2));
    let terms = cluster.checker.leaders();
    idle(&mut cluster, 280);
    cluster.clients.have_stopped = false;
    cluster.clients.next_at.fill(cluster.now);
    assert!(run(&mut cluster, 40) > 0);
    assert_eq!(cluster.checker.leaders(), terms, "it does not claim the leadership while it is slow");
    slow(&mut cluster, 0, 0);
    run(&mut cluster, 30);
    assert_eq!(cluster.leader(), Some(0));
}

#[test]
fn a_member_that_crashes_whenever_it_leads_waits_longer_each_time() {
    let (mut cluster, mut crashes) = (settled([9, 0, 0], 0), 0);
    for _ in 0..600 {
        if cluster.leader() == Some(0) {
            cluster.kill(0, Some(5));
            crashes += 1;
        }
        idle(&mut cluster, 1);
    }
    assert!((4..=7).contains(&crashes), "{crashes}");
}

#[test]
fn a_leader_that_was_frozen_does_not_take_the_transfers_meanwhile_for_a_move_leader() {
    for (priorities, winner, next) in [([0, 1, 2], 0, 1), ([-1, 0, 2], 0, 1)] {
        let mut cluster = settled(priorities, 2);
        // With a shorter log, the next in rank cannot win the election.
        cluster.cut.extend([(cluster.nodes[2].id, cluster.nodes[next].id)]);
        run(&mut cluster, 1);
        cluster.nodes[2].paused_until = cluster.now + 40_000 * MS;
        cluster.cut.clear();
        run(&mut cluster, 5);
        assert_eq!(cluster.leader(), Some(winner));
        idle(&mut cluster, 34);
        assert_eq!(cluster.leader(), Some(next));
        idle(&mut cluster, 30);
        assert_eq!(cluster.leader(), Some(2), "{priorities:?}");
    }
}

#[test]
fn a_priority_does_not_move_the_leader_behind_a_broken_link() {
    for priorities in [[1, 0, 0], [0, -1, 0]] {
        let (mut cluster, _) = steady(|plan| plan.features.priorities = priorities);
        // A transfer by the operator would be held, so the middle member wins an election instead.
        cluster.cut_link(0, 2);
        while cluster.leader() != Some(1) {
            let leader = cluster.leader().unwrap();
            cluster.kill(leader, Some(3));
            idle(&mut cluster, 8);
        }
        idle(&mut cluster, 100);
        assert_eq!(cluster.leader(), Some(1), "{priorities:?}");
        cluster.cut.clear();
        idle(&mut cluster, 20);
        assert_ne!(cluster.leader(), Some(1), "{priorities:?}");
    }
}

#[test]
fn a_leader_takes_back_what_it_has_handed_to_a_go_member_that_strands_another() {
    let (_, leader) = calm();
    let priorities = [0, 1, 2].map(|it| -i64::from(it == leader));
    let (mut cluster, _) = steady(|plan| plan.features.priorities = priorities);
    assert_eq!(cluster.leader(), Some(leader));
    let [one, other] = [1, 2].map(|step| (leader + step) % 3);
    [one, other].into_iter().for_each(|place| swap_to_go(&mut cluster, place));
    cluster.cut_link(one, other);
    idle(&mut cluster, 100);
    assert_eq!((cluster.leader(), cluster.checker.leaders()), (Some(leader), 3));
}
