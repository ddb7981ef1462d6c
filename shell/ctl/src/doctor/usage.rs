//! Asks an oxetcd member which prefixes hold its space. That makes it scan its keys, so it is asked only if a check needs it.

use super::cluster::{Cluster, ExaminedMember};
use super::collect::Callers;
use extapi::usage::report::Report;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long to wait for the member's scan. That of a large database takes minutes.
const SCAN_WAIT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn collect(
    cluster: &Cluster<'_>,
    callers: &Callers,
    step: Duration,
    end: Instant,
) -> Option<Report> {
    let is_filling = |member: &ExaminedMember| {
        member.vitals.as_ref().is_some_and(|it| it.quota_bytes > 0 && it.db_bytes >= it.quota_bytes / 2)
    };
    let needs_sizes = cluster.members.iter().any(is_filling);
    let is_wanted = |member: &&ExaminedMember| needs_sizes || member.metric("oxetcd_prefix_usage").is_some();
    let member = cluster.examined().filter(|it| it.is_oxetcd() && it.status.is_some()).find(is_wanted)?;
    let (caller, revision) = (callers.get(&member.visit?.url)?, member.vitals.as_ref()?.revision);
    let deadline = end.min(Instant::now() + SCAN_WAIT);
    loop {
        let asking = caller.call(step, |client| async move { client.usage_report().await });
        let report = crate::top::parse_report(&timeout_at(end, asking).await.ok()?.ok()?).ok()?;
        if report.prefixes_revision >= revision {
            return Some(report);
        }
        if !needs_sizes || Instant::now() + POLL_INTERVAL >= deadline {
            return Some(Report { largest_prefixes: Vec::new(), history_bytes: None, ..report });
        }
        sleep(POLL_INTERVAL).await;
    }
}
