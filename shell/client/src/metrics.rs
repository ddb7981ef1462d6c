//! A member's `/metrics` page.

use crate::endpoint::{Endpoint, Place};
use dial::{Proxies, Route, SocketOptions};
use http_body_util::{BodyExt, Limited};
use hyper_util::rt::TokioIo;
use std::io;

/// etcd's metrics are some hundred kilobytes.
const METRICS_BYTES_MAX: usize = 16 << 20;

impl Endpoint {
    /// Fetches `/metrics` over HTTP/1. An endpoint without a scheme uses TLS if `tls` is given. The caller sets the timeout.
    ///
    /// # Errors
    /// The member cannot be reached, or responds with an error.
    pub async fn metrics(&self, tls: Option<&tls::Client>, proxies: &Proxies) -> io::Result<String> {
        let is_tls = self.encryption().applies(tls.is_some());
        let route = match self.place() {
            Place::Tcp(address) => Route::http(address, is_tls, proxies).await?,
            Place::Unix(path) => Route::unix(path, is_tls),
        };
        let io = route.connect(SocketOptions::default(), &tls::Handshaker(tls)).await?;
        let mut request = http::Request::get("/metrics").body(String::new()).map_err(io::Error::other)?;
        route.request_target().apply(&mut request);
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(io)).await.map_err(io::Error::other)?;
        // It ends with `sender`, and its failure is that of the request.
        tokio::spawn(connection);
        let response = sender.send_request(request).await.map_err(io::Error::other)?;
        if !response.status().is_success() {
            return Err(io::Error::other(format!("GET /metrics: {}", response.status())));
        }
        let body = Limited::new(response.into_body(), METRICS_BYTES_MAX)
            .collect()
            .await
            .map_err(io::Error::other)?;
        Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
    }
}
