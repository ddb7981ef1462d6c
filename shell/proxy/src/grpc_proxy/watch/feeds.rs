//! The watches of one upstream stream, without I/O. Each is a *feed* for the client watches that ask for the same events.

use super::super::namespace::Namespace;
use super::NO_WATCH;
use super::batch::{Assembler, Batch};
use super::downstream::{Downstream, Parking, Watch};
use super::progress::Progress;
use admission::Account;
use bytes::Bytes;
use client::ServerError;
use grpc::{Code, Status};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use tokio::time::Instant;

/// What all streams of the proxy use.
pub(super) struct Common {
    namespace: Namespace,
    /// For events, which belong to no single client.
    pub account: Rc<Account>,
    /// Responses that went to several watches, counted for each but the first.
    pub events_coalesced: Cell<u64>,
    last_serial: Cell<u64>,
}

/// Which events a watch gets, and with which fields.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Spec {
    key: Bytes,
    range_end: Bytes,
    prev_kv: bool,
    /// For each of [`FILTERS`].
    filters: [bool; 2],
}

/// Unique in the proxy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FeedId(u64);

/// Invariants: no feed is empty, and a watch has been sent all its events before the `next` of its feed.
pub(super) struct Feeds {
    common: Rc<Common>,
    /// The only client of a catch-up stream.
    owner: Option<Rc<Downstream>>,
    feeds: BTreeMap<FeedId, Feed>,
    by_spec: BTreeMap<Spec, Vec<FeedId>>,
    by_watch_id: BTreeMap<i64, FeedId>,
    /// Feeds whose creation has yet to be sent.
    unsent: BTreeSet<FeedId>,
    /// Feeds that await their confirmation, which members send in order. Some may be gone.
    unconfirmed: VecDeque<FeedId>,
    /// Watch IDs whose cancellation has yet to be sent.
    obsolete: Vec<i64>,
    /// The newest revision that the cluster is known to have reached.
    revision: i64,
    progress: Progress,
    should_yield: bool,
    /// The feed that got the last events. A member sends the fragments of a response in one run.
    assembling: Option<FeedId>,
}

struct Feed {
    spec: Spec,
    /// The first revision that it has not delivered.
    next: i64,
    /// With a lower `next` it replays history, which new watches should not wait for.
    live_from: i64,
    /// Whether it was requested without a start revision.
    starts_now: bool,
    /// The progress requests that were sent before its creation, and say nothing about it.
    requests_before: u64,
    confirmed: Option<Confirmed>,
    fragments: Option<Box<Assembler>>,
    /// By serial.
    watches: BTreeMap<u64, Rc<Watch>>,
}

#[derive(Clone, Copy)]
struct Confirmed {
    watch_id: i64,
    revision: i64,
}

impl Common {
    pub(super) fn new(namespace: Namespace, account: Rc<Account>) -> Rc<Self> {
        Rc::new(Self { namespace, account, events_coalesced: Cell::new(0), last_serial: Cell::new(0) })
    }

    pub(super) fn next_serial(&self) -> u64 {
        self.last_serial.update(|serial| serial + 1);
        self.last_serial.get()
    }
}

impl Spec {
    pub(super) fn of(request: &pb::WatchCreateRequest) -> Self {
        Self {
            // A slice would keep the connection's whole read buffer.
            key: Bytes::copy_from_slice(&request.key),
            range_end: Bytes::copy_from_slice(&request.range_end),
            prev_kv: request.prev_kv,
            filters: FILTERS.map(|filter| request.filters.contains(&i32::from(filter))),
        }
    }

    fn request(&self, namespace: &Namespace, start_revision: i64) -> pb::WatchCreateRequest {
        let filters = FILTERS.into_iter().zip(self.filters).filter(|(_, is_set)| *is_set);
        pb::WatchCreateRequest {
            key: namespace.key(&self.key),
            range_end: namespace.end(&self.range_end),
            start_revision,
            progress_notify: true,
            filters: filters.map(|(filter, _)| i32::from(filter)).collect(),
            prev_kv: self.prev_kv,
            fragment: true,
            ..Default::default()
        }
    }
}

impl Feeds {
    pub(super) fn new(common: Rc<Common>, owner: Option<Rc<Downstream>>) -> Self {
        Self {
            common,
            owner,
            feeds: BTreeMap::new(),
            by_spec: BTreeMap::new(),
            by_watch_id: BTreeMap::new(),
            unsent: BTreeSet::new(),
            unconfirmed: VecDeque::new(),
            obsolete: Vec::new(),
            revision: 0,
            progress: Progress::default(),
            should_yield: false,
            assembling: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.feeds.is_empty()
    }

    pub(super) fn owner(&self) -> Option<Rc<Downstream>> {
        self.owner.clone()
    }

    /// How many watches need no feed of their own.
    pub(super) fn coalesced(&self) -> usize {
        self.feeds.values().map(|feed| feed.watches.len() - 1).sum()
    }

    /// Adds a watch to a feed that fits, or to a new one.
    pub(super) fn join(&mut self, watch: Rc<Watch>) {
        self.revision = self.revision.max(watch.known_revision.get());
        let live_from = self.revision + 1;
        let next = watch.next.get().min(live_from);
        let id = self.find(&watch.spec, next, None).unwrap_or_else(|| {
            let id = FeedId(self.common.next_serial());
            let feed = Feed {
                spec: watch.spec.clone(),
                next,
                live_from,
                starts_now: false,
                requests_before: 0,
                confirmed: None,
                fragments: None,
                watches: BTreeMap::new(),
            };
            self.feeds.insert(id, feed);
            self.by_spec.entry(watch.spec.clone()).or_default().push(id);
            self.unsent.insert(id);
            id
        });
        self.attach(id, watch);
    }

    /// Removes a watch, if it is here.
    pub(super) fn leave(&mut self, watch: &Watch) {
        let Some(id) = watch.feed.get() else { return };
        let Some(feed) = self.feeds.get_mut(&id) else { return };
        feed.watches.remove(&watch.serial);
        watch.feed.set(None);
        if feed.watches.is_empty() {
            self.dissolve(id);
        }
    }

    pub(super) fn request_progress(&mut self, client: &Rc<Downstream>) {
        self.progress.ask(client);
    }

    pub(super) fn repeat_progress_request(&mut self, client: &Rc<Downstream>) {
        self.progress.ask_again(client);
    }

    /// The next request for the member.
    pub(super) fn poll_request(&mut self, now: Instant) -> Option<pb::WatchRequest> {
        let request = if let Some(watch_id) = self.obsolete.pop() {
            RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id })
        } else if let Some(id) = self.unsent.pop_first() {
            let feed = self.feeds.get_mut(&id).expect("a dissolved feed is not unsent");
            // Go etcd responds to no progress request of a stream while one of its start revisions lies in the future.
            feed.starts_now = feed.next > self.revision;
            feed.requests_before = self.progress.sent();
            self.unconfirmed.push_back(id);
            let start_revision = if feed.starts_now { 0 } else { feed.next };
            RequestUnion::CreateRequest(feed.spec.request(&self.common.namespace, start_revision))
        } else if self.needs_progress() && self.progress.try_send(now) {
            RequestUnion::ProgressRequest(pb::WatchProgressRequest {})
        } else {
            return None;
        };
        Some(pb::WatchRequest { request_union: Some(request) })
    }

    /// When [`Feeds::poll_request`] has another request if nothing happens before.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.progress.retry_at().filter(|_| self.needs_progress())
    }

    /// Takes a response of the member.
    pub(super) fn handle(&mut self, response: pb::WatchResponse) {
        let header = response.header.unwrap_or_default();
        self.revision = self.revision.max(header.revision).max(response.compact_revision);
        if response.created {
            return self.confirm(&response, header.revision);
        }
        if response.watch_id == NO_WATCH {
            return self.advance_all(header);
        }
        let Some(&id) = self.by_watch_id.get(&response.watch_id) else { return };
        if response.canceled {
            return self.end(id, &response);
        }
        let feed = self.feeds.get_mut(&id).expect("a dissolved feed has no watch ID");
        if response.events.is_empty() && feed.fragments.is_none() {
            feed.notify(header);
        } else {
            let is_fragment = response.fragment;
            let mut assembler = feed.fragments.take().unwrap_or_default();
            let batch = assembler.push(response, &self.common.namespace, &self.common.account);
            self.assembling = Some(id);
            feed.fragments = is_fragment.then_some(assembler);
            let Some(batch) = batch else { return };
            self.deliver(id, &Rc::new(batch));
        }
        self.merge(id);
    }

    /// The memory of the incomplete revision, if there is one.
    pub(super) fn assembled_bytes(&self) -> Option<u64> {
        Some(self.feeds.get(&self.assembling?)?.fragments.as_ref()?.memory_bytes())
    }

    /// Cancels the watches that wait for the incomplete revision, which the proxy can never hold.
    pub(super) fn cancel_oversized(&mut self) {
        let Some(id) = self.assembling.take() else { return };
        let cancel_reason = "etcdserver: the events of one revision need more memory than the proxy has; read the keys again and watch \
            from there, raise the proxy's --memory-budget-bytes, or watch a member directly";
        tracing::warn!("{cancel_reason}");
        let (header, cancel_reason) = (Some(pb::ResponseHeader::default()), cancel_reason.to_owned());
        let cancellation = pb::WatchResponse { header, canceled: true, cancel_reason, ..Default::default() };
        self.dissolve(id).iter().for_each(|watch| watch.end(&cancellation));
    }

    pub(super) fn account(&self) -> &Rc<Account> {
        &self.common.account
    }

    /// Whether a response since the last call has left a client's queue half full.
    pub(super) fn take_should_yield(&mut self) -> bool {
        std::mem::take(&mut self.should_yield)
    }

    /// Prepares to create all feeds on a new stream.
    pub(super) fn restart(&mut self) {
        self.feeds.values_mut().for_each(|feed| (feed.confirmed, feed.fragments) = (None, None));
        self.unsent = self.feeds.keys().copied().collect();
        self.by_watch_id.clear();
        self.unconfirmed.clear();
        self.obsolete.clear();
        self.progress.restart();
    }

    /// Removes all watches.
    pub(super) fn drain(&mut self) -> Vec<Rc<Watch>> {
        let ids: Vec<_> = self.feeds.keys().copied().collect();
        ids.into_iter().flat_map(|id| self.dissolve(id)).collect()
    }

    /// A catch-up stream learns from progress responses that it is done.
    fn needs_progress(&self) -> bool {
        self.owner.as_ref().map_or_else(|| self.progress.is_awaited(), |owner| owner.has_room())
    }

    /// A feed that has not delivered the revision `next`, and will get there soon.
    fn find(&self, spec: &Spec, next: i64, except: Option<FeedId>) -> Option<FeedId> {
        self.by_spec.get(spec)?.iter().copied().find(|id| {
            let feed = &self.feeds[id];
            Some(*id) != except && (feed.live_from.min(next)..=next).contains(&feed.next)
        })
    }

    fn attach(&mut self, id: FeedId, watch: Rc<Watch>) {
        watch.feed.set(Some(id));
        self.feeds.get_mut(&id).expect("the feed was just found").watches.insert(watch.serial, watch);
    }

    /// Removes a feed and returns its watches.
    fn dissolve(&mut self, id: FeedId) -> Vec<Rc<Watch>> {
        let Some(feed) = self.feeds.remove(&id) else { return Vec::new() };
        self.unsent.remove(&id);
        if let Some(Confirmed { watch_id, .. }) = feed.confirmed {
            self.by_watch_id.remove(&watch_id);
            // Also after a compaction: Go etcd keeps such a watcher, and drops progress requests because of it.
            self.obsolete.push(watch_id);
        }
        if let Some(ids) = self.by_spec.get_mut(&feed.spec) {
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.by_spec.remove(&feed.spec);
            }
        }
        feed.watches.values().for_each(|watch| detach(watch, feed.next, self.revision));
        feed.watches.into_values().collect()
    }

    /// Moves the watches of a feed to another one that fits.
    fn merge(&mut self, id: FeedId) {
        let Some(feed) = self.feeds.get(&id) else { return };
        if let Some(other) = self.find(&feed.spec, feed.next, Some(id)) {
            self.dissolve(id).into_iter().for_each(|watch| self.attach(other, watch));
        }
    }

    fn confirm(&mut self, response: &pb::WatchResponse, revision: i64) {
        let Some(id) = self.unconfirmed.pop_front() else { return };
        if response.canceled {
            return self.end(id, response);
        }
        let watch_id = response.watch_id;
        match self.feeds.get_mut(&id) {
            None => self.obsolete.push(watch_id),
            // A write came first. The next attempt names its start revision.
            Some(feed) if feed.starts_now && revision >= feed.next => {
                self.obsolete.push(watch_id);
                self.unsent.insert(id);
            }
            Some(feed) => {
                feed.confirmed = Some(Confirmed { watch_id, revision });
                self.by_watch_id.insert(watch_id, id);
            }
        }
    }

    /// The member has rejected or cancelled a feed.
    fn end(&mut self, id: FeedId, response: &pb::WatchResponse) {
        let (compacted, reason) = (response.compact_revision, &response.cancel_reason);
        for watch in self.dissolve(id) {
            if compacted > 0 && watch.next.get() >= compacted {
                self.join(watch);
            } else if compacted > 0 || ServerError::parse(reason) == Some(ServerError::PermissionDenied) {
                watch.end(response);
            } else {
                // Such as a token that has expired since the client created the watch. On a new stream it gets another.
                watch.downstream.fail(&Status::new(Code::Unavailable, reason.clone()));
            }
        }
    }

    fn deliver(&mut self, id: FeedId, batch: &Rc<Batch>) {
        let Some(feed) = self.feeds.get_mut(&id) else { return };
        let mut sent = 0_u64;
        feed.watches.retain(|_, watch| {
            let Some((from, revision)) = batch.first_from(watch.next.get().max(feed.next)) else {
                return true;
            };
            let has_room =
                self.owner.is_some() || watch.downstream.holds(batch) || watch.downstream.has_room();
            if has_room {
                watch.send(batch, from);
                sent += 1;
                self.should_yield = self.should_yield || watch.downstream.is_half_full();
            } else {
                detach(watch, revision, self.revision);
                watch.park(Parking::Behind);
            }
            has_room
        });
        self.common.events_coalesced.update(|count| count + sent.saturating_sub(1));
        feed.next = feed.next.max(batch.last_revision() + 1);
        if feed.watches.is_empty() {
            self.dissolve(id);
        }
    }

    /// Takes the response to a progress request.
    fn advance_all(&mut self, header: pb::ResponseHeader) {
        let revision = header.revision;
        // A response with a newer revision than a feed's confirmation was made after that feed.
        let is_older = |feed: &&Feed| feed.confirmed.is_some_and(|confirmed| confirmed.revision < revision);
        let after = self.feeds.values().filter(is_older).map(|feed| feed.requests_before).max();
        self.progress.count_response(after.unwrap_or(0));
        let mut covered = Vec::new();
        for (id, feed) in &mut self.feeds {
            if feed.confirmed.is_some()
                && feed.fragments.is_none()
                && self.progress.is_after(feed.requests_before)
            {
                feed.next = feed.next.max(revision + 1);
                covered.push(*id);
            }
        }
        if covered.len() < self.feeds.len() {
            self.progress.hurry();
        }
        if self.owner.is_some() {
            let watches = covered.into_iter().flat_map(|id| self.dissolve(id));
            return watches.for_each(|watch| watch.park(Parking::CaughtUp));
        }
        if self.progress.serve(|client| !settle_progress(&self.feeds, client, header)) {
            self.progress.hurry();
        }
        covered.into_iter().for_each(|id| self.merge(id));
    }
}

impl Feed {
    /// Takes a periodic progress notification.
    fn notify(&mut self, header: pb::ResponseHeader) {
        self.next = self.next.max(header.revision + 1);
        for watch in self.watches.values().filter(|watch| watch.wants_progress) {
            if watch.next.get().max(self.next) == header.revision + 1 && watch.downstream.has_room() {
                let header = Some(header);
                watch.downstream.respond(pb::WatchResponse {
                    header,
                    watch_id: watch.id,
                    ..Default::default()
                });
            }
        }
    }
}

/// Notes that a watch leaves its feed, and needs no event before `next`.
fn detach(watch: &Watch, next: i64, known_revision: i64) {
    watch.feed.set(None);
    watch.next.update(|own| own.max(next));
    watch.known_revision.update(|own| own.max(known_revision));
}

/// Responds to a client's progress request if all its watches stand exactly at the revision of `header`: clients resume from
/// there. Returns false if the next response of this stream may do.
fn settle_progress(feeds: &BTreeMap<FeedId, Feed>, client: &Downstream, header: pb::ResponseHeader) -> bool {
    let (watches, next) = (client.active_watches(), header.revision + 1);
    // As on a member, there is no response without a watch, or with one that starts in the future.
    if watches.is_empty() || watches.iter().any(|watch| watch.start_revision > next) {
        client.awaits_progress.set(false);
        return true;
    }
    for watch in watches {
        match watch.feed.get().and_then(|id| feeds.get(&id)) {
            Some(feed) if watch.next.get().max(feed.next) == next => {}
            Some(_) => return false,
            // The client's RPC asks again when the watch is back.
            None => {
                client.awaits_progress.set(true);
                return true;
            }
        }
    }
    client.awaits_progress.set(false);
    client.respond(pb::WatchResponse { header: Some(header), watch_id: NO_WATCH, ..Default::default() });
    true
}

const FILTERS: [FilterType; 2] = [FilterType::Noput, FilterType::Nodelete];
