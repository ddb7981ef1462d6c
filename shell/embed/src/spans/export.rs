//! The thread that sends spans.

use std::time::Duration;

use http::uri::PathAndQuery;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

use crate::spans::format::{
    ExportRequest, ExportResponse, KeyValue, Resource, ResourceSpans, ScopeSpans, Span,
};
use crate::spans::{Options, QUEUE_LEN};

/// Sends what comes through `spans`, until `stopped`.
pub(crate) async fn run(
    options: &Options,
    mut spans: mpsc::Receiver<Span>,
    mut stopped: oneshot::Receiver<()>,
) {
    let Some(channel) = crate::spans::target::channel(&options.collector) else {
        let error = "expected host:port, dns:///host:port or unix:PATH";
        tracing::warn!(
            address = options.collector,
            error,
            "cannot export traces; check --distributed-tracing-address"
        );
        return;
    };
    let mut collector = Collector { calls: Grpc::new(channel), options, is_lost: false };
    loop {
        let mut batch = Vec::new();
        tokio::select! {
            () = gather(&mut spans, &mut batch) => {}
            _ = &mut stopped => {
                while batch.len() < QUEUE_LEN && let Ok(span) = spans.try_recv() {
                    batch.push(span);
                }
                return collector.send(batch, LAST_TIME).await;
            }
        }
        tokio::select! {
            () = collector.send(batch, SEND_TIME) => {}
            _ = &mut stopped => return,
        }
    }
}

/// Waits for spans, and then some time for more.
async fn gather(spans: &mut mpsc::Receiver<Span>, batch: &mut Vec<Span>) {
    batch.extend(spans.recv().await);
    let end = Instant::now() + GATHER_TIME;
    while batch.len() < BATCH_LEN
        && let Ok(Some(span)) = timeout_at(end, spans.recv()).await
    {
        batch.push(span);
    }
}

struct Collector<'a> {
    calls: Grpc<Channel>,
    options: &'a Options,
    /// Whether the last batch was lost, which is said once.
    is_lost: bool,
}

impl Collector<'_> {
    async fn send(&mut self, spans: Vec<Span>, time: Duration) {
        if spans.is_empty() {
            return;
        }
        let mut attributes = vec![KeyValue::new("service.name", &self.options.service)];
        if !self.options.instance.is_empty() {
            attributes.push(KeyValue::new("service.instance.id", &self.options.instance));
        }
        let scope_spans = vec![ScopeSpans { spans }];
        let resource = Some(Resource { attributes });
        let request = ExportRequest { resource_spans: vec![ResourceSpans { resource, scope_spans }] };
        let error = match timeout(time, self.call(request)).await {
            Ok(Ok(())) => None,
            Ok(Err(status)) => Some(status.message().to_owned()),
            Err(_) => Some("export timed out".to_owned()),
        };
        if let Some(error) = &error
            && !self.is_lost
        {
            tracing::warn!(
                address = self.options.collector,
                error,
                "failed to export traces; dropping spans until the collector recovers"
            );
        }
        self.is_lost = error.is_some();
    }

    async fn call(&mut self, request: ExportRequest) -> Result<(), tonic::Status> {
        self.calls.ready().await.map_err(|error| tonic::Status::unavailable(error.to_string()))?;
        let codec = ProstCodec::<ExportRequest, ExportResponse>::default();
        self.calls.unary(tonic::Request::new(request), EXPORT, codec).await.map(drop)
    }
}

const EXPORT: PathAndQuery =
    PathAndQuery::from_static("/opentelemetry.proto.collector.trace.v1.TraceService/Export");

/// Spans that are sent together, at most.
const BATCH_LEN: usize = 512;
/// How long a span waits for others.
const GATHER_TIME: Duration = Duration::from_secs(5);
/// How long the collector may take.
const SEND_TIME: Duration = Duration::from_secs(10);
/// The same when the member stops.
const LAST_TIME: Duration = Duration::from_secs(1);
