//! Drives a [`Repair`] on the WAL thread, while the peer transport keeps running.

use crate::drive::lifecycle::RunningNode;
use crate::drive::raft_loop::RaftLoop;
use crate::running::Ended;
use node::{BootError, CarryOver, Failure, Input, Repair, RepairStep};
use rafthttp::ToPeers;
use std::time::{Duration, Instant};
use vfs::Job;

/// Between two log lines of a repair that has not ended.
const REMINDER: Duration = Duration::from_secs(10);

/// The error names file and page.
pub(crate) fn log_corruption(error: &dyn std::fmt::Display) {
    tracing::error!(%error, "detected backend corruption");
}

/// Repairs the backend of a member that has ended because of `cause`, and boots it again.
pub(crate) fn replace(
    raft_loop: &mut RaftLoop,
    node: RunningNode,
    cause: BootError,
) -> Result<RunningNode, Ended> {
    raft_loop.quarantine(&cause);
    raft_loop.forget_boot();
    let carry_over = node.end();
    let repair = raft_loop
        .driver
        .factory
        .open_repair(cause, false)
        .map_err(|error| Ended::Failed(error.to_string()))?;
    run(raft_loop, repair, carry_over)
}

/// Finishes `repair`, and boots the member.
pub(crate) fn run(
    raft_loop: &mut RaftLoop,
    mut repair: Box<Repair>,
    carry_over: CarryOver,
) -> Result<RunningNode, Ended> {
    let (member, disk) = (raft_loop.driver.member.clone(), raft_loop.driver.factory.disk.clone());
    let tick = Duration::from_nanos(raft_loop.driver.factory.config.timing.tick_ns);
    let (began, mut reminders) = (Instant::now(), 1);
    let mut inputs = vec![Input::Connections(raft_loop.connections.clone())];
    let from = 'repair: loop {
        for input in inputs.drain(..).chain([Input::Wake]) {
            if matches!(input, Input::Removed) {
                return Err(Ended::Removed);
            }
            let job =
                Job::new(async move |cx| (repair.step(&cx, input, os::clock::monotonic_ns()).await, repair));
            let step;
            (step, repair) = vfs::drive(&*disk, job);
            match step.map_err(|error| Ended::Failed(error.to_string()))? {
                RepairStep::Repaired { from } => break 'repair from,
                RepairStep::Send(messages) if !messages.is_empty() => {
                    drop(raft_loop.driver.peers.push(ToPeers::Send(messages)))
                }
                _ => {}
            }
        }
        if raft_loop.is_stopping {
            return Err(Ended::Stopped);
        }
        if began.elapsed() > reminders * REMINDER {
            reminders += 1;
            tracing::warn!(
                took = ?began.elapsed(),
                "connected-peers" = raft_loop.connections.len(),
                "waiting for a snapshot to repair the backend; if none comes, run etcdctl member replace, or without a quorum restore a backup"
            );
        }
        // A failure is that of the old backend's writer, unless it is a panic.
        raft_loop.take_inputs(tick, |input| inputs.push(input));
        if let Some(panic) = unwind::Scope::current().failure() {
            return Err(Ended::Failed(panic));
        }
        raft_loop.refuse_all(&Failure::NoLeader);
    };
    drop(repair);
    let node = raft_loop.driver.factory.renew(carry_over, &member).map_err(Ended::Failed)?;
    member.stats.repair.repaired.add(1);
    let source = from.map_or_else(|| "WAL".to_owned(), |peer| format!("member {peer}"));
    tracing::info!(source, took = ?began.elapsed(), "repaired the backend");
    Ok(node)
}
