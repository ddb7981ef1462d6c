//! `etcd_debugging_*`: what etcd may rename at any time, and dashboards use all the same.

use super::{MILLISECOND, SECOND, Sources};
use observe::metrics::{Distribution, Histogram, Page, doubling};
use server::shared::stats::WatchStats;

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    store(page, sources);
    compactions(page, sources);
    leases(page, sources);
    watches(page, sources);
    alarms(page, sources);
    inner_steps(page, sources);
    placeholders(page);
}

fn store(page: &mut Page, sources: &Sources<'_>) {
    let Some(view) = &sources.view else { return };
    let store = &view.state.store;
    page.gauge("etcd_debugging_mvcc_keys_total", "Number of keys.").value(store.index().live_keys());
    page.gauge("etcd_debugging_mvcc_current_revision", "Current revision of the store.")
        .value(store.revision());
    page.gauge(
        "etcd_debugging_mvcc_compact_revision",
        "The revision compacted at, -1 before the first compaction.",
    )
    .value(store.compact_revision());
    page.gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Bytes of keys and values written since the start.",
    )
    .value(sources.member.stats.debugging.applied.put_bytes.get());
}

fn compactions(page: &mut Page, sources: &Sources<'_>) {
    let backend = &sources.member.stats.backend;
    page.histogram(
        "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
        "Time that a compaction took.",
    )
    .distribution(&[], &(&backend.compactions).into(), MILLISECOND);
    page.histogram(
        "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
        "Time that a batch of a compaction took.",
    )
    .distribution(&[], &(&backend.compaction_batches).into(), MILLISECOND);
    page.counter("etcd_debugging_mvcc_db_compaction_keys_total", "Revisions that compactions deleted.")
        .value(backend.deleted_revisions.get());
    page.gauge(
        "etcd_debugging_mvcc_db_compaction_last",
        "When the last compaction ended, in seconds since 1970.",
    )
    .value(backend.last_compaction.get());
}

fn leases(page: &mut Page, sources: &Sources<'_>) {
    let applied = &sources.member.stats.debugging.applied;
    page.counter("etcd_debugging_lease_granted_total", "Leases granted.").value(applied.lease_grants.get());
    page.counter("etcd_debugging_lease_revoked_total", "Leases revoked.")
        .value(applied.lease_revocations.get());
    page.counter("etcd_debugging_lease_renewed_total", "Renewals of leases by this member as leader.")
        .value(sources.sum(|thread| &thread.lease_renewals));
    page.histogram("etcd_debugging_lease_ttl_total", "TTLs of granted leases, in seconds.").distribution(
        &[],
        &sources.distribution(|thread| &thread.lease_ttls),
        1.0,
    );
    page.counter("etcd_debugging_server_lease_expired_total", "Expired leases.")
        .value(sources.member.expired_leases());
}

fn watches(page: &mut Page, sources: &Sources<'_>) {
    page.gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams.")
        .value(sources.sum(|thread| &thread.watch_streams));
    page.gauge("etcd_debugging_mvcc_watcher_total", "Watchers.")
        .value(sources.sum(|thread| &thread.watchers));
    page.gauge(
        "etcd_debugging_mvcc_slow_watcher_total",
        "Unsynced watchers, which lag behind the current revision.",
    )
    .value(sources.sum(|thread| &thread.watchers_behind));
    page.counter("etcd_debugging_mvcc_events_total", "Events sent to watchers.")
        .value(sources.sum(|thread| &thread.watch_events));
}

fn alarms(page: &mut Page, sources: &Sources<'_>) {
    for (alarm, is_active) in sources.member.stats.member.alarms.iter() {
        let server = format!("{:x}", alarm.member);
        page.gauge("etcd_debugging_server_alarms", "Active alarms.")
            .labelled(&[("alarm_type", alarm.name()), ("server_id", &server)], is_active.get());
    }
    // It counts changes of users and roles, from 1 on.
    let auth_revision = sources.view.as_ref().map_or(1, |view| view.state.auth.revision());
    page.gauge("etcd_debugging_auth_revision", "Revision of the auth store.").value(auth_revision);
}

fn inner_steps(page: &mut Page, sources: &Sources<'_>) {
    let (stats, watches) = (&sources.member.stats.debugging, sources.member.stats.watches());
    let watch = |part: fn(&WatchStats) -> &Histogram| {
        let mut sum = Distribution::new(&SHORT_NS);
        watches.iter().for_each(|thread| sum.add(part(thread)));
        sum
    };
    for (name, help, times) in [
        (
            "etcd_debugging_disk_backend_commit_spill_duration_seconds",
            "Time that a backend commit spent building pages.",
            (&stats.commit_spills).into(),
        ),
        (
            "etcd_debugging_disk_backend_commit_write_duration_seconds",
            "Time that a backend commit spent in write-back and fsync.",
            (&stats.commit_writes).into(),
        ),
        (
            "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
            "Time to handle a create, cancel or progress request of a watch stream.",
            watch(|it| &it.requests),
        ),
        (
            "etcd_debugging_server_watch_send_loop_progress_duration_seconds",
            "Time to schedule the periodic progress notifications of a watch stream.",
            watch(|it| &it.progress_ticks),
        ),
        (
            "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
            "Time to queue a batch of events for watchers, per event.",
            watch(|it| &it.sends_per_event),
        ),
        (
            "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
            "Time to queue a batch of events for watchers.",
            watch(|it| &it.sends),
        ),
        (
            "etcd_debugging_snap_save_total_duration_seconds",
            "Time to write and fsync a .snap file.",
            (&*stats.snapshot_saves).into(),
        ),
    ] {
        page.histogram(name, help).distribution(&[], &times, SECOND);
    }
    page.histogram(
        "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
        "Duration of one step of a key index compaction.",
    )
    .distribution(&[], &(&stats.index_compaction_pauses).into(), MILLISECOND);
}

/// Families without a counterpart here, for dashboards that expect them (docs/internals/differences.md, Metrics).
fn placeholders(page: &mut Page) {
    for (name, help) in [
        (
            "etcd_debugging_disk_backend_commit_rebalance_duration_seconds",
            "Placeholder, always 0: rebalancing is part of the spill phase.",
        ),
        (
            "etcd_debugging_snap_save_marshalling_duration_seconds",
            "Placeholder, always 0: encoding is not timed.",
        ),
    ] {
        page.histogram(name, help).distribution(&[], &Distribution::new(&SHORT_NS), SECOND);
    }
    page.gauge(
        "etcd_debugging_mvcc_pending_events_total",
        "Placeholder, always 0: watchers read the history, not a queue.",
    )
    .value(0_u64);
    page.counter(
        "etcd_grpc_proxy_events_coalescing_total",
        "Placeholder, always 0: this is not a gRPC proxy.",
    )
    .value(0_u64);
    for name in [
        "etcd_grpc_proxy_cache_hits_total",
        "etcd_grpc_proxy_cache_keys_total",
        "etcd_grpc_proxy_cache_misses_total",
        "etcd_grpc_proxy_watchers_coalescing_total",
    ] {
        page.gauge(name, "Placeholder, always 0: this is not a gRPC proxy.").value(0_u64);
    }
}

static SHORT_NS: [u64; 14] = doubling(1_000_000);
