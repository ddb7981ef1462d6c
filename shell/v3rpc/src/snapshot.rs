//! The backend file as a stream: Maintenance.Snapshot.
//!
//! The snapshot is one committed state, whose pages stay pinned while it is sent (contract C8). A slow client therefore
//! makes the file grow, which `Budget` limits.

use crate::accounting::count_sent;
use crate::caller::Caller;
use crate::local::status;
use aws_lc_rs::digest::{Context, Digest, SHA256};
use bolt::Image;
use bytes::Bytes;
use grpc::{Code, Replies, Requests, Status};
use proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use shared::stats::nanoseconds;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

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
    let view = service::maintenance::snapshot(&caller).await.map_err(status)?;
    let version = view.state.storage_version.map(|version| version.to_string()).unwrap_or_default();
    let root = view.state.store.data().file().root.clone();
    let image = root.image();
    drop(view);
    let (size, mut sent) = (image.size_bytes(), 0);
    let budget = Budget::new(size);
    tracing::info!(
        "total-bytes" = size,
        size = log::size(size),
        "storage-version" = version,
        "sending database snapshot to client"
    );
    let (blobs, mut read) = mpsc::channel(BLOBS_AHEAD);
    let (done, digest) = oneshot::channel();
    let work = move || {
        os::process::give_way();
        done.send(read_image(&image, &blobs))
    };
    unwind::spawn_thread("backup", work).map_err(|error| {
        Status::new(Code::Unavailable, format!("etcdserver: cannot start the snapshot thread: {error}"))
    })?;
    while let Some(blob) = read.recv().await {
        let view = caller.view();
        // Check for corruption first: it also makes `view` fail, with a misleading `no leader`.
        root.ensure_sound().map_err(corrupt)?;
        let file_bytes = view?.state.store.data().file().size_bytes();
        budget.wait(&replies, sent, file_bytes.saturating_sub(size)).await?;
        sent += blob.len() as u64;
        count_sent(&caller, &caller.account, "Snapshot", &[], blob.len());
        let version = version.clone();
        replies.send(SnapshotResponse { remaining_bytes: size - sent, blob, version, header: None })?;
    }
    let digest = digest.await.expect("reading does not panic").map_err(corrupt)?;
    caller.stats().snapshots.observe(nanoseconds(budget.begin.elapsed()));
    tracing::info!(
        "total-bytes" = size,
        size = log::size(size),
        took = ?budget.begin.elapsed(),
        "storage-version" = version,
        "successfully sent database snapshot to client"
    );
    let blob = Bytes::copy_from_slice(digest.as_ref());
    replies.send(SnapshotResponse { remaining_bytes: 0, blob, version, header: None })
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

/// The limits on the duration of a snapshot transfer and on the file growth that it causes.
#[derive(Clone, Copy, Debug)]
struct Budget {
    begin: Instant,
    /// Bytes that the file may grow by while the old pages are kept.
    growth_bytes: u64,
}

impl Budget {
    /// For an image of `size` bytes whose sending begins now.
    fn new(size: u64) -> Self {
        Self { begin: Instant::now(), growth_bytes: GROWTH_BYTES_MIN.max(size / 2) }
    }

    /// Waits until the client has room for the next chunk. `sent` is the bytes sent so far, and `growth` the file's
    /// growth since the start.
    ///
    /// # Errors
    /// UNAVAILABLE, on which clients retry, if the client is too slow or the file has grown too much.
    async fn wait(&self, replies: &Replies, sent: u64, growth: u64) -> Result<(), Status> {
        let deadline = self.begin + GRACE + Duration::from_secs(sent / BYTES_PER_SECOND_MIN);
        let is_taken = timeout_at(deadline, replies.turn()).await.is_ok();
        if is_taken && growth <= self.growth_bytes {
            return Ok(());
        }
        let text = "etcdserver: the client reads the snapshot too slowly; retry over a faster connection";
        Err(Status::new(Code::Unavailable, text))
    }
}

/// The size of a chunk, as in etcd.
const BLOB_BYTES: usize = 32_768;
/// How many chunks are read ahead of the client.
const BLOBS_AHEAD: usize = 8;
/// The memory reserved for those chunks and for the thread that reads them.
const SNAPSHOT_BYTES: u64 = 2 << 20;
/// The file growth that is allowed however small the snapshot is.
const GROWTH_BYTES_MIN: u64 = 256 << 20;
/// How far a client may fall behind the minimum rate, `BYTES_PER_SECOND_MIN`.
const GRACE: Duration = Duration::from_secs(60);
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;
