//! The backend file as a stream: Maintenance.Snapshot.
//!
//! What is sent is one committed state, whose pages stay as they are while it is read (contract C8). So a client that
//! takes its time makes the file grow: it may do so up to a budget.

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

/// Sends the file, brought up to date before, in pieces; behind them the SHA-256 of it all, which etcd's tools put at the
/// end of their file.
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
        // Before the error of the view, which corruption withdraws.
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

/// Not UNAVAILABLE as for other reads: Go's client retries that without end on a snapshot stream.
fn corrupt(error: bolt::Error) -> Status {
    status(service::Error::internal(error))
}

/// Reads an image until nobody wants more of it, and returns the SHA-256 of what was read.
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

/// How much a slow client may cost.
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

    /// Waits until the client takes more than the `sent` bytes it was sent; the file has grown by `growth` meanwhile.
    ///
    /// # Errors
    /// UNAVAILABLE if it costs too much, so that clients try again.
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

/// Bytes of a piece, as in etcd.
const BLOB_BYTES: usize = 32_768;
/// How many of them are read before the client takes the first.
const BLOBS_AHEAD: usize = 8;
/// Those pieces, and the thread that reads them.
const SNAPSHOT_BYTES: u64 = 2 << 20;
/// A small file may at least grow by so much.
const GROWTH_BYTES_MIN: u64 = 256 << 20;
/// How far a client may be behind the slowest pace allowed.
const GRACE: Duration = Duration::from_secs(60);
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;
