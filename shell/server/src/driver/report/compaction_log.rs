//! etcd's log lines for local snapshots and auto-compaction.

use config::GoDuration;
use node::{Event, HistoryKept};

/// Logs `event`, or returns it if it is of another kind. `kept` is the retention of auto-compaction, if that is enabled.
pub(crate) fn write(event: Event, kept: Option<HistoryKept>) -> Option<Event> {
    match (event, kept) {
        (Event::SnapshotSaved(index), _) => {
            tracing::info!("snapshot-index" = index.0, "saved snapshot to disk");
        }
        // The backend's thread logs it, with the sizes.
        (Event::Compacted(..), _) => {}
        (Event::AutoCompactionStarted(revision), Some(HistoryKept::Period(period))) => {
            let period = GoDuration::from(period);
            tracing::info!(revision, "compact-period" = %period, "starting auto periodic compaction");
        }
        (Event::AutoCompactionStarted(revision), Some(HistoryKept::Revisions(kept))) => {
            tracing::info!(
                revision,
                "revision-compaction-retention" = kept,
                "starting auto revision compaction"
            );
        }
        (Event::AutoCompactionEnded { revision, took, failure: None }, Some(HistoryKept::Period(period))) => {
            let (period, took) = (GoDuration::from(period), GoDuration::from(took));
            tracing::info!(
                revision,
                "compact-period" = %period,
                took = %took,
                "completed auto periodic compaction"
            );
        }
        (
            Event::AutoCompactionEnded { revision, took, failure: None },
            Some(HistoryKept::Revisions(kept)),
        ) => {
            let took = GoDuration::from(took);
            tracing::info!(
                revision,
                "revision-compaction-retention" = kept,
                took = %took,
                "completed auto revision compaction"
            );
        }
        (Event::AutoCompactionEnded { revision, failure: Some(failure), .. }, Some(kept)) => {
            let mode = if matches!(kept, HistoryKept::Period(_)) { "periodic" } else { "revision" };
            tracing::warn!(
                revision,
                "retry-interval" = %GoDuration::from(kept.interval()),
                error = &*crate::v3rpc::error_of(failure).message,
                "failed auto {mode} compaction"
            );
        }
        (Event::AutoCompactionStarted(_) | Event::AutoCompactionEnded { .. }, None) => {}
        (event, _) => return Some(event),
    }
    None
}
