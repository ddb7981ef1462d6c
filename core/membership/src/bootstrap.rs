//! What a member with `--auto-rejoin` concludes from its peers before it boots.
//!
//! An empty directory looks the same before the first bootstrap and after the loss of a volume. Only the other members can tell
//! them apart, so a member bootstraps only when all of them have responded. Members without data say so while they wait.

use crate::Member;
use crate::replace::{awaits_first_start, shares_url};
use types::Voters;

/// Why a member that cannot vote is waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiting {
    /// It knows of no cluster, and would bootstrap one.
    ToBootstrap,
    /// It knows of no cluster, and expects one to be restored from a backup.
    ToRestore,
    /// It knows that the cluster exists.
    ToRejoin,
    /// It knows of no cluster, and would found one alone. So no peer may bootstrap one that includes it.
    ToFound,
}

impl Waiting {
    /// The word for it in the peer protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::ToBootstrap => "bootstrap",
            Self::ToRestore => "restore",
            Self::ToRejoin => "rejoin",
            Self::ToFound => "found",
        }
    }

    /// The reverse of [`Waiting::name`].
    pub fn parse(name: &[u8]) -> Option<Self> {
        [Self::ToBootstrap, Self::ToRestore, Self::ToRejoin, Self::ToFound]
            .into_iter()
            .find(|it| it.name().as_bytes() == name)
    }
}

/// What another member responds at its peer URLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    /// Nothing, so it may have data.
    Silent,
    /// It has no usable WAL.
    Waiting(Waiting),
    /// It runs, and knows these members.
    Running(Vec<Member>),
}

/// Another member of `--initial-cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its name there.
    pub name: String,
    /// Its peer URLs there.
    pub urls: Vec<String>,
    /// Its response.
    pub status: Status,
}

impl Peer {
    /// A peer that has responded with `status`.
    pub fn new(name: &str, urls: &[String], status: Status) -> Self {
        Self { name: name.to_owned(), urls: urls.to_vec(), status }
    }
}

/// The member lists of the peers that run.
pub fn member_lists(peers: &[Peer]) -> Vec<Vec<Member>> {
    let list = |peer: &Peer| match &peer.status {
        Status::Running(members) => Some(members.clone()),
        _ => None,
    };
    peers.iter().filter_map(list).collect()
}

/// The members that the peers list. A response that lacks the URL it came from may be an unrelated cluster's, so it counts only if
/// there is no other: all these URLs may be aliases.
pub fn known_members(peers: &[Peer]) -> Vec<Member> {
    let lists_itself = |peer: &&Peer| match &peer.status {
        Status::Running(members) => members.iter().any(|member| shares_url(&member.peer_urls, &peer.urls)),
        _ => false,
    };
    let identified: Vec<_> = peers.iter().filter(lists_itself).cloned().collect();
    member_lists(if identified.is_empty() { peers } else { &identified }).concat()
}

/// The peers that keep the member at `own_urls` from bootstrapping; none if it may.
pub fn bootstrap_blockers<'a>(own_urls: &[String], peers: &'a [Peer]) -> Vec<&'a Peer> {
    let awaits = |peer: &&Peer| match &peer.status {
        Status::Running(list) => awaits_first_start(own_urls, std::slice::from_ref(list)) == Some(true),
        _ => false,
    };
    // If the member had run before, one in every quorum would know.
    if peers.iter().filter(awaits).count() >= Voters::quorum_of(peers.len() + 1) {
        return Vec::new();
    }
    peers
        .iter()
        .filter(|peer| !awaits(peer) && peer.status != Status::Waiting(Waiting::ToBootstrap))
        .collect()
}

/// The peers that keep a member from restoring a backup as a new cluster.
pub fn restore_blockers(peers: &[Peer]) -> Vec<&Peer> {
    let is_new =
        |peer: &Peer| matches!(peer.status, Status::Waiting(Waiting::ToBootstrap | Waiting::ToRestore));
    peers.iter().filter(|peer| !is_new(peer)).collect()
}

/// Whether so many members have reported the loss of their data that the rest can never form a quorum. That must hold for
/// `voters`, the peer URLs of the voters that the caller knows, and for every other membership that it hears of.
pub fn is_quorum_lost(voters: &[Vec<String>], peers: &[Peer]) -> bool {
    let is_lost = |voters: Vec<&[String]>| {
        let is_waiting = |urls: &[String]| {
            peers.iter().any(|peer| matches!(peer.status, Status::Waiting(_)) && shares_url(&peer.urls, urls))
        };
        voters.iter().filter(|urls| !is_waiting(urls)).count() < Voters::quorum_of(voters.len())
    };
    let may_have_data = 1 + peers.iter().filter(|peer| !matches!(peer.status, Status::Waiting(_))).count();
    may_have_data < Voters::quorum_of(peers.len() + 1)
        && is_lost(voters.iter().map(Vec::as_slice).collect())
        && member_lists(peers).iter().all(|list| {
            is_lost(list.iter().filter(|it| !it.is_learner).map(|it| &it.peer_urls[..]).collect())
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(index: usize) -> Vec<String> {
        vec![format!("http://m{index}")]
    }

    /// A member list of `count`, in which those from `started` on have never run.
    fn running(count: usize, started: usize) -> Status {
        let member = |index| Member {
            peer_urls: urls(index),
            client_urls: if index < started { urls(index) } else { Vec::new() },
            ..Member::default()
        };
        Status::Running((0..count).map(member).collect())
    }

    /// Members 0, 1, ... as the next one sees them.
    fn peers(statuses: &[Status]) -> Vec<Peer> {
        statuses.iter().enumerate().map(|(index, it)| Peer::new("", &urls(index), it.clone())).collect()
    }

    const NEW: Status = Status::Waiting(Waiting::ToBootstrap);
    const RESTORING: Status = Status::Waiting(Waiting::ToRestore);
    const LOST: Status = Status::Waiting(Waiting::ToRejoin);

    #[test]
    fn a_bootstrap_needs_every_peer_or_a_running_quorum() {
        let may =
            |statuses: &[Status]| bootstrap_blockers(&urls(statuses.len()), &peers(statuses)).is_empty();
        assert!(may(&[NEW, NEW]) && may(&[running(3, 0), NEW]) && may(&[running(3, 2), running(3, 2)]));
        assert!(may(&[running(5, 3), running(5, 3), running(5, 3), Status::Silent]));
        assert!(!may(&[running(5, 3), running(5, 3), NEW, Status::Silent]));
        for other in [Status::Silent, LOST, RESTORING, running(3, 3), running(0, 0), running(2, 2)] {
            assert!(!may(&[NEW, other.clone()]) && !may(&[running(3, 0), other.clone()]), "{other:?}");
        }
    }

    #[test]
    fn a_restore_needs_every_peer_to_be_new() {
        assert!(restore_blockers(&peers(&[NEW, RESTORING])).is_empty());
        for other in [Status::Silent, LOST, running(3, 0)] {
            assert_eq!(restore_blockers(&peers(&[RESTORING, other])).len(), 1);
        }
    }

    #[test]
    fn a_quorum_is_lost_only_by_reports_and_in_every_known_membership() {
        let voters = |indexes: &[usize]| Vec::from_iter(indexes.iter().map(|index| urls(*index)));
        assert!(is_quorum_lost(&voters(&[0, 1, 2]), &peers(&[LOST, NEW])));
        assert!(!is_quorum_lost(&voters(&[0, 1, 2]), &peers(&[LOST, Status::Silent])));
        // One member is being scaled to three.
        assert!(!is_quorum_lost(&voters(&[2]), &peers(&[LOST, LOST])));
        // The caller has missed that the cluster has grown, or shrunk.
        let grown = [LOST, LOST, Status::Silent, Status::Silent];
        assert!(!is_quorum_lost(&voters(&[0, 1, 4]), &peers(&grown)));
        assert!(!is_quorum_lost(&voters(&[0, 1, 2, 3, 4]), &peers(&[running(1, 1), LOST, LOST, LOST])));
        assert!(is_quorum_lost(&voters(&[0, 1, 2, 3, 4]), &peers(&[running(5, 5), LOST, LOST, LOST])));
    }
}
