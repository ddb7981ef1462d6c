//! Watchers with random options on the keys of an episode. Their events must be those of its model.

use super::{same, sleep_ms, wrong};
use crate::cluster::api::World;
use crate::cluster::api::client::Client;
use crate::cluster::api::watch_stream::WatchStream;
use crate::model::{Model, is_inside};
use bytes::Bytes;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use proto::mvccpb::{Event, event::EventType};
use service::api::error;
use service::queue::prefix_end;
use service::{Host, Result};
use std::collections::BTreeMap;
use std::rc::Rc;

pub struct Watchers {
    world: Rc<World>,
    stream: WatchStream,
    prefix: Bytes,
    /// The revision of the episode's first write.
    first: i64,
    /// The requests and their events, by watch ID.
    watchers: BTreeMap<i64, (pb::WatchCreateRequest, Vec<Event>)>,
    /// The IDs in the responses to create requests, and in those that cancel.
    created: Vec<i64>,
    cancelled: Vec<i64>,
    /// The revision of the last progress notification for the whole stream.
    progress: Option<i64>,
    /// The watchers that have had a periodic one.
    notified: Vec<i64>,
}

impl Watchers {
    pub async fn open(root: &mut Client, prefix: &Bytes, first: i64) -> Result<Self> {
        let (world, prefix) = (root.world.clone(), prefix.clone());
        let stream = WatchStream::open(root, 1 << world.below(6)).await?;
        let (watchers, created, cancelled, progress, notified) = Default::default();
        let mut this =
            Self { world, stream, prefix, first, watchers, created, cancelled, progress, notified };
        this.create();
        Ok(this)
    }

    fn create(&mut self) {
        let world = &self.world;
        let (key, range_end) = match world.below(4) {
            0 => ([&self.prefix[..], b"03"].concat().into(), Bytes::new()),
            1 => ([&self.prefix[..], b"03"].concat().into(), [&self.prefix[..], b"08"].concat().into()),
            _ => (self.prefix.clone(), prefix_end(&self.prefix)),
        };
        let filters = [FilterType::Noput, FilterType::Nodelete].into_iter().filter(|_| world.below(4) == 0);
        let request = pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: self.first + world.below(2).cast_signed(),
            watch_id: 10 + self.watchers.len() as i64,
            filters: filters.map(|filter| filter as i32).collect(),
            prev_kv: world.below(2) == 0,
            fragment: world.below(2) == 0,
            progress_notify: world.below(2) == 0,
        };
        self.stream.send(RequestUnion::CreateRequest(request.clone()));
        self.watchers.insert(request.watch_id, (request, Vec::new()));
    }

    /// Between two requests of the episode.
    pub fn step(&mut self) {
        match self.world.below(16) {
            0 => self.create(),
            1..8 => self.read(),
            _ => {}
        }
    }

    fn read(&mut self) {
        while let Some(response) = self.stream.try_next() {
            let id = response.watch_id;
            if response.created {
                self.created.push(id);
            } else if response.canceled {
                self.cancelled.push(id);
            } else if let Some((_, events)) = self.watchers.get_mut(&id) {
                self.notified.extend(response.events.is_empty().then_some(id));
                events.extend(response.events);
            } else {
                self.progress = response.header.map(|header| header.revision);
            }
        }
    }

    /// Reads for about two seconds, until `holds`. In a quiet cluster it must.
    async fn await_that(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Result<()> {
        for pause_ms in 1..64 {
            self.read();
            if holds(self) {
                return Ok(());
            }
            sleep_ms(&self.world, pause_ms).await;
        }
        if self.world.is_quiet.get() {
            return Err(wrong(&self.world, format!("a watch stream does not get {what}")));
        }
        Err(error::TIMEOUT.into())
    }

    /// For when `model` has the episode's last write.
    pub async fn verify(mut self, model: &Model) -> Result<()> {
        let ids: Vec<i64> = self.watchers.keys().copied().collect();
        self.await_that("its watchers", |it| it.created == ids).await?;
        let is_complete = |it: &Self| {
            it.watchers.values().all(|(request, events)| events.len() >= expected(model, request).count())
        };
        self.await_that("all events", is_complete).await?;
        // A request is dropped while a watcher still reads the history.
        sleep_ms(&self.world, 250).await;
        for _ in 0..2 {
            self.progress = None;
            self.stream.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
            self.await_that("the progress that it has requested", |it| it.progress >= Some(model.revision()))
                .await?;
        }
        if self.world.below(4) == 0 {
            let are_notified = |it: &Self| {
                it.watchers
                    .iter()
                    .all(|(id, (request, _))| !request.progress_notify || it.notified.contains(id))
            };
            self.await_that("its periodic progress notifications", are_notified).await?;
        }
        // A compaction may have taken previous KVs.
        let is_whole =
            |host: &Rc<_>| Host::view(&**host).is_ok_and(|it| it.state.store.compact_revision() < self.first);
        if !self.world.hosts.borrow().values().all(is_whole) || !self.cancelled.is_empty() {
            return Err(error::COMPACTED.into());
        }
        for (request, events) in self.watchers.values() {
            same(&self.world, &format!("{request:?}"), events, &expected(model, request).collect())?;
        }
        self.reject_and_cancel().await
    }

    async fn reject_and_cancel(&mut self) -> Result<()> {
        let (taken, _) = self.watchers[&10].clone();
        let empty = pb::WatchCreateRequest { range_end: taken.key.clone(), watch_id: 0, ..taken.clone() };
        let negative = pb::WatchCreateRequest { start_revision: -1, watch_id: 0, ..taken.clone() };
        self.created.clear();
        for request in [taken, empty, negative] {
            self.stream.send(RequestUnion::CreateRequest(request));
        }
        self.stream.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 10 }));
        self.await_that("the response to a cancellation", |it| it.cancelled == [10]).await?;
        same(&self.world, "the IDs of invalid watchers", &self.created[..], &[-1; 3][..])
    }
}

fn expected(model: &Model, request: &pb::WatchCreateRequest) -> impl Iterator<Item = Event> {
    let is_wanted = |event: &Event| {
        let filter = if event.r#type() == EventType::Put { FilterType::Noput } else { FilterType::Nodelete };
        !request.filters.contains(&(filter as i32))
            && event.kv.as_ref().is_some_and(|kv| is_inside(&request.key, &request.range_end, &kv.key))
    };
    let events = model.events(request.start_revision, model.revision()).filter(is_wanted);
    events.map(|event| Event { prev_kv: event.prev_kv.filter(|_| request.prev_kv), ..event })
}
