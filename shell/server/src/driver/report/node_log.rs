//! etcd's log lines and metrics for each [`node::Event`].

use crate::driver::report::{auth_log, compaction_log, maintenance_log, repair_log};
use crate::shared::LocalMember;
use crate::v3rpc;
use apply::Refusal;
use membership::{Change, StrictRefusal};
use node::{BootConfig, Event, Failure, SnapshotInstall};
use observe::log::Sampler;
use std::time::Duration;
use stdx::text::size_text;
use tracing::{error, info, warn};
use types::MemberId;

/// The term does not help here: a survivor that has missed the change may have been elected since.
const INTERRUPTED_CHANGE_REMEDY: &str = "start all members, including the new one; if this one still waits, stop them, keep \
    a copy of each data directory, and start the one with the highest revision (etcdutl snapshot status \
    DATA_DIR/member/snap/db) with --force-new-cluster";

static FAILED_REQUESTS: Sampler = Sampler::new();

/// Logs or counts `event`. `took` is the duration of the pass that produced it.
pub(crate) fn write(event: Event, took: Duration, member: &LocalMember, config: &BootConfig) {
    let event = maintenance_log::write(event, member)
        .and_then(|event| compaction_log::write(event, config.auto_compaction))
        .and_then(|event| repair_log::write(event, member));
    let Some(event) = event else { return };
    let (own, stats) = (member.id, &member.stats.debugging);
    match event {
        Event::Raft(event) if event.is_warning() => warn!(target: "logger:raft", "{event}"),
        Event::Raft(event) => info!(target: "logger:raft", "{event}"),
        Event::Auth(event) => auth_log::write(event),
        Event::Applied(entry) => log_applied(&entry),
        Event::ApplyFailed { .. } if !FAILED_REQUESTS.admits() => {}
        Event::ApplyFailed { request, refusal } => {
            warn!(target: observe::events::COUNTED, ?took, request, response = "", error = internal_text(refusal), "failed to apply request");
        }
        Event::WalCorrupt { path, offset, reason } => {
            member.stats.repair.detected.add(1);
            error!(path = %path.display(), offset, error = reason, "detected WAL corruption");
        }
        Event::SnapFileCorrupt { path, reason } => {
            member.stats.repair.detected.add(1);
            error!(path = %path.display(), error = reason, "detected snap file corruption");
        }
        Event::WalRepaired { files } => {
            member.stats.repair.repaired.add(files.len() as u64);
            info!(?files, "repaired the WAL and snap files");
        }
        Event::QuotaExceeded => {
            let quota = member.limits.quota.reported().unsigned_abs();
            warn!(
                "quota-size-bytes" = quota,
                "quota-size" = size_text(quota),
                error = "etcdserver: no space",
                "message exceeded backend quota; raising alarm"
            );
        }
        Event::PublishTimedOut(timeout) => {
            let attributes =
                format!("{{Name:{} ClientURLs:[{}]}}", config.name, config.client_urls.join(" "));
            warn!(
                "local-member-id" = %own,
                "local-member-attributes" = attributes,
                "publish-timeout" = ?timeout,
                error = service::api::error::TIMEOUT.text,
                "failed to publish local member to cluster through raft"
            );
        }
        Event::ReadIndexRetried { id, after } => warn!(
            "sent-request-id" = id.0,
            "retry-timeout" = ?after,
            "waiting for ReadIndex response took too long, retrying"
        ),
        Event::ReadIndexTimedOut(timeout) => {
            stats.slow_read_rounds.add(1);
            warn!(?timeout, "timed out waiting for read index response (local node might have slow network)");
        }
        Event::ReadIndexOutdated(id) => {
            stats.slow_read_rounds.add(1);
            warn!(
                "received-request-id" = id.0,
                "ignored out-of-date read index response; local node read indexes queueing up and waiting to be \
                 in sync with leader"
            );
        }
        Event::SnapshotTriggered { applied, previous, is_forced } => info!(
            "local-member-id" = %own,
            "local-member-applied-index" = applied.0,
            "local-member-snapshot-index" = previous.0,
            "local-member-snapshot-count" = config.snapshot_count,
            "snapshot-forced" = is_forced,
            "triggering snapshot"
        ),
        Event::SnapshotReceived(install) => {
            info!("snapshot-index" = install.index.0, "applied incoming Raft snapshot");
        }
        Event::SnapshotBackendRecovered { consistent, snapshot } => info!(
            "consistent-index" = consistent.0,
            "snapshot-index" = snapshot.0,
            "Recovering from snapshot backend"
        ),
        Event::DatabaseKept { path, consistent } => warn!(
            path = %path.display(),
            "consistent-index" = consistent.0,
            "kept the database that a snapshot has replaced, because nothing shows that the snapshot has all its writes. If no \
             member was restored from an old copy, delete it; otherwise list its keys with etcdutl snapshot get"
        ),
        Event::ChecksumsRebuilt { path, reason } => {
            info!(path = %path.display(), %reason, "rebuilt backend checksums")
        }
        Event::ChecksumsNotSaved(error) => warn!(%error, "failed to save backend checksums; will retry"),
        Event::CompactionStarted { revision, is_resumed: true } => {
            info!("scheduled-compact-revision" = revision, "resume scheduled compaction");
        }
        Event::CompactionStarted { revision, .. } => info!(revision, "compact tree index"),
        Event::IndexCompactionStep => stats.index_compaction_pauses.observe(stdx::nanos(took)),
        event => write_restart_event(own, event),
    }
}

/// Logs the events of the index file and of Raft log retention, and forwards the rest.
fn write_restart_event(own: MemberId, event: Event) {
    match event {
        Event::IndexFileUsed(used) => info!(
            "index-bytes" = used.index_bytes,
            "skipped-bytes" = used.skipped_bytes,
            "opened the backend from its index file"
        ),
        Event::IndexFileUnused => info!("the index file does not fit the backend; read the whole backend"),
        Event::LogKept { member, after } => {
            info!("remote-peer-id" = %member, "after-index" = after.0, "keeping the Raft log for a lagging member")
        }
        Event::LogReleased { member, reason } => {
            let reason = match reason {
                node::ReleaseReason::TooFarBehind => "it is too far behind, and will get a snapshot",
                node::ReleaseReason::NoRoom => "the disk is short of space; it will get a snapshot",
                _ => "it has caught up or was removed",
            };
            info!("remote-peer-id" = %member, reason, "no longer keeping the Raft log for a member")
        }
        event => write_cluster_event(own, event),
    }
}

/// Membership, cluster version and leadership transfer.
fn write_cluster_event(own: MemberId, event: Event) {
    match event {
        Event::ConfChangeRejected { change, failure, active_peers, abstaining } => {
            rejected_change(own, &change, &failure, active_peers, &abstaining)
        }
        Event::LearnerNotReady { matched, leader } => error!(
            "learner-ready-percent" = matched.0 as f64 / leader.0 as f64,
            "ready-percent-threshold" = 0.9,
            "rejecting promote learner: learner is not ready"
        ),
        Event::ConfChangeInvalid(refusal) => error!(
            shouldApplyV3 = true,
            error = internal_text(refusal),
            "Validation on configuration change failed"
        ),
        Event::ConfChangeApplied { kind, member } => info!(
            "local-member-id" = %own,
            "raft-conf-change" = kind.as_str_name(),
            "raft-conf-change-node-id" = %member,
            "applied a configuration change through raft"
        ),
        Event::ClusterVersionProposed { from: None, to } => {
            info!("cluster-version" = level(to), "setting up initial cluster version using v3 API");
        }
        Event::ClusterVersionProposed { from: Some(from), to } => {
            info!(from = level(from), to = level(to), "updating cluster version using v3 API");
        }
        Event::TransferSkipped { leader } => {
            let reason = if leader == Some(own) {
                " for single voting member cluster"
            } else {
                "; local server is not leader"
            };
            info!(
                "local-member-id" = %own,
                "current-leader-member-id" = %leader.unwrap_or(MemberId(0)),
                "skipped leadership transfer{reason}"
            );
        }
        Event::SlowDiskTransfer { to, lag } => warn!(
            "local-member-id" = %own,
            "transferee-member-id" = %to,
            "wal-lag" = ?lag,
            "transferring leadership because the local disk is much slower than the quorum"
        ),
        Event::StalledTransfer { to, lag } => warn!(
            "local-member-id" = %own,
            "transferee-member-id" = %to,
            waited = ?lag,
            "transferring leadership because entries wait for a disk, and the transferee reaches a quorum that does not need it"
        ),
        Event::PriorityTransferUndone { .. } => warn!(
            "local-member-id" = %own,
            "taking the leadership back despite --leader-priority: a voter cannot reach the new leader"
        ),
        Event::PriorityTransfer { to, priority } => info!(
            "local-member-id" = %own,
            "transferee-member-id" = %to,
            "transferee-priority" = priority,
            "transferring leadership to the member with the highest --leader-priority"
        ),
        Event::RecoveryWaits { has_quorum: true } => warn!(
            "local-member-id" = %own,
            "if-they-are-gone" = node::lost_wal::LOST_QUORUM_REMEDY,
            "if-a-voter-was-being-changed" = INTERRUPTED_CHANGE_REMEDY,
            "the recovery of the lost Raft log takes long, although there is a leader; a snapshot may be on its way. \
             Otherwise check this log for a full disk, start the members that are down, check the links to them, and \
             restart the leader"
        ),
        Event::RecoveryWaits { has_quorum: false } => warn!(
            "local-member-id" = %own,
            "if-they-are-gone" = node::lost_wal::LOST_QUORUM_REMEDY,
            "if-the-only-other-voter-runs-go-etcd" = "restart it with this release of oxetcd",
            "if-a-voter-was-being-changed" = INTERRUPTED_CHANGE_REMEDY,
            "waiting to recover the lost Raft log, which needs a quorum of the other members; start those that are down. A \
             new member waits too, because it cannot tell that it has lost nothing"
        ),
        Event::RecoveryTransfer { to } => info!(
            "local-member-id" = %own,
            "transferee-member-id" = %to,
            "asking for a leadership transfer or a new term: this leader does not resend the entries that this member has lost"
        ),
        Event::PriorityTransferPostponed(remaining) => info!(
            "local-member-id" = %own,
            "remaining-seconds" = remaining.as_secs(),
            "--leader-priority yields to the last leadership transfer, made by move-leader or for a slow disk"
        ),
        Event::TransferStarted(to) => v3rpc::log_transfer_started(own, to),
        Event::TransferFinished { leader, took } => v3rpc::log_transfer_finished(own, leader, took),
        Event::TransferFailed { has_timed_out } => {
            let error = if has_timed_out {
                "etcdserver: request timed out, leader transfer took too long"
            } else {
                "etcdserver: unhealthy cluster"
            };
            warn!("local-member-id" = %own, error, "leadership transfer failed");
        }
        _ => info!(?event, "member event"),
    }
}

fn rejected_change(
    own: MemberId,
    change: &Change,
    failure: &Failure,
    active_peers: usize,
    abstaining: &[MemberId],
) {
    let error = text_of(failure.clone());
    match (change, failure) {
        (_, Failure::Unsafe(StrictRefusal::Unrecoverable)) => warn!(
            "local-member-id" = %own,
            "requested-member-id" = %change.id(),
            "voters-without-log" = abstaining.iter().map(MemberId::to_string).collect::<Vec<_>>().join(","),
            error,
            "rejecting membership change; the voters without a Raft log would have no quorum to get it from. Start them \
             and let them catch up, or remove them first"
        ),
        (Change::Add(added), Failure::Unsafe(refusal)) => {
            let reason = if *refusal == StrictRefusal::NotEnoughStarted {
                "not enough healthy members"
            } else {
                "local member has not been connected to majority peers, reconfigure breaks active quorum"
            };
            warn!(
                "local-member-id" = %own,
                "requested-member-add" = format!("{{ID:{} PeerURLs:[{}]}}", added.id, added.peer_urls.join(" ")),
                error,
                "rejecting member add request; {reason}"
            );
        }
        (Change::Remove(id), Failure::Unsafe(StrictRefusal::Unhealthy)) => warn!(
            "local-member-id" = %own,
            "requested-member-remove" = %id,
            "active-peers" = active_peers + 1,
            error,
            "rejecting member remove request; local member has not been connected to all peers, reconfigure \
             breaks active quorum"
        ),
        (Change::Remove(id) | Change::Promote(id), Failure::Unsafe(_)) => {
            let verb = if matches!(change, Change::Remove(_)) { "remove" } else { "promote" };
            warn!(
                "local-member-id" = %own,
                "requested-member-remove-id" = %id,
                error,
                "rejecting member {verb} request; not enough healthy members"
            );
        }
        _ => warn!("local-member-id" = %own, error, "failed to propose a configuration change"),
    }
}

/// The line before or after a snapshot install.
pub(crate) fn snapshot_install(install: &SnapshotInstall, message: &str) {
    info!(
        "current-snapshot-index" = install.previous.0,
        "current-applied-index" = install.applied.0,
        "incoming-leader-snapshot-index" = install.index.0,
        "incoming-leader-snapshot-term" = install.term.0,
        "{message}"
    );
}

/// A version as X.Y.
pub(crate) fn level(version: types::Version) -> String {
    format!("{}.{}", version.major, version.minor)
}

/// Returns the error text that Go etcd logs, which can differ from the text that it sends to the client.
pub(super) fn internal_text(refusal: Refusal) -> String {
    let text = text_of(Failure::Refused(refusal));
    match refusal {
        Refusal::Auth(_) => {
            text.replace("etcdserver:", "auth:").replace("name already", "already").replace("name not", "not")
        }
        Refusal::LeaseNotFound => "lease not found".into(),
        Refusal::LeaseExists => "lease already exists".into(),
        Refusal::NoSpace => "etcdserver: no space".into(),
        Refusal::MemberNotFound => "membership: ID not found".into(),
        Refusal::MemberExists => "membership: ID exists".into(),
        Refusal::PeerUrlsExist => "membership: peerURL exists".into(),
        _ => text,
    }
}

fn text_of(failure: Failure) -> String {
    v3rpc::error_of(failure).message.into_owned()
}

fn log_applied(entry: &proto::raftpb::Entry) {
    static APPLIED: Sampler = Sampler::new();
    if APPLIED.admits() {
        tracing::debug!(raftReq = apply::Summary::full().entry(entry), "Apply");
    }
}
