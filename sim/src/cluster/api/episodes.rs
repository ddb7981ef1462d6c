//! Short series of random requests whose every result is known: from a model, or from a table of the manual.
//!
//! An episode uses names of its own, and ends at the first request whose outcome is unknown, so its model is never in doubt. Some run
//! amid the faults. All run in the quiet cluster at the end, where they may change what other clients would notice.

mod access;
mod accounts;
mod aging;
mod alarms;
mod keys;
mod limits;
mod maintenance;
mod members;
mod queues;
mod quotas;
mod watchers;

use super::World;
use super::client::Client;
use super::executor::Boxed;
use super::host::SimHost;
use crate::cluster::clients::EPISODE_PREFIX;
pub use aging::{age, set_flags_for_aging};
pub use maintenance::{checked_status, read_backend};
use proto::etcdserverpb::PutRequest;
use service::api::{ApiError, error};
use service::{Caller, Clock, Error, Host, Result};
use std::rc::Rc;
use std::time::Duration;
use types::Code;

pub struct Episode {
    /// The name under which it is counted, if it runs to its end.
    pub name: &'static str,
    /// It runs in one of so many quiet clusters.
    one_in: u64,
    /// Takes a client of root.
    run: fn(Client) -> Boxed<'static, Result<()>>,
}

macro_rules! episodes {
    ($($name:literal, $one_in:literal, $run:path;)*) => {
        &[$(Episode { name: $name, one_in: $one_in, run: |root| Box::pin($run(root)) }),*]
    };
}

pub const EPISODES: &[Episode] = episodes! {
    "episode of keys", 3, keys::run;
    "episode of accounts", 6, accounts::run;
    "episode of access", 12, access::run;
    "episode of contenders", 7, queues::contend;
    "episode of a succession", 10, queues::succeed;
    "episode of a prefix quota", 3, quotas::run;
    "episode of limits", 8, limits::run;
    "episode of alarms", 8, alarms::run;
    "episode of the quota", 10, alarms::exceed_quota;
    "episode of a Kubernetes compaction", 8, alarms::announce_compaction;
    "episode of maintenance", 10, maintenance::run;
    "episode of corruption", 10, maintenance::find_corruption;
    "episode of members", 8, members::run;
    "episode of a downgrade", 16, members::downgrade;
};

/// The first so many disturb no other client.
const AMID_FAULTS: u64 = 6;

pub async fn run(world: Rc<World>) {
    while world.next_turn(8000).await {
        play(&world, &EPISODES[world.below(AMID_FAULTS) as usize]).await;
    }
}

/// For when all other clients have ended.
pub async fn run_quietly(world: Rc<World>) {
    world.is_quiet.set(true);
    for episode in EPISODES {
        if world.below(episode.one_in) == 0 {
            play(&world, episode).await;
        }
    }
}

async fn play(world: &Rc<World>, episode: &Episode) {
    let root = Client::with_certificate(world, "root");
    // At an earlier cluster version, members apply the bugs of that release too.
    let version = root.connect().await.view().ok().and_then(|view| view.state.cluster.version());
    if version != Some(types::ETCD_VERSION.level()) {
        return;
    }
    match (episode.run)(root).await {
        Ok(()) => world.reach(episode.name),
        Err(_) if world.is_quiet.get() => super::operator::leave(world.clone()).await,
        Err(_) => {}
    }
}

/// [`Client::expect`] for a request that must succeed. It may be evaluated again.
macro_rules! succeeds {
    ($client:expr, $method:literal, $handler:path, $request:expr) => {
        $client
            .expect($method, None, async |caller| $handler(caller, $request).await)
            .await
            .map(|response| response.expect("no error was expected"))
    };
}

/// The same for a request that must fail with this error, if there is one.
macro_rules! yields {
    ($client:expr, $method:literal, $handler:path, $request:expr, $error:expr) => {
        $client.expect($method, $error.into(), async |caller| $handler(caller, $request).await).await
    };
}
pub(super) use {succeeds, yields};

impl Client {
    /// Sends an RPC to any member. Returns its response, or `None` for the `expected` error.
    ///
    /// # Errors
    /// A fault or a limit has prevented the result, or the result is wrong.
    pub(super) async fn expect<T>(
        &mut self,
        method: &'static str,
        expected: Option<ApiError>,
        handler: impl AsyncFn(&Caller<SimHost>) -> Result<T>,
    ) -> Result<Option<T>> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let found = match (self.call(method, &handler).await, expected) {
                (Ok(response), None) => return Ok(Some(response)),
                (Err(error), Some(expected)) if error == expected => return Ok(None),
                (Err(error), _) if attempts < 8 && is_harmless(&error) => continue,
                (Err(error), _) if is_incidental(&self.world, &error) => return Err(error),
                (result, _) => result.err(),
            };
            let expected = expected.map(|error| error.text);
            return Err(wrong(&self.world, format!("{method} fails with {found:?}, expected {expected:?}")));
        }
    }
}

/// Whether the request had no effect, and may fare better at once.
fn is_harmless(error: &Error) -> bool {
    *error == error::NOT_FOR_LEARNERS || *error == error::OLD_AUTH_REVISION
}

/// Whether a fault, a limit or another client explains the error.
fn is_incidental(world: &World, error: &Error) -> bool {
    // A member that has not applied `AuthEnable` proposes a write without its user.
    let of_others = [error::NO_SPACE, error::COMPACTED, error::EMPTY_USER, error::NOT_PRIMARY];
    if of_others.iter().any(|other| error == other) {
        return !world.is_quiet.get();
    }
    matches!(error.code, Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted)
        || *error == error::TOO_MANY_REQUESTS
        || is_harmless(error)
}

/// Reports a broken promise, and returns an error that ends the episode.
fn wrong(world: &World, what: String) -> Error {
    world.violate(what);
    Error::new(Code::Unknown, "a promise is broken")
}

/// Reports a difference, as [`wrong`] does.
fn same<T: PartialEq + std::fmt::Debug>(world: &World, what: &str, found: T, expected: T) -> Result<()> {
    if found == expected {
        Ok(())
    } else {
        Err(wrong(world, format!("{what}: {found:?}, expected {expected:?}")))
    }
}

async fn put(caller: &Caller<SimHost>, request: &PutRequest) -> Result<apply::Answer> {
    service::kv::put(caller, request, |_, _| {}).await
}

fn fresh_name(world: &World) -> String {
    format!("{EPISODE_PREFIX}{}", world.serial())
}

fn decode<M: prost::Message + Default>(answer: apply::Answer) -> Result<M> {
    M::decode(answer.body).map_err(Error::internal)
}

async fn sleep_ms(world: &World, millis: u64) {
    world.executor.sleep(Duration::from_millis(millis)).await;
}

/// The members that serve clients and vote.
fn voting_hosts(world: &World) -> Vec<Rc<SimHost>> {
    let votes = |host: &&Rc<SimHost>| host.serves_clients.get() && host.view().is_ok_and(|it| !it.is_learner);
    world.hosts.borrow().values().filter(votes).cloned().collect()
}

fn any_voter(world: &World) -> Result<Rc<SimHost>> {
    Ok(world.pick(voting_hosts(world)).ok_or(error::NO_LEADER)?)
}
