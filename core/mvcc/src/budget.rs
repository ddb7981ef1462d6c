//! The bounds of one step of a read.

use crate::answer::{RecordLocation, ahead, next_batch};
use crate::range::STEP_BYTES_MAX;
use backend::{Data, Fetch};
use types::Revision;

/// What one step of a read may still do (contract C9).
#[derive(Debug)]
pub struct Budget {
    keys: usize,
    bytes: usize,
    disk: DiskUse,
}

/// What a step does about records that are not in the page cache (contract C33).
#[derive(Debug)]
enum DiskUse {
    Waits,
    /// The next batch was just fetched. Reading it regardless guarantees progress.
    WaitsOnce,
    Stops,
    Stopped(Fetch),
}

impl Budget {
    /// A budget of `keys` keys (at least one) and [`STEP_BYTES_MAX`] bytes of values. The last value may exceed it.
    pub fn new(keys: usize) -> Self {
        Self { keys: keys.max(1), bytes: STEP_BYTES_MAX, disk: DiskUse::Waits }
    }

    /// The same with room for `bytes` bytes (at least one).
    #[must_use]
    pub fn with_bytes(self, bytes: usize) -> Self {
        Self { bytes: bytes.max(1), ..self }
    }

    /// The same for a step that ends early rather than wait for the disk. The caller then runs [`Budget::take_fetch`] on
    /// another thread, and says that it `has_fetched` for the next step.
    #[must_use]
    pub fn without_waiting(self, has_fetched: bool) -> Self {
        Self { disk: if has_fetched { DiskUse::WaitsOnce } else { DiskUse::Stops }, ..self }
    }

    /// Takes the prefetch for which the step has stopped, if any.
    pub fn take_fetch(&mut self) -> Option<Fetch> {
        match std::mem::replace(&mut self.disk, DiskUse::Stops) {
            DiskUse::Stopped(fetch) => Some(fetch),
            _ => None,
        }
    }

    /// The first of `places` that this step reads, up to about `bytes`; `None` if it stops for the disk.
    pub(crate) fn next_batch<'a>(
        &mut self,
        data: &Data,
        places: impl Iterator<Item = &'a RecordLocation> + Clone,
        bytes: usize,
    ) -> Option<Vec<Revision>> {
        let (batch, _) = next_batch(places.clone(), self.keys, self.bytes.min(bytes));
        match self.disk {
            DiskUse::Waits => {}
            DiskUse::WaitsOnce => self.disk = DiskUse::Stops,
            DiskUse::Stops | DiskUse::Stopped(_) => {
                if let Some(fetch) = data.fetch_for(&batch, || ahead(places)) {
                    self.disk = DiskUse::Stopped(fetch);
                    return None;
                }
            }
        }
        Some(batch)
    }

    /// Whether the step is at its end.
    pub fn is_spent(&self) -> bool {
        self.keys == 0 || self.bytes == 0 || matches!(self.disk, DiskUse::Stopped(_))
    }

    /// Keys that the step may still look at.
    pub fn keys(&self) -> usize {
        self.keys
    }

    /// Bytes of values that it may still handle.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Notes that `keys` keys and `bytes` bytes of values were handled.
    pub fn spend(&mut self, keys: usize, bytes: usize) {
        self.keys = self.keys.saturating_sub(keys);
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}
