//! What the differential test against Go etcd cannot reach: snapshots, limits and exact times.

use super::watchers::{BACKLOG_MAX, WATCHERS_MAX};
use crate::v2store::*;
use std::task::{Context, Poll, Waker};

const NOW: i64 = 1_700_000_000_000_000_000;

fn apply(store: &mut Store, request: &Request) -> Vec<Change> {
    let mut changes = Vec::new();
    store.apply(request, NOW, &mut changes).unwrap();
    changes
}

fn poll(watcher: &mut Watcher) -> Poll<Option<u64>> {
    watcher.poll_event(&Context::from_waker(Waker::noop())).map(|event| Some(event?.etcd_index))
}

fn reloaded(store: &Store) -> Store {
    let json = store.to_json();
    let copy = Store::from_json(&json).unwrap();
    assert!(copy == *store && copy.to_json() == json);
    copy
}

#[test]
fn keys_expire_by_time_and_a_directory_takes_its_children() {
    let mut store = Store::new();
    for (path, dir, after) in [
        ("/1/d", true, 2),
        ("/1/d/late", false, 3),
        ("/1/d/early", false, 1),
        ("/1/k", false, 3),
        ("/1/z", false, 4),
    ] {
        apply(&mut store, &Request { dir, expiration: NOW + after, ..Request::new("PUT", path) });
    }
    let mut store = reloaded(&store);
    let before = store.clone();
    let changes = apply(&mut store, &Request { time: NOW + 3, ..Request::new("SYNC", "") });
    assert_eq!(
        Vec::from_iter(changes.iter().map(|change| change.event.node.key.clone())),
        ["/1/d/early", "/1/d", "/1/k"]
    );
    assert_eq!((store.index(), store.next_expiration()), (8, Some(NOW + 4)));
    assert_eq!(before.children("/1/d").len(), 2);
}

#[test]
fn deep_keys_need_no_stack() {
    let test = || {
        let mut store = Store::new();
        store.set(&"/1".repeat(3000), "v").unwrap();
        let mut store = reloaded(&store);
        assert_eq!(store.get(b"/1", true, NOW).unwrap().to_json(b"").matches(']').count(), 2999);
        store.delete("/1/1").unwrap();
        assert!(!store.has_user_data());
    };
    std::thread::Builder::new().stack_size(64 << 10).spawn(test).unwrap().join().unwrap();
}

#[test]
fn snapshots_keep_non_utf8_bytes_and_a_wrapped_history() {
    let mut store = Store::new();
    for byte in (0..=255).cycle().take(1234) {
        let val = vec![0xe2, byte, b'\\', 0xff].into();
        apply(&mut store, &Request { val, ..Request::new("PUT", [b'1', b'/', b'k', byte]) });
    }
    assert_eq!(reloaded(&store).history.first_index(), 235);
}

#[test]
fn the_last_of_two_equal_names_in_a_snapshot_wins() {
    let json = br#"{"Root":{"Children":{"\ufffd":{"Path":"/\ufffd","Children":{"a":{"Path":"/\ufffd/a"}}},
        "\ufffd":{"Path":"/\ufffd","Value":"\ud83d\ude00"}}}}"#;
    let store = Store::from_json(json).unwrap();
    assert_eq!(store.value("/\u{fffd}").unwrap(), "\u{1f600}");
    assert_eq!(store.value("/\u{fffd}/a"), None);
    assert!((0..json.len()).all(|end| Store::from_json(&json[..end]).is_err()));
}

#[test]
fn after_a_snapshot_a_watcher_catches_up_or_is_closed() {
    for (writes, expected) in [(999, Some(1)), (1000, None)] {
        let (mut store, watchers) = (Store::new(), Watchers::default());
        let mut watcher = watchers.watch(&Request::new("GET", "/1/k")).unwrap();
        assert_eq!(poll(&mut watcher), Poll::Pending);
        store.set("/1/k", "").unwrap();
        for _ in 0..writes {
            store.set("/1/other", "").unwrap();
        }
        watchers.publish(&store, &[]);
        assert_eq!(poll(&mut watcher), Poll::Ready(expected));
    }
}

#[test]
fn a_slow_stream_is_closed_without_a_gap() {
    let (mut store, watchers) = (Store::new(), Watchers::default());
    let mut watcher = watchers.watch(&Request { stream: true, ..Request::new("GET", "/1/k") }).unwrap();
    let changes = Vec::from_iter((0..1500).flat_map(|_| apply(&mut store, &Request::new("PUT", "/1/k"))));
    watchers.publish(&store, &changes);
    for expected in (1..=BACKLOG_MAX as u64).map(Some).chain([None]) {
        assert_eq!(poll(&mut watcher), Poll::Ready(expected));
    }
}

#[test]
fn watchers_are_limited_and_end_at_shutdown() {
    let (watchers, request) = (Watchers::default(), Request::new("GET", "/1/k"));
    let mut all = Vec::from_iter((0..WATCHERS_MAX).map(|_| watchers.watch(&request).unwrap()));
    assert_eq!(watchers.watch(&request).unwrap_err().code, Code::RaftInternal);
    all.pop();
    let mut watcher = watchers.watch(&request).unwrap();
    watchers.close();
    assert_eq!(poll(&mut watcher), Poll::Ready(None));
}

#[test]
fn a_watcher_outlives_a_store_with_a_higher_index() {
    let (mut old, mut new, watchers) = (Store::new(), Store::new(), Watchers::default());
    old.set("/0/version", "3.5.0").unwrap();
    watchers.publish(&old, &[]);
    let mut watcher = watchers.watch(&Request::new("GET", "/1/k")).unwrap();
    let changes = apply(&mut new, &Request::new("PUT", "/1/k"));
    watchers.publish(&new, &changes);
    assert_eq!(poll(&mut watcher), Poll::Ready(Some(1)));
    assert!(new.was_used() && !old.was_used());
}

#[test]
fn a_snapshot_keeps_all_keys_and_the_newest_events_that_fit() {
    let mut store = Store::new();
    for number in 0..10 {
        apply(
            &mut store,
            &Request { val: vec![b'v'; 100].into(), ..Request::new("PUT", format!("/1/{number}")) },
        );
    }
    for (bytes_max, first) in [(1000, 1), (350, 8), (0, 10)] {
        store.trim_history(bytes_max);
        let copy = Store::from_json(&store.to_json()).unwrap();
        assert!(copy == store);
        assert_eq!((copy.history.first_index(), copy.history.last_index()), (first, 10));
    }
}
