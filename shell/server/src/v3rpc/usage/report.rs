//! Making a report, and the RPC that serves it.

use super::{largest, levels, lifetime, members, quotas};
use crate::shared::LocalMember;
use crate::v3rpc::caller::{Caller, caller_of};
use crate::v3rpc::local::{Local, status};
use bytes::Bytes;
use extapi::usage::report::{ClientLoad, METHOD, Report, SERVICE};
use extapi::usage::{Lag, Summary};
use grpc::{Code, Services, Status};
use service::Credentials;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until, timeout_at};

/// This member's load, for a caller with these `credentials`.
///
/// # Errors
/// Auth is enabled and the caller lacks the root role, or the member has not started or is being repaired.
pub async fn usage_report(local: &Rc<Local>, credentials: Credentials) -> Result<Report, Status> {
    Ok(Arc::unwrap_or_clone(report_for(Caller::new(local, credentials)).await?))
}

/// Adds the RPC. It passes no interceptor: learners serve it, it needs no leader, and it is not counted as load.
pub(crate) fn register(services: &mut Services, local: &Rc<Local>) {
    let local = local.clone();
    services.unary_admitted(SERVICE, METHOD, move |(): (), context, admitted| {
        respond(caller_of(&local, &context, admitted.account))
    });
}

/// prost encodes [`Bytes`] as a message with that one field.
async fn respond(caller: Caller) -> Result<Bytes, Status> {
    let report = report_for(caller).await?;
    serde_json::to_vec(&*report).map(Bytes::from).map_err(internal)
}

/// What one report leaves for the next.
#[derive(Default)]
pub(super) struct Reports {
    last: Option<Last>,
    cluster: members::Cache,
}

struct Last {
    report: Arc<Report>,
    /// When the report was begun. Requests that arrived earlier may share it.
    began: Instant,
}

async fn report_for(caller: Caller) -> Result<Arc<Report>, Status> {
    service::usage::permit_report(&caller).await.map_err(status)?;
    // In a task: a handler is not polled while its client does not read, and must not hold the lock then.
    os::unwind::spawn_local(next_report(caller.host, Instant::now())).await.map_err(internal)?
}

/// A report that was begun after `asked`. Concurrent requests share one, so a flood of them costs little.
async fn next_report(local: Rc<Local>, asked: Instant) -> Result<Arc<Report>, Status> {
    let mut reports = local.member().usage.reports.lock().await;
    if let Some(last) = &reports.last {
        if last.began > asked {
            return Ok(last.report.clone());
        }
        sleep_until(last.began + INTERVAL_MIN).await;
    }
    let began = Instant::now();
    let report = Arc::new(make(&local, &mut reports.cluster).await?);
    reports.last = Some(Last { report: report.clone(), began });
    Ok(report)
}

async fn make(local: &Rc<Local>, cluster: &mut members::Cache) -> Result<Report, Status> {
    let member = local.member();
    let (members, (largest_prefixes, prefixes_revision, history_bytes), lags) =
        tokio::join!(cluster.members(local), largest::prefixes(member), lags(member));
    let (summary, time_ms) = (summary(member).await, os::clock::wall_ms());
    Ok(Report {
        member_id: member.id.to_string(),
        time_ms,
        window_seconds: summary.window_seconds(),
        members: members?,
        alarms: members::cluster_alarms(member, &*local.view()?),
        largest_prefixes,
        prefixes_revision,
        history_bytes,
        quotas: quotas::prefixes(member),
        busiest_prefixes: summary.busiest_prefixes(),
        clients: summary.clients(&levels(member).holdings, |name| quotas::of_client(member, name)),
        slow_requests: summary.slow_requests(time_ms),
        lagging_watchers: extapi::usage::lagging_watchers(lags),
    })
}

async fn summary(member: &LocalMember) -> Summary {
    let (started_at, now) = lifetime(member);
    let mut summary = Summary::new(started_at, now);
    for meter in member.usage.meters() {
        let copy = meter.lock().clone();
        summary.add(&copy);
        yield_now().await;
    }
    summary
}

/// The first row of [`Report::clients`].
pub(crate) async fn busiest_client(member: &LocalMember) -> Option<ClientLoad> {
    summary(member).await.clients(&levels(member).holdings, |_| None).into_iter().next()
}

/// The lagging watch streams of the threads that respond in time.
pub(crate) async fn lags(member: &LocalMember) -> Vec<Lag> {
    let (sender, mut responses) = mpsc::unbounded_channel();
    for thread in &*member.usage.lag_requests.lock() {
        let _stalled = thread.try_send(sender.clone());
    }
    drop(sender);
    let (deadline, mut lags) = (Instant::now() + THREAD_TIMEOUT, Vec::new());
    while let Ok(Some(more)) = timeout_at(deadline, responses.recv()).await {
        lags.extend(more);
    }
    lags
}

pub(super) fn internal(error: impl std::fmt::Display) -> Status {
    Status::new(Code::Internal, format!("etcdserver: cannot make the usage report: {error}"))
}

/// The minimum interval between the starts of two reports.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const THREAD_TIMEOUT: Duration = Duration::from_millis(500);
