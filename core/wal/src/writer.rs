//! Creates, opens, appends to and purges the WAL.

use crate::error::{Error, Result};
use crate::order::LogEnd;
use crate::read_back::{Overwrites, ResumePoint, Wanted, read_back};
use crate::record::Batch;
use crate::repair::keep_copy;
use crate::replay::{Replay, replay};
use crate::scrub::Synced;
use crate::segment::{self, Segment, SegmentName};
use crate::settle::settle;
use bytes::Bytes;
use prost::Message as _;
use proto::{raftpb, walpb};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::LogIndex;
use vfs::{Aside, Cx, Disk, ErrorKind, File, OpenMode};

/// Where etcd starts a new segment, in bytes; it reserves as much for each.
pub const DEFAULT_SEGMENT_SIZE_BYTES: u64 = 64_000_000;

/// Settings of a WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The space preallocated for a segment, and the size at which the next one is started.
    pub segment_size_bytes: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self { segment_size_bytes: DEFAULT_SEGMENT_SIZE_BYTES }
    }
}

/// A WAL open for writing, at its end.
///
/// Invariants:
/// * `segments` is never empty and has no gap; all are locked by this process, the last one is written to. `closed` precede them.
/// * Between operations `batch` is empty, and `synced` is within the last segment, at or before `offset`.
/// * The last segment holds whole frames up to `offset`, and zeros after it; `batch` continues their CRC.
/// * `is_in_doubt` is set before an operation writes, and cleared when it succeeds. A failure therefore poisons the WAL: a retried fsync
///   could report success although data was lost.
pub struct Wal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// Where files are set aside; see [`Aside::new`].
    member: PathBuf,
    options: Options,
    metadata: Bytes,
    end: LogEnd,
    segments: Vec<Segment>,
    /// The segments before those, which are closed but not released.
    closed: Vec<SegmentName>,
    offset: u64,
    cut_at: u64,
    batch: Batch,
    /// How much of the last segment is durable.
    synced: Synced,
    is_in_doubt: bool,
    /// Where the recent calls of `read_back` ended.
    read_to: std::collections::VecDeque<ResumePoint>,
    overwrites: Overwrites,
}

impl Wal {
    /// Creates a WAL in `dir`, which must not contain one. The parent of `dir` must exist durably.
    ///
    /// `dir` may exist, as a mount point or with other files, which are kept. The first segment, with `entries` and `hard_state`, is renamed
    /// into place after its fsync. So a crash leaves a complete WAL or none, and never a member ID without its bootstrap entries.
    ///
    /// # Errors
    /// [`Error::AlreadyExists`], [`Error::Disk`].
    ///
    /// # Panics
    /// As [`Wal::save`].
    pub async fn create(
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        dir: &Path,
        metadata: walpb::Metadata,
        hard_state: Option<&raftpb::HardState>,
        entries: &[raftpb::Entry],
        options: Options,
    ) -> Result<Self> {
        if segment::exists(&**disk, dir)? {
            return Err(Error::AlreadyExists { dir: dir.to_owned() });
        }
        let metadata = Bytes::from(metadata.encode_to_vec());
        let mut batch = Batch::new(0);
        batch.push_crc();
        batch.push_metadata(&metadata);
        batch.push_snapshot(&walpb::Snapshot::default());
        let mut end = LogEnd::default();
        push_log(&mut batch, &mut end, hard_state, entries);
        let last_index = end.last_index;

        create_first_segment(cx, &**disk, dir, &batch, options).await?;

        let offset = batch.bytes().len() as u64;
        batch.clear();
        Ok(Self {
            segments: vec![Segment::open_to_write(cx, &**disk, dir, SegmentName::FIRST).await?],
            disk: disk.clone(),
            dir: dir.to_owned(),
            member: dir.to_owned(),
            options,
            metadata,
            end,
            offset,
            cut_at: options.segment_size_bytes,
            synced: Synced { segment: SegmentName::FIRST, offset, crc: batch.crc(), last_index },
            batch,
            is_in_doubt: false,
            overwrites: Overwrites::default(),
            read_to: Default::default(),
            closed: Vec::new(),
        })
    }

    /// Locks and opens the WAL in `dir` from the snapshot `at` on, and returns it with its content.
    ///
    /// A torn last frame is dropped (see [`crate::TornTail`]). On return the whole WAL is durable, including what an earlier process wrote
    /// without an fsync, or with one that failed.
    ///
    /// # Errors
    /// [`Error::InUse`], [`Error::NoSegment`], [`Error::SnapshotMismatch`], [`Error::Corrupt`]: nothing was changed.
    /// [`Error::Disk`].
    pub async fn open(
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        dir: &Path,
        at: &walpb::Snapshot,
        options: Options,
    ) -> Result<(Self, Replay)> {
        Self::open_keeping(cx, disk, (dir, dir), at, options, true).await
    }

    /// Like [`Wal::open`], with the same errors, but returns the entries without their data, for a caller that has read them already.
    /// Files are set aside for the directory `member`, instead of within `dir`.
    pub async fn reopen(
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        member: &Path,
        dir: &Path,
        at: &walpb::Snapshot,
        options: Options,
    ) -> Result<(Self, Replay)> {
        Self::open_keeping(cx, disk, (member, dir), at, options, false).await
    }

    async fn open_keeping(
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        (member, dir): (&Path, &Path),
        at: &walpb::Snapshot,
        options: Options,
        keeps_data: bool,
    ) -> Result<(Self, Replay)> {
        let names = segment::select(&**disk, dir, LogIndex(at.index))?;
        let mut segments = Vec::with_capacity(names.len());
        for name in names {
            segments.push(Segment::open_to_write(cx, &**disk, dir, name).await?);
        }
        let (mut replay, end, prefix, overwrites) = replay(&segments, at, keeps_data)?;
        let tail = &segments[segments.len() - 1];
        if let Some(torn) = &mut replay.torn {
            torn.copy = Some(keep_copy(cx, &**disk, member, tail).await?);
        }
        settle(cx, tail, &prefix, &end, options.segment_size_bytes).await?;
        // An earlier process may have been killed between a rename and the directory's fsync, so a power loss could still undo the rename.
        cx.sync_dir(dir).await?;
        sync_parent(cx, dir).await?;
        for unfinished in ["0.tmp", "1.tmp"] {
            remove_if_present(&**disk, &dir.join(unfinished))?;
        }
        let synced =
            Synced { segment: tail.name, offset: end.offset, crc: end.crc, last_index: replay.last_index };
        let wal = Self {
            disk: disk.clone(),
            dir: dir.to_owned(),
            member: member.to_owned(),
            options,
            metadata: replay.metadata.clone(),
            end: LogEnd::opened(replay.hard_state, replay.last_index),
            segments,
            offset: end.offset,
            cut_at: options.segment_size_bytes,
            batch: Batch::new(end.crc),
            synced,
            is_in_doubt: false,
            overwrites,
            read_to: Default::default(),
            closed: Vec::new(),
        };
        wal.assert_invariants();
        Ok((wal, replay))
    }

    /// The index of the last entry written, or of a later snapshot record if that is higher; 0 in a new WAL.
    pub fn last_index(&self) -> LogIndex {
        self.end.last_index
    }

    /// Appends `entries`, then the hard state unless it is empty. Fsyncs if there are entries or if term or vote changed (contract C3). A
    /// new commit index alone needs no fsync, because Raft can learn it again.
    ///
    /// The entries must be consecutive, and start at or before the last index plus one. They replace any earlier entries from their first
    /// index on. A full segment is followed by a new one.
    ///
    /// # Errors
    /// [`Error::Disk`], and from then on [`Error::Poisoned`]: the member must stop.
    ///
    /// # Panics
    /// If the entries are not consecutive, leave a gap or go back in term, if they replace one that this `Wal` has recorded as
    /// committed, or if the hard state goes back in term.
    pub async fn save(
        &mut self,
        cx: &Cx,
        hard_state: Option<&raftpb::HardState>,
        entries: &[raftpb::Entry],
    ) -> Result<()> {
        self.enter_doubt()?;
        let before = self.end.state;
        push_log(&mut self.batch, &mut self.end, hard_state, entries);
        self.write_batch()?;
        let must_sync =
            !entries.is_empty() || self.end.state.term != before.term || self.end.state.vote != before.vote;
        if must_sync {
            self.sync_tail(cx).await?;
        }
        if self.offset >= self.cut_at {
            self.cut(cx, None).await?;
        } else if must_sync {
            self.mark()?;
        }
        self.leave_doubt();
        Ok(())
    }

    /// Appends a snapshot record and then the hard state in one write, and fsyncs.
    ///
    /// A power loss may keep only a prefix of the write, so the order matters (contract C2, step 4). Boot ignores a snapshot record that no
    /// commit index covers, but could not start with a commit index beyond the end of the WAL.
    ///
    /// `hard_state` may be `None` if the saved commit index already covers the snapshot.
    ///
    /// # Errors
    /// As [`Wal::save`].
    ///
    /// # Panics
    /// If the snapshot is above the commit index, or has no configuration though its index is not 0, or if the hard
    /// state goes back in term.
    pub async fn save_snapshot(
        &mut self,
        cx: &Cx,
        hard_state: Option<&raftpb::HardState>,
        snapshot: &walpb::Snapshot,
    ) -> Result<()> {
        self.enter_doubt()?;
        let hard_state = non_empty(hard_state);
        self.end.take_snapshot(snapshot.index, hard_state);
        self.push_snapshot(snapshot);
        hard_state.into_iter().for_each(|state| self.batch.push_state(state));
        self.write_batch()?;
        self.sync_tail(cx).await?;
        self.mark()?;
        self.leave_doubt();
        Ok(())
    }

    /// Reads entries back. There are fewer than wanted if the WAL has fewer, and none if its first part is gone.
    ///
    /// # Errors
    /// [`Error::Corrupt`], [`Error::Disk`], or [`Error::NoSegment`] if the first entry is in none.
    pub async fn read_back(&mut self, cx: &Cx, wanted: &Wanted) -> Result<Vec<raftpb::Entry>> {
        debug_assert!(
            wanted.terms.is_sorted_by_key(|(first, _)| *first),
            "the runs of terms ascend by index"
        );
        read_back(cx, &*self.disk, &self.dir, wanted, &self.overwrites, &mut self.read_to).await
    }

    /// Fsyncs everything written, including a commit index that [`Wal::save`] did not fsync. Used for a graceful shutdown.
    ///
    /// # Errors
    /// As [`Wal::save`].
    pub async fn sync(&mut self, cx: &Cx) -> Result<()> {
        self.enter_doubt()?;
        if self.synced.offset < self.offset {
            self.sync_tail(cx).await?;
        }
        self.leave_doubt();
        Ok(())
    }

    /// Gives up the segments that opening at a snapshot of `index` does not need, so that [`Wal::purge`], or another
    /// program's, may remove them.
    pub fn release_to(&mut self, index: LogIndex) {
        let first_needed = self.segments.iter().rposition(|segment| segment.name.first_index <= index);
        self.segments.drain(..first_needed.unwrap_or(0));
        let first_closed = self.closed.iter().rposition(|name| name.first_index <= index).unwrap_or(0);
        self.closed.drain(..if first_needed.is_some() { self.closed.len() } else { first_closed });
        self.assert_invariants();
    }

    /// Closes old segments that opening at a snapshot of `index` does not need, but keeps them for [`Wal::read_back`]. A long
    /// log would otherwise use up the file descriptors, and removing a segment would not free its space.
    pub fn close_before(&mut self, index: LogIndex) {
        let first_needed = self.segments.iter().rposition(|segment| segment.name.first_index <= index);
        self.closed.extend(self.segments.drain(..first_needed.unwrap_or(0)).map(|segment| segment.name));
        self.assert_invariants();
    }

    /// Removes released segments, oldest first, while there are more than `keep` in all; `keep` 0 removes none.
    /// Stops at one that another process has locked. Returns the names removed.
    ///
    /// # Errors
    /// [`Error::Disk`]; the WAL itself is unharmed.
    pub async fn purge(&mut self, cx: &Cx, keep: usize) -> Result<Vec<String>> {
        let names = segment::segments(&*self.disk, &self.dir)?;
        let surplus = if keep == 0 { 0 } else { names.len().saturating_sub(keep) };
        let mut removed = Vec::new();
        let first_kept = self.closed.first().copied().unwrap_or(self.segments[0].name);
        for name in names.into_iter().take(surplus).take_while(|&name| name < first_kept) {
            match Segment::open_to_write(cx, &*self.disk, &self.dir, name).await {
                Ok(_) => {}
                Err(Error::InUse { .. }) => break,
                Err(error) => return Err(error),
            }
            self.disk.remove_file(&self.dir.join(name.to_string()))?;
            // Fsync after each removal, so that a crash cannot leave a gap between segments.
            cx.sync_dir(&self.dir).await?;
            removed.push(name.to_string());
        }
        Ok(removed)
    }

    /// The directory of the segments.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// How far a [`crate::Scrub`] may read.
    pub fn synced(&self) -> Synced {
        self.synced
    }

    /// Continues in a new segment if `corrupt` is the current one and the disk has room.
    ///
    /// # Errors
    /// As [`Wal::save`].
    pub async fn leave(&mut self, cx: &Cx, corrupt: SegmentName) -> Result<()> {
        self.enter_doubt()?;
        if self.tail().name == corrupt {
            self.cut(cx, None).await?;
        }
        self.leave_doubt();
        Ok(())
    }

    /// Releases the segments up to `corrupt`, if the `snapshot` that was just saved can do without them. Returns whether
    /// it can.
    ///
    /// # Errors
    /// As [`Wal::save`].
    ///
    /// # Panics
    /// If the snapshot is above the commit index.
    pub async fn release_corrupt(
        &mut self,
        cx: &Cx,
        corrupt: SegmentName,
        snapshot: &walpb::Snapshot,
    ) -> Result<bool> {
        assert!(
            snapshot.index <= self.end.state.commit,
            "C2: a snapshot is saved before it releases segments"
        );
        let is_start =
            |segment: &Segment| segment.name > corrupt && segment.name.first_index.0 <= snapshot.index;
        // An idle member has no entry in the new segment that a snapshot could cover.
        if !self.segments.iter().any(is_start) && snapshot.index == self.end.last_index.0 {
            self.enter_doubt()?;
            self.cut(cx, Some(snapshot)).await?;
            self.leave_doubt();
        }
        let is_unneeded = self.segments.iter().any(is_start);
        if is_unneeded {
            self.segments.retain(|segment| segment.name > corrupt);
            self.closed.retain(|name| *name > corrupt);
            self.assert_invariants();
        }
        Ok(is_unneeded)
    }

    /// Sets the released segment `corrupt` aside. Go etcd rejects a gap, so older segments go first: they are removed, or set aside too
    /// if `keeps_all`.
    ///
    /// # Errors
    /// [`Error::Disk`]; the WAL itself is unharmed.
    ///
    /// # Panics
    /// If `corrupt` is still open; see [`Wal::release_corrupt`].
    pub async fn set_aside(&mut self, cx: &Cx, corrupt: SegmentName, keeps_all: bool) -> Result<()> {
        assert!(corrupt < self.segments[0].name, "a segment is released before it is set aside");
        let names = segment::segments(&*self.disk, &self.dir)?;
        let mut aside = Aside::new(&self.member);
        for name in names.into_iter().take_while(|&name| name <= corrupt) {
            let path = self.dir.join(name.to_string());
            if name == corrupt || keeps_all {
                aside.keep(cx, &*self.disk, &path).await?;
            } else {
                self.disk.remove_file(&path)?;
                cx.sync_dir(&self.dir).await?;
            }
        }
        Ok(())
    }

    fn enter_doubt(&mut self) -> Result<()> {
        if self.is_in_doubt {
            return Err(Error::Poisoned { dir: self.dir.clone() });
        }
        self.is_in_doubt = true;
        Ok(())
    }

    fn leave_doubt(&mut self) {
        assert!(self.batch.bytes().is_empty(), "an operation writes all the records that it encodes");
        self.assert_invariants();
        self.is_in_doubt = false;
    }

    fn assert_invariants(&self) {
        assert!(!self.segments.is_empty(), "the segment that is written to is never released");
        let Synced { segment, offset, .. } = self.synced;
        assert!(
            segment == self.tail().name && offset <= self.offset,
            "C3: only the end of the last segment lacks an fsync, and nothing unwritten counts as fsynced"
        );
        debug_assert!(
            self.segments.is_sorted_by(|a, b| a.name.sequence + 1 == b.name.sequence),
            "the open segments have no gap"
        );
        debug_assert!(
            self.closed.iter().chain([&self.segments[0].name]).is_sorted_by(|a, b| a < b),
            "the closed segments are in order, and precede the open ones"
        );
    }

    fn push_snapshot(&mut self, snapshot: &walpb::Snapshot) {
        assert!(snapshot.index == 0 || snapshot.conf_state.is_some(), "a snapshot names its members");
        self.batch.push_snapshot(snapshot);
    }

    fn tail(&self) -> &Segment {
        &self.segments[self.segments.len() - 1]
    }

    fn write_batch(&mut self) -> Result<()> {
        if self.batch.bytes().is_empty() {
            return Ok(());
        }
        self.tail().file.append_at(self.offset, self.batch.bytes())?;
        self.offset += self.batch.bytes().len() as u64;
        self.batch.clear();
        Ok(())
    }

    async fn sync_tail(&mut self, cx: &Cx) -> Result<()> {
        cx.sync_data(&self.tail().file).await?;
        self.note_synced();
        Ok(())
    }

    /// Records that an fsync has returned, so that a later hole in its records does not pass for a torn write. The mark survives a kill
    /// at once, and a power loss after the next fsync or writeback.
    fn mark(&mut self) -> Result<()> {
        // An empty state would replace one in an earlier segment. Beyond the reserved space, the disk may be full.
        if self.end.state != raftpb::HardState::default() && self.offset < self.options.segment_size_bytes {
            self.batch.push_mark(&self.end.state);
        }
        self.write_batch()
    }

    fn note_synced(&mut self) {
        let (segment, crc) = (self.tail().name, self.batch.crc());
        self.synced = Synced { segment, offset: self.offset, crc, last_index: self.end.last_index };
    }

    /// Finishes the current segment and starts a new one. The old one is fsynced first, and the new one is renamed into place only after
    /// its own fsync, so only the end of the last segment can be torn. With a `snapshot` of the last entry, the WAL can be opened there
    /// from the new segment alone.
    async fn cut(&mut self, cx: &Cx, snapshot: Option<&walpb::Snapshot>) -> Result<()> {
        let first_index = snapshot.map_or(self.end.last_index.next(), |snapshot| LogIndex(snapshot.index));
        let name = SegmentName { sequence: self.tail().name.sequence + 1, first_index };
        let unfinished = self.dir.join(format!("{}.tmp", name.sequence % 2));
        let file = match self.reserve(&unfinished) {
            Ok(file) => file,
            Err(error) if error.kind == ErrorKind::NoSpace => {
                // The WAL is unchanged, and appends to this segment may still succeed. Retry once it has grown further.
                remove_if_present(&*self.disk, &unfinished)?;
                self.cut_at = self.offset + self.options.segment_size_bytes / CUT_RETRIES_PER_SEGMENT;
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        self.tail().file.set_len(self.offset)?;
        self.sync_tail(cx).await?;

        self.batch.push_crc();
        self.batch.push_metadata(&self.metadata);
        if let Some(snapshot) = snapshot {
            self.push_snapshot(snapshot);
        }
        if self.end.state != raftpb::HardState::default() {
            self.batch.push_mark(&self.end.state);
        }
        file.write_at(0, self.batch.bytes())?;
        cx.sync_data(&file).await?;
        drop(file);
        cx.rename(&unfinished, &self.dir.join(name.to_string())).await?;
        cx.sync_dir(&self.dir).await?;
        // Reopen the file, so that error messages show its final name.
        self.segments.push(Segment::open_to_write(cx, &*self.disk, &self.dir, name).await?);
        self.offset = self.batch.bytes().len() as u64;
        self.note_synced();
        self.cut_at = self.options.segment_size_bytes;
        self.batch.clear();
        Ok(())
    }

    /// Makes the file of the next segment with its space reserved.
    fn reserve(&self, path: &Path) -> vfs::Result<Arc<dyn File>> {
        let file = self.disk.open(path, OpenMode::Truncate { mode: 0o600 })?;
        file.allocate(self.options.segment_size_bytes)?;
        Ok(file)
    }
}

impl std::fmt::Debug for Wal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Wal")
            .field("dir", &self.dir)
            .field("segment", &self.tail().name.to_string())
            .field("offset", &self.offset)
            .field("last_index", &self.end.last_index)
            .field("is_in_doubt", &self.is_in_doubt)
            .finish_non_exhaustive()
    }
}

/// How often a full disk makes `cut` retry while the current segment grows by one segment size.
const CUT_RETRIES_PER_SEGMENT: u64 = 16;

/// Encodes entries, then the hard state if there is one.
fn push_log(
    batch: &mut Batch,
    end: &mut LogEnd,
    hard_state: Option<&raftpb::HardState>,
    entries: &[raftpb::Entry],
) {
    batch.reserve(entries);
    for (position, entry) in entries.iter().enumerate() {
        end.take_entry(entry, position == 0);
        batch.push_entry(entry);
    }
    if let Some(state) = non_empty(hard_state) {
        end.take_state(state);
        batch.push_state(state);
    }
}

fn non_empty(hard_state: Option<&raftpb::HardState>) -> Option<&raftpb::HardState> {
    hard_state.filter(|state| **state != raftpb::HardState::default())
}

async fn create_first_segment(
    cx: &Cx,
    disk: &dyn Disk,
    dir: &Path,
    batch: &Batch,
    options: Options,
) -> Result<()> {
    disk.create_dir_all(dir, 0o700)?;
    sync_parent(cx, dir).await?;
    let unfinished = dir.join("0.tmp");
    let file = disk.open(&unfinished, OpenMode::Create { mode: 0o600 })?;
    let written = async {
        // Two members that were given the same directory must not replace each other's log.
        segment::lock(cx, &file).await?;
        if segment::exists(disk, dir)? {
            return Err(Error::AlreadyExists { dir: dir.to_owned() });
        }
        file.set_len(0)?;
        file.allocate(options.segment_size_bytes)?;
        file.write_at(0, batch.bytes())?;
        cx.sync_data(&file).await?;
        Ok(cx.rename(&unfinished, &dir.join(SegmentName::FIRST.to_string())).await?)
    }
    .await;
    if matches!(written, Err(Error::Disk(_))) {
        // The disk may be full. What cannot be removed now is reused by the next attempt.
        let _ = disk.remove_file(&unfinished);
    }
    written?;
    Ok(cx.sync_dir(dir).await?)
}

async fn sync_parent(cx: &Cx, dir: &Path) -> vfs::Result<()> {
    match cx.sync_dir(parent(dir)).await {
        // An unreadable parent means that the operator created `dir`.
        Err(error) if error.kind == ErrorKind::PermissionDenied => Ok(()),
        synced => synced,
    }
}

pub(crate) fn remove_if_present(disk: &dyn Disk, path: &Path) -> vfs::Result<()> {
    match disk.remove_file(path) {
        Err(error) if error.kind != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn parent(dir: &Path) -> &Path {
    dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
