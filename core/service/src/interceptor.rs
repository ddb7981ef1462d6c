//! Checks around every RPC: what a learner serves, and the `hasleader` metadata.

use crate::api::error;
use crate::wait::{timeout, unless};
use crate::{Error, Host, Result};
use stdx::Instant;

/// The methods that a learner serves. A range must also be serializable.
const FOR_LEARNERS: [&str; 3] = ["Status", "Range", "Snapshot"];
/// The methods that a suspended member serves: those needed to diagnose and replace it. None of them returns keys.
const WHILE_SUSPENDED: [&str; 7] =
    ["Status", "Hash", "HashKV", "Alarm", "Compact", "MemberList", "MemberRemove"];
/// Election timeouts without a leader after which a stream that requires one ends, as in etcd.
const LEADERLESS_CHECKS_MAX: u32 = 3;

/// Checks that this member serves `method`.
///
/// # Errors
/// It is a learner or a standby.
pub fn admit(host: &impl Host, method: &str) -> Result<()> {
    crate::standby::admit(host, method)?;
    if FOR_LEARNERS.contains(&method) { Ok(()) } else { reject_learner(host) }
}

/// Checks that a member serves `method` although it may be suspended (contract C31).
///
/// # Errors
/// `suspended`.
pub fn admit_in(is_suspended: bool, method: &str) -> Result<()> {
    if is_suspended && !WHILE_SUSPENDED.contains(&method) {
        return Err(suspended());
    }
    Ok(())
}

/// UNAVAILABLE, on which clients retry reads and resume watches on another member.
pub(crate) fn suspended() -> Error {
    Error::new(types::Code::Unavailable, types::SUSPENDED_ERROR)
}

pub(crate) fn reject_learner(host: &impl Host) -> Result<()> {
    if host.published().is_some_and(|view| view.is_learner) {
        return Err(error::NOT_FOR_LEARNERS.into());
    }
    Ok(())
}

/// Waits for a leader, until an election timeout after the last one was lost. Clients take the error as final, and Go etcd keeps
/// naming a dead leader for that long, whereas fast failover forgets it at once. After that, clients should try another member.
///
/// # Errors
/// UNAVAILABLE if there is still none.
pub async fn require_leader(host: &impl Host) -> Result<()> {
    if host.view()?.leader.is_none() {
        let rest = host.settings().election_timeout.saturating_sub(host.since_leader_change());
        timeout(host, rest, host.leader_change(None)).await.ok_or(error::NO_LEADER)?;
    }
    Ok(())
}

/// Whether the member has known no leader since the time `began`.
pub(crate) fn is_leaderless_since(host: &impl Host, began: Instant) -> bool {
    host.published().is_some_and(|view| view.leader.is_none())
        && host.since(began) <= host.since_leader_change()
}

/// Runs a stream that requires a leader.
///
/// # Errors
/// That of `leader_lost`.
pub async fn while_led<T>(host: &impl Host, stream: impl Future<Output = T>) -> Result<T> {
    unless(stream, async { drop(leader_lost(host).await) }).await.ok_or_else(|| error::NO_LEADER.into())
}

/// Completes, with the error for streams that require a leader, when there has been none for too long.
pub(crate) async fn leader_lost(host: &impl Host) -> Error {
    let mut checks = 0;
    while checks < LEADERLESS_CHECKS_MAX {
        host.sleep(host.settings().election_timeout).await;
        checks = if host.leader().is_some() { 0 } else { checks + 1 };
    }
    error::NO_LEADER.into()
}
