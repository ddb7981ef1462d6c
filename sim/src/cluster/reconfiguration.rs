//! Which changes of the membership a member may propose, and what holds of every member list.

use super::SECOND_NS;
use super::promises::Ledger;
use super::sim_node::{LEARNERS_MAX, SimNode};
use membership::{Change, Cluster};
use prost::Message as _;
use proto::raftpb::{ConfChange, EntryType, Message};
use std::collections::BTreeSet;
use types::{LogIndex, MemberId, RequestId};

/// After this time, `--strict-reconfig-check` counts a connection.
const STABLE_NS: u64 = 5 * SECOND_NS;

/// A requested change that its member must not propose. If it has to wait for another change, the reason may pass.
pub struct Forbidden {
    id: RequestId,
    /// The time and the applied index at which `reason` holds.
    at: (u64, LogIndex),
    reason: &'static str,
}

impl Forbidden {
    /// Judges `change` before the member sees it.
    pub fn of(node: &SimNode, ledger: &Ledger, id: RequestId, change: &Change, now: u64) -> Option<Self> {
        let member = node.member()?;
        let (status, cluster) = (member.status(), member.applier().cluster());
        let voters = || cluster.members().filter(|it| !it.is_learner).map(|it| it.id);
        let is_connected_for = |id: MemberId, span_ns: u64| {
            id == node.id || node.connected.iter().any(|(peer, since)| *peer == id && since + span_ns <= now)
        };
        let stable = || voters().filter(|id| is_connected_for(*id, STABLE_NS));
        let (is_strict, count) = (node.flags.checks_reconfiguration, voters().count());
        let reason = match *change {
            Change::Promote(learner) if status.role == raft::Role::Leader => {
                let own = member.raft().progress().iter().find(|it| it.id == node.id.0)?.matched;
                let has = ledger.acknowledged.get(&(status.term.0, learner.0)).copied().unwrap_or(0);
                (10 * has < 9 * own).then_some("the learner has less than 90% of the Raft log")?
            }
            Change::Promote(_) => "only the leader knows how far a learner is",
            Change::Add(_) if is_strict && count > 1 && 2 * stable().count() <= count + 1 => {
                "too few voters are connected for a quorum of the grown cluster"
            }
            Change::Remove(gone)
                if is_strict
                    && voters().any(|id| id == gone)
                    && is_connected_for(gone, 0)
                    && 2 * stable().filter(|id| *id != gone).count() < count =>
            {
                "too few connected voters would remain"
            }
            _ => return None,
        };
        Some(Self { id, at: (now, member.applier().applied().0), reason })
    }

    pub fn check_sent(&self, node: &SimNode, message: &Message, now: u64) -> Result<(), String> {
        let changes = message.entries.iter().filter(|entry| entry.r#type() == EntryType::EntryConfChange);
        let mut ids = changes.filter_map(|entry| ConfChange::decode(entry.data.clone()?).ok()?.id);
        let holds = node.member().is_some_and(|it| self.at == (now, it.applier().applied().0));
        if holds && ids.any(|id| id == self.id.0) {
            return Err(format!("{} proposes a change of the members, although {}", node.name, self.reason));
        }
        Ok(())
    }
}

/// Compares a member list with an earlier one.
pub fn check_members(before: &Cluster, after: &Cluster) -> Result<(), String> {
    let mut urls = BTreeSet::new();
    let stays = |old: &membership::Member| match after.member(old.id) {
        Some(new) => old.is_learner || !new.is_learner,
        None => after.is_removed(old.id),
    };
    let wrong = if !after.members().flat_map(|it| &it.peer_urls).all(|url| urls.insert(url)) {
        "two members have the same peer URL"
    } else if after.members().filter(|it| it.is_learner).count() > LEARNERS_MAX {
        "there are too many learners"
    } else if after.members().any(|it| before.is_removed(it.id)) {
        "a removed member has returned"
    } else if !before.members().all(stays) {
        "a voter has become a learner, or a member has left without a removal"
    } else {
        return Ok(());
    };
    Err(format!("{wrong}: {:?}", Vec::from_iter(after.members())))
}
