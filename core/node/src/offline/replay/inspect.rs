//! What a replay has produced: for the report of a restore, and to compare it with another database.

use super::{Replay, ReplayError, invalid};
use aws_lc_rs::digest::{Context, SHA256};
use backend::Bucket;
use mvcc::KeyRange;
use prost::Message;
use std::ops::ControlFlow;
use types::Revision;

/// The replicated state in a database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The revision.
    pub revision: i64,
    /// The number of keys at that revision.
    pub keys: usize,
    /// The number of leases.
    pub leases: usize,
    /// The number of users.
    pub users: usize,
    /// The number of roles.
    pub roles: usize,
    /// Whether auth is enabled.
    pub has_auth: bool,
    /// The names of the active alarms, such as `NOSPACE`.
    pub alarms: Vec<&'static str>,
    /// Of the keys with their history, the leases, and the auth store; without what may differ between sound members.
    digests: [[u8; 32]; 3],
}

impl Contents {
    /// The part of the state in which `other` differs.
    pub fn difference(&self, other: &Self) -> Option<&'static str> {
        let parts = ["keys", "leases", "users and roles"].into_iter().enumerate();
        let differing = parts.filter(|(part, _)| self.digests[*part] != other.digests[*part]);
        differing.map(|(_, name)| name).next()
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        stdx::fnv::fnv1a_64(self.digests.as_flattened())
    }
}

/// Hashes what `part` takes of each record of `bucket`, and returns the number of records.
fn hash(
    root: &bolt::Root,
    bucket: Bucket,
    digest: &mut Context,
    mut part: impl FnMut(&[u8], &[u8], &mut dyn FnMut(&[u8])),
) -> bolt::Result<usize> {
    let (Some(bucket), mut count) = (root.bucket(bucket.name().as_bytes()), 0) else { return Ok(0) };
    let mut cursor = bucket.cursor(&[]);
    while let Some((key, value)) = cursor.next()? {
        count += 1;
        part(key, value, &mut |bytes| {
            digest.update(&(bytes.len() as u64).to_le_bytes());
            digest.update(bytes);
        });
    }
    Ok(count)
}

impl Replay {
    /// Describes the file as last committed, which is at `revision`.
    ///
    /// # Errors
    /// A page is corrupt.
    pub fn contents(&self, revision: i64) -> Result<Contents, ReplayError> {
        let applier = self.stage.applier();
        let (root, compacted) = (&applier.file().root, applier.compact_revision());
        let [mut keys, mut leases, mut auth] = [(); 3].map(|()| Context::new(&SHA256));
        keys.update([revision, compacted].map(i64::to_le_bytes).as_flattened());
        let whole =
            |key: &[u8], value: &[u8], take: &mut dyn FnMut(&[u8])| [key, value].into_iter().for_each(take);
        let mut contents = Contents {
            revision,
            keys: applier.index().count(&KeyRange::all(), revision),
            has_auth: applier.auth().is_enabled(),
            alarms: applier.alarms().iter().map(apply::Alarm::name).collect(),
            ..Contents::default()
        };
        contents.alarms.sort_unstable();
        contents.alarms.dedup();
        let mut scan = || {
            // Releases differ in which deletions a compaction leaves.
            hash(root, Bucket::Key, &mut keys, |key, value, take| {
                if Revision::from_key(key)
                    .is_none_or(|(at, is_gone)| at.main > compacted || !is_gone && !value.is_empty())
                {
                    whole(key, value, take);
                }
            })?;
            // The stored TTLs depend on each member's flags.
            contents.leases = hash(root, Bucket::Lease, &mut leases, |key, _, take| take(key))?;
            hash(root, Bucket::Auth, &mut auth, whole)?;
            contents.roles = hash(root, Bucket::AuthRoles, &mut auth, whole)?;
            // Each member of etcd 3.4 salted a password itself.
            contents.users = hash(root, Bucket::AuthUsers, &mut auth, |key, value, take| {
                let user = proto::authpb::User::decode(value).unwrap_or_default();
                [key].into_iter().chain(user.roles.iter().map(String::as_bytes)).for_each(take);
            })?;
            Ok::<(), bolt::Error>(())
        };
        scan().map_err(invalid)?;
        let digests =
            [keys, leases, auth].map(|digest| digest.finish().as_ref().try_into().expect("it is a SHA-256"));
        Ok(Contents { digests, ..contents })
    }

    /// A value that changes with every change of keys, leases or auth, and with every compaction.
    pub fn state_version(&self) -> impl PartialEq + use<> {
        let (applier, auth) = (self.stage.applier(), self.stage.applier().auth());
        (
            applier.revision(),
            applier.compact_revision(),
            applier.leases().iter().count(),
            auth.revision(),
            auth.is_enabled(),
        )
    }

    /// Passes each record of the current revision to `each`, with whether it is a deletion.
    ///
    /// # Errors
    /// A page is corrupt.
    pub fn last_records(&mut self, each: &mut dyn FnMut(&[u8], bool)) -> Result<(), ReplayError> {
        let view = self.stage.applier_mut().publish().store;
        let scanned = view.data().scan(Revision::new(view.revision(), 0), &mut |key, value| {
            each(value, Revision::from_key(key).is_some_and(|(_, is_deleted)| is_deleted));
            ControlFlow::Continue(())
        });
        scanned.map(drop).map_err(invalid)
    }
}
