//! Large databases with values of 16 KB: what a restart reads, and what a member that returns receives.

use std::fs::File;
use std::path::Path;
use std::time::Instant;

use proto::etcdserverpb::{CompactionRequest, CompactionResponse};
use rustix::fs::{Advice, fadvise};

use crate::client::Client;
use crate::cluster::leader;
use crate::keys::{FIRST_READ, LARGE, long_key};
use crate::load::{Kind, Load};
use crate::process::{Server, Setting, read_bytes};
use crate::run::Run;
use crate::target::runtime;

const VALUE_BYTES: usize = 16_000;
const THREE_LARGE: Setting = Setting { members: 3, ..LARGE };

/// Puts `count` values that compress 4 to 1, each under a key of its own.
fn fill(server: &Server, count: u64, value_size: usize) -> anyhow::Result<()> {
    let load =
        Load { has_unique_values: true, value_mask: 3, ..Load::new(Kind::Put, &server.target, 100, 10) };
    Load { value_size, key_space: u64::MAX >> 32, make_key: long_key, ..load }.call_all(count)
}

fn database_bytes(server: &Server) -> anyhow::Result<f64> {
    runtime()?.block_on(server.metric("etcd_mvcc_db_total_size_in_bytes"))
}

/// Starts a stopped member, and returns what it has received when it serves.
fn bring_back(run: &mut Run<'_>, member: &mut Server) -> anyhow::Result<f64> {
    let began = Instant::now();
    member.start_again()?;
    member.wait_until_it_serves()?;
    run.add_elapsed("until the member serves reads, ms", began);
    runtime()?.block_on(member.metric_sum("etcd_network_peer_received_bytes_total"))
}

/// A follower misses many small puts.
pub(crate) fn absent(run: &mut Run<'_>) -> anyhow::Result<()> {
    let mut members = run.start(&THREE_LARGE)?;
    fill(&members[leader(&members)?], run.extent.many / 16, VALUE_BYTES)?;
    let leader = leader(&members)?;
    let (away, missed) = ((leader + 1) % 3, run.extent.many * 3 / 100);
    members[away].wait_until_it_serves()?;
    members[away].stop()?;
    fill(&members[leader], missed, 1000)?;
    run.add("", "database, GB", database_bytes(&members[leader])? / 1e9);
    let received = bring_back(run, &mut members[away])?;
    run.add("", "bytes received per byte of missed values", received / (missed * 1000) as f64);
    Ok(())
}

/// A member without data gets a snapshot of a file that is half free.
pub(crate) fn join(run: &mut Run<'_>) -> anyhow::Result<()> {
    let mut members = run.start(&THREE_LARGE)?;
    let (leader, keys) = (leader(&members)?, run.extent.many / 32);
    let away = (leader + 1) % 3;
    members[away].stop()?;
    let load = Load {
        has_unique_values: true,
        value_mask: 3,
        ..Load::new(Kind::Put, &members[leader].target, 100, 10)
    };
    let load = Load { value_size: VALUE_BYTES, key_space: keys, make_key: long_key, ..load };
    load.call_all(2 * keys)?;
    let request = CompactionRequest { revision: i64::try_from(2 * keys)?, physical: true };
    let _done: CompactionResponse = runtime()?.block_on(async {
        Client::connect(&load.target).await?.call("etcdserverpb.KV/Compact", &request).await
    })?;
    let received = bring_back(run, &mut members[away])?;
    let size = database_bytes(&members[leader])?;
    let in_use = runtime()?.block_on(members[leader].metric("etcd_mvcc_db_total_size_in_use_in_bytes"))?;
    run.add("", "database, GB", size / 1e9);
    run.add("", "share of it in use", in_use / size);
    run.add("", "bytes received per byte of the file", received / size);
    Ok(())
}

/// A member is killed at the end of its load, and restarts with nothing in the page cache.
pub(crate) fn cold_restart(run: &mut Run<'_>) -> anyhow::Result<()> {
    let mut server = run.start(&LARGE)?.swap_remove(0);
    fill(&server, run.extent.many / 8, VALUE_BYTES)?;
    let size = database_bytes(&server)?;
    server.kill()?;
    evict(&server.member_dir())?;
    let began = Instant::now();
    server.start_again()?;
    server.wait_until_it_serves()?;
    run.add_elapsed(FIRST_READ, began);
    run.add("", "database, GB", size / 1e9);
    run.add("", "bytes read per byte of the file, WAL included", read_bytes(server.pid()?)? / size);
    Ok(())
}

fn evict(path: &Path) -> anyhow::Result<()> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_for_each(|entry| evict(&entry?.path()));
    }
    let file = File::open(path)?;
    file.sync_data()?;
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}
