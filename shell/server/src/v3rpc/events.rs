//! Metrics and log lines for the events of the request path.

use crate::shared;
use crate::shared::stats::RequestKind;
use crate::v3rpc::local::Local;
use crate::v3rpc::rejections::note_failed_login;
use admission::Rejection;
use observe::events::COUNTED;
use observe::log::Sampler;
use service::Event;
use std::time::Duration;
use types::{MemberId, ServerError};

/// How much is logged of the name in a rejected login, which any client can choose.
const USER_CHARS_MAX: usize = 256;

static REJECTED_LOGINS: Sampler = Sampler::new();
static REJECTIONS: Sampler = Sampler::new();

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
        Event::Range { is_ok, took, .. } => stats.count_request(RequestKind::Range, is_ok, took),
        Event::ReadTxn { is_ok, took, .. } => stats.count_request(RequestKind::ReadonlyTxn, is_ok, took),
        Event::Read { is_ok, took } => stats.count_read(is_ok, took),
        Event::TxnReads(reads) => {
            stats.txn_reads.add(reads as u64);
            stats.read_txns.add(u64::from(reads > 1));
        }
        Event::Rejected(client, rejection) if REJECTIONS.admits() => {
            let client: String = client.chars().take(USER_CHARS_MAX).collect();
            tracing::warn!(target: COUNTED, client, reason = rejection.reason(), error = %rejection, "rejected a request");
        }
        Event::OverQuota(client, error) if REJECTIONS.admits() => {
            let client: String = client.chars().take(USER_CHARS_MAX).collect();
            tracing::warn!(
                target: COUNTED,
                client,
                reason = Rejection::Quota.reason(),
                error = &*error.message,
                "rejected a request"
            );
        }
        Event::Rejected(..) | Event::OverQuota(..) => {}
        Event::ReadIndexFailed => stats.failed_read_indexes.add(1),
        Event::ReadIndexTimedOut => stats.slow_read_indexes.add(1),
        Event::LeaseGranted(ttl) => stats.lease_ttls.observe(u64::try_from(ttl).unwrap_or(0)),
        Event::LeaseRenewed => stats.lease_renewals.add(1),
        Event::Promotion(failure) => stats.count_promotion(failure.map(reason_of)),
        Event::FileHashed(took) => stats.file_hashes.observe(stdx::nanos(took)),
        Event::HistoryHashed(took) => stats.history_hashes.observe(stdx::nanos(took)),
        // `request_log` logs it, with the token's fingerprint.
        Event::InvalidToken => {}
        Event::WrongPassword(user) => {
            note_failed_login(user);
            log_wrong_password(user);
        }
        Event::LoginRejected(user, error) => {
            let user: String = user.chars().take(USER_CHARS_MAX).collect();
            let user = &*stdx::gostd::redact::user(&user);
            note_failed_login(user);
            if REJECTED_LOGINS.admits() {
                tracing::warn!(target: COUNTED, user, error = &*error.message, "invalid authentication was requested");
            }
        }
        Event::TransferStarted(to) => log_transfer_started(own, to),
        Event::TransferFinished(to, took) => log_transfer_finished(own, to, took),
    }
}

fn log_wrong_password(user: &str) {
    tracing::info!("user-name" = user, "invalid password");
    let error = "auth: authentication failed, invalid user ID or password";
    tracing::warn!(target: COUNTED, user, error, "invalid authentication was requested");
}

pub(crate) fn log_abandoned_login(user: &str, outcome: shared::Abandoned) {
    static ABANDONED_LOGINS: Sampler = Sampler::new();
    if !ABANDONED_LOGINS.admits() {
        return;
    }
    if outcome == shared::Abandoned::WrongPassword {
        log_wrong_password(user);
    } else {
        tracing::warn!(user, "client left before its password was checked");
    }
}

/// Logs that the leader `own` begins a leadership transfer.
pub(crate) fn log_transfer_started(own: MemberId, to: MemberId) {
    tracing::info!(
        "local-member-id" = %own,
        "current-leader-member-id" = %own,
        "transferee-member-id" = %to,
        "leadership transfer starting"
    );
}

/// Logs that `leader` has taken over from `own`.
pub(crate) fn log_transfer_finished(own: MemberId, leader: MemberId, took: Duration) {
    tracing::info!(
        "local-member-id" = %own,
        "old-leader-member-id" = %own,
        "new-leader-member-id" = %leader,
        ?took,
        "leadership transfer finished"
    );
}

/// etcd's metric label for the reason why a learner was not promoted.
fn reason_of(failure: &service::Error) -> &'static str {
    match failure.server_error() {
        Some(ServerError::MemberNotFound) => "membership: ID not found",
        Some(ServerError::NotALearner) => "membership: can only promote a learner member",
        Some(error @ ServerError::LearnerNotReady) => error.text(),
        _ => "other",
    }
}
