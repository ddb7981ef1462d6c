//! A red-black interval tree with the same shape as the one that Go etcd builds from a user's permissions.
//!
//! For a range that ends at or before its start, whether in a request or in a stored permission, Go's verdict depends on
//! which subtrees its search skips. Members must agree on it, because one denied range rejects a whole transaction.

use bytes::Bytes;
use std::cmp::Ordering;

/// One end of an interval. etcd orders the empty key after all others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Bound {
    Key(Bytes),
    Infinite,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Interval {
    start: Bound,
    end: Bound,
}

impl Interval {
    fn new(key: &[u8], range_end: &[u8]) -> Self {
        let start = if key.is_empty() { Bound::Infinite } else { Bound::Key(Bytes::copy_from_slice(key)) };
        let end = match range_end {
            [] => Bound::Key([key, &[0]].concat().into()),
            [0] => Bound::Infinite,
            end => Bound::Key(Bytes::copy_from_slice(end)),
        };
        Self { start, end }
    }

    /// Where `start..end` lies relative to this interval; `Equal` if etcd considers them overlapping.
    fn locate(&self, start: &Bound, end: &Bound) -> Ordering {
        match (*start < self.start && *end <= self.start, *start >= self.end) {
            (true, _) => Ordering::Less,
            (_, true) => Ordering::Greater,
            _ => Ordering::Equal,
        }
    }
}

/// How intervals with the same start are ordered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Ties {
    /// Up to etcd 3.6.
    ByInsertion,
    /// From 3.7 on.
    #[default]
    ByEnd,
}

#[derive(Debug)]
pub(crate) struct IntervalTree(Link);

type Link = Option<Box<Node>>;

const LEFT: usize = 0;
const RIGHT: usize = 1;

#[derive(Debug)]
struct Node {
    interval: Interval,
    /// The greatest end in this subtree.
    max_end: Bound,
    is_red: bool,
    children: [Link; 2],
}

impl IntervalTree {
    /// Inserts the ranges, each a key and a `range_end`, in the given order.
    pub fn new<'a>(ranges: impl Iterator<Item = (&'a [u8], &'a [u8])>, ties: Ties) -> Self {
        Self(ranges.fold(None, |root, (key, range_end)| {
            let mut root = insert(root, Interval::new(key, range_end), ties);
            root.is_red = false;
            Some(root)
        }))
    }

    /// Whether Go etcd permits the range.
    pub fn covers(&self, key: &[u8], range_end: &[u8]) -> bool {
        let wanted = Interval::new(key, range_end);
        if range_end.is_empty() {
            return overlaps(&self.0, &wanted);
        }
        let mut found = Vec::new();
        search(&self.0, &wanted, &mut found);
        let Some((first, rest)) = found.split_first() else { return false };
        let gapless_end =
            rest.iter().try_fold(&first.end, |end, next| (next.start <= *end).then(|| end.max(&next.end)));
        first.start <= wanted.start && gapless_end.is_some_and(|end| *end >= wanted.end)
    }
}

/// Looks for an overlap along one path from the root.
fn overlaps(link: &Link, wanted: &Interval) -> bool {
    let Some(node) = link else { return false };
    let [left, right] = &node.children;
    let is_left = left.as_ref().is_some_and(|left| left.max_end > wanted.start);
    node.interval.locate(&wanted.start, &wanted.end).is_eq()
        || overlaps(if is_left { left } else { right }, wanted)
}

/// Collects overlapping intervals in order.
fn search<'a>(link: &'a Link, wanted: &Interval, found: &mut Vec<&'a Interval>) {
    let Some(node) = link else { return };
    let side = node.interval.locate(&wanted.start, &wanted.end);
    if side.is_gt() && wanted.locate(&node.interval.start, &node.max_end).is_ne() {
        return;
    }
    search(&node.children[LEFT], wanted, found);
    found.extend(side.is_eq().then_some(&node.interval));
    if side.is_ge() {
        search(&node.children[RIGHT], wanted, found);
    }
}

/// The textbook bottom-up insertion: each node repairs a red child with a red grandchild.
fn insert(link: Link, interval: Interval, ties: Ties) -> Box<Node> {
    let Some(mut node) = link else {
        return Box::new(Node {
            max_end: interval.end.clone(),
            interval,
            is_red: true,
            children: [None, None],
        });
    };
    let is_left = match ties {
        Ties::ByInsertion => interval.start < node.interval.start,
        Ties::ByEnd => interval < node.interval,
    };
    let (near, far) = if is_left { (LEFT, RIGHT) } else { (RIGHT, LEFT) };
    let mut child = insert(node.children[near].take(), interval, ties);
    if child.is_red && child.children.iter().flatten().any(|grandchild| grandchild.is_red) {
        node.is_red = true;
        let Some(sibling) = node.children[far].as_mut().filter(|sibling| sibling.is_red) else {
            if let Some(inner) = child.children[far].take_if(|inner| inner.is_red) {
                child = rotate(child, far, inner);
            }
            child.is_red = false;
            return rotate(node, near, child);
        };
        (child.is_red, sibling.is_red) = (false, false);
    }
    node.set_child(near, Some(child));
    node
}

/// Lifts `child`, which was taken from `side` of `parent`, above it.
fn rotate(mut parent: Box<Node>, side: usize, mut child: Box<Node>) -> Box<Node> {
    parent.set_child(side, child.children[1 - side].take());
    child.set_child(1 - side, Some(parent));
    child
}

impl Node {
    fn set_child(&mut self, side: usize, child: Link) {
        self.children[side] = child;
        let ends = self.children.iter().flatten().map(|child| &child.max_end);
        self.max_end = ends.fold(&self.interval.end, Ord::max).clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The digests come from the same loop over `pkg/adt` of etcd 3.6.14 and 3.7.1.
    #[test]
    fn verdicts_on_ranges_of_any_form_are_gos() {
        let keys: Vec<&[u8]> = [&b""[..]].into_iter().chain(b"\0abcdefghij".chunks(1)).collect();
        for (ties, digest) in [(Ties::ByInsertion, 2682339514248064581), (Ties::ByEnd, 16620931955546951211)]
        {
            let (mut random, mut verdicts) = (1_u64, Vec::new());
            let mut draw = || {
                random = random * 48271 % 0x7fff_ffff;
                keys[random as usize % keys.len()]
            };
            for round in 0..2000 {
                let tree = IntervalTree::new((0..round % 25).map(|_| (draw(), draw())), ties);
                for key in &keys {
                    verdicts.extend(keys.iter().map(|end| u8::from(tree.covers(key, end))));
                }
            }
            assert_eq!(stdx::fnv::fnv1a_64(&verdicts), digest, "{ties:?}");
        }
    }
}
