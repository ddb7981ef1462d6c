//! The liveness property: once the faults end, every member recovers, and a write is applied by all.

use crate::cluster::{Cluster, Move};
use crate::fingerprint;
use crate::limits::{self, Wait};
use crate::member::{Action, Id, ModelMember};
use crate::table::Table;
use std::collections::HashMap;

/// Each round is one election timeout.
const ROUNDS_MAX: usize = 24;

/// Remembers from which states a cluster has healed, or has rightly waited for its operator.
#[derive(Default)]
pub struct Healer(HashMap<u64, Option<Wait>>);

impl Healer {
    /// Runs `cluster` without faults. Returns why it waits for an operator, if it does.
    pub fn heal(&mut self, table: &mut Table, cluster: &mut Cluster) -> Result<Option<Wait>, String> {
        cluster.end_faults();
        cluster.run_until_idle(table)?;
        let (mut passed, mut elections) = (Vec::new(), 0);
        let verdict = loop {
            let state = fingerprint::of(cluster);
            if let Some(verdict) = self.0.get(&state) {
                break *verdict;
            }
            passed.push(state);
            // Members of the other history stay out.
            if cluster.history.has_forked() && cluster.running(table).any(has_committed_all) {
                break None;
            }
            // A follower that has restarted learns only from a heartbeat that the leader has its acknowledgements.
            if let Some(leader) =
                settled_leader(table, cluster).filter(|id| cluster.member(table, *id).kind.compares_histories)
            {
                act(table, cluster, leader, Action::Timeout)?;
            }
            if let Some(leader) = settled_leader(table, cluster) {
                write_everywhere(table, cluster, leader)?;
                break None;
            }
            if passed.len() > ROUNDS_MAX {
                break Some(
                    limits::reason_to_wait(table, cluster).ok_or("the healed cluster does not recover")?,
                );
            }
            run_round(table, cluster, &mut elections)?;
        };
        self.0.extend(passed.into_iter().map(|state| (state, verdict)));
        Ok(verdict)
    }
}

fn has_committed_all(member: &ModelMember) -> bool {
    member.leads() && member.applied == member.raft.status().last.0
}

fn act(table: &mut Table, cluster: &mut Cluster, id: Id, action: Action) -> Result<(), String> {
    cluster.make(table, Move::Act(id, action))?;
    cluster.run_until_idle(table)
}

/// The leader, if all its members are in its term, have applied its whole log, and have recovered.
fn settled_leader(table: &Table, cluster: &Cluster) -> Option<Id> {
    let leader = cluster.running(table).filter(|it| it.leads()).max_by_key(|it| it.raft.status().term)?;
    let status = leader.raft.status();
    let is_settled = leader.raft.progress().iter().all(|progress| {
        let member = cluster.member(table, progress.id as Id);
        let is_known = progress.matched == status.last.0 && progress.state == raft::ProgressState::Replicate;
        is_known
            && member.applied == status.last.0
            && member.raft.status().term == status.term
            && !member.disk.is_recovering
    });
    (is_settled && status.transferee.is_none()).then_some(leader.id)
}

/// In a settled cluster a write needs no heartbeat.
fn write_everywhere(table: &mut Table, cluster: &mut Cluster, leader: Id) -> Result<(), String> {
    let committed = cluster.history.committed.len();
    act(table, cluster, leader, Action::Write(0))?;
    if cluster.history.committed.len() == committed || settled_leader(table, cluster).is_none() {
        return Err("a write to the healed cluster is not applied by all members".to_owned());
    }
    Ok(())
}

/// Leaders send heartbeats, and recovering members retry. Only without a leader does a member campaign, each in turn.
fn run_round(table: &mut Table, cluster: &mut Cluster, elections: &mut usize) -> Result<(), String> {
    let is_removed = |id: &Id| cluster.running(table).any(|peer| peer.has_removed(*id));
    let removed = cluster.running(table).map(|member| member.id).find(is_removed);
    if let Some(id) = removed {
        return act(table, cluster, id, Action::Exit);
    }
    let ids = |is_meant: fn(&ModelMember) -> bool| {
        Vec::from_iter(cluster.running(table).filter(|it| is_meant(it)).map(|it| it.id))
    };
    let (leaders, recovering, intact) =
        (ids(ModelMember::leads), ids(|it| it.disk.is_recovering), ids(|it| !it.disk.is_recovering));
    if leaders.is_empty() && !intact.is_empty() {
        *elections += 1;
        return act(table, cluster, intact[(*elections - 1) % intact.len()], Action::Timeout);
    }
    for &leader in &leaders {
        if cluster.member(table, leader).leads() {
            act(table, cluster, leader, Action::Timeout)?;
        }
    }
    for id in recovering {
        let member = cluster.member(table, id);
        let go_leader = leaders.iter().find(|leader| cluster.member(table, **leader).kind.is_go);
        if let Some(leader) = go_leader.filter(|_| member.is_leader_ahead()) {
            *elections += 1;
            let mut successors = intact.iter().filter(|id| *id != leader).cycle();
            if let Some(successor) = successors.nth(*elections) {
                act(table, cluster, id, Action::Transfer(*successor))?;
            }
        } else if member.disk.is_recovering {
            act(table, cluster, id, Action::Timeout)?;
        }
    }
    Ok(())
}
