//! Admission of RPCs: rate limits and the memory budget (contract C29).

use crate::{Caller, Error, Event, Host, Result};
use admission::{Account, Clients, Incoming, Rejection, Reservation};
use apply::DeferredResponses;
use node::EarlyReads;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// What the threads of a member share to protect it from its clients. It outlives a snapshot install.
#[derive(Default)]
pub struct Overload {
    /// Their limits, and what they hold.
    pub clients: Clients,
    pub(crate) responses: Arc<DeferredResponses>,
    pub(crate) early_reads: Arc<EarlyReads>,
}

impl Overload {
    /// With the limits of `clients`.
    pub fn new(clients: Clients) -> Self {
        Self { clients, ..Self::default() }
    }

    /// To be called after each boot of the member.
    pub fn attach(&self, member: &mut node::Member) {
        member.share(self.responses.clone(), self.early_reads.clone());
    }
}

/// Whether the RPC with this path keeps leases alive or tells how the member is. No limit rejects or delays it.
pub fn is_essential(path: &str) -> bool {
    matches!(path, "/etcdserverpb.Lease/LeaseKeepAlive" | "/etcdserverpb.Maintenance/Status")
        || path.starts_with("/grpc.health.v1.Health/")
        || path.starts_with("/oxetcd.Usage/")
}

/// Admits the start of an RPC on a connection that has `in_flight` others.
///
/// # Errors
/// `too many requests`.
#[inline]
pub fn admit(host: &impl Host, account: &Account, path: &str, in_flight: usize) -> Result<()> {
    let is_essential = is_essential(path);
    if account.is_exhausted() && !(is_essential && in_flight < ESSENTIAL_IN_FLIGHT_MAX) {
        return Err(reject(host, account, Rejection::Memory));
    }
    if is_essential {
        return Ok(());
    }
    account.admit_rate(|| host.now()).map_err(|rejection| reject(host, account, rejection))
}

/// Counts and logs a rejection; returns the client's error.
#[cold]
pub fn reject(host: &impl Host, account: &Account, rejection: Rejection) -> Error {
    host.overload().clients.count(rejection);
    host.record(Event::Rejected(account.client().name(), rejection));
    rejection.into()
}

impl<H: Host> Caller<H> {
    /// See [`reject`].
    pub fn reject(&self, rejection: Rejection) -> Error {
        reject(self.host(), &self.account, rejection)
    }

    /// Reserves `bytes` of the memory budget, after a brief wait if need be.
    ///
    /// # Errors
    /// `too many requests`, or one that names the limit.
    pub async fn reserve(&self, bytes: u64) -> Result<Reservation> {
        let mut memory = Reservation::new(&self.account);
        memory.cover(bytes, |pause| self.sleep(pause)).await.map_err(|rejection| self.reject(rejection))?;
        Ok(memory)
    }

    /// Reserves what a request of `bytes` takes until it is applied. Errors as [`Caller::reserve`].
    pub async fn reserve_request(&self, bytes: usize) -> Result<Reservation> {
        let mut memory = Reservation::new(&self.account);
        let needed = REQUEST_COPIES * bytes as u64;
        if memory.try_cover(needed).is_ok() {
            return Ok(memory);
        }
        let mut waiting = Incoming::new(self.account.clone());
        waiting.try_set(bytes as u64).map_err(|rejection| self.reject(rejection))?;
        self.reserve(needed).await
    }
}

/// What the watchers of one stream hold.
pub struct WatcherMemory {
    account: Rc<Account>,
    memory: Reservation,
    watchers: i64,
    /// By watch ID, the keys that [`WATCHER_BYTES`] does not cover.
    long_keys: BTreeMap<i64, u64>,
}

impl WatcherMemory {
    /// Of a stream without watchers.
    pub fn new(account: &Rc<Account>) -> Self {
        Self {
            account: account.clone(),
            memory: Reservation::new(account),
            watchers: 0,
            long_keys: BTreeMap::new(),
        }
    }

    /// Reserves memory for a watcher whose key and range end have `key_bytes`.
    ///
    /// # Errors
    /// `too many requests`.
    pub async fn reserve(&self, caller: &Caller<impl Host>, key_bytes: usize) -> Result<Reservation> {
        let mut memory = Reservation::new(&self.account);
        let bytes = WATCHER_BYTES + key_bytes.saturating_sub(SHORT_KEY_BYTES) as u64;
        let added = memory.add(bytes, |pause| caller.sleep(pause)).await;
        added.map(|()| memory).map_err(|rejection| caller.reject(rejection))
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
        self.memory.shrink_to(self.memory.bytes() - bytes);
        self.count(-1);
    }

    fn count(&mut self, change: i64) {
        self.watchers += change;
        self.account.client().count_watchers(change);
    }
}

impl Drop for WatcherMemory {
    fn drop(&mut self) {
        self.count(-self.watchers);
    }
}

/// The message, the Raft entry, the WAL batch and the write buffer.
const REQUEST_COPIES: u64 = 4;
/// In its stream, its group and the queue of a stream that is not read.
const WATCHER_BYTES: u64 = 1024;
const SHORT_KEY_BYTES: usize = 128;
/// Beyond this, essential RPCs are a flood themselves.
const ESSENTIAL_IN_FLIGHT_MAX: usize = 65_536;
