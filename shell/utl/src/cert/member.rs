//! The members that `--member` and `--san` describe.

use super::layout::{ADMIN_DIRECTORY, CA_DIRECTORY, USERS_DIRECTORY};
use cli::{Failure, Flags, warning};
use std::net::IpAddr;

pub(super) struct CertifiedMember {
    pub name: String,
    /// The advertised host, then those of `--san`.
    pub hosts: Vec<String>,
    /// The peer port is the next one.
    pub client_port: u16,
}

/// A member's name and advertised URLs.
pub(super) struct Advertised {
    pub name: String,
    pub client_urls: Vec<String>,
    pub peer_urls: Vec<String>,
}

impl Advertised {
    pub(super) fn urls(&self) -> impl Iterator<Item = &String> {
        self.client_urls.iter().chain(&self.peer_urls)
    }
}

/// At least one member.
pub(super) fn from_flags(flags: &Flags) -> Result<Vec<CertifiedMember>, Failure> {
    let mut members = Vec::new();
    for text in flags.list("member") {
        members.push(
            CertifiedMember::parse(&text)
                .map_err(|why| Failure::arguments(format!("--member {text:?}: {why}")))?,
        );
    }
    if members.is_empty() {
        return Err(Failure::arguments("--member is empty; write NAME=HOST"));
    }
    for text in flags.list("san") {
        add_san(&mut members, &text).map_err(|why| Failure::arguments(format!("--san {text:?}: {why}")))?;
    }
    Ok(members)
}

/// Rejects members that would share a port, or a directory on a file system that ignores case.
pub(super) fn check_distinct(members: &[Advertised]) -> Result<(), Failure> {
    for (position, member) in members.iter().enumerate() {
        for earlier in &members[..position] {
            let both = format!("members {:?} and {:?}", earlier.name, member.name);
            if member.name.eq_ignore_ascii_case(&earlier.name) {
                return Err(Failure::arguments(format!("{both} need names that differ in more than case")));
            }
            if let Some(url) = member.urls().find(|url| earlier.urls().any(|used| used == *url)) {
                return Err(Failure::arguments(format!(
                    "{both} both use {url}; give each its own host, or HOST:PORT with ports at least 2 apart"
                )));
            }
        }
    }
    Ok(())
}

/// A member dials an IPv6 address from an IPv6 address, and its peer rejects a source that is not in the certificate. So with IPv4.
pub(super) fn warn_of_mixed_families(members: &[CertifiedMember]) {
    let is_ipv6 = |host: &String| host.parse::<IpAddr>().ok().map(|ip| ip.is_ipv6());
    for member in members {
        let lacks = |family: &bool| member.hosts.iter().all(|host| is_ipv6(host) == Some(!family));
        let mut dialled =
            members.iter().filter(|peer| !peer.is_loopback()).filter_map(|peer| is_ipv6(&peer.hosts[0]));
        if let Some(needs_ipv6) = dialled.find(lacks) {
            let (name, family) = (&member.name, if needs_ipv6 { "IPv6" } else { "IPv4" });
            warning(format!(
                "the {family} members will reject {name}; start over with --san {name}=ADDRESS, for its own {family} address"
            ));
        }
    }
}

impl CertifiedMember {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let (name, address) = text.split_once('=').ok_or("write NAME=HOST or NAME=HOST:PORT")?;
        if !name.split('.').all(is_label) || name.len() > NAME_BYTES_MAX {
            return Err(
                "a name has up to 63 letters, digits, '-', '_' and inner dots, and starts with a letter or digit",
            );
        }
        if RESERVED.iter().any(|reserved| name.eq_ignore_ascii_case(reserved)) {
            return Err("the names admin, ca, default and users are reserved; choose another one");
        }
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !port.contains('/') && (host.ends_with(']') || !host.contains(':')) => {
                (host, port)
            }
            _ => (address, "2379"),
        };
        let Ok(client_port @ 1..=65534) = port.parse() else {
            return Err("the client port must be between 1 and 65534; the peer port is the next one");
        };
        Ok(Self { name: name.to_owned(), hosts: vec![parse_host(host)?], client_port })
    }

    pub(super) fn advertised(&self) -> Advertised {
        let [client, peer] = self.urls();
        Advertised { name: self.name.clone(), client_urls: vec![client], peer_urls: vec![peer] }
    }

    /// The advertised client and peer URL.
    pub(super) fn urls(&self) -> [String; 2] {
        self.urls_at(&self.hosts[0])
    }

    /// The client and peer URL to listen on.
    pub(super) fn listen_urls(&self) -> [String; 2] {
        self.urls_at(listen_host(&self.hosts[0]))
    }

    /// The URL to listen on for metrics, at the port after the peer port. `None` if there is no such port.
    pub(super) fn metrics_url(&self) -> Option<String> {
        let port = self.client_port.checked_add(METRICS_PORT_OFFSET)?;
        Some(format!("http://{}:{port}", bracketed(listen_host(&self.hosts[0]))))
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.hosts[0] == "localhost" || self.hosts[0].parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// The client and peer URL at another `host`.
    pub(super) fn urls_at(&self, host: &str) -> [String; 2] {
        let host = bracketed(host);
        [self.client_port, self.client_port + 1].map(|port| format!("https://{host}:{port}"))
    }
}

/// What a member that advertises `host` listens on. etcd binds no host name but `localhost`.
pub(super) fn listen_host(host: &str) -> &str {
    if host == "localhost" || host.parse::<IpAddr>().is_ok() { host } else { "0.0.0.0" }
}

fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

fn add_san(members: &mut [CertifiedMember], text: &str) -> Result<(), &'static str> {
    let (name, host) = text.split_once('=').ok_or("write NAME=HOST")?;
    let member = members.iter_mut().find(|member| member.name == name).ok_or("no --member has this name")?;
    member.hosts.push(parse_host(host)?);
    Ok(())
}

/// The canonical spelling of an IP address or host name.
pub(super) fn parse_host(text: &str) -> Result<String, &'static str> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if let Ok(address) = bare.parse::<IpAddr>().map(|address| address.to_canonical()) {
        let needs_zone = matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
        if address.is_unspecified() || address.is_multicast() || needs_zone {
            return Err("other members cannot dial this address; use one by which they reach the host");
        }
        return Ok(address.to_string());
    }
    let is_numeric = text.rsplit('.').next().unwrap_or(text).bytes().all(|byte| byte.is_ascii_digit());
    if is_numeric || text.len() > HOST_BYTES_MAX || !text.split('.').all(is_label) {
        return Err("the host must be an IP address or ASCII host name, without scheme, zone or final dot");
    }
    Ok(text.to_ascii_lowercase())
}

fn is_label(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// A member named `default` would open the data of the unconfigured RPM service.
const RESERVED: [&str; 4] = [ADMIN_DIRECTORY, CA_DIRECTORY, "default", USERS_DIRECTORY];
/// From the client port.
pub(super) const METRICS_PORT_OFFSET: u16 = 2;
const NAME_BYTES_MAX: usize = 63;
const HOST_BYTES_MAX: usize = 253;
