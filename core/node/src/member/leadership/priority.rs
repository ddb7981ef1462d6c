//! `--leader-priority`: ordinary leadership transfers towards the healthy voter with the highest priority (decision 24).
//!
//! A follower above 0 asks its leader, which works with a Go leader too. A leader below 0 hands over, which works with Go
//! followers. Members without a priority, and so all Go members, count as 0 and do nothing.

mod hold;
mod peers;

pub(crate) use peers::Priorities;

use crate::member::event::Event;
use crate::member::io::Output;
use crate::member::replica::{Phase, Replica};
use hold::Holds;
use proto::raftpb::{Message, MessageType};
use raft::{ProgressState, Role, Status};
use std::path::PathBuf;
use std::sync::Arc;
use types::{LogIndex, MemberId};
use vfs::{Disk, OpenMode};

/// Election timeouts for which a member must be healthy before the first transfer. Each transfer doubles the wait.
const WAIT_ELECTIONS: u64 = 10;
const DOUBLINGS_MAX: u8 = 8;
/// Election timeouts in the right role after which earlier transfers are forgotten.
const CALM_ELECTIONS: u64 = 600;
/// Entries by which a member may trail and still count as caught up.
const LAG_ENTRIES_MAX: u64 = 1000;
/// An fsync is slow if it takes this long while a quorum has done its own.
const SLOW_NS: u64 = 50_000_000;
/// A tick with lag or a slow fsync adds 3 to the strain, and any other takes 1 off.
const STRAIN_MAX: u32 = 12;

pub(crate) struct LeaderPriority {
    own: i64,
    disk: Arc<dyn Disk>,
    /// Holds `transfers`, so that a member in a crash loop does not take the leadership after each start.
    path: PathBuf,
    transfers: u8,
    check_at: u64,
    announce_at: u64,
    saw_lag: bool,
    strain: u32,
    /// Since when it has been healthy, in the wrong role, and without a transfer of its own.
    waits_since: Option<u64>,
    calm_since: Option<u64>,
    /// The commit index at the last two announcements.
    commits: [LogIndex; 2],
    holds: Holds,
}

fn priority_of(replica: &Replica, own: i64, id: MemberId) -> i64 {
    if id == replica.settings.own { own } else { replica.priorities.of(id) }
}

impl LeaderPriority {
    pub fn new(own: i64, disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        let mut stored = [0];
        // Without the file the wait begins again at its shortest.
        let _ = disk.open(&path, OpenMode::Read).and_then(|file| file.read_at(0, &mut stored));
        Self {
            own,
            disk,
            path,
            transfers: stored[0].min(DOUBLINGS_MAX),
            check_at: 0,
            announce_at: 0,
            saw_lag: false,
            strain: 0,
            waits_since: None,
            calm_since: None,
            commits: Default::default(),
            holds: Holds::default(),
        }
    }

    /// Sees each message before Raft does.
    pub fn observe(&mut self, replica: &Replica, message: &Message) {
        match message.r#type() {
            MessageType::MsgApp => {
                let last = message.index.saturating_add(message.entries.len() as u64);
                self.saw_lag |= message.commit > last.saturating_add(LAG_ENTRIES_MAX);
            }
            MessageType::MsgTimeoutNow => {
                self.holds.see_transfer(
                    replica,
                    self.own,
                    replica.settings.own,
                    message.term.saturating_add(1),
                );
            }
            MessageType::MsgVote if message.context.as_deref() == Some(b"CampaignTransfer") => {
                self.holds.see_transfer(replica, self.own, MemberId(message.from), message.term);
            }
            _ => {}
        }
    }

    /// `fsync_ns` is the age of the fsync in flight.
    pub fn advance(&mut self, replica: &mut Replica, is_suspended: bool, fsync_ns: u64, now: u64) {
        if replica.is_stopping() {
            return self.set_transfers(0);
        }
        if now < self.check_at {
            return;
        }
        let (status, timing) = (replica.raft.status(), replica.settings.timing);
        let election_ns = timing.election_ns();
        self.check_at = now + timing.tick_ns;
        replica.priorities.tick(now, election_ns);
        let is_healthy = self.is_healthy(replica, &status, fsync_ns) && !is_suspended;
        let is_content = (status.role == Role::Leader) == (self.own > 0);
        self.calm_since = is_content.then(|| self.calm_since.unwrap_or(now));
        if self.calm_since.is_some_and(|since| now >= since + CALM_ELECTIONS * election_ns) {
            self.set_transfers(0);
        }
        let may_act = !is_content && (is_healthy || self.own < 0);
        self.waits_since = may_act.then(|| self.waits_since.unwrap_or(now));
        let due_at = self.waits_since.map(|since| since + (WAIT_ELECTIONS << self.transfers) * election_ns);
        if now >= self.announce_at {
            self.announce_at = now + election_ns;
            self.commits = [self.commits[1], status.commit];
            // One that has long to wait must not keep the next in rank waiting too.
            let is_near = self.own < 0 || due_at.is_none_or(|at| at <= now + WAIT_ELECTIONS * election_ns);
            let announcements = peers::announce(replica, self.own, is_healthy && is_near);
            if !announcements.is_empty() {
                replica.outbox.push(Output::Send(announcements));
            }
        }
        self.holds.tick(replica, self.own, &status, now);
        if due_at.is_none_or(|at| now < at) {
            return;
        }
        let target =
            if self.own > 0 { self.claim(replica, &status) } else { self.successor(replica, &status) };
        if let Some(to) = target.filter(|_| !self.holds.postpones(replica, now)) {
            self.waits_since = Some(now);
            self.set_transfers((self.transfers + 1).min(DOUBLINGS_MAX));
            replica.events.push(Event::PriorityTransfer { to, priority: priority_of(replica, self.own, to) });
            replica.raft.transfer_leader(to);
        }
    }

    fn is_healthy(&mut self, replica: &Replica, status: &Status, fsync_ns: u64) -> bool {
        let is_slow = fsync_ns >= SLOW_NS && status.commit > replica.raft.durable_index();
        let lags =
            std::mem::take(&mut self.saw_lag) || status.commit.0 > replica.applied().0 + LAG_ENTRIES_MAX;
        self.strain = if is_slow || lags {
            (self.strain + 3).min(2 * STRAIN_MAX)
        } else {
            self.strain.saturating_sub(1)
        };
        let (own, voters) = (replica.settings.own, || replica.cluster().voters().map(|member| member.id));
        let reached = voters().filter(|id| *id == own || replica.connected_since(*id).is_some()).count();
        replica.phase() == Phase::Running
            && status.leader.is_some()
            && voters().any(|id| id == own)
            && 2 * reached > voters().count()
            && self.strain < STRAIN_MAX
    }

    /// This member, if it outranks the leader and every other candidate.
    fn claim(&self, replica: &Replica, status: &Status) -> Option<MemberId> {
        let (own, leader) = (replica.settings.own, status.leader?);
        let rank = |id: MemberId| (priority_of(replica, self.own, id), std::cmp::Reverse(id));
        let mut rivals = replica.cluster().voters().map(|member| member.id).filter(|id| *id != own);
        let is_first = rivals.all(|id| rank(id) < rank(own) || !replica.priorities.is_candidate(id));
        (is_first && replica.priorities.is_known(leader) && self.own > replica.priorities.of(leader))
            .then_some(own)
    }

    /// The caught-up follower with the highest priority, if that is above this leader's.
    fn successor(&self, replica: &Replica, status: &Status) -> Option<MemberId> {
        let priorities = &replica.priorities;
        let fit = replica.raft.progress().iter().filter(|peer| {
            let is_caught_up = peer.state == ProgressState::Replicate
                && peer.matched >= self.commits[0].0
                && peer.matched + LAG_ENTRIES_MAX >= status.commit.0;
            let id = MemberId(peer.id);
            !peer.is_learner && is_caught_up && priorities.is_candidate(id) && priorities.of(id) > self.own
        });
        let best = fit.max_by_key(|peer| (priorities.of(MemberId(peer.id)), peer.matched));
        best.map(|peer| MemberId(peer.id)).filter(|_| status.transferee.is_none())
    }

    fn set_transfers(&mut self, transfers: u8) {
        if std::mem::replace(&mut self.transfers, transfers) != transfers {
            let file = self.disk.open(&self.path, OpenMode::Create { mode: 0o600 });
            // A failure only shortens the wait after the next start.
            let _ = file.and_then(|file| file.write_at(0, &[transfers]));
        }
    }
}
