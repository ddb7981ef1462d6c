//! Bounds the WAL by bytes. Entry counts alone do not: 10,000 entries of 1.5 MB are 15 GB.
//!
//! A snapshot, and with it a purge, follows each segment's worth of entries. The entries kept for slow followers must fit
//! into the segments that `--max-wals` retains.

use proto::raftpb::Entry;
use std::collections::VecDeque;
use std::time::Duration;
use stdx::Instant;
use types::LogIndex;

/// A snapshot costs several fsyncs, too many for each of very small segments.
const SNAPSHOT_BYTES_MIN: u64 = 4 << 20;
/// About what frame, record and entry header add to a payload.
const ENTRY_OVERHEAD_BYTES: u64 = 40;
const MARKS_PER_SNAPSHOT: u64 = 16;
/// How soon a purge is repeated that had to keep entries for the receiver of a snapshot.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Counts applied bytes to schedule snapshots. A position is the number of bytes applied since the snapshot that the member booted from.
#[derive(Debug)]
pub(crate) struct WalBudget {
    /// `snapshot_bytes` with ample memory.
    snapshot_bytes_max: u64,
    snapshot_bytes: u64,
    catch_up_bytes: u64,
    position: u64,
    snapshot_position: u64,
    /// Some entries after `floor`, with the position of their end; ascending.
    marks: VecDeque<(LogIndex, u64)>,
    next_mark: u64,
    floor: LogIndex,
    retry_at: Option<Instant>,
}

impl WalBudget {
    /// `max_wals` 0 retains all segments, so that followers may use all.
    pub fn new(segment_bytes: u64, max_wals: usize) -> Self {
        let snapshot_bytes = segment_bytes.max(SNAPSHOT_BYTES_MIN);
        // The oldest and the newest segment are used only in part.
        let segments = if max_wals == 0 { u64::MAX } else { max_wals.saturating_sub(2).max(1) as u64 };
        Self {
            snapshot_bytes_max: snapshot_bytes,
            snapshot_bytes,
            catch_up_bytes: snapshot_bytes.saturating_mul(segments),
            position: 0,
            snapshot_position: 0,
            marks: VecDeque::new(),
            next_mark: 0,
            floor: LogIndex(0),
            retry_at: None,
        }
    }

    /// Lowers the bytes between snapshots for a member with little memory, because boot loads all entries since the last snapshot.
    pub fn limit_replay(&mut self, bytes: u64) {
        self.snapshot_bytes = self.snapshot_bytes_max.min(bytes.max(SNAPSHOT_BYTES_MIN));
    }

    pub fn unlimited() -> Self {
        Self::new(u64::MAX, 0)
    }

    pub fn applied(&mut self, entry: &Entry) {
        self.position += ENTRY_OVERHEAD_BYTES + entry.data.as_ref().map_or(0, |data| data.len() as u64);
        if self.position >= self.next_mark && self.catch_up_bytes != u64::MAX {
            self.marks.push_back((LogIndex(entry.index), self.position));
            self.next_mark = self.position + self.snapshot_bytes / MARKS_PER_SNAPSHOT;
        }
    }

    pub fn needs_snapshot(&self, now: Instant) -> bool {
        self.position - self.snapshot_position >= self.snapshot_bytes
            || self.retry_at.is_some_and(|at| at <= now)
    }

    /// A snapshot of the last applied entry begins, for whatever reason.
    pub fn snapshot_begins(&mut self) {
        (self.snapshot_position, self.retry_at) = (self.position, None);
        let oldest = self.position.saturating_sub(self.catch_up_bytes);
        while let Some((index, _)) = self.marks.pop_front_if(|(_, end)| *end <= oldest) {
            self.floor = index;
        }
    }

    /// Entries up to here are too far before the newest snapshot to be kept for slow followers.
    pub fn floor(&self) -> LogIndex {
        self.floor
    }

    /// The position of the newest snapshot.
    pub fn snapshot_position(&self) -> u64 {
        self.snapshot_position
    }

    /// Makes a snapshot due, for the entries that it releases.
    pub fn release_at(&mut self, at: Instant) {
        self.retry_at = Some(at);
    }

    /// The snapshot releases the entries up to `until`.
    pub fn released(&mut self, until: LogIndex, now: Instant) {
        self.retry_at = self.retry_at.or((until < self.floor).then_some(now + RETRY_INTERVAL));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After a snapshot at entry 100, with ten entries to a segment.
    fn budget(max_wals: usize) -> WalBudget {
        let mut budget = WalBudget::new(10 << 20, max_wals);
        let data = Some(vec![0; (1 << 20) - ENTRY_OVERHEAD_BYTES as usize].into());
        for index in 1..=100 {
            budget.applied(&Entry { index, data: data.clone(), ..Entry::default() });
            assert_eq!(budget.needs_snapshot(Instant::ZERO), index >= 10);
        }
        budget.snapshot_begins();
        budget
    }

    #[test]
    fn followers_may_lag_by_what_max_wals_retains() {
        let floors = [0, 1, 5, 8, usize::MAX].map(|max_wals| budget(max_wals).floor().0);
        assert_eq!(floors, [0, 90, 70, 40, 0]);
    }

    #[test]
    fn a_member_with_little_memory_takes_snapshots_sooner_and_keeps_as_much_for_followers() {
        let mut budget = WalBudget::new(64 << 20, 5);
        budget.limit_replay(8 << 20);
        budget.applied(&Entry { index: 1, data: Some(vec![0; 8 << 20].into()), ..Entry::default() });
        assert!(budget.needs_snapshot(Instant::ZERO) && budget.catch_up_bytes == 3 * (64 << 20));
    }

    #[test]
    fn a_purge_that_was_held_back_is_repeated_without_new_entries() {
        let mut budget = budget(5);
        budget.released(LogIndex(20), Instant::ZERO);
        assert!(
            !budget.needs_snapshot(Instant::ZERO + RETRY_INTERVAL - Duration::from_nanos(1))
                && budget.needs_snapshot(Instant::ZERO + RETRY_INTERVAL)
        );
        budget.snapshot_begins();
        budget.released(LogIndex(70), Instant::ZERO + RETRY_INTERVAL);
        assert!(!budget.needs_snapshot(Instant::MAX));
    }
}
