//! KV: Range, Put, DeleteRange, Txn, Compact.

use crate::v3rpc::caller::Caller;
use crate::v3rpc::local::status;
use crate::v3rpc::long_range;
use crate::v3rpc::request_stats::Outcome;
use admission::Account;
use bytes::{Bytes, BytesMut};
use grpc::{Frame, Reply, Status};
use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnResponse};
use service::api::TxnMessage;
use service::kv::{self, FoundRange, Response};
use std::rc::Rc;

/// Responses up to this size are built whole; larger ones as the client takes them.
const WHOLE_BYTES_MAX: usize = 256 << 10;
/// A transaction with more compares and operations is counted before it is decoded.
const CHECKED_ITEMS_MAX: usize = 1024;

pub(crate) async fn serve_range(
    request: &RangeRequest,
    caller: &Caller,
    outcome: &mut Outcome,
) -> Result<Reply, Status> {
    let found = kv::range(caller, request, WHOLE_BYTES_MAX).await.map_err(status)?;
    let FoundRange { revision, ref answer, .. } = found;
    outcome.count = answer.count;
    if answer.encoded_len() > WHOLE_BYTES_MAX || !answer.is_whole() {
        return long_range::respond(caller, revision, found.into_streamed(request)).map(Reply::Long);
    }
    let body = |out: &mut BytesMut| answer.encode_body(out);
    caller.respond_with(revision, answer.encoded_len(), body).map(Reply::Whole)
}

pub(crate) async fn serve_put(
    request: &PutRequest,
    caller: &Caller,
    record: &mut Option<service::audit::PutRecord>,
) -> Result<Frame, Status> {
    let proposes = |id, user: &str| record.iter_mut().for_each(|record| record.proposes(id, user));
    caller.respond(&kv::put(caller, request, proposes).await.map_err(status)?)
}

pub(crate) async fn serve_delete_range(
    request: &DeleteRangeRequest,
    caller: &Caller,
    outcome: &mut Outcome,
) -> Result<Reply, Status> {
    reply(caller, outcome, kv::stream_delete_range(caller, request, WHOLE_BYTES_MAX).await.map_err(status)?)
}

/// Decodes transactions, but none with far more than `ops_max` operations: those would take a hundred times their size.
pub(crate) fn decode_txn(ops_max: usize) -> impl Fn(Bytes, &Rc<Account>) -> grpc::Decoded<TxnMessage> {
    move |message, account| {
        let size = proto::TxnSize::of(&message);
        // A small one is checked in etcd's order, and is described in the logs.
        if size.operations > ops_max && size.items > CHECKED_ITEMS_MAX {
            return Ok((TxnMessage::too_large(), None));
        }
        grpc::decode_sized(message, size.decoded_bytes(), account)
    }
}

pub(crate) async fn serve_txn(
    request: &TxnMessage,
    caller: &Caller,
    outcome: &mut Outcome,
) -> Result<Reply, Status> {
    let reply =
        reply(caller, outcome, kv::stream_txn(caller, request, WHOLE_BYTES_MAX).await.map_err(status)?)?;
    if let Reply::Long(_) = reply {
        let head = TxnResponse { succeeded: outcome.count != 0, ..TxnResponse::default() };
        crate::v3rpc::audited::note(|record| {
            record.set_response(|| prost::Message::encode_to_vec(&head).into())
        });
    }
    Ok(reply)
}

/// Field 2 of a response, which follows its header: `deleted` or `succeeded`.
fn count_in(response: &Response) -> i64 {
    const VARINT_FIELD_2: u8 = 2 << 3;
    let head = match response {
        Response::Whole(answer) => &answer.body[..],
        Response::Streamed(streamed) => streamed.body.head(),
    };
    let Some(mut value) = head.strip_prefix(&[VARINT_FIELD_2]) else { return 0 };
    prost::encoding::decode_varint(&mut value).map_or(0, u64::cast_signed)
}

fn reply(caller: &Caller, outcome: &mut Outcome, response: Response) -> Result<Reply, Status> {
    outcome.count = count_in(&response);
    match response {
        Response::Streamed(streamed)
            if streamed.body.encoded_len() > WHOLE_BYTES_MAX || streamed.body.unread_bytes() > 0 =>
        {
            long_range::respond(caller, streamed.view.revision(), *streamed).map(Reply::Long)
        }
        response => caller.respond(&response.into_answer().map_err(status)?).map(Reply::Whole),
    }
}

pub(crate) async fn compact(request: CompactionRequest, caller: Caller) -> Result<Frame, Status> {
    caller.respond(&kv::compact(&caller, &request).await.map_err(status)?)
}

/// For tests: handlers that own their arguments, like those of the other services.
macro_rules! owning {
    ($($name:ident = $handler:ident($request:ty) -> $response:ty;)*) => {
        $(#[cfg(test)]
        pub(crate) async fn $name(request: $request, caller: Caller) -> Result<$response, Status> {
            $handler(&request, &caller, &mut Default::default()).await
        })*
    };
}

owning! {
    range = serve_range(RangeRequest) -> Reply;
    put = serve_put(PutRequest) -> Frame;
    delete_range = serve_delete_range(DeleteRangeRequest) -> Reply;
    txn = serve_txn(TxnMessage) -> Reply;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v3rpc::harness::{Harness, REQUEST_TIMEOUT};
    use bytes::Bytes;
    use grpc::Code;
    use prost::Message;
    use proto::etcdserverpb::{RequestOp, TxnRequest, request_op};
    use std::future::Future;
    use tokio::time::timeout;

    fn put_of(key: &str) -> PutRequest {
        PutRequest { key: key.to_owned().into(), value: "value".into(), ..PutRequest::default() }
    }

    async fn put_keys(harness: &mut Harness, count: usize) {
        for number in 0..count {
            let caller = harness.caller.clone();
            harness.run(put(put_of(&format!("k{number:05}")), caller)).await.unwrap();
        }
    }

    fn compaction(harness: &Harness, physical: bool) -> impl Future<Output = Result<Frame, Status>> + use<> {
        let revision = harness.caller.view().unwrap().state.store.revision();
        compact(CompactionRequest { revision, physical }, harness.caller.clone())
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_without_space_is_refused_once_the_alarm_stands() {
        let mut harness = Harness::new(1);
        let caller = harness.caller.clone();
        let error = harness.run(put(put_of("k"), caller.clone())).await.unwrap_err();
        assert_eq!(
            (error.code, error.message),
            (Code::ResourceExhausted, service::api::error::NO_SPACE.text.into())
        );
        let view = caller.view().unwrap();
        assert_eq!(view.state.alarms.len(), 1);
        // It is not raised again while it stands.
        harness.run(put(put_of("k"), caller.clone())).await.unwrap_err();
        assert_eq!(caller.view().unwrap().state.applied, view.state.applied);
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_without_space_is_refused_although_the_alarm_takes_too_long() {
        let harness = Harness::new(1);
        let error = put(put_of("k"), harness.caller.clone()).await.unwrap_err();
        assert_eq!(error.message, service::api::error::NO_SPACE.text);
    }

    #[tokio::test(start_paused = true)]
    async fn a_physical_compaction_has_no_limit_once_it_is_applied() {
        let mut harness = Harness::new(0);
        put_keys(&mut harness, 3).await;
        harness.holds_compactions = true;
        let mut call = std::pin::pin!(compaction(&harness, true));
        for _ in 0..3 {
            assert!(timeout(10 * REQUEST_TIMEOUT, harness.go_on(&mut call)).await.is_err());
        }
        harness.release_compactions();
        harness.go_on(&mut call).await.unwrap();
        // Whoever does not ask for the deletes has the answer before them.
        put_keys(&mut harness, 3).await;
        harness.holds_compactions = true;
        let call = compaction(&harness, false);
        harness.run(call).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_not_applied_in_time_is_answered_with_a_timeout() {
        let harness = Harness::new(0);
        let error = compaction(&harness, true).await.unwrap_err();
        assert_eq!(
            (error.code, error.message),
            (Code::Unavailable, service::api::error::TIMEOUT.text.into())
        );
        let error = put(put_of("k"), harness.caller.clone()).await.unwrap_err();
        assert_eq!(error.message, service::api::error::TIMEOUT.text);
    }

    #[tokio::test(start_paused = true)]
    async fn an_interrupted_write_times_out_and_an_interrupted_read_is_repeated() {
        let mut harness = Harness::new(0);
        let caller = harness.caller.clone();
        for failure in [node::Failure::LeaderChanged, node::Failure::Stopped] {
            let change =
                service::propose::change(&*caller.host, membership::Change::Remove(types::MemberId(7)));
            let (put, change, ()) = tokio::join!(biased; put(put_of("k"), caller.clone()), change, async { harness.fail_queued(&failure) });
            for error in [put.unwrap_err(), status(change.unwrap_err())] {
                assert!(
                    error.message.starts_with(service::api::error::TIMEOUT.text),
                    "{failure:?}: {error:?}"
                );
            }
        }
        let mut read = std::pin::pin!(service::read::confirmed_view(&*caller.host));
        assert!(timeout(REQUEST_TIMEOUT / 2, &mut read).await.is_err());
        harness.fail_queued(&node::Failure::LeaderChanged);
        harness.go_on(&mut read).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_that_times_out_during_a_repair_does_not_look_unproposed() {
        let harness = Harness::new(0);
        let caller = harness.caller.clone();
        let (put, ()) = tokio::join!(biased; put(put_of("k"), caller.clone()), async { caller.host().member().quarantine() });
        assert_eq!(put.unwrap_err().message, service::api::error::TIMEOUT.text);
    }

    /// How often a handler gives way before it ends.
    async fn yields<T>(handler: impl Future<Output = Result<T, Status>>) -> usize {
        let mut handler = std::pin::pin!(handler);
        let mut yields = 0;
        let result = std::future::poll_fn(|cx| {
            let poll = handler.as_mut().poll(cx);
            yields += usize::from(poll.is_pending());
            poll
        });
        assert!(result.await.is_ok());
        yields
    }

    #[tokio::test(start_paused = true)]
    async fn long_reads_give_way_and_short_ones_do_not() {
        let mut harness = Harness::new(0);
        put_keys(&mut harness, 5000).await;
        let caller = harness.caller.clone();
        let all = Bytes::from_static(b"\0");
        let everything = RangeRequest { key: all.clone(), range_end: all, ..RangeRequest::default() };
        let one = RangeRequest { key: "k00001".into(), ..RangeRequest::default() };
        // Index and values, a thousand keys at a time.
        assert!(yields(range(everything.clone(), caller.clone())).await >= 9);
        assert_eq!(yields(range(one.clone(), caller.clone())).await, 0);
        let read_txn = |ranges: Vec<RangeRequest>| {
            let op = |range| RequestOp { request: Some(request_op::Request::RequestRange(range)) };
            let request =
                TxnRequest { success: ranges.into_iter().map(op).collect(), ..TxnRequest::default() };
            txn(TxnMessage::decode(request.encode_to_vec().as_slice()).unwrap(), caller.clone())
        };
        assert!(yields(read_txn(vec![everything.clone(), everything])).await >= 18);
        assert_eq!(yields(read_txn(vec![one; 100])).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn deeply_nested_transactions_are_carried_out() {
        let mut harness = Harness::new(0);
        let mut request = TxnRequest {
            success: vec![RequestOp { request: Some(request_op::Request::RequestPut(put_of("deep"))) }],
            ..TxnRequest::default()
        };
        for _ in 0..127 {
            let inner = RequestOp { request: Some(request_op::Request::RequestTxn(request)) };
            request = TxnRequest { success: vec![inner], ..TxnRequest::default() };
        }
        let message = TxnMessage::decode(request.encode_to_vec().as_slice()).unwrap();
        let caller = harness.caller.clone();
        harness.run(txn(message, caller.clone())).await.unwrap();
        let inner = RequestOp { request: Some(request_op::Request::RequestTxn(request)) };
        let too_many = TxnRequest { success: vec![inner], ..TxnRequest::default() };
        let message = TxnMessage::decode(too_many.encode_to_vec().as_slice()).unwrap();
        let error = harness.run(txn(message, caller.clone())).await.unwrap_err();
        assert_eq!(error.message, service::api::error::TOO_MANY_OPS.text);
        let deep = RangeRequest { key: "deep".into(), ..RangeRequest::default() };
        let Reply::Whole(found) = harness.run(range(deep, caller)).await.unwrap() else {
            panic!("a short answer is whole");
        };
        assert!(found.message().windows(5).any(|bytes| bytes == b"value"));
    }
}
