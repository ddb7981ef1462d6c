//! Reads entries back that are no longer in memory (contract C16).

use crate::error::Result;
use crate::reader::{Next, Reader};
use crate::record::Kind;
use crate::segment::{self, Segment, SegmentName};
use proto::raftpb::Entry;
use std::collections::VecDeque;
use std::path::Path;
use types::LogIndex;
use vfs::{Cx, Disk};

/// Records between two yields.
const STEP_RECORDS: usize = 500;
const SEGMENTS_AT_FIRST: usize = 3;
/// Several followers may catch up at once.
const PLACES_MAX: usize = 16;

/// Which entries to read.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The first one.
    pub from: LogIndex,
    /// The last one.
    pub until: LogIndex,
    /// Data bytes after which to stop; at least one entry is read.
    pub bytes_max: u64,
    /// The first index of each run of entries of one term, and the term; ascending. An entry of another term was
    /// overwritten later.
    pub terms: Vec<(u64, u64)>,
}

impl Wanted {
    fn term_of(&self, index: u64) -> Option<u64> {
        let runs = self.terms.partition_point(|(first, _)| *first <= index);
        self.terms.get(runs.checked_sub(1)?).map(|(_, term)| *term)
    }
}

/// Where entries were overwritten before the WAL was opened.
///
/// In Raft an index and a term identify an entry. But Go etcd's `--force-new-cluster` replaces the uncommitted entries by
/// others of the same term, and only their position tells them apart.
#[derive(Debug, Default)]
pub(crate) struct Overwrites {
    /// The first index of each, and where its record ends; ascending in both.
    starts: Vec<(u64, (SegmentName, u64))>,
    last_index: u64,
}

impl Overwrites {
    /// Takes the entries in the order in which they were written.
    pub(crate) fn note(&mut self, index: u64, ends_at: (SegmentName, u64)) {
        if index <= std::mem::replace(&mut self.last_index, index) {
            self.starts.truncate(self.starts.partition_point(|(first, _)| *first < index));
            self.starts.push((index, ends_at));
        }
    }

    fn has_replaced(&self, index: u64, ends_at: (SegmentName, u64)) -> bool {
        let covering = &self.starts[..self.starts.partition_point(|(first, _)| *first <= index)];
        covering.last().is_some_and(|(_, start)| ends_at < *start)
    }
}

/// The position at which a read ended. A later read can resume there: the WAL is append-only, so later entries always follow it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResumePoint {
    /// The index after the last entry that was read.
    next: LogIndex,
    segment: SegmentName,
    offset: u64,
    crc: u32,
}

/// Reads the `wanted` entries from the WAL in `dir`, which must not be written meanwhile. Returns fewer if the WAL ends earlier, and none
/// if the first was purged.
///
/// `places` holds the positions at which recent reads ended, and receives that of this read. Resuming at one avoids scanning a whole
/// segment for the first entry.
///
/// # Errors
/// [`crate::Error::Corrupt`], [`crate::Error::Disk`], or [`crate::Error::NoSegment`] if the first entry is in none.
pub(crate) async fn read_back(
    cx: &Cx,
    disk: &dyn Disk,
    dir: &Path,
    wanted: &Wanted,
    overwrites: &Overwrites,
    places: &mut VecDeque<ResumePoint>,
) -> Result<Vec<Entry>> {
    let mut names = segment::select(disk, dir, wanted.from)?;
    let last = places.iter().copied().filter(|last| last.next <= wanted.from).max_by_key(|last| last.next);
    let known = last.and_then(|last| Some((last, names.iter().position(|name| *name == last.segment)?)));
    if let Some((_, position)) = known {
        names.drain(..position);
    }
    // A long WAL has too many to open at once, and a read rarely passes the second.
    let (mut segments, mut wanted_segments) = (Vec::new(), SEGMENTS_AT_FIRST);
    loop {
        for name in names.iter().take(wanted_segments).skip(segments.len()) {
            segments.push(Segment::open_to_read(disk, dir, *name)?);
        }
        let (entries, place, is_complete) =
            read_from(cx, &segments, known.map(|(last, _)| last), wanted, overwrites).await?;
        if is_complete || segments.len() == names.len() {
            places.extend(place);
            places.drain(..places.len().saturating_sub(PLACES_MAX));
            return Ok(entries);
        }
        wanted_segments *= 2;
    }
}

/// Also returns where the entries end, and whether that is before the end of `segments`.
async fn read_from(
    cx: &Cx,
    segments: &[Segment],
    start: Option<ResumePoint>,
    wanted: &Wanted,
    overwrites: &Overwrites,
) -> Result<(Vec<Entry>, Option<ResumePoint>, bool)> {
    let mut reader = Reader::new(segments)?;
    if let Some(start) = start {
        reader.go_to(start.offset, start.crc);
    }
    let mut entries: Vec<Entry> = Vec::new();
    let (mut bytes, mut records, mut place) = (0, 0, None);
    while let Next::Record(record) = reader.next()? {
        records += 1;
        if records % STEP_RECORDS == 0 {
            cx.yield_now().await;
        }
        if record.kind != Kind::Entry {
            continue;
        }
        let entry: Entry = record.decode()?;
        let next = wanted.from.0 + entries.len() as u64;
        let (segment, offset, crc) = reader.place();
        let is_wanted = entry.index == next && wanted.term_of(next) == Some(entry.term);
        if !is_wanted || overwrites.has_replaced(next, (segment, offset)) {
            continue;
        }
        bytes += entry.data.as_ref().map_or(0, |data| data.len() as u64);
        if next > wanted.until.0 || bytes > wanted.bytes_max && !entries.is_empty() {
            return Ok((entries, place, true));
        }
        entries.push(entry);
        place = Some(ResumePoint { next: LogIndex(next).next(), segment, offset, crc });
        if next == wanted.until.0 {
            return Ok((entries, place, true));
        }
    }
    Ok((entries, place, false))
}
