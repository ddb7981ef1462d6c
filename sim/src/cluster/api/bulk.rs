//! A client with large requests and responses, which it reads slowly while the keys change (contract C21).

use super::World;
use super::client::{Client, send};
use super::host::SimHost;
use super::world::Phase;
use crate::request::{put_of, txn_of};
use bytes::{Bytes, BytesMut};
use prost::Message;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::mvccpb::KeyValue;
use service::kv;
use service::queue::{prefix_end, prefix_of};
use service::streamed::Pieces;
use service::{Caller, Error, Result};
use std::rc::Rc;

/// Together more than one piece of a response, and more than a write that waits for its window.
const KEYS: u64 = 20;
const VALUE_BYTES: usize = 4000;

type Pairs = Vec<(Bytes, Bytes)>;

pub async fn run(world: Rc<World>) {
    let mut root = Client::with_certificate(&world, "root");
    while world.next_turn(12_000).await {
        // A fresh prefix each time, since a request that timed out may be applied later.
        let prefix = prefix_of(format!("bulk{}", world.serial()).as_bytes());
        let _ = write_and_read(&mut root, &prefix).await;
        let _ = send!(root, "DeleteRange", kv::delete_range, &delete(&prefix, false));
    }
}

async fn write_and_read(root: &mut Client, prefix: &Bytes) -> Result<()> {
    let world = root.world.clone();
    let pair = |number| {
        let value = format!("{:.<VALUE_BYTES$}", world.serial());
        (Bytes::from([&prefix[..], format!("{number:02}").as_bytes()].concat()), Bytes::from(value))
    };
    let pairs: Pairs = (0..KEYS).map(pair).collect();
    let all = pb::RangeRequest { key: prefix.clone(), range_end: prefix_end(prefix), ..Default::default() };
    let puts = pairs.iter().cloned().map(|(key, value)| Request::RequestPut(put_of(key, value)));
    let txn = txn_of(puts.chain([Request::RequestRange(all.clone())]));
    let written = root.call("large Txn", async |caller| {
        let _memory = caller.admit_request(txn.encoded_len()).await?;
        let response = kv::stream_txn(caller, &txn.into(), world.limits.whole_bytes_max).await?;
        read_write::<pb::TxnResponse>(caller, response).await
    });
    match written.await?.responses.pop().and_then(|last| last.response) {
        Some(Response::ResponseRange(range)) => check(&world, "a transaction", &range.kvs, &pairs),
        last => world.violate(format!("a transaction ends with {last:?}")),
    }

    // The range is read only after its keys are deleted, and perhaps compacted.
    let found = root.call("large Range", async |caller| {
        Ok((caller.clone(), kv::range(caller, &all, world.limits.whole_bytes_max).await?))
    });
    let (caller, found) = found.await?;
    let pieces = Pieces::new(&caller, found.into_streamed(&all));
    let deleted = root.call("large DeleteRange", async |caller| {
        let response =
            kv::stream_delete_range(caller, &delete(prefix, true), world.limits.whole_bytes_max).await?;
        read_write::<pb::DeleteRangeResponse>(caller, response).await
    });
    check(&world, "a deletion", &deleted.await?.prev_kvs, &pairs);
    if world.limits.has_tight_views() && world.phase() == Phase::SingleFaults {
        world.think(300).await;
        let request = pb::CompactionRequest { revision: world.history.borrow().floor(), physical: true };
        let _ = send!(root, "Compact", kv::compact, &request);
    }
    let Some(range) = caller.run(Box::pin(read_slowly::<pb::RangeResponse>(&caller, pieces))).await else {
        return Ok(());
    };
    check(&world, "a range", &range?.kvs, &pairs);
    world.reach("streamed range");
    Ok(())
}

pub fn delete(prefix: &Bytes, prev_kv: bool) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: prefix.clone(), range_end: prefix_end(prefix), prev_kv }
}

async fn read_write<M: Message + Default>(caller: &Caller<SimHost>, response: kv::Response) -> Result<M> {
    let kv::Response::Streamed(streamed) = response else {
        return Err(Error::internal("apply has built a response that it could defer"));
    };
    caller.world.reach("deferred response");
    let response = read_slowly(caller, Pieces::new(caller, *streamed)).await;
    if let Some(error) = response.as_ref().err().filter(|error| !caller.is_injected(error)) {
        caller.world.violate(format!("the response to an applied write is lost: {error}"));
    }
    response
}

async fn read_slowly<M: Message + Default>(host: &SimHost, pieces: Pieces<SimHost>) -> Result<M> {
    let (world, mut body) = (&host.world, BytesMut::new());
    loop {
        world.think(400).await;
        if let Some(fetch) = pieces.prepare() {
            world.reach("cold piece");
            fetch.await;
        }
        match pieces.next_piece() {
            Ok(Some(piece)) => body.extend_from_slice(&piece),
            Ok(None) => return M::decode(body).map_err(Error::internal),
            Err(mvcc::Error::Outlived) => {
                return Err(Error::new(types::Code::Unknown, "the response was cut short"));
            }
            Err(error) if host.is_injected(&error) => return Err(error.into()),
            Err(error) => {
                world.violate(format!("a streamed response fails: {error}"));
                return Err(error.into());
            }
        }
    }
}

fn check(world: &World, what: &str, found: &[KeyValue], written: &Pairs) {
    if !found.iter().map(|kv| (&kv.key, &kv.value)).eq(written.iter().map(|(key, value)| (key, value))) {
        world.violate(format!("{what} returns {} key-values that are not the {KEYS} written", found.len()));
    }
}
