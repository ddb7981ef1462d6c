//! The field `ranges`: the keys that a request names.

use crate::audit::fields::Fields;
use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

/// Further operations of a transaction are only counted, unless [`Ranges::lists_all_writes`].
const LINE_BYTES_MAX: usize = 64 << 10;

/// The branches that a transaction took: a `TxnResponse` without its keys and values.
#[derive(Message)]
pub(crate) struct Branches {
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    pub operations: Vec<Operation>,
}

#[derive(Message)]
pub(crate) struct Operation {
    #[prost(message, optional, tag = "4")]
    nested: Option<Branches>,
}

/// Writes the list, and ends it when it is dropped.
pub(crate) struct Ranges<'a> {
    fields: &'a mut Fields,
    is_empty: bool,
    omitted: u64,
    /// Whether the next operations are in a branch that may not have run.
    is_conditional: bool,
    /// Padding must not hide a change. The size of the request still bounds the line.
    pub lists_all_writes: bool,
}

impl<'a> Ranges<'a> {
    pub fn of(fields: &'a mut Fields) -> Self {
        fields.name("ranges").raw("[");
        Self { fields, is_empty: true, omitted: 0, is_conditional: false, lists_all_writes: false }
    }

    /// `revision` is 0 unless the operation reads history.
    pub fn add(&mut self, op: &'static str, key: &[u8], end: &[u8], lease: i64, revision: i64) {
        self.fields.note_range(key, end);
        let is_needed = self.lists_all_writes && matches!(op, "put" | "delete");
        if self.fields.as_str().len() > LINE_BYTES_MAX && !is_needed {
            self.omitted += 1;
            return;
        }
        let start = if std::mem::take(&mut self.is_empty) { "{\"op\":\"" } else { ",{\"op\":\"" };
        self.fields.raw(start).raw(op).raw("\"").text("key", key).nonempty("end", end).lease(lease);
        if revision > 0 {
            self.fields.plain("from_revision", revision);
        }
        self.fields.flag("conditional", self.is_conditional).raw("}");
    }

    pub fn range(&mut self, range: &RangeRequest) {
        self.add("get", &range.key, &range.range_end, 0, range.revision);
    }

    pub fn put(&mut self, put: &PutRequest) {
        self.add("put", &put.key, &[], put.lease, 0);
    }

    pub fn delete(&mut self, delete: &DeleteRangeRequest) {
        self.add("delete", &delete.key, &delete.range_end, 0, 0);
    }

    /// The compares and the branch that was `taken`, or both branches if that is not known. Decoding has bounded the depth.
    pub fn txn(&mut self, txn: &TxnRequest, taken: Option<&Branches>) {
        for compare in &txn.compare {
            self.add("compare", &compare.key, &compare.range_end, 0, 0);
        }
        if let Some(taken) = taken {
            return self.branch(if taken.succeeded { &txn.success } else { &txn.failure }, &taken.operations);
        }
        let outer = std::mem::replace(&mut self.is_conditional, true);
        self.branch(&txn.success, &[]);
        self.branch(&txn.failure, &[]);
        self.is_conditional = outer;
    }

    fn branch(&mut self, requests: &[RequestOp], responses: &[Operation]) {
        for (position, operation) in requests.iter().enumerate() {
            match &operation.request {
                Some(Request::RequestRange(range)) => self.range(range),
                Some(Request::RequestPut(put)) => self.put(put),
                Some(Request::RequestDeleteRange(delete)) => self.delete(delete),
                Some(Request::RequestTxn(txn)) => {
                    self.txn(txn, responses.get(position).and_then(|response| response.nested.as_ref()));
                }
                None => {}
            }
        }
    }
}

impl Drop for Ranges<'_> {
    fn drop(&mut self) {
        self.fields.raw("]");
        if self.omitted > 0 {
            self.fields.plain("ranges_omitted", self.omitted);
        }
    }
}
