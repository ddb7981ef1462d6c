//! Encoding and decoding of gRPC's length-prefixed messages.

use bytes::{BufMut, Bytes, BytesMut};
use net::{Code, Status};

use crate::gzip::{self, Encoding};

/// One encoded message with its prefix in front.
#[derive(Clone, Debug)]
pub struct Frame {
    /// The prefix and what was encoded for this frame alone.
    head: Bytes,
    /// The rest of the message: pieces that other frames may share.
    tail: Vec<Bytes>,
    is_tail_charged: bool,
}

impl Frame {
    /// Encodes `message`.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED when it is larger than 2^31-1 bytes, as etcd sets it.
    pub fn encode(message: &impl prost::Message) -> Result<Frame, Status> {
        Frame::build(message.encoded_len(), |buffer| {
            message.encode_raw(buffer);
        })
    }

    /// Builds a message from parts that are already encoded. `write` must append exactly `length` bytes.
    ///
    /// # Errors
    /// As [`Frame::encode`].
    pub fn build(length: usize, write: impl FnOnce(&mut BytesMut)) -> Result<Frame, Status> {
        let prefix = prefix(length)?;
        let mut buffer = BytesMut::with_capacity(PREFIX_BYTES + length);
        buffer.put_slice(&prefix);
        write(&mut buffer);
        assert_eq!(buffer.len(), PREFIX_BYTES + length, "a message has the length it announced");
        Ok(Frame { head: buffer.freeze(), tail: Vec::new(), is_tail_charged: false })
    }

    /// A message of `head` followed by `tail`. The pieces of `tail` are shared, not copied, which suits large data that
    /// goes to many RPCs.
    ///
    /// # Errors
    /// As [`Frame::encode`].
    pub fn of_parts(head: &[u8], tail: Vec<Bytes>) -> Result<Frame, Status> {
        let prefix = prefix(head.len() + tail.iter().map(Bytes::len).sum::<usize>())?;
        let mut buffer = BytesMut::with_capacity(PREFIX_BYTES + head.len());
        buffer.put_slice(&prefix);
        buffer.put_slice(head);
        Ok(Frame { head: buffer.freeze(), tail, is_tail_charged: false })
    }

    /// Says that the shared pieces count against the memory budget already, for as long as they live.
    #[must_use]
    pub fn with_charged_tail(self) -> Frame {
        Frame { is_tail_charged: true, ..self }
    }

    /// The bytes that the producer has already charged, and that the connection is therefore not charged for.
    pub(crate) fn charged_len(&self) -> usize {
        if self.is_tail_charged { self.len() - self.head.len() } else { 0 }
    }

    /// A buffer to append a compressed message to, for [`Frame::compressed`].
    pub(crate) fn compressed_start() -> Vec<u8> {
        vec![COMPRESSED, 0, 0, 0, 0]
    }

    /// The frame of a compressed message, which `buffer` has after [`Frame::compressed_start`].
    ///
    /// # Errors
    /// As [`Frame::encode`].
    pub(crate) fn compressed(mut buffer: Vec<u8>) -> Result<Frame, Status> {
        let length = announced_length(buffer.len() - PREFIX_BYTES)?;
        buffer[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        Ok(Frame { head: buffer.into(), tail: Vec::new(), is_tail_charged: false })
    }

    /// The message without its prefix; copied if it has several parts.
    pub fn message(&self) -> Bytes {
        if self.tail.is_empty() {
            return self.head.slice(PREFIX_BYTES..);
        }
        self.message_parts().collect::<Vec<_>>().concat().into()
    }

    /// The parts of the message, in order.
    pub(crate) fn message_parts(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self.head[PREFIX_BYTES..]).chain(self.tail.iter().map(|piece| &piece[..]))
    }

    /// Bytes of the message.
    pub(crate) fn message_len(&self) -> usize {
        self.len() - PREFIX_BYTES
    }

    /// Bytes of prefix and message.
    pub(crate) fn len(&self) -> usize {
        self.head.len() + self.tail.iter().map(Bytes::len).sum::<usize>()
    }

    /// Prefix and message, in pieces of which the first is not empty.
    pub(crate) fn into_pieces(self) -> (Bytes, Vec<Bytes>) {
        (self.head, self.tail)
    }
}

/// The prefix of an uncompressed message of `length` bytes.
///
/// # Errors
/// As [`Frame::encode`].
pub(crate) fn prefix(length: usize) -> Result<[u8; PREFIX_BYTES], Status> {
    let [a, b, c, d] = announced_length(length)?.to_be_bytes();
    Ok([PLAIN, a, b, c, d])
}

/// The length as the prefix has it.
fn announced_length(length: usize) -> Result<u32, Status> {
    u32::try_from(length).ok().filter(|_| length <= MESSAGE_SENT_MAX).ok_or_else(|| {
        let text = format!("trying to send message larger than max ({length} vs. {MESSAGE_SENT_MAX})");
        Status::new(Code::ResourceExhausted, text)
    })
}

/// A handler's response: a protobuf message, or a frame that is already encoded.
pub trait Response {
    /// Encodes the response.
    ///
    /// # Errors
    /// As [`Frame::encode`].
    fn into_frame(self) -> Result<Frame, Status>;
}

impl<M: prost::Message> Response for M {
    fn into_frame(self) -> Result<Frame, Status> {
        Frame::encode(&self)
    }
}

impl Response for Frame {
    fn into_frame(self) -> Result<Frame, Status> {
        Ok(self)
    }
}

/// Cuts the DATA of a request into its messages.
///
/// It allocates only for bytes that have arrived, and rejects an oversized message as soon as it has the prefix.
#[derive(Debug)]
pub(crate) struct Assembler {
    message_max: usize,
    encoding: Encoding,
    /// What has arrived of a message that came in several pieces. While this is not empty the message is not complete.
    parts: BytesMut,
    /// What follows it, from the last piece.
    rest: Bytes,
}

impl Assembler {
    /// An assembler for messages of at most `message_max` bytes, compressed or not.
    pub(crate) fn new(message_max: usize, encoding: Encoding) -> Assembler {
        Assembler { message_max, encoding, parts: BytesMut::new(), rest: Bytes::new() }
    }

    /// Takes the next piece of the body, after [`Assembler::next`] had no more messages.
    pub(crate) fn push(&mut self, piece: Bytes) {
        debug_assert!(self.rest.is_empty(), "messages are taken before more pieces come");
        self.rest = piece;
    }

    /// The next complete message, decompressed. An uncompressed message that arrived in one piece is not copied.
    ///
    /// # Errors
    /// grpc-go's status for a message that is too large, fails to decompress or has an invalid format byte.
    pub(crate) fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if self.parts.is_empty() {
            match self.message_end(&self.rest)? {
                Some(end) if self.rest.len() >= end => {
                    let frame = self.rest.split_to(end);
                    return self.message(frame).map(Some);
                }
                _ => self.parts.extend_from_slice(&std::mem::take(&mut self.rest)),
            }
            return Ok(None);
        }
        loop {
            let end = self.message_end(&self.parts)?;
            if end == Some(self.parts.len()) {
                let frame = std::mem::take(&mut self.parts).freeze();
                return self.message(frame).map(Some);
            }
            if self.rest.is_empty() {
                return Ok(None);
            }
            let missing = end.unwrap_or(PREFIX_BYTES) - self.parts.len();
            let more = self.rest.split_to(missing.min(self.rest.len()));
            self.parts.extend_from_slice(&more);
        }
    }

    /// The message of a whole frame.
    fn message(&self, frame: Bytes) -> Result<Bytes, Status> {
        if frame[0] == COMPRESSED {
            return gzip::decompress(&frame[PREFIX_BYTES..], self.message_max);
        }
        Ok(frame.slice(PREFIX_BYTES..))
    }

    /// Bytes held of a message that is not complete.
    pub(crate) fn held_bytes(&self) -> usize {
        self.parts.len()
    }

    /// The whole length of that message; 0 until its prefix has arrived.
    pub(crate) fn announced_bytes(&self) -> usize {
        self.message_end(&self.parts).ok().flatten().unwrap_or(0)
    }

    /// The status of a request whose body ended before its message did.
    pub(crate) fn ended(&self) -> Status {
        Status::new(Code::Unknown, if self.parts.is_empty() { "EOF" } else { "unexpected EOF" })
    }

    /// Where the message at the start of `bytes` ends, if its prefix is there.
    fn message_end(&self, bytes: &[u8]) -> Result<Option<usize>, Status> {
        let Some(&[format, a, b, c, d]) = bytes.first_chunk() else {
            return Ok(None);
        };
        let length = u64::from(u32::from_be_bytes([a, b, c, d]));
        match usize::try_from(length) {
            Ok(length) if length <= self.message_max => {
                check_format(format, self.encoding).map(|()| Some(PREFIX_BYTES + length))
            }
            _ => {
                let max = self.message_max;
                let text = format!("grpc: received message larger than max ({length} vs. {max})");
                Err(Status::new(Code::ResourceExhausted, text))
            }
        }
    }
}

/// Rejects an unknown format byte, and a compressed message if the RPC has announced no encoding.
fn check_format(format: u8, encoding: Encoding) -> Result<(), Status> {
    match (format, encoding) {
        (PLAIN, _) | (COMPRESSED, Encoding::Gzip) => Ok(()),
        (COMPRESSED, Encoding::Identity) => {
            Err(Status::new(Code::Internal, "grpc: compressed flag set with identity or empty encoding"))
        }
        _ => Err(Status::new(Code::Internal, format!("grpc: received unexpected payload format {format}"))),
    }
}

/// The format bytes of uncompressed and compressed messages.
const PLAIN: u8 = 0;
const COMPRESSED: u8 = 1;
/// A format byte and a length of four bytes, big endian.
pub(crate) const PREFIX_BYTES: usize = 5;
/// The largest message sent, in bytes: as etcd sets it.
const MESSAGE_SENT_MAX: usize = i32::MAX as usize;

#[cfg(test)]
mod tests {
    use super::*;

    fn prefixed(format: u8, length: u32, message: &[u8]) -> Vec<u8> {
        [&[format], length.to_be_bytes().as_slice(), message].concat()
    }

    /// Feeds `bytes` in pieces of `step` and returns what comes out.
    fn assemble(bytes: &[u8], step: usize) -> Result<Vec<Bytes>, Status> {
        let mut assembler = Assembler::new(10, Encoding::Identity);
        let mut messages = Vec::new();
        for piece in bytes.chunks(step) {
            assembler.push(Bytes::copy_from_slice(piece));
            while let Some(message) = assembler.next()? {
                messages.push(message);
            }
        }
        Ok(messages)
    }

    #[test]
    fn messages_are_the_same_however_the_body_is_cut() {
        let messages = [&b"0123456789"[..], b"", b"a", b"", b"9876543210"];
        let prefixed = messages.map(|message| prefixed(0, u32::try_from(message.len()).unwrap(), message));
        let body = [prefixed.concat(), b"\0\0\0\0".to_vec()].concat();
        for step in 1..=body.len() {
            assert_eq!(assemble(&body, step).unwrap(), messages, "pieces of {step}");
        }
    }

    #[test]
    fn empty_message_is_a_message() {
        assert_eq!(assemble(&prefixed(0, 0, b""), 5).unwrap(), [""]);
    }

    #[test]
    fn too_large_is_refused_by_the_prefix_alone() {
        for length in [11, u32::MAX] {
            let error = assemble(&prefixed(0, length, b""), 1).unwrap_err();
            assert_eq!(error.code, Code::ResourceExhausted);
            assert_eq!(error.message, format!("grpc: received message larger than max ({length} vs. 10)"));
        }
    }

    #[test]
    fn unknown_forms_are_refused() {
        let text = |format| assemble(&prefixed(format, 1, b"x"), 9).unwrap_err().message;
        assert_eq!(text(1), "grpc: compressed flag set with identity or empty encoding");
        assert_eq!(text(2), "grpc: received unexpected payload format 2");
    }

    #[test]
    fn body_that_ends_early_says_so() {
        let mut assembler = Assembler::new(10, Encoding::Identity);
        assert_eq!(assembler.ended().message, "EOF");
        assembler.push(Bytes::from_static(b"\0\0\0"));
        assert_eq!(assembler.next().unwrap(), None);
        assert_eq!(assembler.ended().message, "unexpected EOF");
        assert_eq!(assembler.held_bytes(), 3);
    }

    #[test]
    fn built_frame_has_prefix_and_message() {
        let frame = Frame::build(3, |buffer| buffer.put_slice(b"abc")).unwrap();
        assert_eq!(frame.message(), &b"abc"[..]);
        assert_eq!(frame.into_pieces(), (Bytes::from_static(b"\0\0\0\0\x03abc"), vec![]));
    }
}
