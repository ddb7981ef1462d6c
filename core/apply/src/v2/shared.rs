//! What other threads see of the v2 store.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use types::{LogIndex, RequestId};
use v2api::v2store::{Change, Error, Event, Store, Watchers};

/// The result of a v2 entry; `SYNC` has no event.
pub type Outcome = Result<Option<Event>, Error>;

/// The published store, its watchers, and the results that requests wait for. It outlives a snapshot install.
#[derive(Default)]
pub struct Shared {
    watchers: Watchers,
    wall_clock: OnceLock<fn() -> i64>,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    used_since: Option<LogIndex>,
    checkpoint: (LogIndex, u64),
    membership_epoch: u64,
    outcomes: BTreeMap<RequestId, Option<Outcome>>,
}

impl Shared {
    /// The store as of the last applied entry.
    pub fn store(&self) -> Store {
        self.watchers.store()
    }

    /// This member's watchers.
    pub fn watchers(&self) -> &Watchers {
        &self.watchers
    }

    /// Sets the source of Unix nanoseconds, once. Apply reads it only for the remaining TTL that events show.
    pub fn set_wall_clock(&self, clock: fn() -> i64) {
        self.wall_clock.get_or_init(|| clock);
    }

    /// An entry by which a client had written to the store; `None` if none ever has.
    pub fn used_since(&self) -> Option<LogIndex> {
        self.inner.lock().used_since
    }

    /// A recent entry, and the store's index after it.
    pub fn checkpoint(&self) -> (LogIndex, u64) {
        self.inner.lock().checkpoint
    }

    pub(super) fn set_checkpoint(&self, checkpoint: (LogIndex, u64)) {
        self.inner.lock().checkpoint = checkpoint;
    }

    /// Rises whenever a member may have joined or restarted.
    pub fn membership_epoch(&self) -> u64 {
        self.inner.lock().membership_epoch
    }

    /// Has apply keep the result of request `id`, for as long as the returned value lives.
    pub fn await_outcome(&self, id: RequestId) -> Awaited<'_> {
        self.inner.lock().outcomes.insert(id, None);
        Awaited { shared: self, id }
    }

    pub(super) fn now(&self) -> Option<i64> {
        self.wall_clock.get().map(|clock| clock())
    }

    pub(super) fn publish(&self, store: &Store, changes: &[Change], used_since: Option<LogIndex>) {
        self.inner.lock().used_since = used_since;
        self.watchers.publish(store, changes);
    }

    pub(super) fn membership_changed(&self) {
        self.inner.lock().membership_epoch += 1;
    }

    pub(super) fn is_awaited(&self, id: RequestId) -> bool {
        self.inner.lock().outcomes.contains_key(&id)
    }

    pub(super) fn complete(&self, id: RequestId, outcome: Outcome) {
        if let Some(slot) = self.inner.lock().outcomes.get_mut(&id) {
            slot.get_or_insert(outcome);
        }
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "v2 store at index {}", self.store().index())
    }
}

/// See [`Shared::await_outcome`].
#[derive(Debug)]
pub struct Awaited<'a> {
    shared: &'a Shared,
    id: RequestId,
}

impl Awaited<'_> {
    /// The result, if the entry was applied.
    pub fn take(self) -> Option<Outcome> {
        self.shared.inner.lock().outcomes.remove(&self.id).flatten()
    }
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        self.shared.inner.lock().outcomes.remove(&self.id);
    }
}
