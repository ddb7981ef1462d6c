//! A gRPC client that sends an auth token, and fails on every status but OK.

use anyhow::{Context, ensure};
use http::HeaderValue;
use prost::Message;

use crate::harness::client::{self, Client};
use crate::harness::target::Target;

/// A connection of one user.
#[derive(Clone)]
pub(super) struct Session {
    client: Client,
    pub(super) token: Option<HeaderValue>,
}

/// One RPC.
pub(super) struct Stream {
    method: &'static str,
    inner: client::Stream,
}

impl Session {
    pub(super) async fn connect(target: &Target) -> anyhow::Result<Session> {
        Ok(Session { client: Client::connect(target).await?, token: None })
    }

    /// Starts an RPC such as `v3lockpb.Lock/Lock`. The package `etcdserverpb` is left out.
    pub(super) async fn open(&self, method: &'static str) -> anyhow::Result<Stream> {
        let package = if method.contains('.') { "" } else { "etcdserverpb." };
        let inner = self.client.open_as(&format!("{package}{method}"), self.token.as_ref()).await?;
        Ok(Stream { method, inner })
    }

    /// Starts an RPC with one request.
    pub(super) async fn request(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> anyhow::Result<Stream> {
        let mut stream = self.open(method).await?;
        stream.inner.send_last(request)?;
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
        self.inner.send(request)
    }

    pub(super) async fn receive<R: Message + Default>(&mut self) -> anyhow::Result<R> {
        self.next().await?.with_context(|| format!("{} ended without a response", self.method))
    }

    /// `None` if the RPC has ended with OK.
    pub(super) async fn next<R: Message + Default>(&mut self) -> anyhow::Result<Option<R>> {
        let response = self.inner.next().await?;
        if response.is_none() {
            self.inner.check_status().await.context(self.method)?;
        }
        Ok(response)
    }
}
