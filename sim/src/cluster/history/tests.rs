//! Scripted rollbacks, and the seeds of CI.

use super::{Clients, DeleteRangeRequest, KEY, RangeRequest, Request, range};
use crate::cluster::{features::Drawn, script::*};
use crate::shape::DATA_DIR;
use crate::sweep::{assert_occurred, ci_sweep};
use proto::etcdserverpb::CompactionRequest;
use std::path::Path;
use types::Term;
use vfs::Disk;

fn propose(it: &mut Cluster, request: &Request, times: u32) {
    (0..times).try_for_each(|_| it.propose_at_leader(request).and(it.run_for(30 * MS))).unwrap();
}

fn put(it: &mut Cluster, value: &'static str, times: u32) {
    propose(it, &Clients::put(&KEY, &value.into()), times);
}

/// Deletes a key that does not exist, which makes entries but no revision.
fn delete_nothing(it: &mut Cluster, key: &'static str, times: u32) {
    propose(it, &Request::Delete(DeleteRangeRequest { key: key.into(), ..Default::default() }), times);
}

/// Restores members 0 and 1 to copies from before an election and `lost_writes`. Member 2 keeps both and stays down. Returns its term.
fn roll_back_quorum(it: &mut Cluster, lost_writes: impl FnOnce(&mut Cluster)) -> Term {
    it.stop_load();
    run(it, 9);
    let old = [0, 1].map(|place| (place, it.nodes[place].disk.kill()));
    it.move_leader((it.leader().unwrap() + 1) % 3);
    lost_writes(it);
    let term = it.nodes[2].view.as_ref().unwrap().term;
    it.kill(2, None);
    it.stop_old_clients();
    old.iter().for_each(|(place, copy)| it.restore(*place, copy, it.now));
    term
}

fn lose_digest(it: &Cluster, place: usize) {
    it.nodes[place].disk.remove_file(&Path::new(DATA_DIR).join("member/history")).unwrap();
}

#[test]
fn a_follower_needs_one_equal_hash_however_many_lineages_there_are() {
    let (mut it, _) = steady(|plan| (plan.members, plan.features.has_silent_member) = (5, false));
    (it.plan.features.loses_history_files, it.clients.have_stopped) = (false, true);
    run(&mut it, 1);
    for place in 0..5 {
        it.kill(place, None);
    }
    for place in [0, 1, 2, 4] {
        lose_digest(&it, place);
    }
    // The first four compare for the rest of the test, so each keeps its lineage. Member 3, a follower, has the lowest.
    it.plan.features.hash_ns = 600 * SECOND_NS;
    for places in [0..3, 3..4] {
        it.nodes[places].iter_mut().for_each(|node| node.starts_at = Some(it.now));
        run(&mut it, 6);
    }
    assert!(it.leader().unwrap() < 3);

    (it.plan.features.hash_ns, it.nodes[4].starts_at) = (20 * SECOND_NS, Some(it.now));
    // The first round asks whichever peer reports first. A compaction spoils it.
    run(&mut it, 3);
    put(&mut it, "new", 2);
    let revision = it.nodes[it.leader().unwrap()].view.as_ref().unwrap().state.store.revision() - 1;
    propose(&mut it, &Request::Compact(CompactionRequest { revision, physical: false }), 1);
    run(&mut it, 32);
    assert!(it.nodes[4].standing.is_starting());
    run(&mut it, 10);
    assert!(it.nodes[4].standing.is_serving());
}

#[test]
fn later_writes_do_not_hide_one_that_a_newer_copy_lacks() {
    let (mut it, _) =
        steady(|plan| (plan.features.has_silent_member, plan.features.hash_ns) = (true, SECOND_NS));
    roll_back_quorum(&mut it, |it| delete_nothing(it, "none", 9));
    run(&mut it, 6);
    // The same term and indexes again, with one write among them.
    put(&mut it, "first", 1);
    delete_nothing(&mut it, "none", 9);
    it.move_leader(0);
    it.cut_link(1, 2);
    (it.oracle().is_judging, it.nodes[2].starts_at) = (true, Some(it.now));
    run(&mut it, 1);
    put(&mut it, "later", 250);
    assert!(it.nodes[2].is_fenced, "its leader has proved a quorum");
}

#[test]
fn a_newer_copy_without_its_digest_does_not_extend_the_quorums_log() {
    let (mut it, _) = steady(|plan| plan.features.has_silent_member = false);
    let term = roll_back_quorum(&mut it, |it| put(it, "lost", 30));
    lose_digest(&it, 2);
    run(&mut it, 6);
    put(&mut it, "kept", 6);
    assert_eq!(it.nodes[0].view.as_ref().unwrap().term, term, "the quorum uses the term again");

    // Only the newer copy, whose Raft log is the longest, can win an election now.
    it.cut_link(0, 1);
    run(&mut it, 3);
    (it.oracle().is_judging, it.nodes[2].starts_at) = (true, Some(it.now));
    run(&mut it, 10);
    for node in &it.nodes[..2] {
        let request = RangeRequest { key: KEY, ..RangeRequest::default() };
        assert_eq!(range(node.view.as_ref().unwrap(), &request).unwrap().kvs[0].value, "kept");
    }
    assert!(!it.nodes[2].serves());
}

#[test]
fn a_newer_copy_that_awaits_its_hashes_does_not_extend_a_go_members_log() {
    let (mut it, _) = steady(|plan| {
        (plan.features.has_silent_member, plan.features.loses_history_files) = (false, false);
    });
    let term = roll_back_quorum(&mut it, |it| put(it, "lost", 30));
    run(&mut it, 6);
    let leader = it.leader().unwrap();
    assert_eq!(it.nodes[leader].view.as_ref().unwrap().term, term, "the quorum uses the term again");
    let go = 1 - leader;
    swap_to_go(&mut it, go);
    put(&mut it, "kept", 3);

    // The copy meets the leader, which then loses its link to the Go member.
    (it.plan.features.hash_ns, it.nodes[2].starts_at) = (60 * SECOND_NS, Some(it.now));
    run(&mut it, 2);
    it.cut_link(0, 1);
    run(&mut it, 15);
    let request = RangeRequest { key: KEY, ..RangeRequest::default() };
    assert_eq!(range(it.nodes[go].view.as_ref().unwrap(), &request).unwrap().kvs[0].value, "kept");
}

/// A restored quorum and its leader. Member 2 plays Go etcd, is down, and has more entries of that leader's term.
fn quorum_behind_stopped_go_member() -> (Cluster, usize) {
    let (mut it, _) = steady(|plan| plan.features.has_silent_member = false);
    // These change no key in their own history, so HashKV shows nothing.
    let term = roll_back_quorum(&mut it, |it| delete_nothing(it, "owner", 30));
    it.nodes[2].is_silent = true;
    run(&mut it, 6);
    let leader = it.leader().unwrap();
    assert_eq!(it.nodes[leader].view.as_ref().unwrap().term, term, "the quorum uses the term again");
    (it, leader)
}

#[test]
fn a_former_leader_does_not_elect_a_go_member_with_more_entries_of_its_term() {
    let (mut it, leader) = quorum_behind_stopped_go_member();

    // The leader is left with an uncommitted put, and only it reaches the Go member.
    let ids = [0, 1, 2].map(|place| it.nodes[place].id);
    it.cut = ids.into_iter().flat_map(|id| [(id, ids[1 - leader]), (ids[1 - leader], id)]).collect();
    it.propose_at_leader(&Clients::put(&KEY, &"kept".into())).unwrap();
    run(&mut it, 3);
    let last = it.nodes[leader].member().unwrap().status().last;
    it.nodes[2].starts_at = Some(it.now);
    run(&mut it, 10);
    assert_eq!(it.nodes[leader].member().unwrap().status().last, last);
    assert!(it.oracle().differing.contains(&ids[2]));
}

#[test]
fn a_follower_does_not_elect_a_go_member_that_its_leader_has_found_in_conflict() {
    let (mut it, leader) = quorum_behind_stopped_go_member();
    it.nodes[2].starts_at = Some(it.now);
    run(&mut it, 5);
    put(&mut it, "kept", 1);
    run(&mut it, 1);

    // Only the leader could tell from the Go member's messages that its Raft log is too long.
    let last = |it: &Cluster| it.nodes[1 - leader].member().unwrap().status().last;
    let before = last(&it);
    it.kill(leader, None);
    run(&mut it, 10);
    assert_eq!(last(&it), before);
}

#[test]
fn an_uncommitted_entry_does_not_keep_a_quorum_from_outvoting_a_newer_copy() {
    let (mut it, _) = steady(|plan| {
        (plan.features.has_silent_member, plan.features.has_corruption_checks) = (false, false);
        (plan.features.catch_up_bytes_max, plan.snapshots) = (None, (10, 2));
    });
    // The newer copy compacts all entries at which the follower could compare itself with it.
    let term = roll_back_quorum(&mut it, |it| put(it, "lost", 60));
    lose_digest(&it, 2);
    run(&mut it, 6);
    put(&mut it, "kept", 6);
    let leader = it.leader().unwrap();
    assert_eq!(it.nodes[leader].view.as_ref().unwrap().term, term, "the quorum uses the term again");

    // The leader is left with an uncommitted put, so its follower can neither agree with that nor win an election.
    let ids = [0, 1, 2].map(|place| it.nodes[place].id);
    it.cut = ids.into_iter().flat_map(|id| [(id, ids[1 - leader]), (ids[1 - leader], id)]).collect();
    put(&mut it, "kept", 1);
    run(&mut it, 3);
    (it.oracle().is_judging, it.nodes[2].starts_at) = (true, Some(it.now));
    run(&mut it, 10);
    it.cut.clear();
    let is_settled = |it: &Cluster| it.nodes[2].is_fenced && it.nodes[..2].iter().all(|it| it.serves());
    it.expect(15 * SECOND_NS, "the quorum does not prevail", is_settled).unwrap();
}

#[test]
fn a_newer_copy_learns_of_a_digest_that_only_its_peers_can_compare() {
    let (mut it, _) = steady(|plan| {
        (plan.features.has_silent_member, plan.features.has_corruption_checks) = (false, false);
        (plan.features.catch_up_bytes_max, plan.snapshots) = (None, (1, 0));
    });
    // These change no key, so the revisions show nothing.
    let term = roll_back_quorum(&mut it, |it| {
        delete_nothing(it, "lost", 20);
        run(it, 1);
    });
    // The quorum begins another lineage, so that a comparison takes two common points.
    (0..2).for_each(|place| lose_digest(&it, place));
    run(&mut it, 6);
    delete_nothing(&mut it, "kept", 80);
    assert_eq!(it.nodes[0].view.as_ref().unwrap().term, term, "the quorum uses the term again");
    (it.oracle().is_judging, it.nodes[2].starts_at) = (true, Some(it.now));
    it.expect(15 * SECOND_NS, "the newer copy is not fenced", |it| it.nodes[2].is_fenced).unwrap();
}

#[test]
fn a_quorum_replaces_a_newer_copy_whose_snapshot_it_rejects() {
    let (mut it, _) = steady(|plan| {
        (plan.features.has_silent_member, plan.features.has_corruption_checks) = (false, true);
        (plan.features.catch_up_bytes_max, plan.snapshots) = (None, (10, 2));
    });
    roll_back_quorum(&mut it, |it| put(it, "lost", 60));
    // Go etcd has no digest, and there are no common entries, so only the keys show the difference.
    it.nodes[2].is_silent = true;
    run(&mut it, 6);
    put(&mut it, "kept", 6);

    // Only the newer copy can win an election now, and it has compacted the entries that the others lack.
    it.cut_link(0, 1);
    run(&mut it, 3);
    (it.oracle().is_judging, it.nodes[2].starts_at) = (true, Some(it.now));
    let is_elected =
        |it: &Cluster| it.nodes[2].member().is_some_and(|it| it.status().role == raft::Role::Leader);
    assert!(it.reaches(10 * SECOND_NS, is_elected).unwrap());
    it.cut.clear();
    run(&mut it, 15);
    put(&mut it, "later", 3);
    for node in &it.nodes[..2] {
        let request = RangeRequest { key: KEY, ..RangeRequest::default() };
        assert_eq!(range(node.view.as_ref().unwrap(), &request).unwrap().kvs[0].value, "later");
    }
}

#[test]
fn members_restored_to_old_copies_end_in_one_history() {
    // The first three have rare effects, and the others have found faults.
    let total = ci_sweep("--history");
    let faults = [
        "restores of different ages",
        "rollbacks in turn",
        "slow hashes",
        "blackouts after acknowledged writes",
        "newer Go copies compacted",
        "databases copied in",
        "databases copied in while the deciding members are down",
    ];
    let effects = [
        "differences found",
        "members fenced",
        "fences lifted",
        "fences upheld",
        "digests adopted",
        "databases kept",
        "databases kept with later writes",
        "copies stopped by the operator",
    ];
    // Go members compare no history.
    let settings = Drawn::all_names().filter(|name| *name != "runs with Go peers only");
    assert_occurred(&total, settings.chain(faults).chain(effects));
}
