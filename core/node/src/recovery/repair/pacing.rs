//! When a repair retries a rebuild that has filled the disk, and when it tells the operator what it waits for.

use super::RepairEvent;
use crate::backoff::Backoff;
use std::path::Path;
use std::time::Duration;
use stdx::Instant;

const REMINDER_INTERVAL: Duration = Duration::from_secs(10);
/// A rebuild is retried this long after its backoff even if no space was freed: a quota does not show in the free space.
const BLIND_RETRY_DELAY: Duration = Duration::from_secs(60);

pub(super) struct Pacing {
    /// The free disk space at the last tick.
    pub free_bytes: u64,
    /// The size of the corrupt database, as an estimate for the new one.
    needed_bytes: u64,
    backoff: Backoff,
    failed: Option<FailedRebuild>,
    began_at: Option<Instant>,
    remind_at: Instant,
}

struct FailedRebuild {
    retry_at: Instant,
    /// The free disk space with which the rebuild failed.
    free_bytes: u64,
}

impl Pacing {
    pub fn new(needed_bytes: u64) -> Self {
        let (backoff, failed, began_at) = Default::default();
        Self { free_bytes: u64::MAX, needed_bytes, backoff, failed, began_at, remind_at: Instant::ZERO }
    }

    pub fn lacks_room(&self) -> bool {
        self.free_bytes < self.needed_bytes
    }

    /// Each failed attempt fills the disk for a moment, so the next one waits for more free space.
    pub fn may_rebuild(&self, now: Instant) -> bool {
        self.failed.as_ref().is_none_or(|failed| {
            now >= failed.retry_at
                + if self.free_bytes > failed.free_bytes { Duration::ZERO } else { BLIND_RETRY_DELAY }
        })
    }

    pub fn rebuild_failed(&mut self, now: Instant) {
        self.failed =
            Some(FailedRebuild { retry_at: self.backoff.retry_at(now), free_bytes: self.free_bytes });
    }

    /// Returns a periodic event that says what the repair waits for. A lack of disk space is reported at once.
    pub fn reminder(&mut self, now: Instant, dir: &Path, peers: usize) -> Option<RepairEvent> {
        let took = now - *self.began_at.get_or_insert(now);
        let is_full = self.lacks_room() || self.failed.is_some();
        if now < self.remind_at || !is_full && took < REMINDER_INTERVAL {
            return None;
        }
        self.remind_at = now + REMINDER_INTERVAL;
        Some(if is_full {
            RepairEvent::LacksRoom { dir: dir.to_owned(), needed: self.needed_bytes, free: self.free_bytes }
        } else {
            RepairEvent::Waiting { took, peers }
        })
    }
}
