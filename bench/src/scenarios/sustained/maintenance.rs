//! The operator's part: a snapshot, a defragmentation and a graceful restart, all of followers.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, ensure};
use proto::etcdserverpb::{DefragmentRequest, DefragmentResponse, SnapshotRequest, SnapshotResponse};

use super::clock::Clock;
use super::constants::NAME;
use super::meter::Meter;
use super::shared::{Shared, join};
use crate::harness::client::Client;
use crate::harness::server::Server;
use crate::harness::target::Target;

/// The name of each operation, and its start in seconds of a full run.
pub(crate) const SCHEDULE: [(&str, u32); 3] = [("snapshot", 45), ("defragmentation", 160), ("restart", 220)];

/// Returns when each operation of [`SCHEDULE`] ran.
pub(super) async fn run(shared: &Shared, members: &mut [Server]) -> anyhow::Result<[Range<Duration>; 3]> {
    let Shared { clock, targets, meter, .. } = shared;
    // Waiting for a member starts a runtime, which cannot be nested in this thread's.
    let restart = async { std::thread::scope(|scope| join(scope.spawn(|| restart(&mut members[2], meter)))) };
    Ok([
        timed(*clock, SCHEDULE[0], snapshot(&targets[2])).await?,
        timed(*clock, SCHEDULE[1], defragment(&targets[1])).await?,
        timed(*clock, SCHEDULE[2], restart).await?,
    ])
}

async fn timed(
    clock: Clock,
    (name, seconds): (&'static str, u32),
    operation: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<Range<Duration>> {
    clock.sleep_until(clock.scaled(seconds)).await;
    let start = clock.now();
    tokio::time::timeout(TIMEOUT, operation).await.context(name)?.context(name)?;
    let end = clock.now();
    eprintln!("{NAME}: {name} from {start:.1?} to {end:.1?}");
    Ok(start..end)
}

/// Discards the bytes. A backup goes to another disk, and the fsync of a gigabyte would stall all three members on this one.
async fn snapshot(target: &Target) -> anyhow::Result<()> {
    let client = Client::connect(target).await?;
    let mut stream = client.request("etcdserverpb.Maintenance/Snapshot", &SnapshotRequest {}).await?;
    let mut bytes = 0;
    while let Some(response) = stream.next::<SnapshotResponse>().await? {
        bytes += response.blob.len();
    }
    stream.finish().await?;
    ensure!(bytes % 512 == 32, "the snapshot lacks its SHA-256");
    Ok(())
}

async fn defragment(target: &Target) -> anyhow::Result<()> {
    let client = Client::connect(target).await?;
    client
        .unary::<DefragmentResponse>("etcdserverpb.Maintenance/Defragment", &DefragmentRequest {})
        .await
        .map(drop)
}

/// From SIGTERM to the first linearizable read.
fn restart(member: &mut Server, meter: &Meter) -> anyhow::Result<()> {
    let pid = member.pid()?;
    member.stop_and_inspect(|| meter.retire(pid))?;
    member.start_again()?;
    meter.add(member.pid()?);
    member.wait_until_it_serves()
}

const TIMEOUT: Duration = Duration::from_secs(300);
