//! An idle cluster for scripts. They name a member by how many places it comes after the first leader.

use super::*;
pub(super) use crate::cluster::script::{IN_ORDER, NO_SNAPSHOTS, scripted};
use crate::machine::{Delay, Machine};

pub(super) const HUNG: Delay = Delay { min_ns: HUNG_NS, max_ns: HUNG_NS };

pub(super) struct Scene {
    pub cluster: Cluster,
    frozen: Frozen,
    /// The place and the term of the first leader.
    pub first: usize,
    pub term: u64,
}

/// No durable entry stays in memory.
pub(super) fn empty_cache(plan: &mut Plan) {
    (plan.features.raft_cache_bytes_max, plan.features.catch_up_bytes_max) = (Some(1), Some(0));
}

impl Scene {
    /// Three members, unless `adjust` says otherwise.
    pub fn of(seed: u64, fsync_ns: u64, adjust: impl FnOnce(&mut Plan)) -> Self {
        let mut cluster = scripted(seed, 3, |plan| {
            (plan.snapshots, plan.flags.segment_size_bytes) = (NO_SNAPSHOTS, 1 << 20);
            adjust(plan);
        });
        cluster.begin_calmly().unwrap();
        cluster.pace.stall_one_in = u64::MAX;
        cluster.stop_load();
        let mut frozen = Frozen { disks: vec![Some(0); cluster.nodes.len()], cut: BTreeSet::new() };
        cluster.hold(&frozen, cluster.now + SECOND_NS).unwrap();
        frozen.disks.fill(Some(fsync_ns));
        Self { first: cluster.leader().unwrap(), term: cluster.highest_term(), cluster, frozen }
    }

    pub fn place(&self, step: usize) -> usize {
        (self.first + step) % self.cluster.nodes.len()
    }

    pub fn machine(&mut self, step: usize) -> &mut Machine {
        self.cluster.machine(self.place(step))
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
        self.cluster.hold(&self.frozen, self.cluster.now + span_ns).unwrap();
    }

    /// Gives every member a put, and waits.
    pub fn put(&mut self, name: &str, span_ns: u64) {
        self.cluster.put_everywhere(name).unwrap();
        self.wait(span_ns);
    }

    pub fn load(&mut self, span_ns: u64) {
        self.cluster.hold_under_load(&self.frozen, 200 * MS, span_ns).unwrap();
    }
}
