//! The client, and calls with one answer.

use crate::connections::{Connection, Connections, RECONNECT_PAUSE, Slot, Target};
use crate::credentials::{Credentials, Token};
use crate::endpoint::{ConnectionOptions, Encryption, Endpoint};
use crate::error::{Error, Result};
use crate::forward::Raw;
use crate::preface::ENDED;
use http::uri::PathAndQuery;
use prost::Message;
use proto::etcdserverpb as pb;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tls::Protocol;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;
use types::ETCD_VERSION;

/// Whom to call, and within which bounds.
#[derive(Clone, Debug)]
pub struct Config {
    /// Addresses of members; see [`Endpoint`].
    pub endpoints: Vec<String>,
    /// What encrypts connections, made for [`tls::Protocol::Http2`]. Without it, servers at `https://` are verified by the
    /// authorities of the system.
    pub tls: Option<Arc<tls::Client>>,
    /// Whether connections to addresses that do not say it, such as `host:port`, have TLS too.
    pub has_tls_by_default: bool,
    /// Who calls, for servers that ask; without it, whoever the certificate names.
    pub credentials: Option<Credentials>,
    /// Timeout of a TCP handshake. With proxy, TLS and the server's preface an attempt gets at least 20 s, as in Go.
    pub dial_timeout: Duration,
    /// Bound of one call, connecting included; `None` waits as long as it takes.
    pub call_timeout: Option<Duration>,
    /// Time between pings on a connection with a call in progress; below ten seconds it acts as ten.
    pub keepalive_time: Duration,
    /// Whether connections without a call are pinged, too.
    pub keeps_idle_alive: bool,
    /// How long an answer to a ping may take before the connection is given up.
    pub keepalive_timeout: Duration,
    /// Largest request in bytes.
    pub send_bytes_max: usize,
    /// Largest answer in bytes.
    pub receive_bytes_max: usize,
    /// Is told in words of every attempt to connect, and of what came of it.
    pub report: Option<fn(&str)>,
}

/// What a call comes to, whatever it does on the way.
pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Longer than anybody waits.
const NO_BOUND: Duration = Duration::from_secs(24 * 60 * 60);

impl Default for Config {
    fn default() -> Self {
        Self {
            endpoints: vec!["127.0.0.1:2379".to_owned()],
            tls: None,
            has_tls_by_default: false,
            credentials: None,
            dial_timeout: Duration::from_secs(2),
            call_timeout: Some(Duration::from_secs(5)),
            keepalive_time: Duration::from_secs(2),
            keeps_idle_alive: false,
            keepalive_timeout: Duration::from_secs(6),
            send_bytes_max: 2 << 20,
            receive_bytes_max: (1 << 31) - 1,
            report: None,
        }
    }
}

/// A client of one cluster. Clones share its connection; calls may be made at once.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) config: Arc<Config>,
    pub(crate) connections: Arc<Connections>,
    /// See [`Client::with_require_leader`].
    pub(crate) requires_leader: Option<bool>,
}

/// A method of the API.
#[derive(Clone, Copy)]
pub(crate) struct Method {
    path: &'static str,
    /// A call of it may be sent twice.
    is_repeatable: bool,
    /// The answer comes in messages that make one together.
    is_stream: bool,
    /// The server may withhold its response indefinitely.
    is_blocking: bool,
}

/// A method that changes nothing, or nothing more when it is called again.
pub(crate) const fn repeatable(path: &'static str) -> Method {
    Method { path, is_repeatable: true, is_stream: false, is_blocking: false }
}

/// A method that must not be called twice for one request.
pub(crate) const fn once(path: &'static str) -> Method {
    Method { path, is_repeatable: false, is_stream: false, is_blocking: false }
}

/// As [`once`], for a method that waits for other clients.
pub(crate) const fn blocking(path: &'static str) -> Method {
    Method { is_blocking: true, ..once(path) }
}

const RANGE: Method = repeatable("/etcdserverpb.KV/Range");
const RANGE_STREAM: Method = Method { is_stream: true, ..repeatable("/etcdserverpb.KV/RangeStream") };
const PUT: Method = once("/etcdserverpb.KV/Put");
const DELETE_RANGE: Method = once("/etcdserverpb.KV/DeleteRange");
const TXN: Method = once("/etcdserverpb.KV/Txn");
const COMPACT: Method = once("/etcdserverpb.KV/Compact");
const MEMBER_LIST: Method = repeatable("/etcdserverpb.Cluster/MemberList");
const MEMBER_ADD: Method = once("/etcdserverpb.Cluster/MemberAdd");
const MEMBER_REMOVE: Method = once("/etcdserverpb.Cluster/MemberRemove");
const MEMBER_UPDATE: Method = once("/etcdserverpb.Cluster/MemberUpdate");
const MEMBER_PROMOTE: Method = once("/etcdserverpb.Cluster/MemberPromote");
const DEFRAGMENT: Method = once("/etcdserverpb.Maintenance/Defragment");
const MOVE_LEADER: Method = once("/etcdserverpb.Maintenance/MoveLeader");
const DOWNGRADE: Method = once("/etcdserverpb.Maintenance/Downgrade");
const ALARM: Method = once("/etcdserverpb.Maintenance/Alarm");
const STATUS: Method = repeatable("/etcdserverpb.Maintenance/Status");
const HASH_KV: Method = repeatable("/etcdserverpb.Maintenance/HashKV");

/// How a member without a vote refuses most calls.
const LEARNER: &str = "etcdserver: rpc not supported for learner";
/// How a member without a leader rejects an RPC that requires one.
const NO_LEADER: &str = "etcdserver: no leader";
/// Bound of the times one read is sent.
const ATTEMPTS_MAX: usize = 100;

impl Client {
    /// Makes a client. Nothing is connected before the first call.
    ///
    /// # Errors
    /// [`Error::NoEndpoints`], [`Error::Tls`]; [`Error::BadEndpoint`] if all endpoints are malformed.
    pub fn new(config: Config) -> Result<Self> {
        let targets = targets(&config, &config.endpoints)?;
        let options = ConnectionOptions {
            report: config.report,
            // grpc-go uses no proxy at all if the first endpoint needs none.
            uses_proxy: !targets[0].0.is_exempt_from_proxy(),
            // As in Go's client none is no bound.
            dial_timeout: if config.dial_timeout.is_zero() { NO_BOUND } else { config.dial_timeout },
            keepalive_time: config.keepalive_time,
            keeps_idle_alive: config.keeps_idle_alive,
            keepalive_timeout: config.keepalive_timeout,
        };
        let connections = Arc::new(Connections::new(targets, options));
        Ok(Self { config: Arc::new(config), connections, requires_leader: None })
    }

    /// Calls `reporter` with each endpoint and the cause of its failure when an RPC stops waiting for a connection, or has
    /// waited for 5 s. An unchanged cause is reported once. By default the causes are logged as warnings.
    pub fn on_connect_failure(&self, reporter: fn(&str, &str)) {
        *self.connections.diagnosis.reporter.lock() = reporter;
    }

    /// The addresses that are called.
    pub fn endpoints(&self) -> Vec<Arc<str>> {
        self.connections.endpoints()
    }

    /// Asks for the members of the cluster and calls them from now on, in place of the endpoints so far: those that have
    /// started and a vote. Returns their addresses if they are others than before.
    ///
    /// # Errors
    /// Those of the call; [`Error::NoEndpoints`] if no member can be called. The endpoints are the same then.
    pub async fn follow_members(&self) -> Result<Option<Vec<String>>> {
        let members = self.member_list(pb::MemberListRequest { linearizable: true }).await?.members;
        let members = members.into_iter().filter(|member| !member.name.is_empty() && !member.is_learner);
        let mut endpoints: Vec<String> = members.flat_map(|member| member.client_ur_ls).collect();
        endpoints.sort_unstable();
        if self.connections.endpoints().iter().map(|known| &**known).eq(&endpoints) {
            return Ok(None);
        }
        self.connections.replace(targets(&self.config, &endpoints)?);
        Ok(Some(endpoints))
    }

    /// Reads a range of keys.
    pub async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        self.call(RANGE, request).await
    }

    /// Reads a range of keys, which the server sends in parts; no message is large, however much there is.
    pub async fn range_stream(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        // Parts that are merged as protobuf merges messages are one answer.
        let whole: pb::RangeStreamResponse = self.call(RANGE_STREAM, request).await?;
        Ok(whole.range_response.unwrap_or_default())
    }

    /// Writes a key.
    pub async fn put(&self, request: pb::PutRequest) -> Result<pb::PutResponse> {
        self.call(PUT, request).await
    }

    /// Deletes a range of keys.
    pub async fn delete_range(&self, request: pb::DeleteRangeRequest) -> Result<pb::DeleteRangeResponse> {
        self.call(DELETE_RANGE, request).await
    }

    /// Compares and then reads and writes, atomically.
    pub async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse> {
        let writes = |ops: &[pb::RequestOp]| ops.iter().any(|op| !is_range(op));
        let is_repeatable = !writes(&request.success) && !writes(&request.failure);
        self.call(Method { is_repeatable, ..TXN }, request).await
    }

    /// Drops history below a revision.
    pub async fn compact(&self, request: pb::CompactionRequest) -> Result<pb::CompactionResponse> {
        self.call(COMPACT, request).await
    }

    /// Lists the members of the cluster.
    pub async fn member_list(&self, request: pb::MemberListRequest) -> Result<pb::MemberListResponse> {
        self.call(MEMBER_LIST, request).await
    }

    /// Adds a member.
    pub async fn member_add(&self, request: pb::MemberAddRequest) -> Result<pb::MemberAddResponse> {
        self.call(MEMBER_ADD, request).await
    }

    /// Removes a member.
    pub async fn member_remove(&self, request: pb::MemberRemoveRequest) -> Result<pb::MemberRemoveResponse> {
        self.call(MEMBER_REMOVE, request).await
    }

    /// Changes the peer URLs of a member.
    pub async fn member_update(&self, request: pb::MemberUpdateRequest) -> Result<pb::MemberUpdateResponse> {
        self.call(MEMBER_UPDATE, request).await
    }

    /// Gives a learner a vote.
    pub async fn member_promote(
        &self,
        request: pb::MemberPromoteRequest,
    ) -> Result<pb::MemberPromoteResponse> {
        self.call(MEMBER_PROMOTE, request).await
    }

    /// Lets a member give back the unused space of its file.
    pub async fn defragment(&self) -> Result<pb::DefragmentResponse> {
        self.call(DEFRAGMENT, pb::DefragmentRequest {}).await
    }

    /// Makes another member the leader; only the leader can be asked.
    pub async fn move_leader(&self, request: pb::MoveLeaderRequest) -> Result<pb::MoveLeaderResponse> {
        self.call(MOVE_LEADER, request).await
    }

    /// Begins, ends or only checks a downgrade of the cluster.
    pub async fn downgrade(&self, request: pb::DowngradeRequest) -> Result<pb::DowngradeResponse> {
        self.call(DOWNGRADE, request).await
    }

    /// Lists, raises or disarms alarms.
    pub async fn alarm(&self, request: pb::AlarmRequest) -> Result<pb::AlarmResponse> {
        self.call(ALARM, request).await
    }

    /// Asks a member how it is.
    pub async fn status(&self) -> Result<pb::StatusResponse> {
        self.call(STATUS, pb::StatusRequest {}).await
    }

    /// Asks a member for the hash of its keys up to a revision.
    pub async fn hash_kv(&self, request: pb::HashKvRequest) -> Result<pb::HashKvResponse> {
        self.call(HASH_KV, request).await
    }

    pub(crate) async fn call<Q, R>(&self, method: Method, request: Q) -> Result<R>
    where
        Q: Message,
        R: Message + Default,
    {
        let answer = self.call_encoded(method, encoded(&request)).await?;
        decoded(answer)
    }

    /// The same for all messages, and behind a pointer: what is below is compiled once, not in every program that calls.
    fn call_encoded(&self, method: Method, request: Raw) -> BoxFuture<'_, Result<Parts>> {
        Box::pin(async move {
            let size = request.0.len();
            if size > self.config.send_bytes_max {
                let limit = self.config.send_bytes_max;
                let message = format!("trying to send message larger than max ({size} vs. {limit})");
                return Err(Error::Status { code: Code::ResourceExhausted, message });
            }
            let deadline = self.config.call_timeout.map(|timeout| Instant::now() + timeout);
            let attempts = self.with_token(deadline, |token| {
                let request = request.clone();
                async move { self.reach(method, request, &token, deadline).await }
            });
            match deadline {
                Some(deadline) => {
                    timeout_at(deadline, attempts).await.unwrap_or(Err(Error::DeadlineExceeded))
                }
                None => attempts.await,
            }
        })
    }

    /// Makes a call, again if that can do no harm while no server can be reached.
    pub(crate) async fn reach(
        &self,
        method: Method,
        request: Raw,
        token: &Token,
        deadline: Option<Instant>,
    ) -> Result<Parts> {
        for attempt in 1.. {
            let (connection, _slot) = if method.is_blocking {
                self.connections.get_with_slot().await
            } else {
                (self.connections.get().await, Slot::default())
            };
            let mut unanswered = Unanswered {
                connections: &self.connections,
                connection: Some(&connection),
                since: Instant::now(),
            };
            let sent = self.send(&connection, method, request.clone(), token, deadline).await;
            if !matches!(sent, Err(Error::DeadlineExceeded)) {
                unanswered.connection = None;
            }
            let error = match sent {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            // Nothing has happened there, and somebody else may have a vote.
            let is_at_learner = error.says(LEARNER) && self.connections.has_several();
            if error.is_unavailable() || is_at_learner {
                self.connections.give_up(&connection);
            }
            let fails_fast = self.requires_leader == Some(true) && error.says(NO_LEADER);
            let may_repeat = is_at_learner || (error.is_unavailable() && method.is_repeatable && !fails_fast);
            if !may_repeat || attempt >= ATTEMPTS_MAX {
                return Err(error);
            }
            sleep(RECONNECT_PAUSE).await;
        }
        unreachable!("the attempts are counted up to a bound")
    }

    async fn send(
        &self,
        connection: &Connection,
        method: Method,
        message: Raw,
        token: &Token,
        deadline: Option<Instant>,
    ) -> Result<Parts> {
        let mut request = request(message, token);
        if self.requires_leader == Some(true) {
            require_leader(&mut request);
        }
        if let Some(deadline) = deadline {
            request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        }
        let mut grpc = self.ready(connection).await?;
        let path = PathAndQuery::from_static(method.path);
        let answer = if method.is_stream {
            collected(&mut grpc, request, path).await
        } else {
            let answer = grpc.unary(request, path, ProstCodec::default()).await;
            answer.map(|response| vec![response.into_inner()])
        };
        match answer {
            Ok(response) => Ok(response),
            // Caller, transport and server watch the same deadline: whoever sees it pass first, it is one event.
            Err(status) if is_timeout(&status) && deadline.is_some() => Err(Error::DeadlineExceeded),
            Err(status) => Err(status.into()),
        }
    }

    /// What makes a call on `connection`, once it can.
    pub(crate) async fn ready(&self, connection: &Connection) -> Result<Grpc<Channel>> {
        let mut grpc =
            Grpc::new(connection.channel.clone()).max_decoding_message_size(self.config.receive_bytes_max);
        grpc.ready().await.map_err(|_| Error::unavailable(ENDED))?;
        Ok(grpc)
    }
}

/// A call without an answer. If it is given up after a while, by whoever waits for it, so is its connection: the member may be
/// gone without a word, and others answer.
struct Unanswered<'a> {
    connections: &'a Connections,
    /// Until there is an answer.
    connection: Option<&'a Connection>,
    since: Instant,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(connection) = self.connection
            && self.since.elapsed() >= PATIENCE
        {
            self.connections.give_up(connection);
        }
    }
}

/// Whoever gives up earlier has changed his mind.
const PATIENCE: Duration = Duration::from_secs(1);

/// The endpoints with what encrypts connections to them.
fn targets(config: &Config, endpoints: &[String]) -> Result<Vec<Target>> {
    // As in Go, a malformed endpoint is only one that cannot be reached.
    let (good, bad): (Vec<_>, Vec<_>) =
        endpoints.iter().map(|text| Endpoint::parse(text)).partition(Result::is_ok);
    let endpoints: Vec<_> = good.into_iter().flatten().collect();
    let mut errors = bad.into_iter().filter_map(Result::err);
    let first = endpoints.first().ok_or_else(|| errors.next().unwrap_or(Error::NoEndpoints))?;
    errors.for_each(|error| tracing::warn!(%error, "ignored malformed endpoint"));
    // In Go, `https://a:1,b:1` has TLS to both.
    let by_default = config.has_tls_by_default || first.encryption() == Encryption::Always;
    let is_encrypted = |endpoint: &Endpoint| endpoint.encryption().applies(by_default);
    let tls = match &config.tls {
        None if endpoints.iter().any(is_encrypted) => {
            let options = tls::ClientOptions { protocol: Some(Protocol::Http2), ..Default::default() };
            Some(Arc::new(tls::Client::new(options)?))
        }
        given => given.clone(),
    };
    let with_tls = |endpoint| {
        let tls = tls.clone().filter(|_| is_encrypted(&endpoint));
        (endpoint, tls)
    };
    Ok(endpoints.into_iter().map(with_tls).collect())
}

/// An answer as it came: one message, or several that make one together.
pub(crate) type Parts = Vec<Raw>;

async fn collected(
    grpc: &mut Grpc<Channel>,
    request: Request<Raw>,
    path: PathAndQuery,
) -> std::result::Result<Parts, Status> {
    let mut messages = grpc.server_streaming(request, path, ProstCodec::default()).await?.into_inner();
    let mut parts = Vec::new();
    while let Some(part) = messages.message().await? {
        parts.push(part);
    }
    Ok(parts)
}

pub(crate) fn encoded(message: &impl Message) -> Raw {
    Raw(message.encode_to_vec().into())
}

/// Puts the parts of an answer together.
pub(crate) fn decoded<R: Message + Default>(parts: Parts) -> Result<R> {
    let bad = |error: prost::DecodeError| Status::internal(error.to_string());
    let mut parts = parts.into_iter();
    let mut whole = R::decode(parts.next().unwrap_or_default().0).map_err(bad)?;
    for part in parts {
        whole.merge(part.0).map_err(bad)?;
    }
    Ok(whole)
}

/// A request with the metadata that every request has.
pub(crate) fn request<T>(content: T, token: &Token) -> Request<T> {
    let mut request = Request::new(content);
    token.add_to(&mut request);
    // The server counts requests by what the client calls itself.
    let version = MetadataValue::try_from(ETCD_VERSION.to_string()).expect("digits and dots are ASCII");
    request.metadata_mut().insert("client-api-version", version);
    request
}

/// Makes the RPC fail while its member has no leader.
pub(crate) fn require_leader<T>(request: &mut Request<T>) {
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
}

fn is_timeout(status: &Status) -> bool {
    match status.code() {
        Code::DeadlineExceeded => true,
        // The words of the transport's own timer.
        Code::Cancelled => status.message() == "Timeout expired",
        _ => false,
    }
}

fn is_range(op: &pb::RequestOp) -> bool {
    matches!(op.request, Some(pb::request_op::Request::RequestRange(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block_on<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
    }

    fn unreachable_config() -> Config {
        let call_timeout = Some(Duration::from_millis(30));
        Config { endpoints: vec!["unix:/nonexistent/socket".to_owned()], call_timeout, ..Config::default() }
    }

    #[test]
    fn a_call_that_nobody_answers_ends_with_its_time() {
        let client = Client::new(unreachable_config()).unwrap();
        let error = block_on(client.put(pb::PutRequest::default())).unwrap_err();
        assert_eq!(error.to_string(), "context deadline exceeded");
    }

    #[test]
    fn a_request_above_the_limit_is_not_sent() {
        let client = Client::new(Config { send_bytes_max: 10, ..unreachable_config() }).unwrap();
        let request =
            pb::PutRequest { key: "aaaaaaaaa".into(), value: "bbbbbbbbbb".into(), ..Default::default() };
        assert_eq!(
            block_on(client.put(request)).unwrap_err().to_string(),
            "rpc error: code = ResourceExhausted desc = trying to send message larger than max (23 vs. 10)"
        );
    }

    #[test]
    fn without_endpoints_there_is_no_client() {
        let error = Client::new(Config { endpoints: Vec::new(), ..Config::default() }).unwrap_err();
        assert_eq!(error, Error::NoEndpoints);
    }
}
