//! Shapes of the KV service, and the keys that all shapes use.

use anyhow::{Context, ensure};
use bytes::Bytes;
use grpc::Code;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{self as pb, PutRequest, RangeRequest};

use super::case::{Case, for_each};
use super::fixture::Work::{Constant, Linear};
use super::fixture::{Fixture, fixture, nothing, shape};
use super::role::{BOTH, ROOT};
use super::rpc::Session;
use crate::harness::requests::txn;
use crate::harness::status::Status;

/// N keys.
pub(super) const KEYS: Fixture = fixture(
    "keys",
    20_000,
    store_keys,
    &[
        shape("range-point", BOTH, Constant, 500, get_each),
        // The response counts the keys beyond the limit.
        shape("range-limit", BOTH, Linear, 10, |case| list(case, &RangeRequest { limit: 10, ..all() }, 10)),
        shape("range-count", BOTH, Linear, 10, |case| {
            list(case, &RangeRequest { count_only: true, ..all() }, 0)
        }),
        shape("range-keys", BOTH, Linear, 2, |case| {
            list(case, &RangeRequest { keys_only: true, ..all() }, case.size)
        }),
        shape("range-all", BOTH, Linear, 2, |case| list(case, &all(), case.size)),
        shape("range-sorted", BOTH, Linear, 2, list_newest),
        shape("range-stream", BOTH, Linear, 2, list_as_stream),
        shape("txn-compare-range", BOTH, Linear, 2, compare_range),
        shape("put", BOTH, Constant, 500, put_each),
        shape("txn-guarded", BOTH, Constant, 500, put_guarded),
        shape("put-delete", BOTH, Constant, 250, put_and_delete),
    ],
);

/// One request removes N keys or revisions.
pub(super) const BULK: Fixture = fixture(
    "bulk",
    20_000,
    nothing,
    &[
        shape("compact", ROOT, Linear, 1, compact_overwritten),
        shape("delete-range", BOTH, Linear, 1, delete_all),
    ],
);

/// Transactions with N compares or operations.
pub(super) const TXN: Fixture = fixture(
    "txn",
    1000,
    store_keys,
    &[
        shape("txn-compares", BOTH, Linear, 10, compare_each),
        shape("txn-ranges", BOTH, Linear, 10, |case| {
            large_txn(case, |it| Request::RequestRange(get(key(it))))
        }),
        shape("txn-puts", BOTH, Linear, 5, |case| large_txn(case, |it| Request::RequestPut(put(key(it), 0)))),
        shape("txn-puts-deletes", BOTH, Linear, 5, |case| large_txn(case, put_or_delete)),
    ],
);

/// A key that the tenant may read and write.
pub(super) fn key(number: usize) -> Bytes {
    format!("/tenant/keys/{number:08}").into()
}

/// The end of the range of the keys that start with `prefix`.
pub(super) fn prefix_end(prefix: &[u8]) -> Bytes {
    [prefix, b"\xff"].concat().into()
}

pub(super) fn get(key: Bytes) -> RangeRequest {
    RangeRequest { key, ..Default::default() }
}

pub(super) fn put(key: Bytes, lease: i64) -> PutRequest {
    PutRequest { key, value: Bytes::from_static(VALUE), lease, ..Default::default() }
}

pub(super) fn store_keys(case: &Case) -> anyhow::Result<()> {
    case.block_on(fill(case, 0))
}

/// Puts the first N keys.
pub(super) async fn fill(case: &Case, lease: i64) -> anyhow::Result<()> {
    for_each(0..case.size.div_ceil(FILL_BATCH), async |batch| {
        let numbers = batch * FILL_BATCH..case.size.min((batch + 1) * FILL_BATCH);
        let request = txn(numbers.map(|number| Request::RequestPut(put(key(number), lease))));
        case.root.send("KV/Txn", &request).await
    })
    .await
}

/// Fails unless the request returns one key.
pub(super) async fn get_one(client: &Session, request: &RangeRequest) -> anyhow::Result<()> {
    let response: pb::RangeResponse = client.unary("KV/Range", request).await?;
    ensure!(matches!(&response.kvs[..], [kv] if kv.key == request.key), "a key is missing");
    Ok(())
}

pub(super) fn get_each(case: &Case) -> anyhow::Result<()> {
    case.concurrently(async |number| get_one(case.client(), &get(scattered(case, number))).await)
}

/// The number of keys that start with `prefix`.
pub(super) async fn count(client: &Session, prefix: &'static str) -> anyhow::Result<usize> {
    let request =
        RangeRequest { count_only: true, range_end: prefix_end(prefix.as_ref()), ..get(prefix.into()) };
    Ok(client.unary::<pb::RangeResponse>("KV/Range", &request).await?.count.try_into()?)
}

/// Fails unless the compares hold, each operation has a response, and each range finds a key.
pub(super) async fn commit(client: &Session, request: &pb::TxnRequest) -> anyhow::Result<()> {
    let response: pb::TxnResponse = client.unary("KV/Txn", request).await?;
    ensure!(response.succeeded && response.responses.len() == request.success.len(), "a transaction failed");
    let is_empty = |it: &pb::ResponseOp| matches!(&it.response, Some(Response::ResponseRange(range)) if range.kvs.is_empty());
    ensure!(!response.responses.iter().any(is_empty), "a key is missing");
    Ok(())
}

/// One of the first N keys, far from the previous one.
fn scattered(case: &Case, number: usize) -> Bytes {
    key(number * PRIME % case.size)
}

fn all() -> RangeRequest {
    RangeRequest { range_end: prefix_end(PREFIX.as_ref()), ..get(PREFIX.into()) }
}

pub(super) fn delete(key: Bytes, range_end: Bytes) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key, range_end, prev_kv: false }
}

pub(super) fn exists(key: Bytes, range_end: Bytes) -> pb::Compare {
    let (result, target) = (CompareResult::Greater.into(), CompareTarget::Mod.into());
    pb::Compare { result, target, key, range_end, target_union: Some(TargetUnion::ModRevision(0)) }
}

fn list(case: &Case, request: &RangeRequest, keys: usize) -> anyhow::Result<()> {
    case.serially(async |_| {
        let response: pb::RangeResponse = case.client().unary("KV/Range", request).await?;
        let found = (response.kvs.len(), usize::try_from(response.count)?);
        ensure!(found == (keys, case.size), "{} of {} keys", found.0, found.1);
        Ok(())
    })
}

fn list_newest(case: &Case) -> anyhow::Result<()> {
    let (sort_order, sort_target) = (SortOrder::Descend.into(), SortTarget::Mod.into());
    list(case, &RangeRequest { limit: 10, sort_order, sort_target, ..all() }, 10)
}

fn list_as_stream(case: &Case) -> anyhow::Result<()> {
    case.serially(async |_| {
        let (mut stream, mut keys) = (case.client().request("KV/RangeStream", &all()).await?, 0);
        while let Some(chunk) = stream.next::<pb::RangeStreamResponse>().await? {
            keys += chunk.range_response.map_or(0, |response| response.kvs.len());
        }
        ensure!(keys == case.size, "{keys} keys");
        Ok(())
    })
}

fn compare_range(case: &Case) -> anyhow::Result<()> {
    let request = pb::TxnRequest { compare: vec![exists(all().key, all().range_end)], ..Default::default() };
    case.serially(async |_| commit(case.client(), &request).await)
}

fn put_each(case: &Case) -> anyhow::Result<()> {
    case.concurrently(async |number| {
        let request = PutRequest { prev_kv: true, ..put(scattered(case, number), 0) };
        let response: pb::PutResponse = case.client().unary("KV/Put", &request).await?;
        response.prev_kv.map(drop).context("a key is missing")
    })
}

fn put_guarded(case: &Case) -> anyhow::Result<()> {
    case.concurrently(async |number| {
        let key = scattered(case, number);
        let update = txn([Request::RequestPut(put(key.clone(), 0))]);
        commit(case.client(), &pb::TxnRequest { compare: vec![exists(key, Bytes::new())], ..update }).await
    })
}

fn put_and_delete(case: &Case) -> anyhow::Result<()> {
    case.concurrently(async |number| {
        let key = Bytes::from([&scattered(case, number), number.to_string().as_bytes()].concat());
        case.client().send("KV/Put", &put(key.clone(), 0)).await?;
        delete_keys(case, &delete(key, Bytes::new()), 1).await
    })
}

async fn delete_keys(case: &Case, request: &pb::DeleteRangeRequest, keys: usize) -> anyhow::Result<()> {
    let response: pb::DeleteRangeResponse = case.client().unary("KV/DeleteRange", request).await?;
    ensure!(usize::try_from(response.deleted)? == keys, "{} keys were deleted", response.deleted);
    Ok(())
}

fn delete_all(case: &Case) -> anyhow::Result<()> {
    let request = delete(all().key, all().range_end);
    case.prepared(async || fill(case, 0).await, async |()| delete_keys(case, &request, case.size).await)
}

fn compact_overwritten(case: &Case) -> anyhow::Result<()> {
    case.block_on(fill(case, 0))?;
    let overwrite = async || {
        fill(case, 0).await?;
        let response: pb::RangeResponse = case.root.unary("KV/Range", &get(key(0))).await?;
        Ok(response.header.context("no header")?.revision)
    };
    case.prepared(overwrite, async |revision| compact(case, revision).await)
}

pub(super) async fn compact(case: &Case, revision: i64) -> anyhow::Result<()> {
    case.root.send("KV/Compact", &pb::CompactionRequest { revision, physical: true }).await?;
    let read = case.root.send("KV/Range", &RangeRequest { revision: revision - 1, ..get(key(0)) }).await;
    // A future revision has this code too, but the compaction has shown that this one is in the past.
    let is_compacted = read.is_err_and(|error| Status::code_of(&error) == Some(Code::OutOfRange));
    ensure!(is_compacted, "nothing was compacted");
    Ok(())
}

fn compare_each(case: &Case) -> anyhow::Result<()> {
    let compare = (0..case.size).map(|number| exists(key(number), Bytes::new())).collect();
    let request = pb::TxnRequest { compare, ..Default::default() };
    case.serially(async |_| commit(case.client(), &request).await)
}

fn large_txn(case: &Case, operation: fn(usize) -> Request) -> anyhow::Result<()> {
    let request = txn((0..case.size).map(operation));
    case.serially(async |_| commit(case.client(), &request).await)
}

/// The server must check that no put is in the range of a delete.
fn put_or_delete(number: usize) -> Request {
    match number % 2 {
        0 => Request::RequestPut(put(key(number), 0)),
        _ => Request::RequestDeleteRange(delete(key(number), key(number + 1))),
    }
}

/// Of every [`key`].
pub(super) const PREFIX: &str = "/tenant/keys/";
/// Of the first write to a new cluster.
pub(super) const FIRST_REVISION: i64 = 2;
const VALUE: &[u8] = &[b'v'; 64];
const FILL_BATCH: usize = 500;
pub(super) const PRIME: usize = 7919;
