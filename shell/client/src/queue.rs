//! The wait queue of locks and elections, as in Go's `concurrency` package. Each session creates the key `NAME/LEASE_ID`, and
//! the key with the lowest create revision holds the lock or leads.

use crate::client::Client;
use crate::error::{Error, Result};
use crate::method::{Method, repeatable};
use crate::session::Session;
use crate::watch::WithoutLeader;
use bytes::Bytes;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::mvccpb::event::EventType;

/// For idempotent transactions, which are safe to retry.
const TXN: Method = repeatable("/etcdserverpb.KV/Txn").needing_leader(true);

const DELETION_RETRY_PAUSE: std::time::Duration = std::time::Duration::from_secs(1);

/// The place of one session in a queue.
#[derive(Debug)]
pub(crate) struct QueuedKey<'a> {
    session: &'a Session,
    /// `NAME/`
    prefix: Bytes,
    key: Bytes,
    /// The revision that created the key; 0 while there is none.
    create_revision: i64,
}

impl<'a> QueuedKey<'a> {
    pub(crate) fn new(session: &'a Session, name: &[u8]) -> Self {
        let prefix = prefix(name);
        let key = [&prefix[..], format!("{:x}", session.lease()).as_bytes()].concat().into();
        Self { session, prefix, key, create_revision: 0 }
    }

    pub(crate) fn key(&self) -> &Bytes {
        &self.key
    }

    /// Enters the queue with `value`, or finds that the session is in it; returns the value that its key has.
    pub(crate) async fn enter(&mut self, value: &Bytes) -> Result<Bytes> {
        let put = pb::PutRequest {
            key: self.key.clone(),
            value: value.clone(),
            lease: self.session.lease(),
            ..Default::default()
        };
        let get = pb::RangeRequest { key: self.key.clone(), ..Default::default() };
        let request = pb::TxnRequest {
            compare: vec![self.was_created_at(0)],
            success: vec![op(Request::RequestPut(put))],
            failure: vec![op(Request::RequestRange(get))],
        };
        let response: pb::TxnResponse = self.session.client().call(TXN, request).await?;
        let found = response.responses.into_iter().find_map(|op| match op.response {
            Some(Response::ResponseRange(range)) => range.kvs.into_iter().next(),
            _ => None,
        });
        match found {
            Some(kv) => {
                self.create_revision = kv.create_revision;
                Ok(kv.value)
            }
            None => {
                self.create_revision = response.header.unwrap_or_default().revision;
                Ok(value.clone())
            }
        }
    }

    /// Waits until the session is first in the queue. Returns the header of the response that confirmed it.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session has lost its place.
    pub(crate) async fn wait(&self) -> Result<pb::ResponseHeader> {
        tokio::select! {
            turn = self.wait_for_turn() => turn,
            () = self.session.expired() => Err(Error::SessionExpired),
        }
    }

    async fn wait_for_turn(&self) -> Result<pb::ResponseHeader> {
        let client = self.session.client();
        while let Some((key, revision)) = self.one_ahead().await? {
            wait_for_deletion(client, key, revision + 1).await?;
        }
        // The lease may have expired during the wait, so check that the session's key still exists.
        let own = client.range(pb::RangeRequest { key: self.key.clone(), ..Default::default() }).await?;
        let is_there = own.kvs.first().is_some_and(|kv| kv.create_revision == self.create_revision);
        if is_there { Ok(own.header.unwrap_or_default()) } else { Err(Error::SessionExpired) }
    }

    /// Returns the key just ahead of this session's in the queue, and the revision of that read.
    async fn one_ahead(&self) -> Result<Option<(Bytes, i64)>> {
        let request = pb::RangeRequest {
            max_create_revision: self.create_revision - 1,
            ..by_age(&self.prefix, SortOrder::Descend)
        };
        let response = self.session.client().range(request).await?;
        let revision = response.header.unwrap_or_default().revision;
        Ok(response.kvs.into_iter().next().map(|kv| (kv.key, revision)))
    }

    /// Waits until the key that entered the queue is gone. Errors prove nothing, and are retried.
    pub(crate) async fn deleted(&self) {
        loop {
            let gone = async {
                while let Some(revision) = self.seen_at().await? {
                    wait_for_deletion(self.session.client(), self.key.clone(), revision + 1).await?;
                }
                Ok::<_, Error>(())
            };
            if gone.await.is_ok() {
                return;
            }
            tokio::time::sleep(DELETION_RETRY_PAUSE).await;
        }
    }

    /// The current revision, if the key that entered the queue still exists.
    pub(crate) async fn seen_at(&self) -> Result<Option<i64>> {
        let request = pb::RangeRequest { key: self.key.clone(), ..Default::default() };
        let own = self.session.client().range(request).await?;
        let is_there = own.kvs.first().is_some_and(|kv| kv.create_revision == self.create_revision);
        Ok(is_there.then(|| own.header.unwrap_or_default().revision))
    }

    /// Sets the value of the session's key. Returns false, without writing, if the key was deleted since it entered the queue.
    pub(crate) async fn set_value(&self, value: &Bytes) -> Result<bool> {
        let put = pb::PutRequest {
            key: self.key.clone(),
            value: value.clone(),
            lease: self.session.lease(),
            ..Default::default()
        };
        let request = pb::TxnRequest {
            compare: vec![self.was_created_at(self.create_revision)],
            success: vec![op(Request::RequestPut(put))],
            failure: Vec::new(),
        };
        Ok(self.create_revision != 0 && self.session.client().txn(request).await?.succeeded)
    }

    /// Leaves the queue, wherever in it the session is.
    pub(crate) async fn leave(&mut self) -> Result<()> {
        let request = pb::DeleteRangeRequest { key: self.key.clone(), ..Default::default() };
        if self.create_revision == 0 {
            // An `enter` without a response may have created the key.
            return self.session.client().delete_range(request).await.map(drop);
        }
        // An attempt that timed out may be applied after the session has entered again under the same key.
        let request = pb::TxnRequest {
            compare: vec![self.was_created_at(self.create_revision)],
            success: vec![op(Request::RequestDeleteRange(request))],
            failure: Vec::new(),
        };
        let _: pb::TxnResponse = self.session.client().call(TXN, request).await?;
        self.create_revision = 0;
        Ok(())
    }

    fn was_created_at(&self, revision: i64) -> pb::Compare {
        pb::Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: self.key.clone(),
            range_end: Bytes::new(),
            target_union: Some(TargetUnion::CreateRevision(revision)),
        }
    }
}

/// Returns `NAME/`, the prefix of a queue's keys.
pub(crate) fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// Returns the `range_end` for `prefix`, which must end in a slash.
pub(crate) fn prefix_end(prefix: &Bytes) -> Bytes {
    [&prefix[..prefix.len() - 1], b"0"].concat().into()
}

/// Builds a request for the oldest or the newest key of a queue.
pub(crate) fn by_age(prefix: &Bytes, order: SortOrder) -> pb::RangeRequest {
    pb::RangeRequest {
        key: prefix.clone(),
        range_end: prefix_end(prefix),
        limit: 1,
        sort_order: order.into(),
        sort_target: SortTarget::Create.into(),
        ..Default::default()
    }
}

/// Waits until `key` is deleted at `revision` or later. It also returns after a compaction, so the caller must read again.
async fn wait_for_deletion(client: &Client, key: Bytes, revision: i64) -> Result<()> {
    let request = pb::WatchCreateRequest {
        key,
        start_revision: revision,
        filters: vec![FilterType::Noput.into()],
        ..Default::default()
    };
    let deleted = async {
        let mut watcher = client.watch(request, WithoutLeader::Retry).await?;
        while watcher.next().await?.events.iter().all(|event| event.r#type() != EventType::Delete) {}
        Ok(())
    };
    match deleted.await {
        // The delete event may have been compacted.
        Err(Error::WatchCanceled { compact_revision, .. }) if compact_revision != 0 => Ok(()),
        outcome => outcome,
    }
}

fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}
