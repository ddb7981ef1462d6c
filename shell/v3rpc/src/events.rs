//! Metrics and log lines for the events of the request path.

use crate::local::Local;
use crate::stats::{RequestKind, nanoseconds};
use api::error;
use proto::etcdserverpb::RangeRequest;
use service::Event;
use std::time::Duration;

#[inline]
pub(crate) fn record(local: &Local, event: Event<'_>) {
    let (stats, own) = (local.stats(), local.member().id);
    match event {
        Event::ProposalPending => stats.pending_proposals.add(1),
        Event::ProposalDone => stats.pending_proposals.set(stats.pending_proposals.get() - 1),
        Event::ProposalTimedOut => stats.failed_proposals.add(1),
        Event::Proposal { command, is_applied, took } => {
            stats.failed_proposals.add(u64::from(!is_applied));
            stats.count_request(RequestKind::Proposal(command), is_applied, took);
        }
        Event::Range { request, is_ok, took } => {
            stats.count_request(RequestKind::Range, is_ok, took);
            warn_if_slow(local, took, request);
        }
        Event::ReadTxn { is_ok, took } => stats.count_request(RequestKind::ReadonlyTxn, is_ok, took),
        Event::Read { is_ok, took } => stats.count_read(is_ok, took),
        Event::TxnReads(reads) => {
            stats.txn_reads.add(reads as u64);
            stats.read_txns.add(u64::from(reads > 1));
        }
        Event::ReadIndexFailed => stats.failed_read_indexes.add(1),
        Event::ReadIndexTimedOut => stats.slow_read_indexes.add(1),
        Event::LeaseGranted(ttl) => stats.lease_ttls.observe(u64::try_from(ttl).unwrap_or(0)),
        Event::LeaseRenewed => stats.lease_renewals.add(1),
        Event::Promotion(failure) => stats.count_promotion(failure.map(reason_of)),
        Event::FileHashed(took) => stats.file_hashes.observe(nanoseconds(took)),
        Event::HistoryHashed(took) => stats.history_hashes.observe(nanoseconds(took)),
        Event::InvalidToken => tracing::warn!("invalid auth token"),
        Event::WrongPassword(user) => tracing::warn!(user, "invalid authentication was requested"),
        Event::TransferStarted(to) => {
            tracing::info!("caller-member-id" = %own, "transferee-member-id" = %to, "leadership transfer starting");
        }
        Event::TransferFinished(to) => {
            tracing::info!("old-leader-member-id" = %own, "new-leader-member-id" = %to, "leadership transfer finished");
        }
    }
}

/// Tells of a read that took long, by the line that operators of etcd look for (`--warning-apply-duration`).
fn warn_if_slow(local: &Local, took: Duration, request: &RangeRequest) {
    let expected = local.member().limits.slow_read;
    if took > expected {
        local.stats().slow_reads.add(1);
        let (key, end) = (request.key.escape_ascii(), request.range_end.escape_ascii());
        tracing::warn!(
            took = ?took,
            "expected-duration" = ?expected,
            prefix = "read-only range ",
            request = %format_args!("key:\"{key}\" range_end:\"{end}\" limit:{}", request.limit),
            "apply request took too long"
        );
    }
}

/// Why a learner was not promoted, as etcd calls it inside.
fn reason_of(failure: &service::Error) -> &'static str {
    let is = |error: api::ApiError| failure.message == error.text;
    if is(error::MEMBER_NOT_FOUND) {
        "membership: ID not found"
    } else if is(error::NOT_A_LEARNER) {
        "membership: can only promote a learner member"
    } else if is(error::LEARNER_NOT_READY) {
        error::LEARNER_NOT_READY.text
    } else {
        "other"
    }
}
