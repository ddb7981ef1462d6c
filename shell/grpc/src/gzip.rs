//! Messages compressed with gzip, the one encoding that etcd's server takes.
//!
//! A request is decompressed on its network thread, and only up to the message size limit, so a decompression bomb
//! costs no more than a large request. Responses may be far larger, and compression is slow: above [`INLINE_BYTES_MAX`]
//! it runs on the blocking pool (contract C9).

use std::io::{self, Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use http::HeaderValue;
use net::{Code, Status};
use tokio::sync::Semaphore;

use crate::frame::Frame;
use crate::status::quote;

/// How the messages of an RPC are encoded. The response has the encoding of its request, as in grpc-go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// Uncompressed.
    Identity,
    /// Each message is compressed separately, if its format byte says so.
    Gzip,
}

impl Encoding {
    /// The encoding that the header `grpc-encoding` announces.
    ///
    /// # Errors
    /// UNIMPLEMENTED in the words of grpc-go.
    pub(crate) fn announced(header: Option<&HeaderValue>) -> Result<Encoding, Status> {
        match header.map_or(&b""[..], HeaderValue::as_bytes) {
            b"" | b"identity" => Ok(Encoding::Identity),
            b"gzip" => Ok(Encoding::Gzip),
            other => {
                let text = format!("grpc: Decompressor is not installed for grpc-encoding {}", quote(other));
                Err(Status::new(Code::Unimplemented, text))
            }
        }
    }
}

/// The message in `compressed`, if it has at most `message_max` bytes.
///
/// # Errors
/// As in grpc-go: RESOURCE_EXHAUSTED for a larger message, INTERNAL for invalid gzip data.
pub(crate) fn decompress(compressed: &[u8], message_max: usize) -> Result<Bytes, Status> {
    let internal =
        |what: &str, why: &str| Err(Status::new(Code::Internal, format!("grpc: failed to {what}: {why}")));
    let decoder = MultiGzDecoder::new(compressed);
    if decoder.header().is_none() {
        let why = match compressed.len() {
            0 => "EOF",
            1..GZIP_HEADER_BYTES_MIN => "unexpected EOF",
            _ => "gzip: invalid header",
        };
        return internal("decompress the message", why);
    }
    let mut message = Vec::new();
    let limit = u64::try_from(message_max).unwrap_or(u64::MAX).saturating_add(1);
    if let Err(error) = decoder.take(limit).read_to_end(&mut message) {
        return internal("read decompressed data", reason(&error));
    }
    if message.len() > message_max {
        let text = format!("grpc: received message after decompression larger than max {message_max}");
        return Err(Status::new(Code::ResourceExhausted, text));
    }
    Ok(message.into())
}

/// Go's text for the same error, as far as the decoder distinguishes the cases. flate2 gives a bad header, a bad
/// checksum and bad data the same kind and no type, so only its text tells them apart.
fn reason(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "unexpected EOF",
        io::ErrorKind::InvalidInput if error.to_string().contains("checksum") => "gzip: invalid checksum",
        io::ErrorKind::InvalidInput if error.to_string().contains("header") => "gzip: invalid header",
        _ => "flate: corrupt input",
    }
}

/// `frame` with its message compressed; an empty message stays as it is, as in grpc-go. `turn` is awaited before a
/// noticeable time is spent on this thread.
///
/// # Errors
/// As [`Frame::encode`]; UNAVAILABLE when the runtime ends meanwhile.
pub(crate) async fn compress(frame: Frame, turn: impl Future<Output = ()>) -> Result<Frame, Status> {
    if frame.message_len() == 0 {
        return Ok(frame);
    }
    if frame.message_len() <= INLINE_BYTES_MAX {
        if frame.message_len() > FREE_BYTES_MAX {
            turn.await;
        }
        return compress_now(&frame);
    }
    let turn = TURN.with(Clone::clone).acquire_owned().await.expect("it is never closed");
    let work = move || {
        let _turn = turn;
        compress_now(&frame)
    };
    let compressed = os::unwind::spawn_blocking(work).await;
    compressed.unwrap_or_else(|_| Err(Status::new(Code::Unavailable, "transport is closing")))
}

thread_local! {
    /// Each network thread has one large response compressed at a time, to leave CPUs for other work.
    static TURN: Arc<Semaphore> = Arc::new(Semaphore::new(1));
}

fn compress_now(frame: &Frame) -> Result<Frame, Status> {
    let mut encoder = GzEncoder::new(Frame::compressed_start(), Compression::default());
    let mut parts = frame.message_parts();
    let written = parts.try_for_each(|part| encoder.write_all(part)).and_then(|()| encoder.finish());
    let buffer = written
        .map_err(|error| Status::new(Code::Internal, format!("grpc: error while compressing: {error}")))?;
    Frame::compressed(buffer)
}

/// Responses up to this size are compressed on the net thread: it takes a millisecond or two.
const INLINE_BYTES_MAX: usize = 64 * 1024;
/// Responses up to this size are compressed without waiting for the client's turn.
const FREE_BYTES_MAX: usize = 4096;
/// A header without optional parts. Source: RFC 1952, section 2.3.
const GZIP_HEADER_BYTES_MIN: usize = 10;
