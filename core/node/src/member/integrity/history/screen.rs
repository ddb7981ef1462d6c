//! Which messages from peers reach Raft. A member of another history must not vote, acknowledge or overwrite anything.

use super::peer::{Challenge, Peer};
use super::report::Report;
use super::{Difference, History, HistoryEvent, Trust};
use crate::event::Event;
use crate::member::peer_message::{PeerMessage, challenge_id};
use crate::member::replica::Replica;
use crate::member::supervisor::{Bar, Evidence};
use proto::raftpb::{Message, MessageType};
use raft::Raft;
use stdx::Instant;
use types::{LogIndex, MemberId};

/// Election timeouts after which a member logs that it declines to lead.
const LOGGED_ELECTIONS: u32 = 4;

impl History {
    /// Returns whether Raft may see `message`.
    pub fn screen(&mut self, replica: &mut Replica, message: &Message) -> bool {
        let id = MemberId(message.from);
        // A proposal or read may come back under this member's own ID.
        if id == replica.own {
            return true;
        }
        if !self.knows(replica, id) {
            // A member without a history takes whatever its first leader sends.
            let has_history = replica.apply.digest.anchor.is_some();
            return admits_stranger(replica, message)
                && (!has_history || self.guard_log(replica, message))
                && self.admits_snapshot(replica, message);
        }
        if self.meets_challenge(replica, message) || self.cannot_follow(replica, id, message) {
            return false;
        }
        let is_admitted = self.guard_log(replica, message);
        let difference = self.peers[&id].difference();
        let is_superseded = !replica.supervisor.state().serves()
            && is_from_superseded_leader(&replica.raft, message)
            && can_meet_challenge(replica);
        // A follower can back a leader that began from another state unawares, so that leader's quorum would prove nothing.
        if is_superseded || matches!(difference, Some(Difference::Log { .. })) {
            self.challenge(replica, message);
        }
        if difference.is_some_and(Difference::is_of_log) {
            replica.raft.keep_up_with(message);
        }
        if !is_admitted || is_superseded || self.would_lose_entry(replica, message) {
            return false;
        }
        match message.r#type() {
            MessageType::MsgSnap if difference.is_some() => false,
            MessageType::MsgSnap | MessageType::MsgApp => self.admits_snapshot(replica, message),
            // As leader it would send its state to members that do not know of the difference yet.
            MessageType::MsgVote | MessageType::MsgPreVote => {
                difference.is_none_or(|it| it.is_of_keys() && replica.config.has_corruption_checks)
            }
            // A read index is an entry of the leader's own term.
            MessageType::MsgReadIndexResp => {
                replica.raft.admits(&replica.apply.digest, message.index, message.term)
            }
            // Go members would vote for a newer copy, and append the end of its Raft log to theirs.
            _ if Raft::helps_to_lead(message) => {
                let is_unproven = self.trust == Trust::Pending && self.disputed_since.is_some();
                replica.supervisor.state().may_lead() && !is_unproven
            }
            _ => true,
        }
    }

    /// Returns whether the sender's Raft log may be this member's. A leader must show that, unless the digests have.
    fn guard_log(&mut self, replica: &mut Replica, message: &Message) -> bool {
        let (Replica { raft, apply, .. }, id) = (&mut *replica, MemberId(message.from));
        let peer = self.peers.get(&id);
        if let Some(index) = raft.fork_in(message, &apply.digest) {
            self.note_difference(replica, id, Difference::Log { index });
            return false;
        }
        if peer.and_then(Peer::difference).is_some_and(Difference::is_of_log) {
            return false;
        }
        if is_from_leader(message) && !self.guard.has_proof_of(message) {
            let last = raft.status().last;
            let last = (last.0, raft.term_of(last).unwrap_or_default().0);
            let equal_at = peer.filter(|it| it.lapses_at.is_none()).and_then(|it| it.equal_at);
            if equal_at.is_some_and(|index| apply.digest.identifies(index, last)) {
                self.guard.accept(raft, message);
            }
        }
        self.guard.admits(raft, message, &apply.digest)
    }

    pub(super) fn note_difference(&mut self, replica: &mut Replica, id: MemberId, difference: Difference) {
        self.check_at = Instant::ZERO;
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.differ(difference);
        } else if self.stranger.replace(id) != Some(id) {
            replica.events.push(Event::History(HistoryEvent::PeerDiffers(id, difference)));
        }
    }

    /// Whether `message` would help to elect a member that lacks an entry which a peer has applied. If all voters are there and none
    /// has that entry any more, the operator has rolled them all back.
    fn would_lose_entry(&mut self, replica: &mut Replica, message: &Message) -> bool {
        let is_lacked = |(id, peer): (&MemberId, &Peer)| {
            let entry = peer.continuation(LogIndex(replica.apply.digest.head().index))?;
            replica.raft.would_elect_without(message, entry).then_some((*id, entry.1))
        };
        let Some((peer, index)) = self.peers.iter().filter_map(is_lacked).min_by_key(|(_, index)| *index)
        else {
            return false;
        };
        let may_have_it = |peer: &Peer| {
            peer.connected_since.is_none()
                || peer.difference().is_none() && peer.head().is_some_and(|head| head.index >= index.0)
        };
        let voters = replica.voters();
        let is_awaited = voters.iter().filter_map(|id| self.peers.get(&id)).any(may_have_it);
        // Those that have the entry are a quorum, unless one of them has lost it.
        let lacks_it = |id| {
            let report = self.peers.get(&id).and_then(|peer| peer.report.as_ref());
            [replica.own.0, message.from].contains(&id.0) || report.is_some_and(|it| it.last_index < index.0)
        };
        let is_news = Raft::helps_to_lead(message) && voters.is_quorum(lacks_it);
        if is_awaited && is_news && self.awaited.0 != index {
            // A single vote may merely be late.
            self.awaited = (index, self.now + LOGGED_ELECTIONS * replica.config.timing.election_timeout());
        } else if is_awaited && is_news && self.now >= self.awaited.1 {
            self.awaited.1 = Instant::MAX;
            replica.events.push(Event::History(HistoryEvent::AwaitsEntry(peer, index)));
        }
        is_awaited
    }

    /// Whether `message` would make `id` this member's leader or keep it so, although only its snapshot could bring this member up to date.
    /// That is rejected for its state. If a quorum rejects it, nothing is committed, not even an alarm, until another member leads.
    fn cannot_follow(&mut self, replica: &Replica, id: MemberId, message: &Message) -> bool {
        let (peer, kind) = (self.peers.entry(id).or_default(), message.r#type());
        // A suspended member is no better leader.
        let has_better_state = peer.difference().is_some() && !replica.supervisor.state().is_suspended();
        peer.has_sent_other_state =
            has_better_state && (peer.has_sent_other_state || kind == MessageType::MsgSnap);
        let would_lead =
            is_from_leader(message) || matches!(kind, MessageType::MsgVote | MessageType::MsgPreVote);
        peer.has_sent_other_state && would_lead
    }

    /// Whether `id` is known to have another history.
    pub fn differs_from(&self, id: MemberId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.difference().is_some())
    }

    /// Whether `id` is another member. It then has an entry in `peers`.
    fn knows(&mut self, replica: &Replica, id: MemberId) -> bool {
        let is_member = id != replica.own && replica.cluster().member(id).is_some();
        if is_member {
            self.peers.entry(id).or_default();
        }
        is_member || self.peers.contains_key(&id)
    }

    /// Whether the sender of a repair request may get this member's state. A suspended member gives that only to a peer
    /// of its own history, with which it may then be a quorum.
    pub fn may_repair(&mut self, replica: &mut Replica, id: MemberId, report: Option<Report>) -> bool {
        let report = report.filter(|_| self.peers.contains_key(&id));
        let head = report.as_ref().and_then(|report| report.head);
        report.into_iter().for_each(|report| self.take_report(replica, id, report));
        let peer = self.peers.get(&id);
        let is_same = peer.zip(head).is_some_and(|(peer, head)| peer.agrees_at(head.index));
        let is_suspended = replica.supervisor.state().is_suspended();
        is_same || !is_suspended && head.and(peer).is_none_or(|peer| peer.difference().is_none())
    }

    pub fn take_report(&mut self, replica: &mut Replica, id: MemberId, report: Report) {
        if !self.knows(replica, id) {
            // A member without its log knows no peer yet. They must learn that it no longer has the state that they remember.
            if report.asks_for.is_some() && replica.supervisor.state().is_recovering() {
                replica.tell(id, &PeerMessage::History(self.report(replica, None)));
            }
            return;
        }
        let (asked, peer) = (report.asks_for, self.peers.entry(id).or_default());
        let relation = peer.relation;
        // A fenced member asks, and has no history to compare.
        if report.head.is_some() {
            let conflict = report.conflict_with(replica.own, self.boot);
            peer.take_report(&replica.apply.digest, report, conflict);
            peer.compare_compaction(replica.apply.compaction_hashes());
        }
        if peer.relation != relation || self.trust == Trust::Pending || self.disputed_since.is_some() {
            self.check_at = Instant::ZERO;
        }
        if asked.is_some() {
            replica.tell(id, &PeerMessage::History(self.report(replica, asked)));
        }
    }

    /// Asks a leader of another history for a read index, which it can give only if a quorum follows it.
    fn challenge(&mut self, replica: &mut Replica, message: &Message) {
        let (peer, now) = (self.peers.entry(MemberId(message.from)).or_default(), self.now);
        let known = peer.challenge.filter(|challenge| challenge.term == message.term);
        if !is_from_leader(message)
            || known
                .is_some_and(|challenge| now < challenge.sent_at + 2 * replica.config.timing.tick_interval)
        {
            return;
        }
        let context = known.map_or_else(|| replica.ids.next_id().0, |challenge| challenge.context);
        peer.challenge = Some(Challenge { context, term: message.term, sent_at: now });
        replica.tell(MemberId(message.from), &PeerMessage::Challenge(context));
    }

    /// Returns whether `message` is the response to a challenge.
    fn meets_challenge(&mut self, replica: &mut Replica, message: &Message) -> bool {
        let (id, peer) = (MemberId(message.from), &self.peers[&MemberId(message.from)]);
        let Some(challenge) = peer.challenge.filter(|_| message.r#type() == MessageType::MsgReadIndexResp)
        else {
            return false;
        };
        let is_response = challenge_id(message) == Some(challenge.context);
        let revision = replica.apply.applier().revision();
        if is_response
            && message.term == challenge.term
            && !(revision > 1 && peer.faces_empty_store(revision))
        {
            let difference = peer.difference().filter(|difference| difference.is_of_log());
            let index = replica.raft.status().commit;
            self.outvoted(replica, &[id], difference.unwrap_or(Difference::Log { index }));
        }
        is_response
    }
}

fn is_from_leader(message: &Message) -> bool {
    matches!(message.r#type(), MessageType::MsgApp | MessageType::MsgHeartbeat)
}

/// Whether the sender leads a term older than an entry that is committed here. In one history it has lost its quorum.
fn is_from_superseded_leader(raft: &Raft, message: &Message) -> bool {
    is_from_leader(message) && raft.term_of(raft.status().commit).is_some_and(|term| message.term < term.0)
}

/// Whether the other voters are a quorum. One that recovers its Raft log confirms no read, but its responses keep a superseded
/// leader in office. That leader must then learn the newer term from this member.
fn can_meet_challenge(replica: &Replica) -> bool {
    replica.voters().is_quorum(|id| id != replica.own)
}

/// Whether Raft may see a message from a sender that is not in the member list.
///
/// A member that lags may not know its leader yet. But a sole voter has committed every change of its cluster itself. If
/// another member leads under its cluster ID, there are two clusters, and only the operator knows which one is wanted.
fn admits_stranger(replica: &mut Replica, message: &Message) -> bool {
    let is_request = matches!(message.r#type(), MessageType::MsgProp | MessageType::MsgReadIndex);
    // A founder that recovers its Raft log replays the time when it was alone.
    if is_request || !replica.raft.is_sole_voter() || replica.supervisor.state().is_recovering() {
        return true;
    }
    let (sender, status) = (MemberId(message.from), replica.raft.status());
    if is_from_leader(message)
        && replica.is_established_leader(&status)
        && !replica.cluster().is_removed(sender)
    {
        let line = format!(
            "this member is the only voter that its data directory knows, but member {sender} leads a cluster with the same \
             ID and counts it as a member: the directory was emptied and has taken writes since, or was restored from a \
             snapshot or an older copy. It is at revision {}; {}",
            replica.apply.applier().revision(),
            Bar::SOLE_VOTER_REMEDY
        );
        replica.supervisor.report(Evidence::Barred(Bar::lost_entries(message), line));
    }
    false
}
