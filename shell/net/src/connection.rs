//! An accepted connection, whose first bytes tell its HTTP version (contract C25).

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};

use crate::connection_limit::ConnectionLimit;
use crate::drain::{Follower, Phase};
use crate::http1::Upgraded;
use crate::pool::Counters;
use crate::socket_buffers::SocketBuffers;

/// What a client that speaks HTTP/2 sends first. Source: RFC 9113, section 3.4.
pub const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The other end of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// Its address; none over a unix socket.
    pub address: Option<SocketAddr>,
    /// The common name of its certificate, which was verified.
    pub common_name: Option<String>,
    /// Whether it has a verified certificate, with or without a common name.
    pub has_certificate: bool,
    /// Whether the connection is.
    pub is_encrypted: bool,
}

impl Peer {
    /// As the usage report names a client that has not logged in.
    pub fn name(&self) -> String {
        match (self.common_name.as_deref(), self.address) {
            (Some(name), _) if !name.is_empty() => format!("cn:{name}"),
            (_, Some(address)) => address.ip().to_string(),
            _ => "unix".to_owned(),
        }
    }
}

/// The HTTP version of a connection.
#[derive(Debug)]
pub enum Version {
    /// Anything but HTTP/2; these bytes have been read.
    Http1(Vec<u8>),
    /// The [`PREFACE`] has been read.
    Http2,
}

/// A connection that is ready to be served.
#[non_exhaustive]
pub struct Connection {
    /// Its bytes, decrypted.
    pub io: Upgraded,
    /// What it speaks.
    pub version: Version,
    /// Whether the TLS handshake selected `h2` (ALPN).
    pub negotiated_h2: bool,
    /// The client.
    pub peer: Rc<Peer>,
    /// Tells when the server shuts down.
    pub follower: Follower,
    /// The server's counters.
    pub counters: Arc<Counters>,
    /// The limit that it counts towards, if a listener has accepted it.
    pub limit: Option<ConnectionLimit>,
    /// The buffers of its socket.
    pub buffers: SocketBuffers,
}

impl Connection {
    /// Reads the first bytes. `None` if the client leaves or is silent for `timeout`, or the server shuts down.
    pub async fn detect(
        mut io: Upgraded,
        peer: Rc<Peer>,
        follower: Follower,
        counters: Arc<Counters>,
        timeout: Duration,
    ) -> Option<Self> {
        let first = tokio::select! {
            biased;
            first = tokio::time::timeout(timeout, first_bytes(&mut io)) => first,
            () = follower.stopping() => return None,
        };
        match first {
            _ if follower.phase() == Phase::Closing => {}
            Ok(Ok(Version::Http1(bytes))) if bytes.is_empty() => {}
            Ok(Ok(version)) => {
                return Some(Self {
                    io,
                    version,
                    negotiated_h2: false,
                    peer,
                    follower,
                    counters,
                    limit: None,
                    buffers: SocketBuffers::default(),
                });
            }
            Ok(Err(error)) => {
                tracing::debug!(peer = ?peer.address, %error, "connection failed before a request")
            }
            Err(_) => {
                counters.silent.fetch_add(1, Ordering::Relaxed);
            }
        }
        None
    }
}

/// Reads until it is clear whether the client speaks HTTP/2, and not one byte further than the preface.
async fn first_bytes(io: &mut (impl AsyncRead + Unpin)) -> io::Result<Version> {
    let mut bytes = [0; PREFACE.len()];
    let mut count = 0;
    while count < bytes.len() {
        let read = io.read(&mut bytes[count..]).await?;
        count += read;
        if read == 0 || !PREFACE.starts_with(&bytes[..count]) {
            return Ok(Version::Http1(bytes[..count].to_vec()));
        }
    }
    Ok(Version::Http2)
}
