//! etcd's log lines for each [`Note`]: local snapshots and auto-compaction.

use config::GoDuration;
use node::{HistoryKept, Note};
use std::time::Duration;

/// Logs `note`. `kept` is the retention of auto-compaction, if that is enabled.
pub(crate) fn write(note: Note, kept: Option<HistoryKept>) {
    match (note, kept) {
        (Note::SnapshotSaved(index), _) => {
            tracing::info!("snapshot-index" = index.0, "saved snapshot to disk");
        }
        // The backend's thread logs it, with the sizes.
        (Note::Compacted(..), _) => {}
        (Note::CompactionBegins(revision), Some(HistoryKept::Period(period))) => {
            let period = GoDuration::from(period);
            tracing::info!(revision, "compact-period" = %period, "starting auto periodic compaction");
        }
        (Note::CompactionBegins(revision), Some(HistoryKept::Revisions(kept))) => {
            tracing::info!(
                revision,
                "revision-compaction-retention" = kept,
                "starting auto revision compaction"
            );
        }
        (Note::CompactionEnded { revision, took_ns, failure: None }, Some(HistoryKept::Period(period))) => {
            let (period, took) = (GoDuration::from(period), span(took_ns));
            tracing::info!(
                revision,
                "compact-period" = %period,
                took = %took,
                "completed auto periodic compaction"
            );
        }
        (Note::CompactionEnded { revision, took_ns, failure: None }, Some(HistoryKept::Revisions(kept))) => {
            let took = span(took_ns);
            tracing::info!(
                revision,
                "revision-compaction-retention" = kept,
                took = %took,
                "completed auto revision compaction"
            );
        }
        (Note::CompactionEnded { revision, failure: Some(failure), .. }, Some(kept)) => {
            let mode = if matches!(kept, HistoryKept::Period(_)) { "periodic" } else { "revision" };
            tracing::warn!(
                revision,
                "retry-interval" = %GoDuration::from(kept.interval()),
                error = &*v3rpc::error_of(failure).message,
                "failed auto {mode} compaction"
            );
        }
        (Note::CompactionBegins(_) | Note::CompactionEnded { .. }, None) => {}
    }
}

fn span(nanoseconds: u64) -> GoDuration {
    GoDuration::from(Duration::from_nanos(nanoseconds))
}
