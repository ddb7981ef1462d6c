//! What a cluster serves once a switchover has sealed it (contract C34).
//!
//! Apply rejects the changes of keys and leases that follow a seal. These checks tell clients why, and cover the rest.

use crate::api::error;
use crate::{Credentials, Error, Host, Result, read};
use apply::seal::{handed_to, is_sealed};
use node::View;
use std::time::Duration;
use types::{Code, ServerError};

/// Why the cluster of `view` rejects requests, if it is sealed.
pub fn reason(view: &View) -> Option<&'static str> {
    let error = || if is_handed_over(view) { ServerError::HandedOver } else { ServerError::Sealed };
    is_sealed(&view.state.alarms).then(|| error().text())
}

/// Whether the seal is final.
#[inline]
pub fn is_handed_over(view: &View) -> bool {
    handed_to(&view.state.alarms).is_some()
}

/// Rejects a request that would be served from a sealed `view`. Clients show FAILED_PRECONDITION at once.
#[inline]
pub(crate) fn check(view: &View) -> Result<()> {
    reason(view).map_or(Ok(()), |text| Err(Error::new(Code::FailedPrecondition, text)))
}

/// Rejects a request after the handover. That is final, so no quorum is needed to confirm it.
#[inline]
pub(crate) fn check_handover(view: &View) -> Result<()> {
    if is_handed_over(view) { check(view) } else { Ok(()) }
}

/// For watch and keep-alive streams, which clients resume only after UNAVAILABLE.
pub(crate) fn for_stream(error: Error) -> Error {
    Error { code: Code::Unavailable, ..error }
}

/// After the handover, a connection is served only while it is this new, which lets an operator inspect the old primary. On an
/// older one the client is made to redial, because the load balancer or DNS may have moved meanwhile.
pub const CONNECTION_SERVED_FOR: Duration = Duration::from_secs(2);
/// After the handover, an idle connection is closed at this age, so this long after the load balancer or DNS has moved, none leads
/// here. Until then, gRPC clients redial at this interval.
pub const CONNECTION_CLOSED_AFTER: Duration = Duration::from_secs(5);

/// Begins the simple tokens that a sealed cluster issues, so that the other site can recognize them.
const TOKEN_MARK: &str = "sealed-";

/// The random part of a new simple token, marked if the cluster is sealed.
pub(crate) fn mark_token(view: &View, prefix: String) -> String {
    if is_sealed(&view.state.alarms) { format!("{TOKEN_MARK}{prefix}") } else { prefix }
}

/// Checks a new watch stream of Go's client. That logs in before each stream, and gives its watchers up if the token is invalid.
/// During a switchover, the login may reach the old primary and the stream the new one.
///
/// # Errors
/// UNAVAILABLE for a token of the other site, on which the client logs in again.
pub fn check_go_watch(host: &impl Host, credentials: &Credentials) -> Result<()> {
    let is_marked = matches!(credentials, Credentials::Token(token) if token.starts_with(TOKEN_MARK));
    let has_auth = || host.published().is_some_and(|view| view.state.auth.is_enabled());
    if is_marked && has_auth() && credentials.known_user(host).is_none() {
        return Err(for_stream(error::INVALID_AUTH_TOKEN.into()));
    }
    Ok(())
}

/// Admits a write. A seal may have been lifted through another member, so a read index comes before a rejection.
pub(crate) async fn admit(host: &impl Host) -> Result<()> {
    let Some(view) = host.published().filter(|view| is_sealed(&view.state.alarms)) else { return Ok(()) };
    check_handover(&view)?;
    drop(view);
    check(&*Box::pin(read::linearizable_view(host)).await?)
}

/// Replaces apply's CORRUPT error with the seal's own if the cluster is sealed, because a seal is stored as such an
/// alarm.
pub(crate) fn explain(host: &impl Host, error: Error) -> Error {
    let sealed = || check(&*host.published()?).err();
    if error == error::CORRUPT { sealed().unwrap_or(error) } else { error }
}

/// Checks, after apply, a change that alarms do not block, such as one to the auth store or the v2 store. If it
/// followed a seal, the standby may be promoted without it, so its outcome is unknown and the client gets a timeout
/// (contract C26).
pub(crate) fn confirm_unsealed(host: &impl Host) -> Result<()> {
    match host.published() {
        Some(view) if !is_sealed(&view.state.alarms) => Ok(()),
        _ => Err(error::TIMEOUT.into()),
    }
}
