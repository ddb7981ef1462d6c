//! A member on a disk in memory, driven in one loop with the handlers under test.

use crate::caller::Caller;
use crate::local::{Local, ToNet};
use apply::Answer;
use backend::{Limits as BufferLimits, Task, WriterStep};
use grpc::Ticket;
use node::{BackendEvent, BootConfig, Booted, Failure, Input, Output, Retention, boot};
use service::Credentials;
use shared::{Limits, Member, Memory, ToNode};
use shared::{LoginSettings, Logins};
use std::collections::BTreeMap;
use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use types::{RequestId, RequestIds};
use vfs::mem::MemDisk;
use vfs::{Disk, Job, drive};

/// How long a proposal may take.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

thread_local! {
    /// When the first harness of this test looked at the clock.
    static BEGAN: tokio::time::Instant = tokio::time::Instant::now();
}

/// The clock of tests, which tokio moves.
fn virtual_ns() -> u64 {
    let passed = BEGAN.with(tokio::time::Instant::elapsed);
    u64::try_from(passed.as_nanos()).unwrap()
}

/// The member and what stands between it and its handlers.
pub(crate) struct Harness {
    pub caller: Caller,
    /// Deletes of compactions are put off.
    pub holds_compactions: bool,
    pub disk: MemDisk,
    node: node::Member,
    writer: backend::Writer,
    waiting: BTreeMap<RequestId, Ticket>,
    held: Vec<Task>,
    taken: Vec<ToNode>,
}

impl Harness {
    /// A new member with `--quota-backend-bytes`.
    pub fn new(quota_bytes: i64) -> Self {
        Self::with_clients(quota_bytes, admission::Clients::default())
    }

    /// The same with limits for its clients.
    pub fn with_clients(quota_bytes: i64, clients: admission::Clients) -> Self {
        let disk = MemDisk::new();
        let config = BootConfig {
            data_dir: PathBuf::from("/data"),
            wal_dir: None,
            name: "default".into(),
            initial_cluster: vec![("default".into(), vec!["http://localhost:2380".into()])],
            token: "etcd-cluster".into(),
            client_urls: vec!["http://localhost:2379".into()],
            hold: None,
            quota_bytes,
            catch_up_entries: 5000,
            joining: None,
            forces_new_cluster: false,
            timing: node::Timing::default(),
            snapshot_count: 10_000,
            retention: Retention { wals: 5, snapshots: 5 },
            limits: BufferLimits::default(),
            compaction_batch_limit: 1000,
            defragmentation: backend::Defragmentation::default(),
            min_lease_ttl: 2,
            max_learners: 1,
            policy: node::Policy::default(),
            segment_size_bytes: 1 << 20,
            now_ms: 1_700_000_000_000,
        };
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let job =
            Job::new(move |cx| async move { boot(&cx, shared, &config, node::Newcomer::Plain, false).await });
        let Booted { member: mut node, writer, info } = drive(&disk, job).unwrap();
        let limits = Limits {
            request_bytes_max: 1 << 20,
            txn_ops_max: 128,
            request_timeout: REQUEST_TIMEOUT,
            dialing: rafthttp::Dialing { timeout: Duration::from_secs(2), source: None, tls: None },
            election_timeout: Duration::from_secs(1),
            slow_call: Duration::MAX,
            slow_read: Duration::MAX,
            view: mvcc::ViewBudget::default(),
            quota: apply::Quota::from_flag(quota_bytes),
            progress_interval: Duration::from_secs(600),
        };
        let ids = RequestIds::for_clients(info.member, 1_700_000_000_000);
        let mut member = Member::new(
            info.member,
            info.cluster,
            limits,
            ids,
            Logins::new(LoginSettings { cost: auth::COST_MIN, ..LoginSettings::default() }, [7; 32]),
            (Memory::of(&node), virtual_ns),
        );
        member.overload = service::overload::Overload::new(clients, &BufferLimits::default());
        node.enable(&node::Features { offload: Some(member.overload.offload()), ..Default::default() });
        let member = Arc::new(member);
        let mut harness = Self {
            caller: Caller::new(&Rc::new(Local::new(member, 0)), Credentials::None),
            holds_compactions: false,
            disk,
            node,
            writer,
            waiting: BTreeMap::new(),
            held: Vec::new(),
            taken: Vec::new(),
        };
        while harness.pump() {}
        harness
    }

    /// The user `name`, authenticated by its certificate.
    pub fn user(&self, name: &str) -> Caller {
        Caller::new(&self.caller, Credentials::Certificate(name.into()))
    }

    /// Runs a handler to its end, with the member beside it.
    pub async fn run<T, E>(&mut self, handler: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        self.go_on(&mut std::pin::pin!(handler)).await
    }

    /// As [`Harness::run`], for one that was begun before.
    pub async fn go_on<T, E>(
        &mut self,
        handler: &mut Pin<&mut impl Future<Output = Result<T, E>>>,
    ) -> Result<T, E> {
        std::future::poll_fn(|cx| {
            loop {
                if let Poll::Ready(result) = handler.as_mut().poll(cx) {
                    return Poll::Ready(result);
                }
                if !self.pump() {
                    return Poll::Pending;
                }
            }
        })
        .await
    }

    /// Fails the queued proposals and reads, as a snapshot install or the end of the member does.
    pub fn fail_queued(&self, failure: &Failure) {
        for message in self.caller.member().proposer.take_if(|_| true) {
            let (ToNode::Propose { ticket, .. }
            | ToNode::Change { ticket, .. }
            | ToNode::ReadIndex { ticket, .. }) = message
            else {
                panic!("{message:?} is neither");
            };
            self.caller.deliver(ToNet::Completed(ticket, Err(failure.clone())));
        }
    }

    /// Lets the member look at the time.
    pub fn wake(&mut self) {
        self.node.handle(Input::Wake);
    }

    /// Lets the deletes begin that were put off.
    pub fn release_compactions(&mut self) {
        self.holds_compactions = false;
        std::mem::take(&mut self.held).into_iter().for_each(|task| self.writer.submit(task));
    }

    /// Does whatever the member can do now; whether there was anything.
    fn pump(&mut self) -> bool {
        let mut did_something = false;
        self.caller.member().proposer.wait(Some(Duration::ZERO), false, &mut self.taken);
        for message in std::mem::take(&mut self.taken) {
            did_something = true;
            match message {
                ToNode::Propose { ticket, id, data, .. } => {
                    self.waiting.insert(id, ticket);
                    self.node.handle(Input::Propose { id, data });
                }
                ToNode::Change { ticket, id, change, .. } => {
                    self.waiting.insert(id, ticket);
                    self.node.handle(Input::ProposeChange { id, change });
                }
                ToNode::ReadIndex { ticket, id, .. } => {
                    self.waiting.insert(id, ticket);
                    self.node.handle(Input::ReadIndex(id));
                }
                // Each view is shown.
                ToNode::ShowViews { .. } => {}
                ToNode::LeaseKeys { ticket, id, lease, .. } => {
                    self.waiting.insert(id, ticket);
                    self.node.handle(Input::LeaseKeys { id, lease });
                }
                ToNode::Flush { ticket, id, .. } => {
                    self.waiting.insert(id, ticket);
                    self.node.handle(Input::Flush(id));
                }
                ToNode::Defragment { ticket, id, .. } => {
                    self.waiting.insert(id, ticket);
                    self.node.handle(Input::Defragment(id));
                }
                other => panic!("handlers do not send {other:?}"),
            }
        }
        while let Some(output) = self.node.poll_output(virtual_ns()) {
            did_something = true;
            match output {
                Output::PerformLog(target) => {
                    let result = target.perform(&self.disk);
                    self.node.handle(Input::LogPerformed(result));
                }
                Output::Backend(task @ Task::Compact(_)) if self.holds_compactions => self.held.push(task),
                Output::Backend(task) => self.writer.submit(task),
                Output::Publish(view) => {
                    self.caller.member().publish(view);
                    self.caller
                        .member()
                        .view()
                        .into_iter()
                        .for_each(|view| self.caller.deliver(ToNet::View(view)));
                }
                Output::Replies(replies) => {
                    for reply in replies {
                        self.complete(reply.id, reply.result);
                    }
                }
                Output::ReadsReady(ids) => {
                    ids.into_iter().for_each(|id| self.complete(id, Ok(Answer::default())))
                }
                Output::Continue => self.node.handle(Input::Wake),
                Output::Halt(reason) => panic!("the member stops: {reason}"),
                // A learner, if there is one, does not answer.
                Output::Send(_) => {}
                Output::SendSnapshot(_) | Output::Restart | Output::Removed => panic!("there is nobody else"),
                Output::Note(_) | Output::Ready | Output::WakeAt(_) | Output::Stopped => {}
            }
        }
        did_something | self.run_writer()
    }

    fn complete(&self, id: RequestId, result: Result<Answer, Failure>) {
        if let Some(ticket) = self.waiting.get(&id) {
            self.caller.deliver(ToNet::Completed(*ticket, result));
        }
    }

    fn run_writer(&mut self) -> bool {
        let mut resume = Ok(());
        loop {
            match self.writer.step(std::mem::replace(&mut resume, Ok(()))) {
                WriterStep::Perform(target) => resume = target.perform(&self.disk),
                WriterStep::Event(event) => {
                    self.node.handle(Input::Backend(BackendEvent(event)));
                    return true;
                }
                WriterStep::Pause => {}
                WriterStep::Idle => return false,
                WriterStep::Failed(error) => panic!("the backend fails: {error}"),
            }
        }
    }
}
