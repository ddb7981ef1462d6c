//! The client that overloads a member. It discards responses as they arrive, and looks only at their status.

use std::future::pending;
use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use h2::client::ResponseFuture;
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::{JoinSet, spawn_local};
use tokio::time::sleep;

use super::outcomes::{Counter, Counts, Outcome};
use crate::harness::client::Client;
use crate::harness::frames::{self, Headers, PREFIX_BYTES, WINDOW_BYTES_DEFAULT};
use crate::harness::target::Target;
use crate::scenarios::watch::WATCH;

/// A unary request, encoded once.
#[derive(Clone)]
pub(super) struct Rpc {
    method: &'static str,
    is_gzip: bool,
    framed: Bytes,
}

impl Rpc {
    pub(super) fn new(method: &'static str, request: &impl Message) -> anyhow::Result<Rpc> {
        Ok(Rpc { method, is_gzip: false, framed: framed(false, &request.encode_to_vec())?.into() })
    }

    /// A compressed request gets a compressed response.
    pub(super) fn gzip(method: &'static str, request: &impl Message) -> anyhow::Result<Rpc> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&request.encode_to_vec())?;
        Ok(Rpc { method, is_gzip: true, framed: framed(true, &encoder.finish()?)?.into() })
    }

    async fn send(&self, client: &Client) -> anyhow::Result<ResponseFuture> {
        client.send_framed(self.method, self.is_gzip, self.framed.clone()).await
    }
}

/// Where there are several requests, the connections take turns to pick one.
pub(super) enum Work {
    Once(Rpc),
    /// Each stream sends its next request when the last one has ended.
    Repeat {
        connections: u64,
        streams: u32,
        rpcs: Vec<Rpc>,
    },
    /// As `Repeat`, over HTTP/1.1.
    Gateway {
        connections: u64,
        ranges: Vec<RangeRequest>,
    },
    /// Half of the connections stall by HTTP/2 flow control, the others by not reading their socket.
    Unread {
        connections: u64,
        streams: u32,
        rpcs: Vec<Rpc>,
    },
    /// Each connection watches distinct keys until it is rejected or has `each` watchers.
    Watchers {
        connections: u64,
        each: u64,
    },
    /// Watchers of `range` that get the events of a repeated `put`.
    UnreadWatchers {
        connections: u64,
        each: u64,
        range: RangeRequest,
        put: Rpc,
    },
}

impl Work {
    /// Whether it goes on until it is stopped.
    pub(super) fn repeats(&self) -> bool {
        !matches!(self, Work::Once(_) | Work::Watchers { .. })
    }
}

/// Its connections stay open until the runtime is dropped.
pub(super) struct Offender {
    tasks: JoinSet<()>,
    counter: Rc<Counter>,
    target: Target,
}

pub(super) fn start(work: Work, target: &Target) -> Offender {
    let mut offender = Offender { tasks: JoinSet::new(), counter: Rc::default(), target: target.clone() };
    match work {
        Work::Once(rpc) => offender.spawn(async move |target, counter| {
            counter.begin(1);
            counter.end(discard(&Client::connect(target).await?, &rpc, counter).await);
            Ok(())
        }),
        Work::Repeat { connections, streams, rpcs } => {
            for (_, rpc) in (0..connections).zip(rpcs.into_iter().cycle()) {
                offender.spawn(async move |target, counter| repeat(target, streams, rpc, counter).await);
            }
        }
        Work::Gateway { connections, ranges } => {
            for (_, range) in (0..connections).zip(ranges.into_iter().cycle()) {
                offender.spawn(async move |target, counter| {
                    loop {
                        counter.begin(1);
                        if !counter.end(list_as_json(target, &range, counter).await) {
                            sleep(RETRY_PAUSE).await;
                        }
                    }
                });
            }
        }
        Work::Unread { connections, streams, rpcs } => {
            let kinds = rpcs.into_iter().flat_map(|rpc| [(rpc.clone(), true), (rpc, false)]);
            for (_, (rpc, reads_socket)) in (0..connections).zip(kinds.cycle()) {
                offender.spawn(async move |target, counter| {
                    counter.begin(streams.into());
                    if reads_socket {
                        stall_streams(target, streams, &rpc, counter).await
                    } else {
                        stall_socket(target, streams, &rpc).await
                    }
                });
            }
        }
        Work::Watchers { connections, each } => {
            for number in 0..connections {
                offender.spawn(async move |target, counter| watch(target, number, each, counter).await);
            }
        }
        Work::UnreadWatchers { connections, each, range, put } => {
            for range in (0..connections).map(|_| range.clone()) {
                offender.spawn(async move |target, counter| watch_unread(target, range, each, counter).await);
            }
            offender.spawn(async move |target, counter| repeat(target, 4, put, counter).await);
        }
    }
    offender
}

impl Offender {
    /// Returns when there is nothing left to send or to wait for.
    pub(super) async fn finish(&mut self) {
        while self.tasks.join_next().await.is_some() {}
    }

    pub(super) fn counts(&self) -> Counts {
        self.counter.counts()
    }

    fn spawn(&mut self, task: impl AsyncFnOnce(&Target, &Rc<Counter>) -> anyhow::Result<()> + 'static) {
        let (target, counter) = (self.target.clone(), Rc::clone(&self.counter));
        self.tasks.spawn_local(async move {
            if let Err(error) = task(&target, &counter).await {
                counter.end(Ok(Outcome::Failed(format!("{error:#}"))));
            }
        });
    }
}

/// Connects again when the server has closed the connection.
async fn repeat(target: &Target, streams: u32, rpc: Rpc, counter: &Rc<Counter>) -> anyhow::Result<()> {
    loop {
        let client = Client::connect(target).await?;
        let mut tasks = JoinSet::new();
        for _ in 0..streams {
            let (client, rpc, counter) = (client.clone(), rpc.clone(), Rc::clone(counter));
            tasks.spawn_local(async move {
                while client.is_open().await {
                    counter.begin(1);
                    if !counter.end(discard(&client, &rpc, &counter).await) {
                        sleep(RETRY_PAUSE).await;
                    }
                }
            });
        }
        tasks.join_all().await;
        sleep(RETRY_PAUSE).await;
    }
}

async fn discard(client: &Client, rpc: &Rpc, counter: &Counter) -> anyhow::Result<Outcome> {
    let (head, mut body) = rpc.send(client).await?.await?.into_parts();
    while let Some(piece) = body.data().await {
        let bytes = piece?.len();
        body.flow_control().release_capacity(bytes)?;
        counter.receive(bytes);
    }
    Outcome::of_grpc(&body.trailers().await?.unwrap_or(head.headers)).context("no grpc-status")
}

async fn list_as_json(target: &Target, range: &RangeRequest, counter: &Counter) -> anyhow::Result<Outcome> {
    let [key, end] = [&range.key, &range.range_end].map(|key| BASE64_STANDARD.encode(key));
    let body = serde_json::json!({ "key": key, "range_end": end }).to_string();
    let head = "POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length";
    let mut socket = target.connect_http1().await?;
    socket.write_all(format!("{head}: {}\r\n\r\n{body}", body.len()).as_bytes()).await?;
    let (mut first, mut last, mut buffer) = (Vec::new(), Vec::new(), vec![0; 256 << 10]);
    (&mut socket).take(ERROR_BYTES_MAX).read_to_end(&mut first).await?;
    if !first.starts_with(b"HTTP/1.1 200 ") {
        return Ok(Outcome::of_http_error(&String::from_utf8_lossy(&first)));
    }
    loop {
        let bytes = socket.read(&mut buffer).await?;
        if bytes == 0 {
            let is_whole = last.ends_with(LAST_CHUNK) || last.ends_with(b"\"}");
            return is_whole.then_some(Outcome::Served).context("truncated response");
        }
        counter.receive(bytes);
        last.drain(..last.len().saturating_sub(LAST_CHUNK.len()));
        last.extend_from_slice(&buffer[bytes.saturating_sub(LAST_CHUNK.len())..bytes]);
    }
}

async fn stall_streams(
    target: &Target,
    streams: u32,
    rpc: &Rpc,
    counter: &Rc<Counter>,
) -> anyhow::Result<()> {
    let client = Client::connect_with_window(target, WINDOW_BYTES_DEFAULT).await?;
    for _ in 0..streams {
        let (response, counter) = (rpc.send(&client).await?, Rc::clone(counter));
        spawn_local(async move {
            match response.await {
                Ok(response) => match Outcome::of_grpc(response.headers()) {
                    Some(outcome) => counter.end(Ok(outcome)),
                    None => hold(response).await,
                },
                Err(error) => counter.end(Err(error.into())),
            }
        });
    }
    pending().await
}

async fn stall_socket(target: &Target, streams: u32, rpc: &Rpc) -> anyhow::Result<()> {
    let mut out = Vec::new();
    frames::open(&mut out);
    let mut headers = Headers::new(&format!("/{}", rpc.method), "localhost", &[])?;
    (0..streams).for_each(|stream| headers.call(&mut out, 2 * stream + 1, &rpc.framed[PREFIX_BYTES..]));
    let mut socket = target.connect().await?;
    socket.write_all(&out).await?;
    hold(socket).await
}

async fn watch(target: &Target, connection: u64, watchers: u64, counter: &Counter) -> anyhow::Result<()> {
    let mut stream = Client::connect(target).await?.open(WATCH).await?;
    let mut is_accepted = true;
    for first in (0..watchers).step_by(WATCH_BATCH) {
        let batch = (first..watchers).take(WATCH_BATCH);
        let create = |number| WatchCreateRequest {
            key: format!("/watchers/{connection}/{number}").into(),
            ..WatchCreateRequest::default()
        };
        stream.send_framed(creations(batch.clone().map(create))?)?;
        for _ in batch {
            counter.begin(1);
            let response =
                stream.next::<Creation>().await.and_then(|next| next.context("watch stream ended"));
            let has_ended = response.is_err();
            is_accepted &= counter.end(response.map(Creation::outcome));
            if has_ended {
                return Ok(());
            }
        }
        if !is_accepted {
            break;
        }
    }
    spawn_local(hold::<()>(stream));
    Ok(())
}

async fn watch_unread(
    target: &Target,
    range: RangeRequest,
    watchers: u64,
    counter: &Counter,
) -> anyhow::Result<()> {
    let mut stream = Client::connect_with_window(target, WINDOW_BYTES_DEFAULT).await?.open(WATCH).await?;
    let RangeRequest { key, range_end, .. } = range;
    let create = WatchCreateRequest { key, range_end, prev_kv: true, ..WatchCreateRequest::default() };
    stream.send_framed(creations((0..watchers).map(|_| create.clone()))?)?;
    counter.begin(watchers);
    hold(stream).await
}

/// The needed fields of `WatchResponse`.
#[derive(Message)]
struct Creation {
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(string, tag = "6")]
    cancel_reason: String,
}

impl Creation {
    fn outcome(self) -> Outcome {
        if self.canceled { Outcome::Rejected(self.cancel_reason) } else { Outcome::Served }
    }
}

fn creations(creates: impl Iterator<Item = WatchCreateRequest>) -> anyhow::Result<Bytes> {
    let mut out = Vec::new();
    for create in creates {
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        out.extend(framed(false, &request.encode_to_vec())?);
    }
    Ok(out.into())
}

fn framed(is_compressed: bool, message: &[u8]) -> anyhow::Result<Vec<u8>> {
    Ok([&[is_compressed.into()], &u32::try_from(message.len())?.to_be_bytes()[..], message].concat())
}

/// Keeps a stream or socket open, and never returns.
async fn hold<T>(_open: impl Sized) -> T {
    pending().await
}

const RETRY_PAUSE: Duration = Duration::from_millis(10);
const WATCH_BATCH: usize = 1000;
const ERROR_BYTES_MAX: u64 = 4096;
const LAST_CHUNK: &[u8] = b"\r\n0\r\n\r\n";
