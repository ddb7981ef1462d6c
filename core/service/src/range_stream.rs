//! RangeStream: a range in chunks, each read from the newest view, so that a slow client pins nothing.

use crate::api::check;
use crate::read::{Restarts, STEP_KEYS, linearizable_view};
use crate::{Caller, Event, Host, Result, kv};
use apply::Access;
use mvcc::{Budget, ChunkLimits, RangeAnswer, RangeChunk, RangeChunks};
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};

/// As in etcd.
const FIRST_CHUNK_KEYS: usize = 10;

/// Hands the chunks of a range to `send`, the last one with the revision for its header. Each is read once the client is
/// `ready`; the first error of `send` ends the stream and is the inner result.
pub async fn range_stream<E>(
    caller: &Caller<impl Host>,
    request: &RangeRequest,
    ready: impl AsyncFn(),
    mut send: impl FnMut(RangeAnswer, Option<i64>) -> std::result::Result<(), E>,
) -> Result<std::result::Result<(), E>> {
    check::range(request)?;
    check::range_stream(request)?;
    if request.sort_target() != SortTarget::Key {
        // Go sorts each chunk by itself and skips or repeats keys (docs/internals/differences.md).
        let found = kv::find_whole(caller, request).await?;
        return Ok(send(found.answer, Some(found.revision)));
    }
    let message_bytes = caller.settings().request_bytes_max;
    let mut limits = ChunkLimits { keys: FIRST_CHUNK_KEYS, bytes: 2 * message_bytes };
    let mut restarts = Restarts::default();
    let (mut read, mut revision) = begin(caller, request).await?;
    loop {
        ready().await;
        caller.fail_point("beforeRangeStreamChunk").await;
        // Reserve for the chunk, which can end after any KV, and for its one copy in the message.
        let _memory = caller.reserve(limits.bytes as u64 + caller.account.in_transit(limits.bytes)).await?;
        let began = caller.now();
        let chunk = next_chunk(caller, request, &mut read, limits).await?;
        caller.record(Event::Read { is_ok: chunk.is_ok(), took: caller.since(began) });
        match chunk {
            Ok(RangeChunk::Pairs(answer)) => {
                // Adapt the number of keys per chunk as etcd does.
                let size = answer.encoded_len() + unsent_fields_len(revision, limits.keys);
                if size < message_bytes / 2 {
                    limits.keys = limits.keys.saturating_mul(2);
                } else if size > 2 * message_bytes {
                    limits.keys = (limits.keys / 2).max(1);
                }
                if let Err(error) = send(answer, None) {
                    return Ok(Err(error));
                }
            }
            Ok(RangeChunk::Last(answer)) => {
                // etcd reads once more to count the keys beyond the limit.
                caller.record(Event::TxnReads(usize::from(answer.more)));
                return Ok(send(answer, Some(revision)));
            }
            // Errors that restart a read occur only before the first chunk.
            Err(error) => {
                restarts.after(caller.host(), error).await?;
                (read, revision) = begin(caller, request).await?;
            }
        }
    }
}

/// etcd measures a chunk of `keys` KVs with these fields, although it sends only the KVs.
fn unsent_fields_len(revision: i64, keys: usize) -> usize {
    let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
    let count = i64::try_from(keys.saturating_add(1)).unwrap_or(i64::MAX);
    prost::Message::encoded_len(&RangeResponse { header, kvs: Vec::new(), more: true, count })
}

/// Starts the read on a fresh view; returns the store's revision too.
async fn begin(caller: &Caller<impl Host>, request: &RangeRequest) -> Result<(RangeChunks, i64)> {
    if !request.serializable {
        crate::standby::reject(caller.host())?;
    }
    let view = if request.serializable { caller.view()? } else { linearizable_view(caller.host()).await? };
    if !request.serializable {
        crate::seal::check(&view)?;
    }
    caller.permit(&view, Access::Range(request)).await?;
    let store = &view.state.store;
    let read = RangeChunks::new(store, request.clone()).inspect_err(|_| caller.record(Event::TxnReads(1)))?;
    Ok((read, store.revision()))
}

async fn next_chunk(
    caller: &Caller<impl Host>,
    request: &RangeRequest,
    read: &mut RangeChunks,
    limits: ChunkLimits,
) -> Result<mvcc::Result<RangeChunk>> {
    let mut has_fetched = false;
    loop {
        let view = caller.view()?;
        caller.permit(&view, Access::Range(request)).await?;
        let mut budget = Budget::new(STEP_KEYS).without_waiting(has_fetched);
        match read.advance(&view.state.store, limits, &mut budget).transpose() {
            None => {
                caller.account.count_keys(STEP_KEYS);
                drop(view);
                has_fetched = crate::read::fetch_if_stopped(caller.host(), &mut budget).await;
                caller.turn(&caller.account).await;
            }
            Some(chunk) => return Ok(chunk),
        }
    }
}
