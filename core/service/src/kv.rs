//! KV: Range, Put, DeleteRange, Txn, Compact.

use crate::admit::{Admitted, Write};
use crate::api::{Command, TxnMessage, check, error};
use crate::forecast::Forecast;
use crate::interceptor::reject_learner;
use crate::metered::{self, Stop};
use crate::propose::check_quota;
use crate::read::{Restarts, STEP_KEYS, confirmed_view, in_steps, linearizable_view};
use crate::{Caller, Detail, Event, Host, Result, early_read, kubernetes};
use admission::Reservation;
use apply::{Access, Answer, DeferredResponse, Leases, ReadTxn, Refusal, ResponseBody};
use bytes::Bytes;
use mvcc::{RangeAnswer, RangeRead};
use node::View;
use prost::Message;
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, request_op,
};
use std::sync::Arc;
use stdx::Instant;

/// The result of a range.
pub struct FoundRange {
    /// The view that holds the records which are not copied yet.
    pub view: Arc<View>,
    /// The revision for the header. It is ahead of the view's if the read did not wait for a long entry (contract C30).
    pub revision: i64,
    /// The fields after the header.
    pub answer: RangeAnswer,
    /// The memory that is reserved for the response until it is sent.
    pub memory: Reservation,
}

impl FoundRange {
    /// Converts a result that is too large to be built whole. The caller must still use [`FoundRange::revision`] for
    /// the header.
    pub fn into_streamed(self, request: &RangeRequest) -> Streamed {
        let view = self.view.state.store.clone();
        let read_at = if request.revision > 0 { request.revision } else { view.revision() };
        Streamed {
            view,
            body: ResponseBody::of_range(self.answer, read_at),
            memory: self.memory,
            is_write: false,
        }
    }
}

/// The response to a transaction or a deletion.
pub enum Response {
    /// Apply has built it.
    Whole(Answer),
    /// Its records are copied as the client reads.
    Streamed(Box<Streamed>),
}

/// See [`Response::Streamed`].
pub struct Streamed {
    /// The view that holds the records and gives the revision for the header.
    pub view: mvcc::View,
    /// The fields after the header.
    pub body: ResponseBody,
    /// The memory that is reserved for the response until it is sent.
    pub memory: Reservation,
    /// Whether the request was applied, and must not be repeated.
    pub is_write: bool,
}

impl Response {
    /// The response in one piece.
    ///
    /// # Errors
    /// The backend is corrupt.
    pub fn into_answer(self) -> Result<Answer> {
        match self {
            Self::Whole(answer) => Ok(answer),
            Self::Streamed(streamed) => Ok(Answer {
                revision: streamed.view.revision(),
                body: streamed.body.into_bytes(&streamed.view)?,
            }),
        }
    }
}

/// Reads a range and copies about `copied_max` bytes of it; the rest stays in the returned view (contract C21).
pub async fn range(
    caller: &Caller<impl Host>,
    request: &RangeRequest,
    copied_max: usize,
) -> Result<FoundRange> {
    if !request.serializable {
        reject_learner(caller.host())?;
    }
    check::range(request)?;
    let began = caller.now();
    let mut read_began = began;
    let found = find(caller, request, copied_max, &mut read_began).await;
    let (is_ok, took) = (found.is_ok(), caller.since(began));
    caller.record(Event::Range { request, is_ok, took });
    caller.describe(Detail::Range(request, &found, took));
    let waited = read_began - began;
    caller.record(Event::Read { is_ok, took: took.saturating_sub(waited) });
    found
}

/// Reads the range of a checked request and copies all of it.
pub(crate) async fn find_whole(caller: &Caller<impl Host>, request: &RangeRequest) -> Result<FoundRange> {
    let mut began = caller.now();
    let found = find(caller, request, usize::MAX, &mut began).await;
    caller.record(Event::Read { is_ok: found.is_ok(), took: caller.since(began) });
    found
}

/// Waits for the read index, then authorizes and reads in the same view (contract C14). Sets `began` to the end of the
/// wait.
async fn find(
    caller: &Caller<impl Host>,
    request: &RangeRequest,
    copied_max: usize,
    began: &mut Instant,
) -> Result<FoundRange> {
    let (host, mut restarts) = (caller.host(), Restarts::default());
    let mut memory = Reservation::new(&caller.account);
    if !request.serializable {
        crate::standby::reject(host)?;
    }
    loop {
        let mut view = host.view()?;
        let mut revision = view.state.store.revision();
        if !request.serializable && !view.serves_linearizable {
            drop(view);
            (view, revision) = early_read::view_for(host, request).await?;
            *began = host.now();
        }
        if !request.serializable {
            crate::seal::check(&view)?;
        }
        caller.permit(&view, Access::Range(request)).await?;
        let stop = match RangeRead::new(view.state.store.clone(), request.clone()) {
            Err(error) => Stop::Failed(error),
            Ok(read) => {
                let copied_max = if read.is_list() { caller.copied_max(copied_max) } else { copied_max };
                let read = &mut read.deferring(copied_max);
                match metered::run(caller, &view.state.store, read, copied_max, &mut memory).await {
                    Ok(answer) => return Ok(FoundRange { view, revision, answer, memory }),
                    Err(stop) => stop,
                }
            }
        };
        drop(view);
        Box::pin(stop.prepare_restart(caller, &mut restarts, &mut memory)).await?;
    }
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    /// It sees every write that was acknowledged before.
    Linearizable,
    /// It sees this member's state, which may be stale.
    Serializable,
}

/// Reads one key without authorization, as a health check.
///
/// # Errors
/// The errors of a Range RPC, such as UNAVAILABLE without a leader.
pub async fn try_read(host: &impl Host, kind: ReadKind) -> Result<()> {
    let request = RangeRequest { key: Bytes::from_static(b"\0"), limit: 1, ..RangeRequest::default() };
    let mut restarts = Restarts::default();
    loop {
        let view = match kind {
            ReadKind::Linearizable => confirmed_view(host).await?,
            ReadKind::Serializable => host.view()?,
        };
        if kind == ReadKind::Linearizable {
            crate::seal::check(&view)?;
        }
        let began = host.now();
        let answer = run_range(host, &view, &request).await;
        host.record(Event::Read { is_ok: answer.is_ok(), took: host.since(began) });
        match answer {
            Ok(_) => return Ok(()),
            Err(error) => restarts.after(host, error).await?,
        }
    }
}

async fn run_range(host: &impl Host, view: &View, request: &RangeRequest) -> mvcc::Result<RangeAnswer> {
    let mut read = RangeRead::new(view.state.store.clone(), request.clone())?;
    in_steps(host, view, || read.step(STEP_KEYS)).await
}

/// Writes a key. `proposes` gets the ID and the user of the proposal before it is made.
pub async fn put(
    caller: &Caller<impl Host>,
    request: &PutRequest,
    proposes: impl FnOnce(types::RequestId, &str),
) -> Result<Answer> {
    check::put(request)?;
    let Admitted { mut identity, _room } = admit(caller, Write::Put(request)).await?;
    let _memory = if request.prev_kv || request.ignore_value {
        let leases = Leases::default();
        let access = Access::Put(request, &leases);
        let memory = Box::pin(Forecast::of_put(request).reserve(caller, access, usize::MAX)).await?;
        // The auth revision may have changed during the wait.
        identity = caller.identity(&*caller.view()?).await?;
        Some(memory)
    } else {
        None
    };
    let id = caller.next_id();
    proposes(id, &identity.user);
    crate::propose::propose(caller.host(), id, identity, Command::Put, request, |_| false).await
}

/// Admits a valid write that may store data. The database's quota comes last, so that a write which is rejected anyway raises no alarm.
async fn admit(caller: &Caller<impl Host>, write: Write<'_>) -> Result<Admitted> {
    let admitted = caller.admit(write).await?;
    check_quota(caller.host(), write.cost()).await?;
    Ok(admitted)
}

/// Deletes keys; the quota does not apply.
pub async fn delete_range(caller: &Caller<impl Host>, request: &DeleteRangeRequest) -> Result<Answer> {
    stream_delete_range(caller, request, usize::MAX).await?.into_answer()
}

/// As [`delete_range`], but copies only about `copied_max` bytes of the previous key-values.
pub async fn stream_delete_range(
    caller: &Caller<impl Host>,
    request: &DeleteRangeRequest,
    copied_max: usize,
) -> Result<Response> {
    check::delete_range(request)?;
    caller.admit(Write::Delete(request)).await?;
    let memory = Forecast::of_delete(request).reserve(caller, Access::Delete(request), copied_max).await?;
    write(caller, caller.next_id(), Command::DeleteRange, request, copied_max, memory).await
}

/// Runs a transaction: on one view if it only reads, else through the Raft log.
pub async fn txn(caller: &Caller<impl Host>, message: &TxnMessage) -> Result<Answer> {
    stream_txn(caller, message, usize::MAX).await?.into_answer()
}

/// As [`txn`], but copies only about `copied_max` bytes of the key-values.
pub async fn stream_txn(
    caller: &Caller<impl Host>,
    message: &TxnMessage,
    copied_max: usize,
) -> Result<Response> {
    let request = message.request()?;
    check::txn(request, caller.settings().txn_ops_max)?;
    if check::is_read_only(request) {
        let began = caller.now();
        let response = Box::pin(read_txn(caller, request, copied_max)).await;
        let took = caller.since(began);
        caller.record(Event::ReadTxn { request, is_ok: response.is_ok(), took });
        caller.describe(Detail::ReadTxn(request, &response, took));
        return response;
    }
    let propose = async || {
        let memory = reserve_txn(caller, request, copied_max).await?;
        write(caller, caller.next_id(), Command::Txn, message, copied_max, memory).await
    };
    if kubernetes::needs_way(caller.host(), request)
        && let Some(response) = Box::pin(kubernetes::make_way(caller, request, &propose)).await?
    {
        return Ok(response);
    }
    let _admitted = admit(caller, Write::Txn(request)).await?;
    propose().await
}

/// Splits [`txn`] for a write into two steps: this function validates and reserves memory, and the returned future
/// proposes when it is first polled. That future may outlive the RPC.
pub(crate) async fn admit_txn<H: Host>(
    caller: &Caller<H>,
    id: types::RequestId,
    message: TxnMessage,
) -> Result<impl Future<Output = Result<Answer>> + use<H>> {
    let request = message.request()?;
    check::txn(request, caller.settings().txn_ops_max)?;
    let admitted = admit(caller, Write::Txn(request)).await?;
    let (memory, caller) = (reserve_txn(caller, request, usize::MAX).await?, caller.clone());
    Ok(async move {
        let _admitted = admitted;
        write(&caller, id, Command::Txn, &message, usize::MAX, memory).await?.into_answer()
    })
}

async fn reserve_txn(
    caller: &Caller<impl Host>,
    request: &TxnRequest,
    copied_max: usize,
) -> Result<Reservation> {
    let leases = Leases::default();
    Forecast::of_txn(request).reserve(caller, Access::Txn(request, &leases), copied_max).await
}

/// Proposes a write, then reads the parts of its response that apply has deferred (contract C21). `memory` is the
/// reservation for that response.
async fn write(
    caller: &Caller<impl Host>,
    id: types::RequestId,
    command: Command,
    request: &impl Message,
    copied_max: usize,
    mut memory: Reservation,
) -> Result<Response> {
    let (answer, deferred) = caller.propose_deferring(id, command, request).await?;
    let Some(deferred) = deferred else { return Ok(Response::Whole(answer)) };
    let DeferredResponse { pending, view } = *deferred;
    assert!(answer.body.is_empty(), "a response is either in the reply or deferred");
    assert_eq!(view.revision(), answer.revision, "a deferred response is read at the revision of its write");
    let read = &mut Box::new(pending.deferring(copied_max));
    // The write is applied, so no error may invite a retry (contract C26).
    match Box::pin(metered::run_once(caller, &mut **read, copied_max, &mut memory)).await? {
        Ok(body) => Ok(Response::Streamed(Box::new(Streamed { view, body, memory, is_write: true }))),
        Err(Refusal::Compacted) => Err(error::TIMEOUT.into()),
        Err(refusal) => Err(refusal.into()),
    }
}

async fn read_txn(caller: &Caller<impl Host>, request: &TxnRequest, copied_max: usize) -> Result<Response> {
    let is_serializable = request.success.iter().chain(&request.failure).all(|operation| {
        matches!(&operation.request, Some(request_op::Request::RequestRange(range)) if range.serializable)
    });
    let (host, mut restarts) = (caller.host(), Restarts::default());
    let mut memory = Reservation::new(&caller.account);
    // A transaction with only compares has not opted into stale reads, so a standby or a sealed cluster rejects it.
    let needs_newest = !is_serializable || request.success.is_empty() && request.failure.is_empty();
    if needs_newest {
        crate::standby::reject(host)?;
    }
    loop {
        let view = if is_serializable { host.view()? } else { linearizable_view(host).await? };
        if needs_newest {
            crate::seal::check(&view)?;
        }
        // Leases matter only to puts.
        caller.permit(&view, Access::Txn(request, &Leases::default())).await?;
        let (store, copied_max) = (&view.state.store, caller.copied_max(copied_max));
        let mut read = ReadTxn::new(store.clone(), request.clone()).deferring(copied_max);
        let outcome = metered::run(caller, store, &mut read, copied_max, &mut memory).await;
        host.record(Event::TxnReads(read.reads()));
        let stop = match outcome {
            Ok(body) => {
                return Ok(Response::Streamed(Box::new(Streamed {
                    view: store.clone(),
                    body: body?,
                    memory,
                    is_write: false,
                })));
            }
            Err(stop) => stop,
        };
        drop((read, view));
        stop.prepare_restart(caller, &mut restarts, &mut memory).await?;
    }
}

/// Compacts the history. A physical compaction responds after its deletes. As in etcd, the request timeout covers only
/// the time until the entry is applied.
pub async fn compact(caller: &Caller<impl Host>, request: &CompactionRequest) -> Result<Answer> {
    caller.admit(Write::Administration).await?;
    let is_in_progress =
        |view: &View| request.physical && view.state.store.compact_revision() >= request.revision;
    let answer = caller.propose_until(Command::Compaction, request, is_in_progress).await?;
    // Writes may have been applied in between.
    let revision = caller.published().map_or(answer.revision, |view| view.state.store.revision());
    Ok(Answer { revision, ..answer })
}
