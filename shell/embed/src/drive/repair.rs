//! Drives a [`Repair`] on the WAL thread, while the peer transport keeps running.

use crate::drive::lifecycle::RunningNode;
use crate::drive::raft_loop::RaftLoop;
use crate::running::Ended;
use node::{BootError, CarryOver, Failure, Input, Repair, RepairEvent, RepairStep};
use rafthttp::ToPeers;
use std::time::{Duration, Instant};
use vfs::Job;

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
    let (began, mut own_source) = (Instant::now(), "WAL");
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
            while let Some(event) = repair.poll_event() {
                if matches!(event, RepairEvent::PagesRewritten { .. }) {
                    own_source = "checksums";
                }
                log_event(&event);
            }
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
    let source = from.map_or_else(|| own_source.to_owned(), |peer| format!("member {peer}"));
    tracing::info!(source, took = ?began.elapsed(), "repaired the backend");
    Ok(node)
}

fn log_event(event: &RepairEvent) {
    match event {
        RepairEvent::Waiting { took, peers } => tracing::warn!(
            ?took,
            "connected-peers" = peers,
            "waiting for a snapshot to repair the backend; if none comes, run etcdctl member replace, or without a quorum restore a backup"
        ),
        RepairEvent::LacksRoom { dir, needed, free } => tracing::error!(
            dir = %dir.display(),
            "db-size-bytes" = needed,
            "free-bytes" = free,
            "the repair needs disk space for a second database; free some, such as member/corrupt, and it continues"
        ),
        RepairEvent::RebuildFailed(error) => {
            tracing::warn!(%error, "failed to rebuild the backend from the WAL; will retry once disk space is freed")
        }
        RepairEvent::InstallFailed(error) => {
            tracing::warn!(%error, "failed to install a received snapshot; free disk space, and the repair continues")
        }
        RepairEvent::PagesRewritten { pages } => {
            tracing::warn!(
                ?pages,
                "rewrote backend pages that had changed outside their data; no key was affected"
            )
        }
        _ => {}
    }
}
