//! A database of many gigabytes on small machines, through every operation whose cost could grow with it.
//!
//! Each member has RAM for a quarter of the file and a throttled disk. Half of the file is history.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DefragmentRequest, DefragmentResponse, MemberAddRequest,
    MemberAddResponse, MemberRemoveRequest, MemberRemoveResponse, RangeRequest, RangeResponse,
};

use crate::harness::cgroup::Cgroup;
use crate::harness::client::Client;
use crate::harness::cluster::leader;
use crate::harness::dataset::wait_for_index_file;
use crate::harness::disk::{self, evict};
use crate::harness::figures::P99;
use crate::harness::load::{Kind, Load};
use crate::harness::process::read_bytes;
use crate::harness::run::Run;
use crate::harness::scratch::Scratch;
use crate::harness::server::{ALONE, NO_FSYNC, Server, Setting};
use crate::harness::target::{Target, runtime};
use crate::harness::tools;
use crate::scenarios::large::{VALUE_BYTES, compressible, database_bytes};

const QUOTA: &str = "--quota-backend-bytes=137438953472";
const PUTS_PER_SECOND: f64 = 200.0;
const REVISION: &str = "etcd_debugging_mvcc_current_revision";
const EMPTY: &str = "empty cluster";
const QUIET: &str = "quiet";
const AFTER: &str = "after the defragmentation";
const LOWEST_QUIET: &str = "lowest quiet p99, ms";
const SHARE_READ: &str = "share of the file read";

pub(crate) fn one_member(run: &mut Run<'_>) -> anyhow::Result<()> {
    measure(run, 1, run.extent.many * 30_000)
}

pub(crate) fn three_members(run: &mut Run<'_>) -> anyhow::Result<()> {
    measure(run, 3, run.extent.many * 8_000)
}

fn measure(run: &mut Run<'_>, count: usize, bytes: u64) -> anyhow::Result<()> {
    let keys = bytes / VALUE_BYTES as u64 / 2;
    let machine = |_| Cgroup::create((bytes / 4).max(256 << 20), &run.extent.dir);
    // The last is for the member that joins, and then for the restore.
    let machines = (0..=count).map(machine).collect::<anyhow::Result<Vec<_>>>()?;
    let length = 15 * run.length();
    disk::wait_for_disk(run.extent)?;
    let empty = run.start(&Setting { members: count, ..ALONE })?;
    beside_puts(run, EMPTY, &empty[leader(&empty)?].target, || rest(length))?;
    drop(empty);
    let mut members = run.start(&Setting { members: count, flags: &[QUOTA, NO_FSYNC], ..ALONE })?;
    Load { key_space: keys, ..compressible(&members[leader(&members)?]) }.call_all(2 * keys)?;
    run.add("", "database, GB", database_bytes(&members[0])? / 1e9);
    for member in &mut members {
        member.wait_until_it_serves()?;
        wait_for_index_file(&member.member_dir());
    }
    for (member, machine) in members.iter_mut().zip(&machines) {
        member.stop()?;
        evict(&member.member_dir())?;
        member.start_in(machine)?;
        member.wait_until_it_serves()?;
    }
    disk::wait_for_disk(run.extent)?;
    restart(run, "restart", &mut members)?;
    let target = members[leader(&members)?].target.clone();
    beside_puts(run, QUIET, &target, || rest(length))?;
    let compaction = CompactionRequest { revision: i64::try_from(2 * keys)?, physical: true };
    beside_puts(run, "compaction", &target, || {
        call::<CompactionResponse>(&target, "KV/Compact", &compaction).map(drop)
    })?;
    beside_puts(run, "defragmentation", &target, || {
        call::<DefragmentResponse>(&target, "Maintenance/Defragment", &DefragmentRequest {}).map(drop)
    })?;
    beside_puts(run, AFTER, &target, || rest(length))?;
    run.add(AFTER, "database, GB", database_bytes(&members[leader(&members)?])? / 1e9);
    join(run, &members, &target, &machines[count])?;
    let scratch = Scratch::create(&run.extent.dir, "scale")?;
    let snapshot = scratch.path().join("snapshot.db");
    let mut save = Command::new(run.program.etcdctl());
    save.arg(format!("--endpoints={}", target.address)).args(["snapshot", "save"]).arg(&snapshot);
    beside_puts(run, "backup", &target, || tools::output(&mut save).map(drop))?;
    drop(members);
    restore(run, &scratch, &machines[count], keys)?;
    run.require_at_most(&format!("restart: {SHARE_READ}"), 0.05)?;
    // The disk may still have been busy with the data set, or with the old file.
    let quiet = [EMPTY, QUIET, AFTER].iter().filter_map(|part| run.figures.get(&format!("{part}: {P99}")));
    let quiet = quiet.reduce(f64::min).context("no put was made")?;
    run.add("", LOWEST_QUIET, quiet);
    // Against a disk that stalls at rest, any maintenance would pass.
    run.require_at_most(LOWEST_QUIET, disk::STALL.as_secs_f64() * 1000.0)?;
    run.require_at_most(&format!("compaction: {P99}"), 2.0 * quiet)?;
    run.require_at_most(&format!("defragmentation: {P99}"), 2.0 * quiet)
}

/// Kills the leader under load, and starts it with nothing cached.
fn restart(run: &mut Run<'_>, part: &str, members: &mut [Server]) -> anyhow::Result<()> {
    let member = &mut members[leader(members)?];
    puts(&member.target).call_all((PUTS_PER_SECOND * run.extent.seconds) as u64)?;
    let size = database_bytes(member)?;
    member.kill()?;
    evict(&member.member_dir())?;
    let began = Instant::now();
    member.start_again()?;
    member.wait_until_it_serves()?;
    run.add(part, "seconds", began.elapsed().as_secs_f64());
    run.add(part, SHARE_READ, read_bytes(member.pid()?)? / size);
    run.add_memory(part, member)
}

/// Adds a learner, waits until it has caught up, and removes it.
fn join(run: &mut Run<'_>, members: &[Server], leader: &Target, machine: &Cgroup) -> anyhow::Result<()> {
    let setting =
        Setting { flags: &[QUOTA, "--initial-cluster-state=existing"], cgroup: Some(machine), ..ALONE };
    let mut id = 0;
    let add = |peer_url: String| {
        let request = MemberAddRequest { peer_ur_ls: vec![peer_url], is_learner: true };
        let added: MemberAddResponse = call(leader, "Cluster/MemberAdd", &request)?;
        id = added.member.context("no member was added")?.id;
        Ok(())
    };
    let mut learner = Server::join(run.program, run.tools, &run.extent.dir, &setting, members, add)?;
    let revision = runtime()?.block_on(members[0].metric(REVISION))?;
    beside_puts(run, "join", leader, || {
        while !runtime()?.block_on(learner.metric(REVISION)).is_ok_and(|own| own >= revision) {
            learner.check_alive()?;
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    })?;
    run.add("join", "GB read from the disk", read_bytes(learner.pid()?)? / 1e9);
    call::<MemberRemoveResponse>(leader, "Cluster/MemberRemove", &MemberRemoveRequest { id }).map(drop)
}

/// Restores the snapshot in `scratch`, starts a member on it and counts its keys.
fn restore(run: &mut Run<'_>, scratch: &Scratch, machine: &Cgroup, keys: u64) -> anyhow::Result<()> {
    let (snapshot, data) = (scratch.path().join("snapshot.db"), scratch.path().join("data"));
    evict(&snapshot)?;
    let mut command = machine.command(&run.program.path.with_file_name("etcdutl"));
    let began = Instant::now();
    tools::output(command.args(["snapshot", "restore"]).arg(&snapshot).arg("--data-dir").arg(&data))?;
    run.add("restore", "seconds", began.elapsed().as_secs_f64());
    let setting = Setting { data_dir: Some(&data), flags: &[QUOTA], cgroup: Some(machine), ..ALONE };
    let began = Instant::now();
    let server = run.start(&setting)?.swap_remove(0);
    run.add("restore", "first start, seconds", began.elapsed().as_secs_f64());
    let (key, range_end) = ("/registry/".into(), "/registry0".into());
    let all = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
    let found = call::<RangeResponse>(&server.target, "KV/Range", &all)?.count;
    ensure!(u64::try_from(found) == Ok(keys), "{found} of {keys} keys were restored");
    Ok(())
}

fn rest(length: Duration) -> anyhow::Result<()> {
    std::thread::sleep(length);
    Ok(())
}

fn puts(target: &Target) -> Load {
    Load { per_second: Some(PUTS_PER_SECOND), value_size: 1000, ..Load::new(Kind::Put, target, 100, 1) }
}

/// Adds how long `work` takes, and the latency of puts meanwhile.
fn beside_puts(
    run: &mut Run<'_>,
    part: &str,
    target: &Target,
    work: impl FnOnce() -> anyhow::Result<()> + Send,
) -> anyhow::Result<()> {
    let began = Instant::now();
    let latencies = puts(target).beside(work)?;
    let seconds = began.elapsed().as_secs_f64();
    eprintln!("  {part}: {seconds:.0} s, put p99 {:.1} ms", latencies.exceeded_by_ms(100));
    run.add(part, "seconds", seconds);
    run.add_latencies(part, &latencies);
    Ok(())
}

fn call<A: prost::Message + Default>(
    target: &Target,
    method: &str,
    request: &impl prost::Message,
) -> anyhow::Result<A> {
    let method = format!("etcdserverpb.{method}");
    runtime()?.block_on(async { Client::connect(target).await?.call(&method, request).await })
}
