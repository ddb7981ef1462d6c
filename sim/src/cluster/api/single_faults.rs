//! Faults that leave a quorum, each followed by a full recovery.

use super::World;
use crate::cluster::{Cluster, SECOND_NS, Text};
use node::Input;

/// Longer than a lease and a request, so that waiting for the victim is no way out.
const FAULT_NS: u64 = 8 * SECOND_NS;
const RECOVERY_NS: u64 = 4 * SECOND_NS;
/// In the order of their kinds.
pub const NAMES: [&str; 8] = [
    "single crash",
    "single shutdown",
    "single hung write",
    "single hung fsync",
    "single frozen process",
    "single partition",
    "single proxy restart",
    "single leadership transfer",
];

impl Cluster {
    pub(super) fn single_fault(&mut self, world: &World) -> Result<(), Text> {
        let any = world.pick(0..self.nodes.len()).expect("a cluster has members");
        let place = self.leader().filter(|_| world.below(4) > 0).unwrap_or(any);
        let Some(host) = self.host(place) else { return Ok(()) };
        let (victim, until, hangs_until) = (self.nodes[place].id, self.now + FAULT_NS, self.now + SECOND_NS);
        let kind = world.below(8);
        self.count(NAMES[kind as usize]);
        self.nodes[place].batch_at = (matches!(kind, 2 | 4) && world.below(2) == 0).then_some(until);
        if kind < 6 {
            host.faulty_until.set(until + RECOVERY_NS);
        }
        match kind {
            0 => self.crash(place),
            1 => self.stop(place)?,
            // A hung fsync blocks only the WAL.
            3 => self.nodes[place].machine.iter_mut().for_each(|it| it.slow_wal(FAULT_NS, hangs_until)),
            // A hung write blocks Raft too.
            2 => self.nodes[place].paused_until = until,
            4 => {
                self.nodes[place].paused_until = until;
                host.frozen_until.set(until);
                host.silent_until.set(until);
            }
            5 => {
                self.cut =
                    self.nodes.iter().flat_map(|node| [(node.id, victim), (victim, node.id)]).collect();
                host.silent_until.set(until);
            }
            // A proxy in front of its peer port restarts.
            6 => (0..self.nodes.len()).try_for_each(|other| self.tell(other, Input::Gone(victim)))?,
            _ => self.tell(place, Input::TransferLeader(self.nodes[any].id))?,
        }
        self.serve_hosts()?;
        self.run_until(until)?;
        self.cut.clear();
        self.run_until(until + RECOVERY_NS)
    }
}
