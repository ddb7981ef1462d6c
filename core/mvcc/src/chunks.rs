//! Reads a range in chunks, for `RangeStream`. Each chunk is sent before the next is built.

use crate::Result;
use crate::answer::{Pairs, RangeAnswer, RecordLocation};
use crate::budget::Budget;
use crate::index::{Found, KeyRange, Scan, SplitKey};
use crate::key_pair::KeyPair;
use crate::range::STEP_BYTES_MAX;
use crate::view::View;
use bytes::Bytes;
use proto::etcdserverpb::RangeRequest;
use std::collections::VecDeque;
use std::ops::ControlFlow;

/// A chunked read of a range at one revision, in key order. It holds no view between steps, so a slow client pins no pages. A compaction
/// beyond its revision fails it.
pub struct RangeChunks {
    request: RangeRequest,
    scan: Scan,
    revision: i64,
    /// Whether the read cannot restart after a compaction: the request named its revision, or a chunk was already returned.
    is_explicit: bool,
    /// KVs that the response may have.
    limit: usize,
    /// Keys in the range, as far as it was read.
    count: usize,
    /// KVs of all chunks, the open one included.
    taken: usize,
    /// KVs of the open chunk.
    in_chunk: usize,
    /// Records that are to be copied into the open chunk.
    places: VecDeque<RecordLocation>,
    pairs: Pairs,
    /// The first KV of the next chunk: the open one is not the last.
    ahead: Option<(Bytes, Found)>,
}

/// How large a chunk may become.
#[derive(Clone, Copy, Debug)]
pub struct ChunkLimits {
    /// KVs in it, at least one.
    pub keys: usize,
    /// The size in bytes at which a chunk ends. Its last KV may exceed it.
    pub bytes: usize,
}

/// A part of a response.
#[derive(Clone, Debug)]
pub enum RangeChunk {
    /// KVs only; more follow.
    Pairs(RangeAnswer),
    /// The last KVs, with `count` and `more` of the whole response.
    Last(RangeAnswer),
}

impl RangeChunks {
    /// Starts the read that `request` asks for, at the revision of `view` if it names none. Order and filters of the
    /// request are not looked at.
    ///
    /// # Errors
    /// [`crate::Error::FutureRevision`], [`crate::Error::Compacted`].
    pub fn new(view: &View, request: RangeRequest) -> Result<Self> {
        let revision = view.read_revision(request.revision)?;
        Ok(Self {
            scan: Scan::new(KeyRange::new(&request.key, &request.range_end), revision),
            revision,
            is_explicit: request.revision > 0,
            limit: usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX),
            count: 0,
            taken: 0,
            in_chunk: 0,
            places: VecDeque::new(),
            pairs: Pairs::default(),
            ahead: None,
            request,
        })
    }

    /// Continues on the newest `view` until `budget` is spent, and returns a chunk once it is complete. Do not call it after the last
    /// chunk.
    ///
    /// # Errors
    /// [`crate::Error::Compacted`] if a compaction has passed the revision; [`crate::Error::Overtaken`] instead before the first chunk of a
    /// read that named no revision. `Error::Outlived` if `view` is older than the revision. [`crate::Error::Backend`] if a record cannot be
    /// read.
    pub fn advance(
        &mut self,
        view: &View,
        limits: ChunkLimits,
        budget: &mut Budget,
    ) -> Result<Option<RangeChunk>> {
        // A repaired member may still be replaying: records that it lacks are not corruption.
        if view.revision < self.revision {
            return Err(crate::Error::Outlived);
        }
        // If this check passes, the view has all records at the revision: later compactions do not change its pages.
        view.check_not_compacted(self.revision, self.is_explicit)?;
        while !budget.is_spent() {
            if self.ahead.is_none() && !self.scan.is_done() {
                self.gather(view, limits, budget)?;
            } else if self.places.is_empty() {
                return self.close().map(Some);
            } else if self.pairs.len() >= limits.bytes {
                return Ok(Some(RangeChunk::Pairs(self.take_pairs())));
            } else {
                let before = self.pairs.len();
                let Some(revisions) =
                    budget.next_batch(&view.data, self.places.iter(), limits.bytes - before)
                else {
                    break;
                };
                view.data.with_each(&revisions, |value| self.pairs.push_stored(value))?;
                self.places.drain(..revisions.len());
                budget.spend(revisions.len(), self.pairs.len() - before);
            }
        }
        Ok(None)
    }

    /// One step through the index.
    fn gather(&mut self, view: &View, limits: ChunkLimits, budget: &mut Budget) -> Result<()> {
        let (mut copied, mut added) = (0, Ok(()));
        let mut scan = self.scan.clone();
        let seen = scan.step(&view.index, budget.keys(), |key, found| {
            self.count += 1;
            if self.request.count_only || self.taken == self.limit {
                return ControlFlow::Continue(());
            }
            copied += key.len();
            if self.in_chunk >= limits.keys.max(1) || self.pairs.len() >= limits.bytes {
                self.ahead = Some((key.to_bytes(), found));
                return ControlFlow::Break(());
            }
            added = self.add(key, &found);
            if added.is_ok() && copied < STEP_BYTES_MAX {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        self.scan = scan;
        budget.spend(seen, copied);
        added?;
        view.check_not_compacted(self.revision, self.is_explicit)
    }

    /// Adds a KV to the open chunk.
    fn add(&mut self, key: SplitKey<'_>, found: &Found) -> Result<()> {
        self.taken += 1;
        self.in_chunk += 1;
        if self.request.keys_only {
            KeyPair::new(key, found, 0).append_to(&mut self.pairs);
        } else {
            self.places.push_back(RecordLocation::of(found));
        }
        Ok(())
    }

    /// Ends the open chunk, which is complete.
    fn close(&mut self) -> Result<RangeChunk> {
        let answer = self.take_pairs();
        self.in_chunk = 0;
        if let Some((key, found)) = self.ahead.take() {
            self.add(SplitKey::whole(&key), &found)?;
            return Ok(RangeChunk::Pairs(answer));
        }
        let more = !self.request.count_only && self.count > self.taken;
        let count = i64::try_from(self.count).unwrap_or(i64::MAX);
        Ok(RangeChunk::Last(RangeAnswer { more, count, ..answer }))
    }

    fn take_pairs(&mut self) -> RangeAnswer {
        self.is_explicit = true;
        RangeAnswer { pairs: std::mem::take(&mut self.pairs), ..RangeAnswer::default() }
    }
}
