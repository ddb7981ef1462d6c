//! A simulated client: picks a member, logs in, sends an RPC, and judges how it fails.

use super::executor::{Boxed, TaskId};
use super::host::SimHost;
use super::world::{Phase, Rpc};
use super::{World, audit_log};
use admission::Origin;
use prost::Message;
use proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use service::api::{ApiError, error};
use service::wait::unless;
use service::{Caller, Clock, Credentials, Error, Host, Result, interceptor, overload};
use std::rc::Rc;
use std::time::Duration;
use types::Code;

pub const PASSWORD: &str = "secret";
/// Longer than the members' request timeout, so that it hides no stall.
const DEADLINE_SECONDS: u32 = 10;
/// Errors after which callers send a write again.
const RETRYABLE: [ApiError; 6] = [
    error::NO_LEADER,
    error::LEADER_CHANGED,
    error::NOT_LEADER,
    error::TOO_MANY_REQUESTS,
    error::UNHEALTHY,
    error::STOPPED,
];
/// RPCs that a healthy member serves across the loss of another.
const SURVIVE_FAILOVER: [&str; 5] =
    ["Range", "RangeStream", "LeaseKeepAlive", "LeaseTimeToLive", "MemberPromote"];
const FOR_LEARNERS: [&str; 3] = ["Status", "Range", "Snapshot"];
/// RPCs that wait for other clients, and take several proposals.
const BLOCKING: [&str; 2] = ["Lock", "Campaign"];

/// [`Client::call`] for a handler that takes one request.
macro_rules! send {
    ($client:expr, $method:literal, $handler:path, $($argument:expr),+) => {
        $client.call($method, async |caller| $handler(caller, $($argument),+).await).await
    };
}
pub(super) use send;

#[derive(Clone)]
pub struct Client {
    pub world: Rc<World>,
    user: Rc<str>,
    /// `None` until the next login.
    credentials: Option<Credentials>,
}

impl Client {
    pub fn with_password(world: &Rc<World>, user: &str) -> Self {
        Self { world: world.clone(), user: user.into(), credentials: None }
    }

    pub fn with_certificate(world: &Rc<World>, user: &str) -> Self {
        Self { credentials: Some(Credentials::Certificate(user.into())), ..Self::with_password(world, user) }
    }

    pub fn anonymous(world: &Rc<World>) -> Self {
        Self::with_credentials(world, Credentials::None)
    }

    pub fn with_credentials(world: &Rc<World>, credentials: Credentials) -> Self {
        Self { credentials: Some(credentials), ..Self::with_password(world, "") }
    }

    /// Any member that accepts a connection. In a quiet cluster no learner, because there every request must succeed.
    pub async fn connect(&self) -> Rc<SimHost> {
        let accepts = |host: &&Rc<SimHost>| {
            let is_avoided = self.world.is_quiet.get() && host.view().is_ok_and(|view| view.is_learner);
            host.serves_clients.get() && host.silent_until.get() <= host.now().as_nanos() && !is_avoided
        };
        loop {
            let host = self.world.pick(self.world.hosts.borrow().values().filter(accepts)).cloned();
            match host {
                Some(host) => return host,
                None => self.world.think(200).await,
            };
        }
    }

    /// Sends an RPC to any member.
    pub async fn call<T>(
        &mut self,
        method: &'static str,
        handler: impl AsyncFnOnce(&Caller<SimHost>) -> Result<T>,
    ) -> Result<T> {
        let host = self.connect().await;
        self.call_at(&host, method, handler).await
    }

    pub async fn call_at<T>(
        &mut self,
        host: &Rc<SimHost>,
        method: &'static str,
        handler: impl AsyncFnOnce(&Caller<SimHost>) -> Result<T>,
    ) -> Result<T> {
        let caller = new_connection(host, self.log_in().await?);
        let mut response = None;
        let handler = async { handler(&caller).await.map(|value| response = Some(value)) };
        self.send(&caller, method, Box::pin(handler)).await?;
        Ok(response.expect("a successful handler has a response"))
    }

    pub async fn log_in(&mut self) -> Result<Credentials> {
        if let Some(credentials) = &self.credentials {
            return Ok(credentials.clone());
        }
        let caller = new_connection(&self.connect().await, Credentials::None);
        let (user, mut token) = (self.user.clone(), Credentials::None);
        let login = async { authenticate(&caller, &user).await.map(|new| token = new) };
        self.send(&caller, "Authenticate", Box::pin(login)).await?;
        Ok(self.credentials.insert(token).clone())
    }

    async fn send(
        &mut self,
        caller: &Caller<SimHost>,
        method: &'static str,
        handler: Boxed<'_, Result<()>>,
    ) -> Result<()> {
        let (world, host, id) = (&self.world, caller.host(), caller.settings().id);
        let (task, began, phase) = (world.executor.current(), world.now(), world.phase());
        let record = host.audit_log.begin(path_of(method), &caller.account);
        world.rpcs.borrow_mut().insert(task, Rpc { method, proposed: Vec::new(), record });
        let _open = OpenRpc { host, task };
        let is_learner = || host.published().is_some_and(|view| view.is_learner);
        let was_learner = is_learner();
        let requires_leader = phase != Phase::SingleFaults && world.below(4) == 0;
        let served = host.run(Box::pin(async {
            overload::admit(host, &caller.account, path_of(method), 0)?;
            host.note_admitted(&caller.account, method);
            interceptor::admit(host, method)?;
            if requires_leader {
                interceptor::require_leader(host).await?;
            }
            handler.await
        }));
        let is_write = matches!(method, "Put" | "Txn" | "DeleteRange");
        let is_impatient = matches!(phase, Phase::Chaos | Phase::Recovery)
            && is_write
            && host.leader().is_none()
            && world.below(2) == 0;
        let result = unless(served, give_up(host, is_impatient)).await.flatten();
        let rpc = world.rpcs.borrow_mut().remove(&task).expect("a task sends one RPC at a time");
        host.check_full_memory(&rpc, began, result.as_ref().and_then(|result| result.as_ref().err()));
        let line =
            host.audit_log.end(rpc.record, result.as_ref(), if is_write { &rpc.proposed } else { &[] });
        audit_log::check_result(method, result.as_ref(), &line).unwrap_or_else(|what| world.violate(what));
        let error = match result {
            Some(Ok(())) => {
                if was_learner && is_learner() && !FOR_LEARNERS.contains(&method) {
                    world.violate(format!("the learner {id} serves {method}"));
                }
                *world.summary.borrow_mut().succeeded.entry(method).or_default() += 1;
                return Ok(());
            }
            Some(Err(error)) => error,
            None => Error::new(Code::DeadlineExceeded, "no response"),
        };
        *world.summary.borrow_mut().failed.entry(error.to_string()).or_default() += 1;
        let what = format!("{method} at {id} failed with \"{error}\"");
        let is_blocking = BLOCKING.contains(&method);
        // Amid faults, a member that lags may propose a write whose permission is already revoked.
        let is_certain = error == error::PERMISSION_DENIED || error == error::EMPTY_USER;
        let is_over_quota = matches!(
            error.server_error(),
            Some(types::ServerError::PrefixQuota | types::ServerError::PrefixHistory)
        );
        if (is_certain && world.is_quiet.get() || is_over_quota && is_write) && !rpc.proposed.is_empty() {
            world.violate(format!("{what}, but was proposed"));
        }
        // Contract C26 is about writes, which a login is not. It lets a member that removes itself respond so.
        // Lock and Campaign take several entries, and as in etcd fail with UNKNOWN, which no client retries.
        let is_exempt = is_blocking && error.code == Code::Unknown
            || method == "Authenticate"
            || method == "MemberRemove" && error == error::STOPPED;
        if RETRYABLE.iter().any(|retryable| error == *retryable) && !is_exempt {
            world.invariants.borrow_mut().retryable.extend(rpc.proposed.iter().map(|id| (*id, what.clone())));
        }
        let must_respond = match phase {
            Phase::SingleFaults => SURVIVE_FAILOVER.contains(&method),
            // Contract C4 lets a read time out that has outlived two views.
            Phase::Calm if method.starts_with("large") => !world.limits.has_tight_views(),
            Phase::Calm => !is_blocking,
            Phase::Setup | Phase::Chaos | Phase::Recovery => false,
        };
        let is_healthy = world.phase() == phase && host.faulty_until.get() <= began;
        // A rejected Watch has this code too, so that Go's client resumes it.
        let is_unavailable = matches!(error.code, Code::Unavailable | Code::DeadlineExceeded)
            && error != error::TOO_MANY_REQUESTS;
        let is_outage = must_respond && is_healthy && is_unavailable;
        let is_cut_short = error == error::TIMEOUT_LEADER_FAILED && host.install_began_at.get() >= began;
        if phase == Phase::Setup && is_cut_short && world.has_short_raft_log.get() {
            world.is_setup_cut_short.set(true);
        }
        if is_outage && is_cut_short && world.has_short_raft_log.get() {
            crate::excuses::SHORT_RAFT_LOG.grant(&mut world.summary.borrow_mut().reached);
        } else if is_outage {
            world.violate(format!("{what}, although the member is healthy and a quorum exists"));
        } else if error.code == Code::Internal {
            world.violate(what);
        }
        if error == error::INVALID_AUTH_TOKEN {
            check_login_was_awaited(caller, began);
        }
        if error == error::INVALID_AUTH_TOKEN || error == error::OLD_AUTH_REVISION {
            self.credentials.take_if(|credentials| matches!(credentials, Credentials::Token(_)));
        }
        Err(error)
    }
}

/// A simple token ends with an index that its login has at least. A member that lags behind it must wait before it rejects the token.
fn check_login_was_awaited(caller: &Caller<SimHost>, began: u64) {
    let Credentials::Token(token) = &caller.credentials else { return };
    let login = token.split_once('.').and_then(|(_, index)| index.parse::<u64>().ok());
    let lags = login.zip(caller.published()).is_some_and(|(login, view)| view.state.applied.0 < login);
    if lags && Duration::from_nanos(caller.world.now() - began) < caller.settings().request_timeout {
        caller
            .world
            .violate(format!("{} rejects {token} before it has applied its login", caller.settings().id));
    }
}

pub async fn authenticate(caller: &Caller<SimHost>, user: &str) -> Result<Credentials> {
    let request = AuthenticateRequest { name: user.into(), password: PASSWORD.into() };
    let answer = service::auth::authenticate(caller, request).await?;
    Ok(Credentials::Token(AuthenticateResponse::decode(answer.body).map_err(Error::internal)?.token.into()))
}

/// A caller with an account, as the transport opens one for each connection.
fn new_connection(host: &Rc<SimHost>, credentials: Credentials) -> Caller<SimHost> {
    let user = credentials.known_user(&**host);
    let common_name = if let Credentials::Certificate(name) = &credentials { Some(&**name) } else { None };
    let origin = Origin { user: user.as_deref(), common_name, ..Origin::default() };
    let account = host.overload().clients.open(origin, host.now());
    Caller { account, ..Caller::new(host, credentials) }
}

/// Empty for a check that is no RPC.
fn path_of(method: &str) -> &'static str {
    let paths =
        proto::schema::Method::all().iter().map(|method| method.path).filter(|path| !path.contains("Health"));
    paths.into_iter().find(|path| path.rsplit('/').next() == Some(method)).unwrap_or_default()
}

/// The client's deadline, or the keepalive of its transport.
async fn give_up(host: &SimHost, is_impatient: bool) {
    if is_impatient {
        return host.sleep(Duration::from_millis(100)).await;
    }
    for _ in 0..DEADLINE_SECONDS {
        host.sleep(Duration::from_secs(1)).await;
        if host.silent_until.get() > host.now().as_nanos() {
            return;
        }
    }
}

/// Whether a write that failed so may have been applied.
pub fn is_outcome_unknown(error: &Error) -> bool {
    error.code == Code::DeadlineExceeded || error.server_error().is_some_and(types::ServerError::is_timeout)
}

/// Writes the audit line of an RPC whose future is dropped, as the server's handler does when its client leaves.
struct OpenRpc<'a> {
    host: &'a SimHost,
    task: TaskId,
}

impl Drop for OpenRpc<'_> {
    fn drop(&mut self) {
        if let Some(rpc) = self.host.world.rpcs.borrow_mut().remove(&self.task) {
            self.host.audit_log.end(rpc.record, None, &[]);
        }
    }
}
