//! The well-behaved client: point reads at a fixed rate, lease renewals and health checks, on a thread of its own.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use parking_lot::Mutex;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, RangeRequest,
    RangeResponse,
};
use stdx::prng::Prng;
use tokio::sync::oneshot;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout, timeout_at};

use super::dataset::SMALL;
use super::scale::Scale;
use crate::harness::client::Client;
use crate::harness::latencies::Latencies;
use crate::harness::pace::Pace;
use crate::harness::target::{Target, runtime};

/// Stops when it is dropped.
pub(super) struct Victim {
    shared: Shared,
    _running: oneshot::Sender<()>,
}

type Shared = Arc<Mutex<State>>;

#[derive(Default)]
struct State {
    observed: Observed,
    /// When each request in flight was due.
    pending: Vec<Instant>,
}

#[derive(Default)]
pub(super) struct Observed {
    /// When each was due, and its latency in microseconds.
    reads: Vec<(Instant, u32)>,
    failed_reads: u64,
    lost_leases: u64,
    failed_health_checks: u64,
}

#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) reads: usize,
    pub(super) p99_ms: f64,
    pub(super) longest_ms: f64,
    pub(super) failed_reads: u64,
    pub(super) lost_leases: u64,
    pub(super) failed_health_checks: u64,
}

impl Victim {
    /// Returns once it is connected and has its leases.
    pub(super) fn start(target: Target, scale: &'static Scale) -> anyhow::Result<Victim> {
        let (running, stopped) = oneshot::channel::<()>();
        let victim = Victim { shared: Shared::default(), _running: running };
        let shared = Arc::clone(&victim.shared);
        let (started, has_started) = mpsc::channel();
        thread::spawn(move || {
            runtime()?.block_on(async {
                let spawned = timeout(START_TIMEOUT, spawn_tasks(target, scale, shared)).await;
                started.send(spawned.map_err(anyhow::Error::from).flatten())?;
                let _dropped = stopped.await;
                anyhow::Ok(())
            })
        });
        has_started.recv()?.context("start the victim")?;
        Ok(victim)
    }

    /// Waits for the requests in flight, all of which have a timeout. Returns what happened since the last time.
    pub(super) fn take(&self) -> Observed {
        let now = Instant::now();
        while self.shared.lock().pending.iter().any(|due| *due <= now) {
            thread::sleep(Duration::from_millis(5));
        }
        std::mem::take(&mut self.shared.lock().observed)
    }
}

impl Observed {
    /// Reads after the load has `ended` can raise the p99, and never lower it.
    pub(super) fn summary(&self, ended: Instant) -> Summary {
        let all = Latencies::new(self.reads.iter().map(|(_, us)| *us).collect());
        let during = self.reads.iter().filter(|(due, _)| *due <= ended);
        let during = Latencies::new(during.map(|(_, us)| *us).collect());
        Summary {
            reads: all.calls(),
            p99_ms: during.exceeded_by_ms(100).max(all.exceeded_by_ms(100)),
            longest_ms: all.longest_ms(),
            failed_reads: self.failed_reads,
            lost_leases: self.lost_leases,
            failed_health_checks: self.failed_health_checks,
        }
    }
}

async fn spawn_tasks(target: Target, scale: &'static Scale, shared: Shared) -> anyhow::Result<()> {
    let mut clients = Vec::new();
    for _ in 0..CONNECTIONS {
        clients.push(Client::connect(&target).await?);
    }
    for (client, number) in clients.iter().zip(0..) {
        let (grant, granted) = (LeaseGrantRequest { id: 0, ttl: TTL.as_secs().try_into()? }, Instant::now());
        let lease: LeaseGrantResponse = client.call("etcdserverpb.Lease/LeaseGrant", &grant).await?;
        let delay = RENEWAL_INTERVAL * number / CONNECTIONS;
        spawn_local(renew(client.clone(), lease.id, granted, delay, Arc::clone(&shared)));
    }
    for path in ["/health", "/readyz"] {
        spawn_local(check_health(target.clone(), path, Arc::clone(&shared)));
    }
    let pace = Pace::new(Duration::ZERO, Duration::from_secs(1) / scale.reads_per_second)?;
    spawn_local(read(clients, pace, scale.of(SMALL.keys), shared));
    Ok(())
}

async fn read(clients: Vec<Client>, mut pace: Pace, keys: u64, shared: Shared) -> anyhow::Result<()> {
    let (mut prng, mut clients) = (Prng::new(1), clients.iter().cycle());
    loop {
        pace.wait().await?;
        while let Some(due) = pace.take() {
            let (client, shared) = (clients.next().context("no connection")?.clone(), Arc::clone(&shared));
            let request = RangeRequest { key: SMALL.key(prng.below(keys)), ..RangeRequest::default() };
            spawn_local(async move {
                let get = async {
                    let response: RangeResponse = client.call("etcdserverpb.KV/Range", &request).await?;
                    ensure!(response.kvs.len() == 1, "the key is missing");
                    Ok(())
                };
                observe(&shared, due, due + READ_TIMEOUT, get, |observed, has_failed| {
                    observed.reads.push((due, due.elapsed().as_micros().try_into().unwrap_or(u32::MAX)));
                    observed.failed_reads += u64::from(has_failed);
                })
                .await;
            });
        }
    }
}

/// As etcd's client does, it gives the lease up when no renewal was confirmed for a TTL.
async fn renew(client: Client, id: i64, mut renewed: Instant, delay: Duration, shared: Shared) {
    let mut stream = client.open("etcdserverpb.Lease/LeaseKeepAlive").await.ok();
    sleep(delay).await;
    loop {
        let renewal = async {
            let stream = stream.as_mut().context("no stream")?;
            stream.send(&LeaseKeepAliveRequest { id })?;
            let response: LeaseKeepAliveResponse = stream.next().await?.context("the stream ended")?;
            ensure!(response.ttl > 0, "the lease expired");
            Ok(())
        };
        let count = |observed: &mut Observed, is_lost| observed.lost_leases += u64::from(is_lost);
        if observe(&shared, Instant::now(), renewed + TTL, renewal, count).await {
            return;
        }
        renewed = Instant::now();
        sleep(RENEWAL_INTERVAL).await;
    }
}

async fn check_health(target: Target, path: &'static str, shared: Shared) {
    loop {
        let (now, check) = (Instant::now(), async { target.get(path).await.map(drop) });
        observe(&shared, now, now + HEALTH_TIMEOUT, check, |observed, has_failed| {
            observed.failed_health_checks += u64::from(has_failed);
        })
        .await;
        sleep(HEALTH_INTERVAL).await;
    }
}

/// Runs a request until `deadline`. Passes to `record`, and returns, whether it has failed.
async fn observe(
    shared: &Shared,
    due: Instant,
    deadline: Instant,
    request: impl Future<Output = anyhow::Result<()>>,
    record: impl FnOnce(&mut Observed, bool),
) -> bool {
    shared.lock().pending.push(due);
    let has_failed = !matches!(timeout_at(deadline.into(), request).await, Ok(Ok(())));
    let mut state = shared.lock();
    if let Some(index) = state.pending.iter().position(|pending| *pending == due) {
        state.pending.swap_remove(index);
    }
    record(&mut state.observed, has_failed);
    has_failed
}

/// Several, so that some share a network thread of the member with the offender. Each renews one lease.
const CONNECTIONS: u32 = 4;
const TTL: Duration = Duration::from_secs(5);
/// A third of the TTL, as in etcd's client.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(1667);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const HEALTH_INTERVAL: Duration = Duration::from_millis(250);
/// The default of a Kubernetes probe.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(1);
const START_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_after_the_load_raise_the_p99_and_never_lower_it() {
        let ended = Instant::now();
        let after = ended + Duration::from_secs(1);
        let p99_ms = |groups: [(Instant, u32, usize); 2]| {
            let reads = groups.iter().flat_map(|&(due, us, count)| vec![(due, us); count]).collect();
            Observed { reads, ..Observed::default() }.summary(ended).p99_ms
        };
        assert_eq!(p99_ms([(ended, 90_000, 2), (after, 1000, 1000)]), 90.0);
        assert_eq!(p99_ms([(ended, 1000, 1000), (after, 90_000, 20)]), 90.0);
    }
}
