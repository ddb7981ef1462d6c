//! Sums up the peers' responses as [`Peers`].

use super::Peers;
use crate::member::integrity::lost_log::voters_in;
use membership::Member;
use membership::bootstrap::{self, Peer, Status, Waiting};
use membership::replace::awaits_first_start;
use types::{ClusterId, MemberId};

/// A peer's response to `GET /members`.
#[derive(Clone, Debug, PartialEq, Eq)]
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
fn has_run(id: MemberId, members: &[Member]) -> Option<bool> {
    members.iter().find(|member| member.id == id).map(|member| !member.client_urls.is_empty())
}

/// What `lists` say of the member `own`, and the list that shows it.
pub(super) fn of_lists(own: MemberId, lists: &[MemberList]) -> (Peers, Option<&MemberList>) {
    let witnesses: Vec<_> = lists.iter().filter(|list| has_run(own, &list.members) == Some(true)).collect();
    if let Some(list) = witnesses.iter().find(|list| can_recover(own, &list.members, &witnesses)) {
        (Peers::Quorum, Some(list))
    } else if let Some(list) = witnesses.first() {
        (Peers::HasRun, Some(list))
    } else if let Some(list) = lists.iter().find(|list| has_run(own, &list.members).is_some()) {
        (Peers::Unconfirmed, Some(list))
    } else {
        (of_lists_without_own(lists), None)
    }
}

/// What `lists` say of a member that none of them has. One list may be older than that member, such as that of a new learner
/// which replays the Raft log. So it counts only if a quorum of its voters has responded too.
pub(super) fn of_lists_without_own(lists: &[MemberList]) -> Peers {
    let responds = |member: &Member| {
        lists.iter().any(|list| !list.members.is_empty() && member.peer_urls.contains(&list.url))
    };
    let is_confirmed = |list: &MemberList| {
        let is_up = |id| list.members.iter().any(|member| member.id == id && responds(member));
        voters_in(&list.members).is_quorum(is_up)
    };
    if lists.iter().any(is_confirmed) { Peers::Absent } else { Peers::Silent }
}

/// Whether the `witnesses` are a quorum of `members` without `own`, or the other of two voters. This only tells when a recovery
/// is worth beginning: its safety does not rest on any list.
fn can_recover(own: MemberId, members: &[Member], witnesses: &[&MemberList]) -> bool {
    let responds = |member: &Member| witnesses.iter().any(|list| member.peer_urls.contains(&list.url));
    let is_up = |id| members.iter().any(|member| member.id == id && responds(member));
    let voters = voters_in(members).abstaining(|id| id == own);
    voters.is_quorum(is_up) || voters.partner_of(own).is_some_and(is_up)
}

/// The ID at the peer URLs `urls` and the other voter, if that one runs, and lists the two as the only voters.
pub(super) fn pair_of<'a>(urls: &[String], peers: &'a [Peer]) -> Option<(MemberId, &'a Member)> {
    let is_at = |member: &Member, urls: &[String]| member.peer_urls.iter().any(|url| urls.contains(url));
    peers.iter().find_map(|peer| {
        let Status::Running(members) = &peer.status else { return None };
        let own = members.iter().find(|member| is_at(member, urls) && !member.client_urls.is_empty())?;
        let partner = voters_in(members).partner_of(own.id)?;
        Some((own.id, members.iter().find(|member| member.id == partner && is_at(member, &peer.urls))?))
    })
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
