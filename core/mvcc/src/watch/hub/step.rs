//! A step of the hub: whose turn it is, and how much it may read and send.

use super::delivery::{Delivery, Outputs};
use super::{Hub, Lender, Sink};
use crate::watch::lane::{GroupId, Mode};
use crate::watch::stream::Stream;
use crate::watch::watcher_group::{Scanned, WatcherGroup};
use crate::{Result, View};

/// A group's turn to read and deliver some pieces. Only a large piece makes it last several steps.
pub(super) struct Turn {
    pub group: GroupId,
    view: View,
    /// The revision at which it began, and the last one that it may read.
    from: i64,
    until: i64,
    is_live: bool,
    scanned: Scanned,
    /// The piece that has been read and not yet delivered.
    delivery: Option<Delivery>,
    /// Whether the live group has had a turn since this one's last step.
    has_yielded: bool,
    was_suspended: bool,
}

impl Turn {
    /// The first revision that it reads, if that is for synced watchers.
    pub fn reads_from(&self, group: &WatcherGroup) -> Option<i64> {
        (group.mode == Mode::Synced).then(|| self.delivery.as_ref().map_or(group.next, |piece| piece.from))
    }
}

impl Hub {
    /// Reads a bounded piece of history for one group and hands the messages to `sink`, or hands over some that were
    /// queued. Large events stay in history for a stream that `lend` refuses. Returns whether there is more to do now.
    ///
    /// # Errors
    /// The backend is unreadable or corrupt. The hub cannot be used afterwards.
    pub fn step(&mut self, lend: Lender<'_>, sink: Sink<'_>) -> Result<bool> {
        let has_closed = self.step_closing();
        if self.view.is_none() {
            return Ok(false);
        }
        let outputs = &mut Outputs { lend, sink, effort: 0 };
        self.find_live();
        if self.live > self.revision {
            self.send_progress(outputs.sink);
        }
        let has_worked = self.step_suspended(outputs)? || {
            self.is_turn_of_resumed = !self.is_turn_of_resumed;
            self.is_turn_of_resumed && self.step_resumed(outputs)?
                || self.step_shared(outputs)?
                || self.step_resumed(outputs)?
        };
        self.find_live();
        if !has_worked {
            self.release_delivered();
        }
        // Send progress notifications now: under constant writes, a newer view may arrive before every step.
        self.send_progress(outputs.sink);
        Ok(has_worked || has_closed)
    }

    pub(super) fn is_live_suspended(&self) -> bool {
        self.suspended.last().is_some_and(|turn| turn.is_live)
    }

    /// Continues a suspended turn. Only the live group may interrupt it, which bounds the events in memory.
    fn step_suspended(&mut self, outputs: &mut Outputs<'_>) -> Result<bool> {
        let Some(turn) = self.suspended.last_mut() else { return Ok(false) };
        turn.has_yielded = !turn.has_yielded;
        if turn.has_yielded
            && !turn.is_live
            && self.live <= self.revision
            && let Some(live) = self.shared.take(Mode::Synced, self.live, self.revision)
        {
            self.begin_turn(live, outputs)?;
        } else if let Some(turn) = self.suspended.pop() {
            let group = self.take_group(turn.group).expect("a turn ends with its group");
            self.run_turn(turn, group, outputs)?;
        }
        Ok(true)
    }

    fn step_shared(&mut self, outputs: &mut Outputs<'_>) -> Result<bool> {
        let Some(turn) = self.shared.take_turn(self.revision, self.live) else { return Ok(false) };
        self.begin_turn(turn, outputs)?;
        Ok(true)
    }

    fn step_resumed(&mut self, outputs: &mut Outputs<'_>) -> Result<bool> {
        let Some(id) = self.resumed.pop_front() else { return Ok(false) };
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(true) };
        stream.is_scheduled = false;
        if stream.is_blocked() {
            self.send_pending(id, outputs)?;
        } else if let Some(turn) = stream.lane.take_turn(self.revision, i64::MAX) {
            self.begin_turn(turn, outputs)?;
        }
        self.schedule(id);
        Ok(true)
    }

    /// Removes a group for a step of its turn. It has left its lane already.
    fn take_group(&mut self, id: GroupId) -> Option<WatcherGroup> {
        let group = self.groups.remove(&id)?;
        if group.keeps_up() {
            self.synced -= group.len();
        }
        Some(group)
    }

    fn begin_turn(&mut self, (id, until): (GroupId, i64), outputs: &mut Outputs<'_>) -> Result<()> {
        let Some(mut group) = self.take_group(id) else { return Ok(()) };
        let from = group.next;
        assert!(from <= until, "a group gets a turn only if it lacks a revision");
        let is_live = group.keeps_up() && from == self.live;
        let Some(view) = self.view_for(group.mode, from).cloned() else {
            group.watchers().for_each(|watcher| self.end(watcher, outputs));
            return Ok(());
        };
        let until = until.min(view.revision());
        // A new plan ends the step, so that its records can be fetched before they are read (contract C33).
        if !is_live && group.plan(&view, until) {
            self.ahead = group.upcoming(from, until);
            self.settle(id, group);
            return Ok(());
        }
        let (until, scanned) = (group.step_end(until), Scanned::default());
        let turn = Turn {
            group: id,
            view,
            from,
            until,
            is_live,
            scanned,
            delivery: None,
            has_yielded: false,
            was_suspended: false,
        };
        self.run_turn(turn, group, outputs)
    }

    fn run_turn(&mut self, mut turn: Turn, mut group: WatcherGroup, outputs: &mut Outputs<'_>) -> Result<()> {
        let is_done = self.read_and_deliver(&mut turn, &mut group, outputs)?;
        self.work += group.take_work();
        if !is_done && group.len() > 0 {
            self.synced += if group.keeps_up() { group.len() } else { 0 };
            self.groups.insert(turn.group, group);
            self.suspended.push(Turn { was_suspended: true, ..turn });
            return Ok(());
        }
        if turn.is_live {
            self.live = group.next;
        } else {
            self.ahead = group.upcoming(turn.from, turn.until);
        }
        let owner = group.owner;
        self.settle(turn.group, group);
        if let Some(owner) = owner {
            self.schedule(owner);
        }
        Ok(())
    }

    /// Returns false if it has stopped within a piece.
    fn read_and_deliver(
        &mut self,
        turn: &mut Turn,
        group: &mut WatcherGroup,
        outputs: &mut Outputs<'_>,
    ) -> Result<bool> {
        // The pieces of a synced group are single revisions. Those of one step share their socket writes.
        loop {
            let delivery = if let Some(delivery) = &mut turn.delivery {
                delivery
            } else {
                let first = group.next;
                if !group.read(&turn.view, turn.until, &mut turn.scanned, &mut outputs.effort)? {
                    return Ok(false);
                }
                turn.delivery.insert(Delivery::new(self.next_number(), first))
            };
            if !self.deliver(group, delivery, &turn.view, outputs)? {
                return Ok(false);
            }
            turn.delivery = None;
            let is_done = group.mode == Mode::Unsynced || group.next > turn.until || group.len() == 0;
            // A stream's own group pauses while the stream is blocked.
            let is_paused =
                group.owner.and_then(|owner| self.streams.get(&owner)).is_some_and(Stream::is_blocked);
            // A turn that was suspended ends with its piece, so that other groups and streams get theirs.
            if is_done || is_paused || turn.scanned.is_enough() || outputs.is_spent() || turn.was_suspended {
                return Ok(true);
            }
        }
    }
}
