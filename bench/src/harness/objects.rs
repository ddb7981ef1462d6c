//! Objects as Kubernetes keeps them: each change is a transaction that succeeds only on the revision that was read last.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, ensure};
use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, TxnResponse};

use crate::harness::requests::{has_mod_revision, operation};

/// One object, and what its only writer knows of it.
#[derive(Debug)]
pub(crate) struct Object {
    key: Bytes,
    /// 0 while there is none.
    mod_revision: i64,
    /// Since its creation.
    updates: u32,
}

impl Object {
    /// One that nobody else has, not created yet.
    pub(crate) fn new() -> Object {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        Object {
            key: format!("/registry/pods/default/bench-{number:08}").into(),
            mod_revision: 0,
            updates: 0,
        }
    }

    /// Creates it, updates it with `value`, or deletes it.
    pub(crate) fn next_change(&self, value: Bytes) -> TxnRequest {
        let key = self.key.clone();
        let compare = has_mod_revision(key.clone(), self.mod_revision);
        let change = if self.updates < UPDATES {
            Request::RequestPut(PutRequest { key: key.clone(), value, ..PutRequest::default() })
        } else {
            Request::RequestDeleteRange(DeleteRangeRequest {
                key: key.clone(),
                ..DeleteRangeRequest::default()
            })
        };
        let read = Request::RequestRange(RangeRequest { key, ..RangeRequest::default() });
        TxnRequest {
            compare: vec![compare],
            success: vec![operation(change)],
            failure: vec![operation(read)],
        }
    }

    /// Takes the answer to that.
    pub(crate) fn changed(&mut self, answer: &TxnResponse) -> anyhow::Result<()> {
        ensure!(answer.succeeded, "somebody else has changed an object");
        let revision = answer.header.as_ref().context("an answer without header")?.revision;
        let is_deleted = self.updates == UPDATES;
        (self.mod_revision, self.updates) = if is_deleted { (0, 0) } else { (revision, self.updates + 1) };
        Ok(())
    }
}

/// Puts in the life of an object, the one that creates it included.
const UPDATES: u32 = 9;
