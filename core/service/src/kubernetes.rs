//! Lets kube-apiserver compact during a NOSPACE alarm, with `--auto-maintenance` (decision 35).
//!
//! It puts a key before each compaction, and every member rejects that put at apply while the alarm is active. So the member that receives
//! it disarms the alarms, proposes it, and raises them again. The client then compacts at its own time and revision.

use crate::api::{Command, error};
use crate::{Caller, Host, Result, propose, read, wait};
use apply::{Access, Alarm, Leases, announces_compaction, txn_cost};
use node::View;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{AlarmRequest, AlarmType, RequestOp, TxnRequest};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use types::MemberId;

/// A client that repeats the transaction in a loop must not make a full database grow much.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Another member may raise an alarm just before the transaction.
const ATTEMPTS: usize = 5;

/// Whether `txn` announces a compaction, and lacks space on a member that should make way for it.
#[inline]
pub(crate) fn needs_way(host: &impl Host, txn: &TxnRequest) -> bool {
    let settings = host.settings();
    let is_read = |it: &RequestOp| matches!(it.request, Some(Request::RequestRange(_)));
    let lacks_space = |view: &View| {
        let size = view.state.store.data().file().size_bytes();
        !view.state.alarms.is_empty() || !settings.quota.allows(size, txn_cost(txn))
    };
    settings.has_auto_maintenance
        && matches!(&txn.success[..], [RequestOp { request: Some(Request::RequestPut(put)) }] if announces_compaction(put))
        && txn.failure.iter().all(is_read)
        && host.published().is_some_and(|view| lacks_space(&view))
}

/// The alarms that were disarmed. Dropping it raises them again. Should that fail, the next write that finds no space does.
struct Way<H: Host> {
    host: Rc<H>,
    disarmed: BTreeSet<MemberId>,
}

/// Disarms the alarms for `write`, which proposes `txn`. `None` if the caller may not send it now, or any alarm is not the NOSPACE
/// alarm of a member.
///
/// # Errors
/// There is no quorum, or that of `write`.
pub(crate) async fn make_way<H: Host, T>(
    caller: &Caller<H>,
    txn: &TxnRequest,
    write: impl AsyncFn() -> Result<T>,
) -> Result<Option<T>> {
    let host = caller.host();
    crate::standby::reject(host)?;
    let mut way = Way { host: caller.host.clone(), disarmed: BTreeSet::new() };
    for attempt in 0..ATTEMPTS {
        let Some(members) = full_members(caller, txn).await? else { return Ok(None) };
        if attempt == 0 && !take_turn(host) {
            return Ok(None);
        }
        way.disarmed.extend(&members);
        let disarm = async |member: MemberId| {
            let (action, alarm) = (AlarmAction::Deactivate as i32, AlarmType::Nospace as i32);
            propose::internal(host, Command::Alarm, &AlarmRequest { action, member_id: member.0, alarm })
                .await
        };
        // All are proposed together: once a full member has applied its entry, the next write there raises its alarm again.
        match wait::both(wait::all(members.into_iter().map(disarm)), write()).await {
            (_, Err(refusal)) if refusal == error::NO_SPACE => {}
            (_, written) => return written.map(Some),
        }
    }
    Err(error::NO_SPACE.into())
}

/// The members with an alarm, if `txn` may pass them all.
async fn full_members(caller: &Caller<impl Host>, txn: &TxnRequest) -> Result<Option<Vec<MemberId>>> {
    let view = read::linearizable_view(caller.host()).await?;
    // An operator blocks writes with an alarm for another ID, and a switchover with its seal.
    let is_for_space = |alarm: &Alarm| {
        alarm.kind == AlarmType::Nospace as i32 && view.state.cluster.member(MemberId(alarm.member)).is_some()
    };
    let may_pass = view.state.alarms.iter().all(is_for_space)
        && caller.permit(&view, Access::Txn(txn, &Leases::default())).await.is_ok();
    Ok(may_pass.then(|| view.state.alarms.iter().map(|alarm| MemberId(alarm.member)).collect()))
}

fn take_turn(host: &impl Host) -> bool {
    let now = host.now();
    let advance = |next: u64| (next <= now.as_nanos()).then(|| (now + INTERVAL_MIN).as_nanos());
    host.overload().next_way_at.try_update(Relaxed, Relaxed, advance).is_ok()
}

impl<H: Host> Drop for Way<H> {
    fn drop(&mut self) {
        for member in std::mem::take(&mut self.disarmed) {
            let host = self.host.clone();
            self.host
                .spawn(async move { drop(propose::raise_alarm(&*host, member, AlarmType::Nospace).await) });
        }
    }
}
