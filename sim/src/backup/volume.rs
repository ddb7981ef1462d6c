//! The disk of a standby, which loses power at any operation, and the member's boots on it.

use crate::machine::{Driving, Machine, Pace, recover};
use node::{BootInfo, Output, Runtime};
use stdx::Instant;
use stdx::prng::Prng;
use vfs::mem::{Damage, MemDisk};

/// Why a standby does not go on.
pub(crate) enum Stop {
    /// A power loss explains it.
    Failed(String),
    /// Nothing does.
    Wrong(String),
}

impl<T: std::fmt::Display> From<T> for Stop {
    fn from(what: T) -> Self {
        Self::Failed(what.to_string())
    }
}

pub(crate) struct Volume {
    pub rng: Prng,
    pub disk: MemDisk,
    pub power_losses: u64,
    /// The disk operation after which the power fails.
    pub fails_after: Option<u64>,
}

impl Volume {
    pub fn new(seed: u64) -> Self {
        Self { rng: Prng::new(seed), disk: MemDisk::new(), power_losses: 0, fails_after: None }
    }

    /// The power fails within the next `operations` of the disk.
    pub fn doom(&mut self, operations: u64) {
        let op = *self.fails_after.get_or_insert(self.disk.op_count() + self.rng.below(operations));
        self.disk.crash_after(op);
    }

    pub fn lose_power(&mut self) {
        let damage = Damage::ALL[self.rng.below(Damage::ALL.len() as u64) as usize];
        self.disk = self.disk.crash(damage, &mut self.rng);
        (self.fails_after, self.power_losses) = (None, self.power_losses + 1);
    }

    /// `None` if the power has failed meanwhile.
    pub fn judge<T>(&self, outcome: Result<T, Stop>) -> Result<Option<T>, String> {
        match outcome {
            Err(Stop::Wrong(what)) => Err(what),
            _ if self.fails_after.is_some_and(|op| self.disk.op_count() > op) => Ok(None),
            Err(Stop::Failed(what)) => Err(format!("the standby fails: {what}")),
            Ok(value) => Ok(Some(value)),
        }
    }

    /// Also after the member has ended to install a base.
    pub fn boot(&mut self, mut runtime: Runtime, pace: Pace, now: u64) -> Result<(Machine, BootInfo), Stop> {
        loop {
            if let Some(writer) = runtime.take_writer() {
                let driving = Driving { pace, rng: Prng::new(self.rng.next_u64()) };
                let info = runtime.info().clone();
                return Ok((Machine::drive(&self.disk, runtime, writer, driving, now), info));
            }
            match runtime.poll(Instant::from_nanos(now)).ok_or("it does not boot")? {
                Output::Recover(_) => runtime = recover(&self.disk, runtime, now, now / 1_000_000),
                Output::End(end) => return Err(format!("{end:?}").into()),
                _ => {}
            }
        }
    }
}
