//! All that the model leaves out or excuses. `docs/internals/model.md` lists the same.

use crate::cluster::Cluster;
use crate::member::{Id, ModelMember, change_in};
use crate::table::Table;
use proto::raftpb::{ConfChange, ConfChangeType};

/// Why a cluster may wait for its operator. Unless a sole voter was lost, some disk must still hold every committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// The only intact voter cannot tell whether a change of the voters took effect, and nobody is left to ask.
    UnknownChange,
    /// The only intact voter is Go etcd, which does not tell whether its learner is being promoted.
    GoWithLearner,
    /// A removed voter has exited, and the others are no quorum without it. No intact member can tell them of the removal, or one is Go etcd.
    UnknownRemoval,
    /// The member that has lost its disk has become the only voter.
    SoleVoter,
}

/// Whether member `id` may lose its disk now.
pub fn may_wipe(table: &Table, cluster: &Cluster, id: Id) -> bool {
    // Go etcd does not survive that. Nor does a cluster that loses half of its disks, unless it has just two.
    let (member, voters) = (cluster.member(table, id), committed_voters(cluster));
    let others = cluster.running(table).filter(|other| other.id != id);
    // A founder that has no entry from a leader counts as lost: a quorum of such members looks like a bootstrap.
    let is_blank = |other: &ModelMember| other.raft.is_blank() && other.applied > 0;
    let lost = others.filter(|other| other.disk.is_recovering || is_blank(other)).count() as u32;
    let has_room = lost == 0 || 2 * (lost + 1) < voters.count_ones();
    // A sole voter commits alone, up to the addition of a second one.
    let has_copy = |entry| cluster.all(table).any(|other| other.id != id && other.disk.holds(entry));
    let last_change = cluster.history.committed.iter().rfind(|entry| change_in(entry).is_some());
    !member.kind.is_go && has_room && voters != 1 << id && last_change.is_none_or(has_copy)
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
    if members.clone().any(|member| member.disk.is_recovering && committed_voters(cluster) == 1 << member.id)
    {
        return Some(Wait::SoleVoter);
    }
    if !cluster
        .history
        .committed
        .iter()
        .all(|entry| cluster.all(table).any(|member| member.disk.holds(entry)))
    {
        return None;
    }
    let intact: Vec<_> = members.clone().filter(|it| !it.disk.is_recovering && it.applied > 0).collect();
    if misses_removed_voter(table, cluster, &intact) {
        return Some(Wait::UnknownRemoval);
    }
    members.clone().find(|member| member.disk.is_recovering)?;
    doubt_of_survivor(table, cluster, &intact)
}

fn end_of(member: &ModelMember) -> impl Ord + use<> {
    (member.raft.term_of(member.raft.status().last), member.raft.status().last)
}

fn is_learner(member: &ModelMember) -> bool {
    member.list().learners & 1 << member.id != 0
}

fn misses_removed_voter(table: &Table, cluster: &Cluster, intact: &[&ModelMember]) -> bool {
    let candidate = intact.iter().filter(|member| !is_learner(member)).max_by_key(|member| end_of(member));
    let Some((candidate, voters)) = candidate.map(|it| (it, it.raft.voters())) else { return false };
    let has_go = intact.iter().any(|member| member.kind.is_go);
    // A learner can announce the commit of a removal, but cannot replicate it.
    let has_removal = |id: Id| {
        let mut changes =
            cluster.history.committed.iter().filter(|it| candidate.disk.holds(it)).filter_map(change_in);
        changes.any(|it| it.r#type() == ConfChangeType::ConfChangeRemoveNode && it.node_id == u64::from(id))
    };
    let can_tell =
        |member: &ModelMember, id| member.has_removed(id) && (!is_learner(member) || has_removal(id));
    let is_told = |id| !has_go && intact.iter().any(|member| can_tell(member, id));
    voters.iter().any(|id| cluster.member(table, id.0 as Id).has_exited() && !is_told(id.0 as Id))
        && !voters.is_quorum(|id| intact.iter().any(|member| u64::from(member.id) == id.0))
}

/// Why the only intact voter cannot show that it has every committed entry.
fn doubt_of_survivor(table: &Table, cluster: &Cluster, intact: &[&ModelMember]) -> Option<Wait> {
    let survivor = intact.iter().find(|member| {
        intact.iter().all(|other| other.id == member.id || member.list().voters & 1 << other.id == 0)
    })?;
    let (status, list) = (survivor.raft.status(), survivor.list());
    // A new voter that has gone on without the survivor must get its vote. Only a Go survivor can spoil that by leading.
    let holds_all =
        |member: &ModelMember| cluster.history.committed.iter().all(|entry| member.disk.holds(entry));
    let could_lead = |member: &&ModelMember| member.list().voters & 1 << member.id != 0 && holds_all(member);
    if !survivor.kind.is_go && !holds_all(survivor) && intact.iter().any(could_lead) {
        return None;
    }
    // A leader knows that it has not committed an entry of its own term.
    let unknown = status.commit.0 + 1..status.own_term_start.0;
    let mut changes =
        survivor.disk.entries.iter().filter(|entry| unknown.contains(&entry.index)).filter_map(change_in);
    if changes.any(|change| !can_settle(survivor, &change, cluster.member(table, change.node_id as Id))) {
        return Some(Wait::UnknownChange);
    }
    (survivor.kind.is_go && list.learners != 0 && !survivor.leads()).then_some(Wait::GoWithLearner)
}

/// Whether `survivor` can find out that it has missed no commit because of a `change` to `subject`.
fn can_settle(survivor: &ModelMember, change: &ConfChange, subject: &ModelMember) -> bool {
    match change.r#type() {
        _ if subject.id == survivor.id => false,
        // oxetcd asks a learner. One with a longer log may have helped to commit it.
        ConfChangeType::ConfChangeAddNode => {
            let is_known = survivor.list().learners & 1 << subject.id != 0;
            let has_all = subject.disk.entries.iter().all(|entry| survivor.disk.holds(entry));
            !survivor.kind.is_go && is_known && !subject.disk.is_recovering && has_all
        }
        _ => true,
    }
}
