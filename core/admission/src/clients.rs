//! Who the clients of a member are, and what each holds on all threads.

use crate::limits::Use;
use crate::pool::{MemoryBudget, Tier};
use crate::write_window::WriteQueue;
use crate::{Account, ClientRules, Rejection};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use stdx::Instant;

/// What is known about the sender of a request. The first field that is present names the client.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin<'a> {
    /// The user of a valid token.
    pub user: Option<&'a str>,
    /// The CN of a verified certificate.
    pub common_name: Option<&'a str>,
    /// Absent on a unix socket.
    pub address: Option<SocketAddr>,
    /// Whether the JSON gateway translates its responses, which multiplies their size.
    pub is_translated: bool,
}

/// All clients of a member, with the limits that they share.
#[derive(Debug)]
pub struct Clients {
    budget: Arc<MemoryBudget>,
    pub(crate) rules: Mutex<Arc<ClientRules>>,
    /// Rises with each change of `rules`; 0 while there have been none.
    pub(crate) rules_version: AtomicU64,
    /// `u64::MAX` is no limit.
    leases_max: AtomicU64,
    table: Mutex<Table>,
    rejections: [AtomicU64; Rejection::REASONS.len()],
}

#[derive(Debug, Default)]
struct Table {
    clients: BTreeMap<Arc<str>, Arc<Client>>,
    last_id: u64,
    /// Entries that the last sweep left.
    swept_len: usize,
}

/// One user, certificate CN or IP address.
///
/// Invariant: it returns only the memory and watchers that it has taken, and the budget counts the same bytes.
#[derive(Debug)]
pub struct Client {
    pub(crate) id: u64,
    name: Arc<str>,
    pub(crate) budget: Arc<MemoryBudget>,
    /// Its own part of the budget's work pool.
    pub(crate) work: AtomicU64,
    /// The part of `work` that is reserved for watch events.
    events: AtomicU64,
    /// The shared buffers that it holds.
    pub(crate) shared: AtomicU64,
    pub(crate) intake: AtomicU64,
    /// Its waiters, by [`Class`].
    pub(crate) waiting: [AtomicU64; 4],
    /// The part of `intake` that is received requests.
    pub(crate) incoming: AtomicU64,
    watchers: AtomicU64,
    /// Leases granted to it since they became scarce.
    scarce_leases: AtomicU64,
    pub(crate) used: Use,
    pub(crate) writes: Mutex<WriteQueue>,
}

/// What memory is wanted for. A client's waiters of one class do not delay those of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    Small,
    Large,
    /// For a stream that has read large events before.
    Events,
    FirstEvents,
}

impl Class {
    pub fn of_events(is_first: bool) -> Self {
        if is_first { Self::FirstEvents } else { Self::Events }
    }

    pub fn tier(self) -> Tier {
        match self {
            Self::Small => Tier::Small,
            Self::Large => Tier::Large,
            Self::Events | Self::FirstEvents => Tier::Urgent,
        }
    }

    /// The divisor of the pool that a client's events may take; `None` if it is not for events.
    fn events_divisor(self) -> Option<u64> {
        match self {
            Self::Small | Self::Large => None,
            Self::Events => Some(2),
            Self::FirstEvents => Some(3),
        }
    }
}

impl Default for Clients {
    /// Without limits.
    fn default() -> Self {
        Self::new(None, ClientRules::default(), None)
    }
}

impl Clients {
    /// `None` is no limit.
    pub fn new(budget_bytes: Option<u64>, rules: ClientRules, leases_max: Option<u64>) -> Self {
        let budget = Arc::new(MemoryBudget::new(budget_bytes));
        let leases_max = AtomicU64::new(leases_max.unwrap_or(u64::MAX));
        let (rules_version, rules) =
            (AtomicU64::new(u64::from(!rules.is_empty())), Mutex::new(Arc::new(rules)));
        Self {
            budget,
            rules,
            rules_version,
            leases_max,
            table: Mutex::default(),
            rejections: Default::default(),
        }
    }

    /// Lets the intake take half as much again. For a default budget, where the real limit is the memory of the process
    /// ([`MemoryBudget::fit_into`]). Call it before any client is opened.
    #[must_use]
    pub fn with_larger_intake(self) -> Self {
        Self { budget: Arc::new(MemoryBudget::new(self.budget.bytes()).with_larger_intake()), ..self }
    }

    /// The default of `--max-leases` for a budget: about as many as Go etcd, at 800 bytes each, holds in twice that memory.
    pub fn default_leases_max(budget_bytes: u64) -> u64 {
        (budget_bytes / BUDGET_BYTES_PER_LEASE).max(LEASES_MAX_MIN)
    }

    /// Changes the limit on leases; `None` is no limit. Those that exist stay.
    pub fn set_leases_max(&self, leases_max: Option<u64>) {
        self.leases_max.store(leases_max.unwrap_or(u64::MAX), Relaxed);
    }

    /// The memory budget.
    pub fn budget(&self) -> &MemoryBudget {
        &self.budget
    }

    /// The memory budget, for a thread that must not keep it alive.
    pub fn weak_budget(&self) -> std::sync::Weak<MemoryBudget> {
        Arc::downgrade(&self.budget)
    }

    /// An account for one connection of the client that `origin` names.
    pub fn open(&self, origin: Origin<'_>, now: Instant) -> Rc<Account> {
        let name = match (origin.user, origin.common_name, origin.address) {
            (Some(user), ..) => format!("user:{user}"),
            (None, Some(name), _) => format!("cn:{name}"),
            (None, None, Some(address)) => address.ip().to_canonical().to_string(),
            (None, None, None) => "unix".to_owned(),
        };
        Account::new(self.client(&name, now), origin)
    }

    pub(crate) fn client(&self, name: &str, now: Instant) -> Arc<Client> {
        let table = &mut *self.table.lock();
        if let Some(client) = table.clients.get(name) {
            return client.clone();
        }
        if table.clients.len() >= IDLE_CLIENTS_MAX.max(2 * table.swept_len) {
            // Forgetting a client must not refill its rate limit.
            table.clients.retain(|_, client| Arc::strong_count(client) > 1 || !client.used.is_rested(now));
            table.swept_len = table.clients.len();
        }
        table.last_id += 1;
        let client = Arc::new(Client::new(table.last_id, name, self.budget.clone()));
        table.clients.insert(client.name.clone(), client.clone());
        client
    }

    /// The clients that hold memory or watchers.
    pub fn holders(&self) -> Vec<Arc<Client>> {
        let table = self.table.lock();
        table.clients.values().filter(|client| client.held_bytes() + client.watchers() > 0).cloned().collect()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Client>> {
        self.table.lock().clients.values().cloned().collect()
    }

    /// Admits a lease grant while the cluster has `leases`. A lease has no owner, so the last quarter of the limit is
    /// shared by grants: a client gets no more of it than it leaves.
    ///
    /// # Errors
    /// [`Rejection::Leases`].
    pub fn admit_lease(&self, client: &Client, leases: u64) -> Result<(), Rejection> {
        let limit = self.leases_max.load(Relaxed);
        let Some(scarce) = leases.checked_sub(limit - limit / 4) else {
            client.scarce_leases.store(0, Relaxed);
            return Ok(());
        };
        // No more of its grants can be alive than there are leases above the threshold.
        let grant =
            |granted: u64| Some(granted.min(scarce) + 1).filter(|own| *own <= limit.saturating_sub(leases));
        let granted = client.scarce_leases.try_update(Relaxed, Relaxed, grant);
        granted.map(drop).map_err(|_| Rejection::Leases { leases, limit })
    }

    /// Counts a rejection that a client was told.
    pub fn count(&self, rejection: Rejection) {
        self.rejections[rejection.position()].fetch_add(1, Relaxed);
    }

    /// How many were counted, by [`Rejection::reason`].
    pub fn rejections(&self) -> impl Iterator<Item = (&'static str, u64)> {
        Rejection::REASONS.into_iter().zip(self.rejections.iter().map(|count| count.load(Relaxed)))
    }
}

impl Client {
    pub(crate) fn new(id: u64, name: &str, budget: Arc<MemoryBudget>) -> Self {
        let [work, events, shared, intake, incoming, watchers, scarce_leases] = Default::default();
        Self {
            id,
            name: name.into(),
            budget,
            work,
            events,
            shared,
            intake,
            waiting: Default::default(),
            incoming,
            watchers,
            scarce_leases,
            used: Use::default(),
            writes: Mutex::default(),
        }
    }

    /// `user:NAME`, `cn:NAME`, an IP address or `unix`; not escaped.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// What it holds of the memory budget.
    pub fn held_bytes(&self) -> u64 {
        self.work_bytes() + self.intake.load(Relaxed)
    }

    /// The same without its intake.
    pub fn work_bytes(&self) -> u64 {
        self.work.load(SeqCst) + self.shared.load(SeqCst)
    }

    /// Its watchers.
    pub fn watchers(&self) -> u64 {
        self.watchers.load(Relaxed)
    }

    /// Counts watchers that were created, or that ended.
    pub fn count_watchers(&self, change: i64) {
        let before = self.watchers.fetch_add(change.cast_unsigned(), Relaxed);
        assert!(before.checked_add_signed(change).is_some(), "only a watcher that was counted ends");
    }

    pub(crate) fn has_room(&self, tier: Tier) -> bool {
        self.budget.work.allows(self.work_bytes(), self.budget.work.used(), tier)
    }

    pub(crate) fn has_waiters(&self, class: Class) -> bool {
        self.waiting[class as usize].load(SeqCst) > 0
    }

    /// Whether [`Client::try_take`] would succeed.
    pub(crate) fn fits(&self, bytes: u64, class: Class) -> bool {
        let pool = &self.budget.work;
        self.events_fit(bytes, class)
            && pool.allows(self.work_bytes() + bytes, pool.used() + bytes, class.tier())
    }

    /// Unread events must leave room for the client's reads.
    pub(crate) fn events_fit(&self, bytes: u64, class: Class) -> bool {
        class.events_divisor().is_none_or(|divisor| {
            let held = self.events.load(SeqCst) + self.shared.load(SeqCst);
            held == 0 || held + bytes <= self.budget.work.capacity() / divisor
        })
    }

    /// Two threads of one client may together exceed its share by one reservation, but never the pool.
    pub(crate) fn try_take(&self, bytes: u64, class: Class) -> bool {
        let is_taken = self.events_fit(bytes, class)
            && self.budget.try_add(&self.budget.work, bytes, self.work_bytes() + bytes, class.tier());
        if is_taken {
            self.count_taken(bytes, class);
        }
        is_taken
    }

    pub(crate) fn take(&self, bytes: u64, class: Class) {
        self.budget.add(&self.budget.work, bytes);
        self.count_taken(bytes, class);
    }

    pub(crate) fn count_taken(&self, bytes: u64, class: Class) {
        self.work.fetch_add(bytes, SeqCst);
        if class.events_divisor().is_some() {
            self.events.fetch_add(bytes, SeqCst);
        }
    }

    pub(crate) fn give_back(&self, bytes: u64, class: Class) {
        assert!(self.work.fetch_sub(bytes, SeqCst) >= bytes, "a client returns only what it holds");
        if class.events_divisor().is_some() {
            self.events.fetch_sub(bytes, SeqCst);
        }
        self.budget.work.subtract(bytes);
        self.budget.queue.serve();
    }

    pub(crate) fn has_intake_room(&self) -> bool {
        self.budget.intake.allows(self.intake.load(Relaxed), self.budget.intake.used(), Tier::Urgent)
    }

    pub(crate) fn try_take_intake(&self, bytes: u64, tier: Tier) -> bool {
        let is_taken =
            self.budget.try_add(&self.budget.intake, bytes, self.intake.load(Relaxed) + bytes, tier);
        if is_taken {
            self.intake.fetch_add(bytes, Relaxed);
        }
        is_taken
    }

    pub(crate) fn take_intake(&self, bytes: u64) {
        self.intake.fetch_add(bytes, Relaxed);
        self.budget.add(&self.budget.intake, bytes);
    }

    pub(crate) fn give_back_intake(&self, bytes: u64) {
        assert!(self.intake.fetch_sub(bytes, Relaxed) >= bytes, "a client returns only what it holds");
        self.budget.intake.subtract(bytes);
    }
}

/// Clients without a connection are forgotten once the table has this many entries.
const IDLE_CLIENTS_MAX: usize = 1024;
const BUDGET_BYTES_PER_LEASE: u64 = 384;
/// The default of `--max-leases` for small budgets.
const LEASES_MAX_MIN: u64 = 250_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str) -> Origin<'_> {
        Origin { user: Some(name), ..Origin::default() }
    }

    #[test]
    fn a_client_is_its_user_else_its_certificate_else_its_address() {
        let clients = Clients::default();
        let name = |origin| clients.open(origin, Instant::ZERO).client().name().to_string();
        let address = Some("[::ffff:192.0.2.1]:4000".parse().unwrap());
        let all = Origin { common_name: Some("api"), address, ..user("bob") };
        assert_eq!(name(all), "user:bob");
        assert_eq!(name(Origin { user: None, ..all }), "cn:api");
        assert_eq!(name(Origin { address, ..Origin::default() }), "192.0.2.1");
        assert_eq!(name(Origin::default()), "unix");
    }

    #[test]
    fn a_flood_of_names_is_forgotten_but_not_a_connected_or_limited_client() {
        let clients = Clients::new(None, "user:limited=1".parse().unwrap(), None);
        let connected = clients.open(user("connected"), Instant::ZERO);
        clients.admit(&clients.open(user("limited"), Instant::ZERO), false, || Instant::ZERO).unwrap();
        (0..10_000).for_each(|number| drop(clients.open(user(&number.to_string()), Instant::ZERO)));
        assert!(clients.table.lock().clients.len() <= IDLE_CLIENTS_MAX);
        assert_eq!(clients.open(user("connected"), Instant::ZERO).client_id(), connected.client_id());
        assert_eq!(
            clients.admit(&clients.open(user("limited"), Instant::ZERO), false, || Instant::ZERO),
            Err(Rejection::Rate)
        );
    }

    #[test]
    fn logging_in_keeps_the_limit_of_a_named_certificate() {
        let clients = Clients::new(None, "cn:batch=1".parse().unwrap(), None);
        let admit = |name| {
            let account = clients.open(Origin { common_name: Some("batch"), ..user(name) }, Instant::ZERO);
            clients.admit(&account, false, || Instant::ZERO)
        };
        assert_eq!((admit("a"), admit("b")), (Ok(()), Err(Rejection::Rate)));
    }

    #[test]
    fn a_flood_of_leases_leaves_some_for_other_clients() {
        let clients = Clients::new(None, ClientRules::default(), Some(1000));
        let mut leases = 0;
        let mut flood = |name: &str| {
            let (account, before) = (clients.open(user(name), Instant::ZERO), leases);
            while clients.admit_lease(account.client(), leases).is_ok() {
                leases += 1;
            }
            leases - before
        };
        assert_eq!([flood("first"), flood("second"), flood("first")], [875, 63, 0]);
        (0..20).for_each(|number| _ = flood(&number.to_string()));
        assert_eq!(leases, 1000);
        // Its leases have expired.
        assert_eq!(clients.admit_lease(clients.open(user("first"), Instant::ZERO).client(), 760), Ok(()));
    }
}
