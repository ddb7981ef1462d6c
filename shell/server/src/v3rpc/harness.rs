//! A member on a disk in memory, driven in one loop with the handlers under test.

use crate::shared::{Limits, LocalMember, LoginSettings, Logins, Memory, ToNode};
use crate::v3rpc::caller::Caller;
use crate::v3rpc::local::{Local, ToNet};
use apply::Answer;
use backend::{Limits as BufferLimits, Task};
use net::Ticket;
use node::{BootConfig, Failure, InlineDriver, Input, Links, Output};
use service::Credentials;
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

/// How long a proposal may take.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

thread_local! {
    /// When the first harness of this test looked at the clock.
    static BEGAN: tokio::time::Instant = tokio::time::Instant::now();
}

/// The clock of tests, which tokio moves.
fn virtual_now() -> stdx::Instant {
    let passed = BEGAN.with(tokio::time::Instant::elapsed);
    stdx::Instant::ZERO + passed
}

/// The member and what stands between it and its handlers.
pub(crate) struct Harness {
    pub caller: Caller,
    /// Deletes of compactions are put off.
    pub holds_compactions: bool,
    pub disk: MemDisk,
    node: InlineDriver,
    waiting: BTreeMap<RequestId, Ticket>,
    held: Vec<Task>,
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
            quota_bytes,
            segment_size_bytes: 1 << 20,
            now_ms: 1_700_000_000_000,
            ..BootConfig::default()
        };
        let overload = service::overload::Overload::new(clients, &BufferLimits::default());
        let links = Links { offload: Some(overload.offload()), ..Links::default() };
        let node = InlineDriver::start(Arc::new(disk.clone()), config, links).unwrap();
        let info = node.runtime().info();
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
            has_auto_maintenance: false,
            progress_interval: Duration::from_secs(600),
        };
        let ids = RequestIds::for_clients(info.member, 1_700_000_000_000);
        let mut member = LocalMember::new(
            info.member,
            info.cluster,
            limits,
            ids,
            Logins::new(LoginSettings { cost: apply::auth::COST_MIN, ..LoginSettings::default() }, [7; 32]),
            (Memory::of(&node), virtual_now),
        );
        member.overload = overload;
        let member = Arc::new(member);
        let mut harness = Self {
            caller: Caller::new(&Rc::new(Local::new(member, 0)), Credentials::None),
            holds_compactions: false,
            disk,
            node,
            waiting: BTreeMap::new(),
            held: Vec::new(),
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
            let ToNode::Request { ticket, .. } = message else {
                panic!("{message:?} is no request");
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
        for task in self.held.drain(..) {
            self.node.writer().submit(task);
        }
    }

    /// Does whatever the member can do now; whether there was anything.
    fn pump(&mut self) -> bool {
        let mut did_something = false;
        for message in self.caller.member().proposer.take_if(|_| true) {
            did_something = true;
            match message {
                ToNode::Request { ticket, id, submission, .. } => {
                    self.waiting.insert(id, ticket);
                    self.node.handle(Input::Request(id, submission));
                }
                ToNode::Input(input, _) => self.node.handle(input),
                // Each view is shown.
                ToNode::ShowViews { .. } => {}
                ToNode::ThreadFailed(reason) => panic!("{reason}"),
            }
        }
        while let Some(output) = self.node.poll(virtual_now()) {
            did_something = true;
            match output {
                Output::Backend(task @ Task::Compact(_)) if self.holds_compactions => self.held.push(task),
                Output::Publish(view) => self.caller.deliver(ToNet::View(self.caller.member().publish(view))),
                Output::Replies(replies) => {
                    for reply in replies {
                        self.complete(reply.id, reply.result);
                    }
                }
                Output::ReadsReady(ids) => {
                    for id in ids {
                        self.complete(id, Ok(Answer::default()));
                    }
                }
                Output::Standing(standing) => self.caller.member().set_standing(standing),
                Output::Continue => self.node.handle(Input::Wake),
                Output::End(_) | Output::Recover(_) => panic!("the member ends: {output:?}"),
                // A learner, if there is one, does not respond.
                output => drop(self.node.perform(output, virtual_now())),
            }
        }
        did_something | self.node.write_backend()
    }

    fn complete(&self, id: RequestId, result: Result<Answer, Failure>) {
        if let Some(ticket) = self.waiting.get(&id) {
            self.caller.deliver(ToNet::Completed(*ticket, result));
        }
    }
}
