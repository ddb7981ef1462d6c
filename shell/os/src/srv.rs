//! Services that DNS knows (SRV records), which the system's resolver has no call for.
//!
//! Asks the name servers of `/etc/resolv.conf` in order, by UDP and, where an answer is too long for that, by TCP.
//! Source: RFC 1035, RFC 2782, resolv.conf(5).

mod message;

use crate::entropy;
use crate::errno::words;
use message::{Answer, Outcome};
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

/// Where a service is served.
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

/// The services `_SERVICE._tcp.DOMAIN`, ordered by priority; never none. Blocks for as long as the name servers take.
///
/// # Errors
/// In the words of Go's resolver.
pub fn services(service: &str, domain: &str) -> Result<Vec<Service>, String> {
    let resolver = Resolver::new(&std::fs::read_to_string(CONFIGURATION).unwrap_or_default());
    resolver.look_up(&format!("_{service}._tcp.{domain}"))
}

/// The services that `answer`, a message of a name server, tells of; `None` if it is no whole answer, or cannot be read.
/// [`services`] asks for such and reads them in the same way.
pub fn services_of_answer(answer: &[u8]) -> Option<Vec<Service>> {
    let id = u16::from_be_bytes(*answer.first_chunk()?);
    match message::read(answer, id)? {
        Answer::Complete(Outcome::Found(services)) => Some(services),
        Answer::Complete(Outcome::NoSuchName | Outcome::Refused) | Answer::Truncated => None,
    }
}

const CONFIGURATION: &str = "/etc/resolv.conf";
const PORT: u16 = 53;
/// As many as the system's resolver looks at.
const SERVERS_MAX: usize = 3;
const ATTEMPTS_MAX: u32 = 5;
const TIMEOUT_SECONDS_MAX: u64 = 30;

#[derive(Debug, PartialEq, Eq)]
struct Resolver {
    servers: Vec<SocketAddr>,
    /// Domains to look in for names that are not found as they are.
    search: Vec<String>,
    timeout: Duration,
    attempts: u32,
}

impl Resolver {
    /// As the text of `resolv.conf` says; what is not understood there is passed over.
    fn new(configuration: &str) -> Self {
        let mut resolver =
            Self { servers: Vec::new(), search: Vec::new(), timeout: Duration::from_secs(5), attempts: 2 };
        for line in configuration.lines() {
            let line = line.split(['#', ';']).next().unwrap_or_default();
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") if resolver.servers.len() < SERVERS_MAX => {
                    let address = words.next().and_then(|address| address.parse::<IpAddr>().ok());
                    resolver.servers.extend(address.map(|address| SocketAddr::new(address, PORT)));
                }
                Some("search" | "domain") => resolver.search = words.map(str::to_owned).collect(),
                Some("options") => words.for_each(|option| resolver.take_option(option)),
                _ => {}
            }
        }
        if resolver.servers.is_empty() {
            resolver.servers.push(SocketAddr::new(Ipv4Addr::LOCALHOST.into(), PORT));
        }
        resolver
    }

    fn take_option(&mut self, option: &str) {
        match option.split_once(':').map(|(name, value)| (name, value.parse::<u32>())) {
            Some(("timeout", Ok(seconds))) => {
                self.timeout = Duration::from_secs(u64::from(seconds).clamp(1, TIMEOUT_SECONDS_MAX));
            }
            Some(("attempts", Ok(attempts))) => self.attempts = attempts.clamp(1, ATTEMPTS_MAX),
            _ => {}
        }
    }

    /// The name as it is, then below each domain to search, unless it ends in a dot.
    fn look_up(&self, name: &str) -> Result<Vec<Service>, String> {
        let found = self.ask(name.trim_end_matches('.'));
        if name.ends_with('.') || !matches!(found, Err(Failure::NoSuchHost(_))) {
            return found.map_err(|failure| failure.text(name));
        }
        let others = self
            .search
            .iter()
            .filter_map(|domain| self.ask(format!("{name}.{domain}").trim_end_matches('.')).ok());
        others.into_iter().next().map_or_else(|| found.map_err(|failure| failure.text(name)), Ok)
    }

    fn ask(&self, name: &str) -> Result<Vec<Service>, Failure> {
        let mut last = None;
        for _ in 0..self.attempts {
            for server in &self.servers {
                let outcome = exchange(*server, name, self.timeout);
                let problem = match outcome {
                    Ok(Outcome::Found(mut services)) if !services.is_empty() => {
                        services.sort();
                        return Ok(services);
                    }
                    Ok(Outcome::Found(_) | Outcome::NoSuchName) => return Err(Failure::NoSuchHost(*server)),
                    Ok(Outcome::Refused) => "server misbehaving".to_owned(),
                    Err(error) if is_timeout(&error) => "i/o timeout".to_owned(),
                    Err(error) => words(&error),
                };
                last = Some(Failure::Other(*server, problem));
            }
        }
        Err(last.expect("there is a server, and an attempt"))
    }
}

enum Failure {
    NoSuchHost(SocketAddr),
    Other(SocketAddr, String),
}

impl Failure {
    fn text(&self, name: &str) -> String {
        match self {
            Self::NoSuchHost(server) => format!("lookup {name} on {server}: no such host"),
            Self::Other(server, problem) => format!("lookup {name} on {server}: {problem}"),
        }
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock)
}

/// One question and its answer.
fn exchange(server: SocketAddr, name: &str, timeout: Duration) -> io::Result<Outcome> {
    // Nobody who does not see the question can guess its number and the port it comes from.
    let [low, high, ..] = entropy::next_u64()?.to_le_bytes();
    let id = u16::from_le_bytes([low, high]);
    let Some(question) = message::question(id, name) else { return Ok(Outcome::NoSuchName) };
    match by_udp(server, &question, id, timeout)? {
        Answer::Complete(outcome) => Ok(outcome),
        Answer::Truncated => by_tcp(server, &question, id, timeout),
    }
}

fn by_udp(server: SocketAddr, question: &[u8], id: u16, timeout: Duration) -> io::Result<Answer> {
    let any = if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(any)?;
    socket.connect(server)?;
    socket.send(question)?;
    let start = Instant::now();
    let mut buffer = [0; message::UDP_BYTES_MAX];
    loop {
        let left = timeout.checked_sub(start.elapsed()).filter(|left| !left.is_zero());
        socket.set_read_timeout(Some(left.ok_or(io::ErrorKind::TimedOut)?))?;
        let len = socket.recv(&mut buffer)?;
        // What is no answer to the question may be somebody's who guesses.
        if let Some(answer) = message::read(&buffer[..len], id) {
            return Ok(answer);
        }
    }
}

fn by_tcp(server: SocketAddr, question: &[u8], id: u16, timeout: Duration) -> io::Result<Outcome> {
    let mut stream = TcpStream::connect_timeout(&server, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    let len = u16::try_from(question.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    stream.write_all(&[&len.to_be_bytes()[..], question].concat())?;
    let mut len = [0; 2];
    stream.read_exact(&mut len)?;
    let mut answer = vec![0; usize::from(u16::from_be_bytes(len))];
    stream.read_exact(&mut answer)?;
    match message::read(&answer, id) {
        Some(Answer::Complete(outcome)) => Ok(outcome),
        _ => Ok(Outcome::Refused),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_is_read_as_the_system_reads_it() {
        let text = "# a remark\nnameserver 10.0.0.1\nnameserver ::1 ; another\nsearch a.test b.test\n\
                    options ndots:1 timeout:1 attempts:99\nnameserver none\n";
        let expected = Resolver {
            servers: vec!["10.0.0.1:53".parse().unwrap(), "[::1]:53".parse().unwrap()],
            search: vec!["a.test".to_owned(), "b.test".to_owned()],
            timeout: Duration::from_secs(1),
            attempts: ATTEMPTS_MAX,
        };
        assert_eq!(Resolver::new(text), expected);
        assert_eq!(Resolver::new("").servers, ["127.0.0.1:53".parse().unwrap()]);
    }

    #[test]
    fn a_server_that_says_nothing_is_given_up() {
        let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
        let server = silent.local_addr().unwrap();
        let resolver = Resolver {
            servers: vec![server],
            search: Vec::new(),
            timeout: Duration::from_millis(1),
            attempts: 2,
        };
        let expected = format!("lookup _a._tcp.b on {server}: i/o timeout");
        assert_eq!(resolver.look_up("_a._tcp.b"), Err(expected));
    }

    #[test]
    fn a_long_answer_comes_by_tcp() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let socket = UdpSocket::bind(server).unwrap();
        let serving = std::thread::spawn(move || {
            let mut buffer = [0; 512];
            let (len, asker) = socket.recv_from(&mut buffer).unwrap();
            // Of another question, then truncated.
            let mut answer = buffer[..len].to_vec();
            answer[2] |= 0x82;
            answer[0] ^= 1;
            socket.send_to(&answer, asker).unwrap();
            answer[0] ^= 1;
            socket.send_to(&answer, asker).unwrap();
            let (mut stream, _) = listener.accept().unwrap();
            let mut question = vec![0; len + 2];
            stream.read_exact(&mut question).unwrap();
            let answer =
                message::tests::answer(&question[2..], &[(2, 5, 80, "b.test"), (1, 5, 81, "a.test")]);
            let len = u16::try_from(answer.len()).unwrap();
            stream.write_all(&[&len.to_be_bytes()[..], &answer].concat()).unwrap();
        });
        let resolver = Resolver {
            servers: vec![server],
            search: Vec::new(),
            timeout: Duration::from_secs(5),
            attempts: 1,
        };
        let found = resolver.look_up("_a._tcp.test").unwrap();
        let service =
            |priority, port, host: &str| Service { priority, weight: 5, host: host.to_owned(), port };
        assert_eq!(found, [service(1, 81, "a.test."), service(2, 80, "b.test.")]);
        serving.join().unwrap();
    }
}
