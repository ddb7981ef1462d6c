//! One large revision: it is encoded once, is read in bounded steps, and takes no memory while a client has no room.

use super::*;

fn key(number: usize) -> Bytes {
    format!("{number:08}").into()
}

/// In one revision.
pub(super) fn put(fixture: &mut Fixture, keys: impl IntoIterator<Item = Bytes>, value_len: usize) {
    let (mut txn, value) =
        (fixture.store.write(&mut fixture.buffer, &fixture.data), Bytes::from(vec![1; value_len]));
    for key in keys {
        let (keeps_value, keeps_lease, wants_previous) = (false, false, false);
        txn.put(Put { key, value: value.clone(), lease: 0, keeps_value, keeps_lease, wants_previous })
            .unwrap();
    }
    txn.finish();
}

fn delete_all(fixture: &mut Fixture) {
    let mut txn = fixture.store.write(&mut fixture.buffer, &fixture.data);
    txn.delete_range(&KeyRange::all(), false).unwrap();
    txn.finish();
}

fn watch(hub: &mut Hub, stream: StreamId, range: KeyRange, start_revision: i64) {
    let wants = Wants { previous: true, ..Wants::default() };
    hub.create(
        stream,
        Spec { watch_id: 0, range, start_revision, wants, takes_fragments: false, wants_progress: false },
    )
    .unwrap();
}

/// Resumes `stream` and steps until nothing more arrives. The client takes `room` messages at a time.
fn read_all(hub: &mut Hub, stream: StreamId, room: usize) -> Vec<Message> {
    let mut messages = Vec::new();
    loop {
        let before = messages.len();
        hub.resume(stream);
        let mut sink = |_, message| {
            messages.push(message);
            if messages.len() - before < room { Room::Left } else { Room::Full }
        };
        while hub.step(&mut |_, batch| Some(batch.clone()), &mut sink).unwrap() {}
        if messages.len() == before {
            return messages;
        }
    }
}

#[test]
fn overlapping_ranges_share_a_large_event_also_if_they_wait() {
    for room in [1, usize::MAX] {
        let mut fixture = Fixture::new();
        let mut hub = Hub::new(fixture.view());
        let stream = hub.open();
        (1..=200).for_each(|end| watch(&mut hub, stream, KeyRange::new(&key(0), &key(end)), 0));
        put(&mut fixture, [key(0)], 200_000);
        hub.advance(fixture.view());
        let events = Vec::from_iter(
            read_all(&mut hub, stream, room).iter().map(|it| it.content.all_events().unwrap().unwrap()),
        );
        assert!(events.len() == 200 && events.iter().all(|it| it.len() > 200_000));
        assert!(BTreeSet::from_iter(events.iter().map(|it| it.as_ptr())).len() <= 2);
    }
}

#[test]
fn a_revision_is_read_once_however_often_its_stream_fills_up() {
    let mut fixture = Fixture::new();
    put(&mut fixture, (0..2000).map(key), 10_000);
    let mut hub = Hub::new(fixture.view());
    let stream = hub.open();
    (0..2000).for_each(|number| watch(&mut hub, stream, KeyRange::Single(key(number)), 0));
    delete_all(&mut fixture);
    hub.advance(fixture.view());
    let before = hub.work();
    let messages = read_all(&mut hub, stream, 3);
    assert!(hub.work() - before < 10 * 2000, "{}", hub.work() - before);
    assert_eq!(messages.len(), 2000);
    for message in messages {
        let events = WatchResponse::decode(message.content.all_events().unwrap().unwrap()).unwrap().events;
        let [mvccpb::Event { prev_kv: Some(previous), .. }] = &events[..] else { panic!("{}", events.len()) };
        assert_eq!((&previous.key, previous.value.len()), (&key(message.watch_id as usize), 10_000));
    }
}

#[test]
fn a_step_ends_within_a_revision_and_live_events_pass_a_large_one_from_the_past() {
    let mut fixture = Fixture::new();
    put(&mut fixture, (0..30_000).map(key), 1);
    let mut hub = Hub::new(fixture.view());
    let (old, live) = (hub.open(), hub.open());
    watch(&mut hub, old, KeyRange::new(&key(0), &key(30_000)), 2);
    watch(&mut hub, live, KeyRange::Single("live".into()), 0);
    let mut receivers = Vec::new();
    for step in 0.. {
        if step == 3 {
            put(&mut fixture, ["live".into()], 1);
            hub.advance(fixture.view());
        }
        let before = hub.work();
        let mut sink = |stream, _| {
            receivers.push(stream);
            Room::Left
        };
        let has_more = hub.step(&mut |_, batch| Some(batch.clone()), &mut sink).unwrap();
        assert!(hub.work() - before < 10_000);
        if !has_more {
            break;
        }
    }
    assert_eq!(receivers, [live, old]);
}

#[test]
fn watchers_may_come_and_go_and_history_may_be_compacted_within_a_revision() {
    let mut fixture = Fixture::new();
    let mut hub = Hub::new(fixture.view());
    let stream = hub.open();
    (0..2).for_each(|_| watch(&mut hub, stream, KeyRange::all(), 0));
    put(&mut fixture, (0..10_000).map(key), 1);
    hub.advance(fixture.view());
    assert!(
        hub.step(&mut |_, batch| Some(batch.clone()), &mut |_, _| panic!("one step is too short")).unwrap()
    );
    hub.cancel(stream, 0);
    watch(&mut hub, stream, KeyRange::all(), 0);
    hub.ask_progress(stream);
    delete_all(&mut fixture);
    put(&mut fixture, [key(0)], 1);
    hub.advance(fixture.view());
    fixture.compact(4, true);
    hub.advance(fixture.view());
    let count = |content: &Content| {
        content.all_events().unwrap().map(|it| WatchResponse::decode(it).unwrap().events.len())
    };
    let messages = read_all(&mut hub, stream, usize::MAX);
    let of = |id| {
        Vec::from_iter(
            messages.iter().filter(|it| it.watch_id == id).map(|it| (it.revision, count(&it.content))),
        )
    };
    assert_eq!(of(1), [(2, Some(10_000)), (3, Some(10_000)), (4, Some(1))]);
    assert_eq!(of(2), [(3, Some(10_000)), (4, Some(1))]);
    assert_eq!((of(0), of(-1).len()), (vec![], 1));
}

#[test]
fn queued_events_survive_a_compaction_until_the_history_is_released() {
    for releases in [false, true] {
        let mut fixture = Fixture::new();
        let mut hub = Hub::new(fixture.view());
        let stream = hub.open();
        (0..2).for_each(|_| watch(&mut hub, stream, KeyRange::Single(key(0)), 0));
        put(&mut fixture, [key(0)], 5000);
        hub.advance(fixture.view());
        // The client has no memory.
        while hub.step(&mut |_, _| None, &mut |_, message| panic!("{message:?}")).unwrap() {}
        put(&mut fixture, [key(1)], 1);
        put(&mut fixture, [key(2)], 1);
        hub.advance(fixture.view());
        fixture.compact(4, true);
        hub.advance(fixture.view());
        if releases {
            hub.release_history();
        }
        let messages = read_all(&mut hub, stream, 1);
        assert_eq!(messages.len(), 2);
        assert!(
            messages.iter().all(|it| matches!(it.content, Content::Compacted { .. }) == releases),
            "{messages:?}"
        );
        assert_eq!((hub.counts().watchers_behind, hub.retained_history()), (0, None));
    }
}
