//! gRPC's length-prefixed messages. Source: gRPC's PROTOCOL-HTTP2.md.

use crate::error::{Error, Result};
use bytes::{BufMut, Bytes, BytesMut};
use tonic::Code;

/// The compression flag and the length.
const PREFIX_BYTES: usize = 5;
/// A length is only the server's claim, so memory beyond this is allocated as the bytes arrive.
const PREALLOCATED_BYTES_MAX: usize = 4 << 20;

/// `message` with its prefix.
pub(crate) fn framed(message: &impl prost::Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + length);
    frame.put_u8(0);
    // A server rejects a message of this length.
    frame.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    message.encode_raw(&mut frame);
    frame.freeze()
}

/// The length of the message in `frame`.
pub(super) fn message_len(frame: &Bytes) -> usize {
    frame.len() - PREFIX_BYTES
}

/// Splits the body of a response into messages, however its bytes are cut.
#[derive(Debug)]
pub(super) struct Deframer {
    bytes_max: usize,
    /// Received, and not taken yet.
    chunk: Bytes,
    /// The first bytes of the next prefix.
    prefix: Vec<u8>,
    /// What the current message still lacks; `None` between messages.
    left: Option<usize>,
    /// The first pieces of the current message, for [`Deframer::message`].
    collected: BytesMut,
}

impl Deframer {
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, chunk: Bytes::new(), prefix: Vec::new(), left: None, collected: BytesMut::new() }
    }

    /// Adds bytes, after one of the other methods has returned `None`.
    pub fn push(&mut self, chunk: Bytes) {
        assert!(self.chunk.is_empty(), "the previous chunk is used up");
        self.chunk = chunk;
    }

    pub fn is_between_messages(&self) -> bool {
        self.left.is_none() && self.prefix.is_empty()
    }

    /// How many bytes of the current message are not taken yet. Between messages it begins the next one.
    pub fn length(&mut self) -> Result<Option<usize>> {
        if self.left.is_some() {
            return Ok(self.left);
        }
        let missing = (PREFIX_BYTES - self.prefix.len()).min(self.chunk.len());
        self.prefix.extend_from_slice(&self.chunk.split_to(missing));
        let [flag, a, b, c, d] = self.prefix[..] else { return Ok(None) };
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        if flag != 0 {
            let message = format!("grpc: received compression flag {flag}, but asked for no compression");
            return Err(Error::Status { code: Code::Internal, message });
        }
        if length > self.bytes_max {
            let message = format!("grpc: received message larger than max ({length} vs. {})", self.bytes_max);
            return Err(Error::Status { code: Code::ResourceExhausted, message });
        }
        self.prefix.clear();
        self.left = Some(length);
        Ok(self.left)
    }

    /// The next piece of the current message, and whether it is the last.
    pub fn piece(&mut self) -> Result<Option<(Bytes, bool)>> {
        let Some(left) = self.length()? else { return Ok(None) };
        if left > 0 && self.chunk.is_empty() {
            return Ok(None);
        }
        let piece = self.chunk.split_to(left.min(self.chunk.len()));
        self.left = Some(left - piece.len()).filter(|left| *left > 0);
        Ok(Some((piece, self.left.is_none())))
    }

    /// The next whole message.
    pub fn message(&mut self) -> Result<Option<Bytes>> {
        let Some((piece, is_last)) = self.piece()? else { return Ok(None) };
        if self.collected.is_empty() {
            if is_last {
                return Ok(Some(piece));
            }
            self.collected.reserve(piece.len() + self.left.unwrap_or(0).min(PREALLOCATED_BYTES_MAX));
        }
        self.collected.extend_from_slice(&piece);
        Ok(is_last.then(|| std::mem::take(&mut self.collected).freeze()))
    }
}

/// Feeds `bytes` to the parsers of a response, and checks that the result does not depend on how they are cut. Returns
/// whether they are whole messages.
#[doc(hidden)]
pub fn fuzz_response(bytes: &[u8]) -> bool {
    let step = bytes.last().map_or(1, |byte| usize::from(*byte) + 1);
    let whole = split(bytes, bytes.len().max(1));
    assert_eq!(split(bytes, step), whole);
    if let Ok(value) = http::HeaderValue::from_bytes(bytes) {
        let names = ["grpc-status", "grpc-message", "content-type"].map(http::HeaderName::from_static);
        let headers = names.into_iter().map(|name| (name, value.clone())).collect();
        let _any = super::status::of_headers(http::StatusCode::OK, &headers);
    }
    whole.1 == Ok(true)
}

/// The messages in `bytes` when they arrive `step` at a time, and whether they end between messages.
fn split(bytes: &[u8], step: usize) -> (Vec<Bytes>, Result<bool>) {
    let (mut deframer, mut messages) = (Deframer::new(1 << 16), Vec::new());
    for chunk in bytes.chunks(step) {
        deframer.push(Bytes::copy_from_slice(chunk));
        loop {
            match deframer.message() {
                Ok(Some(message)) => messages.push(message),
                Ok(None) => break,
                Err(error) => return (messages, Err(error)),
            }
        }
    }
    (messages, Ok(deframer.is_between_messages()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Raw;

    #[test]
    fn messages_are_found_however_the_bytes_are_cut() {
        let messages = ["first", "", "x", ""].map(Bytes::from).to_vec();
        let bytes = messages.iter().flat_map(|message| framed(&Raw(message.clone()))).collect::<Vec<_>>();
        for step in 1..=bytes.len() {
            assert_eq!(split(&bytes, step), (messages.clone(), Ok(true)), "{step}");
            assert_eq!(split(&bytes[..8], step), (Vec::new(), Ok(false)), "{step}");
        }
    }

    #[test]
    fn a_message_above_the_limit_is_rejected_by_its_prefix() {
        assert_eq!(
            split(&[0, 0, 1, 0, 1], 2).1.unwrap_err().to_string(),
            "rpc error: code = ResourceExhausted desc = grpc: received message larger than max (65537 vs. 65536)"
        );
    }
}
