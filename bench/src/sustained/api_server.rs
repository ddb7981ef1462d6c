//! The RPCs of one simulated kube-apiserver, apart from lists.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseGrantResponse, PutRequest, RangeRequest,
    RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::sync::Mutex;

use super::Clock;
use super::check::{Change, Event};
use super::endpoints::{Endpoints, RANGE, TXN};
use super::workload::{EVENTS, Name, Prefix};
use crate::client::Client;
use crate::objects::operation;

pub(super) struct ApiServer {
    pub(super) endpoints: Endpoints,
    pub(super) resumed_watches: Cell<usize>,
    clock: Clock,
    /// The lease for events, and until when it is reused.
    lease: Mutex<Option<(i64, Duration)>>,
}

impl ApiServer {
    pub(super) fn new(endpoints: Endpoints, clock: Clock) -> ApiServer {
        ApiServer { endpoints, resumed_watches: Cell::new(0), clock, lease: Mutex::new(None) }
    }

    /// Returns the revision of the change. It is unknown for a delete whose response was lost.
    pub(super) async fn write(&self, change: Change) -> anyhow::Result<Option<i64>> {
        let value = (!change.is_delete).then(|| change.name.value(change.previous));
        let mut attempts = 0;
        let attempt = async |client: &Client| {
            attempts += 1;
            let lease = if change.name.resource == EVENTS { self.lease(client).await? } else { 0 };
            client.unary(TXN, &guarded(change, value.clone(), lease)).await
        };
        let response: TxnResponse = self.endpoints.retry(attempt).await?;
        if response.succeeded {
            return Ok(Some(response.header.context("a response without a header")?.revision));
        }
        ensure!(attempts > 1, "the guard failed although the object has one writer");
        earlier_attempt(&response, value.as_ref())
    }

    pub(super) async fn get(&self, name: Name) -> anyhow::Result<RangeResponse> {
        self.endpoints.unary(RANGE, &RangeRequest { key: name.key(), ..RangeRequest::default() }).await
    }

    pub(super) async fn count(&self, resource: usize) -> anyhow::Result<RangeResponse> {
        let (key, range_end) = Prefix::all(resource).range();
        self.endpoints
            .unary(RANGE, &RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() })
            .await
    }

    /// Delivers the events after `revision`, and resumes after a disconnect. Returns only with an error.
    pub(super) async fn watch(
        &self,
        resource: usize,
        mut revision: i64,
        deliver: impl Fn(Event),
    ) -> anyhow::Result<()> {
        loop {
            let (key, range_end) = Prefix::all(resource).range();
            let create = WatchCreateRequest {
                key,
                range_end,
                start_revision: revision + 1,
                prev_kv: true,
                progress_notify: true,
                ..WatchCreateRequest::default()
            };
            let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
            let open = async |client: &Client| {
                let mut stream = client.open("etcdserverpb.Watch/Watch").await?;
                stream.send(&request)?;
                let response: WatchResponse = stream.next().await?.context("the watch was rejected")?;
                ensure!(response.created && !response.canceled, "the watch was not created: {response:?}");
                Ok(stream)
            };
            let mut stream = self.endpoints.retry(open).await?;
            while let Ok(Some(response)) = stream.next::<WatchResponse>().await {
                ensure!(!response.canceled, "the server canceled a watch: {response:?}");
                for event in &response.events {
                    let event = Event::parse(resource, event)?;
                    revision = event.revision;
                    deliver(event);
                }
            }
            self.resumed_watches.update(|count| count + 1);
        }
    }

    /// Holds the lock during a grant, as kube-apiserver's lease manager does.
    async fn lease(&self, client: &Client) -> anyhow::Result<i64> {
        let mut lease = self.lease.lock().await;
        let now = self.clock.now();
        if let Some((id, _)) = lease.filter(|(_, until)| now < *until) {
            return Ok(id);
        }
        let request = LeaseGrantRequest { ttl: self.clock.lease_ttl().as_secs().cast_signed(), id: 0 };
        let granted: LeaseGrantResponse = client.unary("etcdserverpb.Lease/LeaseGrant", &request).await?;
        *lease = Some((granted.id, now + self.clock.lease_reuse()));
        Ok(granted.id)
    }
}

/// Puts `value`, or deletes without one, if the object is unchanged. Otherwise reads it.
fn guarded(change: Change, value: Option<Bytes>, lease: i64) -> TxnRequest {
    let key = change.name.key();
    let compare = Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(change.previous)),
        ..Compare::default()
    };
    let read = Request::RequestRange(RangeRequest { key: key.clone(), ..RangeRequest::default() });
    let write = match value {
        Some(value) => Request::RequestPut(PutRequest { key, value, lease, ..PutRequest::default() }),
        None => Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }),
    };
    TxnRequest { compare: vec![compare], success: vec![operation(write)], failure: vec![operation(read)] }
}

/// Checks that a retry's guard failed because an earlier attempt was applied, and returns the revision of its put.
fn earlier_attempt(response: &TxnResponse, value: Option<&Bytes>) -> anyhow::Result<Option<i64>> {
    let Some(Response::ResponseRange(read)) = response.responses.first().and_then(|it| it.response.as_ref())
    else {
        bail!("the else branch returned no range");
    };
    let stored = read.kvs.first();
    ensure!(stored.map(|kv| &kv.value) == value, "the guard failed and the write was not applied");
    Ok(stored.map(|kv| kv.mod_revision))
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::ResponseOp;
    use proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn a_failed_guard_counts_only_if_the_write_is_stored() {
        let check = |stored: Option<&'static str>, written: Option<&'static str>| {
            let kv =
                stored.map(|value| KeyValue { value: value.into(), mod_revision: 7, ..KeyValue::default() });
            let read = RangeResponse { kvs: Vec::from_iter(kv), ..RangeResponse::default() };
            let responses = vec![ResponseOp { response: Some(Response::ResponseRange(read)) }];
            let response = TxnResponse { responses, ..TxnResponse::default() };
            earlier_attempt(&response, written.map(Bytes::from).as_ref()).ok()
        };
        assert_eq!([check(Some("a"), Some("a")), check(None, None)], [Some(Some(7)), Some(None)]);
        assert_eq!([check(Some("a"), Some("b")), check(None, Some("b")), check(Some("a"), None)], [None; 3]);
    }
}
