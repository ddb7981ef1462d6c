//! Which messages of a piece are sent, queued or left in history.

use super::{Content, FEW_WATCHERS, Hub, Lender, Message, Room, Sink, Spec, Watcher, WatcherState};
use crate::View;
use crate::watch::event::Batch;
use crate::watch::lane::Mode;
use crate::watch::long::{EventReader, LongEvents};
use crate::watch::watcher_group::{WatcherGroup, WatcherId};
use std::sync::Arc;

/// Where the messages of one step go.
pub(super) struct Outputs<'a> {
    view: &'a View,
    lend: Lender<'a>,
    sink: Sink<'a>,
    /// Messages that went to the sink.
    pub sent: usize,
    /// The number of the current piece, and `sent` when that began.
    piece: (u64, usize),
    /// Watchers that leave their group after this piece, to wait or as unsynced ones.
    leaving: Vec<WatcherId>,
}

impl<'a> Outputs<'a> {
    pub fn new(view: &'a View, lend: Lender<'a>, sink: Sink<'a>) -> Self {
        Self { view, lend, sink, sent: 0, piece: (0, 0), leaving: Vec::new() }
    }
}

impl Hub {
    /// Delivers the events that a group has read from revision `from` on.
    pub(super) fn deliver(&mut self, group: &mut WatcherGroup, from: i64, outputs: &mut Outputs<'_>) {
        let (revision, is_unsynced) = (group.next - 1, group.mode == Mode::Unsynced);
        let is_last = revision == self.revision;
        outputs.piece = (self.next_number(), outputs.sent);
        while let Some((batch, watchers)) = group.take_events() {
            self.work += watchers.len() as u64;
            for &id in watchers {
                if is_unsynced && self.first_responses.collect(id, &batch, from, is_last) {
                    continue;
                }
                if is_unsynced {
                    self.send_first_response(id, from - 1, outputs);
                }
                self.offer(id, &batch, (from, revision), outputs);
            }
        }
        if is_unsynced && is_last {
            group.watchers().for_each(|id| self.send_first_response(id, revision, outputs));
        }
        for id in outputs.leaving.drain(..) {
            let Watcher { stream, spec, place, .. } = &self.watchers[&id];
            group.remove(id, *stream, spec);
            if matches!(place, WatcherState::In(_)) {
                self.set_mode(id, Mode::Unsynced);
                self.join(id, group.next, group.owner);
            }
        }
    }

    /// Sends the history that was collected for a watcher, which is complete up to `revision`.
    fn send_first_response(&mut self, id: WatcherId, revision: i64, outputs: &mut Outputs<'_>) {
        if let Some((from, batch)) = self.first_responses.finish(id) {
            self.offer(id, &batch, (from, revision), outputs);
        }
    }

    /// Sends or queues a watcher's events of the revisions `from` through `revision`. If its stream can take neither, the
    /// watcher waits, and later reads again from revision `from`, so it misses no event (contract C17).
    fn offer(
        &mut self,
        id: WatcherId,
        batch: &Arc<Batch>,
        (from, revision): (i64, i64),
        outputs: &mut Outputs<'_>,
    ) {
        let Some(watcher @ Watcher { place: WatcherState::In(_), .. }) = self.watchers.get_mut(&id) else {
            return;
        };
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return };
        assert!(from >= watcher.spec.start_revision, "C17: a watcher gets no event from before its start");
        assert!(watcher.mode == Mode::Unsynced || batch.revisions == 1, "C17: one response per revision");
        let (piece, sent_before) = outputs.piece;
        let is_admitted = stream.admits(piece);
        let should_queue = if stream.is_full {
            stream.watchers.len() > FEW_WATCHERS
        } else {
            outputs.sent - sent_before >= PIECE_MESSAGES_MAX
        };
        let is_idle = !stream.is_blocked();
        let lent = if !is_admitted || stream.is_full && !should_queue {
            None
        } else if batch.is_shared() {
            (outputs.lend)(watcher.stream, batch, is_idle)
        } else {
            Some(batch.clone())
        };
        stream.is_full |= is_idle && lent.is_none();
        let is_queued = should_queue && lent.as_ref().is_some_and(|batch| stream.reserve(batch));
        // A message that is sent at once must not overtake the watcher's queued first response.
        let may_send = !stream.is_full && !stream.is_last_pending(id);
        let Some(batch) = lent.filter(|_| is_queued || may_send) else {
            watcher.place = WatcherState::Waiting(from);
            stream.waiting.insert(id);
            outputs.leaving.push(id);
            return;
        };
        watcher.is_busy = true;
        if watcher.mode == Mode::Synced && stream.falls_behind(self.revision - revision) {
            outputs.leaving.push(id);
        }
        let Spec { watch_id, takes_fragments, .. } = watcher.spec;
        let content = if batch.bytes().is_some() {
            Content::Events { batch, takes_fragments }
        } else {
            let what = (watcher.spec.range.clone(), watcher.spec.wants);
            // Only a single revision is this large. That of a synced watcher is the last of its piece.
            let first = if watcher.mode == Mode::Synced { revision } else { from };
            let reader = EventReader::new(batch, what, (first, revision));
            let events = Box::new(LongEvents { reader, view: outputs.view.clone() });
            Content::LongEvents { events, takes_fragments }
        };
        let message = Message { watch_id, revision, content };
        if is_queued {
            self.deferred.extend((!stream.is_blocked()).then_some(watcher.stream));
            stream.push_pending(id, message);
        } else {
            outputs.sent += 1;
            stream.is_full = (outputs.sink)(watcher.stream, message) == Room::Full;
        }
    }

    /// Cancels the watchers of a group whose next revision has been compacted.
    pub(super) fn cancel_compacted(&mut self, group: &WatcherGroup, compact_revision: i64, sink: Sink<'_>) {
        for (number, id) in group.watchers().enumerate() {
            self.set_mode(id, Mode::Synced);
            self.first_responses.finish(id);
            let Some(watcher) = self.watchers.get_mut(&id) else { continue };
            let Some(stream) = self.streams.get_mut(&watcher.stream) else { continue };
            self.work += 1;
            watcher.place = WatcherState::Ended;
            stream.ended += 1;
            self.ended += 1;
            let content = Content::Compacted { compact_revision };
            let message = Message { watch_id: watcher.spec.watch_id, revision: 0, content };
            if stream.is_blocked() || number >= PIECE_MESSAGES_MAX {
                self.deferred.extend((!stream.is_blocked()).then_some(watcher.stream));
                stream.push_pending(id, message);
            } else {
                stream.is_full = sink(watcher.stream, message) == Room::Full;
            }
        }
    }
}

/// Messages of one piece after which the rest is queued, so that the thread can write to its sockets (contract C9).
pub(super) const PIECE_MESSAGES_MAX: usize = 2048;
