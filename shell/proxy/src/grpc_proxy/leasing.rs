//! Reads answered without a member (`--experimental-leasing-prefix`), by the protocol of etcd's client library.
//!
//! Whoever reads a key owns it as long as a key of the same name below the prefix exists, which has the owner's lease. Until
//! then nobody who follows the protocol writes the key: he puts REVOKE there, which the owner answers by deleting it.
//! Whoever does not follow it is not noticed.
//!
//! An owner that loses track gives up: what may have been written by a call without an answer is not owned any more.

use super::Proxy;
use super::cache::LIFE;
use super::namespace::Namespace;
use bytes::Bytes;
use client::{Client, Session, WithoutLeader, prefix_end};
use prost::Message as _;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// What asks an owner to give a key up.
const REVOKE: &[u8] = b"REVOKE";
/// As that of etcd's proxy, in seconds: so long the keys of a proxy that is gone cannot be written.
const SESSION_TTL: i64 = 60;
/// Between sessions.
const PAUSE: Duration = Duration::from_secs(1);
/// For giving up one key.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// A key that was given up is not taken again for so long.
const REST: Duration = Duration::from_secs(2);
/// Keys that are owned at once, and the longest answer that is kept for each.
const KEYS_MAX: usize = 4096;
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// Keys from the first up to the second, as requests name them.
pub(super) type Range = (Bytes, Bytes);

#[derive(Debug)]
pub(super) struct Leasing {
    /// Where the keys that tell of owners are.
    owners: Namespace,
    state: RefCell<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The lease of this proxy; without one it owns nothing.
    lease: Option<i64>,
    owned: BTreeMap<Bytes, Owned>,
    /// What is being written by way of this proxy.
    writes: BTreeMap<u64, Vec<Range>>,
    given_up: BTreeMap<Bytes, Instant>,
    count: u64,
}

#[derive(Debug)]
struct Owned {
    /// Tells it from what is owned later by the same name.
    id: u64,
    /// Changes when an answer that is on its way may be too old.
    number: u64,
    /// That created the owner's key; 0 until that is known.
    revision: i64,
    /// With the time of its read. It is read again after [`LIFE`], because auth may have been enabled.
    answer: Option<(pb::RangeResponse, Instant)>,
}

/// What is to be done for a read.
enum Read {
    Answered(pb::RangeResponse),
    /// The key is owned; the answer may be kept if its number is still this.
    Owned(u64),
    /// The key can be owned with this lease.
    Free(i64, u64),
    /// Nothing but asking.
    Plain,
}

impl State {
    fn next(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    fn is_written(&self, key: &Bytes) -> bool {
        self.writes.values().flatten().any(|range| contains(range, key))
    }

    /// Forgets answers about keys in `ranges`, those on their way included.
    fn forget_answers(&mut self, ranges: &[Range]) {
        let number = self.next();
        for range in ranges {
            for (_, owned) in
                self.owned.range_mut(range.0.clone()..).take_while(|(key, _)| contains(range, key))
            {
                (owned.number, owned.answer) = (number, None);
            }
        }
    }

    fn give_up(&mut self, key: &Bytes) {
        if self.owned.remove(key).is_some() {
            let now = Instant::now();
            self.given_up.retain(|_, since| now - *since < REST);
            self.given_up.insert(key.clone(), now);
        }
    }

    fn look_up(&mut self, key: &Bytes) -> Read {
        let Some(lease) = self.lease else { return Read::Plain };
        if self.is_written(key) {
            return Read::Plain;
        }
        if let Some(owned) = self.owned.get(key) {
            return match &owned.answer {
                Some((answer, read_at)) if read_at.elapsed() < LIFE => Read::Answered(answer.clone()),
                _ if owned.revision > 0 => Read::Owned(owned.number),
                _ => Read::Plain,
            };
        }
        let rests = self.given_up.get(key).is_some_and(|since| since.elapsed() < REST);
        if rests || self.owned.len() >= KEYS_MAX {
            return Read::Plain;
        }
        let number = self.next();
        self.owned.insert(key.clone(), Owned { id: number, number, revision: 0, answer: None });
        Read::Free(lease, number)
    }

    /// Takes the outcome of an attempt to own a key. Returns whether it is owned: it may have been given up meanwhile.
    fn settle(&mut self, key: &Bytes, id: u64, is_owner: bool, answer: &pb::RangeResponse) -> bool {
        let Some(owned) = self.owned.get_mut(key).filter(|owned| owned.id == id) else { return false };
        if is_owner {
            owned.revision = answer.header.as_ref().map_or(0, |header| header.revision);
            self.keep(key, id, answer);
        } else {
            self.give_up(key);
        }
        is_owner
    }

    fn end_session(&mut self) {
        self.lease = None;
        self.owned.clear();
    }

    /// Keeps an answer about an owned key, unless it may be too old.
    fn keep(&mut self, key: &Bytes, number: u64, answer: &pb::RangeResponse) {
        // What has a lease may vanish unseen.
        let is_lasting = answer.kvs.iter().all(|kv| kv.lease == 0);
        let is_kept = is_lasting && answer.encoded_len() <= ANSWER_BYTES_MAX && !self.is_written(key);
        if let Some(owned) = self.owned.get_mut(key).filter(|owned| is_kept && owned.number == number) {
            owned.answer = Some((answer.clone(), Instant::now()));
        }
    }
}

fn contains((first, end): &Range, key: &Bytes) -> bool {
    match &end[..] {
        [] => key == first,
        [0] => key >= first,
        end => key >= first && &key[..] < end,
    }
}

impl Leasing {
    pub(super) fn new(namespace: &Namespace, prefix: &str) -> Self {
        let owners = Namespace(namespace.key(&prefix.to_owned().into()));
        Self { owners, state: RefCell::default() }
    }

    /// Notes that keys are being written; the number ends it.
    pub(super) fn begin_write(&self, ranges: &[Range]) -> u64 {
        let mut state = self.state.borrow_mut();
        state.forget_answers(ranges);
        let number = state.next();
        state.writes.insert(number, ranges.to_vec());
        number
    }

    /// Whether the write was done is not known unless `is_done`.
    pub(super) fn end_write(&self, number: u64, is_done: bool) {
        let mut state = self.state.borrow_mut();
        let Some(ranges) = state.writes.remove(&number) else { return };
        state.forget_answers(&ranges);
        if !is_done {
            state.owned.retain(|key, _| !ranges.iter().any(|range| contains(range, key)));
        }
    }

    /// Holds if nobody but this proxy owns a key of the range.
    fn is_free(&self, (key, end): &Range) -> pb::Compare {
        let state = self.state.borrow();
        let owned = state.owned.get(key).filter(|_| end.is_empty());
        let revision = owned.map_or(0, |owned| owned.revision);
        created_at(self.owners.key(key), self.owners.end(end), revision)
    }
}

fn created_at(key: Bytes, range_end: Bytes, revision: i64) -> pb::Compare {
    pb::Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Create as i32,
        key,
        range_end,
        target_union: Some(TargetUnion::CreateRevision(revision)),
    }
}

fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

fn get(key: Bytes, range_end: Bytes) -> pb::RequestOp {
    op(Request::RequestRange(pb::RangeRequest { key, range_end, ..Default::default() }))
}

fn ranges(response: pb::TxnResponse) -> impl Iterator<Item = pb::RangeResponse> {
    response.responses.into_iter().filter_map(|op| match op.response {
        Some(Response::ResponseRange(range)) => Some(range),
        _ => None,
    })
}

impl Proxy {
    /// The answer to a linearizable read of one key now, from memory if that is allowed; `None` leaves it to the caller.
    pub(super) async fn read_by_lease(
        &self,
        leasing: &Leasing,
        caller: &Client,
        request: &pb::RangeRequest,
    ) -> client::Result<Option<pb::RangeResponse>> {
        let pb::RangeRequest { key, keys_only, count_only, .. } = request;
        let plain = pb::RangeRequest { key: key.clone(), ..Default::default() };
        let shape = pb::RangeRequest { keys_only: *keys_only, count_only: *count_only, ..plain.clone() };
        if *request != shape {
            return Ok(None);
        }
        let looked_up = leasing.state.borrow_mut().look_up(key);
        let mut answer = match looked_up {
            Read::Plain => return Ok(None),
            Read::Answered(mut answer) => {
                // Nothing has happened to the key up to the newest revision.
                if let Some(header) = &mut answer.header {
                    header.revision = header.revision.max(self.revision_seen.get());
                }
                answer
            }
            Read::Owned(number) => {
                let answer = caller.range(self.namespace.range(&plain)).await?;
                leasing.state.borrow_mut().keep(key, number, &answer);
                answer
            }
            Read::Free(lease, number) => match self.acquire(leasing, caller, key, lease, number).await {
                Some(answer) => answer,
                None => return Ok(None),
            },
        };
        if *count_only {
            answer.kvs.clear();
        } else if *keys_only {
            answer.kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        Ok(Some(answer))
    }

    /// Reads a key and becomes its owner, if nobody else is.
    async fn acquire(
        &self,
        leasing: &Leasing,
        caller: &Client,
        key: &Bytes,
        lease: i64,
        number: u64,
    ) -> Option<pb::RangeResponse> {
        let (upstream, owner) = (self.namespace.key(key), leasing.owners.key(key));
        let has_no_lease = pb::Compare {
            target: CompareTarget::Lease as i32,
            target_union: Some(TargetUnion::Lease(0)),
            ..created_at(upstream.clone(), Bytes::new(), 0)
        };
        let put = pb::PutRequest { key: owner.clone(), lease, ..Default::default() };
        let request = pb::TxnRequest {
            compare: vec![created_at(owner.clone(), Bytes::new(), 0), has_no_lease],
            success: vec![get(upstream.clone(), Bytes::new()), op(Request::RequestPut(put))],
            failure: vec![get(upstream, Bytes::new()), get(owner.clone(), Bytes::new())],
        };
        let _attempt = Attempt { leasing, key, id: number };
        let response = caller.txn(request).await.ok()?;
        let (is_owner, header) = (response.succeeded, response.header);
        let mut found = ranges(response);
        let answer = pb::RangeResponse { header, ..found.next()? };
        let unwanted = if leasing.state.borrow_mut().settle(key, number, is_owner, &answer) {
            Vec::new()
        } else if is_owner {
            let create_revision = answer.header.as_ref().map_or(0, |header| header.revision);
            vec![KeyValue { key: owner, create_revision, ..Default::default() }]
        } else {
            found.flat_map(|range| range.kvs).filter(|kv| kv.lease == lease).collect()
        };
        for owner in unwanted {
            release(caller, &owner).await.ok()?;
        }
        Some(answer)
    }

    /// Does `request` when nobody owns any of the keys that it writes.
    pub(super) async fn write_by_lease(
        &self,
        leasing: &Leasing,
        caller: &Client,
        written: &[Range],
        request: Request,
    ) -> client::Result<pb::TxnResponse> {
        let listed = |(key, end): &Range| get(leasing.owners.key(key), leasing.owners.end(end));
        loop {
            let request = pb::TxnRequest {
                compare: written.iter().map(|range| leasing.is_free(range)).collect(),
                success: vec![op(request.clone())],
                failure: written.iter().map(listed).collect(),
            };
            let response = caller.txn(request).await?;
            if response.succeeded {
                return Ok(response);
            }
            let lease = leasing.state.borrow().lease;
            for kv in ranges(response).flat_map(|range| range.kvs) {
                if Some(kv.lease) == lease {
                    leasing.forget(&kv);
                    release(caller, &kv).await?;
                } else {
                    ask_back(caller, &kv).await?;
                }
            }
        }
    }

    /// Keeps a lease and gives up what others ask for, for ever.
    pub(super) async fn keep_leasing(self: Rc<Self>) {
        let Some(leasing) = &self.leasing else { return };
        loop {
            if let Err(error) = leasing.keep_session(&self.client).await {
                tracing::warn!(%error, "leasing is suspended");
            }
            sleep(PAUSE).await;
        }
    }
}

/// An attempt to own a key, which may end without an answer. If it has succeeded all the same, the next read or write
/// finds an owner's key of ours and deletes it.
struct Attempt<'a> {
    leasing: &'a Leasing,
    key: &'a Bytes,
    id: u64,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let mut state = self.leasing.state.borrow_mut();
        if state.owned.get(self.key).is_some_and(|owned| owned.id == self.id && owned.revision == 0) {
            state.owned.remove(self.key);
        }
    }
}

impl Leasing {
    /// Returns when the session has ended.
    async fn keep_session(&self, client: &Client) -> client::Result<()> {
        let session = Session::open(client, SESSION_TTL).await?;
        let outcome = self.serve(client, &session).await;
        self.state.borrow_mut().end_session();
        // Nobody should wait for the keys until the lease has run out.
        session.close().await?;
        outcome
    }

    /// Gives up what others ask for until the session has expired.
    async fn serve(&self, client: &Client, session: &Session) -> client::Result<()> {
        // Whatever is under way: others may change the keys from then on.
        tokio::select! {
            () = session.expired() => Ok(()),
            ended = self.give_up_what_is_asked_for(client, session) => ended,
        }
    }

    async fn give_up_what_is_asked_for(&self, client: &Client, session: &Session) -> client::Result<()> {
        let key = self.owners.0.clone();
        let watch = pb::WatchCreateRequest { range_end: prefix_end(&key), key, ..Default::default() };
        let mut watcher = client.watch(watch, WithoutLeader::Retry).await?;
        self.state.borrow_mut().lease = Some(session.lease());
        loop {
            for event in watcher.next().await?.events {
                let Some(kv) = self.lost(&event, session.lease()) else { continue };
                self.forget(kv);
                if kv.value == REVOKE && kv.lease == session.lease() {
                    // Others wait for the next ones, too.
                    let released = timeout(RELEASE_TIMEOUT, release(client, kv)).await;
                    released.unwrap_or(Err(client::Error::DeadlineExceeded))?;
                }
            }
        }
    }

    /// The owner's key that is not ours any more, or not for long.
    fn lost<'a>(&self, event: &'a Event, lease: i64) -> Option<&'a KeyValue> {
        let kv = event.kv.as_ref()?;
        let is_own_begin = event.r#type() == EventType::Put && kv.lease == lease && kv.value.is_empty();
        (!is_own_begin).then_some(kv)
    }

    /// Gives up the key that an owner's key is about, unless it was taken again after that.
    fn forget(&self, owner: &KeyValue) {
        let mut key = owner.key.clone();
        self.owners.strip(&mut key);
        let mut state = self.state.borrow_mut();
        if state.owned.get(&key).is_some_and(|owned| owned.revision <= owner.mod_revision) {
            state.give_up(&key);
        }
    }
}

/// Deletes an owner's key of ours.
async fn release(client: &Client, owner: &KeyValue) -> client::Result<()> {
    let key = owner.key.clone();
    let delete = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
    let request = pb::TxnRequest {
        compare: vec![created_at(key, Bytes::new(), owner.create_revision)],
        success: vec![op(Request::RequestDeleteRange(delete))],
        failure: Vec::new(),
    };
    client.txn(request).await.map(drop)
}

/// Asks another owner for a key, and waits until he has given it up.
async fn ask_back(client: &Client, owner: &KeyValue) -> client::Result<()> {
    let key = owner.key.clone();
    let put =
        pb::PutRequest { key: key.clone(), value: REVOKE.into(), ignore_lease: true, ..Default::default() };
    let request = pb::TxnRequest {
        compare: vec![created_at(key.clone(), Bytes::new(), owner.create_revision)],
        success: vec![op(Request::RequestPut(put))],
        failure: Vec::new(),
    };
    let response = client.txn(request).await?;
    if !response.succeeded {
        return Ok(());
    }
    let start_revision = response.header.map_or(0, |header| header.revision + 1);
    let watch = pb::WatchCreateRequest { key, start_revision, ..Default::default() };
    let mut watcher = client.watch(watch, WithoutLeader::Retry).await?;
    while !watcher.next().await?.events.iter().any(|event| event.r#type() == EventType::Delete) {}
    Ok(())
}
