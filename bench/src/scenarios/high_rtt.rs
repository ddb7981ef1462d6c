//! Large transfers to a client with a high round-trip time.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use proto::etcdserverpb::{PutRequest, PutResponse, RangeRequest, WatchResponse};
use tokio::time::sleep;

use crate::harness::client::Client;
use crate::harness::figures::TIME;
use crate::harness::relay::Relay;
use crate::harness::run::Run;
use crate::harness::server::{ALONE, Server, Setting};
use crate::harness::target::{Target, runtime};
use crate::harness::tools;
use crate::scenarios::watch::{WATCH, everything_from};

/// Occasional lists of 8 MB on the connection of an idle watch. The figure is their median.
pub(crate) fn list(run: &mut Run<'_>) -> anyhow::Result<()> {
    let (values, value_bytes) = (80, 100_000);
    let server = filled(run, values, value_bytes)?;
    let relay = Relay::start(server.target.address, Duration::from_millis(50))?;
    runtime()?.block_on(async {
        let client = Client::connect(&Target::plain(relay.address)).await?;
        let mut watch = client.open(WATCH).await?;
        watch.send(&everything_from(0))?;
        watch.next::<WatchResponse>().await?.context("the server ended the watch")?;
        let request = RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() };
        for pause_ms in [0, 500, 500, 500, 500] {
            sleep(Duration::from_millis(pause_ms)).await;
            let began = Instant::now();
            client.pass_over("etcdserverpb.KV/Range", &request, values * value_bytes).await?;
            run.add_elapsed(TIME, began);
        }
        Ok(())
    })
}

/// `etcdctl snapshot save` of 100 MB, by the etcdctl that comes with the server.
pub(crate) fn snapshot(run: &mut Run<'_>) -> anyhow::Result<()> {
    let (values, value_bytes) = (100, 1_000_000);
    let server = filled(run, values, value_bytes)?;
    let relay = Relay::start(server.target.address, Duration::from_millis(100))?;
    let saved = run.shared.path().join("snapshot.db");
    let mut command = Command::new(run.program.etcdctl());
    command.env_clear().args([&format!("--endpoints={}", relay.address), "snapshot", "save"]).arg(&saved);
    let began = Instant::now();
    tools::output(&mut command)?;
    run.add_elapsed(TIME, began);
    let bytes = saved.metadata()?.len();
    ensure!(bytes >= (values * value_bytes) as u64, "the snapshot has only {bytes} bytes");
    run.add("", "snapshot, MB", bytes as f64 / 1e6);
    Ok(std::fs::remove_file(saved)?)
}

fn filled(run: &Run<'_>, values: usize, value_bytes: usize) -> anyhow::Result<Server> {
    let server = run.start(&Setting { flags: &["--unsafe-no-fsync"], ..ALONE })?.swap_remove(0);
    runtime()?.block_on(async {
        let client = Client::connect(&server.target).await?;
        let mut request = PutRequest { value: vec![7; value_bytes].into(), ..PutRequest::default() };
        for number in 0..values {
            request.key = format!("k{number:02}").into();
            client.call::<PutResponse>("etcdserverpb.KV/Put", &request).await?;
        }
        Ok(server)
    })
}
