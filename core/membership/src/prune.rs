//! Shrinking a cluster to a list of members, without losing its quorum or waiting for an election.
//!
//! As in [`crate::replace`], the member list is the only state.

pub mod check;

use crate::InitialCluster;
use crate::replace::{Observation, shares_url};
use crate::shrink::{self, Candidate};
use proto::etcdserverpb::Member;
use types::MemberId;

/// What the driver does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// MoveLeader to this member.
    MoveLeader(MemberId),
    /// MemberRemove.
    Remove(MemberId),
    /// Nothing: only members to keep are left.
    Done,
}

/// The members to keep could not serve.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{healthy} of the voters to keep are healthy, but their quorum is {needed}; check the list, or bring them back"
)]
pub struct NoQuorum {
    pub(crate) healthy: usize,
    pub(crate) needed: usize,
}

/// The names in `keep` that match no member, neither by name nor by peer URL. A typing error there would remove a member.
pub fn unmatched<'a>(keep: &'a InitialCluster, members: &[Member]) -> Vec<&'a str> {
    let is_unmatched =
        |(name, urls): &(&str, &[String])| !members.iter().any(|member| matches(name, urls, member));
    keep.iter().filter(is_unmatched).map(|(name, _)| name).collect()
}

/// An unstarted member has no name yet.
fn matches(name: &str, urls: &[String], member: &Member) -> bool {
    name == member.name || shares_url(urls, &member.peer_ur_ls)
}

/// All steps before [`Step::Done`], if the health of the members does not change.
///
/// # Errors
/// [`NoQuorum`].
pub fn plan(
    keep: &InitialCluster,
    seen: Observation<'_>,
    mut leader: Option<MemberId>,
) -> Result<Vec<Step>, NoQuorum> {
    let (mut members, mut steps) = (seen.members.to_vec(), Vec::new());
    loop {
        let step = next(keep, Observation { members: &members, ..seen }, leader)?;
        match step {
            Step::MoveLeader(to) => leader = Some(to),
            Step::Remove(id) => members.retain(|member| member.id != id.0),
            Step::Done => return Ok(steps),
        }
        steps.push(step);
    }
}

/// Decides the next step. A member stays if `keep` has its name or one of its peer URLs.
///
/// # Errors
/// [`NoQuorum`].
pub(crate) fn next(
    keep: &InitialCluster,
    seen: Observation<'_>,
    leader: Option<MemberId>,
) -> Result<Step, NoQuorum> {
    let candidate = |member: &Member| Candidate {
        id: MemberId(member.id),
        is_learner: member.is_learner,
        is_surplus: !keep.iter().any(|(name, urls)| matches(name, urls, member)),
        is_healthy: seen.healthy.contains(&MemberId(member.id)),
    };
    shrink::next(&Vec::from_iter(seen.members.iter().map(candidate)), leader)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every cluster of up to seven, with every set of healthy members, every healthy leader and every number to keep.
    #[test]
    fn a_quorum_stays_healthy_at_every_step_and_the_leader_is_never_removed() {
        let mut finished = 0;
        for (count, kept) in (1..=7).flat_map(|count| (1..=count).map(move |kept| (count, kept))) {
            for health in 0..1_u32 << count {
                let healthy: Vec<_> = (0..count).filter(|id| health >> id & 1 == 1).map(MemberId).collect();
                if healthy.len() as u64 > count / 2 {
                    finished +=
                        healthy.iter().filter(|leader| prune(count, kept, &healthy, **leader)).count();
                }
            }
        }
        assert!(finished > 1000, "{finished}");
    }

    #[test]
    fn an_entry_must_match_a_name_or_a_peer_url() {
        let member = |name: &str, url: &str| Member {
            name: name.to_owned(),
            peer_ur_ls: vec![url.to_owned()],
            ..Member::default()
        };
        let keep = InitialCluster::parse("a=http://moved:1,new=http://new:1,typo=http://typo:1").unwrap();
        assert_eq!(unmatched(&keep, &[member("a", "http://a:1"), member("", "http://new:1")]), ["typo"]);
    }

    fn prune(count: u64, kept: u64, healthy: &[MemberId], mut leader: MemberId) -> bool {
        let member = |id| Member { id, peer_ur_ls: vec![format!("http://m{id}:1")], ..Member::default() };
        let mut members: Vec<_> = (0..count).map(member).collect();
        let keep = Vec::from_iter((0..kept).map(|id| format!("m{id}=http://m{id}:1"))).join(",");
        let keep = InitialCluster::parse(&keep).unwrap();
        loop {
            match next(&keep, Observation { members: &members, healthy }, Some(leader)) {
                Ok(Step::MoveLeader(to)) => leader = to,
                Ok(Step::Remove(id)) => members.retain(|member| member.id != id.0),
                Ok(Step::Done) => break,
                Err(_) => {
                    assert_eq!(members.len() as u64, count, "it gives up before any removal");
                    return false;
                }
            }
            let working = members.iter().filter(|member| healthy.contains(&MemberId(member.id)));
            assert!(working.clone().count() > members.len() / 2);
            assert!(working.clone().any(|member| member.id == leader.0));
        }
        assert!(members.iter().map(|member| member.id).eq(0..kept));
        true
    }
}
