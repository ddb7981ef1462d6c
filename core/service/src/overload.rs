//! Admission of RPCs: rate limits and the memory budget (contract C29).

use crate::{Caller, Error, Event, Host, Result};
use admission::{Account, Clients, Incoming, QueuedWrite, Rejection, Reservation};
use apply::DeferredResponses;
use node::EarlyReads;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use types::Code;

/// What the threads of a member share to protect it from its clients. It outlives a snapshot install.
#[derive(Default)]
pub struct Overload {
    /// The clients' limits and memory use.
    pub clients: Clients,
    /// The hard limit of the write buffer, below which large writes are throttled; `None` without a memory budget.
    buffer_bytes: Option<AtomicU64>,
    pub(crate) responses: Arc<DeferredResponses>,
    pub(crate) early_reads: Arc<EarlyReads>,
    /// The earliest time for the next [`crate::kubernetes::make_way`], in nanoseconds.
    pub(crate) next_way_at: AtomicU64,
}

impl Overload {
    /// With the limits of `clients`, for a member whose write buffer has `buffer`.
    pub fn new(clients: Clients, buffer: &backend::Limits) -> Self {
        let buffer_bytes = clients.budget().bytes().map(|_| AtomicU64::new(buffer.bytes_hard as u64));
        Self { clients, buffer_bytes, ..Self::default() }
    }

    /// Follows a change of the write buffer's limits.
    pub fn set_buffer(&self, buffer: &backend::Limits) {
        self.buffer_bytes.iter().for_each(|bytes| bytes.store(buffer.bytes_hard as u64, Relaxed));
    }

    /// For [`node::Links::offload`].
    pub fn offload(&self) -> (Arc<DeferredResponses>, Arc<EarlyReads>) {
        (self.responses.clone(), self.early_reads.clone())
    }
}

/// Whether the RPC renews leases, reports status or health, or is one of oxetcd's own. Such RPCs are exempt from the
/// rate limit, and up to `ESSENTIAL_IN_FLIGHT_MAX` per connection from the memory check.
pub fn is_essential(path: &str) -> bool {
    matches!(path, "/etcdserverpb.Lease/LeaseKeepAlive" | "/etcdserverpb.Maintenance/Status")
        || path.starts_with("/grpc.health.v1.Health/")
        || path.starts_with("/oxetcd.")
}

/// Admits the start of an RPC on a connection that has `in_flight` others.
///
/// # Errors
/// `too many requests`, or that the client is blocked.
#[inline]
pub fn admit(host: &impl Host, account: &Account, path: &str, in_flight: usize) -> Result<()> {
    let is_essential = is_essential(path);
    let admitted = if account.is_flooding() && !(is_essential && in_flight < ESSENTIAL_IN_FLIGHT_MAX) {
        Err(Rejection::Memory)
    } else {
        host.overload().clients.admit(account, is_essential, || host.now())
    };
    admitted.map_err(|rejection| {
        let error = reject(host, account, rejection);
        // On any other code Go's client gives its watchers up instead of resuming them.
        let may_resume = path == "/etcdserverpb.Watch/Watch" && rejection != Rejection::Blocked;
        if may_resume { Error { code: Code::Unavailable, ..error } } else { error }
    })
}

/// Counts and logs a rejection; returns the client's error.
#[cold]
pub fn reject(host: &impl Host, account: &Account, rejection: Rejection) -> Error {
    host.overload().clients.count(rejection);
    host.record(Event::Rejected(account.client().name(), rejection));
    rejection.into()
}

/// Admits a write that stores data. A peak in memory use, such as a large commit, is waited out.
///
/// # Errors
/// RESOURCE_EXHAUSTED while the member's memory is full.
pub(crate) async fn admit_data(host: &impl Host) -> Result<()> {
    let (clients, began) = (&host.overload().clients, host.now());
    while clients.budget().is_memory_full() {
        if host.since(began) >= FULL_WAIT {
            clients.count(Rejection::Memory);
            return Err(Error::new(Code::ResourceExhausted, MEMORY_FULL));
        }
        host.sleep(FULL_WAIT / 40).await;
    }
    Ok(())
}

/// The error of a write that would store more than fits into the member's memory. It was not proposed.
pub const MEMORY_FULL: &str =
    "etcdserver: the member's memory is full of stored keys; delete keys and compact, or give it more memory";

impl<H: Host> Caller<H> {
    /// See [`reject`].
    pub fn reject(&self, rejection: Rejection) -> Error {
        reject(self.host(), &self.account, rejection)
    }

    /// Reserves `bytes` of the memory budget, after a wait if need be.
    ///
    /// # Errors
    /// One that names the limit; `too many requests` if the process is too short of memory.
    pub async fn reserve(&self, bytes: u64) -> Result<Reservation> {
        let mut memory = Reservation::new(&self.account);
        memory.wait_for(bytes).await.map_err(|rejection| self.reject(rejection))?;
        Ok(memory)
    }

    /// Counts the request of a stream against the client's limit on bytes.
    ///
    /// # Errors
    /// `too many requests`.
    pub fn admit_bytes(&self, bytes: usize) -> Result<()> {
        self.account.admit_bytes(bytes, self.now()).map_err(|rejection| self.reject(rejection))
    }

    /// Reserves what a request of `bytes` takes until it is applied. A large one then waits until it can be proposed without
    /// holding up reads. Errors as [`Caller::reserve`].
    pub async fn admit_request(&self, bytes: usize) -> Result<RequestMemory> {
        let (bytes, mut message) = (bytes as u64, Incoming::new(self.account.clone()));
        message.try_set(bytes).map_err(|rejection| self.reject(rejection))?;
        let mut place = None;
        if let Some(buffer_bytes) =
            self.overload().buffer_bytes.as_ref().filter(|_| bytes >= LARGE_WRITE_BYTES)
        {
            let buffer_bytes = buffer_bytes.load(Relaxed);
            self.await_window(place.insert(QueuedWrite::new(&self.account, bytes)), buffer_bytes).await;
        }
        // Capped at one client's share, so that any request that was received can be served, if necessary alone.
        let copies = (REQUEST_COPIES * bytes).min(self.overload().clients.budget().share_bytes());
        Ok(RequestMemory { _copies: self.reserve(copies).await?, _message: message, _place: place })
    }

    async fn await_window(&self, write: &QueuedWrite, buffer_bytes: u64) {
        let (window, began) = (WRITE_WINDOW_BYTES.min(buffer_bytes / 8), self.now());
        poll_fn(|cx| write.poll_within(window, cx)).await;
        // If the write buffer fills up, apply waits for the disk and reads wait for apply, so wait for room first. Only
        // the few writes in the window poll here. If the disk hangs, they are proposed after the request timeout, and
        // time out as in etcd.
        let has_room =
            || self.published().is_none_or(|view| view.state.buffered_bytes + 2 * window < buffer_bytes);
        while !has_room() && self.since(began) < self.settings().request_timeout {
            self.sleep(WRITE_POLL).await;
        }
    }

    /// How many bytes of a response to copy in the first pass. This is less than `copied_max` for a client that already
    /// holds much memory, unless `copied_max` is `usize::MAX`, which means that the response cannot be streamed.
    pub(crate) fn copied_max(&self, copied_max: usize) -> usize {
        let is_ample = copied_max == usize::MAX || self.account.may_run_ahead();
        if is_ample { copied_max } else { copied_max.min(SCARCE_COPIED_BYTES_MAX) }
    }
}

/// What an admitted request holds until it ends.
pub struct RequestMemory {
    _message: Incoming,
    _copies: Reservation,
    _place: Option<QueuedWrite>,
}

/// The memory reserved for the watchers of one stream.
///
/// Invariant: each watcher is counted for its client, and has its memory, from its creation until its end.
pub struct WatcherMemory {
    account: Rc<Account>,
    memory: Reservation,
    watchers: i64,
    /// The bytes reserved beyond [`WATCHER_BYTES`] for long keys, by watch ID.
    long_keys: BTreeMap<i64, u64>,
}

impl WatcherMemory {
    /// An empty reservation, for a new stream.
    pub fn new(account: &Rc<Account>) -> Self {
        Self {
            account: account.clone(),
            memory: Reservation::intake(account),
            watchers: 0,
            long_keys: BTreeMap::new(),
        }
    }

    /// Keeps `memory` until the watcher is cancelled or the stream ends.
    pub fn created(&mut self, watch_id: i64, memory: Reservation) {
        if memory.bytes() > WATCHER_BYTES {
            *self.long_keys.entry(watch_id).or_default() += memory.bytes() - WATCHER_BYTES;
        }
        self.memory.merge(memory);
        self.count(1);
    }

    /// Gives back the memory of a watcher that was created.
    pub fn cancelled(&mut self, watch_id: i64) {
        let bytes = WATCHER_BYTES + self.long_keys.remove(&watch_id).unwrap_or(0);
        assert!(self.watchers > 0, "a watcher ends once");
        self.memory.shrink_to(self.memory.bytes().checked_sub(bytes).expect("a watcher has its memory"));
        self.count(-1);
    }

    fn count(&mut self, change: i64) {
        self.watchers += change;
        self.account.client().count_watchers(change);
    }
}

/// See [`WatcherMemory::reserve`].
pub(crate) fn reserve_watcher(
    caller: &Caller<impl Host>,
    account: &Rc<Account>,
    key_bytes: usize,
) -> Result<Reservation> {
    let mut memory = Reservation::intake(account);
    let bytes = WATCHER_BYTES + key_bytes.saturating_sub(SHORT_KEY_BYTES) as u64;
    memory.try_add(bytes).map(|()| memory).map_err(|rejection| caller.reject(rejection))
}

impl Drop for WatcherMemory {
    fn drop(&mut self) {
        self.count(-self.watchers);
    }
}

/// How often a request is copied: into the Raft entry, the WAL batch and the write buffer.
const REQUEST_COPIES: u64 = 3;
/// The size from which a write counts against the write window. Smaller ones are bounded by the limit on unapplied
/// entries.
const LARGE_WRITE_BYTES: u64 = 32 << 10;
/// The bytes of large writes that one client may have in flight.
const WRITE_WINDOW_BYTES: u64 = 4 << 20;
const SCARCE_COPIED_BYTES_MAX: usize = 16 << 10;
const FULL_WAIT: Duration = Duration::from_secs(2);
const WRITE_POLL: Duration = Duration::from_millis(1);
/// The memory of a watcher with a short key, in the hub, its stream and its group.
const WATCHER_BYTES: u64 = 640;
const SHORT_KEY_BYTES: usize = 32;
/// The RPCs in flight on one connection beyond which even essential ones can be rejected.
const ESSENTIAL_IN_FLIGHT_MAX: usize = 65_536;
