//! What tests need to script a cluster. A broken invariant panics.

pub(super) use super::{Cluster, Plan, SECOND_NS};
use crate::machine::{Delay, Machine, Pace};
use membership::{Change, Member};
use stdx::prng::Prng;

pub(super) const MS: u64 = 1_000_000;
pub(super) const NO_SNAPSHOTS: (u64, u64) = (1_000_000, 0);
/// As over TCP.
pub(super) const IN_ORDER: Delay = Delay { min_ns: MS / 4, max_ns: MS / 4 };

/// Three healthy members with three clients, and the leader's place.
pub(super) fn calm() -> (Cluster, usize) {
    steady(|_| {})
}

/// A cluster for a script, which has not started yet.
pub(super) fn scripted(seed: u64, members: u64, adjust: impl FnOnce(&mut Plan)) -> Cluster {
    let mut rng = Prng::new(seed);
    let mut plan = Plan { members, clients: 1, has_false_alarms: false, ..Plan::draw(&mut rng) };
    adjust(&mut plan);
    Cluster::with_plan(seed, rng, plan)
}

pub(super) fn steady(adjust: impl FnOnce(&mut Plan)) -> (Cluster, usize) {
    let mut cluster = scripted(1, 3, |plan| {
        (plan.clients, plan.snapshots) = (3, NO_SNAPSHOTS);
        adjust(plan);
    });
    cluster.heal();
    cluster.plan.delay = IN_ORDER;
    cluster.pace = Pace { stall_one_in: u64::MAX, ..Pace::steady() };
    run(&mut cluster, 4);
    let leader = cluster.leader().unwrap();
    (cluster, leader)
}

pub(super) fn voter_and_learner(adjust: fn(&mut Plan)) -> Cluster {
    let (mut cluster, _) = steady(|plan| {
        plan.members = 1;
        adjust(plan);
    });
    cluster.request_change(0, new_learner(2, "http://m2:2380")).unwrap();
    run(&mut cluster, 1);
    cluster.follow_membership();
    run(&mut cluster, 5);
    cluster
}

/// Returns the requests that got a response.
pub(super) fn run(cluster: &mut Cluster, seconds: u64) -> u64 {
    let before = cluster.clients.answered;
    cluster.run_for(seconds * SECOND_NS).unwrap();
    cluster.clients.answered - before
}

/// Stops the clients, and runs.
pub(super) fn idle(cluster: &mut Cluster, seconds: u64) {
    cluster.clients.have_stopped = true;
    run(cluster, seconds);
}

/// Makes a member play Go etcd. The swap of its binary ends its connections, and with them what it has announced.
pub(super) fn swap_to_go(cluster: &mut Cluster, place: usize) {
    cluster.nodes[place].is_silent = true;
    // What is in flight arrives over the old connection.
    cluster.run_for(10 * MS).unwrap();
    for other in 0..cluster.nodes.len() {
        cluster.tell(other, node::Input::Connections(Vec::new())).unwrap();
        cluster.nodes[other].connected.clear();
    }
    cluster.look_at_connections().unwrap();
}

pub(super) fn slow(cluster: &mut Cluster, place: usize, extra_ns: u64) {
    cluster.machine(place).slow_wal(extra_ns, u64::MAX);
}

pub(super) fn new_learner(id: u64, url: &str) -> Change {
    let (id, peer_urls) = (types::MemberId(id), vec![url.into()]);
    Change::Add(Member { id, peer_urls, is_learner: true, ..Member::default() })
}

impl Cluster {
    pub(super) fn machine(&mut self, place: usize) -> &mut Machine {
        self.nodes[place].machine.as_mut().unwrap()
    }

    /// From now on, only this link is cut.
    pub(super) fn cut_link(&mut self, one: usize, other: usize) {
        let (one, other) = (self.nodes[one].id, self.nodes[other].id);
        self.cut = vec![(one, other), (other, one)];
    }

    pub(super) fn move_leader(&mut self, to: usize) {
        self.tell(self.leader().unwrap(), node::Input::TransferLeader(self.nodes[to].id)).unwrap();
        run(self, 1);
        assert_eq!(self.leader(), Some(to));
    }
}
