//! The tree against a sorted map: keys of every length, in numbers that split and join leaves and branches.

use super::tree::Tree;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use stdx::prng::Prng;
use types::Revision;

/// Keys as people make them: paths with numbers, some that begin like others, and now and then one that fills a leaf.
fn random_key(prng: &mut Prng) -> Vec<u8> {
    let number = prng.below(3000);
    match prng.below(40) {
        0 => vec![b'/'; prng.below(3) as usize],
        1 => format!("/a/{}", "long".repeat(100 * (1 + number as usize % 90))).into_bytes(),
        2..10 => format!("/a/{number}").into_bytes(),
        _ => format!("/{}/some/name-{number:04}", number % 7).into_bytes(),
    }
}

fn random_bound(prng: &mut Prng) -> Bound<Vec<u8>> {
    match prng.below(3) {
        0 => Bound::Unbounded,
        1 => Bound::Included(random_key(prng)),
        _ => Bound::Excluded(random_key(prng)),
    }
}

fn as_slice(bound: &Bound<Vec<u8>>) -> Bound<&[u8]> {
    bound.as_ref().map(Vec::as_slice)
}

/// Reads a part of the tree in steps.
fn compare_part(prng: &mut Prng, tree: &Tree, model: &BTreeMap<Vec<u8>, i64>) {
    let (mut lower, upper) = (random_bound(prng), random_bound(prng));
    let keys = |bound: &Bound<Vec<u8>>| match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key.clone()),
        Bound::Unbounded => None,
    };
    if keys(&lower).zip(keys(&upper)).is_some_and(|(lower, upper)| lower >= upper) {
        return;
    }
    let expected: Vec<_> =
        model.range((lower.clone(), upper.clone())).map(|(k, v)| (k.clone(), *v)).collect();
    let mut found = Vec::new();
    let keys_max = 1 + prng.below(300) as usize;
    loop {
        let bounds = (as_slice(&lower), as_slice(&upper));
        let (seen, last) = tree.step(bounds, keys_max, |leaf, at| {
            found.push((leaf.keys().get(at), leaf.history(at).newest().main));
            ControlFlow::Continue(())
        });
        assert!(seen <= keys_max);
        match last {
            Some(last) => lower = Bound::Excluded(last),
            None => break,
        }
    }
    assert!(found == expected, "{} keys instead of {}", found.len(), expected.len());
}

/// Drops keys in steps; `share` of 100 go.
fn drop_some(prng: &mut Prng, tree: &Tree, model: &mut BTreeMap<Vec<u8>, i64>, share: i64) {
    let mut last = None;
    loop {
        let keys_max = 1 + prng.below(500) as usize;
        last = tree.retain(last.as_deref(), keys_max, 0, |history| history.newest().main % 100 >= share);
        if last.is_none() {
            break;
        }
    }
    model.retain(|_, main| *main % 100 >= share);
}

fn check(seed: u64) {
    let mut prng = Prng::new(seed);
    let (tree, mut model) = (Tree::default(), BTreeMap::new());
    let mut main = 1;
    for _ in 0..12 {
        for _ in 0..prng.below(4000) {
            main += 1;
            let key = random_key(&mut prng);
            assert_eq!(tree.put(&key, Revision::new(main, 0), 9).modified.main, main);
            model.insert(key, main);
        }
        tree.check();
        assert_eq!(tree.len(), model.len());
        for _ in 0..50 {
            let key = random_key(&mut prng);
            assert_eq!(tree.get(&key, |history| history.newest().main), model.get(&key).copied());
            compare_part(&mut prng, &tree, &model);
        }
        let share = [0, 3, 50, 97, 100][prng.below(5) as usize];
        drop_some(&mut prng, &tree, &mut model, share);
        tree.check();
        compare_part(&mut prng, &tree, &model);
    }
}

#[test]
fn random_changes_agree_with_a_sorted_map() {
    for seed in 0..12 {
        check(seed);
    }
}

#[test]
fn keys_that_only_ascend_fill_their_leaves() {
    let tree = Tree::default();
    for number in 0..20_000 {
        tree.put(format!("/events/{number:08}").as_bytes(), Revision::new(2 + number, 0), 9);
    }
    tree.check();
    assert!(tree.leaf_count() < 20_000 / 60, "{} leaves", tree.leaf_count());
}

#[test]
fn keys_of_the_largest_size_have_leaves_of_their_own() {
    let tree = Tree::default();
    let long = |last: u8| [&[7; 1_500_000][..], &[last]].concat();
    for last in [5, 1, 9, 3] {
        tree.put(&long(last), Revision::new(2 + i64::from(last), 0), 9);
        tree.put(&[last], Revision::new(20 + i64::from(last), 0), 9);
    }
    tree.check();
    let found = tree.pairs().into_iter().map(|(key, history)| (key.len(), history.newest().main));
    let expected =
        [(1, 21), (1, 23), (1, 25), (1_500_001, 3), (1_500_001, 5), (1_500_001, 7), (1_500_001, 11), (1, 29)];
    assert_eq!(found.collect::<Vec<_>>(), expected);
}
