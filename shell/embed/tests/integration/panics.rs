//! A panic anywhere in an embedded member stops that member and no other.
//!
//! Panics are planted through what a host supplies: handlers, and a `tracing` subscriber, which runs on every thread.

use client::{Client, Config, WithoutLeader};
use embed::{Builder, Ended, Etcd, StartError};
use grpc::{HttpResponse, Status};
use os::unwind;
use parking_lot::Mutex;
use proto::etcdserverpb::{MemberAddRequest, PutRequest, RangeRequest, WatchCreateRequest};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tracing::{Event, Metadata, span};

/// The next log line with these words panics.
static TRAP: Mutex<Option<&str>> = Mutex::new(None);

struct Trap;

impl tracing::Subscriber for Trap {
    fn event(&self, event: &Event<'_>) {
        let line = format!("{event:?}");
        assert!(TRAP.lock().take_if(|words| line.contains(*words)).is_none(), "planted");
    }
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= tracing::Level::INFO
    }
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// Panics when dropped.
struct Bomb;

impl Drop for Bomb {
    fn drop(&mut self) {
        panic!("planted");
    }
}

async fn faulty_page(request: grpc::HttpRequest) -> HttpResponse {
    let bomb = Bomb;
    match request.uri().query().unwrap() {
        "page" => drop(bomb),
        "task" => drop(unwind::spawn_local(async { drop(bomb) })),
        "cancelled" => unwind::spawn_local(async { drop(bomb) }).abort(),
        "blocking" => drop(unwind::spawn_blocking(|| drop(bomb))),
        name => drop(unwind::spawn_thread(name, || drop(bomb))),
    }
    std::future::pending().await
}

/// A data directory and ports, which stay the same across restarts.
struct MemberSlot {
    data: PathBuf,
    urls: [String; 3],
}

impl MemberSlot {
    fn new(name: &str) -> Self {
        let data =
            PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("panic-{name}-{}", std::process::id()));
        Self { data, urls: [(); 3].map(|()| listen()).map(|(_, url)| url) }
    }

    fn builder(&self) -> Builder {
        let [client, peer, metrics] = &self.urls;
        let flags = [
            format!("--data-dir={}", self.data.display()),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
            format!("--listen-metrics-urls={metrics}"),
        ];
        Builder::from_flags(flags).unwrap().page("/fault", faulty_page).services(|services| {
            services.unary("app.Fault", "Call", |request: PutRequest, _| async {
                tokio::task::yield_now().await;
                drop(Bomb);
                Ok::<_, Status>(request)
            });
        })
    }
}

impl Drop for MemberSlot {
    fn drop(&mut self) {
        let _missing = std::fs::remove_dir_all(&self.data);
    }
}

fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

fn with_client<T>(etcd: &Etcd, work: impl AsyncFnOnce(Client) -> T) -> T {
    let endpoints = vec![etcd.client_addresses()[0].to_string()];
    let client = Client::new(Config { endpoints, ..Config::default() }).unwrap();
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work(client))
}

fn put(etcd: &Etcd) {
    with_client(etcd, async |client| client.put(PutRequest { key: "k".into(), ..Default::default() }).await)
        .unwrap();
}

/// Causes the panic, with a watch and a request in flight.
async fn provoke(case: &str, client: Client, http: &mut TcpStream, learner: &str) {
    let watch = WatchCreateRequest { key: "k".into(), ..Default::default() };
    let _watcher = client.watch(watch, WithoutLeader::Retry).await.unwrap();
    match case {
        "member" | "peer" => {
            *TRAP.lock() = Some(if case == "peer" { "added remote peer" } else { "added member" });
            let request = MemberAddRequest { peer_ur_ls: vec![learner.into()], is_learner: true };
            // The response races with the peer thread.
            assert!(client.member_add(request).await.is_err() || case == "peer");
        }
        "backend" => {
            *TRAP.lock() = Some("starting defragment");
            client.defragment().await.unwrap_err();
        }
        "rpc" => assert!(client.forward("/app.Fault/Call", client::Raw::default()).await.is_err()),
        _ => write!(http, "GET /fault?{case} HTTP/1.1\r\nHost: a\r\n\r\n").unwrap(),
    }
}

fn fails_and_restarts(case: &str, thread: &str) {
    let (_learner, learner_url) = listen();
    let place = MemberSlot::new(case);
    let etcd = place.builder().start().unwrap();
    put(&etcd);
    let mut http = TcpStream::connect(etcd.client_addresses()[0]).unwrap();
    with_client(&etcd, async |client| provoke(case, client, &mut http, &learner_url).await);
    assert_eq!(http.read(&mut [0]).unwrap_or(0), 0, "connections close without the host's help");
    let ended = etcd.wait();
    let is_expected =
        |reason: &str| reason.starts_with(&format!("thread '{thread}")) && reason.ends_with("planted");
    assert!(matches!(&ended, Ended::Failed(reason) if is_expected(reason)), "{case}: {ended:?}");

    // Ports and file locks are free although the old handle lives.
    let restarted = place.builder().start().unwrap();
    assert_eq!(etcd.stop(), ended);
    let request = RangeRequest { key: "k".into(), ..Default::default() };
    assert_eq!(with_client(&restarted, async |client| client.range(request).await).unwrap().count, 1);
    assert_eq!(restarted.stop(), Ended::Stopped);
}

fn fails_to_start() {
    let place = MemberSlot::new("start");
    let fails = |builder: Builder| matches!(builder.start(), Err(StartError::Failed(reason)) if reason.ends_with("planted"));
    for words in ["kvstore restored", "became leader"] {
        *TRAP.lock() = Some(words);
        assert!(fails(place.builder()), "{words}");
    }
    assert!(fails(place.builder().services(|_| drop(Bomb))));
    put(&place.builder().start().unwrap());
}

/// One test, because the subscriber and the hook are global.
#[test]
fn a_panic_on_any_thread_stops_only_its_member() {
    crate::own_process::in_own_process(|| {
        static HOOK_CALLS: AtomicUsize = AtomicUsize::new(0);
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            HOOK_CALLS.fetch_add(1, Ordering::Relaxed);
            print(info);
        }));
        tracing::subscriber::set_global_default(Trap).unwrap();
        let (done, finished) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let place = MemberSlot::new("bystander");
            let bystander = place.builder().start().unwrap();
            for (case, thread) in [
                ("member", "raft-0"),
                ("backend", "backend"),
                ("peer", "raft-0"),
                ("rpc", "net-"),
                ("page", "net-"),
                ("task", "net-"),
                ("cancelled", "net-"),
                ("blocking", "tokio-"),
                ("worker", "worker"),
            ] {
                fails_and_restarts(case, thread);
                assert_eq!(
                    HOOK_CALLS.swap(0, Ordering::Relaxed),
                    1,
                    "{case}: the host's hook sees one panic"
                );
            }
            fails_to_start();
            put(&bystander);
            done.send((bystander.stop(), place)).unwrap();
        });
        assert_eq!(finished.recv_timeout(Duration::from_secs(90)).unwrap().0, Ended::Stopped);
    });
}
