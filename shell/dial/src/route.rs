//! The path to a server: first hop, proxy handshake, TLS.

#[cfg(test)]
mod tests;
mod tunnel;

use crate::proxy::{Protocol, Proxy};
use crate::unreachable::{is_unreachable, unreachable};
use crate::{Address, Proxies, Resolver, SocketOptions, socket};
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Request};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// A bidirectional byte stream.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// An established connection.
pub type Stream = Box<dyn Io>;

/// A TLS handshake in progress.
pub type Handshake<'a> = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send + 'a>>;

/// The client side of TLS, which a higher crate provides.
pub trait Tls: Sync {
    /// Encrypts `io` and verifies that the server is `host`.
    fn handshake<'a>(&'a self, io: Stream, host: &'a str) -> Handshake<'a>;
}

/// A proxy makes its own lookup and connection, which Go's dial timeout does not cover. Source: grpc-go's minimum.
const PROXY_TIMEOUT: Duration = Duration::from_secs(20);

/// A destination whose first hop is resolved.
pub struct Route {
    hops: Hops,
    is_tls: bool,
}

enum Hops {
    Unix(PathBuf),
    Direct {
        to: Address,
        first: Vec<SocketAddr>,
    },
    /// Without a tunnel, the proxy forwards each request.
    Proxied {
        to: Address,
        first: Vec<SocketAddr>,
        proxy: Proxy,
        is_tunnel: bool,
    },
}

impl Route {
    /// To a Unix socket.
    pub fn unix(path: impl Into<PathBuf>, is_tls: bool) -> Self {
        Self { hops: Hops::Unix(path.into()), is_tls }
    }

    /// For HTTP/1, as Go's `net/http` connects. Requests are sent with [`crate::http1::Connection`].
    ///
    /// # Errors
    /// The first hop does not resolve.
    pub async fn http(to: &Address, is_tls: bool, proxies: &Proxies) -> io::Result<Self> {
        Ok(Self { hops: hops(to.clone(), proxies.for_http(to, is_tls), is_tls).await?, is_tls })
    }

    /// For HTTP/1 requests to the server of `url`. `None` unless that is an http, https, unix or unixs URL.
    ///
    /// # Errors
    /// The first hop does not resolve.
    pub async fn of_url(url: &str, proxies: &Proxies) -> io::Result<Option<Self>> {
        let Some((scheme, rest)) = url.split_once("://") else { return Ok(None) };
        let is_tls = match scheme.to_ascii_lowercase().as_str() {
            "http" => false,
            "https" => true,
            "unix" => return Ok(Some(Self::unix(rest, false))),
            "unixs" => return Ok(Some(Self::unix(rest, true))),
            _ => return Ok(None),
        };
        let Some(to) = Address::of_url(url, if is_tls { 443 } else { 80 }) else { return Ok(None) };
        Self::http(&to, is_tls, proxies).await.map(Some)
    }

    /// For gRPC, as grpc-go connects: through `HTTPS_PROXY`, with or without TLS.
    ///
    /// # Errors
    /// The first hop does not resolve.
    pub async fn grpc(to: &Address, is_tls: bool, proxies: &Proxies) -> io::Result<Self> {
        Ok(Self { hops: hops(to.clone(), proxies.for_grpc(to), true).await?, is_tls })
    }

    /// How long [`Route::connect`] should be given if a direct connection gets `dial_timeout`.
    pub fn timeout(&self, dial_timeout: Duration) -> Duration {
        match self.hops {
            Hops::Proxied { is_tunnel: true, .. } => dial_timeout.max(PROXY_TIMEOUT),
            _ => dial_timeout,
        }
    }

    /// Connects. `tls` is used for a TLS destination and for an `https://` proxy.
    ///
    /// # Errors
    /// The text names the step that failed. `ConnectionRefused` is always about the destination, never about a proxy.
    pub async fn connect(&self, options: SocketOptions, tls: &dyn Tls) -> io::Result<Stream> {
        let (io, to): (Stream, _) = match &self.hops {
            Hops::Unix(path) if self.is_tls => return unix_tls(path, options, tls).await,
            Hops::Unix(path) => return Ok(Box::new(socket::unix(path, options).await?)),
            Hops::Direct { to, first } => (Box::new(socket::race(first, options).await?), to),
            Hops::Proxied { to, first, proxy, is_tunnel } => {
                let io = through(proxy, first, is_tunnel.then_some(to), options, tls).await;
                (io.map_err(|error| proxy_error(proxy, &error))?, to)
            }
        };
        if self.is_tls { tls.handshake(io, to.server_name()).await } else { Ok(io) }
    }

    /// How HTTP/1 requests on this route name their server.
    pub(crate) fn request_target(&self) -> RequestTarget {
        let (authority, forwarder) = match &self.hops {
            Hops::Unix(path) => (socket_name(path).map_or("localhost".into(), |name| name.authority()), None),
            Hops::Direct { to, .. } => (to.authority(), None),
            Hops::Proxied { to, proxy, is_tunnel, .. } => (to.authority(), (!is_tunnel).then_some(proxy)),
        };
        RequestTarget {
            origin: forwarder.map(|_| format!("http://{authority}")),
            authorization: forwarder.and_then(Proxy::authorization),
            host: authority.try_into().unwrap_or(HeaderValue::from_static("")),
        }
    }
}

/// What a route adds to HTTP/1 requests.
#[derive(Debug)]
pub(crate) struct RequestTarget {
    host: HeaderValue,
    origin: Option<String>,
    authorization: Option<HeaderValue>,
}

impl RequestTarget {
    /// Whether a proxy forwards the requests, and so may respond in the server's place.
    pub fn is_forwarded(&self) -> bool {
        self.origin.is_some()
    }

    /// Sets `Host` on a request for a path that has none; for a forwarding proxy also the absolute URL and the credentials.
    pub fn apply<B>(&self, request: &mut Request<B>) {
        request.headers_mut().entry(HOST).or_insert_with(|| self.host.clone());
        if let Some(origin) = &self.origin
            && let Ok(uri) = format!("{origin}{}", request.uri()).parse()
        {
            *request.uri_mut() = uri;
            request
                .headers_mut()
                .extend(self.authorization.clone().map(|value| (PROXY_AUTHORIZATION, value)));
        }
    }
}

async fn hops(to: Address, proxy: Option<Proxy>, needs_tunnel: bool) -> io::Result<Hops> {
    let Some(proxy) = proxy else {
        let first = Resolver::system().resolve(&to).await;
        return Ok(Hops::Direct {
            to,
            first: first.map_err(|error| unreachable(io::ErrorKind::Other, format!("dial tcp: {error}")))?,
        });
    };
    let first =
        Resolver::system().resolve(&proxy.address).await.map_err(|error| proxy_error(&proxy, &error))?;
    Ok(Hops::Proxied { to, first, is_tunnel: needs_tunnel || proxy.protocol == Protocol::Socks5, proxy })
}

async fn through(
    proxy: &Proxy,
    addresses: &[SocketAddr],
    tunnel_to: Option<&Address>,
    options: SocketOptions,
    tls: &dyn Tls,
) -> io::Result<Stream> {
    let mut io: Stream = Box::new(socket::race(addresses, options).await?);
    if proxy.protocol == Protocol::Https {
        io = tls.handshake(io, proxy.address.server_name()).await?;
    }
    let Some(to) = tunnel_to else { return Ok(io) };
    if proxy.protocol != Protocol::Socks5 {
        return tunnel::connect(io, to, proxy.authorization()).await;
    }
    match tunnel::socks5(io, to, proxy.credentials.as_ref()).await {
        // Go also offers to go without authentication; hyper-util offers one method per connection.
        Err(error) if proxy.credentials.is_some() => {
            tunnel::socks5(Box::new(socket::race(addresses, options).await?), to, None).await.or(Err(error))
        }
        outcome => outcome,
    }
}

fn proxy_error(proxy: &Proxy, error: &io::Error) -> io::Error {
    let (cause, address) = (crate::cause(error), &proxy.address);
    let text =
        format!("proxyconnect tcp: {cause} (proxy {address}; list the host in NO_PROXY to connect directly)");
    if is_unreachable(error) { unreachable(io::ErrorKind::Other, text) } else { io::Error::other(text) }
}

/// The certificate may be for `localhost` or, as Go requires, for the host in the socket's file name.
async fn unix_tls(path: &Path, options: SocketOptions, tls: &dyn Tls) -> io::Result<Stream> {
    let outcome = tls.handshake(Box::new(socket::unix(path, options).await?), "localhost").await;
    match (outcome, socket_name(path)) {
        (Err(error), Some(name)) if name.server_name() != "localhost" => tls
            .handshake(Box::new(socket::unix(path, options).await?), name.server_name())
            .await
            .or(Err(error)),
        (outcome, _) => outcome,
    }
}

fn socket_name(path: &Path) -> Option<Address> {
    Address::parse(path.file_name()?.to_str()?, Some(0))
}
