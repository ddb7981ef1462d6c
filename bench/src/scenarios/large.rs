//! Large databases with values of 16 KB: what a restart reads, what a member that returns receives, and cold reads.

use std::time::Instant;

use proto::etcdserverpb::{CompactionRequest, CompactionResponse, RangeRequest};

use crate::harness::cgroup::Cgroup;
use crate::harness::client::Client;
use crate::harness::cluster::leader;
use crate::harness::disk::evict;
use crate::harness::figures::{FIRST_READ, P99};
use crate::harness::load::{Kind, Load, long_key};
use crate::harness::process::read_bytes;
use crate::harness::run::Run;
use crate::harness::server::{LARGE, NO_FSYNC, QUOTA, Server, Setting};
use crate::harness::target::runtime;

pub(crate) const VALUE_BYTES: usize = 16_000;
const THREE_LARGE: Setting = Setting { members: 3, ..LARGE };
pub(crate) const PER_MISSED_BYTE: &str = "bytes received per byte of missed values";
pub(crate) const PER_FILE_BYTE: &str = "bytes received per byte of the file";
pub(crate) const READ_PER_BYTE: &str = "bytes read per byte of the file, WAL included";
pub(crate) const UNTIL_IT_SERVES: &str = "until the member serves reads, ms";

/// Puts of large values that compress 4 to 1, each under a key of its own.
pub(crate) fn compressible(server: &Server) -> Load {
    let load =
        Load { has_unique_values: true, value_mask: 3, ..Load::new(Kind::Put, &server.target, 100, 10) };
    Load { value_size: VALUE_BYTES, key_space: u64::MAX >> 32, make_key: long_key, ..load }
}

fn fill(server: &Server, count: u64, value_size: usize) -> anyhow::Result<()> {
    Load { value_size, ..compressible(server) }.call_all(count)
}

pub(crate) fn database_bytes(server: &Server) -> anyhow::Result<f64> {
    runtime()?.block_on(server.metric("etcd_mvcc_db_total_size_in_bytes"))
}

/// Starts a stopped member, and returns what it has received when it serves.
fn bring_back(run: &mut Run<'_>, member: &mut Server) -> anyhow::Result<f64> {
    let began = Instant::now();
    member.start_again()?;
    member.wait_until_it_serves()?;
    run.add_elapsed(UNTIL_IT_SERVES, began);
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
    run.add("", PER_MISSED_BYTE, received / (missed * 1000) as f64);
    run.require_at_most(PER_MISSED_BYTE, 1.5)
}

/// A member without data gets a snapshot of a file that is half free.
pub(crate) fn join(run: &mut Run<'_>) -> anyhow::Result<()> {
    let mut members = run.start(&THREE_LARGE)?;
    let (leader, keys) = (leader(&members)?, run.extent.many / 32);
    let away = (leader + 1) % 3;
    members[away].stop()?;
    let load = Load { key_space: keys, ..compressible(&members[leader]) };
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
    run.add("", PER_FILE_BYTE, received / size);
    run.require_at_most(PER_FILE_BYTE, 0.55)
}

/// A member is killed at the end of its load, and restarts with nothing in the page cache.
pub(crate) fn cold_restart(run: &mut Run<'_>) -> anyhow::Result<()> {
    let mut server = run.start(&LARGE)?.swap_remove(0);
    fill(&server, run.extent.many / 4, VALUE_BYTES)?;
    let size = database_bytes(&server)?;
    server.kill()?;
    evict(&server.member_dir())?;
    let began = Instant::now();
    server.start_again()?;
    server.wait_until_it_serves()?;
    run.add_elapsed(FIRST_READ, began);
    run.add("", "database, GB", size / 1e9);
    run.add("", READ_PER_BYTE, read_bytes(server.pid()?)? / size);
    run.require_at_most(READ_PER_BYTE, 0.05)
}

/// Four clients list namespaces of a database that mostly is not cached, while another reads one key.
pub(crate) fn cold_lists(run: &mut Run<'_>) -> anyhow::Result<()> {
    let count = run.extent.many / 8;
    let machine = Cgroup::create((count * VALUE_BYTES as u64 / 4).max(256 << 20), &run.extent.dir)?;
    let mut server = run.start(&Setting { flags: &[QUOTA, NO_FSYNC], ..LARGE })?.swap_remove(0);
    fill(&server, count, VALUE_BYTES)?;
    let gets = Load { key_space: 1, ..Load::new(Kind::Get, &server.target, 100, 4) };
    gets.fill()?;
    server.stop()?;
    evict(&server.member_dir())?;
    server.start_in(&machine)?;
    server.wait_until_it_serves()?;
    gets.call_all(1)?;
    let (length, target, mut lists) = (5 * run.length(), server.target.clone(), 0);
    let began = Instant::now();
    let list = async |client: u64| {
        let (connection, mut done) = (Client::connect(&target).await?, 0);
        while began.elapsed() < length {
            let prefix = format!("/registry/pods/namespace-{:04}", (4 * done + client) * 37 % 1000);
            let (key, range_end) = (format!("{prefix}/").into(), format!("{prefix}0").into());
            let request = RangeRequest { key, range_end, ..RangeRequest::default() };
            connection.pass_over("etcdserverpb.KV/Range", &request, 1).await?;
            done += 1;
        }
        anyhow::Ok(done)
    };
    let latencies = Load { per_second: Some(500.0), ..gets }.beside(|| {
        let done = runtime()?.block_on(async { tokio::try_join!(list(0), list(1), list(2), list(3)) })?;
        lists = <[u64; 4]>::from(done).iter().sum();
        Ok(())
    })?;
    run.add("", "lists/s", lists as f64 / began.elapsed().as_secs_f64());
    run.add_latencies("gets", &latencies);
    run.require_at_most(&format!("gets: {P99}"), 10.0)
}
