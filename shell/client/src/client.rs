//! The client, its configuration, and the unary RPCs of the KV, Cluster and Maintenance services.

use crate::credentials::Credentials;
use crate::endpoint::{ConnectionOptions, Encryption, Endpoint};
use crate::error::{Error, Result};
use crate::method::{Method, once, repeatable};
use crate::pool::{Health, Pool, Target};
use crate::rpc::{BoxFuture, malformed};
use crate::transport::{Call, Failure, Keepalive, framed};
use prost::Message as _;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;
use std::sync::Arc;
use std::time::Duration;
use tls::Protocol;

/// A client's endpoints, TLS settings, credentials, timeouts and size limits.
#[derive(Clone, Debug)]
pub struct Config {
    /// Addresses of members; see [`Endpoint`].
    pub endpoints: Vec<String>,
    /// The TLS configuration, which must be built for [`tls::Protocol::Http2`]. Without it, `https://` servers are verified
    /// against the system's CAs.
    pub tls: Option<Arc<tls::Client>>,
    /// Whether `host:port` and `unix:` endpoints use TLS. They also do if the first endpoint is `https://` or `unixs:`.
    pub has_tls_by_default: bool,
    /// The password or token to authenticate with. Without it, the server may take the user from the client certificate.
    pub credentials: Option<Credentials>,
    /// Whether an endpoint without TLS is an error if there are `credentials`.
    pub credentials_need_tls: bool,
    /// Timeout of a TCP handshake; zero disables it. A whole connection attempt, with proxy, TLS handshake and server preface,
    /// gets at least 20 s, as in Go.
    pub dial_timeout: Duration,
    /// Timeout of a unary RPC, including connecting, logging in and retries. `None` waits indefinitely.
    pub call_timeout: Option<Duration>,
    /// How long a connection with an RPC in flight may be silent before the client pings it. Values below 10 s count as 10 s.
    pub keepalive_time: Duration,
    /// Whether connections without an RPC in flight are pinged too.
    pub keeps_idle_alive: bool,
    /// How long the client waits for the response to a ping before it closes the connection.
    pub keepalive_timeout: Duration,
    /// Largest request in bytes.
    pub send_bytes_max: usize,
    /// Largest response message in bytes.
    pub receive_bytes_max: usize,
    /// Called with a line of text when a connection attempt starts, and again with its result.
    pub report: Option<fn(&str)>,
}

/// The dial timeout that stands in for "no timeout".
const NO_BOUND: Duration = Duration::from_secs(24 * 60 * 60);

impl Default for Config {
    fn default() -> Self {
        Self {
            endpoints: vec!["127.0.0.1:2379".to_owned()],
            tls: None,
            has_tls_by_default: false,
            credentials: None,
            credentials_need_tls: false,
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

/// A client of one cluster. Clones share its connections, and RPCs may be made concurrently.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) may_use_proxy: bool,
    pub(crate) config: Arc<Config>,
    pub(crate) pool: Arc<Pool>,
    /// See [`Client::with_require_leader`].
    pub(crate) requires_leader: Option<bool>,
}

const RANGE: Method = repeatable("/etcdserverpb.KV/Range");
const PUT: Method = once("/etcdserverpb.KV/Put").needing_leader(true);
pub(crate) const DELETE_RANGE: Method = once("/etcdserverpb.KV/DeleteRange").needing_leader(true);
const TXN: Method = once("/etcdserverpb.KV/Txn");
const COMPACT: Method = once("/etcdserverpb.KV/Compact").needing_leader(true);
const MEMBER_LIST: Method = repeatable("/etcdserverpb.Cluster/MemberList");
const MEMBER_ADD: Method = once("/etcdserverpb.Cluster/MemberAdd");
const MEMBER_REMOVE: Method = once("/etcdserverpb.Cluster/MemberRemove");
const MEMBER_UPDATE: Method = once("/etcdserverpb.Cluster/MemberUpdate");
const MEMBER_PROMOTE: Method = once("/etcdserverpb.Cluster/MemberPromote");
const DEFRAGMENT: Method = once("/etcdserverpb.Maintenance/Defragment");
const MOVE_LEADER: Method = repeatable("/etcdserverpb.Maintenance/MoveLeader");
const DOWNGRADE: Method = once("/etcdserverpb.Maintenance/Downgrade");
const ALARM: Method = repeatable("/etcdserverpb.Maintenance/Alarm").needing_leader(true);
const STATUS: Method = repeatable("/etcdserverpb.Maintenance/Status");
const HASH_KV: Method = repeatable("/etcdserverpb.Maintenance/HashKV");

impl Client {
    /// Creates a client. It connects on its first RPC.
    ///
    /// # Errors
    /// [`Error::NoEndpoints`], [`Error::NoTls`], [`Error::Tls`]; [`Error::BadEndpoint`] if all endpoints are malformed.
    pub fn new(config: Config) -> Result<Self> {
        Self::build(config, true)
    }

    /// As [`Client::new`], with its errors, but ignores `HTTPS_PROXY`.
    pub fn without_proxy(config: Config) -> Result<Self> {
        Self::build(config, false)
    }

    pub(crate) fn build(config: Config, may_use_proxy: bool) -> Result<Self> {
        let targets = targets(&config, &config.endpoints)?;
        let options = ConnectionOptions {
            report: config.report,
            // grpc-go uses no proxy at all if the first endpoint needs none.
            uses_proxy: may_use_proxy && !targets[0].0.is_exempt_from_proxy(),
            // As in Go's client, zero means no timeout.
            dial_timeout: if config.dial_timeout.is_zero() { NO_BOUND } else { config.dial_timeout },
            keepalive: Keepalive {
                time: config.keepalive_time,
                timeout: config.keepalive_timeout,
                pings_idle: config.keeps_idle_alive,
            },
        };
        let pool = Arc::new(Pool::new(targets, options));
        Ok(Self { config: Arc::new(config), pool, requires_leader: None, may_use_proxy })
    }

    /// Calls `reporter` with each endpoint and the cause of its failure when an RPC stops waiting for a connection or
    /// retrying, or has waited for a connection for 5 s. An unchanged cause is reported once. By default the causes are logged as warnings.
    pub fn on_connect_failure(&self, reporter: fn(&str, &str)) {
        *self.pool.diagnosis().reporter.lock() = reporter;
    }

    /// Returns the current endpoints.
    pub fn endpoints(&self) -> Vec<Arc<str>> {
        self.pool.endpoints()
    }

    /// Replaces the endpoints with the client URLs of the voting members that have started, like `Sync` in Go's client. Returns
    /// the new endpoints, or `None` if they are unchanged.
    ///
    /// # Errors
    /// Those of `MemberList`; [`Error::NoEndpoints`] if no such member has a client URL. The endpoints then stay unchanged.
    pub async fn follow_members(&self) -> Result<Option<Vec<String>>> {
        let members = self.member_list(pb::MemberListRequest { linearizable: true }).await?.members;
        let members = members.into_iter().filter(|member| !member.name.is_empty() && !member.is_learner);
        let mut endpoints: Vec<String> = members.flat_map(|member| member.client_ur_ls).collect();
        endpoints.sort_unstable();
        if self.pool.endpoints().iter().map(|known| &**known).eq(&endpoints) {
            return Ok(None);
        }
        self.pool.replace(targets(&self.config, &endpoints)?);
        Ok(Some(endpoints))
    }

    /// Reads a range of keys.
    pub async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        self.call(range_method(&request), request).await
    }

    /// Reads a range of keys with `RangeStream`: the server splits the result into several messages, and this merges them.
    pub async fn range_stream(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        // A stream that requires a leader would also be ended midway by an election.
        self.call_with(repeatable("/etcdserverpb.KV/RangeStream"), framed(&request), read_merged).await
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
        self.call(txn_method(&request), request).await
    }

    /// Drops history below a revision.
    pub async fn compact(&self, request: pb::CompactionRequest) -> Result<pb::CompactionResponse> {
        self.call(COMPACT, request).await
    }

    /// Lists the members of the cluster.
    pub async fn member_list(&self, request: pb::MemberListRequest) -> Result<pb::MemberListResponse> {
        self.call(MEMBER_LIST.needing_leader(request.linearizable), request).await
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

    /// Promotes a learner to a voting member.
    pub async fn member_promote(
        &self,
        request: pb::MemberPromoteRequest,
    ) -> Result<pb::MemberPromoteResponse> {
        self.call(MEMBER_PROMOTE, request).await
    }

    /// Defragments the backend of the member that receives the RPC. To choose the member, use a client with one endpoint.
    pub async fn defragment(&self) -> Result<pb::DefragmentResponse> {
        self.call(DEFRAGMENT, pb::DefragmentRequest {}).await
    }

    /// Transfers leadership to another member. Only the leader accepts this RPC.
    pub async fn move_leader(&self, request: pb::MoveLeaderRequest) -> Result<pb::MoveLeaderResponse> {
        self.call(MOVE_LEADER, request).await
    }

    /// Validates, enables or cancels a downgrade of the cluster.
    pub async fn downgrade(&self, request: pb::DowngradeRequest) -> Result<pb::DowngradeResponse> {
        self.call(DOWNGRADE, request).await
    }

    /// Lists, raises or disarms alarms.
    pub async fn alarm(&self, request: pb::AlarmRequest) -> Result<pb::AlarmResponse> {
        self.call(ALARM, request).await
    }

    /// Returns the status of the member that receives the RPC.
    pub async fn status(&self) -> Result<pb::StatusResponse> {
        self.call(STATUS, pb::StatusRequest {}).await
    }

    /// Returns one member's hash of its KV history up to a revision.
    pub async fn hash_kv(&self, request: pb::HashKvRequest) -> Result<pb::HashKvResponse> {
        self.call(HASH_KV, request).await
    }
}

pub(crate) fn range_method(request: &pb::RangeRequest) -> Method {
    RANGE.needing_leader(!request.serializable)
}

pub(crate) fn txn_method(request: &pb::TxnRequest) -> Method {
    let ops = || request.success.iter().chain(&request.failure).map(|op| &op.request);
    let is_read_only = ops().all(|op| matches!(op, Some(Request::RequestRange(_))));
    let is_serializable =
        ops().all(|op| matches!(op, Some(Request::RequestRange(range)) if range.serializable));
    Method { is_repeatable: is_read_only, ..TXN.needing_leader(!is_serializable) }
}

/// Merges the messages of a `RangeStream` into one response, by protobuf's merge rules.
fn read_merged(
    mut call: Call,
    _: Arc<Health>,
) -> BoxFuture<'static, std::result::Result<pb::RangeResponse, Failure>> {
    Box::pin(async move {
        let mut whole = pb::RangeStreamResponse::default();
        while let Some(part) = call.message().await? {
            whole.merge(part).map_err(|error| Failure::responded(malformed(&error)))?;
        }
        Ok(whole.range_response.unwrap_or_default())
    })
}

/// Parses `endpoints`, and pairs each with its TLS configuration if it uses TLS.
fn targets(config: &Config, endpoints: &[String]) -> Result<Vec<Target>> {
    // As in Go, a malformed endpoint does not prevent the use of the others.
    let (good, bad): (Vec<_>, Vec<_>) =
        endpoints.iter().map(|text| Endpoint::parse(text)).partition(Result::is_ok);
    let endpoints: Vec<_> = good.into_iter().flatten().collect();
    let mut errors = bad.into_iter().filter_map(Result::err);
    let first = endpoints.first().ok_or_else(|| errors.next().unwrap_or(Error::NoEndpoints))?;
    errors.for_each(|error| tracing::warn!(%error, "ignored malformed endpoint"));
    // In Go, `https://a:1,b:1` has TLS to both.
    let by_default = config.has_tls_by_default || first.encryption() == Encryption::Always;
    let is_encrypted = |endpoint: &Endpoint| endpoint.encryption().applies(by_default);
    if config.credentials_need_tls
        && config.credentials.is_some()
        && let Some(plain) = endpoints.iter().find(|endpoint| !is_encrypted(endpoint))
    {
        return Err(Error::NoTls(plain.to_string()));
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_that_need_tls_go_to_no_plain_endpoint() {
        let credentials = Some(Credentials::password("a".to_owned(), "b".to_owned()));
        let config = Config { credentials, credentials_need_tls: true, ..Config::default() };
        let plain = ["http://a:1".to_owned()];
        assert_eq!(targets(&config, &plain).err(), Some(Error::NoTls("http://a:1".to_owned())));
        assert!(targets(&Config { credentials: None, ..config }, &plain).is_ok());
    }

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
