//! Events in the wire format of `WatchResponse`, encoded once and shared between watchers.

use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use std::ops::Range;
use std::sync::Arc;

/// Events in order, each encoded as field 11 of `WatchResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// The encoded events; `None` if they exceed `KEPT_BYTES_MAX`.
    bytes: Option<Bytes>,
    /// The end offset of each event.
    ends: Vec<usize>,
    /// The number of revisions that have an event here.
    pub(crate) revisions: usize,
    /// For a result of `lend`: the original batch, which holds the offsets.
    lender: Option<Arc<Batch>>,
}

/// Bytes that keep something else alive.
struct Loan<T> {
    bytes: Bytes,
    _owner: T,
}

impl<T> AsRef<[u8]> for Loan<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Batch {
    /// The most bytes of events that are cheaper to copy for each watcher than to share.
    pub const COPIED_BYTES_MAX: usize = 4096;

    /// Whether its watchers send it from one buffer.
    pub(crate) fn is_shared(&self) -> bool {
        self.bytes.as_ref().is_some_and(|bytes| bytes.len() > Self::COPIED_BYTES_MAX)
    }

    /// The same events in the same buffer. `owner` is dropped with the last reference to the result's bytes.
    pub fn lend(self: &Arc<Self>, owner: impl Send + 'static) -> Arc<Self> {
        let bytes = self.bytes.clone().map(|bytes| Bytes::from_owner(Loan { bytes, _owner: owner }));
        Arc::new(Self { bytes, ends: Vec::new(), revisions: self.revisions, lender: Some(self.clone()) })
    }

    /// An upper bound of one piece of an [`EventReader`](crate::watch::EventReader).
    pub fn piece_bytes_max(&self) -> usize {
        let largest = self.fragments(0).map(|event| event.len()).max().unwrap_or(0);
        self.encoded_len().min(crate::watch::watcher_group::BYTES_MAX + largest)
    }

    fn ends(&self) -> &[usize] {
        self.lender.as_ref().map_or(&self.ends, |lender| lender.ends())
    }

    /// The encoded events, to be appended to the other fields of a response; `None` if only their sizes were kept.
    pub fn bytes(&self) -> Option<&Bytes> {
        self.bytes.as_ref()
    }

    /// Bytes of all events.
    pub fn encoded_len(&self) -> usize {
        self.ends().last().copied().unwrap_or(0)
    }

    /// Bytes of the events at these positions; `None` if there are fewer.
    pub(crate) fn encoded_len_of(&self, events: Range<usize>) -> Option<usize> {
        let offset =
            |count: usize| count.checked_sub(1).map_or(Some(0), |last| self.ends().get(last).copied());
        Some(offset(events.end)? - offset(events.start)?)
    }

    /// Number of events, at least one.
    pub fn len(&self) -> usize {
        self.ends().len()
    }

    /// Whether there is no event; never so in a message.
    pub fn is_empty(&self) -> bool {
        self.ends().is_empty()
    }

    /// Splits the events into fragments of less than `bytes_max` bytes, but of at least one event. Returns their byte
    /// ranges.
    pub fn fragments(&self, bytes_max: usize) -> impl Iterator<Item = Range<usize>> {
        let (mut start, mut next) = (0, 0);
        std::iter::from_fn(move || {
            let mut end = *self.ends().get(next)?;
            next += 1;
            while let Some(longer) = self.ends().get(next).filter(|longer| **longer - start < bytes_max) {
                end = *longer;
                next += 1;
            }
            Some(std::mem::replace(&mut start, end)..end)
        })
    }
}

/// A batch that is being encoded.
#[derive(Debug, Default)]
pub(crate) struct Builder {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    /// Bytes that were counted and not kept.
    dropped: usize,
    /// See [`Batch::revisions`].
    pub revisions: usize,
    last_revision: i64,
}

/// A change of a key, as it is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change<'a> {
    /// The encoded `KeyValue`.
    Put(&'a [u8]),
    /// The key, and the revision of its deletion.
    Delete { key: &'a [u8], revision: i64 },
}

impl Builder {
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub fn encoded_len(&self) -> usize {
        self.dropped + self.bytes.len()
    }

    /// Counts the revision of an event that was pushed.
    pub fn count_revision(&mut self, revision: i64) {
        self.revisions += usize::from(std::mem::replace(&mut self.last_revision, revision) != revision);
    }

    /// Appends the events of later revisions.
    pub fn append(&mut self, batch: &Batch) {
        let start = self.encoded_len();
        self.bytes.extend_from_slice(batch.bytes().expect("only small batches are joined"));
        self.ends.extend(batch.ends().iter().map(|end| start + end));
        self.revisions += batch.revisions;
    }

    /// Appends an event; `previous` is an encoded `KeyValue`. Returns its length in bytes.
    pub fn push(&mut self, change: Change<'_>, previous: Option<&[u8]>) -> usize {
        let kv_len = match change {
            Change::Put(pair) => pair.len(),
            Change::Delete { key, revision } => field_len(key.len()) + 1 + varint_len(revision),
        };
        let type_len = if matches!(change, Change::Delete { .. }) { 2 } else { 0 };
        let event_len = type_len + field_len(kv_len) + previous.map_or(0, |pair| field_len(pair.len()));
        let before = self.bytes.len();
        let out = &mut self.bytes;
        out.reserve(field_len(event_len));
        put_head(EVENTS, event_len, out);
        if type_len > 0 {
            encode_key(1, WireType::Varint, out);
            encode_varint(DELETE, out);
        }
        put_head(2, kv_len, out);
        match change {
            Change::Put(pair) => out.extend_from_slice(pair),
            Change::Delete { key, revision } => {
                put_head(1, key.len(), out);
                out.extend_from_slice(key);
                encode_key(3, WireType::Varint, out);
                encode_varint(revision.cast_unsigned(), out);
            }
        }
        if let Some(pair) = previous {
            put_head(3, pair.len(), out);
            out.extend_from_slice(pair);
        }
        let written = out.len() - before;
        self.ends.push(self.dropped + self.bytes.len());
        written
    }

    /// Once the batch exceeds `KEPT_BYTES_MAX`, discards the encoded events and keeps only their sizes.
    pub fn limit(&mut self) {
        if self.dropped > 0 || self.bytes.len() > KEPT_BYTES_MAX {
            self.dropped += self.bytes.len();
            self.bytes.clear();
        }
    }

    /// Takes the events that were pushed since the last call.
    pub fn take(&mut self) -> Arc<Batch> {
        let Self { mut bytes, ends, dropped, revisions, .. } = std::mem::take(self);
        bytes.shrink_to_fit();
        Arc::new(Batch { bytes: (dropped == 0).then(|| bytes.into()), ends, revisions, lender: None })
    }
}

fn put_head(number: u32, len: usize, out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(len as u64, out);
}

/// Length of a field of `len` bytes whose number is below 16.
fn field_len(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

fn varint_len(value: i64) -> usize {
    encoded_len_varint(value.cast_unsigned())
}

/// The largest batch that is kept in memory. Only a single revision, such as a range deletion, can exceed it. Its
/// events are then encoded again for each watcher, as the client reads them (contract C17).
const KEPT_BYTES_MAX: usize = 4 << 20;
/// The field number of `events` in `WatchResponse`.
const EVENTS: u32 = 11;
/// `mvccpb.Event.EventType`; puts are zero and left out.
const DELETE: u64 = 1;

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use proto::etcdserverpb::WatchResponse;
    use proto::mvccpb::event::EventType;
    use proto::mvccpb::{Event, KeyValue};

    fn pair(revision: i64, value_len: usize) -> KeyValue {
        KeyValue {
            key: "key".into(),
            create_revision: 2,
            mod_revision: revision,
            version: 3,
            value: vec![7; value_len].into(),
            lease: 0,
        }
    }

    #[test]
    fn events_are_what_a_full_encoder_writes() {
        let (old, new) = (pair(5, 300), pair(6, 1));
        let mut builder = Builder::default();
        builder.push(Change::Put(&new.encode_to_vec()), None);
        builder.push(Change::Put(&new.encode_to_vec()), Some(&old.encode_to_vec()));
        builder.push(Change::Delete { key: b"key", revision: 1 << 40 }, Some(&new.encode_to_vec()));
        let deleted = KeyValue { key: "key".into(), mod_revision: 1 << 40, ..KeyValue::default() };
        let event = |kind: EventType, kv: &KeyValue, previous: Option<&KeyValue>| Event {
            r#type: kind as i32,
            kv: Some(kv.clone()),
            prev_kv: previous.cloned(),
        };
        let expected = WatchResponse {
            events: vec![
                event(EventType::Put, &new, None),
                event(EventType::Put, &new, Some(&old)),
                event(EventType::Delete, &deleted, Some(&new)),
            ],
            ..WatchResponse::default()
        };
        let batch = builder.take();
        assert_eq!(batch.bytes().unwrap(), &expected.encode_to_vec());
        assert!(builder.is_empty());
    }

    #[test]
    fn fragments_hold_whole_events_and_one_at_least() {
        let mut builder = Builder::default();
        for value_len in [10, 10, 10, 500, 10] {
            builder.push(Change::Put(&pair(6, value_len).encode_to_vec()), None);
        }
        let batch = builder.take();
        let cut = |bytes_max| -> Vec<usize> {
            let whole = batch.bytes().unwrap();
            let parts: Vec<Bytes> = batch.fragments(bytes_max).map(|part| whole.slice(part)).collect();
            assert_eq!(&parts.concat(), whole);
            let events = |part: &Bytes| WatchResponse::decode(part.clone()).unwrap().events.len();
            parts.iter().map(events).collect()
        };
        assert_eq!(cut(0), [1, 1, 1, 1, 1]);
        assert_eq!(cut(80), [2, 1, 1, 1]);
        assert_eq!(cut(10_000), [5]);
    }
}
