//! The order of a role's permissions.
//!
//! etcd appends a granted permission and sorts the list by key with Go's unstable `sort.Sort`. A later grant replaces
//! only the *first* permission with its key, so the order among equal keys decides what the role allows, and every member
//! must arrive at the same one. Go's sort is pattern-defeating quicksort (pdqsort). On a sorted list plus one item it
//! acts as a stable insertion, except for lengths from 13 to 49; only what those lengths need is implemented here.

use std::ops::Range;

/// Up to this length, insertion sort is used.
const INSERTION_MAX: usize = 12;
/// From this length on, pdqsort first tries to shift the few misplaced items into place.
const SHIFTING_MIN: usize = 50;

/// Adds `item` to `items`, which are sorted by `key`, and leaves them in the order that Go would.
pub(crate) fn insert<T, K: Ord + ?Sized>(items: &mut Vec<T>, item: T, key: fn(&T) -> &K) {
    let len = items.len() + 1;
    if len >= SHIFTING_MIN {
        let position = items.partition_point(|other| key(other) <= key(&item));
        return items.insert(position, item);
    }
    items.push(item);
    Pdqsort { items, key }.sort(0..len, len.ilog2() + 1);
}

struct Pdqsort<'a, T, K: ?Sized> {
    items: &'a mut [T],
    key: fn(&T) -> &K,
}

impl<T, K: Ord + ?Sized> Pdqsort<'_, T, K> {
    fn key(&self, at: usize) -> &K {
        (self.key)(&self.items[at])
    }

    /// Falls back to heapsort after `shuffles_left` unbalanced partitions.
    fn sort(&mut self, mut part: Range<usize>, mut shuffles_left: u32) {
        let (mut is_balanced, mut has_moved) = (true, false);
        while part.len() > INSERTION_MAX {
            if shuffles_left == 0 {
                return self.heapsort(part);
            }
            if !is_balanced {
                shuffle_middle(&mut self.items[part.clone()]);
                shuffles_left -= 1;
            } else if !has_moved && part.clone().map(|at| self.key(at)).is_sorted() {
                return;
            }
            let first = part.start;
            let mut quartiles = [1, 2, 3].map(|quartile| first + part.len() / 4 * quartile);
            quartiles.sort_by_key(|at| self.key(*at));
            self.items.swap(first, quartiles[1]);
            if first > 0 && self.key(first - 1) >= self.key(first) {
                // The pivot is the smallest key here, so the items that equal it are done.
                (part.start, _) = self.partition(&part, K::le);
                continue;
            }
            let boundary;
            (boundary, has_moved) = self.partition(&part, K::lt);
            self.items.swap(first, boundary - 1);
            let (low, high) = (first..boundary - 1, boundary..part.end);
            // The pivot counts towards the high side.
            is_balanced = low.len().min(high.len() + 1) >= part.len() / 8;
            let (shorter, longer) = if low.len() <= high.len() { (low, high) } else { (high, low) };
            self.sort(shorter, shuffles_left);
            part = longer;
        }
        let key = self.key;
        self.items[part].sort_by(|one, other| key(one).cmp(key(other)));
    }

    /// Hoare's partition around the first item. Returns where the high items start, and whether any item moved.
    fn partition(&mut self, part: &Range<usize>, is_low: fn(&K, &K) -> bool) -> (usize, bool) {
        let mut unknown = part.start + 1..part.end;
        let mut has_moved = false;
        while !unknown.is_empty() {
            let pivot = self.key(part.start);
            if is_low(self.key(unknown.start), pivot) {
                unknown.start += 1;
            } else if is_low(self.key(unknown.end - 1), pivot) {
                self.items.swap(unknown.start, unknown.end - 1);
                has_moved = true;
            } else {
                unknown.end -= 1;
            }
        }
        (unknown.start, has_moved)
    }

    fn heapsort(&mut self, part: Range<usize>) {
        for parent in part.clone().rev() {
            self.sift_down(part.clone(), parent);
        }
        for last in part.clone().rev() {
            self.items.swap(part.start, last);
            self.sift_down(part.start..last, part.start);
        }
    }

    fn sift_down(&mut self, heap: Range<usize>, parent: usize) {
        let left = 2 * parent + 1 - heap.start;
        // Of equal keys the last one listed wins.
        let family = [left + 1, left, parent].into_iter().filter(|at| heap.contains(at));
        if let Some(child) = family.max_by_key(|at| self.key(*at)).filter(|at| *at != parent) {
            self.items.swap(parent, child);
            self.sift_down(heap, child);
        }
    }
}

/// Swaps three items in the middle with ones chosen by xorshift64, seeded with the length.
fn shuffle_middle<T>(items: &mut [T]) {
    let len = items.len();
    let mut state = len as u64;
    for at in (len / 4 * 2 - 1..).take(3) {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        items.swap(at, (state % (2 << len.ilog2())) as usize % len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The digest comes from the same loop in Go 1.26, with `append` and `sort.Sort` in place of [`insert`].
    #[test]
    fn equal_keys_end_up_in_the_order_of_gos_sort() {
        let (mut random, mut orders) = (1_u64, Vec::new());
        for round in 0..3000 {
            let mut items: Vec<(u64, u8)> = Vec::new();
            for number in 0..60 {
                random = random * 48271 % 0x7fff_ffff;
                insert(&mut items, (random % (1 + round % 30), number), |(key, _)| key);
                orders.extend(items.iter().map(|(_, number)| *number));
            }
        }
        assert_eq!(stdx::fnv::fnv1a_64(&orders), 6060214202956407911);
    }
}
