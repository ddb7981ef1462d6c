//! The KVs of a `keys_only` response, and their packed form until the client reads them.

use crate::answer::{FIELD_1, FIELD_2, PIECE_BYTES, Pairs, field_len};
use crate::index::{Found, SplitKey};
use bytes::BytesMut;
use std::collections::VecDeque;

/// A KV without its value, as the index knows it.
pub(crate) struct KeyPair<'a> {
    key: SplitKey<'a>,
    /// Its other fields, encoded.
    numbers: Short,
}

impl<'a> KeyPair<'a> {
    pub fn new(key: SplitKey<'a>, found: &Found, lease: i64) -> Self {
        let mut numbers = Short::default();
        for (field, number) in
            [(2, found.created.main), (3, found.modified.main), (4, found.version), (6, lease)]
        {
            if number != 0 {
                numbers.push(field << 3);
                numbers.push_varint(number.cast_unsigned());
            }
        }
        Self { key, numbers }
    }

    /// Appends it to `pairs`.
    pub fn append_to(&self, pairs: &mut Pairs) {
        let mut head = Short::default();
        head.push(FIELD_2);
        head.push_varint(self.message_len() as u64);
        if !self.key.is_empty() {
            head.push(FIELD_1);
            head.push_varint(self.key.len() as u64);
        }
        pairs.push_parts(&head, self.key, &self.numbers);
    }

    /// Length as a `KeyValue`.
    fn message_len(&self) -> usize {
        self.numbers.len + if self.key.is_empty() { 0 } else { field_len(self.key.len()) }
    }
}

/// KVs in the order of a response. A beginning that several keys share is kept once, so a KV takes some 30 bytes where
/// one that is sent has a hundred.
#[derive(Clone, Debug, Default)]
pub(crate) struct PackedKeys {
    /// Several, so that nothing is copied because it grows, and memory is given back while they are read.
    blocks: VecDeque<BytesMut>,
    /// Bytes read of the first block.
    read: usize,
    /// The common prefix of the KVs that are pushed, and of those that are read.
    pushed: Vec<u8>,
    taken: Vec<u8>,
    /// Bytes that the KVs take when they are sent.
    encoded_len: usize,
    /// Of the blocks, until the first is read.
    held_bytes: usize,
}

/// In the place of a KV's number of bytes: a common prefix follows.
const SHARED: u8 = 0;

impl PackedKeys {
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Bytes that the KVs take when they are sent.
    pub fn encoded_len(&self) -> usize {
        self.encoded_len
    }

    /// The memory that they take.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub fn push(&mut self, pair: &KeyPair<'_>) {
        if self.blocks.back().is_none_or(|block| block.len() >= BLOCK_BYTES) {
            self.blocks.push_back(BytesMut::with_capacity(BLOCK_BYTES + BLOCK_BYTES / 8));
            self.held_bytes += BLOCK_BYTES + BLOCK_BYTES / 8;
        }
        let Some(block) = self.blocks.back_mut() else { return };
        let capacity = block.capacity();
        let SplitKey { shared, rest } = pair.key;
        if self.pushed != shared {
            self.pushed.clear();
            self.pushed.extend_from_slice(shared);
            let mut head = Short::default();
            head.push(SHARED);
            head.push_varint(shared.len() as u64);
            head.append_to(block);
            block.extend_from_slice(shared);
        }
        let mut head = Short::default();
        // Never 0: a KV has a revision.
        head.push(pair.numbers.len as u8);
        head.push_varint(rest.len() as u64);
        head.append_to(block);
        pair.numbers.append_to(block);
        block.extend_from_slice(rest);
        self.held_bytes += block.capacity() - capacity;
        self.encoded_len += field_len(pair.message_len());
    }

    /// Moves the next KVs to `pairs`, until those have [`PIECE_BYTES`].
    pub fn take_piece(&mut self, pairs: &mut Pairs) {
        pairs.begin_piece(self.encoded_len);
        let before = pairs.len();
        while let Some(block) = self.blocks.front().filter(|_| pairs.len() < PIECE_BYTES) {
            let mut left = &block[self.read..];
            let kind = take(&mut left, 1)[0];
            let len = take_varint(&mut left);
            if kind == SHARED {
                self.taken.clear();
                self.taken.extend_from_slice(take(&mut left, len));
            } else {
                let numbers = Short::of(take(&mut left, usize::from(kind)));
                let key = SplitKey { shared: &self.taken, rest: take(&mut left, len) };
                KeyPair { key, numbers }.append_to(pairs);
            }
            self.read = block.len() - left.len();
            if left.is_empty() {
                self.blocks.pop_front();
                self.read = 0;
            }
        }
        self.encoded_len -= pairs.len() - before;
    }
}

fn take<'a>(left: &mut &'a [u8], len: usize) -> &'a [u8] {
    let (taken, rest) = left.split_at(len);
    *left = rest;
    taken
}

fn take_varint(left: &mut &[u8]) -> usize {
    let (mut number, mut shift) = (0, 0);
    loop {
        let byte = take(left, 1)[0];
        number |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return number;
        }
        shift += 7;
    }
}

/// The size at which a block of packed keys ends. Its last KV may exceed it.
const BLOCK_BYTES: usize = 32 << 10;

/// A few bytes, put together on the stack: a long response has millions of them.
pub(crate) struct Short {
    /// Room for four numbers of 64 bits, each with its tag.
    bytes: [u8; 48],
    len: usize,
}

impl Default for Short {
    fn default() -> Self {
        Self { bytes: [0; 48], len: 0 }
    }
}

impl Short {
    fn of(bytes: &[u8]) -> Self {
        let mut short = Self { len: bytes.len(), ..Self::default() };
        short.bytes[..bytes.len()].copy_from_slice(bytes);
        short
    }

    fn push(&mut self, byte: u8) {
        self.bytes[self.len] = byte;
        self.len += 1;
    }

    fn push_varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.push(number as u8);
    }

    /// Number of bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Appends it to `out`. Copying all 48 bytes and truncating avoids a call to `memcpy`.
    pub fn append_to(&self, out: &mut BytesMut) {
        let end = out.len() + self.len;
        out.extend_from_slice(&self.bytes);
        out.truncate(end);
    }
}
