//! The blocking work between two boots, on the WAL thread: installs, repairs and fences. The peer transport keeps running meanwhile.

use crate::driver::fail_points::reach;
use crate::driver::raft_loop::RaftLoop;
use crate::driver::report::node_log;
use node::{Recovery, Runtime};
use os::clock::{monotonic, wall_ms};
use std::time::Instant;
use vfs::Job;

/// Performs [`node::Output::Recover`].
pub(crate) fn perform(recovery: Recovery, raft_loop: &mut RaftLoop, runtime: Runtime) -> Runtime {
    if recovery == Recovery::Install { install(raft_loop, runtime) } else { recover(raft_loop, runtime) }
}

fn recover(raft_loop: &RaftLoop, mut runtime: Runtime) -> Runtime {
    let job = Job::new(async move |cx| {
        runtime.recover(&cx.with_workers(os::workers()), monotonic(), wall_ms()).await;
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
