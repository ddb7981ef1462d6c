//! The notes that a member writes: descent, heartbeats, and the steps of its clock.

use super::{Archiver, Event, Host};
use crate::archiving::health::Problem;
use crate::format::name::TimelineName;
use crate::format::note::{Heartbeat, Note, Stop};
use crate::store::StoreResult;
use crate::timelines::catalog;
use crate::timelines::clock::Correction;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use stdx::Instant;

/// The notes for the timeline being followed. They go out before the next segment.
#[derive(Default)]
pub(super) struct Outbox {
    pub timeline: Option<TimelineName>,
    /// This member is starting the timeline, and has not stored its first segment.
    pub is_unborn: bool,
    /// The timeline that this one replaces because its log has disappeared, until that is reported.
    pub lost_parent: Option<TimelineName>,
    /// The newer timelines that it has found to be of other clusters.
    pub seen: BTreeSet<TimelineName>,
    pending: VecDeque<Note>,
    added: BTreeSet<Note>,
    /// As last added, without their serials.
    corrections: Vec<Correction>,
    pub heartbeat_at: Instant,
    /// This process's last heartbeat with its index, which the next one replaces.
    heartbeat: Option<(String, u64)>,
    /// From when on another heartbeat may stay for good.
    keeps_from: Instant,
    /// The clock's steps and skew as last logged.
    logged: (u64, bool),
}

impl Outbox {
    pub fn switch_to(&mut self, timeline: TimelineName, notes: impl Iterator<Item = Note>) {
        if self.timeline != Some(timeline) {
            *self = Self { timeline: Some(timeline), logged: self.logged, ..Self::default() };
        }
        self.is_unborn = false;
        for note in notes {
            self.add(note);
        }
    }

    /// Returns whether it is new.
    pub fn add(&mut self, note: Note) -> bool {
        let is_new = self.added.insert(note);
        self.pending.extend(is_new.then_some(note));
        is_new
    }
}

/// The `--backup-max-lag` that a standby allows for without a note.
const MAX_LAG_ASSUMED: Duration = Duration::from_secs(5);

/// A member that is always late must not fill the listing with heartbeats.
const KEPT_HEARTBEAT_PAUSE: Duration = Duration::from_hours(1);

/// Identifies a set of voters, given in ascending order.
pub(super) fn hash_of(voters: impl Iterator<Item = types::MemberId>) -> u64 {
    stdx::fnv::fnv1a_64(&voters.flat_map(|id| id.0.to_le_bytes()).collect::<Vec<_>>())
}

impl Archiver {
    /// Reads the clock, so that a step is noticed also while nothing is applied.
    pub(super) fn watch_clock(&mut self, members: usize, host: &dyn Host) {
        let peers = host.peer_clocks();
        self.feed.clock(|clock| clock.set_peers(&peers, members, host.now()));
        self.time_us(host);
        let ((steps, step_us), skew_us) = self.feed.clock(|clock| (clock.steps(), clock.skew_us()));
        let logged = std::mem::replace(&mut self.notes.logged, (steps, skew_us != 0));
        if skew_us != 0 && !logged.1 {
            host.record(Event::ClockOverruled(skew_us));
        } else if steps != logged.0 {
            host.record(Event::ClockStepped(step_us));
        }
    }

    pub(super) fn send_notes(&mut self, host: &dyn Host) -> StoreResult<()> {
        let Some(timeline) = self.notes.timeline.filter(|_| self.head.is_some() || self.notes.is_unborn)
        else {
            return Ok(());
        };
        let corrections = self.feed.clock(|clock| clock.corrections());
        let plain: Vec<_> = corrections.iter().map(|it| Correction { serial: 0, ..*it }).collect();
        // A restore takes only the corrections of a span's highest serial, so a span is always renewed whole.
        let is_renewed = |it: &&Correction| {
            let is_of_span = |other: &&Correction| other.from_us == it.from_us;
            plain.iter().filter(is_of_span).ne(self.notes.corrections.iter().filter(is_of_span))
        };
        let renewed: Vec<_> = corrections.iter().filter(is_renewed).map(|it| Note::Clock(*it)).collect();
        for note in renewed.into_iter().chain(host.has_v2_keys().then_some(Note::V2)) {
            self.notes.add(note);
        }
        self.notes.corrections = plain;
        if self.settings.max_lag > MAX_LAG_ASSUMED {
            self.notes.add(Note::MaxLag(self.settings.max_lag.as_micros() as u64));
        }
        if !self.is_alone {
            self.notes.add(Note::Archives { member: self.settings.member.0, voters: self.voters });
        }
        while let Some(note) = self.notes.pending.front() {
            note.write(&*self.store, timeline)?;
            self.notes.pending.pop_front();
        }
        Ok(())
    }

    /// Tells an idle archive from a dead one, and shows that the target still takes writes.
    pub(super) fn send_heartbeat(&mut self, host: &dyn Host) -> StoreResult<()> {
        let is_due = host.now() >= self.notes.heartbeat_at || self.is_failing();
        if self.head.is_none() || !is_due || self.feed.unarchived_since().is_some() {
            return Ok(());
        }
        let time_us = self.time_us(host);
        // After a linearizable read the member has applied all that was committed by that time.
        if host.catch_up() {
            self.feed.health(|health| health.clear(Problem::CutOff));
            self.write_heartbeat(time_us, self.round_time(), host)
        } else {
            self.feed.health(|health| health.raise(Problem::CutOff, host.now()));
            self.notes.heartbeat_at = host.now() + self.tenths(10);
            Ok(())
        }
    }

    fn write_heartbeat(&mut self, time_us: u64, interval: Duration, host: &dyn Host) -> StoreResult<()> {
        let Some(head) = self.head.filter(|head| head.end.link.index >= self.feed.applied().0.0) else {
            return Ok(());
        };
        let at = head.end.link;
        let interval_us = interval.as_micros() as u64;
        let member = self.settings.member.0;
        let note = Note::Alive(Heartbeat { at, time_us, interval_us, member });
        self.feed.clock(|clock| clock.dates(at.index, at.index));
        self.send_notes(host)?;
        note.write(&*self.store, head.name)?;
        self.notes.heartbeat_at = host.now() + self.round_time();
        let path = note.path(head.name);
        if let Some((previous, index)) = self.notes.heartbeat.replace((path.clone(), at.index))
            && previous != path
            && !self.keeps_heartbeat(index, host.now())
        {
            // One that stays costs a byte, and a sweep tries again.
            drop(self.store.delete(&[previous]));
        }
        self.note_success(host);
        Ok(())
    }

    /// A late mark has no earliest time. Only the heartbeat before it, at `index`, shows until when the cluster was idle.
    fn keeps_heartbeat(&mut self, index: u64, now: Instant) -> bool {
        let is_kept = index < self.feed.last_late() && now >= self.notes.keeps_from;
        if is_kept {
            self.notes.keeps_from = now + KEPT_HEARTBEAT_PAUSE;
        }
        is_kept
    }

    /// Shows a standby that the member has stopped, and whether the archive has all that it had applied.
    pub(super) fn note_stop(&self, host: &dyn Host) -> StoreResult<()> {
        let (Some(timeline), Some(view)) = (self.notes.timeline, host.view()) else { return Ok(()) };
        let ids: Vec<_> = view.state.cluster.voters().map(|voter| voter.id).collect();
        let (member, index) = (self.settings.member.0, self.feed.applied().0.0);
        let stop = Stop {
            member,
            index,
            time_us: self.time_us(host),
            voter_count: ids.len() as u64,
            voters: hash_of(ids.iter().copied()),
        };
        let is_voter = ids.contains(&self.settings.member) && !self.notes.is_unborn;
        if is_voter { Note::Stopped(stop).write(&*self.store, timeline) } else { Ok(()) }
    }

    /// The last notes of a member that has stopped.
    pub(super) fn say_goodbye(&mut self, host: &dyn Host) -> StoreResult<()> {
        let Some(head) = self.head else { return Ok(()) };
        let time_us = self.time_us(host);
        self.check_newer(head, &catalog::names(&*self.store)?, false, host)?;
        self.send_notes(host)?;
        // Without this member, no other can have committed anything.
        if self.is_alone { self.write_heartbeat(time_us, Duration::ZERO, host) } else { Ok(()) }
    }
}
