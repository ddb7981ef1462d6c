//! The transport of a simulated Watch RPC, which judges every response that the member sends.

use super::World;
use super::client::Client;
use super::host::SimHost;
use admission::{Account, Charge};
use bytes::{Bytes, BytesMut};
use mvcc::watch::{Content, Message, StreamId};
use prost::Message as _;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use proto::mvccpb::KeyValue;
use service::api::Header;
use service::wait::unless;
use service::watch::{LongResponse, Responses, serve};
use service::{Caller, Clock, Error, Host, api, interceptor};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Begins every value that is written after the revocation of all permissions to watch it.
pub const FORBIDDEN: &str = "forbidden";
const ETCD_QUEUE_MAX: usize = 128;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(700);

/// The client's end. Dropping it cancels the RPC.
pub struct WatchStream(Rc<Pipe>);

/// The member's end.
pub struct SimResponses(Rc<Pipe>);

struct Pipe {
    world: Rc<World>,
    account: Rc<Account>,
    requests: RefCell<VecDeque<RequestUnion>>,
    /// Charged to the client, as by the server's transport.
    unread: RefCell<VecDeque<(WatchResponse, Charge)>>,
    /// Unread responses at which the client has no room.
    window: usize,
    responses: Cell<usize>,
    watchers: RefCell<BTreeMap<i64, Watcher>>,
    /// The create requests without a response.
    creating: RefCell<VecDeque<WatchCreateRequest>>,
    /// When the member has read the last progress request.
    asked_at: Cell<u64>,
    is_closed: Cell<bool>,
    /// Of the member's task.
    waker: Cell<Option<Waker>>,
}

struct Watcher {
    range: mvcc::KeyRange,
    /// It has all events up to this revision.
    revision: i64,
    /// It did not start in the past.
    is_synced: bool,
    wants_progress: bool,
    /// When it got its last two notifications, the older first.
    notified_at: [Option<u64>; 2],
    takes_fragments: bool,
}

impl WatchStream {
    /// Opens a stream to any member.
    pub async fn open(client: &mut Client, window: usize) -> service::Result<Self> {
        let caller = client.call("Watch", async |caller| Ok(caller.clone())).await?;
        let pipe = Rc::new(Pipe {
            world: client.world.clone(),
            account: caller.account.clone(),
            requests: RefCell::default(),
            unread: RefCell::default(),
            window,
            responses: Cell::default(),
            watchers: RefCell::default(),
            creating: RefCell::default(),
            asked_at: Cell::default(),
            is_closed: Cell::default(),
            waker: Cell::default(),
        });
        client.world.executor.spawn(run(caller, pipe.clone()));
        Ok(Self(pipe))
    }

    pub fn send(&self, request: RequestUnion) {
        if let RequestUnion::CreateRequest(create) = &request {
            self.0.creating.borrow_mut().push_back(create.clone());
        }
        self.0.requests.borrow_mut().push_back(request);
        self.0.wake();
    }

    /// The next response, if one has arrived.
    pub fn try_next(&self) -> Option<WatchResponse> {
        let (response, _charge) = self.0.unread.borrow_mut().pop_front()?;
        self.0.wake();
        Some(response)
    }

    /// Reads up to the first response that `is_awaited`, for at most about two seconds.
    pub async fn await_response(&self, is_awaited: impl Fn(&WatchResponse) -> bool) -> Option<WatchResponse> {
        for pause_ms in 1..64 {
            let found = std::iter::from_fn(|| self.try_next()).find(&is_awaited);
            if found.is_some() || self.is_closed() {
                return found;
            }
            self.0.world.executor.sleep(Duration::from_millis(pause_ms)).await;
        }
        None
    }

    /// Creates a watcher; `None` if that is rejected or takes long.
    pub async fn create(&self, request: WatchCreateRequest) -> Option<i64> {
        self.send(RequestUnion::CreateRequest(request));
        let created = self.await_response(|response| response.created).await?;
        (!created.canceled).then_some(created.watch_id)
    }

    pub fn is_closed(&self) -> bool {
        self.0.is_closed.get()
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.0.is_closed.set(true);
        self.0.wake();
    }
}

/// The member's task for one RPC.
async fn run(caller: Caller<SimHost>, pipe: Rc<Pipe>) {
    let next_request = async || {
        let request = pipe.until(|| pipe.requests.borrow_mut().pop_front()).await;
        if matches!(request, RequestUnion::ProgressRequest(_)) {
            pipe.asked_at.set(pipe.world.now());
        }
        Ok(Some(WatchRequest { request_union: Some(request) }))
    };
    let stream = async {
        let Err(end) = serve(&caller, SimResponses(pipe.clone()), PROGRESS_INTERVAL, next_request).await;
        end.into_error(|error| error)
    };
    let requires_leader = pipe.world.below(2) == 0;
    let served = caller.run(Box::pin(async {
        match requires_leader {
            true => {
                let led = unless(interceptor::while_led(caller.host(), stream), outlive_leader(&caller));
                led.await.unwrap_or(Err(api::error::NO_LEADER.into())).unwrap_or_else(|error| error)
            }
            false => stream.await,
        }
    }));
    if let Some(Some(error)) = unless(served, pipe.until(|| pipe.is_closed.get().then_some(()))).await {
        if error.code == types::Code::Internal && !caller.is_injected(&error) {
            pipe.world.violate(format!("a watch stream ended with \"{error}\""));
        }
        pipe.world.reach(if error == api::error::NO_LEADER {
            "watch stream without leader"
        } else {
            "watch stream reset"
        });
    }
    pipe.is_closed.set(true);
}

/// Reports a stream that requires a leader, and is still open after four election timeouts without one.
async fn outlive_leader(host: &SimHost) {
    let mut rounds = 0;
    while rounds < 4 {
        host.sleep(host.settings().election_timeout).await;
        let has_none =
            host.leader().is_none() && host.since_leader_change() >= host.settings().election_timeout;
        rounds = if has_none { rounds + 1 } else { 0 };
    }
    host.world.violate("a stream that requires a leader outlives it by 4 s".into());
}

impl Pipe {
    fn wake(&self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    async fn until<T>(&self, ready: impl Fn() -> Option<T>) -> T {
        poll_fn(|cx| {
            self.waker.set(Some(cx.waker().clone()));
            ready().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    fn push(&self, response: WatchResponse) {
        self.judge(&response).unwrap_or_else(|what| self.world.violate(what));
        self.responses.update(|responses| responses + 1);
        let charge = Charge::new(self.account.clone(), response.encoded_len() as u64);
        self.unread.borrow_mut().push_back((response, charge));
    }

    fn push_events(&self, head: WatchResponse, events: Bytes) {
        match WatchResponse::decode(events) {
            Ok(WatchResponse { events, .. }) => self.push(WatchResponse { events, ..head }),
            Err(error) => self.world.violate(format!("events do not decode: {error}")),
        }
    }

    /// Contract C17, for each watcher: nothing before its creation or after its end, no event twice, none missing.
    fn judge(&self, response: &WatchResponse) -> Result<(), String> {
        let (id, revision) = (response.watch_id, response.header.unwrap_or_default().revision);
        let mut watchers = self.watchers.borrow_mut();
        let events: Vec<&KeyValue> = response.events.iter().flat_map(|event| &event.kv).collect();
        events.iter().try_for_each(|kv| check_permitted(kv))?;
        if response.created {
            let request = self.creating.borrow_mut().pop_front().ok_or("a watcher is created unasked")?;
            let is_synced = !(1..=revision).contains(&request.start_revision);
            let revision = if request.start_revision > 0 { request.start_revision - 1 } else { revision };
            let watcher = Watcher {
                range: mvcc::KeyRange::new(&request.key, &request.range_end),
                revision,
                is_synced,
                wants_progress: request.progress_notify,
                notified_at: [None; 2],
                takes_fragments: request.fragment,
            };
            watchers.extend((!response.canceled).then_some((id, watcher)));
            return Ok(());
        }
        if id == -1 {
            self.world.reach("progress notification");
            return watchers.values_mut().try_for_each(|watcher| self.advance(watcher, revision, &[]));
        }
        let watcher =
            watchers.get_mut(&id).ok_or_else(|| format!("watcher {id} has ended, and gets {response:?}"))?;
        match response.canceled {
            true if (1..=watcher.revision.saturating_add(1)).contains(&response.compact_revision) => {
                return Err(format!(
                    "a watcher at revision {} needs nothing that is compacted: {response:?}",
                    watcher.revision
                ));
            }
            // After a compaction it keeps its ID, and so may be cancelled again.
            true if response.compact_revision > 0 => watcher.revision = i64::MAX,
            true => drop(watchers.remove(&id)),
            false if watcher.revision == i64::MAX => {
                return Err(format!("watcher {id} gets more after a compaction"));
            }
            false if events.is_empty() && !watcher.wants_progress => {
                return Err(format!("watcher {id} gets a progress notification unasked"));
            }
            false if events.iter().any(|kv| !watcher.range.contains(&kv.key)) => {
                return Err(format!("watcher {id} gets an event outside its range"));
            }
            false => self.advance(watcher, revision, &events)?,
        }
        if response.canceled || !events.is_empty() {
            return Ok(());
        }
        self.judge_notification(watchers.get_mut(&id).expect("it was found above"))
    }

    /// Notifications come faster than the periodic ones only soon after a request. One periodic notification may have been late.
    fn judge_notification(&self, watcher: &mut Watcher) -> Result<(), String> {
        let (now, [older, newer]) = (self.world.now(), watcher.notified_at);
        watcher.notified_at = [newer, Some(now)];
        let half_period = stdx::nanos(PROGRESS_INTERVAL / 2);
        let Some(first) = older.filter(|older| now - older < half_period) else { return Ok(()) };
        self.world.reach("offered progress");
        if first > self.asked_at.get() + half_period {
            return Err("a watcher gets progress notifications long after its last request".to_owned());
        }
        Ok(())
    }

    fn advance(&self, watcher: &mut Watcher, revision: i64, events: &[&KeyValue]) -> Result<(), String> {
        let (last, got) = (watcher.revision, BTreeSet::from_iter(events.iter().map(|kv| kv.mod_revision)));
        if got.iter().any(|event| *event <= last || *event > revision) {
            return Err(format!(
                "a watcher at revision {last} gets the events {got:?} with revision {revision}"
            ));
        }
        // In etcd too, a stream that has had more responses than its queue holds may have fallen behind.
        let is_caught_up = watcher.is_synced && self.responses.get() < ETCD_QUEUE_MAX;
        if is_caught_up && got.iter().any(|event| *event != revision) {
            return Err(format!(
                "a synced watcher gets the events {got:?} in the response of revision {revision}"
            ));
        }
        let history = self.world.history.borrow();
        let mut puts = history.puts_after(last).take_while(|(at, _)| *at <= revision);
        if let Some((at, key)) = puts.find(|(at, key)| watcher.range.contains(key) && !got.contains(at)) {
            return Err(format!("a watcher reaches revision {revision} without the put of {key:?} at {at}"));
        }
        watcher.revision = last.max(revision);
        Ok(())
    }
}

/// No event after a revocation.
pub fn check_permitted(kv: &KeyValue) -> Result<(), String> {
    if kv.value.starts_with(FORBIDDEN.as_bytes()) {
        return Err(format!(
            "a client receives a write of {:?} made after its permission was revoked",
            kv.key
        ));
    }
    Ok(())
}

impl Responses for SimResponses {
    type Error = Error;
    type Batch = ();

    fn send(&self, response: WatchResponse) {
        self.0.push(response);
    }

    fn send_message(&self, (): &mut (), _: StreamId, message: Message, header: Header) {
        let Message { watch_id, revision, content } = message;
        let head = WatchResponse { header: Some(header.at(revision)), watch_id, ..WatchResponse::default() };
        match content {
            Content::Events { batch, takes_fragments } => {
                if self
                    .0
                    .watchers
                    .borrow()
                    .get(&watch_id)
                    .is_some_and(|it| it.takes_fragments != takes_fragments)
                {
                    self.0.world.violate(format!("watcher {watch_id} has the wrong option for fragments"));
                }
                self.0.push_events(head, batch.bytes().clone())
            }
            Content::Progress => self.0.push(head),
            Content::Compacted { compact_revision } => {
                self.0.push(WatchResponse { canceled: true, compact_revision, ..head });
            }
            Content::LongEvents { .. } => unreachable!("they go to send_long"),
        }
        if !self.is_ready() {
            self.0.world.reach("full watch stream");
        }
    }

    async fn send_long(&self, mut response: LongResponse) -> service::Result<()> {
        let (mut events, length) = (BytesMut::new(), response.reader().encoded_len());
        while events.len() < length {
            self.0.world.executor.sleep(Duration::from_millis(60)).await;
            events.extend_from_slice(&response.next_bytes(length - events.len())?);
        }
        self.0.world.reach("long watch response");
        self.0.push_events(response.head(), events.freeze());
        Ok(())
    }

    fn is_ready(&self) -> bool {
        self.0.unread.borrow().len() < self.0.window
    }

    fn poll_ready(&self, cx: &Context<'_>) -> Poll<()> {
        self.0.waker.set(Some(cx.waker().clone()));
        if self.is_ready() { Poll::Ready(()) } else { Poll::Pending }
    }
}
