//! Leadership transfers under a steady load, to followers whose fsyncs take longer than Raft waits.

use super::scene::*;
use super::*;
use crate::cluster::script::swap_to_go;
use crate::request::encode;
use node::{Input, Submission};
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest};

const SLOW_NS: u64 = 1300 * MS;

impl Scene {
    fn new(members: u64, fsync_ns: u64) -> Self {
        Self::with(fsync_ns, |plan| plan.members = members)
    }

    fn with(fsync_ns: u64, adjust: impl FnOnce(&mut Plan)) -> Self {
        let mut scene = Self::of(1, fsync_ns, adjust);
        scene.cluster.plan.delay = IN_ORDER;
        scene
    }

    fn move_leader(&mut self, step: usize) {
        let to = self.cluster.nodes[self.place(step)].id;
        self.cluster.tell(self.first, Input::TransferLeader(to)).unwrap();
    }

    /// The member that leads after exactly one election, within `span_ns` of load.
    fn successor(&mut self, span_ns: u64) -> Option<usize> {
        let until = self.cluster.now + span_ns;
        while self.cluster.now < until && self.cluster.leader().is_none_or(|place| place == self.first) {
            self.load(200 * MS);
        }
        self.cluster
            .leader()
            .filter(|place| *place != self.first && self.cluster.highest_term() == self.term + 1)
    }
}

#[test]
fn a_hung_leader_hands_over_to_slow_followers() {
    for (members, fsync_ns, go_followers) in
        [(3, SLOW_NS, 0), (3, SLOW_NS, 2), (5, SLOW_NS, 1), (3, 10 * SLOW_NS, 0)]
    {
        let mut scene = Scene::new(members, fsync_ns);
        for step in 1..=go_followers {
            let place = scene.place(step);
            swap_to_go(&mut scene.cluster, place);
        }
        scene.load(3 * fsync_ns);
        scene.set_disk(0, HUNG_NS);
        assert!(
            scene.successor(20 * fsync_ns).is_some(),
            "{members} members, {fsync_ns} ns, {go_followers} Go"
        );
    }
}

#[test]
fn a_hung_leader_passes_over_a_follower_that_hangs_later() {
    for step in 1..5 {
        let mut scene = Scene::new(5, 0);
        scene.set_disk(0, HUNG_NS);
        scene.load(SECOND_NS);
        scene.set_disk(step, HUNG_NS);
        assert!(scene.successor(4 * SECOND_NS).is_some(), "{step}");
    }
}

#[test]
fn a_hung_leader_passes_over_a_follower_that_does_not_campaign() {
    for step in 1..5 {
        let mut scene = Scene::new(5, 0);
        scene.set_disk(0, HUNG_NS);
        scene.load(SECOND_NS);
        scene.wait(300 * MS);
        // It has acknowledged everything promptly, and will hang on its vote.
        scene.set_disk(step, HUNG_NS);
        scene.wait(4 * SECOND_NS);
        assert!(scene.successor(0).is_some(), "{step}");
    }
}

#[test]
fn a_hung_leader_is_replaced_soon_after_the_other_disks_recover() {
    let mut scene = Scene::new(3, 20 * SECOND_NS);
    scene.set_disk(0, HUNG_NS);
    scene.load(19 * SECOND_NS);
    (1..3).for_each(|step| scene.set_disk(step, 0));
    assert!(scene.successor(5 * SECOND_NS).is_some());
}

#[test]
fn move_leader_reaches_a_slow_follower() {
    for (others_ns, target_ns) in [(SLOW_NS, SLOW_NS), (0, SLOW_NS), (10 * SLOW_NS, 10 * SLOW_NS)] {
        let mut scene = Scene::new(3, others_ns);
        scene.set_disk(1, target_ns);
        scene.load(3 * target_ns + 500 * MS);
        scene.move_leader(1);
        assert_eq!(scene.successor(8 * target_ns), Some(scene.place(1)), "{others_ns} {target_ns}");
    }
}

#[test]
fn a_target_that_hangs_or_is_far_slower_than_the_quorum_holds_writes_for_one_election_timeout() {
    for (target_ns, before_ns) in [(HUNG_NS, 2 * SECOND_NS), (10 * SLOW_NS, 15 * SECOND_NS)] {
        let mut scene = Scene::new(3, 0);
        scene.set_disk(1, target_ns);
        scene.load(before_ns);
        scene.move_leader(1);
        scene.load(1200 * MS);
        assert_eq!(
            (scene.machine(0).member().status().transferee, scene.cluster.leader()),
            (None, Some(scene.first))
        );
    }
}

#[test]
fn a_priority_moves_the_leadership_between_slow_disks() {
    let preferred = Scene::new(3, 0).place(1);
    let priorities = [0, 1, 2].map(|place| if place == preferred { 0 } else { -1 });
    let mut scene = Scene::with(900 * MS, |plan| plan.features.priorities = priorities);
    assert_eq!(scene.successor(20 * SECOND_NS), Some(preferred));
}

#[test]
fn a_leader_that_stops_waits_for_a_slow_successor() {
    let mut scene = Scene::new(3, SLOW_NS);
    scene.load(3 * SLOW_NS + 500 * MS);
    scene.cluster.stop(scene.first).unwrap();
    // The successor's request for a vote reaches it.
    while scene.machine(0).member().status().term.0 == scene.term {
        scene.load(100 * MS);
        assert!(scene.cluster.nodes[scene.first].machine.is_some(), "it has left without a successor");
    }
    assert!(scene.successor(4 * SLOW_NS).is_some());
}

#[test]
fn leases_expire_between_transfers_that_fail() {
    let mut scene = Scene::new(3, 0);
    scene.cluster.kill((scene.first + 1) % 3, None);
    let lease_grant = Some(LeaseGrantRequest { id: 1 << 40, ttl: 2 });
    let grant = InternalRaftRequest { lease_grant, ..InternalRaftRequest::default() };
    scene
        .cluster
        .request(scene.first, |id| Input::Request(id, Submission::Propose(encode(id, grant))))
        .unwrap();
    scene.load(450 * MS);
    assert!(scene.machine(0).member().applier().leases().iter().count() > 0);
    for _ in 0..4000 {
        scene.move_leader(1);
        scene.load(5 * MS);
    }
    assert_eq!(scene.machine(0).member().applier().leases().iter().count(), 0);
}

/// The other follower and the emptied one reach each other, but cannot elect a leader.
#[test]
fn a_leader_does_not_give_way_to_a_quorum_that_needs_a_recovering_voter() {
    // The emptied member waits for entries from the hung WAL.
    let mut scene = Scene::with(0, empty_cache);
    let emptied = scene.place(1);
    scene.set_pace(Pace { log_sync: HUNG, ..scene.cluster.pace });
    scene.cluster.empty(emptied, 0);
    scene.put("stalled", 12 * SECOND_NS);
    let cluster = &mut scene.cluster;
    cluster.nodes[emptied].note_recovery();
    assert!(cluster.nodes[emptied].has_lost_log);
    assert_eq!((cluster.leader(), cluster.highest_term()), (Some(scene.first), scene.term));
}
