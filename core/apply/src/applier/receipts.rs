//! Issues the [receipts](crate::receipt) of this member's proposals.

use super::Applier;
use crate::counts::RequestKind;
use crate::receipt::{Action, Applied, Receipt, Receipts};
use crate::revocation::Revocation;
use bytes::Bytes;
use proto::etcdserverpb::InternalRaftRequest;
use std::sync::Arc;
use types::RequestId;

impl Applier {
    /// Reports the effects of this member's proposals from now on.
    pub fn report_to(&mut self, receipts: Arc<dyn Receipts>) {
        receipts.resume(self.applied_state());
        self.receipts = Some(receipts);
    }

    fn applied_state(&self) -> Applied {
        Applied { index: self.applied.0, revision: self.store.revision() }
    }

    #[inline]
    pub(super) fn report_progress(&self) {
        if let Some(receipts) = &self.receipts {
            receipts.reach(self.applied_state());
        }
    }

    #[inline]
    fn receipts_of(&self, id: RequestId) -> Option<&dyn Receipts> {
        self.receipts.as_deref().filter(|_| id.may_be_of(self.options.own))
    }

    /// Reports an entry that has no header, and so no user.
    pub(super) fn report_action(&self, id: RequestId, action: impl FnOnce() -> Action) {
        // The entries that bootstrap a cluster have no ID.
        if let Some(receipts) = self.receipts_of(id).filter(|_| id.0 != 0) {
            receipts.take(Receipt { id, action: Some(Box::new(action())), ..Receipt::default() });
        }
    }

    /// Adds to the receipt of the current entry, if it has one.
    pub(super) fn note_action(&mut self, action: impl FnOnce() -> Option<Action>) {
        if let Some(receipt) = &mut self.receipt {
            receipt.action = action().map(Box::new);
        }
    }

    /// Reports a put that is no part of a transaction.
    #[inline]
    pub(super) fn report_put(&self, id: RequestId, user: &str, key: &Bytes) {
        let revision = self.store.revision();
        if let Some(receipts) = self.receipts_of(id).filter(|it| !it.confirm_put(id, revision)) {
            let mut receipt =
                Receipt { id, user: user.to_owned(), revision: Some(revision), ..Receipt::default() };
            receipt.put.push(key);
            receipts.take(receipt);
        }
    }

    #[inline]
    pub(super) fn open_receipt(&mut self, id: RequestId, kind: RequestKind, request: &InternalRaftRequest) {
        if kind != RequestKind::Put && self.receipts_of(id).is_some() {
            let user = request.header.as_ref().map(|header| header.username.clone()).unwrap_or_default();
            let is_expiry = Revocation::of(request) == Some(Revocation::Expired);
            self.receipt = Some(Receipt { id, user, is_expiry, ..Receipt::default() });
        }
    }

    #[inline]
    pub(super) fn close_receipt(&mut self) {
        let Some(receipts) = &self.receipts else { return };
        let Some(mut receipt) = self.receipt.take() else { return };
        let has_changed_keys = receipt.put.count() + receipt.deleted.count() > 0;
        receipt.revision = has_changed_keys.then(|| self.store.revision());
        if has_changed_keys || receipt.lease.is_some() || receipt.action.is_some() {
            receipts.take(receipt);
        }
    }
}
