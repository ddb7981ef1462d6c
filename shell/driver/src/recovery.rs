//! Drives the runtime on the WAL thread while it has no running member: installs, repairs and fences. The peer transport
//! keeps running meanwhile.

use crate::Ended;
use crate::fail_points::reach;
use crate::lifecycle::Workers;
use crate::raft_loop::{Notice, RaftLoop};
use crate::report::node_log;
use node::{Action, End, Output, Recovery, Runtime};
use os::clock::{monotonic_ns, wall_ms};
use rafthttp::ToPeers;
use std::time::{Duration, Instant};
use vfs::Job;

/// Returns once a member has booted and its threads run.
pub(crate) fn until_booted(
    raft_loop: &mut RaftLoop,
    mut runtime: Runtime,
) -> Result<(Runtime, Workers), Ended> {
    let mut wake_at = 0;
    loop {
        while let Some(action) = runtime.poll(monotonic_ns()) {
            raft_loop.log_events(&mut runtime, Instant::now());
            let driver = &raft_loop.driver;
            match action {
                Action::Booted(writer, info) => {
                    tracing::info!("current-rev" = info.revision, "kvstore restored");
                    let workers = Workers::start(driver, &runtime, *writer);
                    let workers =
                        workers.map_err(|error| Ended::Failed(format!("cannot start a thread: {error}")))?;
                    return Ok((runtime, workers));
                }
                Action::Recover(Recovery::Install) => runtime = install(raft_loop, runtime),
                Action::Recover(_) => runtime = recover(raft_loop, runtime),
                Action::Standing(standing) => raft_loop.set_standing(standing),
                Action::Output(Output::Send(messages)) => drop(driver.peers.push(ToPeers::Send(messages))),
                Action::Output(Output::Replies(replies)) => raft_loop.deliver(replies),
                Action::Output(Output::WakeAt(at)) => wake_at = at,
                Action::End(End::StillFenced(error)) => {
                    let reason = error.to_string();
                    drop(driver.notices.send(Notice::Fence(Err(error))));
                    return Err(Ended::Failed(reason));
                }
                Action::End(end) => return Err(ended(end)),
                _ => unreachable!("only a running member asks for more"),
            }
        }
        // Another thread has panicked or hit a fatal error.
        if let Some(panic) =
            raft_loop.take_inputs(Duration::from_nanos(wake_at.saturating_sub(monotonic_ns())), &mut runtime)
        {
            return Err(Ended::Failed(panic));
        }
    }
}

/// Converts the runtime's reason for stopping to the public type.
pub(crate) fn ended(end: End) -> Ended {
    match end {
        End::Stopped => Ended::Stopped,
        End::Removed => Ended::Removed,
        End::Fenced(reason) | End::Failed(reason) => Ended::Failed(reason),
        end => Ended::Failed(format!("{end:?}")),
    }
}

fn recover(raft_loop: &RaftLoop, mut runtime: Runtime) -> Runtime {
    let job = Job::new(async move |cx| {
        runtime.recover(&cx.with_workers(os::workers()), monotonic_ns(), wall_ms()).await;
        runtime
    });
    let _task = os::progress::Task::of_this_thread();
    vfs::drive(&*raft_loop.driver.workers.disk, job)
}

/// [`recover`] with etcd's log lines, metric and fail points.
fn install(raft_loop: &mut RaftLoop, runtime: Runtime) -> Runtime {
    let member = raft_loop.driver.member.clone();
    node_log::snapshot_install(&raft_loop.install, "applying snapshot");
    reach("raftAfterSaveSnap");
    reach("raftBeforeApplySnap");
    member.stats.member.snapshots_in_progress.set(1);
    let began = Instant::now();
    reach("applyBeforeOpenSnapshot");
    let runtime = super::heap_thread::while_purging(|| recover(raft_loop, runtime));
    if runtime.member().is_some() {
        tracing::info!("applySnapshot: opened snapshot backend");
        reach("applyAfterOpenSnapshot");
        node_log::snapshot_install(&raft_loop.install, "applied snapshot");
        if began.elapsed() >= member.limits.request_timeout {
            raft_loop.refuse_queued();
        }
        reach("raftAfterApplySnap");
        reach("raftAfterWALRelease");
    }
    member.stats.member.snapshots_in_progress.set(0);
    runtime
}
