//! A step of the hub: whose turn it is, and which messages are sent, queued or left in history.

use super::{Content, FEW_WATCHERS, Hub, Lender, Message, Place, Room, Sink, Spec, StreamId, Watcher};
use crate::lane::GroupId;
use crate::long::{EventReader, LongEvents};
use crate::watcher_group::WatcherGroup;
use mvcc::{Result, View};

impl Hub {
    /// Reads a bounded piece of history for one group and hands the messages to `sink`, or hands over some that were
    /// queued. Returns whether there is more to do now.
    ///
    /// # Errors
    /// The backend is unreadable or corrupt. The hub cannot be used afterwards.
    pub fn step(&mut self, sink: Sink<'_>) -> Result<bool> {
        self.step_lending(&mut |_, batch, _| Some(batch.clone()), sink)
    }

    /// As [`Hub::step`], with its errors. Large events stay in history for a stream that `lend` refuses.
    pub fn step_lending(&mut self, lend: Lender<'_>, sink: Sink<'_>) -> Result<bool> {
        let has_closed = self.step_closing();
        let Some(view) = self.view.clone() else { return Ok(false) };
        if self.live > self.revision {
            self.send_progress(sink);
        }
        self.is_turn_of_resumed = !self.is_turn_of_resumed;
        let has_worked = self.step_deferred(sink)
            || self.is_turn_of_resumed && self.step_resumed(&view, lend, sink)?
            || self.step_shared(&view, lend, sink)?
            || self.step_resumed(&view, lend, sink)?;
        if !self.shared.places.contains_key(&self.live) {
            self.live = self.revision + 1;
        }
        // Send progress notifications now: under constant writes, a newer view may arrive before every step.
        self.send_progress(sink);
        Ok(has_worked || has_closed)
    }

    /// Sends the rest of the last piece to the streams that have room. This must precede the next read, for which their
    /// queued messages would make them count as blocked.
    fn step_deferred(&mut self, sink: Sink<'_>) -> bool {
        let has_work = !self.deferred.is_empty();
        let mut budget = STEP_MESSAGES_MAX;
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
        let Some(turn) = self.shared.take_turn(self.revision) else { return Ok(false) };
        self.step_group(turn, view, lend, sink)?;
        Ok(true)
    }

    fn step_resumed(&mut self, view: &View, lend: Lender<'_>, sink: Sink<'_>) -> Result<bool> {
        let Some(id) = self.resumed.pop_front() else { return Ok(false) };
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(true) };
        stream.is_scheduled = false;
        if stream.is_blocked() {
            let mut budget = STEP_MESSAGES_MAX;
            self.send_pending(id, &mut budget, sink);
        } else if let Some(turn) = stream.lane.take_turn(self.revision) {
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
        view: &View,
        lend: Lender<'_>,
        sink: Sink<'_>,
    ) -> Result<()> {
        let Some(mut group) = self.groups.remove(&id) else { return Ok(()) };
        let from = group.next;
        assert!(from <= until, "a group gets a turn only if it lacks a revision");
        // As in etcd, a synced watcher also gets events that were just compacted.
        let is_live = from == self.live;
        let history_from = if is_live { view.history_from() } else { view.compact_revision() };
        if from < history_from {
            self.cancel_compacted(&group, view.compact_revision(), sink);
            return Ok(());
        }
        group.read(view, until)?;
        if !is_live {
            self.ahead = group.next..group.next.saturating_add(group.next - from).min(until + 1);
        }
        self.work += group.take_work();
        self.deliver(&mut group, from, view, lend, sink);
        if is_live && group.owner.is_none() {
            self.live = group.next;
        }
        self.settle(id, group);
        Ok(())
    }

    /// Delivers the events that a group has read. A watcher whose message is neither sent nor queued leaves the group,
    /// and later reads again from revision `from`, so it misses no event (contract C17).
    fn deliver(
        &mut self,
        group: &mut WatcherGroup,
        from: i64,
        view: &View,
        lend: Lender<'_>,
        sink: Sink<'_>,
    ) {
        let (revision, piece) = (group.next - 1, self.next_number());
        let (mut waiting, mut sent) = (Vec::new(), 0);
        while let Some((batch, watchers)) = group.take_events() {
            self.work += watchers.len() as u64;
            for id in watchers {
                let Some(watcher) = self.watchers.get_mut(id) else { continue };
                let Some(stream) = self.streams.get_mut(&watcher.stream) else { continue };
                assert!(
                    from >= watcher.spec.start_revision,
                    "C17: a watcher gets no event from before its start"
                );
                let is_admitted = stream.admits(piece);
                let should_queue = if stream.is_full {
                    stream.watchers.len() > FEW_WATCHERS
                } else {
                    sent >= STEP_MESSAGES_MAX
                };
                let is_idle = !stream.is_blocked();
                let lent = if !is_admitted || stream.is_full && !should_queue {
                    None
                } else if batch.is_shared() {
                    lend(watcher.stream, &batch, is_idle)
                } else {
                    Some(batch.clone())
                };
                stream.is_full |= is_idle && lent.is_none();
                let is_queued = should_queue && lent.as_ref().is_some_and(|batch| stream.reserve(batch));
                let Some(batch) = lent.filter(|_| is_queued || !stream.is_full) else {
                    watcher.place = Place::Waiting(from);
                    stream.waiting.insert(*id);
                    waiting.push(*id);
                    continue;
                };
                watcher.is_busy = true;
                let Spec { watch_id, takes_fragments, .. } = watcher.spec;
                let content = if batch.bytes().is_some() {
                    Content::Events { batch, takes_fragments }
                } else {
                    let what = (watcher.spec.range.clone(), watcher.spec.wants);
                    let reader = EventReader::new(batch, what, (from, revision));
                    let events = Box::new(LongEvents { reader, view: view.clone() });
                    Content::LongEvents { events, takes_fragments }
                };
                let message = Message { watch_id, revision, content };
                if is_queued {
                    self.deferred.extend((!stream.is_blocked()).then_some(watcher.stream));
                    stream.push_pending(*id, message);
                } else {
                    sent += 1;
                    stream.is_full = sink(watcher.stream, message) == Room::Full;
                }
            }
        }
        for id in waiting {
            if let Some(Watcher { stream, spec, .. }) = self.watchers.get(&id) {
                group.remove(id, *stream, spec);
            }
        }
    }

    /// Cancels the watchers of a group whose next revision has been compacted.
    fn cancel_compacted(&mut self, group: &WatcherGroup, compact_revision: i64, sink: Sink<'_>) {
        for (number, id) in group.watchers().enumerate() {
            let Some(watcher) = self.watchers.get_mut(&id) else { continue };
            let Some(stream) = self.streams.get_mut(&watcher.stream) else { continue };
            self.work += 1;
            watcher.place = Place::Ended;
            stream.ended += 1;
            let content = Content::Compacted { compact_revision };
            let message = Message { watch_id: watcher.spec.watch_id, revision: 0, content };
            if stream.is_blocked() || number >= STEP_MESSAGES_MAX {
                self.deferred.extend((!stream.is_blocked()).then_some(watcher.stream));
                stream.push_pending(id, message);
            } else {
                stream.is_full = sink(watcher.stream, message) == Room::Full;
            }
        }
    }

    /// Sends the progress notifications that are due, once the watchers that keep up have all events up to the request.
    fn send_progress(&mut self, sink: Sink<'_>) {
        // With many watchers, a newer view may always arrive before a piece is delivered.
        let revision = self.revision.min(self.live - 1);
        if !self.deferred.is_empty() {
            return;
        }
        let progress = |watch_id| Message { watch_id, revision, content: Content::Progress };
        for id in std::mem::take(&mut self.asking) {
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            if stream.asked_at > revision {
                self.asking.push(id);
                continue;
            }
            let live = self.shared.places.get(&(revision + 1)).copied();
            let was_blocked = stream.is_blocked();
            self.work += 1;
            if std::mem::take(&mut stream.asks) && !was_blocked {
                let synced = live.and_then(|live| self.groups.get(&live)).map_or(0, |group| group.len_of(id));
                let first_future = self.future_starts.range((id, revision + 1, 0)..).next();
                let has_future = first_future.is_some_and(|(stream, ..)| *stream == id);
                if synced > 0 && synced + stream.ended == stream.watchers.len() && !has_future {
                    stream.is_full = sink(id, progress(WHOLE_STREAM)) == Room::Full;
                }
            }
            if !std::mem::take(&mut stream.is_ticked) {
                continue;
            }
            for number in stream.watchers.values().copied().collect::<Vec<_>>() {
                let Some(Watcher { spec, place, is_busy, .. }) = self.watchers.get_mut(&number) else {
                    continue;
                };
                self.work += 1;
                let is_synced = spec.start_revision <= revision && Some(*place) == live.map(Place::In);
                if std::mem::take(is_busy) || !spec.wants_progress || !is_synced || was_blocked {
                    continue;
                }
                if stream.is_full {
                    stream.push_pending(number, progress(spec.watch_id));
                } else {
                    stream.is_full = sink(id, progress(spec.watch_id)) == Room::Full;
                }
            }
        }
    }
}

/// Messages after which a step queues the rest, so that the thread can write to its sockets (contract C9).
const STEP_MESSAGES_MAX: usize = 2048;
/// The id in messages about all watchers of a stream.
const WHOLE_STREAM: i64 = -1;
