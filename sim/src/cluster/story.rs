//! The course of every run: faults, recovery under load, a comparison of all members and clients, and a finale.

use super::faults::Family;
use super::plan::{Finale, Plan, Preset};
use super::sim_node::SimNode;
use super::{Cluster, ELECTION_NS, Failed, SECOND_NS, Text, api, leases};
use crate::crash::guarded;
use crate::state::State;
use std::rc::Rc;
use stdx::prng::Prng;

impl Cluster {
    /// Runs the cluster of `seed` to its end.
    pub(super) fn play(preset: Preset, seed: u64) -> Result<Self, Failed> {
        // The presets share no run.
        let mut rng = Prng::new(seed ^ stdx::fnv::fnv1a_64(format!("{preset:?}").as_bytes()));
        let plan = Plan::of(preset, &mut rng);
        let world = plan.uses_api.then(|| Rc::new(api::World::new(seed)));
        let mut cluster = Self { world: world.clone(), is_tended: true, ..Self::with_plan(seed, rng, plan) };
        cluster.trace(|| format!("{:?}", cluster.plan));
        let outcome = guarded(|| cluster.run());
        cluster.world = world.inspect(|world| world.shut_down());
        match (outcome, cluster.excuse) {
            (Ok(()), _) => {}
            (Err(_), Some(excuse)) => excuse.grant(&mut cluster.counts),
            (Err(Text(what)), None) => {
                return Err(Failed { seed, at_ms: cluster.now / 1_000_000, what });
            }
        }
        Ok(cluster)
    }

    fn run(&mut self) -> Result<(), Text> {
        let (faulty, world) = (self.plan.clone(), self.world.clone());
        if let Some(world) = &world {
            self.start_api_clients(world)?;
        } else if (faulty.has(Family::Wipe) || faulty.has(Family::Rejoin)) && self.rng.chance(1, 3) {
            self.begin_with_unknown_founder()?;
        } else if faulty.damages_disks() || self.rng.chance(2, 3) {
            self.begin_calmly()?;
            if faulty.members >= 3 && self.rng.chance(1, 8) {
                self.stall_leader()?;
            }
        }
        if faulty.has(Family::Rejoin) && world.is_none() && self.rng.chance(1, 4) {
            self.roll_back_follower()?;
        }
        (self.pace, self.fault_at, self.plan) = (faulty.pace, Some(self.now), faulty);
        self.nodes.iter_mut().flat_map(|node| &mut node.machine).for_each(|it| it.set_pace(self.pace));
        self.run_for(self.plan.lasts_ns)?;
        self.try_each_alone()?;
        self.recover_under_load()?;
        if self.plan.freezes {
            self.run_frozen()?;
            for node in self.nodes.iter_mut().filter(|node| !node.is_gone && !node.is_up()) {
                node.starts_at = Some(self.now);
            }
            self.recover_under_load()?;
        }
        match &world {
            Some(world) => self.end_api_clients(world)?,
            None => self.end_clients()?,
        }
        self.wait_for(10 * SECOND_NS, "the members do not converge", Self::is_converged)?;
        self.verify()?;
        self.verify_archive()?;
        self.is_tended = false;
        self.bootstrap_stale_founder()?;
        match self.plan.finale {
            Finale::RestoreOldCopies if self.voters().len() >= 3 => return self.restore_old_copies(),
            Finale::ReclaimSpace => self.reclaim_space()?,
            Finale::MissCompactions => self.miss_compactions()?,
            _ => {}
        }
        self.lose_all_but_one()
    }

    /// Lets all members start without faults, so that they know each other.
    pub(super) fn begin_calmly(&mut self) -> Result<(), Text> {
        self.heal();
        self.wait_for(20 * SECOND_NS, "a calm cluster does not start", |it| {
            it.nodes.iter().all(SimNode::serves)
        })
    }

    /// What operators and service managers do all the time.
    pub(super) fn tend(&mut self) -> Result<(), Text> {
        self.follow_membership();
        let place = self.any_place();
        let node = &mut self.nodes[place];
        if self.plan.damages_disks() && node.serves() && (node.old_copy.is_none() || self.rng.chance(1, 4)) {
            node.old_copy = Some(node.disk.kill());
        }
        self.nodes.iter_mut().for_each(SimNode::note_recovery);
        if self.fault_at.is_none() && self.leader().is_none() && self.voters().len() == 1 {
            // The last voter may have missed the commit of a removal. This is the manual's remedy.
            for node in self.nodes.iter_mut().filter(|node| node.is_gone && !node.is_up()) {
                (node.starts_at, node.flags.auto_rejoin) = (Some(self.now), false);
            }
        }
        self.tend_rot()?;
        self.tend_rejoins()
    }

    /// Ends the faults, also the delays of the messages and the I/O that are in flight.
    pub(super) fn end_faults(&mut self) -> Result<(), Text> {
        self.world.iter().for_each(|world| world.enter(api::Phase::Recovery));
        self.heal();
        self.serve_hosts()?;
        self.clients.slow_down(self.now);
        self.hasten_network();
        self.nodes.iter_mut().flat_map(|node| &mut node.machine).for_each(|it| it.hasten(self.now));
        Ok(())
    }

    /// Ends the faults. While clients go on, a leader must be elected, and every member must get its data back and serve.
    fn recover_under_load(&mut self) -> Result<(), Text> {
        self.end_faults()?;
        // Without pre-vote, a candidate that cannot win restarts the election timers of the others.
        let is_slow = !self.plan.timing.has_pre_vote || self.nodes.iter().any(SimNode::is_impaired);
        let elections = if is_slow { 40 } else { 15 };
        self.await_recovery(elections * ELECTION_NS, "no leader after the last fault", |it| {
            it.leader().is_some()
        })?;
        self.plan.has_false_alarms = false;
        // Twice, because a request that was waiting for a leader can still change the members.
        for _ in 0..2 {
            self.run_for(ELECTION_NS / 2)?;
            // A successor starts only once the others serve.
            let starts = 1 + self.rejoining.len() as u64;
            let span_ns = 60 * SECOND_NS + starts * self.plan.features.hash_rounds_ns();
            let has_recovered = |it: &Self| {
                let is_sound = |node: &SimNode| !node.is_impaired() && !node.is_stopping;
                it.rejoining.is_empty() && it.is_converged() && it.members().all(is_sound)
            };
            let began_at = self.now;
            self.reaches(span_ns, has_recovered)?;
            self.await_recovery(
                self.restarted_rounds_ns(began_at),
                "a member does not recover",
                has_recovered,
            )?;
        }
        Ok(())
    }

    fn await_recovery(&mut self, span_ns: u64, what: &str, is_done: fn(&Self) -> bool) -> Result<(), Text> {
        if self.reaches(span_ns, is_done)? {
            return Ok(());
        }
        self.excuse = self.excuse_for_waiting();
        Err(self.explain(what))
    }

    fn end_clients(&mut self) -> Result<(), Text> {
        // A leadership transfer is no fault, so it must lose no request.
        self.clients.hurry(self.now);
        let (answered, given_up) = (self.clients.answered, self.clients.given_up);
        self.transfer_leadership()?;
        let enough = answered + 4 * self.clients.next_at.len() as u64;
        self.expect(4 * SECOND_NS, "no service without faults", |it| it.clients.answered >= enough)?;
        self.clients.have_stopped = true;
        self.expect(3 * SECOND_NS, "a request gets no response without faults", |it| {
            !(0..it.plan.clients).any(|client| it.clients.is_waiting(client))
                && it.clients.given_up == given_up
        })?;
        self.holders.stop();
        self.stop_leader()?;
        // Each new leader extends the leases.
        let (began, terms) = (self.now, self.checker.leaders());
        let deadline = |it: &Self| began + leases::ALL_GONE_NS * (1 + (it.checker.leaders() - terms).min(2));
        let are_gone = |it: &Self| it.leader().is_some() && !it.has_leases();
        self.reaches(3 * leases::ALL_GONE_NS, |it| are_gone(it) || it.now > deadline(it))?;
        self.expect(0, "leases that nobody renews do not expire", are_gone)
    }

    /// Shuts the leader down: another member must lead before any election timeout ends.
    fn stop_leader(&mut self) -> Result<(), Text> {
        self.connections_at = self.now;
        self.run_for(SECOND_NS / 4)?;
        // The last two need each other.
        let Some(place) = self.leader().filter(|_| self.voters().len() >= 3) else { return Ok(()) };
        let gone_by = self.now + 3 * ELECTION_NS / 2;
        self.stop(place)?;
        self.expect(ELECTION_NS / 2, "a leader that stops does not transfer its leadership", |it| {
            it.leader().is_some_and(|leader| leader != place)
        })?;
        self.expect(gone_by - self.now, "a former leader does not stop", |it| !it.nodes[place].is_stopping)
    }

    /// Whether every member serves, and has applied everything that is committed.
    pub(super) fn is_converged(&self) -> bool {
        let Some(leader) = self.leading_member() else {
            return false;
        };
        let goal = leader.status().last;
        let has_all = |node: &&SimNode| {
            node.serves()
                && node.view.as_ref().is_some_and(|view| view.state.applied == goal)
                && node.machine.as_ref().is_some_and(|machine| machine.last_index() == goal)
        };
        self.members().take_while(has_all).count() == leader.applier().cluster().members().len()
    }

    /// The state that all members must agree on.
    pub(super) fn agreed_state(&self) -> Result<State, Text> {
        let mut first: Option<State> = None;
        for node in self.members() {
            node.compare_voters()?;
            let Some(view) = &node.view else { return Err(format!("{} shows nothing", node.name).into()) };
            let state = State::read(view, false)?;
            if let Some(machine) = &node.machine {
                machine.verify_usage(view).map_err(|what| format!("{}: {what}", node.name))?;
            }
            if let Some(first) = first.as_ref().filter(|first| **first != state) {
                return Err(format!("{} differs: {state:?} and {first:?}", node.name).into());
            }
            first.get_or_insert(state);
        }
        Ok(first.ok_or_else(|| "no member is left".to_owned())?)
    }

    /// Whether all members and all clients agree about what has happened.
    pub(super) fn verify(&mut self) -> Result<(), Text> {
        let first = self.agreed_state()?;
        self.clients.verify(&first.view)?;
        self.holders.verify(&first.view)?;
        self.summary.digest.add(&format!("{first:?} {} {}", self.now, self.wire_count));
        Ok(())
    }
}
