//! Accounting of the requests that a member receives, and the report for `etcdctl top` and the dashboard.

mod largest;
mod members;
mod peers;
mod quotas;
mod records;
mod report;
#[cfg(test)]
mod report_test;
mod trends;
mod vitals;

pub(crate) use extapi::usage::{Holding, Lag, Levels, Sample};
pub use report::usage_report;
pub(crate) use report::{busiest_client, lags, register};
pub use trends::{TREND_PATH, cluster_trends, trend_json};
pub(crate) use vitals::sample_vitals;
pub use vitals::{VITALS_PATH, has_leader, vitals_json};

use crate::shared::LocalMember;
use crate::v3rpc::local::Local;
use extapi::usage::Meter;
use parking_lot::Mutex;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

impl Local {
    /// Counts a unary RPC at its end, or messages on a stream.
    #[inline]
    pub fn account(&self, sample: &Sample<'_>) {
        self.meter.lock().account(sample);
    }
}

/// The state of the memory budget.
fn levels(member: &LocalMember) -> Levels {
    let (clients, budget) = (&member.overload.clients, member.overload.clients.budget());
    let holdings = clients.holders().into_iter().map(|client| Holding {
        client: client.name().to_string(),
        memory_bytes: client.held_bytes(),
        intake_bytes: client.held_bytes().saturating_sub(client.work_bytes()),
        watchers: client.watchers(),
    });
    Levels {
        memory_used_bytes: budget.used_bytes(),
        memory_budget_bytes: budget.bytes().unwrap_or(0),
        holdings: holdings.collect(),
    }
}

/// One thread's meter. Other threads lock it only to copy it for a report, or to read its totals.
pub(crate) type SharedMeter = Arc<Mutex<Meter>>;

/// Asks a thread for its lagging watch streams, which it sends to the enclosed channel.
type LagRequests = mpsc::Sender<mpsc::UnboundedSender<Vec<Lag>>>;

/// What the threads of a member share for reports.
#[derive(Default)]
pub(crate) struct Usage {
    meters: Mutex<Vec<SharedMeter>>,
    /// One channel for each thread that has had a watch stream.
    lag_requests: Mutex<Vec<LagRequests>>,
    fsyncs: vitals::Fsyncs,
    trend: Mutex<extapi::usage::trend::Trend>,
    /// Held while the peers are asked for their trends.
    trends: tokio::sync::Mutex<trends::Cache>,
    largest: Mutex<largest::Largest>,
    /// Held while a report is made.
    reports: tokio::sync::Mutex<report::Reports>,
}

impl Usage {
    /// Creates and registers a thread's meter, which lists requests that take longer than `slow_from`.
    pub fn add_meter(&self, slow_from: Duration) -> SharedMeter {
        let meter = Arc::new(Mutex::new(Meter::new(RandomState::new().hash_one(0), slow_from)));
        self.meters.lock().push(meter.clone());
        meter
    }

    fn meters(&self) -> Vec<SharedMeter> {
        self.meters.lock().clone()
    }
}

/// Makes this thread tell reports about its lagging watch streams, for as long as it lives.
pub(crate) fn serve_lags(local: &std::rc::Rc<Local>) {
    let (sender, mut requests) = mpsc::channel(1);
    local.member().usage.lag_requests.lock().push(sender);
    let local = local.clone();
    os::unwind::spawn_local(async move {
        while let Some(response) = requests.recv().await {
            let _timed_out = response.send(crate::v3rpc::watches::lagging(&local).await);
        }
    });
}

/// When the member started and the time now, on its clock.
fn lifetime(member: &LocalMember) -> (stdx::Instant, stdx::Instant) {
    let uptime = member.uptime();
    let now = member.now();
    (now - uptime, now)
}
