//! The layout of a data directory, and the creation of its directories.

use crate::error::BootError;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use vfs::{Cx, Disk};
use wal::snap;

/// The parts of a data directory.
pub(crate) struct Paths {
    pub data: PathBuf,
    pub member: PathBuf,
    pub snap: PathBuf,
    pub db: PathBuf,
    pub wal: PathBuf,
}

impl Paths {
    /// `wal_dir` is the value of `--wal-dir`, if set.
    pub fn new(data_dir: &Path, wal_dir: Option<&Path>) -> Self {
        let data = data_dir.to_owned();
        let member = data.join("member");
        let snap = member.join("snap");
        let wal = wal_dir.map_or_else(|| member.join("wal"), Path::to_path_buf);
        Self { db: snap.join("db"), data, member, snap, wal }
    }

    pub fn refused(&self, reason: impl Into<String>) -> BootError {
        BootError::Refused { path: self.data.clone(), reason: reason.into() }
    }

    pub fn inconsistent(&self, reason: impl Into<String>) -> BootError {
        BootError::Inconsistent { path: self.data.clone(), reason: reason.into() }
    }

    pub fn bad_backend(&self, reason: impl std::fmt::Display) -> BootError {
        BootError::BadBackend { path: self.data.clone(), reason: reason.to_string() }
    }

    pub fn short_wal(&self, reason: String) -> BootError {
        BootError::ShortWal { path: self.data.clone(), reason }
    }

    /// The error of a directory with data and without a WAL.
    pub fn without_wal(&self, reason: String) -> BootError {
        let path = self.data.clone();
        if self.wal == self.default_wal() {
            BootError::NoWal { path, reason }
        } else {
            BootError::WalDirEmpty { path, reason }
        }
    }

    /// Where the WAL is without `--wal-dir`.
    pub fn default_wal(&self) -> PathBuf {
        self.member.join("wal")
    }

    /// The flags that name these directories in a shell command.
    pub fn flags(&self) -> String {
        let quoted = |path: &Path| {
            let text = path.to_string_lossy();
            let is_plain = text.chars().all(|it| it.is_alphanumeric() || "/._-".contains(it));
            if is_plain { text.into_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
        };
        let wal = (self.wal != self.default_wal()).then(|| format!(" --wal-dir {}", quoted(&self.wal)));
        format!("--data-dir {}{}", quoted(&self.data), wal.unwrap_or_default())
    }

    /// The `.snap` files, oldest first.
    pub fn snapshots(&self, disk: &dyn Disk) -> vfs::Result<Vec<snap::SnapshotName>> {
        let names = if disk.exists(&self.snap)? { disk.list(&self.snap)? } else { Vec::new() };
        Ok(names.iter().filter_map(|name| snap::SnapshotName::parse(name)).collect())
    }

    /// The parent of the WAL directory.
    pub fn above_wal(&self) -> &Path {
        parent(&self.wal)
    }

    /// Fsyncs the parents of the directories in `made`, and of those that an earlier start may have created without an fsync.
    pub async fn sync_dirs(&self, cx: &Cx, made: &[PathBuf]) -> vfs::Result<()> {
        let likely = [self.snap.as_path(), &self.member, &self.data, self.above_wal()].map(Path::to_path_buf);
        let parents: BTreeSet<PathBuf> = made
            .iter()
            .chain(&likely)
            .map(|dir| parent(dir).to_path_buf())
            .chain([self.snap.clone()])
            .collect();
        for dir in &parents {
            sync_dir_if_allowed(cx, dir).await?;
        }
        Ok(())
    }
}

/// Creates `dir` and its ancestors; returns those that were missing.
pub(crate) fn make_dirs(disk: &dyn Disk, dir: &Path) -> vfs::Result<Vec<PathBuf>> {
    let missing = missing_dirs(disk, dir)?;
    disk.create_dir_all(dir, DIR_MODE)?;
    Ok(missing)
}

/// `dir` and those above it that do not exist, the innermost first.
pub(crate) fn missing_dirs(disk: &dyn Disk, dir: &Path) -> vfs::Result<Vec<PathBuf>> {
    let mut missing = Vec::new();
    for ancestor in dir.ancestors().take_while(|ancestor| !ancestor.as_os_str().is_empty()) {
        if disk.exists(ancestor)? {
            break;
        }
        missing.push(ancestor.to_path_buf());
    }
    Ok(missing)
}

/// Fsyncs a directory that may belong to another user, and be unreadable.
async fn sync_dir_if_allowed(cx: &Cx, dir: &Path) -> vfs::Result<()> {
    match cx.sync_dir(dir).await {
        Err(error) if error.kind == vfs::ErrorKind::PermissionDenied => Ok(()),
        result => result,
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

const DIR_MODE: u32 = 0o700;
