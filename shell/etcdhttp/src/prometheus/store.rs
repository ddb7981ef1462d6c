//! `etcd_mvcc_*`: the keys and their file.

use super::{SECOND, Sources};
use observe::metrics::Page;

/// The help text of the names of etcd 3.4 and 3.5, which Zabbix's template and older dashboards read.
const OLD_NAME: &str = "The earlier name of the same metric without `debugging`.";

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let counts = &sources.member.stats.debugging.applied;
    let reads = sources.threads.iter().flat_map(|thread| thread.reads.iter());
    let reads: u64 = reads.map(|(_, times)| observe::metrics::Distribution::from(times).count()).sum();
    let reads = reads + counts.ranges.get() + sources.sum(|thread| &thread.txn_reads);
    let txns = counts.txns.get() + sources.sum(|thread| &thread.read_txns);
    for (name, old_name, help, count) in [
        ("etcd_mvcc_range_total", "etcd_debugging_mvcc_range_total", "Ranges read from the store.", reads),
        (
            "etcd_mvcc_put_total",
            "etcd_debugging_mvcc_put_total",
            "Puts applied to the store.",
            counts.puts.get(),
        ),
        (
            "etcd_mvcc_delete_total",
            "etcd_debugging_mvcc_delete_total",
            "Ranges deleted from the store.",
            counts.deletes.get(),
        ),
        ("etcd_mvcc_txn_total", "etcd_debugging_mvcc_txn_total", "Transactions of several operations.", txns),
    ] {
        page.counter(name, help).value(count);
        page.counter(old_name, OLD_NAME).value(count);
    }
    if let Some(view) = &sources.view {
        let file = view.state.store.data().file();
        page.gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the database.").value(file.size_bytes());
        page.gauge("etcd_debugging_mvcc_db_total_size_in_bytes", OLD_NAME).value(file.size_bytes());
        page.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the database without its free pages.")
            .value(file.reported_in_use_bytes());
    }
    page.gauge("etcd_mvcc_db_open_read_transactions", "Backend states pinned by readers at the last commit.")
        .value(sources.member.stats.debugging.pinned_states.get());
    page.histogram("etcd_mvcc_hash_duration_seconds", "Time that a hash of the database took.").distribution(
        &[],
        &sources.distribution(|thread| &thread.file_hashes),
        SECOND,
    );
    page.histogram("etcd_mvcc_hash_rev_duration_seconds", "Time that a hash of the history took.")
        .distribution(&[], &sources.distribution(|thread| &thread.history_hashes), SECOND);
}
