//! Endpoints as text: one spelling for each, and no credentials.

use dial::Address;
use std::net::IpAddr;

/// `endpoint` with a scheme, and without credentials or a path.
pub(super) fn normalize(endpoint: &str, has_tls_by_default: bool) -> String {
    let endpoint = endpoint.trim();
    if is_unix(endpoint) {
        return endpoint.to_owned();
    }
    let default = if has_tls_by_default { "https" } else { "http" };
    let (scheme, rest) = endpoint.split_once("://").unwrap_or((default, endpoint));
    let rest = rest.rsplit_once('@').map_or(rest, |(_, host)| host);
    format!("{}://{}", scheme.to_ascii_lowercase(), rest.split(['/', '?', '#']).next().unwrap_or(rest))
}

/// Whether `url` leads to the machine that uses it.
pub(super) fn is_local(url: &str) -> bool {
    let is_local_host = |address: Address| match address.host().parse::<IpAddr>() {
        Ok(ip) => ip.is_loopback() || ip.is_unspecified(),
        Err(_) => address.host().eq_ignore_ascii_case("localhost"),
    };
    is_unix(url) || Address::of_url(url, 80).is_some_and(is_local_host)
}

/// Whether the normalized `url` always has TLS.
pub(super) fn has_tls(url: &str) -> bool {
    url.starts_with("https:") || url.starts_with("unixs:")
}

fn is_unix(endpoint: &str) -> bool {
    endpoint.starts_with("unix:") || endpoint.starts_with("unixs:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_has_one_spelling() {
        for endpoint in ["a:1", " http://a:1/", "HTTP://u:p@a:1/x?y", "u:p/q@a:1"] {
            assert_eq!(normalize(endpoint, false), "http://a:1");
        }
        assert_eq!(normalize("a:1", true), "https://a:1");
        assert_eq!(normalize("unix://@a", true), "unix://@a");
    }

    #[test]
    fn local_urls_are_recognized() {
        let local =
            ["http://localhost:1", "https://127.0.0.9:1", "http://[::1]:1", "http://0.0.0.0:1", "unix:a"];
        assert_eq!(local.map(is_local), [true; 5]);
        assert_eq!(["http://10.0.0.1:1", "http://localhost.example:1"].map(is_local), [false; 2]);
    }
}
