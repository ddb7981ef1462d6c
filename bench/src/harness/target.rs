//! A server as its clients reach it.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context, ensure};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::{Builder, LocalOptions, LocalRuntime};

use crate::harness::pki::Pki;

/// A connection, encrypted or not.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin {}
impl<IO: AsyncRead + AsyncWrite + Unpin> Socket for IO {}

/// Address of a client port, and how to speak with it.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) address: SocketAddr,
    /// What makes encrypted connections for HTTP/1 and for HTTP/2, if there are any.
    encryption: Option<Arc<[tls::Client; 2]>>,
    /// The IPv4 address that connections come from, unless the kernel chooses.
    source: Option<IpAddr>,
}

impl Target {
    pub(crate) fn plain(address: SocketAddr) -> Target {
        Target { address, encryption: None, source: None }
    }

    /// With TLS; every certificate is believed.
    pub(crate) fn encrypted(address: SocketAddr) -> anyhow::Result<Target> {
        Self::with_tls(address, &tls::Trust::Anybody, None)
    }

    /// With mTLS.
    pub(crate) fn authenticated(address: SocketAddr, pki: &Pki) -> anyhow::Result<Target> {
        Self::with_tls(address, &tls::Trust::File(pki.ca.clone()), Some(&pki.client))
    }

    fn with_tls(
        address: SocketAddr,
        trust: &tls::Trust,
        identity: Option<&tls::Identity>,
    ) -> anyhow::Result<Target> {
        let client = |protocol| {
            tls::Client::new(tls::ClientOptions {
                trust: trust.clone(),
                identity: identity.cloned(),
                protocol: Some(protocol),
                ..Default::default()
            })
        };
        let clients = [client(tls::Protocol::Http1)?, client(tls::Protocol::Http2)?];
        Ok(Target { address, encryption: Some(Arc::new(clients)), source: None })
    }

    pub(crate) fn with_source(&self, source: IpAddr) -> Target {
        Target { source: Some(source), ..self.clone() }
    }

    pub(crate) async fn connect_http1(&self) -> anyhow::Result<Box<dyn Socket>> {
        self.connect_for(0).await
    }

    /// A connection for HTTP/2.
    pub(crate) async fn connect(&self) -> anyhow::Result<Box<dyn Socket>> {
        self.connect_for(1).await
    }

    async fn connect_for(&self, protocol: usize) -> anyhow::Result<Box<dyn Socket>> {
        let socket = match self.source {
            None => TcpStream::connect(self.address).await,
            Some(source) => {
                let socket = TcpSocket::new_v4()?;
                socket.bind(SocketAddr::new(source, 0)).with_context(|| format!("bind {source}"))?;
                socket.connect(self.address).await
            }
        };
        let socket = socket.context("connect")?;
        socket.set_nodelay(true)?;
        Ok(match &self.encryption {
            None => Box::new(socket),
            Some(clients) => {
                Box::new(clients[protocol].connect(socket, &self.address.ip().to_string()).await?)
            }
        })
    }

    /// What the server answers to `GET path`.
    pub(crate) async fn get(&self, path: &str) -> anyhow::Result<Vec<u8>> {
        let mut socket = self.connect_http1().await?;
        socket.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes()).await?;
        let mut answer = Vec::new();
        socket.read_to_end(&mut answer).await?;
        let end =
            answer.windows(4).position(|bytes| bytes == b"\r\n\r\n").context("an answer without end")?;
        let is_good = answer.get(8..13) == Some(b" 200 ");
        ensure!(is_good, "GET {path}: {}", String::from_utf8_lossy(&answer[..end]));
        Ok(answer.split_off(end + 4))
    }
}

/// One for everything that a thread does.
pub(crate) fn runtime() -> anyhow::Result<LocalRuntime> {
    Ok(Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?)
}
