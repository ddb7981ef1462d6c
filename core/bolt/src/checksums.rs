//! The checksums of the live pages of one committed state, in memory.

pub(crate) mod records;

use crate::format::PageId;
use records::RecordChecksums;
use std::sync::Arc;

/// Checksums in a block. With the block's own checksum they fill 4 KiB of the checksum file.
pub(crate) const BLOCK_ENTRIES: usize = 1023;
/// The entry of a meta page or a free page.
pub(crate) const NOT_LIVE: u32 = 0;

pub(crate) type Block = [u32; BLOCK_ENTRIES];

/// The checksum of one page; never [`NOT_LIVE`].
pub(crate) fn checksum(page: &[u8]) -> u32 {
    crc32fast::hash(page).max(1)
}

/// A checksum per page. Blocks are copied on write, so each root has its own table, whatever later commits free or reuse.
#[derive(Clone, Default)]
pub(crate) struct Checksums {
    blocks: Vec<Arc<Block>>,
    digest: u64,
    /// Not stored, and not part of the digest. A lookup that finds none here verifies whole pages.
    pub records: RecordChecksums,
}

impl Checksums {
    /// The table with `entries` from page 0 on.
    pub fn from_entries(entries: &[u32]) -> Self {
        let block = |entries: &[u32]| {
            let mut block = [NOT_LIVE; BLOCK_ENTRIES];
            block[..entries.len()].copy_from_slice(entries);
            Arc::new(block)
        };
        let terms = (0..).zip(entries).map(|(id, sum)| digest_term(PageId(id), *sum));
        Self {
            blocks: entries.chunks(BLOCK_ENTRIES).map(block).collect(),
            digest: terms.fold(0, u64::wrapping_add),
            records: RecordChecksums::default(),
        }
    }

    /// A copy of the page checksums alone, which have a fifth of all blocks.
    pub fn without_records(&self) -> Self {
        Self { blocks: self.blocks.clone(), digest: self.digest, records: RecordChecksums::default() }
    }

    pub fn get(&self, id: PageId) -> u32 {
        let id = id.0 as usize;
        self.blocks.get(id / BLOCK_ENTRIES).map_or(NOT_LIVE, |block| block[id % BLOCK_ENTRIES])
    }

    pub fn is_live(&self, id: PageId) -> bool {
        self.get(id) != NOT_LIVE
    }

    pub fn set(&mut self, id: PageId, sum: u32) {
        let (block, entry) = (id.0 as usize / BLOCK_ENTRIES, id.0 as usize % BLOCK_ENTRIES);
        if block >= self.blocks.len() {
            self.blocks.resize(block + 1, Arc::new([NOT_LIVE; BLOCK_ENTRIES]));
        }
        let old = std::mem::replace(&mut Arc::make_mut(&mut self.blocks[block])[entry], sum);
        self.digest = self.digest.wrapping_sub(digest_term(id, old)).wrapping_add(digest_term(id, sum));
    }

    /// Depends on the ID and checksum of every live page. It is a sum, so a commit updates it incrementally.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The live pages that `older` lacks or has with another checksum.
    pub fn pages_changed_since(&self, older: &Self) -> u64 {
        let changed = |(number, block): (usize, &Arc<Block>)| match older.blocks.get(number) {
            Some(old) if Arc::ptr_eq(old, block) => 0,
            Some(old) => {
                block.iter().zip(old.iter()).filter(|(new, old)| **new != NOT_LIVE && new != old).count()
            }
            None => block.iter().filter(|sum| **sum != NOT_LIVE).count(),
        };
        self.blocks.iter().enumerate().map(changed).sum::<usize>() as u64
    }

    /// The first page from `from` on that is live in `newer`, and has another checksum here. Blocks without such a page are
    /// shared with `newer` from now on, so that the next search skips them. That does not keep [`Checksums::digest`].
    pub fn next_changed(&mut self, newer: &Self, from: PageId) -> Option<PageId> {
        let (first_block, first_entry) = (from.0 as usize / BLOCK_ENTRIES, from.0 as usize % BLOCK_ENTRIES);
        self.blocks.resize_with(newer.blocks.len(), || Arc::new([NOT_LIVE; BLOCK_ENTRIES]));
        for (number, (own, new)) in self.blocks.iter_mut().zip(&newer.blocks).enumerate().skip(first_block) {
            if Arc::ptr_eq(own, new) {
                continue;
            }
            let start = if number == first_block { first_entry } else { 0 };
            let is_changed = |entry: &usize| new[*entry] != NOT_LIVE && new[*entry] != own[*entry];
            if let Some(entry) = (start..BLOCK_ENTRIES).find(is_changed) {
                return Some(PageId((number * BLOCK_ENTRIES + entry) as u64));
            }
            if !(0..start).any(|entry| is_changed(&entry)) {
                own.clone_from(new);
            }
        }
        None
    }

    /// As [`Checksums::digest`], of some pages.
    pub fn digest_of(&self, ids: std::ops::Range<u64>) -> u64 {
        ids.map(|id| digest_term(PageId(id), self.get(PageId(id)))).fold(0, u64::wrapping_add)
    }

    pub fn blocks(&self) -> &[Arc<Block>] {
        &self.blocks
    }
}

/// A bijective mix (the finalizer of SplitMix64): one changed checksum always changes the digest.
fn digest_term(id: PageId, sum: u32) -> u64 {
    if sum == NOT_LIVE {
        return 0;
    }
    let term = id.0.rotate_left(32) ^ u64::from(sum);
    let term = (term ^ term >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let term = (term ^ term >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    term ^ term >> 31
}
