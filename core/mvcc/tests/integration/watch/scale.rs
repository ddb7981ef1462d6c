//! Very many watchers: the work is proportional to their number, whatever room their clients have.

use super::*;

#[derive(Clone, Copy, Debug)]
enum Shape {
    OneKey,
    OwnKeys,
    OwnRanges,
}

struct Crowd {
    fixture: Fixture,
    hub: Hub,
    streams: Vec<StreamId>,
    count: usize,
    shape: Shape,
}

fn key(number: usize) -> Bytes {
    format!("{number:08}").into()
}

impl Crowd {
    fn new(count: usize, streams: usize, shape: Shape) -> Self {
        let fixture = Fixture::new();
        let mut hub = Hub::new(fixture.view());
        let streams = (0..streams).map(|_| hub.open()).collect();
        Self { fixture, hub, streams, count, shape }
    }

    fn watch(&mut self, start_revision: impl Fn(i64) -> i64) {
        for number in 0..self.count {
            let range = match self.shape {
                Shape::OneKey => KeyRange::Single(key(0)),
                Shape::OwnKeys => KeyRange::Single(key(number)),
                Shape::OwnRanges => KeyRange::new(&key(number), &key(number + 1)),
            };
            let (start_revision, wants) = (start_revision(number as i64), Wants::default());
            let spec = Spec {
                watch_id: 0,
                range,
                start_revision,
                wants,
                takes_fragments: false,
                wants_progress: true,
            };
            self.hub.create(self.streams[number % self.streams.len()], spec).unwrap();
        }
    }

    /// Puts every key once.
    fn put(&mut self, keys_per_revision: usize, value_len: usize) {
        for keys in (0..self.count).map(key).collect::<Vec<_>>().chunks(keys_per_revision) {
            let mut txn = self.fixture.store.write(&mut self.fixture.buffer, &self.fixture.data);
            for key in keys.iter().cloned() {
                let (keeps_value, keeps_lease, wants_previous) = (false, false, false);
                let value = vec![0; value_len].into();
                txn.put(Put { key, value, lease: 0, keeps_value, keeps_lease, wants_previous }).unwrap();
            }
            txn.finish();
        }
        self.hub.advance(self.fixture.view());
    }

    /// Gives each client room for 50 messages, and steps until the hub is idle.
    fn round(&mut self) -> Vec<(StreamId, Message)> {
        self.streams.iter().for_each(|stream| self.hub.resume(*stream));
        let (mut messages, mut taken) = (Vec::new(), BTreeMap::new());
        let mut sink = |stream, message| {
            messages.push((stream, message));
            let taken = taken.entry(stream).or_insert(0);
            *taken += 1;
            assert!(*taken <= 50, "the client has no room");
            if *taken == 50 { Room::Full } else { Room::Left }
        };
        while self.hub.step(&mut |_, batch| Some(batch.clone()), &mut sink).unwrap() {}
        messages
    }

    fn expect_one_each(&mut self, is_expected: fn(&Content) -> bool) {
        let mut told = BTreeSet::new();
        let rounds = std::iter::repeat_with(|| self.round()).take_while(|round| !round.is_empty());
        for (stream, message) in rounds.flatten() {
            assert!(is_expected(&message.content) && told.insert((stream, message.watch_id)), "{message:?}");
        }
        assert_eq!(told.len(), self.count);
    }
}

fn is_one_event(content: &Content) -> bool {
    matches!(content, Content::Events { batch, .. } if batch.len() == 1)
}

/// Four times the watchers would take 16 times the work if it were quadratic.
fn assert_linear(scenario: impl Fn(&mut Crowd)) {
    for shape in [Shape::OneKey, Shape::OwnKeys, Shape::OwnRanges] {
        for streams in [1, 3, usize::MAX] {
            let [small, large] = [3000, 12_000].map(|count| {
                let mut crowd = Crowd::new(count, streams.min(count), shape);
                scenario(&mut crowd);
                crowd.streams.iter().for_each(|stream| crowd.hub.close(*stream));
                assert_eq!(crowd.hub.counts(), mvcc::watch::Counts::default());
                crowd.hub.work()
            });
            assert!(large < 8 * small, "{shape:?} on {streams} streams: {small}, then {large}");
        }
    }
}

#[test]
fn one_revision_and_progress_take_linear_work() {
    assert_linear(|crowd| {
        crowd.watch(|_| 0);
        crowd.streams.iter().for_each(|stream| crowd.hub.tick(*stream));
        crowd.expect_one_each(|content| *content == Content::Progress);
        crowd.put(usize::MAX, 1);
        assert_eq!(crowd.hub.counts().watchers_behind, 0, "events that the next step sends are no lag");
        crowd.expect_one_each(is_one_event);
        assert_eq!(crowd.hub.counts().watchers_behind, 0);
        let before = crowd.hub.work();
        crowd.hub.ask_progress(crowd.streams[0]);
        assert_eq!(crowd.round().len(), 1);
        assert!(crowd.hub.work() - before < 10);
    });
}

#[test]
fn catching_up_and_compaction_take_linear_work() {
    assert_linear(|crowd| {
        crowd.put(1, 1);
        crowd.watch(|_| 1);
        crowd.expect_one_each(is_one_event);
        crowd.fixture.store.compact(crowd.hub.revision()).unwrap();
        crowd.watch(|number| 1 + number / 2);
        crowd.expect_one_each(|content| matches!(content, Content::Compacted { .. }));
    });
}

#[test]
fn a_step_sends_a_bounded_number_of_messages_and_progress_follows_them() {
    let mut crowd = Crowd::new(10_000, 2, Shape::OneKey);
    crowd.watch(|_| 0);
    crowd.put(usize::MAX, 1);
    crowd.hub.ask_progress(crowd.streams[0]);
    let (mut told, mut has_more) = (Vec::new(), true);
    while has_more {
        let before = told.len();
        let mut sink = |_, message: Message| {
            told.push(message.watch_id);
            Room::Left
        };
        has_more = crowd.hub.step(&mut |_, batch| Some(batch.clone()), &mut sink).unwrap();
        assert!(told.len() - before < 3000);
    }
    assert_eq!((told.len(), told.last()), (10_001, Some(&-1)));
}

#[test]
fn a_stalled_client_holds_only_a_part_of_a_large_revision() {
    let mut crowd = Crowd::new(200, 1, Shape::OwnKeys);
    crowd.watch(|_| 0);
    crowd.put(usize::MAX, 50_000);
    crowd.count -= crowd.round().len();
    assert!(crowd.hub.counts().watchers_behind > 130, "their events stay in history");
    crowd.expect_one_each(is_one_event);
}

#[test]
fn progress_is_told_although_every_piece_takes_several_steps() {
    let mut crowd = Crowd::new(3000, 1, Shape::OneKey);
    crowd.watch(|_| 0);
    crowd.count = 1;
    crowd.put(1, 1);
    crowd.hub.ask_progress(crowd.streams[0]);
    let mut messages = Vec::new();
    for _ in 0..6 {
        crowd.put(1, 1);
        crowd
            .hub
            .step(&mut |_, batch| Some(batch.clone()), &mut |_, message| {
                messages.push(message);
                Room::Left
            })
            .unwrap();
    }
    let at = messages.iter().position(|message| matches!(message.content, Content::Progress)).unwrap();
    assert!(messages[..at].iter().all(|message| message.revision <= messages[at].revision));
    assert!(messages[at + 1..].iter().all(|message| message.revision > messages[at].revision));
}

#[test]
fn streams_lag_until_their_clients_have_read_everything() {
    let lags = |hub: &Hub| {
        let (mut lags, mut after) = (Vec::new(), None);
        loop {
            after = hub.lagging(after, |lag| lags.push((lag.key.to_vec(), lag.watchers, lag.revisions)));
            if after.is_none() {
                return lags;
            }
        }
    };
    for (count, streams) in [(1, 1), (100, 1), (3000, 1), (3000, 3000)] {
        let mut crowd = Crowd::new(count, streams, Shape::OneKey);
        crowd.watch(|_| 0);
        crowd.put(usize::MAX, 1);
        assert_eq!(lags(&crowd.hub), [], "events that the next step sends are no lag");
        while crowd.hub.step(&mut |_, batch| Some(batch.clone()), &mut |_, _| Room::Full).unwrap() {}
        assert_eq!(lags(&crowd.hub).len(), streams);
        for _ in 0..5 {
            crowd.put(usize::MAX, 1);
            while crowd.hub.step(&mut |_, batch| Some(batch.clone()), &mut |_, _| Room::Full).unwrap() {}
        }
        assert_eq!(lags(&crowd.hub), vec![(key(0).to_vec(), count / streams, 5); streams]);
        while !crowd.round().is_empty() {}
        assert_eq!(lags(&crowd.hub), []);
    }
}

#[test]
fn a_watcher_from_the_past_does_not_read_the_history_of_other_keys() {
    for shape in [Shape::OneKey, Shape::OwnRanges] {
        let mut crowd = Crowd::new(40_000, 1, shape);
        crowd.put(1, 1);
        crowd.fixture.commit();
        crowd.hub.advance(crowd.fixture.view());
        crowd.count = 3;
        crowd.watch(|_| 1);
        crowd.expect_one_each(is_one_event);
        assert!(crowd.hub.work() < 100, "{shape:?}: {}", crowd.hub.work());
    }
}
