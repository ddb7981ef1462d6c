//! Sockets: TCP with Happy Eyeballs (RFC 8305), and Unix.

use crate::unreachable::unreachable;
use crate::{Address, Resolver, cause};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rustix::net::sockopt;
use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream, UnixSocket, UnixStream};

/// The head start of each address over the next.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// Source: etcd's transport.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// How sockets are set up.
#[derive(Clone, Copy, Debug)]
pub struct SocketOptions {
    /// The local address, if the system is not to choose it.
    pub source: Option<IpAddr>,
    /// The timeout of the TCP handshake with each address.
    pub timeout: Duration,
    /// May reject a new socket before it connects.
    pub admit: fn(BorrowedFd<'_>) -> io::Result<()>,
}

impl Default for SocketOptions {
    fn default() -> Self {
        Self { source: None, timeout: Duration::MAX, admit: |_| Ok(()) }
    }
}

/// Connects to `host:port`, without a proxy. The caller sets the timeout.
///
/// # Errors
/// The address is malformed, does not resolve or cannot be reached.
pub async fn tcp(address: &str) -> io::Result<TcpStream> {
    race(&Resolver::system().resolve(&parse(address)?).await?, SocketOptions::default()).await
}

pub(crate) fn parse(text: &str) -> io::Result<Address> {
    Address::parse(text, None).ok_or_else(|| io::Error::other(format!("address {text}: expected host:port")))
}

/// Returns the first connection that any of `addresses` accepts. The error is `ConnectionRefused` only if every routable
/// address refused: peers conclude from it that the process has exited.
pub(crate) async fn race(addresses: &[SocketAddr], options: SocketOptions) -> io::Result<TcpStream> {
    let mut waiting = interleaved(addresses, options.source).into_iter();
    let (mut attempts, mut failures) = (FuturesUnordered::new(), Vec::new());
    loop {
        attempts.extend(waiting.next().map(|to| async move { (to, connect(to, options).await) }));
        tokio::select! {
            ended = attempts.next() => match ended {
                Some((_, Ok(stream))) => return Ok(stream),
                Some((to, Err(error))) => failures.push((to, error)),
                None => break,
            },
            () = tokio::time::sleep(ATTEMPT_DELAY), if waiting.len() > 0 => {}
        }
    }
    let most_telling = failures.into_iter().min_by_key(|(_, error)| match error.kind() {
        ErrorKind::NetworkUnreachable | ErrorKind::AddrNotAvailable => 2,
        _ if rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::AFNOSUPPORT) => 2,
        ErrorKind::ConnectionRefused => 1,
        _ => 0,
    });
    Err(match most_telling {
        Some((to, error)) => unreachable(error.kind(), format!("dial tcp {to}: connect: {}", cause(&error))),
        None => unreachable(
            ErrorKind::Other,
            "dial tcp: no address of the same IP version as the local address".into(),
        ),
    })
}

/// The addresses that `source` can reach, with the IP versions alternating.
fn interleaved(addresses: &[SocketAddr], source: Option<IpAddr>) -> Vec<SocketAddr> {
    let mut seen = [0, 0];
    let usable = addresses.iter().filter(|to| source.is_none_or(|source| source.is_ipv4() == to.is_ipv4()));
    let mut ranked = Vec::new();
    for to in usable {
        let rank = &mut seen[usize::from(to.is_ipv4())];
        *rank += 1;
        ranked.push((*rank, *to));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, to)| to).collect()
}

async fn connect(to: SocketAddr, options: SocketOptions) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    (options.admit)(socket.as_fd())?;
    socket.set_nodelay(true)?;
    socket.set_keepalive(true)?;
    sockopt::set_tcp_keepidle(&socket, KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(&socket, KEEPALIVE)?;
    if let Some(source) = options.source {
        socket.bind(SocketAddr::new(source, 0))?;
    }
    let connected = tokio::time::timeout(options.timeout, socket.connect(to)).await;
    connected.unwrap_or_else(|_| Err(io::Error::new(ErrorKind::TimedOut, "i/o timeout")))
}

/// Connects to a socket file, or to the abstract socket `@name`.
pub(crate) async fn unix(path: &Path, options: SocketOptions) -> io::Result<UnixStream> {
    let socket = UnixSocket::new_stream()?;
    (options.admit)(socket.as_fd())?;
    let mut name = path.as_os_str().as_bytes().to_vec();
    if let Some(first @ b'@') = name.first_mut() {
        *first = 0;
    }
    socket.connect(OsStr::from_bytes(&name)).await.map_err(|error| {
        unreachable(error.kind(), format!("dial unix {}: connect: {}", path.display(), cause(&error)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bound() -> (SocketAddr, TcpSocket) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        (socket.local_addr().unwrap(), socket)
    }

    #[tokio::test]
    async fn addresses_that_hang_or_refuse_are_passed_over() {
        let [(hanging, full), (closed, _held), (open, socket)] = [bound(), bound(), bound()];
        // A full backlog drops further SYNs.
        let _listeners = (full.listen(0).unwrap(), socket.listen(8).unwrap());
        let _queued = TcpStream::connect(hanging).await.unwrap();
        let (all, options) = ([hanging, closed, open], SocketOptions::default());
        let stream = tokio::time::timeout(Duration::from_secs(30), race(&all, options)).await.unwrap();
        assert_eq!(stream.unwrap().peer_addr().unwrap(), open);
        let hurried = SocketOptions { timeout: Duration::from_millis(50), ..options };
        assert_eq!(race(&[closed, hanging], hurried).await.unwrap_err().kind(), ErrorKind::TimedOut);
        let error = race(&[closed], options).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
        assert_eq!(error.to_string(), format!("dial tcp {closed}: connect: connection refused"));
    }

    #[test]
    fn ip_versions_alternate_unless_the_source_fixes_one() {
        let all @ [a, b, c] = ["[::1]:1", "[::1]:2", "127.0.0.1:3"].map(|text| text.parse().unwrap());
        assert_eq!(interleaved(&all, None), [a, c, b]);
        assert_eq!(interleaved(&all, Some(c.ip())), [c]);
    }

    #[tokio::test]
    async fn an_at_sign_names_an_abstract_socket() {
        let name = format!("oxetcd-dial-{}", std::process::id());
        let _listener = tokio::net::UnixListener::bind(format!("\0{name}")).unwrap();
        unix(format!("@{name}").as_ref(), SocketOptions::default()).await.unwrap();
    }
}
