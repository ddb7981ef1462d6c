//! Clients of the v2 API: members have equal stores at equal entries, no acknowledged write is lost, and keys expire.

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
use v2store::{Code, Error, Event, Request, Store};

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
        wall(self.now())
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
        let (path, expiration) = (format!("/1/ttl/{}", world.below(4)).into(), wall(world.now()) + TTL_NS);
        let set = Request { path, val, expiration, ..Request::new("PUT", "") };
        if let Ok(event) = send(&client, set.clone()).await {
            // It succeeds only on members that agree on the index.
            let method = if world.below(2) == 0 { "PUT" } else { "DELETE" }.to_owned();
            let _ = send(&client, Request { method, prev_index: event.node.modified_index, ..set }).await;
        }
    }
}

async fn send(client: &Client, request: Request) -> Result<Event, Error> {
    let host = client.connect().await;
    let event =
        host.run(Box::pin(execute(&*host, request))).await.ok_or_else(|| Error::internal("crashed"))??;
    *client.world.summary.borrow_mut().succeeded.entry("v2 request").or_default() += 1;
    Ok(event)
}
