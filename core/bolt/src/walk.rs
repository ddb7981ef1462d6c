//! Walks a tree, and validates each page once.

use crate::checksums::records::{Salt, WalkedLeaves};
use crate::checksums::{Checksums, NOT_LIVE, checksum};
use crate::error::Result;
use crate::format::{MAX_DEPTH, PageId};
use crate::page::{Content, Kind, NodePage, Pages};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// A set of pages, which the workers of one walk share.
pub(crate) struct PageSet {
    words: Vec<AtomicU64>,
    high_water: PageId,
    /// By page; empty if the walk computes none.
    checksums: Vec<AtomicU32>,
    leaves: WalkedLeaves,
}

impl PageSet {
    /// The empty set of pages below `high_water`, which the caller has checked against the length of the file.
    pub fn new(high_water: PageId) -> Self {
        Self {
            words: (0..high_water.0.div_ceil(64)).map(|_| AtomicU64::new(0)).collect(),
            high_water,
            checksums: Vec::new(),
            leaves: WalkedLeaves::default(),
        }
    }

    /// As [`PageSet::new`], for a walk that computes checksums.
    pub fn with_checksums(high_water: PageId) -> Self {
        let checksums = (0..high_water.0).map(|_| AtomicU32::new(NOT_LIVE)).collect();
        Self { checksums, leaves: WalkedLeaves::new(high_water), ..Self::new(high_water) }
    }

    /// As [`PageSet::insert`], for pages whose content is `bytes`.
    #[must_use]
    pub fn insert_read(&self, first: PageId, count: u64, bytes: &[u8]) -> bool {
        let entries = self.checksums.get(first.0 as usize..).unwrap_or_default();
        for (entry, page) in entries.iter().zip(bytes.chunks(bytes.len() / count as usize)) {
            entry.store(checksum(page), Ordering::Relaxed);
        }
        self.insert(first, count)
    }

    /// As [`PageSet::insert`], for pages that are believed to have the checksums in `table`.
    #[must_use]
    pub fn insert_unread(&self, first: PageId, count: u64, table: &Checksums) -> bool {
        let entries = self.checksums.get(first.0 as usize..).unwrap_or_default();
        for (id, entry) in (first.0..).zip(entries).take(count as usize) {
            entry.store(table.get(PageId(id)), Ordering::Relaxed);
        }
        self.insert(first, count)
    }

    /// Takes the record checksums of `leaf`.
    pub fn add_records(&self, leaf: PageId, sums: impl Iterator<Item = u32>) {
        self.leaves.add(leaf, sums);
    }

    /// The checksums of the pages read so far, at the end of a walk.
    pub fn take_checksums(&self) -> Checksums {
        let entries: Vec<_> = self.checksums.iter().map(|entry| entry.load(Ordering::Relaxed)).collect();
        let mut table = Checksums::from_entries(&entries);
        table.records = self.leaves.take();
        table
    }

    /// Adds `count` pages from `first`; returns whether all of them were missing and within the set's bound.
    #[must_use]
    pub fn insert(&self, first: PageId, count: u64) -> bool {
        let Some(end) = first.0.checked_add(count).filter(|end| *end <= self.high_water.0) else {
            return false;
        };
        (first.0..end).all(|id| {
            let bit = 1 << (id % 64);
            self.words[(id / 64) as usize].fetch_or(bit, Ordering::Relaxed) & bit == 0
        })
    }

    pub fn contains(&self, id: PageId) -> bool {
        self.words
            .get((id.0 / 64) as usize)
            .is_some_and(|word| word.load(Ordering::Relaxed) & (1 << (id.0 % 64)) != 0)
    }
}

/// How the key of a branch element must relate to the first key of its child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Separators {
    /// At most the child's first key. That suffices for reads and for bbolt's consistency check.
    NotAbove,
    /// Equal to the child's first key, which bbolt relies on when it writes.
    Equal,
}

impl Separators {
    /// Checks `child` against element `index` of `branch`.
    pub fn check(self, branch: &NodePage<'_>, index: usize, child: &NodePage<'_>) -> Result<()> {
        let (separator, first) = (branch.key(index)?, first_key(child)?);
        let is_good = match self {
            Self::NotAbove => separator <= first,
            Self::Equal => separator == first,
        };
        if is_good {
            Ok(())
        } else {
            Err(child.corrupt(format!("its first key does not fit element {index} above it")))
        }
    }
}

fn first_key<'a>(page: &'a NodePage<'_>) -> Result<&'a [u8]> {
    if page.count() == 0 { Err(page.corrupt("no elements")) } else { page.key(0) }
}

/// Checks a page by itself and adds it to `seen`. A walk passes every live branch and leaf through here exactly once, on
/// any of its workers. The page of an inline bucket has ID 0, and is part of a leaf of the root tree.
pub(crate) fn visit_page(page: &NodePage<'_>, content: Content, seen: &PageSet) -> Result<()> {
    page.verify()?;
    if page.id() != PageId(0) && !seen.insert_read(page.id(), page.page_count(), page.bytes()) {
        return Err(page.corrupt("used twice"));
    }
    page.validate(content)
}

/// A walk through the leaves of one tree, in order.
///
/// Checks everything: each page is met once and within the file, elements are good, keys ascend over the whole tree and
/// lie between their separators, only the root may be empty.
pub(crate) struct TreeWalk<'a> {
    pages: &'a Pages,
    content: Content,
    separators: Separators,
    /// The branches above the current leaf, each with the element to go to next.
    path: Vec<(NodePage<'a>, usize)>,
    root: Option<NodePage<'a>>,
    /// Pages above `root`.
    depth: usize,
    /// The last key of the leaves before; empty at first.
    last_key: Vec<u8>,
}

impl<'a> TreeWalk<'a> {
    pub fn new(pages: &'a Pages, root: NodePage<'a>, content: Content, separators: Separators) -> Self {
        Self {
            pages,
            content,
            separators,
            path: Vec::new(),
            root: Some(root),
            depth: 0,
            last_key: Vec::new(),
        }
    }

    /// The same walk, of a subtree with `depth` pages above it.
    pub fn at_depth(self, depth: usize) -> Self {
        Self { depth, ..self }
    }

    /// Visits all key-values, and gives their checksums to `seen`; returns the last key.
    pub fn for_each(
        mut self,
        seen: &PageSet,
        salt: Salt,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<Vec<u8>> {
        while let Some(leaf) = self.next_leaf(seen)? {
            self.prefetch();
            if leaf.id() != PageId(0) {
                let sums = (0..leaf.count()).map_while(|index| leaf.record_checksum(index, salt));
                seen.add_records(leaf.id(), sums);
            }
            for index in 0..leaf.count() {
                let (key, value) = leaf.pair(index)?;
                visit(key, value);
            }
        }
        Ok(self.last_key)
    }

    /// Overlaps the cache misses of the coming leaves: first a leaf's header, later the keys that it points to. Errors are
    /// reported when the walk gets there.
    fn prefetch(&self) {
        let Some((branch, next)) = self.path.last().filter(|(branch, _)| branch.is_mapped()) else { return };
        let child = |index| (index < branch.count()).then(|| branch.child(index).ok()).flatten();
        if let Some(id) = child(next + 3) {
            self.pages.prefetch_header(id);
        }
        if let Some(page) = child(next + 1).and_then(|id| self.pages.node(id).ok()) {
            page.prefetch_keys();
        }
    }

    /// Returns the next leaf; adds the pages passed to `seen`.
    pub fn next_leaf(&mut self, seen: &PageSet) -> Result<Option<NodePage<'a>>> {
        let mut page = match self.root.take() {
            Some(root) => {
                if root.kind() == Kind::Leaf && root.count() == 0 {
                    visit_page(&root, self.content, seen)?;
                    return Ok(Some(root));
                }
                root
            }
            None => match self.next_child()? {
                Some(child) => child,
                None => return Ok(None),
            },
        };
        loop {
            self.enter(&page, seen)?;
            if page.kind() == Kind::Leaf {
                self.last_key.clear();
                self.last_key.extend_from_slice(page.key(page.count() - 1)?);
                return Ok(Some(page));
            }
            if self.depth + self.path.len() >= MAX_DEPTH {
                return Err(page.corrupt(format!("deeper than {MAX_DEPTH} pages")));
            }
            let child = self.pages.node(page.child(0)?)?;
            self.path.push((page, 1));
            page = child;
        }
    }

    /// The next page to the right of the current leaf.
    fn next_child(&mut self) -> Result<Option<NodePage<'a>>> {
        while let Some((branch, next)) = self.path.last_mut() {
            if *next < branch.count() {
                *next += 1;
                let id = branch.child(*next - 1)?;
                return self.pages.node(id).map(Some);
            }
            self.path.pop();
        }
        Ok(None)
    }

    /// Checks a page on the way down.
    fn enter(&self, page: &NodePage<'a>, seen: &PageSet) -> Result<()> {
        visit_page(page, self.content, seen)?;
        if let Some((branch, next)) = self.path.last() {
            self.separators.check(branch, *next - 1, page)?;
            if *next > 1 && branch.key(*next - 1)? <= self.last_key.as_slice() {
                return Err(page.corrupt("its separator is not above the keys before it"));
            }
        }
        if first_key(page)? <= self.last_key.as_slice() {
            return Err(page.corrupt("its first key is not above the keys before it"));
        }
        Ok(())
    }
}
