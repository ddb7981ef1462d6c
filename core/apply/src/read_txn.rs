//! Transactions of ranges only: they need no Raft entry and are read in bounded steps (contract C9).

use crate::answer::{Answer, Outcome, Refusal};
use crate::compare::{CompareRead, compare_on};
use crate::pending_response::PendingResponse;
use crate::response::{DeferredRead, Response, Shape};
use crate::response_body::ResponseBody;
use crate::txn::{check_range_revision, put_succeeded};
use mvcc::{Budget, View};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, RequestOp, TxnRequest};

/// A transaction of ranges in progress, all of it on one view.
pub struct ReadTxn {
    view: View,
    success: Vec<RequestOp>,
    failure: Vec<RequestOp>,
    phase: Phase,
    copied_max: usize,
    reads: usize,
}

#[expect(clippy::large_enum_variant, reason = "there is one for each transaction, and it is not moved")]
enum Phase {
    Compare { left: std::vec::IntoIter<Compare>, read: Option<CompareRead> },
    Read(PendingResponse),
}

impl ReadTxn {
    /// Starts a validated read-only transaction. Operations other than ranges are skipped.
    pub fn new(view: View, request: TxnRequest) -> Self {
        let TxnRequest { compare, success, failure } = request;
        let phase = Phase::Compare { left: compare.into_iter(), read: None };
        Self { view, success, failure, phase, copied_max: usize::MAX, reads: 0 }
    }

    /// As [`mvcc::RangeRead::deferring`], for [`ReadTxn::advance`].
    #[must_use]
    pub fn deferring(self, copied_max: usize) -> Self {
        Self { copied_max, ..self }
    }

    /// Does a bounded part of the work, of about `keys` keys; returns the outcome at the end, after which it must not
    /// be stepped.
    ///
    /// # Errors
    /// [`crate::Error::Mvcc`] with [`mvcc::Error::Overtaken`] if a compaction has passed the view's revision: restart on a fresh view.
    /// Otherwise an error of the backend.
    pub fn step(&mut self, keys: usize) -> crate::error::Result<Option<Result<Answer, Refusal>>> {
        let Some(outcome) = self.advance(&mut Budget::new(keys))? else { return Ok(None) };
        Ok(Some(match outcome {
            Ok(body) => Ok(Answer { revision: self.view.revision(), body: body.into_bytes(&self.view)? }),
            Err(refusal) => Err(refusal),
        }))
    }

    /// As [`ReadTxn::step`], until `budget` is spent, and without joining the response.
    ///
    /// # Errors
    /// As [`ReadTxn::step`].
    pub fn advance(&mut self, budget: &mut Budget) -> mvcc::Result<Option<Result<ResponseBody, Refusal>>> {
        loop {
            let (left, read) = match &mut self.phase {
                Phase::Read(response) => return response.advance(budget),
                Phase::Compare { left, read } => (left, read),
            };
            let before = left.len();
            let succeeded = compare_on(&self.view, left, read, budget)?;
            self.reads += before - left.len();
            let Some(succeeded) = succeeded else { return Ok(None) };
            if let Err(refusal) = self.take_branch(succeeded) {
                return Ok(Some(Err(refusal)));
            }
        }
    }

    /// About the most memory that it has taken so far.
    pub fn held_bytes(&self) -> usize {
        if let Phase::Read(response) = &self.phase { response.held_bytes() } else { 0 }
    }

    /// Whether it may read a range, and not only single keys. To be asked before the first step.
    pub fn is_list(&self) -> bool {
        let is_range = |operation: &RequestOp| matches!(&operation.request, Some(Request::RequestRange(range)) if !range.range_end.is_empty());
        self.success.iter().chain(&self.failure).any(is_range)
    }

    /// Ranges read so far, those of compares included.
    pub fn reads(&self) -> usize {
        self.reads + if let Phase::Read(response) = &self.phase { response.reads() } else { 0 }
    }

    /// Checks all ranges of the branch before the first one is read.
    fn take_branch(&mut self, succeeded: bool) -> Result<(), Refusal> {
        let operations = std::mem::take(if succeeded { &mut self.success } else { &mut self.failure });
        let mut response = Response::default();
        put_succeeded(succeeded, response.tail());
        for operation in operations {
            let Some(Request::RequestRange(request)) = operation.request else { continue };
            check_range_revision(&self.view, request.revision)?;
            let read = DeferredRead { request, changes: None, shape: Shape::Range };
            response.defer_operation(1, self.view.revision(), read);
        }
        self.phase =
            Phase::Read(PendingResponse::new(self.view.clone(), response).deferring(self.copied_max));
        Ok(())
    }
}

/// Runs all steps of [`ReadTxn`] one after the other.
///
/// # Errors
/// As [`ReadTxn::step`].
pub fn read_txn(view: &View, request: TxnRequest) -> Outcome {
    let mut read = ReadTxn::new(view.clone(), request);
    loop {
        if let Some(outcome) = read.step(STEP_KEYS)? {
            return Ok(outcome);
        }
    }
}

/// Keys in a step of [`read_txn`].
const STEP_KEYS: usize = 1000;
