//! Which names a client may call this member by: a guard against pages that have a name server send browsers here.

use http::header::HOST;
use http::{HeaderMap, Uri};
use net::{HttpResponse, Peer, text_error};
use std::collections::BTreeSet;

/// Host names that plain requests may be for (`--host-whitelist`). The certificate speaks for an encrypted one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hosts {
    /// Any.
    All,
    /// These, without port.
    Named(BTreeSet<String>),
}

impl Hosts {
    /// Reads the values of the flag: nothing or `*` stands for all. As in etcd `localhost` is not added.
    pub fn new(names: &[String]) -> Self {
        if names.is_empty() || names == [""] || names.iter().any(|name| name == "*") {
            Self::All
        } else {
            Self::Named(names.iter().cloned().collect())
        }
    }

    /// The answer to a request for a name that is not listed, if this is one.
    pub(crate) fn refuse(&self, uri: &Uri, headers: &HeaderMap, peer: &Peer) -> Option<HttpResponse> {
        let Self::Named(names) = self else { return None };
        if peer.is_encrypted {
            return None;
        }
        let header = || headers.get(HOST).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let host = without_port(uri.authority().map_or_else(header, |authority| authority.as_str()));
        if names.contains(host) {
            return None;
        }
        tracing::warn!(target: observe::events::COUNTED, host, "rejected HTTP request from untrusted host");
        Some(text_error(421, UNRECOGNIZED))
    }
}

/// The host of `host:port`, without the brackets of an IPv6 address; all of it if there is no port.
fn without_port(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, _)) if host.starts_with('[') && host.ends_with(']') => &host[1..host.len() - 1],
        Some((host, _)) if !host.contains([':', '[', ']']) => host,
        _ => address,
    }
}

/// The first sentence is etcd's.
const UNRECOGNIZED: &str = "
etcd received your request, but the Host header was unrecognized.

A web page may have sent it through your browser by a name of its own that leads here (DNS rebinding,
CVE-2018-5702). If the request is yours, start etcd with the name in --host-whitelist, or call it by one that is
there already.
";

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn is_refused(flag: &[&str], uri: &'static str, host: Option<&'static str>) -> bool {
        is_refused_to(&Peer::default(), flag, uri, host)
    }

    fn is_refused_to(peer: &Peer, flag: &[&str], uri: &'static str, host: Option<&'static str>) -> bool {
        let mut headers = HeaderMap::new();
        headers.extend(host.map(|host| (HOST, HeaderValue::from_static(host))));
        let flag: Vec<String> = flag.iter().map(|text| (*text).to_owned()).collect();
        Hosts::new(&flag).refuse(&Uri::from_static(uri), &headers, peer).is_some()
    }

    #[test]
    fn only_listed_hosts_may_be_called_unless_all_may() {
        assert!(!is_refused(&["*"], "/", Some("evil")));
        assert!(!is_refused(&[""], "/", None));
        let named = ["a", "::1"];
        assert!(!is_refused(&named, "/", Some("a")));
        assert!(!is_refused(&named, "/", Some("a:2379")));
        assert!(!is_refused(&named, "/", Some("[::1]:2379")));
        assert!(!is_refused(&named, "http://a:1/", Some("evil")));
        for host in ["evil", "localhost:2379", "A", "[::1]", "a:1:2", "a.", ""] {
            assert!(is_refused(&named, "/", Some(host)), "{host}");
        }
        assert!(is_refused(&named, "/", None));
        let encrypted = Peer { is_encrypted: true, ..Peer::default() };
        assert!(!is_refused_to(&encrypted, &named, "/", Some("evil")));
    }
}
