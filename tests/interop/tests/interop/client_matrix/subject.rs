//! The clients under test. Each is one long-lived client that watches a prefix, keeps a lease alive, and sends the requests
//! that it is given, without retries of its own.

use super::record::{Record, Report, Verb};
use client::{Client, Config, WithoutLeader, prefix_end};
use interop::{Programs, Server, free_ports};
use proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Longer than pings take to detect a silent connection, and long enough that a slow machine fails no request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The shortest interval between pings that grpc-go allows.
const KEEPALIVE_TIME: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(4);
/// As in the Go program.
const DIAL_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    GoClient,
    OxetcdClient,
    /// clientv3 through Go's grpc-proxy.
    GoProxy,
    /// clientv3 through oxetcd's grpc-proxy.
    OxetcdProxy,
}

impl Kind {
    /// Each of Go's is followed by the one that is compared with it.
    pub const ALL: [Self; 4] = [Self::GoClient, Self::OxetcdClient, Self::GoProxy, Self::OxetcdProxy];

    pub fn name(self) -> &'static str {
        match self {
            Self::GoClient => "go-client",
            Self::OxetcdClient => "oxetcd-client",
            Self::GoProxy => "go-proxy",
            Self::OxetcdProxy => "oxetcd-proxy",
        }
    }

    /// The prefix of its keys.
    pub fn prefix(self) -> String {
        format!("{}/", self.name())
    }

    pub fn is_oxetcd(self) -> bool {
        matches!(self, Self::OxetcdClient | Self::OxetcdProxy)
    }

    /// Starts its proxy, if it has one, and returns it with its address.
    pub fn start_proxy(self, programs: &Programs, endpoints: &str, logs: &Path) -> Option<(Server, String)> {
        let program = match self {
            Self::GoClient | Self::OxetcdClient => return None,
            Self::GoProxy => "etcd-3.7",
            Self::OxetcdProxy => "etcd",
        };
        let [address] = free_ports().map(|port| format!("127.0.0.1:{port}"));
        let mut command = Command::new(programs.path(program));
        command.current_dir(logs).args(["grpc-proxy", "start", "--endpoints", endpoints]);
        command.args(["--listen-addr", &address, "--advertise-client-url", &address]);
        command.arg(format!("--dial-keepalive-time={KEEPALIVE_TIME:?}"));
        command.arg(format!("--dial-keepalive-timeout={KEEPALIVE_TIMEOUT:?}"));
        let mut proxy = Server::spawn(command, logs);
        proxy.wait_for("started gRPC proxy");
        Some((proxy, address))
    }
}

pub(super) struct Subject {
    pub kind: Kind,
    pub lease: i64,
    record: Arc<Mutex<Record>>,
    driver: Driver,
}

enum Driver {
    Process(Child),
    Thread(UnboundedSender<Request>),
}

struct Request {
    verb: Verb,
    id: usize,
    key: String,
}

impl Subject {
    pub fn start(programs: &Programs, kind: Kind, endpoints: &str, lease: i64) -> Self {
        let record = Arc::new(Mutex::new(Record::new(kind.prefix())));
        let shared = record.clone();
        let report = move |report| shared.lock().expect("no holder has panicked").add(report);
        let driver = if kind == Kind::OxetcdClient {
            let (sender, requests) = unbounded_channel();
            let client = drive_oxetcd(endpoints.to_owned(), kind.prefix(), lease, requests, report);
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
            std::thread::spawn(move || runtime.block_on(client));
            Driver::Thread(sender)
        } else {
            let mut command = Command::new(programs.path("subject"));
            command.args(["--endpoints", endpoints, "--prefix", &kind.prefix()]).args([
                format!("--lease={lease}"),
                format!("--timeout={REQUEST_TIMEOUT:?}"),
                format!("--keepalive-time={KEEPALIVE_TIME:?}"),
                format!("--keepalive-timeout={KEEPALIVE_TIMEOUT:?}"),
            ]);
            let mut child =
                command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the program starts");
            let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
            std::thread::spawn(move || lines.map_while(Result::ok).for_each(|line| report(parse(&line))));
            Driver::Process(child)
        };
        Self { kind, lease, record, driver }
    }

    pub fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("no holder has panicked")
    }

    /// Starts a request and does not wait for it.
    pub fn send(&self, verb: Verb) {
        let (id, key) = self.record().begin(verb);
        match &self.driver {
            Driver::Thread(sender) => sender.send(Request { verb, id, key }).expect("the client runs"),
            Driver::Process(child) => {
                let line = format!("{} {id} {key}\n", if verb == Verb::Put { "put" } else { "get" });
                child
                    .stdin
                    .as_ref()
                    .expect("it is piped")
                    .write_all(line.as_bytes())
                    .expect("the client runs");
            }
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if let Self::Process(child) = self {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Parses a line of the Go program.
fn parse(line: &str) -> Report {
    let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
    let (first, error) = rest.split_once(' ').unwrap_or((rest, ""));
    let id = || first.parse().expect("a request ID follows");
    match word {
        "succeeded" => Report::Succeeded(id()),
        "missing" => Report::Missing(id()),
        "failed" => Report::Failed(id(), error.to_owned()),
        "watching" => Report::Watching,
        "event" => Report::Event(rest.parse().expect("a revision follows")),
        "watch-ended" => Report::WatchEnded(rest.to_owned()),
        "renewed" => Report::Renewed,
        "keep-alive-ended" => Report::KeepAliveEnded,
        _ => panic!("unexpected output: {line:?}"),
    }
}

/// Does with the `client` crate what the Go program does with clientv3.
async fn drive_oxetcd(
    endpoints: String,
    prefix: String,
    lease: i64,
    mut requests: UnboundedReceiver<Request>,
    report: impl Fn(Report) + Clone + Send + Sync + 'static,
) {
    let client = Client::new(Config {
        endpoints: endpoints.split(',').map(Into::into).collect(),
        dial_timeout: DIAL_TIMEOUT,
        call_timeout: Some(REQUEST_TIMEOUT),
        keepalive_time: KEEPALIVE_TIME,
        keepalive_timeout: KEEPALIVE_TIMEOUT,
        ..Config::default()
    });
    let client = client.expect("the endpoints are valid");
    let watching = async {
        let Err(error) = watch(&client, prefix, &report).await;
        report(Report::WatchEnded(format!("{:?}", error.to_string())));
    };
    let renewing = async {
        let mut keep_alive = client.keep_alive(lease);
        while keep_alive.next().await.is_some() {
            report(Report::Renewed);
        }
        report(Report::KeepAliveEnded);
    };
    let streams = async {
        tokio::join!(watching, renewing);
        std::future::pending::<()>().await;
    };
    let requesting = async {
        while let Some(request) = requests.recv().await {
            let (client, report) = (client.clone(), report.clone());
            tokio::spawn(async move { report(send(&client, request).await) });
        }
    };
    tokio::select! { () = streams => {}, () = requesting => {} }
}

async fn send(client: &Client, Request { verb, id, key }: Request) -> Report {
    let key = key.into();
    let is_present = match verb {
        Verb::Put => client.put(PutRequest { key, ..Default::default() }).await.map(|_| true),
        Verb::Read => {
            client.range(RangeRequest { key, ..Default::default() }).await.map(|found| !found.kvs.is_empty())
        }
    };
    match is_present {
        Ok(true) => Report::Succeeded(id),
        Ok(false) => Report::Missing(id),
        Err(error) => Report::Failed(id, format!("{:?}", error.to_string())),
    }
}

async fn watch(
    client: &Client,
    prefix: String,
    report: &impl Fn(Report),
) -> client::Result<std::convert::Infallible> {
    let range_end = prefix_end(prefix.as_bytes());
    let request = WatchCreateRequest { key: prefix.into(), range_end, ..Default::default() };
    let mut watcher = client.watch(request, WithoutLeader::Retry).await?;
    report(Report::Watching);
    loop {
        for event in watcher.next().await?.events {
            report(Report::Event(event.kv.expect("an event has a key").mod_revision));
        }
    }
}
