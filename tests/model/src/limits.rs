//! All that the model leaves out or excuses. `docs/guarantees.md` tells users the same.

use crate::cluster::Cluster;
use crate::member::{Id, Member, change_in};
use crate::table::Table;
use proto::raftpb::ConfChangeType;

/// Why a cluster with a lost disk may wait for its operator. It must still hold every committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// The only intact voter cannot tell whether a change of the voters took effect, and nobody is left to ask.
    UnknownChange,
    /// The only intact voter is Go etcd, which does not tell whether its learner is being promoted.
    GoWithLearner,
}

/// Whether member `id` may lose its disk now.
pub fn may_wipe(table: &Table, cluster: &Cluster, id: Id) -> bool {
    // Go etcd does not survive that, and neither does an entry that a sole voter has committed.
    let voters = committed_voters(cluster);
    let others = cluster.running(table).filter(|it| it.id != id && voters & 1 << it.id != 0);
    let has_copy = |entry| others.clone().any(|other| other.disk.holds(entry));
    let lost = others.clone().filter(|other| other.disk.is_recovering).count() as u32;
    !cluster.member(table, id).is_go
        && (lost == 0 || 2 * (lost + 1) < voters.count_ones())
        && cluster.history.committed.last().is_none_or(has_copy)
}

fn committed_voters(cluster: &Cluster) -> u8 {
    cluster.history.committed.iter().filter_map(change_in).fold(0, |voters, change| match change.r#type() {
        ConfChangeType::ConfChangeAddNode => voters | 1 << change.node_id,
        _ => voters & !(1 << change.node_id),
    })
}

/// The excuse for a cluster that has not healed, if it has one.
pub fn reason_to_wait(table: &Table, cluster: &Cluster) -> Option<Wait> {
    let members = cluster.running(table);
    let is_kept = |entry| members.clone().any(|member| member.disk.holds(entry));
    if !members.clone().any(|member| member.disk.is_recovering)
        || !cluster.history.committed.iter().all(is_kept)
    {
        return None;
    }
    let intact = members.filter(|it| !it.disk.is_recovering);
    let is_alone = |member: &&Member| {
        intact.clone().all(|other| (other.id == member.id) == (member.list().voters & 1 << other.id != 0))
    };
    let survivor = intact.clone().find(is_alone)?;
    if has_unknown_change(survivor) {
        return Some(Wait::UnknownChange);
    }
    (survivor.is_go && survivor.list().learners != 0 && !survivor.leads()).then_some(Wait::GoWithLearner)
}

fn has_unknown_change(member: &Member) -> bool {
    let (status, list) = (member.raft.status(), member.list());
    // A leader knows that it has not committed an entry of its own term.
    let unknown = member
        .disk
        .entries
        .iter()
        .filter(|it| it.index > status.commit.0 && it.index < status.own_term_start.0);
    unknown.filter_map(change_in).any(|change| match change.r#type() {
        // oxetcd asks the learner.
        ConfChangeType::ConfChangeAddNode => member.is_go || list.learners & 1 << change.node_id == 0,
        ConfChangeType::ConfChangeRemoveNode => list.voters & 1 << change.node_id != 0,
        _ => false,
    })
}
