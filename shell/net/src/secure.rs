//! Connections that are encrypted, or may be.

use std::io;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use crate::connection::Peer;
use crate::drain::Follower;
use crate::http1::{Rewind, Upgraded};
use crate::listen::Security;
use crate::pool::Counters;

/// Runs the TLS handshake, if any, and returns the plain stream with the ALPN protocol; `peer` gets the client's identity.
/// `None` if the client is rejected or silent, or the server shuts down.
pub(crate) async fn settle(
    io: Upgraded,
    security: &Security,
    peer: &mut Peer,
    timeout: Duration,
    follower: &Follower,
    counters: &Counters,
) -> Option<(Upgraded, Option<tls::Protocol>)> {
    let began = Instant::now();
    let timeout = if matches!(security, Security::Tls(_)) { timeout.min(HELLO_TIMEOUT) } else { timeout };
    let settled = async {
        let (server, is_optional) = match security {
            Security::Plain => return Some((io, None)),
            Security::Tls(server) => (server, false),
            Security::Either(server) => (server, true),
        };
        // Whoever says nothing costs no more than this.
        let io = tokio::time::timeout(timeout, begin(io)).await.ok()?.ok()?;
        if is_optional && io.first != [TLS_HANDSHAKE] {
            return Some((Box::new(io) as Upgraded, None));
        }
        Box::pin(accept(io, server, peer)).await
    };
    tokio::select! {
        biased;
        settled = settled => {
            // A handshake has a deadline of its own, which is no shorter.
            if settled.is_none() && began.elapsed() >= timeout {
                counters.silent.fetch_add(1, Ordering::Relaxed);
            }
            settled
        }
        () = follower.stopping() => None,
    }
}

async fn accept<IO: AsyncRead + AsyncWrite + Unpin + 'static>(
    io: IO,
    server: &tls::Server,
    peer: &mut Peer,
) -> Option<(Upgraded, Option<tls::Protocol>)> {
    let accepted = server.accept(io, peer.address).await?;
    (peer.common_name, peer.is_encrypted) = (accepted.common_name, true);
    peer.has_certificate = accepted.has_certificate;
    Some((Box::new(accepted.stream), accepted.protocol))
}

/// Reads the first byte, which can be read again.
async fn begin<IO: AsyncRead + Unpin>(mut io: IO) -> io::Result<Rewind<IO>> {
    let first = vec![io.read_u8().await?];
    Ok(Rewind { first, io })
}

/// For the first byte on a listener that requires TLS. Source: etcd's `transport`, `tlsHandshakeTimeout`.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of a record that belongs to a handshake; no request begins with it. Source: RFC 8446, section 5.1.
const TLS_HANDSHAKE: u8 = 0x16;
