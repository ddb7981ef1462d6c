//! `etcd_disk_*` and `etcd_snap_*`: what disks cost.

use super::{SECOND, Sources};
use observe::metrics::{Distribution, Page, doubling};

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let (log, backend) = (&sources.member.stats.log, &sources.member.stats.backend);
    let mut timed = |name, help, times: Distribution| {
        page.histogram(name, help).distribution(&[], &times, SECOND);
    };
    timed("etcd_disk_wal_fsync_duration_seconds", "WAL fsync latency.", (&log.syncs).into());
    timed("etcd_disk_wal_write_duration_seconds", "WAL write latency.", (&log.writes).into());
    timed("etcd_disk_backend_commit_duration_seconds", "Backend commit latency.", (&backend.commits).into());
    timed(
        "etcd_disk_backend_defrag_duration_seconds",
        "Time that a defragmentation took.",
        (&backend.defragmentations).into(),
    );
    timed(
        "etcd_disk_backend_snapshot_duration_seconds",
        "Time that sending a snapshot took.",
        sources.distribution(|thread| &thread.snapshots),
    );
    timed("etcd_snap_fsync_duration_seconds", "Fsync latency of .snap files.", (&log.snapshot_syncs).into());
    let mut received = Distribution::new(&SAVE_NS);
    sources.member.stats.peers.iter().for_each(|(_, peer)| received.add(&peer.snapshots_received));
    let mut fsyncs = Distribution::new(&SYNC_NS);
    sources.member.stats.peers.transfers().for_each(|(_, peer)| fsyncs.add(&peer.fsyncs));
    timed("etcd_snap_db_fsync_duration_seconds", "Fsync latency of received .snap.db files.", fsyncs);
    timed(
        "etcd_snap_db_save_total_duration_seconds",
        "Time that receiving and saving a database took.",
        received,
    );
    page.gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the WAL.").value(log.written_bytes.get());
    page.gauge("etcd_disk_defrag_inflight", "Whether the database is being defragmented.")
        .value(backend.open_defragmentations.get() > 0);
    let waited = sources.member.stats.disk.oldest().map_or(0.0, |began| began.elapsed().as_secs_f64());
    page.gauge("oxetcd_disk_waiting_seconds", "Age of the oldest write or fsync that has not returned.")
        .value(waited);
}

static SYNC_NS: [u64; 14] = doubling(1_000_000);
static SAVE_NS: [u64; 10] = doubling(100_000_000);
