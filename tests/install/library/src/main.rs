//! A program that depends only on `oxetcd` and tokio. `library.sh` builds it outside the workspace.

use oxetcd::client::{Client, Config, Lock, Raw, Session, WithoutLeader};
use oxetcd::grpc::{Context, HttpRequest, HttpResponse, Status, text_error};
use oxetcd::http_body_util::{BodyExt as _, Limited};
use oxetcd::prost::Message;
use oxetcd::proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest};
use oxetcd::server::{Builder, Ended, Etcd};
use oxetcd::{Bytes, http, tls};
use std::path::Path;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Would not compile if the library set one.
#[global_allocator]
static ALLOCATOR: std::alloc::System = std::alloc::System;

#[derive(Message)]
#[prost(prost_path = "oxetcd::prost")]
struct Text {
    #[prost(string, tag = "1")]
    text: String,
}

async fn upper(request: Text, _: Context) -> std::result::Result<Text, Status> {
    assert!(!request.text.is_empty(), "a planted panic");
    Ok(Text { text: request.text.to_uppercase() })
}

async fn echo(request: HttpRequest) -> HttpResponse {
    match Limited::new(request.into_body(), 1024).collect().await {
        Ok(body) => HttpResponse::new(body.to_bytes().into()),
        Err(error) => text_error(http::StatusCode::BAD_REQUEST.as_u16(), &error.to_string()),
    }
}

fn start(directory: &Path) -> Result<(Etcd, Client)> {
    let flags = [
        &format!("--data-dir={}", directory.display()),
        "--auto-tls",
        "--listen-client-urls=https://127.0.0.1:0",
        "--advertise-client-urls=https://127.0.0.1:0",
        "--listen-peer-urls=http://127.0.0.1:0",
    ];
    let etcd = Builder::from_flags(flags)?
        .page("/echo", echo)
        .services(|services| services.unary("app.Echo", "Upper", upper))
        .start()?;
    let tls = tls::Client::new(tls::ClientOptions {
        trust: tls::Trust::File(directory.join("fixtures/client/cert.pem")),
        protocol: Some(tls::Protocol::Http2),
        ..Default::default()
    })?;
    let endpoints = vec![format!("https://{}", etcd.client_addresses()[0])];
    Ok((etcd, Client::new(Config { endpoints, tls: Some(tls.into()), ..Config::default() })?))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let directory = std::env::temp_dir().join(format!("oxetcd-library-{}", std::process::id()));
    let (etcd, client) = start(&directory)?;
    let key = Bytes::from("greeting");
    client.put(PutRequest { key: key.clone(), value: "hello".into(), ..Default::default() }).await?;
    let watch = WatchCreateRequest { key: key.clone(), start_revision: 1, ..Default::default() };
    assert_eq!(client.watch(watch, WithoutLeader::Retry).await?.next().await?.events.len(), 1);
    let session = Session::open(&client, 60).await?;
    Lock::new(&session, b"lock").acquire().await?;
    session.close().await?;

    let call = |text: &str| {
        client.forward("/app.Echo/Upper", Raw(Text { text: text.into() }.encode_to_vec().into()))
    };
    assert_eq!(Text::decode(call("hello").await?.0)?.text, "HELLO");
    assert!(call("").await.is_err());
    assert!(matches!(etcd.stop(), Ended::Failed(reason) if reason.contains("a planted panic")));

    let (etcd, client) = start(&directory)?;
    assert_eq!(client.range(RangeRequest { key, ..Default::default() }).await?.kvs[0].value, "hello");
    assert_eq!(tokio::task::spawn_blocking(|| etcd.stop()).await?, Ended::Stopped);
    Ok(std::fs::remove_dir_all(directory)?)
}

#[test]
fn the_library_needs_no_dependency_but_tokio() -> Result<()> {
    main()
}
