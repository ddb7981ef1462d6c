//! What the threads of a member share: the level, the sink, and the receipts on their way to their requests.

use crate::audit::fields::Fields;
use crate::audit::filter::Filter;
use crate::audit::long_line::LongLine;
use crate::audit::put_claims::PutClaims;
use apply::{Applied, Receipt, Receipts};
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

/// What goes into the log. Fields are JSON, each after a comma.
pub enum Line<'a> {
    /// The fields of one line.
    Short(&'a str),
    /// One or more lines.
    Long(LongLine),
    /// The fields of an `AuditGap`, which must not be dropped.
    Gap(&'a str),
}

/// Adds the time and the braces, and writes the line. It must not wait.
pub(crate) type Sink = Box<dyn Fn(Line<'_>) + Send + Sync>;

/// The audit log of one process.
pub struct Auditor {
    pub(crate) level: Level,
    pub(crate) filter: Filter,
    sink: Sink,
    /// See [`Auditor::applied`].
    applied: Mutex<Option<Applied>>,
    /// The proposals of the open records.
    claims: Mutex<BTreeMap<RequestId, Option<Box<Receipt>>>>,
    pub(crate) puts: PutClaims,
}

impl Auditor {
    /// Writes the lines of `level` that pass `filter` to `sink`.
    pub fn new(level: Level, filter: Filter, sink: Sink) -> Self {
        Self {
            level,
            filter,
            sink,
            applied: Mutex::default(),
            claims: Mutex::default(),
            puts: PutClaims::new(),
        }
    }

    /// How far the member's changes are accounted for. The next process passes it to [`Receipts::reach`] before its boot.
    pub fn applied(&self) -> Option<Applied> {
        *self.applied.lock()
    }

    /// Writes the receipts of the requests that are still open, before the process exits.
    pub fn flush(&self) {
        let claims = std::mem::take(&mut *self.claims.lock());
        claims.into_values().flatten().for_each(|receipt| self.write_unclaimed(*receipt));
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

    /// For a line with at most one range and one key.
    #[inline]
    pub(crate) fn write_short(&self, fields: &Fields) {
        (self.sink)(Line::Short(fields.as_str()));
    }

    /// Writes `fields` with the revision and the keys of `receipt`.
    pub(crate) fn write(&self, mut fields: Fields, receipt: Option<Receipt>) {
        let Receipt { revision, put, deleted, .. } = receipt.unwrap_or_default();
        if let Some(revision) = revision {
            fields.plain("revision", revision);
        }
        let mut line = LongLine { fields, put, deleted };
        match line.shorten() {
            Some(fields) => (self.sink)(Line::Short(fields)),
            None => (self.sink)(Line::Long(line)),
        }
    }

    /// An `Applied` line is never filtered: it may be the outcome of an `unknown` one.
    pub(crate) fn write_unclaimed(&self, receipt: Receipt) {
        let mut fields = Fields::for_line();
        if !receipt.is_expiry {
            fields.nonempty("user", &receipt.user).word("method", "Applied");
            receipt.action.iter().for_each(|action| crate::audit::action::describe(action, &mut fields));
            fields.word("result", "applied").ids("proposals", &[receipt.id]);
        } else if self.filter.excludes_line("", None, &fields, Some(&receipt)) {
            return;
        } else {
            fields.word("method", "LeaseExpired").word("result", "ok");
        }
        fields.lease(receipt.lease.map_or(0, |lease| lease.0));
        self.write(fields, Some(receipt));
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
        self.write_unclaimed(receipt);
    }

    fn resume(&self, applied: Applied) {
        let before = self.applied.lock().replace(applied);
        if let Some(before) = before.filter(|before| before.index < applied.index) {
            let mut fields = Fields::for_line();
            fields.plain("after_revision", before.revision).plain("up_to_revision", applied.revision);
            fields.word("error", "the member has caught up by a snapshot, or has run without this log");
            (self.sink)(Line::Gap(fields.as_str()));
        }
    }

    fn reach(&self, applied: Applied) {
        *self.applied.lock() = Some(applied);
    }
}
