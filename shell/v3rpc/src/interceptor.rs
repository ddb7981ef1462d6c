//! What every unary call passes beside its handler: checks of the metadata before, a look at the clock behind.

use crate::local::{Local, status};
use crate::stats::CallKind;
use api::error;
use grpc::{Context, Peer, Status};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// What a learner answers; of the ranges only serializable ones ([`refuse_learner`]).
const FOR_LEARNERS: [&str; 3] = ["Status", "Range", "Snapshot"];

/// Checks whether this member answers `method`, and the metadata of the call.
///
/// # Errors
/// A learner answers little, or the version of the client's API is no text.
pub(crate) fn pass(context: &Context, local: &Local, kind: CallKind, method: &str) -> Result<(), Status> {
    if !FOR_LEARNERS.contains(&method) {
        refuse_learner(local)?;
    }
    let first = |name: &str| context.headers.get(name).map(|value| value.as_bytes());
    let version = first("client-api-version").map(str::from_utf8).transpose();
    let version = version.map_err(|_| status(error::CLIENT_API_VERSION))?;
    local.stats().count_call(kind, version);
    Ok(())
}

/// Waits until this member sees a leader. Clients of etcd take the refusal for final, and its members name a leader that is
/// gone for as long as an election timeout; ours know earlier, and mostly have another one soon.
///
/// # Errors
/// UNAVAILABLE if there is none for so long.
pub(crate) async fn see_leader(local: &Local) -> Result<(), Status> {
    let deadline = tokio::time::Instant::now() + local.member().limits.election_timeout;
    while local.view()?.leader.is_none() {
        if tokio::time::Instant::now() >= deadline {
            return Err(status(error::NO_LEADER));
        }
        tokio::time::sleep(LEADER_LOOK).await;
    }
    Ok(())
}

/// Refuses a call if this member is a learner.
///
/// # Errors
/// FAILED_PRECONDITION.
pub(crate) fn refuse_learner(local: &Local) -> Result<(), Status> {
    if local.member().view().is_some_and(|view| view.is_learner) {
        return Err(status(error::NOT_FOR_LEARNERS));
    }
    Ok(())
}

/// Whether the client wants a member that sees a leader.
pub(crate) fn needs_leader(context: &Context) -> bool {
    context.headers.get("hasleader").is_some_and(|value| value.as_bytes() == b"true")
}

/// Between two looks for a leader.
const LEADER_LOOK: Duration = Duration::from_millis(5);
/// Looks without a leader after which a stream ends that needs one, an election timeout apart; as in etcd.
const LOOKS_MAX: u32 = 3;

/// Answers a stream for as long as this member sees a leader.
///
/// # Errors
/// Those of the stream, or that there has been no leader for too long.
pub(crate) async fn while_led(
    local: &Local,
    answering: impl Future<Output = Result<(), Status>>,
) -> Result<(), Status> {
    let lost = async {
        let mut looks = 0;
        while looks < LOOKS_MAX {
            tokio::time::sleep(local.member().limits.election_timeout).await;
            let is_led = local.member().view().is_some_and(|view| view.leader.is_some());
            looks = if is_led { 0 } else { looks + 1 };
        }
    };
    tokio::select! {
        ended = answering => ended,
        () = lost => Err(status(error::NO_LEADER)),
    }
}

/// A call under way.
pub(crate) struct Call {
    method: &'static str,
    peer: Rc<Peer>,
    began: Instant,
}

impl Call {
    /// The call of `method`, a path, begins.
    pub fn begin(method: &'static str, context: &Context) -> Self {
        Self { method, peer: context.peer.clone(), began: Instant::now() }
    }

    /// The call was answered. One that took long earns a line, by which operators find out who asks for too much
    /// (`--warning-unary-request-duration`).
    pub fn ended(self, local: &Local) {
        let took = self.began.elapsed();
        if took > local.member().limits.slow_call {
            let remote = self.peer.address.map(|address| address.to_string()).unwrap_or_default();
            let method = self.method;
            tracing::warn!("time spent" = ?took, remote, "response type" = method, "request stats");
        }
    }
}
