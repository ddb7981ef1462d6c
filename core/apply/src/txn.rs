//! Txn in the Raft log, in three passes that can each pause: permissions of all operations, compares and checks along the
//! taken path, then its operations. Nothing can fail after the first change.

use crate::answer::{Refusal, put_bytes, put_inner_header};
use crate::compare::{CompareRead, compare_on};
use crate::deletion::RangeDeletion;
use crate::flat_txn::Op;
use crate::put::{put_body, to_put};
use crate::response::{Gap, Shape, put_operation};
use crate::steps::{Outcome, Step};
use crate::txn_access::TxnAccess;
use mvcc::{KeyRange, RangeRead, View};
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::etcdserverpb::{PutRequest, RangeRequest};

/// A transaction in progress.
pub(crate) struct Txn {
    ops: Vec<Op>,
    /// The operation that `pass` has reached.
    at: usize,
    pass: Pass,
    verdict: Verdict,
}

#[expect(clippy::large_enum_variant, reason = "there is one, inside the boxed entry in progress")]
enum Pass {
    Authorize(TxnAccess),
    /// `reads` is for the metrics.
    Choose {
        compare: Option<CompareRead>,
        reads: u64,
    },
    Execute(Execution),
}

impl Pass {
    const CHOOSE: Self = Self::Choose { compare: None, reads: 0 };
}

/// Whether a failed check of an outermost range rejects the transaction; see [`crate::range_guard`].
pub(crate) struct OuterRanges {
    /// The cluster version applies the writes regardless.
    pub are_ignored: bool,
    /// The proposer has added guards, which reject the transaction then too.
    pub is_guarded: bool,
}

/// What the checks have found.
struct Verdict {
    ranges: OuterRanges,
    /// The first failed check.
    outcome: Outcome,
    /// Whether a failed check prevents the writes too, and not only the response.
    is_rejected: bool,
}

impl Verdict {
    fn note(&mut self, op: &Op, checked: Outcome, is_guarded: bool) {
        let is_ignored =
            self.ranges.are_ignored && !is_guarded && matches!(op, Op::Range { is_nested: false, .. });
        self.is_rejected |= checked.is_err() && !is_ignored;
        self.outcome = self.outcome.and(checked);
    }
}

impl Txn {
    /// Without `access`, no permissions are checked.
    #[inline]
    pub fn new(ops: Vec<Op>, access: Option<TxnAccess>, ranges: OuterRanges) -> Self {
        let verdict = Verdict { ranges, outcome: Ok(()), is_rejected: false };
        Self { ops, at: 0, pass: access.map_or(Pass::CHOOSE, Pass::Authorize), verdict }
    }

    /// All that it has written or may still write; `None` before its path is chosen.
    pub fn written(&self) -> Option<impl Iterator<Item = KeyRange>> {
        let Pass::Execute(execution) = &self.pass else { return None };
        Some(execution.written.iter().cloned().chain(self.ops[self.at..].iter().filter_map(written_by)))
    }

    /// Continues until the step's budget is spent; returns the outcome at the end.
    pub fn advance(&mut self, step: &mut Step<'_>) -> mvcc::Result<Option<Outcome>> {
        let Self { ops, at, pass, verdict } = self;
        if let Pass::Authorize(access) = pass {
            while let Some(op) = ops.get(*at) {
                if step.budget.is_spent() {
                    return Ok(None);
                }
                // Without checks in nested transactions, a guard does not make Go members check permissions.
                let is_guarded = verdict.ranges.is_guarded && access.checks_nested;
                verdict.note(op, authorize(op, access, step), is_guarded);
                if verdict.is_rejected {
                    return Ok(Some(verdict.outcome));
                }
                *at += 1;
            }
            (*pass, *at) = (Pass::CHOOSE, 0);
        }
        if let Pass::Choose { compare, reads } = pass {
            let before = step.txn.view();
            while let Some(op) = ops.get_mut(*at) {
                if step.budget.is_spent() {
                    return Ok(None);
                }
                if let Op::If { compares, succeeded, .. } = op {
                    let left = compares.len();
                    let holds = compare_on(&before, compares, compare, &mut step.budget)?;
                    *reads += (left - compares.len()) as u64;
                    let Some(holds) = holds else { return Ok(None) };
                    (*succeeded, *compare) = (holds, None);
                } else if !verdict.is_rejected {
                    verdict.note(op, check(op, &before, step, reads), verdict.ranges.is_guarded);
                }
                step.budget.spend(1, 0);
                *at = op.next(*at);
            }
            step.txn.count_reads_before(*reads);
            if verdict.is_rejected {
                return Ok(Some(verdict.outcome));
            }
            (*pass, *at) = (Pass::Execute(Execution::default()), 0);
        }
        let Pass::Execute(execution) = pass else { unreachable!("the other passes have ended") };
        step.has_waiting_client &= verdict.outcome.is_ok();
        while execution.finish_operation(step)? {
            let Some(op) = ops.get_mut(*at) else { return Ok(Some(verdict.outcome)) };
            if step.budget.is_spent() {
                break;
            }
            let is_outermost = *at == 0;
            *at = op.next(*at);
            execution.begin_operation(std::mem::replace(op, Op::Empty), is_outermost, step)?;
        }
        Ok(None)
    }
}

fn written_by(op: &Op) -> Option<KeyRange> {
    match op {
        Op::Put(put) => Some(KeyRange::Single(put.key.clone())),
        Op::Delete(delete) => Some(KeyRange::new(&delete.key, &delete.range_end)),
        _ => None,
    }
}

fn authorize(op: &Op, access: &mut TxnAccess, step: &mut Step<'_>) -> Outcome {
    let lookups = match op {
        Op::If { compares, .. } => compares.len(),
        Op::Put(put) if put.lease != 0 => {
            step.leases.attached().read(types::LeaseId(put.lease), |keys| keys.len().min(LEASE_CHECK_KEYS))
        }
        _ => 0,
    };
    step.budget.spend(1 + lookups, 0);
    access.check(op, step.auth, step.leases)
}

/// What checking the keys of a large lease counts as: it takes one lookup for each permission that they fall under.
const LEASE_CHECK_KEYS: usize = 100;

/// Checks an operation of the taken path against the state before the transaction.
fn check(op: &Op, before: &View, step: &Step<'_>, reads: &mut u64) -> Outcome {
    match op {
        Op::Range { request, .. } => check_range_revision(before, request.revision),
        Op::Put(put) if put.lease != 0 && !step.leases.contains(put.lease) => Err(Refusal::LeaseNotFound),
        Op::Put(put) => {
            let needs_key = put.ignore_value || put.ignore_lease;
            *reads += u64::from(needs_key || put.prev_kv);
            if needs_key && before.find(&put.key).is_none() { Err(Refusal::KeyNotFound) } else { Ok(()) }
        }
        _ => Ok(()),
    }
}

/// Whether a range inside a transaction can be read at `revision`.
pub(crate) fn check_range_revision(before: &View, revision: i64) -> Outcome {
    if revision > before.revision() {
        return Err(Refusal::FutureRevision);
    }
    // Unlike a plain range, a negative revision is compared too.
    if revision != 0 && revision < before.compact_revision() { Err(Refusal::Compacted) } else { Ok(()) }
}

/// Appends field 2 of a `TxnResponse`.
pub(crate) fn put_succeeded(succeeded: bool, body: &mut Vec<u8>) {
    if succeeded {
        encode_key(2, WireType::Varint, body);
        encode_varint(1, body);
    }
}

/// Runs the operations of the taken path and writes their responses.
#[derive(Default)]
struct Execution {
    running: Option<Running>,
    /// Where the responses of the open nested transactions start.
    nested: Vec<Gap>,
    written: Vec<KeyRange>,
}

/// An operation that may take several steps.
enum Running {
    Range(Box<RangeRead>),
    Delete(Box<RangeDeletion>),
}

impl Execution {
    fn begin_operation(&mut self, op: Op, is_outermost: bool, step: &mut Step<'_>) -> mvcc::Result<()> {
        step.budget.spend(1, 0);
        self.written.extend(written_by(&op));
        match op {
            Op::If { succeeded, .. } => {
                if !is_outermost {
                    self.nested.push(step.response.gap());
                    // The header of a nested transaction is present and empty.
                    put_bytes(1, &[], step.response.tail());
                }
                put_succeeded(succeeded, step.response.tail());
            }
            Op::Else { .. } => {}
            Op::End => {
                self.nested.pop().into_iter().for_each(|gap| step.response.close_operation(gap, 4, &[]))
            }
            Op::Range { request, .. } if step.defers(&request.range_end) => {
                let read = step.deferred_read(request, Shape::Range);
                step.response.defer_operation(1, step.txn.revision(), read);
            }
            Op::Range { request, .. } if step.wants_kvs() => {
                self.running = Some(Running::Range(Box::new(step.txn.begin_range(request)?)));
            }
            Op::Range { .. } => put_operation(1, &[], 0, step.response.tail()),
            Op::Put(request) => put(request, step)?,
            Op::Delete(request) => {
                self.running = Some(Running::Delete(Box::new(RangeDeletion::in_txn(request))))
            }
            Op::Empty => put_bytes(3, &[], step.response.tail()),
        }
        Ok(())
    }

    /// Continues the operation that was begun last; returns whether it is done.
    fn finish_operation(&mut self, step: &mut Step<'_>) -> mvcc::Result<bool> {
        match &mut self.running {
            None => {}
            Some(Running::Range(read)) => {
                let Some(range) = read.advance(&mut step.budget)? else { return Ok(false) };
                let mut header = Vec::new();
                put_inner_header(step.txn.revision(), &mut header);
                put_operation(1, &header, range.encoded_len(), step.response.tail());
                step.response.put_range(range);
            }
            Some(Running::Delete(deletion)) => {
                let is_done = deletion.advance(step)?;
                if !is_done {
                    return Ok(false);
                }
            }
        }
        self.running = None;
        Ok(true)
    }
}

fn put(request: PutRequest, step: &mut Step<'_>) -> mvcc::Result<()> {
    let key = request.key.clone();
    step.receipt.iter_mut().for_each(|receipt| receipt.put.push(&key));
    let mut put = to_put(request);
    let previous = (put.wants_previous && step.defers(&[])).then(|| {
        step.deferred_read(RangeRequest { key: key.clone(), ..Default::default() }, Shape::Replaced)
    });
    put.wants_previous &= step.wants_kvs() && previous.is_none();
    if (put.keeps_value || put.keeps_lease) && step.txn.find(&key).is_none() {
        // Deleted earlier in this transaction: there is nothing left to keep.
        put.keeps_value = false;
        put.keeps_lease = false;
    }
    let done = step.txn.put_within(put, &mut step.budget)?;
    step.leases.attach(&key, done.lease);
    if let Some(previous) = previous {
        step.response.defer_operation(2, step.txn.revision(), previous);
        return Ok(());
    }
    let mut message = Vec::new();
    put_inner_header(step.txn.revision(), &mut message);
    put_body(done.previous.as_ref(), &mut message);
    put_operation(2, &message, 0, step.response.tail());
    Ok(())
}
