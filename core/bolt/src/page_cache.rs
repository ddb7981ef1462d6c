//! Finds out whether a read would wait for the disk, and does that waiting for it (contract C33).
//!
//! A page fault blocks its thread, and reads hundreds of kilobytes around the page. Asking the kernel first takes a system call
//! per page, so few reads ask until one has missed.

use crate::format::{MAX_DEPTH, PageId};
use crate::page::{Kind, NodePage, Pages};
use crate::root::Bucket;
use std::sync::atomic::{AtomicU32, Ordering};

/// After a miss, every read asks until this many in a row have found their pages.
const HITS_TO_TRUST: u32 = 10_000;
/// The most keys of one read that are asked for.
const SAMPLES_MAX: usize = 16;
/// The kernel may cut a larger hint short.
const HINT_BYTES_MAX: u64 = 128 << 10;

/// How many more reads of a file ask for their pages. A file that was just opened may not be cached at all.
pub(crate) struct Distrust(AtomicU32);

impl Default for Distrust {
    fn default() -> Self {
        Self(AtomicU32::new(HITS_TO_TRUST))
    }
}

impl<'a> Bucket<'a> {
    /// Whether reading `count` keys, of which `key` returns each, would probably wait for the disk. Unless a read has missed
    /// recently, only one that `is_sample` asks the kernel.
    pub fn would_wait<K: AsRef<[u8]>>(
        &self,
        count: usize,
        key: impl Fn(usize) -> K,
        is_sample: bool,
    ) -> bool {
        let distrust = &self.pages().distrust.0;
        let left = distrust.load(Ordering::Relaxed);
        let samples = if left > 0 { SAMPLES_MAX } else { usize::from(is_sample) };
        if samples == 0 || count == 0 {
            return false;
        }
        let is_missed =
            (0..count).rev().step_by(count.div_ceil(samples)).any(|at| !self.is_cached(key(at).as_ref()));
        if is_missed || left > 0 {
            // A count that is lost to another thread does no harm.
            distrust.store(if is_missed { HITS_TO_TRUST } else { left - 1 }, Ordering::Relaxed);
        }
        is_missed
    }

    /// Brings the leaves of `keys` into the page cache, and no other leaves. The device gets the requests of one level of the
    /// tree together. A page that breaks the format is left to the read.
    pub fn fetch<K: AsRef<[u8]>>(&self, keys: &[K]) {
        let (pages, Some(root)) = (self.pages(), self.root_id()) else { return };
        let mut level: Vec<(PageId, &[u8])> = keys.iter().map(|key| (root, key.as_ref())).collect();
        for _ in 0..MAX_DEPTH {
            level.sort_unstable_by_key(|(id, _)| *id);
            let groups = || level.chunk_by(|one, next| one.0 == next.0);
            hint(pages, groups().map(|group| (group[0].0, 1)));
            let nodes: Vec<_> =
                groups().filter_map(|group| Some((pages.node(group[0].0).ok()?, group))).collect();
            hint(pages, nodes.iter().map(|(node, _)| (PageId(node.id().0 + 1), node.page_count() - 1)));
            let mut below = Vec::new();
            for (node, group) in nodes {
                for page in node.bytes().chunks(pages.page_size as usize) {
                    std::hint::black_box(page[0]);
                }
                below.extend(group.iter().filter_map(|(_, key)| Some((child(&node, key)?, *key))));
            }
            level = below;
        }
    }

    /// Whether all pages on the way to `key` are cached. It reads no page that is not.
    fn is_cached(&self, key: &[u8]) -> bool {
        let (pages, mut next) = (self.pages(), self.root_id());
        let page_size = u64::from(pages.page_size);
        for _ in 0..MAX_DEPTH {
            let Some(id) = next.filter(|id| *id < pages.high_water) else { break };
            if !pages.view.is_cached(id.0 * page_size, page_size) {
                return false;
            }
            let Ok(node) = pages.node(id) else { break };
            if node.page_count() > 1 && !pages.view.is_cached(id.0 * page_size, node.page_count() * page_size)
            {
                return false;
            }
            next = child(&node, key);
        }
        true
    }
}

fn child(node: &NodePage<'_>, key: &[u8]) -> Option<PageId> {
    (node.kind() == Kind::Branch).then(|| node.child(node.search_child(key).ok()?).ok()).flatten()
}

/// Starts readahead for `runs`, each a first page and a count, in ascending order. Adjacent runs become one request.
fn hint(pages: &Pages, runs: impl Iterator<Item = (PageId, u64)>) {
    let count_max = (HINT_BYTES_MAX / u64::from(pages.page_size)).max(1);
    let mut joined: Vec<(u64, u64)> = Vec::new();
    for (PageId(first), count) in runs.filter(|(first, count)| *count > 0 && *first < pages.high_water) {
        match joined.last_mut() {
            Some((_, end)) if *end == first => *end += count,
            _ => joined.push((first, first + count)),
        }
    }
    for (first, end) in joined {
        for start in (first..end).step_by(count_max as usize) {
            pages.will_need(PageId(start), count_max.min(end - start));
        }
    }
}
