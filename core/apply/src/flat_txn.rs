//! A transaction as a flat list of operations: apply can pause anywhere in it, and no nesting depth needs stack.

use crate::nested::TXN_LEVELS_MAX;
use crate::quota::put_cost;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

/// Each transaction is `If`, its success branch, `Else`, its failure branch, `End`.
#[derive(Debug)]
pub(crate) enum Op {
    /// `succeeded` is true until a compare fails.
    If {
        compares: std::vec::IntoIter<Compare>,
        succeeded: bool,
        else_at: usize,
    },
    Else {
        end_at: usize,
    },
    End,
    Range {
        request: RangeRequest,
        is_nested: bool,
    },
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    /// A `RequestOp` without a request.
    Empty,
}

impl Op {
    /// The position of the next operation on the taken path, if this one is `at`.
    pub fn next(&self, at: usize) -> usize {
        match self {
            Self::If { succeeded: false, else_at, .. } => else_at + 1,
            Self::Else { end_at } => *end_at,
            _ => at + 1,
        }
    }

    /// How many transactions are open after this operation, if `depth` were before.
    pub fn depth_after(&self, depth: usize) -> usize {
        match self {
            Self::If { .. } => depth + 1,
            Self::End => depth - 1,
            _ => depth,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct FlatTxn {
    pub ops: Vec<Op>,
    /// As [`crate::txn_cost`]; while the list is being built, the cost of the current branch.
    pub cost: u64,
    /// The transactions that have begun and not ended, outermost first.
    open: Vec<Open>,
}

#[derive(Debug)]
struct Open {
    /// Position of the `If` or `Else` that started the current branch.
    branch_at: usize,
    outer_cost: u64,
    success_cost: u64,
}

impl From<TxnRequest> for FlatTxn {
    fn from(request: TxnRequest) -> Self {
        let mut flat = Self::default();
        flat.ops.reserve_exact(3 + request.success.len() + request.failure.len());
        flat.push(RequestOp { request: Some(Request::RequestTxn(request)) });
        flat
    }
}

impl FlatTxn {
    /// Begins a transaction, and its success branch.
    pub fn begin(&mut self, compares: Vec<Compare>) {
        let outer_cost = std::mem::take(&mut self.cost);
        self.open.push(Open { branch_at: self.ops.len(), outer_cost, success_cost: 0 });
        self.ops.push(Op::If { compares: compares.into_iter(), succeeded: true, else_at: 0 });
    }

    /// Ends the success branch of the innermost open transaction or, the second time, the transaction.
    pub fn end_branch(&mut self) {
        let open = self.open.pop().expect("a transaction has begun");
        let here = self.ops.len();
        match &mut self.ops[open.branch_at] {
            Op::If { else_at, .. } => {
                *else_at = here;
                self.open.push(Open {
                    branch_at: here,
                    success_cost: std::mem::take(&mut self.cost),
                    ..open
                });
                self.ops.push(Op::Else { end_at: 0 });
            }
            start => {
                *start = Op::Else { end_at: here };
                self.cost = open.outer_cost + open.success_cost.max(self.cost);
                self.ops.push(Op::End);
            }
        }
    }

    /// Appends an operation to the current branch.
    pub fn push(&mut self, operation: RequestOp) {
        match operation.request {
            None => self.ops.push(Op::Empty),
            Some(Request::RequestRange(request)) => {
                self.ops.push(Op::Range { request, is_nested: self.open.len() > 1 });
            }
            Some(Request::RequestPut(put)) => {
                self.cost += put_cost(&put);
                self.ops.push(Op::Put(put));
            }
            Some(Request::RequestDeleteRange(delete)) => self.ops.push(Op::Delete(delete)),
            Some(Request::RequestTxn(TxnRequest { compare, success, failure })) => {
                self.begin(compare);
                for branch in [success, failure] {
                    branch.into_iter().for_each(|operation| self.push(operation));
                    self.end_branch();
                }
            }
        }
    }

    /// As [`crate::has_only_nested_puts`].
    pub fn has_only_nested_puts(&self) -> bool {
        let mut depth = 0;
        let is_outer_put = |op: &Op| {
            depth = op.depth_after(depth);
            depth == 1 && matches!(op, Op::Put(_))
        };
        self.cost > 0 && !self.ops.iter().any(is_outer_put)
    }

    /// The nested form, without the levels beyond [`TXN_LEVELS_MAX`].
    pub fn into_request(self) -> TxnRequest {
        // The current branch of each is collected in `failure`.
        let mut outer: Vec<TxnRequest> = Vec::new();
        let mut txn = TxnRequest::default();
        for op in self.ops {
            let request = match op {
                Op::If { compares, .. } => {
                    outer.push(std::mem::take(&mut txn));
                    txn.compare = compares.collect();
                    continue;
                }
                Op::Else { .. } => {
                    txn.success = std::mem::take(&mut txn.failure);
                    continue;
                }
                Op::End if outer.len() == 1 => break,
                Op::End => {
                    let inner = std::mem::replace(&mut txn, outer.pop().unwrap_or_default());
                    (outer.len() < TXN_LEVELS_MAX).then_some(Request::RequestTxn(inner))
                }
                Op::Range { request, .. } => Some(Request::RequestRange(request)),
                Op::Put(put) => Some(Request::RequestPut(put)),
                Op::Delete(delete) => Some(Request::RequestDeleteRange(delete)),
                Op::Empty => None,
            };
            txn.failure.push(RequestOp { request });
        }
        txn
    }
}
