//! A member's HTTP pages, such as `/metrics`.

use crate::endpoint::{Endpoint, SocketAddress};
use dial::http1::Connection;
use dial::{Proxies, Route, SocketOptions};
use http_body_util::{BodyExt, Limited};
use std::io;

/// etcd's metrics are some hundred kilobytes.
const PAGE_BYTES_MAX: usize = 16 << 20;

impl Endpoint {
    /// Fetches `/metrics` over HTTP/1. An endpoint without a scheme uses TLS if `tls` is given. The caller sets the timeout.
    ///
    /// # Errors
    /// The member cannot be reached, or responds with an error.
    pub async fn metrics(&self, tls: Option<&tls::Client>, proxies: &Proxies) -> io::Result<String> {
        let route = self.http_route(tls.is_some(), proxies).await?;
        let io = route.connect(SocketOptions::default(), &tls::Handshaker(tls)).await?;
        let page = Self::page(&route, io, "/metrics").await?;
        if !page.status().is_success() {
            return Err(io::Error::other(format!("GET /metrics: {}", page.status())));
        }
        Ok(page.into_body())
    }

    /// The route for HTTP/1 requests. `has_tls_by_default` decides for an endpoint without a scheme.
    ///
    /// # Errors
    /// The host or the proxy does not resolve.
    pub async fn http_route(&self, has_tls_by_default: bool, proxies: &Proxies) -> io::Result<Route> {
        let is_tls = self.encryption().applies(has_tls_by_default);
        match self.place() {
            SocketAddress::Tcp(address) => Route::http(address, is_tls, proxies).await,
            SocketAddress::Unix(path) => Ok(Route::unix(path, is_tls)),
        }
    }

    /// Sends `GET path` on `io`, a new connection over `route`. The caller sets the timeout.
    ///
    /// # Errors
    /// The connection fails, or the body exceeds 16 MiB.
    #[doc(hidden)]
    pub async fn page(route: &Route, io: dial::Stream, path: &str) -> io::Result<http::Response<String>> {
        let request = http::Request::get(path).body(String::new()).map_err(io::Error::other)?;
        let (mut connection, driver) = Connection::open(route, io).await.map_err(io::Error::other)?;
        tokio::spawn(driver);
        let (head, body) =
            connection.send(request).await.map_err(|error| with_cause(error.cause))?.into_parts();
        let body = Limited::new(body, PAGE_BYTES_MAX).collect().await.map_err(io::Error::other)?;
        Ok(http::Response::from_parts(head, String::from_utf8_lossy(&body.to_bytes()).into_owned()))
    }
}

/// With TLS 1.3, the rejection of a client certificate arrives in place of the response, and hyper's text omits it.
fn with_cause(error: hyper::Error) -> io::Error {
    match std::error::Error::source(&error).and_then(|cause| cause.downcast_ref::<io::Error>()) {
        Some(cause) => tls::described(cause),
        None => io::Error::other(error),
    }
}
