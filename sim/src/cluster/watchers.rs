//! One watcher of everything at each member, for as long as its clients are connected: also over a received snapshot.
//!
//! Whatever member tells of a revision, each tells the same, once, and in order: a message must go on exactly where the
//! one before has ended, unless that is compacted.

use crate::cluster::{Cluster, Text};
use mvcc::View;
use mvcc::watch::{Content, Hub, Message, Room, StreamId};
use prost::Message as _;
use proto::etcdserverpb::WatchResponse;
use std::collections::BTreeMap;
use stdx::fnv::fnv1a_64;

/// The watcher of one member.
pub struct Watcher {
    hub: Hub,
    stream: StreamId,
    /// Everything up to this revision was told.
    told: i64,
}

/// A hash of the events of each revision that anybody was told of.
pub type Told = BTreeMap<i64, u64>;

impl Watcher {
    fn new(view: &View) -> Self {
        let mut hub = Hub::new(view.clone());
        let stream = hub.open();
        let mut watcher = Self { hub, stream, told: view.revision() };
        watcher.watch_from(view.revision() + 1);
        watcher
    }

    fn watch_from(&mut self, start_revision: i64) {
        let spec = crate::watching::everything_from(start_revision);
        self.hub.create(self.stream, spec).expect("an id that the hub chooses is free");
    }

    /// Shows it the next view, and judges what it is told.
    fn show(&mut self, view: &View, known: &mut Told) -> Result<(), String> {
        self.hub.advance(view.clone());
        let mut messages: Vec<Message> = Vec::new();
        let mut collect = |_, message| {
            messages.push(message);
            Room::Left
        };
        let unreadable = |error| format!("a watcher cannot read the history: {error}");
        while self.hub.step(&mut |_, batch| Some(batch.clone()), &mut collect).map_err(unreadable)? {}
        for message in messages {
            match &message.content {
                Content::Events { .. } | Content::LongEvents { .. } => {
                    let events = message.content.all_events().map_err(|error| error.to_string())?;
                    self.take(events.unwrap_or_default(), known)?;
                }
                Content::Progress => {}
                Content::Compacted { .. } if self.told + 1 < view.compact_revision() => {
                    self.told = view.revision();
                    self.watch_from(self.told + 1);
                }
                Content::Compacted { .. } => {
                    return Err("a watcher was cancelled, and nothing is gone".into());
                }
            }
        }
        Ok(())
    }

    fn take(&mut self, batch: bytes::Bytes, known: &mut Told) -> Result<(), String> {
        let response = WatchResponse::decode(batch).map_err(|error| error.to_string())?;
        let revision = |event: &proto::mvccpb::Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        for events in response.events.chunk_by(|a, b| revision(a) == revision(b)) {
            let revision = revision(&events[0]);
            if revision != self.told + 1 {
                return Err(format!("a watcher is told of revision {revision} behind {}", self.told));
            }
            self.told = revision;
            let hash = fnv1a_64(&Vec::from_iter(events.iter().flat_map(prost::Message::encode_to_vec)));
            if *known.entry(revision).or_insert(hash) != hash {
                return Err(format!("watchers are told different events of revision {revision}"));
            }
        }
        Ok(())
    }
}

impl Cluster {
    /// Lets the watcher of a member see its newest view.
    pub(super) fn watch(&mut self, place: usize) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        let Some(view) = &node.view else { return Ok(()) };
        let store = &view.state.store;
        let watcher = node.watcher.get_or_insert_with(|| Watcher::new(store));
        watcher.show(store, &mut self.told).map_err(|what| Text(format!("at {}: {what}", node.name)))
    }
}
