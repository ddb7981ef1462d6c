//! Calls of many clients on the connections they share: each as soon as the one before is answered, or at a fixed rate.
//!
//! At a fixed rate the clock of a call runs from the moment when it was due, whether a client was free then or not: a
//! stall of the server shows in every call that fell into it.

mod trailers;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RangeRequest, TxnRequest, TxnResponse};
use stdx::prng::Prng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

use self::trailers::Trailers;
use crate::harness::failure;
use crate::harness::frames::{self, Event, Headers};
use crate::harness::latencies::Latencies;
use crate::harness::objects::Object;
use crate::harness::pace::Pace;
use crate::harness::requests::operation;
use crate::harness::target::{Socket, Target, runtime};

/// What clients call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Puts a key.
    Put,
    /// Puts so many keys, one after the other, in a transaction.
    PutMany(u64),
    /// Reads a key, linearizable.
    Get,
    /// Reads a key as the member has it.
    GetSerializable,
    /// Creates an object of its own, changes it and deletes it, as Kubernetes does.
    Object,
}

/// A load for one server.
#[derive(Clone, Debug)]
pub(crate) struct Load {
    pub(crate) kind: Kind,
    pub(crate) target: Target,
    /// Calls in flight, at most.
    pub(crate) clients: usize,
    /// Connections that the clients share.
    pub(crate) connections: usize,
    /// Of all clients together; `None` for as many as the server answers.
    pub(crate) per_second: Option<f64>,
    /// Bytes of a value; the first 8 are overwritten with the moment of the call, see [`age_us`].
    pub(crate) value_size: usize,
    /// Whether each [`Kind::Put`] has new random bytes, which no compression shrinks.
    pub(crate) has_unique_values: bool,
    /// The bits of those bytes that are kept: with two, values compress 4 to 1.
    pub(crate) value_mask: u8,
    /// Different keys.
    pub(crate) key_space: u64,
    /// The key of a number.
    pub(crate) make_key: fn(u64) -> Bytes,
    /// Of the user who calls.
    pub(crate) token: Option<Arc<str>>,
}

impl Load {
    /// Clients that call without pause, with 10,000 keys and values of 256 bytes.
    pub(crate) fn new(kind: Kind, target: &Target, clients: usize, connections: usize) -> Load {
        Load {
            kind,
            target: target.clone(),
            clients,
            connections,
            per_second: None,
            value_size: 256,
            has_unique_values: false,
            value_mask: u8::MAX,
            key_space: 10_000,
            make_key: short_key,
            token: None,
        }
    }

    /// Puts every key once.
    pub(crate) fn fill(&self) -> anyhow::Result<()> {
        let at_once = (MESSAGE_BYTES_MAX / (self.value_size + 100)).clamp(1, 100) as u64;
        let load = Load { kind: Kind::PutMany(at_once), clients: 50, connections: 5, ..self.clone() };
        load.call_all(self.key_space.div_ceil(at_once))
    }

    /// Makes so many calls, with the keys in their order.
    pub(crate) fn call_all(&self, calls: u64) -> anyhow::Result<()> {
        self.call_within(calls, None, Duration::MAX)
    }

    /// Makes so many calls, with random keys.
    pub(crate) fn call_random(&self, calls: u64, seed: u64) -> anyhow::Result<()> {
        self.call_within(calls, Some(Prng::new(seed)), Duration::MAX)
    }

    fn call_within(&self, calls: u64, prng: Option<Prng>, timeout: Duration) -> anyhow::Result<()> {
        let shared =
            Rc::new(Shared { left: Cell::new(calls), prng: RefCell::new(prng), ..Shared::default() });
        let calling = async {
            let mut tasks = self.begin(&shared).await?;
            while let Some(ended) = tasks.join_next().await {
                ended??;
            }
            anyhow::Ok(())
        };
        runtime()?.block_on(async { tokio::time::timeout(timeout, calling).await })??;
        shared.take().map(drop)
    }

    /// Makes calls with keys in no order for as long as `beside` runs, which can look at what was done so far.
    pub(crate) async fn run<T>(
        &self,
        beside: impl AsyncFnOnce(&Shared) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let Running { shared, mut tasks } = self.start().await?;
        let result = tokio::select! {
            result = beside(&shared) => result?,
            Some(ended) = tasks.join_next() => {
                ended??;
                anyhow::bail!("a connection has ended");
            }
        };
        shared.left.set(0);
        while let Some(ended) = tasks.join_next().await {
            ended??;
        }
        Ok(result)
    }

    /// Makes requests for as long as `work` runs on another thread. None may fail.
    pub(crate) fn beside(
        &self,
        work: impl FnOnce() -> anyhow::Result<()> + Send,
    ) -> anyhow::Result<Latencies> {
        std::thread::scope(|scope| {
            runtime()?.block_on(self.run(async |calls| {
                let worker = scope.spawn(work);
                while !worker.is_finished() {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                worker.join().map_err(|_| anyhow::anyhow!("the work beside the load has panicked"))??;
                calls.take()
            }))
        })
    }

    /// Makes requests with random keys until the result is dropped.
    pub(crate) async fn start(&self) -> anyhow::Result<Running> {
        let shared = Rc::new(Shared {
            left: Cell::new(u64::MAX),
            prng: RefCell::new(Some(Prng::new(2))),
            ..Shared::default()
        });
        Ok(Running { tasks: self.begin(&shared).await?, shared })
    }

    async fn begin(&self, shared: &Rc<Shared>) -> anyhow::Result<JoinSet<anyhow::Result<()>>> {
        ensure!(self.connections > 0 && self.clients >= self.connections, "fewer clients than connections");
        ensure!(self.clients / self.connections < STREAMS_MAX, "{STREAMS_MAX} clients on a connection");
        ensure!(
            (8..=MESSAGE_BYTES_MAX).contains(&self.value_size),
            "values have 8 to {MESSAGE_BYTES_MAX} bytes"
        );
        let load = Rc::new(self.clone());
        let mut connections = Vec::new();
        for index in 0..self.connections {
            // The first connections take what does not divide.
            let clients =
                self.clients / self.connections + usize::from(index < self.clients % self.connections);
            connections.push(Connection::open(load.clone(), shared.clone(), clients).await?);
        }
        let mut tasks = JoinSet::new();
        for (index, mut connection) in connections.into_iter().enumerate() {
            if let Some(per_second) = self.per_second {
                let between = Duration::from_secs_f64(1.0 / per_second);
                let (place, all) = (u32::try_from(index)?, u32::try_from(self.connections)?);
                connection.pace = Some(Pace::new(between * place, between * all)?);
            }
            tasks.spawn_local(connection.run());
        }
        Ok(tasks)
    }
}

/// A load in progress.
pub(crate) struct Running {
    shared: Rc<Shared>,
    tasks: JoinSet<anyhow::Result<()>>,
}

impl Running {
    /// As [`Shared::take_with_failures`]; a broken connection is an error.
    pub(crate) fn take(&mut self) -> anyhow::Result<(Latencies, u64)> {
        if let Some(ended) = self.tasks.try_join_next() {
            ended??;
        }
        Ok(self.shared.take_with_failures())
    }
}

/// Makes one linearizable read; for waiting until a server serves.
pub(crate) fn read_once(target: &Target) -> anyhow::Result<()> {
    Load::new(Kind::Get, target, 1, 1).call_within(1, None, Duration::from_secs(30))
}

fn short_key(number: u64) -> Bytes {
    Bytes::from(format!("bench/key-{number:012}"))
}

/// How long ago a value was put, or was due to be put, by this process; in microseconds. `None` if it was by another.
pub(crate) fn age_us(value: &[u8]) -> Option<u32> {
    let put_us = u64::from_le_bytes(*value.first_chunk()?);
    let now_us = u64::try_from(EPOCH.elapsed().as_micros()).ok()?;
    u32::try_from(now_us.checked_sub(put_us)?).ok()
}

/// What moments in values are counted from.
static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// What the connections of a load share.
#[derive(Default)]
pub(crate) struct Shared {
    /// Calls that may still begin.
    left: Cell<u64>,
    next_key: Cell<u64>,
    /// None for keys in order.
    prng: RefCell<Option<Prng>>,
    latencies_us: RefCell<Vec<u32>>,
    failed: Cell<u64>,
}

impl Shared {
    /// What was answered since the last time.
    ///
    /// # Errors
    /// If one of the calls failed.
    pub(crate) fn take(&self) -> anyhow::Result<Latencies> {
        let (latencies, failed) = self.take_with_failures();
        ensure!(failed == 0, "{failed} of {} calls failed", latencies.calls() as u64 + failed);
        Ok(latencies)
    }

    /// The same, and how many calls failed, where that is something to measure.
    pub(crate) fn take_with_failures(&self) -> (Latencies, u64) {
        (Latencies::new(self.latencies_us.take()), self.failed.take())
    }

    /// Takes one call, as the number of its key; there has to be one.
    fn take_key(&self, key_space: u64) -> u64 {
        self.left.set(self.left.get() - 1);
        let key = match &mut *self.prng.borrow_mut() {
            Some(prng) => prng.next_u64(),
            None => self.next_key.replace(self.next_key.get() + 1),
        };
        key % key_space
    }
}

/// One connection with its clients.
struct Connection {
    load: Rc<Load>,
    shared: Rc<Shared>,
    socket: Box<dyn Socket>,
    /// None without a fixed rate.
    pace: Option<Pace>,
    headers: Headers,
    trailers: Trailers,
    next_stream_id: u32,
    /// Clients without a call, by what they know of their object.
    idle: Vec<Object>,
    calls: HashMap<u32, Call>,
    value: Bytes,
    /// Bytes of DATA that may be sent.
    window_bytes: u64,
    /// Bytes of DATA received since the window was widened last.
    received_bytes: u32,
    message: Vec<u8>,
    out: Vec<u8>,
}

struct Call {
    begin: Instant,
    object: Object,
    answer: Vec<u8>,
}

impl Connection {
    async fn open(load: Rc<Load>, shared: Rc<Shared>, clients: usize) -> anyhow::Result<Connection> {
        let socket = load.target.connect().await?;
        let path = match load.kind {
            Kind::Put => "/etcdserverpb.KV/Put",
            Kind::Get | Kind::GetSerializable => "/etcdserverpb.KV/Range",
            Kind::PutMany(_) | Kind::Object => "/etcdserverpb.KV/Txn",
        };
        let token = load.token.iter().map(|token| ("token", &**token)).collect::<Vec<_>>();
        let headers = Headers::new(path, &load.target.address.to_string(), &token)?;
        let mut out = Vec::new();
        frames::open(&mut out);
        let mut prng = Prng::new(1);
        let value = (0..load.value_size).map(|_| prng.next_u64().to_le_bytes()[0]).collect::<Vec<_>>().into();
        Ok(Connection {
            load,
            shared,
            socket,
            pace: None,
            headers,
            trailers: Trailers::default(),
            next_stream_id: 1,
            idle: std::iter::repeat_with(Object::new).take(clients).collect(),
            calls: HashMap::new(),
            value,
            window_bytes: u64::from(frames::WINDOW_BYTES_DEFAULT),
            received_bytes: 0,
            message: Vec::new(),
            out,
        })
    }

    async fn run(mut self) -> anyhow::Result<()> {
        let mut input = Vec::with_capacity(INPUT_BYTES);
        loop {
            self.begin_calls();
            self.socket.write_all(&self.out).await?;
            self.out.clear();
            if self.calls.is_empty() && self.shared.left.get() == 0 {
                return Ok(());
            }
            let due = async {
                match &mut self.pace {
                    Some(pace) => pace.wait().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                read = self.socket.read_buf(&mut input) => ensure!(read? > 0, "server closed a connection"),
                waited = due => waited?,
            }
            let mut taken = 0;
            while let Some((length, event)) = frames::next(&input[taken..], &mut self.out)? {
                self.handle(event, frames::payload(&input[taken..taken + length]))?;
                taken += length;
            }
            input.drain(..taken);
            if self.received_bytes > WIDEN_AT_BYTES {
                frames::window_update(&mut self.out, 0, std::mem::take(&mut self.received_bytes));
            }
        }
    }

    /// Gives every client a call, as far as there are calls.
    fn begin_calls(&mut self) {
        while self.shared.left.get() > 0 && self.window_bytes >= WINDOW_RESERVE_BYTES {
            let Some(object) = self.idle.pop() else { return };
            let begin = match &mut self.pace {
                None => Instant::now(),
                Some(pace) => match pace.take() {
                    Some(due) => due,
                    None => return self.idle.push(object),
                },
            };
            let key = self.shared.take_key(self.load.key_space);
            self.encode(key, &object, begin);
            let stream_id = self.next_stream_id;
            self.next_stream_id += 2;
            self.headers.call(&mut self.out, stream_id, &self.message);
            self.window_bytes -= self.message.len() as u64 + 5;
            self.calls.insert(stream_id, Call { begin, object, answer: Vec::new() });
        }
    }

    fn encode(&mut self, key: u64, object: &Object, begin: Instant) {
        let load = &self.load;
        let put = |number| PutRequest {
            key: (load.make_key)(number),
            value: self.value.clone(),
            ..PutRequest::default()
        };
        self.message.clear();
        let encoded = match load.kind {
            Kind::Put => put(key).encode(&mut self.message),
            Kind::PutMany(count) => {
                let numbers = key * count..((key + 1) * count).min(load.key_space);
                let success = numbers.map(|number| operation(Request::RequestPut(put(number)))).collect();
                TxnRequest { success, ..TxnRequest::default() }.encode(&mut self.message)
            }
            Kind::Get | Kind::GetSerializable => {
                let serializable = load.kind == Kind::GetSerializable;
                let key = (load.make_key)(key);
                RangeRequest { key, serializable, ..RangeRequest::default() }.encode(&mut self.message)
            }
            Kind::Object => object.next_change(self.value.clone()).encode(&mut self.message),
        };
        encoded.expect("a vector grows");
        if load.kind == Kind::Put {
            // The value is the last field.
            let at = self.message.len() - self.value.len();
            let put_us = begin.saturating_duration_since(*EPOCH).as_micros() as u64;
            self.message[at..at + 8].copy_from_slice(&put_us.to_le_bytes());
            if load.has_unique_values {
                let mut prng = Prng::new(put_us ^ key.rotate_left(40));
                for chunk in self.message[at + 8..].chunks_mut(8) {
                    let bits = prng.next_u64() & u64::from_le_bytes([load.value_mask; 8]);
                    chunk.copy_from_slice(&bits.to_le_bytes()[..chunk.len()]);
                }
            }
        }
    }

    fn handle(&mut self, event: Event, payload: &[u8]) -> anyhow::Result<()> {
        match event {
            Event::Data { stream_id, bytes, is_end } => {
                self.received_bytes += bytes;
                let call = self.calls.get_mut(&stream_id).context("data for no call")?;
                call.answer.extend_from_slice(payload);
                if is_end {
                    self.end(stream_id)?;
                }
            }
            Event::Headers { stream_id, is_end } => {
                self.trailers.read(payload);
                if is_end {
                    self.end(stream_id)?;
                }
            }
            Event::Window { bytes } => self.window_bytes += u64::from(bytes),
            Event::Nothing => {}
        }
        Ok(())
    }

    fn end(&mut self, stream_id: u32) -> anyhow::Result<()> {
        let mut call = self.calls.remove(&stream_id).context("end of no call")?;
        // A call that failed has trailers only.
        match call.answer.get(frames::PREFIX_BYTES..) {
            Some(message) => {
                let us = u32::try_from(call.begin.elapsed().as_micros()).unwrap_or(u32::MAX);
                self.shared.latencies_us.borrow_mut().push(us);
                if self.load.kind == Kind::Object {
                    call.object.changed(&TxnResponse::decode(message)?)?;
                }
            }
            None => {
                self.shared.failed.set(self.shared.failed.get() + 1);
                let details = format!("at {} after {:.1?}", self.load.target.address, call.begin.elapsed());
                failure::note_request(
                    format!("{:?} has failed: {}", self.load.kind, self.trailers.status()),
                    details,
                );
            }
        }
        self.idle.push(call.object);
        Ok(())
    }
}

/// A key of 64 bytes as clusters of containers have them: neighbours in number are not neighbours in order.
pub(crate) fn long_key(number: u64) -> Bytes {
    let hash = Prng::new(number).next_u64();
    let (namespace, name) = (number % 1000, hash >> 8);
    Bytes::from(format!("/registry/pods/namespace-{namespace:04}/deployment-{name:014x}-{number:08}"))
}

/// So that a call fits into one frame beside its envelope.
const MESSAGE_BYTES_MAX: usize = 16_000;
const WINDOW_RESERVE_BYTES: u64 = 33 * 1024;
/// Far below what servers allow by default.
const STREAMS_MAX: usize = 10_000;
const INPUT_BYTES: usize = 64 * 1024;
const WIDEN_AT_BYTES: u32 = 1 << 28;

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use grpc::{Code, Limits, Listener, NetPool, Server, Services, SocketOptions, Status};
    use proto::etcdserverpb::PutResponse;

    use super::*;

    /// Takes its time for each put, and refuses one key.
    struct Slow {
        target: Target,
        puts: Arc<AtomicU64>,
        _server: (NetPool, Server),
    }

    fn serve(refused: &'static str, pause: Duration) -> Slow {
        let pool = NetPool::start(NonZeroUsize::MIN, "net").unwrap();
        let listener = Listener::tcp("127.0.0.1:0".parse().unwrap(), SocketOptions::default()).unwrap();
        let target = Target::plain(listener.tcp_address().unwrap());
        let puts = Arc::new(AtomicU64::new(0));
        let counted = puts.clone();
        let services = move |_| {
            let (mut services, counted) = (Services::new(), counted.clone());
            services.unary("etcdserverpb.KV", "Put", move |request: PutRequest, _| {
                counted.fetch_add(1, Ordering::Relaxed);
                async move {
                    tokio::time::sleep(pause).await;
                    assert!(request.value.len() == 256 && age_us(&request.value).is_some());
                    let is_refused = request.key == refused;
                    if is_refused {
                        Err(Status::new(Code::Aborted, "refused"))
                    } else {
                        Ok(PutResponse::default())
                    }
                }
            });
            Rc::new(services)
        };
        let server = pool.serve(vec![listener], Limits::default(), services).unwrap();
        Slow { target, puts, _server: (pool, server) }
    }

    #[test]
    fn every_call_is_made_once() {
        for (clients, connections) in [(1, 1), (7, 3), (500, 1)] {
            let server = serve("", Duration::ZERO);
            Load::new(Kind::Put, &server.target, clients, connections).call_all(1000).unwrap();
            assert_eq!(server.puts.load(Ordering::Relaxed), 1000);
        }
    }

    #[test]
    fn failed_calls_fail_the_run() {
        let server = serve("bench/key-000000000007", Duration::ZERO);
        let load = Load { key_space: 100, ..Load::new(Kind::Put, &server.target, 10, 2) };
        let error = load.call_all(1000).unwrap_err().to_string();
        assert_eq!(error, "10 of 1000 calls failed");
    }

    #[test]
    fn at_a_fixed_rate_a_call_that_has_to_wait_is_late() {
        let pause = Duration::from_millis(20);
        let server = serve("", pause);
        let load = Load { per_second: Some(1000.0), ..Load::new(Kind::Put, &server.target, 1, 1) };
        let running = load.run(async |calls| {
            while calls.latencies_us.borrow().len() < 6 {
                tokio::time::sleep(pause).await;
            }
            calls.take()
        });
        let latencies = runtime().unwrap().block_on(running).unwrap();
        // The sixth was due after 5 ms and ends after 120.
        assert!(latencies.longest_ms() >= 115.0, "{latencies:?}");
    }

    #[test]
    fn long_keys_have_64_bytes_and_differ() {
        let keys: std::collections::BTreeSet<Bytes> = (0..5000).map(long_key).collect();
        assert_eq!(keys.len(), 5000);
        assert!(keys.iter().all(|key| key.len() == 64));
    }
}
