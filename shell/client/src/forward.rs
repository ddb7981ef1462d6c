//! Calls that are made for somebody else, as proxies make them.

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

/// A message that nobody looks into: its bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Raw(pub Bytes);

impl Message for Raw {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.0);
    }

    /// Only for messages that are put together from several; the bytes of one are taken whole.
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

    /// A client whose RPCs fail with `etcdserver: no leader` while their member has none, or never do. By default only
    /// watches and keep-alives require a leader. It shares the connections.
    #[must_use]
    pub fn with_require_leader(&self, is_required: bool) -> Self {
        Self { requires_leader: Some(is_required), ..self.clone() }
    }

    /// Makes the call `/service/method` once.
    pub async fn forward(&self, path: &'static str, request: Raw) -> Result<Raw> {
        self.call(once(path), request).await
    }

    /// As [`Client::forward`], for a method such as `Lock` that may wait indefinitely. However many of these wait, they leave
    /// other RPCs room under the server's limit on concurrent streams.
    pub async fn forward_blocking(&self, path: &'static str, request: Raw) -> Result<Raw> {
        self.call(once(path).shaped(Shape::Blocking), request).await
    }

    /// Makes the call `/service/method`, which is answered by many messages.
    pub async fn forward_download(&self, path: &'static str, request: Raw) -> Result<Answers<Raw>> {
        self.download(path, request).await
    }

    /// Begins the call `/service/method`, in which both sides send many messages.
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
