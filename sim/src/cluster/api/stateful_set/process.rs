//! The task that runs [`Pod`] in a member's process, as `shell/embed` does, and the API server that it reads.

use super::{OUTSIDER, Shared, pods_of};
use crate::cluster::SECOND_NS;
use crate::cluster::api::executor::TaskId;
use crate::cluster::api::host::SimHost;
use membership::Change;
use membership::stateful_set::Spec;
use node::{Input, Submission};
use service::stateful_set::{Kubernetes, Pod, Report, Unreadable};
use service::wait::{timeout, unless};
use service::{Clock, Host};
use std::cell::{Cell, RefCell};
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;
use types::MemberId;

/// As in `shell/embed/src/stateful_set/api.rs`.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_AFTER_NS: u64 = 8 * SECOND_NS;

/// What the API server does to the reads of one pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiFault {
    /// A response is seconds old when it arrives.
    Slow,
    /// Every second read fails.
    Flaky,
    /// No response arrives.
    Silent,
    Denies,
    /// Status 429 until this time.
    Busy(u64),
    /// Each response takes most of a minute.
    Crawls,
}

/// A read of the StatefulSet.
pub struct Success {
    pub ended_at: u64,
    pub replicas: u32,
    /// The members when it began.
    pub listed: Vec<MemberId>,
}

/// What the kubelet and the checks know of one process.
pub struct Process {
    shared: Rc<Shared>,
    pub ordinal: u32,
    task: Cell<Option<TaskId>>,
    pub is_signalled: Cell<bool>,
    /// It knows that the other pods reach it.
    pub is_reachable: Cell<bool>,
    /// No read has succeeded since its SIGTERM.
    pub is_uninformed: Cell<bool>,
    /// The API server has asked it to wait until then.
    retry_at: Cell<u64>,
    /// The members that it lists now.
    listed: RefCell<Vec<MemberId>>,
    pub last_success: RefCell<Option<Success>>,
    /// It has prepared for its stop.
    pub may_stop: Cell<bool>,
    /// It has reported [`Report::OwnRemoval`].
    pub has_found_removal: Cell<bool>,
    /// The replicas that the API server had at its latest read; `None` if that failed.
    pub last_read: Cell<Option<u32>>,
    /// Whether its latest successful read showed its own pod as surplus.
    pub is_surplus: Cell<bool>,
    /// The latest of its SIGTERM, a removal by it, and the read that showed its pod as wanted again.
    pub progress_at: Cell<u64>,
    /// The replicas in its latest [`Report::Read`], and those that it names for a quorum.
    pub reported: Cell<Option<(u32, Option<u32>)>>,
}

impl Process {
    pub fn new(shared: &Rc<Shared>, ordinal: u32) -> Rc<Self> {
        Rc::new(Self {
            shared: shared.clone(),
            ordinal,
            task: Cell::default(),
            is_signalled: Cell::default(),
            is_reachable: Cell::new(ordinal == OUTSIDER),
            is_uninformed: Cell::default(),
            retry_at: Cell::default(),
            listed: RefCell::default(),
            last_success: RefCell::default(),
            may_stop: Cell::default(),
            has_found_removal: Cell::default(),
            last_read: Cell::default(),
            is_surplus: Cell::default(),
            progress_at: Cell::default(),
            reported: Cell::default(),
        })
    }

    /// SIGTERM. Only the first counts.
    pub fn signal(&self) {
        let world = &self.shared.world;
        if !self.is_signalled.replace(true) {
            self.is_uninformed.set(true);
            self.progress_at.set(world.now());
            self.task.get().inspect(|task| world.executor.wake_at(world.now(), *task));
        }
    }

    pub fn is_behind_closed_sidecar(&self) -> bool {
        self.shared.has_sidecars.get() && self.is_signalled.get()
    }

    pub async fn become_ready(self: Rc<Self>, host: Rc<SimHost>) {
        let pods = pods_of(self.ordinal);
        let pod = Pod::new(&*host, &*host, &*self, &pods);
        self.is_reachable.set(host.run(Box::pin(pod.await_callers())).await.is_some());
    }

    /// Runs until the member may stop or its process ends, and checks each removal that it proposes.
    pub async fn run(self: Rc<Self>, host: Rc<SimHost>) {
        self.task.set(Some(host.world.executor.current()));
        let mut work = pin!(host.run(Box::pin(self.follow(&host))));
        let mut checked_under = None;
        poll_fn(|cx| {
            let (queued, requests) = (host.queue.borrow().len(), host.health_checks.get());
            self.listed.replace(
                host.published().iter().flat_map(|it| it.state.cluster.members()).map(|it| it.id).collect(),
            );
            let poll = work.as_mut().poll(cx);
            if host.health_checks.get() > requests {
                // A read from before the member list would show a pod that has just joined as surplus.
                self.last_read.set(None);
                checked_under = host.leader();
            }
            for input in &host.queue.borrow()[queued..] {
                if let Input::Request(_, Submission::ProposeChange(change)) = input
                    && let Change::Remove(id) = **change
                    && let Some(view) = host.published()
                {
                    let member = view.state.cluster.member(id).expect("it removes a member that it lists");
                    self.check_removal(member, host.world.now())
                        .unwrap_or_else(|what| host.world.violate(what));
                    if checked_under != host.leader() {
                        host.world
                            .violate(format!("{id} is removed after health checks under another leader"));
                    }
                }
            }
            poll.map(drop)
        })
        .await;
    }

    async fn follow(&self, host: &SimHost) {
        let pods = pods_of(self.ordinal);
        let pod = Pod::new(host, host, self, &pods);
        let signal = poll_fn(|_| if self.is_signalled.get() { Poll::Ready(()) } else { Poll::Pending });
        unless(signal, pod.follow()).await;
        pod.prepare_to_stop().await;
        self.may_stop.set(true);
    }

    /// One GET of `spec.replicas`.
    async fn get(&self) -> Result<u32, Unreadable> {
        let (shared, world) = (&self.shared, &self.shared.world);
        let fault = shared.api_faults[self.ordinal as usize].get();
        let travel = |extra_ns| world.executor.sleep(Duration::from_nanos(shared.draw_ns(50) + extra_ns));
        if world.now() < self.retry_at.get() {
            world.violate(format!("pod {} ignores Retry-After", self.ordinal));
        }
        travel(if fault == Some(ApiFault::Crawls) { 50 * SECOND_NS } else { 0 }).await;
        let replicas = shared.replicas.get();
        travel(if fault == Some(ApiFault::Slow) { world.below(6 * SECOND_NS) } else { 0 }).await;
        match fault {
            _ if self.is_behind_closed_sidecar() => Err(Unreadable::Failed("connection refused".into())),
            Some(ApiFault::Busy(until)) if world.now() < until => {
                self.retry_at.set(world.now() + RETRY_AFTER_NS);
                Err(Unreadable::Busy("429".into(), Duration::from_nanos(RETRY_AFTER_NS)))
            }
            Some(ApiFault::Silent) => pending().await,
            Some(ApiFault::Denies) => Err(Unreadable::Denied("403 Forbidden".into())),
            Some(ApiFault::Flaky) if world.below(2) == 0 => Err(Unreadable::Failed("500".into())),
            _ => Ok(replicas),
        }
    }
}

impl Kubernetes for Process {
    async fn read(&self) -> Result<Spec, Unreadable> {
        let world = &self.shared.world;
        let listed = self.listed.borrow().clone();
        let response = timeout(&world.executor, READ_TIMEOUT, self.get()).await;
        let response = response.unwrap_or_else(|| Err(Unreadable::Busy("timeout".into(), Duration::ZERO)));
        self.last_read.set(response.as_ref().ok().copied());
        if let Ok(replicas) = response {
            self.last_success.replace(Some(Success { ended_at: world.now(), replicas, listed }));
            let was_surplus = self.is_surplus.replace((1..=self.ordinal).contains(&replicas));
            if self.is_uninformed.take() || was_surplus {
                self.progress_at.set(world.now());
            }
        }
        response.map(Spec::new)
    }

    fn report(&self, report: Report) {
        let world = &self.shared.world;
        match report {
            Report::Read { spec, replicas_for_quorum } => {
                self.reported.set(Some((spec.replicas(), replicas_for_quorum)));
            }
            Report::Removed(_) if self.is_signalled.get() => {
                self.progress_at.set(world.now());
                world.reach("removals reported by a stopping member");
            }
            Report::Removed(_) => world.reach("removals reported by a member that runs on"),
            Report::Added(_) => world.reach("pods added by the leader"),
            Report::Promoted(_) => world.reach("pods promoted by the leader"),
            Report::Rivals(rivals) if !rivals.is_empty() => {
                world.violate(format!("pod {} takes {rivals:?} for another cluster", self.ordinal));
            }
            Report::NotReached(_) => world.reach("waits for the other pods to dial"),
            Report::OwnRemoval => self.has_found_removal.set(true),
            Report::Moved(urls) => world.violate(format!("pod {} moves from {urls:?}", self.ordinal)),
            _ => {}
        }
    }
}
