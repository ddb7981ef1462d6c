//! Connects the members of the cluster's loop with their hosts, as the member thread of the server does.

use super::host::SimHost;
use super::world::Phase;
use crate::cluster::{Cluster, Text};
use crate::excuses::SHORT_RAFT_LOG;
use crate::machine::Seen;
use node::{Input, Submission};
use std::rc::Rc;

/// Members differ by a factor of up to 16, so that a follower can be ahead of its leader.
const APPLY_STEP_NS: u64 = 2_000_000;

impl Cluster {
    pub(in crate::cluster) fn host(&self, place: usize) -> Option<Rc<SimHost>> {
        self.world.as_ref()?.hosts.borrow().get(&place).cloned()
    }

    /// Gives a process that is about to start its limits, which its member and its host share.
    pub(in crate::cluster) fn limit_clients(&mut self, place: usize) {
        let Some(world) = &self.world else { return };
        if world.ages && self.plan.uses_api {
            super::episodes::set_flags_for_aging(&mut self.nodes[place].flags);
        }
        let overload = service::overload::Overload::new(world.limits.clients(), &self.shape.flags.limits);
        self.nodes[place].links.offload = Some(overload.offload());
        self.nodes[place].overload.set(Some(overload));
        let audit_log = super::audit_log::AuditLog::default();
        self.nodes[place].links.receipts = Some(audit_log.auditor.clone());
        world.audit_logs.borrow_mut().insert(place, audit_log);
    }

    /// Hands an output of a member to its host.
    pub(in crate::cluster) fn show_host(&self, place: usize, seen: &Seen) -> Result<(), Text> {
        let node = &self.nodes[place];
        let (Some(world), Some(machine)) = (&self.world, &node.machine) else { return Ok(()) };
        world.executor.pass_to(self.now);
        let new_host = || {
            if place % 2 == 1 {
                node.disk.evict_pages();
            }
            let overload = node.overload.take().expect("the process began with one");
            let mut host = SimHost::new(world, node.id, self.cluster_id(), machine.member(), overload);
            host.settings.has_auto_maintenance = node.flags.auto_maintenance;
            host.audit_log =
                world.audit_logs.borrow_mut().remove(&place).expect("the process began with one");
            let host = Rc::new(host);
            // As in the server: a member may lead before it is ready.
            world.executor.spawn(super::v2::expire(host.clone()));
            host
        };
        let host = world.hosts.borrow_mut().entry(place).or_insert_with(new_host).clone();
        if let Some(shared) = &self.switchover {
            shared.see_primary(&host, node, seen)?;
            host.show(seen, machine.member());
            return Ok(());
        }
        host.show(seen, machine.member());
        if let Some(shared) = &self.stateful_set {
            return Ok(shared.see(seen)?);
        }
        match seen {
            Seen::View(_) => {
                world.v2.borrow_mut().compare(machine.member().applier())?;
                world.invariants.borrow().check_tokens(machine.member(), self.now)?;
                let has_quorum = world.phase() == Phase::SingleFaults;
                world.invariants.borrow().check_leases(machine.member().applier(), self.now, has_quorum)?;
            }
            Seen::Sent(messages) => {
                let hashes_passwords = world.phase() != Phase::Setup;
                world.invariants.borrow_mut().note_entries(messages, hashes_passwords)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Polls the client that is due.
    pub(in crate::cluster) fn run_task(&mut self) -> Result<(), Text> {
        let Some(world) = self.world.clone() else { return Ok(()) };
        let mut links = world.links.borrow_mut();
        links.cut.clone_from(&self.cut);
        (links.delay, links.lost) = (self.plan.delay, self.plan.lost);
        drop(links);
        world.executor.step(self.now);
        world.hosts.borrow().values().try_for_each(|host| host.audit())?;
        // Pods start their own members.
        if self.stateful_set.is_none() {
            self.follow_membership();
        }
        let is_excused = world.phase() == Phase::Setup && world.is_setup_cut_short.get();
        Ok(world.check().inspect_err(|_| self.excuse = is_excused.then_some(SHORT_RAFT_LOG))?)
    }

    /// After every event: members take what their hosts have queued, and hosts end with their process.
    pub(in crate::cluster) fn serve_hosts(&mut self) -> Result<(), Text> {
        for place in 0..self.nodes.len() {
            let Some(host) = self.host(place) else { continue };
            let node = &mut self.nodes[place];
            host.has_rot.update(|had| had || node.is_damaged);
            host.has_disk_fault.update(|had| had || node.has_faults);
            // As the server, which closes its client listeners first; removed members leave the clients' endpoints.
            if node.is_stopping || node.is_gone {
                host.serves_clients.set(false);
                host.is_stopping.set(self.plan.uses_api);
            }
            if let Some(machine) = &mut node.machine {
                host.note_leader(machine.member());
                if self.stateful_set.is_some() {
                    host.note_acknowledgements(machine.member());
                }
                host.withdrawn.take().into_iter().for_each(|id| machine.tell(Input::Withdrawn(id)));
            }
            if let Some(machine) = node.awake(self.now)
                && !host.queue.borrow().is_empty()
            {
                machine.pass_to(self.now);
                for input in host.queue.take() {
                    if let Input::Request(id, Submission::Propose(_))
                    | Input::Request(id, Submission::ProposeChange(_)) = input
                        && machine.member().status().leader.is_none()
                    {
                        host.parked.borrow_mut().insert(id);
                    }
                    machine.tell(input);
                }
                self.poll(place)?;
            }
            // A step of a long entry takes CPU time, during which reads may pass it.
            let node = &mut self.nodes[place];
            if node.awake(self.now).is_some_and(|machine| machine.member().applier().is_amid_entry()) {
                node.paused_until = self.now + (APPLY_STEP_NS << (2 * (place % 3)));
            }
            if !node.is_up() {
                host.world.executor.pass_to(self.now);
                host.kill();
                host.world.ended_hosts.borrow_mut().extend(host.world.hosts.borrow_mut().remove(&place));
            }
        }
        Ok(())
    }
}
