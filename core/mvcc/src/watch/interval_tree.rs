//! An AVL tree of key spans in which each node knows the farthest end below it.

use bytes::Bytes;
use std::cmp::Ordering;
use std::ops::ControlFlow;

/// A half-open interval of keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Span {
    pub start: Bytes,
    pub end: End,
}

/// Where a span ends; later ends are greater.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    Before(Bytes),
    Never,
}

impl End {
    pub fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < end,
            Self::Never => true,
        }
    }
}

/// Maps each span to one or more numbers.
#[derive(Debug, Default)]
pub(crate) struct IntervalTree(Option<Box<Node>>);

#[derive(Debug)]
struct Node {
    span: Span,
    numbers: Vec<u32>,
    farthest: End,
    height: u8,
    /// Smaller and greater spans.
    children: [IntervalTree; 2],
}

impl IntervalTree {
    /// The numbers of exactly this span.
    pub fn get(&self, span: &Span) -> Option<&Vec<u32>> {
        let node = self.0.as_ref()?;
        match span.cmp(&node.span) {
            Ordering::Equal => Some(&node.numbers),
            order => node.children[usize::from(order.is_gt())].get(span),
        }
    }

    pub fn insert(&mut self, span: Span, number: u32) {
        let Some(node) = &mut self.0 else {
            let (farthest, children) = (span.end.clone(), Default::default());
            self.0 = Some(Box::new(Node { span, numbers: vec![number], farthest, height: 1, children }));
            return;
        };
        match span.cmp(&node.span) {
            Ordering::Equal => node.numbers.push(number),
            order => node.children[usize::from(order.is_gt())].insert(span, number),
        }
        self.rebalance();
    }

    pub fn remove(&mut self, span: &Span, number: u32) {
        let Some(node) = &mut self.0 else { return };
        match span.cmp(&node.span) {
            Ordering::Equal => node.numbers.retain(|other| *other != number),
            order => node.children[usize::from(order.is_gt())].remove(span, number),
        }
        if node.numbers.is_empty() {
            match node.children[1].pop_first() {
                Some(next) => (node.span, node.numbers) = (next.span, next.numbers),
                None => self.0 = node.children[0].0.take(),
            }
        }
        self.rebalance();
    }

    /// Appends the numbers of the spans that contain `key`; returns how many nodes it visited.
    pub fn find(&self, key: &[u8], found: &mut Vec<u32>) -> usize {
        let Some(node) = self.0.as_ref().filter(|node| node.farthest.is_after(key)) else { return 0 };
        let mut visited = 1 + node.children[0].find(key, found);
        if node.span.start <= key {
            if node.span.end.is_after(key) {
                found.extend(&node.numbers);
            }
            visited += node.children[1].find(key, found);
        }
        visited
    }

    /// Appends the numbers of the spans that end after the start of `span`, and start before its end.
    pub fn find_overlapping(&self, span: &Span, found: &mut Vec<u32>) {
        let Some(node) = self.0.as_ref().filter(|node| node.farthest.is_after(&span.start)) else { return };
        node.children[0].find_overlapping(span, found);
        if span.end.is_after(&node.span.start) {
            if node.span.end.is_after(&span.start) {
                found.extend(&node.numbers);
            }
            node.children[1].find_overlapping(span, found);
        }
    }

    /// Visits the spans in order, until `visit` breaks.
    pub fn try_for_each(&self, visit: &mut dyn FnMut(&Span) -> ControlFlow<()>) -> ControlFlow<()> {
        let Some(node) = &self.0 else { return ControlFlow::Continue(()) };
        node.children[0].try_for_each(visit)?;
        visit(&node.span)?;
        node.children[1].try_for_each(visit)
    }

    fn pop_first(&mut self) -> Option<Box<Node>> {
        if let Some(first) = self.0.as_mut()?.children[0].pop_first() {
            self.rebalance();
            return Some(first);
        }
        let mut first = self.0.take()?;
        self.0 = first.children[1].0.take();
        Some(first)
    }

    fn height(&self) -> u8 {
        self.0.as_ref().map_or(0, |node| node.height)
    }

    fn rebalance(&mut self) {
        let Some(node) = &mut self.0 else { return };
        let [left, right] = node.children.each_ref().map(Self::height);
        if left.abs_diff(right) < 2 {
            return node.update();
        }
        let side = usize::from(right > left);
        let higher = &mut node.children[side];
        if higher.0.as_ref().is_some_and(|it| it.children[1 - side].height() > it.children[side].height()) {
            higher.rotate(1 - side);
        }
        self.rotate(side);
    }

    /// Makes the child on `side` the root.
    fn rotate(&mut self, side: usize) {
        let mut old = self.0.take().expect("an empty tree is balanced");
        let mut new = old.children[side].0.take().expect("the higher side has a node");
        old.children[side].0 = new.children[1 - side].0.take();
        old.update();
        new.children[1 - side].0 = Some(old);
        new.update();
        self.0 = Some(new);
    }
}

impl Node {
    fn update(&mut self) {
        self.height = 1 + self.children[0].height().max(self.children[1].height());
        let below = self.children.iter().filter_map(|child| Some(&child.0.as_ref()?.farthest));
        let farthest = below.fold(&self.span.end, Ord::max);
        if *farthest != self.farthest {
            self.farthest = farthest.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn balanced_height(tree: &IntervalTree) -> u8 {
        let Some(node) = &tree.0 else { return 0 };
        let [left, right] = node.children.each_ref().map(balanced_height);
        assert!(left.abs_diff(right) < 2);
        1 + left.max(right)
    }

    #[test]
    fn stays_balanced_and_forgets_removed_spans() {
        let key = |number: u32| Bytes::copy_from_slice(&number.to_be_bytes());
        let span = |number| Span { start: key(number), end: End::Before(key(number + 1)) };
        for stride in [1, 389, 1023] {
            let mut tree = IntervalTree::default();
            for number in (0..1024).map(|step| step * stride % 1024) {
                tree.insert(span(number), number);
                balanced_height(&tree);
            }
            for number in (0..1024).map(|step| step * 77 % 1024) {
                let mut found = Vec::new();
                assert!(tree.find(&key(number), &mut found) <= usize::from(balanced_height(&tree)));
                assert_eq!(found, [number]);
                tree.remove(&span(number), number);
            }
            assert!(tree.0.is_none());
        }
    }
}
