//! Members are emptied and return under their old IDs, amid all other faults (decision 27).
//!
//! Their votes and acknowledgements may still be in flight. The checker finds two leaders in a term and a leader without a
//! committed entry, and the clients find a lost write. In the end every member must serve.

use super::faults::ChangeUnderWay;
use super::features::Drawn;
use super::rot::Counts;
use super::{Cluster, Plan, SECOND_NS, Text};
use crate::crash::guarded;
use crate::shape::DATA_DIR;
use membership::Member;
use std::path::Path;
use stdx::prng::Prng;
use vfs::Disk;

/// Runs the cluster of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Counts, String> {
    let mut rng = Prng::new(seed);
    let members = [3, 3, 5, 2][(seed % 4) as usize];
    let plan = Plan { members, features: Drawn::draw(seed), ..Plan::draw(&mut rng) };
    let mut cluster = Cluster::with_plan(seed, rng, plan, None);
    let outcome = guarded(|| cluster.run_wipes(seed % 3 == 2));
    outcome
        .map_err(|Text(what)| format!("emptied seed {seed}, at {} ms: {what}", cluster.now / 1_000_000))?;
    Ok(cluster.counts)
}

impl Cluster {
    /// Whether the member at `place` has been emptied, and has not durably recovered.
    pub(super) fn has_lost_log(&self, place: usize) -> bool {
        let (node, member_dir) = (&self.nodes[place], Path::new(DATA_DIR).join("member"));
        let has_started = node.must_reach.is_none() && node.machine.is_some();
        node.features.returns_to.is_some()
            && (!has_started || node.disk.kill().exists(&member_dir.join("recovering")) != Ok(false))
    }

    /// Lets all members start without faults, so that they know each other. Returns the member list.
    pub(super) fn begin_calmly(&mut self) -> Result<Vec<Member>, Text> {
        let plan = self.plan.clone();
        self.heal();
        let until = 20 * SECOND_NS + plan.features.hash_rounds_ns();
        self.run_until_done(until, |cluster| cluster.nodes.iter().all(super::SimNode::serves))
            .map_err(|text| self.explain(text, "a calm cluster does not start"))?;
        (self.pace, self.plan) = (plan.pace, plan);
        let view = self.nodes[0].view.as_ref().expect("it serves");
        Ok(view.state.cluster.members().cloned().collect())
    }

    /// Runs with faults until `until`, but without membership changes.
    pub(super) fn disturb_until(&mut self, until: u64) -> Result<(), Text> {
        self.change = Some(ChangeUnderWay::endless());
        self.fault_at.get_or_insert(self.now);
        self.run_until(until)
    }

    /// With `keeps_flags` members may lose only their WAL, and no operator tells them that the cluster exists.
    fn run_wipes(&mut self, keeps_flags: bool) -> Result<(), Text> {
        let members = self.begin_calmly()?;
        let (count, until) = (self.nodes.len(), self.now + self.plan.lasts_ns);
        let earlier: Vec<_> = self.nodes.iter().map(|node| node.disk.kill()).collect();
        while self.now < until {
            let any = self.rng.below(count as u64) as usize;
            let place = self.leader().filter(|_| self.rng.chance(1, 3)).unwrap_or(any);
            let others_lost = (0..count).filter(|other| *other != place && self.has_lost_log(*other)).count();
            // Of two members one may be lost, as the other has every committed entry.
            if others_lost < ((count - 1) / 2).max(1) {
                self.count(if self.leader() == Some(place) {
                    "leaders emptied"
                } else {
                    "followers emptied"
                });
                // Often so soon that its last messages are still in flight.
                let pause = if self.rng.chance(1, 2) { 0 } else { self.rng.below(2 * SECOND_NS) };
                let (cluster, disk) = (self.cluster_id(), self.nodes[place].disk.kill());
                self.nodes[place].wipe(cluster, members.clone(), self.now + pause);
                if keeps_flags {
                    self.keep_flags(place, disk, earlier[place].kill());
                }
                self.clients.node_ended(place, self.now);
            }
            let pause = self.rng.below(4 * SECOND_NS);
            self.disturb_until(self.now + pause)?;
        }
        self.heal();
        self.run_until(self.now + 15 * SECOND_NS)?;
        self.clients.have_stopped = true;
        self.holders.stop();
        let is_quiet = |cluster: &Self| !cluster.has_leases() && cluster.is_converged();
        let until =
            self.now + super::leases::ALL_GONE_NS + 60 * SECOND_NS + self.plan.features.hash_rounds_ns();
        self.run_until_done(until, is_quiet)
            .map_err(|text| self.explain(text, "an emptied member does not return"))?;
        self.verify()
    }
}

#[cfg(test)]
mod changes_test;
#[cfg(test)]
mod tests;
