//! The address of a member, as an operator writes it.

use crate::diagnosis::Diagnosis;
use crate::error::{Error, Result};
use crate::transport::{Connection, Keepalive};
use dial::{Address, Proxies, Route, SocketOptions};
use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// One address: `host:port`, `http://host:port`, `unix:PATH` or `unix://PATH`; with TLS `https://host:port`, `unixs:PATH`
/// or `unixs://PATH`. An empty host is this machine, and the path `@NAME` an abstract socket.
#[derive(Clone, Debug)]
pub struct Endpoint {
    text: Arc<str>,
    /// Scheme and authority of requests.
    origin: http::Uri,
    /// The TCP address or Unix socket to dial.
    place: SocketAddress,
    encryption: Encryption,
}

#[derive(Clone, Debug)]
pub(crate) enum SocketAddress {
    Tcp(Address),
    Unix(PathBuf),
}

/// Whether connections to an address have TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encryption {
    Never,
    /// Only if the client uses TLS by default.
    Optional,
    Always,
}

impl Encryption {
    pub(crate) fn applies(self, by_default: bool) -> bool {
        self == Self::Always || (self == Self::Optional && by_default)
    }
}

/// The least time that grpc-go allows for the proxy, the TLS handshake and the server preface, whatever the dial timeout.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_secs(20);

/// How connections are dialed and kept alive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionOptions {
    pub report: Option<fn(&str)>,
    pub uses_proxy: bool,
    pub dial_timeout: Duration,
    pub keepalive: Keepalive,
}

impl Endpoint {
    /// Parses an endpoint.
    ///
    /// # Errors
    /// [`Error::BadEndpoint`] if `text` is malformed or has an unknown scheme.
    pub fn parse(text: &str) -> Result<Self> {
        let text = text.trim();
        let bad = || Error::BadEndpoint(text.to_owned());
        let (scheme, rest) = match text.split_once("://") {
            Some(parts) => parts,
            None => match text.split_once(':') {
                Some((scheme @ ("unix" | "unixs"), path)) => (scheme, path),
                _ => ("", text),
            },
        };
        if rest.is_empty() {
            return Err(bad());
        }
        let scheme = scheme.to_ascii_lowercase();
        let (encryption, place) = match scheme.as_str() {
            "" => (Encryption::Optional, bare_address(rest).map(SocketAddress::Tcp)),
            "http" => (Encryption::Never, Address::of_url(text, 80).map(SocketAddress::Tcp)),
            "https" => (Encryption::Always, Address::of_url(text, 443).map(SocketAddress::Tcp)),
            "unix" => (Encryption::Optional, Some(SocketAddress::Unix(socket_path(rest)))),
            "unixs" => (Encryption::Always, Some(SocketAddress::Unix(socket_path(rest)))),
            _ => return Err(bad()),
        };
        let place = place.ok_or_else(bad)?;
        // These only fill `:scheme` and `:authority` in requests. They affect neither the route nor TLS.
        let scheme = if scheme == "https" { "https" } else { "http" };
        let origin = |authority: &str| http::Uri::try_from(format!("{scheme}://{authority}"));
        let origin = match &place {
            SocketAddress::Tcp(address) => origin(&address.authority()),
            // Go's client sends the name of the socket.
            SocketAddress::Unix(_) => origin(rest.rsplit('/').next().unwrap_or(rest).trim_start_matches('@'))
                .or_else(|_| origin("localhost")),
        };
        Ok(Self { text: text.into(), origin: origin.map_err(|_| bad())?, place, encryption })
    }

    pub(crate) fn place(&self) -> &SocketAddress {
        &self.place
    }

    pub(crate) fn is_exempt_from_proxy(&self) -> bool {
        matches!(&self.place, SocketAddress::Tcp(address) if Proxies::from_env().is_exempt(address))
    }

    /// The address as it was written.
    pub(crate) fn text(&self) -> &Arc<str> {
        &self.text
    }

    pub(crate) fn encryption(&self) -> Encryption {
        self.encryption
    }

    /// Opens a connection, with TLS if `tls` is given. Records in `diagnosis` why the attempt hangs or fails.
    pub(crate) async fn connect(
        &self,
        options: ConnectionOptions,
        tls: Option<&tls::Client>,
        diagnosis: &Diagnosis,
    ) -> Option<Connection> {
        let report = |text: &str| {
            if let Some(report) = options.report {
                report(&format!("{self}: {text}"));
            }
        };
        report("connecting");
        let connected = self.attempt(options, tls, diagnosis).await;
        report(connected.as_ref().err().map_or("connected", String::as_str));
        connected
            .inspect(|_| diagnosis.clear(&self.text))
            .map_err(|cause| diagnosis.failed(&self.text, cause))
            .ok()
    }

    async fn attempt(
        &self,
        options: ConnectionOptions,
        tls: Option<&tls::Client>,
        diagnosis: &Diagnosis,
    ) -> std::result::Result<Connection, String> {
        let text = |error: std::io::Error| error.to_string();
        let proxies = if options.uses_proxy { Proxies::from_env() } else { &Proxies::default() };
        diagnosis.waits_for(&self.text, "the DNS lookup");
        let route = match &self.place {
            SocketAddress::Tcp(address) => {
                Route::grpc(address, tls.is_some(), proxies).await.map_err(text)?
            }
            SocketAddress::Unix(path) => Route::unix(path, tls.is_some()),
        };
        let mut step = if tls.is_some() { "the connection and its TLS handshake" } else { "the connection" };
        let connected = async {
            diagnosis.waits_for(&self.text, step);
            let socket = SocketOptions { timeout: options.dial_timeout, ..SocketOptions::default() };
            let dialed = Instant::now();
            let io = route.connect(socket, &tls::Handshaker(tls)).await.map_err(text)?;
            step = "the server preface: the server accepts connections but does not respond";
            diagnosis.waits_for(&self.text, step);
            Connection::start(io, self.origin.clone(), dialed, options.keepalive)
                .await
                .map_err(|cause| format!("error reading server preface: {cause}"))
        };
        let timeout = options.dial_timeout.max(ATTEMPT_TIMEOUT_MIN);
        let connected = tokio::time::timeout(timeout, connected).await;
        connected.unwrap_or_else(|_| Err(format!("i/o timeout after {timeout:?} waiting for {step}")))
    }
}

/// `host:port`; a path after it is ignored.
fn bare_address(text: &str) -> Option<Address> {
    Address::parse(text.split('/').next().filter(|address| !address.is_empty())?, Some(80))
}

/// grpc-go reads an absolute path as part of a URL, and a relative one literally.
fn socket_path(text: &str) -> PathBuf {
    if !text.starts_with('/') {
        return text.into();
    }
    OsString::from_vec(dial::unescape(text.split(['?', '#']).next().unwrap_or(text))).into()
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_server_may_take_longer_than_the_dial_timeout_to_speak_and_then_gets_a_wide_window() {
        let name = format!("oxetcd-client-{}", std::process::id());
        let listener = tokio::net::UnixListener::bind(format!("\0{name}")).unwrap();
        let server = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            tokio::time::sleep(Duration::from_millis(50)).await;
            let empty_settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
            tokio::io::AsyncWriteExt::write_all(&mut socket, &empty_settings).await.unwrap();
            let window = [&[0, 4][..], &(32_u32 << 20).to_be_bytes()].concat();
            let mut received = Vec::new();
            while !received.windows(window.len()).any(|setting| setting == window) {
                let read = tokio::io::AsyncReadExt::read_buf(&mut socket, &mut received);
                assert!(tokio::time::timeout(ATTEMPT_TIMEOUT_MIN, read).await.unwrap().unwrap() > 0);
            }
            socket
        };
        let options = ConnectionOptions {
            report: None,
            uses_proxy: false,
            dial_timeout: Duration::from_millis(1),
            keepalive: Keepalive {
                time: ATTEMPT_TIMEOUT_MIN,
                timeout: ATTEMPT_TIMEOUT_MIN,
                pings_idle: false,
            },
        };
        let (endpoint, diagnosis) = (Endpoint::parse(&format!("unix:@{name}")).unwrap(), Diagnosis::new());
        tokio::join!(endpoint.attempt(options, None, &diagnosis), server).0.unwrap();
    }

    #[test]
    fn the_forms_of_an_address() {
        for good in
            ["localhost:2379", " 127.0.0.1:2379", "http://a:1", "unix:s", "unix:///run/s", "[::1]:2379"]
        {
            assert!(Endpoint::parse(good).is_ok(), "{good}");
        }
        for bad in ["", "ftp://a:1", "http://", "a b:1"] {
            assert!(matches!(Endpoint::parse(bad), Err(Error::BadEndpoint(_))), "{bad}");
        }
        let encryption = |text| Endpoint::parse(text).unwrap().encryption();
        for always in ["https://a:1", "https://a", "unixs:s", "unixs:///run/s"] {
            assert_eq!(encryption(always), Encryption::Always, "{always}");
        }
        assert_eq!(encryption("http://a:1"), Encryption::Never);
        assert_eq!(encryption("a:1"), Encryption::Optional);
    }
}
