//! The order in which members leave a cluster, so that it neither loses its quorum nor waits for an election.

use crate::prune::{NoQuorum, Step};
use types::{MemberId, Voters};

/// What is known of one member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub id: MemberId,
    pub is_learner: bool,
    /// It is to leave.
    pub is_surplus: bool,
    /// It has shown that it follows the leader.
    pub is_healthy: bool,
}

/// Decides the next step.
pub(crate) fn next(members: &[Candidate], leader: Option<MemberId>) -> Result<Step, NoQuorum> {
    let (surplus, kept): (Vec<_>, Vec<_>) = members.iter().copied().partition(|member| member.is_surplus);
    // Learners first, which could be promoted meanwhile; then those that add to the quorum without helping to reach it.
    let Some(next) = surplus.iter().min_by_key(|member| (!member.is_learner, member.is_healthy)) else {
        return Ok(Step::Done);
    };
    let successor = check_quorum(&kept)?;
    // A leader that removes itself may exit before the others know that its removal is committed.
    let must_move = surplus.iter().any(|member| Some(member.id) == leader);
    Ok(if must_move { Step::MoveLeader(successor) } else { Step::Remove(next.id) })
}

/// Checks that the healthy voters among `members` are a quorum of them, and returns the first.
pub(crate) fn check_quorum(members: &[Candidate]) -> Result<MemberId, NoQuorum> {
    let candidates = members.iter().filter(|member| !member.is_learner);
    let voters: Voters = candidates.clone().map(|voter| voter.id).collect();
    let healthy: Vec<_> = candidates.filter(|voter| voter.is_healthy).map(|voter| voter.id).collect();
    if voters.is_quorum(|id| healthy.contains(&id)) {
        Ok(healthy[0])
    } else {
        Err(NoQuorum { healthy: healthy.len(), needed: voters.quorum() })
    }
}
