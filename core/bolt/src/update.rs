//! Merging sorted changes into a tree.
//!
//! The pages that changes fall into are loaded as drafts: lists of elements that borrow from pages and batch. Changes
//! are merged into the drafts of leaves; on the way back up, drafts that have shrunk are joined with their
//! neighbours and empty ones vanish; at last all drafts are cut into new pages from the leaves up, so that every branch
//! names its children by their first keys.

use crate::arena::Arena;
use crate::batch::{BucketBatch, Change};
use crate::cuts::Cuts;
use crate::error::{Error, Result};
use crate::format::{ELEMENT_BUCKET, ELEMENT_LEN, MAX_DEPTH, PAGE_HEADER_LEN, PageId};
use crate::output::{BranchElement, Output, encode_inline, leaf_element_len, leaf_len};
use crate::page::{Content, Kind, LeafElement, NodePage, Pages};
use crate::root::{BucketRoot, RootLocation};
use bytes::Bytes;

/// Merges `batch` into a bucket and returns its new root; the pages go to `output`. The leaves `appended` follow the last
/// change, which must then be a put of the bucket's highest key.
pub(crate) fn update_bucket(
    pages: &Pages,
    bucket: &BucketRoot,
    batch: &BucketBatch,
    appended: &[BranchElement<'_>],
    output: &mut Output<'_>,
) -> Result<BucketRoot> {
    let arena = Arena::new();
    let mut update = Update {
        pages,
        arena: &arena,
        content: Content::Pairs,
        keeps_long_leaves: batch.keeps_long_leaves,
        output,
    };
    let page = bucket.page(pages)?;
    let (id, root) = (page.id(), update.merged_root(page, batch.changes())?);
    if appended.first().is_some_and(|first| root.last_key().is_none_or(|last| last >= first.key)) {
        return Err(pages.corrupt(id, "the bucket has a key above those that are appended"));
    }
    let place = match root {
        Draft { content: Nodes::Leaf(elements), .. }
            if appended.is_empty() && leaf_len(&elements) <= update.output.page_size / 4 =>
        {
            RootLocation::Inline(encode_inline(bucket.sequence, &elements).into())
        }
        root => RootLocation::Page(update.write_root(root, appended)),
    };
    Ok(BucketRoot { sequence: bucket.sequence, place })
}

/// Merges new descriptors of buckets into the root tree and returns its new root page.
pub(crate) fn update_root_tree(
    pages: &Pages,
    root: PageId,
    descriptors: &[Change],
    output: &mut Output<'_>,
) -> Result<PageId> {
    let arena = Arena::new();
    let mut update =
        Update { pages, arena: &arena, content: Content::Buckets, keeps_long_leaves: false, output };
    let root = update.merged_root(pages.node(root)?, descriptors)?;
    Ok(update.write_root(root, &[]))
}

/// A node that is being modified in memory.
struct Draft<'a> {
    content: Nodes<'a>,
    /// Whether it is smaller than it was.
    has_shrunk: bool,
}

enum Nodes<'a> {
    Leaf(Vec<LeafElement<'a>>),
    Branch(Vec<Child<'a>>),
}

/// An element of a draft branch.
struct Child<'a> {
    /// As in the branch; out of date once there is a draft.
    key: &'a [u8],
    page: PageId,
    draft: Option<Draft<'a>>,
}

impl Draft<'_> {
    fn is_empty(&self) -> bool {
        match &self.content {
            Nodes::Leaf(elements) => elements.is_empty(),
            Nodes::Branch(children) => children.is_empty(),
        }
    }

    /// The highest key below it, if its last leaf is a draft.
    fn last_key(&self) -> Option<&[u8]> {
        match &self.content {
            Nodes::Leaf(elements) => Some(elements.last()?.key),
            Nodes::Branch(children) => children.last()?.draft.as_ref()?.last_key(),
        }
    }

    fn is_shrunk_leaf(&self) -> bool {
        self.has_shrunk && matches!(self.content, Nodes::Leaf(_))
    }

    fn is_small_branch(&self, page_size: usize) -> bool {
        let Nodes::Branch(children) = &self.content else { return false };
        self.has_shrunk && (children.len() < 2 || branch_len(children) < page_size / 4)
    }
}

struct Update<'a, 'o, 's> {
    pages: &'a Pages,
    /// The pages that drafts borrow from.
    arena: &'a Arena<NodePage<'a>>,
    content: Content,
    keeps_long_leaves: bool,
    output: &'o mut Output<'s>,
}

impl<'a> Update<'a, '_, '_> {
    /// Merges `changes` into the tree of `root`; the result is a leaf or has two children or more.
    fn merged_root(&mut self, root: NodePage<'a>, changes: &'a [Change]) -> Result<Draft<'a>> {
        let mut draft = if self.keeps(&root, changes)? {
            let leaf = self.arena.add(root);
            let child = Child { key: leaf.key(0)?, page: leaf.id(), draft: None };
            Draft { content: Nodes::Branch(vec![child]), has_shrunk: false }
        } else {
            self.draft(root)?
        };
        self.merge(&mut draft, changes, 1)?;
        for _ in 0..MAX_DEPTH {
            match &mut draft.content {
                Nodes::Branch(children) if children.is_empty() => draft.content = Nodes::Leaf(Vec::new()),
                Nodes::Branch(children) if children.len() == 1 => {
                    let mut only = children.remove(0);
                    self.load(&mut only)?;
                    draft = only.draft.expect("just loaded");
                }
                Nodes::Branch(_) | Nodes::Leaf(_) => break,
            }
        }
        Ok(draft)
    }

    /// Merges `changes`, which all belong below `draft`.
    fn merge(&mut self, draft: &mut Draft<'a>, changes: &'a [Change], depth: usize) -> Result<()> {
        match &mut draft.content {
            Nodes::Leaf(elements) => {
                let len = leaf_len(elements);
                *elements = merge_leaf(elements, changes, self.content);
                draft.has_shrunk |= leaf_len(elements) < len;
            }
            Nodes::Branch(children) => {
                let count = children.len();
                if self.keeps_long_leaves
                    && let Some(last) = children.last()
                    && self.keeps(&self.pages.node(last.page)?, changes)?
                {
                    let draft = Draft { content: Nodes::Leaf(Vec::new()), has_shrunk: false };
                    children.push(Child { key: &changes[0].key, page: PageId(0), draft: Some(draft) });
                }
                self.merge_children(children, changes, depth)?;
                self.rebalance(children)?;
                draft.has_shrunk |= children.len() < count;
            }
        }
        Ok(())
    }

    /// Whether `changes` go into a new leaf after `page`; see [`crate::Batch::keep_long_leaves`].
    fn keeps(&self, page: &NodePage<'a>, changes: &[Change]) -> Result<bool> {
        if !self.keeps_long_leaves
            || page.id() == PageId(0)
            || page.kind() != Kind::Leaf
            || page.page_count() == 1
        {
            return Ok(false);
        }
        page.verify()?;
        let (Some(last), Some(first)) = (page.count().checked_sub(1), changes.first()) else {
            return Ok(false);
        };
        Ok(*page.key(last)? < *first.key)
    }

    fn merge_children(
        &mut self,
        children: &mut [Child<'a>],
        changes: &'a [Change],
        depth: usize,
    ) -> Result<()> {
        let mut rest = changes;
        while let Some(first) = rest.first() {
            let index = children.partition_point(|child| *child.key <= *first.key).saturating_sub(1);
            let end = match children.get(index + 1) {
                Some(next) => rest.partition_point(|change| *change.key < *next.key),
                None => rest.len(),
            };
            let (below, behind) = rest.split_at(end);
            let child = &mut children[index];
            if depth >= MAX_DEPTH {
                return Err(self.pages.corrupt(child.page, format!("deeper than {MAX_DEPTH} pages")));
            }
            let draft = self.load(child)?;
            self.merge(draft, below, depth + 1)?;
            rest = behind;
        }
        Ok(())
    }

    /// Drops empty drafts, and joins those that have shrunk with their neighbours.
    fn rebalance(&mut self, children: &mut Vec<Child<'a>>) -> Result<()> {
        children.retain(|child| !child.draft.as_ref().is_some_and(Draft::is_empty));
        self.join_small_branches(children)?;
        self.join_shrunk_leaves(children)
    }

    /// A small branch is joined with the child to its left, the first with its right.
    fn join_small_branches(&mut self, children: &mut Vec<Child<'a>>) -> Result<()> {
        let page_size = self.output.page_size;
        let mut index = 0;
        while index < children.len() && children.len() > 1 {
            if children[index].draft.as_ref().is_some_and(|draft| draft.is_small_branch(page_size)) {
                index = index.saturating_sub(1);
                self.join_next(children, index)?;
            } else {
                index += 1;
            }
        }
        Ok(())
    }

    /// Adjacent leaves that have shrunk are rewritten anyway, so they are cut as one sequence. One leaf before and one after them
    /// are rewritten too if that saves space. More would make a small commit need many new pages.
    fn join_shrunk_leaves(&mut self, children: &mut Vec<Child<'a>>) -> Result<()> {
        let has_shrunk = |child: &Child<'_>| child.draft.as_ref().is_some_and(Draft::is_shrunk_leaf);
        let mut index = 0;
        while index < children.len() {
            if has_shrunk(&children[index]) {
                while children.get(index + 1).is_some_and(has_shrunk) {
                    self.join_next(children, index)?;
                }
                if index > 0 && self.saves_space(&children[index - 1], &children[index])? {
                    index -= 1;
                    self.join_next(children, index)?;
                }
                if index + 1 < children.len() && self.saves_space(&children[index], &children[index + 1])? {
                    self.join_next(children, index)?;
                    if children.get(index + 1).is_some_and(has_shrunk) {
                        continue;
                    }
                }
            }
            index += 1;
        }
        Ok(())
    }

    /// Whether two leaves take fewer pages together, or as many in fewer leaves: a later join then has more to choose from.
    fn saves_space(&self, left: &Child<'a>, right: &Child<'a>) -> Result<bool> {
        let cuts = Cuts::of_shrunk_leaves(self.output.page_size);
        let (mut lens, mut apart) = (Vec::new(), (0, 0));
        for child in [left, right] {
            let start = lens.len();
            let (pages, leaves) = match &child.draft {
                Some(Draft { content: Nodes::Leaf(elements), .. }) => {
                    lens.extend(elements.iter().map(leaf_element_len));
                    cuts.cost(&lens[start..])
                }
                Some(_) => return Err(self.mixed_siblings(child.page)),
                // Only its lengths are used; a join verifies it.
                None => {
                    let page = self.pages.node(child.page)?;
                    if page.kind() != Kind::Leaf {
                        return Err(self.mixed_siblings(child.page));
                    }
                    for element in 0..page.count() {
                        lens.push(leaf_element_len(&page.leaf(element)?));
                    }
                    (page.page_count() as usize, 1)
                }
            };
            apart = (apart.0 + pages, apart.1 + leaves);
        }
        Ok(cuts.cost(&lens) < apart)
    }

    /// Appends the child after `index` to the one at `index`.
    fn join_next(&mut self, children: &mut Vec<Child<'a>>, index: usize) -> Result<()> {
        let mut right = children.remove(index + 1);
        self.load(&mut right)?;
        let page = children[index].page;
        let left = self.load(&mut children[index])?;
        self.join(left, right.draft.expect("just loaded"), page)
    }

    fn mixed_siblings(&self, page: PageId) -> Error {
        self.pages.corrupt(page, "a leaf page has a branch page as its sibling")
    }

    /// Appends `right` to `left`, which came from page `page`.
    fn join(&mut self, left: &mut Draft<'a>, right: Draft<'a>, page: PageId) -> Result<()> {
        left.has_shrunk = true;
        match (&mut left.content, right.content) {
            (Nodes::Leaf(left), Nodes::Leaf(mut right)) => left.append(&mut right),
            (Nodes::Branch(left), Nodes::Branch(mut right)) => {
                left.append(&mut right);
                // An only child had no neighbour to be joined with before.
                self.rebalance(left)?;
            }
            (Nodes::Leaf(_), Nodes::Branch(_)) | (Nodes::Branch(_), Nodes::Leaf(_)) => {
                return Err(self.mixed_siblings(page));
            }
        }
        Ok(())
    }

    fn load<'c>(&mut self, child: &'c mut Child<'a>) -> Result<&'c mut Draft<'a>> {
        if child.draft.is_none() {
            child.draft = Some(self.draft(self.pages.node(child.page)?)?);
        }
        Ok(child.draft.as_mut().expect("filled above"))
    }

    /// Verifies a page, turns it into a draft, and marks its space as pending.
    fn draft(&mut self, page: NodePage<'a>) -> Result<Draft<'a>> {
        page.verify()?;
        page.validate(self.content)?;
        if page.kind() == Kind::Branch && page.count() == 0 {
            return Err(page.corrupt("a branch without children"));
        }
        if page.id() != PageId(0) {
            self.output.space.free(self.output.txid, page.id(), page.page_count());
        }
        let page = self.arena.add(page);
        let all = 0..page.count();
        let content = match page.kind() {
            Kind::Leaf => Nodes::Leaf(all.map(|index| page.leaf(index)).collect::<Result<_>>()?),
            Kind::Branch => Nodes::Branch(
                all.map(|index| Ok(Child { key: page.key(index)?, page: page.child(index)?, draft: None }))
                    .collect::<Result<_>>()?,
            ),
        };
        Ok(Draft { content, has_shrunk: false })
    }

    /// Writes a whole tree; returns its root page.
    fn write_root(&mut self, root: Draft<'a>, appended: &[BranchElement<'a>]) -> PageId {
        let mut level = self.write(root, appended);
        while level.len() > 1 {
            level = self.output.branches(&level);
        }
        level.first().expect("at least one page is written").page
    }

    /// Writes a draft and its subtree; returns their elements for the parent branch.
    fn write(&mut self, draft: Draft<'a>, appended: &[BranchElement<'a>]) -> Vec<BranchElement<'a>> {
        match draft.content {
            Nodes::Leaf(elements) => {
                let mut leaves = if draft.has_shrunk {
                    self.output.shrunk_leaves(&elements)
                } else {
                    self.output.leaves(&elements)
                };
                leaves.extend_from_slice(appended);
                leaves
            }
            Nodes::Branch(children) => {
                let (mut elements, count) = (Vec::with_capacity(children.len()), children.len());
                for (number, child) in (1..).zip(children) {
                    let appended = if number == count { appended } else { &[] };
                    match child.draft {
                        Some(draft) => elements.append(&mut self.write(draft, appended)),
                        None => elements.push(BranchElement { key: child.key, page: child.page }),
                    }
                }
                self.output.branches(&elements)
            }
        }
    }
}

/// Bytes of the branch page of `children`, about: the keys of drafts are out of date.
fn branch_len(children: &[Child<'_>]) -> usize {
    PAGE_HEADER_LEN + children.iter().map(|child| ELEMENT_LEN + child.key.len()).sum::<usize>()
}

fn merge_leaf<'a>(old: &[LeafElement<'a>], changes: &'a [Change], content: Content) -> Vec<LeafElement<'a>> {
    let flags = match content {
        Content::Pairs => 0,
        Content::Buckets => ELEMENT_BUCKET,
    };
    let mut merged = Vec::with_capacity(old.len() + changes.len());
    let mut old = old.iter().peekable();
    for change in changes {
        while let Some(element) = old.next_if(|element| *element.key < *change.key) {
            merged.push(*element);
        }
        old.next_if(|element| *element.key == *change.key);
        if let Change { key, value: Some(value) } = change {
            merged.push(LeafElement { flags, key, value });
        }
    }
    merged.extend(old);
    merged
}

/// The descriptors of `buckets` as changes of the root tree.
pub(crate) fn descriptors<'b>(buckets: impl Iterator<Item = (&'b Bytes, &'b BucketRoot)>) -> Vec<Change> {
    buckets.map(|(name, root)| Change { key: name.clone(), value: Some(root.encode()) }).collect()
}
