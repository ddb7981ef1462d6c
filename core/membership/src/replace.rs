//! Replacing a member that must not vote under its ID again: remove it, add a learner, let that catch up, promote it.
//!
//! The cluster's member list is the only state. A driver observes it, performs [`Replacement::next`] and observes again, so
//! it can be interrupted anywhere, and a change with an unknown outcome needs no special case.

use proto::etcdserverpb::Member;
use types::MemberId;

/// What a driver has seen of the cluster.
#[derive(Clone, Copy, Debug)]
pub struct Observation<'a> {
    /// From a linearizable MemberList, which proves that there is a quorum.
    pub members: &'a [Member],
    /// The members that serve clients and have a leader.
    pub healthy: &'a [MemberId],
}

/// Which member is replaced, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The ID to retire; `None` if it is removed already.
    pub old: Option<MemberId>,
    /// Those of the new member.
    pub peer_urls: Vec<String>,
    /// Accepts a healthy member, and members whose health the driver cannot see.
    pub is_forced: bool,
}

/// What the driver does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// MemberRemove.
    Remove(MemberId),
    /// MemberAdd of a learner with [`Replacement::peer_urls`].
    AddLearner,
    /// Start this learner on an empty data directory.
    Start(MemberId),
    /// Wait until it serves clients, which it does once it has applied the entry of its own start.
    CatchUp(MemberId),
    /// MemberPromote.
    Promote(MemberId),
    /// Nothing: the new member votes.
    Done(MemberId),
}

/// Why no step is taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// The member to replace works.
    #[error("member {0} is healthy; stop it first, or use etcdctl member replace --force")]
    Healthy(MemberId),
    /// The others are too few.
    #[error(
        "a quorum needs {needed} of the other voters, but {healthy} are healthy at their client URLs; bring them back. If \
         they are lost, keep all data directories, and continue from a survivor (--force-new-cluster) or a snapshot, \
         whichever is newer (etcdutl snapshot status). If only those URLs are unreachable from here, use etcdctl member \
         replace --force"
    )]
    NoQuorum {
        /// Other voters that are healthy.
        healthy: usize,
        /// The quorum.
        needed: usize,
    },
    /// The new member could not be added.
    #[error("a peer URL belongs to member {0}; use other peer URLs, or replace that member")]
    UrlTaken(MemberId),
    /// Nothing tells where the new member is.
    #[error("no member has the ID or name {0:?}; to resume after its removal, pass its --peer-urls")]
    Unknown(String),
    /// Names need not be unique.
    #[error("several members are named {0:?}; pass the ID")]
    Ambiguous(String),
}

impl Replacement {
    /// The replacement that an operator asks for by ID or name. Empty `peer_urls` keep the member's. The name of a learner
    /// resumes a replacement, and its ID begins another.
    ///
    /// # Errors
    /// [`Obstacle::Unknown`], [`Obstacle::Ambiguous`].
    pub fn of_target(target: &str, peer_urls: &[String], members: &[Member]) -> Result<Self, Obstacle> {
        let id = u64::from_str_radix(target, 16).ok();
        let named: Vec<_> = members.iter().filter(|member| member.name == target).collect();
        let (old, urls) = match (members.iter().find(|member| Some(member.id) == id), &named[..]) {
            (Some(member), _) => (Some(member.id), &member.peer_ur_ls[..]),
            (_, [member]) => {
                let resumes =
                    member.is_learner && (peer_urls.is_empty() || shares_url(&member.peer_ur_ls, peer_urls));
                ((!resumes).then_some(member.id), &member.peer_ur_ls[..])
            }
            (_, [_, ..]) => return Err(Obstacle::Ambiguous(target.to_owned())),
            _ if !peer_urls.is_empty() => (None, peer_urls),
            _ => return Err(Obstacle::Unknown(target.to_owned())),
        };
        let peer_urls = if peer_urls.is_empty() { urls } else { peer_urls }.to_vec();
        Ok(Self { old: old.map(MemberId), peer_urls, is_forced: false })
    }

    /// The replacement of a member without a usable WAL by itself; to be derived from each observation. The only identity
    /// that it may take is that of a learner that has never started, and is not the `fenced` one.
    ///
    /// It retires only a member at its own `peer_urls`. Its ID at other URLs is the original that this directory was copied from.
    pub fn of_self(peer_urls: &[String], fenced: Option<MemberId>, members: &[Member]) -> Self {
        let own = members.iter().find(|member| shares_url(&member.peer_ur_ls, peer_urls));
        let old = own.filter(|own| !is_unstarted_learner(own) || fenced == Some(MemberId(own.id)));
        Self { old: old.map(|old| MemberId(old.id)), peer_urls: peer_urls.to_vec(), is_forced: false }
    }

    /// Decides the next step.
    ///
    /// # Errors
    /// [`Obstacle`].
    pub fn next(&self, seen: Observation<'_>) -> Result<Step, Obstacle> {
        let old = self.old.filter(|old| seen.members.iter().any(|member| member.id == old.0));
        let mut others = seen.members.iter().filter(|member| Some(MemberId(member.id)) != old);
        let Some(new) = others.find(|member| shares_url(&member.peer_ur_ls, &self.peer_urls)) else {
            return old.map_or(Ok(Step::AddLearner), |old| self.remove(old, seen));
        };
        let id = MemberId(new.id);
        let is_up = self.is_forced || seen.healthy.contains(&id);
        match (new.is_learner, is_up) {
            _ if old.is_some() => Err(Obstacle::UrlTaken(id)),
            _ if is_unstarted_learner(new) => Ok(Step::Start(id)),
            (true, false) => Ok(Step::CatchUp(id)),
            (true, true) => Ok(Step::Promote(id)),
            (false, true) => Ok(Step::Done(id)),
            (false, false) => Err(Obstacle::UrlTaken(id)),
        }
    }

    /// [`Replacement::next`] for a member that replaces itself. It does not vote meanwhile, so one healthy voter shows that
    /// the others are a quorum, even if it cannot reach them all.
    ///
    /// # Errors
    /// [`Obstacle`].
    pub fn next_of_self(&self, seen: Observation<'_>) -> Result<Step, Obstacle> {
        match (self.next(seen), self.old) {
            (Err(Obstacle::NoQuorum { healthy: 1.., .. }), Some(old)) => Ok(Step::Remove(old)),
            (step, _) => step,
        }
    }

    fn remove(&self, old: MemberId, seen: Observation<'_>) -> Result<Step, Obstacle> {
        let voters = crate::voters_of(seen.members).abstaining(|id| id == old);
        let is_healthy = |id| seen.healthy.contains(&id);
        match (is_healthy(old), self.is_forced) {
            (true, false) => Err(Obstacle::Healthy(old)),
            // If it is down, the quorum that confirmed the member list consists of others.
            (false, true) => Ok(Step::Remove(old)),
            _ if voters.is_quorum(is_healthy) => Ok(Step::Remove(old)),
            _ => Err(Obstacle::NoQuorum { healthy: voters.count(is_healthy), needed: voters.quorum() }),
        }
    }
}

/// Whether every peer that responded with its member list awaits the first start of a voter at `peer_urls`, as in a cluster that
/// is being bootstrapped or restored. `None` if no peer knows any members.
pub fn awaits_first_start(peer_urls: &[String], lists: &[Vec<crate::Member>]) -> Option<bool> {
    let is_awaited = |member: &crate::Member| {
        shares_url(&member.peer_urls, peer_urls) && !member.is_learner && member.client_urls.is_empty()
    };
    // A peer that does not list the member may only lag behind its addition.
    let listing =
        lists.iter().filter(|list| list.iter().any(|member| shares_url(&member.peer_urls, peer_urls)));
    listing
        .map(|list| list.iter().any(is_awaited))
        .min()
        .or(lists.iter().any(|list| !list.is_empty()).then_some(false))
}

fn is_unstarted_learner(member: &Member) -> bool {
    member.is_learner && member.name.is_empty() && member.client_ur_ls.is_empty()
}

pub(crate) fn shares_url(some: &[String], others: &[String]) -> bool {
    some.iter().any(|url| others.contains(url))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Voters 1 and 2, and maybe a member at URL `u3`, by ID, name and whether it is a learner.
    fn members(third: Option<(u64, &str, bool)>) -> Vec<Member> {
        let member = |(id, name, is_learner): (u64, &str, bool)| Member {
            id,
            name: name.into(),
            is_learner,
            peer_ur_ls: vec![format!("u{}", id.min(3))],
            client_ur_ls: Vec::new(),
        };
        [(1, "m1", false), (2, "m2", false)].into_iter().chain(third).map(member).collect()
    }

    fn next(replacement: &Replacement, members: &[Member], healthy: &[u64]) -> Result<Step, Obstacle> {
        let healthy: Vec<_> = healthy.iter().copied().map(MemberId).collect();
        replacement.next(Observation { members, healthy: &healthy })
    }

    #[test]
    fn an_operator_resumes_at_every_step() {
        for (third, healthy, step) in [
            (Some((3, "m3", false)), &[1, 2][..], Step::Remove(MemberId(3))),
            (None, &[1, 2], Step::AddLearner),
            (Some((4, "", true)), &[1, 2], Step::Start(MemberId(4))),
            (Some((4, "m3", true)), &[1, 2], Step::CatchUp(MemberId(4))),
            (Some((4, "m3", true)), &[1, 2, 4], Step::Promote(MemberId(4))),
        ] {
            let members = members(third);
            let resume = |target, urls: &[String]| {
                next(&Replacement::of_target(target, urls, &members)?, &members, healthy)
            };
            assert_eq!(resume("3", &["u3".into()]), Ok(step));
            assert_eq!(resume("m3", &["u3".into()]), Ok(step));
            // A learner that has not started has no name, and may be unrelated.
            let named = third.filter(|(_, name, _)| !name.is_empty());
            assert_eq!(resume("m3", &[]), named.map(|_| step).ok_or(Obstacle::Unknown("m3".into())));
        }
    }

    #[test]
    fn a_removal_needs_a_quorum_of_others_and_free_urls() {
        let (old, no_quorum) = (MemberId(3), Err(Obstacle::NoQuorum { healthy: 1, needed: 2 }));
        for (url, is_forced, healthy, expected) in [
            ("u3", false, &[1, 2, 3][..], Err(Obstacle::Healthy(old))),
            ("u3", true, &[1, 2, 3], Ok(Step::Remove(old))),
            ("u3", true, &[1, 3], no_quorum.clone()),
            ("u3", false, &[1], no_quorum),
            ("u2", true, &[1, 2], Err(Obstacle::UrlTaken(MemberId(2)))),
        ] {
            let replacement = Replacement { old: Some(old), peer_urls: vec![url.into()], is_forced };
            assert_eq!(next(&replacement, &members(Some((3, "m3", false))), healthy), expected);
        }
        let twins = members(Some((3, "m2", false)));
        assert_eq!(Replacement::of_target("m2", &[], &twins), Err(Obstacle::Ambiguous("m2".into())));
    }

    #[test]
    fn a_member_takes_only_an_identity_that_has_never_run() {
        let id = MemberId(4);
        for (name, is_learner, fenced, step) in [
            ("", true, None, Step::Start(id)),
            ("", true, Some(id), Step::Remove(id)),
            ("m3", true, None, Step::Remove(id)),
            ("", false, None, Step::Remove(id)),
        ] {
            let members = members(Some((4, name, is_learner)));
            let replacement = Replacement::of_self(&["u3".into()], fenced, &members);
            assert_eq!(next(&replacement, &members, &[1, 2]), Ok(step));
        }
    }

    #[test]
    fn one_healthy_voter_lets_a_member_replace_itself() {
        let members = members(Some((3, "m3", false)));
        let replacement = Replacement::of_self(&["u3".into()], None, &members);
        let step = |healthy| replacement.next_of_self(Observation { members: &members, healthy });
        assert_eq!(step(&[MemberId(1)]), Ok(Step::Remove(MemberId(3))));
        assert_eq!(step(&[]), Err(Obstacle::NoQuorum { healthy: 0, needed: 2 }));
        assert_eq!(step(&[MemberId(1), MemberId(3)]), Err(Obstacle::Healthy(MemberId(3))));
    }

    #[test]
    fn a_fenced_copy_does_not_retire_its_original() {
        let replacement =
            Replacement::of_self(&["staging".into()], Some(MemberId(3)), &members(Some((3, "m3", false))));
        assert_eq!(replacement.old, None);
    }

    #[test]
    fn one_peer_that_has_seen_the_member_run_rules_out_a_first_start() {
        let urls = vec!["u".to_owned()];
        let new = crate::Member { peer_urls: urls.clone(), ..Default::default() };
        let published = crate::Member { client_urls: vec!["c".into()], ..new.clone() };
        assert_eq!(awaits_first_start(&urls, &[vec![]]), None);
        assert_eq!(awaits_first_start(&urls, &[vec![Default::default()]]), Some(false));
        assert_eq!(awaits_first_start(&urls, &[vec![Default::default()], vec![new.clone()]]), Some(true));
        assert_eq!(awaits_first_start(&urls, &[vec![new.clone()], vec![]]), Some(true));
        assert_eq!(awaits_first_start(&urls, &[vec![new], vec![published]]), Some(false));
    }
}
