//! A step of the hub: whose turn it is, and how much it may read and send.

use super::delivery::{Outputs, PIECE_MESSAGES_MAX};
use super::{Hub, Lender, Room, Sink, StreamId};
use crate::watch::lane::{GroupId, Mode};
use crate::watch::stream::Stream;
use crate::watch::watcher_group::Scanned;
use crate::{Result, View};

impl Hub {
    /// Reads a bounded piece of history for one group and hands the messages to `sink`, or hands over some that were
    /// queued. Large events stay in history for a stream that `lend` refuses. Returns whether there is more to do now.
    ///
    /// # Errors
    /// The backend is unreadable or corrupt. The hub cannot be used afterwards.
    pub fn step(&mut self, lend: Lender<'_>, sink: Sink<'_>) -> Result<bool> {
        let has_closed = self.step_closing();
        let Some(view) = self.view.clone() else { return Ok(false) };
        self.find_live();
        if self.live > self.revision {
            self.send_progress(sink);
        }
        self.is_turn_of_resumed = !self.is_turn_of_resumed;
        let has_worked = self.step_deferred(sink)
            || self.is_turn_of_resumed && self.step_resumed(&view, lend, sink)?
            || self.step_shared(&view, lend, sink)?
            || self.step_resumed(&view, lend, sink)?;
        self.find_live();
        if !has_worked {
            self.release_delivered();
        }
        // Send progress notifications now: under constant writes, a newer view may arrive before every step.
        self.send_progress(sink);
        Ok(has_worked || has_closed)
    }

    /// Sends the rest of the last piece to the streams that have room. This must precede the next read, for which their
    /// queued messages would make them count as blocked.
    fn step_deferred(&mut self, sink: Sink<'_>) -> bool {
        let has_work = !self.deferred.is_empty();
        let mut budget = PIECE_MESSAGES_MAX;
        while budget > 0
            && let Some(id) = self.deferred.pop_front()
        {
            if self.send_pending(id, &mut budget, sink) {
                self.deferred.push_back(id);
            } else {
                self.schedule(id);
            }
        }
        has_work
    }

    fn step_shared(&mut self, view: &View, lend: Lender<'_>, sink: Sink<'_>) -> Result<bool> {
        let Some(turn) = self.shared.take_turn(self.revision, self.live) else { return Ok(false) };
        self.step_group(turn, view, lend, sink)?;
        Ok(true)
    }

    fn step_resumed(&mut self, view: &View, lend: Lender<'_>, sink: Sink<'_>) -> Result<bool> {
        let Some(id) = self.resumed.pop_front() else { return Ok(false) };
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(true) };
        stream.is_scheduled = false;
        if stream.is_blocked() {
            let mut budget = PIECE_MESSAGES_MAX;
            self.send_pending(id, &mut budget, sink);
        } else if let Some(turn) = stream.lane.take_turn(self.revision, i64::MAX) {
            self.step_group(turn, view, lend, sink)?;
        }
        self.schedule(id);
        Ok(true)
    }

    /// Sends up to `budget` queued messages; returns whether more could be sent.
    fn send_pending(&mut self, id: StreamId, budget: &mut usize, sink: Sink<'_>) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        while *budget > 0
            && !stream.is_full
            && let Some((watcher, message)) = stream.pop_pending()
        {
            *budget -= 1;
            self.work += 1;
            // The client may have cancelled the watcher meanwhile, and reused its ID.
            if stream.watchers.get(&message.watch_id) == Some(&watcher) {
                stream.is_full = sink(id, message) == Room::Full;
            }
        }
        !stream.is_full && stream.has_pending()
    }

    fn step_group(
        &mut self,
        (id, until): (GroupId, i64),
        newest: &View,
        lend: Lender<'_>,
        sink: Sink<'_>,
    ) -> Result<()> {
        let Some(mut group) = self.groups.remove(&id) else { return Ok(()) };
        let from = group.next;
        assert!(from <= until, "a group gets a turn only if it lacks a revision");
        if group.keeps_up() {
            self.synced -= group.len();
        }
        let is_live = group.keeps_up() && from == self.live;
        let Some(view) = self.view_for(&group, newest) else {
            self.cancel_compacted(&group, newest.compact_revision(), sink);
            return Ok(());
        };
        let until = until.min(view.revision());
        // A new plan ends the step, so that its records can be fetched before they are read (contract C33).
        if !is_live && group.plan(&view, until) {
            self.ahead = group.upcoming(from, until);
            self.settle(id, group);
            return Ok(());
        }
        let until = group.step_end(until);
        let (mut outputs, mut scanned) = (Outputs::new(&view, lend, sink), Scanned::default());
        // The pieces of a synced group are single revisions. Those of one step share their socket writes.
        loop {
            let first = group.next;
            group.read(&view, until, &mut scanned)?;
            self.deliver(&mut group, first, &mut outputs);
            let is_done = group.mode == Mode::Unsynced || group.next > until || group.len() == 0;
            let is_enough = scanned.is_enough() || outputs.sent >= STEP_MESSAGES_MAX;
            // A stream's own group pauses while the stream is blocked.
            let is_paused =
                group.owner.and_then(|owner| self.streams.get(&owner)).is_some_and(Stream::is_blocked);
            if is_done || is_enough || is_paused || !self.deferred.is_empty() {
                break;
            }
        }
        self.work += group.take_work();
        if is_live {
            self.live = group.next;
        } else {
            self.ahead = group.upcoming(from, until);
        }
        self.settle(id, group);
        Ok(())
    }
}

/// Messages after which a step reads no further revision (contract C9).
const STEP_MESSAGES_MAX: usize = 4 * PIECE_MESSAGES_MAX;
