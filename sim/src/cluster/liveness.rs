//! Faults that stay. Wherever plain Raft serves under them, the members must serve too, within a bounded number of terms.
//!
//! The other modes heal every fault before they ask for service, so they cannot see a safeguard that makes a fault worse.
//! This one freezes the faults of a moment, adds some, and runs plain Raft (`reference.rs`) on the same logs, links and disks.

mod reference;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod transfer_test;

use super::clients::Clients;
use super::faults::Family;
use super::rot::Counts;
use super::{Cluster, Plan, Preset, SECOND_NS, Text};
use crate::machine::Pace;
use crate::state::range;
use bytes::Bytes;
use node::Input;
use proto::etcdserverpb::RangeRequest;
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
#[cfg(test)]
const NO_SNAPSHOTS: (u64, u64) = (1_000_000, 0);

/// A safeguard that acts without evidence, which this mode must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(test), allow(dead_code, reason = "only the tests plant them"))]
pub(super) enum Bug {
    /// A leader whose fsync takes two election timeouts hands over, although no other member can commit without it.
    SlowLeaderGivesUp,
    /// The member with the highest priority takes the leadership, whichever voters it reaches.
    PriorityIgnoresLinks,
}

/// What stays wrong, by place.
struct Frozen {
    /// What each fsync takes; `None` for a member that is down.
    disks: Vec<Option<u64>>,
    /// Both directions of each broken link.
    cut: BTreeSet<(usize, usize)>,
    bug: Option<Bug>,
}

impl Frozen {
    /// Whether all links work, and a quorum of the disks.
    fn has_working_quorum(&self) -> bool {
        let working = self.disks.iter().flatten().filter(|delay_ns| **delay_ns < HUNG_NS);
        self.cut.is_empty() && working.count() > self.disks.len() / 2
    }

    /// The same faults, with the member at `place` cut off.
    fn without(&self, place: usize) -> Self {
        let mut cut = self.cut.clone();
        cut.extend((0..self.disks.len()).flat_map(|other| [(place, other), (other, place)]));
        Self { disks: self.disks.clone(), cut, bug: None }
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
    fn begin_steadily(&mut self) -> Result<(), Text> {
        self.begin_calmly()?;
        self.pace = Pace { stall_one_in: u64::MAX, ..Pace::steady() };
        Ok(())
    }

    pub(super) fn run_frozen(&mut self, bug: Option<Bug>) -> Result<(), Text> {
        self.begin_steadily()?;
        if self.rng.chance(1, 2) {
            let until = self.now + self.rng.below(6 * SECOND_NS);
            (self.plan.weights, self.fault_at) = (Plan::weights_of(&[Family::Transient]), Some(self.now));
            self.run_until(until)?;
        }
        let mut frozen = self.freeze();
        // A transfer that was in flight comes to its end. No safeguard acts so soon.
        if self.leader().is_some() {
            self.hold(&frozen, self.now + SECOND_NS)?;
        }
        let mut expected = reference::run(self, &frozen);
        let hung_leader = self.leader().filter(|place| frozen.disks[*place] == Some(HUNG_NS));
        let mut without_leader =
            hung_leader.map(|place| (place, reference::run(self, &frozen.without(place))));
        frozen.bug = bug;
        let first_term = self.highest_term();
        let period_ns = LOAD_PERIODS_NS[self.rng.below(LOAD_PERIODS_NS.len() as u64) as usize];
        for _ in 0..SETTLE_SECONDS {
            self.hold_under_load(&frozen, period_ns, SECOND_NS)?;
            if let Some((_, outcome)) = without_leader.take_if(|(place, _)| self.needs_disk_to_send(*place)) {
                expected = outcome;
            }
        }
        // Plain Raft keeps such a leader, but Go etcd does not.
        if self.leader().is_some_and(|place| frozen.disks[place] == Some(HUNG_NS))
            && frozen.has_working_quorum()
        {
            return Err(self.explain_frozen(&frozen, "a leader with a hung disk is not replaced"));
        }
        if expected.served.is_empty() {
            self.count("runs in which plain Raft serves nobody");
            return Ok(());
        }
        self.count(if expected.kept_leader {
            "runs in which plain Raft keeps its leader"
        } else {
            "runs with an election"
        });
        for key in ["first", "second"] {
            self.put_everywhere(key)?;
            self.hold_under_load(&frozen, period_ns, PUT_SECONDS * SECOND_NS)?;
            let served = self.served(key)?;
            // After an election it is chance who leads, and so who is served.
            let is_enough =
                if expected.kept_leader { served.is_superset(&expected.served) } else { !served.is_empty() };
            if !is_enough {
                let what =
                    format!("plain Raft serves {:?}, and the members serve {served:?}", expected.served);
                return Err(self.explain_frozen(&frozen, &what));
            }
        }
        match self.highest_term() - first_term {
            ..=TERMS_MAX => Ok(()),
            terms => Err(self.explain_frozen(&frozen, &format!("{terms} terms have begun"))),
        }
    }

    /// Plain Raft replicates from memory while its disk hangs. A leader of Go etcd sends nothing then, and ours cannot read evicted
    /// entries from its WAL. Of such a cluster, only what the others achieve without the leader is required.
    fn needs_disk_to_send(&self, place: usize) -> bool {
        let node = &self.nodes[place];
        let mut followers = node.machine.iter().flat_map(|machine| machine.member().raft().progress());
        node.is_silent || followers.any(|follower| follower.waits_for_disk)
    }

    /// Ends the changes, and keeps what is wrong now. Then it adds one or two faults.
    fn freeze(&mut self) -> Frozen {
        (self.fault_at, self.clients.have_stopped) = (None, true);
        self.holders.stop();
        let count = self.nodes.len();
        let is_up = |node: &&super::SimNode| !node.has_faults && !node.is_stopping;
        let delay = |node: &super::SimNode| Some(Some(node).filter(is_up)?.machine.as_ref()?.wal_delay_ns());
        let mut disks: Vec<_> = self.nodes.iter().map(delay).collect();
        let place_of =
            |id| self.nodes.iter().position(|node| node.id == id).expect("the members do not change");
        let mut cut: Vec<_> = self.cut.iter().map(|(from, to)| (place_of(*from), place_of(*to))).collect();
        for _ in 0..=self.rng.below(2) {
            let any = self.rng.below(count as u64) as usize;
            let other = (any + 1 + self.rng.below(count as u64 - 1) as usize) % count;
            let delay_ns = DELAYS_NS[self.rng.below(DELAYS_NS.len() as u64) as usize];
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
                    cut.push((any, other));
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
        for (place, (node, disk)) in self.nodes.iter_mut().zip(&disks).enumerate() {
            // A process that resumes reads its waiting messages at once, and before newer ones.
            let due = std::mem::take(&mut node.paused_until);
            let waiting: Vec<_> = self.wire.extract_if((due, 0)..=(due, u64::MAX), |_, _| true).collect();
            self.wire.extend(waiting.into_iter().map(|((_, number), parcel)| ((self.now, number), parcel)));
            if disk.is_none() {
                node.end(node.disk.kill(), None);
                self.clients.node_ended(place, self.now);
            }
        }
        self.connections_at = self.now;
        Frozen { disks, cut, bug: None }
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
            self.act_without_evidence(frozen)?;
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

    fn act_without_evidence(&mut self, frozen: &Frozen) -> Result<(), Text> {
        let Some(leader) = self.leader() else { return Ok(()) };
        let is_linked =
            |place: &usize| frozen.disks[*place].is_some() && !frozen.cut.contains(&(leader, *place));
        let mut others = (0..self.nodes.len()).filter(|place| *place != leader).filter(is_linked);
        let priority = |place: usize| self.nodes[place].features.leader_priority;
        let to = match frozen.bug {
            Some(Bug::SlowLeaderGivesUp) if frozen.disks[leader] >= Some(2 * SECOND_NS) => others.next(),
            Some(Bug::PriorityIgnoresLinks) => {
                others.find(|place| priority(*place) > priority(leader).max(0))
            }
            _ => None,
        };
        to.map_or(Ok(()), |to| self.tell(leader, Input::TransferLeader(self.nodes[to].id)))
    }

    fn put_everywhere(&mut self, name: &str) -> Result<(), Text> {
        for place in 0..self.nodes.len() {
            let Some(machine) = &mut self.nodes[place].machine else { continue };
            machine.pass_to(self.now);
            machine.propose(&Clients::put(&probe_key(name, place), &Bytes::new()));
            self.poll(place)?;
        }
        Ok(())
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
        self.explain(String::new().into(), &format!("{what}; {faults}"))
    }
}

fn probe_key(name: &str, place: usize) -> Bytes {
    format!("{name} at {place}").into()
}
