//! Runs the deferred reads of a response in bounded steps, and computes the lengths that depend on them.

use crate::answer::Refusal;
use crate::response::{DeferredRead, Piece, RESPONSE_BYTES_MAX, Response, Shape, put_operation};
use crate::response_body::ResponseBody;
use mvcc::{Budget, CompactionHold, RangeRead, View};
use proto::etcdserverpb::RangeRequest;
use std::collections::VecDeque;

/// A response whose key-values are not all found yet.
pub struct PendingResponse {
    view: View,
    left: VecDeque<Piece>,
    read: Option<(RangeRead, Shape)>,
    /// The operations that have begun, outermost first.
    open: Vec<Open>,
    body: ResponseBody,
    copied_max: usize,
    reads: usize,
    held_bytes: usize,
}

struct Open {
    field: u32,
    head: Vec<u8>,
    gap: usize,
    len_before: usize,
}

impl PendingResponse {
    pub(crate) fn new(view: View, response: Response) -> Self {
        let left = response.into_pieces();
        let body = ResponseBody::new(oldest_revision(&view, &left));
        Self {
            view,
            left,
            read: None,
            open: Vec::new(),
            body,
            copied_max: usize::MAX,
            reads: 0,
            held_bytes: 0,
        }
    }

    /// Like `new`, and also returns a hold that delays compactions of the revisions that the response reads.
    pub(crate) fn held(view: &View, response: Response) -> (Self, CompactionHold) {
        let pending = Self::new(view.clone(), response);
        let (view, hold) = view.held(pending.body.oldest_revision());
        (Self { view, ..pending }, hold)
    }

    /// A trial of `ranges`, to learn what a response with them would hold. Those that `view` cannot serve are left out.
    pub fn trial(view: &View, ranges: impl IntoIterator<Item = RangeRequest>) -> Self {
        let mut response = Response::default();
        for request in ranges.into_iter().filter(|range| view.read_revision(range.revision).is_ok()) {
            response.defer_operation(
                1,
                view.revision(),
                DeferredRead { request, changes: None, shape: Shape::Range },
            );
        }
        Self::new(view.clone(), response)
    }

    /// As [`RangeRead::deferring`], for all of its reads together.
    #[must_use]
    pub fn deferring(self, copied_max: usize) -> Self {
        Self { copied_max, ..self }
    }

    /// About the most memory that it has taken so far.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Ranges begun so far.
    pub(crate) fn reads(&self) -> usize {
        self.reads
    }

    /// Continues until `budget` is spent; returns the outcome at the end, after which it must not be advanced.
    ///
    /// # Errors
    /// As [`RangeRead::advance`], except that a compacted revision is a [`Refusal`].
    pub fn advance(&mut self, budget: &mut Budget) -> mvcc::Result<Option<Result<ResponseBody, Refusal>>> {
        while self.body.encoded_len() <= RESPONSE_BYTES_MAX {
            if self.read.is_none() && self.left.is_empty() {
                return Ok(Some(Ok(std::mem::replace(&mut self.body, ResponseBody::new(0)))));
            }
            if budget.is_spent() {
                return Ok(None);
            }
            match self.step(budget) {
                Err(mvcc::Error::Compacted) => return Ok(Some(Err(Refusal::Compacted))),
                result => result?,
            }
        }
        Ok(Some(Err(Refusal::AnswerTooLong)))
    }

    fn step(&mut self, budget: &mut Budget) -> mvcc::Result<()> {
        if let Some((read, shape)) = &mut self.read {
            let answer = read.advance(budget)?;
            self.held_bytes = self.held_bytes.max(self.body.held_bytes() + read.held_bytes());
            let Some(mut answer) = answer else { return Ok(()) };
            if *shape != Shape::Range {
                answer.count = 0;
            }
            self.read = None;
            self.body.push_range(answer);
            self.held_bytes = self.held_bytes.max(self.body.held_bytes());
            // Ranges that find nothing are work as well.
            budget.spend(1, 0);
            return Ok(());
        }
        match self.left.pop_front() {
            None => {}
            Some(Piece::Bytes(bytes)) => self.body.push_bytes(bytes),
            Some(Piece::Read(read)) => self.begin(*read)?,
            Some(Piece::Open(field, head)) => {
                self.open.push(Open {
                    field,
                    head,
                    gap: self.body.gap(),
                    len_before: self.body.encoded_len(),
                });
            }
            Some(Piece::Close) => {
                let Open { field, head, gap, len_before } = self.open.pop().expect("an operation has begun");
                let mut start = Vec::new();
                put_operation(field, &head, self.body.encoded_len() - len_before, &mut start);
                self.body.fill(gap, start.into());
            }
        }
        Ok(())
    }

    fn begin(&mut self, DeferredRead { request, changes, shape }: DeferredRead) -> mvcc::Result<()> {
        self.reads += 1;
        let copied_min = if request.keys_only { KEYS_COPIED_MIN } else { 0 };
        let copied_max = self.copied_max.saturating_sub(self.body.encoded_len()).max(copied_min);
        let mut read = RangeRead::new(self.view.clone(), request)?.deferring(copied_max);
        if let Some(changes) = changes {
            read = read.amid_txn(changes);
        }
        self.read = Some((if shape == Shape::Deleted { read.as_deleted() } else { read }, shape));
        Ok(())
    }
}

/// A compaction above this revision may drop what the reads find.
fn oldest_revision(view: &View, pieces: &VecDeque<Piece>) -> i64 {
    let revisions = pieces.iter().filter_map(|piece| match piece {
        Piece::Read(read) if read.request.revision > 0 => {
            Some(read.request.revision - i64::from(read.changes.is_some()))
        }
        _ => None,
    });
    revisions.min().unwrap_or(view.revision())
}

/// A few keys take less memory as they are than packed.
const KEYS_COPIED_MIN: usize = 16 << 10;
