//! The course of a run: a few episodes of scaling and faults. After each, the voters must come to equal the pods.

use super::kubelet::{Container, GRACE_NS, Slot};
use super::process::ApiFault;
use super::{OUTSIDER, REPLICAS_MAX, Release, ordinal_of};
use crate::cluster::{SECOND_NS, Text};
use crate::shape::pick;
use membership::Change;

const EPISODES: usize = 3;
/// The members follow any change within this time, once the faults have ended.
const TIMEOUT_NS: u64 = 400 * SECOND_NS;
/// After so long without a leader and without a pod that starts or stops, the operator reads what the pods report.
const OUTAGE_NS: u64 = 12 * SECOND_NS;

/// What may leave the pods too few for a quorum, as it is counted. The later ones take precedence.
const FAULT: &str = "shortages after a fault";
const FORCED_DELETION: &str = "shortages after a forced deletion";
/// A member's pod was already down or deleted when it became surplus, so that it could not take part.
const RESTART: &str = "shortages after a restart during a scale-down";
const SCALE_TO_ZERO: &str = "shortages after a scale through 0";

/// The conditions since the voters last equalled the pods.
#[derive(Default)]
pub struct Episode {
    /// A single change of the replicas, without faults.
    pub is_plain: bool,
    pub short_grace_ns: Option<u64>,
    pub has_pending_pods: bool,
    /// Within this time the pods that are deleted together get SIGTERM; with `None` at once.
    pub signal_spread_ns: Option<u64>,
    cause: Option<&'static str>,
}

impl Release {
    pub fn run(&mut self) -> Result<(), Text> {
        self.settle()?;
        for _ in 0..EPISODES {
            let world = self.shared.world.clone();
            let signal_spread_ns = (world.below(3) == 0).then_some(self.shared.slowness * SECOND_NS / 5);
            self.episode =
                Episode { signal_spread_ns, has_pending_pods: world.below(3) == 0, ..Episode::default() };
            match world.below(6) {
                0 | 1 => self.scale_once()?,
                2 => self.scale_repeatedly(false)?,
                3 => self.roll_out()?,
                _ => self.scale_repeatedly(true)?,
            }
            self.settle()?;
        }
        self.cluster.stop_load();
        let is_done = |it: &Self| it.cluster.is_converged() && !it.cluster.has_leases();
        self.await_state(TIMEOUT_NS, "the members do not converge", is_done)?;
        self.cluster.verify()?;
        self.cluster.verify_archive()
    }

    pub fn await_state(
        &mut self,
        limit_ns: u64,
        otherwise: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), Text> {
        let until = self.cluster.now + limit_ns;
        while !holds(self) {
            if self.cluster.now >= until {
                return Err(self.explain(otherwise));
            }
            self.tick()?;
        }
        Ok(())
    }

    fn blame(&mut self, cause: &'static str) {
        self.episode.cause = self.episode.cause.max(Some(cause));
    }

    fn scale(&mut self, replicas: u32) {
        let old = self.shared.replicas.replace(replicas);
        let is_restarting = |slot: &Slot| slot.is_terminating() || slot.running().is_none();
        let leaves_early =
            |ordinal| (replicas..old).contains(&ordinal) && is_restarting(&self.slots[ordinal as usize]);
        if self.cluster.listed().map(ordinal_of).any(leaves_early) {
            self.blame(RESTART);
        }
        if replicas == 0 {
            self.blame(SCALE_TO_ZERO);
        }
        self.note(if replicas == 0 { "scales to 0" } else { "changes of the replicas" }, replicas);
    }

    fn draw_replicas(&self) -> u32 {
        1 + self.shared.world.below(REPLICAS_MAX.into()) as u32
    }

    /// Deletes a pod that stays, as an update of the pod template does.
    fn roll(&mut self) {
        if let Some(ordinal) = self.shared.world.pick(0..self.shared.replicas.get()) {
            self.note("rolling restarts", ordinal);
            self.delete(ordinal as usize, self.episode.short_grace_ns.unwrap_or(GRACE_NS));
        }
    }

    /// Replaces each pod as soon as the one before is ready, as a rollout or a series of drains does.
    fn roll_out(&mut self) -> Result<(), Text> {
        self.episode.is_plain = true;
        for ordinal in (0..self.shared.replicas.get()).rev() {
            self.note("steps of a rollout", ordinal);
            self.delete(ordinal as usize, GRACE_NS);
            let has_ended =
                |it: &Self| it.slots[ordinal as usize].is_ready() || !it.cluster.unresolved.is_empty();
            self.await_state(TIMEOUT_NS, "a new pod does not become ready", has_ended)?;
            if !self.cluster.unresolved.is_empty() {
                return Err(self.explain("a rollout leaves two pods without a connection"));
            }
        }
        Ok(())
    }

    /// What must not keep a scale-down from ending within the grace period.
    fn hinder(&mut self) {
        let world = self.shared.world.clone();
        let (what, fault) = match world.below(5) {
            0 => ("scale-downs under 429", ApiFault::Busy(self.cluster.now + world.below(120 * SECOND_NS))),
            1 => ("scale-downs under a crawling API", ApiFault::Crawls),
            2 => {
                self.shared.has_sidecars.set(true);
                return self.note("scale-downs behind sidecars", 0);
            }
            _ => return,
        };
        self.shared.api_faults.iter().for_each(|it| it.set(Some(fault)));
        self.note(what, 0);
    }

    /// One change without faults, mostly downward.
    fn scale_once(&mut self) -> Result<(), Text> {
        let (world, old) = (self.shared.world.clone(), self.shared.replicas.get());
        let lower = world.pick(1..old).filter(|_| world.below(4) > 0);
        let (replicas, rolls) = (lower.unwrap_or_else(|| self.draw_replicas()), world.below(3) == 0);
        self.episode.is_plain = true;
        self.scale(replicas);
        if rolls {
            self.roll();
        }
        if replicas >= old {
            return Ok(());
        }
        world.reach(if rolls { "plain scale-downs with a restart" } else { "plain scale-downs" });
        // One or two voters have no quorum during any restart.
        let voters = self.slots.iter().filter(|slot| self.is_wanted(slot.ordinal)).count();
        self.shared.forbids_elections.set(!rolls || voters >= 3);
        self.hinder();
        self.await_state(GRACE_NS, "a surplus member outlasts its grace period", Self::has_no_surplus)?;
        self.shared.has_sidecars.set(false);
        self.shared.api_faults.iter().for_each(|fault| fault.set(None));
        Ok(())
    }

    pub fn has_no_surplus(&self) -> bool {
        self.cluster.listed().all(|member| self.is_wanted(ordinal_of(member)))
    }

    /// Changes in quick succession, at any step of the one before.
    fn scale_repeatedly(&mut self, has_faults: bool) -> Result<(), Text> {
        let world = self.shared.world.clone();
        if has_faults && world.below(4) > 0 {
            self.blame(FAULT);
            let cluster = &mut self.cluster;
            cluster.draw_transient_faults();
            // Rarer than elsewhere, as `--strict-reconfig-check` passes no change amid them.
            cluster.plan.disturbance.max_ns *= 4;
            (cluster.plan.lost, cluster.fault_at) = (pick(&mut cluster.rng, &[0, 0, 50]), Some(cluster.now));
        }
        if has_faults && world.below(6) == 0 {
            let grace_ns = *self.episode.short_grace_ns.insert(world.below(5 * SECOND_NS));
            self.blame(FAULT);
            self.note("short grace periods", (grace_ns / SECOND_NS) as u32);
        }
        for _ in 0..2 + world.below(if has_faults { 8 } else { 4 }) {
            match world.below(if has_faults { 16 } else { 10 }) {
                0 => self.scale(0),
                1 => self.roll(),
                2 => {
                    self.scale(self.draw_replicas());
                    self.roll();
                }
                3..10 => self.scale(self.draw_replicas()),
                _ => self.disturb()?,
            }
            self.run_for(
                world.below([SECOND_NS / 4, 2 * SECOND_NS, 10 * SECOND_NS][world.below(3) as usize]),
            )?;
        }
        // Long enough for a pod that stays to give up on the API server.
        if has_faults && world.below(8) == 0 {
            self.heal();
            self.break_api(ApiFault::Silent);
            self.roll();
            self.await_state(TIMEOUT_NS, "pods do not end", |it| !it.slots.iter().any(Slot::is_terminating))?;
        }
        if self.shared.replicas.get() == 0 {
            self.run_for(SECOND_NS)?;
            self.scale(self.draw_replicas().div_ceil(4));
        }
        if has_faults {
            self.heal();
        }
        Ok(())
    }

    /// The faults that only pods have.
    fn disturb(&mut self) -> Result<(), Text> {
        let world = self.shared.world.clone();
        let leader = self.cluster.leader().filter(|_| world.below(3) == 0);
        let running = self.slots.iter().filter_map(|slot| Some((slot.ordinal, slot.running()?.place)));
        let victims = running.filter(|(_, place)| leader.is_none_or(|it| it == *place));
        let Some((ordinal, place)) = world.pick(victims) else { return Ok(()) };
        self.blame(FAULT);
        match world.below(7) {
            0 | 1 => {
                // A scale-down that does not wait, or one pod.
                self.blame(FORCED_DELETION);
                if world.below(2) == 0 {
                    self.scale(self.draw_replicas());
                } else if ordinal != OUTSIDER {
                    self.delete(ordinal as usize, 0);
                }
                (self.shared.replicas.get()..REPLICAS_MAX)
                    .for_each(|surplus| self.delete(surplus as usize, 0));
                self.note("forced deletions", ordinal);
            }
            2 if ordinal != OUTSIDER => {
                self.note("removals by the operator", ordinal);
                self.request(Change::Remove(self.cluster.nodes[place].id))?;
            }
            _ => {
                let faults = [ApiFault::Slow, ApiFault::Flaky, ApiFault::Silent, ApiFault::Denies];
                self.break_api(faults[world.below(4) as usize]);
            }
        }
        self.cluster.serve_hosts()
    }

    /// For all pods, or for some.
    fn break_api(&mut self, fault: ApiFault) {
        let world = &self.shared.world;
        let pods = if world.below(2) == 0 { u32::MAX } else { world.below(1 << REPLICAS_MAX) as u32 };
        let affected =
            self.shared.api_faults.iter().enumerate().filter(|(ordinal, _)| pods >> ordinal & 1 == 1);
        affected.for_each(|(_, it)| it.set(Some(fault)));
        self.blame(FAULT);
        let name = match fault {
            ApiFault::Slow | ApiFault::Crawls | ApiFault::Busy(_) => "slow APIs",
            ApiFault::Flaky => "flaky APIs",
            ApiFault::Silent => "silent APIs",
            ApiFault::Denies => "APIs that deny",
        };
        self.note(name, pods);
    }

    /// Waits until the voters equal the pods, and does what the pods ask for if they are too few.
    fn settle(&mut self) -> Result<(), Text> {
        let replicas = self.shared.replicas.get();
        while let Some(needed) = self.await_rest()? {
            let unexplained = || self.explain("the pods are too few for a quorum, and no fault explains it");
            let cause = self.episode.cause.ok_or_else(unexplained)?;
            // Only an absent pod may know that the last change is committed.
            let is_known =
                self.cluster.nodes.iter().any(|it| it.is_up() && it.seen.voters == self.cluster.voters());
            if is_known && self.replicas_for_quorum() <= self.shared.replicas.get() {
                return Err(self.explain("the pods have a quorum of the voters, and ask for more replicas"));
            }
            // A pod that was down knows an old member list, and the one that it asks for may know better.
            let is_first = self.shared.replicas.get() == replicas;
            self.shared.world.reach(if is_first { cause } else { "shortages that take another scale-up" });
            self.scale(needed);
        }
        if self.shared.replicas.get() != replicas {
            self.episode = Episode::default();
            self.scale(replicas);
            return self.settle();
        }
        self.shared.forbids_elections.set(false);
        Ok(())
    }

    /// Leaves the pods alone. If they end up too few for a quorum, returns the replicas that they ask for.
    fn await_rest(&mut self) -> Result<Option<u32>, Text> {
        let until = self.cluster.now + TIMEOUT_NS;
        let (mut unsettled_at, mut busy_at) = (self.cluster.now, self.cluster.now);
        while self.cluster.now < until {
            self.tick()?;
            let now = self.cluster.now;
            if !self.is_settled() {
                unsettled_at = now;
            }
            if self.led_at == now
                || !self.caches.are_current()
                || !self.slots.iter().all(|slot| self.is_steady(slot))
            {
                busy_at = now;
            }
            // A change that is still in flight shows within this time.
            if now - unsettled_at >= SECOND_NS {
                return Ok(None);
            }
            if now - busy_at >= OUTAGE_NS
                && let Some(needed) = self.shortage()
            {
                return Ok(Some(needed));
            }
        }
        let voters = self.cluster.voters();
        let last = self.cluster.nodes.iter().find(|node| voters == [node.id] && node.is_up());
        let is_unaware = last.is_some_and(|it| {
            it.seen.voters.len() == 2 && it.durable.changes.last() > Some(&it.seen.commit.0)
        });
        self.cluster.excuse = is_unaware.then_some(crate::excuses::LAST_VOTER);
        Err(self.explain("the voters do not come to equal the pods"))
    }

    /// Whether Kubernetes has nothing left to do for this ordinal.
    fn is_steady(&self, slot: &Slot) -> bool {
        let Some(pod) = &slot.pod else { return !self.is_wanted(slot.ordinal) };
        let has_started = matches!(pod.container, Container::Running(_) | Container::Joining { .. });
        self.is_wanted(slot.ordinal) && pod.deletion.is_none() && has_started
    }

    /// Whether each pod runs a voter that serves, and there are no other members.
    fn is_settled(&self) -> bool {
        let voters = self.cluster.voters();
        let votes = |slot: &Slot| {
            let node = slot.running().map(|running| &self.cluster.nodes[running.place]);
            slot.is_ready()
                && node.is_some_and(|node| node.serves() && !node.is_stopping && voters.contains(&node.id))
        };
        self.led_at == self.cluster.now
            && self.caches.are_current()
            && self.has_no_surplus()
            && self.slots.iter().all(|slot| self.is_steady(slot) && (slot.pod.is_none() || votes(slot)))
    }

    /// The replicas that the pods ask for.
    fn shortage(&self) -> Option<u32> {
        let replicas = self.shared.replicas.get();
        let running = || self.slots.iter().filter(|slot| slot.ordinal != OUTSIDER).filter_map(Slot::running);
        let reports = running().filter_map(|running| running.process.reported.get());
        let named = reports.filter(|(read, _)| *read == replicas).filter_map(|(_, needed)| needed).max();
        let needed = self.replicas_for_quorum();
        // A pod without a member list can only say that the others have no quorum.
        if running().all(|it| self.cluster.nodes[it.place].seen.voters.is_empty()) && needed > replicas {
            self.shared.world.reach("shortages in which no pod has a member list");
            return Some(needed);
        }
        named
    }
}
