//! Sums up the peers' responses as [`Peers`].

use super::Peers;
use membership::Member;
use membership::bootstrap::{self, Peer, Waiting};
use membership::replace::awaits_first_start;
use types::{ClusterId, MemberId, Voters};

/// A peer's response to `GET /members`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberList {
    /// Where the peer was asked.
    pub url: String,
    /// Its cluster.
    pub cluster: ClusterId,
    /// The members that it has applied.
    pub members: Vec<Member>,
}

impl MemberList {
    /// The response of the peer at `url`.
    pub fn new(url: &str, cluster: ClusterId, members: Vec<Member>) -> Self {
        Self { url: url.to_owned(), cluster, members }
    }
}

/// Whether the member `id` has run, if `members` lists it. A member publishes its client URLs at its first start.
pub(crate) fn has_run(id: MemberId, members: &[Member]) -> Option<bool> {
    members.iter().find(|member| member.id == id).map(|member| !member.client_urls.is_empty())
}

/// What `lists` say of the member `own`, and a list that shows that it has run.
pub(super) fn of_lists(own: MemberId, lists: &[MemberList]) -> (Peers, Option<&MemberList>) {
    let witnesses: Vec<_> = lists.iter().filter(|list| has_run(own, &list.members) == Some(true)).collect();
    if let Some(list) = witnesses.iter().find(|list| can_recover(own, &list.members, &witnesses)) {
        (Peers::Quorum, Some(list))
    } else if let Some(list) = witnesses.first() {
        (Peers::HasRun, Some(list))
    } else if lists.iter().any(|list| has_run(own, &list.members).is_some()) {
        (Peers::Unconfirmed, None)
    } else if lists.iter().any(|list| !list.members.is_empty()) {
        (Peers::Absent, None)
    } else {
        (Peers::Silent, None)
    }
}

/// Whether the `witnesses` are a quorum of `members` without `own`, or the other of two voters. This only tells when a recovery
/// is worth beginning: its safety does not rest on any list.
fn can_recover(own: MemberId, members: &[Member], witnesses: &[&MemberList]) -> bool {
    let responds = |member: &Member| witnesses.iter().any(|list| member.peer_urls.contains(&list.url));
    let is_up = |id| members.iter().any(|member| member.id == id && responds(member));
    let voters = voters_among(members).abstaining(|id| id == own);
    voters.is_quorum(is_up) || voters.partner_of(own).is_some_and(is_up)
}

pub(crate) fn voters_among(members: &[Member]) -> Voters {
    members.iter().filter(|member| !member.is_learner).map(|member| member.id).collect()
}

/// What `peers` say to the empty member `name` at `urls`, and those that keep it from doing what it is `waiting` to.
pub(super) fn of_statuses<'a>(
    name: &str,
    urls: &[String],
    waiting: Waiting,
    peers: &'a [Peer],
) -> (Peers, Vec<&'a Peer>) {
    let is_awaited = awaits_first_start(urls, &bootstrap::member_lists(peers));
    // Only one member may begin a cluster alone: the one with the first name.
    let begins_alone = waiting == Waiting::ToRestore || waiting == Waiting::ToFound && is_awaited.is_none();
    let first = peers.iter().filter(|peer| *peer.name < *name).min_by_key(|peer| &peer.name);
    let blockers = match first {
        Some(first) if begins_alone => vec![first],
        _ if waiting == Waiting::ToRestore => bootstrap::restore_blockers(peers),
        _ => bootstrap::bootstrap_blockers(urls, peers),
    };
    let evidence = match (is_awaited, blockers.is_empty()) {
        (Some(false), _) => Peers::HasRun,
        (Some(true), true) => Peers::NeverRan,
        (Some(true), false) => Peers::Unconfirmed,
        (None, true) => Peers::AllEmpty,
        (None, false) => Peers::Silent,
    };
    (evidence, blockers)
}
