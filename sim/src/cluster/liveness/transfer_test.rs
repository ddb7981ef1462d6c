//! Leadership transfers under a steady load, to followers whose fsyncs take longer than Raft waits.

use super::tests::idle_cluster_of;
use super::*;
use crate::cluster::features::Drawn;
use crate::cluster::slow_disk_test::swap_to_go;
use crate::machine::Delay;
use prost::Message;
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest, RequestHeader};

const SLOW_NS: u64 = 1300 * MS;

struct Scene {
    cluster: Cluster,
    frozen: Frozen,
    /// The place and the term of the first leader.
    first: usize,
    term: u64,
}

#[track_caller]
fn must<T>(result: Result<T, Text>) -> T {
    result.map_err(|Text(what)| what).unwrap()
}

impl Scene {
    fn new(members: u64, fsync_ns: u64) -> Self {
        Self::with(members, fsync_ns, Drawn::default())
    }

    fn with(members: u64, fsync_ns: u64, features: Drawn) -> Self {
        let mut cluster = must(idle_cluster_of(members, 1, features, NO_SNAPSHOTS, 4 << 20));
        // In order, as over TCP.
        cluster.plan.delay = Delay { min_ns: MS / 4, max_ns: MS / 4 };
        let frozen =
            Frozen { disks: vec![Some(fsync_ns); cluster.nodes.len()], cut: BTreeSet::new(), bug: None };
        Self { first: cluster.leader().unwrap(), term: cluster.highest_term(), cluster, frozen }
    }

    /// The place that is `step` after the first leader's.
    fn place(&self, step: usize) -> usize {
        (self.first + step) % self.cluster.nodes.len()
    }

    fn set_disk(&mut self, step: usize, fsync_ns: u64) {
        let place = self.place(step);
        self.frozen.disks[place] = Some(fsync_ns);
    }

    fn load(&mut self, span_ns: u64) {
        must(self.cluster.hold_under_load(&self.frozen, 200 * MS, span_ns));
    }

    fn move_leader(&mut self, step: usize) {
        let to = self.cluster.nodes[self.place(step)].id;
        must(self.cluster.tell(self.first, Input::TransferLeader(to)));
    }

    fn first_status(&self) -> raft::Status {
        self.cluster.nodes[self.first].machine.as_ref().unwrap().member().status()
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
        must(scene.cluster.hold(&scene.frozen, scene.cluster.now + 300 * MS));
        // It has acknowledged everything promptly, and will hang on its vote.
        scene.set_disk(step, HUNG_NS);
        must(scene.cluster.hold(&scene.frozen, scene.cluster.now + 4 * SECOND_NS));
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
        assert_eq!((scene.first_status().transferee, scene.cluster.leader()), (None, Some(scene.first)));
    }
}

#[test]
fn a_priority_moves_the_leadership_between_slow_disks() {
    let mut features = Drawn::default();
    let preferred = Scene::new(3, 0).place(1);
    features.priorities = [0, 1, 2].map(|place| if place == preferred { 0 } else { -1 });
    let mut scene = Scene::with(3, 900 * MS, features);
    assert_eq!(scene.successor(20 * SECOND_NS), Some(preferred));
}

#[test]
fn a_leader_that_stops_waits_for_a_slow_successor() {
    let mut scene = Scene::new(3, SLOW_NS);
    scene.load(3 * SLOW_NS + 500 * MS);
    must(scene.cluster.stop(scene.first));
    // The successor's request for a vote reaches it.
    while scene.first_status().term.0 == scene.term {
        scene.load(100 * MS);
        assert!(scene.cluster.nodes[scene.first].machine.is_some(), "it has left without a successor");
    }
    assert!(scene.successor(4 * SLOW_NS).is_some());
}

#[test]
fn leases_expire_between_transfers_that_fail() {
    let mut scene = Scene::new(3, 0);
    let node = &mut scene.cluster.nodes[(scene.first + 1) % 3];
    node.end(node.disk.kill(), None);
    let id = scene.cluster.nodes[scene.first].machine.as_mut().unwrap().request_id();
    let grant = InternalRaftRequest {
        header: Some(RequestHeader { id: id.0, ..RequestHeader::default() }),
        lease_grant: Some(LeaseGrantRequest { id: 1 << 40, ttl: 2 }),
        ..InternalRaftRequest::default()
    };
    must(scene.cluster.tell(scene.first, Input::Propose { id, data: grant.encode_to_vec().into() }));
    scene.load(450 * MS);
    let has_lease = |scene: &Scene| {
        let member = scene.cluster.nodes[scene.first].machine.as_ref().unwrap().member();
        member.applier().leases().iter().count() > 0
    };
    assert!(has_lease(&scene));
    for _ in 0..4000 {
        scene.move_leader(1);
        scene.load(5 * MS);
    }
    assert!(!has_lease(&scene));
}

/// The other follower and the emptied one reach each other, but cannot elect a leader.
#[test]
fn a_leader_does_not_give_way_to_a_quorum_that_needs_a_recovering_voter() {
    let mut features = Drawn::default();
    // The emptied member waits for entries from the hung WAL.
    (features.raft_cache_bytes_max, features.catch_up_bytes_max) = (Some(1), Some(0));
    let mut scene = Scene::with(3, 0, features);
    let emptied = scene.place(1);
    let cluster = &mut scene.cluster;
    let hung = Delay { min_ns: HUNG_NS, max_ns: HUNG_NS };
    cluster.nodes[scene.first].machine.as_mut().unwrap().set_pace(Pace { log_sync: hung, ..cluster.pace });
    cluster.empty(emptied, 0);
    must(cluster.put_everywhere("stalled"));
    must(cluster.run_until(cluster.now + 12 * SECOND_NS));
    cluster.nodes[emptied].note_recovery();
    assert!(cluster.nodes[emptied].has_lost_log);
    assert_eq!((cluster.leader(), cluster.highest_term()), (Some(scene.first), scene.term));
}
