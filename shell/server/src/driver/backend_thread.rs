//! The thread that drives the backend's writer: its fsyncs do not hold up the WAL.

use crate::driver::fail_points::WriterPoints;
use crate::driver::report::backend_log::BackendLog;
use crate::shared::LocalMember;
use crate::shared::stats::{BackendStats, DebuggingStats, Stats};
use backend::{Event, NewestFile, Task, Writer, WriterStep};
use os::pacing::Pacer;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use vfs::Disk;

/// The writer's queue.
#[derive(Default)]
pub(crate) struct BackendQueue {
    state: Mutex<State>,
    wakeup: Condvar,
    /// For the index thread.
    newest_file: Mutex<Option<NewestFile>>,
}

#[derive(Default)]
struct State {
    tasks: Vec<Task>,
    stops: bool,
}

impl BackendQueue {
    pub(crate) fn push(&self, task: Task) {
        self.state.lock().tasks.push(task);
        self.wakeup.notify_one();
    }

    /// [`Writer::newest_file`] after the last step.
    pub(crate) fn newest_file(&self) -> Option<NewestFile> {
        self.newest_file.lock().clone()
    }

    fn set_newest_file(&self, file: NewestFile) {
        // Dropped outside the lock: it may be the last reference to a replaced file.
        let _outdated = self.newest_file.lock().replace(file);
    }

    /// Stops the thread after the step in progress. Queued tasks are dropped, as in a crash: the next boot replays the WAL.
    pub(crate) fn stop(&self) {
        self.state.lock().stops = true;
        self.wakeup.notify_one();
    }

    /// Submits the queued tasks to `writer`. If there are none, it first waits up to `timeout` (`None`: indefinitely). Returns
    /// false if the thread must stop.
    fn wait(&self, timeout: Option<Duration>, writer: &mut Writer, times: &mut Times<'_>) -> bool {
        let mut state = self.state.lock();
        if state.tasks.is_empty() && !state.stops {
            match timeout {
                Some(timeout) => drop(self.wakeup.wait_for(&mut state, timeout)),
                None => self.wakeup.wait(&mut state),
            }
        }
        for task in state.tasks.drain(..) {
            times.taken(&task);
            writer.submit(task);
        }
        times.work_begins();
        !state.stops
    }
}

/// Starts the thread. It sleeps for `pause` between two batches of a compaction.
pub(crate) fn spawn(
    mut writer: Writer,
    queue: Arc<BackendQueue>,
    member: Arc<LocalMember>,
    disk: Arc<dyn Disk>,
    snap_dir: std::path::PathBuf,
    pause: Duration,
    log: BackendLog,
) -> std::io::Result<JoinHandle<()>> {
    os::unwind::spawn_thread("backend", move || {
        let mut resume = Ok(());
        let mut times = Times::new(&member.stats, log);
        let mut pacer = Pacer::begin();
        loop {
            // A step writes pages, so it can hang as an fsync can.
            let operation = member.stats.disk.begin(Instant::now());
            let step = writer.step(std::mem::replace(&mut resume, Ok(())));
            drop(operation);
            if let Some(file) = writer.newest_file() {
                queue.set_newest_file(file);
            }
            let runs = match step {
                WriterStep::Perform(target) => {
                    let began = Instant::now();
                    let _operation = member.stats.disk.begin(began);
                    resume = times.points.before(&target).and_then(|()| target.perform_paced(&*disk));
                    times.on_disk += began.elapsed();
                    true
                }
                WriterStep::Event(event) => {
                    times.ended(&event);
                    member.stats.debugging.pinned_states.set(writer.pinned_states().unwrap_or(1) as u64);
                    member.stats.debugging.free_disk_bytes.set(disk.free_bytes(&snap_dir).unwrap_or(0));
                    member.proposer.push(node::Input::Backend(node::BackendEvent(event)));
                    // Take new tasks after each event, so that commits run between compaction batches even without a pause.
                    queue.wait(Some(Duration::ZERO), &mut writer, &mut times)
                }
                WriterStep::Pause => {
                    let paced = pacer.pause_after(times.waited());
                    queue.wait(Some(writer.pause(pause, paced)), &mut writer, &mut times)
                }
                WriterStep::Idle => {
                    let runs = queue.wait(None, &mut writer, &mut times);
                    pacer = Pacer::begin();
                    runs
                }
                WriterStep::Failed(error) => {
                    member.proposer.push(node::Input::WriterFailed(error));
                    false
                }
            };
            if !runs {
                return;
            }
        }
    })
}

/// Times the writer's tasks for metrics and the server log, and triggers its fail points.
struct Times<'a> {
    points: WriterPoints,
    stats: &'a BackendStats,
    debugging: &'a DebuggingStats,
    log: BackendLog,
    /// How much of the step in progress went into write-back and fsyncs.
    on_disk: Duration,
    /// When the step in progress began.
    step: Instant,
    /// The thread's CPU time at that moment.
    cpu: Duration,
    /// When each unfinished defragmentation was submitted.
    defragmentations: VecDeque<Instant>,
    /// When each unfinished compaction was submitted.
    compactions: VecDeque<Instant>,
}

impl<'a> Times<'a> {
    fn new(stats: &'a Stats, log: BackendLog) -> Self {
        Self {
            points: WriterPoints::default(),
            stats: &stats.backend,
            debugging: &stats.debugging,
            log,
            on_disk: Duration::ZERO,
            step: Instant::now(),
            cpu: os::clock::thread_cpu(),
            defragmentations: VecDeque::new(),
            compactions: VecDeque::new(),
        }
    }

    /// Records that `task` is submitted to the writer.
    fn taken(&mut self, task: &Task) {
        self.points.taken(task);
        match task {
            Task::Commit(_) => {}
            Task::Compact(_) => self.compactions.push_back(Instant::now()),
            Task::Defragment(_) => {
                self.log.defragmentation_begins();
                self.defragmentations.push_back(Instant::now());
            }
        }
        self.count_open();
    }

    /// Restarts the step's timers, so that they exclude the wait for tasks.
    fn work_begins(&mut self) {
        self.on_disk = Duration::ZERO;
        self.step = Instant::now();
        self.cpu = os::clock::thread_cpu();
    }

    /// How long the step has waited for the disk or for a CPU. While it computes, the WAL has the disk anyway.
    fn waited(&self) -> Duration {
        self.step.elapsed().saturating_sub(os::clock::thread_cpu().saturating_sub(self.cpu))
    }

    /// Records the step that produced `event`, and starts timing the next one.
    fn ended(&mut self, event: &Event) {
        let step = stdx::nanos(self.step.elapsed());
        let mut took = Duration::ZERO;
        let mut since = |began: Option<Instant>| {
            took = began.map_or(Duration::ZERO, |began| began.elapsed());
            stdx::nanos(took)
        };
        match event {
            Event::Committed { .. } => self.commit_ended(step),
            Event::CompactionBatch { deleted, .. } => self.batch_ended(step, *deleted),
            Event::Compacted { deleted, .. } => {
                self.batch_ended(step, *deleted);
                self.stats.compactions.observe(since(self.compactions.pop_front()));
                self.stats.last_compaction.set(os::clock::wall_ms() / 1000);
            }
            Event::Defragmented { .. } | Event::NotDefragmented { .. } => {
                self.stats.defragmentations.observe(since(self.defragmentations.pop_front()));
            }
        }
        self.count_open();
        self.log.write(event, took);
        self.points.ended(event);
        self.step = Instant::now();
    }

    fn commit_ended(&self, step: u64) {
        let on_disk = stdx::nanos(self.on_disk);
        self.stats.commits.observe(step);
        self.debugging.commit_spills.observe(step.saturating_sub(on_disk));
        self.debugging.commit_writes.observe(on_disk);
    }

    fn batch_ended(&self, step: u64, deleted: usize) {
        self.commit_ended(step);
        self.stats.compaction_batches.observe(step);
        self.stats.deleted_revisions.add(deleted as u64);
    }

    fn count_open(&self) {
        self.stats.open_defragmentations.set(self.defragmentations.len() as u64);
    }
}
