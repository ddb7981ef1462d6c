//! This member's vitals, and the timer that samples them.

use super::{lifetime, peers};
use crate::shared::LocalMember;
use extapi::standby::StandbyState;
use extapi::usage::report::{MemberDetails, MemberState, Reachability, Vitals};
use node::View;
use node::standby::State;
use observe::metrics::Distribution;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::time::sleep;
use types::MemberId;

/// The route on the peer port that serves [`vitals_json`]. Go etcd responds 404.
pub const VITALS_PATH: &str = "/members/vitals";

/// The body of a response to [`VITALS_PATH`]: one flat object, whereas a report nests the vitals.
#[derive(serde::Serialize, serde::Deserialize)]
pub(super) struct VitalsBody {
    #[serde(flatten)]
    pub vitals: Vitals,
    #[serde(flatten)]
    pub details: MemberDetails,
}

/// This member's [`Vitals`] and [`MemberDetails`] in JSON; `None` before it has started, and during a repair.
pub fn vitals_json(member: &LocalMember) -> Option<Vec<u8>> {
    serde_json::to_vec(&own(member, &*member.view()?)).ok()
}

/// Whether this member knows a leader. That is no secret: `/health` and `/metrics` tell it without a login.
pub fn has_leader(member: &LocalMember) -> bool {
    member.view().is_some_and(|view| leader(member, &view).is_some())
}

/// The leader that this member knows. A learner never campaigns, so its view keeps naming a leader that is gone.
pub(super) fn leader(member: &LocalMember, view: &View) -> Option<MemberId> {
    view.leader.filter(|leader| !view.is_learner || peers::is_connected(&member.stats.peers, *leader))
}

/// Periodically records the trend and samples the WAL fsync histogram. The histogram is cumulative, so the fsyncs of
/// the window are the difference from the oldest sample. Never completes.
pub(crate) async fn sample_vitals(member: Arc<LocalMember>) {
    let state = &member.usage;
    loop {
        state.fsyncs.push((&member.stats.log.syncs).into());
        let now = member.now();
        let is_due = state.trend.lock().is_due(now);
        if is_due && let Some(view) = member.view() {
            let VitalsBody { vitals, details } = own(&member, &view);
            state.trend.lock().record(now, &vitals, &details);
        }
        sleep(extapi::usage::WINDOW / FSYNC_SAMPLES).await;
    }
}

/// Copies of the WAL fsync histogram, oldest first.
#[derive(Default)]
pub(super) struct Fsyncs(Mutex<VecDeque<Distribution>>);

impl Fsyncs {
    fn push(&self, sample: Distribution) {
        let mut samples = self.0.lock();
        if samples.len() > FSYNC_SAMPLES as usize {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    fn of_window(&self, member: &LocalMember) -> Distribution {
        let samples = self.0.lock();
        let all = Distribution::from(&member.stats.log.syncs);
        samples.front().map_or_else(|| all.clone(), |oldest| all.since(oldest))
    }
}

/// This member's vitals. This runs on the Raft thread, so its cost must not grow with clients or connections.
pub(super) fn own(member: &LocalMember, view: &View) -> VitalsBody {
    let backup = member.active_backup().map(|feed| feed.status(os::clock::monotonic()));
    let mut details = MemberDetails {
        reachability: Some(Reachability::Ok),
        state: match member.condition() {
            node::Condition::Recovering => Some(MemberState::Recovering),
            node::Condition::Starting => Some(MemberState::Starting),
            node::Condition::Unverified => Some(MemberState::Unverified),
            node::Condition::Suspended => Some(MemberState::Suspended),
            node::Condition::Stopping => Some(MemberState::Stopping),
            _ if service::seal::reason(view).is_some() && !member.is_standby() => Some(MemberState::Sealed),
            _ if member.overload.clients.budget().is_memory_full() => Some(MemberState::MemoryFull),
            _ => None,
        },
        has_leader: Some(leader(member, view).is_some()),
        leader_changes: Some(member.stats.member.leader_changes.get()),
        rss_bytes: rss_bytes(),
        has_backup: Some(backup.is_some()),
        backup_lag_seconds: backup.map(|status| status.lag.as_secs_f64()),
        ..MemberDetails::default()
    };
    if let Some(status) = member.standby_status().filter(|_| member.is_standby()) {
        details.standby = Some(match status.state {
            State::Bootstrapping => StandbyState::Bootstrapping,
            State::Following => StandbyState::Following,
            State::Forked => StandbyState::Forked,
            _ => StandbyState::Stalled,
        });
        details.standby_lag_seconds = status.lag.map(|lag| lag.as_secs_f64());
    }
    VitalsBody { vitals: vitals(member, view), details }
}

fn vitals(member: &LocalMember, view: &View) -> Vitals {
    let (file, budget) = (view.state.store.data().file(), member.overload.clients.budget());
    let fsyncs = member.usage.fsyncs.of_window(member);
    let fsync_ms = |quantile| fsyncs.quantile(quantile).map(|ns| ns / 1e6);
    let (started_at, now) = lifetime(member);
    let rates: Vec<_> =
        member.usage.meters().iter().map(|meter| meter.lock().rates(started_at, now)).collect();
    Vitals {
        term: view.term.0,
        commit_index: view.commit.0,
        applied_index: view.state.applied.0,
        revision: view.state.store.revision(),
        fsync_p50_ms: fsync_ms(0.5),
        fsync_p99_ms: fsync_ms(0.99),
        db_bytes: file.size_bytes(),
        db_in_use_bytes: file.reported_in_use_bytes(),
        quota_bytes: u64::try_from(member.limits.quota.reported()).unwrap_or(0),
        memory_used_bytes: budget.used_bytes(),
        memory_budget_bytes: budget.bytes().unwrap_or(0),
        requests_per_second: rates.iter().map(|rates| rates.requests).sum(),
        rejected_per_second: rates.iter().map(|rates| rates.rejected).sum(),
        watchers: member.stats.threads().iter().map(|thread| thread.watchers.get()).sum(),
        leases: member.with_lessor(|lessor| lessor.lease_count()) as u64,
    }
}

/// The process's RSS. This avoids [`os::process::usage`], which lists every open descriptor.
fn rss_bytes() -> Option<u64> {
    let status = std::fs::read("/proc/self/status").ok()?;
    let status = String::from_utf8_lossy(&status);
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    kib.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
}

/// Samples of the fsync histogram per usage window.
const FSYNC_SAMPLES: u32 = 5;
