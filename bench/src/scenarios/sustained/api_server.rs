//! The RPCs of one simulated kube-apiserver, apart from lists.

use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseGrantResponse, PutRequest, RangeRequest, RangeResponse,
    TxnRequest, TxnResponse, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use tokio::sync::Mutex;

use super::cache::Cache;
use super::check::{Change, Event, has_prev_kv};
use super::clock::Clock;
use super::endpoints::{Endpoints, RANGE, TXN};
use super::workload::{EVENTS, Name, Prefix, RESOURCES};
use crate::harness::client::{Client, Stream};
use crate::harness::requests::{has_mod_revision, operation};

pub(super) struct ApiServer {
    pub(super) endpoints: Endpoints,
    pub(super) resumed_watches: Cell<usize>,
    pub(super) progress_requests: Cell<usize>,
    /// Gets that were sent to etcd because the cache lagged.
    pub(super) cache_timeouts: Cell<usize>,
    /// By resource. That of [`EVENTS`] serves no reads, and only checks the watch.
    pub(super) caches: [Cache; RESOURCES.len()],
    clock: Clock,
    /// The lease for events, and until when it is reused.
    lease: Mutex<Option<(i64, Duration)>>,
}

/// The revisions of the newest writes that were acknowledged before a read began.
#[derive(Clone, Copy)]
pub(super) struct Acknowledged {
    pub(super) of_any_resource: i64,
    /// 0 if the read's resource has not been written since the start.
    pub(super) of_its_resource: i64,
}

impl ApiServer {
    /// The caches start with the `loaded` objects, at `revision`.
    pub(super) fn new(
        endpoints: Endpoints,
        clock: Clock,
        loaded: &Rc<HashMap<Name, i64>>,
        revision: i64,
    ) -> ApiServer {
        ApiServer {
            endpoints,
            resumed_watches: Cell::new(0),
            progress_requests: Cell::new(0),
            cache_timeouts: Cell::new(0),
            caches: std::array::from_fn(|resource| Cache::new(resource, loaded.clone(), revision)),
            clock,
            lease: Mutex::new(None),
        }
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
        earlier_attempt(&self.get_from_etcd(change.name.key()).await?, value.as_ref())
    }

    /// A consistent get: from the cache, or from etcd if the cache lags.
    pub(super) async fn get(&self, name: Name, acknowledged: Acknowledged) -> anyhow::Result<()> {
        if !self.refresh(name.resource, acknowledged).await? {
            self.cache_timeouts.update(|count| count + 1);
            fresh_revision(&self.get_from_etcd(name.key()).await?, acknowledged)?;
        }
        Ok(())
    }

    /// Reads the current revision, with a get of the resource's prefix, and returns whether the cache reaches it in time.
    pub(super) async fn refresh(&self, resource: usize, acknowledged: Acknowledged) -> anyhow::Result<bool> {
        let (cache, path) = (&self.caches[resource], Prefix::all(resource).path());
        let revision = fresh_revision(&self.get_from_etcd(path.into()).await?, acknowledged)?;
        if !cache.reaches(revision).await {
            return Ok(false);
        }
        cache.check_has(acknowledged.of_its_resource).map(|()| true)
    }

    async fn get_from_etcd(&self, key: Bytes) -> anyhow::Result<RangeResponse> {
        self.endpoints.unary(RANGE, &RangeRequest { key, ..RangeRequest::default() }).await
    }

    pub(super) async fn count(&self, resource: usize) -> anyhow::Result<RangeResponse> {
        let (key, range_end) = Prefix::all(resource).range();
        self.endpoints
            .unary(RANGE, &RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() })
            .await
    }

    /// Feeds the resource's cache from a stream of its own, and resumes after a disconnect. Returns only with an error.
    pub(super) async fn watch(&self, resource: usize, deliver: impl Fn(Vec<Event>)) -> anyhow::Result<()> {
        let cache = &self.caches[resource];
        loop {
            let (key, range_end) = Prefix::all(resource).range();
            let create = WatchCreateRequest {
                key,
                range_end,
                start_revision: cache.revision() + 1,
                prev_kv: has_prev_kv(resource),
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
            while let Some(response) = self.next_response(&mut stream, cache).await {
                ensure!(!response.canceled, "the server canceled a watch: {response:?}");
                deliver(cache.apply(&response)?);
            }
            self.resumed_watches.update(|count| count + 1);
        }
    }

    /// Requests progress meanwhile, if reads wait for the cache. Returns `None` after a disconnect.
    async fn next_response(&self, stream: &mut Stream, cache: &Cache) -> Option<WatchResponse> {
        let request =
            WatchRequest { request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})) };
        loop {
            tokio::select! {
                biased;
                () = cache.progress_request_due() => stream.send(&request).ok()?,
                response = stream.next() => return response.ok()?,
            }
            self.progress_requests.update(|count| count + 1);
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

/// The revision of a linearizable read, which must not be older than an acknowledged write.
fn fresh_revision(response: &RangeResponse, acknowledged: Acknowledged) -> anyhow::Result<i64> {
    let revision = response.header.as_ref().context("a response without a header")?.revision;
    let written = acknowledged.of_any_resource;
    ensure!(
        revision >= written,
        "stale read: revision {revision}, after a write at {written} was acknowledged"
    );
    Ok(revision)
}

/// Puts `value`, or deletes without one, if the object is unchanged. kube-apiserver resolves a conflict from its cache, so
/// there is no else branch.
fn guarded(change: Change, value: Option<Bytes>, lease: i64) -> TxnRequest {
    let key = change.name.key();
    let compare = has_mod_revision(key.clone(), change.previous);
    let write = match value {
        Some(value) => Request::RequestPut(PutRequest { key, value, lease, ..PutRequest::default() }),
        None => Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }),
    };
    TxnRequest { compare: vec![compare], success: vec![operation(write)], failure: Vec::new() }
}

/// Checks that a retry's guard failed because an earlier attempt was applied, and returns the revision of its put.
fn earlier_attempt(read: &RangeResponse, value: Option<&Bytes>) -> anyhow::Result<Option<i64>> {
    let stored = read.kvs.first();
    ensure!(stored.map(|kv| &kv.value) == value, "the guard failed and the write was not applied");
    Ok(stored.map(|kv| kv.mod_revision))
}

#[cfg(test)]
mod tests {
    use proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn a_failed_guard_counts_only_if_the_write_is_stored() {
        let check = |stored: Option<&'static str>, written: Option<&'static str>| {
            let kv =
                stored.map(|value| KeyValue { value: value.into(), mod_revision: 7, ..KeyValue::default() });
            let read = RangeResponse { kvs: Vec::from_iter(kv), ..RangeResponse::default() };
            earlier_attempt(&read, written.map(Bytes::from).as_ref()).ok()
        };
        assert_eq!([check(Some("a"), Some("a")), check(None, None)], [Some(Some(7)), Some(None)]);
        assert_eq!([check(Some("a"), Some("b")), check(None, Some("b")), check(Some("a"), None)], [None; 3]);
    }
}
