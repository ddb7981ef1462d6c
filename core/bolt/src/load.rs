//! The walk that opening a file makes, cut into subtrees for the job's workers (contract C22).

use crate::checksums::records::Salt;
use crate::error::Result;
use crate::format::MAX_DEPTH;
use crate::page::{Content, Kind, NodePage, Pages};
use crate::walk::{PageSet, Separators, TreeWalk, visit_page};
use vfs::Cx;

/// A callback that receives the bucket, key and value of each KV.
pub(crate) type Visit<'a> = dyn FnMut(&[u8], &[u8], &[u8]) + Send + 'a;

/// Receives the key-values of a file that is being opened.
pub trait Loader: Send {
    /// What a worker extracts from consecutive key-values of a large bucket.
    type Part: Default + Send;

    /// Whether `bucket` is read in parts.
    fn is_parted(&self, bucket: &[u8]) -> bool;
    /// Adds the next key-value to a part, on any thread.
    fn extract(part: &mut Self::Part, key: &[u8], value: &[u8]);
    /// As [`Loader::extract`], from what a `Summarize` made of the value; false if that is malformed.
    fn extract_summary(part: &mut Self::Part, key: &[u8], summary: &[u8]) -> bool {
        let _ = (part, key, summary);
        false
    }
    /// Takes the next part. The parts depend on the file alone, not on the number of workers.
    fn append(&mut self, part: Self::Part);
    /// Takes the next key-value of a bucket that is not read in parts.
    fn visit(&mut self, bucket: &[u8], key: &[u8], value: &[u8]);
}

/// Passes every key-value to a function.
pub struct Sequential<'a, 'b>(pub &'a mut Visit<'b>);

impl Loader for Sequential<'_, '_> {
    type Part = ();

    fn is_parted(&self, _bucket: &[u8]) -> bool {
        false
    }

    fn extract((): &mut (), _key: &[u8], _value: &[u8]) {}

    fn append(&mut self, (): ()) {}

    fn visit(&mut self, bucket: &[u8], key: &[u8], value: &[u8]) {
        self.0(bucket, key, value);
    }
}

/// Checks the tree of a bucket, adds its pages to `used`, and gives its content to `loader`.
pub(crate) async fn load_bucket<L: Loader>(
    cx: &Cx,
    pages: &Pages,
    (name, root): (&[u8], NodePage<'_>),
    used: &PageSet,
    loader: &mut L,
) -> Result<()> {
    let salt = Salt::of_bucket(name);
    if root.kind() == Kind::Leaf {
        let walk = TreeWalk::new(pages, root, Content::Pairs, Separators::NotAbove);
        if loader.is_parted(name) {
            let mut part = L::Part::default();
            walk.for_each(used, salt, |key, value| L::extract(&mut part, key, value))?;
            loader.append(part);
        } else {
            walk.for_each(used, salt, |key, value| loader.visit(name, key, value))?;
        }
        return Ok(());
    }
    let mut top = Top { pages, used, salt, branches: Vec::new() };
    let subtrees = top.cut(root)?;
    for (number, round) in subtrees.chunks(PART_SUBTREES * ROUND_PARTS * cx.workers().count()).enumerate() {
        if number > 0 {
            cx.yield_now().await;
        }
        if !loader.is_parted(name) {
            top.read(round, |key, value| loader.visit(name, key, value))?;
            continue;
        }
        let parts = cx.workers().map(round.chunks(PART_SUBTREES), |subtrees| {
            let mut part = L::Part::default();
            top.read(subtrees, |key, value| L::extract(&mut part, key, value)).map(|()| part)
        });
        for part in parts {
            loader.append(part?);
        }
    }
    Ok(())
}

/// The upper levels of a tree.
struct Top<'a> {
    pages: &'a Pages,
    used: &'a PageSet,
    salt: Salt,
    branches: Vec<NodePage<'a>>,
}

/// An index into [`Top::branches`], and one of that page's elements.
type Element = (usize, usize);

struct Subtree {
    parent: Element,
    /// The separator that follows it, which its keys must stay below.
    end: Option<Element>,
    /// Pages above it.
    depth: usize,
}

impl<'a> Top<'a> {
    /// Visits the upper levels; returns what lies below, in order. In a tree of three levels or more those are the
    /// lowest branches.
    fn cut(&mut self, root: NodePage<'a>) -> Result<Vec<Subtree>> {
        let (mut leaf_depth, mut page) = (1, self.pages.node(root.child(0)?)?);
        while page.kind() == Kind::Branch && leaf_depth < MAX_DEPTH {
            (leaf_depth, page) = (leaf_depth + 1, self.pages.node(page.child(0)?)?);
        }
        let mut subtrees = Vec::new();
        self.expand(root, None, 1, &mut subtrees)?;
        for depth in 2..leaf_depth {
            for subtree in std::mem::take(&mut subtrees) {
                let page = self.root_of(&subtree)?;
                match page.kind() {
                    Kind::Branch => self.expand(page, subtree.end, depth, &mut subtrees)?,
                    Kind::Leaf => subtrees.push(subtree),
                }
            }
        }
        Ok(subtrees)
    }

    fn expand(
        &mut self,
        page: NodePage<'a>,
        end: Option<Element>,
        depth: usize,
        out: &mut Vec<Subtree>,
    ) -> Result<()> {
        visit_page(&page, Content::Pairs, self.used)?;
        let branch = self.branches.len();
        out.extend((0..page.count()).map(|index| {
            let next = (index + 1 < page.count()).then_some((branch, index + 1));
            Subtree { parent: (branch, index), end: next.or(end), depth }
        }));
        self.branches.push(page);
        Ok(())
    }

    fn root_of(&self, subtree: &Subtree) -> Result<NodePage<'a>> {
        let (branch, index) = subtree.parent;
        let page = self.pages.node(self.branches[branch].child(index)?)?;
        Separators::NotAbove.check(&self.branches[branch], index, &page)?;
        Ok(page)
    }

    fn read(&self, subtrees: &[Subtree], mut visit: impl FnMut(&[u8], &[u8])) -> Result<()> {
        for subtree in subtrees {
            let walk =
                TreeWalk::new(self.pages, self.root_of(subtree)?, Content::Pairs, Separators::NotAbove);
            let last_key = walk.at_depth(subtree.depth).for_each(self.used, self.salt, &mut visit)?;
            if let Some((branch, index)) = subtree.end
                && self.branches[branch].key(index)? <= last_key.as_slice()
            {
                let next = self.branches[branch].child(index)?;
                return Err(self.pages.corrupt(next, "its separator is not above the keys before it"));
            }
        }
        Ok(())
    }
}

/// Subtrees in a part: some megabytes, so that each worker benefits from readahead.
pub(crate) const PART_SUBTREES: usize = 8;
/// Parts per worker between two yields. They are in memory together.
pub(crate) const ROUND_PARTS: usize = 3;
