//! Bound listening sockets, made before anything is served so that a port in use is known at once.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;

use rustix::io::Errno;
use rustix::net::{self as sys, AddressFamily, SocketFlags, SocketType, sockopt};

use crate::connection_limit::ConnectionLimit;
use crate::socket_file::SocketFile;

/// A bound socket that nobody accepts from yet.
#[derive(Debug)]
pub struct Listener {
    pub(crate) socket: Bound,
    pub(crate) security: Security,
    pub(crate) limit: Option<ConnectionLimit>,
    file: Option<SocketFile>,
}

#[derive(Debug)]
pub(crate) enum Bound {
    Tcp(std::net::TcpListener),
    Unix(std::os::unix::net::UnixListener),
}

/// Whether connections are encrypted.
#[derive(Clone, Debug, Default)]
pub enum Security {
    /// None is.
    #[default]
    Plain,
    /// All are; others are closed.
    Tls(Arc<tls::Server>),
    /// The client chooses: its first byte tells.
    Either(Arc<tls::Server>),
}

/// How to bind (`--socket-reuse-address`, `--socket-reuse-port`).
#[derive(Clone, Copy, Debug, Default)]
pub struct SocketOptions {
    /// Several processes may bind the same port.
    pub reuse_port: bool,
}

impl Listener {
    fn new(socket: Bound) -> Listener {
        Listener { socket, security: Security::Plain, limit: None, file: None }
    }

    /// The same socket, with connections that are encrypted or not. Without this call none is.
    #[must_use]
    pub fn secured(self, security: Security) -> Listener {
        Listener { security, ..self }
    }

    /// The same socket, whose connections count towards `limit` instead of its server's `connections_max`.
    #[must_use]
    pub fn limited(self, limit: ConnectionLimit) -> Listener {
        Listener { limit: Some(limit), ..self }
    }

    /// The file of a unix socket.
    pub fn socket_file(&self) -> Option<SocketFile> {
        self.file.clone()
    }

    /// Binds a TCP address; port 0 picks a free one. An unspecified address, be it `0.0.0.0` or `::`, takes IPv6 and IPv4, as in
    /// Go. An IPv4-mapped address stands for its IPv4 address.
    ///
    /// # Errors
    /// What the system says, such as `AddrInUse`.
    pub fn tcp(address: SocketAddr, options: SocketOptions) -> io::Result<Listener> {
        let address = match address.ip().to_canonical() {
            ip if ip.is_ipv4() => SocketAddr::new(ip, address.port()),
            // Keeps the scope ID.
            _ => address,
        };
        if address.ip() == Ipv4Addr::UNSPECIFIED {
            let every = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), address.port());
            match Self::bind(every, options) {
                // The system has no IPv6.
                Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
                Err(error) if error.raw_os_error() == Some(Errno::AFNOSUPPORT.raw_os_error()) => {}
                bound => return bound,
            }
        }
        Self::bind(address, options)
    }

    fn bind(address: SocketAddr, options: SocketOptions) -> io::Result<Listener> {
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = sys::socket_with(family, SocketType::STREAM, flags, None)?;
        // A port whose last connections linger can be bound again, as in Go.
        sockopt::set_socket_reuseaddr(&socket, true)?;
        sockopt::set_socket_reuseport(&socket, options.reuse_port)?;
        if address.is_ipv6() {
            sockopt::set_ipv6_v6only(&socket, !address.ip().is_unspecified())?;
        }
        sys::bind(&socket, &address)?;
        sys::listen(&socket, BACKLOG)?;
        Ok(Listener::new(Bound::Tcp(socket.into())))
    }

    /// Binds a unix socket at `path`, in place of a socket that an earlier process left there.
    ///
    /// # Errors
    /// What the system says.
    pub fn unix(path: &Path) -> io::Result<Listener> {
        let (listener, file) = SocketFile::bind(path)?;
        listener.set_nonblocking(true)?;
        Ok(Listener { file: Some(file), ..Listener::new(Bound::Unix(listener)) })
    }

    /// The TCP address it is bound to.
    pub fn tcp_address(&self) -> Option<SocketAddr> {
        match &self.socket {
            Bound::Tcp(listener) => listener.local_addr().ok(),
            Bound::Unix(_) => None,
        }
    }

    /// The address for messages.
    pub(crate) fn name(&self) -> String {
        match &self.socket {
            Bound::Tcp(listener) => {
                listener.local_addr().map(|address| address.to_string()).unwrap_or_default()
            }
            Bound::Unix(listener) => {
                listener.local_addr().map(|address| format!("{address:?}")).unwrap_or_default()
            }
        }
    }
}

/// Sets what every TCP connection has: no delay of small writes, and probes that find out when the other end is gone.
///
/// # Errors
/// What the system says.
pub(crate) fn prepare_connection(socket: &impl AsFd) -> io::Result<()> {
    sockopt::set_tcp_nodelay(socket, true)?;
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEPALIVE)?;
    sockopt::set_tcp_keepintvl(socket, KEEPALIVE)?;
    Ok(())
}

/// The kernel lowers it to its own limit (`net.core.somaxconn`).
const BACKLOG: i32 = 65_535;
/// As etcd sets on its listeners.
const KEEPALIVE: std::time::Duration = std::time::Duration::from_secs(30);
