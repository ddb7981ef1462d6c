//! Watches: those of one range share a watch at the server.
//!
//! A client's watch joins one that keeps up with the store; one that begins in history has its own until it has caught up.
//! Each drops what lies before its own start, so none is told anything twice.

use super::{Proxy, status};
use bytes::Bytes;
use client::{Client, Error, WithoutLeader};
use grpc::{Code, Context, Replies, Requests, Services, Status};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// Messages that may wait for a client. One that does not take them loses its stream, and goes on from history later.
const MESSAGES_WAITING_MAX: usize = 1024;
/// The id of a watch that was refused.
const NO_WATCH: i64 = -1;

type Range = (Bytes, Bytes);

/// Every watch at the server, by what it watches.
#[derive(Default)]
pub(super) struct Watches {
    shared: RefCell<BTreeMap<Range, Vec<Rc<Shared>>>>,
    /// Messages that went to more clients than one, counted for each but the first.
    pub events_coalesced: Cell<u64>,
}

/// One watch at the server.
struct Shared {
    range: Range,
    /// The revision that it has yet to tell about.
    next: Cell<i64>,
    /// From here on it keeps up with the store.
    live_from: i64,
    receivers: RefCell<Vec<Receiver>>,
    task: RefCell<Option<AbortHandle>>,
}

/// One watch of a client.
struct Receiver {
    stream: Rc<Stream>,
    id: i64,
    next: i64,
    request: pb::WatchCreateRequest,
}

/// What waits for a client.
#[derive(Default)]
struct Stream {
    messages: RefCell<VecDeque<pb::WatchResponse>>,
    failure: RefCell<Option<Status>>,
    wake: Notify,
}

pub(super) fn register(services: &mut Services, proxy: &Rc<Proxy>) {
    let proxy = proxy.clone();
    services.stream("etcdserverpb.Watch", "Watch", move |requests, replies, context| {
        proxy.clone().serve_watches(requests, replies, context)
    });
}

impl Proxy {
    async fn serve_watches(
        self: Rc<Self>,
        mut requests: Requests<pb::WatchRequest>,
        replies: Replies,
        context: Context,
    ) -> Result<(), Status> {
        let caller = self.caller(&context)?;
        let mut open =
            OpenWatches { proxy: self.clone(), stream: Rc::default(), ranges: BTreeMap::new(), next_id: 0 };
        let stream = open.stream.clone();
        let reading = async {
            while let Some(request) = requests.next().await? {
                match request.request_union {
                    Some(RequestUnion::CreateRequest(request)) => open.create(&caller, request).await,
                    Some(RequestUnion::CancelRequest(request)) => open.cancel(request.watch_id),
                    // As etcd's proxy, which knows nothing of these.
                    Some(RequestUnion::ProgressRequest(_)) | None => {}
                }
            }
            Ok(())
        };
        // A creation waits for a member; the stream's other watches get their events meanwhile.
        tokio::select! {
            ended = reading => ended,
            failure = stream.send_to(&replies) => Err(failure),
        }
    }

    /// How many watches of clients are spared at the server.
    pub(super) fn watchers_coalesced(&self) -> usize {
        let shared = self.watches.shared.borrow();
        shared.values().flatten().map(|shared| shared.receivers.borrow().len().saturating_sub(1)).sum()
    }
}

/// The watches of one stream; they end with it.
struct OpenWatches {
    proxy: Rc<Proxy>,
    stream: Rc<Stream>,
    ranges: BTreeMap<i64, Range>,
    next_id: i64,
}

impl Drop for OpenWatches {
    fn drop(&mut self) {
        for (id, range) in &self.ranges {
            self.proxy.watches.remove(&self.stream, *id, range);
        }
    }
}

impl OpenWatches {
    async fn create(&mut self, caller: &Client, request: pb::WatchCreateRequest) {
        let refused = |header, reason: String| pb::WatchResponse {
            header: Some(header),
            watch_id: NO_WATCH,
            created: true,
            canceled: true,
            cancel_reason: reason,
            ..Default::default()
        };
        let is_range = match &request.range_end[..] {
            [] | [0] => true,
            end => end > &request.key[..],
        };
        if request.start_revision < 0 || !is_range {
            let compacted = "etcdserver: mvcc: required revision has been compacted";
            let reason = if is_range { compacted.to_owned() } else { String::new() };
            return self.stream.push(refused(pb::ResponseHeader::default(), reason));
        }
        let range = if request.key.is_empty() {
            (Bytes::from_static(b"\0"), Bytes::from_static(b"\0"))
        } else {
            (request.key.clone(), request.range_end.clone())
        };
        // Whether the client may: the watch may be shared with others who may. It also tells where the store is.
        let (key, range_end) = &range;
        let question = pb::RangeRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            count_only: true,
            limit: 1,
            ..Default::default()
        };
        let header = match caller.range(self.proxy.namespace.range(&question)).await {
            Ok(response) => response.header.unwrap_or_default(),
            Err(error) => return self.stream.push(refused(pb::ResponseHeader::default(), error.to_string())),
        };
        let id = self.next_id;
        self.next_id += 1;
        self.stream.push(pb::WatchResponse {
            header: Some(header),
            watch_id: id,
            created: true,
            ..Default::default()
        });
        let next = if request.start_revision == 0 { header.revision + 1 } else { request.start_revision };
        self.ranges.insert(id, range.clone());
        let receiver = Receiver { stream: self.stream.clone(), id, next, request };
        self.proxy.join(caller, range, receiver, header.revision + 1);
    }

    fn cancel(&mut self, id: i64) {
        let Some(range) = self.ranges.remove(&id) else { return };
        self.proxy.watches.remove(&self.stream, id, &range);
        let header = Some(pb::ResponseHeader::default());
        self.stream.push(pb::WatchResponse { header, watch_id: id, canceled: true, ..Default::default() });
    }
}

impl Stream {
    fn push(&self, message: pb::WatchResponse) {
        let mut messages = self.messages.borrow_mut();
        if messages.len() < MESSAGES_WAITING_MAX {
            messages.push_back(message);
        } else {
            self.fail(Status::new(Code::Unavailable, "the client is too slow to receive its watch events"));
        }
        self.wake.notify_one();
    }

    fn fail(&self, failure: Status) {
        self.failure.borrow_mut().get_or_insert(failure);
        self.wake.notify_one();
    }

    /// Sends what waits, as the client takes it, until the stream has to end. Nothing is lost when it is dropped.
    async fn send_to(&self, replies: &Replies) -> Status {
        loop {
            replies.ready().await;
            if let Some(failure) = self.failure.borrow_mut().take() {
                return failure;
            }
            let message = self.messages.borrow_mut().pop_front();
            match message {
                Some(message) => {
                    if let Err(failure) = replies.send(message) {
                        return failure;
                    }
                }
                None => self.wake.notified().await,
            }
        }
    }
}

impl Proxy {
    /// Lets a client's watch take part in one at the server, which is begun if none fits. `live_from` is behind the newest
    /// revision.
    fn join(self: &Rc<Self>, caller: &Client, range: Range, receiver: Receiver, live_from: i64) {
        let mut all = self.watches.shared.borrow_mut();
        let of_range = all.entry(range.clone()).or_default();
        let fits = |shared: &&Rc<Shared>| shared.is_live() && shared.next.get() <= receiver.next;
        if let Some(shared) = of_range.iter().find(fits) {
            return shared.receivers.borrow_mut().push(receiver);
        }
        let shared = Rc::new(Shared {
            range,
            next: Cell::new(receiver.next.min(live_from)),
            live_from,
            receivers: RefCell::new(vec![receiver]),
            task: RefCell::default(),
        });
        of_range.push(shared.clone());
        let task = tokio::task::spawn_local(self.clone().follow(shared.clone(), caller.clone()));
        *shared.task.borrow_mut() = Some(task.abort_handle());
    }

    /// Passes on what the server tells, until nobody is left or another watch does the same.
    async fn follow(self: Rc<Self>, shared: Rc<Shared>, caller: Client) {
        let (key, range_end) = &shared.range;
        let request = pb::WatchCreateRequest {
            key: self.namespace.key(key),
            range_end: self.namespace.end(range_end),
            start_revision: shared.next.get(),
            progress_notify: true,
            prev_kv: true,
            fragment: true,
            ..Default::default()
        };
        let failure = match caller.watch(request, WithoutLeader::Retry).await {
            Ok(mut watcher) => loop {
                match watcher.next().await {
                    Ok(response) => {
                        shared.tell(response, &self);
                        if self.watches.merge(&shared) {
                            return;
                        }
                    }
                    Err(error) => break error,
                }
            },
            Err(error) => error,
        };
        self.watches.forget(&shared);
        shared.end(failure);
    }
}

impl Watches {
    fn remove(&self, stream: &Rc<Stream>, id: i64, range: &Range) {
        let mut all = self.shared.borrow_mut();
        let Some(of_range) = all.get_mut(range) else { return };
        of_range.retain(|shared| {
            let mut receivers = shared.receivers.borrow_mut();
            receivers.retain(|receiver| receiver.id != id || !Rc::ptr_eq(&receiver.stream, stream));
            if receivers.is_empty() {
                shared.task.borrow().iter().for_each(AbortHandle::abort);
            }
            !receivers.is_empty()
        });
        if of_range.is_empty() {
            all.remove(range);
        }
    }

    /// Gives the receivers of a watch that has caught up to another one that is no further; whether there is one.
    fn merge(&self, shared: &Rc<Shared>) -> bool {
        if !shared.is_live() {
            return false;
        }
        let next = shared.next.get();
        let other = {
            let all = self.shared.borrow();
            let fits = |other: &&Rc<Shared>| {
                !Rc::ptr_eq(other, shared) && other.is_live() && other.next.get() <= next
            };
            all.get(&shared.range).and_then(|of_range| of_range.iter().find(fits).cloned())
        };
        let Some(other) = other else { return false };
        let moved = shared.receivers.take().into_iter();
        // All before `next` was told.
        let moved = moved.map(|receiver| Receiver { next: receiver.next.max(next), ..receiver });
        other.receivers.borrow_mut().extend(moved);
        self.forget(shared);
        true
    }

    fn forget(&self, shared: &Rc<Shared>) {
        let mut all = self.shared.borrow_mut();
        if let Some(of_range) = all.get_mut(&shared.range) {
            of_range.retain(|other| !Rc::ptr_eq(other, shared));
            if of_range.is_empty() {
                all.remove(&shared.range);
            }
        }
    }
}

impl Shared {
    fn is_live(&self) -> bool {
        self.next.get() >= self.live_from
    }

    fn tell(&self, mut response: pb::WatchResponse, proxy: &Proxy) {
        for event in &mut response.events {
            event.kv.iter_mut().chain(&mut event.prev_kv).for_each(|kv| proxy.namespace.strip(&mut kv.key));
        }
        let reached = match response.events.last() {
            Some(event) => revision(event),
            None => response.header.as_ref().map_or(0, |header| header.revision),
        };
        let mut receivers = self.receivers.borrow_mut();
        receivers.iter_mut().for_each(|receiver| receiver.tell(&response));
        let coalesced = receivers.len().saturating_sub(1) as u64;
        proxy.watches.events_coalesced.set(proxy.watches.events_coalesced.get() + coalesced);
        self.next.set(self.next.get().max(reached + 1));
    }

    /// Tells every client why nothing more comes.
    fn end(&self, failure: Error) {
        for receiver in self.receivers.take() {
            match &failure {
                Error::WatchCanceled { header, compact_revision, reason } if *compact_revision != 0 => {
                    receiver.stream.push(pb::WatchResponse {
                        header: Some(header.unwrap_or_default()),
                        watch_id: receiver.id,
                        canceled: true,
                        compact_revision: *compact_revision,
                        cancel_reason: reason.clone(),
                        ..Default::default()
                    });
                }
                // Perhaps only the token of another client is no good any more: who comes again is looked at anew.
                failure => {
                    receiver.stream.fail(Status { code: Code::Unavailable, ..status(failure.clone()) })
                }
            }
        }
    }
}

impl Receiver {
    fn tell(&mut self, response: &pb::WatchResponse) {
        let header = response.header.unwrap_or_default();
        let events: Vec<Event> = response
            .events
            .iter()
            .filter(|event| revision(event) >= self.next && self.wants(event))
            .map(|event| Event {
                prev_kv: event.prev_kv.clone().filter(|_| self.request.prev_kv),
                ..event.clone()
            })
            .collect();
        let is_wanted = match response.events.last() {
            Some(last) => {
                self.next = self.next.max(revision(last) + 1);
                !events.is_empty()
            }
            None => self.request.progress_notify && header.revision + 1 >= self.next,
        };
        if is_wanted {
            let header = Some(header);
            self.stream.push(pb::WatchResponse { header, watch_id: self.id, events, ..Default::default() });
        }
    }

    fn wants(&self, event: &Event) -> bool {
        let unwanted =
            if event.r#type() == EventType::Put { FilterType::Noput } else { FilterType::Nodelete };
        !self.request.filters.contains(&i32::from(unwanted))
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}
