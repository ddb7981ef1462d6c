//! What a repair reports for the server log.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;

/// The capacity of the queue; beyond it the oldest events are dropped.
const EVENTS_MAX: usize = 16;

/// See [`crate::Repair::poll_event`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum RepairEvent {
    /// No snapshot has come yet from the connected `peers`.
    Waiting { took: Duration, peers: usize },
    /// The file system of `dir` has less room than the corrupt database takes. Sizes are in bytes.
    LacksRoom { dir: PathBuf, needed: u64, free: u64 },
    /// The disk filled up during a rebuild from the WAL, which is retried.
    RebuildFailed(vfs::Error),
    /// The disk filled up during the install of a received snapshot, which is requested again.
    InstallFailed(vfs::Error),
    /// These pages were corrupt outside their data, and were restored to their committed content.
    PagesRewritten { pages: Vec<u64> },
}

/// A bounded queue.
#[derive(Default)]
pub(super) struct Events(VecDeque<RepairEvent>);

impl Events {
    pub fn extend(&mut self, events: impl IntoIterator<Item = RepairEvent>) {
        self.0.extend(events);
        self.0.drain(..self.0.len().saturating_sub(EVENTS_MAX));
    }

    pub fn pop(&mut self) -> Option<RepairEvent> {
        self.0.pop_front()
    }
}
