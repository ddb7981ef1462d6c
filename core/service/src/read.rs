//! Reads: which view they may use, and for how long.

use crate::api::error;
use crate::wait::timeout;
use crate::{Event, Host, Result};
use admission::Account;
use apply::{Answer, Refusal};
use node::{Failure, Submission, View};
use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;
use stdx::Instant;
use types::{LeaseId, RequestId};

/// Keys that a read handles before it yields to other requests.
pub(crate) const STEP_KEYS: usize = 500;
/// The newest view that a linearizable read may use.
///
/// # Errors
/// UNAVAILABLE if no leader confirms in time.
pub async fn linearizable_view(host: &impl Host) -> Result<Arc<View>> {
    match Some(host.view()?).filter(|view| view.serves_linearizable) {
        Some(view) => Ok(view),
        None => confirmed_view(host).await,
    }
}

/// Waits for a read index, even on a sole voter, and returns the newest view. Success shows that the member makes
/// progress.
///
/// # Errors
/// As [`linearizable_view`].
pub async fn confirmed_view(host: &impl Host) -> Result<Arc<View>> {
    let reply = pin!(submit_idempotent(host, &Submission::ReadIndex));
    let Some(result) = timeout(host, host.settings().request_timeout, reply).await else {
        host.record(Event::ReadIndexTimedOut);
        return Err(error::TIMEOUT.into());
    };
    result?;
    host.view()
}

/// Submits idempotent work, and retries it after a leader change or a snapshot install.
pub(crate) async fn submit_idempotent(
    host: &impl Host,
    submission: &Submission,
) -> std::result::Result<Answer, Failure> {
    submit_tracked(host, submission, &Cell::default()).await
}

/// As `submit_idempotent`, and stores the request ID of each attempt in `id`.
pub(crate) async fn submit_tracked(
    host: &impl Host,
    submission: &Submission,
    id: &Cell<RequestId>,
) -> std::result::Result<Answer, Failure> {
    loop {
        id.set(host.next_id());
        let result = host.submit(id.get(), submission.clone()).await;
        if result.is_err() && matches!(submission, Submission::ReadIndex) {
            host.record(Event::ReadIndexFailed);
        }
        if !matches!(result, Err(Failure::LeaderChanged)) {
            return result;
        }
    }
}

/// The keys attached to a lease, encoded as in a `LeaseTimeToLiveResponse`; `None` if there is no such lease.
///
/// # Errors
/// UNAVAILABLE if the member does not reply in time.
pub(crate) async fn lease_keys(host: &impl Host, lease: LeaseId) -> Result<Option<Answer>> {
    let submission = Submission::LeaseKeys(lease);
    let reply = submit_idempotent(host, &submission);
    match timeout(host, host.settings().request_timeout, reply).await.ok_or(error::TIMEOUT)? {
        Err(Failure::Refused(Refusal::LeaseNotFound)) => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// Waits until the backend file of the newest view holds everything applied so far.
///
/// # Errors
/// UNAVAILABLE if that takes too long.
pub async fn flush(host: &impl Host) -> Result<()> {
    let reply = submit_idempotent(host, &Submission::Flush);
    timeout(host, host.settings().request_timeout, reply).await.ok_or(error::TIMEOUT)??;
    Ok(())
}

/// Runs a read step by step, yielding in between (contract C9), until its view outlives its budget (contract C4).
///
/// # Errors
/// Those of a step, and [`mvcc::Error::Outlived`].
pub async fn in_steps<T, E: From<mvcc::Error>>(
    host: &impl Host,
    view: &View,
    mut step: impl FnMut() -> std::result::Result<Option<T>, E>,
) -> std::result::Result<T, E> {
    // Most reads end with their first step and need no clock.
    let mut began = None;
    loop {
        if let Some(answer) = step()? {
            return Ok(answer);
        }
        between_steps(host, None, &view.state.store, &mut began).await?;
    }
}

/// Lets other requests run, then checks that `view`, which has been read since `began`, may be read further.
pub(crate) async fn between_steps(
    host: &impl Host,
    account: Option<&Account>,
    view: &mvcc::View,
    began: &mut Option<Instant>,
) -> mvcc::Result<()> {
    let began = *began.get_or_insert_with(|| host.now());
    match account {
        Some(account) => host.turn(account).await,
        None => host.yield_now().await,
    }
    let Some(newest) = host.published() else { return Ok(()) };
    host.settings().view.check(host.now() - began, view, &newest.state.store)
}

/// If the last step stopped at uncached pages, fetches them on another thread and returns true (contract C33).
pub(crate) async fn fetch_if_stopped(host: &impl Host, budget: &mut mvcc::Budget) -> bool {
    let Some(fetch) = budget.take_fetch() else { return false };
    host.offload(|| fetch.run()).await;
    true
}

/// The restart policy of one read (contract C4).
#[derive(Debug, Default)]
pub struct Restarts {
    has_outlived: bool,
}

impl Restarts {
    /// Decides whether a failed read restarts on a fresh view: after every compaction that overtook it, but only once
    /// after it outlived its view, or it might never end.
    ///
    /// # Errors
    /// `error`, converted for the client, if the read must not restart.
    pub async fn after(&mut self, host: &impl Host, error: mvcc::Error) -> Result<()> {
        let restarts = match error {
            mvcc::Error::Overtaken => true,
            mvcc::Error::Outlived => !std::mem::replace(&mut self.has_outlived, true),
            mvcc::Error::Backend(_) | mvcc::Error::BadRecord(_) => {
                // The host notices corruption when it is asked for a view. The repair need not wait for the next request.
                drop(host.published());
                false
            }
            _ => false,
        };
        if !restarts {
            return Err(error.into());
        }
        // The next view comes from another thread.
        host.yield_now().await;
        Ok(())
    }
}
