//! Gives the member the next entries of the archived log.

use super::window::{Window, position};
use super::{Follower, FollowerHost, Halt, RESEND_AFTER, Sent, stalled};
use crate::format::name::{Link, Point, SegmentName};
use crate::format::note::Note;
use crate::format::segment::Segment;
use crate::restore::{ArchiveReader, Error};
use apply::standby::Source;
use node::Input;
use node::standby::Record;
use types::Version;

/// Bytes of entries after which a batch ends.
const BATCH_BYTES: usize = 16 << 20;
/// What each entry counts besides its data.
const ENTRY_OVERHEAD_BYTES: usize = 512;
/// What oxetcd 0.2.0, which wrote no release markers, applied entries as.
const AS_0_2: [Version; 1] = [Version::new(3, 5, 33)];

/// Consecutive entries.
struct Batch {
    sources: Vec<Source>,
    end: Link,
    bytes: usize,
}

impl Follower {
    /// Returns false at the end of the log.
    pub(super) fn send_log(
        &mut self,
        window: &Window,
        record: &Record,
        at: Link,
        host: &dyn FollowerHost,
    ) -> Result<bool, Halt> {
        if record.is_wrong {
            let text = format!(
                "entry {} gave another revision than on the primary; a newer base is needed",
                at.index
            );
            return Err(Error::corrupt(text).into());
        }
        let confirmed = window.notes.heartbeats().map(|beat| beat.at.index).max();
        let (end, is_stopped) = (window.end().link.index, record.awaits_marker || record.obstacle.is_some());
        let tried = std::mem::replace(&mut self.stopped_at, is_stopped.then_some((end, confirmed)));
        let lacks_marker = record.awaits_marker && tried == self.stopped_at;
        self.standby.report(|source| source.lacks_marker = lacks_marker);
        match &record.obstacle {
            Some(reason) if tried.is_some() => {
                return Err(stalled(format!(
                    "cannot apply entry {}: {reason}; upgrade the standby",
                    at.index + 1
                )));
            }
            None if lacks_marker => return Ok(false),
            _ => {}
        }
        let batch = self.with_reader(|reader| read(reader, window, at))?;
        let Some(first) = batch.sources.first() else {
            return match window.fork {
                Some(fork) => Err(forked(window, fork.revision)),
                None if end.max(confirmed.unwrap_or(0)) > at.index => {
                    let name = window.timeline.name;
                    Err(Error::corrupt(format!("timeline {name} lacks the log after entry {}", at.index))
                        .into())
                }
                None => Ok(false),
            };
        };
        // A member applies an entry only after its marker is committed, so a heartbeat follows both.
        let has_no_marker = batch.end.index < end || confirmed > Some(at.index);
        let unmarked =
            if window.notes.has(Note::Start) { has_no_marker.then_some(&[][..]) } else { Some(&AS_0_2[..]) };
        let next = Some((first.position.index, first.position.time_us));
        self.standby.report(|source| source.next = next);
        let progress = (at.index, host.now() + RESEND_AFTER);
        self.sent = Some(Sent { until: batch.end.index, stops: record.stops, progress, is_base: false });
        let entries = apply::standby::wrap(batch.sources, unmarked.filter(|_| record.awaits_marker));
        host.submit(Input::PrimaryEntries(entries));
        Ok(true)
    }
}

fn forked(window: &Window, revision: i64) -> Halt {
    Halt::Disputed(format!(
        "two clusters have written timeline {}, and differ after revision {revision} or so, so one of them runs on a copy of the \
         other's volumes, and this standby's later entries may be a clone's. Stop the clone, run etcdutl backup take-over with \
         the primary's timeline (etcdutl backup list), start a standby on a new data directory, and keep the old one",
        window.timeline.name
    ))
}

/// The entries after `at`, up to a fork. A bad segment fails it only if no other has the next entry.
fn read(reader: &mut ArchiveReader<'_>, window: &Window, at: Link) -> Result<Batch, Halt> {
    let (timeline, until) = (&window.timeline, window.fork.map_or(u64::MAX, |fork| fork.link.index));
    let (mut batch, mut bad) =
        (Batch { sources: Vec::new(), end: at, bytes: 0 }, Vec::<(SegmentName, Error)>::new());
    while batch.sources.is_empty() && at.index < until {
        let mut reach = at.index;
        let mut chain = timeline.after(at.index).iter().filter(|name| {
            let fits = (name.from_index..name.to.link.index).contains(&reach);
            let is_next = fits && reach < until && bad.iter().all(|(known, _)| known != *name);
            reach = if is_next { name.to.link.index } else { reach };
            is_next
        });
        let fetched = reader.fetch(timeline, &mut chain);
        if fetched.is_empty() {
            return bad.pop().map_or(Ok(batch), |(_, error)| Err(error.into()));
        }
        for object in fetched {
            let name = object.0;
            match reader.decode(timeline, object) {
                Ok(Ok(segment)) => {
                    if !batch.push(window, segment, until) {
                        return if batch.sources.is_empty() {
                            Err(forked(window, name.from_revision))
                        } else {
                            Ok(batch)
                        };
                    }
                    if batch.bytes < BATCH_BYTES {
                        continue;
                    }
                }
                Ok(Err(error)) => bad.push((name, error)),
                Err(error) if batch.sources.is_empty() => return Err(error.into()),
                Err(_) => {}
            }
            break;
        }
    }
    Ok(batch)
}

impl Batch {
    /// Adds what is new in `segment`, up to index `until`. Returns false if it is of another history.
    fn push(&mut self, window: &Window, segment: Segment, until: u64) -> bool {
        let known = (self.end.index - segment.from.index) as usize;
        if segment.entries[..known].iter().fold(segment.from, Link::after).conflicts_with(self.end) {
            return false;
        }
        for entry in segment.entries.into_iter().skip(known).take_while(|entry| entry.index <= until) {
            let mark = segment.marks[segment.marks.partition_point(|mark| mark.index < entry.index)];
            self.end = self.end.after(&entry);
            self.bytes += ENTRY_OVERHEAD_BYTES + entry.data.as_ref().map_or(0, bytes::Bytes::len);
            let revision = if mark.index == entry.index { mark.revision } else { 0 };
            let at =
                position(window.timeline.name, Point { link: self.end, revision, time_us: mark.time_us });
            self.sources.push(Source::new(entry, at, segment.min_lease_ttl));
        }
        true
    }
}
