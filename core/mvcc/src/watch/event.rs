//! Events in the wire format of `WatchResponse`, encoded once and shared between watchers.

use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use std::ops::Range;
use std::sync::Arc;

/// Events in order, each encoded as field 11 of `WatchResponse`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    bytes: Bytes,
    /// The end offset of each event.
    ends: Vec<usize>,
    /// For a result of `lend`: the original batch, which holds the offsets.
    lender: Option<Arc<Batch>>,
}

/// The bytes of a batch, which keep the batch and something else alive.
struct Loan<T> {
    batch: Arc<Batch>,
    _owner: T,
}

impl<T> AsRef<[u8]> for Loan<T> {
    fn as_ref(&self) -> &[u8] {
        &self.batch.bytes
    }
}

impl Batch {
    /// The most bytes of events that are cheaper to copy for each watcher than to share.
    pub const COPIED_BYTES_MAX: usize = 4096;

    /// Whether its watchers send it from one buffer.
    pub(crate) fn is_shared(&self) -> bool {
        self.bytes.len() > Self::COPIED_BYTES_MAX
    }

    /// The same events in the same buffer. `owner` is dropped with the last reference to the result's bytes.
    pub fn lend(self: &Arc<Self>, owner: impl Send + 'static) -> Arc<Self> {
        let bytes = Bytes::from_owner(Loan { batch: self.clone(), _owner: owner });
        Arc::new(Self { bytes, ends: Vec::new(), lender: Some(self.clone()) })
    }

    fn ends(&self) -> &[usize] {
        self.lender.as_ref().map_or(&self.ends, |lender| lender.ends())
    }

    /// The encoded events, to be appended to the other fields of a response.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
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
    pub fn fragments(&self, bytes_max: usize) -> Vec<Range<usize>> {
        fragments(self.ends().iter().copied(), bytes_max)
    }
}

/// Joins the items that end at these offsets into ranges of less than `bytes_max` bytes, but of at least one item.
pub(crate) fn fragments(ends: impl Iterator<Item = usize>, bytes_max: usize) -> Vec<Range<usize>> {
    let mut fragments: Vec<Range<usize>> = Vec::new();
    for end in ends {
        match fragments.last_mut() {
            Some(last) if end - last.start < bytes_max => last.end = end,
            last => {
                let start = last.map_or(0, |last| last.end);
                fragments.push(start..end);
            }
        }
    }
    fragments
}

/// A batch that is being encoded.
#[derive(Debug, Default)]
pub(crate) struct Builder {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

/// A change of a key, as it is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change<'a> {
    /// The encoded `KeyValue`.
    Put(&'a [u8]),
    /// The key, and the revision of its deletion.
    Delete { key: &'a [u8], revision: i64 },
}

impl Change<'_> {
    /// The bytes that its event takes in a batch, with a previous KV of this length.
    pub fn encoded_len(self, previous_len: Option<usize>) -> usize {
        field_len(self.event_len(previous_len))
    }

    fn event_len(self, previous_len: Option<usize>) -> usize {
        let type_len = if matches!(self, Self::Delete { .. }) { 2 } else { 0 };
        type_len + field_len(self.kv_len()) + previous_len.map_or(0, field_len)
    }

    fn kv_len(self) -> usize {
        match self {
            Self::Put(pair) => pair.len(),
            Self::Delete { key, revision } => field_len(key.len()) + 1 + varint_len(revision),
        }
    }
}

impl Builder {
    /// For `events` events of together `bytes` bytes.
    pub fn with_capacity(events: usize, bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), ends: Vec::with_capacity(events) }
    }

    pub fn encoded_len(&self) -> usize {
        self.bytes.len()
    }

    /// Appends the events of later revisions.
    pub fn append(&mut self, batch: &Batch) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&batch.bytes);
        self.ends.extend(batch.ends().iter().map(|end| start + end));
    }

    /// Appends an event; `previous` is an encoded `KeyValue`. Returns its length in bytes.
    pub fn push(&mut self, change: Change<'_>, previous: Option<&[u8]>) -> usize {
        let event_len = change.event_len(previous.map(<[u8]>::len));
        let out = &mut self.bytes;
        out.reserve(field_len(event_len));
        put_head(EVENTS, event_len, out);
        if matches!(change, Change::Delete { .. }) {
            encode_key(1, WireType::Varint, out);
            encode_varint(DELETE, out);
        }
        put_head(2, change.kv_len(), out);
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
        self.ends.push(out.len());
        field_len(event_len)
    }

    pub fn finish(mut self) -> Arc<Batch> {
        self.bytes.shrink_to_fit();
        Arc::new(Batch { bytes: self.bytes.into(), ends: self.ends, lender: None })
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
        let batch = builder.finish();
        assert_eq!(batch.bytes(), &expected.encode_to_vec());
    }

    #[test]
    fn fragments_hold_whole_events_and_one_at_least() {
        let mut builder = Builder::default();
        for value_len in [10, 10, 10, 500, 10] {
            builder.push(Change::Put(&pair(6, value_len).encode_to_vec()), None);
        }
        let batch = builder.finish();
        let cut = |bytes_max| -> Vec<usize> {
            let whole = batch.bytes();
            let parts: Vec<Bytes> =
                batch.fragments(bytes_max).into_iter().map(|part| whole.slice(part)).collect();
            assert_eq!(&parts.concat(), whole);
            let events = |part: &Bytes| WatchResponse::decode(part.clone()).unwrap().events.len();
            parts.iter().map(events).collect()
        };
        assert_eq!(cut(0), [1, 1, 1, 1, 1]);
        assert_eq!(cut(80), [2, 1, 1, 1]);
        assert_eq!(cut(10_000), [5]);
    }
}
