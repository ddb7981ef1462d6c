//! Opening a bucket from its branches and the index file.
//!
//! The order of the tree is not checked here. The caller accepts the result only if it matches the meta digest, and oxetcd
//! writes one only for trees that it has checked or written.

use super::{Entry, HEADER, Record, after, has_header, read_block};
use crate::checksums::Checksums;
use crate::checksums::records::Salt;
use crate::error::Result;
use crate::format::{MAX_DEPTH, PageId};
use crate::load::{Loader, PART_SUBTREES, ROUND_PARTS};
use crate::page::{Content, Kind, NodePage, Pages};
use crate::walk::{PageSet, visit_page};
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use vfs::{Cx, Disk, File, OpenMode};

/// Blocks that a worker keeps. Neighbouring leaves are in different blocks once a compaction has rewritten some.
const CACHED_BLOCKS: usize = 8;

/// What the index file did for [`crate::Db::open`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexUse {
    /// The valid length of the index file.
    pub index_bytes: u64,
    /// Bytes of leaves that were not read.
    pub skipped_bytes: u64,
}

/// The entries of an index file that match the checksum file.
pub(crate) struct LeafIndex {
    file: Arc<dyn File>,
    table: Checksums,
    /// The offset of each block.
    blocks: Vec<u64>,
    /// Leaf, block and position in it; ascending.
    places: Vec<(PageId, u32, u32)>,
    len: u64,
    /// Whether so few pages have to be read that reading around each would cost more than it saves.
    is_sparse: bool,
    skipped_pages: AtomicU64,
}

impl LeafIndex {
    /// `table` is that of the checksum file, which may be some commits old. `None` if no entry is of use.
    pub fn read(disk: &dyn Disk, path: &Path, table: &Checksums, high_water: PageId) -> Option<Self> {
        let file = disk.open(path, OpenMode::Read).ok().filter(|file| has_header(&**file))?;
        let (mut blocks, mut places, mut len) = (Vec::new(), Vec::new(), HEADER.len() as u64);
        let (known, mut known_pages) = (PageSet::new(high_water), 0);
        while let Some(block) = read_block(&*file, len) {
            for (at, entry) in Entry::all(&block).filter(|(_, entry)| !entry.records.is_empty()) {
                if entry.matches(table) && known.insert(entry.page, entry.page_count.into()) {
                    places.push((entry.page, u32::try_from(blocks.len()).ok()?, at as u32));
                    known_pages += entry.page_count as usize;
                }
            }
            blocks.push(len);
            len = after(len, &block);
        }
        places.sort_unstable();
        let live_pages = (0..high_water.0).filter(|id| table.is_live(PageId(*id))).count();
        let (is_sparse, skipped_pages) = (4 * known_pages > 3 * live_pages, AtomicU64::new(0));
        (known_pages > 0).then(|| Self {
            file,
            table: table.clone(),
            blocks,
            places,
            len,
            is_sparse,
            skipped_pages,
        })
    }

    pub fn usage(&self, page_size: u32) -> IndexUse {
        let skipped_bytes = self.skipped_pages.load(Ordering::Relaxed) * u64::from(page_size);
        IndexUse { index_bytes: self.len, skipped_bytes }
    }

    fn place(&self, leaf: PageId) -> Option<(u32, usize)> {
        let (_, block, at) = self.places[self.places.binary_search_by_key(&leaf, |place| place.0).ok()?];
        Some((block, at as usize))
    }
}

/// As [`crate::load::load_bucket`], for a bucket that is read in parts and whose root is a branch.
pub(crate) async fn load_bucket<L: Loader>(
    cx: &Cx,
    pages: &Pages,
    (name, root): (&[u8], NodePage<'_>),
    (used, index): (&PageSet, &LeafIndex),
    loader: &mut L,
) -> Result<()> {
    let walk = Walk { pages, used, index, salt: Salt::of_bucket(name) };
    let branches = walk.lowest_branches(&root)?;
    for round in branches.chunks(PART_SUBTREES * ROUND_PARTS * cx.workers().count()) {
        walk.announce(round.iter().copied());
        let parts = cx.workers().map(round.chunks(PART_SUBTREES), |branches| {
            let (mut part, mut cache) = (L::Part::default(), VecDeque::new());
            branches
                .iter()
                .try_for_each(|id| walk.read_branch::<L>(*id, &mut cache, &mut part))
                .map(|()| part)
        });
        for part in parts {
            loader.append(part?);
        }
        cx.yield_now().await;
    }
    Ok(())
}

/// The blocks that were read last, by number.
type Cache = VecDeque<(u32, Vec<u8>)>;

struct Walk<'a> {
    pages: &'a Pages,
    used: &'a PageSet,
    index: &'a LeafIndex,
    salt: Salt,
}

impl Walk<'_> {
    fn announce(&self, ids: impl Iterator<Item = PageId>) {
        ids.filter(|_| self.index.is_sparse).for_each(|id| self.pages.will_need(id, 1));
    }

    /// Visits the upper levels of the tree, and returns the branches directly above the leaves.
    fn lowest_branches(&self, root: &NodePage<'_>) -> Result<Vec<PageId>> {
        let mut level = vec![root.id()];
        for _ in 0..MAX_DEPTH {
            let first_child = self.pages.node(level[0])?.child(0)?;
            if self.pages.node(first_child)?.kind() == Kind::Leaf {
                return Ok(level);
            }
            self.announce(level.iter().copied());
            for id in std::mem::take(&mut level) {
                level.extend(self.children(&self.pages.node(id)?)?);
            }
        }
        Err(root.corrupt(format!("deeper than {MAX_DEPTH} pages")))
    }

    fn children(&self, branch: &NodePage<'_>) -> Result<Vec<PageId>> {
        visit_page(branch, Content::Pairs, self.used)?;
        (0..branch.count()).map(|element| branch.child(element)).collect()
    }

    fn read_branch<L: Loader>(&self, id: PageId, cache: &mut Cache, part: &mut L::Part) -> Result<()> {
        let branch = self.pages.node(id)?;
        let leaves = self.children(&branch)?;
        self.announce(leaves.iter().copied().filter(|leaf| self.index.place(*leaf).is_none()));
        for (element, leaf) in leaves.into_iter().enumerate() {
            let separator = branch.key(element)?;
            // With an old checksum file, an entry may be that of the page's former content.
            let is_this_leaf = |entry: &Entry<'_>| {
                Record::take(&mut { entry.records }).is_some_and(|first| first.key == separator)
            };
            match self.entry(leaf, cache).filter(is_this_leaf) {
                Some(entry) => {
                    self.take::<L>(entry, part).ok_or_else(|| branch.corrupt("a malformed index entry"))?;
                }
                None => self.read_leaf::<L>(leaf, part)?,
            }
        }
        Ok(())
    }

    fn entry<'c>(&self, leaf: PageId, cache: &'c mut Cache) -> Option<Entry<'c>> {
        let (number, at) = self.index.place(leaf)?;
        let block = match cache.iter().position(|(cached, _)| *cached == number) {
            Some(position) => cache.remove(position)?,
            None => (number, read_block(&*self.index.file, self.index.blocks[number as usize])?),
        };
        cache.truncate(CACHED_BLOCKS - 1);
        cache.push_front(block);
        Entry::decode(cache[0].1.get(at..)?).filter(|entry| entry.page == leaf)
    }

    fn take<L: Loader>(&self, entry: Entry<'_>, part: &mut L::Part) -> Option<()> {
        let (mut records, mut sums) = (entry.records, Vec::new());
        while !records.is_empty() {
            let record = Record::take(&mut records)?;
            L::extract_summary(part, record.key, record.summary).then_some(())?;
            sums.push(record.checksum);
        }
        self.index.skipped_pages.fetch_add(entry.page_count.into(), Ordering::Relaxed);
        self.used.add_records(entry.page, sums.into_iter());
        self.used.insert_unread(entry.page, entry.page_count.into(), &self.index.table).then_some(())
    }

    fn read_leaf<L: Loader>(&self, id: PageId, part: &mut L::Part) -> Result<()> {
        let leaf = self.pages.node(id)?;
        if self.index.is_sparse {
            self.pages.will_need(id, leaf.page_count());
        }
        visit_page(&leaf, Content::Pairs, self.used)?;
        self.used
            .add_records(id, (0..leaf.count()).map_while(|element| leaf.record_checksum(element, self.salt)));
        for element in 0..leaf.count() {
            let (key, value) = leaf.pair(element)?;
            L::extract(part, key, value);
        }
        Ok(())
    }
}
