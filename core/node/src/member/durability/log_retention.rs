//! Keeps the Raft log for members that lag or are away, for as long as sending it costs less than a snapshot (contract C32).
//!
//! A leader knows how far each member is. A follower keeps the log for the peers that it is not connected to, because it may be
//! the leader when they return.

use crate::event::Event;
use crate::member::durability::wal_repair::LogFiles;
use crate::member::replica::Replica;
use raft::Role;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, MemberId};
use vfs::Disk;

const SECOND: Duration = Duration::from_secs(1);
/// How often the reasons to keep entries are checked between snapshots.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a follower gives a peer that has returned to catch up.
const CATCH_UP_TIME: Duration = Duration::from_secs(60);

/// The most that one snapshot releases. WAL writes wait while segments are purged, each with an fsync.
const RELEASE_BYTES_MAX: u64 = 256 << 20;

/// Bounds on the Raft log that is kept for lagging members.
#[derive(Clone, Copy, Debug)]
pub struct CatchUpLimits {
    /// The cap. Below it, the limit is half of the database's bytes in use.
    pub bytes_max: u64,
    /// With fewer bytes in use a snapshot is cheap, and nothing is kept.
    pub database_bytes_min: u64,
    /// What stays free on the WAL's disk, besides the room for a defragmentation.
    pub free_bytes_min: u64,
}

impl Default for CatchUpLimits {
    fn default() -> Self {
        Self { bytes_max: 8 << 30, database_bytes_min: 32 << 20, free_bytes_min: 512 << 20 }
    }
}

/// Why the Raft log is no longer kept for a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReleaseReason {
    /// It has caught up, or was removed.
    Unneeded,
    /// It lacks more than the limit, or entries that only a snapshot can replace.
    TooFarBehind,
    /// The disk is short of space.
    NoRoom,
}

#[derive(Clone, Copy, Debug)]
struct Peer {
    /// It has the entries up to here, as far as this member knows.
    has: LogIndex,
    /// The bytes applied here when it was last seen to follow. A follower keeps the usual entries before that too, but the peer
    /// probably has them, so they do not count against the limit.
    seen_position: u64,
    /// Why the log is not kept for it.
    release: Option<ReleaseReason>,
}

impl Peer {
    fn new(has: LogIndex) -> Self {
        Self { has, seen_position: 0, release: Some(ReleaseReason::Unneeded) }
    }

    fn is_held(&self) -> bool {
        self.release.is_none()
    }
}

/// Invariant: `marks` ascend, and the first is at or before `start`.
pub(crate) struct LogRetention {
    limits: CatchUpLimits,
    disk: Arc<dyn Disk>,
    files: Arc<LogFiles>,
    peers: BTreeMap<MemberId, Peer>,
    /// The local snapshots, each with the bytes applied before it.
    marks: VecDeque<(LogIndex, u64)>,
    /// The last entry that was released.
    start: LogIndex,
    /// The last entry that would have been released otherwise.
    usual_start: LogIndex,
    check_at: Instant,
}

impl LogRetention {
    pub fn new(limits: CatchUpLimits, disk: Arc<dyn Disk>, files: Arc<LogFiles>, replica: &Replica) -> Self {
        let start = replica.apply.last_snapshot();
        // A member that is added later has no entries.
        let peer = Peer::new(start);
        let peers = replica.raft.progress().iter().map(|it| (MemberId(it.id), peer)).collect();
        let marks = [(start, 0)].into();
        Self { limits, disk, files, peers, marks, start, usual_start: start, check_at: Instant::ZERO }
    }

    /// Returns the index up to which the snapshot at `index` releases entries: `usual`, or lower while entries are kept for a peer.
    pub fn at_snapshot(
        &mut self,
        replica: &mut Replica,
        (index, usual): (LogIndex, LogIndex),
        now: Instant,
    ) -> LogIndex {
        if self.marks.back().is_some_and(|(last, _)| *last < index) {
            self.marks.push_back((index, replica.apply.wal_budget.snapshot_position()));
        }
        self.usual_start = self.usual_start.max(usual);
        let mut until = self.review(replica, now).min(usual);
        let step =
            self.marks.iter().skip(1).find(|(_, position)| *position >= self.marks[0].1 + RELEASE_BYTES_MAX);
        if let Some((step, _)) = step.filter(|(step, _)| *step < until) {
            until = *step;
            replica.apply.wal_budget.release_at(now + SECOND);
        }
        self.start = self.start.max(until);
        while self.marks.get(1).is_some_and(|(next, _)| *next <= self.start) {
            self.marks.pop_front();
        }
        until
    }

    /// Requests a snapshot to release entries once a peer no longer needs them. An idle cluster would otherwise keep them.
    pub fn check_if_due(&mut self, replica: &mut Replica, now: Instant) {
        if now < self.check_at {
            return;
        }
        self.check_at = now + CHECK_INTERVAL;
        let held = |peers: &BTreeMap<MemberId, Peer>| peers.values().filter(|peer| peer.is_held()).count();
        let before = held(&self.peers);
        if before > 0 {
            self.review(replica, now);
            if held(&self.peers) < before {
                replica.apply.wal_budget.release_at(now);
            }
        }
    }

    /// Returns the last entry that no member needs.
    fn review(&mut self, replica: &mut Replica, now: Instant) -> LogIndex {
        let (own, is_leader) = (replica.own, replica.raft.status().role == Role::Leader);
        let mut former = std::mem::take(&mut self.peers);
        let others: Vec<_> = replica.raft.progress().iter().map(|it| (MemberId(it.id), it.matched)).collect();
        for (member, matched) in others.into_iter().filter(|(member, _)| *member != own) {
            let mut peer = former.remove(&member).unwrap_or(Peer::new(LogIndex(0)));
            let since = replica.connections.iter().find(|(id, _)| *id == member).map(|(_, since)| *since);
            if is_leader && matched > 0 {
                (peer.has, peer.seen_position) = (LogIndex(matched), 0);
            } else if !is_leader && since.is_some_and(|since| !peer.is_held() || now >= since + CATCH_UP_TIME)
            {
                (peer.has, peer.seen_position) =
                    (self.usual_start, replica.apply.wal_budget.snapshot_position());
            }
            let release = self.reason_to_release(replica, peer);
            let is_kept_at_all = peer.has > LogIndex(0) && self.limit(replica) > 0;
            match (std::mem::replace(&mut peer.release, release), release) {
                (Some(_), None) => replica.events.push(Event::LogKept { member, after: peer.has }),
                (None, Some(reason)) => replica.events.push(Event::LogReleased { member, reason }),
                // It was never kept, and the operator should know why.
                (Some(ReleaseReason::Unneeded), Some(reason))
                    if reason != ReleaseReason::Unneeded && is_kept_at_all =>
                {
                    replica.events.push(Event::LogReleased { member, reason });
                }
                _ => {}
            }
            self.peers.insert(member, peer);
        }
        for (member, _) in former.into_iter().filter(|(_, peer)| peer.is_held()) {
            replica.events.push(Event::LogReleased { member, reason: ReleaseReason::Unneeded });
        }
        self.peers
            .values()
            .filter(|peer| peer.is_held())
            .map(|peer| peer.has)
            .fold(self.usual_start, Ord::min)
    }

    /// The most bytes that a peer may lack.
    fn limit(&self, replica: &Replica) -> u64 {
        let in_use = replica.apply.applier().file().in_use_bytes;
        if in_use < self.limits.database_bytes_min { 0 } else { self.limits.bytes_max.min(in_use / 2) }
    }

    /// Why the entries that a peer lacks are not kept beyond the usual.
    fn reason_to_release(
        &self,
        replica: &Replica,
        Peer { has, seen_position, .. }: Peer,
    ) -> Option<ReleaseReason> {
        if has >= self.usual_start {
            return Some(ReleaseReason::Unneeded);
        }
        let applier = replica.apply.applier();
        let (in_use, limit) = (applier.file().in_use_bytes, self.limit(replica));
        let position = self.marks.iter().rev().find(|(index, _)| *index <= has).map_or(0, |(_, at)| *at);
        let is_gone = has < self.start.max(applier.last_unmarked().unwrap_or_default());
        if is_gone || replica.apply.wal_budget.snapshot_position() - position.max(seen_position) >= limit {
            Some(ReleaseReason::TooFarBehind)
        } else {
            (!self.has_room(in_use)).then_some(ReleaseReason::NoRoom)
        }
    }

    fn has_room(&self, in_use: u64) -> bool {
        let (wal_dir, snap_dir) = (&self.files.wal_dir, &self.files.snap_dir);
        let [for_wal, for_database] = [wal_dir, snap_dir].map(|dir| self.disk.free_bytes(dir).unwrap_or(0));
        // Equal free space means one file system, also with `--wal-dir`.
        let is_shared = for_wal.abs_diff(for_database) <= self.limits.free_bytes_min / 8;
        for_wal >= self.limits.free_bytes_min + if is_shared { in_use + in_use / 4 } else { 0 }
    }
}
