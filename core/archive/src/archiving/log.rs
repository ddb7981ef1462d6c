//! Following the archived log, and appending to it.

use super::{Archiver, Event, Host};
use crate::archiving::attach::{Head, Relation, relate};
use crate::format::base::failed;
use crate::format::name::{Point, SegmentName};
use crate::format::note::Departure;
use crate::format::segment::Segment;
use crate::format::{cipher, tokens};
use crate::store::StoreResult;
use crate::timelines::catalog;
use stdx::Instant;

/// After so many uploads in a row, each soon after the last, a member no longer lists the log before the next.
const STREAK_MIN: u32 = 3;

impl Archiver {
    pub(super) fn is_log_due(&self, host: &dyn Host) -> bool {
        // Until the first entries after its start are archived, a standby may take the cluster for stopped or lost.
        let is_back = || self.rank == 0 && self.has_just_joined;
        self.feed.unarchived_since().is_some_and(|since| {
            self.is_old(since, host)
                || self.is_due_after_restart(since, host)
                || self.may_be_purged()
                || is_back()
                || self.knocks.is_owed(self.head)
        })
    }

    fn is_old(&self, since: Instant, host: &dyn Host) -> bool {
        host.now() - since >= self.delay()
    }

    /// Whether the WAL may soon lose entries that this member is to archive.
    pub(super) fn may_be_purged(&self) -> bool {
        self.is_writer && self.log.is_in_closed_segment()
    }

    /// Takes note of what other members have archived, then uploads the rest if it is due or `is_urgent`.
    pub(super) fn archive_log(&mut self, host: &dyn Host, is_urgent: bool) -> StoreResult<()> {
        let Some(before) = self.head else { return Ok(()) };
        let is_sole_writer = self.streak.0 >= STREAK_MIN && host.now() - self.streak.1 < self.tenths(20);
        let peer = (!is_urgent && (self.rank > 0 || !is_sole_writer)).then(|| self.ask_peers(host)).flatten();
        if let Some(peer) = peer.filter(|_| self.trusts_peers && !self.is_failing())
            && relate(peer.end.link, &mut self.log, &self.feed, host)? == Relation::Same
        {
            self.overtaken(Head { base: peer.base.max(before.base), ..peer }, host);
            if !self.is_log_due(host) {
                return Ok(());
            }
        }
        if (is_urgent || !is_sole_writer || peer.is_some()) && !self.catch_up_with_listing(host)? {
            return Ok(());
        }
        let Some(head) = self.head else { return Ok(()) };
        self.trusts_peers |= peer.is_some_and(|peer| peer.end.link.index <= head.end.link.index);
        let has_backlog = self.feed.unarchived_since().is_some_and(|since| self.is_old(since, host));
        if !is_urgent && has_backlog && head.end.link != before.end.link && self.rank > 0 {
            // Another member works through a backlog, and duplicates would slow it down.
            self.pause(host, 4);
        } else if is_urgent || self.is_log_due(host) {
            if !is_urgent {
                self.ask_who_encrypts(host);
            }
            let applied = self.feed.applied().0.0;
            let left_after = if is_urgent { None } else { self.leaves_to_peer_after(head, host) };
            let until = left_after.unwrap_or(applied);
            while let Some(head) = self.head.filter(|head| head.end.link.index < until) {
                if !self.write_segment(head, until, false, host)? {
                    self.pause_briefly(host);
                    break;
                }
            }
            self.streak = (self.streak.0.saturating_add(1), host.now());
            if left_after.is_some() {
                // A peer writes next, so this member must look before it continues.
                self.streak = (0, Instant::ZERO);
                self.pause_briefly(host);
            }
        }
        Ok(())
    }

    /// The furthest that a peer has seen this member's timeline reach, if that is news.
    fn ask_peers(&self, host: &dyn Host) -> Option<Head> {
        let own = self.head.filter(|_| !self.is_alone || self.rank > 0)?;
        let heads = host.peer_progress().into_iter().filter_map(|progress| progress.head);
        heads
            .filter(|it| it.name == own.name && it.end.link.index > own.end.link.index)
            .max_by_key(|it| it.end)
    }

    /// Another member has extended the log to `head`.
    fn overtaken(&mut self, head: Head, host: &dyn Host) {
        self.unsent = None;
        self.is_writer = false;
        self.streak = (0, Instant::ZERO);
        self.set_head(head, host);
    }

    /// Moves the head to the end of the listed log. Returns false if this member cannot continue from there now.
    pub(super) fn catch_up_with_listing(&mut self, host: &dyn Host) -> StoreResult<bool> {
        let Some(head) = self.head else { return Ok(false) };
        let listed = catalog::segments(&*self.store, head.name, head.end.link.index)?;
        // Nothing is listed if the archive was deleted.
        let Some(last) = listed.last() else {
            self.detach();
            return Ok(false);
        };
        if last.to.link != head.end.link {
            match relate(last.to.link, &mut self.log, &self.feed, host)? {
                Relation::Same => {}
                Relation::Later => {
                    self.pause_briefly(host);
                    return Ok(false);
                }
                Relation::Other => {
                    let (timeline, index) = (head.name, head.end.link.index);
                    self.departure = Some(Departure { timeline, index, foreign: last.to.link });
                    host.record(Event::TimelineTaken(timeline, head.end));
                    self.detach();
                    return Ok(false);
                }
                Relation::Unknown => {
                    self.detach();
                    return Ok(false);
                }
            }
            let log_bytes = head.log_bytes.saturating_add(catalog::size_of(&listed[1..]));
            self.overtaken(Head { end: last.to, log_bytes, ..head }, host);
            self.note_success(host);
        }
        Ok(true)
    }

    /// Appends one segment to `head`; false if the WAL has nothing for it.
    pub(super) fn write_segment(
        &mut self,
        head: Head,
        until: u64,
        may_be_empty: bool,
        host: &dyn Host,
    ) -> StoreResult<bool> {
        self.check_encryption_of_peers()?;
        let from = head.end;
        let (name, object) = if let Some(unsent) = self.unsent.clone() {
            unsent
        } else {
            let step = self.feed.clock(|clock| clock.next_step(from.link.index));
            let Some((mut entries, link)) =
                self.log.read(from.link, step.map_or(until, |step| step.min(until)))?
            else {
                self.note_dead_end(from.link);
                self.detach();
                return Ok(false);
            };
            if entries.is_empty() && !may_be_empty {
                return Ok(false);
            }
            entries.iter_mut().for_each(tokens::redact);
            let marks = self.feed.marks(from.link.index, link.index, self.time_us(host));
            let revision = marks.iter().map(|mark| mark.revision).fold(from.revision, i64::max);
            let to =
                Point { link, revision, time_us: marks.last().map_or(from.time_us, |last| last.time_us) };
            let min_lease_ttl = self.settings.min_lease_ttl;
            let segment = Segment { from: from.link, min_lease_ttl, entries, marks };
            assert_restorable(&segment, link.index, until);
            let mut object = segment.encode();
            if let Some(recipients) = &self.settings.recipients {
                object = cipher::encrypt(&**recipients, &object).map_err(failed)?.into();
            }
            let (crc, size) = (crc32c::crc32c(&object), object.len() as u64);
            let name =
                SegmentName { to, from_index: from.link.index, from_revision: from.revision, crc, size };
            self.unsent.insert((name, object)).clone()
        };
        assert_eq!(
            name.from_index, from.link.index,
            "a segment continues the archived log, also when it is resent"
        );
        self.feed.clock(|clock| clock.dates(name.from_index, name.to.link.index));
        self.send_notes(host)?;
        self.store.create(&name.path(head.name), name.size, &mut std::iter::once(Ok(object)))?;
        (self.unsent, self.is_writer) = (None, true);
        self.feed.count(|status| status.uploaded_bytes += name.size);
        self.set_head(
            Head { end: name.to, log_bytes: head.log_bytes.saturating_add(name.size), ..head },
            host,
        );
        self.note_success(host);
        Ok(true)
    }
}

/// What a restore relies on, for a segment that is named as ending at `last`, of a member that has applied `applied`.
fn assert_restorable(Segment { from, entries, marks, .. }: &Segment, last: u64, applied: u64) {
    assert!(entries.iter().map(|entry| entry.index).eq(from.index + 1..=last), "a segment has no gap");
    assert!(entries.is_empty() || last <= applied, "only applied entries are archived");
    let marked = || std::iter::once(from.index).chain(marks.iter().map(|mark| mark.index));
    assert!(marked().is_sorted_by(|a, b| a < b), "marks ascend");
    assert_eq!(marked().next_back(), Some(last), "the last entry has a mark");
}
