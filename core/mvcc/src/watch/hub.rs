//! The watch streams and watchers of one thread. [`super`] describes the design.

mod delivery;
mod first_response;
mod lag;
mod progress;
mod retention;
mod step;

pub use lag::StreamLag;

use crate::watch::Wants;
use crate::watch::event::Batch;
use crate::watch::lane::{GroupId, Lane, Mode};
use crate::watch::long::LongEvents;
use crate::watch::stream::{Pending, Stream};
use crate::watch::watcher_group::{WatcherGroup, WatcherId};
use crate::{KeyRange, Result, View};
use bytes::{Bytes, BytesMut};
use first_response::FirstResponses;
use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map};
use std::sync::Arc;
use step::Turn;

/// Identifies a watch stream within its hub.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId(u64);

/// The parameters of a new watcher.
#[derive(Clone, Debug)]
pub struct Spec {
    /// The watch ID within the stream. 0 selects the next unused ID, counting from 0.
    pub watch_id: i64,
    /// The keys.
    pub range: KeyRange,
    /// The first revision to deliver, which may be in the future. 0 means the next revision.
    pub start_revision: i64,
    /// The event filters and `prev_kv`.
    pub wants: Wants,
    /// Whether an oversized response may be split into fragments.
    pub takes_fragments: bool,
    /// Whether the watcher gets periodic progress notifications.
    pub wants_progress: bool,
}

/// Why the hub rejected a new watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// Another watcher of the stream has the id.
    DuplicateId,
}

/// A watch response for a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The watch ID; -1 in a progress notification for the whole stream.
    pub watch_id: i64,
    /// With this message, the watcher has all its events up to this revision. 0 in a cancellation.
    pub revision: i64,
    /// The content.
    pub content: Content,
}

/// The content of a [`Message`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// Events.
    Events {
        /// The events, shared between the watchers that get them.
        batch: Arc<Batch>,
        /// Whether an oversized response may be split into fragments.
        takes_fragments: bool,
    },
    /// Events that are too large to keep in memory.
    LongEvents {
        /// Encodes the events on demand.
        events: Box<LongEvents>,
        /// Whether an oversized response may be split into fragments.
        takes_fragments: bool,
    },
    /// A progress notification.
    Progress,
    /// The watcher is cancelled, because a revision that it needs has been compacted.
    Compacted {
        /// The store's compacted revision.
        compact_revision: i64,
    },
}

impl Content {
    /// Returns all events in one buffer, however large; `None` for a progress notification or cancellation.
    ///
    /// # Errors
    /// Those of `EventReader::next_piece`.
    pub fn all_events(&self) -> Result<Option<Bytes>> {
        match self {
            Self::Events { batch, .. } => Ok(Some(batch.bytes().clone())),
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
    /// The stream can take another message.
    Left,
    /// The stream took this message, and takes no more until [`Hub::resume`].
    Full,
}

/// The numbers of streams and watchers in a hub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Open streams.
    pub streams: usize,
    /// Watchers of all streams.
    pub watchers: usize,
    /// Slow watchers: those that are unsynced, or held up by their stream.
    pub watchers_behind: usize,
}

/// Takes a message for a stream.
pub(crate) type Sink<'a> = &'a mut dyn FnMut(StreamId, Message) -> Room;

/// Decides whether a stream may hold a shared batch, and returns the batch to send, usually a
/// [loan](Batch::lend). `None` marks the stream as [full](Room::Full).
pub type Lender<'a> = &'a mut dyn FnMut(StreamId, &Arc<Batch>) -> Option<Arc<Batch>>;

/// Where a watcher is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WatcherState {
    /// In this watcher group.
    In(GroupId),
    /// In no group, because its stream is blocked. Holds the next revision that it needs.
    Waiting(i64),
    /// Cancelled by a compaction. Its watch ID stays in use until the client cancels it too.
    Ended,
}

#[derive(Debug)]
struct Watcher {
    stream: StreamId,
    spec: Spec,
    place: WatcherState,
    mode: Mode,
    /// Events were sent since the last tick.
    is_busy: bool,
    /// The revision of its last events.
    told: i64,
}

/// All watchers of a thread.
///
/// Invariants: each group is in one lane, at the revision that it needs next, or has a suspended turn; a group beyond the hub's revision is synced
/// and in the shared lane; no group is empty; a watcher is in exactly the group that its place names, and has its mode, or
/// waits in its stream.
pub struct Hub {
    /// The view that events are read from. `rest` drops it while there are no watchers, because it pins backend pages.
    view: Option<View>,
    /// Older views, oldest first, with events that a compaction has deleted before synced watchers got them.
    retained: VecDeque<View>,
    revision: i64,
    streams: BTreeMap<StreamId, Stream>,
    watchers: BTreeMap<WatcherId, Watcher>,
    groups: BTreeMap<GroupId, WatcherGroup>,
    /// The groups that any stream may join. They never wait for a client.
    shared: Lane,
    /// Watchers in the synced groups of `shared`.
    synced: usize,
    /// Watchers that a compaction has cancelled.
    ended: usize,
    first_responses: FirstResponses,
    /// Watchers whose start revision was in the future when they were created.
    future_starts: BTreeSet<(StreamId, i64, WatcherId)>,
    /// The next revision of the live group, whose watchers keep up with the published views.
    live: i64,
    /// Turns that a step has left within a piece: at most one of another group, and after it one of the live group.
    suspended: Vec<Turn>,
    /// The pending responses of all streams.
    pending: usize,
    /// Streams that have room again, with queued messages or groups of their own.
    resumed: VecDeque<StreamId>,
    /// Whether `resumed` goes first in this step. It alternates with the shared lane.
    is_turn_of_resumed: bool,
    /// Watchers of closed streams that steps have yet to remove.
    closing: Vec<btree_map::IntoValues<i64, WatcherId>>,
    /// Streams with a pending progress request or progress tick.
    asking: Vec<StreamId>,
    /// The last ID given to a stream, watcher, group or piece of history.
    numbers: u64,
    work: u64,
    /// The revisions that a group which reads history will probably need in its next step.
    ahead: Vec<i64>,
}

impl Hub {
    /// A hub without streams that has seen `view`.
    pub fn new(view: View) -> Self {
        Self {
            live: view.revision() + 1,
            revision: view.revision(),
            view: Some(view),
            retained: VecDeque::new(),
            streams: BTreeMap::new(),
            watchers: BTreeMap::new(),
            groups: BTreeMap::new(),
            shared: Lane::default(),
            synced: 0,
            ended: 0,
            first_responses: FirstResponses::default(),
            future_starts: BTreeSet::new(),
            suspended: Vec::new(),
            pending: 0,
            resumed: VecDeque::new(),
            is_turn_of_resumed: false,
            closing: Vec::new(),
            asking: Vec::new(),
            numbers: 0,
            work: 0,
            ahead: Vec::new(),
        }
    }

    /// After a step, returns the prefetch for the next piece of history, unless its pages are cached (contract C33).
    pub fn take_fetch(&mut self) -> Option<crate::Fetch> {
        let ahead = std::mem::take(&mut self.ahead).into_iter();
        let revisions: Vec<_> = ahead.map(|main| types::Revision::new(main, 0)).collect();
        self.view.as_ref()?.data().fetch_for(&revisions, || revisions.clone())
    }

    /// The revision of the hub's newest view.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The view that events are read from; `None` after [`Hub::rest`].
    pub fn view(&self) -> Option<&View> {
        self.view.as_ref()
    }

    /// Streams and watchers at this moment.
    pub fn counts(&self) -> Counts {
        let watchers = self.watchers.len();
        let watchers_behind = watchers - self.ended - self.synced.saturating_sub(self.pending);
        Counts { streams: self.streams.len(), watchers, watchers_behind }
    }

    /// How many records, ranges and watchers the hub has handled so far: its cost, independent of any clock.
    pub fn work(&self) -> u64 {
        self.work
    }

    /// Whether the hub has no watchers.
    pub fn is_empty(&self) -> bool {
        self.watchers.is_empty()
    }

    /// Moves to `view`, unless it is older than the current one. The caller should pass every published view, in order:
    /// if it skips one, a compaction may have removed events meanwhile, and the watchers that need them are cancelled.
    pub fn advance(&mut self, view: View) {
        if view.revision() < self.revision {
            return;
        }
        self.revision = view.revision();
        let history_from = view.history_from();
        if let Some(old) = self.view.replace(view).filter(|old| old.history_from() < history_from) {
            self.retain(old);
        }
        self.find_live();
    }

    /// If the live group has lost its last watcher, the watchers at the hub's revision take its place.
    fn find_live(&mut self) {
        if !self.shared.synced.contains_key(&self.live) && !self.is_live_suspended() {
            self.live = self.revision + 1;
        }
    }

    /// Continues from `view` even if it is older than the last one, as after the member's state was replaced.
    ///
    /// # Panics
    /// If there are watchers.
    pub fn restart(&mut self, view: View) {
        assert!(self.is_empty(), "watchers never go back");
        (self.revision, self.live) = (view.revision(), view.revision() + 1);
        self.view = Some(view);
        self.release_history();
    }

    /// Drops the view, so that the backend can reuse its pages. The caller must supply a new view before it creates a
    /// watcher.
    ///
    /// # Panics
    /// If there are watchers.
    pub fn rest(&mut self) {
        assert!(self.is_empty(), "watchers need a view");
        self.view = None;
        self.release_history();
    }

    /// Adds a stream.
    pub fn open(&mut self) -> StreamId {
        let id = StreamId(self.next_number());
        self.streams.insert(id, Stream::default());
        id
    }

    /// Removes a stream and its watchers.
    pub fn close(&mut self, stream: StreamId) {
        let Some(Stream { watchers, pending, .. }) = self.streams.remove(&stream) else { return };
        self.pending -= pending.len();
        watchers.into_values().for_each(|id| self.drop_watcher(id));
    }

    /// As [`Hub::close`], but if the stream has very many watchers, later steps remove them. Until then they are still
    /// counted, but get no messages.
    pub fn close_in_steps(&mut self, stream: StreamId) {
        if let Some(state) =
            self.streams.get_mut(&stream).filter(|stream| stream.watchers.len() > CLOSED_PER_STEP)
        {
            self.closing.push(std::mem::take(&mut state.watchers).into_values());
        }
        self.close(stream);
    }

    /// Whether [`Hub::close_in_steps`] has left work.
    pub fn is_closing(&self) -> bool {
        !self.closing.is_empty()
    }

    /// Removes a bounded number of the watchers of closed streams; returns whether there was such work.
    pub fn step_closing(&mut self) -> bool {
        let Some(mut rest) = self.closing.pop() else { return false };
        rest.by_ref().take(CLOSED_PER_STEP).for_each(|id| self.drop_watcher(id));
        self.closing.extend(Some(rest).filter(|rest| rest.len() > 0));
        true
    }

    /// Adds a watcher and returns its watch ID. The caller must send the `created` response before the next
    /// [`Hub::step`], so that no event precedes it.
    ///
    /// # Errors
    /// [`Refused`] if the watch ID is in use. The stream stays open.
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
        if spec.start_revision > self.revision {
            self.future_starts.insert((stream, spec.start_revision, id));
        }
        let spec = Spec { watch_id, ..spec };
        let mode = if next > self.revision { Mode::Synced } else { Mode::Unsynced };
        if mode == Mode::Unsynced {
            state.unsynced += 1;
            self.first_responses.begin(id);
        }
        self.watchers.insert(
            id,
            Watcher { stream, spec, place: WatcherState::Waiting(next), mode, is_busy: false, told: 0 },
        );
        self.join(id, next, None);
        Ok(watch_id)
    }

    /// The watch ID and key range of each watcher of a stream.
    pub fn ranges(&self, stream: StreamId) -> impl Iterator<Item = (i64, &KeyRange)> {
        let watchers = self.streams.get(&stream).into_iter().flat_map(|stream| &stream.watchers);
        watchers.filter_map(|(watch_id, id)| Some((*watch_id, &self.watchers.get(id)?.spec.range)))
    }

    /// Removes a watcher; false if the stream has none of that id.
    pub fn cancel(&mut self, stream: StreamId, watch_id: i64) -> bool {
        let known = self.streams.get_mut(&stream).and_then(|stream| stream.watchers.remove(&watch_id));
        known.inspect(|id| self.drop_watcher(*id)).is_some()
    }

    /// Resumes delivery to a stream that was full.
    pub fn resume(&mut self, stream: StreamId) {
        let Some(state) = self.streams.get_mut(&stream) else { return };
        state.is_full = false;
        self.schedule(stream);
    }

    /// Arranges the next work for a stream, if it has room.
    fn schedule(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.is_full) else { return };
        if stream.asks && !std::mem::replace(&mut stream.is_asking, true) {
            self.asking.push(id);
        }
        let mut waiting = BTreeSet::new();
        if !stream.has_pending() {
            waiting = std::mem::take(&mut stream.waiting);
            stream.pending.shrink_to_fit();
            stream.reads_from = None;
        }
        let has_lane = waiting.len() > FEW_WATCHERS || !stream.lane.is_empty();
        if (has_lane || stream.has_pending()) && !std::mem::replace(&mut stream.is_scheduled, true) {
            self.resumed.push_back(id);
        }
        for watcher in waiting {
            if let Some(Watcher { place: WatcherState::Waiting(next), .. }) = self.watchers.get(&watcher) {
                self.join(watcher, *next, has_lane.then_some(id));
            }
        }
    }

    /// Queues a response for a watcher of `stream`.
    fn queue(&mut self, stream: StreamId, watcher: WatcherId, response: Pending) {
        let Some(state) = self.streams.get_mut(&stream) else { return };
        if let Pending::Events { outline, mode, .. } = &response {
            state.will_read(outline, *mode);
        }
        state.pending.push_back((watcher, response));
        self.pending += 1;
        self.schedule(stream);
    }

    /// The groups, by next revision, of a stream's lane or of the shared lane; `None` if the stream is closed.
    fn places(&mut self, owner: Option<StreamId>, mode: Mode) -> Option<&mut BTreeMap<i64, GroupId>> {
        match owner {
            Some(stream) => Some(self.streams.get_mut(&stream)?.lane.places(mode)),
            None => Some(self.shared.places(mode)),
        }
    }

    /// Adds a watcher to the group that needs `next` in the lane of `owner`.
    fn join(&mut self, id: WatcherId, next: i64, owner: Option<StreamId>) {
        let (unused, mode) = (self.next_number(), self.watchers[&id].mode);
        let Some(places) = self.places(owner, mode) else { return };
        let group_id = *places.entry(next).or_insert(unused);
        let group = self.groups.entry(group_id).or_insert_with(|| WatcherGroup::new(next, owner, mode));
        self.synced += usize::from(group.keeps_up());
        self.add_to_group(id, group_id);
    }

    fn add_to_group(&mut self, id: WatcherId, group_id: GroupId) {
        if let (Some(watcher), Some(group)) = (self.watchers.get_mut(&id), self.groups.get_mut(&group_id)) {
            self.work += 1;
            watcher.place = WatcherState::In(group_id);
            group.add(id, watcher.stream, &watcher.spec);
        }
    }

    /// Returns a group to a lane after a read, and merges it with any group at the same revision.
    fn settle(&mut self, id: GroupId, mut group: WatcherGroup) {
        if group.len() == 0 {
            return;
        }
        if group.next > self.revision {
            group.owner = None;
            if std::mem::replace(&mut group.mode, Mode::Synced) == Mode::Unsynced {
                group.watchers().for_each(|watcher| self.set_mode(watcher, Mode::Synced));
            }
        }
        if group.keeps_up() {
            self.synced += group.len();
        }
        let there = self.places(group.owner, group.mode).and_then(|places| places.insert(group.next, id));
        let Some((there_id, there)) = there.and_then(|id| self.groups.remove_entry(&id)) else {
            self.groups.insert(id, group);
            return;
        };
        assert_eq!(there.next, group.next, "C17: merging groups neither skips nor repeats a revision");
        let (larger_id, larger, smaller) =
            if there.len() < group.len() { (id, group, there) } else { (there_id, there, group) };
        if let Some(places) = self.places(larger.owner, larger.mode) {
            places.insert(larger.next, larger_id);
        }
        self.groups.insert(larger_id, larger);
        smaller.watchers().for_each(|watcher| self.add_to_group(watcher, larger_id));
    }

    fn set_mode(&mut self, id: WatcherId, mode: Mode) {
        let Some(watcher) = self.watchers.get_mut(&id).filter(|watcher| watcher.mode != mode) else { return };
        watcher.mode = mode;
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return };
        match mode {
            Mode::Synced => stream.unsynced -= 1,
            Mode::Unsynced => stream.unsynced += 1,
        }
    }

    fn drop_watcher(&mut self, id: WatcherId) {
        self.set_mode(id, Mode::Synced);
        self.first_responses.finish(id);
        let Some(watcher) = self.watchers.remove(&id) else { return };
        self.work += 1;
        if self.is_empty() {
            self.release_history();
        }
        self.future_starts.remove(&(watcher.stream, watcher.spec.start_revision, id));
        self.leave(id, watcher.stream, watcher.place, &watcher.spec);
    }

    /// Takes a watcher out of its place.
    fn leave(&mut self, id: WatcherId, stream: StreamId, place: WatcherState, spec: &Spec) {
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.waiting.remove(&id);
            stream.ended -= usize::from(place == WatcherState::Ended);
        }
        self.ended -= usize::from(place == WatcherState::Ended);
        let WatcherState::In(group_id) = place else { return };
        let Some(group) = self.groups.get_mut(&group_id) else { return };
        group.remove(id, stream, spec);
        self.synced -= usize::from(group.keeps_up());
        if group.len() > 0 {
            return;
        }
        let (owner, mode, next) = (group.owner, group.mode, group.next);
        self.groups.remove(&group_id);
        self.suspended.retain(|turn| turn.group != group_id);
        if let Some(places) = self.places(owner, mode).filter(|places| places.get(&next) == Some(&group_id)) {
            places.remove(&next);
        }
    }

    fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }
}

impl std::fmt::Debug for Hub {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Hub(revision {}, {} watchers)", self.revision, self.watchers.len())
    }
}

/// Up to this many watchers of a stream leave and rejoin shared groups whenever it blocks, and so share the reading with other
/// slow streams. For more that is quadratic: they get a lane of their own.
const FEW_WATCHERS: usize = 16;
/// Watchers of a closed stream that one step removes, in about a millisecond (contract C9).
const CLOSED_PER_STEP: usize = 1024;
