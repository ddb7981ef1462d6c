//! The promise that a member which returns needs no more space than its peers, however slow its compactions are.

use super::clients::Clients;
use super::{Cluster, SECOND_NS, Text};
use crate::machine::{Delay, Pace};
use crate::request::Request;
use node::{Input, Submission};
use proto::etcdserverpb::CompactionRequest;
use std::cell::Cell;

/// The disk of a member in half of the runs of `--cluster`. It holds two backends at their quota and the WAL, but not files that leak.
pub const DISK_BYTES: u64 = 3 * super::maintenance::QUOTA_BYTES as u64;
/// The name under which the phase is counted.
pub const RETURNS: &str = "returns after missed compactions";

const ROUNDS: u64 = 6;
const PUTS: u64 = 40;
const VALUE_BYTES: u64 = 2500;

impl Cluster {
    /// Takes a follower out of an idle cluster while the others overwrite keys and compact, and lets it return.
    pub(super) fn miss_compactions(&mut self) -> Result<(), Text> {
        let leader = self.leader().ok_or_else(|| "an idle cluster has no leader".to_owned())?;
        let voters = self.voter_places();
        let Some(&away) = voters.iter().find(|it| **it != leader && voters.len() >= 3) else {
            return Ok(());
        };
        self.count(RETURNS);
        let largest = |cluster: &Self| cluster.nodes.iter().filter_map(|node| node.file_bytes()).max();
        let mut peak_of_peers = largest(self);
        // Set before a crash, so that it holds for the next start.
        self.pace = Pace { pause: Delay { min_ns: SECOND_NS / 10, max_ns: SECOND_NS }, ..self.pace };
        if self.rng.chance(1, 2) {
            self.crash(away);
            self.nodes[away].starts_at = None;
        } else {
            let (id, pace) = (self.nodes[away].id, self.pace);
            self.cut.extend(self.nodes.iter().flat_map(|peer| [(id, peer.id), (peer.id, id)]));
            self.nodes[away].machine.iter_mut().for_each(|machine| machine.set_pace(pace));
        }
        for _ in 0..ROUNDS {
            self.overwrite_and_compact()?;
            peak_of_peers = peak_of_peers.max(largest(self));
        }

        self.cut.clear();
        if self.nodes[away].machine.is_none() {
            self.nodes[away].starts_at = Some(self.now);
        }
        let peak = Cell::new(0);
        self.wait_for(30 * SECOND_NS, "a member that has missed compactions does not catch up", |it| {
            peak.set(peak.get().max(it.nodes[away].file_bytes().unwrap_or(0)));
            it.is_converged()
        })?;
        self.pace = Pace::steady();
        // Until the next compaction is accepted, the file may take the writes of one more round.
        let (peak, limit) = (peak.get(), peak_of_peers.unwrap_or(0) * 17 / 16 + PUTS * VALUE_BYTES);
        if peak > limit {
            let name = &self.nodes[away].name;
            return Err(format!("{name} has grown to {peak} bytes on its return; {limit} are enough").into());
        }
        self.agreed_state().map(drop)
    }

    fn overwrite_and_compact(&mut self) -> Result<(), Text> {
        for number in 0..PUTS {
            // The checker takes equal values for one put that was applied twice.
            let value = format!("{:1$}", self.now + number, VALUE_BYTES as usize).into();
            self.propose_at_leader(&Clients::put(&format!("hot{}", number % 3).into(), &value))?;
        }
        self.run_for(SECOND_NS)?;
        let revision = self.leading_member().map_or(0, |leader| leader.applier().revision());
        self.propose_at_leader(&Request::Compact(CompactionRequest { revision, physical: false }))?;
        self.run_for(SECOND_NS)
    }

    /// Nobody waits for it.
    pub(super) fn propose_at_leader(&mut self, request: &Request) -> Result<(), Text> {
        let Some(place) = self.leader() else { return Ok(()) };
        self.request(place, |id| Input::Request(id, Submission::Propose(request.encode(id))))
    }
}
