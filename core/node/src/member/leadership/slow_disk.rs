//! A leader whose WAL lags far behind the quorum transfers its leadership (decision 15).
//!
//! One entry at a time is timed twice: until it is committed, and until it is durable here. If all disks are slow, or the
//! quorum needs this one, the two are close and nothing happens.

use crate::member::event::Event;
use crate::member::replica::Replica;
use raft::{Role, Status};
use std::time::Duration;
use types::{LogIndex, MemberId, Term};

/// A sample is slow if the local WAL takes this long, and this many times as long as the commit.
const SLOW_NS: u64 = 50_000_000;
const SLOW_FACTOR: u64 = 4;
/// A disk is slow after this many slow samples in a row, over at least this long.
const SLOW_SAMPLES: u32 = 4;
const SLOW_FOR_NS: u64 = 3_000_000_000;
/// The least time between two transfers by one member, unless its disk hangs.
const COOLDOWN_NS: u64 = 60_000_000_000;
/// Election timeouts after which an fsync counts as hung. Followers of a Go leader wait at most as long.
const HUNG_ELECTIONS: u64 = 2;

#[derive(Debug, Default)]
pub(crate) struct SlowDisk {
    /// `--slow-disk-transfer=false`; a hung disk still ends the leadership, as in etcd.
    pub is_disabled: bool,
    /// The member must not look alive to a leader, which would count it for CheckQuorum and send it snapshots.
    pub is_hung: bool,
    term: Term,
    sample: Option<Sample>,
    /// The start and the number of the slow samples in a row.
    streak: Option<(u64, u32)>,
    transferred_at: Option<u64>,
}

#[derive(Debug)]
struct Sample {
    index: LogIndex,
    appended_at: u64,
    committed_at: Option<u64>,
}

impl SlowDisk {
    /// `fsync_ns` is the age of the fsync in flight.
    pub fn transfer_if_slow(&mut self, replica: &mut Replica, fsync_ns: u64, now: u64) {
        let (status, election_ns) = (replica.raft.status(), replica.settings.timing.election_ns());
        self.is_hung = fsync_ns >= HUNG_ELECTIONS * election_ns;
        let leads_others = status.role == Role::Leader && !replica.raft.is_sole_voter();
        if !leads_others || std::mem::replace(&mut self.term, status.term) != status.term {
            (self.sample, self.streak) = (None, None);
            return;
        }
        if fsync_ns >= (HUNG_ELECTIONS + 1) * election_ns {
            // The transfer has failed. The others may still be a quorum, and this member cannot campaign.
            return replica.raft.step_down();
        }
        if let Some(lag) = self.measure(replica, &status, now).or(self.is_hung.then_some(fsync_ns))
            && status.transferee.is_none()
            && let Some(to) = furthest_voter(replica)
        {
            self.transferred_at = Some(now);
            replica.events.push(Event::SlowDiskTransfer { to, lag: Duration::from_nanos(lag) });
            replica.raft.transfer_leader(to);
        }
    }

    /// Returns the age of the sample if it calls for a transfer.
    fn measure(&mut self, replica: &Replica, status: &Status, now: u64) -> Option<u64> {
        let durable = replica.raft.durable_index();
        if self.sample.is_none() && status.last > durable {
            self.sample = Some(Sample { index: status.last, appended_at: now, committed_at: None });
        }
        let sample = self.sample.as_mut()?;
        if status.commit < sample.index && durable < sample.index {
            return None;
        }
        let (appended_at, committed_at) = (sample.appended_at, *sample.committed_at.get_or_insert(now));
        let age = now.saturating_sub(appended_at);
        if durable < sample.index {
            return None;
        }
        self.sample = None;
        if age < SLOW_NS.max(SLOW_FACTOR * committed_at.saturating_sub(appended_at)) {
            self.streak = None;
            return None;
        }
        let (since, samples) = self.streak.get_or_insert((appended_at, 0));
        *samples = samples.saturating_add(1);
        let is_slow = *samples >= SLOW_SAMPLES && now >= *since + SLOW_FOR_NS;
        let has_cooled = self.transferred_at.is_none_or(|at| now >= at + COOLDOWN_NS);
        (is_slow && has_cooled && !self.is_disabled).then_some(age)
    }
}

/// The connected voter whose WAL is furthest; of those that have all committed entries, the one with the highest priority.
pub(crate) fn furthest_voter(replica: &Replica) -> Option<MemberId> {
    let is_connected = |id| replica.connections.iter().any(|(peer, _)| peer.0 == id);
    let voters = replica.raft.progress().iter().filter(|peer| !peer.is_learner && is_connected(peer.id));
    let commit = replica.raft.status().commit.0;
    let preference = |peer: &raft::Progress| replica.priorities.preference(MemberId(peer.id));
    voters
        .max_by_key(|peer| (peer.matched.min(commit), preference(peer), peer.matched))
        .map(|peer| MemberId(peer.id))
}
