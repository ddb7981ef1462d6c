//! The tree of keys, with one writer. A reader waits only if the writer holds the leaf that it reads.
//!
//! A directory, which is replaced whole, says where each leaf begins. Leaves are changed in place, each under a lock of its
//! own. When leaves are split, joined or removed, the writer
//!
//! 1. takes the content out of the old ones, whose locks it holds,
//! 2. stores a directory with the new ones, and only then
//! 3. lets go of the locks.
//!
//! A reader with an old directory therefore finds either a leaf in use, which has every key that the directory assigns to it, or an emptied
//! one. In that case it reloads the directory, which is already the new one. The range of a leaf in use never shrinks; it grows when a
//! neighbour is removed.
//!
//! There is no deadlock, because readers hold one lock at a time and only the writer holds several.

use super::generations::{Found, KeyGenerations};
use super::keys::Keys;
use super::leaf::Leaf;
use super::shared::{Cell, Lock};
use std::ops::{Bound, ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use types::Revision;

/// The tree; see the module.
#[derive(Debug)]
pub(super) struct Tree {
    directory: Cell<Directory>,
    /// Held during each change.
    writer: Lock<()>,
    key_count: AtomicUsize,
}

/// A leaf as readers and writer share it; `None` once it is replaced.
type Shell = Lock<Option<Leaf>>;

/// All leaves in order, in branches.
#[derive(Debug)]
struct Directory {
    /// At least one, each with at least one leaf.
    branches: Vec<Arc<Branch>>,
}

/// Some neighbouring leaves.
#[derive(Debug, Default)]
struct Branch {
    /// Above all keys of the branches before, and not above any key here. Of no meaning in the first branch.
    lower: Arc<[u8]>,
    /// The same for each leaf. The first one also takes what is below its bound.
    lowers: Keys,
    leaves: Vec<Arc<Shell>>,
}

/// Where a leaf is in a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LeafPosition {
    branch: usize,
    leaf: usize,
}

impl Default for Tree {
    fn default() -> Self {
        Self::build(Vec::new())
    }
}

impl Tree {
    /// The tree of `leaves`, which are in order and not empty.
    pub fn build(leaves: Vec<Leaf>) -> Self {
        let key_count = leaves.iter().map(Leaf::len).sum();
        let directory = Cell::new(Directory::build(leaves));
        Self { directory, writer: Lock::new(()), key_count: AtomicUsize::new(key_count) }
    }

    /// Number of keys.
    pub fn len(&self) -> usize {
        self.key_count.load(Ordering::Relaxed)
    }

    /// Hands what is known about `key` to `read`; `None` if there is no such key.
    pub fn get<R>(&self, key: &[u8], read: impl FnOnce(&KeyGenerations) -> R) -> Option<R> {
        loop {
            let directory = self.directory.load();
            let shell = directory.leaf(directory.find(key)).read();
            if let Some(leaf) = &*shell {
                return leaf.keys().search(key).ok().map(|at| read(leaf.history(at)));
            }
        }
    }

    /// Hands the next `keys_max` keys (at least one) between two bounds to `visit`, in order, as leaves and places in
    /// them, until it breaks. Returns their number, and the last one of them if more follow.
    ///
    /// `visit` runs under the leaf's lock: it must be short and must not call the tree.
    pub fn step(
        &self,
        bounds: (Bound<&[u8]>, Bound<&[u8]>),
        keys_max: usize,
        mut visit: impl FnMut(&Leaf, usize) -> ControlFlow<()>,
    ) -> (usize, Option<Vec<u8>>) {
        let (mut seen, mut last, mut has_more) = (0, None, false);
        self.walk(bounds, |leaf, positions| {
            for at in positions {
                if last.is_some() {
                    has_more = true;
                    return ControlFlow::Break(());
                }
                seen += 1;
                if visit(leaf, at).is_break() || seen >= keys_max {
                    last = Some(leaf.keys().get(at));
                }
            }
            ControlFlow::Continue(())
        });
        (seen, last.filter(|_| has_more))
    }

    /// Counts the keys between two bounds that were alive at main revision `revision`, in steps: it stops after a leaf when
    /// it has looked at `most` keys and leaves. Returns what it has looked at, the count, and the last key if more may follow.
    pub fn count(
        &self,
        bounds: (Bound<&[u8]>, Bound<&[u8]>),
        revision: i64,
        most: usize,
    ) -> (usize, usize, Option<Vec<u8>>) {
        let (mut seen, mut count, mut last) = (0, 0, None);
        self.walk(bounds, |leaf, positions| {
            let is_whole = positions.len() == leaf.len();
            if let Some(live) = leaf.live_len_at(revision).filter(|_| is_whole) {
                (seen, count) = (seen + 1, count + live);
            } else {
                seen += positions.len();
                count += positions.clone().filter(|at| leaf.history(*at).get(revision).is_some()).count();
            }
            if seen < most {
                return ControlFlow::Continue(());
            }
            last = Some(leaf.keys().get(positions.end - 1));
            ControlFlow::Break(())
        });
        (seen, count, last)
    }

    /// Hands the leaves with keys between two bounds to `visit`, in order and with the positions of those keys, until it
    /// breaks.
    ///
    /// Keys that are inserted meanwhile may be missed, visited twice, or visited outside the bounds, because a leaf takes over the range of
    /// a removed successor. That is harmless: they are newer than the revision being read.
    pub fn walk(
        &self,
        (lower, upper): (Bound<&[u8]>, Bound<&[u8]>),
        mut visit: impl FnMut(&Leaf, Range<usize>) -> ControlFlow<()>,
    ) {
        // Where the first leaf begins that was replaced meanwhile.
        let mut resumed: Option<Vec<u8>> = None;
        'look: loop {
            let directory = self.directory.load();
            let lower = resumed.as_deref().map_or(lower, Bound::Included);
            let [first, last] = [lower, upper].map(|bound| match bound {
                Bound::Included(key) | Bound::Excluded(key) => Some(directory.find(key)),
                Bound::Unbounded => None,
            });
            let mut next = Some(first.unwrap_or(LeafPosition { branch: 0, leaf: 0 }));
            while let Some(place) = next {
                let (is_first, is_last) = (Some(place) == first, last.is_some_and(|last| place >= last));
                let shell = directory.leaf(place).read();
                let Some(leaf) = &*shell else {
                    if !is_first {
                        resumed = directory.lower(place).or(resumed);
                    }
                    continue 'look;
                };
                // Search only the first and the last leaf. Reading the keys of the others would cause cache misses.
                let positions = leaf.positions(
                    if is_first { lower } else { Bound::Unbounded },
                    if is_last { upper } else { Bound::Unbounded },
                );
                if !positions.is_empty() && visit(leaf, positions).is_break() || is_last {
                    return;
                }
                next = directory.next(place);
            }
            return;
        }
    }

    /// Adds a put of `key` at `revision`, with a record of `record_len` bytes; see [`KeyGenerations::put`].
    pub fn put(&self, key: &[u8], revision: Revision, record_len: u32) -> Found {
        let _writer = self.writer.write();
        let directory = self.directory.load();
        let place = directory.find(key);
        let mut shell = directory.leaf(place).write();
        let leaf = in_use(&mut shell);
        let at = match leaf.keys().search(key) {
            Ok(at) => return leaf.change(at, |history| history.put(revision, record_len)),
            Err(at) => at,
        };
        let history = KeyGenerations::new(revision, record_len);
        if leaf.has_room(key) {
            leaf.insert(at, key, history);
        } else {
            let parts = std::mem::take(leaf).insert_and_split(at, key, history);
            self.directory.store(directory.replaced(place, 1, parts));
            *shell = None;
        }
        self.key_count.fetch_add(1, Ordering::Relaxed);
        Found::created(revision, record_len)
    }

    /// Changes what is known about `key`; `None` if there is no such key.
    pub fn change<R>(&self, key: &[u8], change: impl FnOnce(&mut KeyGenerations) -> R) -> Option<R> {
        self.change_in_leaf(key, |leaf, at| leaf.change(at, change))
    }

    /// Hands the leaf of `key` and its position there to `change`, which adds and removes no key; `None` if there is no such
    /// key.
    pub fn change_in_leaf<R>(&self, key: &[u8], change: impl FnOnce(&mut Leaf, usize) -> R) -> Option<R> {
        let _writer = self.writer.write();
        let directory = self.directory.load();
        let mut shell = directory.leaf(directory.find(key)).write();
        let leaf = in_use(&mut shell);
        let at = leaf.keys().search(key).ok()?;
        Some(change(leaf, at))
    }

    /// Hands the next `keys_max` keys (at least one) after `after` to `retain`, in order, and removes those that it
    /// returns false for. Returns the last one of them if more follow. It may skip a leaf without a change at main revision
    /// `changed_from` or later, which then counts as one key.
    pub fn retain(
        &self,
        after: Option<&[u8]>,
        keys_max: usize,
        changed_from: i64,
        mut retain: impl FnMut(&mut KeyGenerations) -> bool,
    ) -> Option<Vec<u8>> {
        let _writer = self.writer.write();
        let mut left = keys_max.max(1);
        let mut passed = after.map(<[u8]>::to_vec);
        loop {
            let directory = self.directory.load();
            let lower = passed.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let (mut place, mut positions) = directory.first_after(lower)?;
            if left == 0 {
                return passed;
            }
            let mut shell = directory.leaf(place).write();
            while left > 1 && !in_use(&mut shell).may_have_changed(changed_from) {
                left -= 1;
                place = directory.next(place)?;
                shell = directory.leaf(place).write();
                positions = 0..in_use(&mut shell).len();
            }
            let leaf = in_use(&mut shell);
            let positions = positions.start..positions.end.min(positions.start + left);
            left -= positions.len();
            leaf.keys().copy_to(positions.end - 1, passed.get_or_insert_default());
            let dead: Vec<usize> = positions.filter(|at| !retain(leaf.compact(*at))).collect();
            if !dead.is_empty() {
                leaf.remove(&dead);
                self.key_count.fetch_sub(dead.len(), Ordering::Relaxed);
            }
            self.tidy(&directory, place, &mut shell);
        }
    }

    /// Removes a leaf without keys, and joins one with few keys and the one before.
    fn tidy(&self, directory: &Directory, place: LeafPosition, shell: &mut Option<Leaf>) {
        let leaf = in_use(shell);
        if leaf.is_empty() {
            self.directory.store(directory.replaced(place, 1, Vec::new()));
            *shell = None;
        } else if leaf.is_small() && place.leaf > 0 {
            let before = LeafPosition { leaf: place.leaf - 1, ..place };
            let mut before_shell = directory.leaf(before).write();
            let joined = in_use(&mut before_shell);
            match joined.append(std::mem::take(leaf)) {
                Ok(()) => {
                    let joined = std::mem::take(joined);
                    self.directory.store(directory.replaced(before, 2, vec![joined]));
                    (*before_shell, *shell) = (None, None);
                }
                Err(kept) => *leaf = kept,
            }
        }
    }
}

/// The content of a leaf that the writer has found in the newest directory.
fn in_use(shell: &mut Option<Leaf>) -> &mut Leaf {
    shell.as_mut().expect("only the writer replaces leaves, and its directory has none that is replaced")
}

impl Directory {
    fn build(leaves: Vec<Leaf>) -> Self {
        let mut branches = Vec::new();
        let mut branch = Branch::default();
        let mut lower = leaves.first().map(|leaf| leaf.keys().get(0)).unwrap_or_default();
        let mut leaves = leaves.into_iter().peekable();
        while let Some(leaf) = leaves.next() {
            let next_lower = leaves.peek().map(|next| next.lower_bound(&leaf));
            if branch.leaves.len() >= Branch::BUILT_LEAVES_MAX || branch.has_long_lowers() {
                branches.push(Arc::new(std::mem::take(&mut branch)));
            }
            if branch.leaves.is_empty() {
                branch.lower = lower.as_slice().into();
            }
            branch.insert(branch.leaves.len(), &lower, leaf);
            lower = next_lower.unwrap_or_default();
        }
        if branch.leaves.is_empty() {
            branch.insert(0, &[], Leaf::default());
        }
        branches.push(Arc::new(branch));
        Self { branches }
    }

    /// The leaf whose range holds `key`.
    fn find(&self, key: &[u8]) -> LeafPosition {
        let branch = self.branches[1..].partition_point(|branch| *branch.lower <= *key);
        let leaf = self.branches[branch].lowers.search(key).unwrap_or_else(|at| at.saturating_sub(1));
        LeafPosition { branch, leaf }
    }

    fn leaf(&self, place: LeafPosition) -> &Shell {
        &self.branches[place.branch].leaves[place.leaf]
    }

    /// A bound between a leaf and the one before it; `None` for the first.
    fn lower(&self, LeafPosition { branch, leaf }: LeafPosition) -> Option<Vec<u8>> {
        match (branch, leaf) {
            (0, 0) => None,
            (_, 0) => Some(self.branches[branch].lower.to_vec()),
            _ => Some(self.branches[branch].lowers.get(leaf)),
        }
    }

    fn next(&self, place: LeafPosition) -> Option<LeafPosition> {
        let LeafPosition { branch, leaf } = place;
        if leaf + 1 < self.branches[branch].leaves.len() {
            return Some(LeafPosition { branch, leaf: leaf + 1 });
        }
        (branch + 1 < self.branches.len()).then_some(LeafPosition { branch: branch + 1, leaf: 0 })
    }

    /// For the writer: the first leaf with keys after a bound, and where they are.
    fn first_after(&self, lower: Bound<&[u8]>) -> Option<(LeafPosition, Range<usize>)> {
        let mut place = match lower {
            Bound::Included(key) | Bound::Excluded(key) => self.find(key),
            Bound::Unbounded => LeafPosition { branch: 0, leaf: 0 },
        };
        loop {
            let positions = in_use(&mut self.leaf(place).write()).positions(lower, Bound::Unbounded);
            if !positions.is_empty() {
                return Some((place, positions));
            }
            place = self.next(place)?;
        }
    }

    /// The same with `leaves` in the place of `count` neighbours, which lie in one branch.
    fn replaced(&self, place: LeafPosition, count: usize, leaves: Vec<Leaf>) -> Self {
        let mut parts = self.branches[place.branch].replaced(place.leaf, count, leaves).halved_if_large();
        let mut branches = Vec::with_capacity(self.branches.len() + 1);
        branches.extend_from_slice(&self.branches[..place.branch]);
        parts.retain(|branch| !branch.leaves.is_empty());
        branches.extend(parts.into_iter().map(Arc::new));
        branches.extend_from_slice(&self.branches[place.branch + 1..]);
        if branches.is_empty() { Self::build(Vec::new()) } else { Self { branches } }
    }
}

impl Branch {
    /// Most leaves in a branch.
    const LEAVES_MAX: usize = 128;
    /// Most leaves in a branch that is built at once: a few more fit.
    const BUILT_LEAVES_MAX: usize = Self::LEAVES_MAX * 3 / 4;
    /// Bytes of bounds at which a branch is halved, for they are copied whenever one of its leaves is split.
    const LOWER_BYTES_MAX: usize = 64 << 10;

    fn has_long_lowers(&self) -> bool {
        self.leaves.len() > 1 && self.lowers.byte_len() > Self::LOWER_BYTES_MAX
    }

    fn insert(&mut self, at: usize, lower: &[u8], leaf: Leaf) {
        self.lowers.insert(at, lower);
        self.leaves.insert(at, Arc::new(Lock::new(Some(leaf))));
    }

    fn replaced(&self, at: usize, count: usize, leaves: Vec<Leaf>) -> Self {
        let end = at + count;
        let mut new = Self {
            lower: self.lower.clone(),
            lowers: self.lowers.select((0..at).chain(end..self.lowers.len())),
            leaves: Vec::with_capacity(self.leaves.len() + leaves.len()),
        };
        new.leaves.extend_from_slice(&self.leaves[..at]);
        new.leaves.extend_from_slice(&self.leaves[end..]);
        let mut lowers: Vec<Vec<u8>> = leaves.windows(2).map(|pair| pair[1].lower_bound(&pair[0])).collect();
        if let Some(first) = leaves.first() {
            // The first leaf of a branch takes keys below its bound, which must stay below the next one.
            lowers.insert(0, if at == 0 { first.keys().get(0) } else { self.lowers.get(at) });
        }
        for (offset, (leaf, lower)) in leaves.into_iter().zip(lowers).enumerate() {
            new.insert(at + offset, &lower, leaf);
        }
        new
    }

    fn halved_if_large(self) -> Vec<Self> {
        if self.leaves.len() <= Self::LEAVES_MAX && !self.has_long_lowers() {
            return vec![self];
        }
        let half = self.leaves.len() / 2;
        let right = Self {
            lower: self.lowers.get(half).into(),
            lowers: self.lowers.select(half..self.leaves.len()),
            leaves: self.leaves[half..].to_vec(),
        };
        let left = Self {
            lower: self.lower,
            lowers: self.lowers.select(0..half),
            leaves: self.leaves[..half].to_vec(),
        };
        vec![left, right]
    }
}

#[cfg(test)]
impl Tree {
    /// Every key with its history.
    pub fn pairs(&self) -> Vec<(Vec<u8>, KeyGenerations)> {
        let mut pairs = Vec::new();
        self.walk((Bound::Unbounded, Bound::Unbounded), |leaf, positions| {
            pairs.extend(positions.map(|at| (leaf.keys().get(at), leaf.history(at).clone())));
            ControlFlow::Continue(())
        });
        pairs
    }

    pub fn leaf_count(&self) -> usize {
        self.directory.load().branches.iter().map(|branch| branch.leaves.len()).sum()
    }

    /// Checks what must hold between two changes.
    pub fn check(&self) {
        let directory = self.directory.load();
        let (mut key_count, mut last) = (0, None);
        for (number, branch) in directory.branches.iter().enumerate() {
            assert!((1..=Branch::LEAVES_MAX).contains(&branch.leaves.len()));
            assert_eq!(branch.lowers.len(), branch.leaves.len());
            for (at, shell) in branch.leaves.iter().enumerate() {
                let shell = shell.read();
                let leaf = shell.as_ref().expect("in use");
                assert!(!leaf.is_empty() || self.len() == 0, "an empty leaf stays");
                key_count += leaf.len();
                let keys: Vec<Vec<u8>> = (0..leaf.len()).map(|at| leaf.keys().get(at)).collect();
                assert!(keys.is_sorted_by(|a, b| a < b));
                let lower = branch.lowers.get(at);
                let outer = (number > 0).then(|| branch.lower.to_vec()).filter(|_| at == 0);
                let bounds = outer.into_iter().chain((at > 0).then_some(lower));
                for bound in bounds {
                    assert!(last < Some(bound.clone()) && keys.first().is_none_or(|first| bound <= *first));
                }
                last = keys.last().cloned().or(last);
            }
            let lowers: Vec<Vec<u8>> = (0..branch.lowers.len()).map(|at| branch.lowers.get(at)).collect();
            assert!(lowers.is_sorted_by(|a, b| a < b));
        }
        assert_eq!(key_count, self.len());
    }
}
