//! Routes each input to the part of the member that handles it.

use crate::event::Event;
use crate::io::{BackendEvent, Failure, Input, Reply, Submission};
use crate::member::Node;
use crate::member::leadership::arbiter;
use crate::member::peer_message::PeerMessage;
use crate::member::supervisor::{Evidence, State};
use crate::member::timers::Timer;
use proto::raftpb::{Message, MessageType};
use stdx::Instant;
use types::{MemberId, RequestId};

impl Node {
    /// Passes a finding of the runtime to the supervisor.
    pub(crate) fn report(&mut self, evidence: Evidence) {
        self.replica.supervisor.report(evidence);
    }

    pub(super) fn route(&mut self, input: Input) {
        let replica = &mut self.replica;
        let is_cut_off = matches!(replica.supervisor.state(), State::Isolated(_) | State::Ended(_));
        match input {
            // The runtime turns a member list into the message that has waited for it.
            Input::Wake | Input::MemberList { .. } => {}
            Input::Message(_) | Input::Snapshot(_) | Input::Request(_, Submission::Propose(_))
                if is_cut_off => {}
            // A snapshot without its database would leave a gap between the backend and the Raft log.
            Input::Message(message) if message.r#type() == MessageType::MsgSnap => {}
            Input::Message(message) | Input::Snapshot(message) => self.take_message(*message),
            Input::Request(id, submission) => self.take_request(id, submission),
            Input::Withdrawn(id) => self.proposals.withdraw(id),
            Input::Connections(connections) => {
                replica.peers.connections_changed(&connections);
                replica.connections = connections;
                replica.timers.set(Timer::Status, None);
                self.ticker.connections_changed(replica);
                self.history.connections_changed();
            }
            // A peer has reported the removal, so the member need not wait to replicate that entry.
            Input::Removed => replica.timers.set(Timer::Leave, Instant::ZERO),
            Input::SnapshotSent { to, is_delivered } => {
                self.transfers.snapshot_sent(replica, to, is_delivered)
            }
            Input::Undelivered(message) => self.proposals.park_undelivered(*message),
            Input::Unreachable(id) => replica.raft.report_unreachable(id),
            // `Gone` is sent repeatedly, and must not restart an election that waits for an fsync.
            Input::Gone(_) if replica.raft.status().leader.is_none() && !self.persistence.is_idle() => {}
            Input::Gone(id) => {
                if let Some(term) = self.failover.process_ended(replica, id) {
                    self.proposals.forwarded.leader_lost(term);
                }
            }
            Input::TransferLeader(to) => arbiter::obey_operator(replica, to),
            Input::Releases { lowest, is_complete } => self.internal.releases = Some((lowest, is_complete)),
            Input::WalTurn(turn) => self.persistence.returned(replica, &mut self.transfers, turn),
            Input::Backend(BackendEvent(event)) => {
                if let backend::Event::Compacted { revision, hash, .. } = &event {
                    replica.events.push(Event::Compacted(*revision, *hash));
                }
                if let Some(maintenance) = &mut self.maintenance {
                    maintenance.backend_event(&event);
                }
                replica.outbox.reply(replica.apply.backend_event(event));
                self.publisher.backend_changed();
            }
            Input::WriterFailed(error) => {
                // Corruption fails the writer too, but leads to a repair instead of an exit.
                if self.corruption().is_none() {
                    self.replica.halt(error);
                }
            }
            Input::Hashes(results) => self.history.take_results(results),
            Input::PrimaryEntries(entries) => self.following.take_entries(entries),
            Input::Base(base) => self.following.base = Some(base),
            Input::Resized { buffer, raft_cache_bytes_max } => {
                replica.config.limits = buffer;
                replica.apply.limit_buffer(buffer);
                replica.resize_raft_cache(raft_cache_bytes_max);
            }
            Input::PrefixRules(rules) => {
                replica.config.prefix_rules = Some(rules.clone());
                replica.apply.new_prefix_rules = Some(rules);
            }
            Input::Stop => {
                replica.supervisor.report(Evidence::StopRequested);
            }
        }
    }

    fn take_request(&mut self, id: RequestId, submission: Submission) {
        let replica = &mut self.replica;
        match submission {
            Submission::Propose(data) => self.proposals.propose(replica, id, data),
            Submission::ProposeChange(_) if replica.apply.applier().is_standby() => {
                replica.outbox.fail(id, Failure::Refused(apply::auth::Refusal::Denied.into()));
            }
            Submission::ProposeChange(change) => self.changes.take_change(replica, id, *change),
            Submission::ReadIndex => self.reads.push(id),
            Submission::LeaseKeys(lease) => {
                let result = replica.apply.lease_keys(lease).map_err(Failure::Refused);
                replica.outbox.reply([Reply { id, result }]);
            }
            Submission::Flush | Submission::Defragment if replica.is_stopping() => {
                replica.outbox.fail(id, Failure::Stopped);
            }
            Submission::Flush => replica.outbox.reply(replica.apply.flush(id)),
            Submission::Defragment => replica.apply.defragment_on_request(id),
        }
    }

    fn take_message(&mut self, message: Message) {
        let replica = &mut self.replica;
        let is_proposal = message.r#type() == MessageType::MsgProp;
        if replica.ignores_peers() {
            // A member that drains still forwards proposals.
            if is_proposal {
                self.proposals.take_from_peer(replica, message);
            }
            return;
        }
        if let Some(private) = PeerMessage::decode(&message) {
            return self.take_private(private, message);
        }
        self.priority.iter_mut().for_each(|priority| priority.observe(replica, &message));
        if !self.history.screen(replica, &message) {
            return;
        }
        if is_proposal {
            return self.proposals.take_from_peer(replica, message);
        }
        self.ticker.observe(replica, &message);
        arbiter::yield_if_superseded(replica, &message);
        if self.lost_log.as_mut().is_none_or(|lost_log| lost_log.screen(replica, &message)) {
            replica.step(message);
        }
    }

    fn take_private(&mut self, private: PeerMessage, carrier: Message) {
        let (replica, from) = (&mut self.replica, MemberId(carrier.from));
        replica.peers.hear(from, &private);
        match private {
            PeerMessage::Status(_) | PeerMessage::Priority { .. } => {}
            PeerMessage::History(report) => self.history.take_report(replica, from, report),
            PeerMessage::ResetProgress(last) => replica.raft.reset_progress(from, last),
            PeerMessage::RepairRequest { oldest, history } => {
                if self.history.may_repair(replica, from, history) && self.history.screen(replica, &carrier) {
                    self.transfers.take_repair_request(replica, from, oldest);
                }
            }
            // The response fences the challenger, so the challenger must not count towards the quorum that it shows.
            PeerMessage::Challenge(_) => replica.raft.prove_leadership(carrier),
        }
    }
}
