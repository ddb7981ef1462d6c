//! A member that was fenced for a rollback listens to its peers before it gives up: if the whole cluster has gone back,
//! nothing is left that the fence protects.
//!
//! It lifts the fence when a later leader has replaced the lost entry, or when the leader that missed it has lost it too,
//! with a quorum, and no peer shows it. It neither votes nor acknowledges meanwhile.

use crate::member::integrity::history::evidence::entries_of;
use crate::member::integrity::history::report::Report;
use crate::member::io::{Input, Timing};
use crate::member::replica::{Bar, LostEntry};
use crate::recovery::boot::{BootConfig, BootInfo, read_log};
use crate::recovery::lost_wal::{self, Fence};
use crate::recovery::paths::Paths;
use proto::raftpb::{Message, MessageType};
use std::collections::BTreeSet;
use types::{ClusterId, LogIndex, MemberId};
use vfs::Disk;

/// Election timeouts after which a review without a finding ends.
const REVIEW_ELECTIONS: u64 = 10;
/// Election timeouts that a finding waits for the opposite one. A Go member without a leader speaks once in that time.
const HEARING_ELECTIONS: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Lift,
    Uphold,
}

pub(crate) struct FenceReview {
    pub info: BootInfo,
    pub fence: Fence,
    lost: LostEntry,
    last_index: u64,
    timing: Timing,
    connected: Vec<MemberId>,
    /// The voters whose log ended before the lost entry, and those whose log reaches it.
    lacking: BTreeSet<MemberId>,
    holding: BTreeSet<MemberId>,
    outcome: Option<Outcome>,
    began_at: Option<u64>,
    leaning: Option<(Outcome, u64)>,
    report_at: u64,
}

impl FenceReview {
    /// `None` unless the directory has a fence that names a lost entry.
    pub fn begin(disk: &dyn Disk, config: &BootConfig) -> Option<Self> {
        let paths = Paths::new(&config.data_dir, config.wal_dir.as_deref());
        let Bar::LostEntries(Some(lost)) = lost_wal::reason(disk, &paths)? else { return None };
        let (fence, log) = (Fence::read(disk, &paths.data).ok()??, read_log(disk, &paths).ok()?);
        // A member that was wiped has no copy to go back to.
        if fence.members.is_empty() || fence.unpublished().is_some() {
            return None;
        }
        let info = BootInfo {
            member: log.own(),
            cluster: ClusterId(log.metadata.cluster_id),
            is_restart: true,
            revision: 0,
            consistent_index: LogIndex(0),
            commit: LogIndex(log.hard_state.commit),
            cluster_version: None,
            repaired: None,
            corrected_members: Vec::new(),
        };
        Some(Self {
            lacking: [info.member].into(),
            info,
            fence,
            lost,
            last_index: log.entries.last().map_or(log.snapshot.index, |entry| entry.index),
            timing: config.timing,
            connected: Vec::new(),
            holding: BTreeSet::new(),
            outcome: None,
            began_at: None,
            leaning: None,
            report_at: 0,
        })
    }

    /// Takes an input, and returns the response to it.
    pub fn take(&mut self, input: Input) -> Option<Message> {
        match input {
            Input::Connections(peers) => self.connected = peers.into_iter().map(|(id, _)| id).collect(),
            Input::Message(message) if self.fence.members.iter().any(|it| it.id.0 == message.from) => {
                return self.take_message(&message);
            }
            _ => {}
        }
        None
    }

    fn take_message(&mut self, message: &Message) -> Option<Message> {
        let from = MemberId(message.from);
        match message.r#type() {
            MessageType::MsgVote | MessageType::MsgPreVote => {
                self.saw_entry(message.index, message.log_term);
                self.saw_log_end(from, message.index);
            }
            MessageType::MsgApp => entries_of(message).for_each(|(index, term)| self.saw_entry(index, term)),
            MessageType::MsgHeartbeat if message.commit > self.last_index => {
                self.outcome = Some(Outcome::Uphold)
            }
            // It makes a Go leader repeat its append. Without a context it confirms no read.
            MessageType::MsgHeartbeat => {
                let (kind, own) = (MessageType::MsgHeartbeatResp as i32, self.info.member.0);
                return Some(Message {
                    r#type: kind,
                    from: own,
                    to: from.0,
                    term: message.term,
                    ..Message::default()
                });
            }
            _ => {
                let report = Report::of(message)?;
                report.points.iter().chain(&report.head).for_each(|it| self.saw_entry(it.index, it.term));
                self.saw_log_end(from, report.last_index);
            }
        }
        None
    }

    fn saw_entry(&mut self, index: u64, term: u64) {
        if index <= self.lost.index && term > self.lost.term {
            self.outcome.get_or_insert(Outcome::Lift);
        }
    }

    fn saw_log_end(&mut self, peer: MemberId, index: u64) {
        if index < self.lost.index {
            self.holding.remove(&peer);
            self.lacking.insert(peer);
        } else if !self.lacking.contains(&peer) || !self.lacking.contains(&self.lost.leader) {
            // A follower that merely lagged has caught up.
            self.lacking.remove(&peer);
            self.holding.insert(peer);
        }
    }

    /// The reports that are due; they ask the peers for the lost entry.
    pub fn reports(&mut self, now: u64) -> Vec<Message> {
        if now < self.report_at {
            return Vec::new();
        }
        self.report_at = now + self.timing.tick_ns;
        let report =
            Report { asks_for: Some(self.lost.index), last_index: self.last_index, ..Report::default() };
        self.connected.iter().map(|to| report.to_message(self.info.member, *to)).collect()
    }

    /// `None` while the review goes on.
    pub fn outcome(&mut self, now: u64) -> Option<Outcome> {
        let voters = || self.fence.members.iter().filter(|member| !member.is_learner);
        let lacking = voters().filter(|voter| self.lacking.contains(&voter.id)).count();
        let leaning = if self.holding.is_empty() {
            (self.lacking.contains(&self.lost.leader) && lacking > voters().count() / 2)
                .then_some(Outcome::Lift)
        } else {
            Some(Outcome::Uphold)
        };
        if self.leaning.map(|(outcome, _)| outcome) != leaning {
            self.leaning = leaning.map(|outcome| (outcome, now));
        }
        let (election_ns, began_at) = (self.timing.election_ns(), *self.began_at.get_or_insert(now));
        self.outcome.or(match self.leaning {
            Some((outcome, since)) => (now >= since + HEARING_ELECTIONS * election_ns).then_some(outcome),
            None => (now >= began_at + REVIEW_ELECTIONS * election_ns).then_some(Outcome::Uphold),
        })
    }
}
