//! Finding, starting and changing the timeline that a member follows.

use super::{Archiver, Event, Host};
use crate::archiving::attach::{Head, Relation, relate};
use crate::archiving::continuity;
use crate::archiving::log_reader::Seek;
use crate::archiving::succession;
use crate::format::base::failed;
use crate::format::name::{Link, Point, TimelineName};
use crate::format::note::{Note, Notes};
use crate::format::origin::Origin;
use crate::store::StoreResult;
use crate::timelines::catalog;

/// How many of the cluster's newest timelines a member compares with its log.
const CANDIDATES: usize = 3;

impl Archiver {
    /// Finds the timeline that this member's log continues, or starts one.
    pub(super) fn attach(&mut self, host: &dyn Host) -> StoreResult<()> {
        let (names, mut unknown) = (catalog::names(&*self.store)?, Vec::new());
        let (cluster, store) = (self.settings.cluster, self.store.clone());
        let own = names.iter().rev().filter(|name| name.cluster == cluster);
        for head in own.filter_map(|name| Head::list(&*store, *name).transpose()).take(CANDIDATES) {
            let head = head?;
            match relate(head.end.link, &mut self.log, &self.feed, host)? {
                Relation::Same if !self.dead_ends.contains(&head.end.link) => {
                    return self.join(head, &names, host);
                }
                Relation::Later => {
                    self.pause(host, 1);
                    return Ok(());
                }
                Relation::Same | Relation::Unknown => unknown.push(head),
                Relation::Other => {}
            }
        }
        if self.handed_over_at.is_some() {
            // Its timeline may have expired. A new one would rival that of its successor.
            self.end_backup();
            return Ok(());
        }
        if self.rank > 0 && self.leaves_timeline_to_others(unknown.first().copied(), host)
            || self.chores.is_uploading()
            || host.now() < self.next_start.0
        {
            self.pause(host, 1);
            return Ok(());
        }
        let written = self.find_written(&unknown, &names, host)?;
        let parent = written.iter().copied().max_by_key(|it| it.timeline).or(self.origin);
        // A number is not used again, also if its timeline has disappeared or is at an earlier --backup-url.
        let highest = names.last().copied().max(parent.filter(|it| it.revision == 0).map(|it| it.timeline));
        let number = highest.map_or(1, |last| last.number.saturating_add(1));
        let seed = [self.settings.member.0, host.wall_us()].map(u64::to_le_bytes);
        let nonce = stdx::fnv::fnv1a_64(seed.as_flattened()) as u32;
        // Repeated attempts must not leave a directory of notes each.
        let name = self.notes.timeline.filter(|it| Some(*it) == highest && self.notes.is_unborn);
        self.start(name.unwrap_or(TimelineName { number, cluster, nonce }), parent, &written, host)
    }

    /// Remembers that the WAL lacks the entries after `link`. Each candidate may end at another gap.
    pub(super) fn note_dead_end(&mut self, link: Link) {
        self.dead_ends.insert(0, link);
        self.dead_ends.truncate(CANDIDATES);
    }

    /// The newest timeline that this cluster has written, or several if members began them at the same moment. This member's WAL
    /// does not reach the ends of the `unknown` timelines, newest first.
    fn find_written(
        &mut self,
        unknown: &[Head],
        names: &[TimelineName],
        host: &dyn Host,
    ) -> StoreResult<Vec<Origin>> {
        let recorded = self.origin.filter(|it| names.contains(&it.timeline));
        let followed = recorded.filter(|it| it.revision == 0);
        let is_twin = |name: TimelineName| {
            followed.is_some_and(|it| it.timeline.number == name.number && it.timeline != name)
        };
        let mut written = Vec::from_iter(followed);
        for head in
            unknown.iter().filter(|it| Some(it.name) > recorded.map(|it| it.timeline) || is_twin(it.name))
        {
            if written.iter().any(|it| it.timeline.number > head.name.number) {
                break;
            }
            let is_own = match continuity::compare_records(&*self.store, head.name, host)? {
                Relation::Same => true,
                Relation::Other => false,
                Relation::Unknown | Relation::Later => {
                    continuity::is_followed_by_peer(head.name, host)
                        || followed.map_or(Ok(false), |it| continuity::descends(&*self.store, head.name, it.timeline))?
                        // The members of an older timeline may have had the IDs of a later cluster's founders.
                        || head.name == unknown[0].name && self.has_members_of(head.name, host)?
                }
            };
            if is_own {
                // An image from before the timeline's end would look like a rollback.
                self.pinned.take_if(|pinned| pinned.at.link.index < head.end.link.index);
                if self.pinned.is_none() && !host.flush() {
                    return Err(failed("the database cannot be committed for a base snapshot"));
                }
                written.push(Origin { timeline: head.name, revision: 0, target: self.settings.target });
            }
        }
        // Older ones are theirs to name, as they may be rivals.
        let newest = written.iter().map(|it| it.timeline.number).max();
        written.retain(|it| Some(it.timeline.number) == newest);
        // But this member may have extended its own after the next one began.
        if let (Some(own), Some(last)) = (followed.filter(|it| !written.contains(it)), written.first())
            && continuity::descends(&*self.store, last.timeline, own.timeline)?
        {
            written.push(own);
        }
        Ok(written)
    }

    /// Whether the membership shows that this cluster wrote the timeline `name`, which has its cluster ID.
    fn has_members_of(&self, name: TimelineName, host: &dyn Host) -> StoreResult<bool> {
        let notes = Notes::list(&*self.store, name)?;
        let has_removed_writer =
            host.view().is_some_and(|view| continuity::has_removed_writer(&notes.0, &view));
        // The cluster ID of a standby is random, so no empty start or restore repeats it.
        let has_unique_id = succession::promotion(host).is_some();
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
            self.check_at = host.now().saturating_add(self.tenths(600));
            return true;
        }
        let end = unknown.map(|head| head.end.link);
        self.unattached.take_if(|(_, seen)| *seen != end);
        let since = self.unattached.get_or_insert((host.now(), end)).0;
        // A member that is cut off would hide the live timeline under a stale one.
        host.now() - since < self.tenths(3 + 3 * self.rank) || !host.catch_up()
    }

    fn start(
        &mut self,
        name: TimelineName,
        parent: Option<Origin>,
        written: &[Origin],
        host: &dyn Host,
    ) -> StoreResult<()> {
        let pinned = match self.pinned.take().filter(|pinned| !pinned.is_released()) {
            Some(pinned) => pinned,
            // A promotion may still have to be committed.
            None => self.pin(host).or_else(|error| if host.flush() { self.pin(host) } else { Err(error) })?,
        };
        let Seek::Found(link) = self.log.seek(pinned.at.link.index)? else {
            return Err(failed("the WAL lacks the entries that follow the database"));
        };
        let head = Head { name, end: Point { link, ..pinned.at }, base: None, log_bytes: 0 };
        let has_lost_log =
            parent.map(|it| Head::list(&*self.store, it.timeline)).transpose()?.flatten().is_none();
        let mut notes = vec![Note::Start];
        notes.extend(succession::first_notes(&*self.store, head, parent, host)?);
        for twin in written.iter().filter(|it| Some(**it) != parent) {
            notes.extend(succession::parent_note(&*self.store, *twin)?);
        }
        notes.extend(self.departure.map(Note::Left));
        self.notes.switch_to(name, notes.into_iter());
        (self.unattached, self.unsent, self.check_at, self.notes.is_unborn) = (None, None, 0, true);
        let predecessor = parent.filter(|it| self.is_own(it)).map(|it| it.timeline);
        self.notes.lost_parent = predecessor.filter(|_| has_lost_log);
        // The first segment, even if empty, shows the timeline to the other members while its base is uploaded.
        self.write_segment(head, self.feed.applied().0.0, true, host)?;
        if self.head.is_some() {
            (self.pinned, self.notes.is_unborn, self.departure) = (Some(pinned), false, None);
            host.record(Event::TimelineStarted(name, head.end));
            // A target that lists nothing would otherwise get a timeline at each step. If the previous one is listed, a
            // longer pause would only leave changes unarchived.
            let is_repeated = has_lost_log && host.now() < self.next_start.0.saturating_add(self.round_ns());
            let pause_ns =
                if is_repeated { 2 * self.next_start.1 } else { 0 }.max(self.tenths(10)).min(self.round_ns());
            self.next_start = (host.now().saturating_add(pause_ns), pause_ns);
            self.predecessor = predecessor;
            self.follow(name, host);
        }
        Ok(())
    }

    /// Follows `head`, and records which of the older timelines among `names` it continues.
    fn join(&mut self, head: Head, names: &[TimelineName], host: &dyn Host) -> StoreResult<()> {
        let (known, mut notes) = (Notes::list(&*self.store, head.name)?, Vec::new());
        if self.origin.is_none_or(|origin| origin.timeline != head.name) {
            let is_news =
                |it: &Origin| it.timeline < head.name && !known.parents().any(|old| old == it.timeline);
            let has_followed_none = self.origin.is_none_or(|it| it.revision > 0 && is_news(&it));
            if has_followed_none && known.parents().next().is_none() {
                // Its creator may have joined after a restore, or run release 0.3.0 and not know of a promotion.
                notes.extend(succession::first_notes(&*self.store, head, self.origin, host)?);
            } else if let Some(origin) = self.origin.filter(is_news) {
                notes.extend(succession::parent_note(&*self.store, origin)?);
            }
            let older =
                names.iter().rev().filter(|name| name.cluster == head.name.cluster && **name < head.name);
            for name in older.take(CANDIDATES) {
                if let Some(old) = Head::list(&*self.store, *name)?
                    && relate(old.end.link, &mut self.log, &self.feed, host)? == Relation::Same
                {
                    notes.push(Note::Contains { timeline: *name, index: old.end.link.index });
                }
            }
            notes.extend(self.note_on_abandoned(head)?);
        }
        if !names.iter().any(|name| Some(*name) == self.origin.map(|it| it.timeline))
            && let Some(lost) = self.origin.filter(|it| self.is_own(it) && it.timeline > head.name)
        {
            self.report_loss(host, format!("timeline {} has disappeared", lost.timeline));
        }
        notes.extend(self.departure.take().filter(|it| it.timeline < head.name).map(Note::Left));
        self.notes.switch_to(head.name, notes.into_iter().filter(|note| !known.has(*note)));
        (self.unattached, self.unsent, self.pinned, self.is_writer) = (None, None, None, false);
        (self.check_at, self.streak, self.trusts_peers) = (0, (0, 0), false);
        let followed = known.0.iter().filter_map(|note| match *note {
            Note::Parent { timeline, revision: 0, .. } => Some(timeline),
            _ => None,
        });
        self.predecessor = followed.max();
        self.adopt_encryption(head, &known, host);
        self.set_head(head, host);
        self.has_just_joined = true;
        host.record(Event::TimelineFound(head.name, head.end));
        self.follow(head.name, host);
        self.send_notes(host)
    }

    /// A member that was sent a snapshot may begin a timeline, and then find that its peers still write the older `head`. If its own
    /// has no request yet, no log shows that the two are one history.
    fn note_on_abandoned(&self, head: Head) -> StoreResult<Option<Note>> {
        let Some(own) = self.origin.filter(|it| self.is_own(it) && it.timeline > head.name) else {
            return Ok(None);
        };
        let end = Head::list(&*self.store, own.timeline)?.map(|it| it.end.link).filter(|end| end.hash == 0);
        Ok(end.map(|end| Note::Contains { timeline: own.timeline, index: end.index }))
    }

    fn follow(&mut self, timeline: TimelineName, host: &dyn Host) {
        // A member also joins the timeline that it has begun, if the response to its first segment was lost.
        if let Some(lost) = self.notes.lost_parent.take() {
            self.report_loss(host, format!("the log of timeline {lost} has disappeared"));
        }
        let (origin, settings) =
            (Origin { timeline, revision: 0, target: self.settings.target }, &self.settings);
        self.checked = Some(timeline);
        if self.origin.replace(origin) != Some(origin)
            && let Err(error) =
                origin.save(&*self.disk, settings.member_dir(), settings.cluster, settings.member)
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
            self.chores.audit_soon();
        }
        if base != head.base {
            (head.base, head.log_bytes) = (base, 0);
            self.set_head(head, host);
        }
        let rounds = if self.trusts_peers && !self.is_in_charge() { 5 } else { 1 };
        // Without a base: soon, but less often the longer that lasts.
        let baseless_ns = (self.feed.status(host.now()).lag_ns / 8).max(self.tenths(2));
        let pause_ns = base.map_or(baseless_ns, |_| u64::MAX).min(rounds * self.round_ns());
        let mut due_at = host.now().saturating_add(pause_ns);
        // Only the scheduled check also lists the log, where a clone shows. One before a base must not postpone it.
        if host.now() < self.check_at {
            due_at = due_at.min(self.check_at);
        }
        let has_moved = self.check_newer(head, true, host)?;
        self.check_at = if has_moved { 0 } else { due_at };
        Ok(())
    }

    /// Moves to a newer timeline of this history, if `may_move`, and notes those of other histories. Returns whether it
    /// has moved.
    pub(super) fn check_newer(&mut self, head: Head, may_move: bool, host: &dyn Host) -> StoreResult<bool> {
        // One without a base is left to its creator, unless that has gone.
        let (names, checked) = (catalog::names(&*self.store)?, self.checked);
        let quiet_since = self.time_us(host).saturating_sub(self.tenths(600) / 1000);
        let (mut is_settled, mut is_first) = (true, true);
        for &name in names.iter().rev().take_while(|name| Some(**name) > checked) {
            let Some(newer) = Head::list(&*self.store, name)? else { continue };
            let relation = self.relate_newer(head, newer, host)?;
            let is_established = newer.base.is_some() || newer.end.time_us < quiet_since;
            // This member would only return from a timeline that it cannot extend, and then try again.
            let can_extend = !self.dead_ends.contains(&newer.end.link);
            match relation {
                Relation::Same if may_move && is_established && is_first && can_extend => {
                    // The new one may begin after the end of the old one.
                    self.archive_log(host, true)?;
                    self.join(newer, &names, host)?;
                    self.archive_log(host, true)?;
                    return Ok(true);
                }
                Relation::Other => {
                    if self.notes.add(Note::Saw(name.number)) {
                        self.report_other_history(name, host);
                    }
                }
                _ => (is_settled, is_first) = (false, false),
            }
        }
        if is_settled {
            // One with only notes so far must be looked at again.
            self.checked = self.checked.max(self.chores.others.last().copied());
        }
        Ok(false)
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

    pub(super) fn report_other_history(&mut self, name: TimelineName, host: &dyn Host) {
        self.chores.others.insert(name);
        self.feed.count(|status| status.other_histories = self.chores.others.len() as u64);
        host.record(Event::OtherHistory(name));
    }
}
