//! Five minutes of kube-apiserver 1.38's requests to three members with mTLS and 1 GB, with routine maintenance.
//!
//! Writes, point reads and watches share the calling thread. Lists, maintenance, the probes and the sampling of `/proc` have
//! a thread each, so that they do not delay its measurements.

mod api_server;
mod cache;
mod check;
mod clock;
mod compaction;
mod constants;
mod endpoints;
mod figures;
mod lists;
mod maintenance;
mod meter;
mod probe;
mod series;
mod setup;
mod shared;
mod stalls;
mod traffic;
mod workload;

use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use tokio::sync::watch;

use self::clock::Clock;
pub(crate) use self::clock::FULL_SECONDS;
pub(crate) use self::compaction::COMPACTION_SECONDS;
use self::constants::LEADER;
pub(crate) use self::constants::NAME;
pub(crate) use self::figures::{PROGRESS_REQUESTS, START};
pub(crate) use self::maintenance::SCHEDULE;
use self::meter::Meter;
use self::probe::Probes;
pub(crate) use self::series::CURVES;
use self::shared::{Revisions, Shared, join};
use self::workload::Workload;
use crate::harness::pprof;
use crate::harness::run::Run;
use crate::harness::scratch::Scratch;
use crate::harness::server::Server;
use crate::harness::target::{Target, runtime};

pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let began = Instant::now();
    let scratch = Scratch::create(&run.extent.dir, NAME)?;
    let mut workload = Workload::new(run.extent.many);
    let (mut members, loaded) = setup::cluster(run, scratch.path(), &workload)?;
    eprintln!("{NAME}: {} objects loaded in {:.1?}", loaded.len(), began.elapsed());

    let seconds = if run.extent.is_short { SHORT_SECONDS } else { 150.0 * run.extent.seconds };
    let length = Duration::from_secs_f64(seconds.clamp(SHORT_SECONDS, FULL_SECONDS));
    let targets: Vec<Target> = members.iter().map(|member| member.target.clone()).collect();
    let profile = |prefix| runtime()?.block_on(pprof::begin(&targets[LEADER], prefix, length));
    let profiling = run.profiles.clone().map(profile).transpose()?;
    let probe_file = probe::create_file(scratch.path())?;
    let shared = Shared {
        revisions: Revisions::new(runtime()?.block_on(setup::revision(&targets[LEADER]))?),
        meter: Meter::new(&members)?,
        clock: Clock { start: Instant::now() + CONNECT_TIME, length },
        is_stopped: watch::Sender::new(false),
        write_rate: run.extent.write_rate,
        targets,
    };
    let outcome = std::thread::scope(|scope| {
        let sampler = scope.spawn(|| shared.block_on(shared.meter.sample_forever()));
        let fsyncs = scope.spawn(|| probe::fsyncs(&shared, &probe_file));
        let oversleeps = scope.spawn(|| Ok(probe::oversleeps(&shared)));
        let lists = scope.spawn(|| shared.block_on(lists::run(&shared)));
        let operations = scope.spawn(|| shared.block_on(maintenance::run(&shared, &mut members)));
        let are_others_done = || lists.is_finished() && operations.is_finished();
        let traffic = shared.block_on(traffic::run(&shared, &mut workload, &loaded, are_others_done));
        shared.is_stopped.send_replace(true);
        join(sampler)?;
        let outcome = traffic?.zip(join(lists)?).zip(join(operations)?);
        let probes = Probes { fsyncs: join(fsyncs)?, oversleeps: join(oversleeps)? };
        outcome.zip(Some(probes)).ok_or_else(|| anyhow!("the run was stopped"))
    });
    members.iter_mut().try_for_each(Server::check_alive)?;
    let (((mut traffic, mut lists), operations), probes) = outcome?;
    if let Some(profiling) = profiling {
        profiling.join().map_err(|_| anyhow!("the profiling thread panicked"))??;
    }

    traffic.observations.lists.append(&mut lists.lists);
    traffic.observations.check(&loaded)?;
    let must_expire = length > 2 * shared.clock.lease_ttl();
    ensure!(traffic.observations.expired() > 0 || !must_expire, "no lease expired");
    figures::add_figures(run, shared.clock, &traffic, &lists, &operations, &probes);
    figures::print_stalls(shared.clock, &traffic, &lists, &operations, &probes);
    Ok(())
}

const SHORT_SECONDS: f64 = 3.0;
/// For the clients to connect and create their watches before the first request is due.
const CONNECT_TIME: Duration = Duration::from_millis(500);
