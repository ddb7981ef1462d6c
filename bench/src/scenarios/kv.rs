//! Many clients put and get keys, without pause or at half load.

use std::time::{Duration, Instant};

use anyhow::Context;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::harness::cluster;
use crate::harness::load::{Kind, Load};
use crate::harness::run::Run;
use crate::harness::server::{ALONE, LARGE, Server, Setting, THREE};
use crate::harness::target::runtime;

/// Calls without pause, then at half load if that is wanted.
pub(crate) fn calls(
    run: &mut Run<'_>,
    setting: &Setting,
    clients: Clients,
    kind: Kind,
) -> anyhow::Result<()> {
    let servers = run.start(setting)?;
    let leader = servers.get(cluster::leader(&servers)?).context("it is one of them")?;
    let load = Load::new(kind, &leader.target, clients.0, clients.1);
    if matches!(kind, Kind::Get | Kind::GetSerializable) {
        load.fill()?;
    }
    measure(run, "", &servers, &load)?;
    if run.half_load.is_some() {
        std::thread::sleep(run.rest(2.0));
        measure(run, "half load", &servers, &Load { per_second: run.half_load, ..load.clone() })?;
    }
    run.add_memory("after the load", leader)
}

pub(crate) fn numbers_of_clients(run: &mut Run<'_>) -> anyhow::Result<()> {
    let servers = run.start(&LARGE)?;
    for clients in [1, 3, 10, 30, 100, 300, 1000] {
        let load = Load::new(Kind::Put, &servers[0].target, clients, clients.div_ceil(10));
        measure(run, &format!("{clients} {CLIENTS}"), &servers, &load)?;
    }
    Ok(())
}

/// Measures a load once it has run for a while.
pub(crate) fn measure(run: &mut Run<'_>, part: &str, servers: &[Server], load: &Load) -> anyhow::Result<()> {
    let length = run.length();
    let running = load.run(async |calls| {
        sleep(length / 10).await;
        let work = async || {
            calls.take()?;
            sleep(length).await;
            let latencies = calls.take()?;
            Ok((latencies.calls(), latencies))
        };
        run.metered(part, servers, work).await
    });
    let latencies = runtime()?.block_on(running)?;
    run.add_latencies(part, &latencies);
    Ok(())
}

pub(crate) fn mixed(run: &mut Run<'_>) -> anyhow::Result<()> {
    let server = run.start_one()?;
    let writes = Load::new(Kind::Put, &server.target, 1000, 100);
    let reads = Load { per_second: Some(1000.0), ..Load::new(Kind::Get, &server.target, 100, 10) };
    reads.fill()?;
    let length = run.length();
    let running = writes.run(async |written| {
        sleep(length / 10).await;
        let work = async || {
            written.take()?;
            let begin = Instant::now();
            // On a thread of its own, as the answers to reads would wait here for those to the writers.
            let reading = spawn_blocking(move || {
                runtime()?.block_on(reads.run(async |read| {
                    sleep(length).await;
                    read.take()
                }))
            });
            let read = reading.await??;
            let written = written.take()?.calls();
            Ok((written + read.calls(), (written as f64 / begin.elapsed().as_secs_f64(), read)))
        };
        run.metered("", std::slice::from_ref(&server), work).await
    });
    let (puts_per_second, read) = runtime()?.block_on(running)?;
    run.add("", "puts/s", puts_per_second);
    run.add_latencies("reads", &read);
    Ok(())
}

/// Clients and the connections they share.
pub(crate) type Clients = (usize, usize);

/// What is counted along the axis of the drawing.
pub(crate) const CLIENTS: &str = "clients";
pub(crate) const MANY: Clients = (1000, 100);
pub(crate) const ONE: Clients = (1, 1);
pub(crate) const PINNED: Setting = Setting { is_pinned: true, ..ALONE };
pub(crate) const ENCRYPTED: Setting = Setting { is_encrypted: true, ..ALONE };
pub(crate) const SLOW: Setting = Setting { fsync_delay: Some(Duration::from_millis(15)), ..THREE };
