//! One net thread's access to the member.

use crate::shared::stats::{ThreadStats, WatchStats};
use crate::shared::{LocalMember, TokenKind};
use crate::v3rpc::caller::JwtCache;
use crate::v3rpc::forward_limit::ForwardLimit;
use crate::v3rpc::watch_responses::WatchReplies;
use apply::Answer;
use bytes::BytesMut;
use grpc::{Frame, Status};
use mvcc::HashAnswer;
use net::{Ticket, Waiters};
use node::{Failure, View};
use rafthttp::Client;
use service::api::Header;
use service::kv::ReadKind;
use service::watch::Sessions;
use service::{Host, Settings, audit, kv, maintenance, read};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Reads of one net thread that wait for the disk at once, each on a thread of its own.
const DISK_WAITS_MAX: usize = 8;

/// A message from the Raft thread to a network thread.
#[derive(Debug)]
pub enum ToNet {
    /// The result of a submission, such as a proposal. That of a read index is empty.
    Completed(Ticket, Result<Answer, Failure>),
    /// A new view, for the watchers of the thread.
    View(Arc<View>),
}

/// One net thread's access to the member.
pub struct Local {
    member: Arc<LocalMember>,
    thread: usize,
    pub(crate) waiters: Waiters<Result<Answer, Failure>>,
    pub(crate) sessions: Sessions<WatchReplies>,
    stats: Arc<ThreadStats>,
    pub(crate) watch_stats: Arc<WatchStats>,
    pub(crate) meter: crate::v3rpc::usage::SharedMeter,
    client: Rc<Client>,
    pub(crate) forward_limit: ForwardLimit,
    pub(crate) disk_waits: Arc<Semaphore>,
    pub(crate) jwt_cache: RefCell<JwtCache>,
    pub(crate) settings: Settings,
    pub(crate) audited_put: Option<Rc<audit::Method>>,
}

impl Local {
    /// The access of net thread `thread`.
    pub fn new(member: Arc<LocalMember>, thread: usize) -> Self {
        let stats = member.stats.add_thread();
        let watch_stats = member.stats.add_watches();
        let client = Client::of_cluster(member.limits.dialing.clone(), member.cluster);
        Self {
            meter: member.usage.add_meter(member.limits.slow_read),
            settings: settings_of(&member),
            audited_put: member
                .audit
                .as_ref()
                .map(|(auditor, _)| audit::Method::of_rpc(auditor, crate::v3rpc::audited::PUT)),
            member,
            thread,
            waiters: Waiters::new(),
            sessions: Sessions::default(),
            stats,
            watch_stats,
            client,
            forward_limit: ForwardLimit::new(os::process::fd_limit()),
            disk_waits: Arc::new(Semaphore::new(DISK_WAITS_MAX)),
            jwt_cache: RefCell::default(),
        }
    }

    /// Handles a message from the Raft thread.
    pub fn deliver(&self, message: ToNet) {
        match message {
            // The result is dropped if the RPC was cancelled or has timed out.
            ToNet::Completed(ticket, result) => drop(self.waiters.complete(ticket, result)),
            ToNet::View(view) => self.sessions.show(self, &view),
        }
    }

    /// The number of the thread.
    pub(crate) fn thread(&self) -> usize {
        self.thread
    }

    /// The counters of the thread.
    pub(crate) fn stats(&self) -> &ThreadStats {
        &self.stats
    }

    /// The HTTP client for requests to peers.
    pub fn client(&self) -> &Rc<Client> {
        &self.client
    }

    /// The member.
    pub fn member(&self) -> &Arc<LocalMember> {
        &self.member
    }

    /// The newest view.
    ///
    /// # Errors
    /// UNAVAILABLE before the member has started.
    pub fn view(&self) -> Result<Arc<View>, Status> {
        Host::view(self).map_err(status)
    }

    /// [`read::linearizable_view`], with its errors as gRPC statuses.
    pub async fn linearizable_view(&self) -> Result<Arc<View>, Status> {
        read::linearizable_view(self).await.map_err(status)
    }

    /// [`maintenance::defragment_backend`], with its errors as gRPC statuses.
    pub async fn defragment(&self) -> Result<(), Status> {
        maintenance::defragment_backend(self).await.map_err(status)
    }

    /// [`kv::try_read`], with its errors as gRPC statuses.
    pub async fn try_read(&self, kind: ReadKind) -> Result<(), Status> {
        kv::try_read(self, kind).await.map_err(status)
    }

    /// [`maintenance::hash_at`], with its errors as gRPC statuses.
    pub async fn hash_at(&self, revision: i64) -> Result<HashAnswer, Status> {
        maintenance::hash_at(self, revision).await.map_err(status)
    }

    /// The header of a response sent now.
    pub fn header(&self) -> Header {
        Host::header(self)
    }

    /// The response to an outcome: header, then the fields as apply encoded them.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED if it is too large for a message.
    pub fn respond(&self, answer: &Answer) -> Result<Frame, Status> {
        self.respond_with(answer.revision, answer.body.len(), |out| out.extend_from_slice(&answer.body))
    }

    /// The response of a header at `revision` and `body_len` bytes that `body` appends; errors as [`Local::respond`].
    pub(crate) fn respond_with(
        &self,
        revision: i64,
        body_len: usize,
        body: impl FnOnce(&mut BytesMut),
    ) -> Result<Frame, Status> {
        let header = self.header();
        Frame::build(header.encoded_len(revision) + body_len, |out| {
            header.encode(revision, out);
            body(out);
        })
    }
}

fn settings_of(member: &LocalMember) -> Settings {
    let limits = &member.limits;
    Settings {
        id: member.id,
        cluster: member.cluster,
        request_bytes_max: limits.request_bytes_max,
        txn_ops_max: limits.txn_ops_max,
        request_timeout: limits.request_timeout,
        election_timeout: limits.election_timeout,
        view: limits.view,
        quota: limits.quota,
        has_auto_maintenance: limits.has_auto_maintenance,
        has_certificate_users: member.logins.are_by_certificate(),
        tokens: match member.logins.settings.tokens {
            TokenKind::Simple => service::TokenKind::Simple,
            TokenKind::Jwt(_) => service::TokenKind::Jwt,
            TokenKind::None => service::TokenKind::None,
        },
    }
}

/// An error of the request path as a gRPC status.
pub(crate) fn status(error: impl Into<service::Error>) -> Status {
    let service::Error { code, message } = error.into();
    Status::new(code, message)
}

/// What a client is told about a failed request that changes nothing. For writes see [`propose`].
pub(crate) fn error_of(failure: Failure) -> Status {
    status(failure)
}

/// An error of a read as a gRPC status.
pub(crate) fn read_status(error: mvcc::Error) -> Status {
    status(error)
}
