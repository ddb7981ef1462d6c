//! Stepped reads of `service` on a network thread.

use crate::v3rpc::harness::Harness;
use crate::v3rpc::kv;
use futures_util::FutureExt;
use mvcc::{Error, ViewBudget};
use proto::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest, WatchCreateRequest};
use service::api;
use service::maintenance::hash_at;
use service::read::{Restarts, in_steps};
use service::watch::Feed;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::LocalSet;
use tokio::time::{advance, sleep, timeout};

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
    let age = ViewBudget::default().age;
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
        let budget = ViewBudget { age: Duration::ZERO, growth_bytes };
        budget.check(Duration::ZERO, &before.state.store, &newest.state.store)
    };
    assert!(matches!(check(1_900_000), Err(Error::Outlived)));
    assert!(check(4_000_000).is_ok());
}

/// A member whose file holds 100 values of 10 KB.
async fn filled() -> Harness {
    let mut harness = Harness::new(0);
    let caller = harness.caller.clone();
    for key in 0..100_u8 {
        let put =
            PutRequest { key: vec![1, key].into(), value: vec![key; 10_000].into(), ..PutRequest::default() };
        harness.run(kv::put(put, caller.clone())).await.unwrap();
    }
    harness.run(service::read::flush(&*caller.host)).await.unwrap();
    harness
}

#[tokio::test]
async fn a_read_of_uncached_pages_waits_on_another_thread() {
    let (harness, all) = (
        filled().await,
        RangeRequest { key: vec![1].into(), range_end: vec![2].into(), ..Default::default() },
    );
    let (caller, threads) = (&harness.caller, &harness.caller.disk_waits);
    let read = async || {
        let answer = service::kv::range(caller, &all, usize::MAX).await.unwrap().answer;
        let mut body = Vec::new();
        answer.encode_body(&mut body);
        body
    };
    let busy = threads.acquire_many(threads.available_permits() as u32).await.unwrap();
    let cached = read().await;
    harness.disk.evict_pages();
    let mut cold = pin!(read());
    for _ in 0..100 {
        assert!(cold.as_mut().now_or_never().is_none(), "it has read on this thread");
        tokio::task::yield_now().await;
    }
    drop(busy);
    assert!(cached.len() > 1_000_000 && cold.await == cached);
}

#[tokio::test(start_paused = true)]
async fn a_slow_hash_ends_and_keeps_no_old_pages() {
    let mut harness = filled().await;
    let caller = harness.caller.clone();
    let expected = hash_at(caller.host(), 0).await.unwrap();
    let first = Arc::downgrade(caller.view().unwrap().state.store.data());
    let (mut slow, mut waits) = (pin!(hash_at(caller.host(), 0)), 0);
    let mut was_released = false;
    let answer = loop {
        if let Some(answer) = slow.as_mut().now_or_never() {
            break answer;
        }
        // Longer than a view may be kept.
        sleep(Duration::from_secs(40)).await;
        was_released |= first.upgrade().is_none();
        let put = PutRequest { key: "later".into(), ..PutRequest::default() };
        harness.run(kv::put(put, caller.clone())).await.unwrap();
        harness.run(service::read::flush(&*caller.host)).await.unwrap();
        waits += 1;
    };
    assert_eq!(answer.unwrap(), expected);
    assert!(waits > 3 && was_released, "{waits} steps");
}

#[tokio::test]
async fn a_watcher_waits_for_uncached_history_on_another_thread() {
    let test = async {
        let harness = filled().await;
        harness.disk.evict_pages();
        let threads = &harness.caller.disk_waits;
        let busy = threads.acquire_many(threads.available_permits() as u32).await.unwrap();
        let (key, range_end) = (vec![1].into(), vec![2].into());
        let request = WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() };
        let feed = Feed::open(&harness.caller, &request).await.unwrap();
        let next = async || match feed.next().await.unwrap().content {
            mvcc::watch::Content::Events { batch, .. } => batch.len(),
            _ => 0,
        };
        assert!(timeout(Duration::from_millis(50), feed.next()).await.is_err(), "it has read on this thread");
        drop(busy);
        assert_eq!(next().await, 100);
    };
    LocalSet::new().run_until(test).await;
}
