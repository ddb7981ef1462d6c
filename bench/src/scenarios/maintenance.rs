//! What clients feel of a defragmentation, of a compaction and of a backup.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Context;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DefragmentRequest, DefragmentResponse, SnapshotRequest,
};
use tokio::time::sleep;

use crate::harness::client::Client;
use crate::harness::dataset::{self, Dataset};
use crate::harness::load::{Kind, Load};
use crate::harness::run::Run;
use crate::harness::scratch::Scratch;
use crate::harness::server::{LARGE, Server};
use crate::harness::target::{Target, runtime};
use crate::harness::tools;

#[derive(Clone, Copy)]
enum Chore {
    Nothing,
    Defragment,
    Compact { revision: i64 },
    Snapshot,
}

/// Puts at a fixed rate beside each chore.
pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let revisions = run.extent.many;
    let server = run.start(&LARGE)?.swap_remove(0);
    let key_space = (revisions / 10).max(1);
    let filling = Load { value_size: 900, key_space, ..Load::new(Kind::Put, &server.target, 1000, 20) };
    filling.call_all(revisions)?;
    let chores = [
        ("baseline", Chore::Nothing),
        ("snapshot", Chore::Snapshot),
        ("defragment", Chore::Defragment),
        ("compact", Chore::Compact { revision: i64::try_from(revisions)? }),
        ("defragment again", Chore::Defragment),
    ];
    chores.into_iter().try_for_each(|(part, chore)| measure(run, part, &server, chore))?;
    let baseline = run.figures.get("baseline: p99.9, ms").context("the baseline was not measured")?;
    chores
        .into_iter()
        .try_for_each(|(part, _)| run.require_at_most(&format!("{part}: p99.9, ms"), 2.0 * baseline))
}

/// Only the defragmentation, of a copy of shared data on a RAM disk, where the disk's own stalls do not count.
pub(crate) fn defragment(run: &mut Run<'_>) -> anyhow::Result<()> {
    let dataset = Dataset { keys: run.extent.many.div_ceil(40), versions: 10, value_size: 900 };
    let copy = Scratch::create(&run.extent.ram_dir, "defrag")?;
    tools::output(Command::new("cp").arg("-r").arg(dataset.directory(run)?.join("member")).arg(copy.path()))
        .context("copy the data to the RAM disk; --ram-dir chooses another")?;
    let server = dataset::open(run, copy.path())?;
    measure(run, "", &server, Chore::Defragment)
}

fn measure(run: &mut Run<'_>, part: &str, server: &Server, chore: Chore) -> anyhow::Result<()> {
    let steady = Load { per_second: Some(1000.0), ..Load::new(Kind::Put, &server.target, 100, 100) };
    // What earlier parts have left to be written is not to be held against this one.
    rustix::fs::sync();
    std::thread::sleep(run.rest(3.0));
    let length = run.length();
    let running = steady.run(async |calls| {
        let begin = Instant::now();
        chore.perform(&server.target).await?;
        let took = begin.elapsed();
        // Whatever it leaves to be done counts too.
        sleep(length.saturating_sub(took).max(length / 5)).await;
        Ok((took, calls.take_with_failures()))
    });
    let (took, (latencies, failed)) = runtime()?.block_on(running)?;
    if took > Duration::from_millis(1) {
        run.add(part, "seconds", took.as_secs_f64());
    }
    // While Go etcd defragments, calls run out of time.
    run.add(part, "failed puts", failed as f64);
    run.add_latencies(part, &latencies);
    Ok(())
}

impl Chore {
    async fn perform(self, target: &Target) -> anyhow::Result<()> {
        match self {
            Chore::Nothing => {}
            Chore::Defragment => {
                let client = Client::connect(target).await?;
                let method = "etcdserverpb.Maintenance/Defragment";
                let _done: DefragmentResponse = client.call(method, &DefragmentRequest {}).await?;
            }
            Chore::Compact { revision } => {
                let client = Client::connect(target).await?;
                let request = CompactionRequest { revision, physical: true };
                let _done: CompactionResponse = client.call("etcdserverpb.KV/Compact", &request).await?;
            }
            Chore::Snapshot => {
                let client = Client::connect(target).await?;
                client.pass_over("etcdserverpb.Maintenance/Snapshot", &SnapshotRequest {}, 1).await?;
            }
        }
        Ok(())
    }
}
