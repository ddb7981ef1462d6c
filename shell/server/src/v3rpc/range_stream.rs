//! `RangeStream`: a range in chunks, each made when the client has taken the one before it.

use crate::v3rpc::accounting::count_sent;
use crate::v3rpc::caller::Caller;
use crate::v3rpc::local::status;
use grpc::{Frame, Replies, Requests, Status};
use mvcc::RangeAnswer;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use proto::etcdserverpb::RangeRequest;

pub(crate) async fn range_stream(
    mut requests: Requests<RangeRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    let request = requests.only().await?;
    crate::v3rpc::audited::note(|record| record.set_request(&request));
    replies.yield_when_stalled(grpc::READ_GRACE);
    let send = |answer: RangeAnswer, revision| {
        caller.account.count_bytes(answer.encoded_len(), caller.member().now());
        count_sent(&caller, &caller.account, "RangeStream", &request.key, answer.encoded_len());
        if let Some(revision) = revision {
            crate::v3rpc::audited::note(|record| record.set_revision(revision));
        }
        replies.send(frame(&answer, revision, &caller)?)
    };
    service::range_stream::range_stream(&caller, &request, async || replies.turn().await, send)
        .await
        .map_err(status)?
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
