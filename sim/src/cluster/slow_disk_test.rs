//! Latency and leadership under slow disks, in virtual time.

use super::script::*;
use proto::raftpb::{Message, MessageType};
use vfs::mem::Damage;

#[test]
fn a_slow_leader_delays_no_request_and_hands_over_once() {
    let (mut cluster, leader) = calm();
    let (healthy, terms) = (run(&mut cluster, 2), cluster.checker.leaders());
    slow(&mut cluster, leader, 300 * MS);
    assert!(run(&mut cluster, 2) > healthy * 9 / 10);
    assert_eq!(cluster.leader(), Some(leader), "a short episode moves nothing");
    run(&mut cluster, 8);
    assert_ne!(cluster.leader(), Some(leader));
    assert!(run(&mut cluster, 2) > healthy * 9 / 10, "it serves its clients as a follower too");
    assert_eq!(cluster.checker.leaders(), terms + 1);
}

#[test]
fn slowness_that_follows_the_leader_does_not_make_it_flap() {
    let (mut cluster, _) = calm();
    let terms = cluster.checker.leaders();
    for _ in 0..40 {
        let leader = cluster.leader();
        (0..3).for_each(|place| slow(&mut cluster, place, if leader == Some(place) { 100 * MS } else { 0 }));
        run(&mut cluster, 1);
    }
    assert!((2..=3).contains(&(cluster.checker.leaders() - terms)), "each member hands over at most once");
}

#[test]
fn with_all_disks_slow_the_leader_stays_and_reads_do_not_wait() {
    let (mut cluster, _) = calm();
    let terms = cluster.checker.leaders();
    (0..3).for_each(|place| slow(&mut cluster, place, 300 * MS));
    cluster.clients.next_at.push(u64::MAX);
    for _ in 0..15 {
        cluster.clients.next_at[3] = u64::MAX;
        run(&mut cluster, 1);
        let place = cluster.any_place();
        cluster.ask(3, place, ("k1".into(), None)).unwrap();
        cluster.run_for(3 * MS).unwrap();
        assert!(!cluster.clients.is_waiting(3));
    }
    assert_eq!(cluster.checker.leaders(), terms);
}

#[test]
fn with_transfers_off_only_a_hung_disk_ends_the_leadership() {
    let (mut cluster, leader) = steady(|plan| plan.features.slow_disk_transfer = false);
    slow(&mut cluster, leader, 300 * MS);
    run(&mut cluster, 8);
    assert_eq!(cluster.leader(), Some(leader));
    slow(&mut cluster, leader, 1000 * SECOND_NS);
    run(&mut cluster, 3);
    assert!(cluster.leader().is_some_and(|new| new != leader));
}

#[test]
fn a_member_that_applied_ahead_of_its_wal_survives_a_power_loss() {
    let (mut cluster, leader) = calm();
    slow(&mut cluster, leader, 1000 * SECOND_NS);
    run(&mut cluster, 1);
    let node = &mut cluster.nodes[leader];
    let member = node.machine.as_ref().unwrap().member();
    assert!(member.applier().applied().0.0 > member.raft().durable_index().0 + 50);
    node.end(node.disk.crash(Damage::LoseAll, &mut cluster.rng), Some(cluster.now));
    idle(&mut cluster, 5);
    cluster.clients.verify(cluster.nodes[leader].view.as_ref().unwrap()).unwrap();
}

#[test]
fn a_hung_leader_gives_way_although_nothing_commits() {
    let (mut cluster, leader) = calm();
    cluster.cut_link(leader, (leader + 1) % 3);
    slow(&mut cluster, leader, 1000 * SECOND_NS);
    run(&mut cluster, 6);
    assert!(cluster.leader().is_some_and(|new| new != leader));
}

#[test]
fn members_with_very_slow_disks_elect_a_leader() {
    let (mut cluster, leader) = calm();
    (0..3).for_each(|place| slow(&mut cluster, place, 1100 * MS));
    cluster.nodes[leader].paused_until = cluster.now + 100 * SECOND_NS;
    run(&mut cluster, 60);
    assert!(cluster.leader().is_some_and(|new| new != leader));
}

#[test]
fn membership_changes_in_a_row_pass_a_slow_leader() {
    let (mut cluster, leader) = calm();
    slow(&mut cluster, leader, 300 * MS);
    let follower = (leader + 1) % 3;
    for (url, wait_ns) in [("http://first:2380", 20 * MS), ("http://second:2380", SECOND_NS)] {
        let (member, peer_urls) = (cluster.nodes[follower].id, vec![url.to_owned()]);
        let change = Box::new(membership::Change::Update { id: member, peer_urls });
        cluster
            .request(follower, |id| node::Input::Request(id, node::Submission::ProposeChange(change)))
            .unwrap();
        cluster.run_for(wait_ns).unwrap();
        let view = cluster.nodes[follower].view.as_ref().unwrap();
        assert_eq!(view.state.cluster.member(member).unwrap().peer_urls, [url]);
    }
}

/// The entries that are committed in `seconds`, and the terms that got a leader meanwhile.
fn progress(cluster: &mut Cluster, seconds: u64) -> (u64, u64) {
    let (entries, terms) = (cluster.checker.last_committed(), cluster.checker.leaders());
    run(cluster, seconds);
    (cluster.checker.last_committed() - entries, cluster.checker.leaders() - terms)
}

#[test]
fn a_leader_stays_while_no_quorum_has_better_disks() {
    for (fsync_ns, has_go_member) in
        [(2300 * MS, false), (2300 * MS, true), (5000 * MS, false), (23_000 * MS, false)]
    {
        for is_one_down in [false, true] {
            let (mut cluster, leader) = calm();
            if has_go_member {
                swap_to_go(&mut cluster, (leader + 1) % 3);
            }
            if is_one_down {
                cluster.kill((leader + 2) % 3, None);
            }
            (0..3)
                .filter(|place| !is_one_down || *place == leader)
                .for_each(|it| slow(&mut cluster, it, fsync_ns));
            let (entries, terms) = progress(&mut cluster, 60);
            assert!(
                entries > 0 && terms == 0,
                "{fsync_ns} {has_go_member} {is_one_down}: {entries} in {terms}"
            );
            assert_eq!(cluster.leader(), Some(leader));
        }
    }
}

#[test]
fn a_slow_or_hung_leader_stays_if_its_followers_cannot_reach_each_other() {
    for (fsync_ns, go_members) in [(300 * MS, 0), (1000 * SECOND_NS, 0), (2300 * MS, 2)] {
        let (mut cluster, leader) = calm();
        (1..=go_members).for_each(|step| swap_to_go(&mut cluster, (leader + step) % 3));
        cluster.cut_link((leader + 1) % 3, (leader + 2) % 3);
        run(&mut cluster, 2);
        slow(&mut cluster, leader, fsync_ns);
        let (entries, terms) = progress(&mut cluster, 8);
        assert!(entries > 100 && terms == 0, "{fsync_ns}: {entries} in {terms}");
    }
}

#[test]
fn an_election_ends_although_votes_take_longer_than_its_timeout() {
    for (slow_followers, has_pre_vote) in [(1, true), (2, true), (1, false), (2, false)] {
        let (mut cluster, leader) = steady(|plan| plan.timing.has_pre_vote = has_pre_vote);
        (1..=slow_followers).for_each(|step| slow(&mut cluster, (leader + step) % 3, 2300 * MS));
        let term = cluster.nodes[leader].seen.term;
        cluster.kill(leader, None);
        run(&mut cluster, if has_pre_vote { 15 } else { 60 });
        let new = cluster.leader().unwrap_or_else(|| panic!("{slow_followers} {has_pre_vote}: no leader"));
        assert!(!has_pre_vote || cluster.nodes[new].seen.term.0 <= term.0 + 2, "{slow_followers}");
    }
}

#[test]
fn a_leader_is_deposed_while_apply_waits_for_the_wal_write_of_a_removal() {
    let (mut cluster, leader) = steady(|plan| plan.checks_reconfiguration = false);
    idle(&mut cluster, 1);
    let [to, removed, from] = [0, 1, 2].map(|step| cluster.nodes[(leader + step) % 3].id);
    cluster.cut = vec![(removed, to), (from, to)];
    cluster.request_change(leader, membership::Change::Remove(removed)).unwrap();
    cluster.run_for(50 * MS).unwrap();

    // One pass takes both the acknowledgement that commits the removal and a later term.
    let status = cluster.nodes[leader].member().unwrap().raft().status();
    let response = |term, index| {
        let r#type = MessageType::MsgAppResp.into();
        let message = Message { r#type, from: from.0, to: to.0, term, index, ..Message::default() };
        node::Input::Message(Box::new(message))
    };
    cluster.machine(leader).tell(response(status.term.0, status.last.0));
    cluster.tell(leader, response(status.term.0 + 1, 0)).unwrap();
    cluster.cut.clear();
    run(&mut cluster, 6);
    assert!(cluster.leader().is_some());
    assert_eq!(cluster.voters().len(), 2);
}
