//! Finds members whose histories differ while clients write, when neither their hashes nor their statuses can be compared.
//!
//! A linearizable read shows everything that another member has shown before it began. One that does not is proof.

use super::cluster::Cluster;
use super::collect::Callers;
use super::facts::{Lack, Read};
use super::visit::Caller;
use proto::etcdserverpb as pb;
use std::time::Duration;
use tokio::task::JoinSet;

pub(super) async fn collect(cluster: &Cluster<'_>, callers: &Callers, step: Duration) -> Vec<Lack> {
    let serving: Vec<_> = cluster.examined().filter(|member| member.read() == Read::Served).collect();
    let asked: Vec<_> =
        serving.iter().filter_map(|it| Some((it.id, callers.get(it.url()?)?.clone()))).collect();
    if asked.len() < 2 {
        return Vec::new();
    }
    let mut lacks = Vec::new();
    let (first, second) = (read(&asked, 0, step).await, read(&asked, 0, step).await);
    for (ahead, shown) in first {
        let lacking = second.iter().filter(|(id, revision)| *id != ahead && *revision < shown);
        lacks.extend(lacking.map(|&(behind, _)| Lack { ahead, behind, what: format!("revision {shown}") }));
    }
    let compactions: Vec<_> = serving
        .iter()
        .filter_map(|it| Some((it.id, it.metric("etcd_debugging_mvcc_compact_revision")? as i64)))
        .collect();
    let newest = compactions.iter().map(|(_, revision)| *revision).max().unwrap_or(0);
    if newest > 1 && compactions.iter().any(|(_, revision)| *revision != newest) {
        // Only a member that lacks the compaction can serve the revision before it.
        for (behind, _) in read(&asked, newest - 1, step).await {
            let compacted = compactions.iter().filter(|(id, revision)| *id != behind && *revision == newest);
            let what = format!("the compaction at revision {newest}");
            lacks.extend(compacted.map(|&(ahead, _)| Lack { ahead, behind, what: what.clone() }));
        }
    }
    lacks
}

/// The members that serve a linearizable read at `revision`, each with its current revision.
async fn read(asked: &[(u64, Caller)], revision: i64, step: Duration) -> Vec<(u64, i64)> {
    let mut tasks = JoinSet::new();
    for (id, caller) in asked.iter().cloned() {
        tasks.spawn(async move {
            let request = || pb::RangeRequest {
                key: "health".into(),
                count_only: true,
                revision,
                ..Default::default()
            };
            let response = caller.call(step, |client| async move { client.range(request()).await }).await;
            // A proxy may have sent it to another member.
            response.ok()?.header.filter(|header| header.member_id == id).map(|header| (id, header.revision))
        });
    }
    tasks.join_all().await.into_iter().flatten().collect()
}
