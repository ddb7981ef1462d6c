//! Entries that are applied in bounded steps, so that the member keeps sending heartbeats however long one takes.
//! No reader sees a part of such an entry.

use crate::Result;
use crate::answer::{Refusal, Reply};
use crate::applier::{Applier, Effect};
use crate::counts::RequestKind;
use crate::deferred::Recipient;
use crate::deletion::{LeaseDeletion, RangeDeletion};
use crate::lease::Leases;
use crate::response::{DeferredRead, Response, Shape};
use crate::txn::Txn;
use auth::Auth;
use mvcc::{Budget, PIECE_BYTES, PausedTxn, WriteTxn};
use proto::etcdserverpb::RangeRequest;
use types::RequestId;

/// Keys that one step looks at.
pub(crate) const STEP_KEYS: usize = 2000;
/// Copying this many bytes counts as looking at one key.
pub(crate) const BYTES_PER_KEY: usize = 1024;

/// An entry that has begun and is not done.
pub(crate) struct InProgress {
    id: RequestId,
    kind: RequestKind,
    /// Whether the quota had room for it.
    fits: bool,
    pub txn: PausedTxn,
    pub work: Work,
    recipient: Recipient,
    /// The work that its steps have done, as in [`Applier::take_effort`].
    effort: usize,
    /// Set once `work` is done; only the response is left to join then.
    outcome: Option<Outcome>,
    response: Response,
}

pub(crate) enum Work {
    DeleteRange(RangeDeletion),
    RevokeLease(LeaseDeletion),
    Txn(Txn),
}

pub(crate) type Outcome = std::result::Result<(), Refusal>;

/// What one step works with.
pub(crate) struct Step<'a> {
    pub txn: WriteTxn<'a>,
    pub leases: &'a mut Leases,
    pub auth: &'a Auth,
    pub response: &'a mut Response,
    pub receipt: &'a mut Option<crate::Receipt>,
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

impl Applier {
    /// Begins `work`, which counts as `cost` bytes for the quota; [`Applier::go_on`] does it.
    pub(crate) fn begin(&mut self, id: RequestId, kind: RequestKind, cost: u64, work: Work) {
        let (fits, txn, response) = (self.fits(cost), PausedTxn::default(), Response::default());
        let recipient = self.recipient_of(id);
        let entry = InProgress { id, kind, fits, txn, work, recipient, effort: 0, outcome: None, response };
        self.in_progress = Some(Box::new(entry));
    }

    /// Whether the last entry is not done yet: [`Applier::go_on`] is to be called until it is, and the buffer must not be
    /// frozen meanwhile.
    pub fn is_amid_entry(&self) -> bool {
        self.in_progress.is_some()
    }

    /// Does one more step of the entry; returns the reply when it is done.
    ///
    /// # Errors
    /// As [`Applier::apply`].
    pub fn go_on(&mut self) -> Result<Option<Reply>> {
        let Some(mut entry) = self.in_progress.take() else { return Ok(None) };
        let mut step = Step {
            txn: self.store.resume(std::mem::take(&mut entry.txn), &mut self.buffer, &self.data),
            leases: &mut self.leases,
            auth: &self.auth,
            response: &mut entry.response,
            receipt: &mut self.receipt,
            budget: Budget::new(STEP_KEYS).with_bytes(STEP_KEYS * BYTES_PER_KEY),
            has_waiting_client: entry.recipient.is_waiting(),
            may_defer: matches!(entry.recipient, Recipient::Deferring(_)),
        };
        if entry.outcome.is_none() {
            entry.outcome = match &mut entry.work {
                Work::DeleteRange(deletion) => deletion.advance(&mut step)?.then_some(Ok(())),
                Work::RevokeLease(deletion) => deletion.advance(&mut step)?.then_some(Ok(())),
                Work::Txn(txn) => txn.advance(&mut step)?,
            };
        }
        let Step { txn, response, mut budget, .. } = step;
        let body = match entry.outcome {
            None => None,
            Some(Err(refusal)) => Some(Err(refusal)),
            Some(Ok(())) if response.is_too_long() => Some(Err(Refusal::AnswerTooLong)),
            Some(Ok(())) if response.has_deferred_reads() => Some(Ok(Vec::new())),
            Some(Ok(())) => response.join(&mut budget).map(Ok),
        };
        let effort = STEP_KEYS - budget.keys().min(budget.bytes() / BYTES_PER_KEY);
        self.effort += effort;
        entry.effort += effort;
        let Some(body) = body else {
            entry.txn = txn.pause();
            self.in_progress = Some(entry);
            return Ok(None);
        };
        txn.finish();
        self.close_receipt();
        self.applied = self.begun;
        if let Work::RevokeLease(deletion) = &entry.work {
            self.effects.push(Effect::LeaseRevoked(deletion.lease));
        }
        let result = body.and_then(|body| self.answer_if_fits(entry.fits, body));
        if let Recipient::Deferring(slot) = &entry.recipient {
            let response =
                Some(entry.response).filter(|response| result.is_ok() && response.has_deferred_reads());
            self.deliver(slot, entry.effort, response);
        }
        self.counts.count(entry.kind, result.as_ref().err().copied());
        Ok((!self.end_step()).then_some(Reply { id: entry.id, result }))
    }

    /// The work done since the last call, in keys looked at or their equivalent: tells the caller when to pause between
    /// entries.
    pub fn take_effort(&mut self) -> usize {
        std::mem::take(&mut self.effort)
    }
}
