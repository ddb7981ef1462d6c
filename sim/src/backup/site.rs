//! One cluster: a real member, up to three archivers that take it for the leader or for followers, and its true history.

use super::oracle::State;
use super::target::{Objects, Route};
use super::writer::{Host, Writer, no_op};
use super::{EPOCH_US, SECOND_NS};
use crate::machine::{Driving, Machine, Pace};
use crate::request::{encode, put_of};
use crate::shape::{DATA_DIR, Shape};
use archive::{Event, Status, TimelineName};
use node::{Input, Submission, View};
use proto::etcdserverpb::{
    AuthRoleAddRequest, CompactionRequest, DeleteRangeRequest, InternalRaftRequest, LeaseGrantRequest,
    LeaseRevokeRequest, PutRequest,
};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use stdx::Instant;
use stdx::prng::Prng;
use types::MemberId;
use vfs::mem::MemDisk;

/// How the clock of a cluster's host is wrong.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Error {
    pub seconds: i64,
    /// Peers with the right time respond to probes.
    pub has_peers: bool,
}

impl Error {
    pub const NONE: Self = Self { seconds: 0, has_peers: false };

    fn wall_us(self, now: u64) -> u64 {
        (EPOCH_US + now / 1000).saturating_add_signed(self.seconds * 1_000_000)
    }

    /// A member with this clock. It commits within each request's step, so it needs no flush.
    fn host(self, now: u64, view: &Arc<View>) -> Host {
        let peer_clocks = vec![EPOCH_US.cast_signed(); if self.has_peers { 2 } else { 0 }];
        Host { now, wall_us: self.wall_us(now), view: Some(view.clone()), peer_clocks, ..Host::default() }
    }
}

struct Process {
    machine: Machine,
    view: Arc<View>,
    writers: Vec<Writer>,
}

#[derive(Default)]
pub(super) struct Site {
    number: usize,
    disk: MemDisk,
    process: Option<Process>,
    boots: u64,
    /// Stands for the hosts of its peer URLs.
    pub hosts: u64,
    is_cut_off: Arc<AtomicBool>,
    /// It is a drill or a clone that the archive can tell from production.
    pub is_guest: bool,
    /// A clone has continued its timeline while it was down.
    pub may_be_alarmed: bool,
    pub writers: usize,
    pub paused: Option<usize>,
    /// Revisions that were archived, with a true time at which each was current.
    pub archived: Vec<(u64, i64)>,
    /// From then on, nothing that was injected delays its backup.
    pub undisturbed_at: u64,
    pub clock: Error,
    /// Each state that it has had, with the true time from which on; first those that it was copied with.
    pub states: Vec<(u64, Arc<State>)>,
    /// When it first ran.
    pub born: u64,
    /// The timelines that its archivers have followed.
    pub timelines: BTreeSet<TimelineName>,
    /// The timeline of the cluster that it was copied from, at that time.
    copied_on: Option<TimelineName>,
    /// It is a copy that lacks archived writes, and has not yet raised the alarm.
    pub owes_alarm: bool,
    /// The true times whose states the archive may be unable to tell.
    pub doubts: Vec<(u64, u64)>,
    /// The times that a clock showed while it was ahead, and that it shows again later.
    pub shown_twice: Vec<(u64, u64)>,
    /// The wall times, in microseconds, that a clock showed again while it was behind, and when it was corrected.
    pub repeated_us: Vec<(RangeInclusive<u64>, u64)>,
    /// Whether a process ran with a wrong clock until it stopped, so that the archive has no correction for it.
    pub has_uncorrected_times: bool,
    /// Since when a crash has left changes unarchived.
    undated_since: Option<u64>,
}

/// Lets the member do all that is due soon, and returns its last new view.
fn drive(machine: &mut Machine) -> Option<Arc<View>> {
    machine.run_until(machine.now() + SECOND_NS / 10).map(Arc::from)
}

/// Only the first writer has the real member's data directory.
fn member_dir(rank: usize) -> PathBuf {
    Path::new(DATA_DIR).join(if rank == 0 { "member".into() } else { format!("other-{rank}") })
}

impl Site {
    pub fn empty(number: usize) -> Self {
        Self::with_disk(number, MemDisk::new())
    }

    pub fn with_disk(number: usize, disk: MemDisk) -> Self {
        Self { number, disk, hosts: 1, ..Self::default() }
    }

    /// A cluster on a snapshot of this one's volume.
    pub fn copy(&self, number: usize) -> Self {
        Self {
            states: self.states.clone(),
            hosts: self.hosts,
            doubts: self.doubts.clone(),
            shown_twice: self.shown_twice.clone(),
            repeated_us: self.repeated_us.clone(),
            has_uncorrected_times: self.has_uncorrected_times,
            copied_on: self.timelines.last().copied(),
            undated_since: self.oldest_unarchived().or(self.undated_since),
            ..Self::with_disk(number, self.disk.kill())
        }
    }

    /// Whether this cluster began as a copy, before a change after `at` had to be archived. Heartbeats are no help: the
    /// original's next one replaces them, and contradicts the copy's entries.
    pub fn is_copied_before_next_change(&self, at: u64) -> bool {
        let archived = at + 1..self.born.saturating_sub(super::MAX_LAG_NS);
        let has_changed = self.states.iter().any(|(changed_at, _)| archived.contains(changed_at));
        self.copied_on.is_some() && at <= self.born && !has_changed
    }

    /// Whether it has archived a write that `copy` lacks, to the timeline that it followed then.
    pub fn has_archived_since(&self, copy: &Self, now: u64) -> bool {
        let copied = copy.states.last().map_or(0, |(_, state)| state.revision);
        copy.copied_on.is_some()
            && !self.has_changed_timeline_since(copy)
            && self.statuses(now).any(|status| status.revision > copied)
    }

    pub fn has_changed_timeline_since(&self, copy: &Self) -> bool {
        self.timelines.last().copied() != copy.copied_on
    }

    /// Leaves the data of a stopped cluster as new members would have it from a snapshot.
    pub fn forget_timeline(&mut self) {
        for rank in 0..self.writers {
            for name in ["backup-origin", "backup-claim"] {
                // A writer that has never followed a timeline has no such file.
                drop(vfs::Disk::remove_file(&self.disk, &member_dir(rank).join(name)));
            }
        }
    }

    /// Whether it can reach the target is its own matter.
    pub fn cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Relaxed);
    }

    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Relaxed)
    }

    /// The first position of `state` among its states, from `from` on.
    pub fn find_state(&self, state: &State, from: usize) -> Option<usize> {
        Some(from + self.states[from..].iter().position(|(_, known)| **known == *state)?)
    }

    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub fn boot(
        &mut self,
        now: u64,
        store: &Arc<Objects>,
        settings: &archive::Settings,
        clock: Error,
        rng: &mut Prng,
    ) -> Result<(), String> {
        (self.boots, self.clock) = (self.boots + 1, clock);
        let mut shape = Shape::small();
        shape.flags.segment_size_bytes = 4 << 10;
        let config = shape.config(100 * self.number as u64 + self.boots);
        let driving = Driving {
            pace: Pace { stall_one_in: u64::MAX, ..Pace::steady() },
            rng: Prng::new(rng.next_u64()),
        };
        let (mut machine, info) =
            Machine::boot(&self.disk, config, driving).map_err(|error| error.to_string())?;
        let view = drive(&mut machine).ok_or("a member publishes no view")?;
        let writer = |rank: usize| {
            let (mut writer, mut settings) = (Writer::default(), settings.clone());
            (settings.member, settings.cluster) = (MemberId(info.member.0 + rank as u64), info.cluster);
            settings.hosts = self.hosts;
            settings.snap_dir = member_dir(rank).join("snap");
            vfs::Disk::create_dir_all(&self.disk, &settings.snap_dir, 0o700).expect("the disk has no faults");
            writer.feed.booted(machine.member());
            writer.feed.record(machine.member(), Instant::from_nanos(now), clock.wall_us(now) * 1000);
            let route = Route { objects: store.clone(), is_cut: self.is_cut_off.clone() };
            writer.start(settings, Arc::new(route), &self.disk, &clock.host(now, &view));
            writer
        };
        let writers = (0..self.writers).map(writer).collect();
        self.process = Some(Process { machine, view, writers });
        self.undisturbed_at = self.undisturbed_at.max(now);
        if self.boots == 1 {
            self.born = now;
        }
        // Until a change is dated after the times that it showed too early, a restart may have brought that clock back.
        let changed_at = self.undated_since.or(self.states.last().map(|(at, _)| *at)).unwrap_or(0);
        let open = self.shown_twice.iter().filter(|(_, until)| changed_at < *until);
        self.doubts.extend(open.map(|(_, until)| (*until, now + SECOND_NS)));
        self.doubts.extend(self.undated_since.take().map(|since| (since, now + SECOND_NS)));
        self.note_state(now)
    }

    /// The time of the last change that is known to be archived, if a later one is not.
    fn oldest_unarchived(&self) -> Option<u64> {
        let status = self
            .statuses(u64::MAX)
            .max_by_key(|status| status.revision)
            .filter(|status| status.lag > Duration::ZERO)?;
        let archived = self.states.iter().rfind(|(_, state)| state.revision < status.revision);
        Some(archived.map_or(0, |(at, _)| *at))
    }

    pub fn halt(&mut self, now: u64, is_graceful: bool) {
        if let Some(process) = self.process.as_mut().filter(|_| is_graceful) {
            let host = self.clock.host(now, &process.view);
            process.writers.iter_mut().flat_map(|it| &mut it.archiver).for_each(|it| it.finish(&host));
        }
        self.undated_since = self.undated_since.or(self.oldest_unarchived());
        self.disk = self.disk.kill();
        self.process = None;
    }

    /// Corrects a clock that has been wrong since `began`.
    pub fn correct_clock(&mut self, began: u64, now: u64) {
        let wrong @ Error { seconds, has_peers } = std::mem::replace(&mut self.clock, Error::NONE);
        if seconds < 0 && !has_peers {
            self.repeated_us.push((wrong.wall_us(began)..=wrong.wall_us(now), now));
        }
        if seconds > 0 && !has_peers {
            let ahead_ns = seconds.cast_unsigned() * SECOND_NS;
            self.shown_twice.push((began + ahead_ns, now + ahead_ns));
        }
    }

    /// From `began` to `ended` the clock was wrong by `seconds`, and the archive cannot know which clock was right.
    pub fn doubt(&mut self, began: u64, ended: u64, seconds: i64) {
        let before = self
            .states
            .iter()
            .rfind(|(at, _)| *at < began.saturating_sub(5 * SECOND_NS))
            .map_or(0, |(at, _)| *at);
        let shifted = |at: u64| at.saturating_add_signed(seconds.saturating_mul(1_000_000_000));
        // Until the next change, which is not known yet; `note_state` closes it.
        self.doubts.extend([(shifted(began), shifted(ended + SECOND_NS)), (before, u64::MAX)]);
    }

    fn note_state(&mut self, now: u64) -> Result<(), String> {
        let process = self.process.as_ref().expect("only a running cluster changes");
        let state = State::of_member(process.machine.member(), &process.view)?;
        if self.states.last().is_none_or(|(_, last)| **last != state) {
            self.states.push((now, Arc::new(state)));
            let is_right = self.clock.seconds == 0;
            self.doubts
                .iter_mut()
                .filter(|doubt| doubt.1 == u64::MAX && is_right)
                .for_each(|doubt| doubt.1 = now + SECOND_NS);
        }
        Ok(())
    }

    pub fn put(&mut self, now: u64, rng: &mut Prng) -> Result<(), String> {
        let put = Some(put_of(format!("k{}", rng.below(8)), format!("{:060}", rng.next_u64())));
        self.propose(now, InternalRaftRequest { put, ..Default::default() })
    }

    pub fn request(&mut self, now: u64, rng: &mut Prng) -> Result<(), String> {
        let revision = self.states.last().map_or(1, |(_, state)| state.revision);
        let (mut request, id) = (InternalRaftRequest::default(), 1 + rng.below(3).cast_signed());
        let key = format!("k{}", rng.below(8)).into();
        match rng.below(12) {
            0 => request.lease_grant = Some(LeaseGrantRequest { id, ttl: 1_000_000 }),
            1 => request.lease_revoke = Some(LeaseRevokeRequest { id }),
            2 => request.auth_role_add = Some(AuthRoleAddRequest { name: format!("r{}", rng.below(20)) }),
            3 => request.compaction = Some(CompactionRequest { revision, physical: false }),
            4 => {
                request.delete_range =
                    Some(DeleteRangeRequest { key, range_end: "k5".into(), prev_kv: false })
            }
            5 => request.put = Some(PutRequest { key, lease: id, ..Default::default() }),
            _ => return self.put(now, rng),
        }
        self.propose(now, request)
    }

    fn propose(&mut self, now: u64, request: InternalRaftRequest) -> Result<(), String> {
        let Process { machine, view, writers } =
            self.process.as_mut().expect("only a running cluster gets requests");
        let id = machine.request_id();
        machine.tell(Input::Request(id, Submission::Propose(encode(id, request))));
        *view = drive(machine).ok_or("a request is not applied")?;
        for writer in writers {
            writer.feed.record(machine.member(), Instant::from_nanos(now), self.clock.wall_us(now) * 1000);
        }
        self.note_state(now)
    }

    /// `is_alone` if no other cluster has used the target.
    pub fn step(&mut self, now: u64, is_alone: bool) -> Result<(), String> {
        let Some(Process { view, writers, .. }) = &mut self.process else { return Ok(()) };
        let mut host = self.clock.host(now, view);
        for rank in (0..writers.len()).filter(|rank| self.paused != Some(*rank)) {
            let others = writers.iter().enumerate().filter(|(other, _)| *other != rank);
            host.peers = others.filter_map(|(_, writer)| writer.feed.progress()).collect();
            writers[rank].step(&host);
        }
        for event in host.events.take() {
            match event {
                Event::TimelineStarted(..) | Event::TimelineFound(..) if self.owes_alarm => {
                    return Err(format!("a rollback goes unnoticed at {} s: {event:?}", now / SECOND_NS));
                }
                Event::RolledBack(_)
                    if self.copied_on.is_some() && self.boots == 1 || self.may_be_alarmed =>
                {
                    self.owes_alarm = false
                }
                Event::TimelineStarted(name, _) | Event::TimelineFound(name, _) => {
                    _ = self.timelines.insert(name)
                }
                Event::OtherHistory(_) | Event::TimelineTaken(..) | Event::NotOwner(..) if !is_alone => {}
                Event::HistoryLost(_)
                | Event::OtherHistory(_)
                | Event::NotOwner(..)
                | Event::TimelineTaken(..)
                | Event::RolledBack(_) => {
                    return Err(format!("a false alarm at {} s: {event:?}", now / SECOND_NS));
                }
                _ => {}
            }
        }
        if host.wants_no_op.get() { self.propose(now, no_op()) } else { Ok(()) }
    }

    /// What its members report.
    pub fn statuses(&self, now: u64) -> impl Iterator<Item = Status> {
        self.process
            .iter()
            .flat_map(|it| &it.writers)
            .map(move |writer| writer.feed.status(Instant::from_nanos(now)))
    }
}
