//! The backend file as a stream: Maintenance.Snapshot.
//!
//! The snapshot is one committed state, whose pages stay pinned while it is sent (contract C8). A slow client therefore
//! makes the file grow, which `file_bytes_max` limits.

use crate::v3rpc::accounting::count_sent;
use crate::v3rpc::caller::Caller;
use crate::v3rpc::local::status;
use apply::Quota;
use aws_lc_rs::digest::{Context, Digest, SHA256};
use bolt::Image;
use bytes::Bytes;
use grpc::{Code, Replies, Requests, Status};
use node::View;
use proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use std::time::Duration;
use stdx::text::size_text;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

/// Commits the backend and sends its file in chunks. The last message is the file's SHA-256, which etcd's tools append
/// to the snapshot.
pub(crate) async fn snapshot(
    mut requests: Requests<SnapshotRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    if requests.next().await?.is_none() {
        return Err(Status::new(Code::Internal, "a snapshot without a request"));
    }
    let _memory = caller.reserve(SNAPSHOT_BYTES).await.map_err(status)?;
    let view = service::maintenance::snapshot(&caller, |view| send_empty_chunk(&replies, view))
        .await
        .map_err(status)?;
    let version = storage_version(&view);
    let root = view.state.store.data().file().root.clone();
    crate::v3rpc::audited::note(|record| record.set_revision(view.state.store.revision()));
    let image = root.image();
    drop(view);
    let (size, mut sent) = (image.size_bytes(), 0);
    let (begin, file_bytes_max) = (Instant::now(), file_bytes_max(size, caller.settings.quota));
    tracing::info!(
        "total-bytes" = size,
        size = size_text(size),
        "storage-version" = version,
        "sending database snapshot to client"
    );
    let (blobs, mut read) = mpsc::channel(BLOBS_AHEAD);
    let (done, digest) = oneshot::channel();
    let work = move || {
        os::process::give_way();
        done.send(read_image(&image, &blobs))
    };
    os::unwind::spawn_thread("backup", work).map_err(|error| {
        Status::new(Code::Unavailable, format!("etcdserver: cannot start the snapshot thread: {error}"))
    })?;
    let file_bytes = || {
        let view = caller.view();
        // Check for corruption first: it also makes `view` fail, with a misleading `no leader`.
        root.ensure_sound().map_err(corrupt)?;
        Ok(view?.state.store.data().file().size_bytes())
    };
    let is_disk_tight = || caller.member().stats.debugging.free_disk_bytes.get() < FREE_DISK_BYTES_MIN;
    while let Some(blob) = read.recv().await {
        wait_for_client(replies.turn(), file_bytes, file_bytes_max, is_disk_tight).await?;
        sent += blob.len() as u64;
        count_sent(&caller, &caller.account, "Snapshot", &[], blob.len());
        let version = version.clone();
        replies.send(SnapshotResponse { remaining_bytes: size - sent, blob, version, header: None })?;
    }
    let digest = digest.await.expect("reading does not panic").map_err(corrupt)?;
    caller.stats().snapshots.observe(stdx::nanos(begin.elapsed()));
    tracing::info!(
        "total-bytes" = size,
        size = size_text(size),
        took = ?begin.elapsed(),
        "storage-version" = version,
        "successfully sent database snapshot to client"
    );
    let blob = Bytes::copy_from_slice(digest.as_ref());
    replies.send(SnapshotResponse { remaining_bytes: 0, blob, version, header: None })
}

/// Keeps a client from taking the wait for a compaction for a stall. Go's client reads the version from the first message,
/// and others may stop at one without remaining bytes.
fn send_empty_chunk(replies: &Replies, view: &View) {
    tracing::info!("a snapshot waits for the compaction in progress");
    let (remaining_bytes, version) = (view.state.store.data().file().size_bytes(), storage_version(view));
    // If the client has left, the first chunk of the file fails too.
    let _sent = replies.send(SnapshotResponse { remaining_bytes, blob: Bytes::new(), version, header: None });
}

fn storage_version(view: &View) -> String {
    view.state.storage_version.map(|version| version.to_string()).unwrap_or_default()
}

/// Reports corruption as INTERNAL. Other reads use UNAVAILABLE, which Go's client retries endlessly on a snapshot
/// stream.
fn corrupt(error: bolt::Error) -> Status {
    status(service::Error::internal(error))
}

/// Sends the chunks of `image` to `blobs` until the end, or until the receiver is dropped. Returns the SHA-256 of what
/// was read.
fn read_image(image: &Image, blobs: &mpsc::Sender<Bytes>) -> bolt::Result<Digest> {
    let mut hash = Context::new(&SHA256);
    for blob in image.pieces(BLOB_BYTES) {
        let blob = blob?;
        hash.update(&blob);
        if blobs.blocking_send(blob).is_err() {
            break;
        }
    }
    Ok(hash.finish())
}

/// The size to which the file may grow while an image of `size` bytes is sent. Go etcd has no limit, and raises NOSPACE.
fn file_bytes_max(size: u64, quota: Quota) -> u64 {
    let quota = u64::try_from(quota.reported()).unwrap_or(u64::MAX);
    // A database that is near its quota, or above it, must still get its backup.
    (quota - quota / 10).max(size + GROWTH_BYTES_MIN.max(size / 2))
}

/// Waits until the client has `room` for the next chunk.
///
/// # Errors
/// That of `file_bytes`. UNAVAILABLE, on which clients retry, once it exceeds `file_bytes_max`, or if the client stalls
/// while the disk is tight: commits may be waiting for the space of a replaced file that this snapshot keeps.
async fn wait_for_client(
    room: impl Future<Output = ()>,
    file_bytes: impl Fn() -> Result<u64, Status>,
    file_bytes_max: u64,
    is_disk_tight: impl Fn() -> bool,
) -> Result<(), Status> {
    let (mut room, begin) = (std::pin::pin!(room), Instant::now());
    while file_bytes()? <= file_bytes_max && !(is_disk_tight() && begin.elapsed() >= STALL_MAX) {
        if timeout(GROWTH_CHECK_INTERVAL, &mut room).await.is_ok() {
            return Ok(());
        }
    }
    let text = "etcdserver: the client reads the snapshot too slowly; retry over a faster connection";
    Err(Status::new(Code::Unavailable, text))
}

/// The size of a chunk, as in etcd.
const BLOB_BYTES: usize = 32_768;
/// How many chunks are read ahead of the client.
const BLOBS_AHEAD: usize = 8;
/// The memory reserved for those chunks and for the thread that reads them.
const SNAPSHOT_BYTES: u64 = 2 << 20;
/// The file growth that is allowed however small the snapshot is.
const GROWTH_BYTES_MIN: u64 = 256 << 20;
const FREE_DISK_BYTES_MIN: u64 = 128 << 20;
const STALL_MAX: Duration = Duration::from_secs(60);
const GROWTH_CHECK_INTERVAL: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_may_grow_until_it_nears_the_quota() {
        let limit_mib =
            |size: u64, quota: i64| file_bytes_max(size << 20, Quota::from_flag(quota << 20)) >> 20;
        assert_eq!([limit_mib(10, 2000), limit_mib(2000, 2000), limit_mib(10, 100)], [1800, 3000, 266]);
        assert!(limit_mib(10, -1) > 1 << 40);
    }

    #[tokio::test(start_paused = true)]
    async fn only_growth_or_a_tight_disk_ends_the_wait_for_a_slow_client() {
        let room = || tokio::time::sleep(Duration::from_secs(600));
        assert!(wait_for_client(room(), || Ok(5), 5, || false).await.is_ok());
        let begin = Instant::now();
        assert!(wait_for_client(room(), || Ok(begin.elapsed().as_secs()), 5, || false).await.is_err());
        assert_eq!(begin.elapsed().as_secs(), 6);
        assert!(wait_for_client(room(), || Ok(5), 5, || true).await.is_err());
        assert_eq!(begin.elapsed().as_secs(), 66);
    }
}
