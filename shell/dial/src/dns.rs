//! The stub resolver. It caches no response and reads its files for each lookup, so changes take effect at once.
//!
//! A lookup runs on a short-lived thread and outlives callers that time out. Callers that want the same records share it,
//! so a retry profits from the time already spent, and a burst of connections costs one query.

mod exchange;
mod files;
mod lookup;
mod selection;
#[cfg(test)]
mod tests;

use crate::address::{Address, literal};
use futures_util::{StreamExt, stream};
use hickory_proto::op::{Message, MessageType, ResponseCode};
use lookup::{Lookup, LookupError, Question, Records};
use os::unwind;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Instant;
use tokio::sync::watch;

/// An SRV record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Service {
    /// Lower ones come first.
    pub priority: u16,
    /// A share of the load among those of one priority.
    pub weight: u16,
    /// The host, with a dot at the end.
    pub host: String,
    /// Its port.
    pub port: u16,
}

/// Looks up names in `hosts` and DNS. A successful lookup is never empty; errors read as Go's do.
#[derive(Clone, Debug)]
pub struct Resolver(Arc<Shared>);

type Pending = watch::Receiver<Option<Result<Records, LookupError>>>;

#[derive(Debug)]
struct Shared {
    /// Holds `hosts`, `resolv.conf` and `nsswitch.conf`.
    directory: PathBuf,
    port: u16,
    in_flight: Mutex<HashMap<Question, Pending>>,
    /// Name servers that let a query time out which a later one responded to, and when.
    silent: Mutex<HashMap<SocketAddr, Instant>>,
}

/// How many names of one certificate are looked up at once.
const CONCURRENT_LOOKUPS: usize = 8;

impl Resolver {
    /// The resolver that `/etc` configures.
    pub fn system() -> &'static Self {
        static SYSTEM: LazyLock<Resolver> = LazyLock::new(|| Resolver::new("/etc".into(), 53));
        &SYSTEM
    }

    fn new(directory: PathBuf, port: u16) -> Self {
        Self(Arc::new(Shared { directory, port, in_flight: Mutex::default(), silent: Mutex::default() }))
    }

    /// The socket addresses to dial for `address`, best first.
    pub async fn resolve(&self, address: &Address) -> io::Result<Vec<SocketAddr>> {
        let mut found = match literal(address.host()) {
            None if address.host().is_empty() => vec![lookup::LOOPBACK[0]],
            // Go falls back from `[::]` to `0.0.0.0`.
            Some(SocketAddr::V6(any)) if any.ip().is_unspecified() => vec![any.into(), lookup::LOOPBACK[0]],
            _ => self.lookup_host(address.host()).await?,
        };
        found.iter_mut().for_each(|found| found.set_port(address.port()));
        Ok(found)
    }

    /// All addresses of `host`, a name or an IP address, best first and with port 0.
    pub(crate) async fn lookup_host(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        match literal(host) {
            Some(address) => Ok(vec![address]),
            None => Ok(self.ask(Question::Host(host.to_owned())).await?.addresses),
        }
    }

    /// Whether the name `host` has an address; `None` if no server has told.
    pub async fn has_host(&self, host: &str) -> Option<bool> {
        match self.lookup_host(host).await {
            Ok(_) => Some(true),
            Err(error) => error.get_ref()?.downcast_ref::<LookupError>()?.is_not_found.then_some(false),
        }
    }

    /// All names of `ip`, without a trailing dot.
    pub(crate) async fn lookup_names(&self, ip: IpAddr) -> io::Result<Vec<String>> {
        Ok(self.ask(Question::Names(ip.to_canonical())).await?.names)
    }

    /// The SRV records of `name`, by priority.
    pub(crate) async fn lookup_services(&self, name: &str) -> io::Result<Vec<Service>> {
        let mut services = self.ask(Question::Services(name.to_owned())).await?.services;
        services.sort();
        Ok(services)
    }

    /// Whether one of `hosts` resolves to `ip`, or `ip` has a name that `is_wanted`. A slow lookup does not delay a match.
    ///
    /// # Errors
    /// Nothing matches, and a lookup has failed.
    pub async fn confirms(
        &self,
        ip: IpAddr,
        hosts: &[String],
        is_wanted: impl Fn(&str) -> bool,
    ) -> io::Result<bool> {
        let is_wanted = &is_wanted;
        let check = |index: usize| async move {
            io::Result::Ok(match index.checked_sub(1) {
                None => self.lookup_names(ip).await?.iter().any(|name| is_wanted(name)),
                Some(host) => self.lookup_host(&hosts[host]).await?.iter().any(|found| found.ip() == ip),
            })
        };
        let mut checks = stream::iter(0..=hosts.len()).map(check).buffer_unordered(CONCURRENT_LOOKUPS);
        let mut outcome = Ok(false);
        while let Some(checked) = checks.next().await {
            if matches!(checked, Ok(true)) {
                return checked;
            }
            outcome = outcome.and(checked);
        }
        outcome
    }

    async fn ask(&self, question: Question) -> io::Result<Records> {
        let mut pending = self.start(question)?;
        let outcome = pending.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
        outcome
            .unwrap_or_else(|| Err("the lookup thread has crashed".to_owned().into()))
            .map_err(io::Error::other)
    }

    fn start(&self, question: Question) -> io::Result<Pending> {
        let mut in_flight = self.0.in_flight.lock();
        if let Some(pending) = in_flight.get(&question) {
            return Ok(pending.clone());
        }
        let (done, pending) = watch::channel(None);
        let (shared, key) = (self.0.clone(), question.clone());
        unwind::spawn_thread("lookup", move || {
            // Members share the resolver, so a panic must not leave the question in flight.
            let outcome = unwind::Scope::current().catch(|| Lookup::run(&shared, &question));
            let outcome = outcome.map_err(LookupError::from).flatten();
            shared.in_flight.lock().remove(&question);
            done.send_replace(Some(outcome));
        })?;
        in_flight.insert(key, pending.clone());
        Ok(pending)
    }
}

/// The SRV records in a DNS message; `None` unless it is a complete and successful response.
pub fn services_of_response(bytes: &[u8]) -> Option<Vec<Service>> {
    let message = Message::from_vec(bytes).ok()?;
    let head = &message.metadata;
    let is_complete = head.message_type == MessageType::Response && !head.truncation;
    (is_complete && head.response_code == ResponseCode::NoError)
        .then(|| Records::of(&message.answers).services)
}

pub(crate) fn fuzz_files(name: &str, text: &str) {
    let config = files::Config::parse(text, name, 53);
    assert!(!config.servers.is_empty() && !files::sources(text).is_empty());
    config.candidates(name);
    files::addresses_in(text, name);
    files::names_in(text, lookup::LOOPBACK[0].ip());
    crate::address::port_in(text, name);
}
