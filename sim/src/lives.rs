//! Many lives of one member, one after the other on one disk, everything drawn from a seed.
//!
//! Each life has a pace, clients and limits of its own, and an end of its own: a stop in order, a kill, a power loss at
//! some moment of virtual time or at some disk operation, also inside the recovery, or a disk that fails or is full.
//! The next life begins on what is left, and must hold what was acknowledged in all lives before it.

use crate::cluster::rot::Counts;
use crate::crash::{Crash, Stop, guarded, is_one_line};
use crate::file_checks::check_files;
use crate::machine::Delay;
use crate::member::recover;
use crate::request_log::RequestLog;
use crate::session::{Digest, Session, Start};
use crate::shape::{Flags, Shape};
use crate::steps::{Step, resolve};
use stdx::prng::Prng;
use vfs::ErrorKind;
use vfs::mem::{Damage, MemDisk};

/// How a life ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// In order.
    Stop,
    /// Between two steps of the member.
    Crash(Crash),
    /// The power goes behind operation `op` of this life, wherever that is.
    PowerLossAt { op: u64, damage: Damage },
    /// Operation `op` fails; later the process is killed, or the power goes.
    Failure { op: u64, kind: ErrorKind, damage: Damage },
    /// There are only so many bytes; later the process is killed, or the power goes.
    FullDisk { bytes: u64, damage: Damage },
}

impl Fate {
    fn draw(rng: &mut Prng) -> Self {
        let damage = Damage::ALL[rng.below(Damage::ALL.len() as u64) as usize];
        // A recovery takes a hundred operations or more, a request a few.
        let most = [20, 150, 600, 3000][rng.below(4) as usize];
        let op = 1 + rng.below(most);
        match rng.below(13) {
            0 | 1 => Self::Stop,
            2 => Self::Crash(Crash::Kill),
            3 | 4 => Self::Crash(Crash::PowerLoss(damage)),
            5..8 => Self::PowerLossAt { op, damage },
            8..12 => {
                let kind = if rng.chance(1, 2) { ErrorKind::Other } else { ErrorKind::NoSpace };
                Self::Failure { op, kind, damage }
            }
            _ => Self::FullDisk { bytes: (1 + rng.below(100)) << 13, damage },
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Stop => "shutdowns",
            Self::Crash(Crash::Kill) => "kills",
            Self::Crash(Crash::PowerLoss(_)) => "power losses",
            Self::PowerLossAt { .. } => "power losses within a step",
            Self::Failure { kind: ErrorKind::NoSpace, .. } => "ENOSPC errors",
            Self::Failure { .. } => "I/O errors",
            Self::FullDisk { .. } => "full disks",
        }
    }

    /// Whether the disk has failed by now, so that the member may halt after an error of this `kind`.
    fn has_struck(self, disk: &MemDisk, kind: Option<ErrorKind>) -> bool {
        match self {
            Self::Stop | Self::Crash(_) => false,
            Self::PowerLossAt { op, .. } | Self::Failure { op, .. } => disk.op_count() >= op,
            Self::FullDisk { .. } => kind == Some(ErrorKind::NoSpace),
        }
    }

    fn prepare(self, disk: &MemDisk) {
        match self {
            Self::Stop | Self::Crash(_) => {}
            Self::PowerLossAt { op, .. } => disk.crash_after(op),
            Self::Failure { op, kind, .. } => disk.fail_at(op, kind),
            Self::FullDisk { bytes, .. } => disk.set_capacity(Some(bytes)),
        }
    }

    /// The last operation that counts, and what is left of the disk.
    fn strike(self, disk: &MemDisk, rng: &mut Prng) -> (u64, MemDisk) {
        let done = disk.op_count();
        match self {
            // All is durable, so it makes no difference.
            Self::Stop if rng.chance(1, 2) => (done, disk.kill()),
            Self::Stop => (done, disk.crash(Damage::LoseAll, rng)),
            Self::Crash(crash) => (done, crash.strike(disk, rng)),
            Self::PowerLossAt { op, damage } => (done.min(op), disk.crash(damage, rng)),
            // The next life builds on a page cache that has more than the disk.
            Self::Failure { .. } | Self::FullDisk { .. } if rng.chance(1, 2) => (done, disk.kill()),
            Self::Failure { damage, .. } | Self::FullDisk { damage, .. } => (done, disk.crash(damage, rng)),
        }
    }
}

/// What the lives of one seed were.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// How many there were.
    pub lives: u64,
    /// How many of them ended before clients could come.
    pub stillborn: u64,
    /// How often the member halted because of its disk.
    pub halts: u64,
    /// Requests answered.
    pub answers: u64,
    /// Disk operations.
    pub ops: u64,
    /// A hash over everything that happened: equal for equal seeds.
    pub digest: Digest,
}

/// A life that was not as it must be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("seed {seed}, life {life}: {what}")]
pub struct Failed {
    /// The seed.
    pub seed: u64,
    /// Which life, from 0.
    pub life: u64,
    /// What was wrong.
    pub what: String,
}

impl Failed {
    /// The command that does it again.
    pub fn replay(&self) -> String {
        format!("cargo xtask sim --seed {}", self.seed)
    }
}

/// Lives the lives of `seed`.
///
/// # Errors
/// The first thing that is wrong.
pub fn live(seed: u64) -> Result<Summary, Failed> {
    live_counting(seed).map(|(summary, _)| summary)
}

pub(crate) fn run(seed: u64) -> Result<Counts, String> {
    let (summary, mut counts) = live_counting(seed).map_err(|failed| failed.to_string())?;
    counts.extend([("lives", summary.lives), ("responses", summary.answers)]);
    Ok(counts)
}

/// As [`live`], with the faults that occurred.
fn live_counting(seed: u64) -> Result<(Summary, Counts), Failed> {
    let mut lives = Lives::new(seed);
    let count = 2 + lives.rng.below(8);
    let outcome = guarded(|| (0..count).try_for_each(|_| lives.live_one()).and_then(|()| lives.look_back()));
    outcome.map_err(|what| Failed { seed, life: lives.summary.lives, what })?;
    Ok((lives.summary, lives.counts))
}

struct Lives {
    seed: u64,
    rng: Prng,
    shape: Shape,
    disk: MemDisk,
    history: RequestLog<Step>,
    summary: Summary,
    counts: Counts,
}

impl Lives {
    fn new(seed: u64) -> Self {
        let mut rng = Prng::new(seed);
        let shape = Shape::draw(&mut rng);
        let (disk, history) = (MemDisk::new(), RequestLog::default());
        Self { seed, rng, shape, disk, history, summary: Summary::default(), counts: Counts::new() }
    }

    fn live_one(&mut self) -> Result<(), String> {
        self.vary();
        let fate = Fate::draw(&mut self.rng);
        let most = [20, 100, 400][self.rng.below(3) as usize];
        let requests = self.rng.below(most);
        let until = Delay { min_ns: 1_000_000, max_ns: 20_000_000_000 }.draw(&mut self.rng);
        check_files(&self.disk).map_err(|what| format!("on the disk as it was found: {what}"))?;
        fate.prepare(&self.disk);
        let start = Start { shape: &self.shape, life: self.summary.lives, seed: self.seed };
        let outcome = match Session::open(&self.disk, &start, &mut self.history) {
            Ok(mut session) => {
                let outcome = session.run(requests, until);
                self.summary.answers += session.answers();
                self.summary.digest.add(&format!("{:?}", session.digest()));
                match outcome {
                    Ok(()) if fate == Fate::Stop => session.stop().map(drop),
                    other => other,
                }
            }
            Err(stop) => {
                self.summary.stillborn += 1;
                Err(stop)
            }
        };
        self.summary.digest.add(&format!("{fate:?} {outcome:?}"));
        // A disk fault counts only if the member has met it.
        *self.counts.entry(fate.name()).or_default() +=
            u64::from(matches!(fate, Fate::Stop | Fate::Crash(_)) || outcome.is_err());
        *self.counts.entry("lives with a quota").or_default() += u64::from(self.shape.has_quota());
        match outcome {
            Ok(()) => {}
            Err(Stop::Halted(reason, kind)) if fate.has_struck(&self.disk, kind) && is_one_line(&reason) => {
                self.summary.halts += 1
            }
            Err(stop) => return Err(format!("with {fate:?} the member {stop}")),
        }
        self.bury(fate);
        Ok(())
    }

    /// Another pace and other clients for each life, now and then other flags. Whether there is a quota stays.
    fn vary(&mut self) {
        let new = Shape::draw(&mut self.rng);
        self.shape.pace = new.pace;
        self.shape.load = new.load;
        if self.rng.chance(1, 3) {
            self.shape.flags = Flags { quota_bytes: self.shape.flags.quota_bytes, ..new.flags };
        }
    }

    fn bury(&mut self, fate: Fate) {
        let (op, found) = fate.strike(&self.disk, &mut self.rng);
        self.summary.lives += 1;
        self.summary.ops += op;
        self.summary.digest.add(&format!("{}", found.digest()));
        found.set_capacity(None);
        self.disk = found;
        self.history = std::mem::take(&mut self.history).carried_over(op);
    }

    /// Two more starts at the end must find the same.
    fn look_back(&mut self) -> Result<(), String> {
        let first = recover(&self.disk, &self.shape, &mut self.rng)?;
        let resolved = resolve(&self.history.at(0), &first, self.shape.has_quota())?;
        first.verify(&resolved.model, u64::MAX)?;
        let left = self.disk.crash(Damage::LoseAll, &mut self.rng);
        let second = recover(&left, &self.shape, &mut self.rng)?;
        let loses_alarm = first.has_no_space_alarm() && !second.has_no_space_alarm();
        if first != second || loses_alarm {
            return Err(format!("a second recovery found {second:?}, the first one {first:?}"));
        }
        self.summary.digest.add(&format!("{first:?} {}", self.disk.digest()));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
