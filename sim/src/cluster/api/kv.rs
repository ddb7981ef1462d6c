//! Clients of the KV service, whose history must be linearizable.

use super::World;
use super::client::{Client, is_outcome_unknown, send};
use super::host::SimHost;
use crate::request::{put_of, txn_of};
use apply::Answer;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnResponse};
use proto::mvccpb::KeyValue;
use service::api::TxnMessage;
use service::range_stream::range_stream;
use service::{Caller, Error, kv};
use std::rc::Rc;
use types::RequestId;

/// Requests that compete with a long entry.
const CONCURRENT_REQUESTS: u64 = 12;

pub async fn run(world: Rc<World>) {
    let long_one_in = 25 << world.below(5);
    let mut client = Client::with_password(&world, "app");
    while world.next_turn(200).await {
        let (key, value) = world.history.borrow_mut().draw(&mut world.rng.borrow_mut());
        if world.below(4) == 0 {
            other(&mut client, key).await;
            continue;
        }
        // A long entry, which reads of other keys pass (contract C30).
        let is_long = value.is_some() && world.below(long_one_in) == 0;
        let other = format!("k{}", world.below(8));
        for number in 0..if is_long { CONCURRENT_REQUESTS } else { 0 } {
            let (mut client, key) = (client.clone(), other.clone().into());
            let value = (world.below(3) == 0).then(|| format!("w{}", world.serial()).into());
            world.executor.spawn(async move {
                client.world.think(1 + number * number).await;
                match client.world.below(4) {
                    0 => drop(super::leases::use_at_once(&mut client).await),
                    _ => request(&mut client, (key, value), false).await,
                }
            });
        }
        request(&mut client, (key, value), is_long).await;
    }
}

/// A put or a get that goes into the history.
async fn request(client: &mut Client, (key, value): (Bytes, Option<Bytes>), is_long: bool) {
    let (world, id) = (client.world.clone(), RequestId(client.world.serial()));
    world.history.borrow_mut().begin(0, id, (key.clone(), value.clone()), (world.now(), 0));
    let judged = match value {
        Some(value) => put(client, id, put_of(key, value), is_long).await,
        None => match client
            .call("Range", async |caller| kv::range(caller, &get(key), usize::MAX).await)
            .await
        {
            Ok(found) => {
                if found.view.is_learner {
                    world.violate("a learner serves a linearizable range".into());
                }
                if found.revision > found.view.state.store.revision() {
                    world.reach("early read");
                }
                world.history.borrow_mut().read_as(0, id, Some((&found.view, found.revision)), world.now())
            }
            Err(_) => Ok(()),
        },
    };
    world.history.borrow_mut().lost(0, id, world.now());
    judged.unwrap_or_else(|what| world.violate(what));
}

/// A put, then enough empty transactions for several steps of apply.
fn long_txn(put: PutRequest) -> TxnMessage {
    let nested = Request::RequestTxn(txn_of(vec![Request::RequestTxn(txn_of([])); 64]));
    txn_of([Request::RequestPut(put)].into_iter().chain(vec![nested; 63])).into()
}

async fn put(client: &mut Client, id: RequestId, request: PutRequest, is_long: bool) -> Result<(), String> {
    let result = if is_long {
        send!(client, "Txn", kv::txn, &long_txn(request))
    } else if client.world.below(3) == 0 {
        send!(client, "Txn", put_and_read, request)
    } else {
        send!(client, "Put", kv::put, &request, |_, _| {})
    };
    if result.as_ref().is_err_and(is_outcome_unknown) {
        return Ok(());
    }
    let revision = result.ok().map(|answer| answer.revision);
    client.world.history.borrow_mut().answer(0, id, revision, client.world.now())
}

/// A put, then a range that apply leaves to the handler. It must see that put, whatever has been applied since.
async fn put_and_read(caller: &Caller<SimHost>, put: PutRequest) -> service::Result<Answer> {
    let range = RangeRequest { range_end: [&put.key[..], b"\0"].concat().into(), ..get(put.key.clone()) };
    let txn = txn_of([Request::RequestPut(put.clone()), Request::RequestRange(range)]);
    let answer = kv::txn(caller, &txn.into()).await?;
    let last =
        TxnResponse::decode(answer.body.clone()).ok().and_then(|mut txn| txn.responses.pop()?.response);
    let is_own = |kv: &KeyValue| kv.value == put.value && kv.mod_revision == answer.revision;
    if !matches!(&last, Some(Response::ResponseRange(range)) if matches!(&range.kvs[..], [kv] if is_own(kv)))
    {
        caller.world.violate(format!("the transaction of revision {} read {last:?}", answer.revision));
    }
    Ok(answer)
}

/// Requests of which only the revision is judged.
async fn other(client: &mut Client, key: Bytes) {
    let floor = client.world.history.borrow().floor();
    let revision = match client.world.below(3) {
        0 => {
            let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
            send!(client, "DeleteRange", kv::delete_range, &request).map(|answer| answer.revision)
        }
        1 => {
            let request = txn_of([Request::RequestRange(get(key))]).into();
            send!(client, "Txn", kv::txn, &request).map(|answer| answer.revision)
        }
        _ => {
            let (request, mut last) = (RangeRequest { range_end: "m".into(), ..get(key) }, 0);
            let send = |_, revision: Option<i64>| {
                last = revision.unwrap_or(0);
                Ok::<(), Error>(())
            };
            client
                .call("RangeStream", async |caller| range_stream(caller, &request, async || {}, send).await?)
                .await
                .map(|()| last)
        }
    };
    if let Ok(revision) = revision
        && revision < floor
    {
        client.world.violate(format!("a request that began after revision {floor} saw revision {revision}"));
    }
}

pub fn get(key: Bytes) -> RangeRequest {
    RangeRequest { key, ..RangeRequest::default() }
}
