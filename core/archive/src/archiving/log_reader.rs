//! Committed entries by index, from the member's own WAL.

use crate::archiving::feed::Feed;
use crate::format::name::Link;
use crate::format::segment::ENTRIES_MAX;
use crate::store::{StoreError, StoreResult};
use proto::raftpb::Entry;
use std::collections::VecDeque;
use std::sync::Arc;
use vfs::Disk;
use wal::{Committed, Synced, Tail};

/// A segment ends with the entry that reaches this size.
const SEGMENT_BYTES: usize = 4 << 20;
/// Five times the maximum lag, at one per step.
const BOOKMARKS_MAX: usize = 256;

/// The result of a seek.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seek {
    Found(Link),
    /// The entry is not fsynced yet.
    Later,
    /// The WAL no longer has the entries that follow it.
    Gone,
}

pub(crate) struct LogReader {
    disk: Arc<dyn Disk>,
    feed: Arc<Feed>,
    tail: Option<Tail>,
    at: Link,
    /// Recent ends of the WAL, oldest first. With them a seek skips what another member has archived.
    bookmarks: VecDeque<Synced>,
}

impl LogReader {
    pub fn new(disk: Arc<dyn Disk>, feed: Arc<Feed>) -> Self {
        Self { disk, feed, tail: None, at: Link::default(), bookmarks: VecDeque::new() }
    }

    /// Remembers where the WAL ends now.
    pub fn bookmark(&mut self) {
        let end = self.feed.wal().map(|wal| wal.synced());
        self.bookmarks.extend(end.filter(|end| self.bookmarks.back() != Some(end)));
        if self.bookmarks.len() > BOOKMARKS_MAX {
            self.bookmarks.pop_front();
        }
    }

    /// Whether the next entries may be purged soon.
    pub fn is_in_closed_segment(&self) -> bool {
        self.tail
            .as_ref()
            .zip(self.feed.wal())
            .is_some_and(|(tail, wal)| tail.is_in_closed_segment(wal.synced()))
    }

    /// Moves to just after the entry `index`.
    pub fn seek(&mut self, index: u64) -> StoreResult<Seek> {
        if let Some(found) = self.jump(index)? {
            return Ok(found);
        }
        if self.tail.is_some() && self.at.index <= index {
            let found = self.advance(index, &mut |_| true)?;
            if found != Seek::Gone {
                return Ok(found);
            }
        }
        let Some(wal) = self.feed.wal() else { return Ok(Seek::Later) };
        let segments = wal::segments(&*self.disk, wal.dir()).map_err(|error| unreadable(&error))?;
        let nearest = segments.iter().rposition(|segment| segment.first_index.0.saturating_sub(1) <= index);
        let Some(nearest) = nearest else { return Ok(Seek::Gone) };
        let mut from = |segment: wal::SegmentName| {
            self.tail = Some(Tail::new(segment));
            self.at = Link { index: segment.first_index.0.saturating_sub(1), hash: 0 };
            self.advance(index, &mut |_| true)
        };
        match from(segments[nearest])? {
            // The last request is in the segment before.
            Seek::Found(Link { hash: 0, .. }) if nearest > 0 => match from(segments[nearest - 1])? {
                Seek::Found(link) => Ok(Seek::Found(link)),
                _ => from(segments[nearest]),
            },
            found => Ok(found),
        }
    }

    /// Seeks from the last bookmark before `index`, if that is ahead. Moves only if it finds the hash.
    fn jump(&mut self, index: u64) -> StoreResult<Option<Seek>> {
        let nearest = self.bookmarks.iter().rfind(|bookmark| bookmark.last_index().0 < index);
        let Some(&bookmark) = nearest.filter(|bookmark| bookmark.last_index().0 > self.at.index) else {
            return Ok(None);
        };
        let mut ahead = Self::new(self.disk.clone(), self.feed.clone());
        (ahead.tail, ahead.at.index) = (Some(Tail::after(bookmark)), bookmark.last_index().0);
        Ok(match ahead.advance(index, &mut |_| true)? {
            // The hash covers the last request, which may precede the bookmark.
            Seek::Found(Link { hash: 0, .. }) | Seek::Gone => None,
            Seek::Later => Some(Seek::Later),
            found => {
                (self.tail, self.at) = (ahead.tail, ahead.at);
                Some(found)
            }
        })
    }

    /// A segment's worth of the entries after `from` up to `until`, with the link of the last; `None` if they are gone.
    pub fn read(&mut self, from: Link, until: u64) -> StoreResult<Option<(Vec<Entry>, Link)>> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        let mut found = self.seek(from.index)?;
        let mut end = from;
        if let Seek::Found(_) = found {
            self.at = from;
            found = self.advance(until, &mut |item| {
                let Some((entry, link)) = item else { return false };
                bytes += entry.data.as_ref().map_or(0, bytes::Bytes::len);
                entries.push(entry);
                end = link;
                bytes < SEGMENT_BYTES && entries.len() < ENTRIES_MAX
            })?;
        }
        let is_gone = entries.is_empty() && (found == Seek::Gone || self.at.index > from.index);
        Ok((!is_gone).then_some((entries, end)))
    }

    /// Reads up to `index`, or until `take` returns false. It gets each entry, and `None` for a gap.
    fn advance(
        &mut self,
        index: u64,
        take: &mut dyn FnMut(Option<(Entry, Link)>) -> bool,
    ) -> StoreResult<Seek> {
        let (Some(wal), Some(mut tail)) = (self.feed.wal(), self.tail.take()) else { return Ok(Seek::Later) };
        let (applied, synced) = (self.feed.applied(), wal.synced());
        let mut wants_more = true;
        while wants_more && self.at.index < index {
            wants_more = match tail.next(&*self.disk, wal.dir(), synced, applied) {
                Ok(Some(Committed::Entry(entry))) => {
                    self.at = self.at.after(&entry);
                    take(Some((entry, self.at)))
                }
                Ok(Some(Committed::Gap(index))) => {
                    self.at = Link { index, hash: 0 };
                    take(None)
                }
                Ok(None) => false,
                Err(wal::Error::Disk(error)) if error.kind != vfs::ErrorKind::NotFound => {
                    return Err(unreadable(&error));
                }
                // Purged, or corrupt, which the scrub reports and repairs.
                Err(_) => return Ok(Seek::Gone),
            };
        }
        self.tail = Some(tail);
        Ok(match self.at.index.cmp(&index) {
            std::cmp::Ordering::Less => Seek::Later,
            std::cmp::Ordering::Equal => Seek::Found(self.at),
            std::cmp::Ordering::Greater => Seek::Gone,
        })
    }
}

fn unreadable(error: &dyn std::fmt::Display) -> StoreError {
    StoreError::Failed(format!("cannot read the WAL: {error}"))
}
