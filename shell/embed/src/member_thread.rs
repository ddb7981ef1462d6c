//! The thread that drives the member: everything that queued while the last sync ran becomes the next batch.

use crate::apply_metrics::ApplyMetrics;
use crate::changes::Changes;
use crate::event_log;
use crate::fail_points::{self, reach};
use crate::heartbeats::Heartbeats;
use crate::lifecycle::{NodeFactory, RunningNode};
use crate::node_log;
use crate::running::Ended;
use apply::Answer;
use grpc::{Mailbox, Ticket};
use membership::Cluster;
use node::{Event, Failure, HistoryKept, Input, Output, Reply, SnapshotInstall, View};
use rafthttp::ToPeers;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use types::RequestId;
use v3rpc::{Member, ToNet, ToNode};

/// What the thread tells whoever started it.
#[derive(Debug)]
pub(crate) enum Notice {
    /// Clients may come.
    Ready,
    /// It has ended.
    Ended(Ended),
}

/// What the thread works with, besides the member itself.
pub(crate) struct Driver {
    pub factory: NodeFactory,
    pub member: Arc<Member>,
    pub peers: Mailbox<ToPeers>,
    pub mailboxes: Vec<Mailbox<ToNet>>,
    pub notices: Sender<Notice>,
    /// What compactions of the member's own keep.
    pub history_kept: Option<HistoryKept>,
}

/// Starts the thread.
pub(crate) fn spawn(driver: Driver, running_node: RunningNode) -> std::io::Result<JoinHandle<()>> {
    unwind::spawn_thread("member", move || {
        let notices = driver.notices.clone();
        let changes =
            Changes::new(driver.member.id, driver.member.cluster, running_node.node.applier().cluster());
        let driver_threads = driver.mailboxes.len();
        let mut running = Drive {
            driver,
            waiting: HashMap::new(),
            taken: Vec::new(),
            changes,
            apply_metrics: ApplyMetrics::default(),
            heartbeats: Heartbeats::default(),
            cluster: None,
            wake_at: None,
            shows_views: vec![false; driver_threads],
            unshown: None,
            install: SnapshotInstall::default(),
        };
        let ended =
            unwind::Scope::current().catch(|| running.live(running_node)).unwrap_or_else(Ended::Failed);
        running.refuse_all(&Failure::Stopped);
        // Nobody listens any more if the process is going away anyhow.
        let _ = notices.send(Notice::Ended(ended));
    })
}

struct Drive {
    driver: Driver,
    /// Who waits for a request, by its identity.
    waiting: HashMap<RequestId, (usize, Ticket)>,
    taken: Vec<ToNode>,
    changes: Changes,
    apply_metrics: ApplyMetrics,
    heartbeats: Heartbeats,
    /// The members as the transport knows them.
    cluster: Option<Arc<Cluster>>,
    wake_at: Option<u64>,
    /// Net threads with watchers.
    shows_views: Vec<bool>,
    /// A view that these threads have not been sent yet: it goes with the replies, so that they are woken once.
    unshown: Option<Arc<View>>,
    /// The last snapshot from the leader.
    install: SnapshotInstall,
}

/// How one life of the member ends.
enum End {
    /// For good.
    Ended(Ended),
    /// A snapshot takes its place.
    Renewed,
}

impl Drive {
    /// Drives the member, and whoever takes its place.
    fn live(&mut self, running_node: RunningNode) -> Ended {
        let mut running_node = running_node;
        loop {
            // Installing a snapshot discards queued failures, that of a panic included.
            if let Some(panic) = unwind::Scope::current().failure() {
                return Ended::Failed(panic);
            }
            let end = self.run(&mut running_node).unwrap_or_else(|reason| End::Ended(Ended::Failed(reason)));
            if let End::Ended(ended) = end {
                running_node.end();
                return ended;
            }
            // Whether they were done is not known here any more.
            self.refuse_all(&Failure::LeaderChanged);
            self.wake_at = None;
            self.apply_metrics.renew();
            node_log::snapshot_install(&self.install, "applying snapshot");
            reach("raftAfterSaveSnap");
            reach("raftBeforeApplySnap");
            let snapshots_applied = &self.driver.member.stats.member.snapshots_in_progress;
            snapshots_applied.set(1);
            let began = Instant::now();
            let renewed = self.driver.factory.renew(running_node, &self.driver.member);
            snapshots_applied.set(0);
            match renewed {
                Ok(new) => {
                    node_log::snapshot_install(&self.install, "applied snapshot");
                    running_node = new;
                    if began.elapsed() >= self.driver.member.limits.request_timeout {
                        self.refuse_queued();
                    }
                    reach("raftAfterApplySnap");
                    reach("raftAfterWALRelease");
                }
                Err(reason) => return Ended::Failed(reason),
            }
        }
    }

    fn run(&mut self, running_node: &mut RunningNode) -> Result<End, String> {
        let mut timeout = Some(Duration::ZERO);
        loop {
            self.take_messages(running_node, timeout)?;
            let mut began = Instant::now();
            while let Some(output) = running_node.node.poll_output(os::clock::monotonic_ns()) {
                self.log_events(&mut running_node.node, began);
                match output {
                    Output::PerformLog(target) => {
                        self.show_view();
                        let result = target.perform(&*self.driver.factory.disk);
                        reach("raftAfterSave");
                        // What queued meanwhile goes into the next batch.
                        self.take_messages(running_node, Some(Duration::ZERO))?;
                        reach("raftBeforeAdvance");
                        running_node.node.handle(Input::LogPerformed(result));
                        began = Instant::now();
                    }
                    Output::Backend(task) => running_node.backend.push(task),
                    Output::Publish(view) => {
                        self.changes.look(&view.state);
                        let (member, now) = (&self.driver.member, Instant::now());
                        self.apply_metrics.look(&view, now - began, &mut running_node.node, member);
                        began = now;
                        self.publish(view);
                    }
                    Output::Replies(replies) => self.deliver(replies),
                    Output::ReadsReady(ids) => self.let_read(ids),
                    Output::Send(messages) => {
                        fail_points::sends(&messages);
                        let interval = Duration::from_nanos(self.driver.factory.config.timing.tick_ns);
                        let stats = &self.driver.member.stats.member;
                        self.heartbeats.look(&messages, Instant::now(), interval, stats);
                        self.tell_peers(ToPeers::Send(messages));
                        // As in etcd also when there is nothing to save: a leader that sleeps there has to fall silent.
                        reach("raftBeforeSave");
                    }
                    Output::SendSnapshot(snapshot) => self.tell_peers(ToPeers::Snapshot(snapshot)),
                    Output::Note(note) => event_log::write(note, self.driver.history_kept),
                    // The one who started the member may have gone away.
                    Output::Ready => drop(self.driver.notices.send(Notice::Ready)),
                    Output::WakeAt(at) => self.wake_at = Some(at),
                    Output::Continue => {
                        let (applier, shown) = (running_node.node.applier(), self.driver.member.view());
                        if applier.is_amid_entry()
                            || shown.is_some_and(|view| view.state.applied < applier.applied().0)
                        {
                            self.apply_metrics.paused(began.elapsed());
                        }
                        // Others have their turn between two parts of long work, and consensus its tick behind their messages.
                        self.show_view();
                        self.take_messages(running_node, Some(Duration::ZERO))?;
                        running_node.node.handle(Input::Wake);
                        began = Instant::now();
                    }
                    Output::Restart => return Ok(End::Renewed),
                    Output::Halt(reason) => return Err(reason),
                    Output::Stopped => return Ok(End::Ended(Ended::Stopped)),
                    Output::Removed => return Ok(End::Ended(Ended::Removed)),
                }
            }
            self.show_view();
            self.log_events(&mut running_node.node, began);
            timeout = self.sleep_time();
        }
    }

    /// Logs what happened in the pass that `began` then.
    fn log_events(&mut self, node: &mut node::Member, began: Instant) {
        while let Some(event) = node.poll_event() {
            if let Event::SnapshotReceived(install) = event {
                self.install = install;
            }
            node_log::write(event, began.elapsed(), &self.driver.member, &self.driver.factory.config);
        }
    }

    fn tell_peers(&self, order: ToPeers) {
        // The thread is gone only when the member ends.
        let _ = self.driver.peers.push(order);
    }

    fn publish(&mut self, view: Box<View>) {
        let cluster = &view.state.cluster;
        if self.cluster.as_ref().is_none_or(|known| !Arc::ptr_eq(known, cluster)) {
            self.cluster = Some(cluster.clone());
            self.tell_peers(ToPeers::Members(cluster.clone()));
        }
        // Watchers get every view, in order.
        self.show_view();
        fail_points::shows(&self.driver.member, &view);
        let view = self.driver.member.publish(view);
        reach("afterWritebackBuf");
        self.unshown = Some(view).filter(|_| self.shows_views.contains(&true));
    }

    /// Sends a view that waits for replies to go with.
    fn show_view(&mut self) {
        if self.unshown.is_some() {
            self.deliver(Vec::new());
        }
    }

    /// How long to sleep: until the member wants to be woken, else for ever. Not at all if that time has come between
    /// the member's last look at the clock and this one: it will not ask again.
    fn sleep_time(&mut self) -> Option<Duration> {
        let left = self.wake_at?.saturating_sub(os::clock::monotonic_ns());
        if left == 0 {
            self.wake_at = None;
        }
        Some(Duration::from_nanos(left))
    }

    /// Hands over what waits in the queue, after sleeping for at most `timeout` if that is nothing.
    fn take_messages(
        &mut self,
        running_node: &mut RunningNode,
        timeout: Option<Duration>,
    ) -> Result<(), String> {
        let Self { driver, waiting, taken, shows_views, .. } = self;
        driver.member.proposer.wait(timeout, running_node.node.is_asking_for_reads(), taken);
        for message in taken.drain(..) {
            let input = match message {
                ToNode::Propose { thread, ticket, id, data } => {
                    waiting.insert(id, (thread, ticket));
                    Input::Propose { id, data }
                }
                ToNode::Change { thread, ticket, id, change } => {
                    waiting.insert(id, (thread, ticket));
                    Input::ProposeChange { id, change }
                }
                ToNode::ReadIndex { thread, ticket, id } => {
                    waiting.insert(id, (thread, ticket));
                    Input::ReadIndex(id)
                }
                ToNode::ShowViews { thread, is_shown } => {
                    shows_views[thread] = is_shown;
                    if let Some(view) = driver.member.view().filter(|_| is_shown) {
                        // A net thread is gone only when the member ends.
                        let _ = driver.mailboxes[thread].push(ToNet::View(view));
                    }
                    continue;
                }
                ToNode::LeaseKeys { thread, ticket, id, lease } => {
                    waiting.insert(id, (thread, ticket));
                    Input::LeaseKeys { id, lease }
                }
                ToNode::Flush { thread, ticket, id } => {
                    waiting.insert(id, (thread, ticket));
                    Input::Flush(id)
                }
                ToNode::Defragment { thread, ticket, id } => {
                    waiting.insert(id, (thread, ticket));
                    Input::Defragment(id)
                }
                ToNode::FromPeers(input, _taken) if fail_points::loses(&input) => continue,
                ToNode::FromPeers(input, _taken) => input,
                ToNode::TransferLeader(to) => Input::TransferLeader(to),
                ToNode::Backend(event) => Input::Backend(event),
                ToNode::BackendFailed(reason) => return Err(reason),
                ToNode::Stop => Input::Stop,
            };
            running_node.node.handle(input);
        }
        Ok(())
    }

    /// Completes waiting handlers: one batch and one wake-up for each net thread (contract C12).
    fn deliver(&mut self, replies: Vec<Reply>) {
        let view = self.unshown.take();
        let first = |shows: &bool| view.clone().filter(|_| *shows).map(ToNet::View).into_iter().collect();
        let mut batches: Vec<Vec<ToNet>> = self.shows_views.iter().map(first).collect();
        for reply in replies {
            // Requests of the member itself have nobody waiting.
            if let Some((thread, ticket)) = self.waiting.remove(&reply.id) {
                batches[thread].push(ToNet::Completed(ticket, reply.result));
            }
        }
        for (mailbox, batch) in self.driver.mailboxes.iter().zip(batches) {
            // A net thread is gone only when the member ends.
            let _ = mailbox.push_batch(batch);
        }
    }

    fn let_read(&mut self, ids: Vec<RequestId>) {
        self.deliver(ids.into_iter().map(|id| Reply { id, result: Ok(Answer::default()) }).collect());
    }

    /// Refuses the changes in the queue: whoever has asked for them may have given up, and gone on to others.
    fn refuse_queued(&mut self) {
        let is_change = |message: &ToNode| matches!(message, ToNode::Propose { .. } | ToNode::Change { .. });
        for message in self.driver.member.proposer.take_if(is_change) {
            if let ToNode::Propose { thread, ticket, id, .. } | ToNode::Change { thread, ticket, id, .. } =
                message
            {
                self.waiting.insert(id, (thread, ticket));
            }
        }
        self.refuse_all(&Failure::LeaderChanged);
    }

    /// Tells everyone who still waits that there will be no answer, and why.
    fn refuse_all(&mut self, why: &Failure) {
        let ids: Vec<RequestId> = self.waiting.keys().copied().collect();
        self.deliver(ids.into_iter().map(|id| Reply { id, result: Err(why.clone()) }).collect());
    }
}
