//! The disk, with timers around the WAL's writes and fsyncs.

use crate::driver::fail_points::{self, reach};
use crate::shared::stats::{DebuggingStats, LogStats};
use observe::metrics::{Histogram, InFlight};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vfs::{Disk, File, LockKind, OpenMode, Result, View};

/// A longer fsync of the WAL logs a warning, as in etcd.
const SLOW_FSYNC: Duration = Duration::from_secs(1);

/// A disk that times writes and fsyncs of the WAL and of `.snap` files. The database has a thread of its own, which times
/// whole commits.
pub struct MeasuredDisk {
    disk: Arc<dyn Disk>,
    stats: Arc<LogStats>,
    in_flight: Arc<InFlight>,
    snapshot_saves: Arc<Histogram>,
}

impl MeasuredDisk {
    /// Wraps `disk`, and records its timings in `stats`.
    pub fn new(disk: Arc<dyn Disk>, stats: Arc<LogStats>) -> Self {
        Self {
            disk,
            stats,
            in_flight: Arc::default(),
            snapshot_saves: DebuggingStats::default().snapshot_saves,
        }
    }

    /// How long `.snap` files took to save.
    pub fn snapshot_saves(&self) -> Arc<Histogram> {
        self.snapshot_saves.clone()
    }

    /// The operations that have not returned, for the health checks.
    pub fn in_flight(&self) -> Arc<InFlight> {
        self.in_flight.clone()
    }
}

/// The kind of a timed file: a WAL segment or a `.snap` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Log,
    Snapshot,
}

impl Part {
    /// Returns the kind of `path`, or `None` if it is not timed. A WAL segment is created under the name `N.tmp`.
    fn of(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()? {
            "wal" | "tmp" => Some(Self::Log),
            "snap" => Some(Self::Snapshot),
            _ => None,
        }
    }
}

impl Disk for MeasuredDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let part = Part::of(path).filter(|_| mode != OpenMode::Read);
        if part == Some(Part::Snapshot) {
            fail_points::saves_snapshot(&*self.disk, path);
        }
        let opened = Instant::now();
        let _operation = self.in_flight.begin(opened);
        let file = self.disk.open(path, mode)?;
        Ok(match part {
            Some(part) => Arc::new(MeasuredFile {
                file,
                part,
                stats: self.stats.clone(),
                in_flight: self.in_flight.clone(),
                snapshot_saves: self.snapshot_saves.clone(),
                opened,
            }),
            None => file,
        })
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        self.disk.exists(path)
    }

    fn create_dir_all(&self, path: &Path, mode: u32) -> Result<()> {
        self.disk.create_dir_all(path, mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let _operation = self.in_flight.begin(Instant::now());
        self.disk.rename(from, to)?;
        if to.extension().is_some_and(|extension| extension == "wal") {
            tracing::info!(path = %to.display(), "created a new WAL segment");
        }
        Ok(())
    }

    fn free_bytes(&self, dir: &Path) -> Result<u64> {
        self.disk.free_bytes(dir)
    }

    fn make_room(&self, dir: &Path, wanted_bytes: u64) -> Result<u64> {
        self.disk.make_room(dir, wanted_bytes)
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        let _operation = self.in_flight.begin(Instant::now());
        self.disk.remove_file(path)?;
        if path.extension().is_some_and(|extension| extension == "wal" || extension == "snap") {
            tracing::info!(path = %path.display(), "purged");
        }
        Ok(())
    }

    fn remove_dir_all(&self, path: &Path) -> Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        let _operation = self.in_flight.begin(Instant::now());
        self.disk.sync_dir(dir)
    }
}

struct MeasuredFile {
    file: Arc<dyn File>,
    part: Part,
    opened: Instant,
    stats: Arc<LogStats>,
    in_flight: Arc<InFlight>,
    snapshot_saves: Arc<Histogram>,
}

impl MeasuredFile {
    fn measure_write(&self, data: &[u8], write: impl FnOnce() -> Result<()>) -> Result<()> {
        if self.part == Part::Log {
            reach("raftBeforeSave");
        }
        let began = Instant::now();
        let _operation = self.in_flight.begin(began);
        let written = write();
        if self.part == Part::Log {
            self.stats.writes.observe(stdx::nanos(began.elapsed()));
            self.stats.written_bytes.add(data.len() as u64);
        }
        written
    }
}

impl File for MeasuredFile {
    fn path(&self) -> &Path {
        self.file.path()
    }

    fn set_path(&self, path: &Path) {
        self.file.set_path(path);
    }

    fn next_data(&self, offset: u64) -> Option<u64> {
        self.file.next_data(offset)
    }

    fn read_uncached_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize> {
        self.file.read_uncached_at(offset, buf)
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize> {
        self.file.read_at(offset, buf)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.measure_write(data, || self.file.write_at(offset, data))
    }

    fn append_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.measure_write(data, || self.file.append_at(offset, data))
    }

    fn may_repeat_writes(&self) -> bool {
        self.file.may_repeat_writes()
    }

    fn len(&self) -> Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len: u64) -> Result<()> {
        let _operation = self.in_flight.begin(Instant::now());
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> Result<()> {
        let _operation = self.in_flight.begin(Instant::now());
        self.file.allocate(len)
    }

    fn try_lock(&self, kind: LockKind) -> Result<()> {
        self.file.try_lock(kind)
    }

    fn unlock(&self) {
        self.file.unlock();
    }

    fn view(&self) -> Result<Arc<dyn View>> {
        self.file.view()
    }

    fn sync_data(&self) -> Result<()> {
        let began = Instant::now();
        let _operation = self.in_flight.begin(began);
        if self.part == Part::Log {
            reach("walBeforeSync");
        }
        let synced = self.file.sync_data();
        let (syncs, point) = match self.part {
            Part::Log => (&self.stats.syncs, "walAfterSync"),
            Part::Snapshot => (&self.stats.snapshot_syncs, "raftBeforeWALSaveSnaphot"),
        };
        let took = began.elapsed();
        syncs.observe(stdx::nanos(took));
        if self.part == Part::Snapshot {
            self.snapshot_saves.observe(stdx::nanos(self.opened.elapsed()));
        } else if took > SLOW_FSYNC {
            tracing::warn!(?took, "expected-duration" = ?SLOW_FSYNC, "slow fdatasync");
        }
        reach(point);
        synced
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use observe::metrics::Distribution;
    use vfs::mem::MemDisk;

    #[test]
    fn writes_and_syncs_of_the_log_are_counted_and_those_of_the_database_are_not() {
        let stats = Arc::new(LogStats::default());
        let disk = MeasuredDisk::new(Arc::new(MemDisk::new()), stats.clone());
        disk.create_dir_all(Path::new("/d"), 0o700).unwrap();
        for name in ["/d/1.tmp", "/d/0-0.wal", "/d/1-1.snap", "/d/db"] {
            let file = disk.open(Path::new(name), OpenMode::Create { mode: 0o600 }).unwrap();
            file.write_at(0, b"12345").unwrap();
            file.sync_data().unwrap();
        }
        let count = |histogram| Distribution::from(histogram).count();
        assert_eq!((count(&stats.writes), stats.written_bytes.get()), (2, 10));
        assert_eq!((count(&stats.syncs), count(&stats.snapshot_syncs)), (2, 1));
    }
}
