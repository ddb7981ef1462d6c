//! Asks all endpoints concurrently, in rounds. One that hangs does not hold up the others.

use super::merge::{Outcome, Overview, Sample, merge};
use super::reading::{ReadError, Reading, read};
use super::text::printable;
use cli::Failure;
use client::{Client, Config};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

/// The endpoints, with their connections and their last responses.
pub(super) struct Poller {
    config: Config,
    targets: Vec<Target>,
}

struct Target {
    sample: Sample,
    client: Client,
    /// Found in the member list, and not given by the user.
    is_discovered: bool,
    in_flight: Option<JoinHandle<Result<Reading, ReadError>>>,
}

impl Poller {
    /// A poller of the endpoints in `config`.
    pub(super) fn new(config: &Config) -> Result<Self, Failure> {
        let config =
            Config { receive_bytes_max: config.receive_bytes_max.min(REPORT_BYTES_MAX), ..config.clone() };
        let given = |endpoint: &String| Target::new(&config, vec![endpoint.clone()], None);
        let targets = config.endpoints.iter().map(given).collect::<Result<_, _>>().map_err(Failure::error)?;
        Ok(Self { config, targets })
    }

    /// Polls every endpoint and, if `is_cluster`, every other member.
    ///
    /// With a `wait`, a response that takes longer is left for a later round, and so is that of an endpoint which failed last.
    pub(super) async fn round(&mut self, is_cluster: bool, wait: Option<Duration>) -> Overview {
        self.targets.retain(|target| is_cluster || !target.is_discovered);
        self.poll(wait, |_| true).await;
        if is_cluster && self.discover() {
            // The others again too: lag is a difference between readings of the same moment.
            self.poll(wait, |target| !target.has_failed()).await;
        }
        self.overview()
    }

    fn overview(&self) -> Overview {
        merge(&self.targets.iter().map(|target| &target.sample).collect::<Vec<_>>())
    }

    async fn poll(&mut self, wait: Option<Duration>, is_due: impl Fn(&Target) -> bool) {
        for target in &mut self.targets {
            // What has arrived between rounds.
            target.collect(Some(Instant::now())).await;
        }
        let start = Instant::now();
        let mut started = Vec::new();
        for target in self.targets.iter_mut().filter(|target| target.in_flight.is_none() && is_due(target)) {
            let client = target.client.clone();
            target.in_flight = Some(tokio::spawn(async move { read(&client).await }));
            started.push(target);
        }
        for target in started {
            let deadline = wait.map(|wait| if target.has_failed() { start } else { start + wait });
            target.collect(deadline).await;
        }
    }

    /// Follows the member list in the reports; unlike a linearizable MemberList, they need no quorum. Returns whether a
    /// target was added.
    fn discover(&mut self) -> bool {
        let members = self.overview().members;
        if members.is_empty() {
            return false;
        }
        let is_given = |member: &extapi::usage::report::MemberReport| {
            self.targets.iter().any(|target| !target.is_discovered && target.sample.is_of(member))
        };
        let mut wanted: Vec<_> =
            members.into_iter().map(|row| row.member).filter(|member| !is_given(member)).collect();
        wanted.truncate(DISCOVERED_MAX);
        self.targets.retain(|target| {
            !target.is_discovered || wanted.iter().any(|member| member.client_urls == target.sample.urls)
        });
        let known = self.targets.len();
        for member in wanted {
            if self.targets.iter().all(|target| target.sample.urls != member.client_urls) {
                // A member that has not started has no URL.
                self.targets.extend(Target::new(&self.config, member.client_urls, Some(member.id)));
            }
        }
        self.targets.len() > known
    }
}

impl Target {
    /// `urls` are those of one member, whose ID is known if it was discovered.
    fn new(config: &Config, urls: Vec<String>, member_id: Option<String>) -> client::Result<Self> {
        let client = Client::new(Config { endpoints: urls.clone(), ..config.clone() })?;
        client.on_connect_failure(|endpoint, cause| {
            CONNECT_FAILURES.with_borrow_mut(|causes| causes.insert(endpoint.to_owned(), printable(cause)));
        });
        let is_discovered = member_id.is_some();
        let urls = urls.iter().map(|url| printable(url)).collect();
        let sample = Sample { urls, member_id, outcome: Outcome::Pending, is_late: false };
        Ok(Self { sample, client, is_discovered, in_flight: None })
    }

    fn has_failed(&self) -> bool {
        matches!(self.sample.outcome, Outcome::Failed(_))
    }

    /// Takes the response to the RPC in flight, if it arrives by `deadline`.
    async fn collect(&mut self, deadline: Option<Instant>) {
        let Some(task) = &mut self.in_flight else { return };
        let joined = match deadline {
            Some(deadline) => timeout_at(deadline, task).await.ok(),
            None => Some(task.await),
        };
        self.sample.is_late = joined.is_none();
        let Some(joined) = joined else { return };
        self.in_flight = None;
        let endpoints = self.client.endpoints();
        self.sample.outcome = match joined.unwrap_or_else(|error| Err(ReadError::new(&error.to_string()))) {
            Ok(reading) => {
                CONNECT_FAILURES.with_borrow_mut(|causes| {
                    causes.retain(|at, _| endpoints.iter().all(|own| **own != **at))
                });
                self.sample.member_id = Some(reading.report.member_id.clone());
                Outcome::Read(Box::new(reading))
            }
            Err(mut error) => {
                let cause = CONNECT_FAILURES
                    .with_borrow(|causes| endpoints.iter().find_map(|at| causes.get(&**at).cloned()));
                if let Some(cause) = cause.filter(|_| error.is_timeout) {
                    error.message = cause;
                }
                Outcome::Failed(error)
            }
        };
    }
}

thread_local! {
    /// Why an endpoint cannot be connected to; the RPC itself only times out. The client library tells a plain function,
    /// on the one thread of the runtime, and only when the cause changes.
    static CONNECT_FAILURES: RefCell<BTreeMap<String, String>> = const { RefCell::new(BTreeMap::new()) };
}

const REPORT_BYTES_MAX: usize = 4 << 20;
/// Bounds the connections that a member list can cause.
const DISCOVERED_MAX: usize = 64;
