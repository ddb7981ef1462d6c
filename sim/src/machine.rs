//! One member and its backend's writer in one loop, in virtual time.
//!
//! The loop plays the part of the threads of a real member: it performs what the member asks for and hands the results
//! back. How long that takes is drawn from a seed, so that syncs of the log and of the backend end in any order, the
//! writer's events arrive late, and requests arrive in between. Nothing here waits: time jumps to what is due next.

mod bounds;
mod index_file;
mod scrub;

pub(crate) use index_file::index_policy;
use node::Submission;
use std::time::Duration;
use stdx::Instant;

use backend::{Event, Writer, WriterStep};
use node::{
    BackendEvent, BootConfig, BootError, BootInfo, Event as MemberEvent, Fatal, HashRequest, HistoryEvent,
    Input, Links, Node, OutgoingSnapshot, Output, Reply, Runtime, Scrubber, Standing, View, WalTurn,
};
use proto::raftpb::Message;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use stdx::prng::Prng;
use types::{LogIndex, RequestId};
use vfs::mem::{MemDisk, Pending};
use vfs::{Disk, Job, drive};

use crate::request::Request;

/// Bounds of a delay, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delay {
    /// The shortest.
    pub min_ns: u64,
    /// The longest, not below `min_ns`.
    pub max_ns: u64,
}

impl Delay {
    /// A delay between them.
    pub fn draw(self, rng: &mut Prng) -> u64 {
        self.min_ns + rng.below(self.max_ns - self.min_ns + 1)
    }
}

/// How long things take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// A sync of the log.
    pub log_sync: Delay,
    /// A sync of the backend file.
    pub backend_sync: Delay,
    /// From the end of the writer's work until the member hears of it.
    pub news: Delay,
    /// From the time a timer was set for until the member hears of it.
    pub wake: Delay,
    /// The writer's pause between two batches of a compaction.
    pub pause: Delay,
    /// One sync out of so many takes a hundred times as long.
    pub stall_one_in: u64,
}

impl Pace {
    /// A good disk.
    pub fn steady() -> Self {
        let micros = |min: u64, max: u64| Delay { min_ns: min * 1000, max_ns: max * 1000 };
        Self {
            log_sync: micros(100, 400),
            backend_sync: micros(100, 3000),
            news: micros(0, 50),
            wake: micros(0, 100),
            pause: micros(10_000, 10_000),
            stall_one_in: 1000,
        }
    }
}

/// How a member is driven.
#[derive(Clone, Debug)]
pub struct Driving {
    /// How long things take.
    pub pace: Pace,
    /// Where every draw comes from.
    pub rng: Prng,
}

/// What clients can notice, in the order in which it happens.
#[derive(Debug)]
pub enum Seen {
    /// Readers look at this from here on.
    View(Box<View>),
    /// The responses to requests.
    Replies(Vec<Reply>),
    /// These linearizable reads may look at the newest view.
    ReadsReady(Vec<RequestId>),
    /// The member may open its client URLs.
    Ready,
    /// Messages for other members.
    Sent(Vec<Message>),
    /// A snapshot for another member.
    SentSnapshot(Box<OutgoingSnapshot>),
    /// The member has put entries of its own into the log, without being asked by a client.
    OwnEntries {
        /// The first of them.
        first: LogIndex,
        /// The last of them.
        last: LogIndex,
        /// The last disk operation in front of them.
        op: u64,
    },
}

/// How a member ended.
#[derive(Clone, Debug)]
pub enum End {
    /// It has shut down on request.
    Stopped,
    /// It was removed from its cluster.
    Removed,
    /// Its runtime has to recover: install a snapshot, repair the backend or write a fence.
    Restarts,
    /// A fatal error has ended it.
    Halted(Fatal),
    /// Its directory is fenced, for this reason.
    Fenced(String),
}

impl End {
    pub(crate) fn of(end: node::End) -> Self {
        match end {
            node::End::Stopped => Self::Stopped,
            node::End::Removed => Self::Removed,
            node::End::Failed(error) => Self::Halted(error),
            node::End::Fenced(reason) => Self::Fenced(reason),
            node::End::StillFenced(error) => Self::Fenced(error.to_string()),
        }
    }
}

/// Starts a process on `disk`.
pub(crate) fn open(disk: &MemDisk, config: BootConfig, links: Links) -> Result<Runtime, BootError> {
    disk.map_pages();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    drive(disk, Job::new(async move |cx| Runtime::start(&cx, shared, config, links).await))
}

/// Performs [`Output::Recover`].
pub(crate) fn recover(disk: &MemDisk, mut runtime: Runtime, now: u64, wall_ms: u64) -> Runtime {
    let job = Job::new(async move |cx| {
        runtime.recover(&cx, Instant::from_nanos(now), wall_ms).await;
        runtime
    });
    drive(disk, job)
}

/// A sync under way, or why it could not begin.
type Begun = vfs::Result<Pending>;

enum Due {
    /// The WAL thread begins a turn, whose fsync will take this long.
    LogTurn(WalTurn, u64),
    LogSynced(WalTurn, Begun),
    WriterSynced(Begun),
    WriterRested,
    News(Event),
    WriterFailed(backend::Error),
    Wake,
    Continue,
    Scrub,
}

/// What the runtime has said besides its outputs, until the cluster takes it.
#[derive(Default)]
pub(crate) struct Observed {
    pub standing: Option<Standing>,
    /// It has begun a local snapshot.
    pub has_snapshot: bool,
    pub hash_requests: Vec<HashRequest>,
    /// The senders of [`Output::AskSender`].
    pub inquiries: Vec<types::MemberId>,
    pub history: Vec<HistoryEvent>,
    /// The databases that it has kept at the install of a snapshot.
    pub kept: Vec<std::path::PathBuf>,
    /// The names of rare things that have happened.
    pub counts: Vec<&'static str>,
}

impl Observed {
    fn note(&mut self, event: MemberEvent) {
        match event {
            MemberEvent::History(event) => self.history.push(event),
            MemberEvent::DatabaseKept { path, .. } => self.kept.push(path),
            MemberEvent::SnapshotTriggered { .. } => self.has_snapshot = true,
            MemberEvent::IndexFileUsed(used) if used.skipped_bytes > 0 => {
                self.counts.push("boots from the index file")
            }
            MemberEvent::LogKept { .. } => self.counts.push("logs kept"),
            MemberEvent::AutoDefragStarted { .. } => self.counts.push("automatic defragmentations"),
            MemberEvent::SlowDiskTransfer { .. } => self.counts.push("slow-disk transfers"),
            MemberEvent::RecoveryTransfer { .. } => self.counts.push("new terms for a lost log"),
            MemberEvent::PriorityTransfer { .. } => self.counts.push("priority transfers"),
            MemberEvent::ConfChangeApplied { kind, .. } => self.counts.push(kind.as_str_name()),
            _ => {}
        }
    }
}

/// The loop.
pub struct Machine {
    disk: MemDisk,
    writer: Writer,
    scrubber: Option<Scrubber>,
    index_writer: Option<bolt::IndexWriter>,
    /// What the index file follows.
    newest_file: Option<backend::NewestFile>,
    runtime: Runtime,
    pub(crate) observed: Observed,
    /// The events about snapshots and auto-compaction, until the cluster takes them.
    pub(crate) notes: Vec<MemberEvent>,
    usage: std::cell::RefCell<crate::usage::Counter>,
    writer_syncs: bool,
    is_stopping: bool,
    /// See [`Machine::slow_wal`].
    slow_wal: (u64, u64),
    news_at: u64,
    driving: Driving,
    now: u64,
    due: BTreeMap<(u64, u64), Due>,
    due_count: u64,
    seen: VecDeque<Seen>,
    end: Option<End>,
}

impl Machine {
    /// Starts a member on `disk`; nothing of it has run when this returns.
    ///
    /// # Errors
    /// As [`node::boot()`].
    pub fn boot(disk: &MemDisk, config: BootConfig, driving: Driving) -> Result<(Self, BootInfo), BootError> {
        let config = BootConfig {
            index_file: Some(index_policy()),
            // A sole voter then holds no proposal back, and the model learns each one's index as it is made.
            batch_interval: Some(Duration::from_millis(3)),
            ..config
        };
        let mut runtime = open(disk, config, Links::default())?;
        if let Some((cause, _)) = runtime.obstacle() {
            return Err(cause.clone());
        }
        let writer = runtime.take_writer().expect("without an obstacle a member boots");
        let info = runtime.info().clone();
        Ok((Self::drive(disk, runtime, writer, driving, 0), info))
    }

    /// Drives the member that `runtime` has booted at `now`.
    pub(crate) fn drive(
        disk: &MemDisk,
        runtime: Runtime,
        writer: Writer,
        driving: Driving,
        now: u64,
    ) -> Self {
        let corrected = &runtime.info().corrected_members;
        assert!(corrected.is_empty(), "the database has wrong records of members {corrected:?}");
        let member = runtime.member().expect("it has booted");
        let config = runtime.config();
        let mut machine = Self {
            disk: disk.clone(),
            scrubber: config.scrub.map(|pace| member.scrubber(pace, Instant::from_nanos(now))),
            newest_file: writer.newest_file(),
            index_writer: config.index_file.map(|policy| member.index_writer(policy)),
            writer,
            runtime,
            observed: Observed::default(),
            notes: Vec::new(),
            usage: Default::default(),
            writer_syncs: false,
            is_stopping: false,
            slow_wal: (0, 0),
            news_at: 0,
            driving,
            now,
            due: BTreeMap::new(),
            due_count: 0,
            seen: VecDeque::new(),
            end: None,
        };
        machine.schedule_scrub();
        machine
    }

    /// Stops the writer and the scrub, as a driver does before a recovery.
    pub(crate) fn into_runtime(self) -> Runtime {
        self.runtime
    }

    /// Does what the server does on its Raft thread, which must not wait for the disk (contract C12).
    fn on_raft_thread<T>(&mut self, work: impl FnOnce(&mut Runtime) -> T) -> T {
        let before = self.disk.io_count();
        let outcome = work(&mut self.runtime);
        assert_eq!(self.disk.io_count(), before, "the Raft thread uses no file");
        outcome
    }

    /// How many members the transport knows of during the recovery of a lost Raft log.
    pub(crate) fn recovers_among(&self) -> Option<usize> {
        self.runtime.unlisted_members().map(|members| members.len())
    }

    pub(crate) fn is_recovering(&self) -> bool {
        self.runtime.unlisted_members().is_some()
    }

    /// The disk it runs on.
    pub fn disk(&self) -> &MemDisk {
        &self.disk
    }

    /// Virtual time since the start, in nanoseconds.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// When the next thing is due, in virtual time; `None` if nothing will ever be.
    pub fn next_due(&self) -> Option<u64> {
        let ((at, _), _) = self.due.first_key_value()?;
        self.end.is_none().then_some(*at)
    }

    /// Lets time pass until `at`, which nothing must be due before.
    pub fn pass_to(&mut self, at: u64) {
        self.now = self.now.max(at);
    }

    /// How it ended, if it has.
    pub fn end(&self) -> Option<&End> {
        self.end.as_ref()
    }

    /// The member, for looking at.
    pub fn member(&self) -> &Node {
        self.runtime.member().expect("a machine ends before its member is closed")
    }

    /// The last entry in the log, durable or not.
    pub fn last_index(&self) -> LogIndex {
        self.member().status().last
    }

    /// Proposes `request`; returns its identity, and its place in the log unless it was refused. The member does not
    /// begin to work on it before [`Machine::poll`].
    pub fn propose(&mut self, request: &Request) -> (RequestId, Option<LogIndex>) {
        let id = self.request_id();
        let before = self.last_index();
        self.runtime.handle(Input::Request(id, Submission::Propose(request.encode(id))));
        let after = self.last_index();
        (id, (after > before).then_some(after))
    }

    /// Asks for a linearizable read.
    pub fn read_index(&mut self) -> RequestId {
        let id = self.request_id();
        self.runtime.handle(Input::Request(id, Submission::ReadIndex));
        id
    }

    /// How long things take from now on.
    pub fn set_pace(&mut self, pace: Pace) {
        self.driving.pace = pace;
    }

    /// Makes every WAL fsync that begins before `until` take `extra_ns` longer.
    pub fn slow_wal(&mut self, extra_ns: u64, until: u64) {
        self.slow_wal = (extra_ns, until);
    }

    /// Lets the I/O in flight end at `now`, in its order. An fsync that is still to follow it does not stall.
    pub(crate) fn hasten(&mut self, now: u64) {
        const ORDINARY_FSYNC_NS_MAX: u64 = 100_000_000;
        self.news_at = self.news_at.min(now);
        for ((at, _), due) in std::mem::take(&mut self.due) {
            match due {
                Due::Wake | Due::Scrub => self.push(at, due),
                Due::LogTurn(turn, sync_ns) => {
                    self.push(at.min(now), Due::LogTurn(turn, sync_ns.min(ORDINARY_FSYNC_NS_MAX)))
                }
                _ => self.push(at.min(now), due),
            }
        }
    }

    /// What [`Machine::slow_wal`] adds to an fsync that begins now.
    pub(crate) fn wal_delay_ns(&self) -> u64 {
        if self.now < self.slow_wal.1 { self.slow_wal.0 } else { 0 }
    }

    pub(crate) fn member_mut(&mut self) -> &mut Node {
        self.runtime.member_mut().expect("a machine ends before its member is closed")
    }

    /// An identity for a request of another kind.
    pub fn request_id(&mut self) -> RequestId {
        self.member_mut().request_ids().next_id()
    }

    /// Hands the member any other input.
    pub fn tell(&mut self, input: Input) {
        self.is_stopping |= matches!(input, Input::Stop);
        self.on_raft_thread(|runtime| runtime.handle(input));
    }

    /// Asks the member to stop.
    pub fn stop(&mut self) {
        self.tell(Input::Stop);
    }

    /// Lets the member work and begins what it asks for, up to the next thing that clients can notice. Call it until
    /// there is none: the member goes on only when that has been looked at.
    pub fn poll(&mut self) -> Option<Seen> {
        while self.seen.is_empty() && self.end.is_none() {
            let (before, op) = (self.last_index(), self.disk.op_count());
            let now = self.now;
            let output = self.on_raft_thread(|runtime| runtime.poll(Instant::from_nanos(now)));
            self.observe_events();
            let last = self.last_index();
            if last > before {
                self.seen.push_back(Seen::OwnEntries { first: before.next(), last, op });
            }
            let Some(output) = output else {
                self.assert_no_lost_wake_up();
                self.assert_bounded_queues();
                break;
            };
            let seen = self.take(output);
            self.seen.extend(seen);
        }
        self.seen.pop_front()
    }

    /// An idle member finishes every request: entries that it could apply wait for I/O or a release marker, never for a
    /// timer or the next request.
    fn assert_no_lost_wake_up(&self) {
        let (commit, applied) = (self.member().status().commit, self.member().applier().applied().0);
        let is_busy = || self.due.values().any(|due| !matches!(due, Due::Wake | Due::Scrub));
        let awaits_marker = self.member().applier().awaits_marker().is_some();
        assert!(
            commit == applied || awaits_marker || is_busy() || self.member().corruption().is_some(),
            "the member sleeps at entry {applied}, although {commit} is committed"
        );
    }

    /// Ends the count of the history, and recounts the usage by prefix. The ledger is ahead of `view` while the member is busy.
    pub(crate) fn verify_usage(&self, view: &View) -> Result<(), String> {
        let applier = self.member().applier();
        let is_busy = applier.is_amid_entry()
            || applier.applied().0 != view.state.applied
            || self.due.values().any(|due| matches!(due, Due::Continue));
        if is_busy {
            return Ok(());
        }
        while self.usage.borrow_mut().step(view) {}
        crate::usage::verify(view)
    }

    fn observe_events(&mut self) {
        while let Some(event) = self.runtime.poll_event() {
            crate::modes::trace(self.now, || format!("logs {event:?}"));
            match event {
                MemberEvent::SnapshotSaved(_)
                | MemberEvent::AutoCompactionStarted(_)
                | MemberEvent::AutoCompactionEnded { .. } => self.notes.push(event),
                event => self.observed.note(event),
            }
        }
    }

    /// Does the next thing that is due; false if nothing will ever be due again. [`Machine::poll`] comes next.
    pub fn step(&mut self) -> bool {
        if self.end.is_some() {
            return false;
        }
        let Some(((at, _), due)) = self.due.pop_first() else { return false };
        self.now = self.now.max(at);
        match due {
            Due::LogTurn(turn, sync_ns) => self.begin_turn(turn, sync_ns),
            Due::LogSynced(turn, pending) => self.log_synced(turn, pending),
            Due::WriterSynced(pending) => {
                self.writer_syncs = false;
                let result = pending.and_then(Pending::finish);
                self.drive_writer(result);
            }
            Due::WriterRested => {
                self.write_index();
                self.rouse_writer();
            }
            Due::News(event) => {
                self.tell(Input::Backend(BackendEvent(event)));
                self.write_index();
            }
            Due::WriterFailed(error) => self.tell(Input::WriterFailed(error)),
            Due::Wake | Due::Continue => self.runtime.handle(Input::Wake),
            Due::Scrub => self.scrub(),
        }
        true
    }

    fn log_synced(&mut self, mut turn: WalTurn, pending: Begun) {
        let is_sync = pending.as_ref().is_ok_and(Pending::is_sync);
        let result = pending.and_then(Pending::finish);
        let is_of_log =
            matches!(&result, Err(error) if error.path.extension().is_some_and(|end| end == "wal"));
        let is_in_doubt = is_sync && is_of_log;
        if is_in_doubt {
            // The responses to earlier inputs of the same batch do not depend on this fsync. Meanwhile the member is not idle.
            self.push(self.now, Due::Continue);
            self.seen = std::iter::from_fn(|| self.poll()).collect();
        }
        turn.resume(result);
        self.tell(Input::WalTurn(turn));
        if is_in_doubt && self.end.is_none() {
            let Some(Output::End(node::End::Failed(reason))) =
                self.runtime.poll(Instant::from_nanos(self.now))
            else {
                panic!("a member whose WAL is in doubt stops at once");
            };
            self.end = Some(End::Halted(reason));
        }
    }

    /// Lets the member finish everything that it does by itself; returns its newest view, which is `view` if it shows
    /// no other.
    ///
    /// # Errors
    /// In words, if it halts.
    pub fn settle(&mut self, view: Box<View>) -> Result<Box<View>, String> {
        let newest = self.run_from(Some(view), u64::MAX).expect("it began with a view");
        match &self.end {
            None => Ok(newest),
            Some(end) => Err(format!("the member has ended: {end:?}")),
        }
    }

    /// Does all that is due by `until`, and returns the last new view. Other outputs are dropped.
    pub(crate) fn run_until(&mut self, until: u64) -> Option<Box<View>> {
        self.run_from(None, until)
    }

    /// Each view is dropped when the next comes, so that its pages can be reused.
    fn run_from(&mut self, mut newest: Option<Box<View>>, until: u64) -> Option<Box<View>> {
        loop {
            while let Some(seen) = self.poll() {
                if let Seen::View(view) = seen {
                    newest = Some(view);
                }
            }
            if self.next_due().is_none_or(|due| due > until) || !self.step() {
                return newest;
            }
        }
    }

    fn take(&mut self, output: Output) -> Option<Seen> {
        match output {
            Output::Backend(task) => {
                self.writer.submit(task);
                self.rouse_writer();
            }
            Output::Publish(view) => {
                if let Some(rules) = self.usage.get_mut().see(&view, self.runtime.config()) {
                    self.observed.counts.push("changes of the prefix rules");
                    self.tell(rules);
                }
                return Some(Seen::View(view));
            }
            Output::Replies(replies) => return Some(Seen::Replies(replies)),
            Output::ReadsReady(ids) => return Some(Seen::ReadsReady(ids)),
            Output::Ready => return Some(Seen::Ready),
            Output::Send(messages) => return Some(Seen::Sent(messages)),
            Output::SendSnapshot(snapshot) => return Some(Seen::SentSnapshot(snapshot)),
            Output::Wal(turn) => self.queue_turn(turn),
            Output::Standing(standing) => {
                if standing.condition() == node::Condition::Unverified {
                    self.observed.counts.push("members that serve unverified");
                }
                self.observed.standing = Some(standing);
            }
            Output::CompareHashes(request) => self.observed.hash_requests.push(request),
            Output::AskSender(sender) => self.observed.inquiries.push(sender),
            Output::Recover(_) => self.end = Some(End::Restarts),
            Output::End(end) => self.end = Some(End::of(end)),
            Output::WakeAt(at) => {
                let late = self.draw(|pace| pace.wake);
                self.push(
                    (at.max(Instant::from_nanos(self.now)) + Duration::from_nanos(late)).as_nanos(),
                    Due::Wake,
                );
            }
            Output::Continue => {
                let late = self.draw(|pace| pace.wake);
                self.push(self.now + late, Due::Continue);
            }
        }
        None
    }

    /// The member goes on while its WAL is not even written yet. That takes a quarter of the turn's time.
    fn queue_turn(&mut self, turn: WalTurn) {
        let turn_ns = self.draw_sync(|pace| pace.log_sync);
        self.push(self.now + turn_ns / 4, Due::LogTurn(turn, self.wal_delay_ns() + turn_ns - turn_ns / 4));
    }

    fn begin_turn(&mut self, mut turn: WalTurn, sync_ns: u64) {
        match turn.begin() {
            Some(effect) => {
                let pending = self.disk.begin(&effect);
                self.push(self.now + sync_ns, Due::LogSynced(turn, pending));
            }
            None => self.tell(Input::WalTurn(turn)),
        }
    }

    fn rouse_writer(&mut self) {
        if !self.writer_syncs {
            self.drive_writer(Ok(()));
        }
    }

    fn drive_writer(&mut self, mut resume: vfs::Result<()>) {
        loop {
            // What fails about a file that is not in use yet is no reason to stop.
            let is_in_doubt = matches!(&resume, Err(error) if !is_temporary(&error.path));
            let step = self.writer.step(std::mem::replace(&mut resume, Ok(())));
            self.newest_file = self.writer.newest_file().or(self.newest_file.take());
            let has_failed = matches!(step, WriterStep::Failed(_));
            assert!(!is_in_doubt || has_failed, "a writer whose file is in doubt fails at once");
            match step {
                WriterStep::Perform(target) => {
                    let pending = self.disk.begin(&target);
                    let at = self.now + self.draw_sync(|pace| pace.backend_sync);
                    self.writer_syncs = true;
                    return self.push(at, Due::WriterSynced(pending));
                }
                WriterStep::Event(event) => {
                    // News travel one way: none overtakes another.
                    self.news_at = self.news_at.max(self.now + self.draw(|pace| pace.news));
                    self.push(self.news_at, Due::News(event));
                }
                WriterStep::Pause => {
                    let configured = Duration::from_nanos(self.draw(|pace| pace.pause));
                    // A defragmentation pauses for at most as long as a step takes.
                    let paced = configured.min(Duration::from_millis(10));
                    let at = self.now + self.writer.pause(configured, paced).as_nanos() as u64;
                    return self.push(at, Due::WriterRested);
                }
                WriterStep::Idle => return,
                WriterStep::Failed(error) => {
                    let at = self.news_at.max(self.now + self.draw(|pace| pace.news));
                    // Whatever happens until then happens to a writer that does nothing any more.
                    self.writer_syncs = true;
                    return self.push(at, Due::WriterFailed(error));
                }
            }
        }
    }

    fn draw(&mut self, which: fn(&Pace) -> Delay) -> u64 {
        which(&self.driving.pace).draw(&mut self.driving.rng)
    }

    fn draw_sync(&mut self, which: fn(&Pace) -> Delay) -> u64 {
        let stalls = self.driving.rng.chance(1, self.driving.pace.stall_one_in);
        self.draw(which) * if stalls { 100 } else { 1 }
    }

    fn push(&mut self, at: u64, due: Due) {
        self.due_count += 1;
        self.due.insert((at, self.due_count), due);
    }
}

/// Whether boot would remove the file.
fn is_temporary(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("db.tmp"))
}
