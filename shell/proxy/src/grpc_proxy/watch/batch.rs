//! Events that are encoded and charged once, however many watches get them.

use super::super::namespace::Namespace;
use admission::{Account, SharedHold, SharedMemory};
use bytes::{Bytes, BytesMut};
use grpc::{Frame, Status};
use prost::Message as _;
use prost::encoding::message;
use proto::etcdserverpb as pb;
use proto::mvccpb::Event;
use std::ops::Range;
use std::sync::Arc;

/// The events of one or more whole revisions, in order. Never empty.
pub(super) struct Batch {
    header: pb::ResponseHeader,
    /// As the field `events` of a `WatchResponse`, in one piece for each fragment, with the offset at which that ends.
    encoded: Vec<(Bytes, usize)>,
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
    bytes: Bytes,
    _memory: Arc<SharedHold>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Collects the fragments of a member's response. Its stream reserves their memory.
#[derive(Default)]
pub(super) struct Assembler {
    pieces: Vec<Bytes>,
    len: usize,
    marks: Vec<Mark>,
}

#[derive(Clone, Copy)]
struct Mark {
    revision: i64,
    /// The offset at which the event starts.
    start: usize,
}

impl Assembler {
    pub(super) fn memory_bytes(&self) -> u64 {
        memory_bytes(self.len, &self.marks)
    }

    /// Adds a response or a fragment. Returns the revisions that are complete now, charged to `account`, so that it holds at most
    /// one.
    pub(super) fn push(
        &mut self,
        response: pb::WatchResponse,
        namespace: &Namespace,
        account: &Account,
    ) -> Option<Batch> {
        let mut piece =
            BytesMut::with_capacity(message::encoded_len_repeated(EVENTS_FIELD, &response.events));
        for mut event in response.events {
            event.kv.iter_mut().chain(&mut event.prev_kv).for_each(|kv| namespace.strip(&mut kv.key));
            self.marks.push(Mark { revision: revision(&event), start: self.len + piece.len() });
            message::encode(EVENTS_FIELD, &event, &mut piece);
        }
        self.len += piece.len();
        self.pieces.push(piece.freeze());
        let last = self.marks.last()?.revision;
        let complete = self.marks.partition_point(|mark| !response.fragment || mark.revision < last);
        (complete > 0).then(|| self.split(complete, response.header.unwrap_or_default(), account))
    }

    fn split(&mut self, count: usize, header: pb::ResponseHeader, account: &Account) -> Batch {
        let end = self.marks.get(count).map_or(self.len, |mark| mark.start);
        let rest = self.marks.drain(count..).map(|mark| Mark { start: mark.start - end, ..mark }).collect();
        let marks = std::mem::replace(&mut self.marks, rest);
        let memory = Arc::new(SharedMemory::new(memory_bytes(end, &marks)).hold(account));
        let (mut encoded, mut offset) = (Vec::new(), 0);
        for mut piece in std::mem::take(&mut self.pieces) {
            let bytes = piece.split_to(piece.len().min(end - offset));
            offset += bytes.len();
            if !bytes.is_empty() {
                encoded.push((Bytes::from_owner(Charged { bytes, _memory: memory.clone() }), offset));
            }
            if !piece.is_empty() {
                self.pieces.push(piece);
            }
        }
        self.len -= end;
        Batch { header, encoded, marks }
    }
}

impl Batch {
    pub(super) fn len(&self) -> usize {
        self.marks.len()
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        memory_bytes(self.offset(self.len()), &self.marks)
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
        let (events, len) = (
            self.slices(self.offset(part.events.start)..self.offset(part.events.end)),
            self.size_bytes(part),
        );
        if len > COPIED_BYTES_MAX {
            return Frame::of_parts(&head.encode_to_vec(), events.collect()).map(Frame::with_charged_tail);
        }
        Frame::build(head.encoded_len() + len, |buffer| {
            head.encode_raw(buffer);
            events.for_each(|piece| buffer.extend_from_slice(&piece));
        })
    }

    /// The encoded events between two offsets.
    fn slices(&self, Range { start, end }: Range<usize>) -> impl Iterator<Item = Bytes> {
        let pieces = &self.encoded[self.encoded.partition_point(|(_, piece_end)| *piece_end <= start)..];
        pieces.iter().map_while(move |(piece, piece_end)| {
            let base = piece_end - piece.len();
            (base < end).then(|| piece.slice(start.max(base) - base..end.min(*piece_end) - base))
        })
    }

    fn offset(&self, index: usize) -> usize {
        self.marks
            .get(index)
            .map_or_else(|| self.encoded.last().map_or(0, |(_, end)| *end), |mark| mark.start)
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn memory_bytes(encoded_len: usize, marks: &[Mark]) -> u64 {
    (size_of::<Batch>() + encoded_len + size_of_val(marks)) as u64
}

/// The number of `WatchResponse.events`.
const EVENTS_FIELD: u32 = 11;
/// Below etcd's default `--max-request-bytes`, at which a member cuts fragments.
const FRAGMENT_BYTES_MAX: usize = 1 << 20;
/// Larger events are shared between responses.
pub(super) const COPIED_BYTES_MAX: usize = 4 << 10;
