//! The task that drives the member. It shares a thread with the peer sockets, and leaves the disk to the WAL thread (contract C12).

use crate::driver::backend_thread::BackendQueue;
use crate::driver::fail_points::{self, reach};
use crate::driver::lifecycle::WorkerSettings;
use crate::driver::peers::{self, transport};
use crate::driver::report::apply_metrics::ApplyMetrics;
use crate::driver::report::changes::Changes;
use crate::driver::report::heartbeats::Heartbeats;
use crate::driver::report::leader_changes::LeaderChanges;
use crate::driver::report::node_log;
use crate::driver::wal_thread::WalQueue;
use crate::driver::{Ended, member_lists};
use crate::shared::{LocalMember, ToNode};
use crate::v3rpc::ToNet;
use apply::Answer;
use membership::Cluster;
use net::{Mailbox, Ticket};
use node::{
    BootConfig, BootError, End, Event, Failure, HashRequest, Input, Output, Recovery, Reply, Runtime,
    SnapshotInstall, Standing, View,
};
use rafthttp::ToPeers;
use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::time::Sleep;
use types::RequestId;

/// A lifecycle event that the Raft or WAL thread sends to `Running`.
#[derive(Debug)]
pub enum Notice {
    /// The member is ready to serve clients.
    Ready,
    /// The result of reviewing a fenced data directory: `Ok` if the fence was lifted.
    Fence(Result<(), BootError>),
    /// The member has applied its own removal, and will stop soon.
    Leaving,
    /// The member has stopped.
    Ended(Ended),
}

/// The configuration and channels of the Raft loop, which outlast each boot.
pub struct Driver {
    pub config: BootConfig,
    pub workers: WorkerSettings,
    pub member: Arc<LocalMember>,
    pub mailboxes: Vec<Mailbox<ToNet>>,
    pub notices: Sender<Notice>,
    pub hashes: Mailbox<HashRequest>,
}

pub(crate) struct RaftLoop {
    pub driver: Driver,
    /// That of the current boot.
    pub backend: Arc<BackendQueue>,
    /// The waiting handlers, by request ID.
    waiting: HashMap<RequestId, (usize, Ticket)>,
    taken: Vec<ToNode>,
    changes: Changes,
    apply_metrics: ApplyMetrics,
    heartbeats: Heartbeats,
    leader_changes: LeaderChanges,
    /// The members as the transport knows them.
    cluster: Option<Arc<Cluster>>,
    wake_at: Option<stdx::Instant>,
    /// For each network thread, whether it has watchers and so needs every view.
    shows_views: Vec<bool>,
    /// A view that these threads have not been sent yet: it goes with the replies, so that they are woken once.
    unshown: Option<Arc<View>>,
    /// The last snapshot from the leader.
    pub install: SnapshotInstall,
}

/// Why the Raft thread returns the runtime to the WAL thread.
pub(crate) enum Pause {
    Ended(Ended),
    /// The runtime has blocking work to do before its next boot, such as a snapshot install or a repair.
    Recover(Recovery),
}

impl RaftLoop {
    pub fn new(driver: Driver, cluster: &Cluster) -> Self {
        Self {
            backend: Arc::default(),
            waiting: HashMap::new(),
            taken: Vec::new(),
            changes: Changes::new(driver.member.id, driver.member.cluster, cluster),
            apply_metrics: ApplyMetrics::default(),
            heartbeats: Heartbeats::default(),
            leader_changes: LeaderChanges::default(),
            cluster: None,
            wake_at: None,
            shows_views: vec![false; driver.mailboxes.len()],
            unshown: None,
            install: SnapshotInstall::default(),
            driver,
        }
    }

    /// Fails the pending requests and drops the backend events of a boot whose threads have stopped (contract C6).
    pub fn forget_boot(&mut self, runtime: &mut Runtime) {
        // The outcome of pending writes is unknown. Their clients get a timeout error, which is not retryable (contract C26).
        self.refuse_all(&Failure::LeaderChanged);
        self.wake_at = None;
        self.apply_metrics.renew();
        // The queue has the writer's newest file.
        self.backend = Arc::default();
        for input in self.take_results() {
            runtime.handle(input);
        }
    }

    /// Takes the results of the current boot's work out of the queue.
    pub fn take_results(&self) -> Vec<Input> {
        let is_result =
            |message: &ToNode| matches!(message, ToNode::Input(input, _) if input.is_of_one_boot());
        let input_of = |message| if let ToNode::Input(input, _) = message { Some(input) } else { None };
        self.driver.member.proposer.take_if(is_result).into_iter().filter_map(input_of).collect()
    }

    /// Drives the runtime until it has blocking work to do, or ends. Fails if another thread has failed.
    pub async fn run(&mut self, runtime: &mut Runtime, wal: &WalQueue) -> Result<Pause, String> {
        let mut timer = pin!(tokio::time::sleep(Duration::ZERO));
        loop {
            self.take_messages(runtime)?;
            let mut began = Instant::now();
            let mut polled_at = began;
            while let Some(output) = runtime.poll(os::clock::monotonic()) {
                self.log_events(runtime, began);
                if let Some(pause) = self.perform(output, runtime, wal, &mut began).await? {
                    return Ok(pause);
                }
                if began > polled_at + BUSY_MAX {
                    tokio::task::yield_now().await;
                    self.take_messages(runtime)?;
                    began = Instant::now();
                    polled_at = began;
                }
            }
            self.show_view();
            self.log_events(runtime, began);
            if let Some(node) = runtime.member() {
                self.driver
                    .member
                    .stats
                    .last_index
                    .store(node.status().last.0, std::sync::atomic::Ordering::Relaxed);
            }
            self.sleep(timer.as_mut(), runtime.member().is_some_and(node::Node::is_asking_for_reads)).await;
        }
    }

    /// Performs one output. `began` is the start of the current pass, for apply timings; this resets it when a new pass starts.
    async fn perform(
        &mut self,
        output: Output,
        runtime: &mut Runtime,
        wal: &WalQueue,
        began: &mut Instant,
    ) -> Result<Option<Pause>, String> {
        match output {
            Output::Wal(turn) => {
                self.show_view();
                let is_alone = runtime.member().is_some_and(|node| node.raft().progress().len() == 1);
                if wal.submit(turn, is_alone) {
                    // The fsync ran inline. Collect the requests that arrived meanwhile for the next batch.
                    run_other_tasks().await;
                    self.take_messages(runtime)?;
                    *began = Instant::now();
                }
            }
            Output::Backend(task) => self.backend.push(task),
            Output::Publish(view) => {
                if let Some(node) = runtime.member_mut() {
                    self.observe(&view, node, began);
                }
                self.publish(view);
                if let Some((standby, node)) = self.driver.member.standby.as_ref().zip(runtime.member()) {
                    standby.published(node);
                }
            }
            Output::Replies(replies) => self.deliver(replies),
            Output::ReadsReady(ids) => self.let_read(ids),
            // Sending during an fsync is safe: core holds back each message that depends on it (contract C3).
            Output::Send(messages) => {
                fail_points::sends(&messages);
                let interval = self.driver.config.timing.tick_interval;
                let stats = &self.driver.member.stats.member;
                self.heartbeats.look(&messages, Instant::now(), interval, stats);
                transport().obey(ToPeers::Send(messages));
                // The sockets are written before apply can delay them.
                run_other_tasks().await;
                // As in etcd, this point is reached even with nothing to save, so that a sleep here stops a leader's heartbeats.
                reach("raftBeforeSave");
            }
            Output::SendSnapshot(snapshot) => transport().obey(ToPeers::Snapshot(snapshot)),
            // The receiving thread is gone only if the member is stopping.
            Output::CompareHashes(request) => drop(self.driver.hashes.push(request)),
            Output::AskSender(sender) => member_lists::spawn(&self.driver.member, sender),
            Output::Standing(standing) => self.set_standing(standing),
            Output::Ready => self.notify(Notice::Ready),
            Output::WakeAt(at) => self.wake_at = Some(at),
            Output::Continue => {
                if runtime.member().is_some_and(|node| self.is_amid_apply(node)) {
                    self.apply_metrics.paused(began.elapsed());
                }
                // Yield between two steps of long work, and handle the peers' messages before Raft ticks (contract C13).
                self.show_view();
                tokio::task::yield_now().await;
                self.take_messages(runtime)?;
                runtime.handle(Input::Wake);
                *began = Instant::now();
            }
            Output::Recover(recovery) => {
                if recovery == Recovery::Fence {
                    self.show_view();
                }
                return Ok(Some(Pause::Recover(recovery)));
            }
            Output::End(end) => return Ok(Some(Pause::Ended(self.ended(end)))),
        }
        Ok(None)
    }

    /// Updates the metrics, the server log and the backup for a view that is about to be published.
    fn observe(&mut self, view: &View, node: &mut node::Node, began: &mut Instant) {
        self.changes.look(&view.state);
        let member = &self.driver.member;
        let now = Instant::now();
        self.apply_metrics.look(view, now - *began, node, member);
        if let Some(feed) = &member.backup {
            feed.record(node, os::clock::monotonic(), os::clock::wall_ns());
        }
        *began = now;
        // Once it has caught up, new entries bring a member no closer to readiness.
        if !node.has_caught_up()
            && member.view().is_some_and(|shown| shown.state.applied < view.state.applied)
        {
            os::progress::advance();
        }
        if view.state.cluster.is_removed(member.id) {
            self.notify(Notice::Leaving);
        }
    }

    fn is_amid_apply(&self, node: &node::Node) -> bool {
        let applier = node.applier();
        applier.is_amid_entry()
            || self.driver.member.view().is_some_and(|view| view.state.applied < applier.applied().0)
    }

    fn set_standing(&mut self, standing: Standing) {
        if standing.is_corrupt() || standing.is_suspended() {
            self.unshown = None;
        }
        let member = &self.driver.member;
        let condition = standing.condition();
        if condition != member.condition() {
            tracing::info!(
                "local-member-id" = %member.id,
                state = condition.name(),
                reason = condition.reason(),
                "member state changed"
            );
        }
        member.set_standing(standing);
    }

    fn ended(&self, end: End) -> Ended {
        match end {
            End::Stopped => Ended::Stopped,
            End::Removed => Ended::Removed,
            End::Fenced(reason) => Ended::Failed(reason),
            End::Failed(error) => Ended::Failed(error.to_string()),
            End::StillFenced(error) => {
                let reason = error.to_string();
                self.notify(Notice::Fence(Err(error)));
                Ended::Failed(reason)
            }
        }
    }

    fn notify(&self, notice: Notice) {
        // The caller that started the member may have gone away.
        let _ = self.driver.notices.send(notice);
    }

    /// Logs the runtime's pending events. `began` is the start of the pass that produced them.
    pub fn log_events(&mut self, runtime: &mut Runtime, began: Instant) {
        while let Some(event) = runtime.poll_event() {
            let Driver { member, config, .. } = &self.driver;
            match &event {
                Event::SnapshotReceived(install) => self.install = *install,
                Event::FenceLifted => self.notify(Notice::Fence(Ok(()))),
                Event::Raft(event) => {
                    if let Some(leader) = event.new_leader()
                        && !self.leader_changes.record(leader, event.term, &member.stats.member)
                    {
                        continue;
                    }
                }
                _ => {}
            }
            node_log::write(event, began.elapsed(), member, config);
        }
    }

    fn publish(&mut self, view: Box<View>) {
        let cluster = &view.state.cluster;
        if self.cluster.as_ref().is_none_or(|known| !Arc::ptr_eq(known, cluster)) {
            self.cluster = Some(cluster.clone());
            transport().obey(ToPeers::Members(cluster.clone()));
        }
        // Watchers get every view, in order.
        self.show_view();
        fail_points::shows(&self.driver.member, &view);
        let view = self.driver.member.publish(view);
        reach("afterWritebackBuf");
        self.unshown = self.shows_views.contains(&true).then_some(view);
    }

    /// Sends the pending view to the network threads now, without waiting for replies to batch it with.
    fn show_view(&mut self) {
        if self.unshown.is_some() {
            self.deliver(Vec::new());
        }
    }

    /// Waits for a message, or until the time that the member asked for.
    async fn sleep(&mut self, mut timer: Pin<&mut Sleep>, is_asking: bool) {
        // A queue that is never empty must not keep the sockets waiting.
        run_other_tasks().await;
        let now = os::clock::monotonic();
        // The wake-up may have become due since the member last read the clock, and the member requests it only once.
        if self.wake_at.take_if(|at| *at <= now).is_some() {
            return;
        }
        if let Some(at) = self.wake_at {
            let deadline = tokio::time::Instant::now() + (at - now);
            // Setting a timer can cost system calls, and waking early is harmless.
            if timer.is_elapsed() || deadline + TIMER_SLACK < timer.deadline() {
                timer.as_mut().reset(deadline);
            }
        }
        poll_fn(|cx| {
            if self.wake_at.is_some() && timer.as_mut().poll(cx).is_ready() {
                return Poll::Ready(());
            }
            self.driver.member.proposer.poll_ready(cx, is_asking)
        })
        .await;
    }

    /// Passes the queued inputs to the runtime without waiting. Fails if another thread has failed.
    fn take_messages(&mut self, runtime: &mut Runtime) -> Result<(), String> {
        if let Some(node) = runtime.member_mut() {
            peers::tell_releases(node);
        }
        let mut taken = std::mem::take(&mut self.taken);
        self.driver.member.proposer.take_all(&mut taken);
        let mut outcome = Ok(());
        for message in taken.extract_if(.., |it| matches!(it, ToNode::Input(input, _) if input.is_urgent())) {
            outcome = outcome.and(self.take_message(message, runtime));
        }
        for message in taken.drain(..) {
            outcome = outcome.and(self.take_message(message, runtime));
        }
        self.taken = taken;
        outcome
    }

    fn take_message(&mut self, message: ToNode, runtime: &mut Runtime) -> Result<(), String> {
        let input = match message {
            ToNode::Request { thread, ticket, id, submission } => {
                self.waiting.insert(id, (thread, ticket));
                Input::Request(id, submission)
            }
            ToNode::Input(input, _permit) if fail_points::loses(&input) => return Ok(()),
            ToNode::Input(input, _permit) => input,
            ToNode::ShowViews { thread, is_shown } => {
                self.shows_views[thread] = is_shown;
                if let Some(view) = self.driver.member.view().filter(|_| is_shown) {
                    // A network thread is gone only if the member is stopping.
                    let _ = self.driver.mailboxes[thread].push(ToNet::View(view));
                }
                return Ok(());
            }
            ToNode::ThreadFailed(reason) => return Err(reason),
        };
        if matches!(&input, Input::WalTurn(turn) if turn.has_synced()) {
            reach("raftAfterSave");
            reach("raftBeforeAdvance");
        }
        super::heap_thread::note_received(&input);
        runtime.handle(input);
        Ok(())
    }

    /// Completes waiting handlers: one batch and one wake-up for each network thread (contract C12). The pending view goes
    /// first, so watchers get it before the responses are sent (contract C5).
    fn deliver(&mut self, replies: Vec<Reply>) {
        let view = self.unshown.take();
        let first = |shows: &bool| view.clone().filter(|_| *shows).map(ToNet::View).into_iter().collect();
        let mut batches: Vec<Vec<ToNet>> = self.shows_views.iter().map(first).collect();
        for reply in replies {
            // No handler waits for the member's own requests.
            if let Some((thread, ticket)) = self.waiting.remove(&reply.id) {
                batches[thread].push(ToNet::Completed(ticket, reply.result));
            }
        }
        for (mailbox, batch) in self.driver.mailboxes.iter().zip(batches) {
            // A network thread is gone only if the member is stopping.
            let _ = mailbox.push_batch(batch);
        }
    }

    fn let_read(&mut self, ids: Vec<RequestId>) {
        self.deliver(ids.into_iter().map(|id| Reply { id, result: Ok(Answer::default()) }).collect());
    }

    /// Fails the queued writes: their clients may have timed out, and retried on other members.
    pub fn refuse_queued(&mut self) {
        let is_write =
            |message: &ToNode| matches!(message, ToNode::Request { submission, .. } if submission.is_write());
        for message in self.driver.member.proposer.take_if(is_write) {
            if let ToNode::Request { thread, ticket, id, .. } = message {
                self.waiting.insert(id, (thread, ticket));
            }
        }
        self.refuse_all(&Failure::LeaderChanged);
    }

    /// Fails every request that still waits.
    pub fn refuse_all(&mut self, why: &Failure) {
        let ids: Vec<RequestId> = self.waiting.keys().copied().collect();
        self.deliver(ids.into_iter().map(|id| Reply { id, result: Err(why.clone()) }).collect());
    }
}

/// How long a backlog may keep the sockets from being polled.
const BUSY_MAX: Duration = Duration::from_millis(5);
/// Half the resolution of tokio's timers.
const TIMER_SLACK: Duration = Duration::from_micros(500);

/// Lets the tasks that are ready run first. Unlike tokio's `yield_now` it makes no system call to find more.
async fn run_other_tasks() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
