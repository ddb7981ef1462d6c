//! What must hold while the members follow their StatefulSet, besides the invariants of every cluster.

use super::kubelet::GRACE_NS;
use super::process::Process;
use super::{OUTSIDER, Release, Shared, ordinal_of};
use crate::cluster::{ELECTION_NS, SECOND_NS, Text};
use crate::machine::Seen;
use bytes::Bytes;
use membership::Member;
use proto::raftpb::{Message, MessageType};

/// The longest that a pod that stays may delay its stop without progress: 30 s, and a last round of one read and three
/// requests that all time out.
const DELAY_NS_MAX: u64 = 113 * SECOND_NS;
/// The same for one that cannot tell whether it stays. It must not be killed.
const UNINFORMED_DELAY_NS_MAX: u64 = GRACE_NS - 10 * SECOND_NS;
/// For so long a stopping surplus pod may remove the members that it listed before a read.
const READ_VALID_NS: u64 = 15 * SECOND_NS;

impl Shared {
    /// Takes an output of a member.
    pub(in crate::cluster) fn see(&self, seen: &Seen) -> Result<(), String> {
        let is_election = |it: &Message| {
            it.r#type() == MessageType::MsgVote && it.context.as_ref().is_none_or(Bytes::is_empty)
        };
        match seen {
            Seen::Sent(messages) if self.forbids_elections.get() && messages.iter().any(is_election) => {
                Err("a scale-down causes an election".into())
            }
            _ => Ok(()),
        }
    }
}

impl Process {
    /// It proposes to remove `member`. Its latest read must justify that.
    pub fn check_removal(&self, member: &Member, now: u64) -> Result<(), String> {
        let (ordinal, own) = (ordinal_of(member), self.ordinal);
        let earlier = self.last_success.borrow();
        let may_reuse = self.is_signalled.get() && self.is_surplus.get();
        let earlier = earlier
            .as_ref()
            .filter(|it| may_reuse && now - it.ended_at <= READ_VALID_NS && it.listed.contains(&member.id));
        let objection = match self.last_read.get().or(earlier.map(|it| it.replicas)) {
            _ if ordinal == OUTSIDER => "it is the outsider".to_owned(),
            None => "it has not read the StatefulSet since its health checks".to_owned(),
            Some(replicas) if replicas == 0 || ordinal < replicas => {
                format!("the API server had {replicas} replicas")
            }
            Some(_) => return Ok(()),
        };
        Err(format!("pod {own} removes member {ordinal}, although {objection}"))
    }
}

impl Release {
    /// The fewest replicas with which a quorum of the voters has pods.
    pub fn replicas_for_quorum(&self) -> u32 {
        let has_quorum =
            |replicas: &u32| self.has_quorum(|it| ordinal_of(it) < *replicas || ordinal_of(it) == OUTSIDER);
        (0..=OUTSIDER).find(has_quorum).expect("all voters are a quorum")
    }

    fn has_quorum(&self, is_up: impl Fn(&Member) -> bool) -> bool {
        2 * self.cluster.listed().filter(|it| !it.is_learner && is_up(it)).count()
            > self.cluster.voters().len()
    }

    /// A scale-down without faults costs neither the quorum nor an election timeout.
    pub fn check_undisturbed(&self) -> Result<(), Text> {
        if !self.shared.forbids_elections.get() {
            return Ok(());
        }
        if !self.has_quorum(|voter| self.cluster.nodes.iter().any(|node| node.id == voter.id && node.is_up()))
        {
            return Err(self.explain("a scale-down loses the quorum"));
        }
        if self.cluster.now - self.led_at >= ELECTION_NS {
            return Err(
                self.explain("a scale-down leaves the cluster without a leader for an election timeout")
            );
        }
        Ok(())
    }

    /// `process` runs the member at `place`.
    pub fn check_process(&self, process: &Process, place: usize, is_signalled: bool) -> Result<(), Text> {
        let (node, may_stop) = (&self.cluster.nodes[place], process.may_stop.get());
        let may_be_surplus = process.ordinal > 0 && process.is_uninformed.get();
        let limit = if may_be_surplus { UNINFORMED_DELAY_NS_MAX } else { DELAY_NS_MAX };
        let is_late = is_signalled && self.cluster.now - process.progress_at.get() > limit;
        let broken = if process.has_found_removal.get() && !self.cluster.is_removed(node.id) {
            "wrongly believes that its member was removed"
        } else if is_late && !process.is_surplus.get() && !may_stop {
            "is not known to be surplus, and does not stop"
        } else if may_stop
            && process.is_surplus.get()
            && !node.is_stopping
            && self.cluster.voters().contains(&node.id)
        {
            "has read that it is surplus, and stops while it is a voter"
        } else {
            return Ok(());
        };
        Err(self.explain(&format!("pod {} {broken}", process.ordinal)))
    }
}
