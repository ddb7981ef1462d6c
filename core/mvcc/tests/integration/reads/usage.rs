//! The ledger of the prefix quotas against a model, while its count is interleaved with writes and compactions.

use super::Fixture;
use admission::prefix::{Amounts, PrefixRule, PrefixRules};
use bytes::Bytes;
use mvcc::HistoryCount;
use prost::Message;
use proto::mvccpb::KeyValue;
use std::sync::Arc;
use stdx::prng::Prng;

fn expected(fixture: &Fixture, prefix: &[u8]) -> Amounts {
    let len = |pair: &KeyValue| pair.encoded_len() as i64;
    let live = || fixture.states.last().unwrap().values().filter(|pair| pair.key.starts_with(prefix));
    let mut history = 0;
    for states in fixture.states[fixture.store.compact_revision().max(1) as usize..].windows(2) {
        for old in states[0].values().filter(|pair| pair.key.starts_with(prefix)) {
            history += match states[1].get(&old.key) {
                Some(new) if new == old => 0,
                Some(_) => len(old),
                None => len(old) + len(&KeyValue { key: old.key.clone(), ..KeyValue::default() }),
            };
        }
    }
    Amounts::new(live().map(len).sum(), live().count() as i64, history)
}

fn disturb(fixture: &mut Fixture, rng: &mut Prng) {
    let key = format!("k{}/{}", rng.below(3), rng.below(6));
    match rng.below(40) {
        0 => fixture.commit(),
        1 => {
            let revision = fixture.store.revision() - rng.below(40).cast_signed();
            if revision > 0 && fixture.store.compact(revision).is_ok() {
                fixture.store.index().compact(revision);
            }
        }
        // The index does not keep the size of such a record.
        2 if rng.chance(1, 8) => fixture.put(&key, Bytes::from(vec![7; 1 << 20]), 0),
        2..12 => fixture.delete(&key),
        _ => fixture.put(&key, Bytes::from(vec![7; rng.below(300) as usize]), 0),
    }
}

#[test]
fn a_count_amid_writes_and_compactions_is_exact() {
    let mut rules = PrefixRules::default();
    for pattern in ["k", "k*/", "k1/3"] {
        rules.add(pattern, PrefixRule::default()).unwrap();
    }
    for seed in 0..40 {
        let (mut rng, mut fixture) = (Prng::new(seed), Fixture::new());
        (0..80).for_each(|_| disturb(&mut fixture, &mut rng));
        fixture.store.set_rules(Arc::new(rules.clone()));
        let mut count = HistoryCount::begin(&fixture.view()).unwrap();
        let (mut has_history, mut has_keys) = (true, true);
        while has_history || has_keys {
            (0..rng.below(3)).for_each(|_| disturb(&mut fixture, &mut rng));
            has_history = has_history && count.step(&fixture.view(), 1 + rng.below(4) as usize);
            has_keys = fixture.store.step_usage(&fixture.data, 1);
        }
        let ledger = fixture.view().ledger().cloned().unwrap();
        let rows = ledger.fullest(10);
        assert!(ledger.is_counted() && rows.len() == 5, "seed {seed}: {rows:?}");
        for row in rows {
            assert_eq!(row.used, expected(&fixture, &row.prefix), "seed {seed}: {row:?}");
        }
    }
}
