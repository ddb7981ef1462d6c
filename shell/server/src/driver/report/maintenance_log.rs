//! Log lines and metrics of `--auto-maintenance` and of orphaned alarms.

use crate::shared::LocalMember;
use node::Event;
use tracing::{info, warn};

/// Logs a maintenance event. Returns any other event to the caller.
pub(crate) fn write(event: Event, member: &LocalMember) -> Option<Event> {
    let (quota, stats) = (member.limits.quota.reported(), &member.stats.maintenance);
    match event {
        Event::QuotaNearlyFull { size, in_use } => warn!(
            "current-db-size-bytes" = size,
            "current-db-size-in-use-bytes" = in_use,
            "quota-size-bytes" = quota,
            "database has reached 80% of its quota; compact, delete keys or raise --quota-backend-bytes"
        ),
        Event::AutoDefragStarted { size, in_use } => {
            stats.defragmentations.add(1);
            info!(
                "current-db-size-bytes" = size,
                "current-db-size-in-use-bytes" = in_use,
                "starting automatic defragmentation"
            );
        }
        Event::AutoDefragLacksRoom { needed, free, retry } => {
            stats.postponed.add(1);
            warn!(
                "needed-bytes" = needed,
                "free-bytes" = free,
                "retry-after" = ?retry,
                "not enough disk space for automatic defragmentation; free space on the data directory's disk"
            );
        }
        Event::DisarmingOwnAlarm { size } => {
            stats.disarms.add(1);
            info!(
                "current-db-size-bytes" = size,
                "quota-size-bytes" = quota,
                "disarming NOSPACE alarm; the database is below its quota"
            );
        }
        Event::DisarmingOrphanedAlarm(id) => {
            stats.disarms.add(1);
            info!("member-id" = %id, "disarming NOSPACE alarm; its member no longer exists");
        }
        other => return Some(other),
    }
    None
}
