//! What every net thread knows of the running member.

use crate::logins::Logins;
use crate::stats::Stats;
use arc_swap::{ArcSwap, ArcSwapOption};
use auth::Tokens;
use bytes::Bytes;
use grpc::Ticket;
use lease::Lessor;
use membership::Change;
use node::{Completion, Standing, View};
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit};
use types::{ClusterId, LeaseId, MemberId, RequestId, RequestIds};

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
    /// Ticks of consensus without a leader before somebody stands for election, as a time.
    pub election_timeout: Duration,
    /// From how long on a unary call earns a line in the log (`--warning-unary-request-duration`).
    pub slow_call: Duration,
    /// From how long on a read of a range earns one (`--warning-apply-duration`).
    pub slow_read: Duration,
    /// How long a read may keep its view.
    pub view: mvcc::ViewBudget,
    /// The space quota.
    pub quota: apply::Quota,
    /// How often watchers without events are told how far they are (`--watch-progress-notify-interval`).
    pub progress_interval: Duration,
}

/// A message to the thread that drives the member.
#[derive(Debug)]
pub enum ToNode {
    /// Put it into the log and complete the ticket on that net thread.
    Propose {
        /// Index of the net thread.
        thread: usize,
        /// Who waits there.
        ticket: Ticket,
        /// The request's identity.
        id: RequestId,
        /// The encoded entry.
        data: Bytes,
    },
    /// Change the membership and complete the ticket on that net thread.
    Change {
        /// Index of the net thread.
        thread: usize,
        /// Who waits there.
        ticket: Ticket,
        /// The request's identity.
        id: RequestId,
        /// The change.
        change: Box<Change>,
    },
    /// Complete the ticket when a linearizable read may look.
    ReadIndex {
        /// Index of the net thread.
        thread: usize,
        /// Who waits there.
        ticket: Ticket,
        /// The round's identity.
        id: RequestId,
    },
    /// Complete the ticket when the newest view shows a file that holds everything applied so far.
    Flush {
        /// Index of the net thread.
        thread: usize,
        /// Who waits there.
        ticket: Ticket,
        /// The request's identity.
        id: RequestId,
    },
    /// Make the backend file anew and complete the ticket then.
    Defragment {
        /// Index of the net thread.
        thread: usize,
        /// Who waits there.
        ticket: Ticket,
        /// The request's identity.
        id: RequestId,
    },
    /// Send a net thread every view, beginning with the present one; or do not any more.
    ShowViews {
        /// Index of the net thread.
        thread: usize,
        /// Whether to.
        is_shown: bool,
    },
    /// Complete the ticket with the keys of a lease.
    LeaseKeys {
        /// Index of the net thread.
        thread: usize,
        /// Who waits there.
        ticket: Ticket,
        /// The question's identity.
        id: RequestId,
        /// The lease.
        lease: LeaseId,
    },
    /// What other members have to do with it; the permit is given back when this is taken.
    FromPeers(node::Input, Option<OwnedSemaphorePermit>),
    /// Hand the leadership over.
    TransferLeader(MemberId),
    /// The backend's writer has finished something.
    Backend(node::BackendEvent),
    /// The backend's file is in doubt, or another thread of the member has panicked.
    BackendFailed(String),
    /// Stop in order.
    Stop,
}

/// The queue of the thread that drives the member. One wake-up covers everything that is pushed before it runs, and a read
/// that has to wait for other members anyway needs none.
#[derive(Debug, Default)]
pub struct Proposer {
    queue: Mutex<Queue>,
    wakeup: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    messages: Vec<ToNode>,
    completions: Vec<Completion>,
    sleeps: bool,
    /// The task in [`Proposer::poll_ready`].
    waker: Option<Waker>,
    /// Whether it has asked other members about reads and will be woken by their answer.
    is_asking: bool,
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.completions.is_empty()
    }
}

impl Proposer {
    /// Appends a message. The calls in flight bound the queue.
    pub fn push(&self, message: ToNode) {
        let mut queue = self.queue.lock();
        let can_wait = queue.is_asking && matches!(message, ToNode::ReadIndex { .. });
        queue.messages.push(message);
        if !can_wait {
            self.wake(queue);
        }
    }

    /// Reports the result of work that another thread has done for the member.
    pub fn complete(&self, completion: Completion) {
        let mut queue = self.queue.lock();
        queue.completions.push(completion);
        self.wake(queue);
    }

    fn wake(&self, mut queue: MutexGuard<'_, Queue>) {
        if std::mem::take(&mut queue.sleeps) {
            let waker = queue.waker.take();
            drop(queue);
            match waker {
                Some(waker) => waker.wake(),
                None => drop(self.wakeup.notify_one()),
            }
        }
    }

    /// Moves the completions into `taken`. They end [`Proposer::wait`] and [`Proposer::poll_ready`] as messages do.
    pub fn take_completions(&self, taken: &mut Vec<Completion>) {
        taken.append(&mut self.queue.lock().completions);
    }

    /// Ready once the queue is not empty: the sleep of [`Proposer::wait`] for a driver that is a task.
    pub fn poll_ready(&self, cx: &Context<'_>, is_asking: bool) -> Poll<()> {
        let mut queue = self.queue.lock();
        if !queue.is_empty() {
            return Poll::Ready(());
        }
        (queue.sleeps, queue.is_asking, queue.waker) = (true, is_asking, Some(cx.waker().clone()));
        Poll::Pending
    }

    /// Takes everything that waits into `taken`, sleeping at most `timeout` (`None`: for ever, zero: not at all) if
    /// there is nothing. More reads do not end that sleep if the member `is_asking` other ones whether reads may look:
    /// these reads go with its next question. For the thread that drives the member.
    pub fn wait(&self, timeout: Option<Duration>, is_asking: bool, taken: &mut Vec<ToNode>) {
        let mut queue = self.queue.lock();
        if queue.is_empty() && timeout != Some(Duration::ZERO) {
            (queue.sleeps, queue.is_asking) = (true, is_asking);
            match timeout {
                Some(timeout) => drop(self.wakeup.wait_for(&mut queue, timeout)),
                None => self.wakeup.wait(&mut queue),
            }
            queue.sleeps = false;
        }
        taken.append(&mut queue.messages);
    }

    /// Takes out of the queue what `is_taken` is true for; the rest stays in its order. For the thread that drives the member.
    pub fn take_if(&self, is_taken: impl Fn(&ToNode) -> bool) -> Vec<ToNode> {
        self.queue.lock().messages.extract_if(.., |message| is_taken(message)).collect()
    }
}

/// What a member knows beside its views, and threads use without its queue: when leases end, and who has logged in.
#[derive(Clone, Debug)]
pub struct Memory {
    pub(crate) lessor: Arc<Lessor>,
    tokens: Arc<Tokens>,
    v2: Arc<apply::v2::Shared>,
}

impl Memory {
    /// That of a member that is repaired before its first boot: no leases and no tokens.
    pub fn before_boot(carry_over: &node::CarryOver) -> Self {
        Self {
            lessor: Arc::new(Lessor::new(false)),
            tokens: Arc::new(Tokens::new(0)),
            v2: carry_over.v2_shared().clone(),
        }
    }

    /// That of `member`.
    pub fn of(member: &node::Member) -> Self {
        Self {
            lessor: member.lessor().clone(),
            tokens: member.tokens().clone(),
            v2: member.applier().v2_shared().clone(),
        }
    }
}

/// The monotonic clock that the member is driven by, in nanoseconds.
pub type Clock = fn() -> u64;

/// A running member, shared by all threads.
pub struct Member {
    /// This member.
    pub id: MemberId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// What requests are checked against.
    pub limits: Limits,
    /// How clients say who they are.
    pub logins: Logins,
    /// The way into the log.
    pub proposer: Proposer,
    /// What it counts for its operators.
    pub stats: Stats,
    /// The v2 store, which stays the same object across snapshot installs.
    pub v2: Arc<apply::v2::Shared>,
    /// With `--backup-url`.
    pub backup: Option<Arc<archive::Feed>>,
    /// The limits of its clients, and what they hold.
    pub overload: service::overload::Overload,
    pub(crate) v2_capabilities: service::v2::Capabilities,
    pub(crate) usage: crate::usage::Usage,
    /// When the member started, and when its leader last changed, on `clock`.
    started_at: u64,
    leader_changed_at: AtomicU64,
    view: ArcSwapOption<View>,
    /// Its [`Standing`], for the checks of each request.
    is_starting: AtomicBool,
    is_suspended: AtomicBool,
    was_quarantined: AtomicBool,
    leader_changed: Notify,
    ids: Mutex<RequestIds>,
    memory: ArcSwap<Memory>,
    clock: Clock,
}

impl Member {
    /// A member whose first view is not there yet. Times in its memory are of that clock.
    pub fn new(
        id: MemberId,
        cluster: ClusterId,
        limits: Limits,
        ids: RequestIds,
        logins: Logins,
        memory: (Memory, Clock),
    ) -> Self {
        memory.0.v2.set_wall_clock(crate::v2_host::unix_nanos);
        Self {
            id,
            cluster,
            limits,
            logins,
            proposer: Proposer::default(),
            stats: Stats::default(),
            v2: memory.0.v2.clone(),
            backup: None,
            overload: service::overload::Overload::default(),
            v2_capabilities: service::v2::Capabilities::default(),
            usage: crate::usage::Usage::default(),
            started_at: memory.1(),
            leader_changed_at: AtomicU64::new(memory.1()),
            view: ArcSwapOption::empty(),
            is_starting: AtomicBool::new(false),
            is_suspended: AtomicBool::new(false),
            was_quarantined: AtomicBool::new(false),
            leader_changed: Notify::new(),
            ids: Mutex::new(ids),
            memory: ArcSwap::from_pointee(memory.0),
            clock: memory.1,
        }
    }

    /// Takes the memory of a member that has begun anew.
    pub fn replace_memory(&self, memory: Memory) {
        self.memory.store(Arc::new(memory));
    }

    /// Shows a new view to readers, and returns it.
    pub fn publish(&self, view: Box<View>) -> Arc<View> {
        let view: Arc<View> = Arc::from(view);
        if self.view.swap(Some(view.clone())).and_then(|old| old.leader) != view.leader {
            self.leader_changed_at.store(self.now(), Ordering::Relaxed);
            self.leader_changed.notify_waiters();
        }
        view
    }

    /// Treats clients as the runtime says.
    pub fn set_standing(&self, standing: Standing) {
        self.is_starting.store(standing == Standing::Starting, Ordering::SeqCst);
        self.is_suspended.store(standing == Standing::Suspended, Ordering::SeqCst);
        match standing {
            Standing::Repairing => self.quarantine(),
            _ => self.leader_changed.notify_waiters(),
        }
    }

    /// Whether it serves clients, and if not, why.
    pub fn standing(&self) -> Standing {
        if self.is_repairing() {
            Standing::Repairing
        } else if self.is_suspended.load(Ordering::SeqCst) {
            Standing::Suspended
        } else if self.is_starting.load(Ordering::SeqCst) {
            Standing::Starting
        } else {
            Standing::Serving
        }
    }

    /// Counts a corrupt backend, and serves nothing until the next [`Member::publish`].
    pub fn quarantine(&self) {
        self.stats.repair.detected.add(1);
        self.was_quarantined.store(true, Ordering::SeqCst);
        self.view.store(None);
        self.leader_changed_at.store(self.now(), Ordering::Relaxed);
        self.leader_changed.notify_waiters();
    }

    /// Completes when the member stops serving, for a repair or a suspension.
    pub(crate) async fn quarantined(&self) {
        loop {
            self.leader_changed.notified().await;
            if matches!(self.standing(), Standing::Repairing | Standing::Suspended) {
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
        Duration::from_nanos(self.now().saturating_sub(self.started_at))
    }

    /// The time since its leader last changed.
    pub fn leader_uptime(&self) -> Duration {
        Duration::from_nanos(self.now().saturating_sub(self.leader_changed_at.load(Ordering::Relaxed)))
    }

    /// The newest view; `None` before the member has started, and during a repair.
    pub fn view(&self) -> Option<Arc<View>> {
        self.view.load_full()
    }

    /// What it knows beside its views.
    pub(crate) fn memory(&self) -> arc_swap::Guard<Arc<Memory>> {
        self.memory.load()
    }

    /// Whom the simple token with these letters stands for; its time begins anew.
    pub(crate) fn user_of(&self, letters: &str) -> Option<String> {
        self.memory.load().tokens.user(letters, (self.clock)())
    }

    /// Leases that this member, as the leader, has revoked because they had run out.
    pub fn expired_leases(&self) -> u64 {
        self.memory().lessor.expired()
    }

    /// Nanoseconds on the clock that drives the member.
    pub(crate) fn now(&self) -> u64 {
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

    /// A fresh request identity.
    pub fn next_id(&self) -> RequestId {
        self.ids.lock().next_id()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use grpc::Waiters;

    #[test]
    fn a_read_wakes_the_member_unless_it_is_asking_for_others() {
        let waiters = Waiters::<()>::new();
        let read = || ToNode::ReadIndex { thread: 0, ticket: waiters.register().0, id: RequestId(1) };
        for is_asking in [false, true] {
            let proposer = Proposer::default();
            std::thread::scope(|scope| {
                let taken = scope.spawn(|| {
                    let mut taken = Vec::new();
                    proposer.wait(None, is_asking, &mut taken);
                    taken.len()
                });
                while !proposer.queue.lock().sleeps {}
                proposer.push(read());
                if is_asking {
                    assert!(proposer.queue.lock().sleeps);
                    proposer.push(ToNode::Stop);
                }
                assert_eq!(taken.join().unwrap(), if is_asking { 2 } else { 1 });
            });
        }
    }
}
