//! Builds an encoded response of any size and depth without copying much at a time.

use crate::answer::{put_inner_header, put_key_len};
use bytes::Bytes;
use mvcc::{Budget, PIECE_BYTES, RangeAnswer};
use prost::encoding::encoded_len_varint;
use proto::etcdserverpb::RangeRequest;
use std::collections::VecDeque;

/// The most that a gRPC message holds.
pub(crate) const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

/// The fields of a response after its header, in pieces.
#[derive(Default)]
pub(crate) struct Response {
    pieces: VecDeque<Piece>,
    /// The bytes in `pieces`, without deferred reads.
    pieces_len: usize,
    deferred_reads: usize,
    /// Follows `pieces`.
    tail: Vec<u8>,
    joined: Vec<u8>,
}

pub(crate) enum Piece {
    Bytes(Bytes),
    Read(Box<DeferredRead>),
    /// Begins an operation's response that contains a deferred read, so that its length is not known yet; with the field
    /// of `ResponseOp` and the first bytes.
    Open(u32, Vec<u8>),
    Close,
}

/// Key-values of a response that are read later, from the state that their operation saw.
pub(crate) struct DeferredRead {
    pub request: RangeRequest,
    /// It sees only this many changes of its revision.
    pub changes: Option<i64>,
    pub shape: Shape,
}

/// What a read is in its response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Range,
    /// `PutResponse.prev_kv`
    Replaced,
    /// `DeleteRangeResponse.prev_kvs`
    Deleted,
}

/// Room for bytes that depend on what follows them, such as a length prefix.
#[derive(Clone, Copy)]
pub(crate) struct Gap {
    piece: usize,
    len_before: usize,
    reads_before: usize,
}

impl Response {
    pub fn len(&self) -> usize {
        self.pieces_len + self.tail.len()
    }

    pub fn is_too_long(&self) -> bool {
        self.len() > RESPONSE_BYTES_MAX
    }

    /// Where the next bytes go.
    pub fn tail(&mut self) -> &mut Vec<u8> {
        if self.tail.len() >= PIECE_BYTES {
            self.close_tail();
        }
        &mut self.tail
    }

    /// Appends the fields of a `RangeResponse` after its header.
    pub fn put_range(&mut self, mut range: RangeAnswer) {
        if range.encoded_len() < PIECE_BYTES {
            return range.encode_body(self.tail());
        }
        self.close_tail();
        self.pieces_len += range.encoded_len();
        self.pieces.extend(std::iter::from_fn(|| range.next_copied()).map(Piece::Bytes));
    }

    /// Appends key-values that are read later.
    pub fn defer(&mut self, read: DeferredRead) {
        self.close_tail();
        self.deferred_reads += 1;
        self.pieces.push_back(Piece::Read(Box::new(read)));
    }

    /// Appends a `TxnResponse.responses` item whose `field` holds a header at `revision`, then a deferred `read`.
    pub fn defer_operation(&mut self, field: u32, revision: i64, read: DeferredRead) {
        let (gap, mut header) = (self.gap(), Vec::new());
        put_inner_header(revision, &mut header);
        self.defer(read);
        self.close_operation(gap, field, &header);
    }

    pub fn has_deferred_reads(&self) -> bool {
        self.deferred_reads > 0
    }

    pub fn into_pieces(mut self) -> VecDeque<Piece> {
        self.close_tail();
        self.pieces
    }

    /// Leaves a gap. Gaps must be filled last to first.
    pub fn gap(&mut self) -> Gap {
        self.close_tail();
        self.pieces.push_back(Piece::Bytes(Bytes::new()));
        Gap { piece: self.pieces.len() - 1, len_before: self.pieces_len, reads_before: self.deferred_reads }
    }

    pub fn fill(&mut self, gap: Gap, bytes: Vec<u8>) {
        self.pieces_len += bytes.len();
        self.pieces[gap.piece] = Piece::Bytes(bytes.into());
    }

    /// Makes `head` and everything after `gap` the message in `field` of a `ResponseOp`.
    pub fn close_operation(&mut self, gap: Gap, field: u32, head: &[u8]) {
        if self.deferred_reads > gap.reads_before {
            self.close_tail();
            self.pieces[gap.piece] = Piece::Open(field, head.to_vec());
            return self.pieces.push_back(Piece::Close);
        }
        let mut bytes = Vec::new();
        put_operation(field, head, self.len() - gap.len_before, &mut bytes);
        self.fill(gap, bytes);
    }

    /// Joins pieces until `budget` is spent; returns the whole at the end. Not for a response with deferred reads.
    pub fn join(&mut self, budget: &mut Budget) -> Option<Vec<u8>> {
        if self.pieces_len == 0 {
            return Some(std::mem::take(&mut self.tail));
        }
        self.close_tail();
        self.joined.reserve_exact(self.pieces_len - self.joined.len());
        while let Some(piece) = self.pieces.pop_front_if(|_| !budget.is_spent()) {
            let Piece::Bytes(piece) = piece else { unreachable!("nothing is deferred") };
            self.joined.extend_from_slice(&piece);
            budget.spend(0, piece.len());
        }
        self.pieces.is_empty().then(|| std::mem::take(&mut self.joined))
    }

    fn close_tail(&mut self) {
        if !self.tail.is_empty() {
            self.pieces_len += self.tail.len();
            self.pieces.push_back(Piece::Bytes(std::mem::take(&mut self.tail).into()));
        }
    }
}

/// Appends the start of a `TxnResponse.responses` item whose `field` holds `head` and `rest_len` more bytes.
pub(crate) fn put_operation(field: u32, head: &[u8], rest_len: usize, out: &mut Vec<u8>) {
    let len = head.len() + rest_len;
    put_key_len(3, 1 + encoded_len_varint(len as u64) + len, out);
    put_key_len(field, len, out);
    out.extend_from_slice(head);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::answer::put_bytes;
    use stdx::prng::Prng;

    /// Appends a random message to `response`, and returns it in plain bytes.
    fn any(rng: &mut Prng, levels: u64, response: &mut Response) -> Vec<u8> {
        let length = if rng.chance(1, 10) { 2 * PIECE_BYTES } else { rng.below(200) as usize };
        let mut plain = vec![levels as u8; length];
        response.tail().extend_from_slice(&plain);
        for _ in 0..rng.below(4).min(levels) {
            let gap = response.gap();
            let inner = [b"head".to_vec(), any(rng, levels - 1, response)].concat();
            response.close_operation(gap, 4, b"head");
            let mut operation = Vec::new();
            put_bytes(4, &inner, &mut operation);
            put_bytes(3, &operation, &mut plain);
        }
        plain
    }

    #[test]
    fn the_pieces_join_to_the_message_that_copying_makes() {
        let mut rng = Prng::new(1);
        for _ in 0..300 {
            let mut response = Response::default();
            let plain = any(&mut rng, 5, &mut response);
            assert_eq!(response.len(), plain.len());
            let mut steps = std::iter::repeat_with(|| response.join(&mut Budget::new(1)));
            assert!(steps.find_map(|joined| joined) == Some(plain));
        }
    }
}
