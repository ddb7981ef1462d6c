//! The CRC-32C of the `key` bucket in short spans of records.
//!
//! A compaction's hash covers every record that stays. With the spans it reads only those that lose a record, and combines the
//! CRCs of the others. They are in memory only, so the first compaction after a boot reads the records that the boot found.

use std::collections::VecDeque;
use types::Revision;

/// Consecutive records, from the end of the span before.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    /// Above the revisions of its records, and not above any of the next span.
    pub end: Revision,
    /// 0 if its content is unknown.
    pub records: u32,
    /// Of the keys and values, as is `crc`.
    bytes: u32,
    crc: u32,
    /// `shift(bytes)`, or 0 until that is needed.
    shift: u32,
}

impl Span {
    /// The CRC of some bytes that have `crc`, followed by this span.
    pub fn append_to(&mut self, crc: u32) -> u32 {
        if self.shift == 0 {
            self.shift = shift(self.bytes);
        }
        multiply(crc, self.shift) ^ self.crc
    }

    fn has_room(&self, records: u32, bytes: u32) -> bool {
        self.records > 0
            && self.records + records <= RECORDS_MAX
            && self.bytes.saturating_add(bytes) <= BYTES_MAX
    }
}

/// Spans in revision order, without gaps.
#[derive(Debug, Default)]
pub(crate) struct Spans(VecDeque<Span>);

impl Spans {
    /// For a file that has not been read.
    pub fn unknown() -> Self {
        Self([Span { end: OPEN_END, records: 0, bytes: 0, crc: 0, shift: 0 }].into())
    }

    /// Appends a record.
    ///
    /// # Panics
    /// If it does not follow all others.
    pub fn push_record(&mut self, revision: Revision, key: &[u8], value: &[u8]) {
        let bytes = u32::try_from(key.len() + value.len()).expect("bolt has no larger record");
        let end = Revision::new(revision.main, revision.sub + 1);
        if let Some(last) = self.0.back_mut() {
            if last.end == OPEN_END {
                last.end = revision;
            }
            assert!(last.end <= revision, "revisions only ascend");
        }
        if !self.0.back().is_some_and(|last| last.has_room(1, bytes)) {
            self.0.push_back(Span { end, records: 0, bytes: 0, crc: 0, shift: 0 });
        }
        let last = self.0.back_mut().expect("pushed above if there was none");
        let crc = crc32c::crc32c_append(crc32c::crc32c_append(last.crc, key), value);
        *last = Span { end, records: last.records + 1, bytes: last.bytes + bytes, crc, shift: 0 };
    }

    /// Appends a known span. It joins the last one if that has room, so that the number of spans follows the size of the bucket.
    pub fn push(&mut self, mut span: Span) {
        match self.0.back_mut().filter(|last| last.has_room(span.records, span.bytes)) {
            Some(last) => {
                let (records, bytes) = (last.records + span.records, last.bytes + span.bytes);
                *last = Span { end: span.end, records, bytes, crc: span.append_to(last.crc), shift: 0 };
            }
            None => self.0.push_back(span),
        }
    }

    pub fn first(&mut self) -> Option<&mut Span> {
        self.0.front_mut()
    }

    pub fn pop_first(&mut self) -> Option<Span> {
        self.0.pop_front()
    }

    /// Puts `earlier` before these spans.
    pub fn prepend(&mut self, mut earlier: Self) {
        earlier.0.append(&mut self.0);
        earlier.0.shrink_to_fit();
        *self = earlier;
    }
}

/// The product of two polynomials modulo that of CRC-32C. As in the CRC, the highest bit is the coefficient of x^0.
const fn multiply(mut left: u32, mut right: u32) -> u32 {
    let mut product = 0;
    while left != 0 {
        product ^= right & (left >> 31).wrapping_neg();
        right = right >> 1 ^ POLYNOMIAL & (right & 1).wrapping_neg();
        left <<= 1;
    }
    product
}

/// The factor by which `bytes` further bytes change a CRC: x^(8 × bytes). `crc32c_combine` computes it anew for each call,
/// which takes longer than reading a span.
fn shift(bytes: u32) -> u32 {
    (0..32).filter(|bit| bytes >> bit & 1 == 1).fold(ONE, |factor, bit| multiply(factor, SHIFTS[bit]))
}

/// `shift` of each power of two.
const SHIFTS: [u32; 32] = {
    let mut shifts = [ONE >> 8; 32];
    let mut bit = 1;
    while bit < 32 {
        shifts[bit] = multiply(shifts[bit - 1], shifts[bit - 1]);
        bit += 1;
    }
    shifts
};
const ONE: u32 = 1 << 31;
const POLYNOMIAL: u32 = 0x82F6_3B78;
const OPEN_END: Revision = Revision::new(i64::MAX, 0);
/// A span is about as large as the leaves that a deletion in it rewrites. It takes 32 bytes of memory.
const RECORDS_MAX: u32 = 16;
const BYTES_MAX: u32 = 32 << 10;

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    #[test]
    fn the_spans_combine_to_the_crc_of_their_records_also_after_they_were_joined() {
        let mut random = Prng::new(1);
        let (mut joined, mut all) = (Spans::default(), b"key".to_vec());
        let mut revisions = (1..).map(|main| Revision::new(main, 0));
        for _ in 0..300 {
            let mut spans = Spans::default();
            for revision in revisions.by_ref().take(random.below(20) as usize) {
                let len_max = if random.chance(1, 30) { 70_000 } else { 50 };
                let value = vec![random.below(256) as u8; random.below(len_max) as usize];
                spans.push_record(revision, &revision.to_key(), &value);
                all.extend([&revision.to_key()[..], &value].concat());
            }
            std::iter::from_fn(|| spans.pop_first()).for_each(|span| joined.push(span));
        }
        let crc = joined.0.iter_mut().fold(crc32c::crc32c(b"key"), |crc, span| span.append_to(crc));
        assert_eq!(crc, crc32c::crc32c(&all));
    }
}
