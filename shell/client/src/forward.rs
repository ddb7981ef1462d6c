//! RPCs that a proxy forwards on behalf of its clients.

use crate::client::{Client, Config};
use crate::credentials::Credentials;
use crate::error::Result;
use crate::method::{Shape, once};
use crate::stream::{Answers, Exchange};
use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType, skip_field};
use prost::{DecodeError, Message};
use std::sync::Arc;
use std::time::Duration;

/// An encoded protobuf message, which is forwarded without decoding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Raw(pub Bytes);

impl Message for Raw {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.0);
    }

    /// Discards the field, so merging is not supported. `decode` does not call this: it keeps all bytes.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> std::result::Result<(), DecodeError> {
        skip_field(wire_type, tag, buf, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn decode(mut buf: impl Buf) -> std::result::Result<Self, DecodeError> {
        Ok(Self(buf.copy_to_bytes(buf.remaining())))
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

impl Client {
    /// A client for the RPCs of another caller, with its credentials and timeout. It shares the connections.
    #[must_use]
    pub fn on_behalf(&self, credentials: Option<Credentials>, call_timeout: Option<Duration>) -> Self {
        let config = Config { credentials, call_timeout, ..(*self.config).clone() };
        Self { config: Arc::new(config), ..self.clone() }
    }

    /// Returns a client that shares the connections. If `is_required`, its RPCs fail with `etcdserver: no leader` while their
    /// member has no leader; otherwise none of them requires one. By default only watches and keep-alives do.
    #[must_use]
    pub fn with_require_leader(&self, is_required: bool) -> Self {
        Self { requires_leader: Some(is_required), ..self.clone() }
    }

    /// Forwards a unary RPC to `path` (`/service/method`). It is retried only if it was certainly not processed.
    pub async fn forward(&self, path: &'static str, request: Raw) -> Result<Raw> {
        self.call(once(path), request).await
    }

    /// As [`Client::forward`], for a method such as `Lock` that may wait indefinitely. However many of these wait, they leave
    /// other RPCs room under the server's limit on concurrent streams.
    pub async fn forward_blocking(&self, path: &'static str, request: Raw) -> Result<Raw> {
        self.call(once(path).shaped(Shape::Blocking), request).await
    }

    /// Starts a server-streaming RPC at `path` (`/service/method`).
    pub async fn forward_download(&self, path: &'static str, request: Raw) -> Result<Answers<Raw>> {
        self.download(path, request).await
    }

    /// Starts a bidirectional streaming RPC at `path` (`/service/method`) with its `first` request.
    pub async fn forward_exchange(&self, path: &'static str, first: Raw) -> Result<Exchange<Raw, Raw>> {
        self.with_token(None, |token| self.exchange(path, &first, token)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_passed_on_byte_for_byte() {
        let bytes = Bytes::from_static(b"\x0a\x03foo\xff");
        let raw = Raw::decode(bytes.clone()).unwrap();
        assert_eq!((&raw.0, raw.encode_to_vec()), (&bytes, bytes.to_vec()));
    }
}
