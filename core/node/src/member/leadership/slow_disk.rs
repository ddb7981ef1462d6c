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
use stdx::Instant;
use types::{LogIndex, MemberId, Term};

/// A sample is slow if the local WAL takes this long, and this many times as long as the commit.
const SLOW_FROM: Duration = Duration::from_millis(50);
pub(super) const SLOW_FACTOR: u32 = 4;
/// A disk is slow after this many slow samples in a row, over at least this long.
const SLOW_SAMPLES: u32 = 4;
const SLOW_FOR: Duration = Duration::from_secs(3);
/// The least time between two transfers by one member, unless its disk hangs.
const COOLDOWN: Duration = Duration::from_secs(60);
/// Election timeouts after which an fsync counts as hung. Followers of a Go leader wait at most as long.
const HUNG_ELECTIONS: u32 = 2;
/// With two election timeouts, etcd's request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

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
    newest: (LogIndex, Instant),
    /// The start and the number of the slow samples in a row.
    streak: Option<(Instant, u32)>,
    transferred_at: Option<Instant>,
}

#[derive(Debug)]
struct Sample {
    index: LogIndex,
    appended_at: Instant,
    committed_at: Option<Instant>,
}

/// An entry for which clients wait.
#[derive(Debug)]
struct Unapplied {
    index: LogIndex,
    appended_at: Instant,
    /// Its age when a follower was first seen to have it, and maybe a quorum to commit it with.
    alternative_time: Option<Duration>,
    /// How many voters have it, and its age when the last of them was seen to.
    acknowledged: (usize, Duration),
}

impl SlowDisk {
    /// `transfers` is `--slow-disk-transfer`.
    pub fn new(transfers: bool) -> Self {
        Self { is_disabled: !transfers, ..Self::default() }
    }

    /// `fsync_age` is the age of the fsync in flight.
    pub fn check(&mut self, replica: &mut Replica, fsync_age: Duration, now: Instant) {
        let (status, hung_after) =
            (replica.raft.status(), HUNG_ELECTIONS * replica.config.timing.election_timeout());
        (self.is_hung, self.is_silent) = (fsync_age >= hung_after, false);
        let leads_others = status.role == Role::Leader && !replica.raft.is_sole_voter();
        if !leads_others || std::mem::replace(&mut self.term, status.term) != status.term {
            (self.sample, self.unapplied, self.streak) = (None, None, None);
            self.newest = (status.last, now);
            return;
        }
        let stall = self.measure_stall(replica, &status, now);
        let stalled_for = stall.map_or(Duration::ZERO, |(_, age)| age);
        // While the others do not commit either, their disks are no better than this one.
        let lag = self.measure_lag(replica, &status, fsync_age >= REQUEST_TIMEOUT + hung_after, now);
        let lag = lag.filter(|(_, lag)| *lag >= SLOW_FACTOR * stalled_for);
        let finding = match (lag, stall) {
            (Some(finding), _) => Some(finding),
            (None, Some((entry, age))) if self.has_alternative(replica, age) && age >= hung_after => {
                self.is_silent = self.is_hung;
                let is_overdue = age >= REQUEST_TIMEOUT + hung_after;
                Some((Motive::Stalled { entry, is_overdue, is_hung: self.is_hung }, age))
            }
            (None, _) => None,
        };
        let Some((motive, lag)) = finding else { return };
        if let Some(to) = arbiter::transfer(replica, motive) {
            self.transferred_at = Some(now);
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
    fn measure_stall(
        &mut self,
        replica: &Replica,
        status: &Status,
        now: Instant,
    ) -> Option<(LogIndex, Duration)> {
        if self.newest.0 != status.last {
            self.newest = (status.last, now);
        }
        let (applied, stored) = (replica.applied(), status.commit.min(replica.raft.durable_index()));
        // Apply may hang with the WAL, from which it reads or with which the backend shares a disk. Later entries then show the stall.
        let passed = if self.is_hung { applied.max(stored) } else { applied };
        if self.unapplied.as_ref().is_none_or(|entry| entry.index <= passed) {
            // It may have waited behind the previous one. Timed from now, a slow follower would seem to have stored it at once.
            let (index, appended_at) = self.newest;
            let entry =
                Unapplied { index, appended_at, alternative_time: None, acknowledged: (0, Duration::ZERO) };
            self.unapplied = (status.last > passed).then_some(entry);
        }
        let Unapplied { index, appended_at, .. } = *self.unapplied.as_ref()?;
        (index > stored).then_some((index, now - appended_at))
    }

    /// Whether a follower could probably have committed the stalled entry long ago. If all disks are slow, one of them is
    /// first by a little, and that does not count.
    fn has_alternative(&mut self, replica: &Replica, age: Duration) -> bool {
        let Some(entry) = self.unapplied.as_mut().filter(|_| age >= SLOW_FROM) else { return false };
        let has_entry = |id| arbiter::progress_of(replica, id).is_some_and(|it| it.matched >= entry.index.0);
        let count = replica.voters().count(has_entry);
        if count > entry.acknowledged.0 {
            entry.acknowledged = (count, age);
        }
        // The voter that completes the quorum may return long after this disk has hung. Its absence says nothing about disks.
        let needed = if self.is_hung { entry.acknowledged.1 } else { age };
        let is_possible = arbiter::others_might_commit(replica, entry.index, self.is_hung);
        entry.alternative_time = entry.alternative_time.or(Some(needed)).filter(|_| is_possible);
        entry.alternative_time.is_some_and(|since| age >= SLOW_FACTOR * since)
    }

    /// The finding that the others commit without this disk, and by how much it trails them. The fsync in flight `is_overdue` if it
    /// has outlasted the request timeout.
    fn measure_lag(
        &mut self,
        replica: &Replica,
        status: &Status,
        is_overdue: bool,
        now: Instant,
    ) -> Option<(Motive<'static>, Duration)> {
        let durable = replica.raft.durable_index();
        if self.sample.is_none() && status.last > durable {
            self.sample = Some(Sample { index: status.last, appended_at: now, committed_at: None });
        }
        let sample = self.sample.as_mut().filter(|sample| sample.index <= status.commit.max(durable))?;
        let (index, appended_at) = (sample.index, sample.appended_at);
        let commit_time = *sample.committed_at.get_or_insert(now) - appended_at;
        let age = now - appended_at;
        let is_slow = age >= SLOW_FROM.max(SLOW_FACTOR * commit_time);
        if durable < index {
            // The others may have hung too when this entry was appended, and have recovered since.
            let is_outpaced = || age / SLOW_FACTOR >= replica.ack_times.quorum_delay(&replica.voters());
            // Until then a Go leader serves, even if its followers cannot reach each other. So no unknown link is risked.
            let motive = if is_overdue { Motive::HungDisk(index) } else { Motive::SlowDisk(index) };
            return (self.is_hung && (is_slow || is_outpaced())).then_some((motive, age));
        }
        self.sample = None;
        self.streak = self.streak.or(Some((appended_at, 0))).filter(|_| is_slow);
        let (since, samples) = self.streak.as_mut()?;
        *samples = samples.saturating_add(1);
        let is_lasting = *samples >= SLOW_SAMPLES && now >= *since + SLOW_FOR;
        let has_cooled = self.transferred_at.is_none_or(|at| now >= at + COOLDOWN);
        (is_lasting && has_cooled && !self.is_disabled).then_some((Motive::SlowDisk(index), age))
    }
}
