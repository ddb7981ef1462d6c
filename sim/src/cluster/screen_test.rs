//! A restarted member screens its peers for another history. In a healthy cluster that must cost no request, vote or member.

use super::features::Drawn;
use super::slow_disk_test::{calm_with, run};
use super::{Cluster, ELECTION_NS};
use node::Input;

/// Returns the places of the leader and of the restarted member. The third member plays Go etcd.
fn restarted_next_to_go() -> (Cluster, usize, usize) {
    let mut features = Drawn::default();
    features.has_silent_member = true;
    let (mut cluster, leader) = calm_with(features);
    assert!(cluster.tell(leader, Input::TransferLeader(cluster.nodes[1].id)).is_ok());
    run(&mut cluster, 1);
    let node = &mut cluster.nodes[2];
    node.end(node.disk.kill(), Some(cluster.now));
    cluster.clients.node_ended(2, cluster.now);
    assert!(cluster.start(2).is_ok());
    (cluster, 1, 2)
}

#[test]
fn a_new_leader_drops_no_request_that_a_go_follower_forwards() {
    let (mut cluster, leader, restarted) = restarted_next_to_go();
    // It learns of no connection, so it begins to wait for the Go member's report only with the first Raft message.
    cluster.connections_at = u64::MAX;
    run(&mut cluster, 4);
    let given_up = cluster.clients.given_up;
    assert!(cluster.tell(leader, Input::TransferLeader(cluster.nodes[restarted].id)).is_ok());
    run(&mut cluster, 4);
    assert_eq!((cluster.leader(), cluster.clients.given_up), (Some(restarted), given_up));
}

#[test]
fn the_first_vote_of_a_go_follower_counts() {
    let (mut cluster, leader, restarted) = restarted_next_to_go();
    cluster.clients.have_stopped = true;
    cluster.holders.stop();
    run(&mut cluster, 8);
    assert!(cluster.tell(leader, Input::TransferLeader(cluster.nodes[restarted].id)).is_ok());
    cluster.nodes[leader].paused_until = u64::MAX;
    cluster.expect(ELECTION_NS / 10, "no transfer", |it| it.leader() == Some(restarted)).unwrap();
}

#[test]
fn a_deposed_leader_that_wakes_up_does_not_fence_a_starting_member() {
    let (mut cluster, old) = calm_with(Drawn::default());
    let [new, starting] = [1, 2].map(|step| (old + step) % 3);
    let [old_id, new_id, starting_id] = [old, new, starting].map(|place| cluster.nodes[place].id);
    cluster.nodes[old].paused_until = u64::MAX;
    cluster.cut = vec![(new_id, old_id), (starting_id, old_id)];
    run(&mut cluster, 5);
    assert!(cluster.leader().is_some_and(|leader| leader != old));

    // The restarted member has committed entries of the new term, and reaches only the old leader.
    cluster.cut = vec![(new_id, old_id), (new_id, starting_id)];
    let node = &mut cluster.nodes[starting];
    node.end(node.disk.kill(), Some(cluster.now));
    cluster.clients.node_ended(starting, cluster.now);
    cluster.nodes[old].paused_until = 0;
    run(&mut cluster, 3);
    cluster.cut.clear();
    run(&mut cluster, 6);
    assert!(cluster.nodes.iter().all(|node| node.serves()));
}
