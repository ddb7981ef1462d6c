//! `etcd grpc-proxy start`: a server of etcd's API that asks members.
//!
//! It keeps answers to reads ([`cache`]), shares watches ([`watch`]), and passes everything else on with the token of whoever
//! calls. One thread does it all, so that nothing is locked and every watch can be shared.

mod budget;
mod cache;
mod flags;
mod http;
mod identity;
mod kv;
mod lease;
mod leasing;
mod namespace;
mod pass;
mod register;
mod relay;
mod watch;

pub(crate) use flags::START;

use budget::Budget;
use cache::Cache;
use client::{Client, Credentials};
use grpc::{Code, Context, EndSpan, Limits, Listener, MethodStats, NetPool, Protocols, Services, Status};
use leasing::Leasing;
use namespace::Namespace;
use register::Advertised;
use std::cell::{Cell, RefCell};
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use watch::Upstreams;

/// Bound of a question for the members.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(5);

/// How the proxy behaves.
#[derive(Clone, Debug)]
struct Settings {
    client: client::Config,
    /// Between questions for the members, which are called from then on; zero asks never.
    members_interval: Duration,
    /// For connections to them without gRPC.
    tls: Option<Arc<tls::Client>>,
    namespace: Namespace,
    advertised: Advertised,
    /// Where proxies tell which keys they own; empty if they own none.
    leasing_prefix: String,
    /// Reads of whatever a member has never go back to an older state.
    orders_reads: bool,
    /// Whether the end of every call is a line of the log.
    logs_calls: bool,
    /// Whether clients find profiles of the proxy at `/debug/pprof/`.
    has_profiles: bool,
    /// `None` is no limit.
    budget_bytes: Option<u64>,
    /// Whether that derives from the memory limit.
    has_default_budget: bool,
}

/// What all calls share. It never leaves its thread.
struct Proxy {
    settings: Settings,
    client: Client,
    namespace: Namespace,
    cache: RefCell<Cache>,
    leasing: Option<Leasing>,
    watches: Rc<Upstreams>,
    budget: Rc<Budget>,
    /// The newest revision that was told.
    revision_seen: Cell<i64>,
    /// The counters of the RPCs that clients send.
    methods: RefCell<Vec<Arc<MethodStats>>>,
    /// Requests for `/proxy/metrics` so far.
    scrapes: Cell<u64>,
}

impl Proxy {
    /// A client with the token and the deadline of an RPC.
    fn caller(&self, context: &Context) -> Result<Client, Status> {
        let credentials =
            Some(identity::token(context)).filter(|token| !token.is_empty()).map(Credentials::token);
        let credentials = credentials.transpose().map_err(status)?;
        let timeout = context.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        Ok(self.client.on_behalf(credentials, timeout).with_require_leader(false))
    }

    /// As [`Proxy::caller`], for watches and keep-alives. As in Go's proxy, only these can require a leader.
    fn stream_caller(&self, context: &Context) -> Result<Client, Status> {
        Ok(self.caller(context)?.with_require_leader(identity::requires_leader(context)))
    }

    async fn keep_following_memory_limit(self: Rc<Self>) {
        const INTERVAL: Duration = Duration::from_secs(1);
        let mut limit = os::memory::Limit::default();
        loop {
            if let Some(bytes) = limit.bytes().and_then(|memory| self.budget.follow(memory)) {
                self.cache.borrow_mut().resize(bytes);
                tracing::info!("memory-budget-bytes" = bytes, "the memory limit has changed");
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Calls the members that the cluster has, whichever they are, for ever.
    async fn keep_following_members(self: Rc<Self>) {
        let client = self.client.on_behalf(None, Some(MEMBERS_TIMEOUT));
        loop {
            tokio::time::sleep(self.settings.members_interval).await;
            match client.follow_members().await {
                Ok(None) => {}
                Ok(Some(endpoints)) => tracing::info!(?endpoints, "updated endpoints from the member list"),
                Err(error) => tracing::warn!(%error, "failed to fetch the member list"),
            }
        }
    }
}

/// What a client is told of a call that failed: the words of the server, if it was one.
fn status(error: client::Error) -> Status {
    match error {
        client::Error::Status { code, message } => {
            Status::new(Code::from_number(u32::try_from(i32::from(code)).unwrap_or_default()), message)
        }
        client::Error::DeadlineExceeded => Status::deadline_exceeded(),
        other => Status::new(Code::Unknown, other.to_string()),
    }
}

/// Serves clients on `listeners`, and plain HTTP on `monitoring`, until the process ends.
fn serve(
    settings: Settings,
    limits: Limits,
    listeners: Vec<Listener>,
    monitoring: Vec<Listener>,
) -> Result<std::convert::Infallible, String> {
    let pool = NetPool::start(NonZeroUsize::MIN, "proxy").map_err(|error| error.to_string())?;
    // Fails here for all that could make it fail on the thread.
    Client::new(settings.client.clone()).map_err(|error| error.to_string())?;
    let http_only = Limits { protocols: Protocols::HttpOnly, ..limits };
    pool.serve(listeners, limits, {
        let settings = settings.clone();
        move |_| services(&proxy(&settings))
    })
    .and_then(|_| {
        pool.serve(monitoring, http_only, move |_| {
            let mut services = Services::new();
            let budget = proxy(&settings).budget.clone();
            services.charge_sockets_to(move |peer| grpc::Admission::open(&*budget, peer, None, false));
            answer_http(&mut services, &proxy(&settings), false);
            services
        })
    })
    .map_err(|error| error.to_string())?;
    loop {
        std::thread::park();
    }
}

thread_local! {
    /// The proxy of this thread, which two servers share.
    static PROXY: RefCell<Option<Rc<Proxy>>> = const { RefCell::new(None) };
}

fn proxy(settings: &Settings) -> Rc<Proxy> {
    let make = || {
        let client = Client::new(settings.client.clone()).expect("a client was made of this before");
        let budget = Budget::new(settings.budget_bytes);
        let proxy = Rc::new(Proxy {
            client,
            namespace: settings.namespace.clone(),
            cache: RefCell::new(Cache::within(settings.budget_bytes)),
            leasing: Some(&settings.leasing_prefix)
                .filter(|prefix| !prefix.is_empty())
                .map(|prefix| Leasing::new(&settings.namespace, prefix)),
            watches: Upstreams::new(settings.namespace.clone(), budget.common_account()),
            budget,
            revision_seen: Cell::new(0),
            methods: RefCell::default(),
            scrapes: Cell::new(0),
            settings: settings.clone(),
        });
        if !settings.advertised.prefix.is_empty() {
            tokio::task::spawn_local(proxy.clone().keep_registered());
        }
        if proxy.leasing.is_some() {
            tokio::task::spawn_local(proxy.clone().keep_leasing());
        }
        if settings.has_default_budget {
            tokio::task::spawn_local(proxy.clone().keep_following_memory_limit());
        }
        if !settings.members_interval.is_zero() {
            tokio::task::spawn_local(proxy.clone().keep_following_members());
        }
        proxy
    };
    PROXY.with_borrow_mut(|known| known.get_or_insert_with(make).clone())
}

fn services(proxy: &Rc<Proxy>) -> Services {
    let mut services = Services::new();
    services.admit_with(proxy.budget.clone());
    if proxy.settings.logs_calls {
        services.trace_calls(Rc::new(|path, _| Some(log_at_end(path))));
    }
    kv::register(&mut services, proxy);
    watch::register(&mut services, proxy);
    lease::register(&mut services, proxy);
    register::register(&mut services, proxy);
    pass::register(&mut services, proxy);
    answer_http(&mut services, proxy, proxy.settings.has_profiles);
    proxy.methods.borrow_mut().extend(services.stats().cloned());
    services
}

/// Writes a line when the call of `path`, such as `/etcdserverpb.KV/Put`, has ended. What it said may be secret.
fn log_at_end(path: &str) -> EndSpan {
    let (path, began) = (path.to_owned(), Instant::now());
    Box::new(move |code| {
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        let took = format!("{:?}", began.elapsed());
        tracing::info!("grpc.service" = service, "grpc.method" = method, ?code, took, "call has ended");
    })
}

fn answer_http(services: &mut Services, proxy: &Rc<Proxy>, has_profiles: bool) {
    let proxy = proxy.clone();
    services.http(move |request, _| http::answer(proxy.clone(), request, has_profiles));
}
