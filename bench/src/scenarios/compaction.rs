//! The same garbage in a database of a size N, and in one of 10 N.

use std::time::{Duration, Instant};

use anyhow::Context;
use proto::etcdserverpb::{CompactionRequest, RangeRequest, RangeResponse};

use crate::harness::client::Client;
use crate::harness::cpu::Reading;
use crate::harness::figures::TIME;
use crate::harness::load::{Kind, Load, long_key};
use crate::harness::run::Run;
use crate::harness::server::{LARGE, NO_FSYNC, QUOTA, Server, Setting};
use crate::harness::target::{Target, runtime};
use crate::scenarios::large::VALUE_BYTES;

pub(crate) const GROWTH: &str = "growth of CPU from N to 10 N";

pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let many = run.extent.many;
    for (part, keys, garbage, value_size) in [
        ("256 bytes", many, many / 100, 256),
        // At N too, a page then rarely has two records to delete.
        ("256 bytes, sparse", many, many / 1000, 256),
        ("16 KB", many / 16, many / 1600, VALUE_BYTES),
    ] {
        let small = measure(run, &format!("{part}, N"), keys / 10, garbage, value_size)?;
        let large = measure(run, &format!("{part}, 10 N"), keys, garbage, value_size)?;
        run.add(part, GROWTH, large / small);
    }
    Ok(())
}

/// Overwrites `garbage` random keys and compacts, three times. Returns the median CPU time.
fn measure(run: &mut Run<'_>, part: &str, keys: u64, garbage: u64, value_size: usize) -> anyhow::Result<f64> {
    let server = run.start(&Setting { flags: &[QUOTA, NO_FSYNC], ..LARGE })?.swap_remove(0);
    let load = Load {
        key_space: keys,
        make_key: long_key,
        value_size,
        ..Load::new(Kind::Put, &server.target, 50, 5)
    };
    load.fill()?;
    compact(&server.target)?;
    for round in 0..3 {
        load.call_random(garbage, round)?;
        let before = settled(run, &server)?;
        let began = Instant::now();
        compact(&server.target)?;
        run.add(part, TIME, began.elapsed().as_secs_f64() * 1000.0);
        run.add(part, CPU, Reading::of(server.pid()?)?.seconds_since(&before) * 1000.0);
    }
    run.figures.get(&format!("{part}: {CPU}")).context("it was just added")
}

fn settled(run: &Run<'_>, server: &Server) -> anyhow::Result<Reading> {
    std::thread::sleep(if run.extent.is_short { Duration::ZERO } else { Duration::from_millis(500) });
    Reading::of(server.pid()?)
}

/// Compacts at the newest revision, and waits until the records are deleted.
pub(crate) fn compact(target: &Target) -> anyhow::Result<()> {
    runtime()?.block_on(async {
        let client = Client::connect(target).await?;
        let get = RangeRequest { key: "absent".into(), ..RangeRequest::default() };
        let header = client.unary::<RangeResponse>("etcdserverpb.KV/Range", &get).await?.header;
        let revision = header.context("a response without a header")?.revision;
        client.unary("etcdserverpb.KV/Compact", &CompactionRequest { revision, physical: true }).await
    })
}

const CPU: &str = "server CPU, ms";
