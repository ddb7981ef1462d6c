//! `--auto-maintenance`: a member defragments its own backend, warns of its quota and disarms its own NOSPACE alarm.
//!
//! It never compacts. This file measures and acts; the rules are in the submodules.

mod defrag;
mod disarm;

use crate::event::Event;
use crate::member::internal::alarms;
use crate::member::replica::Replica;
use defrag::DefragSchedule;
use disarm::DisarmSchedule;
use proto::etcdserverpb::AlarmType;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use vfs::Disk;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// The least time between checks. An idle member wakes for one only every second.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const WARNING_INTERVAL: Duration = Duration::from_mins(10);
/// Above what the write buffer and a large request need.
const HEADROOM_BYTES_MAX: u64 = 64 << 20;

/// What one check finds. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    size: u64,
    in_use: u64,
    /// `u64::MAX` if there is none.
    quota: u64,
    is_nearly_full: bool,
    has_own_alarm: bool,
    /// Some member has a NOSPACE alarm.
    are_writes_blocked: bool,
    /// How many members defragment before this one.
    rank: u32,
}

impl Usage {
    fn of(replica: &Replica) -> Self {
        let (applier, leader) = (replica.apply.applier(), replica.raft.status().leader);
        let order = |id| (Some(id) == leader, id);
        let earlier = replica.cluster().members().filter(|peer| order(peer.id) < order(replica.own));
        let size = applier.file().size_bytes();
        Self {
            size,
            in_use: applier.file().in_use_bytes,
            quota: u64::try_from(applier.quota().reported()).unwrap_or(u64::MAX),
            is_nearly_full: applier.quota().is_nearly_full(size),
            has_own_alarm: applier.has_no_space_alarm(),
            are_writes_blocked: alarms::is_active(replica, AlarmType::Nospace),
            rank: earlier.count() as u32,
        }
    }

    /// Whether the file is so far below the quota that the next writes will not raise an alarm.
    fn has_headroom(&self) -> bool {
        self.size <= self.quota - (self.quota / 10).min(HEADROOM_BYTES_MAX)
    }
}

pub(crate) struct AutoMaintenance {
    disk: Arc<dyn Disk>,
    backend_dir: PathBuf,
    checked_at: Instant,
    warned_at: Option<Instant>,
    defrag: DefragSchedule,
    disarm: DisarmSchedule,
}

impl AutoMaintenance {
    pub fn new(disk: Arc<dyn Disk>, backend_dir: PathBuf, replica: &Replica) -> Self {
        Self {
            disk,
            backend_dir,
            checked_at: Instant::ZERO,
            warned_at: None,
            defrag: DefragSchedule::new(replica.apply.applier().compact_revision() > 0),
            disarm: DisarmSchedule::default(),
        }
    }

    pub fn wake_at(&self) -> Instant {
        self.checked_at + SECOND
    }

    /// Defragmentations that a client has requested count too.
    pub fn backend_event(&mut self, event: &backend::Event) {
        let now = self.checked_at;
        match event {
            backend::Event::Committed { .. } => {}
            backend::Event::CompactionBatch { deleted, .. } => self.defrag.deleted(*deleted),
            backend::Event::Compacted { deleted, .. } => {
                self.defrag.deleted(*deleted);
                self.defrag.compacted(now);
            }
            backend::Event::Defragmented { file } => {
                self.defrag.succeeded(file.size_bytes(), now);
                self.disarm.space_was_freed();
            }
            backend::Event::NotDefragmented { .. } => self.defrag.failed(now),
        }
    }

    pub fn check_if_due(&mut self, replica: &mut Replica, now: Instant) {
        if now < self.checked_at + CHECK_INTERVAL || replica.apply.applier().is_amid_entry() {
            return;
        }
        self.checked_at = now;
        if !replica.supervisor.state().serves() {
            return;
        }
        let usage = Usage::of(replica);
        self.warn_if_nearly_full(replica, &usage, now);
        // A suspect file stays as it is, for the operator.
        if replica.apply.is_defragmenting() || alarms::is_active(replica, AlarmType::Corrupt) {
            return;
        }
        if self.defrag.is_due(&usage, now) {
            self.defragment(replica, &usage, now);
        } else if self.disarm.is_due(&usage, now) && alarms::disarm(replica, replica.own) {
            self.disarm.proposed(now);
            replica.events.push(Event::DisarmingOwnAlarm { size: usage.size });
        }
    }

    fn warn_if_nearly_full(&mut self, replica: &mut Replica, usage: &Usage, now: Instant) {
        if !usage.is_nearly_full {
            self.warned_at = None;
        } else if self.warned_at.is_none_or(|at| now >= at + WARNING_INTERVAL) {
            self.warned_at = Some(now);
            replica.events.push(Event::QuotaNearlyFull { size: usage.size, in_use: usage.in_use });
        }
    }

    fn defragment(&mut self, replica: &mut Replica, usage: &Usage, now: Instant) {
        // The backend writer reports an error of the disk.
        let free = self.disk.make_room(&self.backend_dir, 0).unwrap_or(u64::MAX);
        if !self.defrag.is_worth_trying(usage, free) {
            let retry = self.defrag.lacked_room(now);
            return replica.events.push(Event::AutoDefragLacksRoom { needed: usage.in_use, free, retry });
        }
        self.defrag.started(usage, now);
        replica.events.push(Event::AutoDefragStarted { size: usage.size, in_use: usage.in_use });
        replica.apply.defragment(replica.ids.next_id());
    }
}
