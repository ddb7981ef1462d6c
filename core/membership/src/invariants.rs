//! Asserts what every change of a [`Cluster`] keeps, in builds with debug assertions.
//!
//! A backend may hold states that no change of oxetcd produces: members that share a peer URL, or one that is also marked as removed.
//! Go etcd runs with them, so these rules compare the states before and after a change.

use crate::{Cluster, Downgrade, Member, Write, parse_member_id};
use backend::Bucket;

/// The state before a change. Release builds make no copy.
pub(crate) struct Before(Option<Cluster>);

impl Before {
    pub fn of(cluster: &Cluster) -> Self {
        Self(cfg!(debug_assertions).then(|| cluster.clone()))
    }

    /// Asserts the rules of every change. `writes` are those that it returns.
    pub fn check(&self, after: &Cluster, writes: &[Write]) {
        let Some(before) = &self.0 else { return };
        let is_both = |cluster: &Cluster, id| cluster.member(id).is_some() && cluster.is_removed(id);
        assert!(
            after.members.iter().all(|(id, member)| *id == member.id),
            "a member is stored under its own ID"
        );
        assert!(
            after.members.keys().all(|id| !is_both(after, *id) || is_both(before, *id)),
            "no change leaves an ID both a member and removed"
        );
        assert_eq!(
            reloaded(before, writes).as_ref(),
            Some(after),
            "the writes of a change give a restarted member the same state"
        );
    }

    /// Also asserts the rules of a configuration change from the Raft log.
    pub fn check_conf_change(&self, after: &Cluster, writes: &[Write]) {
        let Some(before) = &self.0 else { return };
        let (old, new) = (before.voter_set(), after.voter_set());
        let changed = old.iter().filter(|id| !new.contains(*id)).count()
            + new.iter().filter(|id| !old.contains(*id)).count();
        assert!(changed <= 1, "an entry adds or removes at most one voter, so that the quorums overlap");
        assert!(before.removed.is_subset(&after.removed), "a removed ID stays removed");
        assert!(
            before.members.keys().all(|id| after.member(*id).is_some() || after.is_removed(*id)),
            "a member that leaves is marked as removed"
        );
        self.check(after, writes);
    }
}

/// What a backend with the state `before` holds after `writes`; `None` if one is unreadable.
fn reloaded(before: &Cluster, writes: &[Write]) -> Option<Cluster> {
    let mut state = before.clone();
    for Write { bucket, key, value } in writes {
        let id = || parse_member_id(key).ok();
        match (bucket, key.as_slice(), value) {
            (Bucket::Members, _, Some(json)) => {
                _ = state.members.insert(id()?, Member::from_json(json).ok()?)
            }
            (Bucket::Members, _, None) => _ = state.members.remove(&id()?),
            (Bucket::MembersRemoved, _, Some(_)) => _ = state.removed.insert(id()?),
            (Bucket::MembersRemoved, _, None) => _ = state.removed.remove(&id()?),
            (Bucket::Cluster, backend::CLUSTER_VERSION, Some(text)) => {
                state.version = Some(str::from_utf8(text).ok()?.parse().ok()?);
            }
            (Bucket::Cluster, backend::CLUSTER_DOWNGRADE, Some(json)) => {
                state.downgrade = Downgrade::from_json(json).ok()?
            }
            _ => return None,
        }
    }
    Some(state)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Change;
    use types::MemberId;

    fn voter(id: u64) -> Member {
        Member { id: MemberId(id), peer_urls: vec![format!("http://m{id}:1")], ..Member::default() }
    }

    /// Checks a faulty `change` of a cluster with the voters 1 and 2, and the removed ID 3.
    fn check(change: impl FnOnce(&mut Cluster) -> Vec<Write>) {
        let mut cluster = Cluster::default();
        cluster.replace_members([voter(1), voter(2)], [MemberId(3)]);
        let before = Before(Some(cluster.clone()));
        let writes = change(&mut cluster);
        before.check_conf_change(&cluster, &writes);
    }

    #[test]
    #[should_panic(expected = "give a restarted member the same state")]
    fn a_change_returns_all_its_writes() {
        check(|cluster| cluster.apply(Change::Remove(MemberId(2)), 1).unwrap()[..1].to_vec());
    }

    #[test]
    #[should_panic(expected = "at most one voter")]
    fn an_entry_changes_one_voter() {
        check(|cluster| cluster.replace_members([voter(1), voter(4)], [MemberId(2)]));
    }

    #[test]
    #[should_panic(expected = "a removed ID stays removed")]
    fn an_entry_brings_no_id_back() {
        check(|cluster| cluster.replace_members([voter(1), voter(2), voter(3)], []));
    }

    #[test]
    #[should_panic(expected = "is marked as removed")]
    fn a_member_does_not_just_disappear() {
        check(|cluster| cluster.replace_members([voter(1)], []));
    }

    #[test]
    #[should_panic(expected = "both a member and removed")]
    fn a_member_is_not_marked_as_removed() {
        check(|cluster| {
            cluster.removed.insert(MemberId(1));
            Vec::new()
        });
    }

    #[test]
    #[should_panic(expected = "each member is listed once")]
    fn replacing_members_needs_distinct_ids() {
        Cluster::default().replace_members([voter(1), voter(1)], []);
    }

    #[test]
    fn states_that_go_tolerates_reach_no_assertion() {
        let members: [(&[u8], &[u8]); 3] =
            [(b"0", b"{}"), (b"1", br#"{"peerURLs":["u"]}"#), (b"2", br#"{"peerURLs":["u"]}"#)];
        let mut cluster = Cluster::load(members, [&b"1"[..]], []).unwrap();
        cluster.set_attributes(MemberId(1), "both".into(), Vec::new()).unwrap();
        cluster.apply(Change::Add(voter(4)), 1).unwrap();
        cluster.apply(Change::Remove(MemberId(0)), 1).unwrap();
        let members: Vec<_> = cluster.members().cloned().collect();
        cluster.replace_members(members, [MemberId(2)]);
        assert!(!cluster.is_removed(MemberId(1)) && !cluster.is_removed(MemberId(2)));
    }
}
