//! etcd's log lines about slow reads, tokens and failed streams.

use crate::shared::stats::StreamApi;
use crate::v3rpc::local::Local;
use apply::Summary;
use aws_lc_rs::digest::{SHA256, digest};
use grpc::{Code, Status};
use observe::log::Sampler;
use service::Detail;
use service::kv::Response;
use std::time::Duration;

#[inline]
pub(crate) fn describe(local: &Local, detail: Detail<'_>) {
    static INVALID_TOKENS: Sampler = Sampler::new();
    match detail {
        Detail::Range(request, result, took) if count_slow_read(local, took) => {
            let response = result.as_ref().map(|found| {
                let size = Summary::response_size(found.revision, found.answer.encoded_len());
                format!("range_response_count:{} {size}", found.answer.kv_count())
            });
            slow_read(local, took, "read-only range ", &Summary::range(request), response);
        }
        Detail::ReadTxn(request, result, took) if count_slow_read(local, took) => {
            let response = result.as_ref().map(txn_response);
            slow_read(local, took, "read-only txn ", &apply::summarize_txn(request), response);
        }
        Detail::InvalidToken(token) if INVALID_TOKENS.admits() => {
            tracing::warn!(target: observe::events::COUNTED, { "token-fingerprint" = fingerprint(token) }, "invalid auth token");
        }
        _ => {}
    }
}

/// Counts a read that took longer than `--warning-apply-duration`, and returns whether to log it.
fn count_slow_read(local: &Local, took: Duration) -> bool {
    static SLOW_READS: Sampler = Sampler::new();
    if took <= local.member().limits.slow_read {
        return false;
    }
    local.stats().slow_reads.add(1);
    SLOW_READS.admits()
}

#[cold]
fn slow_read(
    local: &Local,
    took: Duration,
    prefix: &str,
    request: &str,
    response: Result<String, &service::Error>,
) {
    let error = response.as_ref().err().map(|error| error.message.replace("etcdserver: mvcc:", "mvcc:"));
    tracing::warn!(
        ?took,
        "expected-duration" = ?local.member().limits.slow_read,
        prefix,
        request,
        response = response.unwrap_or_default(),
        error,
        "apply request took too long"
    );
}

fn txn_response(response: &Response) -> String {
    let Response::Streamed(streamed) = response else { return String::new() };
    let counts: Vec<_> =
        streamed.body.ranges().map(|it| format!("range_response_count:{}", it.kv_count())).collect();
    let size = Summary::response_size(streamed.view.revision(), streamed.body.encoded_len());
    format!("responses:<{}> {size}", counts.join(" "))
}

/// Logs a login at level `debug`, so that the fingerprint of an invalid token can be traced to its user. `response` is
/// the encoded `AuthenticateResponse`.
pub(crate) fn login(user: &str, response: &[u8]) {
    static LOGINS: Sampler = Sampler::new();
    if let Ok(proto::etcdserverpb::AuthenticateResponse { token, .. }) = prost::Message::decode(response)
        && LOGINS.admits()
    {
        tracing::debug!(
            "user-name" = user,
            "token-fingerprint" = fingerprint(&token),
            "authenticated a user"
        );
    }
}

/// The first 12 hexadecimal digits of the token's SHA-256, as in etcd.
fn fingerprint(token: &str) -> String {
    let hash = digest(&SHA256, token.as_bytes());
    format!("{:012x}", hash.as_ref()[..6].iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

/// Counts and logs that a stream's next request could not be read, unless the client has ended the stream.
#[cold]
pub(crate) fn receive_failed(local: &Local, api: StreamApi, status: &Status) {
    static FAILURES: Sampler = Sampler::new();
    if matches!(status.code, Code::Cancelled | Code::DeadlineExceeded) {
        return;
    }
    local.member().stats.debugging.count_stream_failure(api);
    if FAILURES.admits() {
        let api = api.label().replace('-', " ");
        tracing::warn!(error = &*status.message, "failed to receive {api} request from gRPC stream");
    }
}
