//! What every net thread knows of the running member.

use crate::shared::logins::Logins;
use crate::shared::proposer::Proposer;
use crate::shared::stats::Stats;
use apply::auth::Tokens;
use apply::lease::Lessor;
use arc_swap::{ArcSwap, ArcSwapOption};
use node::{Condition, Standing, View};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use types::{ClusterId, MemberId, RequestId, RequestIds};

/// Settings that requests are checked against.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Largest proposal in bytes (`--max-request-bytes`).
    pub request_bytes_max: usize,
    /// Most operations in a branch of a transaction (`--max-txn-ops`).
    pub txn_ops_max: usize,
    /// How long a proposal or a read index may take.
    pub request_timeout: Duration,
    /// How connections to other members are made.
    pub dialing: rafthttp::Dialing,
    /// `--election-timeout`.
    pub election_timeout: Duration,
    /// A unary RPC that takes this long logs a warning (`--warning-unary-request-duration`).
    pub slow_call: Duration,
    /// The same for a range (`--warning-apply-duration`).
    pub slow_read: Duration,
    /// How long a read may keep its view.
    pub view: mvcc::ViewBudget,
    /// The space quota.
    pub quota: apply::Quota,
    /// `--auto-maintenance`.
    pub has_auto_maintenance: bool,
    /// The interval of progress notifications to idle watchers (`--watch-progress-notify-interval`).
    pub progress_interval: Duration,
}

/// The state outside views that threads use directly, bypassing the Raft thread: lease deadlines, simple tokens and the
/// v2 store.
#[derive(Clone, Debug)]
pub struct Memory {
    lessor: Arc<Lessor>,
    tokens: Arc<Tokens>,
    v2: Arc<apply::v2::Shared>,
}

impl Memory {
    /// The state of a member that is repaired before its first boot: no leases and no tokens.
    pub(crate) fn before_boot(carry_over: &node::CarryOver) -> Self {
        Self {
            lessor: Arc::new(Lessor::new(false)),
            tokens: Arc::new(Tokens::new(Duration::ZERO)),
            v2: carry_over.v2_shared().clone(),
        }
    }

    /// Shares the state of `member`.
    pub fn of(member: &node::Node) -> Self {
        Self {
            lessor: member.lessor().clone(),
            tokens: member.tokens().clone(),
            v2: member.applier().v2_shared().clone(),
        }
    }
}

/// The monotonic clock that the member is driven by.
pub(crate) type Clock = fn() -> stdx::Instant;

/// A running member, shared by all threads.
pub struct LocalMember {
    /// This member.
    pub id: MemberId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// What requests are checked against.
    pub limits: Limits,
    /// How clients authenticate.
    pub logins: Logins,
    /// The queue to the Raft thread.
    pub proposer: Proposer,
    /// The counters for its metrics.
    pub stats: Stats,
    /// The v2 store, which stays the same object across snapshot installs.
    pub v2: Arc<apply::v2::Shared>,
    /// The feed of the continuous backup, with `--backup-url`.
    pub backup: Option<Arc<archive::Feed>>,
    /// The target of that backup.
    pub backup_target: Option<Arc<dyn archive::Store>>,
    /// The standby state of a member with `--standby-url`, even after its promotion.
    pub standby: Option<Arc<node::standby::Standby>>,
    /// With `--audit-log`: what decides on the lines, and what writes them.
    pub audit: Option<(Arc<service::audit::Auditor>, Arc<observe::log::AuditLog>)>,
    /// The limits of its clients, and what they hold.
    pub overload: service::overload::Overload,
    /// Which peers can apply v2 entries.
    pub v2_capabilities: service::v2::Capabilities,
    /// The pod's status, with `--stateful-set`.
    pub pod: Mutex<Option<crate::shared::PodStatus>>,
    /// What it has last found on its host.
    pub self_check: Mutex<crate::shared::SelfCheck>,
    /// What the threads share for the reports of `etcdctl top`.
    pub(crate) usage: crate::v3rpc::usage::Usage,
    /// The last probes of its disks and its archive.
    pub(crate) probes: crate::v3rpc::facts::Probes,
    /// When the member started, and when its leader last changed, on `clock`.
    started_at: stdx::Instant,
    leader_changed_at: AtomicU64,
    view: ArcSwapOption<View>,
    standing: Mutex<Standing>,
    /// [`Standing::is_suspended`], which each request checks.
    is_suspended: AtomicBool,
    was_quarantined: AtomicBool,
    leader_changed: Notify,
    /// Notified of each view that has a handover.
    handover_published: Notify,
    client_rules_changed: Notify,
    ids: Mutex<RequestIds>,
    memory: ArcSwap<Memory>,
    /// Leases that expired in earlier boots. Locked while `memory` is replaced.
    expired_earlier: Mutex<u64>,
    clock: Clock,
}

impl LocalMember {
    /// A member that has not published a view yet. `memory` comes with the clock that its deadlines refer to.
    pub fn new(
        id: MemberId,
        cluster: ClusterId,
        limits: Limits,
        ids: RequestIds,
        logins: Logins,
        memory: (Memory, Clock),
    ) -> Self {
        memory.0.v2.set_wall_clock(|| os::clock::wall_ns().cast_signed());
        Self {
            id,
            cluster,
            limits,
            logins,
            proposer: Proposer::default(),
            stats: Stats::default(),
            v2: memory.0.v2.clone(),
            backup: None,
            backup_target: None,
            standby: None,
            audit: None,
            overload: service::overload::Overload::default(),
            v2_capabilities: service::v2::Capabilities::default(),
            pod: Mutex::default(),
            self_check: Mutex::default(),
            usage: Default::default(),
            probes: Default::default(),
            started_at: memory.1(),
            leader_changed_at: AtomicU64::new(memory.1().as_nanos()),
            view: ArcSwapOption::empty(),
            standing: Mutex::default(),
            is_suspended: AtomicBool::new(false),
            was_quarantined: AtomicBool::new(false),
            leader_changed: Notify::new(),
            handover_published: Notify::new(),
            client_rules_changed: Notify::new(),
            ids: Mutex::new(ids),
            memory: ArcSwap::from_pointee(memory.0),
            expired_earlier: Mutex::new(0),
            clock: memory.1,
        }
    }

    /// Takes the leases and tokens of a new boot.
    pub(crate) fn replace_memory(&self, memory: Memory) {
        let mut expired = self.expired_earlier.lock();
        *expired += self.memory.swap(Arc::new(memory)).lessor.expired();
    }

    /// Publishes a new view to readers, and returns it.
    pub fn publish(&self, view: Box<View>) -> Arc<View> {
        let view: Arc<View> = Arc::from(view);
        // Only the Raft thread publishes, so the load and the store cannot race. The time of the change is stored
        // first, so that a reader that sees the new leader sees it too.
        let has_other_leader = self.view.load().as_ref().and_then(|old| old.leader) != view.leader;
        if has_other_leader {
            self.leader_changed_at.store(self.now().as_nanos(), Ordering::Relaxed);
        }
        self.view.store(Some(view.clone()));
        if has_other_leader {
            self.leader_changed.notify_waiters();
        }
        if service::seal::is_handed_over(&view) {
            self.handover_published.notify_waiters();
        }
        view
    }

    /// Whether it is a standby that has not been promoted.
    pub fn is_standby(&self) -> bool {
        self.standby.as_ref().is_some_and(|standby| !standby.is_promoted())
    }

    /// The status of a member with `--standby-url`, even after its promotion.
    pub fn standby_status(&self) -> Option<node::standby::Status> {
        Some(self.standby.as_ref()?.status(self.now(), os::clock::wall_ns() / 1000))
    }

    /// Its continuous backup, which a standby begins with its promotion.
    pub fn active_backup(&self) -> Option<&archive::Feed> {
        self.backup.as_deref().filter(|_| !self.is_standby())
    }

    /// See [`archive::check_target`].
    ///
    /// # Errors
    /// In words.
    pub(crate) async fn check_backup_target(&self) -> Result<(), String> {
        let target = self.backup_target.clone().ok_or("the member runs without --backup-url")?;
        let (done, outcome) = tokio::sync::oneshot::channel();
        // A detached thread, so that a target that hangs does not delay the shutdown.
        let check = move || drop(done.send(archive::check_target(&*target, os::clock::wall_ns())));
        os::unwind::spawn_thread("archive-check", check).map_err(|error| error.to_string())?;
        outcome.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    /// Whether a switchover has handed its cluster over, so that its clients belong in the other site.
    #[inline]
    pub(crate) fn is_handed_over(&self) -> bool {
        self.view.load().as_deref().is_some_and(service::seal::is_handed_over) && !self.is_standby()
    }

    /// Calls `notify` now, and whenever [`Self::is_handed_over`] may have become true. It never completes.
    pub(crate) async fn follow_handover(&self, notify: impl Fn()) {
        loop {
            // Created before the call, so that a change in between is not missed.
            let published = self.handover_published.notified();
            notify();
            published.await;
        }
    }

    /// Replaces the limits of clients, and ends the streams of those that are now blocked.
    pub fn set_client_rules(&self, rules: admission::ClientRules) {
        self.overload.clients.set_rules(rules);
        self.client_rules_changed.notify_waiters();
    }

    /// Completes once the rules block `account`.
    pub(crate) async fn blocked(&self, account: &admission::Account) {
        loop {
            // Created before the check, so that a change in between is not missed.
            let changed = self.client_rules_changed.notified();
            if self.overload.clients.is_blocked(account, || self.now()) {
                return;
            }
            changed.await;
        }
    }

    /// Takes [`node::Output::Standing`].
    pub(crate) fn set_standing(&self, standing: Standing) {
        let before = std::mem::replace(&mut *self.standing.lock(), standing);
        self.is_suspended.store(standing.is_suspended(), Ordering::SeqCst);
        if standing.is_corrupt() && !before.is_corrupt() {
            self.quarantine();
        } else {
            self.leader_changed.notify_waiters();
        }
    }

    /// Its state, as the runtime has last published it.
    pub fn standing(&self) -> Standing {
        *self.standing.lock()
    }

    /// What it does, for the operator.
    pub fn condition(&self) -> Condition {
        self.standing().condition()
    }

    /// Whether no quorum agrees with its history.
    pub fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::SeqCst)
    }

    /// Counts a corrupt backend, and serves nothing until the next [`LocalMember::publish`].
    pub(crate) fn quarantine(&self) {
        self.stats.repair.detected.add(1);
        self.was_quarantined.store(true, Ordering::SeqCst);
        self.view.store(None);
        self.leader_changed_at.store(self.now().as_nanos(), Ordering::Relaxed);
        self.leader_changed.notify_waiters();
    }

    /// Completes when the member stops serving, for a repair or a suspension.
    pub(crate) async fn quarantined(&self) {
        loop {
            self.leader_changed.notified().await;
            if self.is_repairing() || self.is_suspended() {
                return;
            }
        }
    }

    /// Whether the member has found its backend corrupt, and does not serve from a new one yet.
    pub fn is_repairing(&self) -> bool {
        self.was_quarantined.load(Ordering::SeqCst) && self.view.load().is_none()
    }

    /// The time since the member started.
    pub fn uptime(&self) -> Duration {
        self.now() - self.started_at
    }

    /// The time since its leader last changed.
    pub fn leader_uptime(&self) -> Duration {
        self.now() - stdx::Instant::from_nanos(self.leader_changed_at.load(Ordering::Relaxed))
    }

    /// The newest view; `None` before the member has started, and during a repair.
    pub fn view(&self) -> Option<Arc<View>> {
        self.view.load_full()
    }

    /// Runs `action` on the lease deadlines of the current boot.
    pub(crate) fn with_lessor<T>(&self, action: impl FnOnce(&Arc<Lessor>) -> T) -> T {
        action(&self.memory.load().lessor)
    }

    /// Returns the user of the simple token with this prefix, and resets its TTL.
    pub(crate) fn user_of(&self, letters: &str) -> Option<String> {
        self.memory.load().tokens.user(letters, (self.clock)())
    }

    /// Leases that this member, as the leader, has revoked because they had expired.
    pub fn expired_leases(&self) -> u64 {
        let earlier = self.expired_earlier.lock();
        *earlier + self.with_lessor(|lessor| lessor.expired())
    }

    /// The time on the clock that drives the member.
    pub fn now(&self) -> stdx::Instant {
        (self.clock)()
    }

    /// Completes once the published leader is not `known`.
    pub(crate) async fn leader_change(&self, known: Option<MemberId>) {
        loop {
            // Created before the check, so that a change in between is not missed.
            let changed = self.leader_changed.notified();
            if self.view().and_then(|view| view.leader) != known {
                return;
            }
            changed.await;
        }
    }

    /// A fresh request ID.
    pub fn next_id(&self) -> RequestId {
        self.ids.lock().next_id()
    }
}
