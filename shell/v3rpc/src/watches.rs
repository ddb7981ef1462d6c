//! The watchers of one net thread: its hub, who drives it, and where its messages go.

mod lag;

use crate::fail_points;
use crate::local::Local;
use crate::long_watch::LongAnswer;
use crate::member::ToNode;
use crate::stats::nanoseconds;
use crate::watch_responses::{Coalescer, head, send};
use api::{ApiError, Header, Identity};
use auth::{Auth, Kind};
use grpc::{Code, Replies, Status};
use mvcc::KeyRange;
use node::View;
use proto::etcdserverpb::WatchResponse;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Duration, Instant, sleep, sleep_until};
use watch::{Content, Hub, Message, Refused, Room, Spec, StreamId, Wants};

/// The watchers of a net thread.
#[derive(Default)]
pub struct Watches {
    /// Made with the first stream.
    hub: RefCell<Option<Hub>>,
    streams: RefCell<BTreeMap<StreamId, Rc<Outlet>>>,
    /// The member sends its views here.
    is_shown: Cell<bool>,
    /// Tells the driver that there is work.
    work: Notify,
    /// Whether authentication was on in the last view, and its revision.
    auth: Cell<(bool, u64)>,
}

/// Where the messages of a stream go.
struct Outlet {
    target: Target,
    is_full: Cell<bool>,
    /// Why the stream has to end.
    failure: RefCell<Option<Status>>,
    /// Of the stream's task.
    waker: Cell<Option<Waker>>,
    /// The user for whom it is, as far as that is known.
    user: RefCell<String>,
    /// Its name in the usage report.
    client: RefCell<Arc<str>>,
    /// Bytes of events that the usage report does not know of yet.
    uncounted: Cell<usize>,
    /// Messages that a failpoint holds back, each with its delay.
    delayed: RefCell<VecDeque<(Duration, Message)>>,
}

enum Target {
    /// A client; messages larger than this many bytes are cut where the watcher allows it. Events that are too many to be kept
    /// wait here for its task.
    Client { replies: Replies, message_bytes_max: usize, long: RefCell<Option<Box<LongAnswer>>> },
    /// A handler of this thread.
    Handler(RefCell<VecDeque<Message>>),
}

/// One stream of watchers. Dropping it ends them.
pub(crate) struct Stream {
    id: StreamId,
    outlet: Rc<Outlet>,
    local: Rc<Local>,
}

impl Watches {
    /// Shows a view of the member; they come in the order in which they are published.
    pub fn show(&self, view: &View, local: &Local) {
        let Some(hub) = &mut *self.hub.borrow_mut() else { return };
        if hub.is_empty() {
            hub.rest();
            self.set_shown(false, local);
        } else {
            self.revoke(hub, &view.state.auth, local);
            hub.advance(view.state.store.clone());
            self.work.notify_one();
        }
    }

    /// Ends the watchers of clients that may no longer see what they watch, before they are told of anything newer.
    /// etcd lets them go on.
    fn revoke(&self, hub: &mut Hub, auth: &Auth, local: &Local) {
        let now = (auth.is_enabled(), auth.revision());
        if self.auth.replace(now) == now || !auth.is_enabled() {
            return;
        }
        for (stream, outlet) in &*self.streams.borrow() {
            let Target::Client { replies, .. } = &outlet.target else { continue };
            let user = outlet.user.borrow().clone();
            let auth_revision = if user.is_empty() { 0 } else { auth.revision() };
            let who = Identity { user, auth_revision };
            let denied = |(watch_id, range): (i64, &KeyRange)| {
                let (key, range_end) = range.as_requested();
                let refusal = auth.permit(&who, Kind::Read, key, range_end).err()?;
                Some((watch_id, ApiError::from(refusal)))
            };
            let denied: Vec<(i64, ApiError)> = hub.ranges(*stream).filter_map(denied).collect();
            for (watch_id, error) in denied {
                outlet.forget(watch_id);
                hub.cancel(*stream, watch_id);
                let header = Some(local.header().at(hub.revision()));
                let cancel_reason = api::watch::denied(error.code, error.text);
                let response = WatchResponse {
                    header,
                    watch_id,
                    canceled: true,
                    cancel_reason,
                    ..WatchResponse::default()
                };
                // A client that is gone is found out by its call.
                let _gone = replies.send(response);
            }
        }
    }

    /// Does what there is to do, as long as the thread lives; other tasks of the thread go in between (contract C9).
    ///
    /// Those who are told of everything as it comes cost time for each revision. If that is much, the next revisions wait
    /// and are told together, which costs less: writers go on, and nobody is far behind.
    async fn drive(self: Rc<Self>, local: Rc<Local>) {
        let mut rests_until = Instant::now();
        loop {
            let begin = Instant::now();
            let events_before = local.stats().watch_events.get();
            let mut messages = 0;
            let outcome = self.step(&local, &mut messages);
            let (took, events) = (begin.elapsed(), local.stats().watch_events.get() - events_before);
            if let Some(each) = nanoseconds(took).checked_div(events) {
                local.watch_stats.sends.observe(nanoseconds(took));
                local.watch_stats.sends_per_event.observe(each);
            }
            rests_until = (rests_until.max(begin) + rest_after(took, messages, events))
                .min(Instant::now() + LONGEST_REST);
            match outcome {
                Ok(true) => yield_now().await,
                Ok(false) => {
                    self.work.notified().await;
                    if rests_until > Instant::now() + SHORTEST_REST {
                        sleep_until(rests_until).await;
                    }
                }
                Err(error) => {
                    tracing::error!(%error, "cannot read the history for watchers");
                    self.fail_all(&Status::new(Code::Internal, format!("etcdserver: {error}")));
                    self.work.notified().await;
                }
            }
        }
    }

    /// Sends the clients of a member under repair elsewhere.
    async fn fail_during_repairs(self: Rc<Self>, local: Rc<Local>) {
        loop {
            local.member().quarantined().await;
            self.fail_all(&repairing());
        }
    }

    /// Ends the open streams; later ones are served again.
    fn fail_all(&self, status: &Status) {
        let Some(hub) = &mut *self.hub.borrow_mut() else { return };
        for (stream, outlet) in &*self.streams.borrow() {
            for watch_id in hub.ranges(*stream).map(|(watch_id, _)| watch_id).collect::<Vec<_>>() {
                hub.cancel(*stream, watch_id);
            }
            outlet.failure.replace(Some(status.clone()));
            outlet.wake();
        }
    }

    fn step(&self, local: &Local, messages: &mut u32) -> mvcc::Result<bool> {
        let mut hub = self.hub.borrow_mut();
        let Some(hub) = hub.as_mut() else { return Ok(false) };
        let streams = self.streams.borrow();
        let header = local.header();
        let mut events = 0;
        let mut coalescer = Coalescer::default();
        let has_more = hub.step(&mut |stream, message| {
            let Some(outlet) = streams.get(&stream) else { return Room::Full };
            if let Content::Events { batch, .. } = &message.content {
                events += batch.len();
                outlet.count_sent(local, batch.encoded_len());
            }
            *messages = messages.saturating_add(1);
            let mut send = |replies: &Replies, message, bytes_max| {
                coalescer.send(stream, replies, message, header, bytes_max)
            };
            outlet.take(message, header, &mut send)
        });
        coalescer.flush();
        local.stats().watch_events.add(events as u64);
        count(hub, local);
        has_more
    }

    /// Asks the member to send its views here, or not to.
    fn set_shown(&self, is_shown: bool, local: &Local) {
        if self.is_shown.replace(is_shown) != is_shown {
            local.member().proposer.push(ToNode::ShowViews { thread: local.thread(), is_shown });
        }
    }
}

/// Not `no leader`, on which Go's client gives a watch up instead of resuming it.
fn repairing() -> Status {
    Status::new(Code::Unavailable, "etcdserver: the backend is being repaired")
}

fn overrun() -> Status {
    let text = "etcdserver: too many unread responses for --memory-budget-bytes; read them, then watch again";
    Status::new(Code::Unavailable, text)
}

/// Sends a message to a client, in fragments of the given size if need be.
type SendMessage<'a> = &'a mut dyn FnMut(&Replies, Message, usize) -> Result<(), Status>;

impl Outlet {
    /// Accounts for events, many at a time.
    fn count_sent(&self, local: &Local, bytes: usize) {
        self.uncounted.update(|uncounted| uncounted + bytes);
        if let Target::Client { replies, .. } = &self.target
            && self.uncounted.get() >= UNCOUNTED_BYTES_MAX
        {
            crate::accounting::count_sent(local, replies.account(), "Watch", &[], self.uncounted.take());
        }
    }

    fn take(&self, message: Message, header: Header, send: SendMessage<'_>) -> Room {
        let delay = match self.target {
            Target::Client { .. } => fail_points::delay_at("beforeSendWatchResponse"),
            Target::Handler(_) => None,
        };
        if delay.is_none() && self.delayed.borrow().is_empty() {
            return self.deliver(message, header, send);
        }
        self.delayed.borrow_mut().push_back((delay.unwrap_or_default(), message));
        self.is_full.set(true);
        self.wake();
        Room::Full
    }

    fn deliver(&self, message: Message, header: Header, send: SendMessage<'_>) -> Room {
        let is_full = match &self.target {
            // The client resumes after the last event that it got, so nothing may follow a dropped message.
            Target::Client { replies, .. } if self.failure.borrow().is_some() || replies.is_overrun() => {
                self.failure.borrow_mut().get_or_insert_with(overrun);
                true
            }
            Target::Client { replies, message_bytes_max, long } => {
                if let Content::LongEvents { events, takes_fragments } = message.content {
                    let head = head(message.watch_id, header.at(message.revision));
                    let bytes_max = takes_fragments.then_some(*message_bytes_max);
                    long.replace(Some(Box::new(LongAnswer { head, events: events.reader, bytes_max })));
                    true
                } else {
                    // A client that is gone is found out by its call.
                    let _gone = send(replies, message, *message_bytes_max);
                    !replies.is_ready()
                }
            }
            Target::Handler(messages) => {
                let mut messages = messages.borrow_mut();
                messages.push_back(message);
                messages.len() >= HANDLER_MESSAGES_MAX
            }
        };
        self.is_full.set(is_full);
        if is_full || matches!(self.target, Target::Handler(_)) {
            self.wake();
        }
        if is_full { Room::Full } else { Room::Left }
    }

    /// Drops what is still to be sent of a watcher: nothing follows its end.
    fn forget(&self, watch_id: i64) {
        self.delayed.borrow_mut().retain(|(_, message)| message.watch_id != watch_id);
        if let Target::Client { long, .. } = &self.target {
            long.borrow_mut().take_if(|long| long.head.watch_id == watch_id);
        }
    }

    fn wake(&self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

impl Stream {
    /// A stream to a client; a message may have `message_bytes_max` bytes before it is cut where that is allowed.
    ///
    /// # Errors
    /// UNAVAILABLE before the member has started.
    pub fn to_client(local: &Rc<Local>, replies: Replies, message_bytes_max: usize) -> Result<Self, Status> {
        Self::open(local, Target::Client { replies, message_bytes_max, long: RefCell::default() })
    }

    /// A stream to a handler of this thread, which reads it by [`Stream::next`]; errors as [`Stream::to_client`].
    pub fn to_handler(local: &Rc<Local>) -> Result<Self, Status> {
        Self::open(local, Target::Handler(RefCell::default()))
    }

    fn open(local: &Rc<Local>, target: Target) -> Result<Self, Status> {
        let (watches, view) = (local.watches(), local.view().map_err(|_| repairing())?);
        let mut hub = watches.hub.borrow_mut();
        let hub = match &mut *hub {
            Some(hub) => hub,
            none => {
                unwind::spawn_local(watches.clone().fail_during_repairs(local.clone()));
                unwind::spawn_local(watches.clone().drive(local.clone()));
                crate::usage::serve_lags(local);
                let hub = none.insert(Hub::new(view.state.store.clone()));
                // Nobody watches yet, and maybe nobody will.
                hub.rest();
                hub
            }
        };
        let id = hub.open();
        count(hub, local);
        let outlet = Rc::new(Outlet {
            target,
            is_full: Cell::new(false),
            failure: RefCell::default(),
            waker: Cell::new(None),
            user: RefCell::default(),
            client: RefCell::default(),
            uncounted: Cell::new(0),
            delayed: RefCell::default(),
        });
        watches.streams.borrow_mut().insert(id, outlet.clone());
        Ok(Self { id, outlet, local: local.clone() })
    }

    /// Says for whom the stream is; that does not change while it is open.
    pub fn is_for(&self, user: &str) {
        user.clone_into(&mut self.outlet.user.borrow_mut());
    }

    /// Adds a watcher. Returns its id, and the revision behind which "from now on" begins. Its first message comes when
    /// the caller has given way.
    ///
    /// # Errors
    /// [`Refused`].
    pub fn create(&self, spec: Spec) -> Result<(i64, i64), Refused> {
        self.local.watches().set_shown(true, &self.local);
        self.with_hub(|hub| Ok((hub.create(self.id, spec)?, hub.revision())))
    }

    /// The newest revision that the stream can be told of now.
    pub fn revision(&self) -> i64 {
        self.with_hub(|hub| hub.revision())
    }

    /// Ends a watcher; false if there is none of that id.
    pub fn cancel(&self, watch_id: i64) -> bool {
        self.outlet.forget(watch_id);
        self.with_hub(|hub| hub.cancel(self.id, watch_id))
    }

    /// See [`Hub::ask_progress`].
    pub fn ask_progress(&self) {
        self.with_hub(|hub| hub.ask_progress(self.id));
    }

    /// See [`Hub::tick`].
    pub fn tick(&self) {
        self.with_hub(|hub| hub.tick(self.id));
    }

    /// Waits for a client that had enough and takes messages again: [`Stream::go_on`] resumes the stream.
    ///
    /// # Errors
    /// INTERNAL if nobody can be told anything any more.
    pub async fn room(&self) -> Result<(), Status> {
        poll_fn(|cx| self.poll_room(cx)).await
    }

    /// Sends what was too much to be kept for the client, and lets the hub tell it more.
    ///
    /// # Errors
    /// Those of the history; the client sees that the call was reset, and begins again.
    pub async fn go_on(&self) -> Result<(), Status> {
        while let Target::Client { replies, long, .. } = &self.outlet.target {
            let long = long.take();
            if let Some(long) = long {
                long.send(&self.local, replies).await?;
            }
            let Some(delay) = self.outlet.delayed.borrow().front().map(|(delay, _)| *delay) else { break };
            sleep(delay).await;
            if let Some((_, message)) = self.outlet.delayed.borrow_mut().pop_front() {
                let header = self.local.header();
                self.outlet.deliver(message, header, &mut |replies, message, bytes_max| {
                    send(replies, message, header, bytes_max)
                });
            }
        }
        self.resume();
        Ok(())
    }

    fn poll_room(&self, cx: &Context<'_>) -> Poll<Result<(), Status>> {
        if let Some(status) = &*self.outlet.failure.borrow() {
            return Poll::Ready(Err(status.clone()));
        }
        self.outlet.waker.set(Some(cx.waker().clone()));
        match &self.outlet.target {
            Target::Client { replies, .. } if self.outlet.is_full.get() => replies.poll_ready(cx).map(Ok),
            _ => Poll::Pending,
        }
    }

    fn resume(&self) {
        self.outlet.is_full.set(false);
        self.with_hub(|hub| hub.resume(self.id));
    }

    /// The next message of a stream to a handler; errors as [`Stream::room`].
    pub async fn next(&self) -> Result<Message, Status> {
        let Target::Handler(messages) = &self.outlet.target else {
            return std::future::pending().await;
        };
        let message = poll_fn(|cx| match messages.borrow_mut().pop_front() {
            Some(message) => Poll::Ready(Ok(message)),
            None => self.poll_room(cx).map(|room| Err(room.err().unwrap_or_else(Status::cancelled))),
        });
        let message = message.await?;
        if self.outlet.is_full.get() {
            self.resume();
        }
        Ok(message)
    }

    /// Adds a watcher of `range` for a handler, from `start_revision` on.
    pub fn watch(&self, range: KeyRange, start_revision: i64, wants: Wants) {
        let spec =
            Spec { watch_id: 0, range, start_revision, wants, takes_fragments: false, wants_progress: false };
        self.create(spec).expect("an id that the hub chooses is free");
    }

    /// Uses the hub as of the newest view if anybody watches: nobody else may hold its pages. There may be work for the
    /// hub afterwards.
    fn with_hub<T>(&self, use_hub: impl FnOnce(&mut Hub) -> T) -> T {
        let watches = self.local.watches();
        let mut hub = watches.hub.borrow_mut();
        let hub = hub.as_mut().expect("the first stream makes it");
        if let Ok(view) = self.local.view()
            && watches.is_shown.get()
        {
            hub.advance(view.state.store.clone());
        }
        watches.work.notify_one();
        let outcome = use_hub(hub);
        count(hub, &self.local);
        outcome
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let watches = self.local.watches();
        if let Some(hub) = &mut *watches.hub.borrow_mut() {
            hub.close(self.id);
            count(hub, &self.local);
        }
        watches.streams.borrow_mut().remove(&self.id);
    }
}

/// Tells operators how many there are.
fn count(hub: &Hub, local: &Local) {
    let (counts, stats) = (hub.counts(), local.stats());
    stats.watch_streams.set(counts.streams as u64);
    stats.watchers.set(counts.watchers as u64);
    stats.watchers_behind.set(counts.watchers_behind as u64);
}

/// How long new revisions may wait after a step. Waiting saves only the cost per message: time in which the thread was
/// preempted, waited for the disk or read history must not be multiplied.
fn rest_after(took: Duration, messages: u32, events: u64) -> Duration {
    let events = u32::try_from(events).unwrap_or(u32::MAX).min(messages.saturating_mul(COUNTED_EVENTS_MAX));
    took.min(EVENT_COST_MAX * events) * REST
}

/// Per message. The events of a longer one are shared, not copied.
const COUNTED_EVENTS_MAX: u32 = 16;
/// The most that sending one event to one watcher is taken to cost.
const EVENT_COST_MAX: Duration = Duration::from_micros(3);
/// Rest after the newest revision was told, in parts of the time that took.
const REST: u32 = 4;
/// However many watchers there are.
const LONGEST_REST: Duration = Duration::from_millis(100);
/// A clock of milliseconds keeps no shorter one.
const SHORTEST_REST: Duration = Duration::from_millis(1);
const UNCOUNTED_BYTES_MAX: usize = 16 << 10;
/// Messages that a handler may leave lying.
const HANDLER_MESSAGES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_step_does_not_delay_later_events() {
        let stall = Duration::from_millis(25);
        assert!(rest_after(stall, 1, 1024) < SHORTEST_REST);
        assert!(rest_after(stall, 500, 500) < stall / 4);
        assert_eq!(rest_after(stall, 1000, 10_000), stall * REST);
    }
}
