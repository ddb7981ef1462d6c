//! Watches, keep-alives and limits through oxetcd's proxy, with a client that sees every message.
#![allow(clippy::unwrap_used)]

use super::{LIMIT, start_before};
use crate::session::ask;
use client::{Client, Code, Config, Credentials, Error, Exchange, Raw};
use interop::{Cluster, MemberSlot, Programs, Server};
use prost::Message;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::watch_request::RequestUnion;
use std::ops::RangeInclusive;
use std::process::Command;
use std::time::Instant;

pub(super) const MEMBERS: [&str; 2] = ["etcd", "etcd-3.7"];
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

pub(super) struct Setup {
    pub programs: Programs,
    member: Option<Server>,
    pub proxy: Server,
    pub slot: MemberSlot,
    pub door: MemberSlot,
    /// A client of the member.
    pub direct: Client,
}

impl Setup {
    pub fn start(member: &str, member_flags: &[&str], proxy_flags: &[&str]) -> Option<Self> {
        let programs = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"])?;
        let (slot, door) = (MemberSlot::new("streams-member"), MemberSlot::new("streams-door"));
        let member =
            Some(slot.start(&programs.path(member), &[member_flags, &["--unsafe-no-fsync"]].concat()));
        let proxy = start_before(&programs, "etcd", [&slot, &door], proxy_flags);
        Some(Self { direct: connect(&slot), programs, member, proxy, slot, door })
    }

    pub async fn put(&self, key: &str, bytes: usize) -> i64 {
        self.direct.put(put(key, bytes)).await.unwrap().header.unwrap().revision
    }

    pub fn ctl(&self, line: &str) {
        self.programs.go_etcdctl(&self.slot.endpoint()).ok_line(line);
    }

    /// Waits until a metric of the member or the proxy has this value.
    async fn expect_metric(&self, name: &str, value: u64) {
        self.expect_metric_in(name, value..=value).await;
    }

    pub async fn expect_metric_in(&self, name: &str, expected: RangeInclusive<u64>) {
        let path = if name.starts_with("etcd_grpc_proxy") { "/proxy/metrics" } else { "/metrics" };
        let start = Instant::now();
        loop {
            let page = ask(&self.door.endpoint(), path, "");
            let value = page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
            if value.is_some_and(|value| expected.contains(&value)) {
                return;
            }
            assert!(start.elapsed() < LIMIT, "{name} is {value:?}, not {expected:?}");
            // The connections of the test run on this thread.
            tokio::task::yield_now().await;
        }
    }
}

pub(super) fn connect(to: &MemberSlot) -> Client {
    let (endpoints, call_timeout) = (vec![to.endpoint()], Some(LIMIT));
    let config = Config { endpoints, call_timeout, send_bytes_max: 64 << 20, ..Config::default() };
    Client::new(config).unwrap().with_require_leader(false)
}

pub(super) fn put(key: &str, bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: key.to_owned().into(), value: vec![b'v'; bytes].into(), ..Default::default() }
}

fn raw(message: &impl Message) -> Raw {
    Raw(message.encode_to_vec().into())
}

pub(super) fn key(key: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: key.to_owned().into(), ..Default::default() }
}

pub(super) async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(LIMIT, future).await.expect("the proxy responds")
}

pub(super) struct Stream(Exchange<Raw, Raw>);

impl Stream {
    async fn try_open(client: &Client, first: pb::WatchCreateRequest) -> Result<Self, Error> {
        let first = raw(&pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(first)) });
        in_time(client.forward_exchange("/etcdserverpb.Watch/Watch", first)).await.map(Self)
    }

    pub async fn open(client: &Client, first: pb::WatchCreateRequest) -> Self {
        let mut stream = Self::try_open(client, first).await.unwrap();
        let response = stream.next().await;
        assert!(response.created && !response.canceled, "{response:?}");
        stream
    }

    async fn send(&self, request: RequestUnion) {
        self.0.send(raw(&pb::WatchRequest { request_union: Some(request) })).await;
    }

    async fn create(&mut self, request: pb::WatchCreateRequest) -> pb::WatchResponse {
        self.send(RequestUnion::CreateRequest(request)).await;
        self.next().await
    }

    async fn request_progress(&self) {
        self.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})).await;
    }

    pub async fn try_next(&mut self) -> Result<pb::WatchResponse, Error> {
        Ok(pb::WatchResponse::decode(in_time(self.0.receive()).await?.0).unwrap())
    }

    async fn next(&mut self) -> pb::WatchResponse {
        self.try_next().await.unwrap()
    }

    /// Expects events with exactly these revisions, and nothing in between.
    async fn expect_events(&mut self, expected: impl IntoIterator<Item = i64>) {
        let (expected, mut found): (Vec<_>, _) = (expected.into_iter().collect(), Vec::new());
        while found.len() < expected.len() {
            let response = self.next().await;
            assert!(!response.events.is_empty(), "{response:?} after {found:?}");
            found.extend(revisions(&response));
        }
        assert_eq!(found, expected);
    }

    async fn expect_progress(&mut self, revision: i64) {
        let response = self.next().await;
        assert_eq!((response.watch_id, response.header.unwrap().revision), (-1, revision));
    }

    /// Returns once the member has all watches of the stream.
    pub async fn sync(&mut self, revision: i64) {
        self.request_progress().await;
        self.expect_progress(revision).await;
    }
}

fn revisions(response: &pb::WatchResponse) -> Vec<i64> {
    response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision).collect()
}

#[tokio::test]
async fn one_upstream_stream_carries_a_revision_that_hits_1500_watches() {
    for member in MEMBERS {
        let flags = ["--max-concurrent-streams=100", "--max-txn-ops=2000"];
        let Some(setup) = Setup::start(member, &flags, &["--namespace=ns/"]) else { return };
        let mut stream = Stream::open(&connect(&setup.door), key("0")).await;
        for id in 1..1500 {
            assert_eq!(stream.create(key(&id.to_string())).await.watch_id, id);
        }
        stream.sync(1).await;
        setup.expect_metric("etcd_debugging_mvcc_watch_stream_total", 1).await;
        let op = |id| pb::RequestOp {
            request: Some(pb::request_op::Request::RequestPut(put(&format!("ns/{id}"), 10))),
        };
        let success = (0..1500).map(op).collect();
        setup.direct.txn(pb::TxnRequest { success, ..Default::default() }).await.unwrap();
        stream.request_progress().await;
        let mut ids = Vec::new();
        for _ in 0..1500 {
            let response = stream.next().await;
            assert_eq!(response.events[0].kv.as_ref().unwrap().key, response.watch_id.to_string());
            ids.push(response.watch_id);
        }
        ids.sort_unstable();
        assert!(ids.into_iter().eq(0..1500));
        stream.expect_progress(2).await;
        drop(stream);
        setup.expect_metric("etcd_debugging_mvcc_watch_stream_total", 0).await;
        // Only connections remain; the watches took 1.5 MB.
        setup.expect_metric_in("etcd_grpc_proxy_memory_used_bytes", 0..=128 << 10).await;
    }
}

#[tokio::test]
async fn a_stalled_reader_costs_no_memory_delays_no_other_and_catches_up_before_its_progress_response() {
    for member in MEMBERS {
        let Some(setup) = Setup::start(member, &[], &[]) else { return };
        let client = connect(&setup.door);
        let (mut slow, mut fast) =
            (Stream::open(&client, key("k")).await, Stream::open(&client, key("k")).await);
        let before = setup.proxy.resident_bytes();
        for revision in 2..=129 {
            setup.put("k", 512 << 10).await;
            fast.expect_events([revision]).await;
        }
        let grown = setup.proxy.resident_bytes().saturating_sub(before);
        assert!(grown < 32 << 20, "{grown} bytes for 64 MiB of events");
        slow.request_progress().await;
        fast.sync(129).await;
        let mut found = Vec::new();
        while found.len() < 40 {
            let response = slow.next().await;
            assert!(!response.events.is_empty(), "{response:?} after {found:?}");
            found.extend(revisions(&response));
        }
        let next = found.last().unwrap() + 1;
        assert!(found.into_iter().eq(2..next));
        setup.expect_metric("etcd_grpc_proxy_catch_up_streams", 1).await;
        setup.put("k", 1).await;
        fast.expect_events([130]).await;
        slow.expect_events(next..=130).await;
        slow.expect_progress(130).await;
        setup.expect_metric("etcd_debugging_mvcc_watcher_total", 1).await;
        setup.expect_metric("etcd_grpc_proxy_catch_up_streams", 0).await;
    }
}

#[tokio::test]
async fn a_compaction_cancels_only_the_watch_that_lags_behind_it() {
    for member in MEMBERS {
        let Some(setup) = Setup::start(member, &[], &[]) else { return };
        let client = connect(&setup.door);
        let (mut slow, mut fast) =
            (Stream::open(&client, key("k")).await, Stream::open(&client, key("k")).await);
        slow.create(key("quiet")).await;
        // More than the widest window of the client.
        for revision in 2..=90 {
            setup.put("k", 512 << 10).await;
            fast.expect_events([revision]).await;
        }
        setup.ctl("compact 90");
        slow.request_progress().await;
        let mut found = Vec::new();
        let last = loop {
            match slow.next().await {
                response if response.events.is_empty() => break response,
                response => found.extend(revisions(&response)),
            }
        };
        assert!(found.iter().copied().eq((2..).take(found.len())), "{found:?}");
        assert_eq!((last.watch_id, last.canceled, last.compact_revision), (0, true, 90));
        slow.expect_progress(90).await;
        slow.expect_events([setup.put("quiet", 1).await]).await;
        fast.expect_events([setup.put("k", 1).await]).await;
    }
}

#[tokio::test]
async fn watches_continue_across_a_restart_of_the_member() {
    for member in MEMBERS {
        let Some(mut setup) = Setup::start(member, &[], &[]) else { return };
        let mut stream = Stream::open(&connect(&setup.door), key("a")).await;
        stream.create(key("b")).await;
        stream.expect_events([setup.put("a", 1).await]).await;
        setup.member.take().unwrap().kill();
        stream.request_progress().await;
        setup.member = Some(setup.slot.start(&setup.programs.path(member), &[]));
        stream.expect_progress(2).await;
        setup.direct = connect(&setup.slot);
        for name in ["b", "a"] {
            stream.expect_events([setup.put(name, 1).await]).await;
        }
    }
}

#[tokio::test]
async fn a_keep_alive_stream_continues_across_a_restart_of_the_member() {
    let Some(mut setup) = Setup::start("etcd", &[], &[]) else { return };
    setup.direct.lease_grant(pb::LeaseGrantRequest { id: 7, ttl: 600 }).await.unwrap();
    let (client, renewal) = (connect(&setup.door), |id| raw(&pb::LeaseKeepAliveRequest { id }));
    let stream = in_time(client.forward_exchange(KEEP_ALIVE, renewal(7))).await.unwrap();
    setup.member.take().unwrap().kill();
    stream.send(renewal(8)).await;
    stream.send(renewal(7)).await;
    let mut responses = stream.finish();
    setup.member = Some(setup.slot.start(&setup.programs.path("etcd"), &[]));
    let mut found = Vec::new();
    while let Some(response) = in_time(responses.receive()).await.unwrap() {
        let response = pb::LeaseKeepAliveResponse::decode(response.0).unwrap();
        found.push((response.id, response.ttl));
    }
    assert_eq!(found, [(7, 600), (8, 0), (7, 600)]);
}

#[tokio::test]
async fn ids_options_and_cancellation_work_as_on_a_member() {
    let Some(setup) = Setup::start("etcd-3.7", &[], &[]) else { return };
    let client = connect(&setup.door);
    let _future = Stream::open(&client, pb::WatchCreateRequest { start_revision: 1000, ..key("f") }).await;
    let mut stream = Stream::open(&client, key("other")).await;
    let chosen = pb::WatchCreateRequest { watch_id: 1, prev_kv: true, ..key("k") };
    assert_eq!(stream.create(chosen.clone()).await.watch_id, 1);
    let duplicate = stream.create(chosen).await;
    assert!(duplicate.canceled && duplicate.cancel_reason.contains("duplicate watch ID"), "{duplicate:?}");
    let no_puts = vec![pb::watch_create_request::FilterType::Noput.into()];
    assert_eq!(stream.create(pb::WatchCreateRequest { filters: no_puts, ..key("k") }).await.watch_id, 2);
    // An empty key is the smallest one, not all of them.
    stream.create(pb::WatchCreateRequest { range_end: "a".into(), ..key("") }).await;
    for has_previous in [false, true] {
        setup.put("k", 1).await;
        let response = stream.next().await;
        assert_eq!((response.watch_id, response.events[0].prev_kv.is_some()), (1, has_previous));
    }
    stream.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 1 })).await;
    let response = stream.next().await;
    assert_eq!((response.watch_id, response.canceled), (1, true));
    setup.ctl("del k");
    let response = stream.next().await;
    assert_eq!((response.watch_id, response.events[0].prev_kv.is_some()), (2, false));
    stream.sync(4).await;
    let mut responses = stream.0.finish();
    setup.put("other", 1).await;
    let last = in_time(responses.receive()).await.unwrap().expect("watches outlive the client's side");
    assert_eq!(revisions(&pb::WatchResponse::decode(last.0).unwrap()), [5]);
}

#[tokio::test]
async fn a_large_revision_is_fragmented_only_on_request() {
    for member in MEMBERS {
        let Some(setup) = Setup::start(member, &[], &[]) else { return };
        for number in 0..10 {
            setup.put(&format!("k{number}"), 400 << 10).await;
        }
        let request = pb::WatchCreateRequest { range_end: "l".into(), prev_kv: true, ..key("k") };
        let mut whole = Stream::open(&connect(&setup.door), request.clone()).await;
        let mut cut =
            Stream::open(&connect(&setup.door), pb::WatchCreateRequest { fragment: true, ..request }).await;
        setup.ctl("del k --prefix");
        let expected = whole.next().await;
        assert_eq!((expected.events.len(), expected.fragment), (10, false));
        let mut events = Vec::new();
        while events.len() < 10 {
            let fragment = cut.next().await;
            assert!(fragment.encoded_len() < 1 << 20);
            events.extend(fragment.events);
            assert_eq!(fragment.fragment, events.len() < 10);
        }
        assert!(events == expected.events);
    }
}

#[tokio::test]
async fn a_revoked_permission_cancels_only_the_watch_of_that_user() {
    let Some(setup) = Setup::start("etcd", &["--bcrypt-cost=4"], &[]) else { return };
    let lines = "user add root:p,user grant-role root root,user add guest:p,role add r,\
                 role grant-permission r read k,user grant-role guest r,auth enable";
    setup.ctl("role add root");
    lines.split(',').for_each(|line| setup.ctl(line));
    let login =
        |name: &str| connect(&setup.door).on_behalf(Some(Credentials::password(name, "p")), Some(LIMIT));
    let mut root = Stream::open(&login("root"), key("k")).await;
    let mut guest = Stream::open(&login("guest"), key("k")).await;
    guest.sync(1).await;
    setup.ctl("--user=root:p user revoke-role guest r");
    setup.ctl("--user=root:p put k secret");
    root.expect_events([2]).await;
    for response in [guest.next().await, guest.create(key("k")).await] {
        assert!(response.canceled && response.cancel_reason.ends_with("permission denied"), "{response:?}");
    }
}

#[tokio::test]
async fn reads_from_memory_end_with_the_permission() {
    let Some(setup) = Setup::start("etcd", &["--bcrypt-cost=4"], &["--experimental-leasing-prefix=owned/"])
    else {
        return;
    };
    let read = |key: &'static str, serializable| pb::RangeRequest {
        key: key.into(),
        serializable,
        ..Default::default()
    };
    let anonymous = connect(&setup.door);
    setup.put("k", 1).await;
    in_time(async {
        while setup.direct.range(read("owned/k", false)).await.unwrap().count == 0 {
            anonymous.range(read("k", false)).await.unwrap();
        }
    })
    .await;
    for line in ["user add root:p", "role add r", "role grant-permission r read k", "auth enable"] {
        setup.ctl(line);
    }
    let mut readers = vec![(anonymous.clone(), false), (anonymous.clone(), true)];
    for (name, change) in [("a", "user delete a"), ("b", "user revoke-role b r")] {
        setup.ctl(&format!("--user=root:p user add {name}:p"));
        setup.ctl(&format!("--user=root:p user grant-role {name} r"));
        let user = anonymous.on_behalf(Some(Credentials::password(name, "p")), Some(LIMIT));
        for _ in 0..2 {
            assert_eq!(user.range(read("k", true)).await.unwrap().count, 1);
        }
        setup.ctl(&format!("--user=root:p {change}"));
        readers.push((user, true));
    }
    in_time(async {
        for (reader, serializable) in readers {
            while reader.range(read("k", serializable)).await.is_ok() {
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_repeated_read_is_served_from_the_cache() {
    let Some(setup) = Setup::start("etcd", &[], &[]) else { return };
    let client = connect(&setup.door);
    for number in 0..50 {
        let read =
            pb::RangeRequest { key: number.to_string().into(), serializable: true, ..Default::default() };
        for _ in 0..2 {
            client.range(read.clone()).await.unwrap();
        }
    }
    // A response can expire between two reads.
    setup.expect_metric_in("etcd_mvcc_range_total", 50..=59).await;
}

#[tokio::test]
async fn tokens_keep_alives_and_locks_beyond_the_stream_limit_block_nothing() {
    for member in MEMBERS {
        let Some(setup) = Setup::start(member, &["--max-concurrent-streams=4"], &[]) else { return };
        let client = connect(&setup.door);
        let (mut watches, mut keep_alives, mut locks) = (Vec::new(), Vec::new(), Vec::new());
        for id in 1..=8 {
            // Without auth a member ignores tokens.
            let user = client.on_behalf(Some(Credentials::token(&format!("t.{id}")).unwrap()), Some(LIMIT));
            watches.push(Stream::open(&user, key("k")).await);
            let grant = raw(&pb::LeaseGrantRequest { id, ttl: 600 });
            client.forward("/etcdserverpb.Lease/LeaseGrant", grant).await.unwrap();
            let renewal = raw(&pb::LeaseKeepAliveRequest { id });
            let mut stream = in_time(client.forward_exchange(KEEP_ALIVE, renewal)).await.unwrap();
            let renewed =
                pb::LeaseKeepAliveResponse::decode(in_time(stream.receive()).await.unwrap().0).unwrap();
            assert_eq!((renewed.id, renewed.ttl), (id, 600));
            keep_alives.push(stream);
            let lock = raw(&proto::v3lockpb::LockRequest { name: "lock".into(), lease: id });
            let client = client.clone();
            locks.push(tokio::spawn(async move { client.forward("/v3lockpb.Lock/Lock", lock).await }));
        }
        let waiters =
            pb::RangeRequest { key: "lock/".into(), range_end: "lock0".into(), ..Default::default() };
        in_time(async { while client.range(waiters.clone()).await.unwrap().count < 8 {} }).await;
        let revision = client.put(put("k", 1)).await.unwrap().header.unwrap().revision;
        for stream in &mut watches {
            stream.expect_events([revision]).await;
        }
    }
}

#[tokio::test]
async fn only_streams_that_require_a_leader_fail_without_one() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let (etcd, door) = (programs.path("etcd"), MemberSlot::new("leader-door"));
    let mut cluster = Cluster::start("proxy-leader", &[&etcd, &etcd], &[]);
    let mut command = Command::new(&etcd);
    command.args([
        "grpc-proxy",
        "start",
        "--endpoints",
        &cluster.endpoint(0),
        "--listen-addr",
        &door.endpoint(),
    ]);
    let mut proxy = Server::spawn(command, door.path());
    proxy.wait_for("started gRPC proxy");
    let (lenient, strict) = (connect(&door), connect(&door).with_require_leader(true));
    lenient.put(put("k", 1)).await.unwrap();
    let (mut stays, mut ends) =
        (Stream::open(&lenient, key("k")).await, Stream::open(&strict, key("k")).await);
    cluster.kill(1);
    let read = pb::RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
    let errors = [
        ends.try_next().await.err(),
        Stream::try_open(&strict, key("k")).await.err(),
        in_time(strict.forward_exchange(KEEP_ALIVE, raw(&pb::LeaseKeepAliveRequest { id: 1 }))).await.err(),
    ];
    let no_leader = Error::Status { code: Code::Unavailable, message: "etcdserver: no leader".to_owned() };
    assert_eq!(errors.to_vec(), vec![Some(no_leader); 3]);
    assert_eq!(strict.range(read).await.unwrap().count, 1);
    let mut history = Stream::open(&lenient, pb::WatchCreateRequest { start_revision: 2, ..key("k") }).await;
    history.expect_events([2]).await;
    cluster.run(1, &etcd, &[]);
    lenient.put(put("k", 1)).await.unwrap();
    stays.expect_events([3]).await;
}

#[tokio::test]
async fn max_send_bytes_limits_requests_as_in_go() {
    let Some(setup) = Setup::start("etcd", &["--max-request-bytes=10485760"], &[]) else { return };
    let outcome = async |program, flags: &[&str], bytes| {
        let door = MemberSlot::new("send-door");
        let _proxy = start_before(&setup.programs, program, [&setup.slot, &door], flags);
        connect(&door).put(put("k", bytes)).await.err()
    };
    let raised = ["--max-send-bytes=10485760"];
    for (flags, bytes) in [(&[][..], 3_000_000), (&[], 5_000_000), (&raised, 3_000_000)] {
        assert_eq!(outcome("etcd", flags, bytes).await, outcome("etcd-3.7", flags, bytes).await);
    }
    assert_eq!(outcome("etcd", &raised, 9_000_000).await, None);
}

#[tokio::test]
async fn a_response_above_max_recv_bytes_fails_only_the_rpcs_that_need_it() {
    let Some(setup) = Setup::start("etcd", &[], &["--max-recv-bytes=10000"]) else { return };
    let client = connect(&setup.door);
    let (mut large, mut small) =
        (Stream::open(&client, key("l")).await, Stream::open(&client, key("s")).await);
    small.sync(1).await;
    setup.put("l", 20_000).await;
    let read = client.range(pb::RangeRequest { key: "l".into(), ..Default::default() }).await;
    for error in [large.try_next().await.unwrap_err(), read.unwrap_err()] {
        assert!(
            error.to_string().contains("ResourceExhausted desc = grpc: received message larger"),
            "{error}"
        );
    }
    small.expect_events([setup.put("s", 1).await]).await;
    small.sync(3).await;
}
