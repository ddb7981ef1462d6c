//! Whether a data directory is a copy of a member that lives elsewhere, as after cloning volumes into another namespace.
//!
//! A copy has the original's IDs and member list. Started as it is, it would dial the original's peers, take the original's
//! place in their Raft group, and forward its own clients' writes to them.
//!
//! Flags that differ from the member list prove nothing: etcd ignores them after the bootstrap, and they go stale.

use crate::Member;
use crate::replace::shares_url;

/// What a request to the member's recorded peer URLs has reached, before the member itself serves them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Responder {
    /// This process.
    Itself,
    /// Another process with the same cluster and member ID.
    Original,
    /// Nothing of this cluster, or another of its members.
    Nobody,
}

/// What a starting member has found out.
#[derive(Clone, Copy, Debug)]
pub struct Observation<'a> {
    /// `--initial-advertise-peer-urls`.
    pub advertised: &'a [String],
    /// The peer URLs that the peers have for this member now. They may have applied an update that it has missed.
    pub known_to_peers: &'a [String],
    /// See [`Responder`].
    pub responder: Responder,
    /// `--initial-cluster` [describes a cluster](describes_a_cluster), and names no member at the URLs that the directory or the peers have.
    pub lists_only_strangers: bool,
    /// With `--stateful-set`: whether the recorded peer URLs have this pod's host name.
    pub is_recorded_at_pod: Option<bool>,
    /// Another pod has recorded its removal.
    pub is_removed: bool,
}

/// What the member does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It starts.
    Start,
    /// It exits: the original runs.
    Copy,
    /// It asks again: its flags describe another cluster, and the original may only be down.
    Wait,
    /// It exits: it is the pod that the others dial, but with another scheme or port. It could still dial them and become ready,
    /// and the rollout would go on until no member reaches another.
    Unreachable,
    /// It joins as a new member: the cluster has removed it, and changed its scheme or port afterwards.
    Rejoin,
}

/// Whether a directory with these `members` has to be checked at all. It costs nothing while the flags match the record.
pub fn is_suspect(advertised: &[String], members: &[Member]) -> bool {
    members.len() > 1 && !members.iter().any(|member| shares_url(&member.peer_urls, advertised))
}

/// Whether an `--initial-cluster` with `listed` members says where the member's cluster is. A list of only itself is the
/// default, and stays with the first member of a cluster that has grown. So that counts only under another `--name`.
pub fn describes_a_cluster(listed: usize, is_renamed: bool) -> bool {
    listed > 1 || listed == 1 && is_renamed
}

/// Decides about a directory that [is suspect](is_suspect).
pub fn judge(seen: Observation<'_>) -> Verdict {
    match seen.responder {
        // `member update` has moved it here. Its old address may have been given to another member since.
        _ if shares_url(seen.known_to_peers, seen.advertised) => Verdict::Start,
        Responder::Itself => Verdict::Start,
        _ if seen.is_recorded_at_pod == Some(true) && seen.is_removed => Verdict::Rejoin,
        _ if seen.is_recorded_at_pod == Some(true) => Verdict::Unreachable,
        Responder::Original => Verdict::Copy,
        // A pod keeps its host name for life, so this one was another.
        Responder::Nobody if seen.lists_only_strangers || seen.is_recorded_at_pod == Some(false) => {
            Verdict::Wait
        }
        // One member was moved without an update, which etcd allows.
        Responder::Nobody => Verdict::Start,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_held_back_only_by_a_live_original_or_by_flags_of_another_cluster() {
        let (here, there) = (["http://here".to_owned()], ["http://there".to_owned()]);
        for (known_to_peers, responder, lists_only_strangers, verdict) in [
            (&there, Responder::Original, false, Verdict::Copy),
            (&there, Responder::Nobody, true, Verdict::Wait),
            (&there, Responder::Nobody, false, Verdict::Start),
            (&there, Responder::Itself, true, Verdict::Start),
            (&here, Responder::Original, true, Verdict::Start),
        ] {
            let seen = Observation {
                advertised: &here,
                known_to_peers,
                responder,
                lists_only_strangers,
                is_recorded_at_pod: None,
                is_removed: false,
            };
            assert_eq!(judge(seen), verdict, "{seen:?}");
        }
        for (known_to_peers, is_recorded_at_pod, verdict) in [
            (&there[..], Some(true), Verdict::Unreachable),
            (&[], Some(true), Verdict::Rejoin),
            (&[], Some(false), Verdict::Wait),
            (&here, Some(true), Verdict::Start),
        ] {
            let (responder, lists_only_strangers) = (Responder::Nobody, false);
            let seen = Observation {
                advertised: &here,
                known_to_peers,
                responder,
                lists_only_strangers,
                is_recorded_at_pod,
                is_removed: known_to_peers.is_empty(),
            };
            assert_eq!(judge(seen), verdict, "{seen:?}");
        }
        let members = [&here, &there].map(|urls| Member { peer_urls: urls.to_vec(), ..Member::default() });
        let elsewhere = ["http://elsewhere".to_owned()];
        assert!(is_suspect(&elsewhere, &members) && !is_suspect(&here, &members));
        assert!(!is_suspect(&elsewhere, &members[..1]), "a sole member dials nobody");
    }
}
