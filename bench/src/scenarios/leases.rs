//! Leases: renewals on many streams, and many that run out together while others put.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::harness::client::Client;
use crate::harness::latencies::Latencies;
use crate::harness::load::{Kind, Load};
use crate::harness::run::Run;
use crate::harness::target::{Target, runtime};

/// Each stream renews its lease again as soon as it has the answer.
pub(crate) fn renew(run: &mut Run<'_>) -> anyhow::Result<()> {
    let servers = [run.start_one()?];
    let length = run.length();
    let renewals = Rc::new(Renewals::default());
    let latencies = runtime()?.block_on(async {
        let mut tasks = JoinSet::new();
        for _ in 0..CONNECTIONS {
            let client = Client::connect(&servers[0].target).await?;
            for _ in 0..STREAMS / CONNECTIONS {
                tasks.spawn_local(keep_alive(client.clone(), renewals.clone()));
            }
        }
        while renewals.streams.get() < STREAMS {
            sleep(Duration::from_millis(1)).await;
            ensure!(tasks.try_join_next().is_none(), "a stream has ended");
        }
        sleep(length / 10).await;
        let work = async || {
            renewals.latencies_us.take();
            sleep(length).await;
            let latencies = Latencies::new(renewals.latencies_us.take());
            Ok((latencies.calls(), latencies))
        };
        let latencies = run.metered("", &servers, work).await?;
        renewals.are_over.set(true);
        while let Some(ended) = tasks.join_next().await {
            ended??;
        }
        anyhow::Ok(latencies)
    })?;
    run.add_latencies("", &latencies);
    Ok(())
}

#[derive(Default)]
struct Renewals {
    /// Those that have a lease.
    streams: Cell<usize>,
    latencies_us: RefCell<Vec<u32>>,
    are_over: Cell<bool>,
}

async fn keep_alive(client: Client, renewals: Rc<Renewals>) -> anyhow::Result<()> {
    let granted: LeaseGrantResponse = client.call(GRANT, &LeaseGrantRequest { ttl: TTL, id: 0 }).await?;
    let mut stream = client.open("etcdserverpb.Lease/LeaseKeepAlive").await?;
    renewals.streams.set(renewals.streams.get() + 1);
    while !renewals.are_over.get() {
        let begin = Instant::now();
        stream.send(&LeaseKeepAliveRequest { id: granted.id })?;
        let renewed: LeaseKeepAliveResponse = stream.next().await?.context("a stream was ended")?;
        ensure!(renewed.ttl == TTL, "a lease was renewed for {} s", renewed.ttl);
        renewals.latencies_us.borrow_mut().push(u32::try_from(begin.elapsed().as_micros())?);
    }
    Ok(())
}

/// Lets leases run out within one second, and puts until the last one is gone.
pub(crate) fn expire(run: &mut Run<'_>) -> anyhow::Result<()> {
    let server = run.start_one()?;
    let target = &server.target;
    let leases = run.extent.many / 10;
    let begin = Instant::now();
    let ends_at = begin + Duration::from_secs(3 + leases / GRANTED_PER_SECOND);
    let load = Load { key_space: 1000, ..Load::new(Kind::Put, target, 100, 10) };
    let runtime = runtime()?;
    runtime.block_on(grant(target, leases, ends_at))?;
    run.add("", "leases granted/s", leases as f64 / begin.elapsed().as_secs_f64());
    let length = run.length() / 4;
    let before = runtime.block_on(load.run(async |calls| {
        sleep(length).await;
        calls.take()
    }))?;
    run.add_latencies("puts of 100 clients before", &before);
    // Their ends are whole seconds apart from their grants, so that all run out in the last second.
    let begin = ends_at - Duration::from_secs(1);
    std::thread::sleep(begin.saturating_duration_since(Instant::now()));
    let meanwhile = runtime.block_on(load.run(async |calls| {
        while count(target).await? > 0 {
            ensure!(begin.elapsed() < PATIENCE, "leases do not end");
            // A list of them is work too.
            sleep(begin.elapsed() / 20).await;
        }
        run.add("", "until all are revoked, s", ends_at.elapsed().as_secs_f64());
        calls.take()
    }))?;
    run.add_latencies("puts of 100 clients meanwhile", &meanwhile);
    Ok(())
}

/// How many leases there are.
async fn count(target: &Target) -> anyhow::Result<usize> {
    let client = Client::connect(target).await?;
    let listed: LeaseLeasesResponse =
        client.call("etcdserverpb.Lease/LeaseLeases", &LeaseLeasesRequest {}).await?;
    Ok(listed.leases.len())
}

/// Grants leases that all run out in the second before `ends_at`.
async fn grant(target: &Target, count: u64, ends_at: Instant) -> anyhow::Result<()> {
    let left = Rc::new(Cell::new(count));
    let mut tasks = JoinSet::new();
    for _ in 0..GRANTERS {
        let (client, left) = (Client::connect(target).await?, left.clone());
        tasks.spawn_local(async move {
            while let Some(now_left) = left.get().checked_sub(1) {
                left.set(now_left);
                let ttl = i64::try_from(ends_at.saturating_duration_since(Instant::now()).as_secs())?;
                ensure!(ttl >= 2, "granting takes too long");
                let request = LeaseGrantRequest { ttl, id: 0 };
                let _granted: LeaseGrantResponse = client.call(GRANT, &request).await?;
            }
            Ok(())
        });
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

const GRANT: &str = "etcdserverpb.Lease/LeaseGrant";
const STREAMS: usize = 1000;
const CONNECTIONS: usize = 10;
const TTL: i64 = 600;
/// Connections that grant, each one lease after the other.
const GRANTERS: usize = 200;
/// What any server manages.
const GRANTED_PER_SECOND: u64 = 2000;
/// Longer than any server needs.
const PATIENCE: Duration = Duration::from_secs(600);
