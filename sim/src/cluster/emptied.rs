//! Members are emptied and return under their old IDs, amid all other faults (decision 27).
//!
//! Their votes and acknowledgements may still be in flight. The checker finds two leaders in a term and a leader without a
//! committed entry, and the clients find a lost write. In the end every member must serve.

use super::faults::Family;
use super::promises::Promised;
use super::rot::Counts;
use super::{Cluster, Preset, Text};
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
        let is_founder = place < self.plan.members as usize && self.plan.members > 1;
        if let Some(earlier) = earlier.filter(|_| is_founder && self.rng.chance(1, 2)) {
            let (id, published_at) = (self.nodes[place].id, self.nodes[place].published_at);
            let mut peers =
                self.nodes.iter_mut().filter(|peer| peer.id != id && !peer.is_gone && !peer.has_lost_log);
            self.nodes[place].promised.was_unknown =
                peers.any(|peer| !peer.wal_shows(|wal| Some(wal.state.commit) >= published_at));
            // No operator tells it that the cluster exists.
            (self.nodes[place].disk, self.nodes[place].has_lost_wal) =
                (self.lose_wal(place, disk, earlier), true);
        }
        Ok(())
    }

    /// Ends the process and empties its disk. It starts again after `pause_ns`, as a member that has run before.
    pub(super) fn empty(&mut self, place: usize, pause_ns: u64) {
        let (cluster, members) = (self.cluster_id(), self.listed().cloned().collect());
        let node = &mut self.nodes[place];
        node.end(MemDisk::new(), Some(self.now + pause_ns));
        (node.joining, node.features.returns_to) =
            (Some(Joining { cluster, member: node.id }), Some(members));
        (node.stopped_at, node.has_lost_wal, node.is_damaged) = Default::default();
        (node.has_lost_log, node.promised) = (true, Promised::after_loss(self.now));
        self.clients.node_ended(place, self.now);
    }
}

#[cfg(test)]
mod changes_test;
#[cfg(test)]
mod tests;
