//! The part of a WAL job that a driver runs on another thread (contract C12).

use crate::member::durability::log::Done;
use vfs::{Effect, Job, Step};

/// A WAL job, up to and including one fsync, rename or lock, with the reads and writes before and after it.
///
/// The driver calls [`WalTurn::begin`], performs the effect if there is one, passes its result to [`WalTurn::resume`], and
/// returns the turn in [`crate::Input::WalTurn`]. Each of these steps may wait for the disk. The turn holds the WAL's
/// files and their locks.
pub struct WalTurn(Box<SteppedJob>);

struct SteppedJob {
    job: Job<Done>,
    stop: Stop,
    /// The effect is left to the next turn.
    only_writes: bool,
    has_synced: bool,
}

/// Where the job stands.
enum Stop {
    /// It has not begun, or has yielded.
    Ready,
    /// It needs this effect.
    Wants(Effect),
    /// The driver performs its effect.
    Waits {
        is_fsync: bool,
    },
    FsyncFailed(vfs::Error),
    Done(Done),
}

/// How a turn has ended.
pub(super) enum TurnEnd {
    /// The job needs an effect, or has yielded.
    Unfinished(WalTurn),
    /// The contents of the WAL are unknown, and the job must not go on.
    FsyncFailed(WalTurn, vfs::Error),
    Done(Done),
}

impl WalTurn {
    pub(super) fn new(job: Job<Done>) -> Self {
        Self(Box::new(SteppedJob { job, stop: Stop::Ready, only_writes: false, has_synced: false }))
    }

    /// Makes the turn end before its effect.
    pub(super) fn only_write(&mut self) {
        self.0.only_writes = true;
    }

    /// Runs the job up to the effect that the driver is to perform; `None` if the turn is over without one.
    pub fn begin(&mut self) -> Option<Effect> {
        let turn = &mut self.0;
        if matches!(turn.stop, Stop::Ready) {
            turn.step(Ok(()));
        }
        let is_held_back = std::mem::take(&mut turn.only_writes);
        match std::mem::replace(&mut turn.stop, Stop::Ready) {
            Stop::Wants(effect) if !is_held_back => {
                turn.stop =
                    Stop::Waits { is_fsync: matches!(effect, Effect::SyncData(_) | Effect::SyncDir(_)) };
                Some(effect)
            }
            stop => {
                turn.stop = stop;
                None
            }
        }
    }

    /// Runs the job from the result of its effect up to the next one.
    ///
    /// # Panics
    /// Unless [`WalTurn::begin`] has returned an effect.
    pub fn resume(&mut self, result: vfs::Result<()>) {
        let turn = &mut self.0;
        let Stop::Waits { is_fsync } = turn.stop else { panic!("a turn is resumed once, after its effect") };
        turn.has_synced = is_fsync;
        match result {
            Err(error) if is_fsync => turn.stop = Stop::FsyncFailed(error),
            // A failed rename or lock has not happened, and the job knows what that means.
            result => turn.step(result),
        }
    }

    /// Runs the whole turn on this thread.
    pub fn run(&mut self, disk: &dyn vfs::Disk) {
        if let Some(effect) = self.begin() {
            let result = effect.perform(disk);
            // The effect keeps the file open, and with it a lock that the job may take again.
            drop(effect);
            self.resume(result);
        }
    }

    /// Whether the turn has included an fsync.
    pub fn has_synced(&self) -> bool {
        self.0.has_synced
    }

    pub(super) fn end(mut self) -> TurnEnd {
        let turn = &mut self.0;
        turn.has_synced = false;
        match std::mem::replace(&mut turn.stop, Stop::Ready) {
            Stop::Ready => TurnEnd::Unfinished(self),
            Stop::Wants(effect) => {
                turn.stop = Stop::Wants(effect);
                TurnEnd::Unfinished(self)
            }
            Stop::Waits { .. } => panic!("a turn is returned with the result of its effect"),
            Stop::FsyncFailed(error) => TurnEnd::FsyncFailed(self, error),
            Stop::Done(done) => TurnEnd::Done(done),
        }
    }
}

impl SteppedJob {
    fn step(&mut self, resume: vfs::Result<()>) {
        self.stop = match self.job.step(resume) {
            Step::Perform(effect) => Stop::Wants(effect),
            Step::Yield => Stop::Ready,
            Step::Done(done) => Stop::Done(done),
        };
    }
}

impl std::fmt::Debug for WalTurn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("WalTurn")
    }
}
