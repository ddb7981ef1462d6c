//! Lookups for start-up code. They block the calling thread and need no runtime.

use crate::{Resolver, Service};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// Source: etcd's `advertiseMatchesCluster` and `netutil`.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Waits for a lookup of a [`Resolver`].
pub(crate) fn wait<T>(lookup: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    // Called inside a tokio task, the lookup must not yield to the scheduler that this thread blocks.
    let mut lookup = std::pin::pin!(tokio::task::coop::unconstrained(lookup));
    loop {
        match lookup.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

/// The one address that Go's `Listen` and `ResolveTCPAddr` take for `host:port`: IPv4 if there is any, and the wildcard
/// for an empty host.
///
/// # Errors
/// `text` is malformed, or its host does not resolve.
pub fn socket_address(text: &str) -> io::Result<SocketAddr> {
    let address = crate::socket::parse(text)?;
    if address.host().is_empty() {
        return Ok((Ipv4Addr::UNSPECIFIED, address.port()).into());
    }
    let found = wait(Resolver::system().resolve(&address))?;
    Ok(*found.iter().find(|address| address.is_ipv4()).unwrap_or(&found[0]))
}

/// The preferred IP address of each of `hosts`. The record of a new pod appears late, so failed lookups are logged and
/// retried for 30 s; hosts that fail for longer are left out.
pub fn await_hosts(hosts: &[String]) -> BTreeMap<String, String> {
    let start = Instant::now();
    let resolve = |host: &String| loop {
        match wait(Resolver::system().lookup_host(host)) {
            Ok(found) => {
                tracing::info!(host, "resolved-addr" = %found[0].ip(), "resolved URL Host");
                return Some((host.clone(), found[0].ip().to_string()));
            }
            Err(error) if start.elapsed() >= APPEAR_TIMEOUT => {
                tracing::warn!(host, %error, "failed to resolve URL Host; returning");
                return None;
            }
            Err(error) => {
                tracing::warn!(host, "retry-interval" = ?RETRY_INTERVAL, %error, "failed to resolve URL Host");
                thread::sleep(RETRY_INTERVAL);
            }
        }
    };
    hosts.iter().filter_map(resolve).collect()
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
        let names = wait(Resolver::system().lookup_names(local)).expect("every machine has a name for it");
        assert!(addresses(&names[..1]).contains(&local));
        assert!(addresses(&["name.invalid".to_owned()]).is_empty());
    }
}
