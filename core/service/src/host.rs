//! The request path's access to clock, Raft and peers. The network threads and the simulator implement it.

use crate::api::{Header, error};
use crate::overload::Overload;
use crate::peer::{PeerError, PeerRequest, PeerResponse};
use crate::{Event, Login, Result};
use admission::Account;
use apply::Answer;
use apply::lease::Lessor;
use bytes::Bytes;
use membership::Member;
use membership::address::Link;
use node::{Failure, PeerHash, Submission, View};
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use types::{ClusterId, MemberId, RequestId};

/// A member's identity and the limits of its requests.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This member.
    pub id: MemberId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// `--max-request-bytes`.
    pub request_bytes_max: usize,
    /// `--max-txn-ops`.
    pub txn_ops_max: usize,
    /// How long a proposal, a read index or a forwarded request may take.
    pub request_timeout: Duration,
    /// `--election-timeout`.
    pub election_timeout: Duration,
    /// How long a read may keep its view.
    pub view: mvcc::ViewBudget,
    /// `--quota-backend-bytes`.
    pub quota: apply::Quota,
    /// `--auto-maintenance`.
    pub has_auto_maintenance: bool,
    /// `--auth-token`.
    pub tokens: TokenKind,
    /// `--client-cert-auth`: a client certificate names a user.
    pub has_certificate_users: bool,
}

/// What a login returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// A random token, replicated through the Raft log.
    Simple,
    /// A JWT.
    Jwt,
    /// Logins fail; client certificates work.
    None,
}

/// Monotonic time.
pub trait Clock {
    /// The time on the clock that drives the member.
    fn now(&self) -> Instant;

    /// Completes after `duration`.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()>;

    /// The time since an earlier [`Clock::now`].
    fn since(&self, earlier: Instant) -> Duration {
        self.now() - earlier
    }
}

/// Passwords and tokens: the parts of authentication that need randomness, keys or another thread.
pub trait Authenticator {
    /// Whether `password`, sent from `address`, matches the `stored` hash of `user`.
    fn verify_password(
        &self,
        user: &str,
        address: Option<IpAddr>,
        password: String,
        stored: Bytes,
    ) -> impl Future<Output = Result<bool>>;

    /// The salted hash of a new password, in base64. Fails if the password is too long.
    fn hash_password(&self, password: String) -> impl Future<Output = Result<String>>;

    /// The random part of a new simple token.
    fn new_token_prefix(&self) -> Result<String>;

    /// The user of the simple token with this prefix, whose TTL restarts.
    fn token_user(&self, prefix: &str) -> Option<String>;

    /// A JWT for `login`. Fails without a signing key.
    fn sign_jwt(&self, login: &Login) -> Result<String>;

    /// The claims of a valid JWT.
    fn verify_jwt(&self, token: &str) -> Option<Login>;
}

/// One thread's access to a member. An implementation performs and waits; it never retries or times out.
///
/// Dropping a future abandons the wait, not the work.
pub trait Host: Clock + Authenticator + Sized + 'static {
    /// Identity and limits.
    fn settings(&self) -> &Settings;

    /// What the member's threads share to protect it from its clients.
    fn overload(&self) -> &Overload;

    /// The newest published view; `None` before the first.
    fn published(&self) -> Option<Arc<View>>;

    /// Completes once the published leader is not `known`.
    fn leader_change(&self, known: Option<MemberId>) -> impl Future<Output = ()>;

    /// Completes once `key` was deleted at `revision` or later, or that history is compacted.
    fn deletion(self: &Rc<Self>, key: Bytes, revision: i64) -> impl Future<Output = Result<()>>;

    /// A fresh request ID.
    fn next_id(&self) -> RequestId;

    /// Queues work for the member and waits for its reply. A snapshot install fails everything in flight with
    /// [`Failure::LeaderChanged`], the end of the member with [`Failure::Stopped`].
    fn submit(
        &self,
        id: RequestId,
        submission: Submission,
    ) -> impl Future<Output = std::result::Result<Answer, Failure>>;

    /// Passes [`node::Input::Withdrawn`] to the member.
    fn withdraw(&self, _id: RequestId) {}

    /// Whether the transport has a connection to `peer`.
    fn is_connected(&self, _peer: MemberId) -> bool {
        true
    }

    /// What the Raft streams have shown about `peer`.
    fn link(&self, peer: MemberId) -> Link {
        let (mut link, is_connected) = (Link::default(), self.is_connected(peer));
        (link.is_dialled, link.is_calling) = (is_connected, is_connected);
        link
    }

    /// Asks Raft for a leadership transfer.
    fn transfer_leader(&self, to: MemberId);

    /// Uses the lessor without passing the member's queue (contract C24).
    fn with_lessor<T>(&self, action: impl FnOnce(&Lessor) -> T) -> T;

    /// Sends one POST request to a peer URL.
    fn post(
        &self,
        url: &str,
        request: &PeerRequest,
    ) -> impl Future<Output = std::result::Result<PeerResponse, PeerError>>;

    /// The hash of a peer's history up to `revision`, or why there is none.
    fn peer_hash(
        &self,
        peer: &Member,
        revision: i64,
    ) -> impl Future<Output = std::result::Result<PeerHash, String>>;

    /// Lets the thread's other requests run.
    fn yield_now(&self) -> impl Future<Output = ()>;

    /// As [`Host::yield_now`], and waits until the next step of an expensive request is this client's.
    fn turn(&self, _account: &Account) -> impl Future<Output = ()> {
        self.yield_now()
    }

    /// As [`Host::turn`], for a step that may be the only one of its request.
    fn quick_turn(&self, account: &Account) -> impl Future<Output = ()> {
        self.turn(account)
    }

    /// Runs `work`, which may wait for the disk, without blocking this thread's other requests (contract C33).
    fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> {
        async { work() }
    }

    /// Runs `task` on this thread, beyond the end of the request.
    fn spawn(&self, task: impl Future<Output = ()> + 'static);

    /// As [`Host::spawn`], for a task that undoes the current request in its client's name.
    fn spawn_cleanup(&self, task: impl Future<Output = ()> + 'static) {
        self.spawn(task);
    }

    /// Seconds since 1970.
    fn unix_time(&self) -> u64;

    /// Counts or logs an event.
    fn record(&self, event: Event<'_>);

    /// Offers more about the event that was just recorded, for the server log.
    fn describe(&self, _detail: crate::Detail<'_>) {}

    /// One of etcd's failpoints, at which tests delay a request (docs/internals/failpoints.md).
    fn fail_point(&self, _name: &'static str) -> impl Future<Output = ()> {
        std::future::ready(())
    }

    /// Microseconds since 1970.
    fn unix_time_us(&self) -> u64 {
        self.unix_time().saturating_mul(1_000_000)
    }

    /// The standby state of a member with `--standby-url`, even after its promotion.
    fn standby(&self) -> Option<&node::standby::Standby> {
        None
    }

    /// Asks `member`, which may be this one, whether it would honour a seal.
    fn seal_support(&self, _member: &Member) -> impl Future<Output = crate::switchover::Support> {
        std::future::ready(crate::switchover::Support::Unknown)
    }

    /// Whether this member serves no keys, because no quorum agrees with its history.
    fn is_suspended(&self) -> bool {
        false
    }

    /// The usable space on the fuller of the volumes of the database and the WAL, if known.
    fn usable_disk_bytes(&self) -> Option<u64> {
        None
    }

    /// Writes to this member's `--backup-url`. The error is in words.
    fn check_backup_target(&self) -> impl Future<Output = std::result::Result<(), String>> {
        std::future::ready(Ok(()))
    }

    /// What is wrong with this member's continuous backup, by its name in the metrics.
    fn backup_problem(&self) -> Option<&'static str> {
        None
    }

    /// Whether the v2 store has keys, users or roles.
    fn has_v2_data(&self) -> bool {
        false
    }

    /// The newest view.
    ///
    /// # Errors
    /// UNAVAILABLE before the member has started.
    fn view(&self) -> Result<Arc<View>> {
        self.published().ok_or_else(|| error::NO_LEADER.into())
    }

    /// The time since the published leader last changed, also to none. Zero if the host does not know.
    fn since_leader_change(&self) -> Duration {
        Duration::ZERO
    }

    /// The leader, as far as this member knows.
    fn leader(&self) -> Option<MemberId> {
        self.published()?.leader
    }

    /// The header of a response sent now.
    fn header(&self) -> Header {
        let term = self.published().map(|view| view.term).unwrap_or_default();
        Header { cluster: self.settings().cluster, member: self.settings().id, term }
    }
}
