//! Opens the runtime, and starts and stops the threads of each boot: the backend's writer, the scrub and the index file's writer.

use crate::driver::backend_thread::{self, BackendQueue};
use crate::driver::raft_loop::Driver;
use crate::driver::report::backend_log::BackendLog;
use crate::driver::timed_thread::TimedThread;
use crate::driver::{index_thread, scrub_thread};
use crate::shared::Memory;
use backend::Writer;
use node::{BootConfig, BootError, Links, Runtime};
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use vfs::{Disk, Job};

/// Opens the data directory at the start of the process.
pub fn open(config: BootConfig, links: Links, disk: Arc<dyn Disk>) -> Result<Runtime, BootError> {
    let shared = disk.clone();
    let open =
        async move |cx: vfs::Cx| Runtime::start(&cx.with_workers(os::workers()), shared, config, links).await;
    let _task = os::progress::Task::of_this_thread();
    crate::driver::heap_thread::while_purging(|| vfs::drive(&*disk, Job::new(open)))
}

/// What the network threads share with the runtime's member, or with its next one.
pub fn memory(runtime: &Runtime) -> Memory {
    let before_boot = runtime.obstacle().map(|(_, carry_over)| Memory::before_boot(carry_over));
    runtime.member().map(Memory::of).or(before_boot).expect("an open runtime has a member or an obstacle")
}

/// What the threads of every boot need.
pub struct WorkerSettings {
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
    pub fn start(
        driver: &Driver,
        runtime: &Runtime,
        writer: Writer,
        is_first_boot: bool,
    ) -> io::Result<Self> {
        let (node, member) = (runtime.member().expect("it has just booted"), &driver.member);
        let WorkerSettings { disk, compaction_pause } = &driver.workers;
        member.replace_memory(Memory::of(node));
        if let Some(feed) = &member.backup {
            feed.booted(node);
        }
        os::purge_heap();
        let config = runtime.config();
        let scrub = config.scrub.map(|pace| {
            let mut scrubber = node.scrubber(pace, os::clock::monotonic());
            let bookmark = scrub_thread::Bookmark::of(&driver.config.data_dir);
            // A later boot has a new database, from a snapshot or a repair.
            if is_first_boot {
                bookmark.restore(&mut scrubber, &node.applier().file().root, member);
            }
            scrub_thread::spawn(scrubber, bookmark, member.clone(), disk.clone())
        });
        let queue = Arc::new(BackendQueue::default());
        let index = config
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

    pub fn backend(&self) -> &Arc<BackendQueue> {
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
