//! What a standby serves (contract C34).

mod promotion;

use node::Submission;
pub use promotion::{Wish, decide, promote};

use crate::api::error;
use crate::wait::timeout;
use crate::{Caller, Error, Host, Result, propose, seal};
use node::Failure;
use node::standby::{Promotion, Standby, Status};
use types::Code;

/// The methods that a standby serves even before it has a base snapshot. None of them returns the primary's data.
const ALWAYS: [&str; 6] = ["Status", "MemberList", "Authenticate", "Check", "List", "Defragment"];
/// The methods that it serves once it has a base snapshot. Reads must be serializable, and alarms can only be listed.
const READS: [&str; 14] = [
    "Range",
    "RangeStream",
    "Txn",
    "Watch",
    "LeaseLeases",
    "Hash",
    "HashKV",
    "Snapshot",
    "Alarm",
    "AuthStatus",
    "UserGet",
    "UserList",
    "RoleGet",
    "RoleList",
];

#[inline]
fn unpromoted(host: &impl Host) -> Option<&Standby> {
    host.standby().filter(|standby| !standby.is_promoted())
}

/// Whether the member is a standby that has not been promoted.
pub fn is_standby(host: &impl Host) -> bool {
    unpromoted(host).is_some()
}

/// FAILED_PRECONDITION, which clients show at once instead of retrying until their deadline.
pub fn rejection() -> Error {
    let text = "etcdserver: this member is a standby, and serves only serializable reads and watches; use the primary, \
                or run etcdctl standby promote";
    Error::new(Code::FailedPrecondition, text)
}

/// Rejects a write or a linearizable read on a standby, and on a primary that was handed over.
#[inline]
pub(crate) fn reject(host: &impl Host) -> Result<()> {
    reject_standby(host)?;
    host.published().map_or(Ok(()), |view| seal::check_handover(&view))
}

#[inline]
pub(crate) fn reject_standby(host: &impl Host) -> Result<()> {
    if is_standby(host) { Err(rejection()) } else { Ok(()) }
}

#[inline]
pub(crate) fn admit(host: &impl Host, method: &str) -> Result<()> {
    match unpromoted(host).filter(|_| !ALWAYS.contains(&method)) {
        None => Ok(()),
        Some(_) if !READS.contains(&method) => Err(rejection()),
        Some(standby) if standby.has_data() => Ok(()),
        // Clients end a watch for good on any other code.
        Some(_) => Err(Error::new(
            if method == "Watch" { Code::Unavailable } else { Code::FailedPrecondition },
            "etcdserver: this standby has no copy of the primary's data yet; see etcdctl standby status",
        )),
    }
}

pub(crate) fn refusal(text: impl std::fmt::Display) -> Error {
    Error::new(Code::FailedPrecondition, format!("etcdserver: {text}"))
}

pub(crate) fn standby_of(host: &impl Host) -> Result<&Standby> {
    host.standby().ok_or_else(|| refusal("this member runs without --standby-url"))
}

/// The state of a standby, also after its promotion.
///
/// # Errors
/// The caller is not authenticated, the cluster is sealed, or the member runs without `--standby-url`.
pub async fn status(caller: &Caller<impl Host>) -> Result<Status> {
    caller.permit_any_user().await?;
    if !is_standby(caller.host()) {
        seal::check(&*caller.view()?)?;
    }
    Ok(standby_of(caller.host())?.status(caller.now(), caller.unix_time_us()))
}

/// Proposes `promotion`, and waits until it is applied.
pub(crate) async fn commit(host: &impl Host, standby: &Standby, mut promotion: Promotion) -> Result<()> {
    promotion.source = standby.source;
    let id = host.next_id();
    let reply =
        propose::submit(host, id, Submission::Propose(apply::standby::promotion_entry(id, promotion)));
    match timeout(host, host.settings().request_timeout, reply).await.ok_or(error::TIMEOUT)? {
        Ok(_) => Ok(()),
        // A concurrent request came first.
        Err(Failure::Refused(_)) if standby.is_promoted() => Ok(()),
        Err(Failure::Refused(_)) => {
            Err(refusal("the standby's state has changed meanwhile; run the command again"))
        }
        Err(failure) => Err(propose::write_error(failure)),
    }
}
