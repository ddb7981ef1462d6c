//! One client tries to take three members down while another one keeps working.
//!
//! Unlike the other scenarios this one is judged by [`criteria`], and runs once, without Go etcd.

pub(crate) mod criteria;
mod dataset;
mod loads;
mod memory;
mod offender;
mod outcomes;
mod scale;
mod top;
mod victim;

use std::net::{IpAddr, Ipv4Addr};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Context;
use proto::etcdserverpb::{StatusRequest, StatusResponse};
use tokio::task::spawn_blocking;
use tokio::time::{sleep_until, timeout};

use self::criteria::Measured;
pub(crate) use self::criteria::NAME;
use self::loads::{LOADS, Load};
use self::memory::Sampler;
use self::scale::{FULL, SHORT, Scale};
use self::top::Top;
use self::victim::Victim;
use crate::harness::client::Client;
use crate::harness::cluster;
use crate::harness::disk::wait_for_disk;
use crate::harness::figures::{ANONYMOUS_MIB, MIB};
use crate::harness::process::{anonymous_bytes, cpu_seconds};
use crate::harness::run::Run;
use crate::harness::server::{QUOTA, Server, Setting, THREE};
use crate::harness::target::runtime;

/// The name and the description of each load. The names are values of `--loads`.
pub(crate) fn all_loads() -> impl Iterator<Item = (&'static str, &'static str)> {
    LOADS.iter().map(|load| (load.name, load.about))
}

pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let scale = if run.extent.is_short { &SHORT } else { &FULL };
    let began = Instant::now();
    let mut cluster = Cluster::prepare(run, scale)?;
    let idle_mib = cluster.idle_bytes.iter().copied().fold(0.0, f64::max) / MIB;
    eprintln!("{NAME}: ready after {} s; idle at {idle_mib:.0} MiB", began.elapsed().as_secs());
    run.add("idle", ANONYMOUS_MIB, idle_mib);
    let chosen = &run.extent.loads;
    for (load, host) in LOADS.iter().zip(2..) {
        if !chosen.is_empty() && !chosen.iter().any(|name| name == load.name) {
            continue;
        }
        match cluster.measure(load, Ipv4Addr::new(127, 0, 0, host).into()) {
            Ok(measured) => measured.record(run, load.name),
            // The figures of the earlier loads are still saved.
            Err(error) => {
                run.misses.push(format!("{}: not measured, nor any later load: {error:#}", load.name));
                break;
            }
        }
    }
    Ok(())
}

struct Cluster {
    scale: &'static Scale,
    /// With the index of the member that it uses. `None` after a load that disturbed it.
    victim: Option<(Victim, usize)>,
    members: Vec<Server>,
    idle_bytes: Vec<f64>,
    budget_bytes: f64,
    top: Top,
}

impl Cluster {
    /// Writes the data, restarts the members and measures their idle memory.
    fn prepare(run: &Run<'_>, scale: &'static Scale) -> anyhow::Result<Cluster> {
        let mut program = run.program.clone();
        // Unlike the flag, this lets a version without a budget start.
        program.environment.push(("ETCD_MEMORY_BUDGET_BYTES", scale.budget_bytes));
        let setting = Setting { flags: &[QUOTA], ..THREE };
        let mut members = Server::start(&program, run.tools, &run.extent.dir, &setting)?;
        members.iter_mut().try_for_each(Server::wait_until_it_serves)?;
        eprintln!("{NAME}: writing the data");
        dataset::write(&members[cluster::leader(&members)?].target, scale)?;
        // Once the followers have applied and committed everything, a restart replays nothing.
        members.iter_mut().try_for_each(Server::wait_until_it_serves)?;
        let mut cluster = Cluster {
            scale,
            victim: None,
            members,
            idle_bytes: Vec::new(),
            budget_bytes: scale.budget_bytes.parse()?,
            top: Top::new(program.etcdctl()),
        };
        cluster.settle();
        wait_for_disk(run.extent)?;
        cluster.restart()?;
        sleep(scale.settle_max);
        cluster.idle_bytes =
            cluster.members.iter().map(|member| anonymous_bytes(member.pid()?)).collect::<Result<_, _>>()?;
        Ok(cluster)
    }

    fn measure(&mut self, load: &Load, source: IpAddr) -> anyhow::Result<Measured> {
        if self.needs_restart() {
            eprintln!("{NAME}: restarting the members, so that {} is judged on its own", load.name);
            self.restart()?;
        }
        let (victim, leader) = match self.victim.take() {
            Some(victim) => victim,
            None => {
                let leader = cluster::leader(&self.members)?;
                (Victim::start(self.members[leader].target.clone(), self.scale)?, leader)
            }
        };
        let target = self.members[leader].target.clone();
        let term_before = self.term()?;
        let growth_before_bytes = self.growth_bytes(leader).unwrap_or(0.0);
        let sampler = Sampler::start(&self.members)?;

        // The runtime is dropped with the statement, which closes the offender's connections.
        let (counts, mut listing) = runtime()?.block_on(async {
            let began = tokio::time::Instant::now();
            let work = (load.work)(self.scale)?;
            let length_max = self.scale.length * if work.repeats() { 1 } else { 2 };
            let mut offender = offender::start(work, &target.with_source(source));
            let _still_running = timeout(length_max, offender.finish()).await;
            sleep_until(began + self.scale.length * 2 / 5).await;
            loop {
                let (top, target) = (self.top.clone(), target.clone());
                let listing = spawn_blocking(move || top.find(&target, source)).await?;
                // On a slow machine, a short load has cost less than the victim did in top's whole window. So it continues.
                if listing.is_named || self.scale.checks_timing || began.elapsed() >= FULL.length {
                    return anyhow::Ok((offender.counts(), listing));
                }
                tokio::time::sleep(self.scale.length).await;
            }
        })?;
        let ended = Instant::now();
        self.settle();
        if !listing.is_named {
            listing = self.top.find(&target, source);
        }
        self.top.note_end(source);
        let observed = victim.take();
        let peaks = sampler.finish()?;

        let growths: Vec<f64> = peaks.iter().zip(&self.idle_bytes).map(|(peak, idle)| peak - idle).collect();
        let exit = |(member, peak): (&mut Server, &f64)| {
            let error = member.check_alive().err()?;
            Some(if *peak > memory::KILL_BYTES { "killed at 6 GB".to_owned() } else { error.to_string() })
        };
        let measured = Measured {
            budget_bytes: self.budget_bytes,
            checks_timing: self.scale.checks_timing,
            growth_before_bytes,
            growth_bytes: growths[leader],
            growth_bytes_max: growths.iter().copied().fold(f64::MIN, f64::max),
            exits: self.members.iter_mut().zip(&peaks).filter_map(exit).collect(),
            elections: self.term()?.saturating_sub(term_before),
            victim: observed.summary(ended),
            counts,
            listing,
        };
        if measured.elections == 0 && measured.victim.failed_reads + measured.victim.lost_leases == 0 {
            self.victim = Some((victim, leader));
        }
        Ok(measured)
    }

    /// `None` if the member has exited.
    fn growth_bytes(&self, member: usize) -> Option<f64> {
        Some(self.members[member].pid().and_then(anonymous_bytes).ok()? - self.idle_bytes[member])
    }

    /// Whether the previous load, which has then missed a criterion, left a member dead or above the budget.
    fn needs_restart(&self) -> bool {
        (0..self.members.len())
            .any(|member| self.growth_bytes(member).is_none_or(|bytes| bytes > self.budget_bytes))
    }

    fn restart(&mut self) -> anyhow::Result<()> {
        self.victim = None;
        self.members.iter_mut().try_for_each(Server::kill)?;
        self.members.iter_mut().try_for_each(Server::start_again)?;
        // The replay of a load's entries can exhaust the memory too.
        let sampler = Sampler::start(&self.members)?;
        self.members.iter_mut().try_for_each(Server::wait_until_it_serves)?;
        self.settle();
        sampler.finish().map(drop)
    }

    /// Waits until the members use little CPU, so that the work a load leaves behind counts for that load.
    fn settle(&self) {
        let used = || -> f64 {
            self.members.iter().filter_map(|member| member.pid().and_then(cpu_seconds).ok()).sum()
        };
        let began = Instant::now();
        while began.elapsed() < self.scale.settle_max {
            let before = used();
            sleep(SETTLE_STEP);
            if used() - before < IDLE_CPUS * SETTLE_STEP.as_secs_f64() {
                break;
            }
        }
    }

    /// The highest Raft term among the members that respond.
    fn term(&self) -> anyhow::Result<u64> {
        let ask = async |member: &Server| {
            let client = Client::connect(&member.target).await?;
            client.call::<StatusResponse>("etcdserverpb.Maintenance/Status", &StatusRequest {}).await
        };
        runtime()?.block_on(async {
            let mut term = None;
            for member in &self.members {
                if let Ok(Ok(status)) = timeout(STATUS_TIMEOUT, ask(member)).await {
                    term = term.max(Some(status.raft_term));
                }
            }
            term.context("no member responds to Status")
        })
    }
}

const SETTLE_STEP: Duration = Duration::from_millis(500);
/// What three members may use and count as idle; the victim's reads take a part of it.
const IDLE_CPUS: f64 = 0.3;
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
