//! Follows the committed entries of a WAL while it is appended to, cut and purged.

use crate::error::{Error, Result};
use crate::reader::{Next, Reader, Record};
use crate::record::Kind;
use crate::scrub::Synced;
use crate::segment::{Segment, SegmentName};
use proto::raftpb::{Entry, HardState};
use proto::walpb;
use std::collections::VecDeque;
use std::path::Path;
use types::{LogIndex, Term};
use vfs::Disk;

/// Bytes read at a time.
const STEP_BYTES: u64 = 1 << 20;

/// What a [`Tail`] yields, in index order.
#[derive(Clone, Debug, PartialEq)]
pub enum Committed {
    /// The next entry.
    Entry(Entry),
    /// The WAL lacks the entries up to this index, as after a snapshot from the leader.
    Gap(u64),
}

/// A position in a WAL. It keeps no file open, so it never delays a purge.
#[derive(Debug)]
pub struct Tail {
    /// Segment, offset and running CRC.
    place: (SegmentName, u64, u32),
    /// Consecutive entries that may still be overwritten.
    pending: VecDeque<Entry>,
    ready: VecDeque<Committed>,
    /// The last index that went into `ready`.
    released: u64,
}

impl Tail {
    /// Starts before the first index of `segment`.
    pub fn new(segment: SegmentName) -> Self {
        let released = segment.first_index.0.saturating_sub(1);
        Self { place: (segment, 0, 0), pending: VecDeque::new(), ready: VecDeque::new(), released }
    }

    /// Starts after the last index of `synced`, without reading what precedes it.
    pub fn after(synced: Synced) -> Self {
        let place = (synced.segment, synced.offset, synced.crc);
        Self { place, released: synced.last_index.0, ..Self::new(synced.segment) }
    }

    /// Whether the segment being read is no longer written to, and so may be purged.
    pub fn is_in_closed_segment(&self, until: Synced) -> bool {
        self.place.0 < until.segment
    }

    /// The next item, if it is fsynced and committed. `applied` is any committed entry: the WAL's own commit index lags.
    ///
    /// # Errors
    /// The segment is purged, corrupt or unreadable. The position is of no further use.
    pub fn next(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        until: Synced,
        applied: (LogIndex, Term),
    ) -> Result<Option<Committed>> {
        while self.ready.is_empty() {
            // An entry of the same term is in the same leader's log, and so are all before it.
            let last = self.pending.back().map_or(0, |entry| entry.index).min(applied.0.0);
            if self.term_of(last) == Some(applied.1.0) {
                self.release(last);
            } else if self.is_before(until) {
                self.read(disk, dir, until)?;
            } else {
                break;
            }
        }
        Ok(self.ready.pop_front())
    }

    fn is_before(&self, until: Synced) -> bool {
        (self.place.0, self.place.1) < (until.segment, until.offset)
    }

    fn read(&mut self, disk: &dyn Disk, dir: &Path, until: Synced) -> Result<()> {
        let (name, start, crc) = self.place;
        let gone = Error::NoSegment { dir: dir.to_owned(), index: LogIndex(self.released + 1) };
        let mut segments = vec![Segment::open_to_read(disk, dir, name)?];
        if name < until.segment {
            let next =
                crate::segments(disk, dir)?.into_iter().find(|next| next.sequence == name.sequence + 1);
            segments.push(Segment::open_to_read(disk, dir, next.ok_or_else(|| gone.clone())?)?);
        }
        let mut reader = Reader::new(&segments)?;
        reader.expect_no_torn_write();
        if start > 0 {
            reader.go_to(start, crc);
        }
        while self.place.0 == name && self.place.1 - start < STEP_BYTES && self.is_before(until) {
            let Next::Record(record) = reader.next()? else { return Err(gone) };
            self.take(&record)?;
            self.place = reader.place();
        }
        Ok(())
    }

    fn take(&mut self, record: &Record<'_>) -> Result<()> {
        match record.kind {
            Kind::Entry => {
                let entry: Entry = record.decode()?;
                while self
                    .pending
                    .pop_back_if(|last| Some(last.index) != entry.index.checked_sub(1))
                    .is_some()
                {}
                if entry.index > self.released {
                    self.pending.push_back(entry);
                }
            }
            Kind::State => self.release(record.decode::<HardState>()?.commit),
            Kind::Snapshot => {
                let walpb::Snapshot { index, term, .. } = record.decode()?;
                if index > self.released && self.term_of(index) != Some(term) {
                    self.pending.clear();
                    self.ready.push_back(Committed::Gap(index));
                    self.released = index;
                }
            }
            Kind::Metadata | Kind::Crc => {}
        }
        Ok(())
    }

    fn term_of(&self, index: u64) -> Option<u64> {
        let position = index.checked_sub(self.pending.front()?.index)?;
        Some(self.pending.get(usize::try_from(position).ok()?)?.term)
    }

    fn release(&mut self, commit: u64) {
        while let Some(entry) = self.pending.pop_front_if(|entry| entry.index <= commit) {
            if entry.index - 1 > self.released {
                self.ready.push_back(Committed::Gap(entry.index - 1));
            }
            self.released = entry.index;
            self.ready.push_back(Committed::Entry(entry));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Wal};
    use std::sync::Arc;
    use stdx::prng::Prng;
    use vfs::mem::MemDisk;
    use vfs::{Cx, Job, drive};

    async fn follow_a_random_log(cx: Cx, disk: Arc<dyn Disk>, seed: u64) {
        let (dir, mut random) = (Path::new("/wal"), Prng::new(seed));
        let (metadata, options) =
            (walpb::Metadata { node_id: 1, cluster_id: 1 }, Options { segment_size_bytes: 512 });
        let mut wal = Wal::create(&cx, &disk, dir, metadata, None, &[], options).await.unwrap();
        let (mut tail, mut expected, mut found) = (Tail::new(SegmentName::FIRST), Vec::new(), Vec::new());
        let (mut uncommitted, mut applied) = (Vec::<Entry>::new(), (0, 0));
        let mut state = HardState { term: 1, vote: 0, commit: 0 };
        let mut starts = Vec::new();
        for _ in 0..60 {
            starts.push(wal.synced());
            if random.chance(1, 4) {
                state.term += 1;
                uncommitted.truncate(random.below(3) as usize);
            }
            if random.chance(1, 15) {
                state.commit = applied.0;
                wal.save(&cx, Some(&state), &[]).await.unwrap();
                (state.term, state.commit) = (state.term + 1, applied.0 + 1 + random.below(5));
                applied = (state.commit, state.term);
                let snapshot = walpb::Snapshot {
                    index: applied.0,
                    term: applied.1,
                    conf_state: Some(Default::default()),
                };
                wal.save_snapshot(&cx, Some(&state), &snapshot).await.unwrap();
                uncommitted.clear();
                expected.push(Committed::Gap(applied.0));
            }
            let first = applied.0 + uncommitted.len() as u64 + 1;
            let entry =
                |index| Entry { index, term: state.term, data: Some("data".into()), ..Entry::default() };
            let entries: Vec<Entry> = (first..=first + random.below(3)).map(entry).collect();
            state.commit = if random.chance(1, 3) { applied.0 } else { state.commit };
            wal.save(&cx, Some(&state), &entries).await.unwrap();
            uncommitted.extend(entries);
            for entry in uncommitted.drain(..random.below(uncommitted.len() as u64 + 1) as usize) {
                applied = (entry.index, entry.term);
                expected.push(Committed::Entry(entry));
            }
            if random.chance(1, 4) {
                let applied = (LogIndex(applied.0), Term(applied.1));
                found.extend(std::iter::from_fn(|| tail.next(&*disk, dir, wal.synced(), applied).unwrap()));
                assert_eq!(found, expected, "seed {seed}");
            }
        }
        let applied = (LogIndex(applied.0), Term(applied.1));
        for start in starts {
            let mut tail = Tail::after(start);
            let found = std::iter::from_fn(|| tail.next(&*disk, dir, wal.synced(), applied).unwrap());
            let later = expected.iter().filter(|item| {
                let (Committed::Entry(Entry { index, .. }) | Committed::Gap(index)) = item;
                *index > start.last_index().0
            });
            assert!(found.eq(later.cloned()), "seed {seed}, {start:?}");
        }
    }

    #[test]
    fn exactly_the_committed_entries_are_yielded_across_overwrites_cuts_and_snapshots() {
        for seed in 0..200 {
            let disk = MemDisk::new();
            let shared: Arc<dyn Disk> = Arc::new(disk.clone());
            drive(&disk, Job::new(move |cx| follow_a_random_log(cx, shared, seed)));
        }
    }
}
