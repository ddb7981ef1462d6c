//! One lookup: through the sources, the search domains and the name servers, each in order.

use super::exchange::exchange;
use super::files::{self, Config, Source};
use super::{Service, Shared, selection};
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::time::timeout;

pub(super) const LOOPBACK: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::LOCALHOST), 0),
];

/// For `SILENT_PERIOD` after a timeout, a name server gets only `SILENT_TIMEOUT` in the first round. It keeps its place,
/// because the next server may not know internal names.
const SILENT_PERIOD: Duration = Duration::from_secs(60);
const SILENT_TIMEOUT: Duration = Duration::from_millis(250);
/// How long A records wait for the AAAA response, which some firewalls drop.
const AAAA_GRACE: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Question {
    Host(String),
    Names(IpAddr),
    Services(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Records {
    pub addresses: Vec<SocketAddr>,
    pub names: Vec<String>,
    pub services: Vec<Service>,
}

impl Records {
    /// Skips CNAMEs, which the server has followed, and targets that are no host names.
    pub(super) fn of<'a>(answers: impl IntoIterator<Item = &'a Record>) -> Self {
        let host = |name: &Name| Some(name.to_ascii()).filter(|text| files::absolute(text).is_some());
        let mut records = Self::default();
        for answer in answers {
            match &answer.data {
                RData::A(ip) => records.addresses.push((ip.0, 0).into()),
                RData::AAAA(ip) => records.addresses.push((ip.0.to_canonical(), 0).into()),
                RData::PTR(name) => {
                    records.names.extend(host(name).map(|name| files::unrooted(&name).into()))
                }
                RData::SRV(srv) => records.services.extend(host(&srv.target).map(|host| Service {
                    priority: srv.priority,
                    weight: srv.weight,
                    host,
                    port: srv.port,
                })),
                _ => {}
            }
        }
        records
    }

    fn non_empty(self) -> Option<Self> {
        (self != Self::default()).then_some(self)
    }
}

/// Why a lookup has no records.
#[derive(Clone, Debug)]
pub(super) struct LookupError {
    text: String,
    /// The sources agree that there are none, and none has failed.
    pub is_not_found: bool,
}

impl From<String> for LookupError {
    fn from(text: String) -> Self {
        Self { text, is_not_found: false }
    }
}

impl fmt::Display for LookupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for LookupError {}

struct Failure {
    server: Option<SocketAddr>,
    /// `None` if the name has no such records.
    cause: Option<String>,
}

impl Failure {
    fn not_found(server: Option<SocketAddr>) -> Self {
        Self { server, cause: None }
    }

    fn of_name(self, name: &str) -> LookupError {
        let server = self.server.map(|server| format!(" on {server}")).unwrap_or_default();
        let cause = self.cause.as_deref().unwrap_or("no such host");
        LookupError { text: format!("lookup {name}{server}: {cause}"), is_not_found: self.cause.is_none() }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        let is_timeout = error.kind() == io::ErrorKind::TimedOut;
        let cause = if is_timeout { "i/o timeout".into() } else { crate::cause(&error) };
        Self { server: None, cause: Some(cause) }
    }
}

pub(super) struct Lookup<'a> {
    shared: &'a Shared,
    config: Config,
}

impl Lookup<'_> {
    /// Blocks until `question` is settled.
    pub(super) fn run(shared: &Shared, question: &Question) -> Result<Records, LookupError> {
        let (name, kind) = match question {
            Question::Host(name) => (name.clone(), RecordType::A),
            Question::Names(ip) => (Name::from(*ip).to_ascii(), RecordType::PTR),
            Question::Services(name) => (name.clone(), RecordType::SRV),
        };
        let found = in_sources(shared, question, || Self::in_dns(shared, &name, kind));
        let mut records = found.map_err(|failure| failure.of_name(&name))?;
        selection::sort(&mut records.addresses);
        Ok(records)
    }

    fn in_dns(shared: &Shared, name: &str, kind: RecordType) -> Result<Records, Failure> {
        static TURN: AtomicUsize = AtomicUsize::new(0);
        let text = files::read(&shared.directory.join("resolv.conf"))?;
        let mut config =
            Config::parse(&text, &rustix::system::uname().nodename().to_string_lossy(), shared.port);
        if config.rotates {
            let first = TURN.fetch_add(1, Ordering::Relaxed) % config.servers.len();
            config.servers.rotate_left(first);
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(Lookup { shared, config }.search(name, kind))
    }

    /// No failure ends the search. A server's failure is reported rather than a later NXDOMAIN, which would hide it.
    async fn search(&self, name: &str, kind: RecordType) -> Result<Records, Failure> {
        let mut reported = Failure::not_found(None);
        for name in self.config.candidates(name) {
            let found = if kind == RecordType::A {
                self.addresses(&name).await
            } else {
                self.query(&name, kind).await
            };
            match found {
                Ok(records) => return Ok(records),
                Err(failure) if reported.cause.is_none() => reported = failure,
                Err(_) => {}
            }
        }
        Err(reported)
    }

    async fn addresses(&self, name: &Name) -> Result<Records, Failure> {
        let mut a = std::pin::pin!(self.query(name, RecordType::A));
        let mut aaaa = std::pin::pin!(self.query(name, RecordType::AAAA));
        let (v4, v6) = tokio::select! {
            v4 = &mut a => match v4 {
                Ok(_) => (v4, timeout(AAAA_GRACE, aaaa).await.ok().and_then(Result::ok)),
                Err(_) => (v4, aaaa.await.ok()),
            },
            v6 = &mut aaaa, if !self.config.is_sequential => (a.await, v6.ok()),
        };
        let Some(mut records) = v6 else { return v4 };
        records.addresses.splice(..0, v4.unwrap_or_default().addresses);
        Ok(records)
    }

    /// Asks the servers in turn until one has the records or says that there are none.
    async fn query(&self, name: &Name, kind: RecordType) -> Result<Records, Failure> {
        let Config { servers, attempts, is_tcp_only, .. } = &self.config;
        let query = Query::query(name.clone(), kind);
        let (mut last, mut timed_out) = (Failure::not_found(None), Vec::new());
        self.shared.silent.lock().retain(|_, since| since.elapsed() < SILENT_PERIOD);
        for (round, &server) in
            (0..*attempts).flat_map(|round| servers.iter().map(move |server| (round, server)))
        {
            let is_hurried = round == 0 && self.shared.silent.lock().contains_key(&server);
            let limit = if is_hurried { SILENT_TIMEOUT } else { self.config.timeout };
            match exchange(server, &query, limit, *is_tcp_only).await.and_then(conclusive) {
                Ok(response) => {
                    let mut silent = self.shared.silent.lock();
                    silent.extend(timed_out.into_iter().map(|server| (server, Instant::now())));
                    silent.remove(&server);
                    let answers = response.answers.iter().filter(|answer| answer.record_type() == kind);
                    return Records::of(answers).non_empty().ok_or(Failure::not_found(Some(server)));
                }
                Err(error) => {
                    if error.kind() == io::ErrorKind::TimedOut && !is_hurried {
                        timed_out.push(server);
                    }
                    last = Failure { server: Some(server), ..error.into() };
                }
            }
        }
        Err(last)
    }
}

fn in_sources(
    shared: &Shared,
    question: &Question,
    in_dns: impl Fn() -> Result<Records, Failure>,
) -> Result<Records, Failure> {
    let read = |file| files::read(&shared.directory.join(file));
    let mut listed = Records::default();
    match question {
        Question::Services(_) => return in_dns(),
        Question::Names(ip) => listed.names = files::names_in(&read("hosts")?, *ip),
        Question::Host(name) => {
            listed.addresses = files::addresses_in(&read("hosts")?, name);
            // The default URLs must work in an empty root (RFC 6761, section 6.3).
            if files::unrooted(name).eq_ignore_ascii_case("localhost") {
                return Ok(listed
                    .non_empty()
                    .unwrap_or(Records { addresses: LOOPBACK.into(), ..Records::default() }));
            }
        }
    }
    let mut outcome = Err(Failure::not_found(None));
    for source in files::sources(&read("nsswitch.conf")?) {
        outcome = outcome.or_else(|failure| match source {
            Source::Files => listed.clone().non_empty().ok_or(failure),
            Source::Dns => in_dns(),
        });
    }
    outcome
}

/// An error if the next server should be asked.
fn conclusive(response: Message) -> io::Result<Message> {
    let head = &response.metadata;
    let is_empty = response.answers.is_empty() && response.additionals.is_empty() && response.edns.is_none();
    match head.response_code {
        ResponseCode::NoError if is_empty && !head.authoritative && !head.recursion_available => {
            Err(io::Error::other("lame referral"))
        }
        ResponseCode::NoError | ResponseCode::NXDomain => Ok(response),
        _ => Err(io::Error::other("server misbehaving")),
    }
}
