//! A restart on a large database that is in the page cache.

use std::fs::File;
use std::time::{Duration, Instant};

use anyhow::ensure;
use proto::etcdserverpb::{RangeRequest, RangeResponse};

use crate::harness::client::Client;
use crate::harness::dataset::{self, Dataset};
use crate::harness::figures::FIRST_READ;
use crate::harness::load::long_key;
use crate::harness::process::cpu_seconds;
use crate::harness::run::Run;
use crate::harness::server::Server;
use crate::harness::target::runtime;

pub(crate) fn small_values(run: &mut Run<'_>) -> anyhow::Result<()> {
    let mut server = measure(run, &Dataset { keys: run.extent.many, versions: 1, value_size: 256 })?;
    // jemalloc takes up to 10 s to return freed memory.
    std::thread::sleep((5 * run.length()).min(Duration::from_secs(15)));
    run.add_memory("", &server)?;
    server.stop()
}

pub(crate) fn large_values(run: &mut Run<'_>) -> anyhow::Result<()> {
    measure(run, &Dataset { keys: 2 * run.extent.many, versions: 1, value_size: 2048 })?.stop()
}

fn measure(run: &mut Run<'_>, dataset: &Dataset) -> anyhow::Result<Server> {
    let directory = dataset.own_directory(run)?;
    let (database, null) = (File::open(directory.join("member/snap/db"))?, File::create("/dev/null")?);
    // Reads the file into the page cache without copying it.
    while rustix::fs::sendfile(&null, &database, None, 1 << 30)? > 0 {}
    let began = Instant::now();
    let server = dataset::open(run, &directory)?;
    run.add_elapsed(FIRST_READ, began);
    run.add("", "CPU time of the restart, ms", cpu_seconds(server.pid()?)? * 1000.0);
    run.add("", "database, GB", database.metadata()?.len() as f64 / 1e9);
    let last = RangeRequest { key: long_key(dataset.keys.saturating_sub(1)), ..RangeRequest::default() };
    let found: RangeResponse = runtime()?.block_on(async {
        Client::connect(&server.target).await?.call("etcdserverpb.KV/Range", &last).await
    })?;
    ensure!(found.count == 1, "the last key is missing after the restart");
    Ok(server)
}
