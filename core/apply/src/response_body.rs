//! A response of known length whose records are copied as the client reads them (contract C21).

use bytes::{Bytes, BytesMut};
use mvcc::{PIECE_BYTES, RangeAnswer, View};
use std::collections::VecDeque;

/// The fields of a response after its header.
#[derive(Debug)]
pub struct ResponseBody {
    parts: VecDeque<Part>,
    len: usize,
    held_bytes: usize,
    piece_bytes_max: usize,
    oldest_revision: i64,
}

#[derive(Debug)]
enum Part {
    Bytes(Bytes),
    Range(Box<RangeAnswer>),
}

impl ResponseBody {
    pub(crate) fn new(oldest_revision: i64) -> Self {
        Self { parts: VecDeque::new(), len: 0, held_bytes: 0, piece_bytes_max: 0, oldest_revision }
    }

    /// The body of a `RangeResponse` that was read at `revision`.
    pub fn of_range(answer: RangeAnswer, revision: i64) -> Self {
        let mut body = Self::new(revision);
        body.push_range(answer);
        body
    }

    pub(crate) fn push_bytes(&mut self, bytes: Bytes) {
        let gap = self.gap();
        self.fill(gap, bytes);
    }

    pub(crate) fn gap(&mut self) -> usize {
        self.held_bytes += size_of::<Part>();
        self.parts.push_back(Part::Bytes(Bytes::new()));
        self.parts.len() - 1
    }

    pub(crate) fn fill(&mut self, gap: usize, bytes: Bytes) {
        self.len += bytes.len();
        self.held_bytes += bytes.len();
        self.parts[gap] = Part::Bytes(bytes);
    }

    pub(crate) fn push_range(&mut self, answer: RangeAnswer) {
        self.len += answer.encoded_len();
        self.held_bytes += size_of::<Part>() + size_of::<RangeAnswer>() + answer.held_bytes();
        self.piece_bytes_max = self.piece_bytes_max.max(answer.piece_bytes_max());
        self.parts.push_back(Part::Range(Box::new(answer)));
    }

    /// Its whole length.
    pub fn encoded_len(&self) -> usize {
        self.len
    }

    /// The first encoded fields, before any range. To be asked before a piece is taken.
    pub fn head(&self) -> &[u8] {
        let mut leading = self
            .parts
            .iter()
            .map_while(|part| if let Part::Bytes(bytes) = part { Some(&bytes[..]) } else { None });
        leading.find(|bytes| !bytes.is_empty()).unwrap_or_default()
    }

    /// The ranges that are not taken yet.
    pub fn ranges(&self) -> impl Iterator<Item = &RangeAnswer> {
        self.parts.iter().filter_map(|part| if let Part::Range(range) = part { Some(&**range) } else { None })
    }

    /// The memory that it takes before its first piece is taken.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// An upper bound on the size of any remaining piece.
    pub fn piece_bytes_max(&self) -> usize {
        self.len.min(PIECE_BYTES + self.piece_bytes_max)
    }

    /// A view has its records unless it is compacted above this revision.
    pub fn oldest_revision(&self) -> i64 {
        self.oldest_revision
    }

    /// Bytes of records that are not copied yet.
    pub fn unread_bytes(&self) -> usize {
        self.parts
            .iter()
            .map(|part| if let Part::Range(range) = part { range.unread_bytes() } else { 0 })
            .sum()
    }

    /// As [`RangeAnswer::fetch_for_next_piece`].
    pub fn fetch_for_next_piece(&self, view: &View) -> Option<mvcc::Fetch> {
        // A piece joins short parts.
        let mut joined = 0;
        for part in &self.parts {
            joined += match part {
                Part::Bytes(bytes) => bytes.len(),
                Part::Range(range) => match range.fetch_for_next_piece(view) {
                    Some(fetch) => return Some(fetch),
                    None => range.encoded_len(),
                },
            };
            if joined >= PIECE_BYTES / 2 {
                break;
            }
        }
        None
    }

    /// Takes the next piece, of about [`PIECE_BYTES`]; `None` after the last. `view` is needed while there are
    /// [`ResponseBody::unread_bytes`].
    ///
    /// # Errors
    /// As [`RangeAnswer::next_piece`].
    pub fn next_piece(&mut self, view: Option<&View>) -> mvcc::Result<Option<Bytes>> {
        let mut joined = BytesMut::new();
        while joined.len() < PIECE_BYTES / 2
            && let Some(part) = self.parts.front_mut()
        {
            let piece = match (part, view) {
                (Part::Bytes(bytes), _) => Some(std::mem::take(bytes)).filter(|bytes| !bytes.is_empty()),
                (Part::Range(range), Some(view)) => range.next_piece(view)?,
                (Part::Range(range), None) => range.next_copied(),
            };
            match piece {
                None => drop(self.parts.pop_front()),
                Some(piece) if joined.is_empty() && piece.len() >= PIECE_BYTES / 2 => return Ok(Some(piece)),
                Some(piece) => joined.extend_from_slice(&piece),
            }
        }
        Ok(Some(joined.freeze()).filter(|piece| !piece.is_empty()))
    }

    /// Returns the whole body in one buffer.
    ///
    /// # Errors
    /// As [`ResponseBody::next_piece`].
    pub fn into_bytes(mut self, view: &View) -> mvcc::Result<Bytes> {
        let mut whole = BytesMut::new();
        while let Some(piece) = self.next_piece(Some(view))? {
            if piece.len() == self.len {
                return Ok(piece);
            }
            whole.reserve(self.len - whole.len());
            whole.extend_from_slice(&piece);
        }
        Ok(whole.freeze())
    }
}
