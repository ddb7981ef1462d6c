//! Three members: how long a leader loss stops writes, and how long a follower needs to catch up.

use std::time::{Duration, Instant};

use proto::etcdserverpb::{PutRequest, PutResponse};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::harness::client::Client;
use crate::harness::cluster::leader;
use crate::harness::load::{Kind, Load};
use crate::harness::run::Run;
use crate::harness::server::THREE;
use crate::harness::target::{Target, runtime};

/// Kills leaders, stops one, and lets it come back.
pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let mut members = run.start(&THREE)?;
    let next = |member: usize| (member + 1) % 3;
    // Two seconds each.
    let kills = (run.extent.seconds / 4.0).ceil() as usize;
    for _ in 0..kills {
        let leader = leader(&members)?;
        let began = Instant::now();
        members[leader].kill()?;
        wait_for_a_put(&members[next(leader)].target)?;
        run.add("", "SIGKILL of the leader until writes, ms", ms(began));
        members[leader].start_again()?;
        members[leader].wait_until_it_serves()?;
    }
    let leader = leader(&members)?;
    let began = Instant::now();
    members[leader].stop()?;
    run.add("", "SIGTERM of the leader until exit, ms", ms(began));
    wait_for_a_put(&members[next(leader)].target)?;
    run.add("", "SIGTERM of the leader until writes, ms", ms(began));

    // 16 KB each.
    let missed = run.extent.many / 80;
    let filling = Load::new(Kind::Put, &members[next(leader)].target, 100, 10);
    Load { value_size: 16_000, key_space: missed, ..filling }.call_all(missed)?;
    let began = Instant::now();
    members[leader].start_again()?;
    // A linearizable read shows that it has applied everything.
    members[leader].wait_until_it_serves()?;
    run.add("", &format!("{} MB missed: until the follower serves reads, ms", missed * 16 / 1000), ms(began));
    Ok(())
}

fn ms(began: Instant) -> f64 {
    began.elapsed().as_secs_f64() * 1000.0
}

/// Begins a put every few milliseconds until one of them is done: some may be lost with the old leader.
fn wait_for_a_put(target: &Target) -> anyhow::Result<()> {
    runtime()?.block_on(async {
        let mut puts = JoinSet::new();
        for _ in 0..6000 {
            puts.spawn_local(put(target.clone()));
            let due = sleep(Duration::from_millis(10));
            tokio::pin!(due);
            loop {
                tokio::select! {
                    Some(ended) = puts.join_next() => if ended?.is_ok() { return Ok(()) },
                    () = &mut due => break,
                }
            }
        }
        anyhow::bail!("no put was done within a minute")
    })
}

async fn put(target: Target) -> anyhow::Result<()> {
    let client = Client::connect(&target).await?;
    let request = PutRequest { key: "after".into(), value: "v".into(), ..PutRequest::default() };
    let _done: PutResponse = client.call("etcdserverpb.KV/Put", &request).await?;
    Ok(())
}
