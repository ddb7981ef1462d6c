//! A member without a Raft log gets one from a quorum of the others before it votes (decision 27). It may be new, or have lost its disk.
//!
//! [`LogRecovery`] has the rules. This part adds the nonce, the retries, and what the operator is told.

use crate::error::Fatal;
use crate::event::Event;
use crate::member::durability::log::LogTask;
use crate::member::internal::internal_proposals::InternalProposals;
use crate::member::leadership::arbiter::{self, Motive};
use crate::member::peer_message::PeerMessage;
use crate::member::replica::Replica;
use crate::member::supervisor::{Evidence, Supervisor};
use crate::member::timers::Timer;
use apply::PrivateEntry;
use bytes::Bytes;
use proto::raftpb::{Entry, Message};
use raft::{LogRecovery, Participation, Past};
use std::collections::BTreeSet;
use std::path::PathBuf;
use stdx::Instant;
use types::{LogIndex, MemberId, Voters};

/// Election timeouts after which the entry is proposed again.
const RETRY_ELECTIONS: u32 = 2;
/// Election timeouts without a new commit after which the operator is told.
const REMINDER_ELECTIONS: u32 = 10;
/// Election timeouts for which a quorum must report the loss of its logs. The others see this member's report meanwhile.
const LOST_QUORUM_ELECTIONS: u32 = 3;
/// How often the pause between two requests for a new term doubles.
const DOUBLINGS_MAX: u32 = 6;

/// What the data directory records of the loss.
#[derive(Clone, Debug)]
pub(crate) struct Loss {
    /// The file with that record.
    pub path: PathBuf,
    /// All members, as a peer knew them. That peer may lag, so no vote depends on this list.
    pub members: Vec<membership::Member>,
}

#[derive(Debug)]
pub(crate) struct LostLog {
    loss: Loss,
    /// No earlier process has proposed an entry with these bytes.
    nonce: Bytes,
    rules: LogRecovery,
    is_ending: bool,
    /// The commit index at the last pass.
    commit: LogIndex,
    transfers: u32,
    /// The voters whose last report was that they have lost their log too.
    lost_peers: BTreeSet<MemberId>,
    /// One of those was told of other voters than this member. Either list may be the outdated one.
    is_list_disputed: bool,
    quorum_lost_at: Option<Instant>,
}

impl LostLog {
    /// Call it before the member has had any input.
    pub fn begin(replica: &mut Replica, loss: Loss) -> Self {
        replica.supervisor = Supervisor::new(true);
        let rules = LogRecovery::begin(&mut replica.raft);
        let (commit, lost_peers, is_list_disputed, quorum_lost_at) = Default::default();
        let nonce = Bytes::copy_from_slice(&replica.ids.next_id().0.to_be_bytes());
        Self {
            loss,
            nonce,
            rules,
            is_ending: false,
            commit,
            transfers: 0,
            lost_peers,
            is_list_disputed,
            quorum_lost_at,
        }
    }

    pub fn members(&self) -> &[membership::Member] {
        &self.loss.members
    }

    /// Request IDs repeat if the wall clock is set back, so the nonce needs randomness too.
    pub fn add_entropy(&mut self, entropy: u64) {
        self.nonce = [&self.nonce[..], &entropy.to_be_bytes()].concat().into();
    }

    /// Returns whether Raft may see `message`.
    pub fn screen(&mut self, replica: &mut Replica, message: &Message) -> bool {
        let has_nonce = |entry: &Entry| matches!(PrivateEntry::decode(entry), Some((_, PrivateEntry::Noop(nonce))) if nonce == self.nonce);
        let is_admitted = self.rules.screen(&mut replica.raft, message, has_nonce);
        if let Some(index) = self.rules.reset_after(&replica.raft, message) {
            replica.tell(MemberId(message.from), &PeerMessage::ResetProgress(index));
        }
        is_admitted
    }

    /// See [`LogRecovery::withhold`].
    pub fn withhold(&self, messages: &mut Vec<Message>) {
        self.rules.withhold(messages);
    }

    /// Does what is due. Returns the task that ends the recovery, once.
    pub fn advance(
        &mut self,
        replica: &mut Replica,
        internal: &InternalProposals,
        now: Instant,
    ) -> Option<LogTask> {
        if !replica.supervisor.state().is_recovering() || self.is_ending {
            return None;
        }
        let past = past_in(replica.cluster().member(replica.own));
        self.is_ending = self.rules.conclude(&mut replica.raft, past);
        if self.is_ending || !self.rules.needs_entry(&replica.raft) {
            return self.is_ending.then(|| LogTask::EndRecovery(self.loss.path.clone()));
        }
        let (status, election_timeout) = (replica.raft.status(), replica.config.timing.election_timeout());
        if self.rules.is_leader_ahead() {
            self.ask_for_new_term(replica, now);
        } else if status.leader.is_some() {
            self.propose_entry(replica, internal, past, now);
        }
        let has_progress = std::mem::replace(&mut self.commit, status.commit) < status.commit;
        if has_progress || replica.timers.get(Timer::RecoveryReminder).is_none() {
            replica.timers.set(Timer::RecoveryReminder, now + REMINDER_ELECTIONS * election_timeout);
            self.quorum_lost_at = None;
        } else if replica.timers.restart_if_due(
            Timer::RecoveryReminder,
            now,
            REMINDER_ELECTIONS * election_timeout,
        ) {
            // This member's heartbeat responses keep a leader in office that can commit nothing.
            let (own, listed) = (replica.own, voters_in(&self.loss.members));
            // Raft knows no voter until the first entries have arrived.
            let voters = Some(replica.raft.voters()).filter(|it| !it.is_empty()).unwrap_or(&listed);
            let is_up = |id| id != own && replica.connected_since(id).is_some();
            let are_up =
                voters.is_empty() || voters.is_quorum(is_up) || voters.partner_of(own).is_some_and(is_up);
            replica.events.push(Event::RecoveryWaits { has_quorum: status.leader.is_some() && are_up });
        }
        self.fail_if_quorum_is_lost(replica, now);
        None
    }

    /// Proposes the entry with the nonce, if that is due. A newcomer puts its name before it, as [`Past::Newcomer`] requires. So the
    /// member must first have applied its own addition, to know whether it is one.
    fn propose_entry(&self, replica: &mut Replica, internal: &InternalProposals, past: Past, now: Instant) {
        let is_listed = replica.cluster().member(replica.own).is_some();
        let retry_interval = RETRY_ELECTIONS * replica.config.timing.election_timeout();
        if is_listed
            && (past == Past::Unknown || internal.knows_dialect(replica))
            && replica.timers.restart_if_due(Timer::RecoveryEntry, now, retry_interval)
        {
            let name = (past == Past::Newcomer).then(|| internal.encode_attributes(replica));
            let id = replica.ids.next_id();
            let entry = replica.encode(id, PrivateEntry::Noop(self.nonce.clone()).into_request());
            // A proposal that fails is retried like one that is lost.
            let _ = replica.raft.propose_together(name.into_iter().chain([entry]));
        }
    }

    /// A Go leader never sends an entry again that was acknowledged in its term.
    fn ask_for_new_term(&mut self, replica: &mut Replica, now: Instant) {
        let Some(leader) = replica.raft.status().leader.filter(|id| replica.peers.is_mute(*id)) else {
            return;
        };
        let is_candidate = |id: &MemberId| *id != leader && !replica.peers.is_recovering(*id);
        let connected = replica.connections.iter().map(|(id, _)| *id);
        let candidates: Vec<_> = connected.filter(is_candidate).collect();
        let pause =
            (RETRY_ELECTIONS << self.transfers.min(DOUBLINGS_MAX)) * replica.config.timing.election_timeout();
        let is_sole_voter = voters_in(&self.loss.members).iter().eq([leader]);
        let has_means = is_sole_voter || !candidates.is_empty();
        if !has_means || !replica.timers.restart_if_due(Timer::RecoveryTransfer, now, pause) {
            return;
        }
        let turn = self.transfers as usize;
        self.transfers = self.transfers.wrapping_add(1);
        let to = if is_sole_voter {
            arbiter::renew_term_of(replica, leader);
            Some(leader)
        } else {
            arbiter::transfer(replica, Motive::NeedsNewTerm(candidates[turn % candidates.len()]))
        };
        to.into_iter().for_each(|to| replica.events.push(Event::RecoveryTransfer { to }));
    }

    /// A voter that is merely down may return, so only those count that have reported the loss of their log. A report holds
    /// while its sender is down: that may have exited for this very reason. One that is not known to have run may have lost nothing.
    fn fail_if_quorum_is_lost(&mut self, replica: &mut Replica, now: Instant) {
        let peers = &replica.peers;
        self.lost_peers.retain(|id| !peers.announces(*id) && !peers.is_mute(*id));
        // If the voters have changed, those with data may be a quorum of the new ones.
        let (listed, applied) = (voters_in(&self.loss.members), replica.raft.voters());
        self.is_list_disputed |= peers.reported_voters().any(|reported| reported != listed);
        let has_changed = self.is_list_disputed || !applied.is_empty() && !applied.iter().eq(listed.iter());
        self.lost_peers.extend(listed.iter().filter(|id| peers.is_recovering(*id)));
        let has_run = |id| self.loss.members.iter().any(|it| it.id == id && !it.client_urls.is_empty());
        let listed =
            listed.abstaining(|id| (id == replica.own || self.lost_peers.contains(&id)) && has_run(id));
        let (voters, lost) = (listed.len(), listed.len() - listed.count(|_| true));
        let is_lost = !has_changed && lost > 0 && !LogRecovery::is_possible(&listed);
        self.quorum_lost_at = self.quorum_lost_at.or(Some(now)).filter(|_| is_lost);
        let wait = LOST_QUORUM_ELECTIONS * replica.config.timing.election_timeout();
        if self.quorum_lost_at.is_some_and(|since| now >= since + wait) {
            replica.halt(Fatal::QuorumLost { lost, voters });
        }
    }
}

/// How an operator goes on when the members with data are no quorum.
pub const LOST_QUORUM_REMEDY: &str = "stop the members that still have their data, and keep a copy of each data directory. \
    To continue from them, start the one whose WAL ends with the highest term and index (etcdutl verify) with \
    --force-new-cluster, then add the others (etcdctl member add) on new data directories. If a backup is newer (etcdutl \
    snapshot status), restore that instead";

/// Gives the member its rights back, now that the record of the loss is gone.
pub(crate) fn resume(replica: &mut Replica) {
    if replica.supervisor.report(Evidence::Recovered) {
        replica.raft.set_participation(Participation::Full);
        replica.timers.set(Timer::Status, None);
    }
}

/// What a member's `record` in a replicated state says. A founder's has a name from the start.
pub(crate) fn past_in(record: Option<&membership::Member>) -> Past {
    let is_new = record.is_some_and(|record| record.name.is_empty() && record.client_urls.is_empty());
    if is_new { Past::Newcomer } else { Past::Unknown }
}

pub(crate) fn voters_in(members: &[membership::Member]) -> Voters {
    members.iter().filter(|member| !member.is_learner).map(|member| member.id).collect()
}
