//! Clients of the v2 API: members have equal stores at equal entries, no acknowledged write is lost, conditions hold,
//! and keys expire, but not early.

use super::World;
use super::client::Client;
use super::host::SimHost;
use apply::Applier;
use apply::v2::Shared;
use bytes::Bytes;
use service::Clock;
use service::v2::{Capabilities, Probe, V2Host, execute, expire_keys, report};
use service::wait::unless;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use types::LogIndex;
use v2api::v2store::{Code, Error, Event, Request, Store};

/// Indexes are compared at every entry, keys at every so many.
const KEYS_EVERY: u64 = 16;
const TTL_NS: i64 = 1_000_000_000;

/// Unix nanoseconds. The store ignores expirations before the year 2000.
fn wall(now: u64) -> i64 {
    1_700_000_000_000_000_000 + now.cast_signed()
}

impl V2Host for SimHost {
    fn v2(&self) -> Arc<Shared> {
        self.v2.borrow().clone()
    }

    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    async fn probe(&self, url: &str) -> Option<Probe> {
        self.ask_peer(url, async |peer| Probe::Store(report(peer))).await.ok()
    }

    fn unix_nanos(&self) -> i64 {
        wall(self.now().as_nanos())
    }
}

/// What was seen of the v2 stores.
#[derive(Default)]
pub struct Stores {
    /// The store after each entry.
    seen: BTreeMap<LogIndex, Store>,
    /// In-order keys, which are never deleted, with their values.
    acknowledged: Vec<(Bytes, Bytes)>,
}

impl Stores {
    pub fn compare(&mut self, applier: &Applier) -> Result<(), String> {
        let (store, applied) = (applier.v2_store(), applier.applied().0);
        let first = self.seen.entry(applied).or_insert_with(|| store.clone());
        if first.index() == store.index() && (!applied.0.is_multiple_of(KEYS_EVERY) || first == store) {
            Ok(())
        } else {
            Err(format!("v2 stores differ at entry {applied}: {first:?} and {store:?}"))
        }
    }

    /// Checks a final store; keys had time to expire until `expired_by`.
    pub fn verify(&self, store: &Store, expired_by: u64) -> Result<(), String> {
        if store.next_expiration().is_some_and(|at| at < wall(expired_by)) {
            return Err("a v2 key does not expire".to_owned());
        }
        match self
            .acknowledged
            .iter()
            .find(|(key, value)| store.value(&String::from_utf8_lossy(key)) != Some(value))
        {
            Some((key, _)) => Err(format!("the acknowledged v2 write of {key:?} is lost")),
            None => Ok(()),
        }
    }
}

/// The background task of a process.
pub async fn expire(host: Rc<SimHost>) {
    let stopped = async { while host.world.think(1000).await {} };
    unless(host.run(Box::pin(expire_keys(&*host))), stopped).await;
}

pub async fn run(world: Rc<World>) {
    let client = Client::with_certificate(&world, "");
    while world.next_turn(1000).await {
        let val = Bytes::from(world.serial().to_string());
        if let Ok(event) =
            send(&client, Request { val: val.clone(), ..Request::new("POST", "/1/queue") }).await
        {
            world.v2.borrow_mut().acknowledged.push((event.node.key.clone(), val.clone()));
            let read =
                send(&client, Request { path: event.node.key.clone(), ..Request::new("QGET", "") }).await;
            if read.is_err_and(|error| error.code == Code::KeyNotFound) {
                world.violate(format!("a v2 quorum read misses {:?}", event.node.key));
            }
        }
        change_one_key(&client).await;
    }
}

/// Random conditional writes of a new key with a TTL, until it may have expired or an outcome is unknown.
async fn change_one_key(client: &Client) {
    let world = &client.world;
    let (path, expiration) = (Bytes::from(format!("/1/ttl/{}", world.serial())), wall(world.now()) + TTL_NS);
    // Its value and its modified index.
    let mut known: Option<(Bytes, u64)> = None;
    for _ in 0..6 {
        let (val, method) =
            (Bytes::from(world.serial().to_string()), world.pick(["PUT", "PUT", "PUT", "DELETE", "QGET"]));
        let mut request = Request { val, expiration, ..Request::new(method.unwrap_or_default(), &path) };
        let ((value, index), is_wrong) = (known.clone().unwrap_or(("none".into(), 1)), world.below(3) == 0);
        match (&*request.method, world.below(5)) {
            ("PUT" | "DELETE", 0) => request.prev_index = index + u64::from(is_wrong),
            ("PUT" | "DELETE", 1) => {
                request.prev_value = if is_wrong { "wrong".into() } else { value.clone() }
            }
            ("PUT", 2) => request.prev_exist = Some(is_wrong),
            _ => {}
        }
        let compares = request.prev_index != 0 || !request.prev_value.is_empty();
        let expected = match known {
            Some(_) if request.prev_exist == Some(false) => Some(Code::NodeExist),
            Some(_) => (compares && is_wrong).then_some(Code::TestFailed),
            None => (request.method != "PUT" || compares || request.prev_exist == Some(true))
                .then_some(Code::KeyNotFound),
        };
        let result = send(client, request.clone()).await;
        let code = result.as_ref().err().map(|error| error.code);
        if code == Some(Code::RaftInternal) || wall(world.now()) >= expiration {
            return;
        }
        let is_misread =
            request.method == "QGET" && result.as_ref().is_ok_and(|event| event.node.modified_index != index);
        if code != expected || is_misread {
            return world.violate(format!("the v2 key is {known:?}, and {request:?} gets {result:?}"));
        }
        match (&*request.method, result) {
            ("PUT", Ok(event)) => known = Some((request.val, event.node.modified_index)),
            ("DELETE", Ok(_)) => known = None,
            _ => {}
        }
        world.think(200).await;
    }
}

async fn send(client: &Client, request: Request) -> Result<Event, Error> {
    let host = client.connect().await;
    let event =
        host.run(Box::pin(execute(&*host, request))).await.ok_or_else(|| Error::internal("crashed"))??;
    *client.world.summary.borrow_mut().succeeded.entry("v2 request").or_default() += 1;
    Ok(event)
}
