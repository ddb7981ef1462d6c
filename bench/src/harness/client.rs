//! Calls whose cost does not count, and streams.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use grpc::Code;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderValue};
use prost::Message;

use crate::harness::failure;
use crate::harness::frames::PREFIX_BYTES;
use crate::harness::status::Status;
use crate::harness::target::Target;

/// A connection for any call.
#[derive(Clone)]
pub(crate) struct Client {
    requests: SendRequest<Bytes>,
    address: SocketAddr,
}

impl Client {
    pub(crate) async fn connect(target: &Target) -> anyhow::Result<Self> {
        Self::connect_with_window(target, 1 << 24).await
    }

    /// The server may send `window_bytes` on a stream that is not read.
    pub(crate) async fn connect_with_window(target: &Target, window_bytes: u32) -> anyhow::Result<Self> {
        let socket = target.connect().await?;
        let mut builder = h2::client::Builder::new();
        builder.initial_connection_window_size(1 << 30).initial_window_size(window_bytes);
        let (requests, connection) = builder.handshake(socket).await?;
        // It ends with the last stream, or shows there why it cannot go on.
        tokio::task::spawn_local(connection);
        Ok(Self { requests, address: target.address })
    }

    /// Begins a call of a method such as `etcdserverpb.Watch/Watch`.
    pub(crate) async fn open(&self, method: &str) -> anyhow::Result<Stream> {
        self.open_as(method, None).await
    }

    /// As [`Client::open`], with the auth token of a user if there is one.
    pub(crate) async fn open_as(&self, method: &str, token: Option<&HeaderValue>) -> anyhow::Result<Stream> {
        let mut head = head(method);
        if let Some(token) = token {
            head = head.header("token", token);
        }
        let mut requests = self.requests.clone().ready().await?;
        let (response, sends) = requests.send_request(head.body(())?, false)?;
        Ok(Stream {
            sends,
            response: Some(response),
            headers: HeaderMap::new(),
            body: None,
            held: BytesMut::new(),
        })
    }

    /// Sends a unary request that has its gRPC prefix already, and leaves the response to the caller.
    pub(crate) async fn send_framed(
        &self,
        method: &str,
        is_gzip: bool,
        framed: Bytes,
    ) -> anyhow::Result<ResponseFuture> {
        let head = if is_gzip { head(method).header("grpc-encoding", "gzip") } else { head(method) };
        let mut requests = self.requests.clone().ready().await?;
        let (response, mut sends) = requests.send_request(head.body(())?, false)?;
        sends.send_data(framed, true)?;
        Ok(response)
    }

    pub(crate) async fn is_open(&self) -> bool {
        self.requests.clone().ready().await.is_ok()
    }

    /// Makes a call with one request and one answer.
    pub(crate) async fn call<A: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> anyhow::Result<A> {
        let began = Instant::now();
        let rpc = async {
            let mut stream = self.open(method).await?;
            stream.send(request)?;
            stream.sends.send_data(Bytes::new(), true)?;
            let response = stream.next().await?;
            if response.is_none() {
                stream.finish().await?;
            }
            Ok(response)
        };
        self.response(method, began, rpc.await)
    }

    /// Starts an RPC with one request.
    pub(crate) async fn request(&self, method: &str, request: &impl Message) -> anyhow::Result<Stream> {
        let mut stream = self.open(method).await?;
        stream.send_last(request)?;
        Ok(stream)
    }

    /// As [`Client::call`], but waits for the status as gRPC clients do, so that the stream is not reset.
    pub(crate) async fn unary<A: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> anyhow::Result<A> {
        let began = Instant::now();
        let rpc = async {
            let mut stream = self.request(method, request).await?;
            let response = stream.next().await?;
            stream.finish().await.map(|()| response)
        };
        self.response(method, began, rpc.await)
    }

    fn response<A>(
        &self,
        method: &str,
        began: Instant,
        outcome: anyhow::Result<Option<A>>,
    ) -> anyhow::Result<A> {
        let response = outcome.and_then(|response| response.context("no response"));
        response
            .with_context(|| format!("{method} has failed"))
            .inspect_err(|error| self.note_failure(error, began))
    }

    /// Notes a failed request, in case the run fails.
    pub(crate) fn note_failure(&self, error: &anyhow::Error, began: Instant) {
        failure::note_request(
            format!("{error:#}"),
            format!("at {} after {:.1?}", self.address, began.elapsed()),
        );
    }

    /// Makes a unary RPC and looks at nothing of its answer but that it has `bytes_min`.
    pub(crate) async fn pass_over(
        &self,
        method: &str,
        request: &impl Message,
        bytes_min: usize,
    ) -> anyhow::Result<()> {
        let mut stream = self.open(method).await?;
        stream.send(request)?;
        stream.sends.send_data(Bytes::new(), true)?;
        let mut body = stream.response.take().context("nothing has come yet")?.await?.into_body();
        let mut bytes = 0;
        while let Some(piece) = body.data().await {
            let length = piece?.len();
            body.flow_control().release_capacity(length)?;
            bytes += length;
        }
        ensure!(bytes >= bytes_min, "{method}: {bytes} bytes");
        Ok(())
    }
}

fn framed(message: &impl Message) -> anyhow::Result<Bytes> {
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length)?);
    message.encode(&mut frame)?;
    Ok(frame.freeze())
}

fn head(method: &str) -> http::request::Builder {
    http::Request::post(format!("http://localhost/{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
}

/// One call in both directions.
pub(crate) struct Stream {
    sends: SendStream<Bytes>,
    /// Until the headers have come, which may be with the first answer.
    response: Option<ResponseFuture>,
    headers: HeaderMap,
    body: Option<RecvStream>,
    held: BytesMut,
}

impl Stream {
    pub(crate) fn send(&mut self, message: &impl Message) -> anyhow::Result<()> {
        self.send_framed(framed(message)?)
    }

    /// Sends a message and closes this direction.
    pub(crate) fn send_last(&mut self, message: &impl Message) -> anyhow::Result<()> {
        Ok(self.sends.send_data(framed(message)?, true)?)
    }

    /// After the last response, fails unless the status is OK.
    pub(crate) async fn finish(mut self) -> anyhow::Result<()> {
        ensure!(self.next::<()>().await?.is_none(), "an unexpected response");
        self.check_status().await
    }

    /// After [`Stream::next`] has returned `None`, fails with the [`Status`] unless it is OK.
    pub(crate) async fn check_status(&mut self) -> anyhow::Result<()> {
        let trailers = self.body.as_mut().context("the response is there")?.trailers().await?;
        let status = Status::of(trailers.as_ref().unwrap_or(&self.headers)).context("no grpc-status")?;
        if status.code == Code::Ok { Ok(()) } else { Err(status.into()) }
    }

    /// Sends messages that have their gRPC prefixes already.
    pub(crate) fn send_framed(&mut self, framed: Bytes) -> anyhow::Result<()> {
        Ok(self.sends.send_data(framed, false)?)
    }

    /// The next answer; `None` at the end, however the call ended.
    pub(crate) async fn next<A: Message + Default>(&mut self) -> anyhow::Result<Option<A>> {
        if let Some(response) = self.response.take() {
            let (head, body) = response.await?.into_parts();
            (self.headers, self.body) = (head.headers, Some(body));
        }
        let body = self.body.as_mut().context("the response is there")?;
        loop {
            if let Some(prefix) = self.held.first_chunk::<PREFIX_BYTES>() {
                let length =
                    usize::try_from(u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]))?;
                if self.held.len() >= PREFIX_BYTES + length {
                    self.held.advance(PREFIX_BYTES);
                    return Ok(Some(A::decode(self.held.split_to(length).freeze())?));
                }
            }
            let Some(piece) = body.data().await else { return Ok(None) };
            let piece = piece?;
            body.flow_control().release_capacity(piece.len())?;
            self.held.extend_from_slice(&piece);
        }
    }
}
