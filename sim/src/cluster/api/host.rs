//! The network threads of one simulated process.

use super::World;
use super::audit_log::AuditLog;
use super::executor::{Boxed, TaskId};
use super::overload::Admitted;
use super::watch_host::Watching;
use crate::machine::Seen;
use apply::Answer;
use apply::auth::Tokens;
use apply::lease::Lessor;
use bytes::Bytes;
use membership::address::Link;
use node::{Failure, Input, PeerHash, Submission, View};
use service::api::Identity;
use service::peer::{PeerError, PeerRequest, PeerResponse};
use service::switchover::Support;
use service::{Authenticator, Clock, Error, Event, Host, Login, Result, Settings};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use stdx::Instant;
use types::{ClusterId, LogIndex, MemberId, RequestId};

/// The quota of the request path; no run fills it.
pub const QUOTA_BYTES: usize = 64 << 20;

type Reply = std::result::Result<Answer, Failure>;

/// Lives as long as the process, so also through a snapshot install.
pub struct SimHost {
    pub world: Rc<World>,
    pub settings: Settings,
    pub overload: service::overload::Overload,
    pub admitted: Admitted,
    pub audit_log: AuditLog,
    pub watching: Watching,
    /// What it shares with its archiver or follower.
    pub process: Arc<super::switchover::Process>,
    view: RefCell<Option<Arc<View>>>,
    leader_changed_at: Cell<u64>,
    memory: RefCell<(Arc<Lessor>, Arc<Tokens>)>,
    /// When it last accepted each token of the user `app`, whose password never changes, and at which auth revision.
    app_tokens: RefCell<BTreeMap<String, (u64, u64)>>,
    pub v2: RefCell<Arc<apply::v2::Shared>>,
    pub capabilities: service::v2::Capabilities,
    /// Inputs that the member has not taken yet.
    pub queue: RefCell<Vec<Input>>,
    pub withdrawn: RefCell<Vec<RequestId>>,
    /// Writes that the member has taken without a leader, and that have certainly not left it.
    pub parked: RefCell<BTreeSet<RequestId>>,
    replies: RefCell<BTreeMap<RequestId, Option<Reply>>>,
    /// The tasks that wait for anything here.
    waiting: RefCell<BTreeSet<TaskId>>,
    pub serves_clients: Cell<bool>,
    /// How often it has asked a peer for the member list or looked at a link, as a health check does.
    pub health_checks: Cell<u64>,
    /// Only pods have these.
    pub links: RefCell<BTreeMap<MemberId, Link>>,
    pub is_installing: Cell<bool>,
    pub install_began_at: Cell<u64>,
    /// The whole process is paused, not only the thread of the member.
    pub frozen_until: Cell<u64>,
    /// Clients get no packets from it.
    pub silent_until: Cell<u64>,
    /// Requests that it received before may fail.
    pub faulty_until: Cell<u64>,
    /// Proposals are rejected, as while too many are unapplied.
    pub backlogged_until: Cell<u64>,
    /// Its backend was corrupted on purpose, so reads may fail (contract C18).
    pub has_rot: Cell<bool>,
    pub has_disk_fault: Cell<bool>,
    /// If it is shutting down, its handlers get to respond before the process exits.
    pub is_stopping: Cell<bool>,
    died_at: Cell<Option<u64>>,
}

impl SimHost {
    pub fn new(
        world: &Rc<World>,
        id: MemberId,
        cluster: ClusterId,
        member: &node::Node,
        overload: service::overload::Overload,
    ) -> Self {
        let settings = Settings {
            id,
            cluster,
            request_bytes_max: 1 << 20,
            txn_ops_max: 128,
            request_timeout: Duration::from_secs(7),
            election_timeout: Duration::from_nanos(crate::cluster::ELECTION_NS),
            view: world.limits.view,
            quota: apply::Quota::from_flag(QUOTA_BYTES as i64),
            has_auto_maintenance: false,
            tokens: world.tokens,
            has_certificate_users: true,
        };
        Self {
            world: world.clone(),
            settings,
            overload,
            admitted: Admitted::default(),
            audit_log: AuditLog::default(),
            watching: Watching::default(),
            process: Arc::default(),
            view: RefCell::default(),
            leader_changed_at: Cell::new(world.now()),
            memory: RefCell::new((member.lessor().clone(), member.tokens().clone())),
            app_tokens: RefCell::default(),
            v2: RefCell::new(member.applier().v2_shared().clone()),
            capabilities: service::v2::Capabilities::default(),
            queue: RefCell::default(),
            withdrawn: RefCell::default(),
            parked: RefCell::default(),
            replies: RefCell::default(),
            waiting: RefCell::default(),
            serves_clients: Cell::default(),
            health_checks: Cell::default(),
            links: RefCell::default(),
            install_began_at: Cell::default(),
            is_installing: Cell::default(),
            frozen_until: Cell::default(),
            silent_until: Cell::default(),
            faulty_until: Cell::default(),
            backlogged_until: Cell::default(),
            has_rot: Cell::default(),
            has_disk_fault: Cell::default(),
            is_stopping: Cell::default(),
            died_at: Cell::default(),
        }
    }

    /// Takes an output of its member.
    pub fn show(self: &Rc<Self>, seen: &Seen, member: &node::Node) {
        self.note_leader(member);
        match seen {
            Seen::View(view) => self.publish(view, member),
            Seen::Replies(replies) => {
                replies.iter().for_each(|reply| self.audit_log.see(reply));
                replies.iter().for_each(|reply| self.complete(reply.id, reply.result.clone()))
            }
            Seen::ReadsReady(ids) => ids.iter().for_each(|id| self.complete(*id, Ok(Answer::default()))),
            Seen::Ready => self.serves_clients.set(true),
            Seen::Sent(_) | Seen::SentSnapshot(_) | Seen::OwnEntries { .. } => {}
        }
    }

    pub fn note_leader(&self, member: &node::Node) {
        if member.status().leader.is_some() {
            self.parked.borrow_mut().clear();
        }
    }

    pub fn note_acknowledgements(&self, member: &node::Node) {
        let status = member.raft().status();
        for peer in member
            .raft()
            .progress()
            .iter()
            .filter(|it| it.matched > 0 && status.leader == Some(self.settings.id))
        {
            self.links.borrow_mut().entry(MemberId(peer.id)).or_default().acknowledged =
                (status.term, LogIndex(peer.matched));
        }
    }

    fn publish(self: &Rc<Self>, view: &View, member: &node::Node) {
        if self.is_installing.take() {
            self.v2.replace(member.applier().v2_shared().clone());
            self.memory.replace((member.lessor().clone(), member.tokens().clone()));
            self.check_tokens_are_kept(view);
        }
        let view = Arc::new(view.clone());
        if self.view.replace(Some(view.clone())).and_then(|old| old.leader) != view.leader {
            self.leader_changed_at.set(self.now().as_nanos());
            self.wake();
        }
        self.queue_view(view);
    }

    /// Some clients never log in again, so a snapshot that has no change of the auth store must not end a token.
    fn check_tokens_are_kept(&self, view: &View) {
        let ttl = node::BootConfig::default().token_ttl;
        for (prefix, (accepted_at, revision)) in self.app_tokens.take() {
            let is_valid =
                view.state.auth.revision() == revision && self.now() < Instant::from_nanos(accepted_at) + ttl;
            if is_valid && self.token_user(&prefix).is_none() {
                self.world
                    .violate(format!("a snapshot has ended {prefix}, although the auth store is unchanged"));
            }
        }
    }

    /// The first reply counts.
    pub fn complete(&self, id: RequestId, reply: Reply) {
        if let Some(slot) = self.replies.borrow_mut().get_mut(&id) {
            slot.get_or_insert(reply);
            self.wake();
        }
    }

    /// The member restarts on a snapshot and forgets the requests in flight.
    pub fn begin_install(&self) {
        self.is_installing.set(true);
        self.audit_log.skips();
        self.install_began_at.set(self.now().as_nanos());
        self.fail_all(&Failure::LeaderChanged);
    }

    /// As the server, it shows no view until the repaired member publishes one.
    pub fn quarantine(&self) {
        self.view.take().inspect(|_| self.wake());
    }

    pub fn kill(&self) {
        self.died_at.set(Some(self.now().as_nanos()));
        self.faulty_until.set(u64::MAX);
        if self.is_stopping.get() { self.fail_all(&Failure::Stopped) } else { self.wake() }
    }

    fn fail_all(&self, failure: &Failure) {
        self.replies.borrow_mut().values_mut().for_each(|slot| _ = slot.get_or_insert(Err(failure.clone())));
        self.wake();
    }

    fn wake(&self) {
        self.waiting
            .take()
            .into_iter()
            .for_each(|task| self.world.executor.wake_at(self.now().as_nanos(), task));
    }

    async fn until<T>(&self, mut ready: impl FnMut() -> Option<T>) -> T {
        poll_fn(|_| {
            self.waiting.borrow_mut().insert(self.world.executor.current());
            ready().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Runs a handler in this process; `None` if the process ends first.
    pub async fn run<T>(&self, mut handler: Boxed<'_, T>) -> Option<T> {
        let executor = &self.world.executor;
        poll_fn(|cx| {
            self.waiting.borrow_mut().insert(executor.current());
            if let Some(at) = self.died_at.get() {
                match (self.is_stopping.get() && at == self.world.now()).then(|| handler.as_mut().poll(cx)) {
                    Some(Poll::Ready(response)) => Poll::Ready(Some(response)),
                    _ => Poll::Ready(None),
                }
            } else if self.frozen_until.get() > self.now().as_nanos() {
                executor.wake_at(self.frozen_until.get(), executor.current());
                Poll::Pending
            } else {
                handler.as_mut().poll(cx).map(Some)
            }
        })
        .await
    }
}

/// Records that a handler was dropped while its write waited for a leader.
struct Awaited<'a> {
    host: &'a SimHost,
    id: RequestId,
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        if self.host.parked.borrow_mut().remove(&self.id) {
            self.host.world.reach("abandoned write");
            self.host.world.invariants.borrow_mut().abandoned.insert(self.id);
        }
    }
}

impl Clock for SimHost {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.world.now())
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> {
        self.world.executor.sleep(duration)
    }
}

impl Host for SimHost {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn overload(&self) -> &service::overload::Overload {
        &self.overload
    }

    fn published(&self) -> Option<Arc<View>> {
        self.view.borrow().clone()
    }

    fn leader(&self) -> Option<MemberId> {
        self.published()?.leader
    }

    fn since_leader_change(&self) -> Duration {
        self.since(Instant::from_nanos(self.leader_changed_at.get()))
    }

    async fn leader_change(&self, known: Option<MemberId>) {
        self.until(|| (self.leader() != known).then_some(())).await;
    }

    async fn deletion(self: &Rc<Self>, key: Bytes, revision: i64) -> Result<()> {
        service::watch::deletion(self, key, revision).await
    }

    fn next_id(&self) -> RequestId {
        RequestId((self.settings.id.0 & 0xffff) << 48 | self.world.serial())
    }

    async fn submit(&self, id: RequestId, submission: Submission) -> Reply {
        if matches!(submission, Submission::Propose(_)) && self.backlogged_until.get() > self.now().as_nanos()
        {
            return Err(Failure::TooManyRequests);
        }
        if submission.is_write()
            && let Some(rpc) = self.world.rpcs.borrow_mut().get_mut(&self.world.executor.current())
        {
            rpc.proposed.push(id);
            rpc.record.proposes(id);
        }
        self.queue.borrow_mut().push(Input::Request(id, submission));
        self.replies.borrow_mut().insert(id, None);
        let _awaited = Awaited { host: self, id };
        let reply = self.until(|| self.replies.borrow_mut().get_mut(&id)?.take()).await;
        self.replies.borrow_mut().remove(&id);
        self.parked.borrow_mut().remove(&id);
        reply
    }

    fn withdraw(&self, id: RequestId) {
        self.withdrawn.borrow_mut().push(id);
    }

    fn link(&self, peer: MemberId) -> Link {
        self.health_checks.update(|count| count + 1);
        self.links.borrow().get(&peer).copied().unwrap_or_default()
    }

    fn transfer_leader(&self, to: MemberId) {
        self.queue.borrow_mut().push(Input::TransferLeader(to));
    }

    fn with_lessor<T>(&self, action: impl FnOnce(&Lessor) -> T) -> T {
        action(&self.memory.borrow().0)
    }

    async fn post(&self, url: &str, request: &PeerRequest) -> std::result::Result<PeerResponse, PeerError> {
        self.ask_peer(url, async |peer| service::peer::serve(peer, request.clone()).await).await
    }

    async fn peer_hash(
        &self,
        peer: &membership::Member,
        revision: i64,
    ) -> std::result::Result<PeerHash, String> {
        let hash = self.ask_peer(&peer.peer_urls[0], async |host| {
            let mut answer = service::maintenance::hash_at(host, revision).await?;
            answer.hash ^= u32::from(self.world.has_wrong_hashes.get() == Some(peer.id));
            Ok::<_, Error>(PeerHash {
                member: peer.id,
                revision: host.view()?.state.store.revision(),
                answer,
            })
        });
        hash.await.map_err(|error| format!("{error:?}"))?.map_err(|error| error.to_string())
    }

    fn yield_now(&self) -> impl Future<Output = ()> {
        self.sleep(Duration::from_micros(100))
    }

    async fn offload<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.world.reach("offloaded read");
        self.sleep(Duration::from_micros(self.world.below(2000))).await;
        work()
    }

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.world.executor.spawn(task);
    }

    fn unix_time(&self) -> u64 {
        self.now().as_nanos() / crate::cluster::SECOND_NS
    }

    fn unix_time_us(&self) -> u64 {
        self.process.wall_ns(self.now().as_nanos()) / 1000
    }

    fn standby(&self) -> Option<&node::standby::Standby> {
        self.process.standby.as_deref()
    }

    async fn seal_support(&self, member: &membership::Member) -> Support {
        let honours = Support::Honours { archives: true };
        if member.id == self.settings.id {
            return honours;
        }
        self.ask_peer(&member.peer_urls[0], async |_| honours).await.unwrap_or(Support::Unknown)
    }

    fn record(&self, event: Event<'_>) {
        match event {
            Event::ProposalPending => self.admitted.proposals.update(|pending| pending + 1),
            Event::ProposalDone => self.admitted.proposals.update(|pending| pending - 1),
            Event::Rejected(client, rejection) => self.note_rejected(client, rejection),
            _ => {}
        }
    }
}

/// The salt is the time, which no 20 digits overflow.
const SALT_LEN: usize = 20;

/// Without cryptography: a hash is a salt and the password, and a JWT its claims.
impl Authenticator for SimHost {
    async fn verify_password(
        &self,
        _: &str,
        _: Option<IpAddr>,
        password: String,
        stored: Bytes,
    ) -> Result<bool> {
        self.world.think(50).await;
        Ok(stored.get(SALT_LEN..) == Some(password.as_bytes()))
    }

    async fn hash_password(&self, password: String) -> Result<String> {
        let hash = format!("{:0SALT_LEN$}{password}", self.world.now());
        Ok(base64::Engine::encode(&base64::engine::general_purpose::STANDARD, hash))
    }

    fn new_token_prefix(&self) -> Result<String> {
        Ok(format!("token{:011}", self.world.serial()))
    }

    fn token_user(&self, prefix: &str) -> Option<String> {
        let user = self.memory.borrow().1.user(prefix, self.now());
        if user.as_deref() == Some("app") {
            let revision = self.view.borrow().as_ref().map_or(0, |view| view.state.auth.revision());
            self.app_tokens.borrow_mut().insert(prefix.to_owned(), (self.now().as_nanos(), revision));
        }
        user
    }

    fn sign_jwt(&self, Login { identity, password_fingerprint }: &Login) -> Result<String> {
        Ok(format!("{}@{}@{}", identity.user, identity.auth_revision, password_fingerprint.unwrap_or(0)))
    }

    fn verify_jwt(&self, token: &str) -> Option<Login> {
        let mut fields = token.split('@');
        let identity =
            Identity { user: fields.next()?.to_owned(), auth_revision: fields.next()?.parse().ok()? };
        Some(Login { identity, password_fingerprint: fields.next().and_then(|it| it.parse().ok()) })
    }
}
