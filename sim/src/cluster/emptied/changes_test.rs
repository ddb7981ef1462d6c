//! A lost disk meets a membership change or a Go leader, in whole members. `tests/model` searches the same situations in Raft alone.

use crate::cluster::script::{new_learner, run, scripted, voter_and_learner};
use crate::cluster::{Cluster, SECOND_NS};
use membership::Change;
use node::{Input, Submission};
use types::MemberId;

/// A calm cluster whose first member leads. It plays Go etcd if `is_go`.
fn calm(members: u64, is_go: bool) -> Cluster {
    let mut cluster = scripted(1, members, |plan| {
        (plan.features.has_silent_member, plan.checks_reconfiguration) = (is_go, false)
    });
    cluster.begin_calmly().unwrap();
    cluster.move_leader(0);
    cluster
}

fn change(cluster: &mut Cluster, change: Change) {
    cluster.request(0, |id| Input::Request(id, Submission::ProposeChange(Box::new(change)))).unwrap();
    cluster.run_for(SECOND_NS / 4).unwrap();
    cluster.follow_membership();
}

fn add_learner(cluster: &mut Cluster) {
    change(cluster, new_learner(77, "http://learner:2380"));
    run(cluster, 2);
}

fn assert_recovers(mut cluster: Cluster, members: usize) {
    cluster.clients.have_stopped = true;
    cluster.expect(60 * SECOND_NS, "no recovery", Cluster::is_converged).unwrap();
    assert_eq!(cluster.members().count(), members);
    cluster.clients.verify(cluster.nodes[0].view.as_ref().unwrap()).unwrap();
}

#[test]
fn two_voters_and_a_learner_survive_the_loss_of_either_voters_disk() {
    for place in 0..2 {
        let mut cluster = calm(2, false);
        add_learner(&mut cluster);
        cluster.empty(place, 0);
        assert_recovers(cluster, 3);
    }
}

#[test]
fn a_recovery_that_began_among_three_voters_ends_among_two() {
    // After the longer pause the survivor needs a vote.
    for (is_go, pause_ns) in [(false, SECOND_NS / 2), (false, 4 * SECOND_NS), (true, 4 * SECOND_NS)] {
        let mut cluster = calm(3, is_go);
        cluster.empty(1, pause_ns);
        let third = cluster.nodes[2].id;
        change(&mut cluster, Change::Remove(third));
        assert_recovers(cluster, 2);
    }
}

#[test]
fn a_learner_that_is_promoted_without_its_disk_recovers() {
    let mut cluster = calm(1, false);
    add_learner(&mut cluster);
    cluster.empty(1, SECOND_NS / 2);
    change(&mut cluster, Change::Promote(MemberId(77)));
    assert!(cluster.listed().all(|member| !member.is_learner));
    assert_recovers(cluster, 2);
}

#[test]
fn a_removal_that_leaves_no_quorum_to_recover_from_is_rejected() {
    let mut cluster = calm(5, false);
    for place in [3, 4] {
        cluster.empty(place, 0);
    }
    let have_started = |cluster: &Cluster| cluster.nodes.iter().all(|node| node.machine.is_some());
    cluster.expect(SECOND_NS, "no start", have_started).unwrap();
    for place in [3, 4] {
        cluster.nodes[place].machine.as_mut().unwrap().slow_wal(3 * SECOND_NS, cluster.now + 3 * SECOND_NS);
    }
    run(&mut cluster, 2);
    let intact = cluster.nodes[2].id;
    change(&mut cluster, Change::Remove(intact));
    assert_recovers(cluster, 5);
}

fn new_voter(id: u64) -> Change {
    let peer_urls = vec![format!("http://n{id}:2380")];
    Change::Add(membership::Member { id: MemberId(id), peer_urls, ..Default::default() })
}

#[test]
fn a_new_voter_joins_without_skipping_terms() {
    for (members, is_go, delay_seconds) in
        [(1, false, 0), (1, false, 4), (1, true, 0), (1, true, 4), (2, true, 4)]
    {
        let mut cluster = calm(members, is_go);
        let term = cluster.nodes[0].seen.term.0;
        change(&mut cluster, new_voter(77));
        cluster.nodes[members as usize].starts_at = Some(cluster.now + delay_seconds * SECOND_NS);
        run(&mut cluster, delay_seconds + 6);
        // A sole voter steps down if the second one starts late.
        let elections = u64::from(members == 1 && delay_seconds > 0);
        assert_eq!(cluster.nodes[0].seen.term.0, term + elections, "{members} {is_go} {delay_seconds}");
        assert_recovers(cluster, members as usize + 1);
    }
}

#[test]
fn an_addition_that_leaves_the_new_voters_no_quorum_to_recover_from_is_rejected() {
    let mut cluster = calm(2, false);
    change(&mut cluster, new_voter(77));
    cluster.nodes[2].starts_at = Some(cluster.now + 2 * SECOND_NS);
    change(&mut cluster, new_voter(78));
    assert_recovers(cluster, 3);
}

#[test]
fn a_go_leader_is_asked_for_a_new_term() {
    let sole = voter_and_learner(|plan| plan.features.has_silent_member = true);
    for (mut cluster, members) in [(calm(3, true), 3), (sole, 2)] {
        cluster.empty(1, 0);
        run(&mut cluster, 6);
        assert!(cluster.counts.contains_key("new terms for a lost log"));
        assert_recovers(cluster, members);
    }
}

#[test]
fn an_outdated_member_list_is_no_proof_of_a_lost_quorum() {
    for has_leader in [true, false] {
        let mut cluster = calm(5, false);
        let missing = cluster.nodes[2].id;
        // Without it nothing commits.
        cluster.nodes[2].machine.as_mut().unwrap().slow_wal(8 * SECOND_NS, cluster.now + SECOND_NS);
        if !has_leader {
            [0, 2].into_iter().for_each(|place| cluster.kill(place, Some(8)));
        }
        for place in [3, 4] {
            cluster.empty(place, 0);
            // Without a leader, only the member that lost its disk later can tell.
            let list = cluster.nodes[place].returns_to.as_mut().unwrap();
            list.retain(|member| member.id != missing || !has_leader && place == 4);
        }
        assert_recovers(cluster, 5);
    }
}

#[test]
fn a_voter_that_has_been_removed_since_is_no_proof_of_a_lost_quorum() {
    let mut cluster = calm(3, false);
    add_learner(&mut cluster);
    let ids: Vec<_> = cluster.nodes.iter().map(|node| node.id).collect();
    cluster.cut = vec![(ids[0], ids[1]), (ids[0], ids[3])];
    [1, 3].into_iter().for_each(|place| cluster.empty(place, 0));
    run(&mut cluster, 2);
    change(&mut cluster, Change::Remove(ids[1]));
    cluster.empty(2, 0);
    cluster.kill(0, Some(8));
    cluster.cut.clear();
    assert_recovers(cluster, 3);
}
