//! The modes that run seed after seed, and what a sweep over their seeds adds up to.

use crate::cluster::api::{self, stateful_set, switchover};
use crate::cluster::rot::Counts;
use crate::cluster::{self, emptied, history, liveness, rejoin, rot};
use crate::{backup, excuses, lives};
use std::sync::atomic::AtomicBool;

/// Makes clusters print their plan, faults and messages.
pub static TRACE: AtomicBool = AtomicBool::new(false);

pub(crate) fn trace(now: u64, line: impl FnOnce() -> String) {
    if TRACE.load(std::sync::atomic::Ordering::Relaxed) {
        println!("{:10.3} {}", now as f64 / 1e6, line());
    }
}

/// A mode of `cargo xtask sim`.
pub struct Mode {
    /// Its flag, without the dashes; empty for a single member.
    pub flag: &'static str,
    /// What it runs.
    pub help: &'static str,
    /// CI runs the seeds from 1 to this one.
    pub ci_seeds: u64,
    /// CI runs these too: they have a rare situation that the others lack, or have found a fault.
    pub further_seeds: &'static [u64],
    /// Runs a seed, and returns what occurred or the first broken invariant.
    pub run: Run,
}

type Run = fn(u64) -> Result<Counts, String>;

const fn mode(flag: &'static str, ci_seeds: u64, run: Run, help: &'static str) -> Mode {
    Mode { flag, help, ci_seeds, further_seeds: &[], run }
}

impl Mode {
    const fn and(self, further_seeds: &'static [u64]) -> Self {
        Self { further_seeds, ..self }
    }
}

/// All of them.
pub const MODES: &[Mode] =
    &[
        mode("", 250, lives::run, ""),
        mode("cluster", 700, cluster::run_any, "Clusters with any settings, workload and faults"),
        mode("api", 120, api::run_counting, "Clusters whose clients use every RPC, with auth enabled"),
        mode("rot", 100, rot::run, "Clusters whose backends rot and are repaired"),
        mode("history", 100, history::run, "Clusters whose members are all restored to old copies").and(&[
            115,
            127,
            292,
            853,
            2_000_035,
            1_149_789_195,
            92_000_651,
            92_002_368,
            92_003_729,
            95_001_928,
            95_001_979,
            99_001_761,
            99_004_312,
            140_001_486,
            140_002_967,
            170_006_121,
        ]),
        mode("rejoin", 100, rejoin::run, "Clusters whose members lose their WAL and replace themselves"),
        mode("emptied", 200, emptied::run, "Clusters whose members are wiped and return under their IDs")
            .and(&[260, 97_000_761, 97_005_853, 120_012_006, 130_000_567]),
        mode("liveness", 131, liveness::run, "Clusters whose faults stay, compared with plain Raft"),
        mode("backup", 40, backup::run, "Restores after wrong clocks, clones and faults of the target"),
        mode("standby", 190, backup::site_loss::run, "Standbys through faults and the loss of their primary"),
        mode("switchover", 45, switch_over, "Switchovers under load and faults, with a distant target")
            .and(&[53, 55, 64, 65, 76, 82, 89, 96, 117]),
        mode("stateful-set", 33, stateful_set::run, "Members that follow a StatefulSet"),
    ];

fn switch_over(seed: u64) -> Result<Counts, String> {
    switchover::run(seed).map(|summary| summary.counts)
}

/// The sum of many runs.
#[derive(Default)]
pub struct Sweep {
    pub(crate) counts: Counts,
    seeds: u64,
    excused: Vec<u64>,
}

impl Sweep {
    /// Adds the run of `seed`.
    pub fn add(&mut self, seed: u64, counts: Counts) {
        self.seeds += 1;
        self.excused.extend(excuses::ALL.iter().any(|it| counts.contains_key(it.name)).then_some(seed));
        counts.into_iter().for_each(|(what, count)| *self.counts.entry(what).or_default() += count);
    }

    /// Judges the shares of excused seeds and of refused restores. The replay of a single seed is no sweep.
    ///
    /// # Errors
    /// If one is too large.
    pub fn check(&self) -> Result<(), String> {
        let (percent, excused) = (excuses::PERCENT_MAX, &self.excused);
        if self.seeds > 1 && 100 * excused.len() as u64 > percent * self.seeds {
            return Err(format!("over {percent}% of the seeds are excused: {excused:?}"));
        }
        backup::refusals::check(&self.counts)
    }
}

impl std::fmt::Display for Sweep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut counts = self.counts.clone();
        for excuse in excuses::ALL {
            if let Some(count) = counts.remove(excuse.name) {
                writeln!(f, "{count} {}: {}", excuse.name, excuse.reason)?;
            }
        }
        write!(f, "{} seeds, {} excused", self.seeds, self.excused.len())?;
        if let Some(seed) = self.excused.first() {
            write!(f, " (first {seed})")?;
        }
        counts.iter().try_for_each(|(what, count)| write!(f, ", {count} {what}"))
    }
}
