//! Replays WAL records into metadata, hard state and entries, and finds the valid snapshot records.

use crate::error::{Error, Result};
use crate::hole;
use crate::read_back::Overwrites;
use crate::reader::{End, Next, Reader, Record};
use crate::record::{Kind, is_mark};
use crate::segment::{self, Segment};
use crate::settle::SyncedPrefix;
use bytes::Bytes;
use proto::{raftpb, walpb};
use std::path::{Path, PathBuf};
use types::LogIndex;
use vfs::{Disk, Workers};

/// What a WAL holds from a snapshot on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replay {
    /// The bytes of the first METADATA record. They are the same in every segment, also in those to come.
    pub metadata: Bytes,
    /// `metadata` decoded: member and cluster.
    pub node: walpb::Metadata,
    /// The last STATE, zero if there is none. Its commit index may be older than what was committed: a commit index
    /// alone is not fsynced.
    pub hard_state: raftpb::HardState,
    /// The entries after the snapshot, consecutive, without those that were overwritten later.
    pub entries: Vec<raftpb::Entry>,
    /// The last entry with data that the snapshot covers, if the WAL leads from it to the snapshot.
    pub last_covered: Option<raftpb::Entry>,
    /// Whether the WAL has a SNAPSHOT record of the requested snapshot. A server starts without one; Go's tools fail.
    pub snapshot_found: bool,
    /// The index of the last entry or snapshot, whichever is higher.
    pub last_index: LogIndex,
    /// The torn write at the end, if there is one.
    pub torn: Option<TornTail>,
}

/// The remains of a write that a crash interrupted: no later record shows that it was fsynced, and so it was never acknowledged
/// (contract C3).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The segment.
    pub path: PathBuf,
    /// Where the remains start, in bytes.
    pub offset: u64,
    /// What was expected there.
    pub reason: String,
    /// The copy made of the segment before the remains were dropped; `None` if only read.
    pub copy: Option<PathBuf>,
}

/// Reads the WAL in `dir` from the snapshot `at` on, for tools: no lock, no repair.
///
/// # Errors
/// [`Error::NoSegment`], [`Error::SnapshotMismatch`], [`Error::Corrupt`], [`Error::Disk`]. A torn end is no error.
pub fn read_only(disk: &dyn Disk, dir: &Path, at: &walpb::Snapshot) -> Result<Replay> {
    let names = segment::select(disk, dir, LogIndex(at.index))?;
    let opened: Result<Vec<_>> =
        names.into_iter().map(|name| Segment::open_to_read(disk, dir, name)).collect();
    Ok(replay(&opened?, at, true)?.0)
}

/// Reads `segments` from the snapshot `at` on. The torn tail's `copy` is `None`.
///
/// A last SNAPSHOT record that no commit index covers is dropped: a crash has lost the STATE record that followed it. If it stayed, later
/// commits would make it valid, although the member never completed that snapshot.
pub(crate) fn replay(
    segments: &[Segment],
    at: &walpb::Snapshot,
    keeps_data: bool,
) -> Result<(Replay, End, SyncedPrefix, Overwrites)> {
    let mut reader = Reader::new(segments)?;
    let mut state = Collected::new(at);
    let (mut last_snapshot, mut overwrites) = (None, Overwrites::default());
    let (last, mut synced) = (&segments[segments.len() - 1], SyncedPrefix::default());
    let mut end = loop {
        let before = (reader.place(), state.last_index);
        match reader.next()? {
            Next::Record(record) => {
                last_snapshot = (record.kind == Kind::Snapshot).then_some(before);
                let (segment, offset, _) = reader.place();
                if segment == last.name {
                    synced.note(record.kind, offset);
                }
                state.take(record)?;
                state
                    .taken_index
                    .take()
                    .into_iter()
                    .for_each(|index| overwrites.note(index, (segment, offset)));
                state
                    .entries
                    .last_mut()
                    .filter(|_| !keeps_data)
                    .into_iter()
                    .for_each(|entry| entry.data = None);
            }
            Next::End(end) => break end,
        }
    };
    let last_entry = state.entries.last().map_or((at.index, at.term), |entry| (entry.index, entry.term));
    if hole::check(last, &end, &hole::Before { state: state.hard_state, last: last_entry })? {
        end.torn
            .get_or_insert_with(|| "expected a record, found zeros and then the rest of a write".to_owned());
    }
    if let Some(((segment, offset, crc), last_index)) = last_snapshot
        && segment == last.name
        && state.snapshot_index > state.hard_state.commit
    {
        (end.offset, end.crc, state.last_index) = (offset, crc, last_index);
    }
    state.debug_assert_invariants();
    let Some(metadata) = state.metadata else {
        return Err(last.corrupt(end.offset, "a METADATA record", "none"));
    };
    let torn = end.torn.as_ref().map(|reason| TornTail {
        path: last.file.path().to_owned(),
        offset: end.offset,
        reason: reason.clone(),
        copy: None,
    });
    let replay = Replay {
        node: state.node,
        metadata,
        hard_state: state.hard_state,
        entries: state.entries,
        last_covered: state.last_covered.filter(|_| state.term_there == Some(at.term)),
        snapshot_found: state.snapshot_found,
        last_index: LogIndex(state.last_index),
        torn,
    };
    Ok((replay, end, synced, overwrites))
}

/// The snapshots that the WAL in `dir` can be opened at, in the order written: all that the commit index of the last
/// STATE covers.
///
/// A later one may belong to a commit that was lost in a crash; its `.snap` file does not count either. Tolerates a
/// torn end, because it runs before the repair of [`crate::Wal::open`].
/// A corrupt or unreadable segment is an error only if every snapshot needs it; those that do are left out.
///
/// # Errors
/// [`Error::NoSegment`] without any segment, [`Error::Corrupt`], [`Error::Disk`].
pub fn valid_snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<walpb::Snapshot>> {
    valid_snapshots_on(Workers::default(), disk, dir)
}

/// As [`valid_snapshots`], with its errors, but reads the segments on `workers`.
pub(crate) fn valid_snapshots_on(
    workers: Workers,
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Vec<walpb::Snapshot>> {
    let names = segment::newest_run(disk, dir)?;
    if names.is_empty() {
        return Err(Error::NoSegment { dir: dir.to_owned(), index: LogIndex(0) });
    }
    let opened: Result<Vec<_>> =
        names.into_iter().map(|name| Segment::open_to_read(disk, dir, name)).collect();
    let opened = opened?;
    let (mut snapshots, mut commit) = (Vec::new(), 0);
    let mut last_failure = None;
    let found = workers.map(0..opened.len(), |first| snapshots_of_first(&opened[first..]));
    for (position, found) in found.into_iter().enumerate() {
        match found {
            Ok((more, last_commit)) => {
                snapshots.extend(more);
                commit = last_commit.unwrap_or(commit);
            }
            Err(error) => {
                snapshots.clear();
                last_failure = Some((&opened[position + 1..], error));
            }
        }
    }
    snapshots.retain(|snapshot| snapshot.index <= commit);
    if let Some((sound, error)) = last_failure {
        snapshots.retain(|snapshot| sound.iter().any(|segment| segment.name.first_index.0 <= snapshot.index));
        if snapshots.is_empty() {
            return Err(error);
        }
    }
    Ok(snapshots)
}

/// The newest of [`valid_snapshots`], with its errors; all zero if there is none. Reads only as far back as it has to, since a
/// log that is kept for a lagging member may be long.
pub fn newest_snapshot(workers: Workers, disk: &dyn Disk, dir: &Path) -> Result<walpb::Snapshot> {
    if let Some(snapshot) = search_backwards(disk, dir) {
        return Ok(snapshot);
    }
    let snapshots = valid_snapshots_on(workers, disk, dir)?;
    Ok(snapshots.into_iter().max_by_key(|snapshot| snapshot.index).unwrap_or_default())
}

/// The metadata at the head of the newest segment, without reading the rest. `None` after any error, which opening reports.
pub fn newest_metadata(disk: &dyn Disk, dir: &Path) -> Option<walpb::Metadata> {
    let name = segment::newest_run(disk, dir).ok()?.pop()?;
    let segments = [Segment::open_to_read(disk, dir, name).ok()?];
    let mut reader = Reader::new(&segments).ok()?;
    while let Next::Record(record) = reader.next().ok()? {
        if record.kind == Kind::Metadata {
            return record.decode().ok();
        }
    }
    None
}

/// What the newest segment shows about the end of a WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ending {
    /// It ends in a whole record and reserved space. Otherwise a crash has torn it, or it is truncated, or it was full and later
    /// segments are missing.
    pub is_clean: bool,
    /// It has marks, which only oxetcd writes.
    pub is_marked: bool,
}

/// Reads the newest segment in `dir`.
///
/// # Errors
/// [`Error::Corrupt`], [`Error::Disk`].
pub fn ending(disk: &dyn Disk, dir: &Path) -> Result<Ending> {
    let Some(name) = segment::segments(disk, dir)?.pop() else { return Ok(Ending::default()) };
    let segments = [Segment::open_to_read(disk, dir, name)?];
    let (mut reader, mut is_marked) = (Reader::new(&segments)?, false);
    loop {
        match reader.next()? {
            Next::Record(record) => is_marked |= record.kind == Kind::State && is_mark(&record.data),
            Next::End(end) => {
                return Ok(Ending {
                    is_clean: end.torn.is_none() && end.offset < segments[0].file.len()?,
                    is_marked,
                });
            }
        }
    }
}

/// Finds the newest valid snapshot, starting at the last segment. Returns `None` after any error, or if there is none.
fn search_backwards(disk: &dyn Disk, dir: &Path) -> Option<walpb::Snapshot> {
    let (mut opened, mut snapshots, mut commit) = (Vec::new(), Vec::new(), None);
    for name in segment::newest_run(disk, dir).ok()?.into_iter().rev() {
        opened.truncate(1);
        opened.insert(0, Segment::open_to_read(disk, dir, name).ok()?);
        let (earlier, last_commit) = snapshots_of_first(&opened).ok()?;
        snapshots.splice(..0, earlier);
        commit = commit.or(last_commit);
        let valid = snapshots.iter().filter(|snapshot| Some(snapshot.index) <= commit);
        // Earlier segments have no later snapshot, and opening at this one does not need them.
        if let Some(newest) = valid.max_by_key(|it| it.index).filter(|it| it.index >= name.first_index.0) {
            return Some(newest.clone());
        }
    }
    None
}

/// The snapshots and the last commit index in the first of `segments`. Reads into the second, which checks the CRC chain.
fn snapshots_of_first(segments: &[Segment]) -> Result<(Vec<walpb::Snapshot>, Option<u64>)> {
    let mut reader = Reader::new(segments)?;
    let (mut snapshots, mut commit) = (Vec::new(), None);
    while let Next::Record(record) = reader.next()?
        && reader.place().0 == segments[0].name
    {
        match record.kind {
            Kind::Snapshot => snapshots.push(record.decode()?),
            Kind::State => commit = Some(record.decode::<raftpb::HardState>()?.commit),
            Kind::Metadata | Kind::Entry | Kind::Crc => {}
        }
    }
    Ok((snapshots, commit))
}

/// The records so far.
///
/// Invariants: `entries` are consecutive from the one after the snapshot; their terms do not decrease.
struct Collected {
    at_index: u64,
    at_term: u64,
    metadata: Option<Bytes>,
    node: walpb::Metadata,
    hard_state: raftpb::HardState,
    entries: Vec<raftpb::Entry>,
    snapshot_found: bool,
    last_covered: Option<raftpb::Entry>,
    /// The term of the entry at `at_index`, if it was seen.
    term_there: Option<u64>,
    /// Nothing lies between the SNAPSHOT of index 0 and `entries`: Go's `etcdutl backup` writes them before their SNAPSHOT.
    is_backup: bool,
    last_index: u64,
    /// The index of the last SNAPSHOT record.
    snapshot_index: u64,
    /// The index of the last record, if that was an entry.
    taken_index: Option<u64>,
}

impl Collected {
    fn new(at: &walpb::Snapshot) -> Self {
        Self {
            at_index: at.index,
            at_term: at.term,
            metadata: None,
            node: walpb::Metadata::default(),
            hard_state: raftpb::HardState::default(),
            entries: Vec::new(),
            snapshot_found: false,
            last_covered: None,
            term_there: None,
            is_backup: false,
            last_index: at.index,
            snapshot_index: 0,
            taken_index: None,
        }
    }

    /// These hold for any file, because a record that would break them is an error.
    fn debug_assert_invariants(&self) {
        let is_in_place =
            |(entry, place): (&raftpb::Entry, u64)| entry.index.checked_sub(self.at_index) == Some(place);
        debug_assert!(
            self.entries.iter().zip(1..).all(is_in_place),
            "replayed entries follow the snapshot without a gap"
        );
        debug_assert!(
            self.entries.is_sorted_by_key(|entry| entry.term),
            "the terms of replayed entries never decrease"
        );
        debug_assert!(
            self.entries.last().is_none_or(|last| last.index <= self.last_index),
            "the last index covers all replayed entries"
        );
    }

    fn take(&mut self, record: Record<'_>) -> Result<()> {
        match record.kind {
            Kind::Metadata => self.take_metadata(record),
            Kind::Entry => self.take_entry(&record),
            Kind::State => self.take_state(&record),
            Kind::Snapshot => self.take_snapshot(&record),
            Kind::Crc => Ok(()),
        }
    }

    fn take_metadata(&mut self, record: Record<'_>) -> Result<()> {
        match &self.metadata {
            None => {
                self.node = record.decode()?;
                self.metadata = Some(record.data);
                Ok(())
            }
            // Compared as bytes because etcd does.
            Some(first) if *first == record.data => Ok(()),
            Some(first) => {
                Err(record.corrupt(format!("METADATA {first:02x?}"), format!("{:02x?}", record.data)))
            }
        }
    }

    fn take_entry(&mut self, record: &Record<'_>) -> Result<()> {
        let entry: raftpb::Entry = record.decode()?;
        if raftpb::EntryType::try_from(entry.r#type).is_err() {
            return Err(record.corrupt("an entry of type 0 to 2", format!("type {}", entry.r#type)));
        }
        check_index(record, entry.index)?;
        self.taken_index = Some(entry.index);
        if entry.index <= self.at_index {
            self.is_backup = false;
            self.term_there = (entry.index == self.at_index).then_some(entry.term);
            // Overwriting an entry discards all later ones. Go etcd keeps them in this case, although it discards them in others.
            self.entries.clear();
            self.last_index = self.at_index;
            self.last_covered.take_if(|covered| covered.index >= entry.index);
            if entry.data.as_ref().is_some_and(|data| !data.is_empty()) {
                self.last_covered = Some(entry);
            }
            return Ok(());
        }
        let position = entry.index - self.at_index - 1;
        if position > self.entries.len() as u64 {
            let next = self.at_index + 1 + self.entries.len() as u64;
            return Err(record
                .corrupt(format!("an entry of index {next} or lower"), format!("index {}", entry.index)));
        }
        self.entries.truncate(position as usize);
        let term_before = self.entries.last().map_or(0, |last| last.term);
        if entry.term < term_before {
            return Err(record.corrupt(
                format!("an entry of term {term_before} or higher"),
                format!("term {}", entry.term),
            ));
        }
        self.last_index = entry.index;
        self.entries.push(entry);
        Ok(())
    }

    fn take_state(&mut self, record: &Record<'_>) -> Result<()> {
        let state: raftpb::HardState = record.decode()?;
        let term_before = self.hard_state.term;
        if state.term < term_before {
            return Err(record.corrupt(
                format!("a hard state of term {term_before} or higher"),
                format!("term {}", state.term),
            ));
        }
        self.hard_state = state;
        Ok(())
    }

    fn take_snapshot(&mut self, record: &Record<'_>) -> Result<()> {
        let snapshot: walpb::Snapshot = record.decode()?;
        check_index(record, snapshot.index)?;
        self.last_index = self.last_index.max(snapshot.index);
        self.snapshot_index = snapshot.index;
        let is_backup = std::mem::replace(&mut self.is_backup, snapshot.index == 0);
        if snapshot.index == self.at_index {
            if snapshot.term != self.at_term {
                let (expected_term, found_term) = (self.at_term, snapshot.term);
                return Err(Error::SnapshotMismatch {
                    index: LogIndex(snapshot.index),
                    expected_term,
                    found_term,
                });
            }
            // Every WAL starts at index 0, so a snapshot there replaces nothing.
            if snapshot.index > 0
                && !self.snapshot_found
                && !is_backup
                && self.term_there != Some(snapshot.term)
            {
                // The snapshot came from a peer and replaced a Raft log that did not match it, so the earlier entries are void.
                self.entries.clear();
                self.last_index = self.at_index;
            }
            self.snapshot_found = true;
        }
        Ok(())
    }
}

/// Rejects the index `u64::MAX`, so that adding one to an index cannot overflow.
fn check_index(record: &Record<'_>, index: u64) -> Result<()> {
    if index == u64::MAX { Err(record.corrupt("a lower index", format!("index {index}"))) } else { Ok(()) }
}
