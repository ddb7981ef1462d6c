//! Opens the runtime, and starts and stops the threads of each boot: the backend's writer, the scrub and the index file's writer.

use crate::bootstrap::peers::joining::JoinInfo;
use crate::configure::options::Options;
use crate::drive::backend_thread::{self, BackendQueue};
use crate::drive::raft_loop::Driver;
use crate::drive::timed_thread::TimedThread;
use crate::drive::{index_thread, scrub_thread};
use crate::report::backend_log::BackendLog;
use backend::Writer;
use node::start::Unbootable;
use node::{BootConfig, BootError, Runtime};
use service::overload::Overload;
use shared::Memory;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use vfs::{Disk, Job};

/// Opens the data directory at the start of the process.
pub(crate) fn open(
    options: &Options,
    introduction: &JoinInfo,
    disk: Arc<dyn Disk>,
    overload: &Overload,
) -> Result<Runtime, Unbootable> {
    let config =
        BootConfig { joining: introduction.joining, now_ms: os::clock::wall_ms(), ..options.boot.clone() };
    let mut features = options.extensions.settings.features.clone();
    features.offload = Some(overload.offload());
    features.reports_applied = tracing::enabled!(tracing::Level::DEBUG);
    features.returns_to.clone_from(&introduction.returns_to);
    features.asks_peers = true;
    features.runs_wal_turns = true;
    features.is_archived = options.extensions.settings.backup.is_some();
    let mut entropy = [0; 8];
    os::entropy::fill(&mut entropy)
        .map_err(|error| BootError::Config(format!("cannot get random bytes: {error}")))?;
    features.entropy = u64::from_be_bytes(entropy);
    let checks = options.corruption_checks;
    features.has_corruption_checks = checks.of_data.is_some() || checks.of_compactions.is_some();
    let shared = disk.clone();
    let open = async move |cx: vfs::Cx| {
        Runtime::start(&cx.with_workers(os::workers()), shared, config, features).await
    };
    let _task = os::progress::Task::of_this_thread();
    vfs::drive(&*disk, Job::new(open))
}

/// What the network threads share with the runtime's member, or with its next one.
pub(crate) fn memory(runtime: &Runtime) -> Memory {
    let before_boot = runtime.obstacle().map(|(_, carry_over)| Memory::before_boot(carry_over));
    runtime.member().map(Memory::of).or(before_boot).expect("an open runtime has a member or an obstacle")
}

/// What the threads of every boot need.
pub(crate) struct WorkerSettings {
    pub disk: Arc<dyn Disk>,
    /// Between two batches of a compaction.
    pub compaction_pause: Duration,
}

/// The threads of one boot. Dropping this stops them; do that before the runtime closes the member, so that the WAL stays
/// locked while the backend is written.
pub(crate) struct Workers {
    _background: [Option<TimedThread>; 2],
    writer: WriterThread,
}

impl Workers {
    /// Starts the threads of the member that `runtime` has just booted.
    pub fn start(driver: &Driver, runtime: &Runtime, writer: Writer) -> io::Result<Self> {
        let (node, member) = (runtime.member().expect("it has just booted"), &driver.member);
        let WorkerSettings { disk, compaction_pause } = &driver.workers;
        member.replace_memory(Memory::of(node));
        member.backup.iter().for_each(|feed| feed.booted(node));
        os::purge_heap();
        let features = runtime.features();
        let scrub = features.scrub.map(|pace| {
            let mut scrubber = node.scrubber(pace, os::clock::monotonic_ns());
            if features.scrub_follows_size {
                scrubber.follow_size();
            }
            scrub_thread::spawn(scrubber, member.clone(), disk.clone())
        });
        let queue = Arc::new(BackendQueue::default());
        let index = features
            .index_file
            .map(|policy| index_thread::spawn(node.index_writer(policy), queue.clone(), member.clone()));
        let background = [scrub.transpose()?, index.transpose()?];
        let log = BackendLog::new(driver.config.data_dir.join("member/snap/db"), node.applier().file());
        let thread = backend_thread::spawn(
            writer,
            queue.clone(),
            member.clone(),
            disk.clone(),
            driver.config.data_dir.join("member/snap"),
            *compaction_pause,
            log,
        )?;
        Ok(Self { _background: background, writer: WriterThread { queue, thread: Some(thread) } })
    }

    pub fn backend(&self) -> &BackendQueue {
        &self.writer.queue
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
        // A panic of that thread has already been reported to the scope.
        drop(self.thread.take().map(JoinHandle::join));
    }
}
