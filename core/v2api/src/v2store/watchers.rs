//! The watchers of one member, and the store that its readers see.

use crate::v2store::error::{Code, Error};
use crate::v2store::event::{Change, Event};
use crate::v2store::path::{ancestors, clean_path};
use crate::v2store::request::Request;
use crate::v2store::store::Store;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The most watchers of a member.
pub(crate) const WATCHERS_MAX: usize = 100_000;
/// The most undelivered events of a stream. It is closed after them.
pub(crate) const BACKLOG_MAX: usize = 1000;

/// A handle shared by the apply stage and the request handlers.
#[derive(Clone, Debug, Default)]
pub struct Watchers(Arc<Mutex<State>>);

/// The watched path and a serial number.
type Id = (Bytes, u64);

#[derive(Debug, Default)]
struct State {
    store: Store,
    slots: BTreeMap<Id, Slot>,
    serial: u64,
    is_closed: bool,
}

#[derive(Debug)]
struct Slot {
    recursive: bool,
    stream: bool,
    since: u64,
    phase: Phase,
    backlog: VecDeque<Arc<Event>>,
    waker: Option<Waker>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Waiting,
    /// Served from the history. As in etcd, a stream then stays open without further events.
    Replayed,
    Closed,
}

impl Slot {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl Watchers {
    /// Makes `store` visible and notifies the watchers of the `changes` that led to it.
    ///
    /// Events missing from `changes`, as after a snapshot, come from the history. A watcher that needs older ones is closed.
    pub fn publish(&self, store: &Store, changes: &[Change]) {
        let mut state = self.0.lock();
        let previous = std::mem::replace(&mut state.store, store.clone());
        if !state.slots.is_empty() {
            let mut next = previous.index + 1;
            for change in changes {
                state.catch_up(store, next, change.event.etcd_index);
                state.notify(&change.event, &change.removed);
                next = change.event.etcd_index + 1;
            }
            state.catch_up(store, next, store.index + 1);
        }
        // Freeing the previous tree can take long.
        drop(state);
    }

    /// The last published store.
    pub fn store(&self) -> Store {
        self.0.lock().store.clone()
    }

    /// Starts a watch from the request's `path`, `recursive`, `stream` and `since`.
    ///
    /// # Errors
    /// If `since` is older than the history, or there are `WATCHERS_MAX` watchers.
    pub fn watch(&self, request: &Request) -> Result<Watcher, Error> {
        let (path, recursive) = (clean_path(&request.path), request.recursive);
        let mut state = self.0.lock();
        let (start_index, first) = (state.store.index, state.store.history.first_index());
        let since = if request.since == 0 { start_index + 1 } else { request.since };
        if since < first {
            let cause = format!("the requested history has been cleared [{first}/{since}]");
            return Err(Error::new(Code::EventIndexCleared, cause, start_index));
        }
        if state.slots.len() >= WATCHERS_MAX {
            return Err(Error::internal(format!(
                "this member has {WATCHERS_MAX} v2 watchers; close some or use another member"
            )));
        }
        let backlog = VecDeque::from_iter(state.store.history.find(&path, recursive, since).cloned());
        let phase = if backlog.is_empty() { Phase::Waiting } else { Phase::Replayed };
        state.serial += 1;
        let id = (path, state.serial);
        state.slots.insert(
            id.clone(),
            Slot { recursive, stream: request.stream, since: request.since, phase, backlog, waker: None },
        );
        Ok(Watcher { watchers: self.clone(), id, start_index })
    }

    /// The number of watchers that wait for an event.
    pub fn count(&self) -> usize {
        self.0.lock().slots.values().filter(|slot| slot.phase == Phase::Waiting).count()
    }

    /// The number of watches that were ever started.
    pub fn started_count(&self) -> u64 {
        self.0.lock().serial
    }

    /// Ends all present and future watches.
    pub fn close(&self) {
        let mut state = self.0.lock();
        state.is_closed = true;
        state.slots.values_mut().for_each(Slot::wake);
    }
}

impl State {
    /// Delivers the events with indexes in `from..to` from the history.
    fn catch_up(&mut self, store: &Store, from: u64, to: u64) {
        if from >= to {
            return;
        }
        let available = store.history.since(from).next().map_or(to, |event| event.etcd_index.min(to));
        for slot in self.slots.values_mut().filter(|slot| slot.since.max(from) < available) {
            slot.phase = Phase::Closed;
            slot.wake();
        }
        for event in store.history.since(from).take_while(|event| event.etcd_index < to) {
            // The history does not say what a deleted directory held, so every watcher below it is notified.
            let mut removed = Vec::new();
            if event.prev_node.as_ref().is_some_and(|old| old.dir) {
                let prefix = Bytes::from([&event.node.key[..], b"/"].concat());
                let paths = self.slots.range((prefix.clone(), 0)..).map(|((path, _), _)| path.clone());
                removed.extend(paths.take_while(|path| path.starts_with(&prefix)));
                removed.dedup();
            }
            self.notify(event, &removed);
        }
    }

    /// As in etcd, a stream on a deleted key gets the event twice: as removed, and as the event's key.
    fn notify(&mut self, event: &Arc<Event>, removed: &[Bytes]) {
        if event.refresh {
            return;
        }
        let key = &event.node.key;
        for path in removed.iter().chain([key]) {
            self.deliver(event, path, false);
        }
        // Directories above a hidden segment do not see the event.
        let hidden = key.windows(2).rposition(|pair| pair == b"/_");
        for path in ancestors(key).filter(|path| hidden.is_none_or(|at| path.len() > at + 1)) {
            self.deliver(event, &path, true);
        }
    }

    fn deliver(&mut self, event: &Arc<Event>, path: &Bytes, is_ancestor: bool) {
        for (_, slot) in self.slots.range_mut((path.clone(), 0)..=(path.clone(), u64::MAX)) {
            if slot.phase == Phase::Waiting
                && event.etcd_index >= slot.since
                && (slot.recursive || !is_ancestor)
            {
                slot.backlog.push_back(event.clone());
                if !slot.stream || slot.backlog.len() == BACKLOG_MAX {
                    slot.phase = Phase::Closed;
                }
                slot.wake();
            }
        }
    }
}

/// A running watch. Dropping it cancels it.
#[derive(Debug)]
pub struct Watcher {
    watchers: Watchers,
    id: Id,
    start_index: u64,
}

impl Watcher {
    /// The store's index when the watch started.
    pub(crate) fn start_index(&self) -> u64 {
        self.start_index
    }

    /// The value at `path` in the last published store. It does not count as a read in the statistics.
    pub fn value(&self, path: &[u8]) -> Option<Bytes> {
        self.watchers.0.lock().store.tree.get(&clean_path(path))?.value.clone()
    }

    /// The next event, or `None` once the watch is closed.
    pub fn poll_event(&mut self, cx: &Context<'_>) -> Poll<Option<Arc<Event>>> {
        let state = &mut *self.watchers.0.lock();
        let slot = state.slots.get_mut(&self.id).expect("only dropping a watcher removes its slot");
        if slot.backlog.is_empty() && slot.phase != Phase::Closed && !state.is_closed {
            slot.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(slot.backlog.pop_front())
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.watchers.0.lock().slots.remove(&self.id);
    }
}
