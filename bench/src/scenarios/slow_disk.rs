//! Latency after the fsyncs of running members turn slow.
//!
//! Each member gets the same fixed rate: in a closed loop the fast members would serve nearly all requests.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::sleep;

use crate::harness::cluster;
use crate::harness::figures::{OPERATIONS_PER_SECOND, P50};
use crate::harness::latencies::Latencies;
use crate::harness::load::{Kind, Load};
use crate::harness::run::Run;
use crate::harness::server::{Server, Setting, THREE};
use crate::harness::target::runtime;

/// Measures the ninth and tenth second after the leader's disk turns slow.
pub(crate) fn leader(run: &mut Run<'_>) -> anyhow::Result<()> {
    let delays = [Duration::from_millis(300), Duration::ZERO, Duration::ZERO];
    measure(run, delays, Duration::from_secs(8), Duration::from_secs(2))
}

pub(crate) fn all_members(run: &mut Run<'_>) -> anyhow::Result<()> {
    let length = run.length().max(WARM_UP);
    measure(run, [Duration::from_millis(50); 3], WARM_UP, length)
}

/// `delays` begins with the leader's. Responses count for `length`, beginning `after` the delays were set.
fn measure(
    run: &mut Run<'_>,
    delays: [Duration; 3],
    after: Duration,
    length: Duration,
) -> anyhow::Result<()> {
    let mut servers = run.start(&Setting { fsync_delay: Some(Duration::ZERO), ..THREE })?;
    load(Kind::Put, &servers[0]).fill()?;
    let leader = cluster::leader(&servers)?;
    servers.swap(0, leader);
    runtime()?.block_on(async {
        let mut loads = Vec::new();
        for (_, kind, rate) in REQUESTS {
            for server in &servers {
                loads.push(Load { per_second: Some(rate), ..load(kind, server) }.start().await?);
            }
        }
        let mut take = || loads.iter_mut().map(|load| load.take()).collect::<anyhow::Result<Vec<_>>>();
        sleep(WARM_UP).await;
        servers.iter().zip(delays).try_for_each(|(server, delay)| server.delay_fsyncs(delay))?;
        sleep(after).await;
        let earlier = take()?;
        sleep(length).await;
        let measured = take()?;
        for ((part, ..), by_member) in REQUESTS.into_iter().zip(measured.chunks(servers.len())) {
            let all = Latencies::merged(by_member.iter().map(|(latencies, _)| latencies));
            let at_leader = &by_member[0].0;
            ensure!(all.calls() > 0, "no {part} succeeded in {length:?}");
            run.add_latencies(part, &all);
            run.add(part, OPERATIONS_PER_SECOND, all.calls() as f64 / length.as_secs_f64());
            if at_leader.calls() > 0 {
                run.add(&format!("{part} at the initial leader"), P50, at_leader.exceeded_by_ms(2));
            }
        }
        let failed: u64 = earlier.iter().chain(&measured).map(|(_, failed)| failed).sum();
        run.add("", "failed requests", failed as f64);
        Ok(())
    })
}

fn load(kind: Kind, server: &Server) -> Load {
    Load { key_space: 1000, ..Load::new(kind, &server.target, 500, 1) }
}

/// With their rates per member, which are coprime so that gets do not arrive in step with puts.
const REQUESTS: [(&str, Kind, f64); 2] = [("puts", Kind::Put, 50.0), ("gets", Kind::Get, 67.0)];
const WARM_UP: Duration = Duration::from_millis(400);
