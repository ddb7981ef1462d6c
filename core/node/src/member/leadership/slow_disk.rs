//! Finds out whether the leader's disk, and not the others', holds the cluster up (decision 15).
//!
//! One entry at a time is timed twice: until it is committed, and until it is durable here. If all disks are slow, or the
//! quorum needs this one, the two are close and nothing happens.

use crate::event::Event;
use crate::member::leadership::arbiter::{self, Motive};
use crate::member::replica::Replica;
use proto::raftpb::{Message, MessageType};
use raft::{Role, Status};
use std::time::Duration;
use types::{LogIndex, MemberId, Term};

/// A sample is slow if the local WAL takes this long, and this many times as long as the commit.
const SLOW_NS: u64 = 50_000_000;
pub(super) const SLOW_FACTOR: u64 = 4;
/// A disk is slow after this many slow samples in a row, over at least this long.
const SLOW_SAMPLES: u32 = 4;
const SLOW_FOR_NS: u64 = 3_000_000_000;
/// The least time between two transfers by one member, unless its disk hangs.
const COOLDOWN_NS: u64 = 60_000_000_000;
/// Election timeouts after which an fsync counts as hung. Followers of a Go leader wait at most as long.
const HUNG_ELECTIONS: u64 = 2;
/// With two election timeouts, etcd's request timeout.
const REQUEST_NS: u64 = 5_000_000_000;

#[derive(Debug, Default)]
pub(crate) struct SlowDisk {
    /// `--slow-disk-transfer=false`; a hung disk still ends the leadership, as in etcd.
    is_disabled: bool,
    is_hung: bool,
    is_silent: bool,
    term: Term,
    sample: Option<Sample>,
    unapplied: Option<Unapplied>,
    /// The last entry of the log, and when it was appended.
    newest: (LogIndex, u64),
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

/// An entry for which clients wait.
#[derive(Debug)]
struct Unapplied {
    index: LogIndex,
    appended_at: u64,
    /// Its age when a follower was first seen to have it, and maybe a quorum to commit it with.
    alternative_ns: Option<u64>,
    /// How many voters have it, and its age when the last of them was seen to.
    acknowledged: (usize, u64),
}

impl SlowDisk {
    /// `transfers` is `--slow-disk-transfer`.
    pub fn new(transfers: bool) -> Self {
        Self { is_disabled: !transfers, ..Self::default() }
    }

    /// `fsync_ns` is the age of the fsync in flight.
    pub fn check(&mut self, replica: &mut Replica, fsync_ns: u64, now: u64) {
        let (status, hung_ns) = (replica.raft.status(), HUNG_ELECTIONS * replica.config.timing.election_ns());
        (self.is_hung, self.is_silent) = (fsync_ns >= hung_ns, false);
        let leads_others = status.role == Role::Leader && !replica.raft.is_sole_voter();
        if !leads_others || std::mem::replace(&mut self.term, status.term) != status.term {
            (self.sample, self.unapplied, self.streak) = (None, None, None);
            self.newest = (status.last, now);
            return;
        }
        let stall = self.measure_stall(replica, &status, now);
        let stalled_ns = stall.map_or(0, |(_, age)| age);
        // While the others do not commit either, their disks are no better than this one.
        let lag = self.measure_lag(replica, &status, fsync_ns >= REQUEST_NS + hung_ns, now);
        let lag = lag.filter(|(_, lag)| *lag >= SLOW_FACTOR * stalled_ns);
        let finding = match (lag, stall) {
            (Some(finding), _) => Some(finding),
            (None, Some((entry, age))) if self.has_alternative(replica, age) && age >= hung_ns => {
                self.is_silent = self.is_hung;
                let is_overdue = age >= REQUEST_NS + hung_ns;
                Some((Motive::Stalled { entry, is_overdue, is_hung: self.is_hung }, age))
            }
            (None, _) => None,
        };
        let Some((motive, lag)) = finding else { return };
        if let Some(to) = arbiter::transfer(replica, motive) {
            self.transferred_at = Some(now);
            let lag = Duration::from_nanos(lag);
            replica.events.push(match motive {
                Motive::Stalled { .. } => Event::StalledTransfer { to, lag },
                _ => Event::SlowDiskTransfer { to, lag },
            });
        }
        self.is_silent &= replica.raft.status().transferee.is_none();
    }

    /// Whether the leader does what Go etcd does during every fsync: it neither ticks nor sends. If the followers are a quorum
    /// without it, they elect another leader. If they are not, their pre-votes fail and nothing changes.
    pub fn is_silent(&self) -> bool {
        self.is_silent
    }

    /// Drops the messages by which a member with a hung disk would keep the others from an election.
    pub fn withhold(&self, replica: &Replica, messages: &mut Vec<Message>) {
        if !self.is_hung {
            return;
        }
        messages.retain(|message| match message.r#type() {
            MessageType::MsgHeartbeat | MessageType::MsgApp => !self.is_silent,
            // A Go leader notices a follower that commits nothing only by its silence.
            MessageType::MsgHeartbeatResp => replica.peers.announces(MemberId(message.to)),
            _ => true,
        });
    }

    /// The entry that clients have waited for since the last one was applied, with its age, if it waits for a disk.
    fn measure_stall(&mut self, replica: &Replica, status: &Status, now: u64) -> Option<(LogIndex, u64)> {
        if self.newest.0 != status.last {
            self.newest = (status.last, now);
        }
        let (applied, stored) = (replica.applied(), status.commit.min(replica.raft.durable_index()));
        // Apply may hang with the WAL, from which it reads or with which the backend shares a disk. Later entries then show the stall.
        let passed = if self.is_hung { applied.max(stored) } else { applied };
        if self.unapplied.as_ref().is_none_or(|entry| entry.index <= passed) {
            // It may have waited behind the previous one. Timed from now, a slow follower would seem to have stored it at once.
            let (index, appended_at) = self.newest;
            let entry = Unapplied { index, appended_at, alternative_ns: None, acknowledged: (0, 0) };
            self.unapplied = (status.last > passed).then_some(entry);
        }
        let Unapplied { index, appended_at, .. } = *self.unapplied.as_ref()?;
        (index > stored).then_some((index, now.saturating_sub(appended_at)))
    }

    /// Whether a follower could probably have committed the stalled entry long ago. If all disks are slow, one of them is
    /// first by a little, and that does not count.
    fn has_alternative(&mut self, replica: &Replica, age: u64) -> bool {
        let Some(entry) = self.unapplied.as_mut().filter(|_| age >= SLOW_NS) else { return false };
        let has_entry = |id| arbiter::progress_of(replica, id).is_some_and(|it| it.matched >= entry.index.0);
        let count = replica.voters().count(has_entry);
        if count > entry.acknowledged.0 {
            entry.acknowledged = (count, age);
        }
        // The voter that completes the quorum may return long after this disk has hung. Its absence says nothing about disks.
        let needed_ns = if self.is_hung { entry.acknowledged.1 } else { age };
        let is_possible = arbiter::others_might_commit(replica, entry.index, self.is_hung);
        entry.alternative_ns = entry.alternative_ns.or(Some(needed_ns)).filter(|_| is_possible);
        entry.alternative_ns.is_some_and(|since| age >= SLOW_FACTOR * since)
    }

    /// The finding that the others commit without this disk, and by how much it trails them. The fsync in flight `is_overdue` if it
    /// has outlasted the request timeout.
    fn measure_lag(
        &mut self,
        replica: &Replica,
        status: &Status,
        is_overdue: bool,
        now: u64,
    ) -> Option<(Motive<'static>, u64)> {
        let durable = replica.raft.durable_index();
        if self.sample.is_none() && status.last > durable {
            self.sample = Some(Sample { index: status.last, appended_at: now, committed_at: None });
        }
        let sample = self.sample.as_mut().filter(|sample| sample.index <= status.commit.max(durable))?;
        let (index, appended_at) = (sample.index, sample.appended_at);
        let commit_ns = sample.committed_at.get_or_insert(now).saturating_sub(appended_at);
        let age = now.saturating_sub(appended_at);
        let is_slow = age >= SLOW_NS.max(SLOW_FACTOR * commit_ns);
        if durable < index {
            // The others may have hung too when this entry was appended, and have recovered since.
            let is_outpaced = || age / SLOW_FACTOR >= replica.ack_times.quorum_ns(&replica.voters());
            // Until then a Go leader serves, even if its followers cannot reach each other. So no unknown link is risked.
            let motive = if is_overdue { Motive::HungDisk(index) } else { Motive::SlowDisk(index) };
            return (self.is_hung && (is_slow || is_outpaced())).then_some((motive, age));
        }
        self.sample = None;
        self.streak = self.streak.or(Some((appended_at, 0))).filter(|_| is_slow);
        let (since, samples) = self.streak.as_mut()?;
        *samples = samples.saturating_add(1);
        let is_lasting = *samples >= SLOW_SAMPLES && now >= *since + SLOW_FOR_NS;
        let has_cooled = self.transferred_at.is_none_or(|at| now >= at + COOLDOWN_NS);
        (is_lasting && has_cooled && !self.is_disabled).then_some((Motive::SlowDisk(index), age))
    }
}
