//! Which revisions share a response, and that the hub's own batching makes no watcher unsynced.

use super::*;

struct Watching {
    fixture: Fixture,
    hub: Hub,
    stream: StreamId,
}

impl Watching {
    fn new() -> Self {
        let fixture = Fixture::new();
        let mut hub = Hub::new(fixture.view());
        Self { stream: hub.open(), fixture, hub }
    }

    fn watch(&mut self, key: &'static str, start_revision: i64) {
        let (range, wants) = (KeyRange::Single(key.into()), Wants::default());
        let spec =
            Spec { watch_id: 0, range, start_revision, wants, takes_fragments: false, wants_progress: false };
        self.hub.create(self.stream, spec).unwrap();
    }

    /// One revision for each key, all in one view.
    fn put(&mut self, keys: &[&'static str], value_len: usize) {
        for &key in keys {
            let mut txn = self.fixture.store.write(&mut self.fixture.buffer, &self.fixture.data);
            let (key, value) = (key.into(), vec![0; value_len].into());
            let (keeps_value, keeps_lease, wants_previous) = (false, false, false);
            txn.put(Put { key, value, lease: 0, keeps_value, keeps_lease, wants_previous }).unwrap();
            txn.finish();
        }
        self.hub.advance(self.fixture.view());
    }

    fn compact(&mut self) {
        self.fixture.compact(self.hub.revision(), true);
        self.hub.advance(self.fixture.view());
    }

    /// Takes up to `room` messages.
    fn read(&mut self, room: usize) -> Vec<Message> {
        self.hub.resume(self.stream);
        let mut messages = Vec::new();
        let mut sink = |_, message| {
            messages.push(message);
            if messages.len() < room { Room::Left } else { Room::Full }
        };
        while self.hub.step(&mut |_, batch| Some(batch.clone()), &mut sink).unwrap() {}
        messages
    }

    /// The revision and the number of events of each message, while the stream fills up after every `room`.
    fn read_all(&mut self, room: usize) -> Vec<(i64, usize)> {
        let rounds = std::iter::repeat_with(|| self.read(room)).take_while(|round| !round.is_empty());
        let summary = |message: Message| match message.content {
            Content::Events { batch, .. } => (message.revision, batch.len()),
            _ => (message.revision, 0),
        };
        rounds.flatten().map(summary).collect()
    }
}

fn singles(revisions: std::ops::RangeInclusive<i64>) -> Vec<(i64, usize)> {
    revisions.map(|revision| (revision, 1)).collect()
}

#[test]
fn the_watchers_of_a_stream_get_one_response_per_revision_in_revision_order() {
    let mut it = Watching::new();
    it.watch("a", 0);
    it.watch("b", 0);
    it.put(&["a", "b", "b", "a"], 1);
    it.watch("c", 0);
    it.put(&["c", "a", "c", "unwatched"], 1);
    assert_eq!(it.read_all(usize::MAX), singles(2..=8));
}

#[test]
fn a_burst_that_fills_the_stream_is_not_merged_and_progress_follows_it() {
    let mut it = Watching::new();
    it.watch("a", 0);
    it.put(&["a"; 1900], 1000);
    it.hub.ask_progress(it.stream);
    assert_eq!(it.read_all(3), [singles(2..=1901), vec![(1901, 0)]].concat());
}

#[test]
fn a_watcher_that_stays_far_behind_is_unsynced_until_it_has_caught_up() {
    let mut it = Watching::new();
    it.watch("a", 0);
    it.put(&["a"; 3000], 1);
    assert_eq!(it.read_all(7), [singles(2..=1001), vec![(2001, 1000), (3001, 1000)]].concat());
    it.put(&["a"; 3], 1);
    assert_eq!(it.read_all(7), singles(3002..=3004));
}

#[test]
fn history_arrives_in_one_response_whatever_else_was_written_or_is_watched() {
    let mut it = Watching::new();
    for _ in 0..4 {
        it.put(&["a"], 200_000);
        it.put(&["other"; 1499], 1);
    }
    it.watch("a", 2);
    it.watch("a", 3000);
    let mut responses = it.read_all(usize::MAX);
    responses.sort_unstable();
    assert_eq!(responses, [(6001, 2), (6001, 4)]);
}

#[test]
fn a_first_response_that_finds_no_room_is_read_again() {
    let mut it = Watching::new();
    it.put(&["a"; 30], 100_000);
    (0..8).for_each(|_| it.watch("a", 2));
    let responses = it.read_all(1);
    assert!(responses.iter().all(|(_, events)| *events <= 10), "{responses:?}");
    assert_eq!(responses.iter().map(|(_, events)| events).sum::<usize>(), 8 * 30);
}

#[test]
fn compactions_right_after_the_writes_cancel_no_synced_watcher() {
    let mut it = Watching::new();
    it.watch("a", 0);
    it.put(&["a"; 5], 1);
    it.compact();
    assert_eq!(it.read(1)[0].revision, 2);
    it.put(&["a"; 5], 1);
    it.compact();
    assert_eq!(it.read_all(1), singles(3..=11));
    assert_eq!(it.hub.retained_history(), None);
}

#[test]
fn retained_history_serves_no_new_watcher_and_none_after_its_release() {
    let mut it = Watching::new();
    it.watch("a", 0);
    it.put(&["a"; 5], 1);
    it.read(1);
    it.compact();
    it.watch("a", 3);
    while it
        .hub
        .step(&mut |_, batch| Some(batch.clone()), &mut |_, message| panic!("no room for {message:?}"))
        .unwrap()
    {}
    let cancelled =
        |watch_id| Message { watch_id, revision: 0, content: Content::Compacted { compact_revision: 6 } };
    assert_eq!((it.read(1), it.hub.retained_history()), (vec![cancelled(1)], Some(6)));
    it.hub.release_history();
    assert_eq!(it.read(1), [cancelled(0)]);
}

#[test]
fn retained_history_ends_with_the_last_watcher() {
    let mut it = Watching::new();
    it.watch("a", 0);
    it.put(&["a"], 1);
    it.compact();
    assert_eq!(it.hub.retained_history(), Some(2));
    it.hub.close(it.stream);
    assert_eq!(it.hub.retained_history(), None);
}
