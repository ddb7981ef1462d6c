//! Shapes of the Watch service.

use std::ops::Range;
use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{self as pb, WatchCreateRequest, WatchResponse};
use tokio::time::interval;

use super::auth;
use super::case::{Case, for_each};
use super::fixture::Work::{Constant, Linear};
use super::fixture::{Fixture, fixture, nothing, shape};
use super::kv::{self, FIRST_REVISION, key, put};
use super::role::{BOTH, ROOT};
use super::rpc::Stream;

/// The tenant watches N prefixes that get no event.
pub(super) const UNRELATED: Fixture = Fixture {
    open: |case| {
        let mut stream = case.block_on(case.tenant.open(WATCH))?;
        case.block_on(create(&mut stream, 0..case.size, quiet_prefix))?;
        Ok(vec![stream])
    },
    ..fixture(
        "unrelated-watchers",
        50_000,
        nothing,
        &[
            shape("watchers-create-cancel", BOTH, Constant, 1000, create_and_cancel),
            shape("watchers-event", BOTH, Constant, 200, |case| deliver(case, 1)),
            shape("watchers-team", ROOT, Constant, 10, auth::add_and_delete_team),
            shape("watchers-permission", ROOT, Constant, 10, auth::grant_and_revoke_permission),
        ],
    )
};

/// The measured stream has N watchers.
pub(super) const OWN: Fixture = fixture(
    "own-watchers",
    5000,
    nothing,
    &[
        shape("watch-create-cancel", BOTH, Linear, 1, create_and_cancel_on_one_key),
        shape("watch-progress", BOTH, Constant, 100, request_progress),
        shape("watch-fan-out", BOTH, Linear, 2, |case| deliver(case, case.size)),
    ],
);

/// One revision has much data for the watchers of one stream.
pub(super) const LARGE_EVENTS: Fixture = fixture(
    "large-events",
    2000,
    nothing,
    &[
        shape("watch-overlap", ROOT, Linear, 1, overlap),
        shape("watch-delete-each", ROOT, Linear, 1, delete_each),
    ],
);

/// The same through a gRPC proxy.
pub(super) const PROXIED_EVENTS: Fixture = Fixture {
    is_proxied: true,
    ..fixture(
        "proxied-events",
        500,
        nothing,
        &[
            shape("proxy-watch-overlap", ROOT, Linear, 1, overlap),
            shape("proxy-watch-delete-each", ROOT, Linear, 1, delete_each),
        ],
    )
};

/// One revision has N small events.
pub(super) const MANY_EVENTS: Fixture = fixture(
    "many-events",
    20_000,
    nothing,
    &[
        shape("watch-delete-prefix", ROOT, Linear, 1, |case| delete_prefix(case, 1, true)),
        shape("watch-delete-shared", ROOT, Linear, 1, |case| delete_prefix(case, 20, false)),
    ],
);

/// A put of 200 KB into N ranges that all differ.
fn overlap(case: &Case) -> anyhow::Result<()> {
    let request = |number| WatchCreateRequest { range_end: key(number + 1), ..of_key(0) };
    with_watchers(case, case.size, request, async |stream| {
        case.root
            .send("KV/Put", &pb::PutRequest { value: vec![b'v'; 200_000].into(), ..put(key(0), 0) })
            .await?;
        receive_events(stream, case.size).await.map(drop)
    })
}

/// Deletes N keys of 40 KB, each of which has a watcher with `prev_kv`.
fn delete_each(case: &Case) -> anyhow::Result<()> {
    let value = Bytes::from(vec![b'v'; 40_000]);
    let put = async |number| {
        case.root.send("KV/Put", &pb::PutRequest { value: value.clone(), ..put(key(number), 0) }).await
    };
    let request = |number| WatchCreateRequest { prev_kv: true, ..of_key(number) };
    delete_watched(case, async || for_each(0..case.size, &put).await, (case.size, request), case.size)
}

/// Deletes N small keys, all of which concern each watcher.
fn delete_prefix(case: &Case, watchers: usize, prev_kv: bool) -> anyhow::Result<()> {
    let request = |number| WatchCreateRequest { range_end: key(case.size + number), prev_kv, ..of_key(0) };
    delete_watched(case, async || kv::fill(case, 0).await, (watchers, request), watchers * case.size)
}

/// Measures the deletion of what `fill` puts, until the watchers have got so many `events`.
fn delete_watched(
    case: &Case,
    fill: impl AsyncFn() -> anyhow::Result<()>,
    (watchers, request): (usize, impl Fn(usize) -> WatchCreateRequest),
    events: usize,
) -> anyhow::Result<()> {
    case.prepared(
        async || {
            fill().await?;
            let mut stream = case.root.open(WATCH).await?;
            create(&mut stream, 0..watchers, &request).await?;
            Ok(stream)
        },
        async |mut stream: Stream| {
            case.root.send("KV/DeleteRange", &kv::delete(key(0), key(case.size))).await?;
            receive_events(&mut stream, events).await.map(drop)
        },
    )
}

/// Starts watchers of the second key at a steady rate. Each gets the last event of the history.
pub(super) fn from_old_revisions(case: &Case) -> anyhow::Result<()> {
    let mut stream = case.block_on(case.client().open(WATCH))?;
    let watchers = case.size.min(OLD_WATCHERS);
    case.measure(async {
        let mut ticks = interval(OLD_WATCHER_INTERVAL);
        for number in 0..watchers {
            ticks.tick().await;
            let start_revision = FIRST_REVISION + number as i64;
            send(
                &mut stream,
                RequestUnion::CreateRequest(WatchCreateRequest { start_revision, ..of_key(1) }),
            )?;
        }
        receive_events(&mut stream, watchers).await?;
        Ok(watchers)
    })
}

/// One watcher reads the whole history of the first key.
pub(super) fn replay(case: &Case, events: usize, prev_kv: bool) -> anyhow::Result<()> {
    let request = WatchCreateRequest { start_revision: FIRST_REVISION, prev_kv, ..of_key(0) };
    // Without batches, as Go etcd sends only 1,000 revisions every 100 ms.
    case.prepared(
        async || case.client().open(WATCH).await,
        async |mut stream: Stream| {
            send(&mut stream, RequestUnion::CreateRequest(request.clone()))?;
            let previous = receive_events(&mut stream, events).await?;
            // Only the deletes of a recreated key have one.
            ensure!(previous == if prev_kv { events / 2 } else { 0 }, "{previous} events have prev_kv");
            Ok(())
        },
    )
}

fn of_key(number: usize) -> WatchCreateRequest {
    WatchCreateRequest { key: key(number), ..Default::default() }
}

fn quiet_prefix(number: usize) -> WatchCreateRequest {
    let key = Bytes::from([&key(number), &b"/"[..]].concat());
    WatchCreateRequest { range_end: kv::prefix_end(&key), key, ..Default::default() }
}

fn send(stream: &mut Stream, request: RequestUnion) -> anyhow::Result<()> {
    stream.send(&pb::WatchRequest { request_union: Some(request) })
}

/// Returns the IDs of the new watchers.
async fn create(
    stream: &mut Stream,
    numbers: Range<usize>,
    request: impl Fn(usize) -> WatchCreateRequest,
) -> anyhow::Result<Vec<i64>> {
    let mut ids = Vec::new();
    for batch in numbers.collect::<Vec<_>>().chunks(PIPELINED) {
        batch.iter().try_for_each(|&number| send(stream, RequestUnion::CreateRequest(request(number))))?;
        for _ in batch {
            let response: WatchResponse = stream.receive().await?;
            ensure!(response.created && !response.canceled, "no watcher: {}", response.cancel_reason);
            ids.push(response.watch_id);
        }
    }
    Ok(ids)
}

async fn cancel(stream: &mut Stream, ids: &[i64]) -> anyhow::Result<()> {
    for batch in ids.chunks(PIPELINED) {
        for &watch_id in batch {
            send(stream, RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id }))?;
        }
        for _ in batch {
            ensure!(stream.receive::<WatchResponse>().await?.canceled, "a watcher was not cancelled");
        }
    }
    Ok(())
}

/// Returns how many of the events have `prev_kv`.
async fn receive_events(stream: &mut Stream, events: usize) -> anyhow::Result<usize> {
    let (mut received, mut previous) = (0, 0);
    while received < events {
        let response: WatchResponse = stream.receive().await?;
        ensure!(!response.canceled, "a watcher was cancelled: {}", response.cancel_reason);
        received += response.events.len();
        previous += response.events.iter().filter(|event| event.prev_kv.is_some()).count();
    }
    ensure!(received == events, "{received} events instead of {events}");
    Ok(previous)
}

fn create_and_cancel(case: &Case) -> anyhow::Result<()> {
    let mut stream = case.block_on(case.client().open(WATCH))?;
    case.batches(async |numbers| {
        let ids = create(&mut stream, numbers, quiet_prefix).await?;
        cancel(&mut stream, &ids).await
    })
}

fn create_and_cancel_on_one_key(case: &Case) -> anyhow::Result<()> {
    let mut stream = case.block_on(case.client().open(WATCH))?;
    case.serially(async |_| {
        let ids = create(&mut stream, 0..case.size, |_| of_key(0)).await?;
        cancel(&mut stream, &ids).await
    })
}

/// Puts a key that has so many watchers.
fn deliver(case: &Case, watchers: usize) -> anyhow::Result<()> {
    // In the middle of the quiet prefixes.
    let number = case.size / 2;
    with_watchers(
        case,
        watchers,
        |_| of_key(number),
        async |stream| {
            case.client().send("KV/Put", &put(key(number), 0)).await?;
            receive_events(stream, watchers).await.map(drop)
        },
    )
}

fn request_progress(case: &Case) -> anyhow::Result<()> {
    with_watchers(case, case.size, of_key, async |stream| {
        send(stream, RequestUnion::ProgressRequest(pb::WatchProgressRequest {}))?;
        ensure!(stream.receive::<WatchResponse>().await?.watch_id == -1, "no progress notification");
        Ok(())
    })
}

/// Measures an operation on a stream that has watchers.
fn with_watchers(
    case: &Case,
    watchers: usize,
    request: impl Fn(usize) -> WatchCreateRequest,
    operation: impl AsyncFn(&mut Stream) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut stream = case.block_on(case.client().open(WATCH))?;
    let ids = case.block_on(create(&mut stream, 0..watchers, request))?;
    case.serially(async |_| operation(&mut stream).await)?;
    // Or the next shape would pay for their removal.
    case.block_on(cancel(&mut stream, &ids))
}

const WATCH: &str = "Watch/Watch";
/// Requests that are sent before their responses are read.
const PIPELINED: usize = 500;
const OLD_WATCHERS: usize = 50;
const OLD_WATCHER_INTERVAL: Duration = Duration::from_millis(10);
