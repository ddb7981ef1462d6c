//! Entries that are applied in bounded steps, so that the member keeps sending heartbeats however long one takes.
//! No reader sees a part of such an entry.

use crate::answer::Refusal;
use crate::auth::Auth;
use crate::lease_store::Leases;
use crate::receipt::Receipt;
use crate::response::{DeferredRead, Response, Shape};
use mvcc::{Budget, PIECE_BYTES, WriteTxn};
use proto::etcdserverpb::RangeRequest;

/// Keys that one step looks at.
pub(crate) const STEP_KEYS: usize = 2000;
/// Copying this many bytes counts as looking at one key.
pub(crate) const BYTES_PER_KEY: usize = 1024;

pub(crate) type Outcome = Result<(), Refusal>;

/// What one step works with.
pub(crate) struct Step<'a> {
    pub txn: WriteTxn<'a>,
    pub leases: &'a mut Leases,
    pub auth: &'a Auth,
    pub response: &'a mut Response,
    pub receipt: &'a mut Option<Receipt>,
    pub budget: Budget,
    /// Whether a client of this member may be waiting for the response.
    pub has_waiting_client: bool,
    /// Whether that client's thread takes deferred reads.
    pub may_defer: bool,
}

impl Step<'_> {
    /// Whether the response is to hold key-values. If not they are not read: every member would do that in vain, and again
    /// at each replay.
    pub fn wants_kvs(&self) -> bool {
        self.has_waiting_client && !self.response.is_too_long()
    }

    /// Whether the key-values of an operation with this `range_end` are left to the client's thread: apply copies only a few
    /// single keys.
    pub fn defers(&self, range_end: &[u8]) -> bool {
        self.wants_kvs() && self.may_defer && (!range_end.is_empty() || self.response.len() >= PIECE_BYTES)
    }

    /// A read of what the transaction sees now.
    pub fn deferred_read(&mut self, mut request: RangeRequest, shape: Shape) -> DeferredRead {
        self.txn.count_deferred_read();
        let changes = Some(self.txn.changes()).filter(|changes| *changes > 0 && request.revision <= 0);
        if request.revision <= 0 {
            request.revision = self.txn.revision();
        }
        DeferredRead { request, changes, shape }
    }
}
