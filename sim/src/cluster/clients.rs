//! Clients of a cluster, and whether their histories are linearizable.
//!
//! Every write has a revision, and so has the state that a read looked at. If these numbers agree with real time, that
//! is, whatever begins after another one was answered has a higher one (a read: not a lower one), and if each answer
//! is what the one history says at its revision, then the order of revisions is a linearization: there is nothing to
//! search for.

use super::{Cluster, SECOND_NS, Text};
use crate::request::Request;
use crate::shape::pick;
use crate::state::{range, records};
use bytes::Bytes;
use node::View;
use prost::Message;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use proto::mvccpb::KeyValue;
use std::collections::{BTreeMap, BTreeSet};
use stdx::prng::Prng;
use types::RequestId;

/// A put of this pair, or a read of this key.
type Operation = (Bytes, Option<Bytes>);

/// What a client waits for.
struct Pending {
    pub key: Bytes,
    pub value: Option<Bytes>,
    /// The highest revision that anybody knew of when it began.
    floor: i64,
    began_at: u64,
    /// [`NOBODY`] once its client has given up. A late response is judged all the same.
    client: usize,
}

/// A read, to be looked up in the history.
#[derive(Clone, Debug)]
struct Read {
    revision: i64,
    key: Bytes,
    found: Option<(i64, Bytes)>,
}

/// All clients.
#[derive(Default)]
pub struct Clients {
    pending: BTreeMap<(usize, RequestId), Pending>,
    /// When each client asks again.
    pub next_at: Vec<u64>,
    /// Nobody asks for anything more.
    pub have_stopped: bool,
    floor: i64,
    puts: BTreeMap<i64, (Bytes, Bytes)>,
    /// Values of puts that were refused.
    refused: BTreeSet<Bytes>,
    reads: Vec<Read>,
    values: u64,
    pub answered: u64,
    pub given_up: u64,
    /// Requests whose member ended.
    pub cut_short: u64,
    load: Load,
}

const NOBODY: usize = usize::MAX;
/// Begins the keys that a model checks at every response. Puts with `ignore_value` repeat their values.
pub const EPISODE_PREFIX: &str = "episode";

/// How clients behave.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    keys: u64,
    value_bytes: usize,
    /// Of four requests.
    puts: u64,
    /// Between a response and the next request.
    think_ns: u64,
    timeout_ns: u64,
}

impl Default for Load {
    fn default() -> Self {
        Self { keys: 8, value_bytes: 0, puts: 3, think_ns: SECOND_NS / 40, timeout_ns: 3 * SECOND_NS }
    }
}

impl Load {
    /// Mostly light: a second put in a term costs as much as the first, and finds less.
    pub fn draw(rng: &mut Prng) -> Self {
        let (think_ns, timeout_ns) =
            (SECOND_NS / pick(rng, &[2, 4, 4, 8, 8, 30]), SECOND_NS / pick(rng, &[1, 5]));
        Self {
            value_bytes: pick(rng, &[0, 0, 0, 500]),
            keys: pick(rng, &[1, 2, 8, 8]),
            puts: 1 + rng.below(3),
            think_ns,
            timeout_ns,
        }
    }
}

impl Clients {
    pub fn new(count: usize, load: Load) -> Self {
        Self { next_at: vec![0; count], load, ..Self::default() }
    }

    /// All clients go on, with a light load.
    pub fn slow_down(&mut self, now: u64) {
        self.hurry(now);
        self.load.think_ns = SECOND_NS / 2;
    }

    /// All clients leave their requests, and send new ones at the default pace.
    pub fn hurry(&mut self, now: u64) {
        (0..self.next_at.len()).for_each(|client| self.give_up(client));
        self.next_at.fill(now);
        (self.load, self.have_stopped) = (Load { keys: self.load.keys, ..Load::default() }, false);
    }

    pub fn is_waiting(&self, client: usize) -> bool {
        self.pending.values().any(|pending| pending.client == client)
    }

    /// A member shows `revision`, so a watcher may know of it.
    pub fn publish(&mut self, revision: i64) {
        self.floor = self.floor.max(revision);
    }

    pub fn began_at(&self, node: usize, id: RequestId) -> Option<u64> {
        Some(self.pending.get(&(node, id))?.began_at)
    }

    fn finish(&mut self, node: usize, id: RequestId, now: u64) -> Option<Pending> {
        let pending = self.pending.remove(&(node, id))?;
        self.next_at.get_mut(pending.client).into_iter().for_each(|at| *at = now + self.load.think_ns);
        Some(pending)
    }

    /// When the next client acts or gives up.
    pub fn next_due(&self) -> Option<(u64, usize)> {
        self.next_at.iter().copied().zip(0..).min().filter(|_| !self.have_stopped)
    }

    /// What a client asks for next: a put, or a read of a key.
    pub fn draw(&mut self, rng: &mut Prng) -> Operation {
        let key = Bytes::from(format!("k{}", rng.below(self.load.keys)));
        let value = rng.chance(self.load.puts, 4).then(|| {
            self.values += 1;
            Bytes::from(format!("v{:01$}", self.values, self.load.value_bytes))
        });
        (key, value)
    }

    /// The log entry of a put.
    pub fn put(key: &Bytes, value: &Bytes) -> Request {
        Request::Put(PutRequest { key: key.clone(), value: value.clone(), ..PutRequest::default() })
    }

    pub fn begin(&mut self, node: usize, id: RequestId, what: Operation, at: (u64, usize)) {
        let ((key, value), (now, client)) = (what, at);
        self.next_at.get_mut(client).into_iter().for_each(|at| *at = now + self.load.timeout_ns);
        let pending = Pending { key, value, floor: self.floor, began_at: now, client };
        self.pending.insert((node, id), pending);
    }

    /// The highest revision that anybody knows of.
    pub fn floor(&self) -> i64 {
        self.floor
    }

    /// The revisions and keys of the acknowledged puts after `revision`.
    pub fn puts_after(&self, revision: i64) -> impl Iterator<Item = (i64, &Bytes)> {
        self.puts.range(revision.saturating_add(1)..).map(|(revision, (key, _))| (*revision, key))
    }

    fn give_up(&mut self, client: usize) {
        for pending in self.pending.values_mut().filter(|pending| pending.client == client) {
            (pending.client, self.given_up) = (NOBODY, self.given_up + 1);
        }
    }

    /// The member in `node` has ended: it responds no more.
    pub fn node_ended(&mut self, node: usize, now: u64) {
        let waiting: Vec<_> = self.pending.keys().copied().filter(|(at, _)| *at == node).collect();
        waiting.into_iter().for_each(|(_, id)| self.lost(node, id, now));
    }

    /// The outcome of a put is unknown.
    pub fn lost(&mut self, node: usize, id: RequestId, now: u64) {
        self.cut_short += u64::from(self.finish(node, id, now).is_some());
    }

    /// Takes the answer to a put; `revision` is none if it was refused.
    pub fn answer(
        &mut self,
        node: usize,
        id: RequestId,
        revision: Option<i64>,
        now: u64,
    ) -> Result<(), String> {
        let Some(Pending { key, value, floor, .. }) = self.finish(node, id, now) else { return Ok(()) };
        let Some(value) = value else { return Ok(()) };
        let Some(revision) = revision else {
            self.refused.insert(value);
            return Ok(());
        };
        if revision <= floor {
            return Err(format!("a put that began when revision {floor} was known has revision {revision}"));
        }
        self.answered += 1;
        self.floor = self.floor.max(revision);
        match self.puts.insert(revision, (key, value)) {
            None => Ok(()),
            Some(_) => Err(format!("two puts have revision {revision}")),
        }
    }

    /// Lets a read look at `view`, for a response that claims this revision.
    pub fn read_as(
        &mut self,
        node: usize,
        id: RequestId,
        view: Option<(&View, i64)>,
        now: u64,
    ) -> Result<(), String> {
        let Some(Pending { key, floor, .. }) = self.finish(node, id, now) else { return Ok(()) };
        let (view, revision) = view.ok_or("a read is ready before there is anything to read")?;
        if revision < floor {
            return Err(format!(
                "a read that began when revision {floor} was known sees revision {revision}"
            ));
        }
        self.answered += 1;
        self.floor = self.floor.max(revision);
        let found = look_up(view, &key, 0)?;
        self.reads.push(Read { revision, key, found });
        Ok(())
    }

    /// Compares everything that was answered with the history in `view`, which all members agree about, as far as it is
    /// not compacted.
    pub fn verify(&self, view: &View) -> Result<(), String> {
        let compacted = view.state.store.compact_revision();
        for (revision, (key, value)) in self.puts.range(compacted.max(0)..) {
            let found = look_up(view, key, *revision)?;
            if found != Some((*revision, value.clone())) {
                return Err(format!("the put of {key:?} at revision {revision} is lost: {found:?} is there"));
            }
        }
        let mut values = BTreeSet::new();
        for (_, record) in records(view)? {
            let KeyValue { key, value, mod_revision, .. } =
                KeyValue::decode(record).map_err(|error| format!("a record does not decode: {error}"))?;
            if self.refused.contains(&value) {
                return Err(format!(
                    "the put of {value:?} was refused, and carried out at revision {mod_revision}"
                ));
            }
            let is_unique = !value.is_empty() && !key.starts_with(EPISODE_PREFIX.as_bytes());
            if is_unique && !values.insert(value.clone()) {
                return Err(format!("the put of {value:?} was carried out again at revision {mod_revision}"));
            }
        }
        for Read { revision, key, found } in self.reads.iter().filter(|read| read.revision >= compacted) {
            let there = look_up(view, key, *revision)?;
            if there != *found {
                return Err(format!(
                    "{key:?} was read as {found:?} at revision {revision}, and is {there:?}"
                ));
            }
        }
        Ok(())
    }
}

impl Cluster {
    pub(super) fn let_client_act(&mut self, client: usize) -> Result<(), Text> {
        self.clients.give_up(client);
        let what = self.clients.draw(&mut self.rng);
        let places: Vec<usize> = (0..self.nodes.len()).filter(|place| self.takes_requests(*place)).collect();
        if places.is_empty() {
            self.clients.next_at[client] = self.now + SECOND_NS / 10;
            return Ok(());
        }
        let place = pick(&mut self.rng, &places);
        self.ask(client, place, what)
    }

    pub(super) fn stop_load(&mut self) {
        self.clients.have_stopped = true;
        self.holders.stop();
    }

    /// Sends a read and some other requests at once.
    pub(super) fn burst(&mut self, place: usize) -> Result<(), Text> {
        for number in 0..pick(&mut self.rng, &[1, 3, 10]) {
            let (key, value) = self.clients.draw(&mut self.rng);
            if self.takes_requests(place) && self.plan.clients > 0 {
                self.ask(NOBODY, place, (key, value.filter(|_| number > 0)))?;
            }
        }
        Ok(())
    }

    /// Clients stay with a removed member while the faults last.
    fn takes_requests(&self, place: usize) -> bool {
        let node = &self.nodes[place];
        node.view.is_some() && node.paused_until <= self.now && (!node.is_gone || self.fault_at.is_some())
    }

    /// These clients always get a read index. A server skips that if its view says so, and then the view must be the newest.
    fn check_shortcut(&self, place: usize) -> Result<(), Text> {
        let (node, floor) = (&self.nodes[place], self.clients.floor);
        let view = node.view.as_ref().filter(|view| view.serves_linearizable);
        match view.map(|view| view.state.store.revision()) {
            Some(revision) if revision < floor => Err(Text(format!(
                "{} reads revision {revision} without a read index, and revision {floor} is known",
                node.name
            ))),
            _ => Ok(()),
        }
    }

    pub(super) fn ask(&mut self, client: usize, place: usize, what: Operation) -> Result<(), Text> {
        if what.1.is_none() {
            self.check_shortcut(place)?;
        }
        let machine = self.nodes[place].machine.as_mut().expect("it has a view");
        machine.pass_to(self.now);
        let id = match &what {
            (key, Some(value)) => machine.propose(&Clients::put(key, value)).0,
            (_, None) => machine.read_index(),
        };
        self.trace(|| {
            format!("{} gets {}", self.nodes[place].name, if what.1.is_some() { "a put" } else { "a read" })
        });
        self.clients.begin(place, id, what, (self.now, client));
        self.poll(place)
    }
}

/// Modification revision and value of a key.
fn look_up(view: &View, key: &Bytes, revision: i64) -> Result<Option<(i64, Bytes)>, String> {
    let request = RangeRequest { key: key.clone(), revision, ..RangeRequest::default() };
    let answer = range(view, &request)?;
    Ok(answer.kvs.into_iter().next().map(|pair| (pair.mod_revision, pair.value)))
}
