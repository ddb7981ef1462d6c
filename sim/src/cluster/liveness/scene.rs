//! An idle cluster for scripts. They name a member by how many places it comes after the first leader.

use super::*;
use crate::machine::{Delay, Machine};
use stdx::prng::Prng;

pub(super) const NO_SNAPSHOTS: (u64, u64) = (1_000_000, 0);
pub(super) const HUNG: Delay = Delay { min_ns: HUNG_NS, max_ns: HUNG_NS };
/// As over TCP.
pub(super) const IN_ORDER: Delay = Delay { min_ns: MS / 4, max_ns: MS / 4 };

pub(super) struct Scene {
    pub cluster: Cluster,
    frozen: Frozen,
    /// The place and the term of the first leader.
    pub first: usize,
    pub term: u64,
}

#[track_caller]
pub(super) fn must<T>(result: Result<T, Text>) -> T {
    result.map_err(|Text(what)| what).unwrap()
}

/// No durable entry stays in memory.
pub(super) fn empty_cache(plan: &mut Plan) {
    (plan.features.raft_cache_bytes_max, plan.features.catch_up_bytes_max) = (Some(1), Some(0));
}

impl Scene {
    /// Three members, unless `adjust` says otherwise.
    pub fn of(seed: u64, fsync_ns: u64, adjust: impl FnOnce(&mut Plan)) -> Self {
        let mut rng = Prng::new(seed);
        let mut plan = Plan { members: 3, clients: 1, has_false_alarms: false, ..Plan::draw(&mut rng) };
        (plan.snapshots, plan.flags.segment_size_bytes) = (NO_SNAPSHOTS, 1 << 20);
        adjust(&mut plan);
        let mut cluster = Cluster::with_plan(seed, rng, plan);
        must(cluster.begin_calmly());
        (cluster.pace.stall_one_in, cluster.clients.have_stopped) = (u64::MAX, true);
        cluster.holders.stop();
        let mut frozen = Frozen { disks: vec![Some(0); cluster.nodes.len()], cut: BTreeSet::new() };
        must(cluster.hold(&frozen, cluster.now + SECOND_NS));
        frozen.disks.fill(Some(fsync_ns));
        Self { first: cluster.leader().unwrap(), term: cluster.highest_term(), cluster, frozen }
    }

    pub fn place(&self, step: usize) -> usize {
        (self.first + step) % self.cluster.nodes.len()
    }

    pub fn machine(&mut self, step: usize) -> &mut Machine {
        let place = self.place(step);
        self.cluster.nodes[place].machine.as_mut().expect("it runs")
    }

    pub fn set_disk(&mut self, step: usize, fsync_ns: u64) {
        let place = self.place(step);
        self.frozen.disks[place] = Some(fsync_ns);
    }

    /// Changes the pace of the first leader for good.
    pub fn set_pace(&mut self, pace: Pace) {
        self.frozen.disks[self.first] = None;
        self.machine(0).set_pace(pace);
    }

    /// From now on, only these links are cut.
    pub fn cut(&mut self, links: &[(usize, usize)]) {
        let id = |step| self.cluster.nodes[self.place(step)].id;
        self.cluster.cut = links.iter().map(|(from, to)| (id(*from), id(*to))).collect();
        self.cluster.connections_at = self.cluster.now;
    }

    pub fn wait(&mut self, span_ns: u64) {
        must(self.cluster.hold(&self.frozen, self.cluster.now + span_ns));
    }

    /// Gives every member a put, and waits.
    pub fn put(&mut self, name: &str, span_ns: u64) {
        must(self.cluster.put_everywhere(name));
        self.wait(span_ns);
    }

    pub fn load(&mut self, span_ns: u64) {
        must(self.cluster.hold_under_load(&self.frozen, 200 * MS, span_ns));
    }
}
