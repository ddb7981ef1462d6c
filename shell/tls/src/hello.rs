//! The start of a server's handshake: reading the ClientHello, whatever its server name.

use std::io;
use std::sync::Arc;

use rustls::server::{Accepted, Acceptor};
use rustls::{Error, HandshakeKind, InvalidMessage, PeerMisbehaved, ServerConfig, ServerConnection};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::TlsAcceptor;

use crate::server::ServerStream;
use crate::sni;

/// Bytes that are read for one ClientHello: twice the largest that rustls or Go takes.
const RECEIVED_MAX: u64 = 128 << 10;
const HANDSHAKE_RECORD: u8 = 22;
const RECORD_BYTES_MAX: usize = 1 << 14;

pub(crate) enum Hello {
    Accepted(Box<Accepted>),
    /// rustls rejects its server name. These bytes were received, for [`accept_masked`].
    InvalidName(Vec<u8>),
}

pub(crate) async fn read(io: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<Hello> {
    let (mut acceptor, mut received, mut fed) = (Acceptor::default(), Vec::with_capacity(2048), 0);
    let mut io = io.take(RECEIVED_MAX);
    loop {
        // No more than rustls takes at once, so that nothing is left over when it accepts.
        if fed == received.len() && (&mut io).take(2048).read_buf(&mut received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        fed += acceptor.read_tls(&mut &received[fed..])?;
        match acceptor.accept() {
            Ok(None) => {}
            Ok(Some(accepted)) => return Ok(Hello::Accepted(Box::new(accepted))),
            Err((Error::PeerMisbehaved(PeerMisbehaved::ServerNameMustContainOneHostName), _)) => {
                return Ok(Hello::InvalidName(received));
            }
            Err((error, mut alert)) => {
                let mut bytes = Vec::new();
                alert.write_all(&mut bytes)?;
                let _gone = send(io.get_mut(), &bytes).await;
                return Err(invalid(error));
            }
        }
    }
}

/// Runs the handshake that began with `received`, with the server name masked. `config` must unmask it.
pub(crate) async fn accept_masked<IO>(
    mut io: IO,
    mut received: &[u8],
    config: Arc<ServerConfig>,
) -> io::Result<ServerStream<IO>>
where
    IO: AsyncRead + AsyncWrite + Unpin,
{
    let mut connection = ServerConnection::new(config.clone()).map_err(invalid)?;
    let first = read_masked(&mut received).await?;
    exchange(&mut connection, &first, &mut io).await?;
    if connection.handshake_kind() == Some(HandshakeKind::FullWithHelloRetryRequest) {
        let second = read_masked((&mut received).chain(&mut io)).await?;
        exchange(&mut connection, &second, &mut io).await?;
    }
    exchange(&mut connection, received, &mut io).await?;
    TlsAcceptor::from(config).accept_with(io, |fresh| *fresh = connection).await
}

/// Reads records up to the end of a ClientHello, and returns them with its server name masked.
async fn read_masked(io: impl AsyncRead + Unpin) -> io::Result<Vec<u8>> {
    let mut io = io.take(RECEIVED_MAX);
    let (mut records, mut message) = (Vec::new(), Vec::new());
    while message.get_mut(1..).and_then(|mut body| sni::vector(&mut body, 3)).is_none() {
        let mut header = [0; 5];
        io.read_exact(&mut header).await?;
        let mut payload = vec![0; u16::from_be_bytes([header[3], header[4]]).into()];
        io.read_exact(&mut payload).await?;
        match header[0] {
            HANDSHAKE_RECORD => message.extend(payload),
            _ if message.is_empty() => records.extend(header.into_iter().chain(payload)),
            _ => return Err(invalid(InvalidMessage::UnexpectedMessage("within a ClientHello").into())),
        }
    }
    for payload in sni::toggled(&message).chunks(RECORD_BYTES_MAX) {
        records.extend([HANDSHAKE_RECORD, 3, 3]);
        records.extend((payload.len() as u16).to_be_bytes());
        records.extend(payload);
    }
    Ok(records)
}

/// Gives `records` to `connection` and sends its response, which may be an alert.
async fn exchange(
    connection: &mut ServerConnection,
    mut records: &[u8],
    io: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    while !records.is_empty() && connection.read_tls(&mut records)? > 0 {
        let processed = connection.process_new_packets().map_err(invalid);
        let mut response = Vec::new();
        while connection.wants_write() {
            connection.write_tls(&mut response)?;
        }
        processed.and(send(io, &response).await)?;
    }
    Ok(())
}

async fn send(io: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    io.write_all(bytes).await?;
    io.flush().await
}

fn invalid(error: Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
