//! A group of watchers that need the same revision next, and so share one read of history.

use crate::watch::event::{Batch, Builder};
use crate::watch::lane::Mode;
use crate::watch::plan::Plan;
use crate::watch::ranges::Ranges;
use crate::watch::record::Record;
use crate::watch::{Spec, StreamId, Wants};
use crate::{Result, View};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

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
}

/// Watchers with the same range and options, which share their encoded events.
#[derive(Debug)]
struct Interest {
    wants: Wants,
    watchers: BTreeSet<WatcherId>,
    events: Builder,
}

/// How much history a step has read.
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
            let interest = Interest { wants, watchers: BTreeSet::new(), events: Builder::default() };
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
    /// # Errors
    /// The backend is unreadable or corrupt.
    pub fn read(&mut self, view: &View, until: i64, scanned: &mut Scanned) -> Result<()> {
        assert!(until <= view.revision(), "C17: watchers get only published revisions");
        assert!(self.touched.is_empty(), "C17: earlier events are delivered before later ones are read");
        let (before, is_synced, mut last, mut failure) = (*scanned, self.mode == Mode::Synced, 0, None);
        let (mut event_bytes, mut is_merged, mut is_oversized) = (0, false, false);
        let plan = std::mem::take(&mut self.plan);
        let rest = plan.scan(view, self.next, |key, value| {
            let Some(record) = Record::of(key, value) else { return ControlFlow::Continue(()) };
            // A piece never ends within a revision (contract C17).
            let is_enough =
                (scanned.is_enough() || is_synced && event_bytes > 0) && record.revision.main > last;
            if is_enough || record.revision.main > until || failure.is_some() {
                return ControlFlow::Break(());
            }
            is_merged |= event_bytes > 0 && record.revision.main > last;
            last = record.revision.main;
            scanned.records += 1;
            match self.encode_record(view, &record) {
                Ok(written) => {
                    scanned.bytes += value.len() + written;
                    event_bytes += written;
                }
                Err(error) => failure = Some(error),
            }
            is_oversized = is_merged && event_bytes > MERGED_BYTES_MAX;
            if is_oversized { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        self.plan = plan;
        if let Some(error) = failure {
            self.forget();
            return Err(error);
        }
        if is_oversized {
            // The large revision gets a message of its own. Those before it fit, so this recurses once.
            self.forget();
            *scanned = before;
            return self.read(view, last - 1, scanned);
        }
        let until = if is_synced && event_bytes > 0 { last } else { until };
        self.next = rest.map_or(until + 1, |rest| rest.main.min(until + 1));
        Ok(())
    }

    /// Takes one batch of the events that were read, with the watchers that receive it; `None` when all are taken.
    pub fn take_events(&mut self) -> Option<(Arc<Batch>, &BTreeSet<WatcherId>)> {
        let interest = &mut self.interests[self.touched.pop()? as usize];
        Some((interest.events.take(), &interest.watchers))
    }

    /// Encodes a record's event for each matching interest; returns the bytes written.
    fn encode_record(&mut self, view: &View, record: &Record<'_>) -> Result<usize> {
        let head = record.head(view)?;
        self.found.clear();
        self.work += 1 + self.ranges.find(head.key, &mut self.found) + self.found.len();
        let mut written = 0;
        let mut previous = None;
        for number in &self.found {
            let Interest { wants, events, .. } = &mut self.interests[*number as usize];
            let is_first = events.is_empty();
            written += record.write(&head, view, *wants, &mut previous, events);
            events.limit();
            if is_first && !events.is_empty() {
                self.touched.push(*number);
            }
        }
        Ok(written)
    }

    /// Drops the events of a piece that could not be read to its end.
    fn forget(&mut self) {
        for number in std::mem::take(&mut self.touched) {
            self.interests[number as usize].events = Builder::default();
        }
    }
}

/// A piece ends at the first revision boundary after this many records, or after `BYTES_MAX` bytes of records and
/// events (contract C9). A client that does not read holds one piece.
pub(crate) const RECORDS_MAX: usize = REVISIONS_MAX;
/// The most revisions in one response. Source: etcd's `watchBatchMaxRevs`.
pub(crate) const REVISIONS_MAX: usize = 1000;
pub(crate) const BYTES_MAX: usize = 256 << 10;
/// Bytes of events in a piece of several revisions. Merging must not push a revision that fits a client's
/// receive limit (4 MiB by default in gRPC) over it.
const MERGED_BYTES_MAX: usize = 2 * BYTES_MAX;
