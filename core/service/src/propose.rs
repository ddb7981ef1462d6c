//! Writes: quota admission, proposals and membership changes, and what a client is told when their outcome is unknown.

use crate::api::{Command, Identity, error};
use crate::wait::{timeout, unless};
use crate::{Error, Event, Host, Result, api, seal};
use apply::{Alarm, Answer};
use membership::Change;
use node::{Failure, Submission, View};
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType};
use std::pin::pin;
use stdx::Instant;
use types::{MemberId, RequestId};

/// Proposes a request of the member's own, without a user, and waits for its result.
///
/// # Errors
/// It was rejected, or timed out.
pub async fn internal(host: &impl Host, command: Command, request: &impl Message) -> Result<Answer> {
    propose(host, host.next_id(), Identity::default(), command, request, |_| false).await
}

/// Proposes a validated request and waits for its result. It never retries, since the write could be applied twice
/// (contract C26). If `is_in_progress` holds for the newest view when the request timeout expires, it keeps waiting
/// without a limit.
pub(crate) async fn propose(
    host: &impl Host,
    id: RequestId,
    identity: Identity,
    command: Command,
    request: &impl Message,
    is_in_progress: impl FnOnce(&View) -> bool,
) -> Result<Answer> {
    let is_write = !matches!(command, Command::Authenticate | Command::Alarm);
    if is_write {
        crate::standby::reject_standby(host)?;
        seal::admit(host).await?;
    }
    let settings = host.settings();
    let data = api::proposal(id, identity, command, request, settings.request_bytes_max)?;
    let data = if command == Command::LeaseRevoke { apply::Revocation::Requested.mark(&data) } else { data };
    let (mut pending, began) = (Pending::new(host), host.now());
    let mut reply = pin!(submit(host, id, Submission::Propose(data)));
    let result = match timeout(host, settings.request_timeout, &mut reply).await {
        Some(result) => result,
        // Not `host.view()?`: its `no leader` error would tell the client that the write was not proposed (contract
        // C26).
        None if host.published().is_some_and(|view| is_in_progress(&view)) => reply.await,
        None => return Err(timeout_error(host, began).into()),
    };
    pending.has_result = true;
    let is_applied = matches!(result, Ok(_) | Err(Failure::Refused(_)));
    host.record(Event::Proposal { command, is_applied, took: host.since(began) });
    if matches!(result, Err(Failure::TooManyRequests)) {
        host.overload().clients.count(admission::Rejection::Memory);
    }
    let answer = result.map_err(|failure| seal::explain(host, write_error(failure)))?;
    if is_write && !is_stopped_by_seal(command) {
        seal::confirm_unsealed(host)?;
    }
    Ok(answer)
}

/// As [`Host::submit`] for a write, which is withdrawn if this future is dropped before the reply.
pub(crate) async fn submit(
    host: &impl Host,
    id: RequestId,
    write: Submission,
) -> std::result::Result<Answer, Failure> {
    let mut withdrawal = Withdrawal { host, id: Some(id) };
    let reply = host.submit(id, write).await;
    withdrawal.id = None;
    reply
}

struct Withdrawal<'a, H: Host> {
    host: &'a H,
    id: Option<RequestId>,
}

impl<H: Host> Drop for Withdrawal<'_, H> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.host.withdraw(id);
        }
    }
}

/// The error for a write that has timed out, with the likely cause as etcd names it.
fn timeout_error(host: &impl Host, began: Instant) -> api::ApiError {
    if crate::interceptor::is_leaderless_since(host, began) {
        return error::TIMEOUT_WITHOUT_LEADER;
    }
    let (Some(view), own) = (host.published(), host.settings().id) else { return error::TIMEOUT };
    let Some(leader) = view.leader else { return error::TIMEOUT };
    let until_election = host.since(began).saturating_sub(host.since_leader_change());
    if !until_election.is_zero() && until_election < 2 * host.settings().election_timeout {
        return error::TIMEOUT_LEADER_FAILED;
    }
    let is_connected = if leader == own {
        // The error is about connections, so a voter that recovers a lost log counts.
        view.state.cluster.voter_set().is_quorum(|id| id == own || host.is_connected(id))
    } else {
        host.is_connected(leader)
    };
    if is_connected { error::TIMEOUT } else { error::TIMEOUT_CONNECTION_LOST }
}

/// Whether apply rejects the command after a seal, so that a success precedes the seal.
fn is_stopped_by_seal(command: Command) -> bool {
    use Command::{Compaction, DeleteRange, LeaseGrant, LeaseRevoke, Put, Txn};
    matches!(command, Put | DeleteRange | Txn | Compaction | LeaseGrant | LeaseRevoke)
}

/// Changes the membership. As in etcd there is no timeout, until a leader change makes it likely that the proposal is lost.
///
/// # Errors
/// It was rejected before the proposal or by apply, or timed out.
pub async fn change(host: &impl Host, change: Change) -> Result<()> {
    let removes_itself = matches!(change, Change::Remove(id) if id == host.settings().id);
    let leader = host.leader();
    let reply = submit(host, host.next_id(), Submission::ProposeChange(Box::new(change)));
    let lost = async {
        host.leader_change(leader).await;
        host.sleep(host.settings().request_timeout).await;
    };
    match unless(reply, lost).await.ok_or(error::TIMEOUT_LEADER_FAILED)? {
        Ok(_) => Ok(()),
        // As in etcd. Tools treat `server stopped` as a successful self-removal, which it usually is.
        Err(Failure::Stopped) if removes_itself => Err(error::STOPPED.into()),
        Err(failure) => Err(write_error(failure)),
    }
}

/// The client's error for a failed write. If the write may still be applied, this is a timeout, so that the client does
/// not take it as safe to retry (contract C26).
pub(crate) fn write_error(failure: Failure) -> Error {
    match failure {
        Failure::LeaderChanged => error::TIMEOUT_LEADER_FAILED.into(),
        Failure::Stopped => error::TIMEOUT.into(),
        failure => failure.into(),
    }
}

/// Admits a write of `cost` bytes. If it exceeds the quota, this raises NOSPACE.
///
/// # Errors
/// RESOURCE_EXHAUSTED.
pub(crate) async fn check_quota(host: &impl Host, cost: u64) -> Result<()> {
    if cost > 0 {
        crate::standby::reject(host)?;
    }
    if cost > 0 && host.overload().clients.budget().is_memory_full() {
        Box::pin(crate::overload::admit_data(host)).await?;
    }
    let (view, settings) = (host.view()?, host.settings());
    if settings.quota.allows(view.state.store.data().file().size_bytes(), cost) {
        return Ok(());
    }
    let is_active =
        view.state.alarms.contains(&Alarm { member: settings.id.0, kind: AlarmType::Nospace as i32 });
    // Waiting must not pin pages.
    drop(view);
    if !is_active {
        // As in etcd the write is rejected whatever becomes of the alarm; the next one tries again.
        let _unimportant = Box::pin(raise_alarm(host, settings.id, AlarmType::Nospace)).await;
    }
    Err(error::NO_SPACE.into())
}

pub(crate) async fn raise_alarm(host: &impl Host, member: MemberId, alarm: AlarmType) -> Result<()> {
    let request =
        AlarmRequest { action: AlarmAction::Activate as i32, member_id: member.0, alarm: alarm as i32 };
    internal(host, Command::Alarm, &request).await.map(drop)
}

/// Counts a proposal as pending for as long as it lives.
pub(crate) struct Pending<'a, H: Host> {
    host: &'a H,
    pub has_result: bool,
}

impl<'a, H: Host> Pending<'a, H> {
    pub fn new(host: &'a H) -> Self {
        host.record(Event::ProposalPending);
        Self { host, has_result: false }
    }
}

impl<H: Host> Drop for Pending<'_, H> {
    fn drop(&mut self) {
        if !self.has_result {
            self.host.record(Event::ProposalTimedOut);
        }
        self.host.record(Event::ProposalDone);
    }
}
