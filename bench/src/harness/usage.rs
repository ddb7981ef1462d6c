//! The resources that servers use, summed over them.

use crate::harness::process::{Pid, context_switches, cpu_seconds, written_bytes};

pub(crate) struct Usage {
    pub(crate) cpu_seconds: f64,
    /// CPU time of this process.
    pub(crate) own_seconds: f64,
    pub(crate) written_bytes: f64,
    pub(crate) switches: f64,
    /// From the servers' metrics, if they were read.
    pub(crate) wal_fsyncs: Option<f64>,
    /// CPU time of the leader's Raft thread, if it was read.
    pub(crate) raft_seconds: Option<f64>,
}

impl Usage {
    /// Since the processes started.
    pub(crate) fn of(servers: &[Pid]) -> anyhow::Result<Usage> {
        let sum = |figure: fn(Pid) -> anyhow::Result<f64>| {
            servers.iter().copied().map(figure).sum::<anyhow::Result<f64>>()
        };
        Ok(Usage {
            cpu_seconds: sum(cpu_seconds)?,
            own_seconds: cpu_seconds(Pid::own())?,
            written_bytes: sum(written_bytes)?,
            switches: sum(context_switches)?,
            wal_fsyncs: None,
            raft_seconds: None,
        })
    }

    pub(crate) fn since(&self, before: &Usage) -> Usage {
        Usage {
            cpu_seconds: self.cpu_seconds - before.cpu_seconds,
            own_seconds: self.own_seconds - before.own_seconds,
            written_bytes: self.written_bytes - before.written_bytes,
            switches: self.switches - before.switches,
            wal_fsyncs: None,
            raft_seconds: None,
        }
    }
}
