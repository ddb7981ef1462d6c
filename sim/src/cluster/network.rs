//! The network between the members, and what its transport tells them, as the one of real members does: who is
//! connected, which proposals have certainly not arrived, how snapshots ended, who was removed.

use crate::cluster::faults::Moment;
use crate::cluster::promises::Heard;
use crate::cluster::{Cluster, SECOND_NS, SimNode, Text};
use node::{HashRequest, Input, OutgoingSnapshot};
use proto::raftpb::{Message, MessageType};
use stdx::Instant;
use types::{ETCD_VERSION, MemberId};

/// How long it takes at most until a member hears of a new connection or of the end of one.
const CONNECTIONS_PAUSE_NS: u64 = SECOND_NS / 2;
/// How long a transport tries to connect before it gives a proposal back.
const DIAL_NS: u64 = 2 * SECOND_NS;

/// A member in one of its lives: what was meant for one is nothing to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    place: usize,
    life: u64,
}

/// Stores the database of the snapshot with this index, and returns whether all of it has arrived.
type Receive = Box<dyn Fn(&SimNode, u64) -> bool>;

/// What is under way.
pub enum Parcel {
    /// From the member that sends it, which need not be the one in whose name it speaks.
    Message(Message, Process, Heard),
    Snapshot(Message, Process, Receive),
    /// Word of a member's own transport.
    Word(Process, Input),
    /// The HashKV requests of a member arrive.
    Hashes(Process, HashRequest),
    /// Their responses, which writes may have outdated since.
    Hashed(Process, node::HashResults),
    /// Its requests for member lists arrive, which a message of this sender has caused.
    MemberLists(Process, MemberId),
    /// An aimed fault strikes the member at this place.
    Fault(usize),
    /// Requests reach the member at this place.
    Requests(usize),
    /// See [`Cluster::try_boot`].
    TrialBoot(usize),
}

/// A message in one line.
pub fn describe(message: &Message) -> String {
    let Message { from, to, term, index, log_term, commit, .. } = message;
    let (kind, entries, rejects) =
        (message.r#type(), message.entries.len(), if message.reject { " rejects" } else { "" });
    format!(
        "{:04x}>{:04x} {kind:?} term {term} at {index}/{log_term}+{entries} commit {commit}{rejects}",
        from >> 48,
        to >> 48
    )
}

impl Cluster {
    pub(super) fn process(&self, place: usize) -> Process {
        Process { place, life: self.nodes[place].life }
    }

    pub(super) fn deliver(&mut self) -> Result<(), Text> {
        let Some((_, parcel)) = self.wire.pop_first() else { return Ok(()) };
        if let Parcel::Word(to, _)
        | Parcel::Hashes(to, _)
        | Parcel::Hashed(to, _)
        | Parcel::MemberLists(to, _) = parcel
        {
            let node = &self.nodes[to.place];
            if node.life != to.life {
                return Ok(());
            } else if node.paused_until > self.now {
                self.mail(node.paused_until, parcel);
                return Ok(());
            }
        }
        match parcel {
            Parcel::Message(message, from, heard) => self.deliver_message(message, from, heard),
            Parcel::Snapshot(message, from, receive) => self.deliver_snapshot(message, from, &receive),
            Parcel::Hashes(of, request) => self.fetch_hashes(of.place, request),
            Parcel::Hashed(to, results) => self.take_hashes(to.place, results),
            Parcel::MemberLists(of, sender) => self.fetch_member_lists(of.place, sender),
            Parcel::Word(to, input) => self.tell(to.place, input),
            Parcel::TrialBoot(place) => self.try_boot(place),
            Parcel::Requests(place) => self.burst(place),
            Parcel::Fault(place) => self.fault_at.map_or(Ok(()), |_| self.strike(place)),
        }
    }

    fn deliver_message(&mut self, message: Message, from: Process, heard: Heard) -> Result<(), Text> {
        let sender = self.nodes[from.place].id;
        let Some(place) = self.place_of(sender, MemberId(message.to)) else {
            self.lose(message, from);
            return Ok(());
        };
        let node = &mut self.nodes[place];
        if node.paused_until > self.now {
            // It waits in front of the process.
            let at = node.paused_until;
            self.mail(at, Parcel::Message(message, from, heard));
            return Ok(());
        }
        if node.member().is_some_and(|member| member.applier().cluster().is_removed(sender)) {
            self.mail(self.now, Parcel::Word(from, Input::Removed));
            return Ok(());
        }
        if let Some(machine) = &node.machine {
            let has_lost_log = node.has_lost_log || machine.is_recovering();
            node.promised.receive(machine.member().raft(), &message, has_lost_log);
        }
        node.promised.hear(heard);
        self.summary.delivered += 1;
        self.trace(|| describe(&message));
        let matched = message.index + message.entries.len() as u64;
        let limit =
            (message.r#type() == MessageType::MsgApp).then(|| matched.max(self.nodes[place].seen.commit.0));
        let had_member = self.nodes[place].machine.is_some();
        self.tell(place, Input::Message(Box::new(message)))?;
        let node = &self.nodes[place];
        if had_member && limit.is_some_and(|limit| node.seen.commit.0 > limit) {
            return Err(
                format!("{} commits entries that it has not compared with the leader's", node.name).into()
            );
        }
        Ok(())
    }

    /// Where a member runs, if `from` reaches it.
    pub(super) fn place_of(&self, from: MemberId, to: MemberId) -> Option<usize> {
        let place = self.nodes.iter().position(|node| node.id == to && node.is_up());
        place.filter(|_| !self.cut.contains(&(from, to)) && !self.unresolved.contains(&(from, to)))
    }

    /// The same, if the link works in both directions.
    pub(super) fn connected_place(&self, from: MemberId, to: MemberId) -> Option<usize> {
        self.place_of(from, to).filter(|_| !self.cut.contains(&(to, from)))
    }

    pub(super) fn mail(&mut self, at: u64, parcel: Parcel) {
        self.wire_count += 1;
        self.wire.insert((at, self.wire_count), parcel);
    }

    /// A message does not arrive. Its sender may learn of it; that a proposal comes back is certain word that nobody
    /// has seen it.
    fn lose(&mut self, message: Message, from: Process) {
        self.summary.lost += 1;
        if self.rng.chance(1, 4) {
            self.mail(self.now, Parcel::Word(from, Input::Unreachable(MemberId(message.to))));
        }
        if message.r#type() == MessageType::MsgProp && self.rng.chance(3, 4) {
            let at = self.now + self.rng.below(DIAL_NS);
            self.summary.returned += 1;
            self.mail(at, Parcel::Word(from, Input::Undelivered(Box::new(message))));
        }
    }

    /// A snapshot is on its way for longer than a message, and lost more often.
    pub(super) fn send_snapshot(&mut self, place: usize, outgoing: &OutgoingSnapshot) -> Result<(), Text> {
        self.summary.snapshots += 1;
        self.reach(Moment::Snapshot, place);
        let receiver = self.nodes.iter().position(|node| node.id.0 == outgoing.message.to && !node.is_silent);
        if let Some(receiver) = receiver.filter(|_| !self.nodes[place].is_silent) {
            self.send_pages(place, receiver, outgoing);
            return Ok(());
        }
        // A corrupt page ends the transfer.
        let pieces: Result<Vec<_>, _> = outgoing.file.root.image().pieces(64 << 10).collect();
        let at = self.now + 5 * self.plan.delay.draw(&mut self.rng) + self.rng.below(SECOND_NS);
        // Go etcd neither sends nor reads a digest.
        let (message, from) = (Message { context: None, ..outgoing.message.clone() }, self.process(place));
        let parcel = if self.rng.chance(3 * self.plan.lost, 1000) || pieces.is_err() {
            Parcel::Word(from, Input::SnapshotSent { to: MemberId(message.to), is_delivered: false })
        } else {
            let image = pieces.unwrap_or_default().concat();
            Parcel::Snapshot(message, from, Box::new(move |node, index| node.receive(index, &image)))
        };
        self.mail(at, parcel);
        Ok(())
    }

    fn send_pages(&mut self, place: usize, receiver: usize, outgoing: &OutgoingSnapshot) {
        let held = node::SnapshotReceiver::held(&self.nodes[receiver].disk, &super::sim_node::snap_dir());
        // A first attempt is often cut, also on a healed network. That is a fault, so none comes while the run times the
        // election after the last one. On a small disk each attempt is a first one, and cuts would never end.
        let may_cut = self.fault_at.is_some() || self.leader().is_some() && self.plan.disk_bytes.is_none();
        let lost = if may_cut && held == node::HeldChunks::default() { 500 } else { 3 * self.plan.lost };
        let mut sender = node::SnapshotSender::new(&outgoing.file.root, 4 << 10, held);
        // A corrupt page ends the stream.
        let mut stream = Vec::new();
        let is_whole = sender.try_for_each(|piece| piece.map(|piece| stream.extend(piece))).is_ok();
        if sender.skipped_bytes() > 0 {
            self.count("transfers resumed");
        }
        let at = self.now + 5 * self.plan.delay.draw(&mut self.rng) + self.rng.below(SECOND_NS);
        let is_cut = !is_whole || self.rng.chance(lost, 1000);
        let arrives = if is_cut { self.rng.below(stream.len() as u64) as usize } else { stream.len() };
        let receive = move |node: &SimNode, index| node.receive_pages(index, &stream[..arrives], !is_cut);
        self.mail(at, Parcel::Snapshot(outgoing.message.clone(), self.process(place), Box::new(receive)));
    }

    fn deliver_snapshot(&mut self, message: Message, from: Process, receive: &Receive) -> Result<(), Text> {
        let to = MemberId(message.to);
        let index = message.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index);
        let place = self.place_of(self.nodes[from.place].id, to);
        let takes = |node: &SimNode| node.paused_until <= self.now && receive(node, index);
        let place = place.filter(|place| takes(&self.nodes[*place]));
        let at = self.now + self.plan.delay.draw(&mut self.rng);
        let is_delivered = place.is_some();
        self.mail(at, Parcel::Word(from, Input::SnapshotSent { to, is_delivered }));
        self.trace(|| format!("{}, index {index}, delivered: {is_delivered}", describe(&message)));
        place.inspect(|place| self.reach(Moment::Snapshot, *place));
        place.map_or(Ok(()), |place| self.tell(place, Input::Snapshot(Box::new(message))))
    }

    pub(super) fn send_all(&mut self, place: usize, messages: Vec<Message>) -> Result<(), Text> {
        for mut message in messages {
            if self.rolled_back.is_none() {
                self.checker.check_sent(&mut self.nodes[place], &message, self.now)?;
                self.holders.check_forwarded(&message)?;
            }
            Moment::of(&message).inspect(|moment| self.reach(*moment, place));
            // As if each entry filled a message.
            let splits = self.plan.has_tiny_messages && message.r#type() == MessageType::MsgApp;
            let mut followers = self.nodes[place].machine.iter().flat_map(|it| it.member().raft().progress());
            if splits && followers.any(|it| it.id == message.to && it.state == raft::ProgressState::Probe) {
                message.entries.truncate(1);
            }
            for _ in 1..message.entries.len().min(if splits { 4 } else { 0 }) {
                let entries = message.entries.split_off(1);
                let (index, log_term) = (message.entries[0].index, message.entries[0].term);
                self.send(place, message.clone());
                message = Message { entries, index, log_term, ..message };
            }
            self.send(place, message);
        }
        Ok(())
    }

    /// Lets the messages in flight arrive now, in their order.
    pub(super) fn hasten_network(&mut self) {
        for ((at, _), parcel) in std::mem::take(&mut self.wire) {
            self.mail(
                if matches!(parcel, Parcel::Hashes(..) | Parcel::Hashed(..)) { at } else { self.now },
                parcel,
            );
        }
    }

    fn send(&mut self, place: usize, mut message: Message) {
        if self.is_unheard(place, &message) {
            return;
        }
        use MessageType::{MsgHeartbeatResp, MsgPreVote, MsgPreVoteResp, MsgVote, MsgVoteResp};
        let (kind, from) = (message.r#type(), self.process(place));
        let is_request = matches!(kind, MsgVote | MsgPreVote);
        let is_response = matches!(kind, MsgVoteResp | MsgPreVoteResp | MsgHeartbeatResp);
        if self.nodes[place].is_silent && (is_request || is_response) {
            // Go etcd tells neither its commit index, nor whether it is one of two voters. It asks no learner.
            (message.commit, message.reject_hint) = (0, 0);
            let mut machine = self.nodes[place].machine.iter();
            if is_request && machine.any(|it| !it.member().raft().voters().contains(MemberId(message.to))) {
                return;
            }
            message.context.take_if(|context| context.starts_with(b"oxetcd-pair"));
        }
        if self.nodes[place].is_silent {
            // As Go etcd up to 3.5 encodes every message.
            message.snapshot.get_or_insert_default();
        }
        if self.rng.chance(self.plan.lost, 1000) {
            return self.lose(message, from);
        }
        // A proposal that came twice would be carried out twice; no connection delivers a message twice.
        let is_doubled = kind != MessageType::MsgProp && self.rng.chance(self.plan.duplicated, 1000);
        assert!(self.wire.len() < 100_000, "messages multiply without bound, such as {message:?}");
        let heard = self.checker.heard_with(&mut self.nodes[place], kind, self.now);
        let is_slow = |node: &&SimNode| node.id.0 == message.to && self.now < node.slow_link.1;
        let slow_ns = self.fault_at.and(self.nodes.iter().find(is_slow)).map_or(0, |node| node.slow_link.0);
        for message in std::iter::repeat_n(message, 1 + usize::from(is_doubled)) {
            let straggles = self.plan.stragglers > 0 && self.rng.chance(self.plan.stragglers, 1000);
            let delay_ns =
                if straggles { self.rng.below(3 * SECOND_NS) } else { self.plan.delay.draw(&mut self.rng) };
            self.mail(self.now + slow_ns + delay_ns, Parcel::Message(message, from, heard.clone()));
        }
        self.summary.duplicated += u64::from(is_doubled);
    }

    /// Tells every member who is connected to it, if that has changed, and what releases the others have.
    pub(super) fn look_at_connections(&mut self) -> Result<(), Text> {
        self.connections_at = self.now + self.rng.below(CONNECTIONS_PAUSE_NS);
        for place in 0..self.nodes.len() {
            let node = &self.nodes[place];
            let since = |id: MemberId| {
                node.connected.iter().find(|(known, _)| *known == id).copied().unwrap_or((id, self.now))
            };
            if node.recovering.is_some() {
                let reached = self.nodes.iter().map(|other| other.id).filter(|id| *id != node.id);
                let reached = reached.filter(|id| self.place_of(node.id, *id).is_some()).map(since);
                self.tell(
                    place,
                    Input::Connections(reached.map(|(id, since)| (id, Instant::from_nanos(since))).collect()),
                )?;
                continue;
            }
            let (Some(machine), false) = (&node.machine, node.paused_until > self.now) else { continue };
            let (own, cluster) = (node.id, machine.member().applier().cluster());
            let mut others: Vec<MemberId> = cluster.members().map(|member| member.id).collect();
            // The transport of an emptied member has the list that a peer gave it.
            if let Some(members) = node.returns_to.as_ref().filter(|_| machine.is_recovering()) {
                others = members.iter().map(|member| member.id).collect();
            }
            others.retain(|id| *id != own);
            let reached = others.iter().copied().filter(|id| self.connected_place(own, *id).is_some());
            let connected: Vec<_> = reached.map(since).collect();
            let is_complete = connected.len() == others.len();
            let is_connected = |id: &MemberId| connected.iter().any(|(known, _)| known == id);
            // Nothing may rest on that a process has really ended.
            let mut gone = others;
            gone.retain(|id| !is_connected(id) || self.rng.chance(1, 50) && self.plan.has_false_alarms);
            if connected != node.connected {
                self.nodes[place].connected.clone_from(&connected);
                self.tell(
                    place,
                    Input::Connections(
                        connected.into_iter().map(|(id, since)| (id, Instant::from_nanos(since))).collect(),
                    ),
                )?;
            }
            for id in gone {
                self.tell(place, Input::Gone(id))?;
            }
            self.tell(place, Input::Releases { lowest: ETCD_VERSION.level(), is_complete })?;
        }
        Ok(())
    }
}
