//! A gRPC client that sends an auth token, and fails on every status but OK.

use anyhow::{Context, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderValue};
use prost::Message;

use crate::harness::frames::PREFIX_BYTES;
use crate::harness::target::Target;

/// A connection of one user.
#[derive(Clone)]
pub(super) struct Session {
    requests: SendRequest<Bytes>,
    pub(super) token: Option<HeaderValue>,
}

/// One RPC.
pub(super) struct Stream {
    method: &'static str,
    sends: SendStream<Bytes>,
    /// Until the headers have arrived.
    response: Option<ResponseFuture>,
    headers: HeaderMap,
    body: Option<RecvStream>,
    held: BytesMut,
}

impl Session {
    pub(super) async fn connect(target: &Target) -> anyhow::Result<Session> {
        let mut builder = h2::client::Builder::new();
        builder.initial_connection_window_size(1 << 30).initial_window_size(1 << 24);
        let (requests, connection) = builder.handshake(target.connect().await?).await?;
        // Its errors reach the streams.
        tokio::task::spawn_local(connection);
        Ok(Session { requests, token: None })
    }

    /// Starts an RPC such as `v3lockpb.Lock/Lock`. The package `etcdserverpb` is left out.
    pub(super) async fn open(&self, method: &'static str) -> anyhow::Result<Stream> {
        let package = if method.contains('.') { "" } else { "etcdserverpb." };
        let mut head = http::Request::post(format!("http://localhost/{package}{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        if let Some(token) = &self.token {
            head = head.header("token", token);
        }
        let (response, sends) = self.requests.clone().ready().await?.send_request(head.body(())?, false)?;
        let (headers, held) = Default::default();
        Ok(Stream { method, sends, response: Some(response), headers, body: None, held })
    }

    /// Starts an RPC with one request.
    pub(super) async fn request(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> anyhow::Result<Stream> {
        let mut stream = self.open(method).await?;
        stream.sends.send_data(framed(request)?, true)?;
        Ok(stream)
    }

    pub(super) async fn unary<R: Message + Default>(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> anyhow::Result<R> {
        let mut stream = self.request(method, request).await?;
        let response = stream.receive().await?;
        ensure!(stream.next::<()>().await?.is_none(), "{method} has two responses");
        Ok(response)
    }

    /// A unary RPC whose response has only a header.
    pub(super) async fn send(&self, method: &'static str, request: &impl Message) -> anyhow::Result<()> {
        self.unary(method, request).await
    }
}

impl Stream {
    pub(super) fn send(&mut self, request: &impl Message) -> anyhow::Result<()> {
        Ok(self.sends.send_data(framed(request)?, false)?)
    }

    pub(super) async fn receive<R: Message + Default>(&mut self) -> anyhow::Result<R> {
        self.next().await?.with_context(|| format!("{} ended without a response", self.method))
    }

    /// `None` if the RPC has ended with OK.
    pub(super) async fn next<R: Message + Default>(&mut self) -> anyhow::Result<Option<R>> {
        if let Some(response) = self.response.take() {
            let (head, body) = response.await?.into_parts();
            (self.headers, self.body) = (head.headers, Some(body));
        }
        let body = self.body.as_mut().context("the RPC has failed")?;
        loop {
            if let Some(&[_, length @ ..]) = self.held.first_chunk::<PREFIX_BYTES>() {
                let length = usize::try_from(u32::from_be_bytes(length))?;
                if self.held.len() >= PREFIX_BYTES + length {
                    self.held.advance(PREFIX_BYTES);
                    return Ok(Some(R::decode(self.held.split_to(length).freeze())?));
                }
            }
            let Some(piece) = body.data().await.transpose()? else { break };
            body.flow_control().release_capacity(piece.len())?;
            self.held.extend_from_slice(&piece);
        }
        let trailers = body.trailers().await?;
        let trailers = trailers.as_ref().unwrap_or(&self.headers);
        let field = |name| trailers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let status = field("grpc-status");
        ensure!(status == "0", "{}: status {status}: {}", self.method, field("grpc-message"));
        Ok(None)
    }
}

fn framed(message: &impl Message) -> anyhow::Result<Bytes> {
    let mut frame = Vec::new();
    frame.put_u8(0);
    frame.put_u32(u32::try_from(message.encoded_len())?);
    message.encode(&mut frame)?;
    Ok(frame.into())
}
