//! Events that are encoded and charged once, however many watches get them.

use super::super::namespace::Namespace;
use admission::{Account, Charge, SharedHold, SharedMemory};
use bytes::{Bytes, BytesMut};
use grpc::{Frame, Status};
use prost::Message as _;
use prost::encoding::message;
use proto::etcdserverpb as pb;
use proto::mvccpb::Event;
use std::ops::Range;
use std::rc::Rc;

/// The events of one or more whole revisions, in order. Never empty.
pub(super) struct Batch {
    header: pb::ResponseHeader,
    /// As the field `events` of a `WatchResponse`.
    encoded: Bytes,
    marks: Vec<Mark>,
}

/// The part of a [`Batch`] that one response has.
pub(super) struct Part {
    pub events: Range<usize>,
    header_revision: i64,
    is_fragment: bool,
}

/// Counts against the budget until the last response with these bytes has left.
struct Charged {
    bytes: BytesMut,
    _memory: SharedHold,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Collects the fragments of a member's response.
pub(super) struct Assembler {
    encoded: BytesMut,
    marks: Vec<Mark>,
    memory: Charge,
}

#[derive(Clone, Copy)]
struct Mark {
    revision: i64,
    /// The offset at which the event starts.
    start: usize,
}

impl Assembler {
    pub(super) fn new(account: &Rc<Account>) -> Self {
        Self { encoded: BytesMut::new(), marks: Vec::new(), memory: Charge::new(account.clone(), 0) }
    }

    /// Adds a response or a fragment. Returns the revisions that are complete now, so that it holds at most one.
    pub(super) fn push(&mut self, response: pb::WatchResponse, namespace: &Namespace) -> Option<Batch> {
        self.encoded.reserve(message::encoded_len_repeated(EVENTS_FIELD, &response.events));
        for mut event in response.events {
            event.kv.iter_mut().chain(&mut event.prev_kv).for_each(|kv| namespace.strip(&mut kv.key));
            self.marks.push(Mark { revision: revision(&event), start: self.encoded.len() });
            message::encode(EVENTS_FIELD, &event, &mut self.encoded);
        }
        let last = self.marks.last()?.revision;
        let complete = self.marks.partition_point(|mark| !response.fragment || mark.revision < last);
        let batch = (complete > 0).then(|| self.split(complete, response.header.unwrap_or_default()));
        self.memory.set(memory_bytes(&self.encoded, &self.marks));
        batch
    }

    fn split(&mut self, count: usize, header: pb::ResponseHeader) -> Batch {
        let end = self.marks.get(count).map_or(self.encoded.len(), |mark| mark.start);
        let rest = self.marks.drain(count..).map(|mark| Mark { start: mark.start - end, ..mark }).collect();
        let marks = std::mem::replace(&mut self.marks, rest);
        let bytes = self.encoded.split_to(end);
        let memory = SharedMemory::new(memory_bytes(&bytes, &marks)).hold(self.memory.account());
        Batch { header, encoded: Bytes::from_owner(Charged { bytes, _memory: memory }), marks }
    }
}

impl Batch {
    pub(super) fn len(&self) -> usize {
        self.marks.len()
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        memory_bytes(&self.encoded, &self.marks)
    }

    pub(super) fn last_revision(&self) -> i64 {
        self.marks.last().map_or(0, |mark| mark.revision)
    }

    /// The index and revision of the first event at or after `revision`.
    pub(super) fn first_from(&self, revision: i64) -> Option<(usize, i64)> {
        let index = self.marks.partition_point(|mark| mark.revision < revision);
        self.marks.get(index).map(|mark| (index, mark.revision))
    }

    /// The response that starts with the event `from`, for a watch that was created at the revision `created_at`.
    pub(super) fn part(&self, from: usize, created_at: i64) -> Part {
        let last = self.marks[from].revision.max(created_at);
        let end = self.marks.partition_point(|mark| mark.revision <= last);
        // A server that sends revisions out of order must not cause an empty or reversed range.
        let end = end.max(from + 1);
        Part { events: from..end, header_revision: last, is_fragment: false }
    }

    /// The first fragment of `part`. It has at least one event.
    pub(super) fn fragment(&self, part: Part) -> Part {
        if self.size_bytes(&part) <= FRAGMENT_BYTES_MAX {
            return part;
        }
        let from = part.events.start;
        let limit = self.offset(from) + FRAGMENT_BYTES_MAX;
        let end = (self.marks.partition_point(|mark| mark.start <= limit) - 1).max(from + 1);
        Part { events: from..end, is_fragment: end < part.events.end, ..part }
    }

    pub(super) fn size_bytes(&self, part: &Part) -> usize {
        self.offset(part.events.end) - self.offset(part.events.start)
    }

    pub(super) fn frame(&self, watch_id: i64, part: &Part) -> Result<Frame, Status> {
        let header = Some(pb::ResponseHeader { revision: part.header_revision, ..self.header });
        let head = pb::WatchResponse { header, watch_id, fragment: part.is_fragment, ..Default::default() };
        let events = self.encoded.slice(self.offset(part.events.start)..self.offset(part.events.end));
        if events.len() > COPIED_BYTES_MAX {
            return Frame::of_parts(&head.encode_to_vec(), vec![events]).map(Frame::with_charged_tail);
        }
        Frame::build(head.encoded_len() + events.len(), |buffer| {
            head.encode_raw(buffer);
            buffer.extend_from_slice(&events);
        })
    }

    fn offset(&self, index: usize) -> usize {
        self.marks.get(index).map_or(self.encoded.len(), |mark| mark.start)
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn memory_bytes(encoded: &[u8], marks: &[Mark]) -> u64 {
    (size_of::<Batch>() + encoded.len() + size_of_val(marks)) as u64
}

/// The number of `WatchResponse.events`.
const EVENTS_FIELD: u32 = 11;
/// Below etcd's default `--max-request-bytes`, at which a member cuts fragments.
const FRAGMENT_BYTES_MAX: usize = 1 << 20;
/// Larger events are shared between responses.
pub(super) const COPIED_BYTES_MAX: usize = 4 << 10;
