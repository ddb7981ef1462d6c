//! A restarted member screens its peers for another history. In a healthy cluster that must cost no request, vote or member.

use super::ELECTION_NS;
use super::script::*;
use node::Input;

/// Returns the places of the leader and of the restarted member. The third member plays Go etcd.
fn restarted_next_to_go() -> (Cluster, usize, usize) {
    let (mut cluster, _) = steady(|plan| plan.features.has_silent_member = true);
    cluster.move_leader(1);
    cluster.kill(2, Some(0));
    cluster.start(2).unwrap();
    (cluster, 1, 2)
}

#[test]
fn a_new_leader_drops_no_request_that_a_go_follower_forwards() {
    let (mut cluster, leader, restarted) = restarted_next_to_go();
    // It learns of no connection, so it begins to wait for the Go member's report only with the first Raft message.
    cluster.connections_at = u64::MAX;
    run(&mut cluster, 4);
    let given_up = cluster.clients.given_up;
    cluster.tell(leader, Input::TransferLeader(cluster.nodes[restarted].id)).unwrap();
    run(&mut cluster, 4);
    assert_eq!((cluster.leader(), cluster.clients.given_up), (Some(restarted), given_up));
}

#[test]
fn the_first_vote_of_a_go_follower_counts() {
    let (mut cluster, leader, restarted) = restarted_next_to_go();
    cluster.stop_load();
    run(&mut cluster, 8);
    cluster.tell(leader, Input::TransferLeader(cluster.nodes[restarted].id)).unwrap();
    cluster.nodes[leader].paused_until = u64::MAX;
    cluster.expect(ELECTION_NS / 10, "no transfer", |it| it.leader() == Some(restarted)).unwrap();
}

/// The leader stops after it has begun the transfer, so that the election needs both followers.
#[test]
fn a_transfer_right_after_a_restart_needs_no_second_election() {
    for (is_restarted_the_target, is_other_go) in [(true, false), (true, true), (false, false), (false, true)]
    {
        let (mut cluster, _) = steady(|plan| plan.features.has_silent_member = is_other_go);
        let [other, leader, restarted] = [0, 1, 2];
        cluster.move_leader(leader);
        idle(&mut cluster, 2);
        cluster.cut_link(restarted, other);
        cluster.kill(restarted, Some(0));
        run(&mut cluster, 3);
        // The followers reach each other again, but have not exchanged a report yet.
        (cluster.connections_at, cluster.cut) = (u64::MAX, Vec::new());
        let target = if is_restarted_the_target { restarted } else { other };
        cluster.tell(leader, Input::TransferLeader(cluster.nodes[target].id)).unwrap();
        cluster.nodes[leader].paused_until = u64::MAX;
        let outcome = cluster.expect(ELECTION_NS / 2, "no transfer", |it| it.leader() == Some(target));
        assert!(outcome.is_ok(), "{is_restarted_the_target}, {is_other_go}");
    }
}

#[test]
fn a_deposed_leader_that_wakes_up_does_not_fence_a_starting_member() {
    let (mut cluster, old) = calm();
    let [new, starting] = [1, 2].map(|step| (old + step) % 3);
    let [old_id, new_id, starting_id] = [old, new, starting].map(|place| cluster.nodes[place].id);
    cluster.nodes[old].paused_until = u64::MAX;
    cluster.cut = vec![(new_id, old_id), (starting_id, old_id)];
    run(&mut cluster, 5);
    assert!(cluster.leader().is_some_and(|leader| leader != old));

    // The restarted member has committed entries of the new term, and reaches only the old leader.
    cluster.cut = vec![(new_id, old_id), (new_id, starting_id)];
    cluster.kill(starting, Some(0));
    cluster.nodes[old].paused_until = 0;
    run(&mut cluster, 3);
    cluster.cut.clear();
    run(&mut cluster, 6);
    assert!(cluster.nodes.iter().all(|node| node.serves()));
}

#[test]
fn a_deposed_leader_that_only_a_wiped_member_follows_steps_down() {
    for is_cut in [false, true] {
        let (mut cluster, old) = calm();
        let [wiped, starting] = [1, 2].map(|step| (old + step) % 3);
        cluster.nodes[old].paused_until = u64::MAX;
        cluster.cut = [wiped, starting].map(|place| (cluster.nodes[place].id, cluster.nodes[old].id)).into();
        run(&mut cluster, 5);
        cluster.empty(wiped, 0);
        cluster.kill(starting, Some(1));
        (cluster.cut, cluster.nodes[old].paused_until) = (Vec::new(), 0);
        if is_cut {
            cluster.cut_link(wiped, starting);
        }
        cluster.expect(15 * SECOND_NS, "no service", |it| it.nodes[starting].serves()).unwrap();
        cluster.cut.clear();
        cluster.expect(10 * SECOND_NS, "no recovery", Cluster::is_converged).unwrap();
    }
}

#[test]
fn without_pre_vote_a_restart_does_not_depose_a_go_leader() {
    let (mut cluster, leader) = steady(|plan| plan.timing.has_pre_vote = false);
    swap_to_go(&mut cluster, leader);
    let terms = cluster.checker.leaders();
    for _ in 0..8 {
        cluster.kill((leader + 1) % 3, Some(0));
        run(&mut cluster, 3);
    }
    assert_eq!(cluster.checker.leaders(), terms);
}

#[test]
fn the_first_heartbeat_of_a_go_leader_fences_an_old_copy() {
    let (mut cluster, leader) = calm();
    let (place, copy) = ((leader + 1) % 3, cluster.nodes[(leader + 1) % 3].disk.kill());
    swap_to_go(&mut cluster, leader);
    run(&mut cluster, 1);
    cluster.nodes[place].end(copy, Some(cluster.now));
    cluster.nodes[place].is_rolled_back = true;
    cluster.expect(150 * MS, "it goes on", |it| it.nodes[place].is_fenced).unwrap();
}

#[test]
fn an_entry_that_comes_again_with_other_data_shows_another_history() {
    use proto::raftpb::{Entry, Message, MessageType};
    let (mut cluster, leader) = calm();
    let (place, r#type) = ((leader + 1) % 3, MessageType::MsgApp.into());
    let status = cluster.machine(place).member().status();
    let (from, to, term, index) =
        (cluster.nodes[leader].id.0, cluster.nodes[place].id.0, status.term.0, status.last.0);
    cluster.partition(place, [8, 8]).unwrap();
    let finding = format!("Log {{ index: LogIndex({}) }}", index + 1);
    let outcomes = ["one", "one", "other"].map(|value| {
        if cluster.machine(place).last_index().0 > index {
            cluster.run_for(10 * MS).unwrap();
            cluster.kill(place, Some(0));
            cluster.run_for(10 * MS).unwrap();
        }
        let data = Some(super::Clients::put(&"k".into(), &value.into()).encode(types::RequestId(1)));
        let entries = vec![Entry { index: index + 1, term, data, ..Entry::default() }];
        let append = Message { r#type, from, to, term, index, log_term: term, entries, ..Message::default() };
        cluster.tell(place, Input::Message(Box::new(append))).is_err_and(|it| it.0.contains(&finding))
    });
    assert_eq!(outcomes, [false, false, true]);
}
