//! The revision at which a restored cluster begins. It must exceed all that clients may have seen, and be the same for each member.
//!
//! An earlier restore may have served clients without writing to this archive. So each restore leaves a record there.

use super::Restoration;
use crate::store::{Store, StoreResult};
use bytes::Bytes;
use node::RestoreConfig;
use std::collections::BTreeSet;
use std::time::Duration;
use stdx::fnv::fnv1a_64;
use types::{REVISIONS_ADDED, revisions_in};

const DIRECTORY: &str = "restores";

/// The restore of one member, whose fields but the first are hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreRecord {
    /// Where the member begins.
    pub revision: u64,
    /// The names and peer URLs of its cluster.
    peers: u64,
    /// The cluster's token, and the restored point.
    state: u64,
    member: u64,
}

impl RestoreRecord {
    /// For the member that `config` makes of `restoration`, with the bump in `config`.
    pub fn of(config: &RestoreConfig, restoration: &Restoration) -> Self {
        let members = config.initial_cluster.iter();
        let peers: BTreeSet<_> =
            members.flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}"))).collect();
        let state = format!("{} {} {}", restoration.label, restoration.point.link.index, config.token);
        Self {
            revision: restoration.point.revision.unsigned_abs().saturating_add(config.revisions_added),
            peers: fnv1a_64(Vec::from_iter(peers).join(",").as_bytes()),
            state: fnv1a_64(state.as_bytes()),
            member: fnv1a_64(config.name.as_bytes()),
        }
    }

    /// Those of an archive.
    ///
    /// # Errors
    /// Those of the store.
    pub fn list(store: &dyn Store) -> StoreResult<Vec<Self>> {
        let mut records = Vec::new();
        store.list(DIRECTORY, "", &mut |path, _| records.extend(Self::parse(path)))?;
        Ok(records)
    }

    /// # Errors
    /// Those of the store.
    pub fn write(&self, store: &dyn Store) -> StoreResult<()> {
        store.create(&self.path(), 1, &mut std::iter::once(Ok(Bytes::from_static(b"\n"))))
    }

    /// The revision for this member, after the `earlier` restores of an archive whose highest revision is `newest`.
    ///
    /// It joins the last restore of its cluster, unless that has had this member already. Otherwise it skips all revisions, and
    /// what a cluster may have made since. That is rounded, so members also agree if they cannot write records. A sole member
    /// passes the age of its state, which skips the revisions of restores without a record too.
    pub fn raised(&self, earlier: &[Self], newest: i64, age_us: Option<u64>) -> u64 {
        let of_peers = || earlier.iter().filter(|it| it.peers == self.peers);
        let last = of_peers().map(|it| it.revision).max().unwrap_or(0);
        let fellows: Vec<_> = of_peers().filter(|it| (it.revision, it.state) == (last, self.state)).collect();
        if !fellows.is_empty() && fellows.iter().all(|it| it.member != self.member) {
            return last.max(self.revision);
        }
        let highest =
            earlier.iter().map(|it| it.revision).fold(newest.unsigned_abs().max(self.revision), u64::max);
        let rounded = (highest / REVISIONS_ADDED + 2).saturating_mul(REVISIONS_ADDED);
        rounded.saturating_add(revisions_in(Duration::from_micros(age_us.unwrap_or(0))))
    }

    fn path(&self) -> String {
        let Self { revision, peers, state, member } = self;
        format!("{DIRECTORY}/{revision}_{peers}_{state}_{member}")
    }

    fn parse(path: &str) -> Option<Self> {
        let mut fields = path.rsplit('/').next()?.split('_').map(|field| field.parse().ok());
        let mut next = || fields.next().flatten();
        let record = Self { revision: next()?, peers: next()?, state: next()?, member: next()? };
        (record.path() == path && record.revision <= types::Revision::MAIN_MAX.unsigned_abs() / 2)
            .then_some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The revisions, in billions, of restores with these peers, states and members.
    fn revisions(restores: &[(u64, u64, u64)]) -> Vec<u64> {
        let mut records = Vec::new();
        for &(peers, state, member) in restores {
            let own = RestoreRecord { revision: 7, peers, state, member };
            let path = RestoreRecord { revision: own.raised(&records, 9, None), ..own }.path();
            records.push(RestoreRecord::parse(&path).unwrap());
        }
        records.iter().map(|it| it.revision / REVISIONS_ADDED).collect()
    }

    #[test]
    fn the_members_of_a_restore_agree_and_the_next_restore_skips_their_revisions() {
        assert_eq!(revisions(&[(1, 1, 1), (1, 1, 2), (1, 1, 2), (1, 1, 1)]), [2, 2, 4, 4]);
        assert_eq!(revisions(&[(1, 1, 1), (2, 1, 1), (1, 1, 2)]), [2, 4, 2], "a drill in between");
        assert_eq!(revisions(&[(1, 1, 1), (1, 2, 2), (1, 1, 2)]), [2, 4, 6], "another point in between");
    }
}
