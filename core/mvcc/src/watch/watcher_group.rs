//! A group of watchers that need the same revision next, and so share one read of history.

use crate::watch::event::{Batch, Builder};
use crate::watch::lane::Mode;
use crate::watch::outline::{Runs, WHOLE_BYTES_MAX};
use crate::watch::plan::Plan;
use crate::watch::ranges::Ranges;
use crate::watch::record::Record;
use crate::watch::{Spec, StreamId, Wants, effort};
use crate::{Result, View};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use types::Revision;

/// A watcher's number in its hub.
pub(crate) type WatcherId = u64;

/// Watchers that need the same revision next.
#[derive(Debug)]
pub(crate) struct WatcherGroup {
    /// The revision that all of them need next.
    pub next: i64,
    /// The stream whose lane it is in; `None` in the shared lane.
    pub owner: Option<StreamId>,
    pub mode: Mode,
    interests: Vec<Interest>,
    /// Unused indexes of `interests`.
    free: Vec<u32>,
    ranges: Ranges,
    plan: Plan,
    watchers: usize,
    watchers_by_stream: BTreeMap<StreamId, usize>,
    /// Records, spans and interests examined since [`Self::take_work`].
    work: usize,
    /// The interests that have events in the current piece of history.
    touched: Vec<u32>,
    /// Scratch buffer for the interests that match one key.
    found: Vec<u32>,
    /// The piece that a step has left unfinished.
    reading: Option<Reading>,
}

/// Watchers with the same range and options, which share their encoded events.
#[derive(Debug)]
struct Interest {
    wants: Wants,
    watchers: BTreeSet<WatcherId>,
    /// Where its events of the current piece are.
    runs: Runs,
    /// Those events, unless they are to be encoded on demand.
    events: Option<Builder>,
}

/// The events that a piece has for one interest.
pub(crate) struct Selected {
    pub runs: Runs,
    /// `None` if they were not kept.
    pub batch: Option<Arc<Batch>>,
}

/// A piece of history that is being read.
#[derive(Clone, Copy, Debug)]
struct Reading {
    next: Revision,
    until: i64,
    /// The revision of the last record.
    last: i64,
    /// Of the events of all interests, and of those among them that are in memory.
    event_bytes: usize,
    kept_bytes: usize,
    /// Whether it has events from before `last`.
    is_merged: bool,
    scanned_before: Scanned,
}

impl Reading {
    fn new(first: i64, until: i64, scanned_before: Scanned) -> Self {
        let next = Revision::new(first, 0);
        Self { next, until, last: 0, event_bytes: 0, kept_bytes: 0, is_merged: false, scanned_before }
    }

    fn is_oversized(&self) -> bool {
        self.is_merged && self.event_bytes > MERGED_BYTES_MAX
    }
}

/// How much history a turn has read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Scanned {
    records: usize,
    /// Of the records and their events.
    bytes: usize,
}

impl Scanned {
    pub fn is_enough(self) -> bool {
        self.records >= RECORDS_MAX || self.bytes >= BYTES_MAX
    }
}

impl WatcherGroup {
    /// An empty group that needs revision `next`.
    pub fn new(next: i64, owner: Option<StreamId>, mode: Mode) -> Self {
        Self {
            next,
            owner,
            mode,
            interests: Vec::new(),
            free: Vec::new(),
            ranges: Ranges::default(),
            plan: Plan::default(),
            watchers: 0,
            watchers_by_stream: BTreeMap::new(),
            work: 0,
            touched: Vec::new(),
            found: Vec::new(),
            reading: None,
        }
    }

    /// Number of watchers.
    pub fn len(&self) -> usize {
        self.watchers
    }

    /// Whether its watchers are synced, and do not wait for their client.
    pub fn keeps_up(&self) -> bool {
        self.mode == Mode::Synced && self.owner.is_none()
    }

    /// Number of watchers of one stream.
    pub fn len_of(&self, stream: StreamId) -> usize {
        self.watchers_by_stream.get(&stream).copied().unwrap_or(0)
    }

    /// The group's part of [`crate::watch::Hub::work`] since the last call.
    pub fn take_work(&mut self) -> u64 {
        std::mem::take(&mut self.work) as u64
    }

    /// Adds a watcher.
    pub fn add(&mut self, id: WatcherId, stream: StreamId, spec: &Spec) {
        let (range, wants) = (&spec.range, spec.wants);
        let same = self.ranges.of(range).iter().copied();
        let known = same.into_iter().find(|number| self.interests[*number as usize].wants == wants);
        let number = known.unwrap_or_else(|| {
            self.plan.forget();
            let interest = Interest { wants, watchers: BTreeSet::new(), runs: Runs::default(), events: None };
            let number = if let Some(number) = self.free.pop() {
                self.interests[number as usize] = interest;
                number
            } else {
                self.interests.push(interest);
                u32::try_from(self.interests.len() - 1).expect("memory ends before the numbers do")
            };
            self.ranges.insert(range, number);
            number
        });
        if self.interests[number as usize].watchers.insert(id) {
            self.watchers += 1;
            *self.watchers_by_stream.entry(stream).or_default() += 1;
        }
    }

    /// Takes a watcher out.
    pub fn remove(&mut self, id: WatcherId, stream: StreamId, spec: &Spec) {
        let (range, wants) = (&spec.range, spec.wants);
        let same = self.ranges.of(range).iter().copied();
        let known = same.into_iter().find(|number| self.interests[*number as usize].wants == wants);
        let Some(number) = known else { return };
        let interest = &mut self.interests[number as usize];
        if interest.watchers.remove(&id)
            && let Some(count) = self.watchers_by_stream.get_mut(&stream)
        {
            self.watchers -= 1;
            *count -= 1;
            if *count == 0 {
                self.watchers_by_stream.remove(&stream);
            }
        }
        if interest.watchers.is_empty() {
            self.ranges.remove(range, number);
            self.free.push(number);
        }
    }

    /// All watchers of the group.
    pub fn watchers(&self) -> impl Iterator<Item = WatcherId> {
        // Unused interests have no watchers, so they need no filtering.
        self.interests.iter().flat_map(|interest| &interest.watchers).copied()
    }

    /// Asks the key index which revisions through `until` have events. Returns whether [`Self::upcoming`] has changed.
    pub fn plan(&mut self, view: &View, until: i64) -> bool {
        self.plan.extend(view, &self.ranges, self.next, until)
    }

    /// The revisions that the next piece probably reads, if the last one began at `from`.
    pub fn upcoming(&mut self, from: i64, until: i64) -> Vec<i64> {
        match self.plan.next_window(from, self.next) {
            Some(planned) => planned.to_vec(),
            None => (self.next..=until).take(RECORDS_MAX.min((self.next - from) as usize)).collect(),
        }
    }

    /// The last revision that this step may read, at most `until`.
    pub fn step_end(&self, until: i64) -> i64 {
        until.min(self.plan.window_end(self.next))
    }

    /// Reads one piece of history, at most through revision `until`, and advances `next` past it. [`Self::take_events`]
    /// then returns the events. The piece of a synced group ends with its first revision that has events.
    ///
    /// Returns false if the step's `effort` was used up first. The caller must then call again with the same view, and add no
    /// watcher meanwhile.
    ///
    /// # Errors
    /// The backend is unreadable or corrupt.
    pub fn read(
        &mut self,
        view: &View,
        until: i64,
        scanned: &mut Scanned,
        effort: &mut usize,
    ) -> Result<bool> {
        assert!(until <= view.revision(), "C17: watchers get only published revisions");
        let mut piece = self.reading.take().unwrap_or_else(|| {
            assert!(self.touched.is_empty(), "C17: earlier events are delivered before later ones are read");
            Reading::new(self.next, until, *scanned)
        });
        let (is_synced, mut is_paused, mut outcome) = (self.mode == Mode::Synced, false, Ok(()));
        let plan = std::mem::take(&mut self.plan);
        let rest = plan.scan(view, piece.next, |key, value| {
            let Some(record) = Record::of(key, value) else { return ControlFlow::Continue(()) };
            // A piece never ends within a revision (contract C17).
            let is_enough = (scanned.is_enough() || is_synced && piece.event_bytes > 0)
                && record.revision.main > piece.last;
            if is_enough || record.revision.main > piece.until {
                return ControlFlow::Break(());
            }
            is_paused = *effort >= effort::STEP_MAX;
            if is_paused {
                piece.next = record.revision;
                return ControlFlow::Break(());
            }
            piece.is_merged |= piece.event_bytes > 0 && record.revision.main > piece.last;
            piece.last = record.revision.main;
            let before = piece.event_bytes;
            outcome = self.select(view, &record, &mut piece, effort);
            *effort += effort::of_records(1, value.len());
            scanned.records += 1;
            scanned.bytes += value.len() + piece.event_bytes - before;
            if outcome.is_err() || piece.is_oversized() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;
        self.plan = plan;
        outcome?;
        if piece.is_oversized() {
            // The large revision gets a message of its own. Those before it fit, so this recurses once.
            self.forget();
            *scanned = piece.scanned_before;
            self.reading = Some(Reading::new(self.next, piece.last - 1, *scanned));
            return self.read(view, until, scanned, effort);
        }
        if is_paused {
            self.reading = Some(piece);
            return Ok(false);
        }
        let until = if is_synced && piece.event_bytes > 0 { piece.last } else { piece.until };
        self.next = rest.map_or(until + 1, |rest| rest.main.min(until + 1));
        Ok(true)
    }

    /// Takes the events that were read for one interest, with its number; `None` when all are taken.
    pub fn take_events(&mut self) -> Option<(u32, Selected)> {
        let number = self.touched.pop()?;
        let Interest { runs, events, .. } = &mut self.interests[number as usize];
        Some((number, Selected { runs: std::mem::take(runs), batch: events.take().map(Builder::finish) }))
    }

    /// The watchers of the interest with this `number`, from `first` on.
    pub fn watchers_of(&self, number: u32, first: WatcherId) -> impl Iterator<Item = WatcherId> {
        self.interests[number as usize].watchers.range(first..).copied()
    }

    /// Notes a record's event for each matching interest, and encodes it for those whose events stay in memory.
    fn select(
        &mut self,
        view: &View,
        record: &Record<'_>,
        piece: &mut Reading,
        effort: &mut usize,
    ) -> Result<()> {
        let head = record.head(view)?;
        self.found.clear();
        let examined = self.ranges.find(head.key, &mut self.found) + self.found.len();
        self.work += 1 + examined;
        *effort += examined;
        let (mut event, mut is_large) = (record.event(&head, view), false);
        for number in &self.found {
            let Interest { wants, runs, events, .. } = &mut self.interests[*number as usize];
            if !event.is_wanted(*wants) {
                continue;
            }
            if runs.is_empty() {
                self.touched.push(*number);
                *events = Some(Builder::default());
            }
            // Outlines share a large event between ranges.
            if (is_large || piece.kept_bytes >= WHOLE_BYTES_MAX)
                && let Some(dropped) = events.take()
            {
                piece.kept_bytes -= dropped.encoded_len();
            }
            let bytes = if let Some(events) = events {
                let bytes = event.write(*wants, events);
                piece.kept_bytes += bytes;
                *effort += effort::of_records(0, bytes);
                is_large = self.mode == Mode::Synced && bytes > Batch::COPIED_BYTES_MAX;
                bytes
            } else {
                event.encoded_len(*wants)
            };
            piece.event_bytes += bytes;
            runs.push(record.revision, bytes);
        }
        Ok(())
    }

    /// Drops the events of the current piece.
    fn forget(&mut self) {
        for number in std::mem::take(&mut self.touched) {
            let interest = &mut self.interests[number as usize];
            interest.runs = Runs::default();
            interest.events = None;
        }
    }
}

/// A piece ends at the first revision boundary after this many records, or after `BYTES_MAX` bytes of records and
/// events (contract C9).
pub(crate) const RECORDS_MAX: usize = REVISIONS_MAX;
/// The most revisions in one response. Source: etcd's `watchBatchMaxRevs`.
pub(crate) const REVISIONS_MAX: usize = 1000;
const BYTES_MAX: usize = 256 << 10;
/// Bytes of events in a piece of several revisions. Merging must not push a revision that fits a client's
/// receive limit (4 MiB by default in gRPC) over it.
const MERGED_BYTES_MAX: usize = 2 * BYTES_MAX;
