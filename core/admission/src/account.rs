//! One connection's access to its client's share.

use crate::clients::{Class, Client, Origin};
use crate::limits::Limits;
use crate::pool::{MemoryBudget, Tier};
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// What one client does on one connection.
///
/// Charges reach the shared counters in whole granules, so a connection with a few small requests touches none of them.
/// Such a connection is served whatever else its client holds.
#[derive(Debug)]
pub struct Account {
    client: Arc<Client>,
    pub(crate) limits: RefCell<Limits>,
    common_name: Option<Arc<str>>,
    address: Option<SocketAddr>,
    is_translated: bool,
    charged: Cell<u64>,
    charged_intake: Cell<u64>,
    keys: Cell<u64>,
    /// Whether the last read of single keys was long or returned much, so that the next waits for a turn before it starts.
    pub has_heavy_gets: Cell<bool>,
    /// The same for reads of ranges, which must not delay the gets on their connection.
    pub has_heavy_lists: Cell<bool>,
}

impl Account {
    pub(crate) fn new(
        client: Arc<Client>,
        Origin { common_name, address, is_translated, .. }: Origin<'_>,
    ) -> Rc<Self> {
        Rc::new(Self {
            client,
            limits: RefCell::default(),
            common_name: common_name.map(Arc::from),
            address,
            is_translated,
            charged: Cell::new(0),
            charged_intake: Cell::new(0),
            keys: Cell::new(0),
            has_heavy_gets: Cell::new(false),
            has_heavy_lists: Cell::new(false),
        })
    }

    /// An account without limits, which belongs to no member's clients.
    pub fn detached() -> Rc<Self> {
        Self::new(Arc::new(Client::new(0, "", Arc::new(MemoryBudget::new(None)))), Origin::default())
    }

    /// Whether it is [`Account::detached`].
    pub fn is_detached(&self) -> bool {
        self.client.id == 0
    }

    /// The client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The budget of its member.
    pub fn budget(&self) -> &MemoryBudget {
        &self.client.budget
    }

    pub(crate) fn shared_client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Whether the JSON gateway translates its responses.
    pub fn is_translated(&self) -> bool {
        self.is_translated
    }

    /// The user of the token with which it was opened.
    pub fn user(&self) -> Option<&str> {
        self.client.name().strip_prefix("user:")
    }

    /// The CN of the connection's verified certificate.
    pub fn common_name(&self) -> Option<&Arc<str>> {
        self.common_name.as_ref()
    }

    /// The other end of the connection.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Tells the clients of a member apart.
    pub fn client_id(&self) -> u64 {
        self.client.id
    }

    /// The memory that a response of `bytes` takes on its way to the socket.
    pub fn in_transit(&self, bytes: usize) -> u64 {
        bytes as u64 * if self.is_translated { TRANSLATED_COPIES } else { 1 }
    }

    /// Whether the connection is charged more than a few small requests, and its client has no room for another.
    pub fn is_exhausted(&self) -> bool {
        self.charged.get() >= GRANULE_BYTES && !self.client.has_room(Tier::Small)
    }

    /// Whether the connection is charged more than a few small requests, and its client can reserve nothing large.
    pub fn is_under_pressure(&self) -> bool {
        self.charged.get() >= GRANULE_BYTES && !self.client.has_room(Tier::Large)
    }

    /// Whether the connection has more than a few RPCs, and its client has no room in the intake for another.
    #[inline]
    pub fn is_flooding(&self) -> bool {
        self.charged_intake.get() >= GRANULE_BYTES && !self.client.has_intake_room()
    }

    /// Whether the client holds so little that its responses may be built ahead of its reading.
    pub fn may_run_ahead(&self) -> bool {
        self.client.has_room(Tier::Ahead)
    }

    /// Whether a response that has not been read for `stalled` must be given up, so that others get its memory. A client that
    /// holds a quarter of what is in use has `grace`, any other twice that.
    pub fn must_yield(&self, stalled: Duration, grace: Duration) -> bool {
        let budget = &self.client.budget;
        let (used, held) = (budget.work.used(), self.client.work_bytes());
        let is_contended = budget.waiting() > 0 || used > budget.work.capacity();
        is_contended && stalled >= if held >= used / 4 { grace } else { 2 * grace }
    }

    /// Counts keys that a request has scanned or deleted.
    pub fn count_keys(&self, keys: usize) {
        self.keys.update(|counted| counted + keys as u64);
    }

    /// The keys counted since the last call.
    pub fn take_keys(&self) -> u64 {
        self.keys.take()
    }

    #[inline]
    fn recharge(&self, is_intake: bool, from: u64, to: u64) {
        let charged = if is_intake { &self.charged_intake } else { &self.charged };
        let before = charged.get();
        let after = before.checked_sub(from).expect("a charge is part of its account") + to;
        charged.set(after);
        let (before, after) = (before / GRANULE_BYTES, after / GRANULE_BYTES);
        let change = after.abs_diff(before) * GRANULE_BYTES;
        match (is_intake, after > before) {
            _ if change == 0 => {}
            (false, true) => self.client.take(change, Class::Small),
            (false, false) => self.client.give_back(change, Class::Small),
            (true, true) => self.client.take_intake(change),
            (true, false) => self.client.give_back_intake(change),
        }
    }
}

/// Memory that exists already, counted until this is dropped.
#[derive(Debug)]
pub struct Charge {
    account: Rc<Account>,
    bytes: u64,
    is_intake: bool,
}

impl Charge {
    /// Charges `bytes` to `account`.
    #[inline]
    pub fn new(account: Rc<Account>, bytes: u64) -> Self {
        account.recharge(false, 0, bytes);
        Self { account, bytes, is_intake: false }
    }

    /// Charges `bytes` to the intake of `account`.
    #[inline]
    pub fn intake(account: Rc<Account>, bytes: u64) -> Self {
        account.recharge(true, 0, bytes);
        Self { account, bytes, is_intake: true }
    }

    /// Changes the amount.
    #[inline]
    pub fn set(&mut self, bytes: u64) {
        self.account.recharge(self.is_intake, std::mem::replace(&mut self.bytes, bytes), bytes);
    }

    /// The amount.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The account that is charged.
    pub fn account(&self) -> &Rc<Account> {
        &self.account
    }
}

impl Drop for Charge {
    #[inline]
    fn drop(&mut self) {
        self.set(0);
    }
}

/// About what a connection's buffers take anyway.
const GRANULE_BYTES: u64 = 32 << 10;
/// The message, its bytes in the translator, and the JSON.
const TRANSLATED_COPIES: u64 = 3;
