//! KV: Range, Put, DeleteRange, Txn, Compact.

use crate::caller::{Caller, refusal};
use crate::interceptor::refuse_learner;
use crate::local::{Local, status};
use crate::long_range;
use crate::reading::{Restarts, STEP_KEYS, in_steps};
use crate::stats::RequestKind;
use api::{Command, TxnMessage, check};
use apply::{Access, Answer, Leases, ReadTxn, Refusal, put_cost, txn_cost};
use bytes::{Bytes, BytesMut};
use grpc::{Frame, Reply, Status};
use mvcc::{RangeAnswer, RangeRead};
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, request_op,
};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Answers up to this size are made whole; larger ones as the client takes them.
const WHOLE_BYTES_MAX: usize = 256 << 10;

pub(crate) async fn range(request: RangeRequest, caller: Caller) -> Result<Reply, Status> {
    if !request.serializable {
        refuse_learner(&caller)?;
    }
    check::range(&request).map_err(status)?;
    let began = Instant::now();
    let mut read_began = began;
    let found = find(&request, &caller, WHOLE_BYTES_MAX, &mut read_began).await;
    let ended = Instant::now();
    let took = ended - began;
    caller.stats().count_request(RequestKind::Range, found.is_ok(), took);
    caller.stats().count_read(found.is_ok(), ended - read_began);
    warn_if_slow(&caller, took, &request);
    let (view, answer) = found?;
    if answer.encoded_len() > WHOLE_BYTES_MAX {
        return long_range::respond(&caller, view, request.revision, answer).map(Reply::Long);
    }
    respond_whole(&caller, &view, &answer).map(Reply::Whole)
}

/// The answer in one piece, which must have been copied whole.
pub(crate) fn respond_whole(
    caller: &Caller,
    view: &node::View,
    answer: &RangeAnswer,
) -> Result<Frame, Status> {
    let body = |out: &mut BytesMut| answer.encode_body(out);
    caller.respond_with(view.state.store.revision(), answer.encoded_len(), body)
}

/// Tells of a read that took long, by the line that operators of etcd look for (`--warning-apply-duration`).
fn warn_if_slow(caller: &Caller, took: Duration, request: &RangeRequest) {
    let expected = caller.member().limits.slow_read;
    if took > expected {
        caller.stats().slow_reads.add(1);
        let (key, end) = (request.key.escape_ascii(), request.range_end.escape_ascii());
        tracing::warn!(
            took = ?took,
            "expected-duration" = ?expected,
            prefix = "read-only range ",
            request = %format_args!("key:\"{key}\" range_end:\"{end}\" limit:{}", request.limit),
            "apply request took too long"
        );
    }
}

/// Reads the range of a checked request and copies all of it. Returns the view too.
pub(crate) async fn find_whole(
    request: &RangeRequest,
    caller: &Caller,
) -> Result<(Arc<node::View>, RangeAnswer), Status> {
    let mut began = Instant::now();
    let found = find(request, caller, usize::MAX, &mut began).await;
    caller.stats().count_read(found.is_ok(), began.elapsed());
    found
}

/// Reads the range of a checked request, and copies about `copied_max` bytes of it. Returns the view too. If it has to
/// wait before it may read, `began` is when that ended.
async fn find(
    request: &RangeRequest,
    caller: &Caller,
    copied_max: usize,
    began: &mut Instant,
) -> Result<(Arc<node::View>, RangeAnswer), Status> {
    let mut restarts = Restarts::default();
    loop {
        let mut view = caller.view()?;
        if !request.serializable && !view.serves_linearizable {
            view = caller.linearizable_view().await?;
            *began = Instant::now();
        }
        caller.permit(&view, Access::Range(request)).await?;
        match run_range(caller, &view, request, copied_max).await {
            Ok(answer) => return Ok((view, answer)),
            Err(error) => restarts.after(error).await?,
        }
    }
}

/// How sure a read is of seeing the newest state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    /// It sees everything that was acknowledged to anyone before; a majority is asked if need be.
    Linearizable,
    /// This member's state will do.
    Serializable,
}

impl Local {
    /// Reads one key as a client would, whoever may read: whether this member can serve.
    ///
    /// # Errors
    /// What a client would be told.
    pub async fn try_read(&self, kind: ReadKind) -> Result<(), Status> {
        let request = RangeRequest { key: Bytes::from_static(b"\0"), limit: 1, ..RangeRequest::default() };
        let mut restarts = Restarts::default();
        loop {
            let view = match kind {
                ReadKind::Linearizable => self.confirmed_view().await?,
                ReadKind::Serializable => self.view()?,
            };
            let began = Instant::now();
            let answer = run_range(self, &view, &request, WHOLE_BYTES_MAX).await;
            self.stats().count_read(answer.is_ok(), began.elapsed());
            match answer {
                Ok(_) => return Ok(()),
                Err(error) => restarts.after(error).await?,
            }
        }
    }
}

async fn run_range(
    local: &Local,
    view: &node::View,
    request: &RangeRequest,
    copied_max: usize,
) -> mvcc::Result<RangeAnswer> {
    let mut read = RangeRead::new(view.state.store.clone(), request.clone())?.deferring(copied_max);
    in_steps(local, view, || read.step(STEP_KEYS)).await
}

pub(crate) async fn put(request: PutRequest, caller: Caller) -> Result<Frame, Status> {
    caller.check_quota(put_cost(&request)).await?;
    check::put(&request).map_err(status)?;
    let answer = caller.propose(Command::Put, &request).await?;
    caller.respond(&answer)
}

pub(crate) async fn delete_range(request: DeleteRangeRequest, caller: Caller) -> Result<Frame, Status> {
    check::delete_range(&request).map_err(status)?;
    let answer = caller.propose(Command::DeleteRange, &request).await?;
    caller.respond(&answer)
}

pub(crate) async fn txn(message: TxnMessage, caller: Caller) -> Result<Frame, Status> {
    let request = message.request().map_err(status)?;
    caller.check_quota(txn_cost(request)).await?;
    check::txn(request, caller.member().limits.txn_ops_max).map_err(status)?;
    if check::is_read_only(request) {
        let began = Instant::now();
        let answer = read_txn(request, &caller).await;
        caller.stats().count_request(RequestKind::ReadonlyTxn, answer.is_ok(), began.elapsed());
        return answer;
    }
    let answer = caller.propose(Command::Txn, &message).await?;
    caller.respond(&answer)
}

async fn read_txn(request: &TxnRequest, caller: &Caller) -> Result<Frame, Status> {
    let mut operations = request.success.iter().chain(&request.failure);
    let is_serializable = operations.all(|operation| {
        matches!(&operation.request, Some(request_op::Request::RequestRange(range)) if range.serializable)
    });
    let mut restarts = Restarts::default();
    loop {
        let view = if is_serializable { caller.view()? } else { caller.linearizable_view().await? };
        // It has no puts, to which leases would matter.
        caller.permit(&view, Access::Txn(request, &Leases::default())).await?;
        match run_txn(caller, &view, request).await {
            Ok(Ok(answer)) => return caller.respond(&answer),
            Ok(Err(refused)) => return Err(refusal(refused)),
            Err(apply::Error::Mvcc(error)) => restarts.after(error).await?,
            Err(error) => return Err(Status::new(grpc::Code::Internal, format!("etcdserver: {error}"))),
        }
    }
}

/// All of the transaction on one view.
async fn run_txn(
    caller: &Caller,
    view: &node::View,
    request: &TxnRequest,
) -> apply::Result<Result<Answer, Refusal>> {
    let mut read = ReadTxn::new(view.state.store.clone(), request.clone());
    let outcome = in_steps(caller, view, || read.step(STEP_KEYS)).await;
    caller.stats().txn_reads.add(read.reads() as u64);
    caller.stats().read_txns.add(u64::from(read.reads() > 1));
    outcome
}

pub(crate) async fn compact(request: CompactionRequest, caller: Caller) -> Result<Frame, Status> {
    caller.permit_administration().await?;
    // A physical one is answered when everything is deleted. As in etcd only the time until it is applied is limited.
    let is_under_way =
        |view: &node::View| request.physical && view.state.store.compact_revision() >= request.revision;
    let answer = caller.propose_until(Command::Compaction, &request, is_under_way).await?;
    // Built when the answer is: writes may have come in between.
    let revision = caller.view()?.state.store.revision();
    caller.respond(&Answer { revision, ..answer })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::{Harness, REQUEST_TIMEOUT};
    use grpc::Code;
    use prost::Message;
    use proto::etcdserverpb::RequestOp;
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
        assert_eq!((error.code, error.message), (Code::ResourceExhausted, api::error::NO_SPACE.text.into()));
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
        assert_eq!(error.message, api::error::NO_SPACE.text);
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
        assert_eq!((error.code, error.message), (Code::Unavailable, api::error::TIMEOUT.text.into()));
        let error = put(put_of("k"), harness.caller.clone()).await.unwrap_err();
        assert_eq!(error.message, api::error::TIMEOUT.text);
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
        assert_eq!(error.message, api::error::TOO_MANY_OPS.text);
        let deep = RangeRequest { key: "deep".into(), ..RangeRequest::default() };
        let Reply::Whole(found) = harness.run(range(deep, caller)).await.unwrap() else {
            panic!("a short answer is whole");
        };
        assert!(found.message().windows(5).any(|bytes| bytes == b"value"));
    }
}
