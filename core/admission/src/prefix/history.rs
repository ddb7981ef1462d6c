//! Which compaction frees how much history of which prefix. The key index does not know the sizes of old records.

use prost::encoding::{decode_varint, encode_varint};
use std::collections::BTreeMap;

/// Entries of about five bytes, in blocks of revisions. Within a block they are in any order.
#[derive(Debug, Default)]
pub(super) struct History {
    blocks: BTreeMap<i64, Vec<u8>>,
}

const BLOCK_REVISIONS: i64 = 1 << 12;

impl History {
    /// Notes that a compaction at `revision` or later frees `bytes` of the prefix with this `id`.
    pub fn push(&mut self, revision: i64, id: usize, bytes: i64) {
        let number = revision / BLOCK_REVISIONS;
        let block = match self.blocks.last_entry() {
            Some(last) if *last.key() == number => last.into_mut(),
            Some(mut last) if *last.key() < number => {
                last.get_mut().shrink_to_fit();
                self.blocks.entry(number).or_default()
            }
            _ => self.blocks.entry(number).or_default(),
        };
        for field in [(revision % BLOCK_REVISIONS).cast_unsigned(), id as u64, bytes.cast_unsigned()] {
            encode_varint(field, block);
        }
    }

    /// Passes the entries of the oldest block that a compaction at `revision` frees to `free`. Returns whether another block has some.
    pub fn free_block(&mut self, revision: i64, mut free: impl FnMut(usize, i64)) -> bool {
        let is_due = |number: i64| number * BLOCK_REVISIONS <= revision;
        let Some(first) = self.blocks.first_entry().filter(|first| is_due(*first.key())) else {
            return false;
        };
        let (number, block) = first.remove_entry();
        let mut rest = &block[..];
        while !rest.is_empty() {
            let [offset, id, bytes] = [(); 3].map(|()| decode_varint(&mut rest).expect("as it was written"));
            let at = number * BLOCK_REVISIONS + offset.cast_signed();
            if at <= revision {
                free(id as usize, bytes.cast_signed());
            } else {
                self.push(at, id as usize, bytes.cast_signed());
            }
        }
        self.blocks.first_key_value().is_some_and(|(next, _)| *next > number && is_due(*next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    #[test]
    fn a_compaction_frees_exactly_the_entries_up_to_its_revision() {
        let (mut rng, mut history) = (Prng::new(1), History::default());
        let mut model: Vec<_> = (0..5000)
            .map(|id| (rng.below(50_000).cast_signed(), id, rng.below(1 << 22).cast_signed()))
            .collect();
        model.iter().for_each(|(revision, id, bytes)| history.push(*revision, *id, *bytes));
        for revision in [0, 4095, 4096, 4200, 4201, 30_000, 50_000] {
            let mut freed = Vec::new();
            while history.free_block(revision, |id, bytes| freed.push((id, bytes))) {}
            freed.sort_unstable();
            let due = model.extract_if(.., |(at, ..)| *at <= revision).map(|(_, id, bytes)| (id, bytes));
            assert_eq!(freed, Vec::from_iter(due), "{revision}");
        }
        assert!(history.blocks.is_empty());
    }
}
