//! The only place that moves the leadership (decision 26). Other modules report a [`Motive`], and the arbiter decides whether
//! any member would be a better leader.
//!
//! A member that the leader cannot reach serves no client. So a transfer that is optional needs a target that reaches every
//! voter that the present leader reaches.

use crate::io::Output;
use crate::member::leadership::handover;
use crate::member::peers::Link;
use crate::member::replica::Replica;
use proto::raftpb::{Message, MessageType};
use raft::{Progress, ProgressState, Role};
use std::cmp::Reverse;
use stdx::Instant;
use types::{LogIndex, MemberId};

/// Entries by which a member may trail and still count as caught up.
pub(crate) const LAG_ENTRIES_MAX: u64 = 1000;

/// Why the leadership should move.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Motive<'a> {
    /// The leader stops, was removed, or must replace its backend.
    Leaving,
    /// The leader's WAL trails the commits, entry after entry or for election timeouts; this is the last such entry.
    SlowDisk(LogIndex),
    /// This entry is committed, and the leader's WAL fsync has taken longer than a request may.
    HungDisk(LogIndex),
    /// The leader cannot get `entry` committed or applied. If that `is_overdue`, its client has timed out.
    /// `is_hung` says whether the leader's WAL fsync hangs.
    Stalled { entry: LogIndex, is_overdue: bool, is_hung: bool },
    /// These followers have a higher priority than the leader, and are fit to lead.
    Outranked(&'a [MemberId]),
    /// This follower has a higher priority than the leader, or has handed over to one that strands a voter.
    Claim,
    /// This follower has the quorum's keys, and the leader would spread others with its next snapshot.
    LeaderDiffers,
    /// This follower has lost entries that a Go leader will not send again in its term. The member is the one to try next.
    NeedsNewTerm(MemberId),
}

impl Motive<'_> {
    /// What must be known about the target's links.
    fn least_reach(self) -> Link {
        match self {
            // Any other leader is better than none, or than one that spreads wrong keys or commits nothing.
            Self::Leaving | Self::LeaderDiffers | Self::Stalled { is_overdue: true, .. } => Link::Down,
            // Go etcd does not tell its links. It would hold an election for a hung disk too; the operator has asked for the
            // priorities; and without a new term a member stays out.
            Self::HungDisk(_) | Self::Outranked(_) | Self::NeedsNewTerm(_) => Link::Unknown,
            Self::SlowDisk(_) | Self::Claim | Self::Stalled { is_overdue: false, .. } => Link::Up,
        }
    }
}

/// Transfers the leadership, or asks the leader to, if there is a [`target`]. Returns that.
pub(crate) fn transfer(replica: &mut Replica, motive: Motive<'_>) -> Option<MemberId> {
    let to = target(replica, motive)?;
    replica.raft.transfer_leader(to);
    Some(to)
}

/// The member that should lead instead, if any.
pub(crate) fn target(replica: &Replica, motive: Motive<'_>) -> Option<MemberId> {
    let (own, status) = (replica.own, replica.raft.status());
    let leader = status.leader?;
    let to = match motive {
        Motive::Claim | Motive::LeaderDiffers => own,
        Motive::NeedsNewTerm(to) => to,
        // Only an ending overrides a transfer in progress.
        _ if status.transferee.is_some() && !matches!(motive, Motive::Leaving) => return None,
        _ if status.role == Role::Leader => best_follower(replica, motive)?,
        _ => return None,
    };
    (to != leader && reach(replica, to) >= motive.least_reach()).then_some(to)
}

/// Ticks Raft. If that aborts a transfer whose target needs longer, the transfer resumes before any proposal is appended.
pub(crate) fn tick(replica: &mut Replica, now: Instant) {
    handover::observe(replica, now);
    replica.raft.tick();
    let status = replica.raft.status();
    if status.role == Role::Leader
        && status.transferee.is_none()
        && let Some(to) = handover::review_abort(replica, now)
    {
        replica.raft.transfer_leader(to);
    }
}

/// `move-leader`: the operator knows best.
pub(crate) fn obey_operator(replica: &mut Replica, to: MemberId) {
    replica.raft.transfer_leader(to);
}

/// Ends a leadership that the supervisor does not allow, and begins that of a sole voter, which needs no election timeout.
pub(crate) fn follow_supervisor(replica: &mut Replica) {
    if !replica.supervisor.state().may_lead() {
        replica.raft.step_down();
    } else if replica.raft.is_sole_voter() && replica.raft.status().role == Role::Follower {
        replica.raft.campaign();
    }
}

/// [`Motive::NeedsNewTerm`] for a sole voter, which has nobody to transfer to. A rejection from a later term makes it elect itself again.
pub(crate) fn renew_term_of(replica: &mut Replica, leader: MemberId) {
    let (from, term) = (replica.own.0, replica.raft.status().term.0.saturating_add(1));
    let r#type = MessageType::MsgAppResp.into();
    let rejection = Message { r#type, from, to: leader.0, term, reject: true, ..Message::default() };
    replica.outbox.push(Output::Send(vec![rejection]));
}

/// Steps down if a vote request shows that a later term has had a leader, while a voter recovers its Raft log.
///
/// Usually CheckQuorum ends such a leadership. But the recovering voter has forgotten that term and keeps responding, and
/// members that are starting only challenge a superseded leader.
pub(crate) fn yield_if_superseded(replica: &mut Replica, message: &Message) {
    if matches!(message.r#type(), MessageType::MsgVote | MessageType::MsgPreVote)
        && message.log_term > replica.raft.status().term.0
        && replica.cluster().voters().any(|voter| replica.peers.is_recovering(voter.id))
    {
        replica.raft.step_down();
    }
}

/// The leader's process has exited. Forgetting it frees this member's vote; if it `has_turn`, it also campaigns. That cannot
/// depose a leader that is alive: members that hear it ignore pre-votes.
pub(crate) fn leader_exited(replica: &mut Replica, has_turn: bool) {
    replica.raft.forget_leader();
    if has_turn && replica.supervisor.state().may_lead() {
        replica.raft.campaign();
    }
}

/// The worst link from `target` to a voter that the leader may reach.
pub(crate) fn reach(replica: &Replica, target: MemberId) -> Link {
    let (own, leader) = (replica.own, replica.raft.status().leader);
    let link = |one, other| replica.peers.link(own, one, other);
    let is_served = |voter| leader.is_none_or(|leader| voter == leader || link(leader, voter) != Link::Down);
    // A member that is recovering has no member list yet.
    let connected = replica.connections.iter().map(|(id, _)| *id);
    let unlisted = connected.filter(|id| replica.cluster().member(*id).is_none());
    let voters = replica.cluster().voters().map(|voter| voter.id).chain(unlisted);
    let needed = voters.filter(|voter| *voter != target && is_served(*voter));
    needed.map(|voter| link(target, voter)).min().unwrap_or(Link::Up)
}

fn best_follower(replica: &Replica, motive: Motive<'_>) -> Option<MemberId> {
    let commit = replica.raft.status().commit.0;
    let rank = |peer: &&Progress| {
        let id = MemberId(peer.id);
        let is_caught_up = peer.state == ProgressState::Replicate && peer.matched + LAG_ENTRIES_MAX >= commit;
        // A target may fail for a reason that the leader cannot see, so the others get their turn. A leader that leaves has one try.
        let failures = if matches!(motive, Motive::Leaving) { 0 } else { replica.handover.failures(id) };
        let fitness =
            (Reverse(failures), is_caught_up, reach(replica, id), handover::keeps_pace(replica, id));
        // Among equals etcd takes the one that has been connected longest.
        (fitness, replica.peers.preference(id), Reverse(replica.connected_since(id)))
    };
    let qualifies = |peer: &&Progress| match motive {
        Motive::SlowDisk(entry) | Motive::HungDisk(entry) => {
            peer.matched >= entry.0 && handover::is_worth_waiting_for(replica, MemberId(peer.id))
        }
        // A transfer completes only once the target has the whole Raft log.
        Motive::Stalled { entry, is_hung, .. } => {
            peer.matched >= entry.0
                && !(is_hung && needs_leaders_disk(peer))
                && could_commit(replica, peer, entry, is_hung, Link::Up)
        }
        Motive::Outranked(ids) => ids.contains(&MemberId(peer.id)),
        _ => true,
    };
    let reaches = |peer: &&Progress| reach(replica, MemberId(peer.id)) >= motive.least_reach();
    followers(replica).filter(qualifies).filter(reaches).max_by_key(rank).map(|peer| MemberId(peer.id))
}

/// The connected followers that could win an election.
fn followers(replica: &Replica) -> impl Iterator<Item = &Progress> {
    let voters = replica.voters();
    replica.raft.progress().iter().filter(move |peer| {
        let id = MemberId(peer.id);
        voters.may_vote(id) && replica.connected_since(id).is_some()
    })
}

/// Whether some follower may be able to commit `entry`, on which this leader is stalled, over links that nobody tells.
pub(crate) fn others_might_commit(replica: &Replica, entry: LogIndex, is_hung: bool) -> bool {
    followers(replica).any(|peer| could_commit(replica, peer, entry, is_hung, Link::Unknown))
}

/// Whether `follower` belongs to a quorum whose disks may work, with links of the `least` grade to its other voters.
///
/// A voter shows that its disk works by acknowledging `entry`. A missing acknowledgement says nothing if the leader cannot send
/// the entry: it does not reach the voter, or its own disk `is_hung` and the voter first needs older entries or a snapshot from it.
fn could_commit(replica: &Replica, follower: &Progress, entry: LogIndex, is_hung: bool, least: Link) -> bool {
    let (own, from) = (replica.own, MemberId(follower.id));
    let would_acknowledge = |voter: &Progress| {
        let id = MemberId(voter.id);
        let is_unreached = id != own && replica.connected_since(id).is_none();
        let is_starved = is_hung && needs_leaders_disk(voter);
        (voter.matched >= entry.0 || is_unreached || is_starved)
            && (id == from || replica.peers.link(own, from, id) >= least)
    };
    would_acknowledge(follower)
        && replica.voters().is_quorum(|id| progress_of(replica, id).is_some_and(would_acknowledge))
}

fn needs_leaders_disk(follower: &Progress) -> bool {
    follower.waits_for_disk || follower.state == ProgressState::Snapshot
}

/// What this leader knows about the Raft log of `id`.
pub(super) fn progress_of(replica: &Replica, id: MemberId) -> Option<&Progress> {
    replica.raft.progress().iter().find(|peer| peer.id == id.0)
}
