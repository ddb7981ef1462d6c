//! The key-values that a Raft log can have stored.

use crate::entry::{Payload, decode_payload};
use prost::Message as _;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, TxnRequest};
use proto::mvccpb::KeyValue;
use proto::raftpb::Entry;
use std::collections::BTreeSet;

/// The key and value of each put in some entries, whether or not it took effect.
#[derive(Default)]
pub struct Written(BTreeSet<(bytes::Bytes, bytes::Bytes)>);

impl Written {
    /// Collects the puts of `entries`.
    pub fn by<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> Self {
        let mut written = Self::default();
        for entry in entries {
            if let Ok(Payload::Request(request)) = decode_payload(entry) {
                request.put.iter().for_each(|put| written.add_put(put));
                request.txn.iter().for_each(|txn| written.add_txn(txn));
            }
        }
        written
    }

    /// Whether `record`, a value of the bucket `key`, is a key-value that none of the puts has written. A tombstone is none.
    pub fn lacks(&self, record: &[u8]) -> bool {
        KeyValue::decode(record).is_ok_and(|it| it.version > 0 && !self.0.contains(&(it.key, it.value)))
    }

    fn add_put(&mut self, put: &PutRequest) {
        self.0.insert((put.key.clone(), put.value.clone()));
    }

    fn add_txn(&mut self, txn: &TxnRequest) {
        for request in txn.success.iter().chain(&txn.failure).flat_map(|op| &op.request) {
            match request {
                Request::RequestPut(put) => self.add_put(put),
                Request::RequestTxn(txn) => self.add_txn(txn),
                _ => {}
            }
        }
    }
}
