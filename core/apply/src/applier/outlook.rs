//! What committed entries will change, known before a long one among them is applied (contract C30).

use super::Applier;
use crate::access::Access;
use crate::auth::Identity;
use crate::entry::{Payload, decode_for_apply};
use crate::in_progress::Work;
use crate::quota::put_cost;
use bytes::Bytes;
use mvcc::KeyRange;
use proto::etcdserverpb::{InternalRaftRequest, RangeRequest};
use proto::raftpb::Entry;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use types::LogIndex;

/// The entries after `applied`, up to `covered`: they raise the revision to `revision`, write nothing outside the known
/// keys, and change neither the auth store, the alarms nor the compacted revision.
#[derive(Clone, Debug)]
pub struct Outlook {
    applied: LogIndex,
    covered: LogIndex,
    revision_before: i64,
    revision: i64,
    written: Vec<KeyRange>,
    revoked: Arc<BTreeSet<Bytes>>,
}

impl Outlook {
    /// The last entry that it covers.
    pub fn covered(&self) -> LogIndex {
        self.covered
    }

    /// The store's revision after the covered entries, if `request` finds the same then as in the state at `applied`.
    pub fn revision_for(&self, applied: LogIndex, request: &RangeRequest) -> Option<i64> {
        let range = KeyRange::new(&request.key, &request.range_end);
        let is_same = if request.revision > 0 {
            request.revision <= self.revision_before
        } else {
            !self.writes(&range)
        };
        (applied == self.applied && is_same).then_some(self.revision)
    }

    fn writes(&self, range: &KeyRange) -> bool {
        let overlaps = |other: &KeyRange| range.contains(other.start()) || other.contains(range.start());
        let mut revoked = self.revoked.range::<[u8], _>((Bound::Included(range.start()), Bound::Unbounded));
        self.written.iter().any(overlaps) || revoked.next().is_some_and(|key| range.contains(key))
    }
}

impl Applier {
    /// The outlook on the entry in progress; `None` while its effect on the revision is open.
    pub fn outlook(&self) -> Option<Outlook> {
        let entry = self.in_progress.as_ref().filter(|entry| entry.txn.has_changes())?;
        let (written, revoked) = match &entry.work {
            Work::DeleteRange(deletion) => (vec![deletion.range()], Arc::default()),
            Work::RevokeLease(deletion) => (Vec::new(), deletion.keys.clone()),
            Work::Txn(txn) => (txn.written()?.take(WRITTEN_MAX + 1).collect(), Arc::default()),
        };
        let revision_before = self.revision();
        (written.len() <= WRITTEN_MAX).then(|| Outlook {
            applied: self.applied.0,
            covered: self.begun.0,
            revision_before,
            revision: revision_before + 1,
            written,
            revoked,
        })
    }

    /// Extends `outlook`, which is of the entry in progress, by the next committed entry. Returns false if the effect of
    /// that one cannot be told without applying it.
    pub fn extend_outlook(&self, outlook: &mut Outlook, entry: &Entry) -> bool {
        assert_eq!(entry.index, outlook.covered.0 + 1, "an outlook skips no entry");
        let is_known = match decode_for_apply(entry) {
            Ok((Payload::Empty, _)) => true,
            Ok((Payload::Request(request), None)) => self.foresee(outlook, *request),
            _ => false,
        };
        if is_known {
            outlook.covered = LogIndex(entry.index);
        }
        is_known
    }

    fn foresee(&self, outlook: &mut Outlook, request: InternalRaftRequest) -> bool {
        let InternalRaftRequest { header, put: Some(put), .. } = &request else {
            // Of several requests in one entry, apply takes the first in its own order.
            let writes =
                request.txn.is_some() || request.delete_range.is_some() || request.lease_revoke.is_some();
            let keeps_keys = request.lease_grant.is_some() || request.lease_checkpoint.is_some();
            return keeps_keys && !writes && request.compaction.is_none();
        };
        let identity = header.as_ref().map(Identity::from).unwrap_or_default();
        // With a lease, the permission depends on keys that the entries before may attach or delete.
        let has_lease = put.lease == 0 || self.leases.contains(put.lease) && !self.auth.is_enabled();
        let succeeds = has_lease
            && !(put.ignore_value || put.ignore_lease)
            && self.check_write(&identity, Access::Put(put, &self.leases), put_cost(put)).is_ok();
        if !succeeds || outlook.written.len() >= WRITTEN_MAX {
            return false;
        }
        outlook.revision += 1;
        outlook.written.push(KeyRange::Single(put.key.clone()));
        true
    }
}

/// The most key ranges in an outlook, because each read is compared with all of them.
const WRITTEN_MAX: usize = 1024;
