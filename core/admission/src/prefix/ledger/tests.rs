use super::*;
use crate::prefix::PrefixRule;

fn ledger(pattern: &str, limits: Amounts<Option<i64>>) -> Arc<Ledger> {
    let mut rules = PrefixRules::default();
    rules.add(pattern, PrefixRule { limits, is_kubernetes: false }).unwrap();
    Arc::new(Ledger::new(Arc::new(rules), 1))
}

fn add(ledger: &Ledger, key: &str, revision: i64, amounts: Amounts) {
    ledger.add([Change { key: key.as_bytes(), revision, amounts }]);
}

fn claim(ledger: &Arc<Ledger>, added: i64, removed: i64, compacted: i64) -> Result<Claim, Shortage> {
    let (added, removed) = (Amounts::new(added, 0, 0), Amounts::new(removed, 0, 0));
    ledger.claim([(&b"/a/"[..], Growth { added, removed, has_put: true })].into_iter(), compacted)
}

fn roughly(ledger: &Arc<Ledger>, bytes: i64) -> Option<Claim> {
    ledger.claim_roughly([(&b"/a/key"[..], bytes)].into_iter())
}

#[test]
fn writes_in_flight_delay_a_write_but_never_reject_it() {
    let ledger = ledger("/*/", Amounts::new(Some(100), None, None));
    let first = roughly(&ledger, 60).unwrap();
    assert!(roughly(&ledger, 60).is_none());
    let Err(Shortage::Undecided(waiting)) = claim(&ledger, 60, 0, 0) else { panic!("it must wait") };
    assert!(roughly(&ledger, 1).is_none(), "rough claims would keep it waiting");
    drop(first);
    let second = claim(&ledger, 60, 0, 0).unwrap();
    add(&ledger, "/a/key", 2, Amounts::new(60, 1, 0));
    drop((waiting, second));
    assert!(matches!(claim(&ledger, 41, 0, 0), Err(Shortage::Exceeded(Excess { used: 60, added: 41, .. }))));
    assert!(roughly(&ledger, 40).is_some());
}

#[test]
fn over_its_quota_a_prefix_takes_what_does_not_grow_it_and_spends_each_delete_once() {
    let ledger = ledger("/a/", Amounts::new(Some(100), None, None));
    add(&ledger, "/a/key", 2, Amounts::new(500, 1, 0));
    let _same_size = claim(&ledger, 0, 0, 0).unwrap();
    let rename = claim(&ledger, 50, 50, 0).unwrap();
    assert!(matches!(claim(&ledger, 50, 50, 0), Err(Shortage::Undecided(_))));
    assert!(claim(&ledger, 0, 1, 0).is_ok());
    drop(rename);
    assert!(matches!(claim(&ledger, 51, 50, 0), Err(Shortage::Exceeded(_))));
}

#[test]
fn history_rejects_puts_until_its_compaction_is_counted() {
    let ledger = ledger("/a/", Amounts::new(None, None, Some(100)));
    add(&ledger, "/a/key", 5, Amounts::new(0, 0, 101));
    assert!(matches!(claim(&ledger, 0, 0, 0), Err(Shortage::Exceeded(_))));
    assert!(matches!(claim(&ledger, 0, 0, 5), Err(Shortage::Undecided(_))));
    assert!(!ledger.compact(5));
    assert!(claim(&ledger, 0, 0, 5).is_ok());
}

#[test]
fn a_pattern_forgets_the_prefixes_that_are_gone_and_reports_the_fullest() {
    let ledger = ledger("/*/", Amounts::new(Some(10_000), None, None));
    for number in 0..5000 {
        add(&ledger, &format!("/{number}/key"), 2, Amounts::new(number + 1, 1, 0));
    }
    let fullest: Vec<_> = ledger.fullest(2).iter().map(|row| (row.prefix.to_vec(), row.fullness())).collect();
    assert_eq!(fullest, [(b"/4999/".to_vec(), 0.5), (b"/4998/".to_vec(), 0.4999)]);
    for number in 0..5000 {
        add(&ledger, &format!("/{number}/key"), 3, Amounts::new(-number - 1, -1, 7));
    }
    drop((roughly(&ledger, 1), roughly(&ledger, 20_000), claim(&ledger, 20_000, 0, 0)));
    assert_eq!(ledger.state.lock().found.len(), 5000);
    while ledger.compact(3) {}
    assert!(ledger.state.lock().found.is_empty() && ledger.fullest(1).is_empty());
}
