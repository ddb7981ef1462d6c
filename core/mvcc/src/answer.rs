//! The response to a range read: KVs that are already copied, and the locations of those that are copied on demand (contract C21).

use crate::index::{Found, SplitKey};
use crate::key_pair::{PackedKeys, Short};
use crate::view::View;
use crate::{Error, Result};
use backend::{Data, Fetch};
use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use std::collections::VecDeque;
use types::Revision;

/// The response to a range read: all fields of `RangeResponse` after its header.
#[derive(Clone, Debug, Default)]
pub struct RangeAnswer {
    pub(crate) pairs: Pairs,
    /// After `pairs`, if only keys are wanted.
    pub(crate) packed: PackedKeys,
    /// After `pairs`, if values are wanted too.
    pub(crate) unread: Unread,
    /// More than `limit` KVs matched.
    pub more: bool,
    /// Keys in the range, whatever limit and filters say.
    pub count: i64,
    pub(crate) kv_count: usize,
}

impl RangeAnswer {
    /// The KVs that its [`crate::RangeRead`] has returned, after limit and filters. Not kept for the chunks of a stream.
    pub fn kv_count(&self) -> usize {
        self.kv_count
    }

    /// Length of fields 2 to 4 of a `RangeResponse`, whether they are read or not.
    pub fn encoded_len(&self) -> usize {
        self.pairs.len + self.packed.encoded_len() + self.unread.len + self.tail_len()
    }

    /// Appends fields 2 to 4 of a `RangeResponse`.
    ///
    /// # Panics
    /// Unless [`RangeAnswer::is_whole`].
    pub fn encode_body(&self, out: &mut impl BufMut) {
        assert!(self.is_whole(), "an answer is written whole when it was made whole");
        self.pairs.full.iter().for_each(|piece| out.put_slice(piece));
        out.put_slice(&self.pairs.open);
        self.encode_tail(out);
    }

    /// Takes the next part of what [`RangeAnswer::encode_body`] would append, of about [`PIECE_BYTES`]; `None` after the
    /// last. `view` is any that has the records: the one that was read, or a later one that is not compacted above the
    /// revision of the read.
    ///
    /// # Errors
    /// `Error::Outlived` if `view` is older than a record; `Error::Backend` or `Error::BadRecord` if a record cannot be read.
    pub fn next_piece(&mut self, view: &View) -> Result<Option<Bytes>> {
        if self.pairs.is_empty() && !self.unread.is_empty() {
            self.unread.read_piece(view, &mut self.pairs)?;
        }
        Ok(self.next_copied())
    }

    /// Returns a prefetch if the next [`PIECE_BYTES`] of [`RangeAnswer::next_piece`] are not in the page cache (contract C33).
    pub fn fetch_for_next_piece(&self, view: &View) -> Option<Fetch> {
        let places = (self.pairs.len() < PIECE_BYTES).then(|| self.unread.places.iter())?;
        view.data.fetch_for(&next_batch(places.clone(), usize::MAX, PIECE_BYTES).0, || ahead(places))
    }

    /// As [`RangeAnswer::next_piece`], of a response that needs no records.
    pub fn next_copied(&mut self) -> Option<Bytes> {
        if self.pairs.is_empty() {
            self.packed.take_piece(&mut self.pairs);
        }
        if let Some(piece) = self.pairs.full.pop_front() {
            self.pairs.len -= piece.len();
            return Some(piece);
        }
        let mut out = std::mem::take(&mut self.pairs.open);
        self.pairs.len = 0;
        if self.is_whole() {
            self.encode_tail(&mut out);
            (self.more, self.count) = (false, 0);
        }
        Some(out.freeze()).filter(|piece| !piece.is_empty())
    }

    /// Whether all KVs are encoded. Only a read with [`crate::RangeRead::deferring`] leaves some for later.
    pub fn is_whole(&self) -> bool {
        self.packed.is_empty() && self.unread.is_empty()
    }

    /// Bytes that are not read yet.
    pub fn unread_bytes(&self) -> usize {
        self.unread.len
    }

    /// The memory that it takes before its first piece is taken.
    pub fn held_bytes(&self) -> usize {
        self.pairs.len
            + self.packed.held_bytes()
            + self.unread.places.capacity() * size_of::<RecordLocation>()
    }

    /// An upper bound on the size of any remaining piece.
    pub fn piece_bytes_max(&self) -> usize {
        self.encoded_len().min(PIECE_BYTES + self.unread.largest)
    }

    fn tail_len(&self) -> usize {
        let count = if self.count == 0 { 0 } else { 1 + encoded_len_varint(self.count.cast_unsigned()) };
        if self.more { 2 + count } else { count }
    }

    fn encode_tail(&self, out: &mut impl BufMut) {
        if self.more {
            encode_key(3, WireType::Varint, out);
            encode_varint(1, out);
        }
        if self.count != 0 {
            encode_key(4, WireType::Varint, out);
            encode_varint(self.count.cast_unsigned(), out);
        }
    }
}

/// Encoded KVs, each with the tag and length of field 2. They are kept in pieces, so that a growing response is never reallocated whole.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pairs {
    full: VecDeque<Bytes>,
    open: BytesMut,
    /// Bytes in all pieces.
    len: usize,
    /// Stored KVs get field 3 instead, as in a `DeleteRangeResponse`.
    pub are_deleted: bool,
}

impl Pairs {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Makes room for a piece of what is left, which takes `left` bytes.
    pub fn begin_piece(&mut self, left: usize) {
        self.open.reserve(left.min(PIECE_BYTES + PIECE_BYTES / 8));
    }

    /// Appends a KV as it is stored.
    pub fn push_stored(&mut self, value: &[u8]) {
        let len = field_len(value.len());
        let field = if self.are_deleted { 3 } else { 2 };
        put_stored(field, self.room(len), value);
    }

    /// Appends a KV that consists of a head with tag and length, a key, and the fields after that.
    pub fn push_parts(&mut self, head: &Short, key: SplitKey<'_>, tail: &Short) {
        let out = self.room(head.len() + key.len() + tail.len());
        head.append_to(out);
        out.put_slice(key.shared);
        out.put_slice(key.rest);
        tail.append_to(out);
    }

    /// Where the next `len` bytes go.
    fn room(&mut self, len: usize) -> &mut BytesMut {
        if self.open.len() >= PIECE_BYTES {
            let full = std::mem::replace(&mut self.open, BytesMut::with_capacity(PIECE_BYTES + len));
            self.full.push_back(full.freeze());
        }
        self.len += len;
        self.open.reserve(len);
        &mut self.open
    }
}

/// KVs of which only place and length are known, in the order of the response.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unread {
    places: VecDeque<RecordLocation>,
    /// Bytes that they will take, each with tag and length of field 2.
    len: usize,
    /// The longest record.
    largest: usize,
}

/// Where a record is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordLocation {
    main: i64,
    sub: u32,
    /// The record's length; 0 until it is measured.
    len: u32,
}

const _: () = assert!(size_of::<RecordLocation>() == 16, "a long answer keeps one for each of its pairs");

impl RecordLocation {
    /// The location of the record that holds the `found` version of a key.
    pub fn of(found: &Found) -> Self {
        let Revision { main, sub } = found.modified;
        let sub = u32::try_from(sub).expect("revisions have no higher place than Revision::SUB_MAX");
        Self { main, sub, len: found.record_len }
    }

    pub fn revision(self) -> Revision {
        Revision::new(self.main, i64::from(self.sub))
    }

    /// Notes the length of the record, unless the index has told it. [`Unread::read_piece`] checks it.
    pub fn measure(&mut self, data: &Data) -> Result<()> {
        if self.len > 0 {
            return Ok(());
        }
        let len = data.unverified_len(self.revision())?;
        self.len = u32::try_from(len)
            .map_err(|_| Error::bad_record(data, self.revision(), format!("it has {len} bytes")))?;
        Ok(())
    }
}

/// Returns the revisions of the next batch of `places`, and their encoded size. The batch ends after `most` records, on reaching `bytes`,
/// or with a record of unknown length.
pub(crate) fn next_batch<'a>(
    places: impl Iterator<Item = &'a RecordLocation>,
    most: usize,
    bytes: usize,
) -> (Vec<Revision>, usize) {
    let (mut revisions, mut len) = (Vec::new(), 0);
    for place in places.take(most) {
        revisions.push(place.revision());
        len += field_len(place.len as usize);
        if place.len == 0 || len >= bytes {
            break;
        }
    }
    (revisions, len)
}

/// The first of `places` to prefetch together: enough to keep the disk busy, but few enough not to delay other reads.
pub(crate) fn ahead<'a>(places: impl Iterator<Item = &'a RecordLocation>) -> Vec<Revision> {
    next_batch(places, 1024, crate::STEP_BYTES_MAX).0
}

impl Unread {
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// The records at `places`, which are measured.
    pub fn new(mut places: Vec<RecordLocation>) -> Self {
        places.shrink_to_fit();
        let lengths = places.iter().map(|place| field_len(place.len as usize));
        let (len, largest) = lengths.fold((0, 0), |(sum, largest), len| (sum + len, len.max(largest)));
        Self { places: places.into(), len, largest }
    }

    /// Reads the next KVs, about [`PIECE_BYTES`].
    fn read_piece(&mut self, view: &View, pairs: &mut Pairs) -> Result<()> {
        pairs.begin_piece(self.len);
        let before = pairs.len();
        let (revisions, len) = next_batch(self.places.iter(), usize::MAX, PIECE_BYTES);
        // A repaired member may still be replaying: records that it lacks are not corruption.
        if revisions.iter().any(|revision| revision.main > view.revision) {
            return Err(Error::Outlived);
        }
        view.data.with_each(&revisions, |value| pairs.push_stored(value))?;
        if pairs.len() - before != len {
            return Err(Error::bad_record(&view.data, revisions[0], "its length has changed".to_owned()));
        }
        self.places.drain(..revisions.len());
        self.len -= len;
        assert_eq!(self.places.is_empty(), self.len == 0, "C21: a response has the length that it announced");
        Ok(())
    }
}

/// The tags of fields of bytes.
pub(crate) const FIELD_1: u8 = 1 << 3 | 2;
pub(crate) const FIELD_2: u8 = 2 << 3 | 2;

/// Length of a field of `len` bytes with a tag below 16.
pub(crate) fn field_len(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

fn put_stored(field: u32, out: &mut BytesMut, value: &[u8]) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(value.len() as u64, out);
    out.put_slice(value);
}

/// The size at which a piece of a large response ends. Its last KV may exceed it.
pub const PIECE_BYTES: usize = 64 << 10;
