//! Asks the oxetcd members for what they know about themselves.

use super::cluster::Cluster;
use super::collect::Callers;
use super::facts::Fault;
use extapi::facts::{MemberFacts, Request};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// The members may take `probe_time` to try their disks and their archive.
pub(super) async fn collect(
    cluster: &Cluster<'_>,
    callers: &Callers,
    probe_time: Duration,
    end: Instant,
) -> BTreeMap<u64, Result<MemberFacts, Fault>> {
    let limit = end.saturating_duration_since(Instant::now());
    let request = Request { probe_ms: probe_time.min(limit / 2).as_millis() as u64 };
    let mut tasks = JoinSet::new();
    for member in cluster.examined().filter(|member| member.release().is_some()) {
        let (id, caller) = (member.id, member.url().and_then(|url| callers.get(url)).cloned());
        tasks.spawn(async move {
            let asking = async {
                let caller = caller.ok_or_else(|| Fault::other("none of its client URLs has responded"))?;
                let call = |client: client::Client| async move {
                    client.member_facts(crate::member_facts::encode(request)).await
                };
                let report =
                    crate::member_facts::decode(&caller.call(limit, call).await?).map_err(Fault::other)?;
                (report.member_id == id)
                    .then_some(report)
                    .ok_or_else(|| Fault::other("a proxy sent the request to another member"))
            };
            (id, timeout_at(end, asking).await.unwrap_or(Err(Fault::Silent)))
        });
    }
    tasks.join_all().await.into_iter().collect()
}
