//! Drives the API servers' writes, cached gets and watches in an open loop, and records what they observe.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use tokio::time::sleep;

use super::api_server::{Acknowledged, ApiServer};
use super::check::{Change, Event, Observations};
use super::clock::Sample;
use super::compaction::{self, Compactions};
use super::constants::{LEADER, MEMBERS};
use super::endpoints::Endpoints;
use super::meter::Reading;
use super::setup::Loaded;
use super::shared::Shared;
use super::workload::{EVENTS, Name, Prefix, RESOURCES, Workload, Write};
use super::{lists, series};
use crate::harness::pace::Pace;

#[derive(Default)]
pub(super) struct Traffic {
    pub(super) observations: Observations,
    pub(super) writes: Vec<Sample>,
    /// For each of `writes`, the member that it was first sent to.
    pub(super) write_members: Vec<usize>,
    pub(super) events: Vec<Sample>,
    pub(super) gets: Vec<Sample>,
    /// At the start, at the end of each window, and when all requests and operations are done.
    pub(super) readings: Vec<Reading>,
    pub(super) retries: usize,
    pub(super) resumed_watches: usize,
    pub(super) progress_requests: usize,
    pub(super) cache_timeouts: usize,
    pub(super) compactions: Compactions,
    pub(super) elections: u64,
}

/// The watches stay open until `are_others_done`.
pub(super) async fn run(
    shared: &Shared,
    workload: &mut Workload,
    loaded: &[Loaded],
    are_others_done: impl Fn() -> bool,
) -> anyhow::Result<Traffic> {
    let (loaded, revision) =
        (Rc::new(loaded.iter().copied().collect()), shared.revisions.written.load(Relaxed));
    let mut servers = Vec::new();
    for preferred in 0..MEMBERS {
        let endpoints = Endpoints::connect(&shared.targets, preferred).await?;
        servers.push(ApiServer::new(endpoints, shared.clock, &loaded, revision));
    }
    let driver = &Driver {
        shared,
        servers,
        due: RefCell::default(),
        written: Default::default(),
        traffic: RefCell::default(),
    };
    let watches_of = |server| (0..RESOURCES.len()).map(move |resource| driver.watch(server, resource));
    let mut watches: FuturesUnordered<_> = (0..MEMBERS).flat_map(watches_of).collect();
    tokio::select! {
        traffic = driver.measure(workload, are_others_done) => traffic,
        stopped = watches.try_next() => {
            stopped?;
            bail!("a watcher has stopped")
        }
    }
}

struct Driver<'a> {
    shared: &'a Shared,
    servers: Vec<ApiServer>,
    /// When each write was due, for the latency of its events.
    due: RefCell<BTreeMap<Change, Duration>>,
    /// By resource, the revision of the newest acknowledged write.
    written: [Cell<i64>; RESOURCES.len()],
    traffic: RefCell<Traffic>,
}

impl Driver<'_> {
    async fn measure(
        &self,
        workload: &mut Workload,
        are_others_done: impl Fn() -> bool,
    ) -> anyhow::Result<Traffic> {
        let term = self.raft_term().await?;
        let ((), mut readings, compactions) =
            tokio::try_join!(self.send(workload), self.read_windows(), compaction::run(self.shared))?;
        while !are_others_done() {
            sleep(POLL_INTERVAL).await;
        }
        readings.push(self.shared.meter.read().await?);
        self.drain_watches(workload).await?;
        Ok(Traffic {
            readings,
            compactions,
            elections: self.raft_term().await? - term,
            retries: self.servers.iter().map(|server| server.endpoints.retries()).sum(),
            resumed_watches: self.servers.iter().map(|server| server.resumed_watches.get()).sum(),
            progress_requests: self.servers.iter().map(|server| server.progress_requests.get()).sum(),
            cache_timeouts: self.servers.iter().map(|server| server.cache_timeouts.get()).sum(),
            ..self.traffic.take()
        })
    }

    /// Starts each request when it is due, however many are in flight, and waits for all.
    async fn send(&self, workload: &mut Workload) -> anyhow::Result<()> {
        let clock = self.shared.clock;
        let interval = Duration::from_secs(1) / self.shared.write_rate;
        let writes_per_count = COUNT_INTERVAL.div_duration_f64(interval) as usize;
        let mut pace = Pace::new(clock.start.saturating_duration_since(Instant::now()), interval)?;
        let mut in_flight = FuturesUnordered::new();
        for tick in 0..clock.length.div_duration_f64(interval).round() as usize {
            let due = loop {
                if let Some(due) = pace.take() {
                    break due - clock.start;
                }
                tokio::select! {
                    waited = pace.wait() => waited?,
                    Some(outcome) = in_flight.next() => outcome?,
                }
            };
            let write = workload.next_write();
            in_flight.push(self.write(write, due).boxed_local());
            let server = &self.servers[tick % MEMBERS];
            if tick % WRITES_PER_GET == 0
                && let Some(name) = workload.next_read()
            {
                in_flight.push(self.get(server, name, due).boxed_local());
            }
            if tick % writes_per_count == 0 {
                let turn = tick / writes_per_count;
                let (server, resource) = (&self.servers[turn % MEMBERS], turn % RESOURCES.len());
                in_flight.push(self.count(server, resource).boxed_local());
            }
        }
        in_flight.try_collect().await
    }

    async fn write(&self, Write { object, is_delete }: Write, due: Duration) -> anyhow::Result<()> {
        // Yielding to the runtime before joining the lock's queue could reorder the writes of an object.
        let mut mod_revision = tokio::task::unconstrained(object.mod_revision.lock()).await;
        let change = Change { name: object.name, previous: *mod_revision, is_delete };
        self.due.borrow_mut().insert(change, due);
        let member = self.writer(change.name).endpoints.current_member().await;
        *mod_revision = self.apply(change).await?;
        let mut traffic = self.traffic.borrow_mut();
        traffic.writes.push(Sample { due, done: self.shared.clock.now() });
        traffic.write_members.push(member);
        Ok(())
    }

    /// An object is always written through the same API server.
    fn writer(&self, name: Name) -> &ApiServer {
        &self.servers[name.number as usize % MEMBERS]
    }

    /// Returns the revision, or 0 if it is unknown.
    async fn apply(&self, change: Change) -> anyhow::Result<i64> {
        let server = self.writer(change.name);
        let revision = server.write(change).await.with_context(|| format!("write {change:?}"))?;
        self.traffic.borrow_mut().observations.writes.insert(change, revision);
        self.shared.revisions.written.fetch_max(revision.unwrap_or(0), Relaxed);
        self.written[change.name.resource].update(|newest| newest.max(revision.unwrap_or(0)));
        Ok(revision.unwrap_or(0))
    }

    async fn get(&self, server: &ApiServer, name: Name, due: Duration) -> anyhow::Result<()> {
        server.get(name, self.acknowledged(name.resource)).await.with_context(|| format!("get {name:?}"))?;
        self.traffic.borrow_mut().gets.push(Sample { due, done: self.shared.clock.now() });
        Ok(())
    }

    /// The objects of a cached resource are counted in the cache.
    async fn count(&self, server: &ApiServer, resource: usize) -> anyhow::Result<()> {
        match resource {
            EVENTS => server.count(resource).await.map(drop),
            _ => server.refresh(resource, self.acknowledged(resource)).await.map(drop),
        }
    }

    fn acknowledged(&self, resource: usize) -> Acknowledged {
        Acknowledged {
            of_any_resource: self.shared.revisions.written.load(Relaxed),
            of_its_resource: self.written[resource].get(),
        }
    }

    async fn watch(&self, server: usize, resource: usize) -> anyhow::Result<()> {
        let deliver = |events: Vec<Event>| {
            let mut traffic = self.traffic.borrow_mut();
            for event in events {
                if let Some(&due) = self.due.borrow().get(&event.change) {
                    traffic.events.push(Sample { due, done: self.shared.clock.now() });
                }
                traffic.observations.events[server][resource].push(event);
            }
            let revision = self.servers[server].caches[resource].revision();
            self.shared.revisions.watched[server][resource].store(revision, Relaxed);
        };
        let watcher = || format!("API server {server}'s watcher of {}", RESOURCES[resource].name);
        self.servers[server].watch(resource, deliver).await.with_context(watcher)
    }

    /// Reads the meter at the bounds of the windows, and prints the progress.
    async fn read_windows(&self) -> anyhow::Result<Vec<Reading>> {
        let Shared { clock, meter, .. } = self.shared;
        clock.sleep_until(Duration::ZERO).await;
        let mut readings = vec![meter.read().await?];
        let (mut writes, mut events) = (0, 0);
        for (index, window) in series::windows(*clock).enumerate() {
            clock.sleep_until(window.end).await;
            readings.push(meter.read().await?);
            let traffic = self.traffic.borrow();
            series::print_progress(
                window.end,
                &traffic.writes[writes..],
                &traffic.events[events..],
                &readings[index..],
            );
            (writes, events) = (traffic.writes.len(), traffic.events.len());
        }
        Ok(readings)
    }

    /// Creates one more object of each resource, and waits until every watcher has seen it.
    async fn drain_watches(&self, workload: &mut Workload) -> anyhow::Result<()> {
        let Shared { clock, revisions, .. } = self.shared;
        // Only a list can show that a watcher missed an expiry.
        let (list, _) =
            lists::list(&self.servers[LEADER].endpoints, Prefix::all(EVENTS), *clock, clock.now()).await?;
        self.traffic.borrow_mut().observations.lists.push(list);
        let began = Instant::now();
        for resource in 0..RESOURCES.len() {
            let name = workload.create(resource).object.name;
            let revision = self.apply(Change { name, previous: 0, is_delete: false }).await?;
            while revisions.watched.iter().any(|watchers| watchers[resource].load(Relaxed) < revision) {
                ensure!(began.elapsed() < DRAIN_TIMEOUT, "a watcher missed the creation of {:?}", name.key());
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn raft_term(&self) -> anyhow::Result<u64> {
        Ok(self.servers[LEADER].count(EVENTS).await?.header.context("a response without a header")?.raft_term)
    }
}

const WRITES_PER_GET: usize = 5;
/// Each API server counts each resource about once a minute, as kube-apiserver does for its metrics.
const COUNT_INTERVAL: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
