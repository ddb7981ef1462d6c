//! Which URLs can confirm a stage of a rotation for each TLS port of each member.

use super::member::Advertised;
use dial::Address;
use std::net::IpAddr;

#[derive(Default)]
pub(super) struct Targets {
    pub urls: Vec<String>,
    /// The members whose client port has TLS, but no URL that leads from this host to that member alone.
    pub hidden: Vec<String>,
}

impl Targets {
    /// If the operator has `named` a URL of a port, its other URLs are left out.
    pub(super) fn of(members: &[Advertised], named: &[String]) -> Self {
        // As that of a load balancer.
        let is_shared = |url: &String| members.iter().filter(|member| has(member.urls(), url)).count() > 1;
        let mut targets = Self::default();
        for member in members {
            let is_remote = !member.peer_urls.iter().all(|url| is_local(url));
            let is_own = |url: &&String| is_tls(url) && !is_shared(url) && !(is_remote && is_local(url));
            for port in [&member.peer_urls, &member.client_urls] {
                let own = port.iter().filter(is_own);
                if !own.clone().any(|url| has(named.iter(), url)) {
                    targets.urls.extend(own.cloned());
                }
            }
            let urls = &member.client_urls;
            if urls.iter().any(|url| is_tls(url)) && !urls.iter().any(|url| is_own(&url)) {
                targets.hidden.push(member.name.clone());
            }
        }
        targets
    }
}

/// Whether one of `urls` has the host and port of `url`.
pub(super) fn has<'a>(mut urls: impl Iterator<Item = &'a String>, url: &str) -> bool {
    let socket = |url| address_of(url).map(|address| address.to_string());
    urls.any(|other| socket(other) == socket(url))
}

pub(super) fn address_of(url: &str) -> Option<Address> {
    Address::parse(url.strip_prefix("https://").unwrap_or(url).trim_end_matches('/'), None)
}

pub(super) fn is_tls(url: &str) -> bool {
    url.starts_with("https://")
}

/// Whether it works only on its member's host.
fn is_local(url: &str) -> bool {
    // Otherwise it is a unix socket.
    let Some(address) = address_of(url.strip_prefix("http://").unwrap_or(url)) else { return true };
    let host = address.host();
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback() || ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The URLs to check and the hidden members, given the peer and client URLs of each.
    fn targets(members: &[(&str, &str)], named: &str) -> (String, usize) {
        let urls = |list: &str| Vec::from_iter(list.split_whitespace().map(String::from));
        let member = |(peer, client): &(&str, &str)| Advertised {
            name: String::new(),
            peer_urls: urls(peer),
            client_urls: urls(client),
        };
        let targets = Targets::of(&Vec::from_iter(members.iter().map(member)), &urls(named));
        (targets.urls.join(" ").replace("https://", ""), targets.hidden.len())
    }

    #[test]
    fn only_tls_urls_that_work_from_another_host_are_checked_and_the_operator_chooses_among_them() {
        let client = "http://a:1 unix://s:2 https://localhost:3 https://a:3 https://public:3";
        for (named, expected) in [
            ("", "a:4 a:3 public:3"),
            ("localhost:3 b:4", "a:4 a:3 public:3"),
            ("a:3", "a:4"),
            ("https://a:4/", "a:3 public:3"),
        ] {
            assert_eq!(targets(&[("https://a:4", client)], named), (expected.into(), 0), "{named}");
        }
    }

    #[test]
    fn a_client_port_with_tls_is_either_checked_or_hidden() {
        for (peer, client, urls, hidden) in [
            ("http://127.0.0.3:4", "https://127.0.0.3:3", "127.0.0.3:3", 0),
            ("unix://s:4 https://[::1]:4", "https://[::1]:3", "[::1]:4 [::1]:3", 0),
            ("http://a:4", "https://localhost:3", "", 1),
            ("https://a:4", "http://a:3", "a:4", 0),
        ] {
            assert_eq!(targets(&[(peer, client)], ""), (urls.into(), hidden), "{peer} {client}");
        }
    }

    #[test]
    fn a_load_balancer_is_noticed() {
        let members = [("https://a:4", "https://a:3 https://lb:3"), ("https://b:4", "https://lb:3")];
        assert_eq!(targets(&members, "lb:3"), ("a:4 a:3 b:4".into(), 1));
    }
}
