//! The course of a run: the sites start, the operator switches over or loses the primary, and the result is checked.

use super::bucket::Distance;
use super::clients::{self, call_at};
use super::faults::Incident;
use super::operator::{self, Action, Operator};
use super::{Destination, FULL_LOAD_NS, Scenario, Shared, TwoSites};
use crate::backup::oracle::restore;
use crate::backup::site_loss::forced;
use crate::backup::target::Fault;
use crate::cluster::sim_node::SimNode;
use crate::cluster::{SECOND_NS, Text};
use crate::state::{everything, range};
use apply::seal;
use extapi::switchover::{Request, Site, Step};
use node::standby::{Seal, State};
use proto::etcdserverpb::{PutRequest, RangeRequest};
use service::api::error;
use service::standby::Wish;
use service::{Caller, Host, kv};
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use stdx::Instant;

/// The longest pause of writes with a nearby target and without faults.
const PAUSE_NS_MAX: u64 = 2 * SECOND_NS;
const STEPS: [Step; 5] =
    [Step::CatchingUp, Step::Sealing, Step::AwaitingSeal, Step::HandingOver, Step::Promoting];

impl TwoSites {
    pub fn run(&mut self) -> Result<(), Text> {
        self.begin()?;
        if self.shared.scenario.loses_site {
            return self.lose_site();
        }
        if self.shared.scenario.has_faults && self.shared.world.below(12) == 0 {
            return self.promote_under_seal();
        }
        if self.shared.scenario.has_faults {
            self.attempt_under_faults()?;
            self.recover()?;
            if self.shared.world.below(2) == 0 || self.shared.checks.borrow().handed_to.is_some() {
                self.abort()?;
            }
            self.promote_after_handover()?;
        }
        self.switch_over()?;
        self.check_after_restart()
    }

    fn begin(&mut self) -> Result<(), Text> {
        self.await_state("the primary does not start", Self::is_primary_up)?;
        if self.shared.scenario.has_auth {
            self.complete("auth is not enabled", clients::enable_auth(self.shared.clone()))?;
            self.complete("a forbidden seal gets no response", seal_as_app(self.shared.clone()))?;
        }
        let index = self.cluster.checker.last_committed();
        self.await_state("a standby does not follow", |sites| sites.standbys_follow(index))?;
        clients::start(&self.shared);
        let Scenario { has_faults, loses_site, .. } = self.shared.scenario;
        if loses_site {
            self.shared.raise_load();
        } else if !has_faults {
            self.shared.full_load_until.set(u64::MAX);
        }
        self.run_for(FULL_LOAD_NS + self.shared.world.below(SECOND_NS / 2))
    }

    fn is_primary_up(&self) -> bool {
        let is_ready = |place| self.cluster.host(place).is_some_and(|host| host.serves_clients.get());
        self.cluster.leader().is_some()
            && self.cluster.nodes.iter().all(SimNode::serves)
            && (0..3).all(is_ready)
    }

    /// Whether each standby follows and has applied the primary's entry `index`, or the handover, at which the archive ends.
    fn standbys_follow(&self, index: u64) -> bool {
        (0..self.standbys.len()).all(|number| {
            let Some(host) = self.shared.connect(Destination::Standby(number)) else { return false };
            let standby = host.standby().expect("it is a standby");
            let status = standby.status(Instant::from_nanos(self.cluster.now), host.unix_time_us());
            standby.is_promoted()
                || self.shared.checks.borrow().handed_to.is_some()
                    && matches!(status.seal, Seal::HandedToThis | Seal::HandedToOther)
                || status.state == State::Following
                    && status.record.position.is_some_and(|at| at.index >= index)
        })
    }

    /// Runs commands, some of them concurrently, until a standby is promoted or the faults end.
    fn attempt_under_faults(&mut self) -> Result<(), Text> {
        let (shared, standbys) = (self.shared.clone(), self.standbys.len() as u64);
        let world = &shared.world;
        shared.has_faults.set(true);
        for round in 0..=world.below(4) {
            let draw = |aborts_one_in| {
                let action = if world.below(aborts_one_in) == 0 { Action::Abort } else { Action::Switchover };
                (action, world.below(standbys) as usize)
            };
            let command = draw(if round == 0 { u64::MAX } else { 4 });
            let other = (command.1 + usize::from(world.below(4) > 0)) % self.standbys.len();
            // A second switchover that begins late finds the first one complete.
            let (action, _) = draw(3);
            let steps = if action == Action::Abort { &STEPS[..] } else { &STEPS[..3] };
            let rival = world.pick(steps).filter(|_| world.below(6) > 0).map(|step| (*step, (action, other)));
            operator::launch(&shared, command, rival, Duration::ZERO);
            // A command that still waits then runs alongside the next.
            self.run_until(self.cluster.now + 20 * SECOND_NS, |_| shared.commands.get() == 0)?;
            self.run_for(world.below(2 * SECOND_NS))?;
            let checks = shared.checks.borrow();
            if checks.promoted.is_some() || checks.handed_to.is_some() && world.below(4) > 0 {
                break;
            }
        }
        Ok(())
    }

    /// Ends the faults, and waits until every command and request has ended and both sites are well.
    fn recover(&mut self) -> Result<(), Text> {
        let shared = self.shared.clone();
        self.heal();
        self.cluster.serve_hosts()?;
        self.await_state("a command does not end", |_| shared.commands.get() + shared.requests.get() == 0)?;
        // An fsync that stalled before the faults ended can still cause a leadership transfer.
        let committed = self.cluster.checker.last_committed();
        self.await_state("an fsync does not end", |sites| {
            let mut machines = sites.cluster.nodes.iter().flat_map(|node| &node.machine);
            machines.all(|machine| machine.member().raft().durable_index().0 >= committed)
        })?;
        self.await_state("the primary does not recover", Self::is_primary_up)?;
        let index = self.cluster.checker.last_committed();
        self.await_state("a standby does not follow again", |sites| sites.standbys_follow(index))
    }

    /// Unless it was handed over, the primary serves after an abort, and the standbys follow.
    fn abort(&mut self) -> Result<(), Text> {
        let shared = self.shared.clone();
        let operator = Operator::new(&shared, 0);
        let result =
            self.complete("an abort does not end", async move { Ok(operator.perform(Action::Abort).await) })?;
        if shared.checks.borrow().handed_to.is_some() {
            return Ok(());
        }
        result.map_err(|error| format!("without faults an abort fails: {error}"))?;
        self.expect_service(Destination::Primary)?;
        let index = self.cluster.checker.last_committed();
        self.await_state("a standby does not follow after an abort", |sites| sites.standbys_follow(index))
    }

    /// A switchover has died after the seal. One operator promotes by force, and another aborts while that standby is down.
    fn promote_under_seal(&mut self) -> Result<(), Text> {
        let shared = self.shared.clone();
        let operator = Operator::new(&shared, 0);
        self.complete(
            "a seal does not end",
            async move { operator.send(Site::Primary, Request::Seal).await },
        )?;
        let index = self.cluster.checker.last_committed();
        self.await_state("a standby does not apply the seal", |sites| sites.standbys_follow(index))?;
        shared.checks.borrow_mut().is_site_lost = true;
        self.promote()?;
        self.standbys[0].lose_power(self.cluster.now);
        self.standbys[0].starts_at = u64::MAX;
        let operator = Operator::new(&shared, 0);
        self.complete("an abort does not end", async move { Ok(operator.perform(Action::Abort).await) })
            .map(drop)?;
        shared.world.reach("aborts after a forced promotion");
        self.complete("the old primary does not respond", expect_sealed(shared))
    }

    /// The standby that the primary was handed over to, or else the first.
    fn successor(&self) -> usize {
        let handed_to = self.shared.checks.borrow().handed_to;
        let tag = |number| {
            self.shared.connect(Destination::Standby(number)).map(|host| seal::tag_of(host.settings().id))
        };
        (0..self.standbys.len()).find(|number| handed_to.is_some() && tag(*number) == handed_to).unwrap_or(0)
    }

    /// Only the primary can tell that the standby is no old copy, so a plain `promote` does not finish a switchover.
    fn promote_after_handover(&mut self) -> Result<(), Text> {
        let (shared, operator) = (self.shared.clone(), Operator::new(&self.shared, self.successor()));
        if shared.checks.borrow().handed_to.is_none() || shared.checks.borrow().promoted.is_some() {
            return Ok(());
        }
        shared.world.reach("promotions after a handover");
        self.complete("a promotion after a handover does not end", async move {
            match operator.promote(Wish::default()).await {
                Err(error) if error.contains("switchover again") => Ok(()),
                other => Err(format!("a plain promotion after a handover gives {:?}", other.map(drop))),
            }
        })
    }

    /// Without faults, a command completes whatever earlier ones have left.
    fn complete_switchover(&mut self) -> Result<(), Text> {
        let operator = Operator::new(&self.shared, self.successor());
        self.complete("without faults a switchover does not end", async move {
            let result = operator.perform(Action::Switchover).await;
            result.map_err(|error| format!("without faults a switchover fails: {error}"))
        })
    }

    fn switch_over(&mut self) -> Result<(), Text> {
        let shared = self.shared.clone();
        let (world, scenario) = (&shared.world, shared.scenario);
        self.complete_switchover()?;
        self.run_for(SECOND_NS / 4)?;
        let checks = shared.checks.borrow();
        let before_seal = checks.sealed_at - FULL_LOAD_NS..=checks.sealed_at;
        let puts = checks.put_times.iter().filter(|at| before_seal.contains(at)).count() as u64;
        let is_loaded = puts * SECOND_NS / FULL_LOAD_NS >= 900;
        world.reach(if scenario.has_auth { "switchovers with auth" } else { "switchovers without auth" });
        if is_loaded && scenario.distance == Distance::SLOW {
            world.reach("switchovers at full load with the slow target");
        }
        if scenario.has_faults {
            return Ok(());
        }
        let times = checks.put_times.iter().chain([&self.cluster.now]);
        let pause_ns = times.clone().zip(times.skip(1)).map(|(last, next)| next - last).max().unwrap_or(0);
        if scenario.distance == Distance::NEARBY && pause_ns > PAUSE_NS_MAX {
            return Err(format!("with a nearby target, writes pause for {} ms", pause_ns / 1_000_000).into());
        }
        Ok(())
    }

    /// After a power loss at both sites, the old primary is still sealed, and the new one has every write and serves.
    fn check_after_restart(&mut self) -> Result<(), Text> {
        let (shared, number) = (self.shared.clone(), self.successor());
        shared.world.has_stopped.set(true);
        (0..3).for_each(|place| self.cluster.crash(place));
        self.standbys[number].lose_power(self.cluster.now);
        self.cluster.heal();
        self.cluster.serve_hosts()?;
        self.await_state("the sites do not restart", |sites| {
            sites.is_primary_up() && sites.standbys_follow(0)
        })?;
        self.complete("the old primary does not respond", expect_sealed(shared.clone()))?;
        self.expect_service(Destination::Standby(number))?;
        self.complete_switchover()?;
        self.await_state("the old primary does not converge", |sites| sites.cluster.is_converged())?;
        let sealed = range(&self.cluster.agreed_state()?.view, &everything())?.kvs;
        let store = &shared.target.objects;
        match restore(store, &store.timelines(), archive::Target::Latest) {
            Ok((state, _)) if state.pairs == sealed => {}
            other => return Err(format!("the archive restores {:?}", other.map(|it| it.1)).into()),
        }
        let checks = shared.checks.borrow();
        for node in &self.cluster.nodes {
            let (machine, view) = node.machine.as_ref().zip(node.view.as_ref()).expect("it serves");
            checks.check_rejected(machine.member(), view)?;
        }
        let view = shared.connect(Destination::Standby(number)).and_then(|host| host.published());
        let (machine, view) = self.standbys[number].machine().zip(view).expect("it serves");
        Ok(checks.check_writes(machine.member(), &view)?)
    }

    fn expect_service(&mut self, place: Destination) -> Result<(), Text> {
        let shared = self.shared.clone();
        self.complete("the site in charge does not respond", async move {
            loop {
                match shared.put(place, 0).await.and(shared.read(place).await) {
                    // Another client has just added a role. The client library retries this.
                    Err(error) if error == error::OLD_AUTH_REVISION => {}
                    served => return served.map_err(|error| format!("{place:?} does not serve: {error}")),
                }
            }
        })
    }

    /// The primary is lost while the standby has a backlog. The operator promotes with `--force`.
    fn lose_site(&mut self) -> Result<(), Text> {
        let shared = self.shared.clone();
        let world = &shared.world;
        if world.below(2) == 0 {
            self.standbys[0].lose_power(self.cluster.now);
            self.standbys[0].starts_at = u64::MAX;
            self.run_for(world.below(90 * SECOND_NS))?;
        }
        // A second of download from the slow target.
        for _ in 0..20 {
            let shared = shared.clone();
            world.executor.spawn(async move { drop(shared.put(Destination::Primary, 128 << 10).await) });
        }
        self.run_for(world.below(2 * shared.scenario.max_lag_ns + 3 * SECOND_NS))?;
        if world.below(2) == 0 {
            // Right after an upload, which the standby has not seen yet.
            let end = shared.target.objects.end();
            self.await_state("the primary archives nothing", |_| shared.target.objects.end() > end)?;
        }
        shared.checks.borrow_mut().is_site_lost = true;
        for place in 0..3 {
            self.cluster.crash(place);
            self.cluster.nodes[place].starts_at = None;
        }
        self.cluster.serve_hosts()?;
        self.standbys[0].starts_at = self.cluster.now;
        let has_started = |_: &Self| shared.connect(Destination::Standby(0)).is_some();
        self.await_state("the standby does not start", has_started)?;
        match shared.scenario.has_faults.then(|| world.below(3)) {
            Some(0) => shared.schedule(shared.draw_delay(), Incident::TargetFails(Fault::Down)),
            Some(1) => shared.target.hangs_until.store(self.cluster.now + 10 * SECOND_NS, Relaxed),
            Some(_) => self.standbys[0].volume.doom(40),
            None => {}
        }
        while !self.promote()? {
            world.reach("forced promotions that failed");
            self.heal();
            self.await_state("the standby does not start", has_started)?;
        }
        world.reach("site losses");
        self.standbys[0].lose_power(self.cluster.now);
        self.await_state("the standby does not restart", |sites| sites.standbys_follow(0))?;
        let operator = Operator::new(&shared, 0);
        self.complete("a second promotion does not end", async move { operator.promote(forced()).await })?;
        self.expect_service(Destination::Standby(0))
    }

    /// `promote --force`, which leaves out nothing. Returns false if an outage or a power loss has made it fail. After an outage the
    /// operator may add `--skip-unapplied`, which must say what it has done.
    fn promote(&mut self) -> Result<bool, Text> {
        let shared = self.shared.clone();
        let (listed, end) = (shared.standbys[0].listed.load(Relaxed), shared.target.objects.end());
        let power_losses = self.standbys[0].volume.power_losses;
        let operator = Operator::new(&shared, 0);
        let result =
            self.complete("a promotion does not end", async move { Ok(operator.promote(forced()).await) })?;
        let is_down = shared.target.objects.fault() == Fault::Down;
        let record = match result {
            Ok(status) => status.record,
            Err(refusal) if is_down && refusal.contains("--skip-unapplied") && shared.world.below(2) == 0 => {
                let (operator, wish) =
                    (Operator::new(&shared, 0), Wish { skips_unapplied: true, ..forced() });
                let status =
                    self.complete("a promotion does not end", async move { operator.promote(wish).await })?;
                shared.world.reach("promotions without the archive");
                let is_reported = status.record.promotion.is_some_and(|it| it.is_archive_unread);
                return if is_reported {
                    Ok(true)
                } else {
                    Err("a promotion hides that it has not read the archive".to_owned().into())
                };
            }
            Err(_) if is_down || self.standbys[0].volume.power_losses > power_losses => return Ok(false),
            Err(refusal) => return Err(format!("a forced promotion fails: {refusal}").into()),
        };
        let at = record.position.expect("it is promoted");
        if at.index < listed.max(end) {
            let what =
                format!("a promotion at entry {} leaves out listed ones, up to {listed} or {end}", at.index);
            return Err(what.into());
        }
        Ok(true)
    }
}

async fn seal_as_app(shared: Rc<Shared>) -> Result<(), String> {
    let host = shared.connect(Destination::Primary).ok_or("the primary is down")?;
    let credentials =
        operator::log_in(&host, "app").await.map_err(|error| format!("a login fails: {error}"))?;
    match service::switchover::serve(&Caller::new(&host, credentials), Request::Seal).await {
        Err(error) if error == error::PERMISSION_DENIED => Ok(()),
        other => Err(format!("a seal by another user than root gives {other:?}")),
    }
}

/// Each member of the primary rejects a write and a linearizable read.
async fn expect_sealed(shared: Rc<Shared>) -> Result<(), String> {
    let hosts: Vec<_> = shared.world.hosts.borrow().values().cloned().collect();
    let put = PutRequest { key: "k".into(), ..PutRequest::default() };
    let range = RangeRequest { key: "k".into(), ..RangeRequest::default() };
    for host in hosts {
        let results = [
            call_at(&host, "Put", async |caller| kv::put(caller, &put, |_, _| {}).await.map(drop)).await,
            call_at(&host, "Range", async |caller| kv::range(caller, &range, usize::MAX).await.map(drop))
                .await,
        ];
        if !results.iter().all(|result| result.as_ref().is_err_and(clients::is_rejection)) {
            return Err(format!(
                "after a restart the old primary responds to a put and a read with {results:?}"
            ));
        }
    }
    Ok(())
}
