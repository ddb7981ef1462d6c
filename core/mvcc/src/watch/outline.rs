//! Where the events of one response are in the history. An outline stands for them while a client has no room, or if they are
//! too large to keep in memory. It holds no view, so it pins no pages.

use crate::watch::Wants;
use crate::watch::event::{self, Batch, Builder};
use crate::watch::record::Record;
use crate::{KeyRange, Result, View};
use std::ops::{ControlFlow, Range};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use types::Revision;

/// The places and sizes of events, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Runs(Vec<Run>);

/// Records of one revision, of which the first and the last have an event. A run is at most a piece, or else one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    first: Revision,
    /// The sub revisions that it spans.
    records: usize,
    events: usize,
    /// Of the encoded events.
    bytes: usize,
}

impl Runs {
    /// Notes an event of `bytes`, which follows all others.
    pub fn push(&mut self, revision: Revision, bytes: usize) {
        if let Some(run) = self.0.last_mut().filter(|run| run.first.main == revision.main) {
            let records = usize::try_from(revision.sub - run.first.sub + 1).unwrap_or(usize::MAX);
            if records <= PIECE_RECORDS_MAX.min(run.records + GAP_MAX) && run.bytes + bytes <= PIECE_BYTES_MAX
            {
                *run = Run { records, events: run.events + 1, bytes: run.bytes + bytes, ..*run };
                return;
            }
        }
        self.0.push(Run { first: revision, records: 1, events: 1, bytes });
    }

    /// Appends the events of later revisions.
    pub fn append(&mut self, later: &Self) {
        self.0.extend_from_slice(&later.0);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of revisions that have an event.
    pub fn revisions(&self) -> usize {
        self.0.chunk_by(|one, next| one.first.main == next.first.main).count()
    }

    pub fn is_one_revision(&self) -> bool {
        self.0.first().map(|run| run.first.main) == self.0.last().map(|run| run.first.main)
    }

    /// Of the encoded events.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(|run| run.bytes).sum()
    }

    /// Whether every record has an event. Equal runs then have equal events, whatever range selected them.
    pub fn is_dense(&self) -> bool {
        self.0.iter().all(|run| run.records == run.events)
    }
}

/// The events of a response, which are encoded on demand. Watchers that share an outline share the encoded events too.
#[derive(Debug)]
pub(crate) struct Outline {
    range: KeyRange,
    wants: Wants,
    runs: Vec<Run>,
    /// One piece if the events are sent at once. Never empty.
    pieces: Vec<Piece>,
}

/// Events that are encoded in one step (contract C9).
#[derive(Debug)]
struct Piece {
    runs: Range<usize>,
    bytes: usize,
    /// The encoded events, while a stream still has them.
    encoded: Mutex<Weak<Batch>>,
}

impl Outline {
    /// The events at `runs`, which is not empty, for watchers of `range`. `encoded` has them all.
    pub fn new(range: KeyRange, wants: Wants, Runs(runs): Runs, encoded: Option<&Arc<Batch>>) -> Self {
        let is_whole = runs.iter().map(|run| run.bytes).sum::<usize>() <= WHOLE_BYTES_MAX
            && runs.iter().map(|run| run.records).sum::<usize>() <= PIECE_RECORDS_MAX;
        let mut pieces: Vec<Piece> = Vec::new();
        let mut records = 0;
        for (number, run) in runs.iter().enumerate() {
            records += run.records;
            match pieces.last_mut() {
                Some(last)
                    if is_whole
                        || records <= PIECE_RECORDS_MAX && last.bytes + run.bytes <= PIECE_BYTES_MAX =>
                {
                    last.runs.end += 1;
                    last.bytes += run.bytes;
                }
                _ => {
                    records = run.records;
                    let encoded = encoded.filter(|_| is_whole).map_or_default(Arc::downgrade).into();
                    pieces.push(Piece { runs: number..number + 1, bytes: run.bytes, encoded });
                }
            }
        }
        Self { range, wants, runs, pieces }
    }

    /// The revision of the first event.
    pub fn first_revision(&self) -> i64 {
        self.runs[0].first.main
    }

    /// The bytes of each piece, as they were when the history was first read.
    pub fn piece_lens(&self) -> impl ExactSizeIterator<Item = usize> {
        self.pieces.iter().map(|piece| piece.bytes)
    }

    /// How many events the piece with this `number` has.
    pub fn events_in(&self, number: usize) -> usize {
        self.runs[self.pieces[number].runs.clone()].iter().map(|run| run.events).sum()
    }

    /// As [`Batch::fragments`], but a fragment has whole pieces.
    pub fn fragments(&self, bytes_max: usize) -> Vec<Range<usize>> {
        let ends = self.piece_lens().scan(0, |end, bytes| {
            *end += bytes;
            Some(*end)
        });
        event::fragments(ends, bytes_max)
    }

    /// The events of the piece with this `number`, and the cost of encoding them in units of [`super::effort`].
    ///
    /// # Errors
    /// The backend is unreadable or corrupt.
    pub fn encode(&self, number: usize, view: &View) -> Result<(Arc<Batch>, usize)> {
        let piece = &self.pieces[number];
        let mut encoded = piece.encoded.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(batch) = encoded.upgrade() {
            return Ok((batch, 0));
        }
        let runs = &self.runs[piece.runs.clone()];
        let mut events = Builder::with_capacity(self.events_in(number), piece.bytes);
        for run in runs {
            self.encode_run(run, view, &mut events)?;
        }
        let batch = events.finish();
        *encoded = Arc::downgrade(&batch);
        Ok((batch, super::effort::of_records(runs.iter().map(|run| run.records).sum(), piece.bytes)))
    }

    fn encode_run(&self, run: &Run, view: &View, events: &mut Builder) -> Result<()> {
        let last = Revision::new(run.first.main, run.first.sub + run.records as i64 - 1);
        let mut outcome = Ok(());
        view.data().scan(run.first, &mut |key, value| {
            let Some(record) = Record::of(key, value) else { return ControlFlow::Continue(()) };
            if record.revision <= last {
                outcome = record.head(view).map(|head| {
                    let mut event = record.event(&head, view);
                    if self.range.contains(head.key) && event.is_wanted(self.wants) {
                        event.write(self.wants, events);
                    }
                });
            }
            if outcome.is_ok() && record.revision < last {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        outcome
    }
}

/// The most bytes of events that are encoded at once. Only a single revision, such as a range deletion, can have more.
pub(crate) const WHOLE_BYTES_MAX: usize = 4 << 20;
/// Less than the smallest fragment.
const PIECE_BYTES_MAX: usize = 256 << 10;
const PIECE_RECORDS_MAX: usize = 1024;
/// A run continues across fewer records without an event, so that scattered events do not take a run each.
const GAP_MAX: usize = 16;
