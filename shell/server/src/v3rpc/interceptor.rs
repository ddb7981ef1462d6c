//! The checks of the metadata that every RPC passes before its handler.

use crate::shared::stats::CallKind;
use crate::v3rpc::local::{Local, status};
use admission::{Account, Rejection};
use grpc::{Context, Status};
use service::api::error;

/// Checks that this member serves `method`, validates the RPC's metadata, and counts the RPC.
///
/// # Errors
/// The member is a learner, a standby or suspended and does not serve the method, or `client-api-version` is not UTF-8.
pub(crate) fn pass(context: &Context, local: &Local, kind: CallKind, method: &str) -> Result<(), Status> {
    service::interceptor::admit_in(local.member().is_suspended(), method).map_err(status)?;
    service::interceptor::admit(local, method).map_err(status)?;
    let first = |name: &str| context.header(name).map(|value| value.as_bytes());
    let version = first("client-api-version").map(str::from_utf8).transpose();
    let version = version.map_err(|_| status(error::CLIENT_API_VERSION))?;
    local.stats().count_call(kind, version);
    Ok(())
}

/// Notes that `caller` logs in for each watch stream, if it is Go's client. See [`service::seal::check_go_watch`]. Other clients would retry with the same token.
pub(crate) fn check_go_watch(
    context: &Context,
    caller: &mut crate::v3rpc::caller::Caller,
    method: &str,
) -> Result<(), Status> {
    caller.logs_in_for_streams = method == "Watch" && context.is_from_go();
    if caller.logs_in_for_streams {
        service::seal::check_go_watch(caller.host(), &caller.credentials).map_err(status)?;
    }
    Ok(())
}

/// See [`service::interceptor::require_leader`].
pub(crate) async fn require_leader(local: &Local) -> Result<(), Status> {
    service::interceptor::require_leader(local).await.map_err(status)
}

/// Whether the client has set the `hasleader` metadata.
pub(crate) fn needs_leader(context: &Context) -> bool {
    context.header("hasleader").is_some_and(|value| value.as_bytes() == b"true")
}

/// Runs a streaming RPC until it ends or the member has had no leader for too long.
///
/// # Errors
/// The stream's own error, or `no leader`.
pub(crate) async fn while_led(
    local: &Local,
    answering: impl Future<Output = Result<(), Status>>,
) -> Result<(), Status> {
    service::interceptor::while_led(local, answering).await.map_err(status)?
}

/// Runs a streaming RPC until it ends or the rules block its client.
///
/// # Errors
/// The stream's own error, or that of a block.
pub(crate) async fn until_blocked(
    local: &Local,
    account: &Account,
    answering: impl Future<Output = Result<(), Status>> + Unpin,
) -> Result<(), Status> {
    let ended = service::wait::unless(answering, local.member().blocked(account)).await;
    ended.unwrap_or_else(|| Err(status(service::overload::reject(local, account, Rejection::Blocked))))
}
