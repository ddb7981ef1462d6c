//! Samples the members' CPU time, memory, writes and file sizes, across a restart.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::constants::LEADER;
use crate::harness::process::{
    Pid, anonymous_and_resident_bytes, cpu_seconds, raft_thread_seconds, written_bytes,
};
use crate::harness::server::Server;

pub(super) struct Meter {
    leader: Pid,
    files: Vec<PathBuf>,
    state: Mutex<State>,
    wanted: Notify,
    latest: watch::Sender<Option<Reading>>,
}

/// Counters are totals since the processes started.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub(super) time: Instant,
    pub(super) cpu_seconds: f64,
    pub(super) written_bytes: f64,
    pub(super) own_seconds: f64,
    pub(super) raft_seconds: Option<f64>,
    /// Of the largest backend file.
    pub(super) file_bytes: f64,
    /// Since the previous reading.
    pub(super) peaks: Peaks,
}

/// The highest values of any member.
#[derive(Clone, Copy, Default)]
pub(super) struct Peaks {
    pub(super) anonymous_bytes: f64,
    pub(super) resident_bytes: f64,
    pub(super) file_bytes: f64,
}

#[derive(Default)]
struct State {
    processes: Vec<Process>,
    peaks: Peaks,
}

struct Process {
    /// `None` once it has exited.
    pid: Option<Pid>,
    cpu_seconds: f64,
    written_bytes: f64,
}

impl Meter {
    pub(super) fn new(members: &[Server]) -> anyhow::Result<Meter> {
        let files = members.iter().map(|member| member.member_dir().join("snap/db")).collect();
        let meter = Meter {
            leader: members[LEADER].pid()?,
            files,
            state: Mutex::default(),
            wanted: Notify::new(),
            latest: watch::Sender::new(None),
        };
        for member in members {
            // Later samples ignore errors, because a member may be exiting.
            written_bytes(member.pid()?)?;
            meter.add(member.pid()?);
        }
        Ok(meter)
    }

    pub(super) fn add(&self, pid: Pid) {
        self.state.lock().processes.push(Process { pid: Some(pid), cpu_seconds: 0.0, written_bytes: 0.0 });
    }

    /// Keeps the final counters of a process that has exited and is not reaped yet.
    pub(super) fn retire(&self, pid: Pid) {
        self.sample();
        for process in &mut self.state.lock().processes {
            process.pid.take_if(|it| *it == pid);
        }
    }

    /// Samples until it is dropped, and takes the readings that [`Meter::read`] asks for.
    pub(super) async fn sample_forever(&self) -> anyhow::Result<()> {
        loop {
            match tokio::time::timeout(INTERVAL, self.wanted.notified()).await {
                Ok(()) => _ = self.latest.send_replace(Some(self.take_reading()?)),
                Err(_) => self.sample(),
            }
        }
    }

    /// Leaves the work to the sampling thread, because `/proc` and the file system can block.
    pub(super) async fn read(&self) -> anyhow::Result<Reading> {
        let mut latest = self.latest.subscribe();
        self.wanted.notify_one();
        latest.changed().await?;
        (*latest.borrow()).context("no reading was taken")
    }

    fn take_reading(&self) -> anyhow::Result<Reading> {
        self.sample();
        let mut state = self.state.lock();
        Ok(Reading {
            time: Instant::now(),
            cpu_seconds: state.processes.iter().map(|process| process.cpu_seconds).sum(),
            written_bytes: state.processes.iter().map(|process| process.written_bytes).sum(),
            own_seconds: cpu_seconds(Pid::own())?,
            raft_seconds: raft_thread_seconds(self.leader),
            file_bytes: self.file_bytes(),
            peaks: std::mem::take(&mut state.peaks),
        })
    }

    fn sample(&self) {
        let State { processes, peaks } = &mut *self.state.lock();
        for process in processes {
            let Some(pid) = process.pid else { continue };
            process.cpu_seconds = cpu_seconds(pid).unwrap_or(process.cpu_seconds);
            process.written_bytes = written_bytes(pid).unwrap_or(process.written_bytes);
            let (anonymous, resident) = anonymous_and_resident_bytes(pid).unwrap_or_default();
            peaks.anonymous_bytes = peaks.anonymous_bytes.max(anonymous);
            peaks.resident_bytes = peaks.resident_bytes.max(resident);
        }
        peaks.file_bytes = peaks.file_bytes.max(self.file_bytes());
    }

    fn file_bytes(&self) -> f64 {
        self.files.iter().filter_map(|file| Some(file.metadata().ok()?.len())).max().unwrap_or(0) as f64
    }
}

const INTERVAL: Duration = Duration::from_millis(50);
