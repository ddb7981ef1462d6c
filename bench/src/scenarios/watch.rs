//! Many watchers of one key, beside nobody who watches.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use parking_lot::Mutex;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::harness::client::{Client, Stream};
use crate::harness::dataset::filled;
use crate::harness::latencies::Latencies;
use crate::harness::load::{Kind, Load, age_us};
use crate::harness::process::anonymous_bytes;
use crate::harness::run::Run;
use crate::harness::server::Server;
use crate::harness::target::{Target, runtime};

/// Puts without pause, then at a rate that all keep up with. An operation is an event that a watcher is told of.
pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let server = run.start_one()?;
    let load = Load { key_space: 1, ..Load::new(Kind::Put, &server.target, 4, 4) };
    let steady = Load { per_second: Some(STEADY_PER_SECOND), clients: 100, connections: 100, ..load.clone() };
    let alone = puts_per_second(run, &load)?;
    run.add("", "puts/s without watchers", alone);
    let before = anonymous_bytes(server.pid()?)?;
    let watchers = Watchers::open(&server.target)?;
    let each = (anonymous_bytes(server.pid()?)? - before) / WATCHERS as f64;
    run.add("", "memory per watcher, KiB", each / 1024.0);
    let steadily = puts_per_second(run, &steady)?;
    run.add("", "puts/s of 500 offered", steadily);
    watchers.settle()?;

    let servers = [server];
    let puts = measure(run, "", &servers, &load, &watchers)?.0;
    run.add("", "puts/s", puts);
    if let Some(per_second) = run.half_load {
        watchers.settle()?;
        let load = Load { per_second: Some(per_second / WATCHERS as f64), ..load };
        let (_, delays) = measure(run, "half load", &servers, &load, &watchers)?;
        run.add_latencies("half load, put to event", &delays);
    }
    Ok(())
}

/// One watcher shares its connection with ten readers of everything, which is 10 MB.
pub(crate) fn beside_ranges(run: &mut Run<'_>) -> anyhow::Result<()> {
    let server = run.start_one()?;
    Load { value_size: 1000, ..Load::new(Kind::Put, &server.target, 50, 5) }.fill()?;
    let load = Load { key_space: 1, per_second: Some(100.0), ..Load::new(Kind::Put, &server.target, 10, 10) };
    let target = server.target.clone();
    let watchers = Watchers::start(1, move |seen| runtime()?.block_on(watch_beside_ranges(&target, &seen)))?;
    watchers.settle()?;
    let (_, delays) = measure(run, "", &[server], &load, &watchers)?;
    run.add_latencies("put to event", &delays);
    Ok(())
}

/// A watcher reads the whole history, again and again, while 100 clients put 1000 times a second. An operation is an event
/// that it is told of.
pub(crate) fn catch_up(run: &mut Run<'_>) -> anyhow::Result<()> {
    let history = usize::try_from(run.extent.many / 2)?;
    let servers = [filled(run, run.extent.many / 2)?];
    let target = servers[0].target.clone();
    let load = Load { per_second: Some(1000.0), ..Load::new(Kind::Put, &target, 100, 10) };
    let length = run.length() / 4;
    let running = load.run(async |calls| {
        sleep(length).await;
        let alone = calls.take()?;
        // On a thread of its own, as the puts would wait here for what it reads.
        let work = async || {
            let (done, events) = oneshot::channel();
            std::thread::spawn(move || done.send(read_history(&target, history, length)));
            Ok((events.await??, calls.take()?))
        };
        Ok((alone, run.metered("", &servers, work).await?))
    });
    let (alone, meanwhile) = runtime()?.block_on(running)?;
    run.add_latencies("puts without watchers", &alone);
    run.add_latencies("puts meanwhile", &meanwhile);
    Ok(())
}

/// Watches from the first revision on until `count` events have come, and once more until `length` has passed. Returns how
/// many came in all.
fn read_history(target: &Target, count: usize, length: Duration) -> anyhow::Result<usize> {
    let begin = Instant::now();
    let mut all = 0;
    while all == 0 || begin.elapsed() < length {
        all += runtime()?.block_on(async {
            let mut stream = Client::connect(target).await?.open(WATCH).await?;
            stream.send(&everything_from(1))?;
            let mut events = 0;
            while events < count {
                let response: WatchResponse = stream.next().await?.context("the server ended a watch")?;
                events += response.events.len();
            }
            anyhow::Ok(events)
        })?;
    }
    Ok(all)
}

fn puts_per_second(run: &Run<'_>, load: &Load) -> anyhow::Result<f64> {
    let length = run.length() / 4;
    let running = load.run(async |calls| {
        sleep(length / 10).await;
        calls.take()?;
        sleep(length).await;
        Ok(calls.take()?.calls())
    });
    Ok(runtime()?.block_on(running)? as f64 / length.as_secs_f64())
}

/// Adds what events cost; returns puts a second, and how long events took from the moment when their put was due.
fn measure(
    run: &mut Run<'_>,
    part: &str,
    servers: &[Server],
    load: &Load,
    watchers: &Watchers,
) -> anyhow::Result<(f64, Latencies)> {
    let length = run.length();
    let running = load.run(async |calls| {
        sleep(length / 10).await;
        let work = async || {
            calls.take()?;
            watchers.take();
            sleep(length).await;
            let (puts, delays) = (calls.take()?, watchers.take());
            Ok((delays.calls(), (puts.calls() as f64 / length.as_secs_f64(), delays)))
        };
        run.metered(part, servers, work).await
    });
    runtime()?.block_on(running)
}

/// Watchers of every key, on a thread of their own that runs until the server ends.
struct Watchers {
    seen: Arc<Seen>,
}

/// What they have been told.
#[derive(Default)]
struct Seen {
    created: AtomicUsize,
    /// How old each event was when it came, in microseconds.
    ages_us: Mutex<Vec<u32>>,
    has_failed: AtomicBool,
}

impl Watchers {
    /// Opens the connections and waits until every watcher is there.
    fn open(target: &Target) -> anyhow::Result<Self> {
        let target = target.clone();
        Self::start(WATCHERS, move |seen| runtime()?.block_on(watch(&target, &seen)))
    }

    /// Waits until `work` has opened `count` watchers.
    fn start(
        count: usize,
        work: impl FnOnce(Arc<Seen>) -> anyhow::Result<()> + Send + 'static,
    ) -> anyhow::Result<Self> {
        let seen = Arc::new(Seen::default());
        let told = seen.clone();
        std::thread::spawn(move || {
            let result = work(told.clone());
            told.has_failed.store(result.is_err(), Ordering::Relaxed);
        });
        let opened = Self { seen };
        let begin = Instant::now();
        while opened.seen.created.load(Ordering::Relaxed) < count {
            opened.check(begin)?;
        }
        Ok(opened)
    }

    /// The ages of the events since the last time.
    fn take(&self) -> Latencies {
        Latencies::new(std::mem::take(&mut *self.seen.ages_us.lock()))
    }

    /// Waits until nothing comes any more.
    fn settle(&self) -> anyhow::Result<()> {
        let begin = Instant::now();
        std::thread::sleep(QUIET);
        while self.take().calls() > 0 {
            self.check(begin)?;
            std::thread::sleep(QUIET);
        }
        Ok(())
    }

    fn check(&self, begin: Instant) -> anyhow::Result<()> {
        ensure!(!self.seen.has_failed.load(Ordering::Relaxed), "a watcher has failed");
        ensure!(begin.elapsed() < PATIENCE, "watchers wait for too long");
        std::thread::sleep(Duration::from_millis(1));
        Ok(())
    }
}

/// Opens every watch, and reads them until one ends.
async fn watch(target: &Target, seen: &Arc<Seen>) -> anyhow::Result<()> {
    let mut tasks = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let client = Client::connect(target).await?;
        for _ in 0..WATCHERS / CONNECTIONS {
            let mut stream = client.open(WATCH).await?;
            stream.send(&everything_from(0))?;
            tasks.spawn_local(read(stream, seen.clone()));
        }
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

async fn watch_beside_ranges(target: &Target, seen: &Arc<Seen>) -> anyhow::Result<()> {
    let client = Client::connect(target).await?;
    let mut stream = client.open(WATCH).await?;
    stream.send(&everything_from(0))?;
    let mut tasks = JoinSet::new();
    tasks.spawn_local(read(stream, seen.clone()));
    for _ in 0..READERS {
        let client = client.clone();
        tasks.spawn_local(async move {
            let all = Bytes::from_static(b"\0");
            let request = RangeRequest { key: all.clone(), range_end: all, ..Default::default() };
            loop {
                client.pass_over("etcdserverpb.KV/Range", &request, 10_000_000).await?;
            }
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

/// Asks for all events from a revision on; 0 is the next one.
pub(crate) fn everything_from(start_revision: i64) -> WatchRequest {
    let all = Bytes::from_static(b"\0");
    let create =
        WatchCreateRequest { key: all.clone(), range_end: all, start_revision, ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

async fn read(mut stream: Stream, seen: Arc<Seen>) -> anyhow::Result<()> {
    while let Some(response) = stream.next::<WatchResponse>().await? {
        if response.created {
            seen.created.fetch_add(1, Ordering::Relaxed);
        }
        let ages = response.events.iter().filter_map(|event| age_us(&event.kv.as_ref()?.value));
        seen.ages_us.lock().extend(ages);
    }
    bail!("the server ended a watch")
}

pub(crate) const WATCH: &str = "etcdserverpb.Watch/Watch";
const WATCHERS: usize = 1000;
const CONNECTIONS: usize = 10;
const READERS: usize = 10;
const STEADY_PER_SECOND: f64 = 500.0;
/// Far above the 100 ms for which oxetcd may pause between two batches of events.
const QUIET: Duration = Duration::from_millis(500);
/// Longer than any server needs.
const PATIENCE: Duration = Duration::from_secs(120);
