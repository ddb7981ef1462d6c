//! Plain HTTP on HTTP/2 connections over TLS.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use grpc::{Body, HttpRequest, HttpResponse, Limits, Protocols, Security, Status, text_error};
use http_body_util::BodyExt as _;
use tls::{Protocol, Role};

use crate::common::{Client, connected_by, exchange, listen, put, receive, services, start};
use crate::encrypted::{Certificates, dial};

/// Counts the pieces that `/endless` has made. Each running handler holds a reference.
type Pieces = Arc<AtomicUsize>;

async fn respond(request: HttpRequest, pieces: Pieces) -> HttpResponse {
    let (head, mut body) = request.into_parts();
    HttpResponse::new(match head.uri.path() {
        "/target" => format!("{} {}", head.headers["host"].to_str().unwrap(), head.uri).into(),
        "/echo" => Body::written(|writer| async move {
            let _running = pieces;
            while let Some(frame) = body.frame().await {
                writer.write(frame.map_err(|_| Status::cancelled())?.into_data().unwrap()).await;
            }
            Ok(())
        }),
        "/endless" => Body::written(|writer| async move {
            loop {
                pieces.fetch_add(1, Ordering::SeqCst);
                writer.write(vec![0; 1 << 20].into()).await;
            }
        }),
        "/broken" => Body::written(|_| async { Err(Status::cancelled()) }),
        "/never" => std::future::pending().await,
        _ => return text_error(404, "no page"),
    })
}

fn check(name: &str, protocols: Protocols, test: impl AsyncFnOnce(Client, &Pieces)) {
    let (certificates, fixture, (listener, address)) =
        (Certificates::new(name), start(Limits::default()), listen());
    let listener = listener.secured(Security::Tls(certificates.server(Role::Clients)));
    let pieces = Pieces::default();
    let weak = Arc::downgrade(&pieces);
    let services = move |_| {
        let (mut services, weak) = (services(), weak.clone());
        services.http(move |request, _| respond(request, weak.upgrade().unwrap_or_default()));
        services
    };
    fixture.pool.serve(vec![listener], Limits { protocols, ..Limits::default() }, services).unwrap();
    connected_by(dial(address, Some(Protocol::Http2)), |client| test(client, &pieces));
}

fn post(path: &str) -> http::request::Builder {
    http::Request::post(format!("https://a:1{path}"))
}

async fn open(client: &Client, path: &str) -> (h2::client::ResponseFuture, h2::SendStream<Bytes>) {
    client.clone().ready().await.unwrap().send_request(post(path).body(()).unwrap(), false).unwrap()
}

/// Makes RPCs until `condition` holds.
async fn until(client: &Client, condition: impl Fn() -> bool) {
    while !condition() {
        assert_eq!(put(client, "k", Bytes::new()).await.status().0, 0);
    }
}

#[test]
fn a_listener_serves_only_its_own_protocols() {
    for (protocols, page, rpc) in
        [(Protocols::Both, 200, 200), (Protocols::GrpcOnly, 415, 200), (Protocols::HttpOnly, 200, 404)]
    {
        check("protocols", protocols, async |client, _| {
            assert_eq!(exchange(&client, post("/target"), Bytes::new()).await.unwrap().http_status, page);
            assert_eq!(put(&client, "k", Bytes::new()).await.http_status, rpc);
        });
    }
}

#[test]
fn a_handler_sees_host_and_target_as_with_http1_and_head_gets_no_body() {
    check("head", Protocols::Both, async |client, _| {
        for (method, body) in [("GET", "a:1 /target?x"), ("HEAD", "")] {
            let response = exchange(&client, post("/target?x").method(method), Bytes::new()).await.unwrap();
            assert_eq!(response.body, body);
            assert_eq!(response.headers["content-length"], "13");
        }
    });
}

#[test]
fn bodies_stream_in_both_directions_and_a_failed_one_resets_the_stream() {
    check("bodies", Protocols::Both, async |client, _| {
        let (response, mut sending) = open(&client, "/echo").await;
        let mut echoed = response.await.unwrap().into_body();
        for word in ["one", "two"] {
            sending.send_data(Bytes::new(), false).unwrap();
            sending.send_data(word.into(), false).unwrap();
            assert_eq!(echoed.data().await.unwrap().unwrap(), word);
        }
        let large: Bytes = (0..251).cycle().take(3 << 20).collect();
        assert!(exchange(&client, post("/echo"), large.clone()).await.unwrap().body == large);
        let failed = exchange(&client, post("/broken"), Bytes::new()).await.unwrap_err();
        assert_eq!(failed.reason(), Some(h2::Reason::INTERNAL_ERROR));
    });
}

#[test]
fn a_cancelled_request_drops_its_handler() {
    check("cancel", Protocols::Both, async |client, pieces| {
        for path in ["/never", "/echo"] {
            let stream = open(&client, path).await;
            until(&client, || Arc::strong_count(pieces) == 2).await;
            drop(stream);
            until(&client, || Arc::strong_count(pieces) == 1).await;
        }
    });
}

#[test]
fn a_response_does_not_outrun_the_window() {
    check("window", Protocols::Both, async |client, pieces| {
        let (response, sending) = open(&client, "/endless").await;
        let (mut body, mut received) = (response.await.unwrap().into_body(), 0);
        while received < 16 << 20 {
            received += body.data().await.unwrap().unwrap().len();
        }
        drop((body, sending));
        until(&client, || Arc::strong_count(pieces) == 1).await;
        assert!(pieces.load(Ordering::SeqCst) <= 16 + 3);
    });
}

#[test]
fn requests_in_flight_are_limited() {
    check("limit", Protocols::Both, async |client, pieces| {
        let mut streams = Vec::new();
        for _ in 0..4096 {
            streams.push(open(&client, "/never").await);
        }
        until(&client, || Arc::strong_count(pieces) == 4097).await;
        let rejected = open(&client, "/target").await.0.await.unwrap_err();
        assert_eq!(rejected.reason(), Some(h2::Reason::REFUSED_STREAM));
        streams.pop();
        until(&client, || Arc::strong_count(pieces) == 4096).await;
        assert_eq!(exchange(&client, post("/target"), Bytes::new()).await.unwrap().http_status, 200);
    });
}

#[test]
fn an_early_response_does_not_reset_the_request() {
    check("early", Protocols::Both, async |client, _| {
        let (response, mut sending) = open(&client, "/missing").await;
        assert_eq!(receive(response).await.unwrap().http_status, 404);
        // A reset would arrive before this response.
        put(&client, "k", Bytes::new()).await;
        sending.send_data("late".into(), true).unwrap();
    });
}
