//! Which messages from peers reach Raft. A member of another history must not vote, acknowledge or overwrite anything.

use super::peer::{Admission, Challenge, Peer};
use super::report::{NO_BOOT, Report};
use super::{Difference, History, HistoryEvent, Trust, evidence};
use crate::member::event::Event;
use crate::member::peer_message::{PeerMessage, challenge_id};
use crate::member::replica::Replica;
use crate::member::supervisor::{Bar, Evidence};
use proto::raftpb::{Message, MessageType};
use types::{LogIndex, MemberId};

/// How long a started member waits for the report of a peer that has never sent one, and may be Go etcd.
pub(super) const UNKNOWN_PEER_TICKS: u64 = 2;

impl History {
    /// Returns whether Raft may see `message`.
    pub fn screen(&mut self, replica: &mut Replica, message: &Message) -> bool {
        let id = MemberId(message.from);
        self.led.follow(&replica.raft);
        // A proposal or read may come back under this member's own ID.
        if id == replica.settings.own {
            return true;
        }
        if !self.knows(replica, id) {
            return admits_stranger(replica, message);
        }
        if evidence::is_from_leader(message) && message.term >= replica.raft.status().term.0 {
            self.peers.entry(id).or_default().has_led = true;
        }
        let of_terms = evidence::contradiction(&replica.raft, &replica.apply.digest, message);
        let of_entries =
            self.tail.contradiction(message).or_else(|| self.led.contradiction(&replica.raft, message));
        if let Some(difference) = of_terms.or(of_entries) {
            self.peers.entry(id).or_default().differ(difference);
            self.check_at = 0;
        }
        let difference = self.peers[&id].difference();
        let is_superseded = !replica.supervisor.state().serves()
            && evidence::is_from_superseded_leader(&replica.raft, message)
            && can_meet_challenge(replica);
        if self.meets_challenge(replica, message) {
            return false;
        }
        if difference.is_some_and(Difference::is_of_log) || is_superseded {
            // With equal terms a follower may back a leader of another history unawares, so its quorum would prove nothing.
            if is_superseded || matches!(difference, Some(Difference::Log { .. })) {
                self.challenge(replica, message);
            }
            return false;
        }
        if self.cannot_follow(replica, id, message) {
            return false;
        }
        match message.r#type() {
            // Raft repeats its own messages, but a dropped request makes a client wait for a timeout. A request
            // carries no term and no log position, so it cannot bring another history in.
            MessageType::MsgProp | MessageType::MsgReadIndex => true,
            // This member has lost entries that it has acknowledged. Only this leader knows that, and may not outlast the wait.
            MessageType::MsgHeartbeat
                if message.commit > replica.raft.status().last.0
                    && !replica.supervisor.state().is_recovering() =>
            {
                true
            }
            _ if !self.admits(replica, id) => {
                self.hold_if_of_election(message);
                false
            }
            MessageType::MsgSnap => difference.is_none() && !self.awaits_lineage(replica, id),
            // As leader it would send its state to members that do not know of the difference yet.
            MessageType::MsgVote | MessageType::MsgPreVote => {
                let peer = &self.peers[&id];
                let has_other_log = peer.is_said_to_conflict && peer.report.is_none();
                !has_other_log && (difference.is_none() || self.leaves_state_to_alarm)
            }
            // A read index is an entry of the leader's own term.
            MessageType::MsgReadIndexResp => {
                evidence::admits(&replica.raft, &replica.apply.digest, message.index, message.term)
            }
            MessageType::MsgVoteResp | MessageType::MsgPreVoteResp | MessageType::MsgTimeoutNow => {
                message.reject || self.may_lead(replica)
            }
            _ => true,
        }
    }

    /// Whether `message` would make `id` this member's leader or keep it so, although only its snapshot could bring this member up to date.
    /// That is rejected for its state. If a quorum rejects it, nothing is committed, not even an alarm, until another member leads.
    fn cannot_follow(&mut self, replica: &Replica, id: MemberId, message: &Message) -> bool {
        let (peer, kind) = (self.peers.entry(id).or_default(), message.r#type());
        // A suspended member is no better leader.
        let has_better_state = peer.difference().is_some() && !replica.supervisor.state().is_suspended();
        peer.has_sent_other_state =
            has_better_state && (peer.has_sent_other_state || kind == MessageType::MsgSnap);
        let would_lead = evidence::is_from_leader(message)
            || matches!(kind, MessageType::MsgVote | MessageType::MsgPreVote);
        peer.has_sent_other_state && would_lead
    }

    /// Whether this member is suspended, and cannot compare its digest with that of the oxetcd member `id`. That one may have
    /// just been repaired by a peer of the other history, and its snapshot would discard this member's state unnoticed.
    fn awaits_lineage(&self, replica: &Replica, id: MemberId) -> bool {
        let peer = &self.peers[&id];
        let is_incomparable = peer.head().is_some() && !peer.shares_lineage(&replica.apply.digest);
        replica.supervisor.state().is_suspended() && is_incomparable && !peer.agrees_at(0)
    }

    /// Whether `id` is known to have another history.
    pub fn differs_from(&self, id: MemberId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.difference().is_some())
    }

    /// Whether `id` is another member. It then has an entry in `peers`.
    fn knows(&mut self, replica: &Replica, id: MemberId) -> bool {
        let is_member = id != replica.settings.own && replica.cluster().member(id).is_some();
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
            let conflict = report.conflict_with(replica.settings.own, self.boot);
            peer.take_report(&replica.apply.digest, report, conflict, self.now);
            peer.compare_compaction(replica.apply.compaction_hashes());
            if asked.is_none() {
                peer.admission = Admission::Admitted;
            }
            if !self.reporters.contains(&id.0) {
                self.reporters.push(id.0);
                self.is_saved = false;
            }
        }
        if peer.relation != relation || self.trust == Trust::Pending || self.disputed_since.is_some() {
            self.check_at = 0;
        }
        self.take_conflicts_with_go(replica, id);
        if asked.is_some() {
            replica.tell(id, &PeerMessage::History(self.report(replica, asked)));
        }
    }

    /// Notes the Go members whose Raft logs conflict with that of `reporter`, if that shares this member's history. Often only a
    /// leader has the evidence, and Go etcd cannot be told. Elected by the others, it would append the end of its log to theirs.
    fn take_conflicts_with_go(&mut self, replica: &mut Replica, reporter: MemberId) {
        let reporter = &self.peers[&reporter];
        let reported = reporter.report.iter().flat_map(|report| report.conflicts.iter().copied());
        let conflicts: Vec<_> =
            reported.filter(|it| it.boot == NO_BOOT && reporter.agrees_at(it.index)).collect();
        for conflict in conflicts {
            let id = MemberId(conflict.member);
            // The note lapses with a connection. Without one, it would also apply to whatever process connects later.
            let Some(peer) = self.peers.get_mut(&id).filter(|it| it.connected_since.is_some()) else {
                continue;
            };
            if peer.report.is_some() {
                continue;
            }
            peer.is_said_to_conflict = true;
            if !std::mem::replace(&mut peer.is_logged, true) {
                let difference = Difference::Log { index: LogIndex(conflict.index) };
                replica.events.push(Event::History(HistoryEvent::PeerDiffers(id, difference)));
            }
        }
    }

    /// A copy from another history may have a higher term and a longer log. It must hear of that before it can win an
    /// election and send its snapshot to the members that are right.
    fn admits(&mut self, replica: &Replica, id: MemberId) -> bool {
        let (peer, timing) = (self.peers.entry(id).or_default(), replica.settings.timing);
        peer.admission = match peer.admission {
            // Before its first pass the member has not read the clock, and the wait would be over at once.
            Admission::NoContact if self.screens_peers && self.now == 0 => Admission::NoContact,
            Admission::NoContact if self.screens_peers => {
                let ticks =
                    if self.reporters.contains(&id.0) { timing.election_ticks } else { UNKNOWN_PEER_TICKS };
                (peer.report_at, self.check_at) = (0, 0);
                Admission::Waits(self.now + ticks * timing.tick_ns)
            }
            Admission::Waits(until) if self.now < until => Admission::Waits(until),
            _ => Admission::Admitted,
        };
        peer.admission == Admission::Admitted
    }

    /// Raft does not repeat the messages of an election. Dropping one could leave the cluster without a leader for an election timeout.
    fn hold_if_of_election(&mut self, message: &Message) {
        use MessageType::{MsgPreVote, MsgPreVoteResp, MsgTimeoutNow, MsgVote, MsgVoteResp};
        if matches!(message.r#type(), MsgPreVote | MsgPreVoteResp | MsgTimeoutNow | MsgVote | MsgVoteResp) {
            self.held.retain(|held| held.from != message.from);
            self.held.push(message.clone());
        }
    }

    /// Takes a held message whose sender is no longer awaited. It must be screened again, as if the network had delayed it.
    pub fn release_held(&mut self) -> Option<Message> {
        let is_due =
            |message: &Message| match self.peers.get(&MemberId(message.from)).map(|peer| peer.admission) {
                Some(Admission::NoContact) => false,
                Some(Admission::Waits(until)) => self.now >= until,
                Some(Admission::Admitted) | None => true,
            };
        let place = self.held.iter().position(is_due)?;
        Some(self.held.swap_remove(place))
    }

    /// Whether some peer's messages are dropped until its report arrives.
    pub fn awaits_report(&self, now: u64) -> bool {
        self.peers.values().any(|peer| matches!(peer.admission, Admission::Waits(until) if now < until))
    }

    /// In one history a member cannot win while a voter has applied more than its log holds. After a rollback of the
    /// quorum it could, and would drop those entries.
    fn may_lead(&self, replica: &Replica) -> bool {
        let fresh_ns = 2 * replica.settings.timing.election_ns();
        let mut voters = replica.cluster().voters().filter_map(|voter| self.peers.get(&voter.id));
        replica.supervisor.state().may_lead()
            && !self.would_splice_logs()
            && !voters.any(|peer| {
                peer.difference().is_none()
                    && self.now < peer.reported_at + fresh_ns
                    && peer.head().is_some_and(|head| head.index > replica.raft.status().last.0)
            })
    }

    /// Whether this member is starting, and a peer has led with other entries of the same term. The Go members that followed that peer
    /// have those entries. They would vote for a longer log, and append its end to theirs. Suspension prevents that too, but comes only
    /// after the hashes, which can take minutes.
    fn would_splice_logs(&self) -> bool {
        let is_rival =
            |peer: &Peer| peer.has_led && matches!(peer.difference(), Some(Difference::Digest { .. }));
        self.trust == Trust::Pending && self.disputed_since.is_some() && self.peers.values().any(is_rival)
    }

    /// Asks a leader of another history for a read index, which it can give only if a quorum follows it.
    fn challenge(&mut self, replica: &mut Replica, message: &Message) {
        let (peer, now) = (self.peers.entry(MemberId(message.from)).or_default(), self.now);
        let known = peer.challenge.filter(|challenge| challenge.term == message.term);
        if !evidence::is_from_leader(message)
            || known.is_some_and(|challenge| now < challenge.sent_at + 2 * replica.settings.timing.tick_ns)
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

/// Whether the other voters are a quorum. One that recovers its Raft log confirms no read, but its responses keep a superseded
/// leader in office. That leader must then learn the newer term from this member.
fn can_meet_challenge(replica: &Replica) -> bool {
    replica.voters().is_quorum(|id| id != replica.settings.own)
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
    if evidence::is_from_leader(message)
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
