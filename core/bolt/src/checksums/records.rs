//! A checksum per key-value, in memory only, so that a lookup verifies what it returns without reading the whole leaf.
//!
//! A list reads a few hundred bytes from each of many leaves. Verifying those pages would multiply its memory traffic.
//! These checksums are computed together with the page checksums: when a file is opened, and when a commit writes a leaf.

use crate::format::PageId;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

/// Pages in a block. A commit copies each block that it changes.
const BLOCK_PAGES: usize = 256;

/// Ties a checksum to its bucket: a corrupt branch may lead to another bucket's leaf that has the same key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Salt(u32);

impl Salt {
    pub fn of_bucket(name: &[u8]) -> Self {
        Self(crc32fast::hash(name))
    }

    /// The checksum of `record`, which is a key of `key_len` bytes followed by its value, as in a leaf.
    pub fn checksum(self, record: &[u8], key_len: usize) -> u32 {
        crc32fast::hash(record) ^ self.0 ^ key_len as u32
    }
}

/// The checksums of one committed state. Blocks are copied on write.
#[derive(Clone, Default)]
pub(crate) struct RecordChecksums {
    blocks: Vec<Option<Arc<Block>>>,
}

struct Block {
    /// Where the checksums of each page start in `sums`, and where the last ones end.
    starts: [u32; BLOCK_PAGES + 1],
    sums: Vec<u32>,
}

impl RecordChecksums {
    /// The checksum of element `index` of `leaf`; `None` unless that is an element of a live leaf.
    pub fn get(&self, leaf: PageId, index: usize) -> Option<u32> {
        let (block, page) = locate(leaf);
        self.blocks.get(block)?.as_ref()?.page(page).get(index).copied()
    }

    /// Moves on to the next state, without the pages `freed` and with the leaves `written`.
    pub fn update(&mut self, freed: impl Iterator<Item = PageId>, written: WrittenLeaves) {
        let WrittenLeaves(mut drafts) = written;
        for (block, page) in freed.map(locate) {
            drafts.entry(block).or_default().pages.entry(page).or_insert(0..0);
        }
        for (number, draft) in drafts {
            if number >= self.blocks.len() {
                self.blocks.resize(number + 1, None);
            }
            self.blocks[number] = draft.finish(self.blocks[number].as_deref());
        }
    }
}

impl Block {
    fn page(&self, page: usize) -> &[u32] {
        &self.sums[self.starts[page] as usize..self.starts[page + 1] as usize]
    }
}

/// The checksums of the leaves that one commit writes, by block.
#[derive(Default)]
pub(crate) struct WrittenLeaves(BTreeMap<usize, Draft>);

impl WrittenLeaves {
    pub fn add(&mut self, leaf: PageId, sums: impl Iterator<Item = u32>) {
        let (block, page) = locate(leaf);
        self.0.entry(block).or_default().add(page, sums);
    }
}

/// The checksums of the leaves that the workers of one walk have read, by block.
#[derive(Default)]
pub(crate) struct WalkedLeaves(Vec<Mutex<Draft>>);

impl WalkedLeaves {
    /// For the pages below `high_water`. The default is for none, and computes nothing.
    pub fn new(high_water: PageId) -> Self {
        Self((0..high_water.0.div_ceil(BLOCK_PAGES as u64)).map(|_| Mutex::default()).collect())
    }

    pub fn add(&self, leaf: PageId, sums: impl Iterator<Item = u32>) {
        let (block, page) = locate(leaf);
        if let Some(draft) = self.0.get(block) {
            draft.lock().unwrap_or_else(PoisonError::into_inner).add(page, sums);
        }
    }

    /// Takes what was added.
    pub fn take(&self) -> RecordChecksums {
        let take = |draft: &Mutex<Draft>| {
            std::mem::take(&mut *draft.lock().unwrap_or_else(PoisonError::into_inner)).finish(None)
        };
        RecordChecksums { blocks: self.0.iter().map(take).collect() }
    }
}

/// Changes to the pages of a block, in any order.
#[derive(Default)]
struct Draft {
    /// Ranges of `sums`.
    pages: BTreeMap<usize, Range<usize>>,
    sums: Vec<u32>,
}

impl Draft {
    fn add(&mut self, page: usize, sums: impl Iterator<Item = u32>) {
        let start = self.sums.len();
        self.sums.extend(sums);
        self.pages.insert(page, start..self.sums.len());
    }

    /// `base` with these changes; `None` if no leaf is left.
    fn finish(self, base: Option<&Block>) -> Option<Arc<Block>> {
        let mut pages: [&[u32]; BLOCK_PAGES] =
            std::array::from_fn(|page| base.map_or(&[][..], |base| base.page(page)));
        for (page, range) in self.pages {
            pages[page] = &self.sums[range];
        }
        let mut starts = [0; BLOCK_PAGES + 1];
        for (page, sums) in pages.iter().enumerate() {
            // A leaf has fewer than 2^16 elements.
            starts[page + 1] = starts[page] + sums.len() as u32;
        }
        (starts[BLOCK_PAGES] > 0).then(|| Arc::new(Block { starts, sums: pages.concat() }))
    }
}

/// The block of a page, and its position there.
fn locate(id: PageId) -> (usize, usize) {
    (id.0 as usize / BLOCK_PAGES, id.0 as usize % BLOCK_PAGES)
}
