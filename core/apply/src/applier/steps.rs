//! Runs an entry in [steps](crate::steps), and delivers or [defers](crate::deferred) its response.

use super::Applier;
use crate::answer::{Refusal, Reply};
use crate::counts::RequestKind;
use crate::deferred::{DeferredResponses, Recipient, Slot};
use crate::effect::Effect;
use crate::error::Result;
use crate::in_progress::{InProgress, Work};
use crate::response::Response;
use crate::steps::{BYTES_PER_KEY, STEP_KEYS, Step};
use mvcc::{Budget, PausedTxn};
use std::sync::{Arc, Weak};
use types::RequestId;

impl Applier {
    /// Begins `work`, which counts as `cost` bytes for the quota; [`Applier::go_on`] does it.
    pub(super) fn begin(&mut self, id: RequestId, kind: RequestKind, cost: u64, work: Work) {
        let entry = InProgress {
            id,
            kind,
            fits: self.fits(cost),
            txn: PausedTxn::default(),
            work,
            recipient: self.recipient_of(id),
            effort: 0,
            outcome: None,
            response: Response::default(),
        };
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

    /// Defers the responses that are claimed in `responses`. The caller must then ask [`Applier::delays_compaction`] before
    /// each step of an index compaction.
    pub fn defer_responses(&mut self, responses: Arc<DeferredResponses>) {
        self.deferral.responses = Some(responses);
    }

    /// Whether a deferred response still needs what a compaction at `revision` drops from the index. If the compaction
    /// `is_overdue` such responses fail instead.
    pub fn delays_compaction(&mut self, revision: i64, is_overdue: bool) -> bool {
        self.deferral.delays_compaction(revision, is_overdue)
    }

    fn recipient_of(&self, id: RequestId) -> Recipient {
        if self.has_waiting_client { self.deferral.take_claim(id) } else { Recipient::None }
    }

    /// Fills the slot of the entry that has just been applied.
    fn deliver(&mut self, slot: &Weak<Slot>, effort: usize, response: Option<Response>) {
        let Some(slot) = slot.upgrade() else { return };
        let response =
            response.map(|response| self.deferral.defer(self.store.view(self.data.clone()), response));
        *slot.lock() = (effort, response);
    }
}
