//! `--leader-priority`: ordinary leadership transfers towards the healthy voter with the highest priority (decision 24).
//!
//! A follower above 0 asks its leader, which works with a Go leader too. A leader below 0 hands over, which works with Go
//! followers. Members without a priority, and so all Go members, count as 0 and do nothing.

mod hold;

use crate::event::Event;
use crate::member::durability::log::LogTask;
use crate::member::durability::small_file::SmallFile;
use crate::member::leadership::arbiter::{self, LAG_ENTRIES_MAX, Motive};
use crate::member::leadership::ticker::WalLoad;
use crate::member::peer_message::PeerMessage;
use crate::member::peers::Link;
use crate::member::replica::Replica;
use hold::Holds;
use proto::raftpb::{Message, MessageType};
use raft::{ProgressState, Role, Status};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, MemberId, Term};
use vfs::{Disk, OpenMode};

/// Election timeouts for which a member must be healthy before the first transfer. Each transfer doubles the wait.
const WAIT_ELECTIONS: u32 = 10;
const DOUBLINGS_MAX: u8 = 8;
/// Election timeouts in the right role after which earlier transfers are forgotten.
const CALM_ELECTIONS: u32 = 600;
/// An fsync is slow if it takes this long while a quorum has done its own.
const SLOW_FROM: Duration = Duration::from_millis(50);
/// A tick with lag or a slow fsync adds 3 to the strain, and any other takes 1 off.
const STRAIN_MAX: u32 = 12;

pub(crate) struct LeaderPriority {
    own: i64,
    disk: Arc<dyn Disk>,
    /// Holds `transfers`, so that a member in a crash loop does not take the leadership after each start.
    path: PathBuf,
    transfers: u8,
    check_at: Instant,
    announce_at: Instant,
    saw_lag: bool,
    strain: u32,
    /// Since when it has been healthy, in the wrong role, and without a transfer of its own.
    waits_since: Option<Instant>,
    calm_since: Option<Instant>,
    /// The commit index at the last two announcements.
    commits: [LogIndex; 2],
    holds: Holds,
    /// The term of a leader that this member has chosen without knowing its links, and when.
    unchecked: Option<(Term, Instant)>,
    /// A voter has campaigned although that leader runs.
    saw_stranded_voter: bool,
}

fn priority_of(replica: &Replica, own: i64, id: MemberId) -> i64 {
    if id == replica.own { own } else { replica.peers.priority(id) }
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
            check_at: Instant::ZERO,
            announce_at: Instant::ZERO,
            saw_lag: false,
            strain: 0,
            waits_since: None,
            calm_since: None,
            commits: Default::default(),
            holds: Holds::default(),
            unchecked: None,
            saw_stranded_voter: false,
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
                self.holds.see_transfer(replica, self.own, replica.own, message.term.saturating_add(1));
            }
            MessageType::MsgVote if message.context.as_deref() == Some(b"CampaignTransfer") => {
                self.holds.see_transfer(replica, self.own, MemberId(message.from), message.term);
            }
            MessageType::MsgPreVote => {
                let status = replica.raft.status();
                let is_led_by_other = status.leader.is_some_and(|leader| leader.0 != message.from);
                self.saw_stranded_voter |=
                    is_led_by_other && self.unchecked.is_some_and(|(term, _)| term == status.term);
            }
            _ => {}
        }
    }

    /// `fsync_age` is the age of the fsync in flight.
    pub fn advance(&mut self, replica: &mut Replica, wal: WalLoad, fsync_age: Duration, now: Instant) {
        if replica.is_stopping() {
            return self.set_transfers(replica, 0);
        }
        if now < self.check_at {
            return;
        }
        let (status, timing) = (replica.raft.status(), replica.config.timing);
        let election_timeout = timing.election_timeout();
        self.check_at = now + timing.tick_interval;
        self.undo_bad_transfer(replica, now);
        // An election waits for two fsyncs, and no client is served meanwhile. If only this disk is slow, `slow_disk` finds that.
        let is_disk_stalled = wal.last_fsync.max(fsync_age) >= election_timeout;
        let is_healthy = self.is_healthy(replica, &status, fsync_age) && !is_disk_stalled;
        let is_content = (status.role == Role::Leader) == (self.own > 0);
        self.calm_since = is_content.then(|| self.calm_since.unwrap_or(now));
        if self.calm_since.is_some_and(|since| now >= since + CALM_ELECTIONS * election_timeout) {
            self.set_transfers(replica, 0);
        }
        let may_act = !is_content && (is_healthy || self.own < 0 && !is_disk_stalled);
        self.waits_since = may_act.then(|| self.waits_since.unwrap_or(now));
        let due_at =
            self.waits_since.map(|since| since + (WAIT_ELECTIONS << self.transfers) * election_timeout);
        if now >= self.announce_at {
            self.announce_at = now + election_timeout;
            self.commits = [self.commits[1], status.commit];
            // One that has long to wait must not keep the next in rank waiting too.
            let is_near =
                self.own < 0 || due_at.is_none_or(|at| at <= now + WAIT_ELECTIONS * election_timeout);
            replica.announce(&PeerMessage::Priority { priority: self.own, is_fit: is_healthy && is_near });
        }
        self.holds.tick(replica, self.own, &status, now);
        if due_at.is_none_or(|at| now < at) {
            return;
        }
        let better = self.better_followers(replica, &status);
        let motive = match self.own {
            1.. if self.outranks_all(replica, &status) => Motive::Claim,
            1.. => return,
            _ => Motive::Outranked(&better),
        };
        if arbiter::target(replica, motive).is_some()
            && !self.holds.postpones(replica, now)
            && let Some(to) = arbiter::transfer(replica, motive)
        {
            self.waits_since = Some(now);
            self.set_transfers(replica, (self.transfers + 1).min(DOUBLINGS_MAX));
            self.unchecked =
                (arbiter::reach(replica, to) < Link::Up).then_some((Term(status.term.0 + 1), now));
            replica.events.push(Event::PriorityTransfer { to, priority: priority_of(replica, self.own, to) });
        }
    }

    /// Two Go members do not tell whether they reach each other. If the one that was handed the leadership turns out to
    /// strand the other, this member takes it back, and waits as long as it ever does before it tries again.
    fn undo_bad_transfer(&mut self, replica: &mut Replica, now: Instant) {
        let watched_for = WAIT_ELECTIONS * replica.config.timing.election_timeout();
        self.unchecked.take_if(|(_, at)| now >= *at + watched_for);
        if std::mem::take(&mut self.saw_stranded_voter)
            && let Some(to) = arbiter::transfer(replica, Motive::Claim)
        {
            self.set_transfers(replica, DOUBLINGS_MAX);
            replica.events.push(Event::PriorityTransferUndone { to });
        }
    }

    fn is_healthy(&mut self, replica: &Replica, status: &Status, fsync_age: Duration) -> bool {
        let is_slow = fsync_age >= SLOW_FROM && status.commit > replica.raft.durable_index();
        let lags =
            std::mem::take(&mut self.saw_lag) || status.commit.0 > replica.applied().0 + LAG_ENTRIES_MAX;
        self.strain = if is_slow || lags {
            (self.strain + 3).min(2 * STRAIN_MAX)
        } else {
            self.strain.saturating_sub(1)
        };
        let own = replica.own;
        replica.supervisor.state().serves()
            && status.leader.is_some()
            && replica.voters().may_vote(own)
            && arbiter::reach(replica, own) == Link::Up
            && self.strain < STRAIN_MAX
    }

    /// Whether this member outranks the leader and every other candidate.
    fn outranks_all(&self, replica: &Replica, status: &Status) -> bool {
        let (own, peers) = (replica.own, &replica.peers);
        let rank = |id: MemberId| (priority_of(replica, self.own, id), std::cmp::Reverse(id));
        let mut rivals = replica.cluster().voters().map(|member| member.id).filter(|id| *id != own);
        rivals.all(|id| rank(id) < rank(own) || !peers.is_candidate(id))
            && status.leader.is_some_and(|it| peers.is_priority_known(it) && self.own > peers.priority(it))
    }

    /// The caught-up followers whose priority is above this leader's.
    fn better_followers(&self, replica: &Replica, status: &Status) -> Vec<MemberId> {
        let caught_up = replica.raft.progress().iter().filter(|peer| {
            peer.state == ProgressState::Replicate
                && peer.matched >= self.commits[0].0
                && peer.matched + LAG_ENTRIES_MAX >= status.commit.0
        });
        let ids = caught_up.map(|peer| MemberId(peer.id));
        ids.filter(|id| replica.peers.is_candidate(*id) && replica.peers.priority(*id) > self.own).collect()
    }

    fn set_transfers(&mut self, replica: &mut Replica, transfers: u8) {
        if std::mem::replace(&mut self.transfers, transfers) != transfers {
            // A failure only shortens the wait after the next start.
            let (disk, path) = (self.disk.clone(), self.path.clone());
            replica.log_tasks.push(LogTask::Overwrite(SmallFile { disk, path, content: vec![transfers] }));
        }
    }
}
