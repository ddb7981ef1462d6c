//! A network thread as the [`Host`] of the request path: timers, queues, sockets and keys.

use crate::jwt;
use crate::shared::{ToNode, TokenKind};
use crate::v3rpc::caller::since_epoch;
use crate::v3rpc::local::Local;
use crate::v3rpc::{audited, events};
use apply::Answer;
use apply::lease::Lessor;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::{HeaderValue, Method, Request};
use node::{Failure, PeerHash, Submission, View};
use os::unwind;
use service::api::error;
use service::peer::{PeerError, PeerRequest, PeerResponse};
use service::{Authenticator, Clock, Error, Event, Host, Login, Settings};
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use types::{Code, MemberId, RequestId};

/// The limit on a peer's response. It is large because the response may list all keys of a lease.
const PEER_RESPONSE_BYTES_MAX: usize = 100 << 20;

impl Clock for Local {
    fn now(&self) -> stdx::Instant {
        self.member().now()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> {
        tokio::time::sleep(duration)
    }
}

impl Host for Local {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn overload(&self) -> &service::overload::Overload {
        &self.member().overload
    }

    fn published(&self) -> Option<Arc<View>> {
        let view = self.member().view()?;
        if view.state.store.data().file().root.corruption().is_some() {
            // Wake the Raft thread: on an idle sole member no tick would notice the corruption.
            self.member().proposer.push(node::Input::Wake);
            return None;
        }
        Some(view)
    }

    fn since_leader_change(&self) -> Duration {
        self.member().leader_uptime()
    }

    fn leader_change(&self, known: Option<MemberId>) -> impl Future<Output = ()> {
        self.member().leader_change(known)
    }

    fn deletion(self: &Rc<Self>, key: Bytes, revision: i64) -> impl Future<Output = service::Result<()>> {
        audited::note(service::audit::Record::waits);
        service::watch::deletion(self, key, revision)
    }

    fn next_id(&self) -> RequestId {
        self.member().next_id()
    }

    fn submit(&self, id: RequestId, submission: Submission) -> impl Future<Output = Result<Answer, Failure>> {
        if submission.is_write() {
            audited::note(|record| record.proposes(id));
        }
        let (ticket, waiting) = self.waiters.register();
        self.member().proposer.push(ToNode::Request { thread: self.thread(), ticket, id, submission });
        waiting
    }

    fn withdraw(&self, id: RequestId) {
        self.member().proposer.push(node::Input::Withdrawn(id));
    }

    fn is_connected(&self, peer: MemberId) -> bool {
        self.member().stats.peers.iter().any(|(id, stats)| *id == peer && stats.is_active.get() > 0)
    }

    fn link(&self, peer: MemberId) -> membership::address::Link {
        self.member().stats.peers.link(peer)
    }

    fn transfer_leader(&self, to: MemberId) {
        self.member().proposer.push(node::Input::TransferLeader(to));
    }

    fn has_v2_data(&self) -> bool {
        let store = self.member().v2.store();
        ["/1", "/2/users", "/2/roles"].iter().any(|dir| !store.children(dir).is_empty())
    }

    fn with_lessor<T>(&self, action: impl FnOnce(&Lessor) -> T) -> T {
        self.member().with_lessor(|lessor| action(lessor))
    }

    async fn post(&self, url: &str, request: &PeerRequest) -> Result<PeerResponse, PeerError> {
        let _permit = self.forward_limit.acquire(url).await;
        // Go etcd of another cluster would report every lease as expired. Without a stream to `url`, ask who is there.
        let peer =
            self.published().and_then(|view| membership::address::owner(url, view.state.cluster.members()));
        if peer.is_some_and(|peer| !self.link(peer).is_dialled)
            && let Err(rafthttp::Error::Dial { .. }) = Box::pin(self.client().members(url)).await
        {
            return Err(PeerError::NotSent);
        }
        let mut post = Request::new(request.body.clone());
        *post.method_mut() = Method::POST;
        *post.uri_mut() = request.route.path().parse().unwrap_or_default();
        let token = request.token.as_ref().and_then(|token| HeaderValue::from_str(token).ok());
        post.headers_mut().extend(token.map(|token| (AUTHORIZATION, token)));
        // Boxed: with dialling and TLS it would make every future above it large.
        match Box::pin(self.client().ask(url, post, PEER_RESPONSE_BYTES_MAX)).await {
            Ok(response) => {
                Ok(PeerResponse { status: response.status().as_u16(), body: response.into_body() })
            }
            Err(rafthttp::Error::Dial { .. }) => Err(PeerError::NotSent),
            Err(_) => Err(PeerError::Broken),
        }
    }

    async fn peer_hash(&self, peer: &membership::Member, revision: i64) -> Result<PeerHash, String> {
        let hash = self.client().hash(peer.id, &peer.peer_urls, self.member().cluster, revision).await;
        hash.map_err(|error| error.to_string())
    }

    fn yield_now(&self) -> impl Future<Output = ()> {
        tokio::task::yield_now()
    }

    fn turn(&self, account: &admission::Account) -> impl Future<Output = ()> {
        grpc::turn(account)
    }

    fn quick_turn(&self, account: &admission::Account) -> impl Future<Output = ()> {
        grpc::quick_turn(account)
    }

    async fn offload<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        // The thread keeps the permit if the request is cancelled.
        let permit = self.disk_waits.clone().acquire_owned().await;
        match unwind::spawn_blocking(move || (work(), permit)).await {
            Ok((result, _)) => result,
            // The work panicked or the runtime is shutting down. Either stops the member.
            Err(_) => std::future::pending().await,
        }
    }

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        // Without a runtime the process is exiting.
        if tokio::runtime::Handle::try_current().is_ok() {
            unwind::spawn_local(task);
        }
    }

    fn spawn_cleanup(&self, task: impl Future<Output = ()> + 'static) {
        match audited::cleanup_record() {
            Some(record) => self.spawn(audited::with_record(record, task)),
            None => self.spawn(task),
        }
    }

    fn fail_point(&self, name: &'static str) -> impl Future<Output = ()> {
        crate::v3rpc::fail_points::reach(name)
    }

    fn unix_time(&self) -> u64 {
        since_epoch().as_secs()
    }

    fn unix_time_us(&self) -> u64 {
        os::clock::wall_ns() / 1000
    }

    #[inline]
    fn standby(&self) -> Option<&node::standby::Standby> {
        self.member().standby.as_deref()
    }

    fn seal_support(
        &self,
        member: &membership::Member,
    ) -> impl Future<Output = service::switchover::Support> {
        crate::v3rpc::standby::seal_support(self, member)
    }

    fn is_suspended(&self) -> bool {
        self.member().is_suspended()
    }

    fn usable_disk_bytes(&self) -> Option<u64> {
        self.member().self_check.lock().free_bytes.iter().map(|(_, bytes)| *bytes).min()
    }

    fn check_backup_target(&self) -> impl Future<Output = Result<(), String>> {
        self.member().check_backup_target()
    }

    fn backup_problem(&self) -> Option<&'static str> {
        Some(self.member().active_backup()?.status(os::clock::monotonic()).problem?.name())
    }

    #[inline]
    fn record(&self, event: Event<'_>) {
        events::record(self, event);
    }

    #[inline]
    fn describe(&self, detail: service::Detail<'_>) {
        crate::v3rpc::request_log::describe(self, detail);
        audited::note(|record| record.describe(detail));
    }
}

impl Authenticator for Local {
    async fn verify_password(
        &self,
        user: &str,
        address: Option<IpAddr>,
        password: String,
        stored: Bytes,
    ) -> service::Result<bool> {
        Ok(self
            .member()
            .logins
            .verify(user, address, password.into_bytes(), stored, events::log_abandoned_login)
            .await)
    }

    async fn hash_password(&self, password: String) -> service::Result<String> {
        Ok(BASE64.encode(self.member().logins.stored_form(password, random_bytes()?).await?))
    }

    fn new_token_prefix(&self) -> service::Result<String> {
        const LETTERS: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
        let mut prefix = String::with_capacity(16);
        while prefix.len() < 16 {
            // Bytes above the last multiple of 52 would make some letters likelier than others.
            let unbiased = random_bytes()?.into_iter().filter(|byte| *byte < 208);
            let letters = unbiased.map(|byte| char::from(LETTERS[usize::from(byte) % 52]));
            prefix.extend(letters.take(16 - prefix.len()));
        }
        Ok(prefix)
    }

    fn token_user(&self, prefix: &str) -> Option<String> {
        self.member().user_of(prefix)
    }

    fn sign_jwt(&self, Login { identity, password_fingerprint }: &Login) -> service::Result<String> {
        let TokenKind::Jwt(tokens) = &self.member().logins.settings.tokens else {
            return Err(error::AUTHENTICATION_FAILED.into());
        };
        let claims = jwt::Claims::new(&identity.user, identity.auth_revision);
        let signed = tokens
            .sign(&jwt::Claims { password_fingerprint: *password_fingerprint, ..claims }, since_epoch());
        signed.map_err(|error| Error::new(Code::Unknown, error.to_string()))
    }

    fn verify_jwt(&self, token: &str) -> Option<Login> {
        let TokenKind::Jwt(tokens) = &self.member().logins.settings.tokens else { return None };
        self.jwt_cache.borrow_mut().login(token, tokens)
    }
}

fn random_bytes() -> service::Result<[u8; 16]> {
    let mut bytes = [0; 16];
    os::entropy::fill(&mut bytes)
        .map_err(|error| Error::internal(format_args!("cannot read random bytes: {error}")))?;
    Ok(bytes)
}
