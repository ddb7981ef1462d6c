//! A member inside a program: started, used, extended, stopped, started again.

use client::{Client, Config};
use embed::{Builder, Ended, StartError};
use grpc::{HttpResponse, Status};
use proto::etcdserverpb::{PutRequest, RangeRequest};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};

const ANY_PORT: &str = "http://127.0.0.1:0";

fn new_directory(name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&path);
    path
}

fn builder(data: &Path) -> Builder {
    builder_with(data, &[])
}

/// With more flags, which win.
fn builder_with(data: &Path, more: &[String]) -> Builder {
    let flags = [
        format!("--data-dir={}", data.display()),
        format!("--listen-client-urls={ANY_PORT}"),
        format!("--advertise-client-urls={ANY_PORT}"),
        format!("--listen-peer-urls={ANY_PORT}"),
    ];
    Builder::from_flags(flags.iter().chain(more).cloned()).unwrap()
}

/// Runs clients to their end, connections included: a member that stops waits for them.
fn run<T>(clients: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(clients)
}

fn get(address: SocketAddr, path: &str) -> String {
    let mut connection = TcpStream::connect(address).unwrap();
    write!(connection, "GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn a_member_lives_inside_a_program() {
    let data = new_directory("embedded");
    let connect = |address: SocketAddr| {
        Client::new(Config { endpoints: vec![address.to_string()], ..Config::default() }).unwrap()
    };

    let page = |request: grpc::HttpRequest| async move {
        HttpResponse::new(format!("you asked for {}", request.uri().path()).into())
    };
    let etcd = builder(&data)
        .page("/app/", page)
        .services(|services| {
            services.unary("app.Echo", "Echo", |request: PutRequest, _| async { Ok::<_, Status>(request) });
        })
        .start()
        .unwrap();
    let address = etcd.client_addresses()[0];
    run(async {
        let put = PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() };
        connect(address).put(put.clone()).await.unwrap();

        let endpoint = tonic::transport::Endpoint::new(format!("http://{address}")).unwrap();
        let mut calls = tonic::client::Grpc::new(endpoint.connect().await.unwrap());
        calls.ready().await.unwrap();
        let path = http::uri::PathAndQuery::from_static("/app.Echo/Echo");
        let codec = tonic_prost::ProstCodec::<PutRequest, PutRequest>::default();
        let echoed = calls.unary(tonic::Request::new(put.clone()), path, codec).await.unwrap();
        assert_eq!(echoed.into_inner(), put);
    });
    assert!(get(address, "/app/some/page").ends_with("you asked for /app/some/page"));
    assert!(get(address, "/version").contains("etcdserver"), "etcd's own pages are there too");
    assert_eq!(etcd.stop(), Ended::Stopped);
    assert!(TcpStream::connect(address).is_err(), "nobody listens any more");

    // Dropping it is a stop in order as well: the lock of the directory is free again.
    drop(builder(&data).start().unwrap());
    let etcd = builder(&data).start().unwrap();
    let request = RangeRequest { key: "k".into(), ..RangeRequest::default() };
    let found = run(connect(etcd.client_addresses()[0]).range(request)).unwrap();
    assert_eq!(found.kvs[0].value, "v");
    drop(etcd);
    std::fs::remove_dir_all(&data).unwrap();
}

/// Release 3.7.1 of etcd began to bound them.
#[test]
fn requests_of_members_have_a_limit() {
    let data = new_directory("large-request");
    let place = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let peer = format!("--listen-peer-urls=http://{place}");
    let etcd = builder_with(&data, &[peer]).start().unwrap();
    for path in ["/leases", "/leases/internal"] {
        let mut connection = TcpStream::connect(place).unwrap();
        write!(connection, "POST {path} HTTP/1.1\r\nHost: a\r\nContent-Length: 10000000\r\n\r\n").unwrap();
        // More than is taken and less than is announced.
        connection.write_all(&[0; 100_000]).unwrap();
        let mut answer = [0; 12];
        connection.read_exact(&mut answer).unwrap();
        assert_eq!(answer, *b"HTTP/1.1 413", "{path}");
    }
    drop(etcd);
    std::fs::remove_dir_all(&data).unwrap();
}

#[test]
fn clients_that_misbehave_are_ended_and_counted() {
    let data = new_directory("misbehaving");
    let etcd = builder(&data).start().unwrap();
    let address = etcd.client_addresses()[0];
    let ended = |reason: &str| {
        let name = format!("oxetcd_network_client_connections_ended_total{{reason=\"{reason}\"}} ");
        let page = get(address, "/metrics");
        let count = page.lines().find_map(|line| line.strip_prefix(&name)).expect(&page);
        count.parse::<u64>().unwrap()
    };
    let settings = b"\0\0\0\x04\0\0\0\0\0";
    for (reason, frame, count) in
        [("pings", &b"\0\0\x08\x06\0\0\0\0\0pingping"[..], 10), ("frames", settings, 100_000)]
    {
        assert_eq!(ended(reason), 0);
        let mut connection = TcpStream::connect(address).unwrap();
        connection.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
        let mut reading = connection.try_clone().unwrap();
        let reader = std::thread::spawn(move || std::io::copy(&mut reading, &mut std::io::sink()));
        // Refused at some point, which the end of the connection tells.
        let _refused = connection.write_all(&frame.repeat(count));
        let _ended = reader.join().unwrap();
        assert_eq!(ended(reason), 1);
    }
    drop(etcd);
    std::fs::remove_dir_all(&data).unwrap();
}

#[test]
fn flags_that_etcd_refuses_are_an_error() {
    let refusal = |flags: &[&str]| match Builder::from_flags(flags.iter().copied()) {
        Err(StartError::Flags(why)) => why,
        other => panic!("{other:?}"),
    };
    assert_eq!(refusal(&["--nonsense"]), "flag provided but not defined: -nonsense");
    assert_eq!(refusal(&["--heartbeat-interval=0"]), "--heartbeat-interval must be >0 (set to 0ms)");
}

#[test]
fn a_late_release_does_not_end_the_next_hold_of_the_same_session() {
    let data = new_directory("late-release");
    let etcd = builder(&data).start().unwrap();
    run(async {
        let endpoints = vec![etcd.client_addresses()[0].to_string()];
        let client = Client::new(Config { endpoints, ..Config::default() }).unwrap();
        let session = client::Session::open(&client, 60).await.unwrap();
        // Two handles of one hold send the same release, as a retry does.
        let [mut lock, mut late] = [(); 2].map(|()| client::Lock::new(&session, b"name"));
        lock.acquire().await.unwrap();
        late.acquire().await.unwrap();
        let held = RangeRequest { key: lock.key().clone(), ..RangeRequest::default() };
        lock.release().await.unwrap();
        assert_eq!(client.range(held.clone()).await.unwrap().count, 0);
        lock.acquire().await.unwrap();
        late.release().await.unwrap();
        assert_eq!(client.range(held).await.unwrap().count, 1);
    });
    etcd.stop();
    std::fs::remove_dir_all(data).unwrap();
}

#[test]
fn a_member_can_try_to_join_from_async_code() {
    let data = new_directory("async-join");
    let peer = TcpListener::bind("127.0.0.1:0").unwrap();
    let flags = [
        "--initial-cluster-state=existing".to_owned(),
        format!("--initial-advertise-peer-urls={ANY_PORT}"),
        format!("--initial-cluster=default={ANY_PORT},other=http://{}", peer.local_addr().unwrap()),
    ];
    std::thread::spawn(move || peer.incoming().for_each(drop));
    assert!(matches!(run(async { builder_with(&data, &flags).start() }), Err(StartError::Join(_))));
}

#[test]
fn a_cancelled_watch_keeps_failing_instead_of_hanging() {
    use proto::etcdserverpb::{CompactionRequest, WatchCreateRequest};
    let data = new_directory("cancelled-watch");
    let etcd = builder(&data).start().unwrap();
    run(async {
        let endpoints = vec![etcd.client_addresses()[0].to_string()];
        let client = Client::new(Config { endpoints, ..Config::default() }).unwrap();
        client.put(PutRequest { key: "k".into(), ..PutRequest::default() }).await.unwrap();
        client.compact(CompactionRequest { revision: 2, physical: true }).await.unwrap();
        let request = WatchCreateRequest { key: "k".into(), start_revision: 1, ..Default::default() };
        let mut watcher = client.watch(request, client::WithoutLeader::Retry).await.unwrap();
        for _ in 0..2 {
            let next =
                tokio::time::timeout(std::time::Duration::from_secs(30), watcher.next()).await.unwrap();
            assert!(
                matches!(next, Err(client::Error::WatchCanceled { compact_revision: 2, .. })),
                "{next:?}"
            );
        }
    });
    drop(etcd);
    std::fs::remove_dir_all(data).unwrap();
}
