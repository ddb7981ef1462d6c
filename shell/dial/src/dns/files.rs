//! `resolv.conf`, `nsswitch.conf` and `hosts`. As in Go, what is missing or not understood is skipped.

use super::lookup::LOOPBACK;
use crate::address::{literal, rows};
use hickory_proto::rr::Name;
use rustix::io::Errno;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

const FILE_BYTES_MAX: u64 = 64 << 20;
/// Limits of resolv.conf(5).
const SERVERS_MAX: usize = 3;
const NDOTS_MAX: u16 = 15;

/// The text of a file; empty if it is missing or unreadable. Running out of descriptors is an error: falling back to the
/// defaults could yield another address.
pub(super) fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    match std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)) {
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) => Err(error),
        _ => Ok(String::from_utf8_lossy(&bytes).into_owned()),
    }
}

/// What `resolv.conf` says.
#[derive(Debug, Default)]
pub(super) struct Config {
    /// Never empty.
    pub servers: Vec<SocketAddr>,
    search: Vec<String>,
    ndots: u16,
    pub timeout: Duration,
    pub attempts: u16,
    pub rotates: bool,
    /// A and AAAA queries are sent one after the other.
    pub is_sequential: bool,
    pub is_tcp_only: bool,
}

impl Config {
    pub(super) fn parse(text: &str, hostname: &str, port: u16) -> Self {
        let mut config = Self { ndots: 1, timeout: Duration::from_secs(5), attempts: 2, ..Self::default() };
        for mut row in rows(text) {
            match row.next() {
                Some("nameserver") => config.servers.extend(row.next().and_then(literal)),
                Some("domain") => config.search = row.next().map_or(config.search, |name| vec![name.into()]),
                Some("search") => config.search = row.filter(|name| *name != ".").map(Into::into).collect(),
                Some("options") => row.for_each(|option| config.set(option)),
                _ => {}
            }
        }
        config.servers.truncate(SERVERS_MAX);
        if config.servers.is_empty() {
            config.servers = LOOPBACK.into();
        }
        config.servers.iter_mut().for_each(|server| server.set_port(port));
        if config.search.is_empty() {
            config.search.extend(hostname.split_once('.').map(|(_, domain)| domain.to_owned()));
        }
        config
    }

    fn set(&mut self, option: &str) {
        let (name, value) = option.split_once(':').unwrap_or((option, ""));
        let digits = value.bytes().take_while(u8::is_ascii_digit).map(|digit| u16::from(digit - b'0'));
        let number = digits.fold(0_u16, |number, digit| number.saturating_mul(10).saturating_add(digit));
        match name {
            "ndots" => self.ndots = number.min(NDOTS_MAX),
            "timeout" => self.timeout = Duration::from_secs(number.max(1).into()),
            "attempts" => self.attempts = number.max(1),
            "rotate" => self.rotates = true,
            "single-request" | "single-request-reopen" => self.is_sequential = true,
            "use-vc" | "usevc" | "tcp" => self.is_tcp_only = true,
            _ => {}
        }
    }

    /// The absolute names to try for `name`, in order.
    pub(super) fn candidates(&self, name: &str) -> Vec<Name> {
        let Some(bare) = absolute(name) else { return Vec::new() };
        if name.ends_with('.') {
            return vec![bare];
        }
        let mut names: Vec<_> =
            self.search.iter().filter_map(|domain| absolute(&format!("{name}.{domain}"))).collect();
        let is_first = name.matches('.').count() >= self.ndots.into();
        names.insert(if is_first { 0 } else { names.len() }, bare);
        names
    }
}

/// `text` as an absolute name, if it is a host name. Underscores are allowed anywhere; a mistyped IP address is no name.
pub(super) fn absolute(text: &str) -> Option<Name> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let is_numeric = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if !is_plain || is_numeric {
        return None;
    }
    Name::from_labels(unrooted(text).split('.').map(str::as_bytes)).ok()
}

pub(super) fn unrooted(name: &str) -> &str {
    name.strip_suffix('.').unwrap_or(name)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Files,
    Dns,
}

/// The order in `nsswitch.conf`. Unless `dns` is listed, a module such as `resolve` stands for it.
pub(super) fn sources(nsswitch: &str) -> Vec<Source> {
    let lines = nsswitch.lines().filter_map(|line| line.split('#').next()?.split_once(':'));
    let modules: Vec<_> = lines
        .filter(|(database, _)| database.trim() == "hosts")
        // Every second part is an action such as [NOTFOUND=return].
        .flat_map(|(_, modules)| modules.split(['[', ']']).step_by(2))
        .flat_map(str::split_ascii_whitespace)
        .collect();
    let position = |name| modules.iter().position(|module| *module == name);
    let dns = position("dns").or_else(|| modules.iter().position(|module| *module != "files"));
    match (position("files"), dns) {
        (Some(_), None) => vec![Source::Files],
        (None, Some(_)) => vec![Source::Dns],
        (files, dns) if dns < files => vec![Source::Dns, Source::Files],
        _ => vec![Source::Files, Source::Dns],
    }
}

pub(super) fn addresses_in(hosts: &str, name: &str) -> Vec<SocketAddr> {
    let is_wanted = |known: &str| unrooted(known).eq_ignore_ascii_case(unrooted(name));
    rows(hosts).filter_map(|mut row| row.next().filter(|_| row.any(is_wanted)).and_then(literal)).collect()
}

pub(super) fn names_in(hosts: &str, ip: IpAddr) -> Vec<String> {
    let rows = rows(hosts).filter_map(|mut row| (literal(row.next()?)?.ip() == ip).then_some(row));
    rows.flatten().map(|name| unrooted(name).to_owned()).collect()
}
