//! Which messages from peers reach Raft. A member of another history must not vote, acknowledge or overwrite anything.

use super::peer::{Admission, Challenge};
use super::report::Report;
use super::{Difference, History, evidence};
use crate::member::io::Output;
use crate::member::replica::Replica;
use proto::raftpb::{Entry, Message, MessageType};
use types::MemberId;

/// How long a started member waits for the report of a peer that has never sent one, and may be Go etcd.
pub(super) const UNKNOWN_PEER_TICKS: u64 = 2;

/// Begins the context of a challenge, which a leader responds to although it ignores the sender otherwise.
const CHALLENGE: &[u8] = b"oxetcd-challenge";

fn challenge_context(id: u64) -> Vec<u8> {
    [CHALLENGE, &id.to_be_bytes()].concat()
}

fn read_context(message: &Message) -> &[u8] {
    message.entries.first().and_then(|entry| entry.data.as_deref()).unwrap_or_default()
}

impl History {
    /// Returns whether Raft may see `message`. Reports and challenges are consumed.
    pub fn screen(&mut self, replica: &mut Replica, message: &Message) -> bool {
        let id = MemberId(message.from);
        if !self.peers.contains_key(&id) {
            // A proposal or read may come back under this member's own ID.
            if id == replica.settings.own || replica.cluster().member(id).is_none() {
                return true;
            }
            self.peers.entry(id).or_default();
        }
        if let Some(report) = Report::of(message) {
            self.take_report(replica, id, report);
            return false;
        }
        if message.r#type() == MessageType::MsgReadIndex && read_context(message).starts_with(CHALLENGE) {
            // The response fences the challenger, so the challenger must not count towards the quorum that it shows.
            replica.raft.prove_leadership(message.clone());
            return false;
        }
        if let Some(difference) = evidence::contradiction(&replica.raft, &replica.apply.digest, message) {
            self.peers.entry(id).or_default().differ(difference);
            self.check_at = 0;
        }
        let difference = self.peers[&id].difference();
        let is_superseded =
            Self::is_starting(replica) && evidence::is_from_superseded_leader(&replica.raft, message);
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
        match message.r#type() {
            // Raft repeats its own messages, but a dropped request makes a client wait for a timeout. A request
            // carries no term and no log position, so it cannot bring another history in.
            MessageType::MsgProp | MessageType::MsgReadIndex => true,
            _ if !self.admits(replica, id) => false,
            MessageType::MsgSnap => difference.is_none(),
            // As leader it would send its state to members that do not know of the difference yet.
            MessageType::MsgVote | MessageType::MsgPreVote => {
                difference.is_none() || self.leaves_state_to_alarm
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

    /// Whether the sender of a repair `request` may get this member's state. A suspended member gives that only to a peer
    /// of its own history, with which it may then be a quorum.
    pub fn may_repair(&mut self, replica: &mut Replica, request: &Message) -> bool {
        let id = MemberId(request.from);
        let report = Report::of_repair_request(request).filter(|_| self.peers.contains_key(&id));
        let head = report.as_ref().and_then(|report| report.head);
        report.into_iter().for_each(|report| self.take_report(replica, id, report));
        let peer = self.peers.get(&id);
        let is_same = peer.zip(head).is_some_and(|(peer, head)| peer.agrees_at(head.index));
        is_same || !self.is_suspended && head.and(peer).is_none_or(|peer| peer.difference().is_none())
    }

    fn take_report(&mut self, replica: &mut Replica, id: MemberId, report: Report) {
        let (asked, peer) = (report.asks_for, self.peers.entry(id).or_default());
        let relation = peer.relation;
        // A fenced member asks, and has no history to compare.
        if report.head.is_some() {
            let own = (replica.settings.own.0, self.boot);
            let conflict = report.conflicts.iter().find(|it| (it.member, it.boot) == own).map(|it| it.index);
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
        if peer.relation != relation || !self.is_verified || self.disputed_since.is_some() {
            self.check_at = 0;
        }
        if asked.is_some() {
            let response = self.report(replica, asked).to_message(replica.settings.own, id);
            replica.outbox.push(Output::Send(vec![response]));
        }
    }

    /// A copy from another history may have a higher term and a longer log. It must hear of that before it can win an
    /// election and send its snapshot to the members that are right.
    fn admits(&mut self, replica: &Replica, id: MemberId) -> bool {
        let (peer, timing) = (self.peers.entry(id).or_default(), replica.settings.timing);
        peer.admission = match peer.admission {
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

    /// In one history a member cannot win while a voter has applied more than its log holds. After a rollback of the
    /// quorum it could, and would drop those entries.
    fn may_lead(&self, replica: &Replica) -> bool {
        let fresh_ns = 2 * replica.settings.timing.election_ns();
        let mut voters = replica.cluster().voters().filter_map(|voter| self.peers.get(&voter.id));
        !self.is_suspended
            && !voters.any(|peer| {
                peer.difference().is_none()
                    && self.now < peer.reported_at + fresh_ns
                    && peer.head().is_some_and(|head| head.index > replica.raft.status().last.0)
            })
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
        replica.outbox.push(Output::Send(vec![Message {
            r#type: MessageType::MsgReadIndex as i32,
            from: replica.settings.own.0,
            to: message.from,
            entries: vec![Entry { data: Some(challenge_context(context).into()), ..Entry::default() }],
            ..Message::default()
        }]));
    }

    /// Returns whether `message` is the response to a challenge.
    fn meets_challenge(&mut self, replica: &mut Replica, message: &Message) -> bool {
        let (id, peer) = (MemberId(message.from), &self.peers[&MemberId(message.from)]);
        let Some(challenge) = peer.challenge.filter(|_| message.r#type() == MessageType::MsgReadIndexResp)
        else {
            return false;
        };
        let is_response = read_context(message) == challenge_context(challenge.context);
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
