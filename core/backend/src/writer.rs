//! The one writer of the backend file: commits, compaction batches and steps of a defragmentation, one at a time.

use crate::buffer::Frozen;
use crate::compaction::{Batch, Compaction, Progress};
use crate::data::FileState;
use crate::defragment::{
    Copy, Defragmentation, Progress as Copied, Spare, Trouble, parent, remove_temporary,
};
use crate::hash::CompactionHash;
use crate::spans::Spans;
use crate::{Error, Result};
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};
use std::time::Duration;
use types::LogIndex;
use vfs::{Cx, Disk, Effect, File, Job, Step};

/// How often a commit that waits for the space of a replaced file checks for it.
const ROOM_POLL: Duration = Duration::from_millis(10);

/// A task for the writer. Commits run in order and have priority; compactions and defragmentations run one at a time.
#[derive(Debug)]
pub enum Task {
    /// Commit a frozen buffer.
    Commit(Arc<Frozen>),
    /// Delete the records that a compaction made unreachable. Submit it after the commit of its own entry, so that boot can resume it after
    /// a crash (contract C6).
    Compact(Compaction),
    /// Rewrite the file without its free pages.
    Defragment(Defragmentation),
}

/// What the writer has finished.
pub enum Event {
    /// The buffer whose last entry is `index` is durable in `file`.
    Committed {
        /// The new state of the file.
        file: FileState,
        /// Consistent index of the commit.
        index: LogIndex,
    },
    /// A batch of a compaction is durable.
    CompactionBatch {
        /// The new state of the file.
        file: FileState,
        /// The revision compacted at.
        revision: i64,
        /// Records that the batch deleted.
        deleted: usize,
    },
    /// The last batch of a compaction is durable.
    Compacted {
        /// The new state of the file.
        file: FileState,
        /// The revision compacted at.
        revision: i64,
        /// Records that the batch deleted.
        deleted: usize,
        /// The hash, if one was wanted.
        hash: Option<CompactionHash>,
    },
    /// A defragmentation has replaced the file.
    Defragmented {
        /// The state of the new file. Existing readers can still use the old one.
        file: FileState,
    },
    /// A defragmentation failed, and left the file unchanged.
    NotDefragmented {
        /// The cause.
        error: Error,
    },
}

/// What the writer needs next.
pub enum WriterStep {
    /// Perform this, then step with its result.
    Perform(Effect),
    /// Tell apply, then step again.
    Event(Event),
    /// The writer pauses between two steps: step again after [`Writer::pause`], or at once after a submit.
    Pause,
    /// Nothing to do until the next submit.
    Idle,
    /// A task failed, so the file's state on disk is unknown. Stop the member, and do not step again.
    Failed(Error),
}

/// See [`Writer::newest_file`]. It pins its pages, and keeps its file open.
#[derive(Clone)]
pub struct NewestFile {
    root: bolt::Root,
    is_copy: bool,
}

impl NewestFile {
    /// Has `index` take a step towards this state.
    ///
    /// # Errors
    /// As [`bolt::IndexWriter::step`].
    pub fn step_index(&self, index: &mut bolt::IndexWriter) -> bolt::Result<bolt::IndexStep> {
        if self.is_copy { index.step_copy(&self.root) } else { index.step(&self.root) }
    }

    /// Whether the backend was found corrupt. A corrupt copy only fails its defragmentation.
    pub fn is_backend_corrupt(&self) -> bool {
        !self.is_copy && self.root.corruption().is_some()
    }
}

/// Background work that runs in steps between commits.
enum Chore {
    Compact(Progress),
    /// The copy is none before the first step.
    Defragment(Defragmentation, Option<Box<Copy>>),
}

enum Work {
    Commit(Arc<Frozen>),
    Batch(Progress),
    Copy { how: Defragmentation, copy: Option<Box<Copy>>, step_bytes: usize },
}

/// The result of a job: an event to report, any remaining background work, and any file that was replaced.
struct Done {
    event: Option<Event>,
    rest: Option<Chore>,
    replaced: Option<Weak<dyn File>>,
}

impl Done {
    fn whole(event: Event) -> Self {
        Self { event: Some(event), rest: None, replaced: None }
    }
}

/// The backend writer, a state machine. It waits only for the disk operations that [`Writer::step`] returns (contract C1).
pub struct Writer {
    disk: Arc<dyn Disk>,
    db: Option<bolt::Db>,
    /// Of the `key` bucket; during a compaction, of the records that it has not passed. A job borrows them with `db`.
    spans: Spans,
    commits: VecDeque<Arc<Frozen>>,
    chores: VecDeque<Chore>,
    /// Bytes committed since the last step of a defragmentation.
    committed_bytes: usize,
    job: Option<Job<(bolt::Db, Spans, Result<Done>)>>,
    rests: bool,
    /// See [`crate::Buffer::hurry_maintenance`].
    hurries: bool,
    /// The file that a defragmentation has replaced, or its failed copy. It takes disk space until its last reader has gone.
    replaced: Option<Weak<dyn File>>,
}

impl Writer {
    /// The writer of `db`, a file on `disk`.
    pub fn new(disk: Arc<dyn Disk>, db: bolt::Db) -> Self {
        Self {
            disk,
            db: Some(db),
            spans: Spans::unknown(),
            commits: VecDeque::new(),
            chores: VecDeque::new(),
            committed_bytes: 0,
            job: None,
            rests: false,
            hurries: false,
            replaced: None,
        }
    }

    /// See [`bolt::Db::pinned_states`]; `None` during a commit.
    pub fn pinned_states(&self) -> Option<usize> {
        self.db.as_ref().map(bolt::Db::pinned_states)
    }

    /// How long the last [`WriterStep::Pause`] lasts, with this `--compaction-sleep-interval`. A defragmentation makes the
    /// `paced` pause of [`vfs::pacing`]. A compaction does not: if it were slower than Go etcd's, the file would need a larger quota.
    pub fn pause(&self, compaction_pause: Duration, paced: Duration) -> Duration {
        match self.chores.front() {
            _ if self.replaced.is_some() && !self.commits.is_empty() => ROOM_POLL,
            _ if self.hurries => Duration::ZERO,
            Some(Chore::Compact(_)) => compaction_pause,
            _ => paced,
        }
    }

    /// The newest state of the file that is being filled: the copy during a defragmentation. `None` during a step.
    pub fn newest_file(&self) -> Option<NewestFile> {
        let db = self.db.as_ref()?;
        Some(match self.chores.front() {
            Some(Chore::Defragment(_, Some(copy))) => NewestFile { root: copy.root(), is_copy: true },
            _ => NewestFile { root: db.root(), is_copy: false },
        })
    }

    /// The commits, and the compactions and defragmentations, that wait for their next step.
    pub fn queued(&self) -> (usize, usize) {
        (self.commits.len(), self.chores.len())
    }

    /// Queues a task. The queue is bounded by apply, which stops at the buffer's hard limit.
    pub fn submit(&mut self, task: Task) {
        match task {
            Task::Commit(frozen) => self.commits.push_back(frozen),
            Task::Compact(task) => self.chores.push_back(Chore::Compact(Progress::new(task))),
            Task::Defragment(how) => self.chores.push_back(Chore::Defragment(how, None)),
        }
    }

    /// Runs until the next disk operation, event or pause. `resume` is the result of the operation that was requested last.
    pub fn step(&mut self, resume: vfs::Result<()>) -> WriterStep {
        let mut resume = resume;
        loop {
            if self.job.is_none() {
                let rests = std::mem::take(&mut self.rests);
                match self.next_work(rests) {
                    Some(work) => self.start(work),
                    None if self.queued() == (0, 0) => return WriterStep::Idle,
                    None => return WriterStep::Pause,
                }
            }
            let Some(job) = self.job.as_mut() else { return WriterStep::Idle };
            match job.step(std::mem::replace(&mut resume, Ok(()))) {
                Step::Perform(target) => return WriterStep::Perform(target),
                Step::Yield => {}
                Step::Done((db, spans, result)) => {
                    self.job = None;
                    self.db = Some(db);
                    self.spans = spans;
                    if let Some(step) = self.finish(result) {
                        return step;
                    }
                }
            }
        }
    }

    fn next_work(&mut self, rests: bool) -> Option<Work> {
        let is_copying = matches!(self.chores.front(), Some(Chore::Defragment(_, Some(_))));
        // Read this before the free space. In the other order, a file released in between would be forgotten while its space still seems
        // used.
        let is_released = self.replaced.as_ref().is_some_and(|file| file.strong_count() == 0);
        // Two files share the disk. If a commit might not fit besides them, it waits until one is gone, as in etcd.
        if (is_copying || self.replaced.is_some()) && self.next_commit_lacks_room() {
            self.replaced.take_if(|_| is_released);
            return if is_copying { self.next_chore() } else { None };
        }
        if let Some(frozen) = self.commits.pop_front() {
            self.replaced.take_if(|_| is_released);
            self.committed_bytes = self.committed_bytes.saturating_add(frozen.bytes());
            self.hurries = frozen.hurries;
            return Some(Work::Commit(frozen));
        }
        if rests { None } else { self.next_chore() }
    }

    fn next_commit_lacks_room(&self) -> bool {
        let (Some(frozen), Some(db)) = (self.commits.front(), &self.db) else { return false };
        // Its leaves may be half empty, and each changed bucket needs a path of branches.
        let wanted = 2 * frozen.bytes() as u64 + 32 * u64::from(db.root().page_size());
        self.disk.make_room(parent(db.path()), wanted).is_ok_and(|free| free < wanted)
    }

    fn next_chore(&mut self) -> Option<Work> {
        Some(match self.chores.pop_front()? {
            Chore::Compact(progress) => Work::Batch(progress),
            Chore::Defragment(how, copy) => {
                // Copy twice as much as was committed since the last step, so that the copy finishes under any write load.
                let committed = std::mem::take(&mut self.committed_bytes);
                let wanted = if copy.is_some() { committed.saturating_mul(2) } else { 0 };
                let step_bytes = how.step_bytes.max(wanted);
                Work::Copy { how, copy, step_bytes }
            }
        })
    }

    fn start(&mut self, work: Work) {
        let mut db = self.db.take().expect("the file is here while no job runs");
        let (disk, mut spans) = (self.disk.clone(), std::mem::take(&mut self.spans));
        self.job = Some(Job::new(move |cx| async move {
            let result = match work {
                Work::Commit(frozen) => commit(&mut db, &mut spans, &cx, &frozen).await,
                Work::Batch(progress) => compact_batch(&mut db, &mut spans, &cx, progress).await,
                Work::Copy { how, copy, step_bytes } => {
                    let copy_file = copy.as_ref().map(|copy| copy.root().weak_file());
                    let copied = copy_step(&db, &cx, &disk, (how, copy), step_bytes).await;
                    take_copied(&mut db, &*disk, how, copy_file, copied)
                }
            };
            (db, spans, result)
        }));
    }

    /// Requeues the remaining work of a finished job, and returns its event or failure, if any.
    fn finish(&mut self, result: Result<Done>) -> Option<WriterStep> {
        match result {
            Ok(Done { event, rest, replaced }) => {
                self.replaced = replaced.or(self.replaced.take());
                if let Some(rest) = rest {
                    // Do not pause while a defragmentation is queued behind this work.
                    self.rests = !self.chores.iter().any(|chore| matches!(chore, Chore::Defragment(..)));
                    self.chores.push_front(rest);
                }
                event.map(WriterStep::Event)
            }
            Err(error) => Some(WriterStep::Failed(error)),
        }
    }
}

async fn copy_step(
    db: &bolt::Db,
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    (how, copy): (Defragmentation, Option<Box<Copy>>),
    step_bytes: usize,
) -> Result<Copied, Trouble> {
    let copy = match copy {
        Some(copy) => copy,
        None => Box::new(Copy::begin(cx, disk, db).await?),
    };
    copy.step(cx, db, step_bytes, Some(Spare { disk: &**disk, bytes: how.step_bytes as u64 / 4 })).await
}

/// Handles the result of a defragmentation step. A finished copy replaces `db`.
fn take_copied(
    db: &mut bolt::Db,
    disk: &dyn Disk,
    how: Defragmentation,
    copy_file: Option<Weak<dyn File>>,
    copied: Result<Copied, Trouble>,
) -> Result<Done> {
    match copied {
        Ok(Copied::Part(copy)) => {
            Ok(Done { event: None, rest: Some(Chore::Defragment(how, Some(copy))), replaced: None })
        }
        Ok(Copied::Replaced(new)) => {
            let replaced = Some(db.root().weak_file());
            *db = *new;
            Ok(Done { replaced, ..Done::whole(Event::Defragmented { file: FileState::of(db) }) })
        }
        Err(Trouble::GivenUp(error)) => {
            remove_temporary(disk, db.path());
            // The index writer may still be reading it.
            Ok(Done { replaced: copy_file, ..Done::whole(Event::NotDefragmented { error }) })
        }
        Err(Trouble::InDoubt(error)) => Err(error),
    }
}

async fn commit(db: &mut bolt::Db, spans: &mut Spans, cx: &Cx, frozen: &Frozen) -> Result<Done> {
    frozen.commit(db, cx).await?;
    frozen.segment().for_each(|record| {
        record.with_key(|key| spans.push_record(record.revision, key, &record.value));
        ControlFlow::Continue(())
    });
    Ok(Done::whole(Event::Committed { file: FileState::of(db), index: frozen.consistent.index }))
}

async fn compact_batch(
    db: &mut bolt::Db,
    spans: &mut Spans,
    cx: &Cx,
    mut progress: Progress,
) -> Result<Done> {
    let Batch { changes, deleted, is_last, .. } = progress.next_batch(&db.root(), spans)?;
    db.commit(cx, changes).await?;
    let (file, revision) = (FileState::of(db), progress.task.revision);
    Ok(if is_last {
        Done::whole(Event::Compacted { file, revision, deleted, hash: progress.hash() })
    } else {
        Done {
            event: Some(Event::CompactionBatch { file, revision, deleted }),
            rest: Some(Chore::Compact(progress)),
            replaced: None,
        }
    })
}
