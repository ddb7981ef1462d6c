//! Samples the members' anonymous memory, and kills a member before it exhausts the machine's.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::anyhow;

use crate::harness::process::anonymous_bytes;
use crate::harness::server::Server;

pub(super) const KILL_BYTES: f64 = 6e9;
const INTERVAL: Duration = Duration::from_millis(4);

/// Stops when it is dropped.
pub(super) struct Sampler {
    running: Sender<()>,
    thread: JoinHandle<Vec<f64>>,
}

impl Sampler {
    pub(super) fn start(members: &[Server]) -> anyhow::Result<Sampler> {
        let pids = members.iter().map(Server::pid).collect::<anyhow::Result<Vec<_>>>()?;
        let (running, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut peaks = vec![0.0_f64; pids.len()];
            loop {
                for (pid, peak) in pids.iter().zip(&mut peaks) {
                    // A member that has exited has no figure; the caller notices the exit.
                    let bytes = anonymous_bytes(*pid).unwrap_or(0.0);
                    *peak = peak.max(bytes);
                    if bytes > KILL_BYTES {
                        let _has_exited = pid.kill();
                    }
                }
                if stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return peaks;
                }
            }
        });
        Ok(Sampler { running, thread })
    }

    /// The peak of each member, in bytes.
    pub(super) fn finish(self) -> anyhow::Result<Vec<f64>> {
        drop(self.running);
        self.thread.join().map_err(|_| anyhow!("the memory sampler panicked"))
    }
}
