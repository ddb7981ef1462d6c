//! The watchers of one thread's streams; see the crate.

use crate::Wants;
use crate::event::Batch;
use crate::long::{EventReader, LongEvents};
use crate::watcher_group::{WatcherGroup, WatcherId};
use bytes::{Bytes, BytesMut};
use mvcc::{KeyRange, Result, View};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A stream of a hub.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId(u64);

/// A watcher to be.
#[derive(Clone, Debug)]
pub struct Spec {
    /// The id that its stream knows it by; 0: the next one that is free, from 0 on.
    pub watch_id: i64,
    /// The keys.
    pub range: KeyRange,
    /// The first revision of interest, any future one too; 0: what comes from now on.
    pub start_revision: i64,
    /// What to tell of them.
    pub wants: Wants,
    /// Messages that are too large may be cut.
    pub takes_fragments: bool,
    /// It wants to know of progress from time to time.
    pub wants_progress: bool,
}

/// Why a watcher was not made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// Another watcher of the stream has the id.
    DuplicateId,
}

/// What a stream is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The watcher; -1 if it is about all of the stream.
    pub watch_id: i64,
    /// Everything that concerns the watcher up to this revision was told, with this message. 0 in a cancellation.
    pub revision: i64,
    /// The content.
    pub content: Content,
}

/// The content of a [`Message`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// Events.
    Events {
        /// Shared by everybody who wants the same.
        batch: Arc<Batch>,
        /// Whether the message may be cut if it is too large.
        takes_fragments: bool,
    },
    /// Events that are too many to be kept.
    LongEvents {
        /// Makes them.
        events: Box<LongEvents>,
        /// As above.
        takes_fragments: bool,
    },
    /// None, just the revision.
    Progress,
    /// The watcher needs history that is gone, and has ended.
    Compacted {
        /// What the store was compacted at.
        compact_revision: i64,
    },
}

impl Content {
    /// The events in one piece, however many there are; `None` if it has none.
    ///
    /// # Errors
    /// Those of the file.
    pub fn all_events(&self) -> Result<Option<Bytes>> {
        match self {
            Self::Events { batch, .. } => Ok(batch.bytes().cloned()),
            Self::LongEvents { events, .. } => {
                let (mut reader, mut all) = (events.reader.clone(), BytesMut::new());
                while let Some(piece) = reader.next_piece(&events.view)? {
                    all.extend_from_slice(&piece);
                }
                Ok(Some(all.freeze()))
            }
            Self::Progress | Self::Compacted { .. } => Ok(None),
        }
    }
}

/// Whether a client has room for another message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// It has.
    Left,
    /// It took this one and has enough: [`Hub::resume`] says when it takes more.
    Full,
}

/// How many there are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Open streams.
    pub streams: usize,
    /// Watchers of all streams.
    pub watchers: usize,
    /// Watchers that have not been told everything yet.
    pub watchers_behind: usize,
}

/// Takes a message for a stream.
pub type Sink<'a> = &'a mut dyn FnMut(StreamId, Message) -> Room;

type CohortId = u64;

/// Where a watcher is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// With others.
    In(CohortId),
    /// Its client has no room; it needs this revision next.
    Waiting(i64),
    /// It was cancelled, and its client has not given its id back.
    Ended,
}

#[derive(Debug)]
struct Watcher {
    stream: StreamId,
    spec: Spec,
    place: Place,
    /// Events were sent since the last tick.
    is_busy: bool,
}

#[derive(Debug, Default)]
struct Stream {
    watchers: BTreeMap<i64, WatcherId>,
    next_watch_id: i64,
    is_full: bool,
    /// Who waits for room.
    waiting: Vec<WatcherId>,
    /// It asks how far it is as a whole.
    asks: bool,
    /// Its watchers are to be told how far they are.
    is_ticked: bool,
}

/// All watchers of a thread.
///
/// Invariants: `places[p] == c` if and only if group `c` needs revision `p` next, so no two groups are at one place;
/// no group is empty; a watcher is in exactly the group that its place names, or waits in its stream.
pub struct Hub {
    /// What everybody is told from; none while nobody watches, as it holds pages of the file.
    view: Option<View>,
    revision: i64,
    streams: BTreeMap<StreamId, Stream>,
    watchers: BTreeMap<WatcherId, Watcher>,
    groups: BTreeMap<CohortId, WatcherGroup>,
    places: BTreeMap<i64, CohortId>,
    /// The place of whoever has been told everything up to the view before.
    live: i64,
    /// The next piece goes to who is farthest behind.
    is_turn_of_last: bool,
    /// Streams that ask or are ticked.
    asking: Vec<StreamId>,
    /// Numbers given to streams, watchers and groups.
    numbers: u64,
}

impl Hub {
    /// A hub without streams that has seen `view`.
    pub fn new(view: View) -> Self {
        Self {
            live: view.revision() + 1,
            revision: view.revision(),
            view: Some(view),
            streams: BTreeMap::new(),
            watchers: BTreeMap::new(),
            groups: BTreeMap::new(),
            places: BTreeMap::new(),
            is_turn_of_last: false,
            asking: Vec::new(),
            numbers: 0,
        }
    }

    /// The revision of the newest view that was shown.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Streams and watchers at this moment.
    pub fn counts(&self) -> Counts {
        let needs_later = self.places.range(self.revision + 1..).filter_map(|(_, id)| self.groups.get(id));
        let current = needs_later.map(WatcherGroup::len).sum();
        let watchers = self.watchers.len();
        Counts { streams: self.streams.len(), watchers, watchers_behind: watchers.saturating_sub(current) }
    }

    /// Whether nobody watches anything.
    pub fn is_empty(&self) -> bool {
        self.watchers.is_empty()
    }

    /// Shows a view; an older one is passed over. Views should be shown one after the other as they are published: of
    /// what a view leaves out, a compaction may have taken something, which ends whoever needs it.
    pub fn advance(&mut self, view: View) {
        if view.revision() < self.revision {
            return;
        }
        self.revision = view.revision();
        self.view = Some(view);
        if !self.places.contains_key(&self.live) {
            self.live = self.revision + 1;
        }
    }

    /// Lets go of the view, whose pages cannot be used again as long as somebody has it. There must be a newer one
    /// before anybody watches again.
    ///
    /// # Panics
    /// If somebody watches.
    pub fn rest(&mut self) {
        assert!(self.is_empty(), "watchers need a view");
        self.view = None;
    }

    /// Adds a stream.
    pub fn open(&mut self) -> StreamId {
        let id = StreamId(self.next_number());
        self.streams.insert(id, Stream::default());
        id
    }

    /// Removes a stream and its watchers.
    pub fn close(&mut self, stream: StreamId) {
        let Some(Stream { watchers, .. }) = self.streams.remove(&stream) else { return };
        watchers.into_values().for_each(|id| self.drop_watcher(id));
    }

    /// Adds a watcher and returns its id on the stream; its client is to be told before the next [`Hub::step`].
    ///
    /// # Errors
    /// [`Refused`]; the stream goes on.
    ///
    /// # Panics
    /// If the stream is not open.
    pub fn create(&mut self, stream: StreamId, spec: Spec) -> std::result::Result<i64, Refused> {
        let id = self.next_number();
        let next = if spec.start_revision > 0 { spec.start_revision } else { self.revision + 1 };
        let state = self.streams.get_mut(&stream).expect("a stream has watchers while it is open");
        let watch_id = if spec.watch_id == 0 { state.unused_watch_id() } else { spec.watch_id };
        if state.watchers.contains_key(&watch_id) {
            return Err(Refused::DuplicateId);
        }
        state.watchers.insert(watch_id, id);
        let spec = Spec { watch_id, ..spec };
        self.watchers.insert(id, Watcher { stream, spec, place: Place::Waiting(next), is_busy: false });
        self.join(id, next);
        Ok(watch_id)
    }

    /// What each watcher of a stream watches.
    pub fn ranges(&self, stream: StreamId) -> impl Iterator<Item = (i64, &KeyRange)> {
        let watchers = self.streams.get(&stream).into_iter().flat_map(|stream| &stream.watchers);
        watchers.filter_map(|(watch_id, id)| Some((*watch_id, &self.watchers.get(id)?.spec.range)))
    }

    /// Removes a watcher; false if the stream has none of that id.
    pub fn cancel(&mut self, stream: StreamId, watch_id: i64) -> bool {
        let known = self.streams.get_mut(&stream).and_then(|stream| stream.watchers.remove(&watch_id));
        known.inspect(|id| self.drop_watcher(*id)).is_some()
    }

    /// Asks for a message without events about the whole stream. A step sends it once everything is told that is there
    /// now; it sends none if the stream is behind then, has a watcher whose first revision is still to come, or has no
    /// watchers.
    pub fn ask_progress(&mut self, stream: StreamId) {
        self.ask(stream, |stream| stream.asks = true);
    }

    /// To be called from time to time: each watcher of the stream that wants to know of progress, had no event since the
    /// last call and lacks nothing will be told by a step how far it is.
    pub fn tick(&mut self, stream: StreamId) {
        self.ask(stream, |stream| stream.is_ticked = true);
    }

    fn ask(&mut self, id: StreamId, mark: impl FnOnce(&mut Stream)) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.watchers.is_empty()) else {
            return;
        };
        if !stream.asks && !stream.is_ticked {
            self.asking.push(id);
        }
        mark(stream);
    }

    /// The stream's client has room again.
    pub fn resume(&mut self, stream: StreamId) {
        let Some(state) = self.streams.get_mut(&stream) else { return };
        state.is_full = false;
        for id in std::mem::take(&mut state.waiting) {
            if let Some(Watcher { place: Place::Waiting(next), .. }) = self.watchers.get(&id) {
                self.join(id, *next);
            }
        }
    }

    /// Reads a bounded piece of history for one group and hands the messages to `sink`. Returns whether there is more
    /// to do now.
    ///
    /// # Errors
    /// The file cannot be read; nobody can be told anything any more.
    pub fn step(&mut self, sink: Sink<'_>) -> Result<bool> {
        let revision = self.revision;
        let Some(view) = self.view.clone() else { return Ok(false) };
        if self.live > revision {
            self.answer_asking(sink);
        }
        self.is_turn_of_last = !self.is_turn_of_last;
        let mut behind = self.places.range(..=revision);
        let turn = if self.is_turn_of_last { behind.next() } else { behind.next_back() };
        let Some((&from, &id)) = turn else { return Ok(false) };
        let Some(mut group) = self.groups.remove(&id) else { return Ok(false) };
        self.places.remove(&from);
        // As in etcd, whoever keeps up is told even what was compacted just now.
        let is_live = from == self.live;
        let history_from = if is_live { view.history_from() } else { view.compact_revision() };
        if from < history_from {
            self.cancel_compacted(&group, view.compact_revision(), sink);
        } else {
            let next_place = self.places.range(from..).next().map(|(place, _)| *place);
            let until = next_place.map_or(revision, |place| revision.min(place - 1));
            group.read(&view, until)?;
            self.tell(&mut group, from, &view, sink);
            if is_live {
                self.live = group.next;
            }
            self.settle(id, group);
        }
        if !self.places.contains_key(&self.live) {
            self.live = revision + 1;
        }
        // Before the next view comes: there may always be one.
        if self.live > revision {
            self.answer_asking(sink);
        }
        Ok(true)
    }

    /// Hands out what a group has read. Those whose client has no room wait at `from`.
    fn tell(&mut self, group: &mut WatcherGroup, from: i64, view: &View, sink: Sink<'_>) {
        let revision = group.next - 1;
        let mut waiting = Vec::new();
        while let Some((batch, watchers)) = group.take_events() {
            for id in watchers {
                let Some(watcher) = self.watchers.get_mut(id) else { continue };
                let Some(stream) = self.streams.get_mut(&watcher.stream) else { continue };
                if stream.is_full {
                    watcher.place = Place::Waiting(from);
                    stream.waiting.push(*id);
                    waiting.push(*id);
                    continue;
                }
                watcher.is_busy = true;
                let Spec { watch_id, takes_fragments, .. } = watcher.spec;
                let batch = batch.clone();
                let content = if batch.bytes().is_some() {
                    Content::Events { batch, takes_fragments }
                } else {
                    let what = (watcher.spec.range.clone(), watcher.spec.wants);
                    let reader = EventReader::new(batch, what, (from, revision));
                    let events = Box::new(LongEvents { reader, view: view.clone() });
                    Content::LongEvents { events, takes_fragments }
                };
                let room = sink(watcher.stream, Message { watch_id, revision, content });
                stream.is_full = room == Room::Full;
            }
        }
        for id in waiting {
            if let Some(Watcher { spec, .. }) = self.watchers.get(&id) {
                group.remove(id, &spec.range, spec.wants);
            }
        }
    }

    /// Ends everybody in a group whose history is gone.
    fn cancel_compacted(&mut self, group: &WatcherGroup, compact_revision: i64, sink: Sink<'_>) {
        for id in group.watchers() {
            let Some(watcher) = self.watchers.get_mut(&id) else { continue };
            watcher.place = Place::Ended;
            let content = Content::Compacted { compact_revision };
            let message = Message { watch_id: watcher.spec.watch_id, revision: 0, content };
            // It is short and the watcher's last one, so it goes to a client without room too.
            let room = sink(watcher.stream, message);
            if let Some(stream) = self.streams.get_mut(&watcher.stream) {
                stream.is_full |= room == Room::Full;
            }
        }
    }

    /// Answers the streams that asked, now that everything is told to whoever keeps up.
    fn answer_asking(&mut self, sink: Sink<'_>) {
        let revision = self.revision;
        for id in std::mem::take(&mut self.asking) {
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            let (asks, is_ticked) = (std::mem::take(&mut stream.asks), std::mem::take(&mut stream.is_ticked));
            let live = self.places.get(&(revision + 1)).copied();
            let (mut any, mut all) = (false, true);
            for (watch_id, watcher) in &stream.watchers {
                let Some(watcher) = self.watchers.get_mut(watcher) else { continue };
                if watcher.place == Place::Ended {
                    continue;
                }
                let is_current = watcher.spec.start_revision <= revision
                    && live.is_some_and(|live| watcher.place == Place::In(live));
                (any, all) = (true, all && is_current);
                if !is_ticked {
                    continue;
                }
                let was_busy = std::mem::take(&mut watcher.is_busy);
                if watcher.spec.wants_progress && !was_busy && is_current && !stream.is_full {
                    let message = Message { watch_id: *watch_id, revision, content: Content::Progress };
                    stream.is_full = sink(id, message) == Room::Full;
                }
            }
            if asks && any && all && !stream.is_full {
                let message = Message { watch_id: WHOLE_STREAM, revision, content: Content::Progress };
                stream.is_full = sink(id, message) == Room::Full;
            }
        }
    }

    /// Puts a watcher to the others who need `next`.
    fn join(&mut self, id: WatcherId, next: i64) {
        let cohort_id = self.places.get(&next).copied().unwrap_or_else(|| {
            let cohort_id = self.next_number();
            self.places.insert(next, cohort_id);
            self.groups.insert(cohort_id, WatcherGroup::new(next));
            cohort_id
        });
        if let (Some(watcher), Some(group)) = (self.watchers.get_mut(&id), self.groups.get_mut(&cohort_id)) {
            watcher.place = Place::In(cohort_id);
            group.add(id, &watcher.spec.range, watcher.spec.wants);
        }
    }

    /// Puts a group where it is now; with whoever is there already it becomes one.
    fn settle(&mut self, id: CohortId, group: WatcherGroup) {
        if group.len() == 0 {
            return;
        }
        let next = group.next;
        let there = self.places.get(&next).copied();
        let Some((there_id, there)) = there.and_then(|id| Some((id, self.groups.remove(&id)?))) else {
            self.places.insert(next, id);
            self.groups.insert(id, group);
            return;
        };
        let (larger_id, larger, smaller) =
            if there.len() < group.len() { (id, group, there) } else { (there_id, there, group) };
        self.places.insert(next, larger_id);
        self.groups.insert(larger_id, larger);
        smaller.watchers().for_each(|watcher| self.join(watcher, next));
    }

    fn drop_watcher(&mut self, id: WatcherId) {
        let Some(Watcher { place: Place::In(cohort_id), spec, .. }) = self.watchers.remove(&id) else {
            return;
        };
        let Some(group) = self.groups.get_mut(&cohort_id) else { return };
        group.remove(id, &spec.range, spec.wants);
        if group.len() == 0 {
            self.places.remove(&group.next);
            self.groups.remove(&cohort_id);
        }
    }

    fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }
}

impl Stream {
    /// The next id that no watcher has. One that a client chose does not move the count.
    fn unused_watch_id(&mut self) -> i64 {
        loop {
            let id = self.next_watch_id;
            self.next_watch_id += 1;
            if !self.watchers.contains_key(&id) {
                return id;
            }
        }
    }
}

impl std::fmt::Debug for Hub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Hub(revision {}, {} watchers)", self.revision, self.watchers.len())
    }
}

/// The id in messages about all watchers of a stream.
const WHOLE_STREAM: i64 = -1;
