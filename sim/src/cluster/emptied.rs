//! Members are emptied and return under their old IDs, amid all other faults (decision 27).
//!
//! Their votes and acknowledgements may still be in flight. The checker finds two leaders in a term and a leader without a
//! committed entry, and the clients find a lost write. In the end every member must serve.

use super::faults::Family;
use super::promises::Promised;
use super::rot::Counts;
use super::sim_node::SimNode;
use super::{Cluster, Preset, SECOND_NS, Text};
use node::Joining;
use vfs::mem::MemDisk;

/// Runs the cluster of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Counts, String> {
    super::run_preset(Preset::With(Family::Wipe), seed)
}

impl Cluster {
    pub(super) fn wipe(&mut self, place: usize) -> Result<(), Text> {
        if !self.may_impair(place, true) {
            return Ok(());
        }
        self.count(if self.leader() == Some(place) { "leaders emptied" } else { "followers emptied" });
        // Often so soon that its last messages are still in flight.
        let pause_ns = if self.rng.chance(1, 2) { 0 } else { self.rng.below(self.plan.downtime_ns) };
        let node = &mut self.nodes[place];
        let (disk, earlier) = (node.disk.kill(), node.old_copy.take().filter(|_| !node.is_damaged));
        self.empty(place, pause_ns);
        if let Some(earlier) = earlier.filter(|_| self.may_bootstrap_again(place) && self.rng.chance(1, 2)) {
            // No operator tells it that the cluster exists.
            (self.nodes[place].disk, self.nodes[place].has_lost_wal) =
                (self.lose_wal(place, disk, earlier), true);
        }
        Ok(())
    }

    /// Whether the member at `place` is a founder, and no quorum of the founders would be without a Raft log. Those would hold a first
    /// election, as at their bootstrap.
    fn may_bootstrap_again(&self, place: usize) -> bool {
        let founders = &self.nodes[..self.plan.members as usize];
        let blank = (0..).zip(founders).filter(|(other, it)| *other == place || it.is_new || it.has_lost_wal);
        place < founders.len() && 2 * blank.count() <= founders.len()
    }

    /// Begins a run with founders that start at any times. In a cluster of three or more, a minority then misses the start of a
    /// founder, which acknowledges writes and loses its disk. It meets only that minority at first.
    pub(super) fn begin_with_unknown_founder(&mut self) -> Result<(), Text> {
        self.heal();
        for node in &mut self.nodes {
            node.starts_at = Some(self.now + self.rng.below(2) * self.rng.below(4 * SECOND_NS));
        }
        self.wait_for(20 * SECOND_NS, "a founder gets no Raft log", |it| {
            it.nodes.iter().all(SimNode::has_log)
        })?;
        self.nodes.iter_mut().for_each(SimNode::note_recovery);
        let count = self.nodes.len();
        let last = (0..count).max_by_key(|place| self.nodes[*place].published_at.unwrap_or(u64::MAX));
        let Some(victim) = last.filter(|_| count >= 3) else { return self.begin_calmly() };
        let others = (1..count).map(|step| (victim + step) % count);
        let (unaware, aware) = (others.clone().take((count - 1) / 2), others.skip((count - 1) / 2));
        unaware.clone().for_each(|place| self.kill(place, None));
        self.wait_for(20 * SECOND_NS, "a quorum of the founders does not serve", |it| {
            aware.clone().chain([victim]).all(|place| it.nodes[place].serves())
        })?;
        self.run_for(SECOND_NS)?;
        self.empty(victim, 0);
        self.nodes[victim].has_lost_wal = self.rng.chance(2, 3);
        unaware.for_each(|place| self.nodes[place].starts_at = Some(self.now));
        aware.for_each(|place| self.kill(place, Some(6)));
        self.count("founders emptied before their peers knew of them");
        self.run_for(6 * SECOND_NS)?;
        self.begin_calmly()
    }

    /// Ends the process and empties its disk. It starts again after `pause_ns`, as a member that has run before.
    pub(super) fn empty(&mut self, place: usize, pause_ns: u64) {
        let (cluster, members) = (self.cluster_id(), self.listed().cloned().collect());
        let node = &mut self.nodes[place];
        node.end(MemDisk::new(), Some(self.now + pause_ns));
        (node.joining, node.returns_to) = (Some(Joining { cluster, member: node.id }), Some(members));
        (node.stopped_at, node.has_lost_wal, node.is_damaged) = Default::default();
        (node.has_lost_log, node.promised) = (true, Promised::after_loss(self.now));
        self.clients.node_ended(place, self.now);
    }
}

#[cfg(test)]
mod changes_test;
#[cfg(test)]
mod tests;
