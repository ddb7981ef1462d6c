//! Shows each input, message and step of a member to the checks of `elections.rs`, `reconfiguration.rs` and `retention.rs`.

use super::elections::Elections;
use super::reconfiguration::Forbidden;
use super::retention::{Kept, Revisions};
use super::sim_node::SimNode;
use super::{Cluster, Text};
use membership::Change;
use node::{Input, Reply, Submission};
use proto::raftpb::{Message, MessageType, Snapshot, SnapshotMetadata};
use std::collections::BTreeMap;
use types::{LogIndex, MemberId, RequestId};

/// Entries between two trial snapshots.
const TRIAL_EVERY: u64 = 20;

/// What the checks know of all members.
#[derive(Default)]
pub struct Conduct {
    boots: BTreeMap<usize, Boot>,
    revisions: Revisions,
}

/// What they know of one member since its last boot.
#[derive(Default)]
struct Boot {
    /// The member's ID, its life, and its last restart within that.
    identity: (MemberId, u64, u64),
    elections: Elections,
    forbidden: Option<Forbidden>,
    /// The requested removals of other voters.
    removals: Vec<(RequestId, MemberId)>,
    kept: Kept,
    /// The end of its Raft log at the last trial snapshot.
    tried_at: LogIndex,
}

fn boot_of<'a>(boots: &'a mut BTreeMap<usize, Boot>, place: usize, node: &SimNode) -> &'a mut Boot {
    let (boot, identity) = (boots.entry(place).or_default(), (node.id, node.life, node.restarted_at));
    if boot.identity != identity {
        *boot = Boot { identity, ..Boot::default() };
    }
    boot
}

impl Cluster {
    /// Before the member at `place` sees `input`.
    pub(super) fn note_input(&mut self, place: usize, input: &Input) {
        let (node, now) = (&self.nodes[place], self.now);
        let boot = boot_of(&mut self.conduct.boots, place, node);
        match input {
            Input::Message(message) => boot.elections.receive(node, message, now),
            Input::Request(id, Submission::ProposeChange(change)) if node.batch_at != Some(now) => {
                boot.forbidden = Forbidden::of(node, &self.checker.ledger, *id, change, now);
                if let Change::Remove(gone) = **change
                    && gone != node.id
                    && node.seen.voters.contains(&gone)
                {
                    boot.removals.push((*id, gone));
                }
            }
            _ => {}
        }
    }

    pub(super) fn check_messages(&mut self, place: usize, messages: &[Message]) -> Result<(), Text> {
        let node = &self.nodes[place];
        let boot = boot_of(&mut self.conduct.boots, place, node);
        for message in messages.iter().filter(|_| self.rolled_back.is_none()) {
            boot.elections.check_sent(node, &self.checker.ledger, message, self.now)?;
            boot.forbidden.iter().try_for_each(|it| it.check_sent(node, message, self.now))?;
        }
        Ok(())
    }

    /// The removal of a voter is acknowledged once it is durable, because a member that forgot it might need that voter for a quorum.
    pub(super) fn check_reply(&mut self, place: usize, reply: &Reply) -> Result<(), Text> {
        let node = &self.nodes[place];
        let removals = &boot_of(&mut self.conduct.boots, place, node).removals;
        let removal = removals.iter().find(|(id, _)| *id == reply.id && reply.result.is_ok());
        let (Some((_, gone)), Some(member)) = (removal, node.member()) else { return Ok(()) };
        let removed = member.applier().file().root.bucket(b"members_removed");
        if removed.is_none_or(|bucket| matches!(bucket.get(format!("{:x}", gone.0).as_bytes()), Ok(None))) {
            return Err(
                format!("{} acknowledges the removal of {gone} before it is durable", node.name).into()
            );
        }
        Ok(())
    }

    /// After each step of the member at `place`.
    pub(super) fn check_conduct(&mut self, place: usize) -> Result<(), Text> {
        let notes = self.nodes[place].machine.as_mut().map(|it| std::mem::take(&mut it.notes));
        let (node, now, Conduct { boots, revisions }) = (&self.nodes[place], self.now, &mut self.conduct);
        let Some(member) = node.member() else { return Ok(()) };
        let boot = boot_of(boots, place, node);
        let status = member.status();
        if status.last > status.commit && status.last.0 >= boot.tried_at.0 + TRIAL_EVERY && node.serves() {
            boot.tried_at = status.last;
            try_snapshots(member.raft()).map_err(|what| format!("{} {what}", node.name))?;
        }
        revisions.note(member.applier().revision(), now);
        boot.kept.note_peers(member.raft());
        for note in notes.iter().flatten() {
            boot.kept.take(node, note, (self.shape.flags.retention, revisions), now)?;
        }
        boot.kept.look(node, now)?;
        let is_calm = self.is_tended && self.fault_at.is_none() && !self.plan.freezes && !self.plan.uses_api;
        boot.kept.await_snapshot(node, is_calm.then_some(self.shape.flags.snapshot_count), now)?;
        Ok(boot.elections.look(node, now)?)
    }
}

/// Gives a copy of a follower the snapshots that its leader may send if it has missed the follower's acknowledgements, which hardly
/// ever happens by chance. The Raft log matches them, and must stay: the member may have acknowledged later entries.
fn try_snapshots(raft: &raft::Raft) -> Result<(), String> {
    let status = raft.status();
    let Some(leader) = status.leader.filter(|_| status.role == raft::Role::Follower) else { return Ok(()) };
    let mut copy = raft.clone();
    for index in [status.commit, status.commit.next(), status.last] {
        let Some(term) = raft.term_of(index) else { continue };
        let metadata = SnapshotMetadata { conf_state: raft.conf_state(), index: index.0, term: term.0 };
        let message = Message {
            r#type: MessageType::MsgSnap as i32,
            from: leader.0,
            term: status.term.0,
            snapshot: Some(Snapshot { data: None, metadata }),
            ..Message::default()
        };
        copy.step(message).map_err(|error| format!("would fail on snapshot {index}: {error}"))?;
        if copy.status().last != status.last || copy.term_of(status.commit) != raft.term_of(status.commit) {
            return Err(format!("would replace its Raft log with snapshot {index}, which that matches"));
        }
    }
    Ok(())
}
