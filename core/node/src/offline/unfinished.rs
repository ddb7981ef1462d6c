//! A data directory that a command is still building.
//!
//! The command's first step puts a short text file, the *mark*, in the place of the database. Its last step renames the real
//! database over the mark. In between, oxetcd names the command that has not finished, and Go etcd fails on an invalid database.
//! So a kill or a power loss leaves the marked directory or the whole member, and the next command clears a marked one.
//!
//! `member` must never exist without the mark, so it is prepared as `member.unfinished`, and removed under that name.

use crate::error::BootError;
use crate::member::internal::alarms::FIRST_TERM;
use crate::offline::from_snapshot::RestoreError;
use crate::recovery::paths::{Paths, make_dirs, missing_dirs};
use proto::walpb;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::{Cx, Disk, ErrorKind, File, LockKind, OpenMode};

/// The commands that build a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Builder {
    /// `etcdutl snapshot restore`.
    SnapshotRestore,
    /// `etcdutl backup restore`.
    BackupRestore,
    /// `etcdutl backup`.
    Backup,
    /// `etcd --initial-restore-url`.
    InitialRestore,
}

impl Builder {
    const ALL: [Self; 4] = [Self::SnapshotRestore, Self::BackupRestore, Self::Backup, Self::InitialRestore];

    fn name(self) -> &'static str {
        match self {
            Self::SnapshotRestore => "etcdutl snapshot restore",
            Self::BackupRestore => "etcdutl backup restore",
            Self::Backup => "etcdutl backup",
            Self::InitialRestore => "etcd --initial-restore-url",
        }
    }

    /// As in Go, a backup may be put next to other files, such as a snapshot. A server may have written certificates.
    fn allows_other_files(self) -> bool {
        matches!(self, Self::Backup | Self::InitialRestore)
    }

    fn mark(self) -> String {
        format!("{HEADING}command: {}\n", self.name())
    }
}

/// A marked directory. Until this is dropped, the lock on the mark keeps other commands out.
pub struct Unfinished {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) paths: Paths,
    mark: Arc<dyn File>,
    builder: Builder,
    /// The directories that were missing, innermost first.
    new_dirs: Vec<PathBuf>,
    /// An earlier command had left the directory unfinished.
    was_marked: bool,
}

impl Unfinished {
    /// Marks `data_dir` durably. If it is marked already, removes what the earlier command wrote.
    ///
    /// # Errors
    /// A directory holds other data, another command is building it, or the disk fails.
    pub async fn begin(
        cx: &Cx,
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        wal_dir: Option<&Path>,
        builder: Builder,
    ) -> Result<Self, RestoreError> {
        let paths = Paths::new(data_dir, wal_dir);
        if read_mark(&*disk, &paths.db).is_some() {
            return Self::resume(cx, disk, paths, builder).await;
        }
        check_free(&*disk, &paths, builder)?;
        let staging = paths.data.join(STAGING);
        let was_marked = disk.exists(&staging)?;
        let made = missing_dirs(&*disk, &paths.data)?;
        let mut new_dirs = [made.clone(), missing_dirs(&*disk, &paths.wal)?].concat();
        new_dirs.sort_by(|a, b| b.cmp(a));
        let mark = match place_mark(cx, &*disk, &paths, builder).await {
            Ok(mark) => mark,
            Err(error) if error.kind == ErrorKind::Locked => return Err(BootError::InUse(paths.data).into()),
            Err(error) => {
                // The first error is the one to report.
                if !was_marked {
                    let _ = disk.remove_dir_all(&staging);
                    new_dirs.iter().for_each(|dir| drop(disk.remove_dir_if_empty(dir)));
                }
                return Err(error.into());
            }
        };
        let unfinished = Self { disk, paths, mark, builder, new_dirs, was_marked };
        if let Err(error) = Paths::new(data_dir, None).sync_dirs(cx, &made).await {
            unfinished.abandon(cx).await;
            return Err(error.into());
        }
        Ok(unfinished)
    }

    async fn resume(
        cx: &Cx,
        disk: Arc<dyn Disk>,
        paths: Paths,
        builder: Builder,
    ) -> Result<Self, RestoreError> {
        let mark = disk.open(&paths.db, OpenMode::ReadWrite)?;
        cx.lock(&mark, LockKind::FlockExclusive).await.map_err(|error| match error.kind {
            ErrorKind::Locked => BootError::InUse(paths.data.clone()),
            _ => error.into(),
        })?;
        // The other command may have finished just before it released the lock.
        if read_mark(&*disk, &paths.db).is_none() {
            return Err(RestoreError::DataDirInUse(paths.data));
        }
        let unfinished = Self { disk, paths, mark, builder, new_dirs: Vec::new(), was_marked: true };
        let Self { paths, mark, .. } = &unfinished;
        if paths.wal != paths.default_wal() && unfinished.has_other_wal(&paths.wal)? {
            return Err(RestoreError::WalDirExists(paths.wal.clone()));
        }
        unfinished.clear(cx).await?;
        write_mark(cx, mark, &builder.mark()).await?;
        // The earlier command may have been killed before this fsync.
        Paths::new(&paths.data, None).sync_dirs(cx, &[]).await?;
        Ok(unfinished)
    }

    /// Where the database must be for [`Unfinished::finish`]. All that is in its directory goes if the command does not finish.
    pub fn database(&self) -> PathBuf {
        self.paths.snap.join(DATABASE)
    }

    /// To be called before the WAL is created. Its IDs in the mark show the next command that it may remove this WAL.
    pub(crate) async fn announce_wal(&self, cx: &Cx, metadata: walpb::Metadata) -> vfs::Result<()> {
        write_mark(cx, &self.mark, &(self.builder.mark() + &wal_line(metadata))).await?;
        let made = make_dirs(&*self.disk, self.paths.above_wal())?;
        self.paths.sync_dirs(cx, &made).await
    }

    /// Moves in the files of the finished data directory `source`, which is on the same file system.
    ///
    /// # Errors
    /// `source` has no WAL, or the disk fails.
    pub async fn take_files_of(&self, cx: &Cx, source: &Path) -> Result<(), RestoreError> {
        let (disk, from) = (&*self.disk, Paths::new(source, None));
        let metadata = wal::newest_metadata(disk, &from.wal).ok_or_else(|| from.refused("it has no WAL"))?;
        self.announce_wal(cx, metadata).await?;
        cx.rename(&from.db, &self.database()).await?;
        for (source, target) in [(&from.snap, &self.paths.snap), (&from.member, &self.paths.member)] {
            for name in disk.list(source)?.iter().filter(|name| source.join(name) != from.snap) {
                cx.rename(&source.join(name), &target.join(name)).await?;
            }
        }
        Ok(())
    }

    /// Replaces the mark with the database. The caller has fsynced the content of every file, and this fsyncs their names.
    ///
    /// # Errors
    /// The disk fails; the caller then calls [`Unfinished::abandon`].
    pub async fn finish(&self, cx: &Cx) -> Result<(), RestoreError> {
        let paths = &self.paths;
        paths.sync_dirs(cx, &[]).await?;
        // A killed command may have created these. Others may be on a file system that has no fsync.
        for dir in [&paths.data, &paths.wal].into_iter().flat_map(|dir| dir.ancestors().skip(2)) {
            let _ = cx.sync_dir(if dir.as_os_str().is_empty() { Path::new(".") } else { dir }).await;
        }
        if read_mark(&*self.disk, &paths.db).is_none() {
            return Err(RestoreError::DataDirInUse(paths.data.clone()));
        }
        cx.rename(&self.database(), &paths.db).await?;
        if let Err(error) = cx.sync_dir(&paths.snap).await {
            // The command fails, so it must leave no member.
            let _ = self.mark_again(cx).await;
            return Err(error.into());
        }
        Ok(())
    }

    async fn mark_again(&self, cx: &Cx) -> vfs::Result<()> {
        let copy = self.disk.open(&self.database(), OpenMode::Truncate { mode: 0o600 })?;
        write_mark(cx, &copy, &String::from_utf8_lossy(&content(&*self.mark)?)).await?;
        cx.rename(&self.database(), &self.paths.db).await
    }

    /// Finishes the directory if its `outcome` is good, and otherwise abandons it.
    pub(crate) async fn conclude<T>(
        &self,
        cx: &Cx,
        outcome: Result<T, RestoreError>,
    ) -> Result<T, RestoreError> {
        let outcome = match outcome {
            Ok(value) => self.finish(cx).await.map(|()| value),
            error => error,
        };
        if outcome.is_err() {
            self.abandon(cx).await;
        }
        outcome
    }

    /// After an error, leaves the directory as [`Unfinished::begin`] found it: missing, empty or marked. If the disk fails, it
    /// stays marked.
    pub async fn abandon(&self, cx: &Cx) {
        let _ = if self.was_marked { self.clear(cx).await } else { self.discard(cx).await };
    }

    /// Removes the member's files and the mark.
    ///
    /// # Errors
    /// The disk fails, or the files are no longer those of an unfinished command.
    pub async fn discard(&self, cx: &Cx) -> Result<(), RestoreError> {
        self.clear(cx).await?;
        let staging = self.paths.data.join(STAGING);
        cx.rename(&self.paths.member, &staging).await?;
        cx.sync_dir(&self.paths.data).await?;
        self.disk.remove_dir_all(&staging)?;
        // Meanwhile another command may have put files into these.
        self.new_dirs.iter().for_each(|dir| drop(self.disk.remove_dir_if_empty(dir)));
        Ok(())
    }

    /// Removes all but the mark.
    async fn clear(&self, cx: &Cx) -> Result<(), RestoreError> {
        let (disk, paths) = (&*self.disk, &self.paths);
        if read_mark(disk, &paths.db).is_none() || self.has_other_wal(&paths.default_wal())? {
            return Err(RestoreError::DataDirInUse(paths.data.clone()));
        }
        if self.has_own_wal(&paths.wal) {
            disk.remove_file(&paths.wal.join(wal::SegmentName::FIRST.to_string()))?;
        }
        for (dir, kept) in [(&paths.snap, &paths.db), (&paths.member, &paths.snap)] {
            for path in disk.list(dir)?.iter().map(|name| dir.join(name)).filter(|path| path != kept) {
                disk.remove_file(&path).or_else(|_| disk.remove_dir_all(&path))?;
            }
        }
        // Once the mark has changed, nothing shows whose WAL that was.
        cx.sync_dir(&paths.member).await?;
        if disk.exists(&paths.wal)? {
            cx.sync_dir(&paths.wal).await?;
        }
        Ok(())
    }

    /// Whether `dir` holds the WAL that the mark announces, and no member has run on it.
    fn has_own_wal(&self, dir: &Path) -> bool {
        let disk = &*self.disk;
        wal::segments(disk, dir).is_ok_and(|names| names == [wal::SegmentName::FIRST])
            && wal::read_only(disk, dir, &walpb::Snapshot::default()).is_ok_and(|log| {
                let is_announced = |mark: Vec<u8>| mark.ends_with(wal_line(log.node).as_bytes());
                log.hard_state.term <= FIRST_TERM && content(&*self.mark).is_ok_and(is_announced)
            })
    }

    fn has_other_wal(&self, dir: &Path) -> Result<bool, BootError> {
        Ok(wal::exists(&*self.disk, dir)? && !self.has_own_wal(dir))
    }
}

/// Rejects a data directory that a command has begun and not finished.
///
/// # Errors
/// [`BootError::Refused`], which names the command.
pub fn check(disk: &dyn Disk, data_dir: &Path) -> Result<(), BootError> {
    let paths = Paths::new(data_dir, None);
    let (name, place) = match read_mark(disk, &paths.db) {
        Some(mark) => (builder_of(&mark).map(Builder::name), paths.member.clone()),
        None if is_staged(disk, &paths) => (None, paths.data.join(STAGING)),
        None => return Ok(()),
    };
    Err(paths.refused(format!(
        "{} has not finished writing it; unless that command is still running, run it again. To do without its data, remove {}",
        name.unwrap_or("a restore or backup"),
        place.display()
    )))
}

/// [`check`] for the directory whose database is `path`. Any other file passes.
///
/// # Errors
/// As [`check`].
pub fn check_database(disk: &dyn Disk, path: &Path) -> Result<(), BootError> {
    let data_dir = path.ancestors().nth(3).filter(|_| path.ends_with("member/snap/db"));
    data_dir.map_or(Ok(()), |dir| check(disk, dir))
}

/// Whether `data_dir` is unfinished, and shows no other command than `builder`.
pub fn is_left_by(disk: &dyn Disk, data_dir: &Path, builder: Builder) -> bool {
    let paths = Paths::new(data_dir, None);
    read_mark(disk, &paths.db)
        .map_or_else(|| is_staged(disk, &paths), |mark| builder_of(&mark) == Some(builder))
}

/// Go etcd ignores the staging directory, and may have created a member next to it.
fn is_staged(disk: &dyn Disk, paths: &Paths) -> bool {
    disk.exists(&paths.data.join(STAGING)) == Ok(true) && disk.exists(&paths.db) == Ok(false)
}

fn check_free(disk: &dyn Disk, paths: &Paths, builder: Builder) -> Result<(), RestoreError> {
    // A directory may be the root of a fresh volume.
    let is_ignored = |name: &String| name == "lost+found" || name == STAGING;
    let is_free = |dir| {
        let is_empty = || disk.list(dir).is_ok_and(|names| names.iter().all(is_ignored));
        disk.exists(dir).map(|exists| !exists || is_empty())
    };
    if !is_free(if builder.allows_other_files() { &paths.member } else { &paths.data })? {
        return Err(RestoreError::DataDirInUse(paths.data.clone()));
    }
    if !is_free(&paths.wal)? {
        return Err(RestoreError::WalDirExists(paths.wal.clone()));
    }
    Ok(())
}

/// Creates `member` with the locked mark. The rename fails if a member has been started there meanwhile.
async fn place_mark(cx: &Cx, disk: &dyn Disk, paths: &Paths, builder: Builder) -> vfs::Result<Arc<dyn File>> {
    let staging = paths.data.join(STAGING);
    let snap = staging.join("snap");
    make_dirs(disk, &snap)?;
    let mark = disk.open(&snap.join("db"), OpenMode::Create { mode: 0o600 })?;
    cx.lock(&mark, LockKind::FlockExclusive).await?;
    write_mark(cx, &mark, &builder.mark()).await?;
    cx.sync_dir(&snap).await?;
    cx.sync_dir(&staging).await?;
    cx.rename(&staging, &paths.member).await?;
    mark.set_path(&paths.db);
    Ok(mark)
}

/// Overwrites in place, which keeps the lock. The text fits one sector, and always begins with [`HEADING`].
async fn write_mark(cx: &Cx, mark: &Arc<dyn File>, text: &str) -> vfs::Result<()> {
    mark.write_at(0, text.as_bytes())?;
    mark.set_len(text.len() as u64)?;
    cx.sync_data(mark).await
}

/// `None` also if the file is unreadable, which whoever opens it as a database reports.
fn read_mark(disk: &dyn Disk, path: &Path) -> Option<Vec<u8>> {
    let bytes = content(&*disk.open(path, OpenMode::Read).ok()?).ok()?;
    bytes.starts_with(HEADING.as_bytes()).then_some(bytes)
}

fn content(file: &dyn File) -> vfs::Result<Vec<u8>> {
    let mut bytes = vec![0; MARK_BYTES_MAX];
    let length = file.read_at(0, &mut bytes)?;
    bytes.truncate(length);
    Ok(bytes)
}

fn builder_of(mark: &[u8]) -> Option<Builder> {
    Builder::ALL.into_iter().find(|builder| mark.starts_with(builder.mark().as_bytes()))
}

fn wal_line(metadata: walpb::Metadata) -> String {
    format!("WAL: cluster {:x}, member {:x}\n", metadata.cluster_id, metadata.node_id)
}

const HEADING: &str =
    "This is not a database: the command that builds this data directory has not finished.\n";
const MARK_BYTES_MAX: usize = 512;
const STAGING: &str = "member.unfinished";
const DATABASE: &str = "db.tmp.restore";
