//! Before a fenced member exits, it checks with its peers whether the reason for the fence still holds.
//!
//! Meanwhile it neither votes nor acknowledges entries. The evidence that it needs depends on that reason; see [`Question`].

mod rollback;

use crate::config::{BootConfig, Timing};
use crate::io::Input;
use crate::member::integrity::history::digest::Digest;
use crate::member::integrity::history::peer::Peer;
use crate::member::integrity::history::report::Report;
use crate::member::integrity::lost_log::voters_in;
use crate::member::peer_message::PeerMessage;
use crate::member::supervisor::Bar;
use crate::recovery::boot::BootInfo;
use crate::recovery::boot::history::digest_of_log;
use crate::recovery::boot::log_content::read_log;
use crate::recovery::paths::Paths;
use crate::recovery::wal_loss::lost_wal::{Fence, Finding};
use proto::raftpb::{Message, MessageType};
use rollback::Rollback;
use std::collections::BTreeMap;
use stdx::Instant;
use types::{MemberId, Voters};
use vfs::Disk;

/// Election timeouts after which an inconclusive review upholds the fence.
const REVIEW_ELECTIONS: u32 = 10;
/// Election timeouts for which a tentative outcome must stay uncontradicted. A Go member without a leader campaigns in that time.
const HEARING_ELECTIONS: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Lift,
    /// The member may return, but must recover its Raft log before it votes.
    Recover,
    Uphold,
}

/// What would disprove the finding.
enum Question {
    /// The member lost an acknowledged entry. Has the cluster lost it too, or elected a new leader?
    Rollback(Rollback),
    /// Its history differed from the quorum's. Has a quorum the same digest now?
    Divergence { digest: Digest, peers: BTreeMap<MemberId, Peer>, leader: Option<MemberId> },
    /// The member is a sole voter, and a leader outside its member list contacted it. Is that leader gone? There is no other voter that the
    /// fence could protect, so it is lifted if no leader sends anything.
    Stranger {
        is_heard: bool,
        /// The directory was not restored, so followers and candidates count too. After a restore they are mere leftovers.
        is_founder: bool,
    },
}

pub(crate) struct FenceReview {
    pub info: BootInfo,
    pub fence: Fence,
    /// The term of the WAL.
    pub term: u64,
    question: Question,
    last_index: u64,
    timing: Timing,
    connected: Vec<MemberId>,
    began_at: Option<Instant>,
    leaning: Option<(Outcome, Instant)>,
    report_at: Instant,
    /// A peer has reported that this member was removed, so no further messages will arrive.
    is_removed: bool,
}

impl FenceReview {
    /// Starts a review. Returns `None` unless the directory has a fence that peers can disprove.
    pub fn begin(disk: &dyn Disk, config: &BootConfig) -> Option<Self> {
        let paths = Paths::new(&config.data_dir, config.wal_dir.as_deref());
        let (fence, log) = (Fence::read(disk, &paths.data).ok()??, read_log(disk, &paths).ok()?);
        let question = match Finding::read(disk, &paths).bar {
            _ if fence.is_of_sole_voter() => {
                Question::Stranger { is_heard: false, is_founder: log.snapshot.index == 0 }
            }
            // For a directory that has never served, the peers' member lists decide; see `Fence::is_obsolete`.
            _ if fence.members.is_empty() || fence.unpublished().is_some() => return None,
            Some(Bar::LostEntries(Some(lost))) => {
                Question::Rollback(Rollback::new(log.own(), lost, log.last_index()))
            }
            Some(Bar::Diverged { is_of_log: true, .. }) => Question::Divergence {
                digest: digest_of_log(disk, &paths, &log)?,
                peers: BTreeMap::new(),
                leader: None,
            },
            _ => return None,
        };
        Some(Self {
            info: log.info(),
            fence,
            term: log.hard_state.term,
            question,
            last_index: log.last_index(),
            timing: config.timing,
            connected: Vec::new(),
            began_at: None,
            leaning: None,
            report_at: Instant::ZERO,
            is_removed: false,
        })
    }

    /// Takes an input, and returns the response to it.
    pub fn take(&mut self, input: Input) -> Option<Message> {
        match input {
            Input::Connections(peers) => self.connected = peers.into_iter().map(|(id, _)| id).collect(),
            Input::Removed => self.is_removed = true,
            Input::Message(message) => return self.take_message(&message),
            _ => {}
        }
        None
    }

    fn take_message(&mut self, message: &Message) -> Option<Message> {
        let from = MemberId(message.from);
        let is_listed = self.fence.members.iter().any(|member| member.id == from);
        let is_from_leader = matches!(message.r#type(), MessageType::MsgApp | MessageType::MsgHeartbeat);
        match &mut self.question {
            // The leader may have joined after this directory was copied.
            Question::Rollback(rollback) if is_listed || is_from_leader => return rollback.take(message),
            Question::Rollback(_) => {}
            Question::Divergence { leader, .. } if is_from_leader => *leader = Some(from),
            Question::Divergence { digest, peers, .. } => {
                if let Some(PeerMessage::History(report)) = PeerMessage::decode(message).filter(|_| is_listed)
                {
                    peers.entry(from).or_default().take_report(digest, report, None);
                }
            }
            Question::Stranger { is_heard, is_founder } => {
                *is_heard |= is_from_leader || *is_founder && !is_listed
            }
        }
        None
    }

    /// The reports that are due; they ask the peers for their history at the entry in question.
    pub fn reports(&mut self, now: Instant) -> Vec<Message> {
        let index = match &self.question {
            _ if now < self.report_at => return Vec::new(),
            Question::Rollback(rollback) => rollback.lost_index(),
            Question::Divergence { digest, .. } => digest.head().index,
            Question::Stranger { .. } => return Vec::new(),
        };
        self.report_at = now + self.timing.tick_interval;
        let report = Report { asks_for: Some(index), last_index: self.last_index, ..Report::default() };
        let report = PeerMessage::History(report);
        self.connected.iter().map(|to| report.encode(self.info.member, *to)).collect()
    }

    /// Returns the outcome, or `None` while the review is in progress.
    pub fn outcome(&mut self, now: Instant) -> Option<Outcome> {
        let voters = voters_in(&self.fence.members);
        let leaning = match &self.question {
            _ if self.is_removed => return Some(Outcome::Uphold),
            Question::Rollback(rollback) if rollback.proof().is_some() => return rollback.proof(),
            Question::Rollback(rollback) => rollback.leaning(&voters),
            Question::Divergence { digest, peers, leader } => {
                compare(digest, peers, *leader, self.info.member, &voters)
            }
            Question::Stranger { is_heard: true, .. } => return Some(Outcome::Uphold),
            Question::Stranger { is_heard: false, .. } => Some(Outcome::Lift),
        };
        if self.leaning.map(|(outcome, _)| outcome) != leaning {
            self.leaning = leaning.map(|outcome| (outcome, now));
        }
        let (election_timeout, began_at) =
            (self.timing.election_timeout(), *self.began_at.get_or_insert(now));
        match self.leaning {
            Some((outcome, since)) => {
                (now >= since + HEARING_ELECTIONS * election_timeout).then_some(outcome)
            }
            None => (now >= began_at + REVIEW_ELECTIONS * election_timeout).then_some(Outcome::Uphold),
        }
    }
}

/// Upholds the fence if any peer's digest differs. Lifts it if a quorum has this member's digest up to the end of the shorter Raft log.
fn compare(
    digest: &Digest,
    peers: &BTreeMap<MemberId, Peer>,
    leader: Option<MemberId>,
    own: MemberId,
    voters: &Voters,
) -> Option<Outcome> {
    // A leader without all entries that are committed here will append others in their place.
    let of_leader = leader.and_then(|id| peers.get(&id)?.report.as_ref());
    let is_overruled = of_leader.is_some_and(|report| report.last_index < digest.head().index);
    if is_overruled || peers.values().any(|peer| peer.difference().is_some()) {
        return Some(Outcome::Uphold);
    }
    let agrees =
        |peer: &Peer| peer.head().is_some_and(|head| peer.agrees_at(head.index.min(digest.head().index)));
    voters.is_quorum(|id| id == own || peers.get(&id).is_some_and(agrees)).then_some(Outcome::Lift)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::integrity::history::digest::{Lineage, Point};

    #[test]
    fn a_quorum_with_a_prefix_of_the_history_lifts_the_fence_unless_it_has_a_leader() {
        let at = |index| Point { index, ..Point::default() };
        let (digest, mut peer) = (Digest::new(Lineage::default(), at(9)), Peer::default());
        peer.report = Some(Report { head: Some(at(8)), last_index: 8, ..Report::default() });
        peer.agree(8);
        let (peers, voters) = ([(MemberId(2), peer)].into(), (1..=3).map(MemberId).collect());
        let outcomes =
            [None, Some(MemberId(2))].map(|leader| compare(&digest, &peers, leader, MemberId(1), &voters));
        assert_eq!(outcomes, [Some(Outcome::Lift), Some(Outcome::Uphold)]);
    }
}
