//! Watch streams to members, each with a task that reopens it until it has no watches.

use super::super::identity::Identity;
use super::super::namespace::Namespace;
use super::super::status;
use super::downstream::{Downstream, Parking, Watch};
use super::feeds::{Common, Feeds};
use admission::{Account, Rejection, Reservation};
use client::{Answers, Client, Code, Error, Raw, Sender, ServerError};
use prost::Message as _;
use proto::etcdserverpb as pb;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout_at};

/// The watch streams of the proxy.
pub(crate) struct Upstreams {
    common: Rc<Common>,
    shared: RefCell<BTreeMap<Identity, Rc<Upstream>>>,
    catching_up: Cell<usize>,
}

/// One of them.
pub(super) struct Upstream {
    feeds: RefCell<Feeds>,
    changed: Notify,
    is_open: Cell<bool>,
    client: Client,
    requires_leader: bool,
}

/// Why a stream to a member has ended.
enum End {
    Failed(Error),
    /// A revision in fragments needs more than these bytes, which are not free at the moment.
    ShortOfMemory(u64),
}

impl Upstreams {
    /// Events are charged to `account`.
    pub(crate) fn new(namespace: Namespace, account: Rc<Account>) -> Rc<Self> {
        let common = Common::new(namespace, account);
        Rc::new(Self { common, shared: RefCell::default(), catching_up: Cell::new(0) })
    }

    /// How many watches of clients a member is spared.
    pub(crate) fn watchers_coalesced(&self) -> usize {
        self.shared.borrow().values().map(|upstream| upstream.feeds.borrow().coalesced()).sum()
    }

    /// Responses that went to several watches, counted for each but the first.
    pub(crate) fn events_coalesced(&self) -> u64 {
        self.common.events_coalesced.get()
    }

    /// Streams on which one client catches up.
    pub(crate) fn catching_up(&self) -> usize {
        self.catching_up.get()
    }

    pub(super) fn common(&self) -> &Rc<Common> {
        &self.common
    }

    pub(super) fn find(&self, identity: &Identity) -> Option<Rc<Upstream>> {
        self.shared.borrow().get(identity).cloned()
    }

    /// The stream for clients like `caller`. It closes unless a watch joins before the calling task yields.
    pub(super) fn shared(self: &Rc<Self>, identity: &Identity, caller: &Client) -> Rc<Upstream> {
        if let Some(upstream) = self.find(identity) {
            return upstream;
        }
        let upstream = Upstream::new(Feeds::new(self.common.clone(), None), identity, caller);
        self.shared.borrow_mut().insert(identity.clone(), upstream.clone());
        let (this, identity, running) = (self.clone(), identity.clone(), upstream.clone());
        spawn_local(async move {
            running.run().await;
            this.shared.borrow_mut().remove(&identity);
        });
        upstream
    }

    /// A stream that is read at the pace of `owner`, if the limits allow one or it `is_required`. It closes as a shared one.
    pub(super) fn catch_up(
        self: &Rc<Self>,
        identity: &Identity,
        caller: &Client,
        owner: &Rc<Downstream>,
        is_required: bool,
    ) -> Option<Rc<Upstream>> {
        let mut memory = Reservation::new(owner.account());
        let has_room = self.catching_up.get() < CATCH_UPS_MAX && memory.try_cover(CATCH_UP_BYTES).is_ok();
        if !has_room && !is_required {
            return None;
        }
        let upstream = Upstream::new(Feeds::new(self.common.clone(), Some(owner.clone())), identity, caller);
        self.catching_up.update(|count| count + 1);
        let (this, running) = (self.clone(), upstream.clone());
        spawn_local(async move {
            running.run().await;
            this.catching_up.update(|count| count - 1);
            drop(memory);
        });
        Some(upstream)
    }
}

impl Upstream {
    fn new(feeds: Feeds, identity: &Identity, caller: &Client) -> Rc<Self> {
        Rc::new(Self {
            feeds: RefCell::new(feeds),
            changed: Notify::new(),
            is_open: Cell::new(true),
            client: caller.clone(),
            requires_leader: identity.requires_leader,
        })
    }

    /// Whether it still takes watches.
    pub(super) fn is_open(&self) -> bool {
        self.is_open.get()
    }

    pub(super) fn join(&self, watch: Rc<Watch>) {
        assert!(self.is_open(), "a watch joins a stream that has a task");
        self.change(|feeds| feeds.join(watch));
    }

    pub(super) fn leave(&self, watch: &Watch) {
        self.change(|feeds| feeds.leave(watch));
    }

    pub(super) fn request_progress(&self, client: &Rc<Downstream>) {
        self.change(|feeds| feeds.request_progress(client));
    }

    pub(super) fn repeat_progress_request(&self, client: &Rc<Downstream>) {
        self.change(|feeds| feeds.repeat_progress_request(client));
    }

    fn change(&self, change: impl FnOnce(&mut Feeds)) {
        change(&mut self.feeds.borrow_mut());
        self.changed.notify_waiters();
    }

    async fn run(&self) {
        let until_empty = async {
            while !self.feeds.borrow().is_empty() {
                self.changed.notified().await;
            }
        };
        tokio::select! {
            biased;
            () = until_empty => {}
            error = self.keep_open() => self.fail(error),
        }
        self.is_open.set(false);
    }

    /// Returns an error that a new stream would get too.
    async fn keep_open(&self) -> Error {
        // Even if the clients require no leader, a member that is cut off is left for another one.
        let mut requires_leader = true;
        let mut memory = Reservation::new(self.feeds.borrow().account());
        loop {
            let (end, was_open) = match self.open(requires_leader).await {
                Ok((sender, responses)) => tokio::select! {
                    end = self.receive(responses, &mut memory) => (end, true),
                    never = self.send(sender) => match never {},
                },
                Err(error) => (End::Failed(error), false),
            };
            let error = match end {
                End::Failed(error) => error,
                // Streams that waited with their fragments could block each other, so the revision is read again.
                End::ShortOfMemory(bytes) => {
                    self.feeds.borrow_mut().restart();
                    if memory.restart(bytes).await.is_err() {
                        sleep(REOPEN_PAUSE).await;
                    }
                    continue;
                }
            };
            memory.shrink_to(0);
            let lacks_leader = error.is(ServerError::NoLeader);
            if !self.client.may_reopen_after(&error) || (lacks_leader && self.requires_leader) {
                return error;
            }
            requires_leader = was_open || !lacks_leader;
            self.feeds.borrow_mut().restart();
            sleep(REOPEN_PAUSE).await;
        }
    }

    async fn open(&self, requires_leader: bool) -> Result<(Sender<Raw>, Answers<Raw>), Error> {
        let first = self.next_request().await;
        let client = self.client.with_require_leader(requires_leader);
        Ok(client.forward_exchange("/etcdserverpb.Watch/Watch", first).await?.split())
    }

    async fn send(&self, sender: Sender<Raw>) -> Infallible {
        loop {
            sender.send(self.next_request().await).await;
        }
    }

    async fn next_request(&self) -> Raw {
        loop {
            if let Some(request) = self.feeds.borrow_mut().poll_request(Instant::now()) {
                return Raw(request.encode_to_vec().into());
            }
            let deadline = self.feeds.borrow().deadline();
            match deadline {
                Some(deadline) => _ = timeout_at(deadline, self.changed.notified()).await,
                None => self.changed.notified().await,
            }
        }
    }

    async fn receive(&self, mut responses: Answers<Raw>, memory: &mut Reservation) -> End {
        let owner = self.feeds.borrow().owner();
        let failure = |code, message: &str| End::Failed(Error::Status { code, message: message.to_owned() });
        // Memory that was waited for is kept for the revision that needed it.
        let kept_until = Instant::now() + GRANT_TIME;
        let mut has_assembled = false;
        loop {
            if let Some(owner) = &owner {
                owner.room().await;
                // Progress requests pause with the stream.
                self.changed.notify_waiters();
            }
            match responses.receive().await.map(|raw| raw.map(|raw| pb::WatchResponse::decode(raw.0))) {
                Ok(Some(Ok(response))) => self.change(|feeds| feeds.handle(response)),
                Ok(Some(Err(error))) => return failure(Code::Internal, &error.to_string()),
                Ok(None) => return failure(Code::Unavailable, "the server closed the stream"),
                Err(error) => return End::Failed(error),
            }
            let assembled = self.feeds.borrow().assembled_bytes();
            has_assembled |= assembled.is_some();
            match assembled.map(|bytes| (bytes, memory.try_cover(bytes))) {
                Some((_, Ok(()))) => {}
                Some((_, Err(Rejection::TooLarge { .. }))) => self.change(Feeds::cancel_oversized),
                Some((bytes, Err(_))) => return End::ShortOfMemory(bytes),
                None if memory.bytes() > 0 && (has_assembled || Instant::now() >= kept_until) => {
                    memory.shrink_to(0)
                }
                None => {}
            }
            // Responses that have arrived together must not fill the queue of a client that would take them.
            let should_yield = self.feeds.borrow_mut().take_should_yield();
            if should_yield {
                tokio::task::yield_now().await;
            } else {
                tokio::task::coop::consume_budget().await;
            }
        }
    }

    /// The failure of a shared stream may be due to one watch, as with an event above `--max-recv-bytes`. Each client then
    /// tries on a stream of its own.
    fn fail(&self, error: Error) {
        let feeds = &mut *self.feeds.borrow_mut();
        let is_final = feeds.owner().is_some() || error.is(ServerError::NoLeader);
        let status = status(error);
        for watch in feeds.drain() {
            if is_final {
                watch.downstream.fail(&status);
            } else {
                watch.park(Parking::StreamFailed);
            }
        }
    }
}

const GRANT_TIME: Duration = Duration::from_secs(5);
const REOPEN_PAUSE: Duration = Duration::from_millis(100);
/// With the widest windows, this many unread streams take half of their connection's. Further clients catch up on the shared
/// stream, a queue at a time.
const CATCH_UPS_MAX: usize = 32;
/// The window of a stream to a nearby member, and a fragment in the receive buffer, which grows by doubling.
const CATCH_UP_BYTES: u64 = 8 << 20;
