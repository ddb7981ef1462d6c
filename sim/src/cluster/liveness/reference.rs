//! Plain Raft under frozen faults: the `raft` crate as it equals Go's library, with pre-vote and CheckQuorum, and nothing else.
//!
//! Each member begins with the term and the log of the real one. Its ticks go on during an fsync.

use super::{Cluster, Frozen, MS, SECOND_NS};
use crate::cluster::sim_node::SimNode;
use bytes::Bytes;
use proto::raftpb::{ConfState, Entry, HardState, Message, MessageType};
use raft::{Completion, Config, Raft, Restored, Role};
use std::collections::BTreeSet;
use types::{LogIndex, MemberId};

const STEP_NS: u64 = 20 * MS;
const TICK_NS: u64 = 100 * MS;
/// The faults of the disks begin after this long, in which the real leader is elected again.
const PRELUDE_NS: u64 = 200 * MS;

/// What plain Raft achieves.
pub(super) struct Outcome {
    /// The places of the voters at which a proposal is applied in time.
    pub served: BTreeSet<usize>,
    /// The real cluster's leader has stayed in office.
    kept_leader: bool,
}

impl Outcome {
    pub fn name(&self) -> &'static str {
        match self.kept_leader {
            _ if self.served.is_empty() => "runs in which plain Raft serves nobody",
            true => "runs in which plain Raft keeps its leader",
            false => "runs with an election",
        }
    }

    /// After an election it is chance who leads, and so who is served.
    pub fn is_met_by(&self, served: &BTreeSet<usize>) -> bool {
        served.is_superset(&self.served) || !self.kept_leader && !served.is_empty()
    }
}

struct Node {
    raft: Raft,
    /// The fsync in flight, and when it ends.
    fsync: Option<(Completion, u64)>,
}

pub(super) fn run(cluster: &Cluster, frozen: &Frozen) -> Outcome {
    // A member that has just restarted may still have to replay the last change.
    let members = cluster.newest.as_ref().expect("it has converged").1.conf_state();
    let copy = |node: &SimNode| Some(copy_of(node.id, node.member()?.raft(), members.clone()));
    let mut nodes: Vec<_> = cluster.nodes.iter().map(copy).collect();
    let leader = stable_leader(cluster);
    leader.into_iter().for_each(|place| nodes[place].iter_mut().for_each(|node| node.raft.campaign()));
    let (mut wire, mut served, mut kept_leader) =
        (Vec::<(usize, Message)>::new(), BTreeSet::new(), leader.is_some());
    let put_at = super::SETTLE_SECONDS * SECOND_NS;
    for now in (0..put_at + super::PUT_SECONDS * SECOND_NS / 2).step_by(STEP_NS as usize) {
        for (from, message) in std::mem::take(&mut wire) {
            let to = cluster.nodes.iter().position(|node| node.id.0 == message.to).expect("it is a member");
            let is_snapshot = message.r#type() == MessageType::MsgSnap;
            let receiver = nodes[to].as_mut().filter(|_| !frozen.cut.contains(&(from, to)));
            let is_delivered = receiver.is_some_and(|node| node.raft.step(message).is_ok());
            if let Some(sender) = nodes[from].as_mut().filter(|_| is_snapshot) {
                sender.raft.report_snapshot(cluster.nodes[to].id, is_delivered);
            }
        }
        for (place, node) in nodes.iter_mut().enumerate() {
            let Some(node) = node else { continue };
            if now % TICK_NS == 0 {
                node.raft.tick();
            }
            if now % (3 * SECOND_NS) == 0 {
                let data = if now == put_at { Bytes::from(vec![place as u8]) } else { "load".into() };
                // Without a leader it is lost, and the member does not count as served.
                let _ = node.raft.propose(data);
            }
            let fsync_ns = frozen.disks[place].filter(|_| now >= PRELUDE_NS).unwrap_or(0);
            wire.extend(node.take_messages(now, fsync_ns).into_iter().map(|message| (place, message)));
            for entry in node.raft.take_committed() {
                served.extend((entry.data.as_deref() == Some(&[place as u8])).then_some(place));
                node.raft.applied(LogIndex(entry.index));
            }
            kept_leader &=
                leader != Some(place) || now < PRELUDE_NS || node.raft.status().role == Role::Leader;
        }
    }
    served.retain(|place| cluster.voter_places().contains(place));
    Outcome { served, kept_leader }
}

/// The leader, unless an election or a transfer is about to replace it.
fn stable_leader(cluster: &Cluster) -> Option<usize> {
    let status = |place: usize| Some(cluster.nodes[place].member()?.status());
    let place = cluster.leader()?;
    let own = status(place).filter(|own| own.transferee.is_none())?;
    (0..cluster.nodes.len()).filter_map(status).all(|other| other.term <= own.term).then_some(place)
}

fn copy_of(id: MemberId, real: &Raft, conf_state: ConfState) -> Node {
    let status = real.status();
    let term_of =
        |index| real.term_of(LogIndex(index)).expect("the log has its committed end and what follows");
    let entry = |index| Entry { index, term: term_of(index).0, ..Entry::default() };
    let restored = Restored {
        hard_state: HardState { term: status.term.0, vote: 0, commit: status.commit.0 },
        conf_state,
        snapshot: (term_of(status.commit.0), status.commit),
        entries: (status.commit.0 + 1..=status.last.0).map(entry).collect(),
        applied: status.commit,
    };
    let config = Config { cache_bytes_max: u64::MAX, ..Config::new(id) };
    Node { raft: Raft::new(config, restored).expect("the real log is sound"), fsync: None }
}

impl Node {
    fn take_messages(&mut self, now: u64, fsync_ns: u64) -> Vec<Message> {
        if self.fsync.is_none() && self.raft.needs_persist() {
            let persist = self.raft.take_persist().expect("it needs one");
            self.fsync = Some((persist.completion, now + if persist.must_sync { fsync_ns } else { 0 }));
        }
        let done = self.fsync.take_if(|(_, until)| *until <= now);
        let mut messages =
            done.map_or_else(Vec::new, |(it, _)| self.raft.persisted(it).expect("no log is broken"));
        messages.extend(self.raft.take_messages());
        // Go etcd, like oxetcd, asks for votes only after the fsync of its own.
        messages.retain(|message| message.r#type() != MessageType::MsgVote || fsync_ns < super::HUNG_NS);
        messages
    }
}
