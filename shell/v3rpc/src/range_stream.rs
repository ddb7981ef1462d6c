//! `RangeStream`: a range in chunks, each made when the client has taken the one before it.

use crate::caller::Caller;
use crate::kv;
use crate::local::{read_status, status};
use crate::reading::{Restarts, STEP_KEYS};
use api::check;
use apply::Access;
use grpc::{Frame, Replies, Requests, Status};
use mvcc::{Budget, ChunkLimits, RangeAnswer, RangeChunk, RangeChunks};
use node::View;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::range_request::SortTarget;
use std::sync::Arc;
use std::time::Instant;
use tokio::task::yield_now;

pub(crate) async fn range_stream(
    mut requests: Requests<RangeRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    let request = requests.only().await?;
    check::range(&request).and_then(|()| check::range_stream(&request)).map_err(status)?;
    if request.sort_target() != SortTarget::Key {
        // Go sorts each chunk by itself, and goes on behind the last key of it; the answer to Range is meant.
        let (view, answer) = kv::find_whole(&request, &caller).await?;
        return replies.send(frame(&answer, Some(view.state.store.revision()), &caller)?);
    }
    let message_bytes = caller.member().limits.request_bytes_max;
    let mut limits = ChunkLimits { keys: FIRST_CHUNK_KEYS, bytes: 2 * message_bytes };
    let mut restarts = Restarts::default();
    let (mut read, mut revision) = begin(&request, &caller).await?;
    loop {
        replies.turn().await;
        crate::fail_points::reach("beforeRangeStreamChunk").await;
        let began = Instant::now();
        let chunk = next_chunk(&mut read, limits, &request, &caller).await?;
        caller.stats().count_read(chunk.is_ok(), began.elapsed());
        let chunk = match chunk {
            Ok(chunk) => chunk,
            // Only before the first chunk a read is begun anew.
            Err(error) => {
                restarts.after(error).await?;
                (read, revision) = begin(&request, &caller).await?;
                continue;
            }
        };
        let (answer, header) = match &chunk {
            RangeChunk::Pairs(answer) => (answer, None),
            RangeChunk::Last(answer) => (answer, Some(revision)),
        };
        replies.send(frame(answer, header, &caller)?)?;
        if header.is_some() {
            // etcd reads once more to count the keys beyond the limit.
            caller.stats().txn_reads.add(u64::from(answer.more));
            return Ok(());
        }
        // As etcd adapts them.
        let sent = answer.encoded_len();
        if sent < message_bytes / 2 {
            limits.keys = limits.keys.saturating_mul(2);
        } else if sent > 2 * message_bytes {
            limits.keys = (limits.keys / 2).max(1);
        }
    }
}

/// Starts the read on a fresh view; returns the store's revision too.
async fn begin(request: &RangeRequest, caller: &Caller) -> Result<(RangeChunks, i64), Status> {
    let view = if request.serializable { caller.view()? } else { caller.linearizable_view().await? };
    caller.permit(&view, Access::Range(request)).await?;
    let store = &view.state.store;
    let read = RangeChunks::new(store, request.clone()).map_err(|error| {
        caller.stats().txn_reads.add(1);
        read_status(error)
    })?;
    Ok((read, store.revision()))
}

/// Makes a chunk, each step on the newest view: nothing is held up by a client that reads slowly.
async fn next_chunk(
    read: &mut RangeChunks,
    limits: ChunkLimits,
    request: &RangeRequest,
    caller: &Caller,
) -> Result<mvcc::Result<RangeChunk>, Status> {
    loop {
        let view: Arc<View> = caller.view()?;
        caller.permit(&view, Access::Range(request)).await?;
        match read.advance(&view.state.store, limits, &mut Budget::new(STEP_KEYS)) {
            Ok(None) => yield_now().await,
            Ok(Some(chunk)) => return Ok(Ok(chunk)),
            Err(error) => return Ok(Err(error)),
        }
    }
}

/// A `RangeStreamResponse`, with a header at `revision` if there is one.
fn frame(answer: &RangeAnswer, revision: Option<i64>, caller: &Caller) -> Result<Frame, Status> {
    let header = revision.map(|revision| (revision, caller.header()));
    let header_len = header.map_or(0, |(revision, header)| header.encoded_len(revision));
    let inner_len = header_len + answer.encoded_len();
    Frame::build(1 + encoded_len_varint(inner_len as u64) + inner_len, |out| {
        encode_key(1, WireType::LengthDelimited, out);
        encode_varint(inner_len as u64, out);
        if let Some((revision, header)) = header {
            header.encode(revision, out);
        }
        answer.encode_body(out);
    })
}

/// As in etcd.
const FIRST_CHUNK_KEYS: usize = 10;
