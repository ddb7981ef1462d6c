//! Starts the corruption checks of [`service::corruption`], and logs their findings with etcd's lines.

use config::GoDuration;
use mvcc::HashAnswer;
use node::PeerHash;
use os::unwind;
use server::v3rpc::Local;
use service::corruption::{self, Finding, repeat_as_leader};
use std::rc::Rc;
use std::time::Duration;
use types::MemberId;

/// Which corruption checks run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CorruptionChecks {
    /// Whether a restarted member compares its hash with its peers' before it serves clients (gate `InitialCorruptCheck`).
    pub at_start: bool,
    /// Time between two comparisons of all data (`--corrupt-check-time`).
    pub of_data: Option<Duration>,
    /// Time between two comparisons of compaction hashes (gate `CompactHashCheck`, `--compact-hash-check-time`).
    pub of_compactions: Option<Duration>,
}

/// Compares with the other members before clients are served.
///
/// # Errors
/// A peer has a different hash, or the local hash could not be computed. The messages are Go etcd's.
pub(crate) async fn check_at_start(local: &Local) -> Result<(), String> {
    let own = local.member().id;
    let timeout = GoDuration::from(local.member().limits.request_timeout);
    tracing::info!("local-member-id" = %own, timeout = %timeout, "starting initial corruption check");
    let checked = corruption::check_at_start(local, |finding| log(own, finding)).await;
    if !checked.map_err(|error| format!("{own} failed to fetch hash ({error})"))? {
        return Err(format!("{own} found data inconsistency with peers"));
    }
    tracing::info!("local-member-id" = %own, "initial corruption checking passed; no corruption");
    Ok(())
}

fn log_difference(own: &HashAnswer, peer: &PeerHash, text: &str) {
    tracing::warn!(
        "local-member-revision" = own.hash_revision,
        "local-member-compact-revision" = own.compact_revision,
        "local-member-hash" = own.hash,
        "remote-peer-id" = %peer.member,
        "remote-peer-revision" = peer.revision,
        "remote-peer-compact-revision" = peer.answer.compact_revision,
        "remote-peer-hash" = peer.answer.hash,
        "{text}"
    );
}

/// Runs the periodic checks on the network thread of `local`, for as long as that runs.
pub(crate) fn watch(local: &Rc<Local>, checks: CorruptionChecks) {
    if let Some(every) = checks.of_data {
        let own = local.member().id;
        tracing::info!("local-member-id" = %own, interval = %GoDuration::from(every), "enabled corruption checking");
        unwind::spawn_local(repeat(local.clone(), every, check_data));
    }
    if let Some(every) = checks.of_compactions {
        unwind::spawn_local(repeat(local.clone(), every, check_compactions));
    }
}

/// Runs `check` after every pause while this member leads.
async fn repeat(local: Rc<Local>, pause: Duration, check: impl AsyncFn(&Local)) {
    repeat_as_leader(&*local, pause, async || check(&local).await).await;
}

async fn check_data(local: &Local) {
    match corruption::check_data(local, |finding| log(local.member().id, finding)).await {
        Ok(checked) => tracing::info!("number-of-peers-checked" = checked, "finished peer corruption check"),
        Err(error) => tracing::warn!(error = %error.message, "failed to check hash KV"),
    }
}

async fn check_compactions(local: &Local) {
    let own = local.member().id;
    let timeout = GoDuration::from(local.member().limits.request_timeout);
    tracing::info!("local-member-id" = %own, timeout = %timeout, "starting compact hash check");
    if let Ok(checked) = corruption::check_compactions(local, |finding| log(own, finding)).await {
        tracing::info!("number-of-hashes-checked" = checked, "finished compaction hash check");
    }
}

fn log(own: MemberId, finding: Finding) {
    match finding {
        Finding::Unreachable(id, error) => {
            tracing::warn!("remote-peer-id" = %id, %error, "cannot fetch hash from remote peer");
        }
        Finding::DifferentHash(hash, peer) => {
            log_difference(&hash, &peer, "found different hash values from remote peer");
        }
        Finding::DifferentCompaction(hash, peer) => {
            log_difference(&hash, &peer, "found different compact revision values from remote peer");
        }
        Finding::UnstableHash(first, second) => tracing::warn!(
            "revision-1" = first.hash_revision,
            "compact-revision-1" = first.compact_revision,
            "hash-1" = first.hash,
            "revision-2" = second.hash_revision,
            "compact-revision-2" = second.compact_revision,
            "hash-2" = second.hash,
            "found hash mismatch"
        ),
        Finding::Follower(leader, peer, contradiction) => tracing::warn!(
            "follower-peer-id" = %peer.member,
            "leader-revision" = leader.hash_revision,
            "follower-revision" = peer.revision,
            "leader-compact-revision" = leader.compact_revision,
            "follower-compact-revision" = peer.answer.compact_revision,
            "leader-hash" = leader.hash,
            "follower-hash" = peer.answer.hash,
            "{contradiction}"
        ),
        Finding::CompactionMismatch(hash, member) => tracing::error!(
            "leader-id" = %own,
            "leader-revision" = hash.revision,
            "leader-compact-revision" = hash.compact_revision,
            "leader-hash" = hash.hash,
            "peer-id" = %member,
            "Detected compaction hash mismatch"
        ),
        Finding::AlarmFailed(error) => tracing::warn!(%error, "failed to raise the CORRUPT alarm"),
    }
}
