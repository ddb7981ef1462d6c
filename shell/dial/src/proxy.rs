//! Which proxy serves a destination: `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, by the rules of Go's `httpproxy`.

use crate::address::{Address, split, split_authority, unescape};
use base64::prelude::{BASE64_STANDARD, Engine};
use http::HeaderValue;
use ipnet::IpNet;
use std::net::IpAddr;
use std::sync::LazyLock;

/// Proxy settings; by default none. Not `Debug`, since they hold passwords.
#[derive(Default)]
pub struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    grpc: Option<Proxy>,
    no_proxy: String,
    includes_loopback: bool,
}

#[derive(Clone)]
pub(crate) struct Proxy {
    pub protocol: Protocol,
    pub address: Address,
    pub credentials: Option<[Vec<u8>; 2]>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http,
    Https,
    Socks5,
}

impl Proxies {
    /// The settings in the environment, read once. An upper-case variable that is not empty wins over its lower-case twin.
    pub fn from_env() -> &'static Self {
        static PROXIES: LazyLock<Proxies> = LazyLock::new(|| {
            let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
            let value = |name: &str| set(name).or_else(|| set(&name.to_lowercase())).unwrap_or_default();
            // Under CGI a request's `Proxy` header sets HTTP_PROXY.
            let http = if set("REQUEST_METHOD").is_some() { String::new() } else { value("HTTP_PROXY") };
            Proxies::new(&http, &value("HTTPS_PROXY"), &value("NO_PROXY"))
        });
        &PROXIES
    }

    /// From the values of the three variables. A malformed URL means no proxy, as in Go.
    pub fn new(http: &str, https: &str, no_proxy: &str) -> Self {
        Self {
            http: Proxy::parse(http, false),
            https: Proxy::parse(https, false),
            grpc: Proxy::parse(https, true),
            no_proxy: no_proxy.to_lowercase(),
            includes_loopback: false,
        }
    }

    /// The proxy at `url` for every destination, loopback included. `None` if the URL is malformed.
    pub fn always(url: &str) -> Option<Self> {
        Some(Self { includes_loopback: true, ..Self::new(url, url, "") }).filter(|it| it.http.is_some())
    }

    /// Whether `to` is on loopback or listed in `NO_PROXY`. Names are not resolved for this.
    pub fn is_exempt(&self, to: &Address) -> bool {
        let host = to.server_name().to_lowercase();
        let ip = parse_ip(&host);
        let matches = |entry: &str| {
            if let Ok(network) = entry.parse::<IpNet>() {
                return ip.is_some_and(|ip| network.contains(&ip));
            }
            let (name, port) = split(entry).unwrap_or((entry, ""));
            let is_host = match (ip, name.strip_prefix("*.").or_else(|| name.strip_prefix('.'))) {
                (Some(_), _) => parse_ip(name) == ip,
                (None, Some(domain)) => host.ends_with(&format!(".{domain}")),
                (None, None) => !name.is_empty() && (host == name || host.ends_with(&format!(".{name}"))),
            };
            entry == "*" || (is_host && (port.is_empty() || port == to.port().to_string()))
        };
        let is_loopback = host == "localhost" || ip.is_some_and(|ip| ip.is_loopback());
        (is_loopback && !self.includes_loopback) || self.no_proxy.split(',').map(str::trim).any(matches)
    }

    /// Whether HTTP requests to `url` go through a proxy.
    pub fn applies_to(&self, url: &str) -> bool {
        Address::of_url(url, 0).is_some_and(|to| self.for_http(&to, url.starts_with("https:")).is_some())
    }

    pub(crate) fn for_http(&self, to: &Address, is_tls: bool) -> Option<Proxy> {
        let proxy = if is_tls { &self.https } else { &self.http };
        proxy.clone().filter(|_| !self.is_exempt(to))
    }

    pub(crate) fn for_grpc(&self, to: &Address) -> Option<Proxy> {
        self.grpc.clone().filter(|_| !self.is_exempt(to))
    }
}

fn parse_ip(text: &str) -> Option<IpAddr> {
    Some(text.parse::<IpAddr>().ok()?.to_canonical())
}

impl Proxy {
    fn parse(url: &str, is_for_grpc: bool) -> Option<Self> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (protocol, default_port) = match scheme.to_ascii_lowercase().as_str() {
            odd if !odd.bytes().all(|byte| byte.is_ascii_alphanumeric()) => return None,
            // grpc-go sends a plain CONNECT whatever the scheme.
            _ if is_for_grpc => (Protocol::Http, 443),
            "https" => (Protocol::Https, 443),
            "socks5" | "socks5h" => (Protocol::Socks5, 1080),
            _ => (Protocol::Http, 80),
        };
        let credentials = split_authority(rest).0.map(|both| {
            let (user, password) = both.split_once(':').unwrap_or((both, ""));
            [user, password].map(unescape)
        });
        Some(Self {
            protocol,
            address: Address::of_url(&format!("{scheme}://{rest}"), default_port)?,
            credentials,
        })
    }

    /// The value of `Proxy-Authorization`.
    pub(crate) fn authorization(&self) -> Option<HeaderValue> {
        let encoded = BASE64_STANDARD.encode(self.credentials.as_ref()?.join(&b':'));
        let mut value = HeaderValue::try_from(format!("Basic {encoded}")).ok()?;
        value.set_sensitive(true);
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> Address {
        Address::parse(text, Some(1)).unwrap()
    }

    #[test]
    fn no_proxy_takes_gos_forms() {
        for (no_proxy, direct, proxied) in [
            ("", "localhost 127.9.0.1 [::1] [::ffff:127.0.0.1] :1", "a.test a.test. 192.0.2.1"),
            ("x, *", "a.test 192.0.2.1", ""),
            (" A.test ,,", "a.TEST b.a.test", "ba.test"),
            (".a.test,*.b.test", "x.a.test x.b.test", "a.test b.test"),
            (
                "a.test:2,192.0.2.1:2,[2001:db8::1]:2,:1",
                "a.test:2 192.0.2.1:2 [2001:db8::1]:2",
                "a.test 192.0.2.1",
            ),
            ("192.0.2.9/25,fe80::/10,2001:db8:0::1", "192.0.2.1 [fe80::1%lo] [2001:db8::1]", "192.0.2.200"),
            (".2.1,192.0.*", "", "192.0.2.1"),
        ] {
            let proxies = Proxies::new("p", "", no_proxy);
            for (hosts, expected) in [(direct, false), (proxied, true)] {
                for host in hosts.split_whitespace() {
                    assert_eq!(
                        proxies.for_http(&address(host), false).is_some(),
                        expected,
                        "{no_proxy}: {host}"
                    );
                }
            }
        }
    }

    #[test]
    fn each_kind_of_connection_has_its_variable_and_default_port() {
        let chosen = |http, https| {
            let (proxies, to) = (Proxies::new(http, https, ""), address("a.test"));
            [proxies.for_http(&to, false), proxies.for_http(&to, true), proxies.for_grpc(&to)]
                .map(|proxy| proxy.map(|proxy| proxy.address.to_string()).unwrap_or_default())
        };
        assert_eq!(chosen("p", ""), ["p:80", "", ""]);
        assert_eq!(chosen("", "u:w@q:3/"), ["", "q:3", "q:3"]);
        assert_eq!(chosen("SOCKS5://p", "http://q"), ["p:1080", "q:80", "q:443"]);
        assert_eq!(chosen("http://p q", " "), ["", "", ""]);
    }
}
