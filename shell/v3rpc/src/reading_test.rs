//! Stepped reads of `service` on a network thread.

use crate::harness::Harness;
use crate::kv;
use mvcc::Error;
use mvcc::ViewBudget;
use proto::etcdserverpb::{CompactionRequest, PutRequest};
use service::read::{Restarts, in_steps};
use std::time::Duration;
use tokio::time::advance;

#[tokio::test(start_paused = true)]
async fn a_read_gives_up_a_view_that_it_has_kept_too_long() {
    let harness = Harness::new(0);
    let view = harness.caller.view().unwrap();
    let outlives = async |time| {
        let mut steps = 0;
        let read = in_steps(harness.caller.host(), &view, || {
            steps += 1;
            Ok::<_, Error>((steps > 3).then_some(()))
        });
        tokio::join!(read, advance(time)).0
    };
    let age = Duration::from_nanos(ViewBudget::default().age_ns);
    assert!(outlives(age).await.is_ok());
    assert!(matches!(outlives(age + Duration::from_millis(1)).await, Err(Error::Outlived)));
}

#[tokio::test]
async fn a_view_is_begun_anew_once_and_after_every_compaction() {
    let harness = Harness::new(0);
    let host = harness.caller.host();
    let mut restarts = Restarts::default();
    for _ in 0..3 {
        restarts.after(host, Error::Overtaken).await.unwrap();
    }
    restarts.after(host, Error::Outlived).await.unwrap();
    let ended = restarts.after(host, Error::Outlived).await.unwrap_err();
    assert_eq!(ended.message, api::error::TIMEOUT.text);
    let refused = Restarts::default().after(host, Error::Compacted).await.unwrap_err();
    assert_eq!(refused.message, api::error::COMPACTED.text);
}

#[tokio::test(start_paused = true)]
async fn a_view_may_hold_up_so_many_bytes_of_the_file() {
    let mut harness = Harness::new(0);
    let local = harness.caller.clone();
    let before = local.view().unwrap();
    for key in ["a", "b", "c", "d"] {
        let put = PutRequest { key: key.into(), value: vec![7; 500_000].into(), ..PutRequest::default() };
        harness.run(kv::put(put, local.clone())).await.unwrap();
    }
    // Commits what is before it.
    let compaction = CompactionRequest { revision: 2, physical: true };
    harness.run(kv::compact(compaction, local.clone())).await.unwrap();
    let newest = local.view().unwrap();
    let check = |growth_bytes| {
        let budget = ViewBudget { age_ns: 0, growth_bytes };
        budget.check(0, &before.state.store, &newest.state.store)
    };
    assert!(matches!(check(1_900_000), Err(Error::Outlived)));
    assert!(check(4_000_000).is_ok());
}
