//! The cost of continuous backup to a directory that three members share.

use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::time::sleep;

use crate::harness::cluster;
use crate::harness::figures::OPERATIONS_PER_SECOND;
use crate::harness::load::{Kind, Load};
use crate::harness::run::Run;
use crate::harness::scratch::Scratch;
use crate::harness::server::{Server, Setting, THREE};
use crate::harness::target::runtime;

/// Three uploads at the default lag.
const LENGTH_MIN: Duration = Duration::from_secs(5);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let archive = Scratch::create(&run.extent.dir, "archive")?;
    let flag = format!("--backup-url=file://{}", archive.path().display());
    let flags = (!run.is_baseline).then_some(flag.as_str());
    let servers = run.start(&Setting { flags: flags.as_slice(), ..THREE })?;
    let leader = &servers[cluster::leader(&servers)?];
    let saturated = Load { has_unique_values: true, ..Load::new(Kind::Put, &leader.target, 1000, 100) };
    let steady = Load {
        per_second: Some(1000.0),
        value_size: 1024,
        clients: 100,
        connections: 3,
        ..saturated.clone()
    };
    let archiving = if run.is_baseline { &[] } else { &servers[..] };
    let length = run.length().max(LENGTH_MIN);
    runtime()?.block_on(async {
        wait_until_archived(archiving).await?;
        for (part, load) in [("steady", steady), ("saturated", saturated)] {
            let work = async || {
                let puts = load.run(async |puts| {
                    sleep(length).await;
                    puts.take()
                });
                let latencies = puts.await?;
                // Work that the archiver defers counts too.
                wait_until_archived(archiving).await?;
                Ok(latencies)
            };
            let (usage, latencies) = run.usage_of(part, &servers, work).await?;
            run.add_costs(part, &usage, latencies.calls());
            run.add(part, OPERATIONS_PER_SECOND, latencies.calls() as f64 / length.as_secs_f64());
            run.add_latencies(part, &latencies);
        }
        Ok(())
    })
}

async fn wait_until_archived(servers: &[Server]) -> anyhow::Result<()> {
    let began = Instant::now();
    for server in servers {
        let revision = server.metric("etcd_debugging_mvcc_current_revision").await?;
        while server.metric("oxetcd_backup_revision").await? < revision {
            ensure!(began.elapsed() < CATCH_UP_TIMEOUT, "revision {revision} was not archived");
            // Each scrape costs the server CPU.
            sleep(Duration::from_millis(500)).await;
        }
    }
    Ok(())
}
