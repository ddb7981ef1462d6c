//! Handshakes with proxies: HTTP CONNECT and SOCKS5. The proxy resolves the destination's name.

use super::{Handshake, Io, Stream};
use crate::Address;
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Request, Uri};
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::rt::TokioIo;
use std::io;
use tower::ServiceExt;

/// Uses hyper's upgrade, which keeps bytes that arrive along with the response: an HTTP/2 server may speak first.
pub(super) fn connect<'a>(
    io: impl Io + 'static,
    to: &'a Address,
    authorization: Option<HeaderValue>,
) -> Handshake<'a> {
    Box::pin(async move {
        let request = Request::connect(to.authority()).header(HOST, to.authority()).body(String::new());
        let mut request = request.map_err(io::Error::other)?;
        request.headers_mut().extend(authorization.map(|value| (PROXY_AUTHORIZATION, value)));
        let handshake =
            hyper::client::conn::http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(io));
        let (mut sender, connection) = handshake.await.map_err(io::Error::other)?;
        let upgrade = async {
            let response = sender.send_request(request).await.map_err(io::Error::other)?;
            if !response.status().is_success() {
                return Err(io::Error::other(format!("CONNECT {to}: {}", response.status())));
            }
            hyper::upgrade::on(response).await.map_err(io::Error::other)
        };
        let drive = async { connection.with_upgrades().await.map_err(io::Error::other) };
        let (tunnel, ()) = tokio::try_join!(upgrade, drive)?;
        Ok(Box::new(TokioIo::new(tunnel)) as Stream)
    })
}

/// Only for protocols in which the client speaks first: bytes that follow the proxy's reply would be lost.
pub(super) fn socks5<'a>(
    io: impl Io + 'static,
    to: &'a Address,
    credentials: Option<&'a [Vec<u8>; 2]>,
) -> Handshake<'a> {
    Box::pin(async move {
        let mut io = Some(TokioIo::new(io));
        let connected =
            tower::service_fn(move |_: Uri| std::future::ready(io.take().ok_or(io::ErrorKind::NotConnected)));
        let mut socks = SocksV5::new(Uri::default(), connected);
        if let Some([user, password]) = credentials {
            if user.len().max(password.len()) > u8::MAX.into() {
                return Err(io::Error::other("a SOCKS5 user name or password has at most 255 bytes"));
            }
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).map_err(io::Error::other);
            socks = socks.with_auth(text(user)?, text(password)?);
        }
        let destination: Uri = to.authority().parse().map_err(io::Error::other)?;
        Ok(Box::new(socks.oneshot(destination).await.map_err(io::Error::other)?.into_inner()) as Stream)
    })
}
