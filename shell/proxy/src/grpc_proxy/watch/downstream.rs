//! A client's stream: its watches, and the bounded queue of what it has yet to receive.

use super::batch::{Batch, COPIED_BYTES_MAX};
use super::feeds::{Common, FeedId, Spec};
use admission::{Account, Charge};
use grpc::{Frame, Status};
use proto::etcdserverpb as pb;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use tokio::sync::Notify;

/// One watch of a client. It is in one feed, or parked, or has ended.
pub(super) struct Watch {
    /// Unique in the proxy.
    pub serial: u64,
    /// What the client knows it by.
    pub id: i64,
    pub spec: Spec,
    pub start_revision: i64,
    /// The revision of its confirmation. Only events up to it are history, and may share a response.
    created_at: i64,
    pub wants_progress: bool,
    wants_fragments: bool,
    /// It needs no event before this revision, nor before the next one of its feed.
    pub next: Cell<i64>,
    /// A revision that the cluster has reached.
    pub known_revision: Cell<i64>,
    pub feed: Cell<Option<FeedId>>,
    /// Whether the member has cancelled it. As on a member, it keeps its ID until the client cancels it too.
    has_ended: Cell<bool>,
    pub downstream: Rc<Downstream>,
    _memory: Charge,
}

/// The state of one Watch RPC that upstream streams write to.
pub(super) struct Downstream {
    /// Unique in the proxy.
    pub serial: u64,
    /// Whether a progress request has no response yet.
    pub awaits_progress: Cell<bool>,
    account: Rc<Account>,
    common: Rc<Common>,
    watches: RefCell<BTreeMap<i64, Rc<Watch>>>,
    next_id: Cell<i64>,
    queue: RefCell<Queue>,
    /// Exists while the queue has an [`Entry::Resume`].
    parked: RefCell<Option<Parked>>,
    has_failed: Cell<bool>,
    pushed: Notify,
    popped: Notify,
}

/// Watches without a feed, by serial.
#[derive(Default)]
pub(super) struct Parked {
    pub behind: BTreeMap<u64, Rc<Watch>>,
    pub caught_up: BTreeMap<u64, Rc<Watch>>,
    /// Whether one of them may have made the shared stream fail.
    pub is_suspect: bool,
}

/// Why a watch is parked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Parking {
    Behind,
    CaughtUp,
    StreamFailed,
}

/// What the RPC does next.
pub(super) enum Next {
    Message(Frame),
    Cancellation(Frame),
    /// The client has taken all that was queued when a watch was parked.
    Resume,
}

struct Queue {
    entries: VecDeque<Entry>,
    /// The sum of the entries' `bytes`.
    event_bytes: u64,
    /// Entries without events.
    responses: usize,
    memory: Charge,
}

enum Entry {
    /// `bytes` counts a batch only for the first of the watches that share it.
    Events {
        watch: Rc<Watch>,
        batch: Rc<Batch>,
        from: usize,
        bytes: u64,
    },
    Response(Box<pb::WatchResponse>),
    Resume,
    Failure(Status),
}

impl Downstream {
    pub(super) fn new(account: &Rc<Account>, common: &Rc<Common>) -> Rc<Self> {
        let memory = Charge::new(account.clone(), 0);
        Rc::new(Self {
            serial: common.next_serial(),
            awaits_progress: Cell::new(false),
            account: account.clone(),
            common: common.clone(),
            watches: RefCell::default(),
            next_id: Cell::new(0),
            queue: RefCell::new(Queue { entries: VecDeque::new(), event_bytes: 0, responses: 0, memory }),
            parked: RefCell::default(),
            has_failed: Cell::new(false),
            pushed: Notify::new(),
            popped: Notify::new(),
        })
    }

    pub(super) fn account(&self) -> &Rc<Account> {
        &self.account
    }

    /// Adds a watch and confirms it with the member's `header`. The error is the reason for the client.
    pub(super) fn create(
        self: &Rc<Self>,
        request: &pb::WatchCreateRequest,
        header: pb::ResponseHeader,
    ) -> Result<Rc<Watch>, String> {
        let mut watches = self.watches.borrow_mut();
        let id = match request.watch_id {
            0 => loop {
                let id = self.next_id.replace(self.next_id.get() + 1);
                if !watches.contains_key(&id) {
                    break id;
                }
            },
            id if watches.contains_key(&id) => {
                return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
            }
            id => id,
        };
        let start_revision =
            if request.start_revision == 0 { header.revision + 1 } else { request.start_revision };
        let key_bytes = (request.key.len() + request.range_end.len()) as u64;
        let watch = Rc::new(Watch {
            serial: self.common.next_serial(),
            id,
            spec: Spec::of(request),
            start_revision,
            created_at: header.revision,
            wants_progress: request.progress_notify,
            wants_fragments: request.fragment,
            next: Cell::new(start_revision),
            known_revision: Cell::new(header.revision),
            feed: Cell::new(None),
            has_ended: Cell::new(false),
            downstream: self.clone(),
            _memory: Charge::intake(self.account.clone(), WATCH_BYTES + key_bytes),
        });
        watches.insert(id, watch.clone());
        let header = Some(header);
        self.respond(pb::WatchResponse { header, watch_id: id, created: true, ..Default::default() });
        Ok(watch)
    }

    /// Forgets a watch. The caller takes it out of its feed.
    pub(super) fn remove(&self, id: i64) -> Option<Rc<Watch>> {
        let watch = self.watches.borrow_mut().remove(&id)?;
        if let Some(parked) = &mut *self.parked.borrow_mut() {
            parked.behind.remove(&watch.serial);
            parked.caught_up.remove(&watch.serial);
        }
        Some(watch)
    }

    /// Forgets all watches, as [`Downstream::remove`], and everything else that refers back to the stream.
    pub(super) fn close(&self) -> Vec<Rc<Watch>> {
        self.parked.take();
        self.queue.borrow_mut().entries.clear();
        self.watches.take().into_values().collect()
    }

    pub(super) fn has_watches(&self) -> bool {
        !self.watches.borrow().is_empty()
    }

    /// Those that have not ended.
    pub(super) fn active_watches(&self) -> Vec<Rc<Watch>> {
        self.watches.borrow().values().filter(|watch| !watch.has_ended.get()).cloned().collect()
    }

    /// Whether it takes more events. An empty queue always does.
    pub(super) fn has_room(&self) -> bool {
        self.queued_bytes() < self.queued_bytes_max()
    }

    pub(super) fn is_half_full(&self) -> bool {
        2 * self.queued_bytes() >= self.queued_bytes_max()
    }

    fn queued_bytes(&self) -> u64 {
        let queue = self.queue.borrow();
        queue.event_bytes + queue.memory.bytes()
    }

    fn queued_bytes_max(&self) -> u64 {
        let is_relaxed = self.common.account.may_run_ahead() && !self.account.is_under_pressure();
        let bytes_max = if is_relaxed { QUEUED_BYTES_MAX } else { QUEUED_BYTES_UNDER_PRESSURE };
        let for_watches = QUEUED_BYTES_PER_WATCH * self.watches.borrow().len() as u64;
        bytes_max + for_watches
    }

    /// Whether `batch` is queued for another watch, and so costs nothing more.
    pub(super) fn holds(&self, batch: &Rc<Batch>) -> bool {
        let queue = self.queue.borrow();
        matches!(queue.entries.back(), Some(Entry::Events { batch: last, .. }) if Rc::ptr_eq(last, batch))
    }

    pub(super) async fn room(&self) {
        while !self.has_room() {
            self.popped.notified().await;
        }
    }

    /// Requests get responses, so a client that reads none is not read either.
    pub(super) async fn room_for_request(&self) {
        while self.queue.borrow().responses >= RESPONSES_MAX {
            self.popped.notified().await;
        }
    }

    pub(super) fn respond(&self, response: pb::WatchResponse) {
        self.push(Entry::Response(Box::new(response)));
    }

    /// Ends the RPC after what is queued.
    pub(super) fn fail(&self, status: &Status) {
        if !self.has_failed.replace(true) {
            self.push(Entry::Failure(status.clone()));
        }
    }

    pub(super) fn take_parked(&self) -> Parked {
        self.parked.take().unwrap_or_default()
    }

    /// Waits for [`Downstream::pop`].
    pub(super) async fn next(&self) -> Result<Next, Status> {
        loop {
            match self.pop() {
                Some(next) => return next,
                None => self.pushed.notified().await,
            }
        }
    }

    /// The small responses with events at the head of the queue, which can share a DATA frame.
    pub(super) fn pop_small_events(&self) -> Result<Vec<Frame>, Status> {
        let head_bytes = || match self.queue.borrow().entries.front()? {
            Entry::Events { watch, batch, from, .. } => {
                Some(batch.size_bytes(&batch.part(*from, watch.created_at)))
            }
            _ => None,
        };
        let (mut frames, mut total_bytes) = (Vec::new(), 0);
        while total_bytes < TOGETHER_BYTES_MAX
            && let Some(bytes @ ..=COPIED_BYTES_MAX) = head_bytes()
            && let Some(Next::Message(frame)) = self.pop().transpose()?
        {
            frames.push(frame);
            total_bytes += bytes;
        }
        Ok(frames)
    }

    /// The head of the queue. An error ends the RPC.
    pub(super) fn pop(&self) -> Option<Result<Next, Status>> {
        let queue = &mut *self.queue.borrow_mut();
        let next = match queue.entries.pop_front()? {
            Entry::Events { watch, batch, from, bytes } => {
                let part = batch.part(from, watch.created_at);
                let part = if watch.wants_fragments { batch.fragment(part) } else { part };
                let (frame, end) = (batch.frame(watch.id, &part), part.events.end);
                if end < batch.len() {
                    queue.entries.push_front(Entry::Events { watch, batch, from: end, bytes });
                } else {
                    queue.event_bytes -= bytes;
                }
                frame.map(Next::Message)
            }
            Entry::Response(response) => {
                queue.responses -= 1;
                let is_cancellation = response.canceled && !response.created;
                Frame::encode(&*response).map(if is_cancellation {
                    Next::Cancellation
                } else {
                    Next::Message
                })
            }
            Entry::Resume => Ok(Next::Resume),
            Entry::Failure(status) => Err(status),
        };
        if queue.entries.is_empty() {
            queue.entries.shrink_to(IDLE_ENTRIES);
        }
        queue.recharge();
        self.popped.notify_waiters();
        Some(next)
    }

    fn push(&self, entry: Entry) {
        let queue = &mut *self.queue.borrow_mut();
        match &entry {
            Entry::Events { bytes, .. } => queue.event_bytes += bytes,
            Entry::Response(_) => queue.responses += 1,
            Entry::Resume | Entry::Failure(_) => {}
        }
        queue.entries.push_back(entry);
        queue.recharge();
        self.pushed.notify_waiters();
    }
}

impl Queue {
    /// Batches have their own charge.
    fn recharge(&mut self) {
        let bytes = self.entries.len() * size_of::<Entry>() + self.responses * size_of::<pb::WatchResponse>();
        self.memory.set(bytes as u64);
    }
}

impl Watch {
    /// Queues the events of `batch` from the index `from` on.
    pub(super) fn send(self: &Rc<Self>, batch: &Rc<Batch>, from: usize) {
        let bytes = if self.downstream.holds(batch) { 0 } else { batch.memory_bytes() };
        self.downstream.push(Entry::Events { watch: self.clone(), batch: batch.clone(), from, bytes });
    }

    /// Keeps a watch that has left its feed until the client has taken what is queued now.
    pub(super) fn park(self: &Rc<Self>, reason: Parking) {
        let mut parked = self.downstream.parked.borrow_mut();
        let parked = parked.get_or_insert_with(|| {
            self.downstream.push(Entry::Resume);
            Parked::default()
        });
        parked.is_suspect |= reason == Parking::StreamFailed;
        let watches = if reason == Parking::CaughtUp { &mut parked.caught_up } else { &mut parked.behind };
        watches.insert(self.serial, self.clone());
    }

    /// Forwards the member's cancellation to a watch that has left its feed.
    pub(super) fn end(&self, cancellation: &pb::WatchResponse) {
        self.has_ended.set(true);
        let response = pb::WatchResponse { watch_id: self.id, created: false, ..cancellation.clone() };
        self.downstream.respond(response);
    }
}

/// What may wait for one client before its watches are parked.
const QUEUED_BYTES_MAX: u64 = 2 << 20;
/// The same while memory is short.
const QUEUED_BYTES_UNDER_PRESSURE: u64 = 32 << 10;
/// So that a revision with a small event for each watch fits.
const QUEUED_BYTES_PER_WATCH: u64 = 1 << 10;
/// Responses without events that may wait for one client before its requests do.
const RESPONSES_MAX: usize = 1024;
/// The capacity that an empty queue keeps.
const IDLE_ENTRIES: usize = 8;
/// A watch with a feed of its own, without its keys.
const WATCH_BYTES: u64 = 1 << 10;
/// HTTP/2's default frame size.
const TOGETHER_BYTES_MAX: usize = 16 << 10;
