//! KV: Range, Put, DeleteRange, Txn, Compact.

use crate::interceptor::reject_learner;
use crate::propose::check_quota;
use crate::read::{Restarts, STEP_KEYS, confirmed_view, in_steps, linearizable_view};
use crate::{Caller, Error, Event, Host, Result};
use api::{Command, TxnMessage, check};
use apply::{Access, Answer, Leases, ReadTxn, put_cost, txn_cost};
use bytes::Bytes;
use mvcc::{RangeAnswer, RangeRead};
use node::View;
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, request_op,
};
use std::sync::Arc;

/// Reads a range and copies about `copied_max` bytes of it; the rest stays in the returned view (contract C21).
pub async fn range(
    caller: &Caller<impl Host>,
    request: &RangeRequest,
    copied_max: usize,
) -> Result<(Arc<View>, RangeAnswer)> {
    if !request.serializable {
        reject_learner(caller.host())?;
    }
    check::range(request)?;
    let began = caller.now();
    let mut read_began = began;
    let found = find(caller, request, copied_max, &mut read_began).await;
    let (is_ok, took) = (found.is_ok(), caller.since(began));
    caller.record(Event::Range { request, is_ok, took });
    let waited = std::time::Duration::from_nanos(read_began - began);
    caller.record(Event::Read { is_ok, took: took.saturating_sub(waited) });
    found
}

/// Reads the range of a checked request and copies all of it.
pub(crate) async fn find_whole(
    caller: &Caller<impl Host>,
    request: &RangeRequest,
) -> Result<(Arc<View>, RangeAnswer)> {
    let mut began = caller.now();
    let found = find(caller, request, usize::MAX, &mut began).await;
    caller.record(Event::Read { is_ok: found.is_ok(), took: caller.since(began) });
    found
}

/// Read index, then permission, then the read, all on one view (contract C14). `began` moves to the end of the wait.
async fn find(
    caller: &Caller<impl Host>,
    request: &RangeRequest,
    copied_max: usize,
    began: &mut u64,
) -> Result<(Arc<View>, RangeAnswer)> {
    let (host, mut restarts) = (caller.host(), Restarts::default());
    loop {
        let mut view = host.view()?;
        if !request.serializable && !view.serves_linearizable {
            drop(view);
            view = confirmed_view(host).await?;
            *began = host.now();
        }
        caller.permit(&view, Access::Range(request)).await?;
        match run_range(host, &view, request, copied_max).await {
            Ok(answer) => return Ok((view, answer)),
            Err(error) => restarts.after(host, error).await?,
        }
    }
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    /// It sees every write that was acknowledged before.
    Linearizable,
    /// This member's state will do.
    Serializable,
}

/// Reads one key without authorization, as a health check.
///
/// # Errors
/// What a client would be told.
pub async fn try_read(host: &impl Host, kind: ReadKind) -> Result<()> {
    let request = RangeRequest { key: Bytes::from_static(b"\0"), limit: 1, ..RangeRequest::default() };
    let mut restarts = Restarts::default();
    loop {
        let view = match kind {
            ReadKind::Linearizable => confirmed_view(host).await?,
            ReadKind::Serializable => host.view()?,
        };
        let began = host.now();
        let answer = run_range(host, &view, &request, usize::MAX).await;
        host.record(Event::Read { is_ok: answer.is_ok(), took: host.since(began) });
        match answer {
            Ok(_) => return Ok(()),
            Err(error) => restarts.after(host, error).await?,
        }
    }
}

async fn run_range(
    host: &impl Host,
    view: &View,
    request: &RangeRequest,
    copied_max: usize,
) -> mvcc::Result<RangeAnswer> {
    let mut read = RangeRead::new(view.state.store.clone(), request.clone())?.deferring(copied_max);
    in_steps(host, view, || read.step(STEP_KEYS)).await
}

/// Writes a key.
pub async fn put(caller: &Caller<impl Host>, request: &PutRequest) -> Result<Answer> {
    check_quota(caller.host(), put_cost(request)).await?;
    check::put(request)?;
    caller.propose(Command::Put, request).await
}

/// Deletes keys; the quota does not apply.
pub async fn delete_range(caller: &Caller<impl Host>, request: &DeleteRangeRequest) -> Result<Answer> {
    check::delete_range(request)?;
    caller.propose(Command::DeleteRange, request).await
}

/// Runs a transaction: on one view if it only reads, else through the Raft log.
pub async fn txn(caller: &Caller<impl Host>, message: &TxnMessage) -> Result<Answer> {
    let request = message.request()?;
    check_quota(caller.host(), txn_cost(request)).await?;
    check::txn(request, caller.settings().txn_ops_max)?;
    if check::is_read_only(request) {
        let began = caller.now();
        let answer = read_txn(caller, request).await;
        caller.record(Event::ReadTxn { request, is_ok: answer.is_ok(), took: caller.since(began) });
        return answer;
    }
    caller.propose(Command::Txn, message).await
}

async fn read_txn(caller: &Caller<impl Host>, request: &TxnRequest) -> Result<Answer> {
    let is_serializable = request.success.iter().chain(&request.failure).all(|operation| {
        matches!(&operation.request, Some(request_op::Request::RequestRange(range)) if range.serializable)
    });
    let (host, mut restarts) = (caller.host(), Restarts::default());
    loop {
        let view = if is_serializable { host.view()? } else { linearizable_view(host).await? };
        // Leases matter only to puts.
        caller.permit(&view, Access::Txn(request, &Leases::default())).await?;
        let mut read = ReadTxn::new(view.state.store.clone(), request.clone());
        let outcome = in_steps(host, &view, || read.step(STEP_KEYS)).await;
        host.record(Event::TxnReads(read.reads()));
        match outcome {
            Ok(result) => return Ok(result?),
            Err(apply::Error::Mvcc(error)) => restarts.after(host, error).await?,
            Err(error) => return Err(Error::internal(error)),
        }
    }
}

/// Compacts the history. A physical compaction responds after its deletes; as in etcd the timeout ends with its apply.
pub async fn compact(caller: &Caller<impl Host>, request: &CompactionRequest) -> Result<Answer> {
    caller.permit_administration().await?;
    let is_in_progress =
        |view: &View| request.physical && view.state.store.compact_revision() >= request.revision;
    let answer = caller.propose_until(Command::Compaction, request, is_in_progress).await?;
    // Writes may have been applied in between.
    Ok(Answer { revision: caller.view()?.state.store.revision(), ..answer })
}
