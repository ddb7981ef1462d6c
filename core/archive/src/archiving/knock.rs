//! Tells a restart from a copy of a running cluster's volumes (decision 34).
//!
//! While the original is idle, both find that their Raft log continues the archive's. So a new process first *knocks*: it writes a
//! note whose name a running cluster polls. That cluster responds by archiving a new entry, which the copy lacks.

use super::{Archiver, Host};
use crate::archiving::attach::Head;
use crate::archiving::continuity::is_followed_by_peer;
use crate::format::name::TimelineName;
use crate::format::note::{Note, Notes};
use crate::store::StoreResult;
use crate::timelines::timeline_branch::TimelineBranch;
use std::time::Duration;
use stdx::Instant;

/// The longest time between two polls. A poll is a read, which costs a twelfth of a listing.
const POLL_MAX: Duration = Duration::from_secs(1);
/// A process waits for so many polls, and for so many requests as slow as its knock.
const WAIT_POLLS: u32 = 3;
const WAIT_REQUESTS: u32 = 6;

#[derive(Default)]
pub(super) struct Knocks {
    /// This process has followed a timeline.
    has_entered: bool,
    /// Where it has knocked, and until when it waits for a response.
    own: Option<(TimelineName, u64, Instant)>,
    poll_at: Instant,
    /// The end of the archived log at the last knock that it has responded to.
    responded: Option<(TimelineName, u64)>,
    /// Where it has last knocked as a guest.
    at_owner: Option<(TimelineName, u64)>,
}

/// Whether a process may append to a timeline that its Raft log continues.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Entry {
    Free,
    /// It waits for a response to its knock.
    Later,
    /// Its data directory was copied or moved to another host, and no peer shows that this is the same cluster.
    Denied,
}

impl Knocks {
    pub fn enter(&mut self) {
        (self.has_entered, self.own) = (true, None);
    }

    /// Whether the process has found `timeline` to be its own before it knocked there.
    pub fn is_at(&self, timeline: TimelineName) -> bool {
        self.own.is_some_and(|(name, ..)| name == timeline)
    }

    /// When the wait for a response ends, if one has begun.
    pub fn waits_until(&self) -> Option<Instant> {
        self.own.map(|(.., until)| until)
    }

    /// Whether another process waits for the next upload after `head`.
    pub fn is_owed(&self, head: Option<Head>) -> bool {
        head.is_some_and(|head| self.responded == Some((head.name, head.end.link.index)))
    }
}

impl Archiver {
    fn poll_interval(&self) -> Duration {
        self.tenths(2).min(POLL_MAX)
    }

    /// `head` was listed after the end of any earlier wait.
    pub(super) fn seek_entry(&mut self, head: Head, notes: &Notes, host: &dyn Host) -> StoreResult<Entry> {
        let end = head.end.link.index;
        if self.knocks.has_entered || end >= self.first_index || is_followed_by_peer(head.name, host) {
            return Ok(Entry::Free);
        }
        let is_last_stop =
            |note: &Note| matches!(note, Note::Stopped(stop) if stop.voter_count == 1 && stop.index == end);
        let is_unanswered = self.knocks.own.is_some_and(|(name, index, _)| (name, index) == (head.name, end));
        if is_unanswered || notes.0.iter().any(is_last_stop) {
            return Ok(if self.is_displaced { Entry::Denied } else { Entry::Free });
        }
        let began = host.now();
        Note::Knock(end).write(&*self.store, head.name)?;
        let wait = WAIT_POLLS * self.poll_interval() + WAIT_REQUESTS * (host.now() - began);
        self.knocks.own = Some((head.name, end, host.now() + wait));
        Ok(Entry::Later)
    }

    /// Asks the `owner` to note this guest. Returns when to look again: the owner misses a knock if it uploads before its next poll.
    pub(super) fn knock_at_owner(&mut self, owner: &TimelineBranch, host: &dyn Host) -> StoreResult<Instant> {
        let (name, end) = (owner.name(), owner.end().link.index);
        if self.knocks.at_owner == Some((name, end)) {
            return Ok(Instant::MAX);
        }
        Note::Knock(end).write(&*self.store, name)?;
        self.knocks.at_owner = Some((name, end));
        Ok(host.now() + WAIT_POLLS * self.poll_interval())
    }

    /// Responds to a knock at the end of the archived log. A new guest and `etcdutl backup take-over` knock too, to be noticed at once.
    pub(super) fn poll_knock(&mut self, host: &dyn Host) {
        let Some(head) = self.head.filter(|_| host.now() >= self.knocks.poll_at && !self.is_failing()) else {
            return;
        };
        if !self.is_in_charge() && self.is_not_owner() {
            self.knocks.poll_at = host.now() + self.poll_interval();
            if self.has_peer_taken_over(host) {
                self.check_at = Instant::ZERO;
            }
        }
        let end = head.end.link.index;
        if !self.is_in_charge() || self.is_sealed || end < self.first_index || self.knocks.is_owed(self.head)
        {
            return;
        }
        let began = host.now();
        // Any failure of the target shows in the next upload or listing.
        let has_knock = self.store.read(&Note::Knock(end).path(head.name), &mut |_| Ok(())).is_ok();
        // A distant target must leave most of the time to uploads.
        self.knocks.poll_at = host.now() + self.poll_interval().max(2 * (host.now() - began));
        if has_knock && host.commit_no_op() {
            self.knocks.responded = Some((head.name, end));
            self.check_at = Instant::ZERO;
            self.survey.due_at = Instant::ZERO;
        }
    }
}
