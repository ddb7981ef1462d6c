//! `host:port`, in the spellings that Go's `net.Dial` and `net/url` take.

use std::fmt;
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::os::unix::net::UnixDatagram;

/// A TCP destination before name resolution.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// Without brackets; an IPv6 address may have `%zone`. Empty means this machine.
    host: String,
    port: u16,
}

impl Address {
    /// Parses `host:port`. The port may be a name of `/etc/services`, or missing if there is a `default_port`.
    pub fn parse(text: &str, default_port: Option<u16>) -> Option<Self> {
        let (host, port) = split(text)?;
        let port = match port {
            "" => default_port?,
            port => port.parse().ok().or_else(|| named_port(port))?,
        };
        let is_odd = |ch: char| ch.is_whitespace() || ch.is_control() || "/?#@[]\"".contains(ch);
        (!host.contains(is_odd)).then(|| Self { host: host.to_owned(), port })
    }

    /// The address in a URL. Scheme, credentials, path, query and fragment are skipped; `%25` begins a zone.
    pub fn of_url(url: &str, default_port: u16) -> Option<Self> {
        let (_, host) = split_authority(url.split_once("://")?.1);
        Self::parse(&host.replacen("%25", "%", 1), Some(default_port)).filter(|_| !host.is_empty())
    }

    /// The name or IP address to resolve.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The host as the server knows it: a zone has a meaning only on this machine.
    pub(crate) fn server_name(&self) -> &str {
        self.host.split('%').next().filter(|host| !host.is_empty()).unwrap_or("localhost")
    }

    /// The value for `Host` and `:authority`.
    pub fn authority(&self) -> String {
        Self { host: self.server_name().to_owned(), port: self.port }.to_string()
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// Decodes the percent escapes in a part of a URL.
pub fn unescape(text: &str) -> Vec<u8> {
    percent_encoding::percent_decode_str(text).collect()
}

/// Host and port; the port is empty if there is none.
pub(crate) fn split(text: &str) -> Option<(&str, &str)> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once("]:").or_else(|| Some((rest.strip_suffix(']')?, "")))?,
        None => text.split_once(':').unwrap_or((text, "")),
    };
    (!port.contains(':')).then_some((host, port))
}

/// The credentials and `host:port` in what follows the `://` of a URL.
pub(crate) fn split_authority(rest: &str) -> (Option<&str>, &str) {
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    authority.rsplit_once('@').map_or((None, authority), |(credentials, host)| (Some(credentials), host))
}

/// `host` with port 0, if it is an IP address. An unknown zone counts as none, as in Go.
pub(crate) fn literal(host: &str) -> Option<SocketAddr> {
    let Some((ip, zone)) = host.split_once('%') else {
        return Some((host.parse::<IpAddr>().ok()?.to_canonical(), 0).into());
    };
    let ip = ip.parse().ok()?;
    let by_name = || rustix::net::netdevice::name_to_index(UnixDatagram::unbound().ok()?, zone).ok();
    Some(SocketAddrV6::new(ip, 0, 0, by_name().or_else(|| zone.parse().ok()).unwrap_or(0)).into())
}

fn named_port(name: &str) -> Option<u16> {
    let file = std::fs::read("/etc/services").unwrap_or_default();
    port_in(&String::from_utf8_lossy(&file), name).or_else(|| port_in("http 80/tcp\nhttps 443/tcp", name))
}

pub(crate) fn port_in(services: &str, name: &str) -> Option<u16> {
    rows(services).find_map(|mut row| {
        let port = row.clone().nth(1)?.strip_suffix("/tcp")?.parse().ok()?;
        row.any(|known| known.eq_ignore_ascii_case(name)).then_some(port)
    })
}

/// The fields of each line of a file in `/etc`, without comments.
pub(crate) fn rows(text: &str) -> impl Iterator<Item = std::str::SplitAsciiWhitespace<'_>> {
    text.lines().map(|line| line.split('#').next().unwrap_or_default().split_ascii_whitespace())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_selects_the_interface_and_is_not_sent() {
        for url in ["http://[fe80::1%25lo]:7", "http://u:p@[FE80:0::1%251]:07/x?y"] {
            let address = Address::of_url(url, 80).unwrap();
            assert_eq!(literal(address.host()), "[fe80::1%1]:0".parse().ok());
            assert!(address.authority().ends_with("::1]:7"));
        }
    }

    #[test]
    fn malformed_addresses_are_rejected() {
        for text in ["a", "a:65536", "::1:7", "[::1:7", "[::1]7", "a\r\nb:1", "a:no-such-service"] {
            assert_eq!(Address::parse(text, None), None, "{text}");
        }
    }

    #[test]
    fn a_port_may_be_a_service_or_its_alias() {
        let services = "etcd 1/udp\netcd-client 2379/tcp etcd # peer";
        assert_eq!(["ETCD", "peer"].map(|name| port_in(services, name)), [Some(2379), None]);
    }
}
