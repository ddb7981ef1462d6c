//! Clients that watch a member while it lives: every message is compared with the history of the model at once.
//!
//! A watcher that was told up to one revision and gets a message of a later one must have been told exactly what lies
//! between, of its keys, in order. That is all that etcd promises of watches (ordered, unique, atomic, reliable,
//! resumable, bookmarkable, filtered, with the right previous pairs) in one rule.

use crate::model::Model;
use mvcc::watch::{Content, Hub, Message, Room, Spec, StreamId, Wants};
use mvcc::{KeyRange, View};
use prost::Message as _;
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use std::collections::BTreeMap;
use stdx::prng::Prng;

/// Most watchers at one time.
const WATCHERS_MAX: usize = 12;
const STREAMS: usize = 3;

/// The watchers of one life.
pub struct Watching {
    hub: Hub,
    rng: Prng,
    streams: Vec<StreamId>,
    clients: Clients,
}

struct Clients {
    /// Messages that the client of a stream still takes.
    room: BTreeMap<StreamId, u64>,
    watchers: BTreeMap<(StreamId, i64), Watcher>,
    /// The first thing that was wrong.
    wrong: Option<String>,
}

#[derive(Debug)]
struct Watcher {
    range: KeyRange,
    wants: Wants,
    /// Everything that concerns it up to this revision was told.
    told: i64,
    /// The compacted revision when it was created.
    compacted_before: i64,
    is_ended: bool,
}

pub(crate) fn everything_from(start_revision: i64) -> Spec {
    let (range, wants) = (KeyRange::all(), Wants::default());
    Spec { watch_id: 0, range, start_revision, wants, takes_fragments: false, wants_progress: false }
}

impl Watching {
    /// Nobody watches `view` yet.
    pub fn new(view: &View, rng: Prng) -> Self {
        let mut hub = Hub::new(view.clone());
        let streams: Vec<StreamId> = (0..STREAMS).map(|_| hub.open()).collect();
        let room = streams.iter().map(|stream| (*stream, 1)).collect();
        let clients = Clients { room, watchers: BTreeMap::new(), wrong: None };
        Self { hub, rng, streams, clients }
    }

    /// Shows the next view, of which `model` knows all history; watchers come, stall and go.
    ///
    /// # Errors
    /// A watcher was told something else than it should.
    pub fn show(&mut self, view: &View, model: &Model) -> Result<(), String> {
        self.hub.advance(view.clone());
        let stream = self.streams[self.rng.below(STREAMS as u64) as usize];
        match self.rng.below(12) {
            0 | 1 => self.create(stream, model),
            2 => {
                let any = self.rng.below(WATCHERS_MAX as u64) as usize;
                if let Some((stream, watch_id)) = self.clients.watchers.keys().nth(any).copied() {
                    self.hub.cancel(stream, watch_id);
                    self.clients.watchers.remove(&(stream, watch_id));
                }
            }
            3 => self.hub.ask_progress(stream),
            4 => self.hub.tick(stream),
            5..8 => {
                self.clients.room.insert(stream, 1 + self.rng.below(8));
                self.hub.resume(stream);
            }
            _ => {}
        }
        for _ in 0..self.rng.below(4) {
            self.step(model)?;
        }
        Ok(())
    }

    /// Lets everybody read to the end.
    ///
    /// # Errors
    /// As [`Watching::show`]; also if somebody lacks something then.
    pub fn finish(&mut self, model: &Model) -> Result<(), String> {
        for stream in self.streams.clone() {
            self.clients.room.insert(stream, u64::MAX);
            self.hub.resume(stream);
        }
        while self.step(model)? {}
        // Whoever heard nothing at the end has to be told nothing.
        let newest = model.revision();
        for (id, watcher) in &self.clients.watchers {
            let missing = watcher.events(model, newest).filter(|event| watcher.is_owed(event, model)).count();
            if missing > 0 && !watcher.is_ended {
                return Err(format!("{id:?} was not told of {missing} events up to {newest}: {watcher:?}"));
            }
        }
        Ok(())
    }

    fn create(&mut self, stream: StreamId, model: &Model) {
        if self.clients.watchers.len() >= WATCHERS_MAX {
            return;
        }
        let newest = self.hub.revision();
        let start_revision = match self.rng.below(4) {
            0 => 0,
            3 => (model.compact_revision() - 1 + self.rng.below(3).cast_signed()).max(1),
            // Also what is compacted by now.
            1 => 1 + self.rng.below(newest as u64).cast_signed(),
            _ => newest + self.rng.below(5).cast_signed(),
        };
        let key = model.first_key_from(&[b'a' + self.rng.below(26) as u8]).unwrap_or_default();
        let range = match self.rng.below(3) {
            0 => KeyRange::all(),
            1 => KeyRange::Single(key),
            _ => KeyRange::From(key),
        };
        let wants = Wants {
            no_puts: self.rng.chance(1, 5),
            no_deletes: self.rng.chance(1, 5),
            previous: self.rng.chance(1, 2),
        };
        let wants_progress = self.rng.chance(1, 2);
        let spec = Spec { range: range.clone(), wants, wants_progress, ..everything_from(start_revision) };
        let watch_id = self.hub.create(stream, spec).expect("an id that the hub chooses is free");
        let told = if start_revision == 0 { newest } else { start_revision - 1 };
        let watcher =
            Watcher { range, wants, told, compacted_before: model.compact_revision(), is_ended: false };
        self.clients.watchers.insert((stream, watch_id), watcher);
    }

    fn step(&mut self, model: &Model) -> Result<bool, String> {
        let clients = &mut self.clients;
        let more = self.hub.step(&mut |_, batch| Some(batch.clone()), &mut |stream, message| {
            clients.take(stream, &message, model)
        });
        if let Some(wrong) = self.clients.wrong.take() {
            return Err(wrong);
        }
        more.map_err(|error| format!("watchers cannot read the history: {error}"))
    }
}

impl Clients {
    fn take(&mut self, stream: StreamId, message: &Message, model: &Model) -> Room {
        let is_about =
            |(of, id): &(StreamId, i64)| *of == stream && (message.watch_id == *id || message.watch_id == -1);
        for (id, watcher) in self.watchers.iter_mut().filter(|(id, _)| is_about(id)) {
            if let Err(what) = watcher.take(message, model) {
                self.wrong.get_or_insert(format!("watcher {id:?} {what}: {watcher:?}, {message:?}"));
            }
        }
        let room = self.room.entry(stream).or_default();
        *room = room.saturating_sub(1);
        if *room == 0 { Room::Full } else { Room::Left }
    }
}

impl Watcher {
    fn take(&mut self, message: &Message, model: &Model) -> Result<(), String> {
        let told = match &message.content {
            _ if self.is_ended => {
                let is_whole_stream = message.watch_id == -1;
                return if is_whole_stream { Ok(()) } else { Err("was told something after its end".into()) };
            }
            Content::Compacted { .. } => {
                self.is_ended = true;
                let needs_history = self.told + 1 < model.compact_revision();
                return if needs_history { Ok(()) } else { Err("was cancelled, and nothing is gone".into()) };
            }
            Content::Progress => Vec::new(),
            Content::Events { .. } | Content::LongEvents { .. } => {
                let events = message.content.all_events().map_err(|error| error.to_string())?;
                let response = WatchResponse::decode(events.unwrap_or_default());
                response.map_err(|error| format!("got a message that does not decode: {error}"))?.events
            }
        };
        let is_due = |event: &Event| self.is_owed(event, model) || told.iter().any(|it| it.kv == event.kv);
        let expected: Vec<Event> = self.events(model, message.revision).filter(is_due).collect();
        let is_same = |told: &Event, expected: &Event| {
            // A compaction may have removed the previous KV.
            let is_compacted = told.kv.as_ref().is_some_and(|kv| kv.mod_revision <= model.compact_revision());
            let previous = if told.prev_kv.is_none() && is_compacted { &None } else { &expected.prev_kv };
            (told.r#type, &told.kv, &told.prev_kv) == (expected.r#type, &expected.kv, previous)
        };
        if told.len() != expected.len() || !told.iter().zip(&expected).all(|(a, b)| is_same(a, b)) {
            return Err(format!("was told {told:?} and not {expected:?}"));
        }
        self.told = self.told.max(message.revision);
        Ok(())
    }

    /// Whether no compaction has removed `event`. A watcher that a later compaction overtakes still reads what the earlier one left.
    fn is_owed(&self, event: &Event, model: &Model) -> bool {
        model.keeps(event, self.compacted_before) && model.keeps(event, model.compact_revision())
    }

    /// What it is to be told of behind `told`, up to `until`.
    fn events<'a>(&'a self, model: &'a Model, until: i64) -> impl Iterator<Item = Event> + 'a {
        let Wants { no_puts, no_deletes, previous } = self.wants;
        model.events(self.told + 1, until).filter_map(move |event| {
            let is_unwanted = if event.r#type() == EventType::Delete { no_deletes } else { no_puts };
            let is_inside = event.kv.as_ref().is_some_and(|kv| self.range.contains(&kv.key));
            let prev_kv = event.prev_kv.filter(|_| previous);
            (is_inside && !is_unwanted).then_some(Event { prev_kv, ..event })
        })
    }
}
