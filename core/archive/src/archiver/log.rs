//! Following the archived log, and appending to it.

use super::{Archiver, Event, Host};
use crate::attach::{Head, Relation, relate};
use crate::catalog;
use crate::name::{Point, SegmentName};
use crate::segment::Segment;
use crate::store::StoreResult;

impl Archiver {
    pub(super) fn is_log_due(&self, host: &dyn Host) -> bool {
        let is_old = |since: u64| host.now().saturating_sub(since) >= self.delay();
        let is_at_risk = || self.is_writer && self.log.is_in_closed_segment();
        self.feed.unarchived_since().is_some_and(|since| is_old(since) || is_at_risk())
    }

    /// Takes note of what other members have archived, then uploads the rest if it is due or `is_urgent`.
    pub(super) fn archive_log(&mut self, host: &dyn Host, is_urgent: bool) -> StoreResult<()> {
        let Some(mut head) = self.head else { return Ok(()) };
        let listed = catalog::segments(&*self.store, head.name, head.end.link.index)?;
        // Nothing is listed if the archive was deleted.
        let Some(last) = listed.last() else {
            self.head = None;
            return Ok(());
        };
        let has_advanced = last.to.link != head.end.link;
        if has_advanced {
            match relate(last.to.link, &mut self.log, &self.feed, host)? {
                Relation::Same => {}
                Relation::Later => {
                    self.pause(host, 1);
                    return Ok(());
                }
                Relation::Other | Relation::Unknown => {
                    self.head = None;
                    return Ok(());
                }
            }
            head.log_bytes = head.log_bytes.saturating_add(catalog::size_of(&listed[1..]));
            (head.end, self.unsent, self.is_writer) = (last.to, None, false);
            self.set_head(head, host);
        }
        if !is_urgent && self.is_log_due(host) && has_advanced && self.rank > 0 {
            // Another member works through a backlog, and duplicates would slow it down.
            self.pause(host, 4);
        } else if is_urgent || self.is_log_due(host) {
            let until = self.feed.applied().0.0;
            while let Some(head) = self.head.filter(|head| head.end.link.index < until) {
                if !self.write_segment(head, until, false, host)? {
                    self.pause(host, 1);
                    break;
                }
            }
        }
        self.note_success(host);
        Ok(())
    }

    fn note_success(&mut self, host: &dyn Host) {
        if std::mem::take(&mut self.is_failing) {
            host.record(Event::Resumed);
        }
    }

    /// Appends one segment to `head`; false if the WAL has nothing for it.
    pub(super) fn write_segment(
        &mut self,
        head: Head,
        until: u64,
        may_be_empty: bool,
        host: &dyn Host,
    ) -> StoreResult<bool> {
        let from = head.end;
        let (name, object) = if let Some(unsent) = self.unsent.clone() {
            unsent
        } else {
            let Some((entries, link)) = self.log.read(from.link, until)? else {
                self.head = None;
                return Ok(false);
            };
            if entries.is_empty() && !may_be_empty {
                return Ok(false);
            }
            let marks = self.feed.marks(from.link.index, link.index, host.wall_us());
            let revision = marks.iter().map(|mark| mark.revision).fold(from.revision, i64::max);
            let to =
                Point { link, revision, time_us: marks.last().map_or(from.time_us, |last| last.time_us) };
            let min_lease_ttl = self.settings.min_lease_ttl;
            let segment = Segment { from: from.link, min_lease_ttl, entries, marks };
            assert_restorable(&segment, link.index, until);
            let object = segment.encode();
            let (crc, size) = (crc32c::crc32c(&object), object.len() as u64);
            let name =
                SegmentName { to, from_index: from.link.index, from_revision: from.revision, crc, size };
            self.unsent.insert((name, object)).clone()
        };
        assert_eq!(
            name.from_index, from.link.index,
            "a segment continues the archived log, also when it is resent"
        );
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
