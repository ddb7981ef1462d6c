//! Where a sequence of elements is cut into nodes. A node takes whole pages, so the cuts decide how much of the file is wasted.

use crate::format::PAGE_HEADER_LEN;
use std::ops::Range;

/// An element of this many pages gets a leaf of its own: that wastes little, and a change of its neighbours does not rewrite it.
const ALONE_PAGES_MIN: usize = 64;
/// A leaf that leaves at most this part of its pages empty is not extended.
const WASTE_DIVISOR: usize = 32;
/// The same for one that is as long as an appended leaf gets.
const LONG_WASTE_DIVISOR: usize = 7;
/// bbolt appends large elements in pairs. A longer leaf might not fit into the free pages that it has left.
const APPENDED_TRIES: usize = 2;

/// How the elements of a level are cut.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cuts {
    page_size: usize,
    /// A page of small elements ends before it gets larger than this.
    threshold: usize,
    rule: Rule,
}

#[derive(Clone, Copy, Debug)]
enum Rule {
    /// Every node has at least two elements.
    Branch,
    /// A leaf of large elements is the best of this many lengths.
    Leaf { tries: usize },
}

impl Cuts {
    pub fn of_branches(page_size: usize, fill_percent: u32) -> Self {
        Self { page_size, threshold: page_size * fill_percent as usize / 100, rule: Rule::Branch }
    }

    /// For leaves that have grown.
    pub fn of_growing_leaves(page_size: usize, fill_percent: u32) -> Self {
        Self { rule: Rule::Leaf { tries: APPENDED_TRIES }, ..Self::of_branches(page_size, fill_percent) }
    }

    /// For what remains after deletions. bbolt merges such leaves up to four large elements.
    pub fn of_shrunk_leaves(page_size: usize) -> Self {
        Self { page_size, threshold: page_size, rule: Rule::Leaf { tries: 4 } }
    }

    /// Returns the ranges of the nodes, at least one, for elements of `lens` bytes.
    pub fn ranges(&self, lens: &[usize]) -> Vec<Range<usize>> {
        let (mut ranges, mut start) = (Vec::new(), 0);
        loop {
            let end = start + self.first(&lens[start..], 0);
            ranges.push(start..end);
            if end == lens.len() {
                return ranges;
            }
            start = end;
        }
    }

    /// The number of elements in the first node, if the longest run of free pages has `gap_pages`.
    pub fn first(&self, lens: &[usize], gap_pages: usize) -> usize {
        match self.rule {
            _ if Node::EMPTY.filled(lens, self.page_size).count == lens.len() => lens.len(),
            Rule::Branch => self.first_branch(lens),
            Rule::Leaf { tries } => self.first_leaf(lens, tries, gap_pages.saturating_mul(self.page_size)),
        }
    }

    /// The pages and the nodes that `lens` take.
    pub fn cost(&self, lens: &[usize]) -> (usize, usize) {
        let ranges = self.ranges(lens);
        let pages = |range: &Range<usize>| {
            (PAGE_HEADER_LEN + lens[range.clone()].iter().sum::<usize>()).div_ceil(self.page_size)
        };
        (ranges.iter().map(pages).sum(), ranges.len())
    }

    fn first_branch(&self, lens: &[usize]) -> usize {
        if lens.len() < 4 {
            return lens.len();
        }
        Node::EMPTY.filled(lens, self.threshold).count.clamp(2, lens.len() - 2)
    }

    fn first_leaf(&self, lens: &[usize], tries: usize, gap_bytes: usize) -> usize {
        // Small elements get single pages, which fit into any gap. Two or more of equal size fill at least two thirds.
        let page = Node::EMPTY.filled(lens, self.threshold);
        if page.count >= 2 && 3 * page.len >= 2 * self.threshold {
            return page.count;
        }
        let stands_alone = |len: usize| len >= ALONE_PAGES_MIN * self.page_size;
        if stands_alone(lens[0]) {
            return 1;
        }
        // Each try takes one more element, and then all that fit into the pages which that needs.
        let (mut node, mut best) = (Node::EMPTY, Node::EMPTY);
        for number in 0..tries {
            let Some(next) = lens.get(node.count).filter(|len| !stands_alone(**len)) else { break };
            let room = (node.len + next).next_multiple_of(self.page_size);
            // A long leaf fits into fewer gaps, and a denser one is not worth a larger file.
            let is_last = node.count + 1 == lens.len();
            let is_worth_it = is_last || self.wastes_more_than(best, LONG_WASTE_DIVISOR);
            if number >= APPENDED_TRIES && (!is_worth_it || best.len <= gap_bytes && room > gap_bytes) {
                break;
            }
            node = node.filled(lens, room);
            // Of two that are equally full the longer is better: a deletion then leaves something to merge with a neighbour.
            let best_room = best.len.next_multiple_of(self.page_size);
            if (node.len - PAGE_HEADER_LEN) * best_room >= (best.len - PAGE_HEADER_LEN) * room {
                best = node;
            }
            if !self.wastes_more_than(node, WASTE_DIVISOR) {
                break;
            }
        }
        best.count
    }

    fn wastes_more_than(&self, node: Node, divisor: usize) -> bool {
        let room = node.len.next_multiple_of(self.page_size);
        (room - node.len) * divisor > room
    }
}

/// The first elements of a sequence, and their bytes with the page header.
#[derive(Clone, Copy)]
struct Node {
    count: usize,
    len: usize,
}

impl Node {
    const EMPTY: Self = Self { count: 0, len: PAGE_HEADER_LEN };

    /// With the following elements, as far as they fit into `room` bytes and the header can count them.
    fn filled(mut self, lens: &[usize], room: usize) -> Self {
        while let Some(len) = lens.get(self.count).map(|next| self.len + next)
            && len <= room
            && self.count < usize::from(u16::MAX)
        {
            self = Self { count: self.count + 1, len };
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(lens: &[usize], keys_min: usize, fill_percent: u32) -> Vec<usize> {
        let cuts = if keys_min == 1 { Cuts::of_growing_leaves } else { Cuts::of_branches };
        cuts(4096, fill_percent).ranges(lens).into_iter().map(|range| range.len()).collect()
    }

    #[test]
    fn pages_are_cut_as_the_reference_cuts_them() {
        // 100 keys of 3 bytes with values of 100 bytes.
        assert_eq!(cut(&[119; 100], 1, 50), [17, 17, 17, 17, 32]);
        assert_eq!(cut(&[340; 12], 1, 90), [12]);
        assert_eq!(cut(&[340; 13], 1, 90), [10, 3]);
    }

    #[test]
    fn no_page_is_left_with_too_few_keys() {
        assert_eq!(cut(&[], 1, 50), [0]);
        assert_eq!(cut(&[1_500_000], 1, 50), [1]);
        assert_eq!(cut(&[1_500_000; 3], 1, 50), [1, 1, 1]);
        assert_eq!(cut(&[5000; 5], 1, 50), [2, 2, 1]);
        assert_eq!(cut(&[6200; 4], 1, 100), [2, 2]);
        assert_eq!(cut(&[32_784; 7], 2, 50), [2, 2, 3]);
        assert_eq!(cut(&[32_784; 3], 2, 50), [3]);
        assert_eq!(cut(&[30, 1_500_000, 30], 1, 50), [1, 1, 1]);
    }

    #[test]
    fn a_leaf_is_shortened_to_fit_into_a_gap() {
        let first = |gap_pages| Cuts::of_shrunk_leaves(4096).first(&[4200; 10], gap_pages);
        assert_eq!([0, 2, 3, 4, 5].map(first), [4, 4, 2, 3, 4]);
    }

    #[test]
    fn at_no_size_do_leaves_take_more_pages_than_bbolts() {
        const COUNT: usize = 840;
        let sizes = std::iter::successors(Some(40_usize), |len| Some(len + len / 61 + 1));
        for len in sizes.take_while(|len| *len < 2 << 20) {
            let in_leaves_of =
                |each: usize| COUNT.div_ceil(each) * (PAGE_HEADER_LEN + each * len).div_ceil(4096);
            let appended = in_leaves_of(((4096 * 9 / 10 - PAGE_HEADER_LEN) / len).max(2));
            // Most of its merged leaves are split again.
            let merged = appended.min((2 * appended + in_leaves_of(3).min(in_leaves_of(4))) / 3);
            let pages = |cuts: Cuts| cuts.cost(&[len; COUNT]).0;
            assert!(pages(Cuts::of_growing_leaves(4096, 100)) * 100 <= appended * 104, "{len}");
            assert!(pages(Cuts::of_shrunk_leaves(4096)) * 100 <= merged * 105, "{len}");
        }
    }
}
