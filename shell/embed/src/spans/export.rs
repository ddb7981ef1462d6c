//! The thread that sends spans.

use std::time::Duration;

use http::uri::PathAndQuery;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Code;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

use crate::spans::format::{
    ExportRequest, ExportResponse, KeyValue, Resource, ResourceSpans, ScopeSpans, Span,
};
use crate::spans::{Environment, Options};

/// Sends what comes through `spans`, until `stopped`.
pub(crate) async fn run(
    options: &Options,
    environment: &Environment,
    mut spans: mpsc::Receiver<Span>,
    mut stopped: oneshot::Receiver<()>,
) {
    // Headers may hold secrets, so nothing is sent without the TLS that was asked for.
    let tls = match environment.tls.clone().map(tls::Client::new).transpose() {
        Ok(tls) => tls,
        Err(error) => {
            return tracing::warn!(%error, "cannot export traces; check the files in OTEL_EXPORTER_OTLP_*");
        }
    };
    let Some(channel) = crate::spans::target::channel(&options.collector, tls) else {
        let error = "expected host:port, dns:///host:port or unix:PATH";
        tracing::warn!(
            address = options.collector,
            error,
            "cannot export traces; check --distributed-tracing-address"
        );
        return;
    };
    let mut calls = Grpc::new(channel);
    if environment.is_compressed {
        calls = calls.send_compressed(CompressionEncoding::Gzip);
    }
    let mut collector = Collector { calls, options, environment, is_lost: false };
    loop {
        let mut batch = Vec::new();
        tokio::select! {
            () = gather(&mut spans, &mut batch, environment) => {}
            _ = &mut stopped => {
                while batch.len() < environment.queue_len && let Ok(span) = spans.try_recv() {
                    batch.push(span);
                }
                return collector.send(batch, LAST_TIME).await;
            }
        }
        tokio::select! {
            () = collector.send(batch, environment.timeout) => {}
            _ = &mut stopped => return,
        }
    }
}

/// Waits for spans, and then some time for more.
async fn gather(spans: &mut mpsc::Receiver<Span>, batch: &mut Vec<Span>, environment: &Environment) {
    batch.extend(spans.recv().await);
    let end = Instant::now() + environment.gather_time;
    while batch.len() < environment.batch_len
        && let Ok(Some(span)) = timeout_at(end, spans.recv()).await
    {
        batch.push(span);
    }
}

struct Collector<'a> {
    calls: Grpc<Channel>,
    options: &'a Options,
    environment: &'a Environment,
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
        for (key, value) in &self.environment.attributes {
            if attributes.iter().all(|known| known.key != *key) {
                attributes.push(KeyValue::new(key, value));
            }
        }
        let scope_spans = vec![ScopeSpans { spans }];
        let resource = Some(Resource { attributes });
        let request = ExportRequest { resource_spans: vec![ResourceSpans { resource, scope_spans }] };
        let error = self.call_until(request, Instant::now() + time).await.err();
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

    /// Repeats an export that fails with a code which OTLP calls retryable. Returns the last error.
    async fn call_until(&mut self, request: ExportRequest, deadline: Instant) -> Result<(), String> {
        use Code::{Aborted, Cancelled, DataLoss, DeadlineExceeded, OutOfRange, Unavailable};
        let mut pause = RETRY_PAUSE_FIRST;
        loop {
            let outcome = timeout_at(deadline, self.call(request.clone())).await;
            let Err(status) = outcome.map_err(|_| "export timed out")? else { return Ok(()) };
            let is_retryable = matches!(
                status.code(),
                Aborted | Cancelled | DataLoss | DeadlineExceeded | OutOfRange | Unavailable
            );
            if !is_retryable || Instant::now() + pause >= deadline {
                return Err(status.message().to_owned());
            }
            sleep(pause).await;
            pause *= 2;
        }
    }

    async fn call(&mut self, request: ExportRequest) -> Result<(), tonic::Status> {
        self.calls.ready().await.map_err(|error| tonic::Status::unavailable(error.to_string()))?;
        let codec = ProstCodec::<ExportRequest, ExportResponse>::default();
        let mut request = tonic::Request::new(request);
        request.metadata_mut().clone_from(&self.environment.headers);
        self.calls.unary(request, EXPORT, codec).await.map(drop)
    }
}

const EXPORT: PathAndQuery =
    PathAndQuery::from_static("/opentelemetry.proto.collector.trace.v1.TraceService/Export");

const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(500);
/// How long the collector may take when the member stops.
const LAST_TIME: Duration = Duration::from_secs(1);
