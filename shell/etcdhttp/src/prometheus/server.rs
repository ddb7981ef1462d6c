//! `etcd_server_*` and `etcd_cluster_*`: the member in its cluster.

use super::{SECOND, Sources, truth};
use observe::metrics::{Distribution, Histogram, Page};
use server::shared;
use server::shared::stats::CallKind;
use std::collections::BTreeMap;

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    identity(page, sources);
    consensus(page, sources);
    requests(page, sources);
    durations(page, sources);
    health(page, sources);
}

fn identity(page: &mut Page, sources: &Sources<'_>) {
    let settings = &sources.site.settings;
    let version = types::ETCD_VERSION.to_string();
    page.gauge("etcd_server_version", "The server version, as a label.")
        .labelled(&[("server_version", &version)], true);
    page.gauge("etcd_server_go_version", "The Rust compiler version, as a label.")
        .labelled(&[("server_go_version", settings.compiler)], true);
    page.gauge("etcd_server_id", "The id of this member, as a label.")
        .labelled(&[("server_id", &sources.member.id.to_string())], true);
    let features = page.gauge("etcd_server_feature_enabled", "Whether a feature gate is on.");
    for feature in &settings.features {
        features.labelled(&[("name", feature.name), ("stage", feature.stage)], feature.is_on);
    }
    let cluster = sources.view.as_ref().map(|view| &view.state.cluster);
    if let Some(version) = cluster.and_then(|cluster| cluster.version()) {
        let version = format!("{}.{}", version.major, version.minor);
        page.gauge("etcd_cluster_version", "The cluster version, as a label.")
            .labelled(&[("cluster_version", &version)], true);
    }
    let own = cluster.and_then(|cluster| cluster.member(sources.member.id));
    page.gauge("etcd_server_is_learner", "Whether this member is a learner.")
        .value(own.is_some_and(|member| member.is_learner));
}

fn consensus(page: &mut Page, sources: &Sources<'_>) {
    let leader = sources.view.as_ref().and_then(|view| view.leader);
    page.gauge("etcd_server_has_leader", "Whether this member knows a leader.").value(leader.is_some());
    page.gauge("etcd_server_is_leader", "Whether this member is the leader.")
        .value(leader == Some(sources.member.id));
    let changes = sources.member.stats.member.leader_changes.get();
    page.counter("etcd_server_leader_changes_seen_total", "Leader changes seen.").value(changes);
    let (commit, applied) =
        sources.view.as_ref().map_or((0, 0), |view| (view.commit.0, view.state.applied.0));
    page.gauge("etcd_server_proposals_committed_total", "Raft commit index.").value(commit);
    page.gauge("etcd_server_proposals_applied_total", "Raft applied index.").value(applied);
    page.gauge("etcd_server_proposals_pending", "Proposals in flight.")
        .value(sources.sum(|thread| &thread.pending_proposals));
    page.counter(
        "etcd_server_proposals_failed_total",
        "Proposals that were dropped, timed out or were cancelled.",
    )
    .value(sources.sum(|thread| &thread.failed_proposals));
    page.counter(
        "etcd_server_slow_read_indexes_total",
        "ReadIndex requests that timed out or had a late response.",
    )
    .value(sources.member.stats.debugging.slow_read_rounds.get());
    page.counter("etcd_server_read_indexes_failed_total", "Failed ReadIndex requests.")
        .value(sources.sum(|thread| &thread.failed_read_indexes));
    page.counter(
        "etcd_server_learner_promote_successes",
        "Learners that this member, as leader, has promoted.",
    )
    .value(sources.sum(|thread| &thread.promotions));
    let mut failures = BTreeMap::<_, u64>::new();
    for (reason, count) in sources.threads.iter().flat_map(|thread| thread.failed_promotions.iter()) {
        *failures.entry(*reason).or_default() += count.get();
    }
    for (reason, count) in failures {
        page.counter("etcd_server_learner_promote_failures", "Learners that were not promoted.")
            .labelled(&[("Reason", reason)], count);
    }
    let member = &sources.member.stats.member;
    page.counter("etcd_server_heartbeat_send_failures_total", "Heartbeats that a leader sent too late.")
        .value(member.late_heartbeats.get());
    page.gauge(
        "etcd_server_snapshot_apply_in_progress_total",
        "Whether a snapshot from the leader is being applied.",
    )
    .value(member.snapshots_in_progress.get());
    let repair = &sources.member.stats.repair;
    page.counter(
        "oxetcd_corruption_detected_total",
        "Times the backend, the WAL or a snap file was found corrupt.",
    )
    .value(repair.detected.get());
    page.counter("oxetcd_corruption_repaired_total", "Times a corrupt or missing file was replaced.")
        .value(repair.repaired.get());
    page.gauge(
        "oxetcd_corruption_repair_in_progress",
        "Whether the member serves nothing because of a corrupt backend.",
    )
    .value(u64::from(sources.member.is_repairing()));
    page.counter("oxetcd_history_mismatches_total", "Times a peer was found to have another history.")
        .value(repair.history_mismatches.get());
    page.gauge(
        "oxetcd_history_suspended",
        "Whether the member serves nothing because no quorum agrees with its history.",
    )
    .value(u64::from(sources.member.is_suspended()));
    let is_sealed = sources.member.view().is_some_and(|view| service::seal::reason(&view).is_some());
    page.gauge("oxetcd_sealed", "Whether a switchover has sealed the member's cluster.")
        .value(u64::from(is_sealed && !sources.member.is_standby()));
    let states = page
        .gauge("oxetcd_member_state", "1 for the state of the member's supervisor, and 0 for the others.");
    let current = sources.member.condition();
    for condition in node::Condition::ALL {
        states.labelled(&[("state", condition.name())], *condition == current);
    }
    membership(page, sources.member);
}

/// What alerts compare with the number of pods, and between them.
fn membership(page: &mut Page, member: &shared::LocalMember) {
    page.gauge("oxetcd_cluster_info", "1, with the ID of the member's cluster.")
        .labelled(&[("cluster_id", &member.cluster.to_string())], 1u64);
    if let Some(view) = member.view() {
        page.gauge("oxetcd_cluster_voters", "Voters in the member list.")
            .value(view.state.cluster.voter_set().len() as u64);
    }
    let Some(shared::PodStatus { replicas, rivals, .. }) = member.pod.lock().clone() else { return };
    page.gauge(
        "oxetcd_stateful_set_rivals",
        "Pods of --stateful-set that serve other data than this member.",
    )
    .value(rivals.len() as u64);
    page.gauge("oxetcd_stateful_set_readable", "Whether the last read of --stateful-set has succeeded.")
        .value(u64::from(replicas.is_some()));
    if let Some(replicas) = replicas {
        page.gauge("oxetcd_stateful_set_replicas", "Pods that --stateful-set is to have.")
            .value(u64::from(replicas));
    }
}

fn requests(page: &mut Page, sources: &Sources<'_>) {
    let quota = sources.member.limits.quota.reported();
    page.gauge("etcd_server_quota_backend_bytes", "Backend quota.").value(quota);
    let slow = sources.member.stats.member.slow_applies.get() + sources.sum(|thread| &thread.slow_reads);
    page.counter("etcd_server_slow_apply_total", "Applies and reads slower than --warning-apply-duration.")
        .value(slow);
    let mut calls = BTreeMap::<_, u64>::new();
    for ((kind, version), counter) in sources.threads.iter().flat_map(|thread| thread.calls.iter()) {
        *calls.entry((version.as_str(), *kind)).or_default() += counter.get();
    }
    let family = page.counter("etcd_server_client_requests_total", "Client requests by API version.");
    for ((version, kind), count) in calls {
        let kind = match kind {
            CallKind::Unary => "unary",
            CallKind::Stream => "stream",
        };
        family.labelled(&[("client_api_version", version), ("type", kind)], count);
    }
}

fn durations(page: &mut Page, sources: &Sources<'_>) {
    let threads = || sources.threads.iter();
    let timed = threads().flat_map(|thread| thread.requests.iter());
    let requests =
        by_label(timed.map(|((kind, has_succeeded), times)| ((kind.name(), *has_succeeded), times)));
    let family = page.histogram("etcd_server_request_duration_seconds", "Request latency at this member.");
    for ((kind, has_succeeded), times) in &requests {
        family.distribution(&[("success", truth(*has_succeeded)), ("type", kind)], times, SECOND);
    }
    let reads =
        by_label(threads().flat_map(|thread| thread.reads.iter()).map(|(label, times)| (*label, times)));
    let family = page
        .histogram("etcd_server_range_duration_seconds", "Time that reading a range from the store took.");
    for (has_succeeded, times) in &reads {
        family.distribution(&[("success", truth(*has_succeeded))], times, SECOND);
    }
    let applied = sources.member.stats.member.applied.iter();
    let applied = by_label(applied.map(|((kind, ok), times)| ((format!("{kind:?}"), *ok), times)));
    let family = page.histogram("etcd_server_apply_duration_seconds", "Time that applying a request took.");
    for ((kind, has_succeeded), times) in &applied {
        let kind = if kind == "Unknown" { "unknown" } else { kind };
        let labels = [("op", kind), ("success", truth(*has_succeeded)), ("version", "v3")];
        family.distribution(&labels, times, SECOND);
    }
}

/// Adds up histograms that have the same label.
fn by_label<'a, L: Ord>(histograms: impl Iterator<Item = (L, &'a Histogram)>) -> BTreeMap<L, Distribution> {
    let mut sums = BTreeMap::new();
    for (label, histogram) in histograms {
        sums.entry(label)
            .and_modify(|sum: &mut Distribution| sum.add(histogram))
            .or_insert_with(|| histogram.into());
    }
    sums
}

fn health(page: &mut Page, sources: &Sources<'_>) {
    let counts = &sources.counts;
    page.counter("etcd_server_health_success", "Successful /health checks.").value(counts.healthy);
    page.counter("etcd_server_health_failures", "Failed /health checks.").value(counts.unhealthy);
    for ((probe, name), checks) in &counts.checks {
        page.gauge("etcd_server_healthcheck", "Whether the last /livez or /readyz check passed.")
            .labelled(&[("name", name), ("type", probe)], checks.is_well);
        let family = page.counter("etcd_server_healthchecks_total", "Checks of /livez and /readyz.");
        for (status, count) in [("error", checks.failed), ("success", checks.succeeded)] {
            if count > 0 {
                family.labelled(&[("name", name), ("status", status), ("type", probe)], count);
            }
        }
    }
}
