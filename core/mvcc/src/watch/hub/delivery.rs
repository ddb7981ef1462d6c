//! Which messages of a piece are sent, queued or left in history.

use super::{Content, Hub, Lender, Message, Room, Sink, Spec, StreamId, Watcher, WatcherState};
use crate::watch::effort;
use crate::watch::event::Batch;
use crate::watch::lane::Mode;
use crate::watch::long::{EventReader, LongEvents};
use crate::watch::outline::{Outline, Runs};
use crate::watch::stream::{Pending, Stream};
use crate::watch::watcher_group::{Selected, WatcherGroup, WatcherId};
use crate::{Result, View};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Where the messages of one step go.
pub(super) struct Outputs<'a> {
    pub lend: Lender<'a>,
    pub sink: Sink<'a>,
    /// What the step has cost so far; see [`effort`].
    pub effort: usize,
}

/// The delivery of a piece that a group has read. It may take several steps.
pub(super) struct Delivery {
    /// Unique in the hub.
    number: u64,
    /// The revision at which the piece began.
    pub from: i64,
    /// The interest whose watchers are being served, and the next of them.
    current: Option<(u32, Events, WatcherId)>,
    /// By whether they have previous KVs: the outlines that fit any range with those events.
    outlines: BTreeMap<(bool, Runs), Arc<Outline>>,
    /// Watchers that leave their group at the end of this step, to wait or as unsynced ones.
    leaving: Vec<WatcherId>,
}

/// The events of one or more watchers with the same range and options.
struct Events {
    selected: Selected,
    /// Made on first use.
    outline: Option<Arc<Outline>>,
}

impl Outputs<'_> {
    pub fn is_spent(&self) -> bool {
        self.effort >= effort::STEP_MAX
    }

    /// The content of a response. `batch` has the events of `outline`, or gets them unless they are too large.
    fn encode(
        &mut self,
        outline: &Arc<Outline>,
        batch: &mut Option<Arc<Batch>>,
        view: &View,
        takes_fragments: bool,
    ) -> Result<Content> {
        if outline.piece_lens().len() > 1 {
            let events =
                Box::new(LongEvents { reader: EventReader::new(outline.clone()), view: view.clone() });
            return Ok(Content::LongEvents { events, takes_fragments });
        }
        let (encoded, effort) = outline.encode(0, view)?;
        self.effort += effort;
        Ok(Content::Events { batch: batch.insert(encoded).clone(), takes_fragments })
    }

    /// Sends a message to a stream that has room. Returns false if its client has no memory for the events.
    fn send(&mut self, id: StreamId, stream: &mut Stream, mut message: Message) -> bool {
        if let Content::Events { batch, .. } = &mut message.content
            && batch.is_shared()
        {
            let Some(loan) = (self.lend)(id, batch) else {
                stream.is_full = true;
                return false;
            };
            *batch = loan;
        }
        stream.is_full = (self.sink)(id, message) == Room::Full;
        true
    }
}

impl Delivery {
    pub fn new(number: u64, from: i64) -> Self {
        Self { number, from, current: None, outlines: BTreeMap::new(), leaving: Vec::new() }
    }

    /// The outline of `events`, which are for watchers like `spec`.
    fn outline(&mut self, events: &mut Events, spec: &Spec) -> Arc<Outline> {
        let Selected { runs, batch } = &events.selected;
        let new = || Arc::new(Outline::new(spec.range.clone(), spec.wants, runs.clone(), batch.as_ref()));
        let outline = events.outline.get_or_insert_with(|| {
            // Few bytes are not worth sharing.
            if !runs.is_dense() || runs.bytes() <= Batch::COPIED_BYTES_MAX {
                return new();
            }
            self.outlines.entry((spec.wants.previous, runs.clone())).or_insert_with(new).clone()
        });
        outline.clone()
    }
}

impl Hub {
    /// Delivers the events that a group has read from `view`. Returns false if the step's effort was used up first.
    pub(super) fn deliver(
        &mut self,
        group: &mut WatcherGroup,
        piece: &mut Delivery,
        view: &View,
        outputs: &mut Outputs<'_>,
    ) -> Result<bool> {
        let (from, revision) = (piece.from, group.next - 1);
        let (is_unsynced, is_last) = (group.mode == Mode::Unsynced, revision == self.revision);
        let take = |group: &mut WatcherGroup| {
            group.take_events().map(|(interest, selected)| (interest, Events { selected, outline: None }, 0))
        };
        'interests: while let Some((interest, mut events, first)) =
            piece.current.take().or_else(|| take(group))
        {
            for id in group.watchers_of(interest, first) {
                if outputs.is_spent() {
                    piece.current = Some((interest, events, id));
                    break 'interests;
                }
                self.work += 1;
                outputs.effort += effort::MESSAGE;
                if is_unsynced {
                    if let Selected { runs, batch: Some(batch) } = &events.selected
                        && self.first_responses.collect(id, (runs, batch), from, is_last)
                    {
                        continue;
                    }
                    self.send_first_response(id, from - 1, (piece, view), outputs)?;
                }
                self.offer(id, &mut events, (from, revision), (piece, view), outputs)?;
            }
        }
        let is_done = piece.current.is_none();
        if is_done && is_unsynced && is_last {
            for id in group.watchers() {
                self.send_first_response(id, revision, (piece, view), outputs)?;
            }
        }
        for id in piece.leaving.drain(..) {
            let Watcher { stream, spec, place, .. } = &self.watchers[&id];
            group.remove(id, *stream, spec);
            if matches!(place, WatcherState::In(_)) {
                self.set_mode(id, Mode::Unsynced);
                self.join(id, group.next, group.owner);
            }
        }
        Ok(is_done)
    }

    /// Sends the history that was collected for a watcher, which is complete up to `revision`.
    fn send_first_response(
        &mut self,
        id: WatcherId,
        revision: i64,
        piece: (&mut Delivery, &View),
        outputs: &mut Outputs<'_>,
    ) -> Result<()> {
        let Some((from, selected)) = self.first_responses.finish(id) else { return Ok(()) };
        self.offer(id, &mut Events { selected, outline: None }, (from, revision), piece, outputs)
    }

    /// Sends or queues a watcher's events of the revisions `from` through `revision`. If its stream was blocked before this
    /// piece, the watcher waits instead, and later reads again from revision `from`, so it misses no event (contract C17).
    fn offer(
        &mut self,
        id: WatcherId,
        events: &mut Events,
        (from, revision): (i64, i64),
        (piece, view): (&mut Delivery, &View),
        outputs: &mut Outputs<'_>,
    ) -> Result<()> {
        let Some(watcher @ Watcher { place: WatcherState::In(_), .. }) = self.watchers.get_mut(&id) else {
            return Ok(());
        };
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return Ok(()) };
        let (mode, Spec { watch_id, takes_fragments, .. }) = (watcher.mode, &watcher.spec);
        let (watch_id, takes_fragments) = (*watch_id, *takes_fragments);
        assert!(from >= watcher.spec.start_revision, "C17: a watcher gets no event from before its start");
        assert!(
            mode == Mode::Unsynced || events.selected.runs.is_one_revision(),
            "C17: one response per revision"
        );
        if !stream.admits(piece.number) {
            watcher.place = WatcherState::Waiting(from);
            stream.waiting.insert(id);
            piece.leaving.push(id);
            return Ok(());
        }
        watcher.is_busy = true;
        watcher.told = revision;
        if mode == Mode::Synced && stream.falls_behind(self.revision - revision) {
            piece.leaving.push(id);
        }
        if !stream.is_blocked() {
            let content = if let Some(batch) = &events.selected.batch {
                Content::Events { batch: batch.clone(), takes_fragments }
            } else {
                let outline = piece.outline(events, &watcher.spec);
                if outline.piece_lens().len() > 1 {
                    stream.will_read(&outline, mode);
                }
                outputs.encode(&outline, &mut events.selected.batch, view, takes_fragments)?
            };
            if outputs.send(watcher.stream, stream, Message { watch_id, revision, content }) {
                return Ok(());
            }
        }
        let (stream, outline) = (watcher.stream, piece.outline(events, &watcher.spec));
        self.queue(stream, id, Pending::Events { outline, revision, mode });
        Ok(())
    }

    /// Sends queued responses while the stream has room and the step has effort left.
    pub(super) fn send_pending(&mut self, id: StreamId, outputs: &mut Outputs<'_>) -> Result<()> {
        // Keeps the last events encoded for the next watcher.
        let mut batch = None;
        while !outputs.is_spent()
            && let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.is_full)
            && let Some((number, response)) = stream.pending.pop_front()
        {
            self.pending -= 1;
            self.work += 1;
            outputs.effort += effort::MESSAGE;
            // The client may have cancelled the watcher meanwhile.
            let Some(watcher) = self.watchers.get(&number) else { continue };
            let Spec { watch_id, takes_fragments, .. } = watcher.spec;
            let message = match &response {
                Pending::Message(message @ Message { content: Content::Compacted { .. }, .. }) => {
                    message.clone()
                }
                _ if watcher.place == WatcherState::Ended => continue,
                Pending::Message(message) => message.clone(),
                Pending::Events { outline, revision, mode } => {
                    let Some(view) = self.view_for(*mode, outline.first_revision()) else {
                        let (place, spec) = (watcher.place, watcher.spec.clone());
                        self.set_mode(number, Mode::Synced);
                        self.leave(number, id, place, &spec);
                        self.end(number, outputs);
                        continue;
                    };
                    let content = outputs.encode(outline, &mut batch, view, takes_fragments)?;
                    Message { watch_id, revision: *revision, content }
                }
            };
            let stream = self.streams.get_mut(&id).expect("it had this response");
            if !outputs.send(id, stream, message) {
                stream.pending.push_front((number, response));
                self.pending += 1;
            }
        }
        Ok(())
    }

    /// Cancels a watcher that is in no place, because a revision that it needs has been compacted.
    pub(super) fn end(&mut self, id: WatcherId, outputs: &mut Outputs<'_>) {
        self.set_mode(id, Mode::Synced);
        self.first_responses.finish(id);
        let Some(watcher) = self.watchers.get_mut(&id) else { return };
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return };
        self.work += 1;
        watcher.place = WatcherState::Ended;
        stream.ended += 1;
        self.ended += 1;
        let content =
            Content::Compacted { compact_revision: self.view.as_ref().map_or(0, View::compact_revision) };
        let (stream_id, message) =
            (watcher.stream, Message { watch_id: watcher.spec.watch_id, revision: 0, content });
        if stream.is_blocked() || outputs.is_spent() {
            self.queue(stream_id, id, Pending::Message(message));
        } else {
            outputs.effort += effort::MESSAGE;
            outputs.send(stream_id, stream, message);
        }
    }
}
