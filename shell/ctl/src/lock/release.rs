//! Releasing a lock or a candidacy, by revoking its lease.

use super::INTERRUPTED;
use crate::interrupt::Interrupt;
use crate::output;
use cli::{Failure, Flags};
use client::{Error, ServerError};
use proto::etcdserverpb as pb;
use std::time::Duration;
use tokio::time::timeout;

/// Revokes `lease`, and returns the result of the whole command. `action` names the release in messages.
///
/// As in Go, a failed release is the error only if `outcome` is none.
pub(crate) async fn release(
    lease: client::Session,
    action: &str,
    outcome: Result<(), Failure>,
    interrupt: &mut Interrupt,
    flags: &Flags,
) -> Result<(), Failure> {
    let has_expired = timeout(Duration::ZERO, lease.expired()).await.is_ok();
    if has_expired && outcome.is_err() {
        // The loss was reported, and the lease has ended or is about to.
        let _ = revoke(lease, EXPIRED_TIMEOUT).await;
        return outcome;
    }
    let limit = if interrupt.has_arrived() && std::process::id() == 1 {
        CONTAINER_TIMEOUT
    } else {
        TIMEOUT.max(flags.duration("command-timeout"))
    };
    let cause = tokio::select! {
        revoked = revoke(lease, limit) => match revoked {
            Ok(()) => return outcome,
            Err(error) => error.to_string(),
        },
        () = interrupt.wait_for_another() => INTERRUPTED.to_owned(),
        never = show_progress(action) => match never {},
    };
    let problem = format!("failed to {action}: {cause}. Others may have to wait until the lease expires");
    if outcome.is_err() {
        output::warning(&problem);
    }
    outcome.and(Err(Failure::error(problem)))
}

/// Unlike [`client::Session::close`], it does not take the passing of the TTL for success: a new leader extends all leases.
async fn revoke(lease: client::Session, limit: Duration) -> Result<(), Error> {
    let (client, request) = (lease.client().clone(), pb::LeaseRevokeRequest { id: lease.lease() });
    drop(lease);
    match timeout(limit, client.lease_revoke(request)).await.unwrap_or(Err(Error::DeadlineExceeded)) {
        Err(error) if !error.is(ServerError::LeaseNotFound) => Err(error),
        _ => Ok(()),
    }
}

async fn show_progress(action: &str) -> std::convert::Infallible {
    tokio::time::sleep(PROGRESS_AFTER).await;
    if cli::is_interactive() {
        output::log(format!("Still trying to {action}; press Ctrl-C to let the lease expire instead"));
    }
    std::future::pending().await
}

/// About as long as Go's etcdctl takes to notice a dead link, and twice a server's default request timeout.
const TIMEOUT: Duration = Duration::from_secs(15);
/// A container runtime follows its signal with SIGKILL after 10 s.
const CONTAINER_TIMEOUT: Duration = Duration::from_secs(8);
const EXPIRED_TIMEOUT: Duration = Duration::from_secs(1);
const PROGRESS_AFTER: Duration = Duration::from_secs(2);
