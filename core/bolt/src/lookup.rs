//! Batched lookups of many keys.
//!
//! The keys of one request are scattered over the file, so sequential lookups mostly wait for CPU cache misses. Here several lookups
//! descend the tree together, and prefetch what their next step needs. Unusual cases fall back to [`Bucket::get`], which also reports
//! corruption.

#[cfg(test)]
mod corruption_test;

use crate::error::Result;
use crate::format::{
    ELEMENT_LEN, FIRST_DATA_PAGE, FLAG_BRANCH, FLAG_LEAF, MAX_DEPTH, PAGE_HEADER_LEN, PageHeader, PageId,
};
use crate::page::Pages;
use crate::root::Bucket;
use std::cmp::Ordering;
use std::ops::Range;
use vfs::Page;

/// Lookups that go down together.
const TOGETHER: usize = 16;
/// The bytes of a record that are prefetched. The CPU's own prefetcher handles the rest.
const RECORD_BYTES: usize = 256;

impl<'a> Bucket<'a> {
    /// Hands the value of each of `keys` to `use_value`, in their order and with the place in `keys`; `None` if it is
    /// missing. Faster than [`Bucket::get`] for each, and verified likewise.
    ///
    /// # Errors
    /// As [`Bucket::get`].
    pub fn get_each<K: AsRef<[u8]>>(
        &self,
        keys: &[K],
        mut use_value: impl FnMut(usize, Option<&[u8]>),
    ) -> Result<()> {
        self.pages().ensure_sound()?;
        let (table, salt) = (self.pages().checksums.as_ref(), self.salt());
        for (some, first) in keys.chunks(TOGETHER).zip((0..).step_by(TOGETHER)) {
            let leaves = self.leaves(some);
            // In a loop of their own, the cache misses of these overlap.
            let guessed = leaves.each_ref().map(|leaf| table?.records.get(leaf.id, leaf.guess));
            for (number, key) in some.iter().map(AsRef::as_ref).enumerate() {
                let leaf = &leaves[number];
                let is_intact = |(index, record): &(usize, &[u8])| {
                    let Some(table) = table else { return true };
                    let expected = if *index == leaf.guess {
                        guessed[number]
                    } else {
                        table.records.get(leaf.id, *index)
                    };
                    expected == Some(salt.checksum(record, key.len()))
                };
                match leaf.record(key).filter(is_intact) {
                    Some((_, record)) => use_value(first + number, Some(&record[key.len()..])),
                    None => use_value(first + number, self.get(key)?.as_deref()),
                }
            }
        }
        Ok(())
    }

    /// The leaf where each of `keys` would be, or no page where something on the way is not as it should be.
    ///
    /// Of each page a lookup needs three things in turn: the header, the element where it expects the key, and the key.
    fn leaves<K: AsRef<[u8]>>(&self, keys: &[K]) -> [Node<'a>; TOGETHER] {
        let pages = self.pages();
        let mut nodes = [Node::default(); TOGETHER];
        let Some(root) = self.root_id() else { return nodes };
        nodes[..keys.len()].fill(Node::at(pages, root, Spread::default()));
        for _ in 0..MAX_DEPTH {
            for (node, key) in nodes.iter_mut().zip(keys) {
                *node = node.read_header(pages, key.as_ref()).unwrap_or_default();
                node.prefetch(pages, Node::element_start(node.guess), ELEMENT_LEN);
            }
            for node in &nodes {
                if let Some(key) = node.key_range(node.guess) {
                    node.prefetch(pages, key.start, if node.is_leaf { RECORD_BYTES } else { key.len() });
                }
            }
            if nodes.iter().all(|node| node.is_leaf) {
                break;
            }
            for (node, key) in nodes.iter_mut().zip(keys).filter(|(node, _)| !node.is_leaf) {
                *node = node.child(pages, key.as_ref()).unwrap_or_default();
                node.prefetch(pages, 0, PAGE_HEADER_LEN);
            }
        }
        nodes
    }
}

/// The key range of a page, by the first 8 bytes of its bounds. Revisions ascend evenly, so interpolation estimates a key's position.
#[derive(Clone, Copy, Default)]
struct Spread {
    from: u64,
    to: u64,
}

impl Spread {
    /// About which of `count` elements has a key that begins with `prefix`.
    fn guess(&self, prefix: u64, count: usize) -> usize {
        let last = count.saturating_sub(1);
        let (distance, span) = (prefix.saturating_sub(self.from), self.to.saturating_sub(self.from));
        if distance >= span {
            return last;
        }
        ((distance as f64 / span as f64 * count as f64) as usize).min(last)
    }
}

/// A branch or leaf page. `None` from any of its functions means that something is wrong, or that it is not in memory.
#[derive(Clone, Copy)]
struct Node<'a> {
    id: PageId,
    bytes: &'a [u8],
    is_leaf: bool,
    count: usize,
    spread: Spread,
    /// The element that is looked at first.
    guess: usize,
}

impl Default for Node<'_> {
    /// No page: nothing is found in it.
    fn default() -> Self {
        let (id, spread) = (PageId::default(), Spread::default());
        Self { id, bytes: &[], is_leaf: true, count: 0, spread, guess: 0 }
    }
}

impl<'a> Node<'a> {
    /// Page `id`, of which nothing is read yet.
    fn at(pages: &'a Pages, id: PageId, spread: Spread) -> Self {
        let page_size = u64::from(pages.page_size);
        let is_inside = id >= FIRST_DATA_PAGE && id < pages.high_water;
        match is_inside.then(|| pages.view.page(id.0 * page_size, page_size as usize)) {
            Some(Some(Page::Mapped(bytes))) => Self { id, bytes, spread, ..Self::default() },
            _ => Self::default(),
        }
    }

    /// The same, knowing what its header says and where to look for `key`.
    fn read_header(self, pages: &'a Pages, key: &[u8]) -> Option<Self> {
        let header = PageHeader::decode(self.bytes).filter(|header| header.id == self.id)?;
        let is_leaf = header.flags == FLAG_LEAF;
        if !is_leaf && header.flags != FLAG_BRANCH {
            return None;
        }
        let mut bytes = self.bytes;
        if header.overflow > 0 {
            let end = self.id.0 + u64::from(header.overflow) + 1;
            let len = (header.overflow as usize + 1) * bytes.len();
            let start = self.id.0 * u64::from(pages.page_size);
            let whole = (end <= pages.high_water.0).then(|| pages.view.page(start, len))??;
            let Page::Mapped(whole) = whole else { return None };
            bytes = whole;
        }
        let count = usize::from(header.count);
        Some(Self { bytes, is_leaf, count, guess: self.spread.guess(prefix(key), count), ..self })
    }

    /// Where the fixed part of element `index` begins.
    fn element_start(index: usize) -> usize {
        PAGE_HEADER_LEN + index * ELEMENT_LEN
    }

    /// The fixed part of element `index` as one number: four words in a leaf, flags and position and length of the key and
    /// length of the value; in a branch position and length of the key, and the page below.
    fn element(&self, index: usize) -> Option<u128> {
        let bytes = self.bytes.get(Self::element_start(index)..).filter(|_| index < self.count)?;
        Some(u128::from_le_bytes(*bytes.first_chunk()?))
    }

    fn key_range(&self, index: usize) -> Option<Range<usize>> {
        let words = self.element(index)? >> if self.is_leaf { 32 } else { 0 };
        let start = Self::element_start(index) + words as u32 as usize;
        Some(start..start + (words >> 32) as u32 as usize)
    }

    /// The last element whose key is not above `key`, or the first one if all are; and between which keys its page lies.
    fn floor(&self, key: &[u8]) -> Option<(usize, Spread)> {
        let (mut low, mut high, mut spread) = (0, self.count, self.spread);
        let (mut probe, mut stride) = (self.guess, 1);
        while low + 1 < high {
            probe = probe.clamp(low + 1, high - 1);
            let found = self.bytes.get(self.key_range(probe)?)?;
            let start = prefix(found);
            match start.cmp(&prefix(key)).then_with(|| found.cmp(key)) {
                Ordering::Greater => (high, spread.to) = (probe, start),
                Ordering::Less | Ordering::Equal => (low, spread.from) = (probe, start),
            }
            probe = if low == 0 {
                high.saturating_sub(stride)
            } else if high == self.count {
                low + stride
            } else {
                usize::midpoint(low, high)
            };
            stride *= 2;
        }
        Some((low, spread))
    }

    /// The page below a branch that would have `key`.
    fn child(&self, pages: &'a Pages, key: &[u8]) -> Option<Self> {
        let (index, spread) = self.floor(key)?;
        Some(Self::at(pages, PageId((self.element(index)? >> 64) as u64), spread))
    }

    /// The index of `key`, and the key followed by its value, if this is a leaf that has it.
    fn record(&self, key: &[u8]) -> Option<(usize, &'a [u8])> {
        let is_at = |index| self.key_range(index).is_some_and(|range| self.bytes.get(range) == Some(key));
        let index = if is_at(self.guess) { self.guess } else { self.floor(key)?.0 };
        let element = self.element(index).filter(|_| self.is_leaf && is_at(index))?;
        let Range { start, end } = self.key_range(index)?;
        let record = self.bytes.get(start..end + (element >> 96) as usize)?;
        // Non-zero flags mark a nested bucket.
        (element as u32 == 0).then_some((index, record))
    }

    /// Prefetches up to `len` bytes at `start` into the CPU cache.
    fn prefetch(&self, pages: &Pages, start: usize, len: usize) {
        if let Some(bytes) = self.bytes.get(start..(start + len).min(self.bytes.len())) {
            pages.view.prefetch(bytes);
        }
    }
}

/// The first 8 bytes of a key as a number, as if zeros followed a shorter one.
fn prefix(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => key.iter().zip((0..8).rev()).map(|(byte, place)| u64::from(*byte) << (8 * place)).sum(),
    }
}
