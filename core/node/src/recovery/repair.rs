//! Replaces the unusable backend of a member whose WAL is intact (decision 16).
//!
//! It keeps its identity and votes, but acknowledges no entries and never campaigns. It tries, in order: a snapshot from
//! any oxetcd peer, its own complete WAL, and a snapshot from a leader that knows only Raft. The bad file stays in place
//! until its replacement is durable, so after a crash the repair simply begins again. A member without peers first tries to
//! undo a change that has touched no data. On a full disk the repair waits for room.

mod event;
mod pacing;
pub(crate) mod rebuild;
mod sources;

use stdx::Instant;

pub use event::RepairEvent;

use crate::config::BootConfig;
use crate::error::BootError;
use crate::io::Input;
use crate::member::carry_over::CarryOver;
use crate::member::integrity::history::snapshot::checkpoint_of;
use crate::member::supervisor::Bar;
use crate::recovery::boot::BootInfo;
use crate::recovery::boot::log_content::{LogContent, read_log};
use crate::recovery::database::remains::Remains;
use crate::recovery::paths::{Paths, make_dirs};
use crate::recovery::wal_loss::foreign_wal;
use crate::recovery::wal_loss::loss_record::LossRecord;
use crate::recovery::wal_loss::lost_wal::{self, Fence, Finding};
use crate::snapshot_stream::SnapshotReceiver;
use event::Events;
use pacing::Pacing;
use prost::Message as _;
use proto::raftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot,
};
use raft::Raft;
use sources::Sources;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::{LogIndex, MemberId, RequestIds, Term};
use vfs::{Aside, Cx, Disk, ErrorKind, LockKind, OpenMode};
use wal::{Wal, snap};

/// The result of [`Repair::step`].
#[derive(Debug)]
pub enum RepairStep {
    /// Send these, and step again with the next input or after a tick.
    Send(Vec<Message>),
    /// The new backend is in place: drop the repair and boot.
    Repaired {
        /// The peer that sent it; `None` if the member's own files sufficed.
        from: Option<MemberId>,
    },
}

/// A repair in progress. It holds the WAL's lock.
pub struct Repair {
    disk: Arc<dyn Disk>,
    config: BootConfig,
    paths: Paths,
    /// The WAL's metadata, snapshot record and hard state; its entries have moved to `raft`.
    log: LogContent,
    wal: Wal,
    /// Decides terms and votes. It is in no configuration, so it cannot campaign.
    raft: Raft,
    /// Set if the member has also lost its Raft log.
    recovery: Option<raft::LogRecovery>,
    sources: Sources,
    /// See [`Repair::open_for`].
    unknown: Option<LogIndex>,
    is_alone: bool,
    can_rebuild: bool,
    /// The database of the WAL's newest snapshot, if a crash has interrupted its install.
    received: Option<PathBuf>,
    /// Corruption that has touched no data, and can be undone in place.
    harmless: Option<bolt::Diagnosis>,
    tick_at: Instant,
    pacing: Pacing,
    events: Events,
}

impl Repair {
    /// Begins the repair of a backend that is unusable because of `cause`.
    ///
    /// # Errors
    /// The WAL is unusable too, or there is neither a peer nor a complete WAL. Nothing was changed then.
    pub async fn open(
        cx: &Cx,
        disk: Arc<dyn Disk>,
        config: BootConfig,
        cause: &BootError,
    ) -> Result<Self, BootError> {
        Self::open_for(cx, disk, config, cause, None).await
    }

    /// As [`Repair::open`]. With `unknown`, the backend is sound, but only a peer's state tells the outcome of that entry.
    pub(crate) async fn open_for(
        cx: &Cx,
        disk: Arc<dyn Disk>,
        config: BootConfig,
        cause: &BootError,
        unknown: Option<LogIndex>,
    ) -> Result<Self, BootError> {
        let paths = Paths::new(&config.data_dir, config.wal_dir.as_deref());
        if !config.forces_new_cluster {
            lost_wal::check(&*disk, &paths)?;
        }
        let mut log = read_log(&*disk, &paths)?;
        let loss = LossRecord::read(&*disk, &paths, &log)?.filter(|_| !config.forces_new_cluster);
        let has_peers =
            loss.is_some() || unknown.is_some() || !members_of(&log).into_iter().eq([log.own().0]);
        let is_alone = config.forces_new_cluster || !has_peers;
        // A rebuild holds the WAL in memory, and one that was kept for a lagging member may have gigabytes.
        let (wals, segments) = (config.retention.wals, wal::segments(&*disk, &paths.wal)?.len());
        let is_oversized = !is_alone && wals > 0 && segments > wals.saturating_mul(2).max(10);
        let mut remains = Remains::open(&*disk, &paths);
        let obstacle = if is_oversized || unknown.is_some() {
            Some("")
        } else {
            rebuild::obstacle(&*disk, &paths, &log, remains.as_mut())?
        };
        let received = paths.snap.join(snap::database_name(LogIndex(log.snapshot.index)));
        let received = (unknown.is_none() && disk.exists(&received)?).then_some(received);
        if received.is_none() {
            foreign_wal::check_without_backend(&*disk, &paths, &log)?;
        }
        remains.iter_mut().filter(|it| is_alone && !it.diagnosis.is_complete).for_each(Remains::diagnose);
        let harmless = remains.map(|it| it.diagnosis).filter(|it| is_alone && it.is_harmless());
        if let Some(obstacle) = obstacle.filter(|_| is_alone && received.is_none() && harmless.is_none()) {
            return Err(impossible(
                &*disk,
                &paths,
                &log,
                cause,
                &format!("the member has no peer, and {obstacle}"),
            ));
        }
        let history = crate::recovery::boot::history::report_of_log(&disk, &paths, &log, config.now_ms);
        let oldest = unknown.and_then(|index| Some((index, log.term(index)?)));
        let oldest = oldest.unwrap_or((LogIndex(log.snapshot.index), Term(log.snapshot.term)));
        let restored = raft::Restored {
            hard_state: log.hard_state,
            conf_state: ConfState::default(),
            snapshot: (Term(log.snapshot.term), LogIndex(log.snapshot.index)),
            entries: log.entries.drain(..).map(|entry| Entry { data: None, ..entry }).collect(),
            applied: LogIndex(log.snapshot.index),
        };
        let election_ticks = config.timing.election_ticks;
        let mut raft = Raft::new(raft::Config { election_ticks, ..raft::Config::new(log.own()) }, restored)
            .map_err(|error| paths.inconsistent(error.to_string()))?;
        let recovery = loss.map(|_| raft::LogRecovery::begin(&mut raft));
        let wal = log.reopen_wal(cx, &disk, &config, &paths).await?;
        paths.sync_dirs(cx, &make_dirs(&*disk, &paths.snap)?).await?;
        snap::remove_temporaries(&*disk, &paths.snap)?;
        SnapshotReceiver::discard_if_in_the_way(&*disk, &paths.snap);
        if received.is_none() {
            // No WAL record refers to them, and the next transfer needs their room.
            snap::remove_databases_below(&*disk, &paths.snap, LogIndex(u64::MAX))?;
        }
        let mut sources = Sources::new(log.own(), oldest, election_ticks);
        sources.history = history;
        let pacing = Pacing::new(backend_bytes(&*disk, &paths));
        let (tick_at, events) = Default::default();
        Ok(Self {
            disk,
            config,
            paths,
            log,
            wal,
            raft,
            recovery,
            sources,
            unknown,
            is_alone,
            can_rebuild: obstacle.is_none(),
            received,
            harmless,
            tick_at,
            pacing,
            events,
        })
    }

    /// The next event for the server log. Call it after each step, also after the last.
    pub fn poll_event(&mut self) -> Option<RepairEvent> {
        self.events.pop()
    }

    /// What the WAL alone says about the member.
    pub fn info(&self) -> BootInfo {
        self.log.info()
    }

    /// For [`crate::renew`] after this repair, if the process has not booted the member before.
    pub(crate) fn first_carry_over(&self) -> CarryOver {
        CarryOver::first(RequestIds::new(self.log.own(), self.config.now_ms), &self.config)
    }

    /// Takes an input from the peer transport, or [`Input::Wake`]; others are ignored.
    ///
    /// # Errors
    /// The member must stop.
    pub async fn step(&mut self, cx: &Cx, input: Input, now: Instant) -> Result<RepairStep, BootError> {
        if let Some(received) = &self.received {
            self.replace_backend(cx, received).await?;
            return Ok(RepairStep::Repaired { from: None });
        }
        if let Some(diagnosis) = self.harmless.take() {
            self.undo(cx, &diagnosis).await?;
            return Ok(RepairStep::Repaired { from: None });
        }
        let mut outgoing = Vec::new();
        match input {
            Input::Connections(peers) => self.sources.peers = peers.into_iter().map(|(id, _)| id).collect(),
            Input::Message(message) => outgoing = self.take_message(cx, *message).await?,
            Input::Snapshot(message) => {
                let snapshot = message.snapshot.unwrap_or_default();
                if self.install(cx, &snapshot, message.context.as_deref()).await? {
                    return Ok(RepairStep::Repaired { from: Some(MemberId(message.from)) });
                }
            }
            _ => {}
        }
        if now >= self.tick_at {
            outgoing.extend(self.tick(now)?);
        }
        if self.unknown.is_some() && self.sources.has_asked_all() {
            // The peer that knew the entry's outcome may be gone. The next boot checks again.
            return Ok(RepairStep::Repaired { from: None });
        }
        let is_wanted = self.can_rebuild && (self.is_alone || self.sources.has_waited());
        if is_wanted && self.pacing.may_rebuild(now) && self.rebuild(cx, now).await? {
            return Ok(RepairStep::Repaired { from: None });
        }
        Ok(RepairStep::Send(outgoing))
    }

    fn tick(&mut self, now: Instant) -> Result<Option<Message>, BootError> {
        self.tick_at = now + self.config.timing.tick_interval;
        self.raft.tick();
        if self.disk.list(&self.paths.snap)?.iter().any(|name| name.starts_with("tmp-received")) {
            return Ok(None);
        }
        // If the free space is unknown, assume that there is enough.
        let free = self.disk.make_room(&self.paths.snap, 0).unwrap_or(u64::MAX);
        self.pacing.free_bytes =
            free.saturating_add(SnapshotReceiver::reserved_bytes(&*self.disk, &self.paths.snap));
        self.sources.lacks_room = self.pacing.lacks_room();
        self.events.extend(self.pacing.reminder(now, &self.paths.snap, self.sources.peers.len()));
        Ok(self.sources.tick())
    }

    /// Rebuilds the backend from the WAL. Returns false if the disk is full. A failed attempt removes its temporary file.
    async fn rebuild(&mut self, cx: &Cx, now: Instant) -> Result<bool, BootError> {
        let end = (LogIndex(self.log.snapshot.index), Term(self.log.snapshot.term));
        let flags = (self.config.clone(), self.config.apply_options(self.log.own(), end));
        let is_forced = self.config.forces_new_cluster;
        let result = match rebuild::run(cx, &self.disk, &self.paths, &self.log, flags, is_forced).await {
            // The first error is the one to report.
            Ok(new) => {
                self.replace_backend(cx, &new).await.inspect_err(|_| drop(self.disk.remove_file(&new)))
            }
            Err(error) => Err(error),
        };
        match result {
            Ok(()) => Ok(true),
            Err(BootError::Disk(error) | BootError::Backend(bolt::Error::Disk(error)))
                if error.kind == ErrorKind::NoSpace =>
            {
                SnapshotReceiver::discard(&*self.disk, &self.paths.snap);
                self.pacing.rebuild_failed(now);
                self.events.extend([RepairEvent::RebuildFailed(error)]);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Rewrites pages in place. Their data keeps its bytes, so a torn write loses nothing.
    async fn undo(&mut self, cx: &Cx, diagnosis: &bolt::Diagnosis) -> Result<(), BootError> {
        let file = self.disk.open(&self.paths.db, OpenMode::ReadWrite)?;
        cx.lock(&file, LockKind::FlockExclusive).await?;
        diagnosis.undo(&*file)?;
        cx.sync_data(&file).await?;
        let pages = diagnosis.mismatches.keys().map(|page| page.0).collect();
        self.events.extend([RepairEvent::PagesRewritten { pages }]);
        Ok(())
    }

    async fn take_message(&mut self, cx: &Cx, message: Message) -> Result<Vec<Message>, BootError> {
        // A reaction may force an election, which only an unusable backend justifies.
        let reaction =
            self.sources.react(&message, self.raft.status().term).filter(|_| self.unknown.is_none());
        let message = match message.r#type() {
            MessageType::MsgVote | MessageType::MsgPreVote | MessageType::MsgHeartbeat => message,
            _ => return Ok(reaction.into_iter().collect()),
        };
        let broken = |error: raft::Error| self.paths.inconsistent(error.to_string());
        if self.recovery.as_mut().is_none_or(|recovery| recovery.screen(&mut self.raft, &message, |_| false))
            && let Err(error) = self.raft.step(message)
            && error.is_fatal()
        {
            if matches!(error, raft::Error::BrokenLog(_)) {
                let fence = Fence { own: Some(self.log.own()), members: Vec::new() };
                let finding = Finding::new(Bar::LostEntries(None), &self.raft);
                lost_wal::fence_for(cx, &*self.disk, &self.paths.data, &fence, &finding).await?;
            }
            return Err(broken(error));
        }
        // Drop Raft's heartbeat responses: `sources` decides whether to respond.
        self.raft.take_messages();
        let mut outgoing = Vec::new();
        if let Some(persist) = self.raft.take_persist() {
            self.wal.save(cx, persist.hard_state.as_ref(), &[]).await?;
            outgoing = self.raft.persisted(persist.completion).map_err(broken)?;
        }
        outgoing.extend(reaction);
        Ok(outgoing)
    }

    /// Installs a received snapshot, unless the WAL begins after it. From any sender it holds only committed entries. WAL
    /// entries after it stay, unless they conflict with it.
    async fn install(
        &mut self,
        cx: &Cx,
        snapshot: &Snapshot,
        digest: Option<&[u8]>,
    ) -> Result<bool, BootError> {
        let (index, term) = (snapshot.metadata.index, snapshot.metadata.term);
        let received = self.paths.snap.join(snap::database_name(LogIndex(index)));
        let commit = self.raft.status().commit;
        let own_term = self.raft.term_of(commit.min(LogIndex(index))).map_or(term, |own| own.0);
        if own_term > term || own_term < term && index <= commit.0 {
            // The snapshot conflicts with the committed entries in the WAL, so it belongs to another history.
            let _ = self.disk.remove_file(&received);
            return Ok(false);
        }
        if index == 0 || LogIndex(index) < self.sources.oldest.0 || !self.disk.exists(&received)? {
            snap::remove_databases_below(&*self.disk, &self.paths.snap, LogIndex(self.log.snapshot.index))?;
            return Ok(false);
        }
        match snap::save(cx, &*self.disk, &self.paths.snap, snapshot).await {
            Err(snap::Error::Disk(error)) if error.kind == ErrorKind::NoSpace => {
                self.disk.remove_file(&received)?;
                self.events.extend([RepairEvent::InstallFailed(error)]);
                return Ok(false);
            }
            saved => saved?,
        }
        if index > self.log.snapshot.index {
            let sent = checkpoint_of(snapshot, digest, self.config.now_ms);
            crate::recovery::boot::history::accept_snapshot(cx, &*self.disk, &self.paths, &self.log, sent)
                .await?;
            let state = self.raft.hard_state_of_log();
            let vote = if term > state.term { 0 } else { state.vote };
            let state = HardState { term: term.max(state.term), vote, commit: index.max(state.commit) };
            self.wal
                .save_snapshot(cx, Some(&state), &crate::member::durability::log::record_of(snapshot))
                .await?;
        }
        self.replace_backend(cx, &received).await?;
        Ok(true)
    }

    /// Moves a corrupt backend aside, and renames `new` into its place. After a crash between the renames, the next boot finds
    /// `new` and continues.
    async fn replace_backend(&self, cx: &Cx, new: &Path) -> Result<(), BootError> {
        let (disk, paths) = (&*self.disk, &self.paths);
        if self.unknown.is_none() && disk.exists(&paths.db)? {
            Aside::new(&paths.member).keep(cx, disk, &paths.db).await?;
        }
        cx.rename(new, &paths.db).await?;
        Ok(cx.sync_dir(&paths.snap).await?)
    }
}

/// About what a new backend takes. The file is up to 16 MiB longer than its pages, and that part takes no space.
fn backend_bytes(disk: &dyn Disk, paths: &Paths) -> u64 {
    let len = disk.open(&paths.db, OpenMode::Read).and_then(|file| file.len()).unwrap_or(0);
    let pages = bolt::Root::open_read_only(disk, &paths.db).map(|root| root.size_bytes());
    pages.ok().or(len.checked_sub(16 << 20)).unwrap_or(len)
}

/// The error for a backend that is unusable because of `cause`, and is not repaired because of `obstacle`.
pub(crate) fn impossible(
    disk: &dyn Disk,
    paths: &Paths,
    log: &LogContent,
    cause: &BootError,
    obstacle: &str,
) -> BootError {
    let remedy = remedy(disk, paths, log);
    let reason = format!("{}; it cannot be repaired: {obstacle}. Remedy: {remedy}", cause.reason());
    BootError::Unrepairable {
        path: paths.data.clone(),
        wal_reaches_back: wal_reaches_back(disk, paths, log),
        reason,
    }
}

fn wal_reaches_back(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> bool {
    matches!(rebuild::history(disk, paths, &log.snapshot), Ok(Some(_)))
}

/// The commands that continue from a backend that is not repaired.
pub(crate) fn remedy(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> String {
    let salvage = format!("etcdutl salvage {}", paths.flags());
    let mut ways = Vec::new();
    if Remains::open(disk, paths).is_some_and(|it| it.applied().is_some()) {
        ways.push(format!("run `{salvage}`, which lists the affected keys and can keep the database's data"));
    }
    if wal_reaches_back(disk, paths, log) {
        ways.push(format!(
            "run `{salvage} --from-wal --accept-data-loss`, which keeps only what the WAL has"
        ));
    }
    ways.push(
        "move the data directory away, keep it, and restore a backup with etcdutl snapshot restore".into(),
    );
    format!("check --wal-dir. If no peer has the data, {}", ways.join("; or "))
}

/// The members at the end of the WAL, if apply rejected none of its changes.
pub(crate) fn members_of(log: &LogContent) -> BTreeSet<u64> {
    let ConfState { voters, learners, .. } = log.snapshot.conf_state.clone().unwrap_or_default();
    let mut members: BTreeSet<u64> = voters.into_iter().chain(learners).collect();
    let entries = log.entries.iter().filter(|entry| entry.r#type() == EntryType::EntryConfChange);
    for change in entries.filter_map(|entry| ConfChange::decode(entry.data.clone()?).ok()) {
        match change.r#type() {
            ConfChangeType::ConfChangeRemoveNode => drop(members.remove(&change.node_id)),
            ConfChangeType::ConfChangeUpdateNode => {}
            _ => drop(members.insert(change.node_id)),
        }
    }
    members
}
