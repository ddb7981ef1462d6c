//! One program, measured once.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context;

use crate::harness::extent::{Extent, FULL_SECONDS};
use crate::harness::failure::Evidence;
use crate::harness::figures::{
    ANONYMOUS_MIB, Figures, MIB, OPERATIONS_PER_SECOND, P50, P99, RAFT_CPU, RSS_MIB,
};
use crate::harness::latencies::Latencies;
use crate::harness::pprof;
use crate::harness::process::{anonymous_bytes, keep_to, mapped_bytes, processors, raft_thread_seconds};
use crate::harness::scratch::Scratch;
use crate::harness::server::{ALONE, Program, Server, Setting};
use crate::harness::tools::Tools;
use crate::harness::usage::Usage;

/// What a scenario gets, and where it puts its figures.
pub(crate) struct Run<'a> {
    pub(crate) program: &'a Program,
    /// Writes the data sets that both sides of a pair open, whichever runs first.
    pub(crate) oxetcd: &'a Program,
    /// Whether this is the side of a pair that oxetcd is compared with.
    pub(crate) is_baseline: bool,
    pub(crate) extent: &'a Extent,
    pub(crate) tools: &'a Tools,
    /// For set-up that all runs of the scenario share.
    pub(crate) shared: &'a Scratch,
    /// Operations a second for the part at a fixed rate; `None` to leave it out.
    pub(crate) half_load: Option<f64>,
    /// What files with profiles of the server begin with, if they are wanted.
    pub(crate) profiles: Option<PathBuf>,
    pub(crate) figures: Figures,
    /// The criteria that were missed, in a scenario that has some.
    pub(crate) misses: Vec<String>,
}

impl<'a> Run<'a> {
    /// A run of the program under test, without half load or profiles.
    pub(crate) fn new(
        program: &'a Program,
        extent: &'a Extent,
        tools: &'a Tools,
        shared: &'a Scratch,
    ) -> Self {
        Run {
            program,
            oxetcd: program,
            is_baseline: false,
            extent,
            tools,
            shared,
            half_load: None,
            profiles: None,
            figures: Figures::default(),
            misses: Vec::new(),
        }
    }

    /// Returns the figures and the missed criteria. An error, or else the last miss, says where the server logs are kept.
    pub(crate) fn execute(
        mut self,
        name: &str,
        scenario: fn(&mut Run<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<(Figures, Vec<String>)> {
        let processors = processors()?;
        let evidence = Evidence::begin(&self.extent.dir)?;
        let outcome = scenario(&mut self);
        // A scenario may have pinned this thread, also if it has failed.
        keep_to(&processors)?;
        let subject = format!("measure {}", self.program.path.display());
        if outcome.is_ok() && self.misses.is_empty() {
            return Ok((self.figures, self.misses));
        }
        let error = outcome.as_ref().err().map(|error| format!("{error:#}"));
        let lines = [subject.clone()].into_iter().chain(error).chain(self.misses.iter().cloned());
        let figures = self.figures.lines().map(|line| format!("measured: {line}"));
        let errors = lines.chain(figures).collect::<Vec<_>>().join("\n");
        let kept = evidence.keep(&self.extent.results, name, &errors);
        outcome.with_context(|| format!("{subject} ({kept})"))?;
        if let Some(miss) = self.misses.last_mut() {
            *miss = format!("{miss} ({kept})");
        }
        Ok((self.figures, self.misses))
    }

    /// Starts the members of a new cluster and waits until all of them serve.
    pub(crate) fn start(&self, setting: &Setting) -> anyhow::Result<Vec<Server>> {
        let mut servers = Server::start(self.program, self.tools, &self.extent.dir, setting)?;
        servers.iter_mut().try_for_each(Server::wait_until_it_serves)?;
        Ok(servers)
    }

    /// Starts one server and waits until it serves.
    pub(crate) fn start_one(&self) -> anyhow::Result<Server> {
        self.start(&ALONE)?.pop().context("one was started")
    }

    /// The length of a measurement.
    pub(crate) fn length(&self) -> Duration {
        Duration::from_secs_f64(self.extent.seconds)
    }

    /// How long things are left alone, for so many seconds in a full run.
    pub(crate) fn rest(&self, seconds: f64) -> Duration {
        Duration::from_secs_f64(seconds * (self.extent.seconds / FULL_SECONDS).min(1.0))
    }

    /// Adds a figure of a part of the scenario, which may be empty.
    pub(crate) fn add(&mut self, part: &str, name: &str, value: f64) {
        let separator = if part.is_empty() { "" } else { ": " };
        self.figures.add(format!("{part}{separator}{name}"), value);
    }

    /// Notes a miss if a figure of oxetcd is above its target. A smoke test has none.
    pub(crate) fn require_at_most(&mut self, figure: &str, target: f64) -> anyhow::Result<()> {
        let value = self.figures.get(figure).with_context(|| format!("{figure:?} was not measured"))?;
        if value > target && !self.is_baseline && !self.extent.is_short {
            self.misses.push(format!("{figure}: {value:.3} is above {target:.3}"));
        }
        Ok(())
    }

    /// Adds the milliseconds since `began`.
    pub(crate) fn add_elapsed(&mut self, name: &str, began: Instant) {
        self.add("", name, began.elapsed().as_secs_f64() * 1000.0);
    }

    /// Adds nothing if there was no call.
    pub(crate) fn add_latencies(&mut self, part: &str, latencies: &Latencies) {
        if latencies.calls() == 0 {
            return;
        }
        for (name, one_in) in [(P50, 2), (P99, 100), ("p99.9, ms", 1000)] {
            self.add(part, name, latencies.exceeded_by_ms(one_in));
        }
        self.add(part, "max, ms", latencies.longest_ms());
    }

    pub(crate) fn add_memory(&mut self, part: &str, server: &Server) -> anyhow::Result<()> {
        let pid = server.pid()?;
        let (anonymous, mapped) = (anonymous_bytes(pid)? / MIB, mapped_bytes(pid)? / MIB);
        self.add(part, ANONYMOUS_MIB, anonymous);
        self.add(part, "mapped memory, MiB", mapped);
        self.add(part, RSS_MIB, anonymous + mapped);
        Ok(())
    }

    /// Adds what `work` costs this process and each of the servers per operation. It returns how many there were, and
    /// what is returned here.
    pub(crate) async fn metered<T>(
        &mut self,
        part: &str,
        servers: &[Server],
        work: impl AsyncFnOnce() -> anyhow::Result<(usize, T)>,
    ) -> anyhow::Result<T> {
        let timed = async || {
            let begin = Instant::now();
            Ok((work().await?, begin.elapsed().as_secs_f64()))
        };
        let (usage, ((operations, result), seconds)) = self.usage_of(part, servers, timed).await?;
        self.add(part, OPERATIONS_PER_SECOND, operations as f64 / seconds);
        self.add_costs(part, &usage, operations * servers.len());
        self.add_raft_cost(part, &usage, operations);
        self.add(part, "load generator CPU, us per operation", usage.own_seconds * 1e6 / operations as f64);
        Ok(result)
    }

    /// Adds the costs of an operation, summed over the members.
    pub(crate) fn add_cluster_costs(&mut self, usage: &Usage, operations: usize) {
        self.add_costs("all members", usage, operations);
        self.add_raft_cost("", usage, operations);
    }

    fn add_raft_cost(&mut self, part: &str, usage: &Usage, operations: usize) {
        if let Some(seconds) = usage.raft_seconds {
            self.add(part, RAFT_CPU, seconds * 1e6 / operations as f64);
        }
    }

    pub(crate) fn add_costs(&mut self, part: &str, usage: &Usage, operations: usize) {
        let operations = operations as f64;
        self.add(part, "server CPU, us per operation", usage.cpu_seconds * 1e6 / operations);
        self.add(part, "bytes written per operation", usage.written_bytes / operations);
        self.add(part, "context switches per operation", usage.switches / operations);
        if let Some(fsyncs) = usage.wal_fsyncs {
            self.add(part, "WAL fsyncs per operation", fsyncs / operations);
        }
    }

    /// What the servers use during `work`. Profiles the leader if that is wanted.
    pub(crate) async fn usage_of<T>(
        &self,
        part: &str,
        servers: &[Server],
        work: impl AsyncFnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<(Usage, T)> {
        let mut leader = &servers[0];
        for server in &servers[1..] {
            if server.metric("etcd_server_is_leader").await? == 1.0 {
                leader = server;
            }
        }
        let mut profiling = None;
        if let Some(prefix) = &self.profiles {
            let mut prefix = prefix.clone().into_os_string();
            if !part.is_empty() {
                prefix.push(format!("-{}", part.replace(' ', "-")));
            }
            profiling = Some(pprof::begin(&leader.target, prefix.into(), self.length()).await?);
        }
        let syncs_before = log_syncs(servers).await?;
        let pids = servers.iter().map(Server::pid).collect::<anyhow::Result<Vec<_>>>()?;
        let raft_before = raft_thread_seconds(leader.pid()?);
        let before = Usage::of(&pids)?;
        let result = work().await?;
        let usage = Usage::of(&pids)?.since(&before);
        let raft_seconds =
            raft_thread_seconds(leader.pid()?).zip(raft_before).map(|(now, before)| now - before);
        let syncs = log_syncs(servers).await? - syncs_before;
        if let Some(profiling) = profiling {
            profiling.join().map_err(|_| anyhow::anyhow!("a profile cannot be made"))??;
        }
        Ok((Usage { wal_fsyncs: Some(syncs), raft_seconds, ..usage }, result))
    }
}

/// How often servers have synced their logs, as they count it.
async fn log_syncs(servers: &[Server]) -> anyhow::Result<f64> {
    let mut syncs = 0.0;
    for server in servers {
        syncs += server.metric("etcd_disk_wal_fsync_duration_seconds_count").await?;
    }
    Ok(syncs)
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;
    use clap::Parser;

    use super::*;
    use crate::harness::failure::{DIRECTORY, REQUESTS_MAX, note_request};
    use crate::harness::server::THREE;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        extent: Extent,
        #[command(flatten)]
        tools: Tools,
    }

    /// Starts three members that log their flags and exit, and notes failed requests.
    fn work(run: &mut Run<'_>) -> anyhow::Result<()> {
        for mut member in Server::start(run.program, run.tools, &run.extent.dir, &THREE)? {
            while member.check_alive().is_ok() {
                std::thread::yield_now();
            }
        }
        (0..1000).for_each(|number| note_request("Put: status 14: lost".into(), format!("put {number}")));
        Ok(())
    }

    /// The contents of the files in the directory that the run's failure names; `None` if nothing was kept.
    fn kept(work: fn(&mut Run<'_>) -> anyhow::Result<()>) -> Option<Vec<String>> {
        let scratch =
            Scratch::create(&std::env::temp_dir(), &format!("test-{}", std::process::id())).unwrap();
        let dir = scratch.path().to_str().unwrap();
        let flags = Flags::parse_from(["test", "--dir", dir, "--results", dir]);
        let program = Program::new("echo".as_ref());
        let run = Run::new(&program, &flags.extent, &flags.tools, &scratch);
        let outcome = run.execute("test", work);
        let message = outcome.map_or_else(|error| format!("{error:#}"), |(_, misses)| misses.concat());
        let directory = std::fs::read_dir(scratch.path().join(DIRECTORY)).ok()?.next()?.unwrap().path();
        assert!(message.contains(directory.to_str().unwrap()), "{message}");
        let mut files: Vec<_> = std::fs::read_dir(directory).unwrap().map(|it| it.unwrap().path()).collect();
        files.sort();
        Some(files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect())
    }

    #[test]
    fn a_failed_run_keeps_its_errors_and_server_logs() {
        assert_eq!(kept(work), None);
        let failed = kept(|run| work(run).and(Err(anyhow!("cause").context("effect"))));
        let missed = kept(|run| work(run).map(|()| run.misses.push("too slow".into())));
        for (files, error) in [(failed, "effect: cause"), (missed, "too slow")] {
            let [errors, requests, logs @ ..] = &files.unwrap()[..] else { panic!("too few files") };
            assert!(errors.contains(error), "{errors}");
            assert!(requests.contains("1000 times: Put: status 14: lost\n"), "{requests}");
            assert!(requests.contains("Z put 0\n") && requests.contains("Z put 999\n"), "{requests}");
            assert_eq!(requests.matches("Z put ").count(), REQUESTS_MAX);
            assert_eq!(
                logs.iter().map(|log| &log[..9]).collect::<Vec<_>>(),
                ["--name m0", "--name m1", "--name m2"]
            );
        }
    }
}
