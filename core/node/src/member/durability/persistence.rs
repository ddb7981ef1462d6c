//! Between Raft and the WAL: one batch at a time, and one fsync in flight (contract C3).

use crate::error::Fatal;
use crate::event::{Event, SnapshotInstall};
use crate::member::durability::log::{LogEvent, LogStage, LogTask};
use crate::member::durability::transfer::Transfers;
use crate::member::durability::wal_repair::{LogFiles, WalRepair};
use crate::member::durability::wal_turn::{TurnEnd, WalTurn};
use crate::member::integrity::lost_log;
use crate::member::leadership::ticker::WalLoad;
use crate::member::replica::Replica;
use crate::member::supervisor::Evidence;
use prost::Message as _;
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, Snapshot};
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use types::LogIndex;

/// After an fsync, reads of the WAL go before the next batch for half as long as it took, and at most this long.
const READS_FIRST_MAX: Duration = Duration::from_millis(100);

/// How far the job of the stage has come.
enum Progress {
    /// There is none.
    Idle,
    /// Its next turn has not begun.
    Due(WalTurn),
    /// The driver is to run this turn.
    Offered(WalTurn),
    /// The driver runs it.
    Lent,
    /// The member has ended. The job keeps the WAL's locks until the member is dropped.
    Abandoned { _turn: WalTurn },
}

/// Invariant: the stage has at most one job, which goes on only when its turn has ended.
pub(crate) struct Persistence {
    stage: LogStage,
    repair: WalRepair,
    turn: Progress,
    /// When the turn in flight was handed over.
    began_at: Option<Instant>,
    /// When the fsync that has finished since the last pass was handed to the driver.
    last_began_at: Option<Instant>,
    last_fsync: Duration,
    reads_first_until: Instant,
    /// A member's removal is committed, and the WAL lacks its commit index.
    has_unsaved_removal: bool,
}

impl Persistence {
    pub fn new(stage: LogStage) -> Self {
        Self {
            stage,
            repair: WalRepair::default(),
            turn: Progress::Idle,
            began_at: None,
            last_began_at: None,
            last_fsync: Duration::ZERO,
            reads_first_until: Instant::ZERO,
            has_unsaved_removal: false,
        }
    }

    pub fn files(&self) -> Arc<LogFiles> {
        self.stage.files.clone()
    }

    pub fn disk(&self) -> Arc<dyn vfs::Disk> {
        self.stage.disk.clone()
    }

    pub fn stage(&self) -> &LogStage {
        &self.stage
    }

    pub fn is_idle(&self) -> bool {
        self.stage.is_idle()
    }

    /// How long the turn in flight has taken.
    pub fn waited(&self, now: Instant) -> Duration {
        self.began_at.map_or(Duration::ZERO, |at| now - at)
    }

    pub fn load(&mut self, now: Instant) -> WalLoad {
        if let Some(began_at) = self.last_began_at.take() {
            self.last_fsync = now - began_at;
            self.reads_first_until = now + READS_FIRST_MAX.min(self.last_fsync / 2);
        }
        WalLoad { is_busy: !self.is_idle(), last_fsync: self.last_fsync }
    }

    /// Queues `task`, after those that the other parts have asked for.
    pub fn submit(&mut self, replica: &mut Replica, task: LogTask) {
        self.take_tasks(replica);
        self.stage.submit(task);
    }

    fn take_tasks(&mut self, replica: &mut Replica) {
        replica.log_tasks.drain(..).for_each(|task| self.stage.submit(task));
    }

    /// A commit index usually goes to the WAL with the next entries. That of a removal must not wait: the removed member acknowledges
    /// the removal without waiting for this one, which after a kill would need a quorum of the old voters.
    pub fn note_committed(&mut self, entries: &[Entry]) {
        self.has_unsaved_removal |= entries.iter().any(is_removal);
    }

    /// Takes what Raft wants written or read back; returns whether there was anything.
    pub fn take_from_raft(&mut self, replica: &mut Replica, transfers: &mut Transfers, now: Instant) -> bool {
        self.take_tasks(replica);
        // With one read per batch, a follower would never catch up while batches are larger than a read, as on a slow disk.
        let mut has_news = now < self.reads_first_until && self.take_read(replica);
        // What arrives during one batch becomes the next.
        let saves_removal = self.stage.is_idle() && std::mem::take(&mut self.has_unsaved_removal);
        if self.stage.is_idle()
            && (saves_removal || replica.raft.needs_persist())
            && let Some(persist) = replica.raft.take_persist()
        {
            has_news = true;
            // A commit index alone is written without an fsync.
            if persist.must_sync || persist.hard_state.is_some() {
                self.stage.submit(LogTask::Persist(Box::new(persist)));
            } else {
                // The batch has only responses, which depend on state that is already durable.
                persisted(replica, transfers, persist.completion);
            }
        }
        if saves_removal {
            // The write precedes the messages of this pass, which announce the commit. It survives a kill without an fsync.
            self.write_before_sending(replica);
        }
        // Queued after the batch, so that constant writes do not starve a lagging follower.
        self.take_read(replica) || has_news
    }

    fn take_read(&mut self, replica: &mut Replica) -> bool {
        let Some(read) = replica.raft.take_disk_read() else { return false };
        self.stage.submit(LogTask::Read(read));
        true
    }

    fn write_before_sending(&mut self, replica: &mut Replica) {
        if let Some(mut turn) = self.next_turn() {
            turn.only_write();
            self.turn = Progress::Due(turn);
            replica.outbox.hold_messages();
        }
    }

    /// Whether [`Persistence::lend_turn`] has one.
    pub fn offers_turn(&self) -> bool {
        matches!(self.turn, Progress::Offered(_))
    }

    pub fn lend_turn(&mut self) -> Option<WalTurn> {
        match std::mem::replace(&mut self.turn, Progress::Lent) {
            Progress::Offered(turn) => return Some(turn),
            other => self.turn = other,
        }
        None
    }

    /// Takes back the turn that the driver has run.
    pub fn returned(&mut self, replica: &mut Replica, transfers: &mut Transfers, turn: WalTurn) {
        assert!(matches!(self.turn, Progress::Lent), "a turn returns to the boot that has lent it");
        if replica.is_over() {
            self.turn = Progress::Abandoned { _turn: turn };
            return;
        }
        self.turn = Progress::Idle;
        self.end_turn(replica, transfers, turn);
        if !replica.is_over() {
            replica.outbox.release_messages();
        }
    }

    /// Offers the driver its next turn; returns whether Raft has news. That happens only here, at the end of a pass, so that
    /// a leader sends heartbeats between the fsyncs of a snapshot.
    pub fn advance(&mut self, replica: &mut Replica, now: Instant) -> bool {
        self.take_tasks(replica);
        let has_news = self.repair.advance(replica, &mut self.stage);
        if !replica.is_over()
            && let Some(turn) = self.next_turn()
        {
            self.turn = Progress::Offered(turn);
            self.began_at = Some(now);
        }
        has_news
    }

    /// Takes the turn that can begin now.
    fn next_turn(&mut self) -> Option<WalTurn> {
        match std::mem::replace(&mut self.turn, Progress::Idle) {
            Progress::Idle => return self.stage.start(),
            Progress::Due(turn) => return Some(turn),
            other => self.turn = other,
        }
        None
    }

    fn end_turn(&mut self, replica: &mut Replica, transfers: &mut Transfers, turn: WalTurn) {
        if let Some(began_at) = self.began_at.take().filter(|_| turn.has_synced()) {
            self.last_began_at = Some(began_at);
        }
        match turn.end() {
            TurnEnd::Unfinished(turn) => self.turn = Progress::Due(turn),
            TurnEnd::FsyncFailed(turn, error) => {
                self.turn = Progress::Abandoned { _turn: turn };
                replica.halt(Fatal::WalFsync(error));
            }
            TurnEnd::Done(done) => match self.stage.finish(done) {
                Ok(event) => {
                    if matches!(event, LogEvent::SnapshotSaved { .. }) {
                        self.repair.snapshot_saved(replica, &self.stage);
                    }
                    take_event(replica, transfers, event);
                }
                Err(error) => replica.halt(Fatal::WalWrite(error)),
            },
        }
    }
}

fn is_removal(entry: &Entry) -> bool {
    entry.r#type() == EntryType::EntryConfChange
        && ConfChange::decode(entry.data.clone().unwrap_or_default())
            .is_ok_and(|change| change.r#type() == ConfChangeType::ConfChangeRemoveNode)
}

fn take_event(replica: &mut Replica, transfers: &mut Transfers, event: LogEvent) {
    match event {
        LogEvent::Persisted(completion) => persisted(replica, transfers, completion),
        LogEvent::Read(entries) => {
            if let Err(error) = replica.raft.entries_read(&entries) {
                replica.halt(error);
            }
        }
        LogEvent::SnapshotSaved { metadata, until, .. } => {
            replica.events.push(Event::SnapshotSaved(LogIndex(metadata.index)));
            replica.raft.compact(Snapshot { data: None, metadata }, until);
        }
        LogEvent::Unawaited => {}
        LogEvent::Compared(compared) => replica.compared_snapshot = Some(compared),
        LogEvent::Closed => drop(replica.supervisor.report(Evidence::WalClosed)),
        LogEvent::Recovered => lost_log::resume(replica),
    }
}

fn persisted(replica: &mut Replica, transfers: &mut Transfers, completion: raft::Completion) {
    let snapshot = completion.snapshot();
    match replica.raft.persisted(completion) {
        Ok(messages) => transfers.send(replica, messages),
        Err(error) => return replica.halt(error),
    }
    if let Some(index) = snapshot {
        let term = replica.raft.term_of(index).unwrap_or_default();
        let (previous, applied) = (replica.apply.last_snapshot(), replica.applied());
        replica.events.push(Event::SnapshotReceived(SnapshotInstall { index, term, previous, applied }));
        replica.supervisor.report(Evidence::SnapshotSaved);
    }
}
