//! When a repair retries a rebuild that has filled the disk, and when it tells the operator what it waits for.

use super::RepairEvent;
use crate::backoff::Backoff;
use std::path::Path;
use std::time::Duration;

const REMINDER_NS: u64 = 10_000_000_000;
/// A rebuild is retried this long after its backoff even if no space was freed: a quota does not show in the free space.
const BLIND_RETRY_NS: u64 = 60_000_000_000;

pub(super) struct Pacing {
    /// The free disk space at the last tick.
    pub free_bytes: u64,
    /// The size of the corrupt database, as an estimate for the new one.
    needed_bytes: u64,
    backoff: Backoff,
    failed: Option<FailedRebuild>,
    began_at: Option<u64>,
    remind_at: u64,
}

struct FailedRebuild {
    retry_at: u64,
    /// The free disk space with which the rebuild failed.
    free_bytes: u64,
}

impl Pacing {
    pub fn new(needed_bytes: u64) -> Self {
        let (backoff, failed, began_at) = Default::default();
        Self { free_bytes: u64::MAX, needed_bytes, backoff, failed, began_at, remind_at: 0 }
    }

    pub fn lacks_room(&self) -> bool {
        self.free_bytes < self.needed_bytes
    }

    /// Each failed attempt fills the disk for a moment, so the next one waits for more free space.
    pub fn may_rebuild(&self, now: u64) -> bool {
        self.failed.as_ref().is_none_or(|failed| {
            now >= failed.retry_at + if self.free_bytes > failed.free_bytes { 0 } else { BLIND_RETRY_NS }
        })
    }

    pub fn rebuild_failed(&mut self, now: u64) {
        self.failed =
            Some(FailedRebuild { retry_at: self.backoff.retry_at(now), free_bytes: self.free_bytes });
    }

    /// Returns a periodic event that says what the repair waits for. A lack of disk space is reported at once.
    pub fn reminder(&mut self, now: u64, dir: &Path, peers: usize) -> Option<RepairEvent> {
        let took = now - *self.began_at.get_or_insert(now);
        let is_full = self.lacks_room() || self.failed.is_some();
        if now < self.remind_at || !is_full && took < REMINDER_NS {
            return None;
        }
        self.remind_at = now + REMINDER_NS;
        Some(if is_full {
            RepairEvent::LacksRoom { dir: dir.to_owned(), needed: self.needed_bytes, free: self.free_bytes }
        } else {
            RepairEvent::Waiting { took: Duration::from_nanos(took), peers }
        })
    }
}
