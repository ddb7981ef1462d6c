//! Five minutes of kube-apiserver 1.38's requests to three members with mTLS and 1 GB, with routine maintenance.
//!
//! Writes, point reads and watches share the calling thread. Lists, maintenance, the probes and the sampling of `/proc` have
//! a thread each, so that they do not delay its measurements.

mod api_server;
mod cache;
mod check;
mod compaction;
mod endpoints;
mod figures;
mod lists;
mod maintenance;
mod meter;
pub(crate) mod plot;
mod probe;
mod setup;
mod stalls;
mod traffic;
mod workload;

use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use tokio::sync::watch;

use self::compaction::Revisions;
use self::meter::Meter;
use self::probe::Probes;
use self::workload::Workload;
use crate::commands::profile;
use crate::harness::process::Server;
use crate::harness::run::Run;
use crate::harness::scratch::Scratch;
use crate::harness::target::{Target, runtime};

pub(crate) const NAME: &str = "sustained";
/// A figure that every run has, unless it is of a version that did not simulate the watch cache.
pub(crate) const PROGRESS_REQUESTS: &str = "progress requests";

pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let began = Instant::now();
    let scratch = Scratch::create(&run.extent.dir, NAME)?;
    let mut workload = Workload::new(run.extent.many);
    let (mut members, loaded) = setup::cluster(run, scratch.path(), &workload)?;
    eprintln!("{NAME}: {} objects loaded in {:.1?}", loaded.len(), began.elapsed());

    let seconds = if run.extent.is_short { SHORT_SECONDS } else { 150.0 * run.extent.seconds };
    let length = Duration::from_secs_f64(seconds.clamp(SHORT_SECONDS, FULL_SECONDS));
    let targets: Vec<Target> = members.iter().map(|member| member.target.clone()).collect();
    let profile = |prefix| runtime()?.block_on(profile::begin(&targets[LEADER], prefix, length));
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

    traffic.history.lists.append(&mut lists.lists);
    traffic.history.check(&loaded)?;
    let must_expire = length > 2 * shared.clock.lease_ttl();
    ensure!(traffic.history.expired() > 0 || !must_expire, "no lease expired");
    figures::add_figures(run, shared.clock, &traffic, &lists, &operations, &probes);
    figures::print_stalls(shared.clock, &traffic, &lists, &operations, &probes);
    Ok(())
}

/// What the threads of a run share.
struct Shared {
    /// The members, with the leader at [`LEADER`].
    targets: Vec<Target>,
    clock: Clock,
    /// Per second, of all API servers together.
    write_rate: u32,
    revisions: Revisions,
    meter: Meter,
    is_stopped: watch::Sender<bool>,
}

impl Shared {
    /// Runs the work of one thread. A failure stops the other threads, which return `None`.
    fn block_on<T>(&self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<Option<T>> {
        let mut is_stopped = self.is_stopped.subscribe();
        let outcome = runtime()?.block_on(async {
            tokio::select! {
                outcome = work => outcome.map(Some),
                _ = is_stopped.wait_for(|is_stopped| *is_stopped) => Ok(None),
            }
        });
        if outcome.is_err() {
            self.is_stopped.send_replace(true);
        }
        outcome
    }
}

/// The time of a run. A shorter run scales the schedule of maintenance, and keeps the request rates.
#[derive(Clone, Copy)]
struct Clock {
    start: Instant,
    length: Duration,
}

impl Clock {
    /// The equivalent of `seconds` in a full run.
    fn scaled(self, seconds: u32) -> Duration {
        self.length.mul_f64(f64::from(seconds) / FULL_SECONDS)
    }

    fn now(self) -> Duration {
        self.start.elapsed()
    }

    async fn sleep_until(self, time: Duration) {
        tokio::time::sleep_until((self.start + time).into()).await;
    }

    /// How long an API server attaches new events to the same lease.
    fn lease_reuse(self) -> Duration {
        self.scaled(10)
    }

    /// Outlasts an attempt, so that a retry still finds the event that the attempt created.
    fn lease_ttl(self) -> Duration {
        self.scaled(60).max(endpoints::ATTEMPT_TIMEOUT + self.lease_reuse() + Duration::from_secs(3))
    }
}

fn join<T>(thread: ScopedJoinHandle<'_, anyhow::Result<T>>) -> anyhow::Result<T> {
    thread.join().map_err(|_| anyhow!("a thread of the load generator panicked"))?
}

/// Also the number of API servers.
const MEMBERS: usize = 3;
const LEADER: usize = 0;
const FULL_SECONDS: f64 = 300.0;
const SHORT_SECONDS: f64 = 3.0;
/// For the clients to connect and create their watches before the first request is due.
const CONNECT_TIME: Duration = Duration::from_millis(500);
