//! Between Raft and the WAL: one batch at a time, and one fsync in flight (contract C3).

use crate::member::durability::log::{LogEvent, LogStage, LogStep, LogTask};
use crate::member::durability::transfer::Transfers;
use crate::member::durability::wal_repair::{LogFiles, WalRepair};
use crate::member::event::{Event, SnapshotInstall};
use crate::member::integrity::lost_log;
use crate::member::io::{Note, Output};
use crate::member::leadership::ticker::WalLoad;
use crate::member::replica::Replica;
use crate::member::supervisor::Evidence;
use prost::Message as _;
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, Snapshot};
use std::sync::Arc;
use types::LogIndex;
use vfs::Effect;

/// After an fsync, reads of the WAL go before the next batch for half as long as it took, and at most this long.
const READS_FIRST_NS_MAX: u64 = 100_000_000;

/// What the WAL waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    /// If it fails, the contents of the WAL are unknown.
    Fsync,
    /// A rename or a lock: if it fails, it has not happened.
    Other,
}

/// Invariant: there is at most one effect, and the stage is not stepped until its result has come.
pub(crate) struct Persistence {
    stage: LogStage,
    repair: WalRepair,
    waits: Option<Wait>,
    /// The effect, until it is handed to the driver.
    effect: Option<Effect>,
    /// When the effect in flight was handed over.
    began_at: Option<u64>,
    /// When the fsync that has finished since the last pass was handed to the driver.
    last_began_at: Option<u64>,
    last_fsync_ns: u64,
    reads_first_until: u64,
    /// A member's removal is committed, and the WAL lacks its commit index.
    has_unsaved_removal: bool,
}

impl Persistence {
    pub fn new(stage: LogStage) -> Self {
        Self {
            stage,
            repair: WalRepair::default(),
            waits: None,
            effect: None,
            began_at: None,
            last_began_at: None,
            last_fsync_ns: 0,
            reads_first_until: 0,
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
        self.stage.is_idle() && self.waits.is_none()
    }

    /// How long the effect in flight has taken.
    pub fn waited_ns(&self, now: u64) -> u64 {
        self.began_at.map_or(0, |at| now.saturating_sub(at))
    }

    pub fn load(&mut self, now: u64) -> WalLoad {
        if let Some(began_at) = self.last_began_at.take() {
            self.last_fsync_ns = now.saturating_sub(began_at);
            self.reads_first_until = now + READS_FIRST_NS_MAX.min(self.last_fsync_ns / 2);
        }
        WalLoad { is_busy: !self.is_idle(), last_fsync_ns: self.last_fsync_ns }
    }

    pub fn submit(&mut self, task: LogTask) {
        self.stage.submit(task);
    }

    /// A commit index usually goes to the WAL with the next entries. That of a removal must not wait: the removed member acknowledges
    /// the removal without waiting for this one, which after a kill would need a quorum of the old voters.
    pub fn note_committed(&mut self, entries: &[Entry]) {
        self.has_unsaved_removal |= entries.iter().any(is_removal);
    }

    /// Takes what Raft wants written or read back; returns whether there was anything.
    pub fn take_from_raft(&mut self, replica: &mut Replica, transfers: &mut Transfers, now: u64) -> bool {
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
                self.submit(LogTask::Persist(Box::new(persist)));
            } else {
                // The batch has only responses, which depend on state that is already durable.
                persisted(replica, transfers, persist.completion);
            }
        }
        if saves_removal {
            // The write precedes the messages of this pass, which announce the commit. It survives a kill without an fsync.
            has_news |= self.step(replica, transfers, Ok(()));
        }
        // Queued after the batch, so that constant writes do not starve a lagging follower.
        self.take_read(replica) || has_news
    }

    fn take_read(&mut self, replica: &mut Replica) -> bool {
        let Some(read) = replica.raft.take_disk_read() else { return false };
        self.submit(LogTask::Read(read));
        true
    }

    /// Takes the result of [`Output::PerformLog`].
    pub fn performed(&mut self, replica: &mut Replica, transfers: &mut Transfers, result: vfs::Result<()>) {
        self.last_began_at = self.began_at.take().filter(|_| self.waits == Some(Wait::Fsync));
        match (self.waits.take(), result) {
            (Some(Wait::Fsync), Err(error)) => replica.halt(format!("cannot fsync the WAL: {error}")),
            // The job knows what a failed rename or lock means.
            (_, result) => drop(self.step(replica, transfers, result)),
        }
    }

    /// Works up to the next effect and requests it; returns whether Raft has news. Effects are requested only here, at the
    /// end of a pass, so that a leader sends heartbeats between the fsyncs of a snapshot.
    pub fn advance(&mut self, replica: &mut Replica, transfers: &mut Transfers, now: u64) -> bool {
        let has_news = self.repair.advance(replica, &mut self.stage) | self.step(replica, transfers, Ok(()));
        if let Some(effect) = self.effect.take() {
            self.began_at = Some(now);
            replica.outbox.push(Output::PerformLog(effect));
        }
        has_news
    }

    fn step(
        &mut self,
        replica: &mut Replica,
        transfers: &mut Transfers,
        mut resume: vfs::Result<()>,
    ) -> bool {
        let mut has_news = false;
        while self.waits.is_none() && !replica.is_over() {
            assert!(self.effect.is_none(), "the WAL goes on only after its effect was performed");
            match self.stage.step(std::mem::replace(&mut resume, Ok(()))) {
                LogStep::Perform(effect) => {
                    let is_fsync = matches!(effect, Effect::SyncData(_) | Effect::SyncDir(_));
                    self.waits = Some(if is_fsync { Wait::Fsync } else { Wait::Other });
                    self.effect = Some(effect);
                }
                LogStep::Event(event) => {
                    has_news = true;
                    if matches!(event, LogEvent::SnapshotSaved { .. }) {
                        self.repair.snapshot_saved(replica, &self.stage);
                    }
                    take_event(replica, transfers, event);
                }
                LogStep::Continue => {
                    replica.outbox.yield_to_inputs();
                    break;
                }
                LogStep::Idle => break,
                LogStep::Failed(error) => replica.halt(format!("cannot write the WAL: {error}")),
            }
        }
        has_news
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
                replica.halt(error.to_string());
            }
        }
        LogEvent::SnapshotSaved { metadata, until, .. } => {
            replica.outbox.push(Output::Note(Note::SnapshotSaved(LogIndex(metadata.index))));
            replica.raft.compact(Snapshot { data: None, metadata }, until);
        }
        LogEvent::Left => {}
        LogEvent::Closed => drop(replica.supervisor.report(Evidence::WalClosed)),
        LogEvent::Recovered => lost_log::resume(replica),
    }
}

fn persisted(replica: &mut Replica, transfers: &mut Transfers, completion: raft::Completion) {
    let snapshot = completion.snapshot();
    match replica.raft.persisted(completion) {
        Ok(messages) => transfers.send(replica, messages),
        Err(error) => return replica.halt(error.to_string()),
    }
    if let Some(index) = snapshot {
        let term = replica.raft.term_of(index).unwrap_or_default();
        let (previous, applied) = (replica.apply.last_snapshot(), replica.applied());
        replica.events.push(Event::SnapshotReceived(SnapshotInstall { index, term, previous, applied }));
        replica.supervisor.report(Evidence::SnapshotSaved);
    }
}
