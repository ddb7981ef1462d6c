//! Spans from a call to a collector.

use std::num::NonZeroUsize;
use std::sync::mpsc::channel;
use std::time::Duration;

use grpc::{Limits, Listener, NetPool, Services, SocketOptions};
use http::uri::PathAndQuery;
use tonic_prost::ProstCodec;

use super::*;
use crate::spans::format::ExportRequest;

fn headers(traceparent: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert("traceparent", traceparent.parse().expect("it is text"));
    headers
}

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

#[test]
fn a_call_is_told_to_the_collector_with_its_place_in_the_callers_trace() {
    let (received, requests) = channel::<ExportRequest>();
    let net = NetPool::start(NonZeroUsize::MIN, "net").expect("a thread can be started");
    let listener = Listener::tcp("127.0.0.1:0".parse().expect("an address"), SocketOptions::default());
    let listener = listener.expect("a port is free");
    let address = listener.tcp_address().expect("it is a TCP port").to_string();
    let options = Options {
        collector: address.clone(),
        service: "etcd".to_owned(),
        instance: "m1".to_owned(),
        per_million: 1,
    };
    let exporter = Exporter::start(options).expect("a thread can be started");
    let source = exporter.source();
    let services = move |_| {
        let (received, mut services) = (received.clone(), Services::new());
        services.unary(
            "opentelemetry.proto.collector.trace.v1.TraceService",
            "Export",
            move |request: ExportRequest, _| {
                std::future::ready(received.send(request).map_err(|_| refused()))
            },
        );
        services.trace_calls(source.clone().begin_span().expect("there are random numbers"));
        services.unary("a.Service", "Refuse", |(): (), _| async { Err::<(), _>(refused()) });
        services
    };
    let _server = net.serve(vec![listener], Limits::default(), services).expect("it can be served");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("it can be made");
    let refusal = runtime.block_on(async {
        let channel = tonic::transport::Endpoint::from_shared(format!("http://{address}")).expect("a URL");
        let mut calls = tonic::client::Grpc::new(channel.connect().await.expect("it is served"));
        calls.ready().await.expect("it is served");
        let mut request = tonic::Request::new(());
        request.metadata_mut().insert("traceparent", PARENT.parse().expect("it is text"));
        let path = PathAndQuery::from_static("/a.Service/Refuse");
        calls.unary(request, path, ProstCodec::<(), ()>::default()).await.expect_err("it is refused")
    });
    assert_eq!(refusal.code(), tonic::Code::Internal);
    // It need not wait for more now.
    drop(exporter);
    let request = requests.recv_timeout(Duration::from_secs(30)).expect("the collector is told");
    let told = &request.resource_spans[0];
    let own = ["service.name", "service.instance.id"].iter().zip(["etcd", "m1"]);
    let own: Vec<_> = own.map(|(key, value)| KeyValue::new(key, value)).collect();
    assert_eq!(told.resource.as_ref().map(|resource| &resource.attributes), Some(&own));
    let span = &told.scope_spans[0].spans[0];
    assert_eq!(span.name, "a.Service/Refuse");
    assert_eq!(stdx::hex::encode(&span.trace_id), PARENT[3..35]);
    assert_eq!(stdx::hex::encode(&span.parent_span_id), PARENT[36..52]);
    assert!(span.attributes.contains(&KeyValue::new("rpc.response.status_code", "INTERNAL")));
    assert_eq!(span.status, Some(Status { code: format::ERROR }));
    assert!(span.end_time_unix_nano >= span.start_time_unix_nano && span.start_time_unix_nano > 0);
}

fn refused() -> grpc::Status {
    grpc::Status::new(Code::Internal, "refused")
}

#[test]
fn the_rate_chooses_traces_and_callers_decide_for_theirs() {
    let (spans, mut queue) = mpsc::channel(2048);
    let mut count = |per_million, headers: &HeaderMap| {
        let source = Source { spans: spans.clone(), per_million };
        let begin = source.begin_span().expect("there are random numbers");
        let ends: Vec<_> = (0..1000).filter_map(|_| begin("/a.Service/Call", headers)).collect();
        let count = ends.len();
        ends.into_iter().for_each(|end| end(Code::Ok));
        let sent = std::iter::from_fn(|| queue.try_recv().ok()).count();
        assert_eq!(sent, count);
        count
    };
    let none = HeaderMap::new();
    assert_eq!(count(0, &none), 0);
    assert_eq!(count(MILLION, &none), 1000);
    assert!((400..600).contains(&count(MILLION / 2, &none)));
    assert_eq!(count(0, &headers(PARENT)), 1000);
    assert_eq!(count(MILLION, &headers(&PARENT.replace("-01", "-00"))), 0);
}

#[test]
fn a_full_queue_drops_spans_and_holds_nobody_up() {
    let (spans, queue) = mpsc::channel(1);
    let begin = Source { spans, per_million: MILLION }.begin_span().expect("there are random numbers");
    for _ in 0..3 {
        begin("/a.Service/Call", &HeaderMap::new()).expect("every call is traced")(Code::Ok);
    }
    assert_eq!(queue.len(), 1);
}

#[test]
fn headers_that_are_none_begin_a_trace_of_their_own() {
    assert!(Parent::of(&headers(PARENT)).is_some());
    let zeros = "0".repeat(32);
    for text in [
        "",
        "00",
        "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        "00-0AF7651916CD43DD8448EB211C80319C-b7ad6b7169203331-01",
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-x",
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b716920333-01",
        &PARENT.replace("0af7651916cd43dd8448eb211c80319c", &zeros),
    ] {
        assert_eq!(Parent::of(&headers(text)), None, "{text}");
    }
}

#[test]
fn a_compressed_export_is_repeated_while_the_collector_is_unavailable() {
    let (received, requests) = channel::<ExportRequest>();
    let net = NetPool::start(NonZeroUsize::MIN, "net").expect("a thread can be started");
    let listener = Listener::tcp("127.0.0.1:0".parse().expect("an address"), SocketOptions::default());
    let listener = listener.expect("a port is free");
    let collector = listener.tcp_address().expect("it is a TCP port").to_string();
    let services = move |_| {
        let (received, mut services) = (received.clone(), Services::new());
        let export = move |request: ExportRequest, _| {
            let _test_has_ended = received.send(request);
            std::future::ready(Err::<(), _>(grpc::Status::new(Code::Unavailable, "busy")))
        };
        services.unary("opentelemetry.proto.collector.trace.v1.TraceService", "Export", export);
        services
    };
    let _server = net.serve(vec![listener], Limits::default(), services).expect("it can be served");
    let environment = Environment::read(|name| {
        let value = match name {
            "OTEL_BSP_SCHEDULE_DELAY" => "1",
            "OTEL_EXPORTER_OTLP_COMPRESSION" => "gzip",
            "OTEL_RESOURCE_ATTRIBUTES" => "service.name=other,site=a",
            _ => return None,
        };
        Some(value.to_owned())
    });
    let options =
        Options { collector, service: "etcd".to_owned(), instance: String::new(), per_million: MILLION };
    let exporter = Exporter::start_in(options, environment).expect("a thread can be started");
    let begin = exporter.source().begin_span().expect("there are random numbers");
    begin("/a.Service/Call", &HeaderMap::new()).expect("every call is traced")(Code::Ok);
    let [first, second] =
        [(); 2].map(|()| requests.recv_timeout(Duration::from_secs(30)).expect("it is sent"));
    assert_eq!(first, second);
    let attributes = first.resource_spans[0].resource.as_ref().map(|resource| &resource.attributes[..]);
    assert_eq!(attributes, Some(&[KeyValue::new("service.name", "etcd"), KeyValue::new("site", "a")][..]));
}
