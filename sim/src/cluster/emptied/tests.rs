use super::*;
use crate::cluster::script::{calm, run as run_for};
use crate::sweep::{assert_occurred, ci_sweep};

/// A calm cluster of three whose followers have been emptied, and its leader.
fn with_emptied(followers: usize) -> (Cluster, usize) {
    let (mut cluster, leader) = calm();
    (1..=followers).for_each(|step| cluster.empty((leader + step) % 3, 0));
    (cluster, leader)
}

#[test]
fn emptied_members_return_and_no_write_is_lost() {
    let total = ci_sweep("--emptied");
    assert_occurred(&total, ["leaders emptied", "followers emptied", "new terms for a lost log"]);
    assert_occurred(&total, ["founders that start over", "founders emptied before their peers knew of them"]);
    assert_occurred(&total, ["missing WALs", "corrupt WALs", "old copies of WALs"]);
}

#[test]
fn an_emptied_follower_returns_without_an_election() {
    let (mut cluster, leader) = with_emptied(1);
    run_for(&mut cluster, 4);
    cluster.nodes[(leader + 1) % 3].note_recovery();
    assert!(cluster.nodes.iter().all(|node| node.serves() && !node.has_lost_log));
    assert_eq!(cluster.checker.leaders(), 1);
}

#[test]
fn an_emptied_member_completes_no_quorum_until_the_third_is_back() {
    let (mut cluster, leader) = with_emptied(1);
    let (emptied, third) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.kill(third, Some(30));
    run_for(&mut cluster, 1);
    let committed = cluster.checker.last_committed();
    run_for(&mut cluster, 28);
    assert_eq!(cluster.checker.last_committed(), committed);
    assert!(cluster.nodes[emptied].standing.is_starting());
    run_for(&mut cluster, 10);
    assert!(cluster.nodes.iter().all(|node| node.serves()));
}

#[test]
fn an_emptied_quorum_exits_with_the_way_out() {
    let (mut cluster, _) = with_emptied(2);
    let Text(error) = cluster.run_for(10 * SECOND_NS).expect_err("a member exits");
    assert!(error.contains("2 of 3 voters have lost their data"), "{error}");
    assert!(error.contains("--force-new-cluster"), "{error}");
}
