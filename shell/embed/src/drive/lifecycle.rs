//! The member from one boot to the next: a snapshot from the leader makes it begin anew (decision 7).

use crate::drive::backend_thread::{self, BackendQueue};
use crate::drive::scrub_thread::ScrubThread;
use crate::embedded::Extensions;
use crate::fail_points::reach;
use crate::report::backend_log::BackendLog;
use node::{BootConfig, BootError, Booted, CarryOver, Repair};
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use v3rpc::{Member, Memory, ToNode};
use vfs::{Disk, Job};

/// What every boot of a member needs.
pub(crate) struct NodeFactory {
    pub config: BootConfig,
    pub disk: Arc<dyn Disk>,
    /// Rest between two batches of a compaction.
    pub compaction_pause: Duration,
    pub extensions: Extensions,
}

/// A data directory as the process finds it.
pub(crate) enum Opened {
    Sound(Box<Booted>),
    Corrupt(Box<CarryOver>, Box<Repair>),
}

impl Opened {
    pub fn info_and_memory(&self) -> (node::BootInfo, Memory) {
        match self {
            Self::Sound(booted) => (booted.info.clone(), Memory::of(&booted.member)),
            Self::Corrupt(carry_over, repair) => (repair.info(), Memory::before_boot(carry_over)),
        }
    }
}

impl NodeFactory {
    /// Opens the data directory at the start of the process.
    ///
    /// # Errors
    /// [`BootError`].
    pub fn open(&self) -> Result<Opened, BootError> {
        let (disk, config) = (self.disk.clone(), self.config());
        let job = Job::new(async move |cx| node::boot(&cx.with_workers(os::workers()), disk, config).await);
        match vfs::drive(&*self.disk, job) {
            Err(cause) if cause.is_backend_corrupt() && !crate::bootstrap::joining::is_new(&self.config) => {
                crate::drive::repair::log_corruption(&cause);
                let repair = self.open_repair(cause, true)?;
                Ok(Opened::Corrupt(Box::new(repair.first_carry_over()), repair))
            }
            booted => Ok(Opened::Sound(Box::new(booted?))),
        }
    }

    /// `--force-new-cluster` counts only at the start of the process.
    pub fn open_repair(&self, cause: BootError, is_start: bool) -> Result<Box<Repair>, BootError> {
        let (disk, mut config) = (self.disk.clone(), self.config());
        config.forces_new_cluster &= is_start;
        vfs::drive(
            &*self.disk,
            Job::new(async move |cx| Repair::open(&cx, disk, config, &cause).await.map(Box::new)),
        )
    }

    fn config(&self) -> BootConfig {
        BootConfig { now_ms: os::clock::wall_ms(), ..self.config.clone() }
    }

    /// Begins the life of what was booted: the thread of its writer runs from now on.
    ///
    /// # Errors
    /// There can be no thread.
    pub fn begin(&self, mut booted: Booted, member: &Arc<Member>) -> io::Result<RunningNode> {
        if booted.drops_v2_keys() {
            tracing::warn!(
                "the v2 store starts empty: the newest .snap file is unreadable, or came from a release without a v2 store; \
                 if the cluster has v2 keys, replace this member"
            );
        }
        if self.extensions.disables_slow_disk_transfer {
            booted.member.disable_slow_disk_transfer();
        }
        if let Some(interval) = self.extensions.batch_interval {
            booted.member.set_batch_interval(interval);
        }
        if self.extensions.enables_auto_maintenance {
            booted.member.enable_auto_maintenance();
        }
        if self.extensions.disables_fast_failover {
            booted.member.disable_fast_failover();
        }
        member.overload.attach(&mut booted.member);
        self.extensions.client_limits.limit_raft_cache(&mut booted.member);
        member.backup.iter().for_each(|feed| feed.booted(&booted.member));
        os::purge_heap();
        tracing::info!("current-rev" = booted.info.revision, "kvstore restored");
        let scrub =
            ScrubThread::spawn(self.extensions.scrub, &booted.member, member.clone(), self.disk.clone())?;
        let backend = Arc::new(BackendQueue::default());
        let writer = backend_thread::spawn(
            booted.writer,
            backend.clone(),
            member.clone(),
            self.disk.clone(),
            self.compaction_pause,
            BackendLog::new(self.config.data_dir.join("member/snap/db"), booted.member.applier().file()),
        )?;
        Ok(RunningNode {
            writer: WriterThread { queue: backend.clone(), thread: Some(writer) },
            scrub,
            node: booted.member,
            backend,
        })
    }

    /// Boots the directory again, after a snapshot or a repair.
    ///
    /// # Errors
    /// In words, for the log.
    pub fn renew(&self, carry_over: CarryOver, member: &Arc<Member>) -> Result<RunningNode, String> {
        // What the writer has said concerns files that are there no more.
        drop(member.proposer.take_if(|it| matches!(it, ToNode::Backend(_) | ToNode::BackendFailed(_))));
        reach("applyBeforeOpenSnapshot");
        let (disk, config) = (self.disk.clone(), self.config());
        let job = Job::new(move |cx| async move {
            node::renew(&cx.with_workers(os::workers()), disk, config, carry_over).await
        });
        let booted = vfs::drive(&*self.disk, job).map_err(|error| error.to_string())?;
        tracing::info!("applySnapshot: opened snapshot backend");
        reach("applyAfterOpenSnapshot");
        member.replace_memory(Memory::of(&booted.member));
        self.begin(booted, member).map_err(|error| format!("cannot start a thread: {error}"))
    }
}

/// A booted member and the thread that writes its backend file.
pub(crate) struct RunningNode {
    /// Dropped first, so that the WAL stays locked while the backend is written.
    writer: WriterThread,
    scrub: ScrubThread,
    pub node: node::Member,
    pub backend: Arc<BackendQueue>,
}

impl RunningNode {
    /// Closes everything once the writer's step under way is done.
    pub fn end(self) -> CarryOver {
        drop(self.scrub);
        drop(self.writer);
        self.node.into_carry_over()
    }
}

/// Stops the backend thread when dropped, also by a panic: it holds the database's lock.
struct WriterThread {
    queue: Arc<BackendQueue>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for WriterThread {
    fn drop(&mut self) {
        self.queue.stop();
        // Its own panic was reported to the scope.
        drop(self.thread.take().map(JoinHandle::join));
    }
}
