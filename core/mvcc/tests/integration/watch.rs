//! What watchers are told, against the history as a plain list, while clients stall and history is compacted.

mod grouping;
mod large_revision;
mod offers;
mod scale;

use backend::{Bucket, Buffer, Compaction, Consistent, Data, Event, FileState, Task, Writer, WriterStep};
use bytes::Bytes;
use mvcc::watch::{Content, Hub, Message, Room, Spec, StreamId, Wants};
use mvcc::{Index, IndexCompaction, KeyRange, Put, Store, View};
use prost::Message as _;
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::event::EventType;
use proto::mvccpb::{self, KeyValue};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use stdx::prng::Prng;
use types::{LogIndex, Term};
use vfs::mem::MemDisk;
use vfs::{Disk, Job, drive};

/// A store over a disk in memory, and its history.
struct Fixture {
    disk: MemDisk,
    writer: Writer,
    store: Store,
    buffer: Buffer,
    data: Arc<Data>,
    commits: u64,
    /// Every change with its revision, as a watcher of everything that wants everything has to see it.
    history: Vec<(i64, mvccpb::Event)>,
    live: BTreeMap<Bytes, KeyValue>,
    /// Most revisions change only a key that few watchers have, so that the others skip them.
    is_sparse: bool,
    /// Some revisions are so large that reading and delivering them takes several steps.
    is_bulky: bool,
}

impl Fixture {
    fn new() -> Self {
        let disk = MemDisk::new();
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let job = Job::new(|cx| async move {
            let options = bolt::Options::default();
            let mut db = bolt::Db::open(
                &cx,
                &shared,
                Path::new("/db"),
                options,
                &mut bolt::Sequential(&mut |_, _, _| {}),
            )
            .await
            .unwrap();
            let mut batch = bolt::Batch::default();
            Bucket::ALL.into_iter().for_each(|bucket| batch.ensure_bucket(bucket.name().as_bytes()));
            db.commit(&cx, batch).await.unwrap();
            db
        });
        let db = drive(&disk, job);
        let buffer = Buffer::default();
        let data = Arc::new(Data::new(FileState::of(&db), vec![buffer.segment().clone()]));
        let store = Store::new(Index::new(), 1, -1);
        let writer = Writer::new(Arc::new(disk.clone()), db);
        let (history, live) = (Vec::new(), BTreeMap::new());
        Self {
            disk,
            writer,
            store,
            buffer,
            data,
            commits: 0,
            history,
            live,
            is_sparse: false,
            is_bulky: false,
        }
    }

    /// A transaction of a few puts and deletes, none of which concerns the key of another: requests cannot ask for that.
    fn write(&mut self, random: &mut Prng) {
        self.write_keys(random, any_key);
        for _ in 0..if self.is_sparse { random.below(40) } else { 0 } {
            self.write_keys(random, |_| "A".into());
        }
    }

    fn write_keys(&mut self, random: &mut Prng, any_key: fn(&mut Prng) -> Bytes) {
        let mut touched = BTreeSet::new();
        let revision = self.store.revision() + 1;
        let before = self.live.clone();
        let mut txn = self.store.write(&mut self.buffer, &self.data);
        let is_bulk = self.is_bulky && random.chance(1, 12);
        for number in 0..=random.below(if is_bulk { 6000 } else { 3 }) {
            let key = match any_key(random) {
                key if is_bulk => [&key[..], &number.to_be_bytes()].concat().into(),
                key => key,
            };
            if number == 0 && random.chance(1, 3) {
                let range = KeyRange::new(&key, &any_key(random));
                for (key, _) in txn.delete_range(&range, false).unwrap() {
                    self.live.remove(&key);
                    touched.insert(key.clone());
                    let kv = KeyValue { key: key.clone(), mod_revision: revision, ..KeyValue::default() };
                    self.history.push((revision, event(EventType::Delete, kv, before.get(&key).cloned())));
                }
                continue;
            }
            if !touched.insert(key.clone()) {
                continue;
            }
            let is_large = self.is_bulky && random.chance(1, if is_bulk { 300 } else { 4 });
            let value = Bytes::from(vec![b'v'; random.below(if is_large { 400_000 } else { 40 }) as usize]);
            let (keeps_value, keeps_lease, wants_previous) = (false, false, false);
            let put = Put { key, value, lease: 0, keeps_value, keeps_lease, wants_previous };
            txn.put(put.clone()).unwrap();
            let old = self.live.get(&put.key);
            let pair = KeyValue {
                create_revision: old.map_or(revision, |old| old.create_revision),
                mod_revision: revision,
                version: old.map_or(1, |old| old.version + 1),
                key: put.key.clone(),
                value: put.value,
                lease: 0,
            };
            let previous = old.and_then(|_| before.get(&put.key)).cloned();
            self.history.push((revision, event(EventType::Put, pair.clone(), previous)));
            self.live.insert(put.key, pair);
        }
        txn.finish();
    }

    fn commit(&mut self) {
        self.commits += 1;
        let consistent = Consistent { index: LogIndex(self.commits), term: Some(Term(1)), conf_state: None };
        let frozen = self.buffer.freeze(consistent);
        self.writer.submit(Task::Commit(frozen));
        self.run_writer();
    }

    /// Compacts; the deletes are done in one go or left for later.
    fn compact(&mut self, revision: i64, deletes: bool) {
        if self.store.compact(revision).is_err() {
            return;
        }
        self.commit();
        let mut compaction = IndexCompaction::new(revision);
        let garbage = loop {
            if let Some(garbage) = compaction.step(self.store.index(), 50) {
                break garbage;
            }
        };
        self.writer.submit(Task::Compact(Compaction {
            revision,
            garbage,
            batch_limit: 30,
            hashes_from: None,
        }));
        if deletes {
            self.run_writer();
        }
    }

    fn run_writer(&mut self) {
        let mut resume = Ok(());
        loop {
            match self.writer.step(std::mem::replace(&mut resume, Ok(()))) {
                WriterStep::Perform(target) => resume = target.perform(&self.disk),
                WriterStep::Event(event) => {
                    let file = match event {
                        Event::Committed { file, .. } | Event::Defragmented { file } => file,
                        Event::CompactionBatch { file, revision, .. }
                        | Event::Compacted { file, revision, .. } => {
                            self.store.history_deleted(revision);
                            file
                        }
                        Event::NotDefragmented { error } => panic!("{error}"),
                    };
                    self.data = Arc::new(Data::new(file, vec![self.buffer.segment().clone()]));
                }
                WriterStep::Pause => {}
                WriterStep::Idle => return,
                WriterStep::Failed(error) => panic!("{error}"),
            }
        }
    }

    fn view(&self) -> View {
        self.store.view(self.data.clone())
    }
}

fn event(kind: EventType, kv: KeyValue, prev_kv: Option<KeyValue>) -> mvccpb::Event {
    mvccpb::Event { r#type: kind as i32, kv: Some(kv), prev_kv }
}

fn any_key(random: &mut Prng) -> Bytes {
    vec![b'a' + random.below(6) as u8; 1 + random.below(2) as usize].into()
}

/// A watcher as its client sees it.
struct Client {
    spec: Spec,
    /// The first revision that it must be told of.
    from: i64,
    /// Everything up to this was told.
    told: i64,
    events: Vec<(i64, mvccpb::Event)>,
    is_compacted: bool,
    /// It did not start in the past. No run is long enough to make it unsynced.
    is_synced: bool,
}

impl Client {
    fn receive(&mut self, message: &Message) {
        assert!(!self.is_compacted, "a cancellation is the last message");
        match &message.content {
            Content::Compacted { compact_revision } => {
                assert!(self.told < *compact_revision, "nothing that it needs is gone");
                self.is_compacted = true;
            }
            Content::Progress => {
                assert!(message.revision >= self.told, "progress does not go back");
                self.told = message.revision;
            }
            Content::Events { .. } | Content::LongEvents { .. } => {
                let events = message.content.all_events().unwrap().unwrap();
                let events = WatchResponse::decode(events).unwrap().events;
                for event in events {
                    let revision = event.kv.as_ref().unwrap().mod_revision;
                    assert!(revision > self.told, "an event at {revision} comes behind {}", self.told);
                    assert!(revision <= message.revision);
                    assert!(!self.is_synced || revision == message.revision, "one response per revision");
                    self.events.push((revision, event));
                }
                self.told = message.revision;
            }
        }
    }

    /// Compares what was told with the history up to `until`.
    fn check(&self, history: &[(i64, mvccpb::Event)], until: i64) {
        let wants = self.spec.wants;
        let wanted = |event: &mvccpb::Event| {
            let is_delete = event.r#type == EventType::Delete as i32;
            let key = &event.kv.as_ref().unwrap().key;
            self.spec.range.contains(key) && !(if is_delete { wants.no_deletes } else { wants.no_puts })
        };
        let expected: Vec<&(i64, mvccpb::Event)> = history
            .iter()
            .filter(|(revision, event)| (self.from..=until).contains(revision) && wanted(event))
            .collect();
        assert_eq!(self.events.len(), expected.len(), "{:?} from {}", self.spec, self.from);
        for ((revision, event), (expected_revision, expected)) in self.events.iter().zip(expected) {
            assert_eq!(
                (revision, &event.kv, event.r#type),
                (expected_revision, &expected.kv, expected.r#type)
            );
            // It may be compacted, and is never wrong.
            if event.prev_kv.is_some() || !wants.previous {
                let previous = expected.prev_kv.as_ref().filter(|_| wants.previous);
                assert_eq!(event.prev_kv.as_ref(), previous);
            }
        }
    }
}

struct World {
    fixture: Fixture,
    hub: Hub,
    streams: Vec<StreamId>,
    clients: BTreeMap<(StreamId, i64), Client>,
    /// Messages that a stream's client still takes.
    room: BTreeMap<StreamId, u64>,
}

impl World {
    fn new() -> Self {
        let fixture = Fixture::new();
        let mut hub = Hub::new(fixture.view());
        let streams: Vec<StreamId> = (0..4).map(|_| hub.open()).collect();
        let room = streams.iter().map(|stream| (*stream, 0)).collect();
        Self { fixture, hub, streams, clients: BTreeMap::new(), room }
    }

    fn create(&mut self, random: &mut Prng) {
        let stream = self.streams[random.below(4) as usize];
        let (start, end) = (any_key(random), any_key(random));
        let ends = [Bytes::new(), Bytes::from_static(b"\0"), end];
        let newest = self.hub.revision();
        let start_revision = match random.below(3) {
            0 => 0,
            1 => 1 + random.below(newest as u64).cast_signed(),
            _ => newest + random.below(6).cast_signed(),
        };
        let spec = Spec {
            watch_id: 0,
            range: KeyRange::new(&start, &ends[random.below(3) as usize]),
            start_revision,
            wants: Wants {
                no_puts: random.chance(1, 4),
                no_deletes: random.chance(1, 4),
                previous: random.chance(1, 2),
            },
            takes_fragments: false,
            wants_progress: random.chance(1, 2),
        };
        let from = if start_revision == 0 { newest + 1 } else { start_revision };
        let watch_id = self.hub.create(stream, spec.clone()).unwrap();
        let client = Client {
            spec,
            from,
            told: from - 1,
            events: Vec::new(),
            is_compacted: false,
            is_synced: from > newest,
        };
        let old = self.clients.insert((stream, watch_id), client);
        assert!(old.is_none(), "ids are not given twice");
    }

    fn step(&mut self) -> bool {
        let Self { hub, clients, room, .. } = self;
        hub.step(&mut |_, batch| Some(batch.clone()), &mut |stream, message| {
            let left = room.get_mut(&stream).unwrap();
            assert!(*left > 0, "nothing is sent to a client without room");
            *left = left.saturating_sub(1);
            if message.watch_id == -1 {
                let all =
                    clients.iter_mut().filter(|((of, _), client)| *of == stream && !client.is_compacted);
                all.for_each(|(_, client)| client.receive(&message));
            } else {
                clients.get_mut(&(stream, message.watch_id)).unwrap().receive(&message);
            }
            if *left == 0 { Room::Full } else { Room::Left }
        })
        .unwrap()
    }

    fn give_room(&mut self, stream: StreamId, room: u64) {
        *self.room.get_mut(&stream).unwrap() = room;
        self.hub.resume(stream);
    }
}

const DENSE_SEEDS: u64 = 300;
const BULKY_SEEDS_FROM: u64 = 330;

fn run(seed: u64) -> (usize, usize) {
    let mut random = Prng::new(seed);
    let mut world = World::new();
    world.fixture.is_sparse = (DENSE_SEEDS..BULKY_SEEDS_FROM).contains(&seed);
    world.fixture.is_bulky = seed >= BULKY_SEEDS_FROM;
    for stream in world.streams.clone() {
        world.give_room(stream, 5);
    }
    for _ in 0..if seed >= DENSE_SEEDS { 200 } else { 600 } {
        match random.below(20) {
            0..=7 => world.fixture.write(&mut random),
            8 => world.fixture.commit(),
            9 if random.chance(1, 4) => {
                let newest = world.fixture.store.revision();
                let kept_max = if world.fixture.is_sparse { 3000 } else { 10 };
                let revision = newest - random.below(kept_max).cast_signed().min(newest - 1);
                world.fixture.compact(revision, random.chance(1, 2));
            }
            9 if random.chance(1, 8) => world.hub.release_history(),
            // Every fifth seed has streams with enough watchers for a queue and a lane of their own.
            10 | 11 => {
                (0..if seed.is_multiple_of(5) { 12 } else { 1 }).for_each(|_| world.create(&mut random))
            }
            12 => {
                let any = random.below(world.clients.len() as u64 + 1) as usize;
                if let Some((key, _)) = world.clients.iter().nth(any) {
                    let (stream, watch_id) = *key;
                    assert!(world.hub.cancel(stream, watch_id));
                    world.clients.remove(&(stream, watch_id));
                }
            }
            13 | 14 => {
                let stream = world.streams[random.below(4) as usize];
                // Twice as much room does no harm, as it was not used.
                world.give_room(stream, 1 + random.below(20));
            }
            15 => world.hub.tick(world.streams[random.below(4) as usize]),
            16 if random.chance(1, 2) => world.hub.offer_progress(world.streams[random.below(4) as usize]),
            16 => world.hub.ask_progress(world.streams[random.below(4) as usize]),
            _ => {
                world.hub.advance(world.fixture.view());
                for _ in 0..random.below(4) {
                    world.step();
                }
            }
        }
    }
    world.hub.advance(world.fixture.view());
    for stream in world.streams.clone() {
        world.give_room(stream, u64::MAX);
        world.hub.ask_progress(stream);
    }
    while world.step() {}
    // A stream is resumed after its long response, which needs history until then.
    world.streams.clone().into_iter().for_each(|stream| world.give_room(stream, u64::MAX));
    while world.step() {}
    let newest = world.fixture.store.revision();
    for client in world.clients.values() {
        client.check(&world.fixture.history, if client.is_compacted { client.told } else { newest });
    }
    let events = world.clients.values().map(|client| client.events.len()).sum();
    let compacted = world.clients.values().filter(|client| client.is_compacted).count();
    assert_eq!(world.hub.counts().watchers_behind, 0);
    assert_eq!(world.hub.retained_history(), None);
    (events, compacted)
}

#[test]
fn every_watcher_is_told_its_part_of_history_in_order_once_and_whole() {
    let (mut events, mut compacted) = (0, 0);
    for seed in 0..BULKY_SEEDS_FROM + 8 {
        let (more, ended) = run(seed);
        events += more;
        compacted += ended;
    }
    assert!(events > 10_000 && compacted > 100, "{events} events and {compacted} cancellations");
}

#[test]
fn many_events_of_one_revision_are_made_again_for_each_watcher() {
    let mut fixture = Fixture::new();
    let mut hub = Hub::new(fixture.view());
    let stream = hub.open();
    for number in 0..60_u8 {
        let mut txn = fixture.store.write(&mut fixture.buffer, &fixture.data);
        let (key, value) = (vec![b'a' + number % 2, number].into(), vec![number; 100_000].into());
        let (keeps_value, keeps_lease, wants_previous) = (false, false, false);
        txn.put(Put { key, value, lease: 0, keeps_value, keeps_lease, wants_previous }).unwrap();
        txn.finish();
    }
    fixture.commit();
    hub.advance(fixture.view());
    let spec = |previous| Spec {
        watch_id: 0,
        range: KeyRange::new(&"a".into(), &"c".into()),
        start_revision: 0,
        wants: Wants { previous, ..Wants::default() },
        takes_fragments: false,
        wants_progress: false,
    };
    let (all, keys_only) =
        (hub.create(stream, spec(true)).unwrap(), hub.create(stream, spec(false)).unwrap());
    let mut txn = fixture.store.write(&mut fixture.buffer, &fixture.data);
    txn.delete_range(&KeyRange::all(), false).unwrap();
    txn.finish();
    hub.advance(fixture.view());
    let mut told = BTreeMap::new();
    while hub
        .step(&mut |_, batch| Some(batch.clone()), &mut |_, message| {
            told.insert(message.watch_id, message.content);
            Room::Left
        })
        .unwrap()
    {}
    assert!(matches!(told[&keys_only], Content::Events { .. }));
    let Content::LongEvents { events, .. } = &told[&all] else { panic!("{told:?}") };
    let (mut reader, mut whole) = (events.reader.clone(), Vec::new());
    while let Some(piece) = reader.next_piece(&events.view).unwrap() {
        assert!(piece.len() < 400_000, "a piece of {} bytes", piece.len());
        whole.extend_from_slice(&piece);
    }
    assert_eq!(whole.len(), reader.encoded_len());
    let response = WatchResponse::decode(Bytes::from(whole)).unwrap();
    let previous = response.events.iter().map(|event| event.prev_kv.as_ref().unwrap().value.len());
    assert_eq!(previous.collect::<Vec<_>>(), [100_000; 60]);
}

#[test]
fn progress_is_told_although_new_revisions_never_end() {
    let mut fixture = Fixture::new();
    let mut hub = Hub::new(fixture.view());
    let streams = [hub.open(), hub.open()];
    let spec = |start_revision| Spec {
        watch_id: 0,
        range: KeyRange::all(),
        start_revision,
        wants: Wants::default(),
        takes_fragments: false,
        wants_progress: false,
    };
    hub.create(streams[0], spec(0)).unwrap();
    hub.create(streams[1], spec(hub.revision() + 100)).unwrap();
    streams.iter().for_each(|stream| hub.ask_progress(*stream));
    let mut told = Vec::new();
    for _ in 0..10 {
        let mut txn = fixture.store.write(&mut fixture.buffer, &fixture.data);
        txn.delete_range(&KeyRange::all(), false).unwrap();
        let (key, value) = ("k".into(), "v".into());
        let (keeps_value, keeps_lease, wants_previous) = (false, false, false);
        txn.put(Put { key, value, lease: 0, keeps_value, keeps_lease, wants_previous }).unwrap();
        txn.finish();
        hub.advance(fixture.view());
        hub.step(&mut |_, batch| Some(batch.clone()), &mut |stream, message| {
            told.extend((message.content == Content::Progress).then_some((stream, message.revision)));
            Room::Left
        })
        .unwrap();
    }
    assert_eq!(told, [(streams[0], 2)], "the other one's first revision is still to come");
}

/// Revisions 2 to 6 put 1 MB each, 7 and 8 a little, 9 deletes everything, 10 and 11 put a little.
fn history_with_a_large_revision() -> Fixture {
    let mut fixture = Fixture::new();
    for revision in 2..=11 {
        let mut txn = fixture.store.write(&mut fixture.buffer, &fixture.data);
        if revision == 9 {
            txn.delete_range(&KeyRange::all(), false).unwrap();
        } else {
            let key = format!("k{revision}").into();
            let value = vec![0; if revision <= 6 { 1_000_000 } else { 1000 }].into();
            let (keeps_value, keeps_lease, wants_previous) = (false, false, false);
            txn.put(Put { key, value, lease: 0, keeps_value, keeps_lease, wants_previous }).unwrap();
        }
        txn.finish();
    }
    fixture
}

/// The messages for a watcher of `range` with previous values, from `start_revision` on.
fn replay(fixture: &Fixture, range: KeyRange, start_revision: i64) -> Vec<Message> {
    let mut hub = Hub::new(fixture.view());
    let stream = hub.open();
    let wants = Wants { previous: true, ..Wants::default() };
    let spec =
        Spec { watch_id: 0, range, start_revision, wants, takes_fragments: false, wants_progress: false };
    hub.create(stream, spec).unwrap();
    let mut messages = Vec::new();
    let mut sink = |_, message| {
        messages.push(message);
        Room::Left
    };
    while hub.step(&mut |_, batch| Some(batch.clone()), &mut sink).unwrap() {}
    messages
}

#[test]
fn a_large_revision_is_not_merged_with_its_neighbours() {
    let fixture = history_with_a_large_revision();
    let revisions = |message: &Message| -> Vec<i64> {
        let response = WatchResponse::decode(message.content.all_events().unwrap().unwrap()).unwrap();
        response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision).collect()
    };
    let told = |range| replay(&fixture, range, 7).iter().map(revisions).collect::<Vec<_>>();
    assert_eq!(told(KeyRange::all()), [vec![7, 8], vec![9; 7], vec![10, 11]]);
    assert_eq!(told(KeyRange::new(&"k5".into(), &"l".into())), [vec![7, 8], vec![9; 4]]);
}

#[test]
fn long_events_keep_their_length_if_their_previous_values_are_compacted_but_not_if_they_are() {
    let mut fixture = history_with_a_large_revision();
    let content = replay(&fixture, KeyRange::all(), 9).remove(0).content;
    let Content::LongEvents { mut events, .. } = content else { panic!("5 MB are not kept") };
    let mut overtaken = events.reader.clone();
    let mut all = events.reader.next_piece(&fixture.view()).unwrap().unwrap().to_vec();
    fixture.compact(9, true);
    while let Some(piece) = events.reader.next_piece(&fixture.view()).unwrap() {
        all.extend(piece);
    }
    assert_eq!(all.len(), events.reader.encoded_len());
    let received = WatchResponse::decode(&all[..]).unwrap().events;
    let with_previous = received.iter().filter(|event| event.prev_kv.is_some()).count();
    assert_eq!((received.len(), with_previous), (7, 1));

    fixture.compact(11, true);
    assert!(matches!(overtaken.next_piece(&fixture.view()), Err(mvcc::Error::Compacted)));
}
