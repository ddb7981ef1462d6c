//! Host names: blocking wrappers of `dial`'s resolver.

use dial::blocking::wait;
use dial::{Resolver, Service};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, UdpSocket};

/// The first address of each of `hosts`, as text; names that do not resolve are left out.
pub fn resolve(hosts: &[String]) -> BTreeMap<String, String> {
    let address = |host: &String| {
        let found = wait(Resolver::system().lookup_host(host)).ok()?.into_iter().next()?;
        Some((host.clone(), found.ip().to_string()))
    };
    hosts.iter().filter_map(address).collect()
}

/// All addresses of `hosts`; names that do not resolve have none. Blocks for as long as the lookups take.
pub fn addresses(hosts: &[String]) -> Vec<IpAddr> {
    let found = hosts.iter().filter_map(|host| wait(Resolver::system().lookup_host(host)).ok());
    found.flatten().map(|address| address.ip().to_canonical()).collect()
}

/// The address of this machine that others see when it speaks to them by its default route. Nothing is sent.
///
/// # Errors
/// There is no such route.
pub fn own_address() -> io::Result<IpAddr> {
    // Connecting a datagram socket only chooses the route, here to addresses that belong to nobody.
    let towards = |from: &str, to: &str| {
        let socket = UdpSocket::bind(from)?;
        socket.connect(to)?;
        Ok(socket.local_addr()?.ip())
    };
    towards("0.0.0.0:0", "198.51.100.1:9").or_else(|_| towards("[::]:0", "[2001:db8::1]:9"))
}

/// The first name of `address`.
pub fn name_of(address: IpAddr) -> Option<String> {
    wait(Resolver::system().lookup_names(address)).ok()?.into_iter().next()
}

/// The SRV records of `_SERVICE._tcp.DOMAIN`, ordered by priority; never none.
///
/// # Errors
/// In the words of Go's resolver.
pub fn services(service: &str, domain: &str) -> Result<Vec<Service>, String> {
    wait(Resolver::system().lookup_services(&format!("_{service}._tcp.{domain}")))
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_address_has_a_name_that_leads_back() {
        let local = IpAddr::from([127, 0, 0, 1]);
        let name = name_of(local).expect("every machine has a name for it");
        assert!(addresses(&[name]).contains(&local));
        assert!(addresses(&["name.invalid".to_owned()]).is_empty());
    }
}
