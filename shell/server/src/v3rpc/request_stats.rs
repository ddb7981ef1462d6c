//! etcd's `request stats` line: for every unary RPC at log level `debug`, otherwise a warning for slow ones.

use crate::v3rpc::caller::Caller;
use crate::v3rpc::local::Local;
use admission::Account;
use apply::Summary;
use observe::log;
use prost::Message;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use service::api::TxnMessage;
use std::time::Duration;
use tracing::Level;

/// What is known of an RPC's response. All zero if the RPC failed or was cancelled.
#[derive(Clone, Copy, Default)]
pub(crate) struct Outcome {
    /// The response's `count`, `deleted` or `succeeded`.
    pub count: i64,
    pub bytes: usize,
}

/// The fields that depend on the method.
pub(crate) struct Fields {
    request_count: usize,
    request_bytes: usize,
    response_count: i64,
    content: String,
}

/// A request as the line shows it. `()` stands for those that etcd does not show, which include all with a password.
pub(crate) trait Logged {
    fn fields(&self, outcome: Outcome, summary: Summary) -> Option<Fields>;

    fn as_put(&self) -> Option<&PutRequest> {
        None
    }

    fn as_txn(&self) -> Option<&TxnRequest> {
        None
    }
}

/// Logs an RPC that has ended, if the log level or `--warning-unary-request-duration` asks for it.
#[inline]
pub(crate) fn log(
    local: &Local,
    account: &Account,
    path: &str,
    took: Duration,
    request: &dyn Logged,
    outcome: Outcome,
) {
    // Separate, so that fast RPCs do not displace slow ones.
    static SLOW: log::Sampler = log::Sampler::new();
    static FAST: log::Sampler = log::Sampler::new();
    let is_slow = took > local.member().limits.slow_call;
    let is_wanted = if is_slow { SLOW.admits() } else { tracing::enabled!(Level::DEBUG) && FAST.admits() };
    if is_wanted {
        write(account, path, took, request, outcome);
    }
}

#[cold]
fn write(account: &Account, path: &str, took: Duration, request: &dyn Logged, outcome: Outcome) {
    let is_debug = tracing::enabled!(Level::DEBUG);
    let fields = request.fields(outcome, if is_debug { Summary::full() } else { Summary::brief() });
    let signed = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
    let [request_count, request_size, response_count, response_size] =
        fields.as_ref().map_or([-1; 4], |it| {
            [signed(it.request_count), signed(it.request_bytes), it.response_count, signed(outcome.bytes)]
        });
    // Go's name for the client of a Unix socket.
    let remote = account.address().map_or_else(
        || "@".to_owned(),
        |address| std::net::SocketAddr::new(address.ip().to_canonical(), address.port()).to_string(),
    );
    macro_rules! write_at {
        ($level:expr) => {
            tracing::event!(
                $level,
                "start time" = log::timestamp(took),
                "time spent" = ?took,
                remote,
                "response type" = path,
                "request count" = request_count,
                "request size" = request_size,
                "response count" = response_count,
                "response size" = response_size,
                "request content" = fields.as_ref().map_or("", |it| &it.content),
                client = &**account.client().name(),
                "request stats"
            )
        };
    }
    if is_debug { write_at!(Level::DEBUG) } else { write_at!(Level::WARN) }
}

/// A Lock or Campaign in flight, which is logged on drop. Their handlers are those of streams, but clients see unary RPCs.
pub(crate) struct Waiting {
    caller: Caller,
    path: &'static str,
    began_at: stdx::Instant,
}

impl Waiting {
    pub fn begin(caller: &Caller, path: &'static str) -> Box<Self> {
        Box::new(Self { caller: caller.clone(), path, began_at: caller.member().now() })
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let took = self.caller.member().now() - self.began_at;
        log(&self.caller, &self.caller.account, self.path, took, &(), Outcome::default());
    }
}

impl Logged for () {
    fn fields(&self, _: Outcome, _: Summary) -> Option<Fields> {
        None
    }
}

impl Logged for RangeRequest {
    fn fields(&self, outcome: Outcome, _: Summary) -> Option<Fields> {
        let (request_bytes, content) = (self.encoded_len(), Summary::range(self));
        Some(Fields { request_count: 0, request_bytes, response_count: outcome.count, content })
    }
}

impl Logged for PutRequest {
    fn as_put(&self) -> Option<&PutRequest> {
        Some(self)
    }

    fn fields(&self, _: Outcome, _: Summary) -> Option<Fields> {
        let (request_bytes, content) = (self.encoded_len(), Summary::put(self));
        Some(Fields { request_count: 1, request_bytes, response_count: 0, content })
    }
}

impl Logged for DeleteRangeRequest {
    fn fields(&self, outcome: Outcome, _: Summary) -> Option<Fields> {
        let (request_bytes, content) = (self.encoded_len(), Summary::delete_range(self));
        Some(Fields { request_count: 0, request_bytes, response_count: outcome.count, content })
    }
}

impl Logged for TxnMessage {
    fn as_txn(&self) -> Option<&TxnRequest> {
        self.request().ok()
    }

    fn fields(&self, outcome: Outcome, mut summary: Summary) -> Option<Fields> {
        let txn = self.request().ok()?;
        let branch = match outcome {
            Outcome { bytes: 0, .. } => &[][..],
            Outcome { count: 0, .. } => &txn.failure,
            _ => &txn.success,
        };
        let request_bytes = branch.iter().map(Message::encoded_len).sum();
        Some(Fields {
            request_count: branch.len(),
            request_bytes,
            response_count: 0,
            content: summary.txn(txn),
        })
    }
}
