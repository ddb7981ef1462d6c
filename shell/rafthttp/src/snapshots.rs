//! Snapshots: the message and behind it the database, in one POST.

use crate::stats::Raised;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use stdx::text::size_text;

use bytes::{BufMut, Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use net::{BodyWriter, Code, HttpRequest, HttpResponse, Status, text_error};
use node::{Input, OutgoingSnapshot};
use prost::Message as _;
use proto::raftpb::{Message, MessageType, SnapshotMetadata};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use types::{LogIndex, MemberId};
use vfs::{Disk, Effect, File, OpenMode};

use crate::client::{Error, STALL_TIMEOUT, request, upload};
use crate::headers::Sender;
use crate::page_transfer::{self, PartialFileLock};
use crate::transport::Transport;

/// What is read from the database at once.
const PIECE_BYTES: usize = 256 << 10;
/// How many of them, or of a body's frames, wait for the slower of two threads.
pub(crate) const PIECES_AHEAD: usize = 8;
/// What is written before the device begins with it.
const WRITE_BACK_BYTES: u64 = 1 << 20;
/// The largest message in front of a database. It holds the whole v2 store; memory grows only as it arrives.
const MESSAGE_BYTES_MAX: u64 = crate::frames::MESSAGE_BYTES_MAX;
/// The slowest fsync of a received database that the sender allows for, on top of [`STALL_TIMEOUT`].
const FSYNC_BYTES_PER_SECOND: u64 = 4 << 20;
/// The slowest verification that it allows for. That reads the whole database.
const VERIFY_BYTES_PER_SECOND: u64 = 16 << 20;
/// The longest wait for an fsync, whatever the size.
const RESPONSE_TIMEOUT_MAX: Duration = Duration::from_secs(300);
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// Sends a snapshot, and tells the member how that went.
pub(crate) async fn deliver(transport: Rc<Transport>, snapshot: Box<OutgoingSnapshot>) {
    let to = MemberId(snapshot.message.to);
    let size = snapshot.file.root.image().size_bytes();
    let message_bytes = snapshot.message.encoded_len() as u64;
    let index = snapshot.message.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index);
    tracing::info!(
        "snapshot-index" = index,
        "remote-peer-id" = %to,
        bytes = size,
        size = size_text(size),
        "sending database snapshot"
    );
    let _in_flight = transport.transfers(to).map(|stats| Raised::new(&stats.sending));
    let is_delivered = match transport.peer(to) {
        None => false,
        Some(peer) => {
            let url = peer.url();
            drop(peer);
            let began = Instant::now();
            let sent = tokio::select! {
                error = outdated(&transport, snapshot.message.term) => Err(error),
                sent = post(&transport, &url, *snapshot) => sent,
            };
            transport.count(to, |peer| match &sent {
                Ok(Sent { bytes, .. }) => {
                    peer.sent_bytes.add(message_bytes + bytes);
                    peer.snapshots_sent.observe(nanoseconds(began));
                }
                Err(_) => peer.snapshot_failures.add(1),
            });
            if let Some(peer) = transport.peer(to).filter(|_| sent.is_err()) {
                peer.failed(&url);
            }
            match &sent {
                Ok(sent) => {
                    tracing::info!(
                        "snapshot-index" = index,
                        "remote-peer-id" = %to,
                        bytes = size,
                        size = size_text(size),
                        "sent-bytes" = sent.resumed_bytes.map(|_| sent.bytes),
                        "resumed-bytes" = sent.resumed_bytes,
                        "sent database snapshot"
                    )
                }
                Err(error) => {
                    tracing::warn!(
                        "snapshot-index" = index,
                        "remote-peer-id" = %to,
                        bytes = size,
                        size = size_text(size),
                        %error,
                        "failed to send database snapshot"
                    );
                    transport.unreachable(to);
                }
            }
            sent.is_ok()
        }
    };
    transport.tell(Input::SnapshotSent { to, is_delivered });
}

/// Completes once the `term` of a snapshot is over. Raft would drop it, and the receiver takes one transfer at a time. A snapshot
/// for a repair has no term.
pub(crate) async fn outdated(transport: &Transport, term: u64) -> Error {
    while term == 0 || transport.term.get() <= term {
        sleep(Duration::from_secs(1)).await;
    }
    Error::Refused("the leader has changed".into())
}

/// What a transfer has cost.
#[derive(Clone, Copy, Default)]
struct Sent {
    /// Of the database, on the wire.
    bytes: u64,
    /// What an oxetcd peer had from an earlier transfer.
    resumed_bytes: Option<u64>,
}

async fn post(transport: &Transport, url: &str, snapshot: OutgoingSnapshot) -> Result<Sent, Error> {
    let held = page_transfer::negotiate(transport, MemberId(snapshot.message.to), url).await?;
    let path = if held.is_some() { page_transfer::PATH } else { "/raft/snapshot" };
    let (rate, outcome) = (transport.snapshot_rate.get(), Rc::new(std::cell::Cell::new(Sent::default())));
    let sent = outcome.clone();
    let mut sender = transport.client().connect(url).await?;
    let mut headers = transport.identity().request_headers(None);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    let fsync = Duration::from_secs(snapshot.file.root.image().size_bytes() / FSYNC_BYTES_PER_SECOND);
    let verification = Duration::from_secs(snapshot.file.in_use_bytes / VERIFY_BYTES_PER_SECOND);
    let response_timeout = RESPONSE_TIMEOUT_MAX.min(STALL_TIMEOUT + fsync).max(verification);
    let body = move |writer: BodyWriter| async move {
        let len = snapshot.message.encoded_len();
        let mut head = BytesMut::with_capacity(8 + len);
        head.put_u64(len as u64);
        snapshot.message.encode_raw(&mut head);
        writer.write(head.freeze()).await;
        let (pieces, mut read) = mpsc::channel(PIECES_AHEAD);
        let reading = in_background(move || {
            let root = snapshot.file.root;
            if let Some(held) = held {
                return page_transfer::compress(&root, held, rate, &pieces).map(Some);
            }
            for piece in os::pacing::paced(root.image().pieces(PIECE_BYTES)) {
                if pieces.blocking_send(piece.map_err(io::Error::other)?).is_err() {
                    break;
                }
            }
            Ok(None)
        });
        let mut bytes = 0;
        while let Some(piece) = read.recv().await {
            bytes += piece.len() as u64;
            writer.write(piece).await;
        }
        let resumed_bytes = reading.await.map_err(|error| Status::new(Code::Internal, error.to_string()))?;
        outcome.set(Sent { bytes, resumed_bytes });
        Ok(())
    };
    let request = request(Method::POST, path, headers, body);
    let response = upload(&mut sender, url, request, response_timeout, ANSWER_BYTES_MAX).await?;
    match response.status().as_u16() {
        204 => Ok(sent.get()),
        status if response.body().is_empty() => Err(Error::Status(status)),
        status => {
            let reason = String::from_utf8_lossy(&response.body()[..response.body().len().min(500)]);
            Err(Error::Refused(format!("{}: {}", Error::Status(status), reason.trim())))
        }
    }
}

/// Answers who sends a snapshot: puts the database where the member looks for it, and hands over the message.
pub(crate) async fn take(transport: &Rc<Transport>, request: HttpRequest, sender: Sender) -> HttpResponse {
    transport.meet(&sender);
    let turn = match (request.uri().path() == page_transfer::PATH)
        .then(|| PartialFileLock::for_sender(transport))
        .transpose()
    {
        Ok(turn) => turn,
        Err(response) => return *response,
    };
    let mut body = Arrivals { body: request.into_body(), rest: Bytes::new(), has_failed: false };
    let mut message = match body.message().await {
        Ok(message) => message,
        Err(reason) => return text_error(400, &format!("failed to decode raft message ({reason})")),
    };
    if message.r#type != MessageType::MsgSnap as i32 {
        return text_error(400, "wrong raft message type");
    }
    if let Err(text) = transport.check(&message) {
        tracing::warn!(from = %MemberId(message.from), "rejected a snapshot: {text}");
        return text_error(400, text);
    }
    let metadata = message.snapshot.as_ref().map(|snapshot| snapshot.metadata.clone()).unwrap_or_default();
    let (index, from) = (metadata.index, MemberId(message.from));
    let (own, message_bytes) = (transport.identity().own, message.encoded_len() as u64);
    transport.count(from, |peer| peer.received_bytes.add(message_bytes));
    let stats = transport.transfers(from);
    let in_flight = stats.map(|stats| Raised::new(&stats.receiving));
    tracing::info!(
        "local-member-id" = %own,
        "remote-snapshot-sender-id" = %from,
        "incoming-snapshot-index" = index,
        "incoming-snapshot-message-size-bytes" = message_bytes,
        "incoming-snapshot-message-size" = size_text(message_bytes),
        "receiving database snapshot"
    );
    let began = Instant::now();
    match save(transport, metadata, turn, &mut body).await {
        Ok((metadata, (bytes, fsync_ns))) => {
            if let Some(snapshot) = &mut message.snapshot {
                snapshot.metadata = metadata;
            }
            transport.receive_backoff.take();
            stats.into_iter().for_each(|stats| stats.fsyncs.observe(fsync_ns));
            transport.count(from, |peer| {
                peer.received_bytes.add(bytes);
                peer.snapshots_received.observe(nanoseconds(began));
            });
            tracing::info!(
                "local-member-id" = %own,
                "remote-snapshot-sender-id" = %from,
                "incoming-snapshot-index" = index,
                "incoming-snapshot-size-bytes" = bytes,
                "incoming-snapshot-size" = size_text(bytes),
                "download-took" = ?began.elapsed(),
                "received and saved database snapshot"
            );
            transport.tell(Input::Snapshot(Box::new(message)));
            let mut response = HttpResponse::default();
            *response.status_mut() = http::StatusCode::NO_CONTENT;
            response
        }
        Err(error) => {
            tracing::warn!(
                "local-member-id" = %own,
                "remote-snapshot-sender-id" = %from,
                "incoming-snapshot-index" = index,
                %error,
                "failed to save incoming database snapshot"
            );
            stats.into_iter().for_each(|stats| stats.snapshot_failures.add(1));
            drop(in_flight);
            delay_retry(transport, &mut body).await;
            text_error(500, &format!("failed to save KV snapshot ({error})"))
        }
    }
}

/// A Go leader resends a snapshot as soon as it has the response, so the response waits. The rest of the body is read first,
/// because the leader holds a read transaction until then.
async fn delay_retry(transport: &Transport, body: &mut Arrivals) {
    while !body.has_failed && matches!(body.frame().await, Ok(Some(_))) {}
    if !body.has_failed {
        let mut backoff = transport.receive_backoff.get();
        let pause = backoff.fail();
        transport.receive_backoff.set(backoff);
        sleep(pause).await;
    }
}

fn nanoseconds(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_nanos()).unwrap_or(u64::MAX)
}

/// Writes the rest of `body` to the file of a snapshot, verified and durable; returns its metadata, its length and the
/// nanoseconds of the fsync. With a `turn` the body is a [`page_transfer`].
async fn save(
    transport: &Transport,
    mut metadata: SnapshotMetadata,
    turn: Option<PartialFileLock>,
    body: &mut Arrivals,
) -> io::Result<(SnapshotMetadata, (u64, u64))> {
    let (disk, dir) = transport.snapshots();
    let (name, index_file) = (transport.temporary_name(), transport.index_file.get());
    let (frames, arrived) = mpsc::channel(PIECES_AHEAD);
    let (complete, completed) = oneshot::channel();
    let leftover = PartialFileLock::take(transport);
    // Transfers that keep failing here, as on a full disk, are no progress.
    let is_progress = transport.receive_backoff.get().fail() <= Duration::from_secs(1);
    let storing = in_background(move || {
        let _task = is_progress.then(os::progress::Task::of_this_thread);
        let stored = if let Some(turn) = turn {
            page_transfer::store(&turn, LogIndex(metadata.index), index_file, arrived, completed)
        } else {
            // A whole file needs its disk space.
            leftover.into_iter().for_each(|turn| turn.discard());
            store(disk, &dir, &name, &mut metadata, index_file, arrived, completed)
        };
        stored.map(|stored| (metadata, stored))
    });
    // Nobody takes the next one if the disk has failed.
    while let Some(frame) = body.frame().await?
        && frames.send(frame).await.is_ok()
    {}
    drop(frames);
    let _failed_already = complete.send(());
    storing.await
}

/// The disk work of [`save`]. Its thread owns the temporary file `name`, so the Raft thread never waits for a large file to be
/// closed or unlinked. The sender of `completed` is dropped if the transfer is aborted.
fn store(
    disk: Arc<dyn Disk>,
    dir: &Path,
    name: &str,
    metadata: &mut SnapshotMetadata,
    index_file: Option<bolt::IndexPolicy>,
    arrived: mpsc::Receiver<Bytes>,
    completed: oneshot::Receiver<()>,
) -> io::Result<(u64, u64)> {
    let Unfinished { disk, path } = &Unfinished { disk, path: dir.join(name) };
    let file = disk.open(path, OpenMode::Truncate { mode: 0o600 }).map_err(with_remedy)?;
    let written = write_frames(&*file, arrived).map_err(with_remedy)?;
    completed.blocking_recv().map_err(io::Error::other)?;
    node::advance_to_received(&**disk, path, metadata);
    let index = LogIndex(metadata.index);
    node::verify_received(disk, path, index, index_file).map_err(|error| {
        io::Error::other(format!(
            "the received database failed verification: {error}; check the sender's data directory"
        ))
    })?;
    let began = Instant::now();
    finish(&**disk, file, path, &dir.join(wal::snap::database_name(index)), dir).map_err(with_remedy)?;
    Ok((written, nanoseconds(began)))
}

pub(crate) fn with_remedy(error: vfs::Error) -> io::Error {
    if error.kind == vfs::ErrorKind::NoSpace {
        return io::Error::other(format!(
            "{error}; free disk space for a second database, and the next transfer succeeds"
        ));
    }
    io::Error::other(error)
}

/// Writes the frames of a body as they arrive, and returns their length. The device begins with them at once, so that the
/// sync has less to wait for.
fn write_frames(file: &dyn File, mut arrived: mpsc::Receiver<Bytes>) -> vfs::Result<u64> {
    let (mut written, mut begun) = (0, 0);
    while let Some(frame) = arrived.blocking_recv() {
        file.write_at(written, &frame)?;
        written += frame.len() as u64;
        if written - begun >= WRITE_BACK_BYTES {
            file.begin_write_back()?;
            begun = written;
        }
    }
    Ok(written)
}

fn finish(disk: &dyn Disk, file: Arc<dyn File>, from: &Path, to: &Path, dir: &Path) -> vfs::Result<()> {
    Effect::SyncData(file).perform(disk)?;
    disk.rename(from, to)?;
    Effect::SyncDir(dir.to_owned()).perform(disk)
}

/// Does something slow on a thread of its own, which begins at once.
pub(crate) fn in_background<T: Send + 'static, E: std::error::Error + Send + Sync + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> impl Future<Output = Result<T, io::Error>> {
    let (done, result) = oneshot::channel();
    let started = os::unwind::spawn_thread("snapshot", move || done.send(work()));
    async move {
        started?;
        result.await.map_err(io::Error::other)?.map_err(io::Error::other)
    }
}

/// A file in the making; removed when it is given up.
struct Unfinished {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        // It is gone already if all went well.
        let _ = self.disk.remove_file(&self.path);
    }
}

/// A body as it arrives.
struct Arrivals {
    body: Incoming,
    /// What came with the last frame and was not wanted yet.
    rest: Bytes,
    /// The connection broke or stalled.
    has_failed: bool,
}

impl Arrivals {
    async fn message(&mut self) -> Result<Message, String> {
        let head = self.piece(8).await.map_err(|error| error.to_string())?;
        let len = head.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        if head.len() < 8 || len > MESSAGE_BYTES_MAX {
            return Err(format!("a message of {len} bytes"));
        }
        let bytes = self.piece(len as usize).await.map_err(|error| error.to_string())?;
        if (bytes.len() as u64) < len {
            return Err("unexpected EOF".into());
        }
        Message::decode(bytes).map_err(|error| error.to_string())
    }

    /// The next `len` bytes; fewer only at the end.
    async fn piece(&mut self, len: usize) -> Result<Bytes, io::Error> {
        let mut piece = BytesMut::new();
        while piece.len() < len {
            let Some(mut frame) = self.frame().await? else { break };
            piece.extend_from_slice(&frame.split_to(frame.len().min(len - piece.len())));
            self.rest = frame;
        }
        Ok(piece.freeze())
    }

    /// What is there already, or else arrives next; `None` at the end.
    async fn frame(&mut self) -> Result<Option<Bytes>, io::Error> {
        while self.rest.is_empty() {
            let arrived = timeout(STALL_TIMEOUT, self.body.frame()).await;
            self.has_failed = matches!(arrived, Err(_) | Ok(Some(Err(_))));
            let Some(frame) = arrived? else { return Ok(None) };
            self.rest = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        }
        Ok(Some(std::mem::take(&mut self.rest)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vfs::mem::MemDisk;

    #[tokio::test]
    async fn frames_of_any_size_are_written_one_behind_the_other() {
        let file = MemDisk::new().open(Path::new("/db"), OpenMode::Create { mode: 0o600 }).unwrap();
        let (frames, arrived) = mpsc::channel(1);
        let target = file.clone();
        let writing = in_background(move || write_frames(&*target, arrived));
        let sent = [vec![1; 3], vec![2; 2 << 20], vec![3; 5000]];
        for frame in &sent {
            frames.send(frame.clone().into()).await.unwrap();
        }
        drop(frames);
        let whole = sent.concat();
        assert_eq!(writing.await.unwrap(), whole.len() as u64);
        let mut written = vec![0; whole.len() + 1];
        assert_eq!(file.read_at(0, &mut written).unwrap(), whole.len());
        assert!(written.starts_with(&whole));
    }

    #[test]
    fn an_aborted_or_invalid_snapshot_leaves_no_file() {
        for is_complete in [false, true] {
            let disk = MemDisk::new();
            let ((frames, arrived), (complete, completed)) = (mpsc::channel(1), oneshot::channel());
            frames.blocking_send(vec![7; 20_000].into()).unwrap();
            drop(frames);
            if is_complete {
                complete.send(()).unwrap()
            } else {
                drop(complete)
            }
            let stored = store(
                Arc::new(disk.clone()),
                Path::new("/"),
                "tmp",
                &mut Default::default(),
                None,
                arrived,
                completed,
            );
            assert_eq!(stored.unwrap_err().to_string().contains("failed verification"), is_complete);
            assert_eq!(disk.files(), []);
        }
    }

    #[test]
    fn a_snapshot_that_fills_the_disk_leaves_no_file_and_names_the_remedy() {
        let disk = MemDisk::new();
        disk.set_capacity(Some(10_000));
        let ((frames, arrived), (_complete, completed)) = (mpsc::channel(2), oneshot::channel());
        (0..2).for_each(|_| frames.blocking_send(vec![7; 8000].into()).unwrap());
        let stored = store(
            Arc::new(disk.clone()),
            Path::new("/"),
            "tmp",
            &mut Default::default(),
            None,
            arrived,
            completed,
        );
        assert!(stored.unwrap_err().to_string().contains("free disk space"));
        assert_eq!(disk.files(), []);
    }

    #[tokio::test]
    async fn a_full_disk_ends_the_transfer_and_is_named() {
        let file = os::RealDisk::new().open(Path::new("/dev/full"), OpenMode::ReadWrite).unwrap();
        let (frames, arrived) = mpsc::channel(1);
        let writing = in_background(move || write_frames(&*file, arrived));
        while frames.send(Bytes::from_static(b"x")).await.is_ok() {}
        assert!(writing.await.unwrap_err().to_string().contains("no space left on device"));
    }
}
