//! The tree, and the order in which compaction and readers look at it (contract C4), under a scheduler that tries out
//! orders of steps: `tree.rs` is compiled once more, on cells whose every use may be interrupted.

#[allow(clippy::duplicate_mod, dead_code, reason = "the same tree, and not all of it")]
#[path = "tree.rs"]
mod tree;

/// The cells of `shared.rs`.
mod shared {
    use shuttle::sync::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
    use std::ops::Deref;
    use std::sync::Arc;

    #[derive(Debug)]
    pub struct Cell<T>(Mutex<Arc<T>>);

    impl<T> Cell<T> {
        pub fn new(value: T) -> Self {
            Self(Mutex::new(Arc::new(value)))
        }

        pub fn load(&self) -> impl Deref<Target = Arc<T>> {
            Box::new(self.0.lock().unwrap().clone())
        }

        pub fn store(&self, value: T) {
            *self.0.lock().unwrap() = Arc::new(value);
        }
    }

    #[derive(Debug)]
    pub struct Lock<T>(RwLock<T>);

    impl<T> Lock<T> {
        pub fn new(value: T) -> Self {
            Self(RwLock::new(value))
        }

        pub fn read(&self) -> RwLockReadGuard<'_, T> {
            self.0.read().unwrap()
        }

        pub fn write(&self) -> RwLockWriteGuard<'_, T> {
            self.0.write().unwrap()
        }
    }
}

use super::leaf::LeafBuilder;
use super::{generations, keys, leaf};
use generations::KeyGenerations;
use shuttle::sync::atomic::{AtomicI64, Ordering};
use shuttle::thread;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;
use tree::Tree;
use types::Revision;

/// What apply shares with readers.
struct Store {
    tree: Tree,
    /// Moved after the tree was changed.
    revision: AtomicI64,
    /// Moved before the tree drops anything.
    compacted: AtomicI64,
}

/// Keys there from the beginning; the leaf with them is nearly full.
const OLD_KEYS: i64 = 54;

/// Old keys have odd numbers.
fn key(number: i64) -> [u8; 2] {
    [b'k', u8::try_from(number).unwrap()]
}

impl Store {
    /// A store at revision 1 whose keys were created there.
    fn new() -> Self {
        let mut leaves = LeafBuilder::default();
        for number in 0..OLD_KEYS {
            leaves.push(&key(2 * number + 1), KeyGenerations::new(Revision::new(1, number), 9));
        }
        Self {
            tree: Tree::build(leaves.finish()),
            revision: AtomicI64::new(1),
            compacted: AtomicI64::new(-1),
        }
    }

    /// Puts new keys, each at a revision of its own, which splits the leaf.
    fn put(&self) {
        for number in 0..12 {
            self.tree.put(&key(8 * number), Revision::new(2 + number, 0), 9);
            self.revision.store(2 + number, Ordering::SeqCst);
        }
    }

    /// Deletes the old keys in one transaction.
    fn delete(&self) {
        for number in 0..OLD_KEYS {
            let revision = Revision::new(14, number);
            let deleted = self.tree.change(&key(2 * number + 1), |history| history.tombstone(revision));
            assert_eq!(deleted, Some(Ok(())));
        }
        self.revision.store(14, Ordering::SeqCst);
    }

    /// Drops the old keys, which joins leaves.
    fn compact(&self) {
        self.revision.store(15, Ordering::SeqCst);
        self.compacted.store(15, Ordering::SeqCst);
        let mut last = None;
        loop {
            last = self.tree.retain(last.as_deref(), 40, 0, |history| history.compact(15));
            if last.is_none() {
                return;
            }
        }
    }

    /// What is alive at `revision`, when all of this is done in order.
    fn expected(revision: i64) -> Vec<[u8; 2]> {
        let old = (0..OLD_KEYS).filter(|_| revision < 14).map(|number| key(2 * number + 1));
        let new = (0..12).filter(|number| 2 + number <= revision).map(|number| key(8 * number));
        let mut keys: Vec<_> = old.chain(new).collect();
        keys.sort_unstable();
        keys
    }

    /// Reads everything in steps, at the revision shown, and gives up if a compaction passes by.
    fn read(&self) {
        let revision = self.revision.load(Ordering::SeqCst);
        let (mut found, mut last) = (Vec::new(), None::<Vec<u8>>);
        loop {
            let lower = last.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            (_, last) = self.tree.step((lower, Bound::Unbounded), 50, |leaf, at| {
                if leaf.history(at).get(revision).is_some() {
                    found.push(leaf.keys().get(at));
                }
                ControlFlow::Continue(())
            });
            if self.compacted.load(Ordering::SeqCst) > revision {
                return;
            }
            if last.is_none() {
                break;
            }
        }
        assert_eq!(found, Self::expected(revision), "at {revision}");
        let [first, ..] = found.as_slice() else { panic!("there are always keys") };
        let is_alive = self.tree.get(first, |history| history.get(revision).is_some());
        let is_compacted = self.compacted.load(Ordering::SeqCst) > revision;
        assert!(is_compacted || is_alive == Some(true), "at {revision}");
    }
}

/// Two readers beside `write`, after `prepare`.
fn check(prepare: fn(&Store), write: fn(&Store)) {
    let run = move || {
        let store = Arc::new(Store::new());
        prepare(&store);
        let reader = |store: Arc<Store>| thread::spawn(move || (0..3).for_each(|_| store.read()));
        let readers = [reader(store.clone()), reader(store.clone())];
        write(&store);
        readers.into_iter().for_each(|reader| reader.join().unwrap());
        store.tree.check();
    };
    shuttle::check_random(run, 500);
    shuttle::check_pct(run, 500, 3);
}

#[test]
fn readers_find_exactly_what_their_revision_holds_while_leaves_are_split() {
    check(|_| (), Store::put);
}

#[test]
fn readers_find_exactly_what_their_revision_holds_while_keys_are_deleted() {
    check(Store::put, Store::delete);
}

#[test]
fn readers_find_exactly_what_their_revision_holds_while_leaves_are_joined() {
    let prepare = |store: &Store| {
        store.put();
        store.delete();
    };
    check(prepare, Store::compact);
}
