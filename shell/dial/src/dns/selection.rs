//! The order of a name's addresses: the rules of RFC 6724, section 6, that Go applies.
//!
//! It decides which address a URL is compared by, and which source address a peer checks our certificate against.

use std::cmp::Reverse;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

pub(super) fn sort(addresses: &mut [SocketAddr]) {
    addresses.sort_by_cached_key(|to| {
        let source = socket_towards(*to).and_then(|socket| socket.local_addr());
        Reverse(merit(to.ip(), source.ok().map(|source| source.ip())))
    });
}

/// A connected UDP socket. Connecting chooses the route and sends nothing.
pub(super) fn socket_towards(to: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(to)?;
    Ok(socket)
}

/// Rules 1, 2, 5, 6, 8 and 9; greater is better. `source` is `None` without a route.
fn merit(to: IpAddr, source: Option<IpAddr>) -> Option<impl Ord> {
    let source = source?;
    let common_prefix = match (to, source) {
        (IpAddr::V6(to), IpAddr::V6(source)) => (to.to_bits() ^ source.to_bits()).leading_zeros().min(64),
        _ => 0,
    };
    let (precedence, label) = policy(to);
    Some((
        scope(to) == scope(source),
        label == policy(source).1,
        precedence,
        Reverse(scope(to)),
        common_prefix,
    ))
}

/// Precedence and label in the default policy table (section 2.1).
fn policy(ip: IpAddr) -> (u8, u8) {
    let IpAddr::V6(ip) = ip else { return (35, 4) };
    match ip.segments() {
        [0, 0, 0, 0, 0, 0, 0, 1] => (50, 0),
        [0, 0, 0, 0, 0, 0, ..] => (1, 3),
        [0x2001, 0, ..] => (5, 5),
        [0x2002, ..] => (30, 2),
        [0x3ffe, ..] => (1, 12),
        [0xfc00..=0xfdff, ..] => (3, 13),
        [0xfec0..=0xfeff, ..] => (1, 11),
        _ => (40, 1),
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Link,
    Site,
    Global,
}

fn scope(ip: IpAddr) -> Scope {
    match ip {
        IpAddr::V4(ip) if ip.is_loopback() || ip.is_link_local() => Scope::Link,
        IpAddr::V6(ip) if ip.is_loopback() || ip.is_unicast_link_local() => Scope::Link,
        IpAddr::V6(ip) if matches!(ip.segments()[0], 0xfec0..=0xfeff) => Scope::Site,
        _ => Scope::Global,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_precedes_ipv4_only_with_a_global_source() {
        let best_first = [
            ("::1", "::1"),
            ("2001:db8:1::1", "2001:db8:1::2"),
            ("2001:db8:2::1", "2001:db8:1::2"),
            ("192.0.2.1", "192.0.2.2"),
            ("fd00::1", "fd00::2"),
            ("2001:db8::1", "fd00::2"),
            ("2001:db8::1", "fe80::2"),
            ("2001:db8::1", "no route"),
        ];
        let merits = best_first.map(|(to, source)| merit(to.parse().unwrap(), source.parse().ok()));
        assert!(merits.is_sorted_by(|better, worse| better > worse));
    }
}
