//! The limits of a run, a client that fills the memory budget, and what must hold of both (contract C29).

use super::World;
use super::host::SimHost;
use admission::{BUDGET_BYTES_MIN, Charge, Clients, Origin, Rejection, Reservation};
use service::wait::timeout;
use service::watch::WatchHost;
use service::{Clock, Host};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;
use stdx::prng::Prng;

/// The only user with a rate limit.
const LIMITED: &str = "user:app";
/// RPCs that no limit rejects on a connection that holds little.
const ESSENTIAL: [&str; 2] = ["LeaseKeepAlive", "Status"];

/// The flags that all members of a run have.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    budget_bytes: Option<u64>,
    rate: Option<u32>,
    pub leases_max: Option<u64>,
    /// Larger responses are streamed.
    pub whole_bytes_max: usize,
    pub view: mvcc::ViewBudget,
}

impl Limits {
    pub fn draw(rng: &mut Prng) -> Self {
        let growth_bytes = if rng.chance(1, 4) { 16 << 10 } else { mvcc::ViewBudget::default().growth_bytes };
        Self {
            budget_bytes: rng.chance(3, 4).then_some(BUDGET_BYTES_MIN),
            rate: rng.chance(1, 3).then(|| 6 + u32::try_from(rng.below(10)).expect("it is small")),
            leases_max: rng.chance(1, 4).then_some(32),
            whole_bytes_max: if rng.chance(3, 4) { 1 << 10 } else { 256 << 10 },
            view: mvcc::ViewBudget { growth_bytes, ..mvcc::ViewBudget::default() },
        }
    }

    /// Whether a large response may outlive its view.
    pub fn has_tight_views(&self) -> bool {
        self.view != mvcc::ViewBudget::default()
    }

    pub fn clients(&self) -> Clients {
        let rates = self.rate.map(|rate| format!("{LIMITED}={rate}")).unwrap_or_default();
        Clients::new(self.budget_bytes, rates.parse().expect("it is well-formed"), self.leases_max)
    }
}

/// What a host has admitted.
#[derive(Default)]
pub struct Admitted {
    pub proposals: Cell<i64>,
    /// Since when stored keys fill the memory.
    pub full_since: Cell<Option<u64>>,
    /// The times of the last RPCs of each client with a rate limit.
    times: RefCell<BTreeMap<u64, VecDeque<u64>>>,
}

impl SimHost {
    /// A burst of one second and then the rate: at most twice the rate in any second.
    pub fn note_admitted(&self, account: &admission::Account, method: &str) {
        let Some(rate) = self.world.limits.rate else { return };
        if &**account.client().name() != LIMITED || ESSENTIAL.contains(&method) {
            return;
        }
        let mut times = self.admitted.times.borrow_mut();
        let times = times.entry(account.client_id()).or_default();
        times.push_back(self.now().as_nanos());
        times.retain(|at| self.world.now() - at < crate::cluster::SECOND_NS);
        if times.len() > 2 * rate as usize {
            self.world
                .violate(format!("{} RPCs are admitted within a second at a limit of {rate}", times.len()));
        }
    }

    pub fn note_rejected(&self, client: &str, rejection: Rejection) {
        let (world, limits) = (&self.world, self.world.limits);
        let (name, has_limit) = match rejection {
            Rejection::Memory | Rejection::TooLarge { .. } => {
                ("memory rejection", limits.budget_bytes.is_some())
            }
            Rejection::Rate => ("rate rejection", limits.rate.is_some() && client.ends_with(":app")),
            Rejection::Leases { .. } => ("lease rejection", limits.leases_max.is_some()),
            Rejection::Blocked | Rejection::Quota => ("rejection by a rule that no client has", false),
        };
        world.reach(name);
        let method = world.rpcs.borrow().get(&world.executor.current()).map(|rpc| rpc.method);
        if !has_limit || method.is_some_and(|method| ESSENTIAL.contains(&method)) {
            world.violate(format!("{method:?} of {client} is rejected with {rejection:?} under {limits:?}"));
        }
    }

    /// While the memory is full no put is proposed, and only requests that store data are rejected, before their proposal.
    pub fn check_full_memory(&self, rpc: &super::world::Rpc, began: u64, error: Option<&service::Error>) {
        let (method, has_proposed) = (rpc.method, !rpc.proposed.is_empty());
        let was_full = self.admitted.full_since.get().is_some_and(|since| since < began);
        if was_full && has_proposed && ["Put", "LeaseGrant"].contains(&method) {
            self.world.violate(format!("{method} is proposed although the memory is full"));
        }
        if error.is_some_and(|error| error.message == service::overload::MEMORY_FULL) {
            self.world.reach("full memory");
            if ["Range", "DeleteRange", "Compact", "LeaseRevoke", "LeaseKeepAlive"].contains(&method) {
                self.world.violate(format!("{method} is rejected because the memory is full"));
            }
        }
    }

    /// Holds between any two steps of tasks.
    pub fn audit(&self) -> Result<(), String> {
        let clients = &self.overload().clients;
        clients.audit().map_err(|imbalance| imbalance.to_string())?;
        if clients.budget().waiting() > 0 {
            self.world.reach("wait for memory");
        }
        let counted: u64 = clients.holders().iter().map(|client| client.watchers()).sum();
        // An injected read error removes watchers from the hub at once, and their streams' tasks release the charges in
        // later steps. The allowance for them shrinks with the charges, so that it cannot hide a later leak.
        let uncovered = (counted as usize).saturating_sub(self.watching.watchers.get());
        self.watching.failed.update(|failed| failed.min(uncovered));
        match (self.watching.watchers.get() + self.watching.failed.get()) as u64 {
            watchers if watchers < counted => {
                Err(format!("clients are charged for {counted} of {watchers} watchers"))
            }
            _ => Ok(()),
        }
    }

    /// Holds once all clients are gone, also for a process that has crashed.
    pub fn audit_idle(&self) -> Result<(), String> {
        self.overload().clients.audit_idle().map_err(|imbalance| format!("without clients {imbalance}"))?;
        match (self.admitted.proposals.get(), self.watching.watchers.get(), self.sessions().is_empty()) {
            (0, 0, true) => Ok(()),
            left => Err(format!(
                "without clients the pending proposals, watchers and lack of streams are {left:?}"
            )),
        }
    }
}

/// From time to time, clients that read nothing fill the budget of every member. Then stored keys may fill the memory of one.
pub async fn flood(world: Rc<World>) {
    while world.limits.budget_bytes.is_some() && world.think(12_000).await {
        let hosts: Vec<_> = world.hosts.borrow().values().cloned().collect();
        let held: Vec<_> = hosts.iter().map(|host| fill(host)).collect();
        world.think(4000).await;
        drop(held);
        if let Some(host) = world.pick(hosts.iter()).filter(|_| world.below(4) == 0) {
            let budget = host.overload().clients.budget();
            host.admitted
                .full_since
                .set(budget.check_stored(1 << 30, 1 << 30).then(|| host.now().as_nanos()));
            world.think(5000).await;
            host.admitted.full_since.set(budget.check_stored(1 << 30, 0).then(|| host.now().as_nanos()));
        }
    }
}

/// Small requests that each end soon keep the budget of a member full. A large request is served all the same.
pub async fn turnover(world: Rc<World>) {
    const STREAMS: u64 = 64;
    const HOLD_MS: u64 = 50;
    let Some(host) = world.pick(world.hosts.borrow().values().cloned()) else { return };
    let Some(budget_bytes) = world.limits.budget_bytes else { return };
    let open = |number: u64| {
        let user = format!("stream{number}");
        host.overload().clients.open(Origin { user: Some(&user), ..Origin::default() }, host.now())
    };
    let (users, has_ended) = (1 + world.below(4), Rc::new(Cell::new(false)));
    for number in 0..STREAMS {
        let (world, account, has_ended) = (world.clone(), open(number % users), has_ended.clone());
        host.spawn(async move {
            while !has_ended.get() {
                let mut memory = Reservation::new(&account);
                let _ = memory.wait_for((1 << 20) - world.below(1 << 19)).await;
                world.think(HOLD_MS).await;
            }
        });
    }
    world.think(HOLD_MS).await;
    // Of one of those clients, or of another.
    let (mut memory, bytes) =
        (Reservation::new(&open(world.below(2 * users))), budget_bytes / 2 - world.below(8 << 20));
    // Each line of waiters may have one turn before it.
    let bound = Duration::from_millis((users + 2) * HOLD_MS);
    match timeout(&*host, bound, memory.wait_for(bytes)).await {
        Some(Ok(())) => world.reach("large request among small ones"),
        outcome => {
            world.violate(format!("a request for {bytes} bytes starves among small ones: {outcome:?}"))
        }
    }
    has_ended.set(true);
}

fn fill(host: &SimHost) -> (Vec<Reservation>, Option<Charge>) {
    let (clients, mut reserved) = (&host.overload().clients, Vec::new());
    let open = |user: &str| clients.open(Origin { user: Some(user), ..Origin::default() }, host.now());
    for number in 0..1 + host.world.below(8) {
        let mut memory = Reservation::new(&open(&format!("flood{number}")));
        for bytes in [1 << 20, 32 << 10, 1 << 10] {
            while memory.try_add(bytes).is_ok() {}
        }
        reserved.push(memory);
    }
    let work: u64 = reserved.iter().map(Reservation::bytes).sum();
    // Their watchers.
    for number in 0..host.world.below(8) {
        let mut memory = Reservation::intake(&open(&format!("flood{number}")));
        for bytes in [1 << 20, 32 << 10, 256] {
            while memory.try_add(bytes).is_ok() {}
        }
        reserved.push(memory);
    }
    let budget = clients.budget();
    let for_clients = budget.bytes().unwrap_or(0) / 4 * 3;
    if work > for_clients {
        host.world.violate(format!("reservations exceed the {for_clients} bytes that clients may hold"));
    }
    // Unread responses are charged whether or not there is room.
    let unread = (host.world.below(2) == 0).then(|| Charge::new(open("flood0"), 8 << 20));
    if budget.used_bytes() - budget.intake_bytes() + (16 << 10) > for_clients {
        host.world.reach("full budget");
    }
    (reserved, unread)
}
