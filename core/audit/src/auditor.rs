//! What the threads of a member share: the level, the sink, and the receipts on their way to their requests.

use crate::fields::Fields;
use crate::put_claims::PutClaims;
use apply::{Receipt, Receipts};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use types::RequestId;

/// `--audit-level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Writes, administration, logins, denials, snapshots and lease expiries.
    Writes,
    /// Also reads and watches.
    All,
}

/// Takes the fields of one line, each after a comma, and adds the time and the braces. It must not wait.
pub type Sink = Box<dyn Fn(&str) + Send + Sync>;

/// The audit log of one process.
pub struct Auditor {
    pub(crate) level: Level,
    sink: Sink,
    /// The proposals of the open records.
    claims: Mutex<BTreeMap<RequestId, Option<Box<Receipt>>>>,
    pub(crate) puts: PutClaims,
}

impl Auditor {
    /// Writes the lines of `level` to `sink`.
    pub fn new(level: Level, sink: Sink) -> Self {
        Self { level, sink, claims: Mutex::default(), puts: PutClaims::new() }
    }

    /// Writes the receipts of the requests that are still open, before the process exits.
    pub fn flush(&self) {
        let claims = std::mem::take(&mut *self.claims.lock());
        claims.values().flatten().for_each(|receipt| self.write_unclaimed(receipt));
    }

    pub(crate) fn claim(&self, id: RequestId) {
        self.claims.lock().insert(id, None);
    }

    /// Ends a claim. A receipt that comes later gets a line of its own.
    pub(crate) fn release(&self, id: RequestId) -> Option<Box<Receipt>> {
        self.claims.lock().remove(&id)?
    }

    /// Ends a claim only if its receipt has come.
    pub(crate) fn collect(&self, id: RequestId) -> Option<Box<Receipt>> {
        let mut claims = self.claims.lock();
        claims.get(&id)?.as_ref()?;
        claims.remove(&id)?
    }

    pub(crate) fn write(&self, fields: &Fields) {
        (self.sink)(fields.as_str());
    }

    fn write_unclaimed(&self, receipt: &Receipt) {
        let mut fields = Fields::for_line();
        if receipt.is_expiry {
            fields.word("method", "LeaseExpired").word("result", "ok");
        } else {
            fields.nonempty("user", &receipt.user).word("method", "Applied").word("result", "applied");
            fields.ids("proposals", &[receipt.id]);
        }
        fields.lease(receipt.lease.map_or(0, |lease| lease.0)).changes(receipt);
        self.write(&fields);
    }
}

impl Receipts for Auditor {
    fn confirm_put(&self, id: RequestId, revision: i64) -> bool {
        self.puts.confirm(id, revision)
    }

    fn take(&self, receipt: Receipt) {
        if let Some(slot @ None) = self.claims.lock().get_mut(&receipt.id).filter(|_| !receipt.is_expiry) {
            *slot = Some(Box::new(receipt));
            return;
        }
        self.write_unclaimed(&receipt);
    }
}
