//! What the entries that this member has proposed really changed, for its audit log.
//!
//! A response does not tell: it has a revision even if nothing changed, names no deleted key, may be an error after an applied
//! write, and is not built if the client has left.

use crate::applier::Applier;
use crate::counts::RequestKind;
use crate::revocation::Revocation;
use bytes::Bytes;
use proto::etcdserverpb::InternalRaftRequest;
use std::sync::Arc;
use types::{LeaseId, RequestId};

const NAMED_KEYS_MAX: usize = 1000;
const NAMED_BYTES_MAX: usize = 64 << 10;

/// The effect of one entry on keys and leases.
#[derive(Clone, Debug, Default)]
pub struct Receipt {
    /// The ID of its proposal.
    pub id: RequestId,
    /// The user that it ran as.
    pub user: String,
    /// Whether it revoked a lease because that had expired.
    pub is_expiry: bool,
    /// The lease that it granted or revoked.
    pub lease: Option<LeaseId>,
    /// The revision that it created.
    pub revision: Option<i64>,
    /// The keys that it wrote.
    pub put: ChangedKeys,
    /// The keys that it deleted.
    pub deleted: ChangedKeys,
}

/// Keys in bounded memory.
#[derive(Clone, Debug, Default)]
pub struct ChangedKeys {
    /// The first of them.
    pub named: Vec<Bytes>,
    /// The number of the others.
    pub omitted: u64,
    bytes: usize,
}

impl ChangedKeys {
    pub(crate) fn push(&mut self, key: &Bytes) {
        if self.named.len() < NAMED_KEYS_MAX && self.bytes < NAMED_BYTES_MAX {
            self.bytes += key.len();
            self.named.push(key.clone());
        } else {
            self.omitted += 1;
        }
    }
}

/// Takes receipts on the thread that applies, before the entry's reply is sent. It must not wait.
pub trait Receipts: Send + Sync {
    /// An entry has changed a key or a lease. An entry that is replayed after a crash has a receipt again.
    fn take(&self, receipt: Receipt);

    /// A put has created `revision`. Returns true if its request, which knows the rest, needs no receipt.
    fn confirm_put(&self, id: RequestId, revision: i64) -> bool;
}

impl Applier {
    /// Reports the effects of this member's proposals from now on.
    pub fn report_to(&mut self, receipts: Arc<dyn Receipts>) {
        self.receipts = Some(receipts);
    }

    #[inline]
    fn receipts_of(&self, id: RequestId) -> Option<&dyn Receipts> {
        // A standby may have the ID of a member of its primary.
        self.receipts.as_deref().filter(|_| id.may_be_of(self.options.own) && !self.is_standby())
    }

    /// Reports a put that is no part of a transaction.
    #[inline]
    pub(crate) fn report_put(&self, id: RequestId, user: &str, key: &Bytes) {
        let revision = self.store.revision();
        if let Some(receipts) = self.receipts_of(id).filter(|it| !it.confirm_put(id, revision)) {
            let mut receipt =
                Receipt { id, user: user.to_owned(), revision: Some(revision), ..Receipt::default() };
            receipt.put.push(key);
            receipts.take(receipt);
        }
    }

    #[inline]
    pub(crate) fn open_receipt(&mut self, id: RequestId, kind: RequestKind, request: &InternalRaftRequest) {
        use RequestKind::{DeleteRange, LeaseGrant, LeaseRevoke, Txn};
        if matches!(kind, DeleteRange | Txn | LeaseGrant | LeaseRevoke) && self.receipts_of(id).is_some() {
            let user = request.header.as_ref().map(|header| header.username.clone()).unwrap_or_default();
            let is_expiry = Revocation::of(request) == Some(Revocation::Expired);
            self.receipt = Some(Receipt { id, user, is_expiry, ..Receipt::default() });
        }
    }

    #[inline]
    pub(crate) fn close_receipt(&mut self) {
        let Some(receipts) = &self.receipts else { return };
        let Some(mut receipt) = self.receipt.take() else { return };
        let has_changed_keys = !receipt.put.named.is_empty() || !receipt.deleted.named.is_empty();
        receipt.revision = has_changed_keys.then(|| self.store.revision());
        if has_changed_keys || receipt.lease.is_some() {
            receipts.take(receipt);
        }
    }
}
