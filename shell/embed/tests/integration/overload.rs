//! A real member with a small memory budget, and clients that do not read, flood it or exceed a limit.

use bytes::{Buf, Bytes, BytesMut};
use embed::{Builder, Etcd};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use stdx::Instant;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

const BUDGET: u64 = 32 << 20;
const TOO_MANY: &str = "etcdserver: too many requests";

struct LimitedMember {
    etcd: Etcd,
    _directory: Directory,
}

struct Directory(PathBuf);

impl Drop for Directory {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).unwrap();
    }
}

fn run(name: &str, flags: &[&str], test: impl AsyncFnOnce(&LimitedMember)) {
    let directory =
        PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("overload-{name}-{}", std::process::id()));
    let own = [format!("--data-dir={}", directory.display()), format!("--memory-budget-bytes={BUDGET}")];
    let urls = ["listen-client", "advertise-client", "listen-peer"]
        .map(|urls| format!("--{urls}-urls=http://127.0.0.1:0"));
    let flags = own.into_iter().chain(urls).chain(flags.iter().map(|flag| (*flag).to_owned()));
    let member = LimitedMember {
        etcd: Builder::from_flags(flags).unwrap().services(add_echo).start().unwrap(),
        _directory: Directory(directory),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        tokio::time::timeout(Duration::from_secs(60), test(&member)).await.expect("the test hangs")
    });
    drop(runtime);
    // All connections are gone, and so must be what they held.
    while member.used_bytes() > 0 {
        assert!(
            member.etcd.running().member().uptime() < Duration::from_secs(90),
            "{} bytes leak",
            member.used_bytes()
        );
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// A method of the embedding program, which reads its requests in another task than its handler's.
fn add_echo(services: &mut grpc::Services) {
    services.stream(
        "etcdserverpb.Own",
        "Echo",
        async |mut requests: grpc::Requests<RangeRequest>, replies, _| {
            let echo = async move {
                while let Some(request) = requests.next().await? {
                    replies.send(request)?;
                }
                Ok(())
            };
            let echoing = tokio::task::spawn_local(echo);
            // Polled after the reader, this task is the last to ask the connection for data.
            tokio::task::yield_now().await;
            echoing.await.unwrap()
        },
    );
}

impl LimitedMember {
    fn clients(&self) -> &admission::Clients {
        &self.etcd.running().member().overload.clients
    }

    fn used_bytes(&self) -> u64 {
        self.clients().budget().used_bytes()
    }

    fn rejections(&self, reason: &str) -> u64 {
        self.clients().rejections().find(|(known, _)| *known == reason).unwrap().1
    }

    async fn socket(&self, host: u8) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        socket.bind(SocketAddr::from(([127, 0, 0, host], 0))).unwrap();
        let socket = socket.connect(self.etcd.client_addresses()[0]).await.unwrap();
        socket.set_nodelay(true).unwrap();
        socket
    }

    /// A connection of the client at 127.0.0.`host`. A stream that is not read does not block the others.
    async fn connect(&self, host: u8) -> Client {
        let mut builder = h2::client::Builder::new();
        builder.initial_connection_window_size(1 << 30).data_frame_budget(usize::MAX);
        let (sender, connection) = builder.handshake(self.socket(host).await).await.unwrap();
        tokio::spawn(connection);
        Client(sender)
    }

    /// Puts 200 KB under each of `count` keys that begin with `k`.
    async fn fill(&self, count: usize) {
        let client = self.connect(1).await;
        for number in 0..count {
            let put = PutRequest {
                key: format!("k{number:03}").into(),
                value: vec![7; 200_000].into(),
                ..Default::default()
            };
            client.call::<PutResponse>("KV/Put", &put).await.unwrap();
        }
    }

    async fn metrics(&self) -> String {
        self.get("/metrics").await
    }

    async fn get(&self, path: &str) -> String {
        let (mut socket, mut page) = (self.socket(3).await, String::new());
        socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
        socket.read_to_string(&mut page).await.unwrap();
        page
    }

    async fn until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

struct Client(SendRequest<Bytes>);

impl Client {
    async fn open(&self, method: &str, encoding: &str) -> Rpc {
        let request = http::Request::post(format!("http://etcd/etcdserverpb.{method}"))
            .header("content-type", "application/grpc")
            .header("grpc-encoding", encoding);
        let (head, requests) =
            self.0.clone().ready().await.unwrap().send_request(request.body(()).unwrap(), false).unwrap();
        Rpc { requests, head, body: None, received: BytesMut::new() }
    }

    async fn start(&self, method: &str, request: &impl Message) -> Rpc {
        let mut rpc = self.open(method, "identity").await;
        rpc.send(request);
        if method.starts_with("KV/") {
            let _rejected = rpc.requests.send_data(Bytes::new(), true);
        }
        rpc
    }

    async fn call<M: Message + Default>(&self, method: &str, request: &impl Message) -> Result<M, String> {
        self.start(method, request).await.next().await
    }
}

struct Rpc {
    requests: SendStream<Bytes>,
    head: ResponseFuture,
    body: Option<RecvStream>,
    received: BytesMut,
}

impl Rpc {
    fn send(&mut self, message: &impl Message) {
        let length = u32::try_from(message.encoded_len()).unwrap().to_be_bytes();
        let _rejected =
            self.requests.send_data([&[0], &length[..], &message.encode_to_vec()].concat().into(), false);
    }

    /// Whether the next message is compressed, and its bytes; or the text of the RPC's status.
    async fn next_frame(&mut self) -> Result<(bool, Bytes), String> {
        let text = |headers: &http::HeaderMap| {
            headers.get("grpc-message").map(|text| text.to_str().unwrap().to_owned())
        };
        if self.body.is_none() {
            let (head, body) = (&mut self.head).await.unwrap().into_parts();
            self.body = Some(body);
            text(&head.headers).map_or(Ok(()), Err)?;
        }
        let body = self.body.as_mut().unwrap();
        while self
            .received
            .get(1..5)
            .is_none_or(|mut length| self.received.len() < 5 + length.get_u32() as usize)
        {
            let Some(piece) = body.data().await else {
                return Err(text(&body.trailers().await.unwrap().unwrap()).unwrap());
            };
            let piece = piece.map_err(|error| error.to_string())?;
            body.flow_control().release_capacity(piece.len()).unwrap();
            self.received.extend_from_slice(&piece);
        }
        let (is_compressed, length) = (self.received.get_u8() == 1, self.received.get_u32());
        Ok((is_compressed, self.received.split_to(length as usize).freeze()))
    }

    async fn next<M: Message + Default>(&mut self) -> Result<M, String> {
        Ok(M::decode(self.next_frame().await?.1).unwrap())
    }
}

fn range(key: &str, range_end: &'static str) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), range_end: range_end.into(), ..Default::default() }
}

fn watch(start_revision: i64) -> WatchRequest {
    let create =
        WatchCreateRequest { key: "k".into(), range_end: "l".into(), start_revision, ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

/// A lease renewal and a status on `client`'s connection.
async fn assert_essentials_are_served(client: &Client, lease: i64) {
    let renewed = client
        .call::<LeaseKeepAliveResponse>("Lease/LeaseKeepAlive", &LeaseKeepAliveRequest { id: lease })
        .await;
    assert_eq!(renewed.unwrap().ttl, 1000);
    client.call::<StatusResponse>("Maintenance/Status", &StatusRequest {}).await.unwrap();
}

async fn grant(client: &Client) -> Result<i64, String> {
    Ok(client
        .call::<LeaseGrantResponse>("Lease/LeaseGrant", &LeaseGrantRequest { ttl: 1000, id: 0 })
        .await?
        .id)
}

#[test]
fn unread_responses_stay_within_the_budget_and_starve_no_other_rpc() {
    run("unread", &[], async |member| {
        member.fill(20).await;
        let (greedy, other) = (member.connect(2).await, member.connect(3).await);
        let (lease, mut unread) = (grant(&greedy).await.unwrap(), Vec::new());
        for number in 0..600 {
            unread
                .push(greedy.start("KV/Range", &range("k000", if number % 2 == 0 { "" } else { "l" })).await);
        }
        member.until(|| member.rejections("memory") > 0).await;
        assert!((BUDGET / 2..BUDGET).contains(&member.clients().budget().peak_bytes()));
        assert_essentials_are_served(&greedy, lease).await;
        member.connect(2).await.call::<RangeResponse>("KV/Range", &range("none", "")).await.unwrap();
        assert_eq!(other.call::<RangeResponse>("KV/Range", &range("k", "l")).await.unwrap().kvs.len(), 20);
    });
}

#[test]
fn unread_json_responses_count_against_the_budget() {
    run("json", &[], async |member| {
        member.fill(100).await;
        let body = r#"{"key":"aw==","range_end":"bA=="}"#;
        let request = format!(
            "POST /v3/kv/range HTTP/1.1\r\nHost: etcd\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        // One at a time, because requests on different connections have no order. The last one is served only because unread
        // responses make room for it.
        let mut unread = Vec::new();
        while member.rejections("memory") == 0 {
            assert!(unread.len() < 60, "they hold only {} bytes", member.used_bytes());
            let (mut socket, mut status) = (member.socket(2).await, [0; 12]);
            socket.write_all(request.as_bytes()).await.unwrap();
            socket.read_exact(&mut status).await.unwrap();
            assert_eq!(&status, b"HTTP/1.1 200");
            unread.push(socket);
        }
    });
}

#[test]
fn a_json_watch_is_charged_about_the_90_kib_that_it_takes() {
    run("json-watch", &[], async |member| {
        let (mut socket, body) = (member.socket(2).await, r#"{"create_request":{"key":"aw=="}}"#);
        let request = format!("POST /v3/watch HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        socket.write_all(request.as_bytes()).await.unwrap();
        socket.read_u8().await.unwrap();
        assert!((80 << 10..128 << 10).contains(&member.used_bytes()), "{}", member.used_bytes());
    });
}

#[test]
fn a_herd_of_lists_waits_for_memory_and_is_served_whole() {
    run("herd", &[], async |member| {
        member.fill(2).await;
        let (client, mut rpcs) = (member.connect(2).await, Vec::new());
        for _ in 0..200 {
            rpcs.push(client.start("KV/Range", &range("k", "l")).await);
        }
        member.until(|| member.clients().budget().waiting() > 50).await;
        let read = |mut rpc: Rpc| tokio::spawn(async move { rpc.next::<RangeResponse>().await });
        for reading in rpcs.into_iter().map(read).collect::<Vec<_>>() {
            assert_eq!(reading.await.unwrap().unwrap().kvs.len(), 2);
        }
        assert!(member.clients().budget().peak_bytes() < BUDGET);
    });
}

#[test]
fn a_flood_of_connections_is_refused_and_leaves_room_for_other_clients() {
    run("connections", &[], async |member| {
        // Instead of a thousand sockets.
        let address = Some(SocketAddr::from(([127, 0, 0, 2], 0)));
        let account =
            member.clients().open(admission::Origin { address, ..Default::default() }, Instant::ZERO);
        let mut watchers = admission::Reservation::intake(&account);
        watchers.try_add(BUDGET / 8 * 7 - (1 << 20)).unwrap();
        let mut idle = Vec::new();
        for _ in 0..60 {
            idle.push(member.socket(2).await);
            idle.last_mut().unwrap().write_all(b"GET /version HTTP/1.1\r\nHost: etcd\r\n\r\n").await.unwrap();
        }
        member.until(|| member.rejections("memory") > 0).await;
        member.connect(3).await.call::<RangeResponse>("KV/Range", &range("k", "")).await.unwrap();
    });
}

#[test]
fn a_connection_is_kept_unless_its_request_had_a_long_head() {
    run("heads", &[], async |member| {
        for (cookie_bytes, is_closed) in [(8000, false), (50_000, true)] {
            let (mut socket, mut head) = (member.socket(1).await, [0; 4096]);
            let request = format!(
                "GET /version HTTP/1.1\r\nHost: etcd\r\nCookie: {}\r\n\r\n",
                "x".repeat(cookie_bytes)
            );
            socket.write_all(request.as_bytes()).await.unwrap();
            let length = socket.read(&mut head).await.unwrap();
            let head = String::from_utf8_lossy(&head[..length]);
            assert!(
                head.starts_with("HTTP/1.1 200") && head.contains("Connection: close") == is_closed,
                "{head}"
            );
        }
    });
}

#[test]
fn a_client_that_pauses_its_connection_gets_the_values_that_it_deleted() {
    run("paused", &["--grpc-keepalive-timeout=100ms"], async |member| {
        member.fill(100).await;
        let mut builder = h2::client::Builder::new();
        builder
            .initial_connection_window_size(1 << 30)
            .initial_window_size(1 << 30)
            .data_frame_budget(usize::MAX);
        let (sender, connection) = builder.handshake(member.socket(2).await).await.unwrap();
        let (client, mut connection) = (Client(sender), Box::pin(connection));
        let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
        let mut rpc = client.start("KV/DeleteRange", &delete).await;
        tokio::select! {
            head = &mut rpc.head => rpc.body = Some(head.unwrap().into_body()),
            ended = &mut connection => panic!("{ended:?}"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        tokio::spawn(connection);
        assert_eq!(rpc.next::<DeleteRangeResponse>().await.unwrap().prev_kvs.len(), 100);
    });
}

#[test]
fn full_memory_fails_the_health_check_but_no_probe() {
    run("full", &[], async |member| {
        assert!(member.clients().budget().check_stored(1 << 30, 1 << 30));
        assert!(member.get("/health").await.contains("MEMORY FULL"));
        let status =
            member.connect(1).await.call::<StatusResponse>("Maintenance/Status", &StatusRequest {}).await;
        assert!(status.unwrap().errors.concat().contains("memory is full"));
        for path in ["/livez", "/readyz", "/health?exclude=NOSPACE", "/health?serializable=true"] {
            assert!(member.get(path).await.starts_with("HTTP/1.0 200"), "{path}");
        }
        assert!(!member.clients().budget().check_stored(1 << 30, 0));
        assert!(member.get("/health").await.starts_with("HTTP/1.0 200"));
    });
}

#[test]
fn full_memory_stops_the_growth_of_the_auth_store_but_not_its_shrinking() {
    use proto::etcdserverpb::{AuthRoleAddRequest, AuthRoleDeleteRequest};
    run("full-auth", &[], async |member| {
        let client = member.connect(1).await;
        let call = async |method, request: Vec<u8>| {
            let mut rpc = client.open(method, "identity").await;
            let length = u32::try_from(request.len()).unwrap().to_be_bytes();
            rpc.requests.send_data([&[0], &length[..], &request].concat().into(), true).unwrap();
            rpc.next::<()>().await
        };
        let add = |name: &str| AuthRoleAddRequest { name: name.into() }.encode_to_vec();
        call("Auth/RoleAdd", add("old")).await.unwrap();
        assert!(member.clients().budget().check_stored(1 << 30, 1 << 30));
        assert!(call("Auth/RoleAdd", add("new")).await.unwrap_err().contains("memory is full"));
        call("Auth/RoleDelete", AuthRoleDeleteRequest { role: "old".into() }.encode_to_vec()).await.unwrap();
    });
}

#[test]
fn a_transaction_whose_operations_do_not_fit_is_rejected_before_it_is_decoded() {
    let request = TxnRequest { success: vec![RequestOp::default(); 500_000], ..Default::default() };
    for (flag, error) in
        [("--max-txn-ops=128", "too many operations"), ("--max-txn-ops=1000000", "too many requests")]
    {
        run("operations", &[flag], async |member| {
            let outcome = member.connect(1).await.call::<TxnResponse>("KV/Txn", &request).await;
            assert!(outcome.as_ref().is_err_and(|text| text.contains(error)), "{outcome:?}");
        });
    }
}

#[test]
fn a_mass_deletion_is_stored_and_watched_whole() {
    run("deletion", &["--max-txn-ops=5000"], async |member| {
        let (client, key) = (member.connect(1).await, |number: usize| Bytes::from(format!("k{number:05}")));
        for first in (0..40_000).step_by(5000) {
            let put = |number| {
                request_op::Request::RequestPut(PutRequest { key: key(number), ..Default::default() })
            };
            let success =
                (first..first + 5000).map(|number| RequestOp { request: Some(put(number)) }).collect();
            client
                .call::<TxnResponse>("KV/Txn", &TxnRequest { success, ..Default::default() })
                .await
                .unwrap();
        }
        let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
        let revision = client
            .call::<DeleteRangeResponse>("KV/DeleteRange", &delete)
            .await
            .unwrap()
            .header
            .unwrap()
            .revision;
        // From the write buffer or the file, then certainly from the file.
        for _ in 0..2 {
            let mut stream = client.start("Watch/Watch", &watch(revision)).await;
            stream.next::<WatchResponse>().await.unwrap();
            let events = stream.next::<WatchResponse>().await.unwrap().events;
            assert!(events.into_iter().map(|event| event.kv.unwrap().key).eq((0..40_000).map(key)));
            client.call::<DefragmentResponse>("Maintenance/Defragment", &DefragmentRequest {}).await.unwrap();
        }
    });
}

#[test]
fn a_response_is_compressed_only_if_that_fits() {
    run("gzip", &[], async |member| {
        member.fill(100).await;
        let client = member.connect(1).await;
        let gzipped = async |range_end| {
            let mut rpc = client.open("KV/Range", "gzip").await;
            rpc.send(&range("k", range_end));
            rpc.next_frame().await.unwrap()
        };
        assert!(gzipped("k005").await.0);
        let (is_compressed, message) = gzipped("l").await;
        assert_eq!((is_compressed, RangeResponse::decode(message).unwrap().kvs.len()), (false, 100));
    });
}

#[test]
fn a_flood_of_watchers_is_rejected_and_cancelling_makes_room() {
    run("watchers", &[], async |member| {
        let mut stream = member.connect(2).await.open("Watch/Watch", "identity").await;
        (0..48_000).for_each(|_| stream.send(&watch(0)));
        let mut created = 0;
        let rejected = loop {
            match stream.next::<WatchResponse>().await.unwrap() {
                response if response.canceled => break response,
                _ => created += 1,
            }
        };
        assert!(rejected.cancel_reason.ends_with(TOO_MANY) && created > 40_000, "{created}: {rejected:?}");
        // At a second each, the rest would outlast the test. Some get the room of requests that are done.
        for _ in created + 1..48_000 {
            created += u64::from(!stream.next::<WatchResponse>().await.unwrap().canceled);
        }
        assert!(created < 46_000, "{created}");
        assert_eq!(member.clients().holders()[0].watchers(), created);
        let mut other = member.connect(3).await.start("Watch/Watch", &watch(0)).await;
        assert!(!other.next::<WatchResponse>().await.unwrap().canceled);
        let before = member.clients().holders()[1].held_bytes();
        let cancel = RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 0 });
        other.send(&WatchRequest { request_union: Some(cancel) });
        assert!(other.next::<WatchResponse>().await.unwrap().canceled);
        assert!(member.clients().holders()[1].held_bytes() < before);
        // The watchers of a large stream are removed in steps, also when it was the last.
        drop((other, stream));
        while !member.metrics().await.lines().any(|line| line == "etcd_debugging_mvcc_watcher_total 0") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
}

#[test]
fn an_unread_event_counts_once_however_many_streams_hold_it() {
    run("shared-events", &[], async |member| {
        let (client, mut streams) = (member.connect(2).await, Vec::new());
        for _ in 0..300 {
            let mut stream = client.start("Watch/Watch", &watch(0)).await;
            stream.next::<WatchResponse>().await.unwrap();
            streams.push(stream);
        }
        member.fill(1).await;
        for mut stream in streams {
            assert_eq!(stream.next::<WatchResponse>().await.unwrap().events.len(), 1);
        }
        // Socket buffers may take an eighth.
        assert!(member.clients().budget().peak_bytes() < BUDGET / 4);
    });
}

#[test]
fn unread_watch_streams_end_without_a_gap_and_starve_no_stream_that_is_read() {
    run("unread-watches", &[], async |member| {
        member.fill(100).await;
        let (client, mut streams) = (member.connect(2).await, Vec::new());
        // The events up to `until` or the end of the stream, which must have no gap.
        let read = async |stream: &mut Rpc, mut next: i64, until: i64| {
            while next < until {
                for event in stream.next::<WatchResponse>().await?.events {
                    assert_eq!(event.kv.unwrap().mod_revision, next);
                    next += 1;
                }
            }
            Ok::<_, String>(())
        };
        for first in 2..62 {
            let mut stream = client.start("Watch/Watch", &watch(first)).await;
            stream.next::<WatchResponse>().await.unwrap();
            streams.push((first, stream));
        }
        member.until(|| member.clients().budget().waiting() > 0).await;
        assert_eq!(client.call::<RangeResponse>("KV/Range", &range("k", "l")).await.unwrap().kvs.len(), 100);
        read(&mut client.start("Watch/Watch", &watch(2)).await, 2, 102).await.unwrap();
        let mut ended = 0;
        for (first, mut stream) in streams {
            if let Err(status) = read(&mut stream, first, first + 4).await {
                assert!(status.contains("refused stream"), "{status}");
                ended += 1;
            }
        }
        assert!(ended > 0 && member.clients().budget().peak_bytes() < BUDGET, "{ended}");
    });
}

#[test]
fn responses_in_socket_buffers_are_counted_and_bounded_and_arrive_whole() {
    run("socket-buffers", &[], async |member| {
        if os::socket::queues(std::os::fd::AsFd::as_fd(&member.socket(2).await)).is_none() {
            return;
        }
        member.fill(5).await;
        let (budget, mut readers) = (member.clients().budget(), Vec::new());
        let body = r#"{"key":"aw==","range_end":"bA=="}"#;
        let request = format!("POST /v3/kv/range HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        for _ in 0..10 {
            let mut reader = member.socket(2).await;
            reader.write_all(request.as_bytes()).await.unwrap();
            reader.read_u8().await.unwrap();
            readers.push(reader);
        }
        member.until(|| budget.socket_bytes() > BUDGET / 64).await;
        assert!(member.metrics().await.contains("oxetcd_memory_budget_bytes"));
        for mut reader in readers {
            assert!(budget.socket_bytes() < BUDGET / 4, "{}", budget.socket_bytes());
            let mut response = String::new();
            reader.read_to_string(&mut response).await.unwrap();
            assert!(response.len() > 1_300_000 && response.trim_end().ends_with(r#""count":"5"}"#));
        }
    });
}

#[test]
fn while_sockets_are_full_a_stalled_grpc_connection_buffers_little_and_others_are_served() {
    run("full-sockets", &[], async |member| {
        let mut socket = member.socket(2).await;
        if os::socket::queues(std::os::fd::AsFd::as_fd(&socket)).is_none() {
            return;
        }
        member.fill(5).await;
        let mut others =
            admission::SocketCharge::new(&member.clients().open(Default::default(), Instant::ZERO));
        others.set(BUDGET / 8);
        let mut builder = h2::client::Builder::new();
        builder.initial_connection_window_size(1 << 30).initial_window_size(1 << 30);
        let (sender, mut connection) = builder.handshake(&mut socket).await.unwrap();
        let mut rpc = Client(sender).start("KV/Range", &range("k", "l")).await;
        let budget = member.clients().budget();
        tokio::select! {
            biased;
            _ = &mut connection => panic!("the connection is closed"),
            () = tokio::task::yield_now() => {}
        }
        let other = member.connect(3).await;
        assert_eq!(other.call::<RangeResponse>("KV/Range", &range("k", "l")).await.unwrap().kvs.len(), 5);
        member.until(|| budget.socket_bytes() - others.bytes() <= 48 << 10).await;
        tokio::select! {
            biased;
            response = rpc.next::<RangeResponse>() => assert_eq!(response.unwrap().kvs.len(), 5),
            never = async { drop(connection.await); std::future::pending().await } => never,
        }
    });
}

#[test]
fn requests_that_no_handler_reads_count_against_the_budget() {
    run("unread-requests", &[], async |member| {
        member.fill(5).await;
        let (client, mut streams) = (member.connect(2).await, Vec::new());
        let padding = PutRequest { key: vec![0; 900_000].into(), ..Default::default() };
        for _ in 0..48 {
            // The handler waits for the client to read these events.
            let mut stream = client.start("Watch/Watch", &watch(1)).await;
            assert!(stream.next::<WatchResponse>().await.unwrap().created);
            if stream.received.is_empty() {
                stream.body.as_mut().unwrap().data().await.unwrap().unwrap();
            }
            streams.push(stream);
        }
        let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
        for stream in &mut streams {
            // The handler may be waiting for a request already.
            stream.send(&WatchRequest { request_union: Some(progress.clone()) });
            stream.send(&padding);
        }
        member.until(|| member.rejections("memory") > 0).await;
    });
}

#[test]
fn large_puts_in_parallel_are_applied_or_rejected_as_told() {
    run("puts", &[], async |member| {
        let (client, mut rpcs) = (member.connect(2).await, Vec::new());
        for number in 0..60 {
            let put = PutRequest {
                key: format!("k{number}").into(),
                value: vec![7; 1 << 20].into(),
                ..Default::default()
            };
            rpcs.push(client.start("KV/Put", &put).await);
        }
        let mut applied = 0;
        for mut rpc in rpcs {
            match rpc.next::<PutResponse>().await {
                Ok(_) => applied += 1,
                Err(status) => assert_eq!(status, TOO_MANY),
            }
        }
        let count = RangeRequest { count_only: true, ..range("k", "l") };
        assert_eq!(client.call::<RangeResponse>("KV/Range", &count).await.unwrap().count, applied);
        assert!(applied > 0 && member.clients().budget().peak_bytes() < BUDGET);
    });
}

#[test]
fn thousands_of_lock_waiters_all_get_their_response() {
    run("locks", &[], async |member| {
        let (client, mut rpcs) = (member.connect(2).await, Vec::new());
        let oldest = RangeRequest { limit: 1, sort_target: 2, sort_order: 1, ..range("lock/", "lock0") };
        for number in 0..2000 {
            let put = PutRequest { key: format!("lock/{number}").into(), ..Default::default() };
            let success =
                [request_op::Request::RequestPut(put), request_op::Request::RequestRange(oldest.clone())];
            let success = success.map(|request| RequestOp { request: Some(request) }).into();
            rpcs.push(client.start("KV/Txn", &TxnRequest { success, ..Default::default() }).await);
        }
        for mut rpc in rpcs {
            assert_eq!(rpc.next::<TxnResponse>().await.unwrap().responses.len(), 2);
        }
    });
}

#[test]
fn a_rate_limit_holds_across_connections_and_spares_renewals() {
    run("rate", &["--client-rate-limits=127.0.0.2=2"], async |member| {
        let other = member.connect(3).await;
        let lease = grant(&other).await.unwrap();
        let limited = loop {
            let limited = member.connect(2).await;
            if let Err(status) = limited.call::<RangeResponse>("KV/Range", &range("k", "")).await {
                assert_eq!((&*status, member.rejections("rate")), (TOO_MANY, 1));
                break limited;
            }
        };
        let code = loop {
            let head = limited.start("Watch/Watch", &watch(0)).await.head.await.unwrap();
            if let Some(code) = head.headers().get("grpc-status") {
                break code.clone();
            }
        };
        assert_eq!(code, "14", "UNAVAILABLE, on which a client resumes its watchers");
        let page = member.metrics().await;
        let is_counted =
            |line: &&str| line.starts_with("grpc_server_handled_total") && line.contains("ResourceExhausted");
        assert!(
            page.lines().filter(is_counted).any(|line| line.contains("\"Range\"") && line.ends_with(" 1"))
        );
        for _ in 0..20 {
            assert_essentials_are_served(&limited, lease).await;
            other.call::<RangeResponse>("KV/Range", &range("k", "")).await.unwrap();
        }
    });
}

#[test]
fn a_flood_of_leases_names_the_limit_and_leaves_some_for_others() {
    run("leases", &["--max-leases=40"], async |member| {
        let greedy = member.connect(2).await;
        for _ in 0..35 {
            grant(&greedy).await.unwrap();
        }
        assert!(grant(&greedy).await.unwrap_err().contains("35 of --max-leases=40"));
        grant(&member.connect(3).await).await.unwrap();
    });
}

#[test]
fn a_stream_that_is_read_in_another_task_gets_its_requests() {
    run("echo", &[], async |member| {
        let mut rpc = member.connect(1).await.open("Own/Echo", "identity").await;
        for number in 0..20 {
            let request = range(&number.to_string(), "");
            rpc.send(&request);
            assert_eq!(rpc.next::<RangeRequest>().await.unwrap(), request);
        }
    });
}

#[test]
fn bad_limits_are_rejected_with_their_remedy() {
    for (flag, remedy) in [
        ("--memory-budget-bytes=512", "set at least 33554432"),
        ("--client-rate-limits=bob=5", "CLIENT is user:NAME"),
    ] {
        let error = Builder::from_flags([flag]).unwrap_err().to_string();
        assert!(error.contains(remedy), "{error}");
    }
}
