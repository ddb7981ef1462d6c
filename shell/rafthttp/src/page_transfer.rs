//! Snapshots between oxetcd members: the stream of [`node::SnapshotSender`], paced, and compressed as far as that saves time.

use crate::client::{Error, STALL_TIMEOUT, request};
use crate::snapshots::{PIECES_AHEAD, in_background, with_remedy};
use crate::transport::Transport;
use bytes::{Buf, Bytes};
use http::Method;
use net::{HttpResponse, text_error};
use node::{HeldChunks, ReceiveError, SnapshotReceiver, SnapshotSender};
use std::io::{self, BufRead, Read};
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use types::{LogIndex, MemberId};
use vfs::{Disk, Job};

/// GET returns the chunks that the member has; POST takes a snapshot.
pub(crate) const PATH: &str = "/raft/snapshot/pages";

const CHUNK_BYTES: u64 = 1 << 20;
/// The fastest level that has entropy coding.
const ZSTD_LEVEL: i32 = 1;
/// Of the database, in one zstd frame.
const FRAME_BYTES: usize = 256 << 10;
/// Bounds the decoder's memory to 8 MiB.
const WINDOW_LOG_MAX: u32 = 23;
/// Skipping what the receiver has must not look like a stalled connection.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// Less of an aborted transfer is not worth its disk space.
const KEPT_BYTES_MIN: u64 = 8 << 20;
/// How long an aborted transfer is kept.
const KEPT_FOR: Duration = Duration::from_secs(600);
const BUSY: u16 = 409;

/// What `to` has of earlier transfers; `None` if it takes only whole files.
pub(crate) async fn negotiate(
    transport: &Transport,
    to: MemberId,
    url: &str,
) -> Result<Option<HeldChunks>, Error> {
    if transport.peer(to).and_then(|peer| peer.release.get()).is_none_or(|(_, is_go)| is_go) {
        return Ok(None);
    }
    let request = request(Method::GET, PATH, transport.identity().request_headers(None), Bytes::new());
    let asking = transport.client().ask(url, request, HeldChunks::BYTES_MAX);
    let response = tokio::time::timeout(STALL_TIMEOUT, asking).await.map_err(|_| Error::Timeout)??;
    match response.status().as_u16() {
        200 => Ok(Some(HeldChunks::decode(response.body()))),
        BUSY => Err(Error::Refused("the peer is still receiving another snapshot".into())),
        // An older release, or a proxy that knows only etcd's paths.
        _ => Ok(None),
    }
}

/// Reads `root` at `bytes_per_second` at most, unless that is 0, and queues its zstd frames. Returns the bytes that the receiver had.
pub(crate) fn compress(
    root: &bolt::Root,
    held: HeldChunks,
    bytes_per_second: u64,
    queue: &mpsc::Sender<Bytes>,
) -> io::Result<u64> {
    let mut sender = SnapshotSender::new(root, CHUNK_BYTES, held);
    let mut framer = Framer::new(queue, bytes_per_second > 0)?;
    let (mut flushed_at, mut due_at) = (Instant::now(), Instant::now());
    for piece in os::pacing::paced(&mut sender) {
        let piece = piece.map_err(io::Error::other)?;
        framer.plain.extend_from_slice(&piece);
        if framer.plain.len() >= FRAME_BYTES || flushed_at.elapsed() >= FLUSH_INTERVAL {
            framer.flush()?;
            flushed_at = Instant::now();
        }
        // Time that was lost to a slow receiver is not made up in a burst.
        let nanoseconds = (piece.len() as u64 * 1_000_000_000).checked_div(bytes_per_second).unwrap_or(0);
        due_at = (due_at + Duration::from_nanos(nanoseconds)).max(Instant::now());
        std::thread::sleep(due_at.saturating_duration_since(Instant::now()));
    }
    framer.flush()?;
    Ok(sender.skipped_bytes())
}

/// Compresses only while the connection has enough to send meanwhile: a fast link would otherwise wait for the compressor.
struct Framer<'a> {
    queue: &'a mpsc::Sender<Bytes>,
    /// An operator who limits the rate wants few bytes, not speed.
    always_compresses: bool,
    compressor: zstd::bulk::Compressor<'static>,
    plain: Vec<u8>,
}

impl<'a> Framer<'a> {
    fn new(queue: &'a mpsc::Sender<Bytes>, always_compresses: bool) -> io::Result<Self> {
        let compressor = zstd::bulk::Compressor::new(ZSTD_LEVEL)?;
        Ok(Self { queue, always_compresses, compressor, plain: Vec::new() })
    }

    fn flush(&mut self) -> io::Result<()> {
        let has_time = self.always_compresses || self.queue.capacity() <= self.queue.max_capacity() / 4;
        // The lowest level is about as fast as a copy.
        let level = if has_time { ZSTD_LEVEL } else { *zstd::compression_level_range().start() };
        self.compressor.set_compression_level(level)?;
        let frame = self.compressor.compress(&self.plain)?;
        self.plain.clear();
        self.queue.blocking_send(frame.into()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// The right to the unfinished file, which a thread may hold for longer than its request lasts.
pub(crate) struct PartialFileLock {
    is_taken: Arc<AtomicBool>,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl PartialFileLock {
    pub fn take(transport: &Transport) -> Option<Self> {
        let (is_taken, (disk, dir)) = (transport.is_receiving.clone(), transport.snapshots());
        (!is_taken.swap(true, Ordering::Acquire)).then(|| Self { is_taken, disk, dir })
    }

    /// As [`PartialFileLock::take`], for a sender: it also defers the removal of the file.
    pub fn for_sender(transport: &Transport) -> Result<Self, Box<HttpResponse>> {
        transport.received_at.set(tokio::time::Instant::now());
        Self::take(transport).ok_or_else(|| Box::new(text_error(BUSY, "another snapshot is being received")))
    }

    pub fn discard(&self) {
        SnapshotReceiver::discard(&*self.disk, &self.dir);
    }
}

impl Drop for PartialFileLock {
    fn drop(&mut self) {
        self.is_taken.store(false, Ordering::Release);
    }
}

/// Responds to a GET.
pub(crate) async fn tell_held(transport: &Transport) -> HttpResponse {
    let turn = match PartialFileLock::for_sender(transport) {
        Ok(turn) => turn,
        Err(response) => return *response,
    };
    let held = in_background(move || {
        let turn = turn;
        Ok::<_, io::Error>(SnapshotReceiver::held(&*turn.disk, &turn.dir).encode())
    });
    HttpResponse::new(Bytes::from(held.await.unwrap_or_default()).into())
}

/// Removes what an aborted transfer has left, also before a restart, once no sender has come for a while.
pub(crate) async fn expire(transport: Weak<Transport>) {
    let mut discarded_for = None;
    loop {
        tokio::time::sleep(KEPT_FOR / 10).await;
        let Some(transport): Option<Rc<Transport>> = transport.upgrade() else { return };
        let Some(turn) = PartialFileLock::take(&transport) else {
            transport.received_at.set(tokio::time::Instant::now());
            continue;
        };
        let received_at = transport.received_at.get();
        if received_at.elapsed() >= KEPT_FOR && discarded_for.replace(received_at) != Some(received_at) {
            let _never_fails = in_background(move || -> io::Result<()> {
                turn.discard();
                Ok(())
            })
            .await;
        }
    }
}

/// The disk work for a POST: returns the size of the stream and the nanoseconds of the fsync. The sender of `completed` is dropped
/// if the transfer is aborted.
pub(crate) fn store(
    turn: &PartialFileLock,
    index: LogIndex,
    index_file: Option<bolt::IndexPolicy>,
    arrived: mpsc::Receiver<Bytes>,
    completed: oneshot::Receiver<()>,
) -> io::Result<(u64, u64)> {
    let failed = |error| match error {
        ReceiveError::Disk(error) => with_remedy(error),
        error => io::Error::other(error),
    };
    let mut receiver = SnapshotReceiver::open(turn.disk.clone(), &turn.dir).map_err(failed)?;
    let mut decoder = zstd::Decoder::with_buffer(Frames { arrived, rest: Bytes::new(), bytes: 0 })?;
    decoder.window_log_max(WINDOW_LOG_MAX)?;
    let mut buffer = vec![0; PIECES_AHEAD << 15];
    let decoded = loop {
        match decoder.read(&mut buffer) {
            Ok(0) => break completed.blocking_recv().map_err(io::Error::other),
            Ok(len) => receiver.write(&buffer[..len]).map_err(failed)?,
            Err(error) => break Err(error),
        }
    };
    if decoded.is_err() && receiver.held_bytes() < KEPT_BYTES_MIN {
        turn.discard();
    }
    decoded?;
    receiver.verify(index, index_file).map_err(failed)?;
    let began = Instant::now();
    vfs::drive(&*turn.disk, Job::new(async move |cx| receiver.finish(&cx, index).await)).map_err(failed)?;
    Ok((decoder.get_ref().bytes, u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX)))
}

/// A request's body, for a thread that may block.
struct Frames {
    arrived: mpsc::Receiver<Bytes>,
    rest: Bytes,
    bytes: u64,
}

impl BufRead for Frames {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.rest.is_empty() {
            self.rest = self.arrived.blocking_recv().unwrap_or_default();
            self.bytes += self.rest.len() as u64;
        }
        Ok(&self.rest)
    }

    fn consume(&mut self, len: usize) {
        self.rest.advance(len);
    }
}

impl Read for Frames {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.fill_buf()?.read(buffer)?;
        self.consume(len);
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_compressed_once_they_queue_up_or_if_the_rate_is_limited() {
        let plain = Vec::from_iter((0..20_000).flat_map(|number| format!("key-{number}").into_bytes()));
        let compressed = |always_compresses| {
            let (queue, mut queued) = mpsc::channel(8);
            let mut framer = Framer::new(&queue, always_compresses).unwrap();
            for _ in 0..8 {
                framer.plain.clone_from(&plain);
                framer.flush().unwrap();
            }
            let frames = Vec::from_iter(std::iter::from_fn(|| queued.try_recv().ok()));
            assert!(zstd::decode_all(&frames.concat()[..]).unwrap() == plain.repeat(8));
            frames.iter().filter(|frame| frame.len() < plain.len() / 2).count()
        };
        assert_eq!([false, true].map(compressed), [2, 8]);
    }
}
