//! Whether members boot after a power loss, also without their peers (`--force-new-cluster`).

use crate::cluster::{Cluster, SECOND_NS, Text, faults};
use crate::file_checks::consistent_index_on;
use crate::machine::{Driving, Pace};
use membership::{Change, Member};
use node::{Input, Submission};
use raft::Role;
use stdx::prng::Prng;
use types::MemberId;
use vfs::mem::Damage;

impl Cluster {
    /// Boots a copy of what a power loss would leave of a member's disk now. Unlike a crash, that costs the run no election.
    pub(super) fn try_boot(&mut self, place: usize) -> Result<(), Text> {
        let (driving, node) = (self.driving(), &mut self.nodes[place]);
        let is_intact = !node.is_damaged && !node.has_lost_wal && !node.is_rolled_back;
        if !self.is_tended || !node.is_up() || !is_intact || node.is_gone {
            return Ok(());
        }
        let mut copy = node.copy_on(node.disk.crash(faults::damage(&mut self.rng), &mut self.rng));
        copy.start(self.now, &self.shape, driving).map_err(|what| format!("after a power loss {what}"))?;
        let Some(machine) = &copy.machine else { return Ok(()) };
        let mut kept = node.promised.check_kept(machine.member().raft());
        if !machine.is_recovering() && self.checker.must_abstain(node) {
            kept = Err("forgets that it has lost its log".into());
        } else if machine.recovers_among() == Some(0)
            && node.machine.as_ref().and_then(|it| it.recovers_among()) > Some(0)
        {
            kept = Err("knows no peer to recover from".into());
        }
        Ok(kept.map_err(|what| format!("after a power loss {} {what}", copy.name))?)
    }

    /// Starts each member alone on what a power loss would leave of its disk now, in the middle of everything. Whatever
    /// the others know, it must lead with all that it had applied durably. The cluster goes on without noticing.
    pub(super) fn try_each_alone(&mut self) -> Result<(), Text> {
        let mut rng = Prng::new(self.now ^ self.wire_count);
        for node in
            self.nodes.iter().filter(|node| node.machine.is_some() && !node.has_faults && !node.is_impaired())
        {
            let disk = node.disk.crash(faults::damage(&mut rng), &mut rng);
            let kept = consistent_index_on(&disk)?;
            let mut alone = node.copy_on(disk);
            alone.forces_new_cluster = true;
            let driving = Driving { pace: Pace::steady(), rng: Prng::new(rng.next_u64()) };
            let is_new =
                (node.joining.is_some() || node.has_lost_wal) && node.published_at.is_none_or(|at| kept < at);
            let may_be_removed = self.is_removed(node.id) || node.seen.applied < node.seen.commit;
            match alone.start(self.now, &self.shape, driving) {
                Err(reason) if is_new && reason.is_for(node::ForceObstacle::NotAdded) => continue,
                Err(reason) if may_be_removed && reason.is_for(node::ForceObstacle::Removed) => continue,
                started => started?,
            }
            let Some(machine) = &mut alone.machine else { continue };
            // A new member may have thousands of entries to apply, each with an fsync. It gets more time as long as it applies some.
            let mut until = self.now;
            loop {
                let before = machine.member().applier().applied().0;
                until += 2 * SECOND_NS;
                machine.run_until(until);
                let is_applying = machine.member().applier().applied().0 > before;
                if machine.member().status().role == Role::Leader || !is_applying {
                    break;
                }
            }
            let (status, applier) = (machine.member().status(), machine.member().applier());
            let leads = status.role == Role::Leader && applier.applied().0 == status.last;
            if !leads || applier.cluster().members().len() != 1 || status.last.0 < kept {
                let what = format!("{} has {kept} entries and does not lead alone: {status:?}", node.name);
                return Err(what.into());
            }
        }
        Ok(())
    }

    /// Leaves one member, a learner as well as a voter, and looks at what it has. All had everything before.
    pub(super) fn lose_all_but_one(&mut self) -> Result<(), Text> {
        // The last fsyncs end. Leases may still expire.
        let newest =
            |it: &Self| it.nodes.iter().flat_map(|it| &it.view).map(|it| it.state.store.revision()).max();
        let mut before = None;
        while std::mem::replace(&mut before, newest(self)) != before || !self.is_converged() {
            self.wait_for(10 * SECOND_NS, "the members do not converge", Self::is_converged)?;
            self.run_for(SECOND_NS)?;
        }
        let place = self.any_place();
        let left = self.nodes[place].id;
        let revision_of =
            |cluster: &Self| cluster.nodes[place].view.as_ref().map(|view| view.state.store.revision());
        let revision = revision_of(self);
        for node in &mut self.nodes {
            node.end(node.disk.crash(Damage::LoseAll, &mut self.rng), None);
        }
        // The second start is one as any other.
        for forces_new_cluster in [true, false] {
            self.kill(place, Some(0));
            self.nodes[place].forces_new_cluster = forces_new_cluster;
            self.expect(5 * SECOND_NS, "the last member does not lead alone", |it| {
                it.leader() == Some(place) && it.is_converged()
            })?;
            let others = self.members().filter(|node| node.id != left).count();
            if others > 0 || revision_of(self) != revision {
                let found = revision_of(self);
                let what =
                    format!("the last member has {others} others and revision {found:?} of {revision:?}");
                return Err(self.explain(&what));
            }
            self.clients.verify(&self.agreed_state()?.view)?;
            if forces_new_cluster {
                self.try_leftover_flag(place)?;
            }
        }
        Ok(())
    }

    /// A copy of the forced member keeps the flag. It starts while it is alone, and no longer once it has added a member.
    fn try_leftover_flag(&mut self, place: usize) -> Result<(), Text> {
        let driving = || Driving { pace: Pace::steady(), rng: Prng::new(self.now) };
        let mut copy = self.nodes[place].copy_on(self.nodes[place].disk.kill());
        copy.forces_new_cluster = true;
        copy.start(self.now, &self.shape, driving())?;
        let Some(machine) = &mut copy.machine else { return Ok(()) };
        machine.run_until(self.now + 2 * SECOND_NS);
        let peer_urls = vec!["http://added:2380".into()];
        let learner = Member { id: MemberId(u64::MAX), peer_urls, is_learner: true, ..Member::default() };
        let id = machine.request_id();
        machine.tell(Input::Request(id, Submission::ProposeChange(Box::new(Change::Add(learner)))));
        machine.run_until(self.now + 4 * SECOND_NS);
        if machine.member().applier().cluster().members().len() == 1 {
            return Ok(());
        }
        let mut again = copy.copy_on(copy.disk.kill());
        again.forces_new_cluster = true;
        match again.start(self.now, &self.shape, driving()) {
            Err(reason) if reason.is_for(node::ForceObstacle::Repeated) => Ok(()),
            started => Err(format!("a leftover --force-new-cluster is not rejected: {started:?}").into()),
        }
    }
}
