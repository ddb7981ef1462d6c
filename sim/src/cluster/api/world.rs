//! What the simulated clients and hosts share with the cluster's loop.

use super::Summary;
use super::executor::{Executor, TaskId};
use super::host::SimHost;
use super::invariants::Invariants;
use super::overload::Limits;
use crate::cluster::Plan;
use crate::cluster::clients::Clients;
use crate::machine::Delay;
use service::{Clock, TokenKind};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use stdx::prng::Prng;
use types::{MemberId, RequestId};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Setup,
    /// One member fails at a time; network and disks are good otherwise.
    SingleFaults,
    /// All faults at once, and membership changes.
    Chaos,
    Recovery,
    /// No faults: every request gets a response.
    Calm,
}

/// The RPC that a client's task is in.
pub struct Rpc {
    pub method: &'static str,
    pub proposed: Vec<RequestId>,
    pub record: super::audit_log::Record,
}

/// The network between the peer ports, as the cluster's loop has it now.
pub struct Links {
    pub cut: Vec<(MemberId, MemberId)>,
    pub delay: Delay,
    /// Of a thousand.
    pub lost: u64,
}

pub struct World {
    pub executor: Executor,
    pub tokens: TokenKind,
    pub limits: Limits,
    pub rng: RefCell<Prng>,
    /// The running processes, by their place in the cluster.
    pub hosts: RefCell<BTreeMap<usize, Rc<SimHost>>>,
    /// Those that have ended, for the final audit.
    pub ended_hosts: RefCell<Vec<Rc<SimHost>>>,
    /// The audit logs of the processes that have no host yet.
    pub audit_logs: RefCell<BTreeMap<usize, super::audit_log::AuditLog>>,
    pub links: RefCell<Links>,
    /// The member that started last at a peer URL, in runs in which several use the same one.
    pub addresses: RefCell<BTreeMap<String, MemberId>>,
    /// The peer URLs that do not lead a member's new connections to that one.
    pub detours: RefCell<BTreeMap<(MemberId, String), super::peers::Detour>>,
    pub rpcs: RefCell<BTreeMap<TaskId, Rpc>>,
    pub history: RefCell<Clients>,
    pub invariants: RefCell<Invariants>,
    pub v2: RefCell<super::v2::Stores>,
    pub summary: RefCell<Summary>,
    /// The peer URLs at which a process without a member waits to be added, and until when it is known to.
    pub waiting: RefCell<BTreeMap<String, u64>>,
    /// Whether the operator may change the members. It does not know which of them lack their data.
    pub changes_members: Cell<bool>,
    /// Clients begin nothing new.
    pub has_stopped: Cell<bool>,
    /// See [`crate::excuses::SHORT_RAFT_LOG`].
    pub has_short_raft_log: Cell<bool>,
    /// That has happened to a write of the setup, which cannot go on without its outcome.
    pub is_setup_cut_short: Cell<bool>,
    /// Only one episode runs, so nothing else explains an error.
    pub is_quiet: Cell<bool>,
    /// The run ends with five idle minutes.
    pub ages: bool,
    pub has_auto_maintenance: Cell<bool>,
    /// The member whose hashes are wrong, as its peers see them.
    pub has_wrong_hashes: Cell<Option<MemberId>>,
    phase: Cell<Phase>,
    serial: Cell<u64>,
    violation: RefCell<Option<String>>,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut rng = Prng::new(!seed);
        Self {
            executor: Executor::default(),
            tokens: if rng.chance(1, 3) { TokenKind::Jwt } else { TokenKind::Simple },
            limits: Limits::draw(&mut rng),
            rng: RefCell::new(rng),
            ended_hosts: RefCell::default(),
            audit_logs: RefCell::default(),
            hosts: RefCell::default(),
            links: RefCell::new(Links { cut: Vec::new(), delay: Plan::good_network(), lost: 0 }),
            addresses: RefCell::default(),
            detours: RefCell::default(),
            rpcs: RefCell::default(),
            history: RefCell::new(Clients::new(1, Default::default())),
            invariants: RefCell::default(),
            v2: RefCell::default(),
            summary: RefCell::default(),
            waiting: RefCell::default(),
            has_stopped: Cell::new(false),
            changes_members: Cell::new(true),
            has_short_raft_log: Cell::new(false),
            is_setup_cut_short: Cell::new(false),
            is_quiet: Cell::new(false),
            ages: seed.is_multiple_of(30),
            has_auto_maintenance: Cell::new(false),
            has_wrong_hashes: Cell::new(None),
            phase: Cell::new(Phase::Setup),
            serial: Cell::new(1),
            violation: RefCell::default(),
        }
    }

    pub fn phase(&self) -> Phase {
        self.phase.get()
    }

    pub fn enter(&self, phase: Phase) {
        self.phase.set(phase);
    }

    pub fn now(&self) -> u64 {
        self.executor.now().as_nanos()
    }

    pub fn below(&self, bound: u64) -> u64 {
        self.rng.borrow_mut().below(bound)
    }

    pub fn pick<T>(&self, choices: impl IntoIterator<Item = T>) -> Option<T> {
        let choices: Vec<T> = choices.into_iter().collect();
        let position = self.below(choices.len().max(1) as u64);
        choices.into_iter().nth(usize::try_from(position).ok()?)
    }

    /// A number that was not used before.
    pub fn serial(&self) -> u64 {
        self.serial.replace(self.serial.get() + 1)
    }

    /// Sleeps up to `max_ms`; returns whether clients go on.
    pub async fn think(&self, max_ms: u64) -> bool {
        self.executor.sleep(Duration::from_millis(1 + self.below(max_ms))).await;
        !self.has_stopped.get()
    }

    /// As [`World::think`], before a client's next request. A recovery can take minutes, so it gets a tenth of the load.
    pub async fn next_turn(&self, max_ms: u64) -> bool {
        while self.think(max_ms).await && self.phase() == Phase::Recovery && self.below(10) > 0 {}
        !self.has_stopped.get()
    }

    /// Counts a situation that runs must reach.
    pub fn reach(&self, what: &'static str) {
        *self.summary.borrow_mut().reached.entry(what).or_default() += 1;
    }

    /// Ends the run at its next step.
    pub fn violate(&self, what: String) {
        self.violation.borrow_mut().get_or_insert(what);
    }

    pub fn check(&self) -> Result<(), String> {
        self.violation.take().map_or(Ok(()), Err)
    }

    /// Tasks and hosts refer to the world, so it is not freed without this.
    pub fn shut_down(&self) {
        self.executor.clear();
        self.hosts.take();
        self.ended_hosts.take();
    }
}
