//! A standby follows a primary through incidents on both sides. Then the primary is lost, switched over or replaced by
//! another history, and the standby is promoted while its power fails.

use super::site::{Error, Site};
use super::standby::Second;
use super::target::Fault;
use super::{MAX_LAG_NS, SECOND_NS, World};
use crate::cluster::rot::Counts;
use crate::request::encode;
use apply::Refusal;
use node::standby::{Primary, State};
use node::{Failure, Input, Submission};
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest, PutRequest};
use service::standby::Wish;
use std::time::Duration;
use types::REVISIONS_ADDED;

const INCIDENTS: u64 = 4;

struct Sites {
    world: World,
    second: Second,
}

/// Runs the incidents of `seed`, and returns what happened.
///
/// # Errors
/// In words, the first promise that the standby broke.
pub fn run(seed: u64) -> Result<Counts, String> {
    let mut world = World::new(seed);
    world.settings.base_interval = Duration::from_secs(20);
    world.settings.retention = Duration::from_nanos([0, 30][world.rng.below(2) as usize] * SECOND_NS);
    world.counts.insert("runs with retention", (world.settings.retention > Duration::ZERO).into());
    let second = Second::new(world.store.clone(), world.rng.next_u64());
    let (mut sites, mut incidents) = (Sites { world, second }, Vec::new());
    let mut run = || {
        sites.begin()?;
        for _ in 0..INCIDENTS {
            let incident = sites.incident()?;
            incidents.push(format!("{incident} until {} s", sites.world.now / SECOND_NS));
            sites.world.count(incident);
            sites.catch_up()?;
        }
        let end = sites.end()?;
        sites.world.count(end);
        Ok(())
    };
    run().map_err(|error: String| format!("seed {seed}, after {}: {error}", incidents.join(", ")))?;
    let Sites { mut world, second } = sites;
    world.counts.extend([("bases installed", second.bases), ("power losses", second.volume.power_losses)]);
    Ok(world.counts)
}

pub(crate) fn forced() -> Wish {
    Wish { is_forced: true, ..Wish::default() }
}

impl Sites {
    fn pass(&mut self, seconds: u64) -> Result<(), String> {
        for _ in 0..seconds * SECOND_NS / super::STEP_NS {
            self.world.step()?;
            self.second.step(self.world.now, &self.world.sites[0])?;
        }
        Ok(())
    }

    fn promote(&mut self, wish: &Wish) -> Result<Result<(), String>, String> {
        loop {
            let outcome = self.second.promote(self.world.now, wish, &self.world.sites[0]);
            if let Some(outcome) = self.second.unless_crashed(outcome)? {
                return Ok(outcome);
            }
        }
    }

    fn expect_refusal(&mut self, wish: &Wish, words: &str) -> Result<(), String> {
        match self.promote(wish)? {
            Err(refusal) if refusal.contains(words) => Ok(()),
            other => Err(format!("a promotion must be refused with {words:?}, and gave {other:?}")),
        }
    }

    fn begin(&mut self) -> Result<(), String> {
        self.world.found(Site::empty(0))?;
        self.expect_refusal(&forced(), "first base")?;
        self.world.load = 30;
        self.world.pass(0, 25)?;
        self.second.volume.doom(150);
        self.catch_up()
    }

    /// After any incident it follows again by itself, as closely as the archive allows, and says so.
    fn catch_up(&mut self) -> Result<(), String> {
        self.world.load = 30;
        for _ in 0..150 {
            self.pass(1)?;
            let (now, states) = (self.world.now, &self.world.sites[0].states);
            let due = states.partition_point(|(at, _)| at + 2 * MAX_LAG_NS < now).checked_sub(1);
            let status = self.second.status(now).filter(|status| status.state == State::Following);
            // No lag at all means that the primary seems idle, as it may until its next heartbeat is overdue.
            let is_close = |lag_ns| (1..2 * MAX_LAG_NS).contains(&lag_ns);
            if status.and_then(|it| it.lag).map(stdx::nanos).is_some_and(is_close)
                && self.second.volume.fails_after.is_none()
            {
                let (state, _) = self.second.state()?;
                if self.world.sites[0].find_state(&state, due.unwrap_or(0)).is_none() {
                    return Err(format!("the standby understates its lag: {:?}", self.second.status(now)));
                }
                return self.expect_refusal(&Wish::default(), "still archiving");
            }
        }
        Err(format!("the standby does not catch up: {:?}", self.second.status(self.world.now)))
    }

    fn incident(&mut self) -> Result<&'static str, String> {
        let seconds = 1 + self.world.rng.below(40);
        match self.world.rng.below(9) {
            0 => {
                self.second.volume.doom(400);
                self.pass(seconds).map(|()| "crashes of the standby")
            }
            1 => {
                self.second.crash();
                self.world.pass(1, 120)?;
                self.second.volume.doom(200);
                Ok("absences of the standby")
            }
            2 => {
                let fault = [Fault::Down, Fault::Full, Fault::Flaky][self.world.rng.below(3) as usize];
                // A long one outlasts the primary's WAL.
                self.world.load = [10, 100][self.world.rng.below(2) as usize];
                self.world.store.set(fault);
                self.world.count(fault.name());
                self.pass(2 * seconds)?;
                self.world.store.set(Fault::None);
                Ok("target faults")
            }
            3 => {
                self.world.halt(0);
                self.pass(seconds)?;
                self.world.reboot(Error::NONE)?;
                self.pass(1)?;
                self.expect_refusal(&Wish::default(), "--force").map(|()| "restarts of the primary")
            }
            4 => {
                self.world.pass(4, 4)?;
                let mut objects = self.world.store.objects.lock();
                if let Some((_, object)) = objects.iter_mut().rfind(|(name, _)| name.ends_with(".log")) {
                    *object = object.iter().map(|byte| byte ^ 1).collect();
                }
                Ok("corrupt segments")
            }
            5 => {
                self.world.load = 0;
                self.second.skipped_ns += 2_000_000 * SECOND_NS;
                self.pass(30 + seconds)?;
                let status = self.second.status(self.world.now).ok_or("the standby does not run")?;
                if (status.lag, status.primary) != (Some(Duration::ZERO), Primary::Archiving) {
                    return Err(format!("an idle primary is no lag: {status:?}"));
                }
                self.expect_refusal(&Wish::default(), "still archiving").map(|()| "idle primaries")
            }
            6 => {
                // A drill needs a sound archive, and `Second` checks that it gets nothing but the primary's states.
                if self.world.counts.contains_key("corrupt segments") {
                    return Ok("no guests");
                }
                self.world.load = [0, 30][self.world.rng.below(2) as usize];
                self.pass(4)?;
                let is_stopped = self.world.rng.chance(1, 3);
                if is_stopped {
                    self.world.sites[0].halt(self.world.now, true);
                }
                let (guest, name) = self.world.start_guest(!is_stopped)?;
                self.pass(seconds)?;
                self.world.halt(guest);
                if is_stopped {
                    self.world.reboot(Error::NONE)?;
                    return self.pass(30).map(|()| "guests of a stopped primary");
                }
                Ok(name)
            }
            7 => {
                // After a graceful shutdown, the archive even says that the primary has stopped.
                let restarts = self.world.rng.chance(1, 2);
                if restarts {
                    self.world.sites[0].halt(self.world.now, true);
                }
                self.world.sites[0].cut_off(true);
                if restarts {
                    self.world.reboot(Error::NONE)?;
                }
                self.pass(3 * seconds)?;
                self.expect_refusal(&Wish::default(), "--force")?;
                self.world.sites[0].cut_off(false);
                Ok("primaries that cannot reach their archive")
            }
            _ => {
                let put = Some(PutRequest { key: "k".into(), ..PutRequest::default() });
                let request = InternalRaftRequest { put, ..InternalRaftRequest::default() };
                self.expect_rejection(request, apply::auth::Refusal::Denied.into())
                    .map(|()| "rejected writes")
            }
        }
    }

    fn expect_rejection(&mut self, request: InternalRaftRequest, refusal: Refusal) -> Result<(), String> {
        let input = |id| Input::Request(id, Submission::Propose(encode(id, request)));
        let outcome = self.second.ask(self.world.now, &self.world.sites[0], input);
        match self.second.unless_crashed(outcome)? {
            Some(Err(Failure::Refused(found))) if found == refusal => Ok(()),
            other => Err(format!("a write must fail with {refusal:?}, and gave {other:?}")),
        }
    }

    fn end(&mut self) -> Result<&'static str, String> {
        self.pass(3)?;
        let (kind, now) = (self.world.rng.below(8), self.world.now);
        let states = &self.world.sites[0].states;
        // What `--backup-max-lag` promises to be in the archive.
        let archived = states.partition_point(|(at, _)| at + MAX_LAG_NS < now).saturating_sub(1);
        let is_graceful = matches!(kind, 0 | 4);
        let least = if is_graceful { states.len() - 1 } else { archived };
        self.world.sites[0].halt(now, is_graceful);
        let (name, wish) = match kind {
            0 => {
                self.expect_refusal(&Wish::default(), "--final-revision")?;
                ("switchovers", self.at_final_revision())
            }
            1 => {
                self.expect_refusal(&Wish::default(), "still archiving")?;
                self.pass(40)?;
                self.expect_refusal(&Wish::default(), "may be running")?;
                ("site losses", forced())
            }
            2 => {
                self.pass(2)?;
                self.world.store.set(Fault::Down);
                self.pass(40)?;
                self.expect_refusal(&Wish::default(), "--force")?;
                self.expect_refusal(&forced(), "--skip-unapplied")?;
                ("site losses", Wish { skips_unapplied: true, ..forced() })
            }
            3 => {
                let restores =
                    self.world.rng.chance(1, 2) && !self.world.counts.contains_key("corrupt segments");
                let (number, takes_over) = (self.world.sites.len(), self.world.rng.chance(1, 2));
                let other =
                    if restores { self.world.restored(number, takes_over)? } else { Site::empty(number) };
                self.world.found(other)?;
                self.pass(15)?;
                self.expect_refusal(&Wish::default(), "forked")?;
                let mut wish = forced();
                let at = self.second.status(self.world.now).and_then(|it| it.record.position);
                wish.final_revision = at.as_ref().map(|at| at.revision);
                if restores && takes_over {
                    self.expect_refusal(&wish, "--timeline")?;
                    wish.timeline = at.map(|at| at.timeline);
                }
                ("forks", wish)
            }
            4 => self.stay_stopped()?,
            _ => ("site losses", forced()),
        };
        self.second.volume.doom(12);
        let first = self.second.promote(self.world.now, &wish, &self.world.sites[0]);
        self.second.unless_crashed(first)?.unwrap_or_else(|| self.promote(&wish)?)?;
        self.second.crash();
        self.check_promoted(least, name == "switchovers").map(|()| name)
    }

    fn at_final_revision(&self) -> Wish {
        Wish {
            final_revision: self.world.sites[0].states.last().map(|(_, it)| it.revision),
            ..Wish::default()
        }
    }

    /// The archive cannot tell a primary that stays down from one that runs without it.
    fn stay_stopped(&mut self) -> Result<(&'static str, Wish), String> {
        self.pass(310)?;
        if self.world.rng.chance(1, 2) {
            self.second.crash();
            self.pass(3)?;
        }
        let status = self.second.status(self.world.now).ok_or("the standby does not run")?;
        if status.lag < Some(Duration::from_secs(300)) {
            return Err(format!("the lag must grow while the primary is stopped: {status:?}"));
        }
        self.expect_refusal(&Wish::default(), "may be running")?;
        self.expect_refusal(&Wish { final_revision: Some(0), ..Wish::default() }, "went on from revision 0")?;
        let is_planned = self.world.rng.chance(1, 2);
        Ok(if is_planned { ("switchovers", self.at_final_revision()) } else { ("site losses", forced()) })
    }

    /// It has a prefix of the primary's history that reaches the state at position `least`, and takes writes.
    fn check_promoted(&mut self, least: usize, is_planned: bool) -> Result<(), String> {
        let primary = &self.world.sites[0];
        self.second.step(self.world.now, primary)?;
        let (mut state, compacted) = self.second.state()?;
        let promotion = self.second.status(self.world.now).and_then(|status| status.record.promotion);
        let added = promotion.ok_or("an acknowledged promotion is lost")?.revisions_added;
        let seen =
            self.world.sites.iter().filter_map(|site| site.states.last()).map(|(_, it)| it.revision).max();
        let is_past = added >= REVISIONS_ADDED && Some(state.revision) > seen && compacted == state.revision;
        if is_planned && added > 0 || !is_planned && !is_past {
            return Err(format!("{added} revisions were added, and {compacted} is compacted"));
        }
        state.revision -= added.cast_signed();
        if primary.find_state(&state, least.max(self.second.shown.unwrap_or(0))).is_none() {
            return Err(format!(
                "revision {} is no state that the primary had since it last archived",
                state.revision
            ));
        }
        if self.second.cluster == primary.timelines.first().map(|timeline| timeline.cluster) {
            return Err("the standby has the primary's cluster ID".into());
        }
        // Its tiny quota holds from now on.
        let lease_grant = Some(LeaseGrantRequest { id: 77, ttl: 100 });
        self.expect_rejection(InternalRaftRequest { lease_grant, ..Default::default() }, Refusal::NoSpace)
    }
}

#[cfg(test)]
mod tests {
    use super::Fault;
    use crate::sweep::{assert_occurred, ci_sweep};

    #[test]
    fn a_promoted_standby_has_a_prefix_of_the_primarys_history() {
        let total = ci_sweep("--standby");
        assert_occurred(&total, ["runs with compression", "runs with encryption", "runs with retention"]);
        assert_occurred(&total, [Fault::Down, Fault::Full, Fault::Flaky].map(Fault::name));
        assert_occurred(
            &total,
            [
                "absences of the standby",
                "clones",
                "corrupt segments",
                "drills",
                "guests of a stopped primary",
                "primaries that cannot reach their archive",
                "restored namespaces",
                "crashes of the standby",
                "idle primaries",
                "power losses",
                "rejected writes",
                "restarts of the primary",
            ],
        );
        assert!(total["site losses"] >= 100 && total["bases installed"] > 200, "{total:?}");
        assert!(total["switchovers"] > 10 && total["forks"] > 10, "{total:?}");
    }
}
