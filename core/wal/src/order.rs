//! Asserts that records are written in an order that replay accepts, and that loses nothing committed.
//!
//! A WAL that was written by Go etcd, or that a crash has cut short, may end with any commit index. So the rules about terms of
//! entries and committed entries concern only what was written since the WAL was opened.

use proto::raftpb::{Entry, HardState};
use types::LogIndex;

/// The end of the Raft log in the WAL.
#[derive(Debug, Default)]
pub(crate) struct LogEnd {
    /// The last hard state; zero if there is none.
    pub state: HardState,
    /// The index of the last entry, or of a later snapshot record if that is higher.
    pub last_index: LogIndex,
    /// The term of the last entry. 0 after opening and after a snapshot record, which may replace that entry.
    last_term: u64,
    /// The last entry that a record written since opening shows to be committed.
    committed: u64,
}

impl LogEnd {
    /// The end of a WAL that was just read.
    pub fn opened(state: HardState, last_index: LogIndex) -> Self {
        Self { state, last_index, ..Self::default() }
    }

    /// Takes the next entry. Only the first of a batch may replace earlier ones.
    pub fn take_entry(&mut self, entry: &Entry, is_first: bool) {
        let Self { last_index, last_term, committed, .. } = *self;
        let (index, term, next) = (entry.index, entry.term, last_index.next().get());
        let fits = if is_first { (1..=next).contains(&index) } else { index == next };
        assert!(fits, "entries are consecutive, but entry {index} does not follow entry {last_index}");
        assert!(
            index > committed,
            "a committed entry is never replaced: entry {index}, commit index {committed}"
        );
        assert!(
            index < next || term >= last_term,
            "the terms of entries never decrease: entry {index} has term {term} after {last_term}"
        );
        (self.last_index, self.last_term) = (LogIndex(index), term);
    }

    /// Takes the hard state that ends a batch of entries.
    pub fn take_state(&mut self, state: &HardState) {
        self.set_state(state);
        self.committed = self.committed.max(state.commit.min(self.last_index.get()));
    }

    /// Takes a snapshot record at `index`, and the hard state after it. Entries beyond a received snapshot are void, so that
    /// state's commit index does not protect them.
    pub fn take_snapshot(&mut self, index: u64, state: Option<&HardState>) {
        state.into_iter().for_each(|state| self.set_state(state));
        assert!(index <= self.state.commit, "a snapshot holds committed entries only");
        self.last_index = self.last_index.max(LogIndex(index));
        (self.last_term, self.committed) = (0, self.committed.max(index));
    }

    fn set_state(&mut self, state: &HardState) {
        let (term, before) = (state.term, self.state.term);
        assert!(term >= before, "the term of the hard state never decreases: {term} after {before}");
        self.state = *state;
    }
}
