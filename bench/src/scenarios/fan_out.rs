//! One event for very many watchers of one key, all on one stream as those of one Go client are.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, PutResponse, WatchCreateRequest, WatchRequest};
use tokio::time::timeout;

use crate::harness::client::{Client, Stream};
use crate::harness::figures::TIME;
use crate::harness::run::Run;
use crate::harness::target::runtime;
use crate::scenarios::watch::WATCH;

/// Measures from the put until the last watcher has its event.
pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let servers = [run.start_one()?];
    let target = &servers[0].target;
    let watchers = run.extent.many / 2;
    runtime()?.block_on(async {
        let mut stream = Client::connect(target).await?.open(WATCH).await?;
        let began = Instant::now();
        timeout(TIMEOUT, create(&mut stream, watchers)).await.context("create the watchers")??;
        run.add_elapsed("creating the watchers, ms", began);
        run.add_memory("", &servers[0])?;

        let writer = Client::connect(target).await?;
        let deliver = async || {
            let began = Instant::now();
            let put = PutRequest { key: KEY.into(), value: "value".into(), ..PutRequest::default() };
            let written = writer.call::<PutResponse>("etcdserverpb.KV/Put", &put);
            let delivered = async { tokio::try_join!(written, receive(&mut stream, watchers)) };
            timeout(TIMEOUT, delivered).await.context("receive the events")??;
            Ok(began.elapsed())
        };
        let (usage, took) = run.usage_of("", &servers, deliver).await?;
        run.add("", TIME, took.as_secs_f64() * 1000.0);
        run.add("", "server CPU, ms", usage.cpu_seconds * 1000.0);
        run.add("", "load generator CPU, ms", usage.own_seconds * 1000.0);
        Ok(())
    })
}

async fn create(stream: &mut Stream, watchers: u64) -> anyhow::Result<()> {
    let create = WatchCreateRequest { key: KEY.into(), ..WatchCreateRequest::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut left = watchers;
    while left > 0 {
        let batch = left.min(1000);
        (0..batch).try_for_each(|_| stream.send(&request))?;
        for _ in 0..batch {
            let response: Response = stream.next().await?.context("the server ended a watch stream")?;
            ensure!(response.created && !response.canceled, "the server rejected a watcher");
        }
        left -= batch;
    }
    Ok(())
}

async fn receive(stream: &mut Stream, watchers: u64) -> anyhow::Result<()> {
    for _ in 0..watchers {
        let response: Response = stream.next().await?.context("the server ended a watch stream")?;
        ensure!(!response.event.is_empty(), "a watch response has no event");
    }
    Ok(())
}

/// The needed fields of `WatchResponse`; decoding the others would make the load generator the bottleneck.
#[derive(Message)]
struct Response {
    #[prost(bool, tag = "3")]
    created: bool,
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(bytes = "bytes", tag = "11")]
    event: Bytes,
}

const KEY: &str = "key";
const TIMEOUT: Duration = Duration::from_secs(120);
