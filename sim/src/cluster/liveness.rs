//! Faults that stay. Wherever plain Raft serves under them, the members must serve too, within a bounded number of terms.
//!
//! A run that heals every fault before it asks for service cannot see a safeguard that makes a fault worse.
//! This phase freezes the faults of a moment, adds some, and runs plain Raft (`reference.rs`) on the same logs, links and disks.

mod reference;
#[cfg(test)]
mod scene;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod transfer_test;

use super::clients::Clients;
use super::faults::Family;
use super::rot::Counts;
use super::{Cluster, Plan, Preset, SECOND_NS, Text};
use crate::machine::Pace;
use crate::shape::pick;
use crate::state::range;
use bytes::Bytes;
use proto::etcdserverpb::RangeRequest;
use reference::Outcome;
use std::collections::BTreeSet;

const MS: u64 = 1_000_000;
/// What an fsync may take: a busy volume, a rebuild of shared storage, and a disk that hangs.
const DELAYS_NS: [u64; 4] = [300 * MS, 2300 * MS, 2300 * MS, HUNG_NS];
const HUNG_NS: u64 = 1000 * SECOND_NS;
/// The time that the members get to find a leader, and in which priorities and slow disks would move it.
const SETTLE_SECONDS: u64 = 45;
/// The time that a put may take afterwards: it may wait for two fsyncs, and its member for two more.
const PUT_SECONDS: u64 = 12;
/// The time between the puts of the load. With the shorter one, a slow follower never has the whole Raft log.
const LOAD_PERIODS_NS: [u64; 2] = [3 * SECOND_NS, 500 * MS];
/// Terms that may begin after the freeze.
const TERMS_MAX: u64 = 6;

/// What stays wrong, by place.
struct Frozen {
    /// What each fsync takes; `None` for a member that is down or removed.
    disks: Vec<Option<u64>>,
    /// Both directions of each broken link.
    cut: BTreeSet<(usize, usize)>,
}

impl Frozen {
    /// Whether all links work, and the disks of a quorum of the `voters`.
    fn has_working_quorum(&self, voters: &[usize]) -> bool {
        let working = voters.iter().filter(|place| self.disks[**place].is_some_and(|ns| ns < HUNG_NS));
        self.cut.is_empty() && working.count() > voters.len() / 2
    }

    /// The same faults, with the member at `place` cut off.
    fn without(&self, place: usize) -> Self {
        let mut cut = self.cut.clone();
        cut.extend((0..self.disks.len()).flat_map(|other| [(place, other), (other, place)]));
        Self { disks: self.disks.clone(), cut }
    }
}

/// Runs the cluster of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Counts, String> {
    super::run_preset(Preset::Liveness, seed)
}

impl Cluster {
    /// Plays the phase on a cluster that has converged.
    pub(super) fn run_frozen(&mut self) -> Result<(), Text> {
        self.pace = Pace { stall_one_in: u64::MAX, ..Pace::steady() };
        if self.rng.chance(1, 2) {
            let until = self.now + self.rng.below(6 * SECOND_NS);
            (self.plan.weights, self.fault_at) = (Plan::weights_of(&[Family::Transient]), Some(self.now));
            self.run_until(until)?;
        }
        let frozen = self.freeze();
        // A transfer that was in flight comes to its end. No safeguard acts so soon.
        if self.leader().is_some() {
            self.hold(&frozen, self.now + SECOND_NS)?;
        }
        let expected = reference::run(self, &frozen);
        self.count(expected.name());
        let has_working_quorum = frozen.has_working_quorum(&self.voter_places());
        if expected.served.is_empty() && !has_working_quorum {
            return Ok(());
        }
        let hung_leader =
            |cluster: &Self| cluster.leader().filter(|place| frozen.disks[*place] == Some(HUNG_NS));
        let has_small_cache = self.plan.features.raft_cache_bytes_max.is_some();
        let excusable = hung_leader(self)
            .filter(|place| has_small_cache || self.nodes[*place].is_silent)
            .map(|place| reference::run(self, &frozen.without(place)));

        let (first_term, period_ns) = (self.highest_term(), pick(&mut self.rng, &LOAD_PERIODS_NS));
        self.hold_under_load(&frozen, period_ns, SETTLE_SECONDS * SECOND_NS)?;
        // Plain Raft keeps such a leader, but Go etcd does not.
        if hung_leader(self).is_some() && has_working_quorum {
            return Err(self.explain_frozen(&frozen, "a leader with a hung disk is not replaced"));
        }
        for key in ["first", "second"] {
            // Elections that may not have ended are watched for the whole time.
            let enough = (self.highest_term() <= first_term + 1).then_some(&expected);
            let served = self.probe(&frozen, period_ns, key, enough)?;
            if !expected.is_met_by(&served) {
                self.excuse =
                    excusable.filter(|it| it.is_met_by(&served)).and(Some(crate::excuses::HUNG_RELAY));
                let what =
                    format!("plain Raft serves {:?}, and the members serve {served:?}", expected.served);
                return Err(self.explain_frozen(&frozen, &what));
            }
        }
        let terms = self.highest_term() - first_term;
        if terms > TERMS_MAX && !expected.served.is_empty() {
            return Err(self.explain_frozen(&frozen, &format!("{terms} terms have begun")));
        }
        Ok(())
    }

    /// Gives every member a put, and returns those that have applied it in time, or as soon as they are `enough`.
    fn probe(
        &mut self,
        frozen: &Frozen,
        period_ns: u64,
        key: &str,
        enough: Option<&Outcome>,
    ) -> Result<BTreeSet<usize>, Text> {
        self.put_everywhere(key)?;
        for _ in 0..PUT_SECONDS {
            self.hold_under_load(frozen, period_ns, SECOND_NS)?;
            if let Some(enough) = enough
                && enough.is_met_by(&self.served(key)?)
            {
                break;
            }
        }
        self.served(key)
    }

    pub(super) fn voter_places(&self) -> Vec<usize> {
        let voters = self.voters();
        (0..self.nodes.len()).filter(|place| voters.contains(&self.nodes[*place].id)).collect()
    }

    /// Ends the changes, and keeps what is wrong now. Then it adds one or two faults.
    fn freeze(&mut self) -> Frozen {
        (self.fault_at, self.clients.have_stopped) = (None, true);
        self.holders.stop();
        let (count, voters) = (self.nodes.len(), self.voter_places());
        if voters != Vec::from_iter(0..self.plan.members as usize) {
            self.count("freezes after a change of the voters");
        }
        let is_up = |node: &&super::SimNode| !node.has_faults && !node.is_stopping && !node.is_gone;
        let delay = |node: &super::SimNode| Some(Some(node).filter(is_up)?.machine.as_ref()?.wal_delay_ns());
        let mut disks: Vec<_> = self.nodes.iter().map(delay).collect();
        let place_of = |id| self.nodes.iter().position(|node| node.id == id && !node.is_gone);
        let mut cut: Vec<_> =
            self.cut.iter().filter_map(|(from, to)| place_of(*from).zip(place_of(*to))).collect();
        for _ in 0..=self.rng.below(2) {
            let (any, delay_ns) = (pick(&mut self.rng, &voters), pick(&mut self.rng, &DELAYS_NS));
            let (what, slow) = match self.rng.below(7) {
                0 => ("all disks slow", (0..count).collect()),
                1 => ("a slow leader", Vec::from_iter(self.leader())),
                2 => ("a slow member", vec![any]),
                3 => {
                    disks[any] = None;
                    ("a member down", Vec::new())
                }
                4 => {
                    self.leader().into_iter().for_each(|leader| disks[leader] = None);
                    ("the leader down", Vec::new())
                }
                _ => {
                    let others = voters.iter().filter(|other| **other != any).map(|other| (any, *other));
                    cut.extend(others.cycle().nth(self.rng.below(12) as usize));
                    ("a broken link", Vec::new())
                }
            };
            slow.into_iter().for_each(|place| disks[place] = disks[place].and(Some(delay_ns)));
            self.count(what);
        }
        if let Some(leader) = self.leader().filter(|_| self.rng.chance(1, 8)) {
            for (place, disk) in disks.iter_mut().enumerate() {
                *disk = disk.and(Some(if place == leader { HUNG_NS } else { 2300 * MS }));
            }
            self.count("a hung leader with slow followers");
        }
        let cut: BTreeSet<_> =
            cut.into_iter().flat_map(|(one, other)| [(one, other), (other, one)]).collect();
        self.cut = cut.iter().map(|(from, to)| (self.nodes[*from].id, self.nodes[*to].id)).collect();
        self.nodes.iter_mut().for_each(|node| node.paused_until = 0);
        (0..count).filter(|place| disks[*place].is_none()).for_each(|place| self.kill(place, None));
        // A process that resumes reads its waiting messages at once, and before newer ones.
        self.hasten_network();
        // Links keep the order of their messages, as those of plain Raft do.
        self.plan.delay.min_ns = self.plan.delay.max_ns;
        self.connections_at = self.now;
        Frozen { disks, cut }
    }

    /// Runs under the faults, which also apply to a member that has installed a snapshot meanwhile.
    fn hold(&mut self, frozen: &Frozen, until: u64) -> Result<(), Text> {
        while self.now < until {
            for (node, disk) in self.nodes.iter_mut().zip(&frozen.disks) {
                if let (Some(machine), Some(delay_ns)) = (&mut node.machine, disk) {
                    machine.set_pace(self.pace);
                    machine.slow_wal(*delay_ns, u64::MAX);
                }
            }
            self.run_until(until.min(self.now + SECOND_NS))?;
        }
        Ok(())
    }

    /// Runs under the faults for `span_ns`, and gives every member a put at each multiple of `period_ns`.
    fn hold_under_load(&mut self, frozen: &Frozen, period_ns: u64, span_ns: u64) -> Result<(), Text> {
        let until = self.now + span_ns;
        for at in ((self.now + 1).next_multiple_of(period_ns)..=until).step_by(period_ns as usize) {
            self.hold(frozen, at)?;
            self.put_everywhere("load")?;
        }
        self.hold(frozen, until)
    }

    fn put_everywhere(&mut self, name: &str) -> Result<(), Text> {
        let put = |place| Clients::put(&probe_key(name, place), &Bytes::new());
        (0..self.nodes.len()).try_for_each(|place| self.drive(place, |machine| machine.propose(&put(place))))
    }

    /// The members that serve, and show the put that they were given.
    fn served(&self, name: &str) -> Result<BTreeSet<usize>, Text> {
        let mut served = BTreeSet::new();
        for (place, node) in self.nodes.iter().enumerate() {
            let Some(view) = node.view.as_ref().filter(|_| node.serves()) else { continue };
            let found =
                range(view, &RangeRequest { key: probe_key(name, place), ..RangeRequest::default() })?;
            served.extend((found.count > 0).then_some(place));
        }
        Ok(served)
    }

    fn highest_term(&self) -> u64 {
        self.nodes.iter().map(|node| node.seen.term.0).max().unwrap_or_default()
    }

    fn explain_frozen(&self, frozen: &Frozen, what: &str) -> Text {
        let priorities = self.plan.features.priorities;
        let faults =
            format!("fsyncs take {:?} ns, cut are {:?}, priorities {priorities:?}", frozen.disks, frozen.cut);
        self.explain(&format!("{what}; {faults}"))
    }
}

fn probe_key(name: &str, place: usize) -> Bytes {
    format!("{name} at {place}").into()
}
