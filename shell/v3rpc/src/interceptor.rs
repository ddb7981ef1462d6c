//! The checks of the metadata that every RPC passes before its handler.

use crate::local::{Local, status};
use api::error;
use grpc::{Context, Status};
use shared::stats::CallKind;

/// Checks whether this member answers `method`, and the metadata of the call.
///
/// # Errors
/// A learner or a suspended member serves few methods, or the version of the client's API is no text.
pub(crate) fn pass(context: &Context, local: &Local, kind: CallKind, method: &str) -> Result<(), Status> {
    service::interceptor::admit_in(local.member().standing(), method).map_err(status)?;
    service::interceptor::admit(local, method).map_err(status)?;
    let first = |name: &str| context.header(name).map(|value| value.as_bytes());
    let version = first("client-api-version").map(str::from_utf8).transpose();
    let version = version.map_err(|_| status(error::CLIENT_API_VERSION))?;
    local.stats().count_call(kind, version);
    Ok(())
}

/// See [`service::interceptor::require_leader`].
pub(crate) async fn see_leader(local: &Local) -> Result<(), Status> {
    service::interceptor::require_leader(local).await.map_err(status)
}

/// Whether the client wants a member that sees a leader.
pub(crate) fn needs_leader(context: &Context) -> bool {
    context.header("hasleader").is_some_and(|value| value.as_bytes() == b"true")
}

/// Answers a stream for as long as this member sees a leader.
///
/// # Errors
/// Those of the stream, or that there has been no leader for too long.
pub(crate) async fn while_led(
    local: &Local,
    answering: impl Future<Output = Result<(), Status>>,
) -> Result<(), Status> {
    service::interceptor::while_led(local, answering).await.map_err(status)?
}
