//! The requests to one URL. All are reads. Only a login goes through the Raft log, so it is made only where needed.

use super::facts::{Cause, Denial, Fault, LivenessFailure, Read, Visit};
use super::metrics::Metrics;
use super::urls;
use super::variables::Variables;
use crate::session::Session;
use cli::{Failure, Security};
use client::{Client, Code, Config, Endpoint, ServerError};
use dial::{Proxies, Route, SocketOptions};
use extapi::standby::StandbyStatus;
use proto::etcdserverpb as pb;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tls::Presented;
use tokio::time::timeout;
use types::{HealthReason, ProbeLine};

/// How members are reached.
pub(super) struct Access {
    /// Its endpoints are normalized and distinct.
    pub config: Config,
    /// The timeout of each request.
    pub step: Duration,
    page_tls: Option<Arc<tls::Client>>,
    /// Accepts any certificate, so that an expired one can be read. No data is sent with it.
    inspecting_tls: tls::Client,
    /// The credentials are a JWT, which needs no login.
    has_token: bool,
}

/// The clients of one URL.
#[derive(Clone)]
pub(super) struct Caller {
    anonymous: Client,
    /// Or why there is none.
    authenticated: Result<Client, NoLogin>,
}

/// Why no login is tried at a URL.
#[derive(Clone, Copy)]
enum NoLogin {
    NoCredentials,
    Stranger,
    NoQuorum,
    NoResponse,
}

/// What the attempt at a linearizable read has shown.
struct Reading {
    read: Read,
    /// See [`Visit::quorum_delay`].
    quorum_delay: Option<Duration>,
    /// The RPC needed a login.
    is_denied: bool,
}

impl Access {
    /// `timeout` is that of the whole examination.
    pub(super) fn new(session: &Session, timeout: Duration) -> Result<Self, Failure> {
        let (flags, given) = (&session.flags, &session.config.endpoints);
        // As in the client, `https://a:1,b:1` has TLS to both.
        let has_tls_by_default = session.config.has_tls_by_default
            || given.first().is_some_and(|first| urls::has_tls(&urls::normalize(first, false)));
        let mut endpoints = Vec::new();
        for url in given.iter().map(|endpoint| urls::normalize(endpoint, has_tls_by_default)) {
            if !endpoints.contains(&url) {
                endpoints.push(url);
            }
        }
        let identity = tls::Identity::from_flags(&flags.escaped("cert"), &flags.escaped("key"));
        let identity = identity.map_err(Failure::arguments)?;
        let inspecting = tls::ClientOptions { identity, trust: tls::Trust::Anybody, ..Default::default() };
        Ok(Self {
            config: Config {
                endpoints,
                has_tls_by_default,
                call_timeout: None,
                receive_bytes_max: RESPONSE_BYTES_MAX,
                ..session.config.clone()
            },
            step: (timeout / 5).min(STEP_MAX),
            page_tls: Security::speaking(tls::Protocol::Http1, flags, "")?.client,
            inspecting_tls: tls::Client::new(inspecting).map_err(Failure::arguments)?,
            has_token: !flags.text("auth-jwt-token").is_empty(),
        })
    }

    /// Examines `url`. `listed` has the IDs of the member list that it comes from, and is empty if it was given.
    pub(super) async fn visit(&self, url: &str, listed: &[u64]) -> (Visit, Option<Caller>) {
        match self.try_visit(url, listed).await {
            Ok((visit, caller)) => (visit, Some(caller)),
            Err(fault) => (Visit::failed(url, listed.is_empty(), &fault), None),
        }
    }

    /// What the server at `url` shows in a TLS handshake.
    pub(super) async fn inspect(&self, url: &str) -> Result<Presented, Fault> {
        let shaking = async { self.inspecting_tls.inspect(&self.route(url).await?).await };
        timeout(self.step, shaking).await.map_err(|_| Fault::Silent)?.map_err(Fault::other)
    }

    /// Opens a connection to `url` and closes it, without a TLS handshake.
    pub(super) async fn knock(&self, url: &str) -> Result<(), Fault> {
        let plain = url.replacen("https:", "http:", 1).replacen("unixs:", "unix:", 1);
        let connecting = async {
            let route = Endpoint::parse(&plain)
                .map_err(std::io::Error::other)?
                .http_route(false, Proxies::from_env())
                .await?;
            route.connect(SocketOptions::default(), &tls::Handshaker(None)).await.map(drop)
        };
        timeout(self.step / 2, connecting).await.map_err(|_| Fault::Silent)?.map_err(Fault::other)
    }

    async fn variables(&self, url: &str) -> Result<Variables, Fault> {
        let sent = SystemTime::now();
        match self.response(url, "/debug/vars").await {
            Ok(page) => Variables::parse(&page, [sent, SystemTime::now()])
                .ok_or_else(|| Fault::other("it is not served there")),
            Err(error) if is_silence(&error) || error.kind() == ErrorKind::TimedOut => Err(Fault::Silent),
            Err(error) => Err(Fault::other(error)),
        }
    }

    async fn try_visit(&self, url: &str, listed: &[u64]) -> Result<(Visit, Caller), Fault> {
        let anonymous = self.client(url, None)?;
        let (metrics, status) = self.first_contact(url, &anonymous).await?;
        let authenticated = match self.login_obstacle(metrics.as_ref().ok(), listed) {
            Some(obstacle) => Err(obstacle),
            None => Ok(self.client(url, self.config.credentials.clone())?),
        };
        let mut caller = Caller { anonymous, authenticated };
        let is_status_denied = matches!(status, Err(Fault::Denied(..)));
        let status = match status {
            Err(Fault::Denied(..)) => {
                caller.call(self.step, |client| async move { client.status().await }).await
            }
            other => other,
        };
        if matches!(status, Err(Fault::Silent | Fault::Failed(..))) && caller.authenticated.is_ok() {
            caller.authenticated = Err(NoLogin::NoResponse);
        }
        let mut visit = Visit { status, metrics, ..Visit::failed(url, listed.is_empty(), &Fault::Silent) };
        let (list, reading, liveness_failure, health_reason, standby_problem, variables) = tokio::join!(
            self.member_list(&visit, &caller),
            self.read(&visit, &caller),
            self.liveness_failure(url),
            self.health_reason(&visit),
            self.standby_problem(&visit, &caller),
            self.variables(url),
        );
        let Reading { read, quorum_delay, is_denied } = reading;
        let needs_login = is_status_denied || is_denied;
        visit = Visit {
            list,
            needs_login,
            read,
            quorum_delay,
            liveness_failure,
            health_reason,
            standby_problem,
            variables,
            ..visit
        };
        Ok((visit, caller))
    }

    /// Gets the metrics and the status, or the reason why there are neither. The client retries a connection until its
    /// timeout, so the cause comes from the HTTP request.
    async fn first_contact(
        &self,
        url: &str,
        client: &Client,
    ) -> Result<(Result<Metrics, Fault>, Result<pb::StatusResponse, Fault>), Fault> {
        let metrics = async {
            match self.page(url, "/metrics").await {
                Ok((200, page)) => {
                    Ok(Metrics::parse(&page).ok_or_else(|| Fault::other("/metrics is not a member's")))
                }
                Ok((code, _)) => Ok(Err(Fault::other(format!("/metrics responds with HTTP {code}")))),
                Err(error) if rules_out_rpcs(&error) => Err(Fault::from(error)),
                Err(error) => Ok(Err(Fault::from(error))),
            }
        };
        let status = async { Ok(within(self.step, client.status()).await) };
        match tokio::try_join!(metrics, status)? {
            (Err(cause), Err(Fault::Silent)) => Err(cause),
            (Err(_), Err(cause @ Fault::Failed(..))) => Err(cause),
            responses => Ok(responses),
        }
    }

    /// All clients share one token and wait for one login, so a login that cannot succeed would block the others.
    fn login_obstacle(&self, metrics: Option<&Metrics>, listed: &[u64]) -> Option<NoLogin> {
        let is_stranger = |id: u64| !listed.is_empty() && !listed.contains(&id);
        if self.config.credentials.is_none() {
            Some(NoLogin::NoCredentials)
        } else if metrics.and_then(Metrics::member_id).is_some_and(is_stranger) {
            Some(NoLogin::Stranger)
        } else if !self.has_token && metrics.and_then(|it| it.value("etcd_server_has_leader")) == Some(0.0) {
            Some(NoLogin::NoQuorum)
        } else {
            None
        }
    }

    async fn member_list(&self, visit: &Visit, caller: &Caller) -> Result<pb::MemberListResponse, Fault> {
        // The status of Go etcd waits for a slow database, and its member list does not.
        if let Err(fault @ Fault::Failed(..)) = &visit.status {
            return Err(fault.clone());
        }
        let request = pb::MemberListRequest { linearizable: false };
        let mut list =
            caller.call(self.step, |client| async move { client.member_list(request).await }).await?;
        if list.members.is_empty() || list.members.iter().any(|member| member.id == 0) {
            return Err(Fault::other("the endpoint is a gRPC proxy, which lists only proxies"));
        }
        list.members.truncate(super::cluster::MEMBERS_MAX);
        Ok(list)
    }

    /// Tries a linearizable read: by RPC, or through a health check if RPCs are denied.
    async fn read(&self, visit: &Visit, caller: &Caller) -> Reading {
        let has_leader = match (&visit.status, &visit.metrics) {
            (Ok(status), _) => status.leader != 0,
            (_, Ok(metrics)) => metrics.value("etcd_server_has_leader") == Some(1.0),
            _ => true,
        };
        let untimed = |read| Reading { read, quorum_delay: None, is_denied: false };
        if !has_leader {
            return untimed(Read::Failed);
        }
        if visit.status.is_ok() {
            let request = pb::RangeRequest { key: "health".into(), count_only: true, ..Default::default() };
            let local = pb::RangeRequest { serializable: true, ..request.clone() };
            let timed = |request| async move {
                let start = Instant::now();
                (timeout(self.step, caller.anonymous.range(request)).await, start.elapsed())
            };
            let ((outcome, took), (_, took_locally)) = tokio::join!(timed(request), timed(local));
            match outcome {
                Ok(Ok(_)) => {
                    Reading { quorum_delay: Some(took.saturating_sub(took_locally)), ..untimed(Read::Served) }
                }
                Ok(Err(error)) if error.is_access_denied() => {
                    Reading { is_denied: true, ..self.timed_health_check(visit).await }
                }
                Ok(Err(error)) if is_rejected_by_role(&error) => untimed(Read::Unknown),
                Ok(Err(_)) | Err(_) => untimed(Read::Failed),
            }
        } else {
            self.timed_health_check(visit).await
        }
    }

    /// `/version` costs the same handshake, and needs no other member.
    async fn timed_health_check(&self, visit: &Visit) -> Reading {
        let start = Instant::now();
        let ((read, took), took_locally) =
            tokio::join!(async { (self.read_by_health_check(visit).await, start.elapsed()) }, async {
                self.page(&visit.url, "/version").await.ok().map(|_| start.elapsed())
            },);
        let quorum_delay = took_locally.filter(|_| read == Read::Served).map(|it| took.saturating_sub(it));
        Reading { read, quorum_delay, is_denied: false }
    }

    async fn read_by_health_check(&self, visit: &Visit) -> Read {
        // Releases before 3.5.12 have only `/health`.
        let pages = [
            ("/readyz?verbose", read_in_readyz as fn(&str) -> Read),
            ("/health?exclude=NOSPACE", read_in_health),
        ];
        for (path, read_in) in pages {
            match self.page(&visit.url, path).await {
                Ok((404, _)) => {}
                Ok((_, body)) => return read_in(&body),
                Err(error) if is_silence(&error) && visit.metrics.is_ok() => return Read::Failed,
                Err(_) => break,
            }
        }
        Read::Unknown
    }

    async fn liveness_failure(&self, url: &str) -> Option<LivenessFailure> {
        let (code, body) = self.page(url, "/livez").await.ok()?;
        LivenessFailure::parse(&body).filter(|_| code == 503)
    }

    /// `/health` names an active alarm, and needs no credentials. That of oxetcd also tells when the memory is full.
    async fn health_reason(&self, visit: &Visit) -> Option<String> {
        let is_oxetcd = visit.metrics.as_ref().is_ok_and(|it| it.value("oxetcd_member_state").is_some());
        if visit.status.is_ok() && !is_oxetcd {
            return None;
        }
        let (_, body) = self.page(&visit.url, "/health?serializable=true").await.ok()?;
        let health: serde_json::Value = serde_json::from_str(&body).ok()?;
        health.get("health").map(|_| health["reason"].as_str().unwrap_or_default().to_owned())
    }

    async fn standby_problem(&self, visit: &Visit, caller: &Caller) -> Option<String> {
        visit.metrics.as_ref().ok()?.active("oxetcd_standby_state", "state")?;
        let json =
            caller.call(self.step, |client| async move { client.standby_status().await }).await.ok()?;
        serde_json::from_slice::<StandbyStatus>(&json).ok()?.problem
    }

    /// The status code and the body.
    async fn page(&self, url: &str, path: &str) -> std::io::Result<(u16, String)> {
        self.response(url, path).await.map(|page| (page.status().as_u16(), page.into_body()))
    }

    async fn response(&self, url: &str, path: &str) -> std::io::Result<http::Response<String>> {
        let mut failure =
            std::io::Error::other(Fault::Failed(Cause::Unreachable, "timeout in the DNS lookup".into()));
        let fetching = async {
            let route = self.route(url).await?;
            // The dial timeout comes first, and has a text of its own.
            failure = std::io::Error::other(Fault::Silent);
            let options = SocketOptions { timeout: self.step * 9 / 10, ..SocketOptions::default() };
            let io = route.connect(options, &tls::Handshaker(self.page_tls.as_deref())).await?;
            Endpoint::page(&route, io, path).await
        };
        let fetched = timeout(self.step, fetching).await;
        fetched.unwrap_or(Err(failure))
    }

    async fn route(&self, url: &str) -> std::io::Result<Route> {
        let endpoint = Endpoint::parse(url).map_err(std::io::Error::other)?;
        endpoint.http_route(self.config.has_tls_by_default, Proxies::from_env()).await
    }

    pub(super) fn client(
        &self,
        url: &str,
        credentials: Option<client::Credentials>,
    ) -> Result<Client, Fault> {
        let config = Config { credentials, ..self.config.at(url) };
        Client::new(config).map(Client::quiet).map_err(Fault::other)
    }
}

impl Caller {
    pub(super) fn has_credentials(&self) -> bool {
        self.authenticated.is_ok()
    }

    /// Makes an RPC without credentials, and with them if that is denied. Each attempt has the timeout `limit`.
    pub(super) async fn call<T, F>(&self, limit: Duration, rpc: impl Fn(Client) -> F) -> Result<T, Fault>
    where
        F: Future<Output = client::Result<T>>,
    {
        match (within(limit, rpc(self.anonymous.clone())).await, &self.authenticated) {
            (Err(Fault::Denied(..)), Ok(client)) => within(limit, rpc(client.clone())).await,
            (Err(denied @ Fault::Denied(..)), Err(obstacle)) => Err(obstacle.fault().unwrap_or(denied)),
            (outcome, _) => outcome,
        }
    }
}

impl NoLogin {
    /// What explains a denial better than the server's error does.
    fn fault(self) -> Option<Fault> {
        let (denial, text) = match self {
            Self::NoCredentials => return None,
            Self::Stranger => (Denial::Other, "credentials are not sent to a server outside the cluster"),
            Self::NoQuorum => (Denial::NoQuorum, "a login needs a quorum"),
            Self::NoResponse => (Denial::Other, "the member does not respond to authenticated requests"),
        };
        Some(Fault::Denied(denial, text.to_owned()))
    }
}

pub(super) async fn within<T>(
    limit: Duration,
    rpc: impl Future<Output = client::Result<T>>,
) -> Result<T, Fault> {
    match timeout(limit, rpc).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) if error.is_access_denied() => {
            let denial = if error.is(ServerError::EmptyUser) { Denial::NoUser } else { Denial::Other };
            Err(Fault::Denied(denial, error.to_string()))
        }
        Ok(Err(error)) if error.is(ServerError::ClientBlocked) => {
            Err(Fault::Denied(Denial::Blocked, "the rules file blocks the client that doctor runs as".into()))
        }
        Ok(Err(client::Error::DeadlineExceeded)) | Err(_) => Err(Fault::Silent),
        Ok(Err(error)) => Err(Fault::other(error)),
    }
}

/// Other errors may concern only HTTP/1, as on a port that serves only gRPC.
fn rules_out_rpcs(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound)
        || tls::RejectedCertificate::of(error).is_some()
}

/// A learner, a standby and a sealed primary reject linearizable reads, and so does every member during a CORRUPT alarm.
fn is_rejected_by_role(error: &client::Error) -> bool {
    error.is(ServerError::NotForLearners)
        || matches!(error, client::Error::Status { code, .. } if *code != Code::Unavailable)
}

/// What the `body` of `/readyz?verbose` says about a linearizable read.
fn read_in_readyz(body: &str) -> Read {
    const CHECK: &str = "linearizable_read";
    let is_role = |reason| match ServerError::parse(reason) {
        Some(error) => error.is_seal() || matches!(error, ServerError::NotForLearners | ServerError::Corrupt),
        None => HealthReason::parse(reason) == Some(HealthReason::Learner),
    };
    let (mut has_failed, mut is_rejected) = (false, false);
    for line in body.lines().filter_map(ProbeLine::parse) {
        match line {
            ProbeLine::Passed(CHECK) => return Read::Served,
            ProbeLine::Failed { check, reason } => {
                has_failed |= check == CHECK;
                is_rejected |= is_role(reason);
            }
            _ => {}
        }
    }
    if has_failed && !is_rejected { Read::Failed } else { Read::Unknown }
}

/// The same for `/health`.
fn read_in_health(body: &str) -> Read {
    let health: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    match health["reason"].as_str().and_then(HealthReason::parse) {
        _ if health["health"] == "true" => Read::Served,
        Some(HealthReason::NoLeader) => Read::Failed,
        _ => Read::Unknown,
    }
}

fn is_silence(error: &std::io::Error) -> bool {
    error.get_ref().and_then(|inner| inner.downcast_ref::<Fault>()) == Some(&Fault::Silent)
}

const STEP_MAX: Duration = Duration::from_secs(20);
const RESPONSE_BYTES_MAX: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readyz_shows_a_failed_read_unless_the_role_explains_it() {
        let failed = |reason: &str| format!("[-]linearizable_read failed: {reason}\n");
        let (voter, learner) = ("[+]non_learner ok\n", "[-]non_learner failed: not supported for learner\n");
        for (body, expected) in [
            (format!("[+]linearizable_read ok\n{voter}ok\n"), Read::Served),
            (failed("etcdserver: request timed out") + voter, Read::Failed),
            (failed("etcdserver: request timed out") + learner, Read::Unknown),
            (failed(ServerError::NotForLearners.text()), Read::Unknown),
            (failed(ServerError::Sealed.text()) + voter, Read::Unknown),
            (format!("[+]standby ok: lag 0.1s\n{voter}ok\n"), Read::Unknown),
        ] {
            assert_eq!(read_in_readyz(&body), expected, "{body}");
        }
    }

    #[test]
    fn health_shows_a_failed_read_only_without_a_leader() {
        for (body, expected) in [
            (r#"{"health":"true"}"#, Read::Served),
            (r#"{"health":"false","reason":"RAFT NO LEADER"}"#, Read::Failed),
            (r#"{"health":"false","reason":"ALARM CORRUPT"}"#, Read::Unknown),
            ("Bad Gateway", Read::Unknown),
        ] {
            assert_eq!(read_in_health(body), expected, "{body}");
        }
    }
}
