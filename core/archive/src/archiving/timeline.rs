//! Finding, starting and changing the timeline that a member follows.

use super::{Archiver, Event, Host};
use crate::archiving::attach::{Head, Relation, relate};
use crate::archiving::continuity;
use crate::archiving::knock::Entry;
use crate::archiving::log_reader::Seek;
use crate::format::base::{Pinned, failed};
use crate::format::name::{Link, Point, TimelineName};
use crate::format::note::{Note, Notes};
use crate::format::origin::Origin;
use crate::format::standing::Standing;
use crate::store::StoreResult;
use crate::timelines::catalog;
use crate::timelines::ownership::Ownership;
use crate::timelines::timeline_branch::TimelineBranch;
use std::time::Duration;
use stdx::Instant;

/// How many of the cluster's newest timelines a member compares with its log.
const CANDIDATES: usize = 3;

/// The newest timelines with the member's cluster ID that it cannot continue, newest first.
#[derive(Default)]
struct Passed {
    /// Its WAL does not reach their ends.
    unknown: Vec<Head>,
    /// They have another history.
    foreign: Vec<TimelineName>,
}

impl Archiver {
    /// Finds the timeline that this member's log continues, or starts one.
    pub(super) fn attach(&mut self, host: &dyn Host) -> StoreResult<()> {
        if let Some(until) = self.knocks.waits_until().filter(|until| host.now() < *until) {
            self.paused_until = until;
            return Ok(());
        }
        let names = catalog::names(&*self.store)?;
        let Some(passed) = self.continue_any(&names, host)? else { return Ok(()) };
        if self.handed_over_at.is_some() {
            // Its timeline may have expired. A new one would rival that of its successor.
            self.end_backup();
            return Ok(());
        }
        if self.rank > 0 && self.leaves_timeline_to_others(passed.unknown.first().copied(), host)
            || self.chores.is_uploading()
            || host.now() < self.next_start.0
        {
            self.pause(host, 1);
            return Ok(());
        }
        self.start(&names, passed, host)
    }

    /// `None` if the member has joined a timeline, or must wait before it can tell.
    fn continue_any(&mut self, names: &[TimelineName], host: &dyn Host) -> StoreResult<Option<Passed>> {
        let (cluster, store, mut passed) = (self.settings.cluster, self.store.clone(), Passed::default());
        let own = names.iter().rev().filter(|name| name.cluster == cluster);
        let mut compared = 0;
        for head in own.filter_map(|name| Head::list(&*store, *name).transpose()) {
            let head = head?;
            match relate(head.end.link, &mut self.log, &self.feed, host)? {
                Relation::Same if !self.dead_ends.contains(&head.end.link) => {
                    let notes = Notes::list(&*store, head.name)?;
                    if !self.may_join(head.name, &notes, names) {
                        continue;
                    }
                    match self.seek_entry(head, &notes, host)? {
                        Entry::Free => return self.join(head, &notes, names, host).map(|()| None),
                        Entry::Later => return Ok(None),
                        Entry::Denied => self.part_from(head.name, &notes, host),
                    }
                }
                Relation::Later => {
                    self.pause(host, 1);
                    return Ok(None);
                }
                // Drills and clones may have left any number of timelines after the member's own.
                Relation::Unknown | Relation::Other
                    if !self.knocks.is_at(head.name) && self.is_guests(head.name)? =>
                {
                    continue;
                }
                Relation::Same | Relation::Unknown => passed.unknown.push(head),
                Relation::Other if self.knocks.is_at(head.name) && Some(head.name) > self.parted => {
                    self.part_from(head.name, &Notes::list(&*store, head.name)?, host);
                }
                Relation::Other => passed.foreign.push(head.name),
            }
            compared += 1;
            if compared >= CANDIDATES && self.origin.is_none_or(|origin| origin.timeline >= head.name) {
                break;
            }
        }
        Ok(Some(passed))
    }

    /// Remembers that the WAL lacks the entries after `link`. Each candidate may end at another gap.
    pub(super) fn note_dead_end(&mut self, link: Link) {
        self.dead_ends.insert(0, link);
        self.dead_ends.truncate(CANDIDATES);
    }

    /// The newest timeline that this cluster has written, if that is a later one than the member knows of. Adds to `passed.foreign`.
    fn find_written(&mut self, passed: &mut Passed, host: &dyn Host) -> StoreResult<Option<Origin>> {
        let known = self.origin.filter(|it| it.revision == 0).map(|it| it.timeline);
        for head in passed.unknown.iter().filter(|it| Some(it.name) > known) {
            let is_own = match continuity::compare_records(&*self.store, head.name, host)? {
                Relation::Same => true,
                Relation::Other => {
                    passed.foreign.push(head.name);
                    false
                }
                Relation::Unknown | Relation::Later => {
                    continuity::is_followed_by_peer(head.name, host)
                        // The members of an older timeline may have had the IDs of a later cluster's founders.
                        || head.name == passed.unknown[0].name && self.has_members_of(head.name, host)?
                }
            };
            if is_own {
                return Ok(Some(Origin { timeline: head.name, revision: 0, target: self.settings.target }));
            }
        }
        Ok(None)
    }

    /// Whether the membership shows that this cluster wrote the timeline `name`, which has its cluster ID.
    fn has_members_of(&self, name: TimelineName, host: &dyn Host) -> StoreResult<bool> {
        let notes = Notes::list(&*self.store, name)?;
        let has_removed_writer =
            host.view().is_some_and(|view| continuity::has_removed_writer(&notes.0, &view));
        // The cluster ID of a standby is random, so no empty start or restore repeats it.
        let has_unique_id = continuity::promotion(host).is_some();
        // Release 0.2.0 recorded neither a timeline's writers nor a member's timeline.
        let is_format_1 = self.origin.is_none() && !notes.has(Note::Start);
        Ok(has_removed_writer || has_unique_id || is_format_1)
    }

    /// Whether this member followed `origin` at its present `--backup-url`.
    fn is_own(&self, origin: &Origin) -> bool {
        origin.revision == 0 && origin.target == self.settings.target
    }

    /// A follower that was sent a snapshot cannot recognize its timeline until that has a later request.
    fn leaves_timeline_to_others(&mut self, unknown: Option<Head>, host: &dyn Host) -> bool {
        let own = host.view().map(|view| (view.state.applied.0, view.state.store.revision()));
        if let Some(head) = unknown
            .filter(|head| head.base.is_some() && Some((head.end.link.index, head.end.revision)) == own)
        {
            self.feed.archived(head.end, head.base, host.now());
            (self.unattached, self.pinned) = (None, None);
            self.check_at = host.now() + self.tenths(600);
            return true;
        }
        let end = unknown.map(|head| head.end.link);
        self.unattached.take_if(|(_, seen)| *seen != end);
        let since = self.unattached.get_or_insert((host.now(), end)).0;
        // A member that is cut off would hide the live timeline under a stale one.
        host.now() - since < self.tenths(3 + 3 * self.rank) || !host.catch_up()
    }

    /// A timeline for the archive that has the directories `names`.
    fn name_for_new(&self, names: &[TimelineName], parent: Option<Origin>, host: &dyn Host) -> TimelineName {
        // A number is not used again, also if its timeline has disappeared or is at an earlier --backup-url.
        let highest = names.last().copied().max(parent.filter(|it| it.revision == 0).map(|it| it.timeline));
        let number = highest.map_or(1, |last| last.number.saturating_add(1));
        let seed = [self.settings.member.0, host.wall_us()].map(u64::to_le_bytes);
        let nonce = stdx::fnv::fnv1a_64(seed.as_flattened()) as u32;
        // Repeated attempts must not leave a directory of notes each.
        let unborn = self.notes.timeline.filter(|it| Some(*it) == highest && self.notes.is_unborn);
        unborn.unwrap_or(TimelineName { number, cluster: self.settings.cluster, nonce })
    }

    /// The state with which a new timeline begins. One from before `reached`, which the cluster has archived, would look like a rollback.
    fn pin_for_new(&mut self, reached: u64, host: &dyn Host) -> StoreResult<(Pinned, Point)> {
        self.pinned.take_if(|pinned| pinned.at.link.index < reached);
        if reached > 0 && self.pinned.is_none() && !host.flush() {
            return Err(failed("the database cannot be committed for a base snapshot"));
        }
        let pinned = match self.pinned.take().filter(|pinned| !pinned.is_released()) {
            Some(pinned) => pinned,
            // A promotion may still have to be committed.
            None => self.pin(host).or_else(|error| if host.flush() { self.pin(host) } else { Err(error) })?,
        };
        let Seek::Found(link) = self.log.seek(pinned.at.link.index)? else {
            return Err(failed("the WAL lacks the entries that follow the database"));
        };
        let first = Point { link, ..pinned.at };
        Ok((pinned, first))
    }

    fn start(&mut self, names: &[TimelineName], mut passed: Passed, host: &dyn Host) -> StoreResult<()> {
        let written = self.find_written(&mut passed, host)?;
        let all = TimelineBranch::outlines(&*self.store)?;
        self.check_encryption_of(&all)?;
        self.ask_who_encrypts(host);
        let reached = written.and_then(|written| all.iter().find(|it| it.name() == written.timeline));
        // First, as only a commit puts the record of a promotion into the database.
        let (pinned, first) = self.pin_for_new(reached.map_or(0, |it| it.end().link.index), host)?;
        // A member that joined a promoted cluster has no origin of its own.
        let promoted_from = || Origin::of_promotion(&continuity::promotion(host)?.position?);
        let parent = written.or(self.origin).or_else(promoted_from);
        let own_ones = [written, self.origin].into_iter().flatten().filter(|it| it.revision == 0);
        let own_ones: Vec<_> = own_ones.map(|it| it.timeline).collect();
        let standing = self.standing_of_new(&all, &own_ones, &passed.foreign, host);
        let old = parent.and_then(|parent| all.iter().find(|it| it.name() == parent.timeline));
        let name = self.name_for_new(names, parent, host);
        let head = Head { name, end: first, base: None, log_bytes: 0 };
        let has_lost_log = old.is_none_or(|old| old.timeline.segments.is_empty());
        let ownership = Ownership::of(&all);
        let owners = ownership.owners(standing.epoch()).map(|it| &all[it]);
        let is_rival = |it: &&TimelineBranch| standing.is_owner() && passed.foreign.contains(&it.name());
        let rivals: Vec<_> = owners.filter(is_rival).collect();

        let mut notes = vec![Note::Start, Note::Standing(standing)];
        // Without the old timeline, the cluster has changed its --backup-url. Its standby, and a copy of the old archive, may come after it.
        let end = old.map_or(first, TimelineBranch::end).link.index;
        let parent_note = |Origin { timeline, revision, .. }| Note::Parent { timeline, end, revision };
        notes.extend(parent.filter(|it| old.is_some() || it.revision == 0).map(parent_note));
        notes.extend(self.departure.map(Note::Left));
        notes.extend(rivals.iter().map(|it| Note::Rival(it.name())));
        self.set_standing(standing, host);
        self.notes.switch_to(name, notes.into_iter());
        self.unattached = None;
        self.unsent = None;
        self.check_at = Instant::ZERO;
        self.notes.is_unborn = true;
        let predecessor = parent.filter(|it| self.is_own(it)).map(|it| it.timeline);
        self.notes.lost_parent = predecessor.filter(|_| has_lost_log);
        // The first segment, even if empty, shows the timeline to the other members while its base is uploaded.
        self.write_segment(head, self.feed.applied().0.0, true, host)?;
        if self.head.is_some() {
            (self.pinned, self.notes.is_unborn, self.departure) = (Some(pinned), false, None);
            host.record(Event::TimelineStarted(name, head.end));
            // A target that lists nothing would otherwise get a timeline at each step. If the previous one is listed, a
            // longer pause would only leave changes unarchived.
            let is_repeated = has_lost_log && host.now() < self.next_start.0 + self.round_time();
            let pause = if is_repeated { 2 * self.next_start.1 } else { Duration::ZERO }
                .max(self.tenths(10))
                .min(self.round_time());
            self.next_start = (host.now() + pause, pause);
            self.predecessor = predecessor.filter(|_| standing.is_owner() && rivals.is_empty());
            self.follow(name, host);
            rivals.into_iter().try_for_each(|rival| self.dispute(name, rival))?;
            // A former owner that still runs must report its loss.
            let owner = ownership.owners(ownership.epoch()).next_back().map(|it| &all[it]);
            if let Some(owner) = owner.filter(|_| standing.is_owner() && standing.epoch() > ownership.epoch())
            {
                Note::Knock(owner.end().link.index).write(&*self.store, owner.name())?;
            }
        }
        Ok(())
    }

    /// Follows `head`, whose timeline has the `known` notes.
    fn join(
        &mut self,
        head: Head,
        known: &Notes,
        names: &[TimelineName],
        host: &dyn Host,
    ) -> StoreResult<()> {
        self.adopt_encryption(head, known)?;
        let mut notes = Vec::new();
        let standing = self.standing_at(names).max(known.standing().unwrap_or_default());
        if standing != Standing::Unsure {
            self.set_standing(standing, host);
            notes.push(Note::Standing(standing));
        }
        // Its creator may have joined the cluster after a restore or a gap, and not know where that came from.
        if let Some(Origin { timeline, revision, .. }) = self.origin.filter(|it| it.timeline < head.name)
            && !known.parents().any(|parent| parent == timeline)
            && let Some(old) = Head::list(&*self.store, timeline)?
        {
            notes.push(Note::Parent { timeline, end: old.end.link.index, revision });
        }
        if !names.iter().any(|name| Some(*name) == self.origin.map(|it| it.timeline))
            && let Some(lost) = self.origin.filter(|it| self.is_own(it) && it.timeline > head.name)
        {
            self.report_loss(host, format!("timeline {} has disappeared", lost.timeline));
        }
        notes.extend(self.departure.take().filter(|it| it.timeline < head.name).map(Note::Left));
        self.notes.switch_to(head.name, notes.into_iter().filter(|note| !known.has(*note)));
        (self.unattached, self.unsent, self.pinned, self.is_writer) = (None, None, None, false);
        self.check_at = Instant::ZERO;
        self.streak = (0, Instant::ZERO);
        self.trusts_peers = false;
        let followed = known.0.iter().filter_map(|note| match *note {
            Note::Parent { timeline, revision: 0, .. } => Some(timeline),
            _ => None,
        });
        self.predecessor = followed.max().filter(|_| standing.is_owner() && known.rivals().next().is_none());
        self.set_head(head, host);
        self.has_just_joined = true;
        host.record(Event::TimelineFound(head.name, head.end));
        self.follow(head.name, host);
        self.send_notes(host)
    }

    fn follow(&mut self, timeline: TimelineName, host: &dyn Host) {
        // A member also joins the timeline that it has begun, if the response to its first segment was lost.
        if let Some(lost) = self.notes.lost_parent.take() {
            self.report_loss(host, format!("the log of timeline {lost} has disappeared"));
        }
        let origin = Origin { timeline, revision: 0, target: self.settings.target };
        self.knocks.enter();
        self.survey.due_at = Instant::ZERO;
        if self.origin.replace(origin) != Some(origin)
            && let Err(error) = origin.save(self.settings.home(&*self.disk))
        {
            self.fail(
                host,
                failed(format!("cannot record the backup timeline in the data directory: {error}")),
            );
        }
    }

    /// Looks for new or lost bases, and for newer timelines.
    pub(super) fn check(&mut self, host: &dyn Host) -> StoreResult<()> {
        let Some(mut head) = self.head else { return Ok(()) };
        let base = catalog::bases(&*self.store, head.name)?.last().map(|base| base.at);
        if let Some(lost) = head.base.filter(|known| base < Some(*known)) {
            self.report_loss(
                host,
                format!("the base snapshot of revision {} has disappeared", lost.revision),
            );
            self.chores.sweep_soon();
        }
        if base != head.base {
            (head.base, head.log_bytes) = (base, 0);
            self.set_head(head, host);
        }
        let rounds = if self.trusts_peers && !self.is_in_charge() && !self.is_not_owner() { 5 } else { 1 };
        // Without a base: soon, but less often the longer that lasts.
        let baseless_pause = (self.feed.status(host.now()).lag / 8).max(self.tenths(2));
        let pause = base.map_or(baseless_pause, |_| Duration::MAX).min(rounds * self.round_time());
        let mut due_at = host.now() + pause;
        // Only the scheduled check also lists the log, where a clone shows. One before a base must not postpone it.
        if host.now() < self.check_at {
            due_at = due_at.min(self.check_at);
        }
        let names = catalog::names(&*self.store)?;
        let has_moved = self.check_newer(head, &names, true, host)?;
        if !has_moved {
            self.survey(head, &names, host)?;
            due_at = due_at.min(self.survey.knock_ends_at.take().unwrap_or(Instant::MAX));
        }
        self.check_at = if has_moved || self.head.is_none() { Instant::ZERO } else { due_at };
        Ok(())
    }

    /// Moves to a newer timeline of this history, if `may_move`, and notes those of other histories. Returns whether it
    /// has moved.
    pub(super) fn check_newer(
        &mut self,
        head: Head,
        names: &[TimelineName],
        may_move: bool,
        host: &dyn Host,
    ) -> StoreResult<bool> {
        let quiet_since = self.time_us(host).saturating_sub(self.tenths(600).as_micros() as u64);
        let mut is_first = true;
        for &name in names.iter().rev().take_while(|name| **name > head.name) {
            if self.notes.seen.contains(&name) {
                continue;
            }
            let Some(newer) = Head::list(&*self.store, name)? else { continue };
            // One without a base is left to its creator, unless that has gone.
            let is_established = newer.base.is_some() || newer.end.time_us < quiet_since;
            // This member would only return from a timeline that it cannot extend, and then try again.
            let can_extend = !self.dead_ends.contains(&newer.end.link);
            match self.relate_newer(head, newer, host)? {
                Relation::Same if may_move && is_established && is_first && can_extend => {
                    let notes = Notes::list(&*self.store, name)?;
                    if self.may_join(name, &notes, names) {
                        // The new one may begin after the end of the old one.
                        self.archive_log(host, true)?;
                        self.join(newer, &notes, names, host)?;
                        self.archive_log(host, true)?;
                        return Ok(true);
                    }
                }
                Relation::Other => {
                    self.notes.seen.insert(name);
                    self.notes.add(Note::Saw(name.number));
                }
                // A guest's timeline is no later one of the owner, however long ago it ended.
                Relation::Unknown if self.is_guests(name)? => {
                    self.notes.seen.insert(name);
                    self.notes.add(Note::Saw(name.number));
                }
                _ => is_first = false,
            }
        }
        Ok(false)
    }

    /// Whether a guest wrote the timeline `name`, and this member's cluster is not known to be one.
    pub(super) fn is_guests(&self, name: TimelineName) -> StoreResult<bool> {
        let is_guest = |notes: Notes| notes.standing().is_some_and(Standing::is_guest);
        Ok(!self.claim.standing.is_guest() && is_guest(Notes::list(&*self.store, name)?))
    }

    /// How a `newer` timeline relates to this member, which follows `head`.
    fn relate_newer(&mut self, head: Head, newer: Head, host: &dyn Host) -> StoreResult<Relation> {
        if newer.name.cluster != head.name.cluster {
            return Ok(Relation::Other);
        }
        let relation = relate(newer.end.link, &mut self.log, &self.feed, host)?;
        if relation == Relation::Same && newer.end.link.index < head.end.link.index {
            // An idle cluster that left because of this member's entries still ends in this member's log.
            for departure in Notes::list(&*self.store, newer.name)?.departures(head.name) {
                match relate(departure.foreign, &mut self.log, &self.feed, host)? {
                    Relation::Same => return Ok(Relation::Other),
                    Relation::Later => return Ok(Relation::Later),
                    Relation::Other | Relation::Unknown => {}
                }
            }
        }
        Ok(relation)
    }
}
