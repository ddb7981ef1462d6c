//! Whether a member's data continues a timeline that its WAL no longer reaches.
//!
//! A cluster that was started empty, restored or rolled back can repeat the cluster ID, the indexes and the revisions of
//! another. The evidence here is in the replicated state, so Go members and their snapshots carry it too.

use crate::archiving::Host;
use crate::archiving::attach::Relation;
use crate::format::base::failed;
use crate::format::name::{SegmentName, TimelineName};
use crate::format::note::Note;
use crate::format::segment::{self, Segment};
use crate::store::{Store, StoreResult};
use crate::timelines::catalog::Timeline;
use apply::Payload;
use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, TxnRequest};
use proto::mvccpb::KeyValue;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{ControlFlow, RangeInclusive};
use stdx::fnv::fnv1a_64;
use types::{MemberId, Revision};

/// How many of its records a member compares, and with how many segments.
const RECORDS_MAX: usize = 1000;
const SEGMENTS_MAX: usize = 4;

/// A put that this member's MVCC history still has, with hashes of its key and value.
struct Record {
    revision: i64,
    key: u64,
    value: u64,
}

/// A put in the archived log. It may have been in a branch of a transaction that was not taken.
struct Put {
    /// It made one of these revisions, if any.
    revisions: RangeInclusive<i64>,
    /// `None` if it kept the key's value.
    value: Option<u64>,
}

/// Compares the newest puts that this member has from the revisions of timeline `name` with that timeline's log.
///
/// [`Relation::Unknown`] if compactions have left no such put, or the log cannot be read, as when it is encrypted.
pub(crate) fn compare_records(
    store: &dyn Store,
    name: TimelineName,
    host: &dyn Host,
) -> StoreResult<Relation> {
    let timeline = Timeline::list(store, name)?;
    let view = host.view().ok_or_else(|| failed("the database is being repaired"))?;
    if view.state.store.revision() < timeline.end().revision {
        return Ok(Relation::Other);
    }
    let Some((names, records)) = sample(&timeline, &view)? else { return Ok(Relation::Unknown) };
    // A view pins pages, and the store may block.
    drop(view);
    let (mut puts, mut exact_after) = (BTreeMap::<u64, Vec<Put>>::new(), i64::MAX);
    for segment_name in &names {
        let Some(segment) = read(store, name, segment_name)? else { return Ok(Relation::Unknown) };
        collect_puts(&segment, segment_name.from_revision, &mut puts);
        let marked = segment.marks.iter().map(|mark| mark.revision).filter(|revision| *revision > 0);
        exact_after = marked.fold(exact_after, i64::min);
    }
    // Names have only lower bounds of revisions. A mark or a base shows that the segments have all later puts.
    let bases = timeline.bases.iter().filter(|base| base.at.link.index >= names[0].from_index);
    let exact_after = bases.map(|base| base.at.revision).fold(exact_after, i64::min);
    let is_logged = |record: &Record| {
        let fits = |put: &Put| {
            put.revisions.contains(&record.revision) && put.value.is_none_or(|it| it == record.value)
        };
        puts.get(&record.key).is_some_and(|puts| puts.iter().any(fits))
    };
    Ok(if records.iter().any(|record| record.revision > exact_after && !is_logged(record)) {
        Relation::Other
    } else if records.iter().any(is_logged) {
        Relation::Same
    } else {
        Relation::Unknown
    })
}

/// Whether this member's cluster has removed a member that wrote one of `notes`.
///
/// A cluster that was started empty or restored from a snapshot begins with no removed members.
pub(crate) fn has_removed_writer(notes: &[Note], view: &node::View) -> bool {
    let writers = notes.iter().filter_map(|note| match *note {
        Note::Archives { member, .. } | Note::Encrypts { member, .. } => Some(member),
        Note::Alive(beat) => Some(beat.member),
        Note::Stopped(stop) => Some(stop.member),
        _ => None,
    });
    writers.map(MemberId).any(|writer| view.state.cluster.is_removed(writer))
}

/// Whether another member of this cluster archives to the timeline `name`.
pub(crate) fn is_followed_by_peer(name: TimelineName, host: &dyn Host) -> bool {
    host.peer_progress().iter().any(|progress| progress.follows(name))
}

/// The record of the promotion that founded this member's cluster, if one did.
pub(crate) fn promotion(host: &dyn Host) -> Option<node::standby::Record> {
    let view = host.view()?;
    node::standby::Record::of_founder(view.state.store.data().file(), &view.state.cluster)
}

/// The newest segment from whose revisions `view` has a put, with some before it, and the newest puts from all of those.
fn sample(
    timeline: &Timeline,
    view: &node::View,
) -> StoreResult<Option<(Vec<SegmentName>, VecDeque<Record>)>> {
    for (position, last) in timeline.segments.iter().enumerate().rev() {
        if newest_records(view, last, last)?.is_empty() {
            continue;
        }
        let mut names = vec![*last];
        for earlier in timeline.segments[..position].iter().rev().take(SEGMENTS_MAX - 1) {
            if (earlier.from_index + 1..=earlier.to.link.index).contains(&names[0].from_index) {
                names.insert(0, *earlier);
            }
        }
        let records = newest_records(view, &names[0], last)?;
        return Ok(Some((names, records)));
    }
    Ok(None)
}

/// The newest puts that `view` has from the revisions of the segments from `first` to `last`.
fn newest_records(
    view: &node::View,
    first: &SegmentName,
    last: &SegmentName,
) -> StoreResult<VecDeque<Record>> {
    let mut records = VecDeque::new();
    let from = Revision::new(first.from_revision.saturating_add(1), 0);
    let mut visit = |key: &[u8], value: &[u8]| {
        match Revision::from_key(key) {
            Some((at, _)) if at.main > last.to.revision => return ControlFlow::Break(()),
            Some((at, false)) => records.extend(KeyValue::decode(value).ok().map(|pair| Record {
                revision: at.main,
                key: fnv1a_64(&pair.key),
                value: fnv1a_64(&pair.value),
            })),
            _ => {}
        }
        records.drain(..records.len().saturating_sub(RECORDS_MAX));
        ControlFlow::Continue(())
    };
    view.state.store.data().scan(from, &mut visit).map_err(failed)?;
    Ok(records)
}

/// `None` if it is encrypted, corrupt or gone, or if this member may not read it.
fn read(store: &dyn Store, timeline: TimelineName, name: &SegmentName) -> StoreResult<Option<Segment>> {
    if name.size > segment::BYTES_MAX {
        return Ok(None);
    }
    match store.read_many(&[(name.path(timeline), name.size)]).pop() {
        Some(Ok(object)) if crc32c::crc32c(&object) == name.crc => {
            Ok(Segment::decode_named(name, &object).ok())
        }
        Some(Err(error)) if error.is_transient() => Err(error),
        _ => Ok(None),
    }
}

/// Adds the puts of `segment`, which begins at revision `from` or later, by the hashes of their keys.
fn collect_puts(segment: &Segment, from: i64, puts: &mut BTreeMap<u64, Vec<Put>>) {
    let marks: Vec<_> = segment.marks.iter().filter(|mark| mark.revision > 0).collect();
    for entry in &segment.entries {
        let Ok(Payload::Request(request)) = apply::decode_payload(entry) else { continue };
        let (before, after) = marks.split_at(marks.partition_point(|mark| mark.index < entry.index));
        let low = before.last().map_or(from, |mark| mark.revision);
        let revisions = low.saturating_add(1)..=after.first().map_or(i64::MAX, |mark| mark.revision);
        let mut add = |put: &PutRequest| {
            let value = (!put.ignore_value).then(|| fnv1a_64(&put.value));
            puts.entry(fnv1a_64(&put.key)).or_default().push(Put { revisions: revisions.clone(), value });
        };
        request.put.iter().for_each(&mut add);
        let mut txns: Vec<&TxnRequest> = request.txn.iter().collect();
        while let Some(txn) = txns.pop() {
            for operation in txn.success.iter().chain(&txn.failure) {
                match &operation.request {
                    Some(Request::RequestPut(put)) => add(put),
                    Some(Request::RequestTxn(nested)) => txns.push(nested),
                    _ => {}
                }
            }
        }
    }
}
