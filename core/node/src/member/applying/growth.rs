//! When apply waits, so that the backend file does not grow needlessly (contract C7).
//!
//! The file shrinks only by a defragmentation, so pages must be freed before the writes that need them. The estimates here
//! decide only whether to wait for work that is in progress. They never reject a write.

use apply::Applier;
use std::path::PathBuf;
use std::sync::Arc;
use types::LogIndex;
use vfs::Disk;

/// Leaves may be half empty.
const PAGE_BYTES_PER_BUFFERED_BYTE: u64 = 2;
/// The distance from the quota that leaves room for the largest default request, and for a commit.
const QUOTA_MARGIN_BYTES_MAX: u64 = 4 << 20;
/// Next to the quota, commits are still so large that their fsyncs do not limit the throughput much.
const COMMIT_BYTES_AT_QUOTA_MAX: u64 = 1 << 20;
/// A member that catches up lets its file grow by this part, so that a short absence does not wait for a long compaction.
const CATCH_UP_GROWTH_DIVISOR: u64 = 16;
/// A defragmentation gives up when less than about this is free.
const COPY_MARGIN_BYTES: u64 = 2 << 20;

/// What apply waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    Commit,
    /// Pages that a compaction frees, or the new file of a defragmentation.
    Maintenance,
}

/// The backend's sizes, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    file: u64,
    free: u64,
    buffered: u64,
    /// `u64::MAX` if there is none.
    quota: u64,
}

impl Sizes {
    pub fn of(applier: &Applier) -> Self {
        let file = applier.file().size_bytes();
        Self {
            file,
            free: file - applier.file().in_use_bytes,
            buffered: applier.buffered_bytes(),
            quota: u64::try_from(applier.quota().reported()).unwrap_or(u64::MAX),
        }
    }
}

pub(crate) struct Growth {
    disk: Arc<dyn Disk>,
    backend_dir: PathBuf,
    wal_segment_bytes: u64,
    /// The size at which the file would leave the disk no room for a WAL segment.
    disk_ceiling: u64,
    /// The last entry that was committed before this member had it, and the size that the file may reach until then.
    catch_up: Option<(LogIndex, u64)>,
    /// The free bytes that a commit left when it grew the file: gaps that are too short, or pages that a reader pins.
    unusable_bytes: u64,
    /// During a requested defragmentation, the disk space that its new file leaves for further entries.
    beside_copy_bytes: Option<u64>,
}

impl Growth {
    pub fn new(disk: Arc<dyn Disk>, backend_dir: PathBuf, wal_segment_bytes: u64) -> Self {
        Self {
            disk,
            backend_dir,
            wal_segment_bytes,
            disk_ceiling: u64::MAX,
            catch_up: None,
            unusable_bytes: 0,
            beside_copy_bytes: None,
        }
    }

    /// What an entry of `entry_bytes` waits for. With `has_maintenance`, a compaction or a defragmentation is in progress.
    pub fn wait(&self, sizes: Sizes, entry_bytes: u64, has_maintenance: bool) -> Option<Wait> {
        // Writes are rejected now, whatever is freed inside the file.
        if sizes.file >= sizes.quota {
            return None;
        }
        if self.beside_copy_bytes.is_some_and(|room| room < in_both_files(entry_bytes)) {
            return Some(Wait::Maintenance);
        }
        let needed = PAGE_BYTES_PER_BUFFERED_BYTE * (sizes.buffered + entry_bytes);
        let growth = needed.saturating_sub(sizes.free.saturating_sub(self.unusable_bytes));
        if has_maintenance && growth > 0 && sizes.file + growth > self.ceiling(sizes.quota) {
            return Some(Wait::Maintenance);
        }
        // The quota is checked against the file, so the buffer must not hold much more than is left of it.
        let left = (sizes.quota - sizes.file) / PAGE_BYTES_PER_BUFFERED_BYTE;
        (sizes.buffered > left.max((sizes.quota / 64).min(COMMIT_BYTES_AT_QUOTA_MAX))).then_some(Wait::Commit)
    }

    /// The size up to which the file grows although maintenance is about to free pages. Waiting delays clients, so it is as
    /// high as possible, unless the member lags anyway.
    fn ceiling(&self, quota: u64) -> u64 {
        let below_quota = quota - (quota / 16).min(QUOTA_MARGIN_BYTES_MAX);
        below_quota.min(self.disk_ceiling).min(self.catch_up.map_or(u64::MAX, |(_, size)| size))
    }

    /// The entries up to `commit` are old. Apply gets through them faster than their compactions run.
    pub fn catches_up_to(&mut self, commit: LogIndex, sizes: Sizes) {
        let size = sizes.file + sizes.file / CATCH_UP_GROWTH_DIVISOR;
        let (until, _) = self.catch_up.get_or_insert((commit, size));
        *until = commit.max(*until);
    }

    pub fn applied(&mut self, index: LogIndex, entry_bytes: u64) {
        self.catch_up.take_if(|(until, _)| *until <= index);
        self.beside_copy_bytes =
            self.beside_copy_bytes.map(|room| room.saturating_sub(in_both_files(entry_bytes)));
    }

    /// Go etcd blocks writes while it defragments, so a disk that is sized for it may have no room for them in the new file.
    pub fn reserve_room_for_copy(&mut self, sizes: Sizes) {
        let copy = sizes.file - sizes.free + in_both_files(sizes.buffered) + COPY_MARGIN_BYTES;
        self.beside_copy_bytes = Some(self.free_disk_bytes().saturating_sub(copy));
    }

    pub fn copy_ended(&mut self) {
        self.beside_copy_bytes = None;
    }

    pub fn maintenance_begins(&mut self, sizes: Sizes) {
        self.unusable_bytes = 0;
        self.measure_disk(sizes);
    }

    /// Updates the estimates after a commit during maintenance.
    pub fn committed(&mut self, before: Sizes, after: Sizes) {
        self.unusable_bytes =
            if after.file > before.file { after.free } else { self.unusable_bytes.min(after.free) };
        self.measure_disk(after);
    }

    fn measure_disk(&mut self, sizes: Sizes) {
        let free = self.free_disk_bytes();
        self.disk_ceiling = sizes.file.saturating_add(free.saturating_sub(self.wal_segment_bytes));
    }

    fn free_disk_bytes(&self) -> u64 {
        self.disk.make_room(&self.backend_dir, 0).unwrap_or(u64::MAX)
    }
}

/// A write during a defragmentation goes to the old file and the new one.
fn in_both_files(bytes: u64) -> u64 {
    2 * bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use vfs::mem::MemDisk;

    const MB: u64 = 1 << 20;

    fn sizes(file: u64, free: u64, buffered: u64) -> Sizes {
        Sizes { file: file * MB, free: free * MB, buffered: buffered * MB, quota: 2048 * MB }
    }

    fn growth(disk_mb: Option<u64>, sizes: Sizes) -> Growth {
        let disk = MemDisk::new();
        disk.set_capacity(disk_mb.map(|free| free * MB));
        let mut growth = Growth::new(Arc::new(disk), "/".into(), 64 * MB);
        growth.maintenance_begins(sizes);
        growth
    }

    #[test]
    fn a_member_that_keeps_up_waits_only_next_to_its_quota_or_a_full_disk() {
        for (disk, sizes, has_maintenance, expected) in [
            (None, sizes(1900, 0, 16), true, None),
            (None, sizes(2040, 0, 3), true, Some(Wait::Maintenance)),
            (None, sizes(2040, 0, 3), false, None),
            (None, sizes(2040, 500, 3), true, None),
            (None, sizes(2040, 500, 5), true, Some(Wait::Commit)),
            (None, sizes(2048, 0, 5), true, None),
            (Some(100), sizes(500, 0, 16), true, None),
            (Some(100), sizes(500, 0, 20), true, Some(Wait::Maintenance)),
            (Some(1), sizes(500, 50, 20), true, None),
            (Some(1), sizes(500, 0, 20), false, None),
        ] {
            assert_eq!(growth(disk, sizes).wait(sizes, 100, has_maintenance), expected, "{disk:?} {sizes:?}");
        }
    }

    #[test]
    fn the_ceiling_of_a_catch_up_stays_until_its_last_entry() {
        let mut growth = growth(None, sizes(160, 0, 0));
        growth.catches_up_to(LogIndex(10), sizes(160, 0, 0));
        assert_eq!(growth.wait(sizes(160, 0, 4), 100, true), None);
        growth.catches_up_to(LogIndex(20), sizes(168, 0, 0));
        for (applied, expected) in [(19, Some(Wait::Maintenance)), (20, None)] {
            growth.applied(LogIndex(applied), 100);
            assert_eq!(growth.wait(sizes(168, 0, 2), 100, true), expected);
        }
    }

    #[test]
    fn free_pages_that_a_commit_could_not_use_do_not_count() {
        let mut growth = growth(None, sizes(2042, 500, 0));
        growth.committed(sizes(2042, 500, 1), sizes(2043, 500, 0));
        assert_eq!(growth.wait(sizes(2043, 500, 0), MB, true), Some(Wait::Maintenance));
        assert_eq!(growth.wait(sizes(2043, 503, 0), MB, true), None);
    }
}
