//! One pass of a member: runs its parts in order, until there is an output or nothing to do.

use super::{Node, requests};
use crate::error::Fatal;
use crate::event::Event;
use crate::io::{Failure, Output};
use crate::member::durability::log::LogTask;
use crate::member::internal::auto_maintenance::AutoMaintenance;
use crate::member::leadership::arbiter;
use crate::member::supervisor::{Defect, Evidence, State, shutdown};
use crate::member::timers::Timer;
use raft::Status;
use stdx::Instant;
use types::{LogIndex, MemberId, RequestId};

impl Node {
    /// Runs the parts until there is an output or nothing to do. Replies go out before the next fsync is requested, so that a driver that
    /// blocks in the fsync does not delay them.
    pub(super) fn work(&mut self, now: Instant) {
        loop {
            self.quarantine_if_corrupt();
            if self.supervisor().state().is_quarantined() {
                return self.wind_down(now);
            }
            self.feed_raft(now);
            let has_news = self.take_from_raft(now);
            // Followers learn the commit index first, so that all members apply at the same time.
            if !self.replica.outbox.is_empty() && self.replica.apply.has_entries() {
                return;
            }
            let before = self.replica.applied();
            let applied = self.run_apply(now);
            // Raft hands out more entries once earlier ones are applied.
            let has_news = has_news || self.replica.applied() > before;
            self.quarantine_if_corrupt();
            if self.supervisor().state().is_quarantined() {
                continue;
            }
            if let Err(reason) = applied {
                return self.replica.halt(reason);
            }
            self.primary_lessor.follow_leadership(&mut self.replica, now);
            self.gather_evidence(now);
            if self.replica.is_over() {
                return;
            }
            self.finish_pass(now);
            shutdown::leave_if_removed(&mut self.replica, now);
            let has_news = self.persistence.advance(&mut self.replica, now) || has_news;
            if self.following.ends_for_base(&self.replica, self.persistence.is_idle()) {
                self.replica.supervisor.report(Evidence::BaseReady);
            }
            if self.replica.is_over() || !has_news || self.has_output() {
                return;
            }
        }
    }

    /// Reports a corrupt backend to the supervisor. Any thread may have set the corruption mark.
    fn quarantine_if_corrupt(&mut self) {
        if let Some(cause) = self.applier().file().root.corruption().cloned() {
            self.replica.supervisor.report(Evidence::BackendUnusable(Defect::Corrupt(cause)));
        }
    }

    /// Lets log recovery, history comparison and shutdown report to the supervisor, based on what this pass has applied.
    fn gather_evidence(&mut self, now: Instant) {
        let replica = &mut self.replica;
        if let Some(task) =
            self.lost_log.as_mut().and_then(|lost_log| lost_log.advance(replica, &self.internal, now))
        {
            self.persistence.submit(replica, task);
        }
        self.lost_log.take_if(|_| !replica.supervisor.state().is_recovering());
        let caught_up = self.catch_up.reached(replica);
        self.history.advance(replica, caught_up, now);
        shutdown::hand_over(replica, now);
    }

    /// Runs only Raft and the WAL, until a quarantined member can end.
    fn wind_down(&mut self, now: Instant) {
        self.lessor().demote();
        self.release_write_batch();
        shutdown::hand_over(&mut self.replica, now);
        self.proposals.propose_parked(&mut self.replica, now);
        loop {
            self.replica.raft.flush();
            self.take_from_raft(now);
            if !self.persistence.advance(&mut self.replica, now) {
                break;
            }
        }
        if self.persistence.is_idle() {
            self.replica.supervisor.report(Evidence::WalClosed);
        }
        if !self.replica.is_over() {
            self.replica.outbox.wake_at(self.replica.timers.next(now));
        }
    }

    fn feed_raft(&mut self, now: Instant) {
        self.write_batch.take_due(now).into_iter().for_each(|proposal| self.route(proposal));
        let replica = &mut self.replica;
        arbiter::follow_supervisor(replica);
        replica.exchange_status(self.lost_log.as_ref(), now);
        self.proposals.propose_parked(replica, now);
        self.following.propose_due(replica);
        self.changes.propose_changes(replica, &self.proposals, &self.history, now);
        self.proposals.forget_old_withdrawals();
        self.internal.propose_due(replica, &mut self.primary_lessor, now);
        if let Some(maintenance) = &mut self.maintenance {
            maintenance.check_if_due(replica, now);
        }
        if !replica.supervisor.state().may_lead() {
            self.reads.take_all().into_iter().for_each(|id| replica.outbox.fail(id, Failure::NoLeader));
        }
        self.reads.request_index(replica, now);
        self.catch_up.ask(replica, now);
        self.commit_age.get_mut().into_iter().for_each(|age| age.probe(replica, now));
        self.history.recheck().into_iter().for_each(|recheck| recheck.ask(replica, now));
        self.write_batch.time_round(&replica.raft.status(), now);
        let fsync_age = self.persistence.waited(now);
        self.slow_disk.check(replica, fsync_age, now);
        if let Some(priority) = &mut self.priority {
            priority.advance(replica, self.persistence.load(now), fsync_age, now);
        }
        // A follower's watchers wait for every commit index, so none is left to the next append.
        replica.raft.flush();
    }

    /// Routes Raft's messages, committed entries, WAL work and read indexes. Returns whether there were any.
    fn take_from_raft(&mut self, now: Instant) -> bool {
        let replica = &mut self.replica;
        let mut messages = replica.raft.take_messages();
        self.slow_disk.withhold(replica, &mut messages);
        self.lost_log.iter().for_each(|lost_log| lost_log.withhold(&mut messages));
        let mut has_news = !messages.is_empty();
        self.transfers.send(replica, messages);
        // This precedes the WAL work, because Raft may request here that the entries be read back from the WAL.
        let committed = replica.raft.take_committed();
        has_news |= !committed.is_empty();
        self.persistence.note_committed(&committed);
        replica.apply.take(committed);
        has_news |= self.persistence.take_from_raft(replica, &mut self.transfers, now);
        for state in self.replica.raft.take_reads() {
            has_news = true;
            self.take_read_index(&state);
        }
        has_news
    }

    fn take_read_index(&mut self, state: &raft::ReadState) {
        let replica = &mut self.replica;
        let floor = self.reads.floor_of(state).or_else(|| self.catch_up.floor_of(state));
        if floor.is_some_and(|floor| !self.history.accepts_read_index(replica, state, floor)) {
            return;
        }
        if let Some(begun_at) = self.reads.answered(state) {
            self.primary_lessor.reads_confirmed(replica, begun_at);
        } else if !self.catch_up.take(state)
            && !self.history.recheck().is_some_and(|it| it.take(state))
            && !self.commit_age.get_mut().is_some_and(|it| it.take(state))
        {
            replica.events.push(Event::ReadIndexOutdated(requests::reads::id_of(&state.context)));
        }
    }

    fn run_apply(&mut self, now: Instant) -> Result<(), Fatal> {
        let replica = &mut self.replica;
        // The backend has had its last commit.
        if replica.supervisor.state() >= State::Closing {
            return Ok(());
        }
        // Once a removal is published, the transport sends nothing more to that member, which would not learn of its commit.
        if replica.outbox.holds_messages() {
            return Ok(());
        }
        if replica.apply.take_prefix_rules() {
            self.publisher.backend_changed();
        }
        let mut replies = replica.apply.run(now)?;
        self.internal.take_own_reply(replica, now, &mut replies);
        replica.outbox.reply(replies);
        for change in replica.apply.take_changes() {
            replica.raft.apply_conf_change(&change)?;
            let is_own = change.id.is_some_and(|id| RequestId(id).may_be_of(replica.own));
            if is_own && change.node_id != 0 {
                let (kind, member) = (change.r#type(), MemberId(change.node_id));
                replica.events.push(Event::ConfChangeApplied { kind, member });
            }
        }
        replica.raft.applied(replica.applied());
        self.proposals.forwarded.fail_lost(replica);
        self.retention.iter_mut().for_each(|retention| retention.check_if_due(replica, now));
        replica.apply.tick(now);
        self.transfers.send_snapshots(replica, now);
        self.history.check_snapshot(replica, |replica| !self.internal.markers.holds_up_apply(replica));
        // Yield after each step, so that inputs do not wait for a whole compaction or a very large entry.
        if !replica.outbox.has_yielded() {
            let is_compacting = replica.apply.step_compaction(now);
            let is_counting = replica.apply.step_usage();
            let is_held_up = replica.apply.is_held_up() || self.internal.markers.holds_up_apply(replica);
            if is_compacting || is_counting || replica.apply.has_entries() && !is_held_up {
                replica.outbox.yield_to_inputs();
            }
        }
        if matches!(replica.supervisor.state(), State::HandingOver | State::Draining) {
            replica.apply.cut_rest();
        }
        for task in replica.apply.take_tasks(replica.raft.durable_index()) {
            replica.outbox.push(Output::Backend(task));
        }
        self.save_snapshot(now);
        Ok(())
    }

    /// Has the WAL record a local snapshot, once the backend holds its state (contract C2).
    fn save_snapshot(&mut self, now: Instant) {
        let replica = &mut self.replica;
        if self.persistence.stage().has_queued_snapshot() {
            return;
        }
        let Some((snapshot, checkpoint)) = replica.apply.take_snapshot() else { return };
        let mut hard_state = replica.raft.hard_state_of_log();
        hard_state.commit = hard_state.commit.max(snapshot.metadata.index);
        let index = LogIndex(snapshot.metadata.index);
        let until = self.transfers.superfluous_until(replica, index, now);
        replica.apply.wal_budget.released(until, now);
        let until = self.retention.as_mut().map_or(until, |it| it.at_snapshot(replica, (index, until), now));
        self.history.save(replica, checkpoint);
        self.persistence
            .submit(replica, LogTask::Snapshot { hard_state, snapshot: Box::new(snapshot), until });
    }

    /// Publishes the new view, and only then releases replies and reads, so that a client can read its own write (contract C5).
    fn finish_pass(&mut self, now: Instant) {
        let replica = &mut self.replica;
        let status = replica.raft.status();
        replica.assert_invariants(&status);
        self.primary_lessor.assert_invariants(&status);
        self.commit_age.get_mut().into_iter().for_each(|age| age.advance(replica, now));
        self.publisher.publish_if_changed(replica, &status);
        replica.outbox.release_replies();
        let ready = self.reads.take_ready(replica.applied());
        if !ready.is_empty() {
            replica.outbox.push(Output::ReadsReady(ready));
        }
        if let Some(lookahead) = &mut self.lookahead {
            lookahead.update(&replica.apply, &self.reads);
        }
        self.open_if_ready();
        self.set_timers(now);
        if self.supervisor().state() == State::Draining && self.is_drained(&status) {
            self.replica.supervisor.report(Evidence::Drained);
            let close = LogTask::Close(self.replica.raft.hard_state_of_log());
            self.persistence.submit(&mut self.replica, close);
        }
    }

    /// A member serves once it has caught up, its name and URLs are on record, and its history is compared.
    fn open_if_ready(&mut self) {
        let replica = &mut self.replica;
        if replica.supervisor.state() == State::Serving
            || self.catch_up.reached(replica).is_none()
            || !self.internal.is_published(replica)
        {
            return;
        }
        if let Some(finding) = self.history.finding() {
            replica.supervisor.report(finding);
        }
        if replica.supervisor.state().opens_client_urls()
            && !std::mem::replace(&mut self.has_told_ready, true)
        {
            replica.outbox.push(Output::Ready);
        }
    }

    /// Updates each part's deadline, and asks the driver for a wake-up at the earliest timer.
    fn set_timers(&mut self, now: Instant) {
        let replica = &mut self.replica;
        for (timer, at) in [
            (Timer::WriteBatch, self.write_batch.wake_at()),
            (Timer::Reads, self.reads.wake_at()),
            (Timer::Apply, replica.apply.wake_at()),
            (Timer::InternalProposal, self.internal.wake_at()),
            (Timer::Alarms, self.internal.orphaned_alarms.wake_at()),
            (Timer::Maintenance, self.maintenance.as_ref().map(AutoMaintenance::wake_at)),
            (Timer::Leases, self.primary_lessor.wake_at(replica, now)),
        ] {
            replica.timers.set(timer, at);
        }
        replica.outbox.wake_at(replica.timers.next(now));
    }

    /// Whether everything proposed is durable, applied, and in the backend.
    fn is_drained(&self, status: &Status) -> bool {
        // With other voters the end of the Raft log may never be committed.
        let is_complete = status.last == status.commit || !self.replica.raft.is_sole_voter();
        let is_applied =
            is_complete && status.commit == self.replica.applied() && !self.proposals.has_parked();
        // The next boot applies an entry that waits for its release marker, or for a compaction that may take minutes.
        let is_applied = is_applied
            || self.internal.markers.holds_up_apply(&self.replica)
            || self.replica.apply.waits_for_maintenance() && !self.replica.raft.is_sole_voter();
        is_applied && self.replica.apply.is_settled() && self.persistence.is_idle()
    }
}
