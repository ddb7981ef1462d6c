//! An archive in a directory, which several members may share.
//!
//! `object_store`'s `LocalFileSystem` is not used because it cannot set file modes.

mod publish;
pub(crate) mod reserve;
mod temporary;

use crate::activity::Activity;
use crate::object::{self, Pieces, Size};
use parking_lot::Mutex;
use rustix::fs::OFlags;
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::fs::{self, DirEntry, File, Metadata};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use temporary::Temporary;
use vfs::archive_store::{Store, StoreError, StoreResult, is_archive_name};

/// Bounds the dirty pages that a WAL fsync on the same device may wait for.
const WRITEBACK_BYTES: usize = 2 << 20;
const READ_BYTES: u64 = 256 << 10;
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// How long a mount may take for a step before it counts as stalled, plus the time for the bytes that it writes.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct FileStore {
    root: PathBuf,
    data_dirs: Vec<PathBuf>,
    next_sweep: Mutex<Instant>,
    activity: Activity,
}

impl FileStore {
    pub fn new(root: PathBuf, data_dirs: Vec<PathBuf>) -> Self {
        Self { root, data_dirs, next_sweep: Mutex::new(Instant::now()), activity: Activity::new() }
    }

    fn path(&self, name: &str) -> StoreResult<PathBuf> {
        object::check_name(name).map(|()| self.root.join(name))
    }

    fn is_sweep_due(&self) -> bool {
        let (mut next, now) = (self.next_sweep.lock(), Instant::now());
        let is_due = *next <= now;
        if is_due {
            *next = now + SWEEP_INTERVAL;
        }
        is_due
    }

    /// Runs a step that may write `bytes` to the target.
    fn step<T>(&self, bytes: usize, step: impl FnOnce() -> T) -> T {
        let _unconfirmed = self.activity.sending(bytes as u64);
        let result = step();
        self.activity.note_progress();
        result
    }

    /// Calls `each` for the entries of `directory`.
    fn visit(
        &self,
        directory: &Path,
        each: &mut dyn FnMut(&str, &DirEntry) -> io::Result<()>,
    ) -> StoreResult<()> {
        self.step(0, || visit(directory, &mut |name, entry| self.step(0, || each(name, entry))))
    }

    /// Calls `each` for the files below `directory` whose names sort after `after`.
    fn walk(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, &Metadata)) -> StoreResult<()> {
        let top = object::prefix_of(directory)?;
        // As in a bucket, a foreign file beside the timelines has nothing below it.
        let is_top_level = !directory.is_empty() && !directory.contains('/');
        if is_top_level && !is_archive_name(directory) && self.root.join(directory).is_file() {
            return Ok(());
        }
        let mut pending = vec![top.clone()];
        while let Some(prefix) = pending.pop() {
            if *prefix < *after && !after.starts_with(&prefix) {
                continue;
            }
            let mut is_empty = true;
            let visited = self.visit(&self.root.join(&prefix), &mut |name, entry| {
                let name = [&prefix, name].concat();
                is_empty = false;
                let kind = entry.file_type()?;
                if kind.is_dir() || (kind.is_symlink() && is_archive_name(&name) && !entry.path().is_file()) {
                    pending.push(name + "/");
                } else if *name > *after {
                    match fs::metadata(entry.path()) {
                        Ok(metadata) if metadata.is_file() => each(&name, &metadata),
                        Err(error) if !kind.is_symlink() => return Err(error),
                        _ => {}
                    }
                }
                Ok(())
            });
            // A foreign directory may be unreadable.
            if prefix == top || is_archive_name(prefix.trim_end_matches('/')) {
                visited?;
                if is_empty {
                    self.check_links(&prefix)?;
                }
            }
        }
        Ok(())
    }

    /// Fails if the directory `prefix` is missing because a link on its path dangles, as when a volume is not mounted.
    fn check_links(&self, prefix: &str) -> StoreResult<()> {
        for (slash, _) in prefix.match_indices('/') {
            let path = self.root.join(&prefix[..slash]);
            if path.is_symlink() {
                fs::metadata(&path).map_err(|error| failure("follow the link", &path, &error))?;
            }
        }
        Ok(())
    }

    fn write(&self, name: &str, size: Size, pieces: Pieces<'_>) -> StoreResult<()> {
        let path = self.path(name)?;
        let failed = |error| failure("write", &path, &error);
        if self.is_sweep_due() {
            temporary::remove_stale(&self.root);
        }
        publish::create_directories(&self.root).map_err(|error| failure("create", &self.root, &error))?;
        // An upper limit may be far above the real size, so only the bytes up to the next check are counted against it.
        let check_space = |written: u64| {
            let next = (size.max() - written).min(2 * WRITEBACK_BYTES as u64);
            reserve::check(&self.root, &self.data_dirs, size.min().saturating_sub(written).max(next))
                .map_err(failed)
        };
        self.step(0, || check_space(0))?;
        let (temporary, mut file) = self.step(0, || Temporary::create(&self.root)).map_err(failed)?;
        let (mut written, mut dirty) = (0, 0);
        object::consume(name, size, pieces, &mut |piece| {
            for chunk in piece.chunks(WRITEBACK_BYTES) {
                if dirty >= WRITEBACK_BYTES {
                    self.step(dirty, || publish::write_back(&file)).map_err(failed)?;
                    check_space(written)?;
                    dirty = 0;
                }
                self.step(chunk.len(), || io::Write::write_all(&mut file, chunk)).map_err(failed)?;
                dirty += chunk.len();
                written += chunk.len() as u64;
            }
            Ok(())
        })?;
        self.step(dirty, || file.sync_all()).map_err(failed)?;
        // CIFS may not rename an open file.
        drop(file);
        self.step(0, || publish::publish(temporary.path(), &path)).map_err(failed)?;
        drop(temporary);
        // All of them: the member that created one may have been killed before its fsync.
        let mut directories = self.parents(&path).chain([&*self.root]);
        directories
            .try_for_each(|directory| self.step(0, || publish::sync_directory(directory)))
            .map_err(failed)
    }

    /// The directories between `path` and the root, innermost first.
    fn parents<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Path> {
        path.ancestors().skip(1).take_while(|parent| *parent != self.root)
    }
}

impl Store for FileStore {
    fn directories(&self) -> StoreResult<Vec<String>> {
        let mut names = Vec::new();
        self.visit(&self.root, &mut |name, entry| {
            // A timeline's link counts even if it is broken, so that listing the timeline fails.
            let kind = entry.file_type()?;
            if kind.is_dir() || (kind.is_symlink() && (is_archive_name(name) || entry.path().is_dir())) {
                names.push(name.to_owned());
            }
            Ok(())
        })?;
        Ok(names)
    }

    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.walk(directory, after, &mut |name, metadata| each(name, metadata.len()))
    }

    fn list_times(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.walk(directory, after, &mut |name, metadata| {
            let time_us =
                metadata.mtime().saturating_mul(1_000_000).saturating_add(metadata.mtime_nsec() / 1000);
            each(name, time_us.try_into().unwrap_or(0));
        })
    }

    fn create(&self, name: &str, size: u64, pieces: Pieces<'_>) -> StoreResult<()> {
        self.write(name, Size::Exact(size), pieces)
    }

    fn create_at_most(&self, name: &str, size_max: u64, pieces: Pieces<'_>) -> StoreResult<()> {
        self.write(name, Size::AtMost(size_max), pieces)
    }

    fn read(&self, name: &str, each: &mut dyn FnMut(&[u8]) -> StoreResult<()>) -> StoreResult<()> {
        let path = self.path(name)?;
        let failed = |error: io::Error| match error.kind() {
            ErrorKind::NotFound => StoreError::NotFound(name.to_owned()),
            _ => failure("read", &path, &error),
        };
        // Opening a FIFO would wait for a writer.
        let non_blocking = OFlags::NONBLOCK.bits().cast_signed();
        let mut file = File::options().read(true).custom_flags(non_blocking).open(&path).map_err(failed)?;
        let metadata = file.metadata().map_err(failed)?;
        if !metadata.is_file() {
            return Err(failed(io::Error::other("not a regular file")));
        }
        rustix::fs::fcntl_setfl(&file, OFlags::empty()).map_err(|errno| failed(errno.into()))?;
        let mut buffer = vec![0; metadata.len().clamp(4096, READ_BYTES) as usize];
        loop {
            match self.step(0, || file.read(&mut buffer)) {
                Ok(0) => return Ok(()),
                Ok(count) => each(&buffer[..count])?,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(failed(error)),
            }
        }
    }

    fn delete(&self, names: &[String]) -> StoreResult<()> {
        let mut parents = BTreeSet::new();
        for name in names {
            let path = self.path(name)?;
            unless_missing(fs::remove_file(&path)).map_err(|error| failure("delete", &path, &error))?;
            parents.extend(self.parents(&path).map(Path::to_owned));
        }
        for parent in parents.iter().rev() {
            // rmdir fails unless the directory is empty, and `publish` recreates one that it needs.
            if fs::remove_dir(parent).is_err() {
                publish::sync_directory(parent).map_err(|error| failure("fsync", parent, &error))?;
            }
        }
        publish::sync_directory(&self.root).map_err(|error| failure("fsync", &self.root, &error))
    }

    fn is_stalled(&self, waited: Duration) -> bool {
        self.activity.silence(waited) > STALL_TIMEOUT + self.activity.drain_time()
    }
}

/// Calls `each` for the entries that may belong to an archive. What is deleted meanwhile is skipped.
fn visit(directory: &Path, each: &mut dyn FnMut(&str, &DirEntry) -> io::Result<()>) -> StoreResult<()> {
    let is_foreign =
        |name: &str| name.starts_with('.') || name == "lost+found" || name.contains(char::is_control);
    let visited = fs::read_dir(directory).and_then(|entries| {
        for entry in entries {
            let entry = entry?;
            if let Some(name) = entry.file_name().to_str().filter(|name| !is_foreign(name)) {
                unless_missing(each(name, &entry))?;
            }
        }
        Ok(())
    });
    unless_missing(visited).map_err(|error| failure("list", directory, &error))
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn failure(action: &str, path: &Path, error: &io::Error) -> StoreError {
    let remedy = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "free space, shorten --backup-retention or use another target"
        }
        ErrorKind::PermissionDenied => "run as the user who owns the backup directory",
        _ => "check the backup directory and its mount",
    };
    let text = format!("cannot {action} {}: {}; {remedy}", path.display(), os::words(error));
    // What NFS, CIFS and FUSE mounts report while their server is away.
    match Errno::from_io_error(error) {
        Some(
            Errno::CONNREFUSED | Errno::HOSTDOWN | Errno::HOSTUNREACH | Errno::NETDOWN | Errno::NETUNREACH,
        ) => StoreError::Unreachable(text),
        Some(
            Errno::AGAIN
            | Errno::BUSY
            | Errno::CONNABORTED
            | Errno::CONNRESET
            | Errno::INTR
            | Errno::IO
            | Errno::NETRESET
            | Errno::NOTCONN
            | Errno::REMOTEIO
            | Errno::STALE
            | Errno::TIMEDOUT,
        ) => StoreError::Unavailable(text),
        _ => StoreError::Failed(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_faults_of_a_mount_are_worth_waiting_for() {
        let error = |errno: Errno| failure("read", Path::new("x"), &errno.into());
        for errno in [Errno::IO, Errno::STALE, Errno::TIMEDOUT, Errno::NOTCONN] {
            assert!(matches!(error(errno), StoreError::Unavailable(_)), "{errno}");
        }
        assert!(matches!(error(Errno::HOSTDOWN), StoreError::Unreachable(_)));
        for errno in [Errno::NOSPC, Errno::ACCESS, Errno::ROFS, Errno::NOTDIR] {
            assert!(matches!(error(errno), StoreError::Failed(_)), "{errno}");
        }
    }
}
