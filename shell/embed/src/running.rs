//! Starting and stopping.

use crate::bootstrap::peers::joining;
use crate::configure::descriptors;
use crate::configure::options::{Address, Options};
use crate::configure::settings::{Settings, V2Api};
use crate::embedded::Extensions;
use crate::stateful_set;
use crate::tasks::audit_log::{OpenedAudit, RunningAudit};
use crate::tasks::backup::{Backup, OpenedBackup};
use crate::tasks::corruption::{self, CorruptionChecks};
use crate::tasks::defragment;
use crate::tasks::standby::OpenedStandby;
use crate::tasks::writers::{NetThread, Writers};
use driver::Ended;
use driver::lifecycle::{self, WorkerSettings};
use driver::measured_disk::MeasuredDisk;
use driver::peers::{PeerSettings, Peers};
use driver::raft_loop::{Driver, Notice};
use etcdhttp::Site;
use grpc::{
    Draining, Listener, Mailbox, NetPool, Protocols, Security, Server, Services, SocketOptions, mailbox,
};
use node::BootInfo;
use node::start::Unbootable;
use os::RealDisk;
use parking_lot::Mutex;
use shared::stats::LogStats;
use shared::{Logins, Member, ToNode};
use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::Duration;
use types::RequestIds;
use unwind::Scope;
use v3rpc::{Local, ToNet};

/// Why a member failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The flags, or the files that they name, are invalid.
    #[error("{0}")]
    Flags(String),
    /// A listener could not be set up.
    #[error("listen tcp {address}: bind: {reason}")]
    Listen {
        /// The address.
        address: String,
        /// The cause. An OS error is worded as in Go.
        reason: String,
    },
    /// Discovery or joining the cluster failed.
    #[error(transparent)]
    Join(#[from] joining::JoinError),
    /// The data directory could not be opened or created.
    #[error(transparent)]
    Boot(#[from] node::BootError),
    /// A thread could not be started, or another system resource was unavailable.
    #[error("cannot start a thread: {0}")]
    Thread(#[from] io::Error),
    /// The network threads could not start or serve a listener.
    #[error(transparent)]
    Net(#[from] grpc::Error),
    /// A fatal error or a panic occurred before the member served clients.
    #[error("{0}")]
    Failed(String),
    /// The member was removed from the cluster.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// The member was shut down before it was ready.
    #[error("server stopped")]
    Stopped,
}

/// The low-level handle of a running member. Threads may share it, so that one waits for the member while another shuts it down.
pub struct Running {
    member: Arc<Member>,
    info: BootInfo,
    notices: Mutex<Receiver<Notice>>,
    ended: Mutex<Option<Ended>>,
    /// All threads and tasks of the member.
    scope: Scope,
    net: NetPool,
    clients: Mutex<Vec<Server>>,
    client_addresses: Vec<SocketAddr>,
    /// Files of unix sockets.
    socket_files: Mutex<Vec<grpc::SocketFile>>,
    /// The WAL thread.
    thread: Mutex<Option<JoinHandle<()>>>,
    peers: NetPool,
    pending: Mutex<Option<Pending>>,
    backup: Arc<Mutex<Option<Backup>>>,
    /// Whether client connections are closed as soon as the member is removed. In Go etcd their writes hang until it exits, a second later.
    sheds_clients: bool,
    /// The task that follows the StatefulSet, with `--stateful-set`.
    pod: Mutex<Option<stateful_set::Task>>,
    audit: Option<RunningAudit>,
    /// The trace exporter. Dropping it flushes the remaining spans.
    spans: Mutex<Option<spans::Exporter>>,
}

/// What is needed to serve clients once the member is ready.
struct Pending {
    listeners: Vec<Listener>,
    /// The listeners of `--listen-client-http-urls`.
    http_listeners: Vec<Listener>,
    limits: grpc::Limits,
    site: Arc<Site>,
    extensions: Extensions,
    times_calls: bool,
    traces: Option<spans::Source>,
    checks: CorruptionChecks,
    defragments_from: u64,
    backup: Option<OpenedBackup>,
    standby: Option<OpenedStandby>,
}

/// Binds the listeners, opens the data directory and starts the threads. To serve clients, call `Running::wait_ready` and then
/// [`Running::serve_clients`].
///
/// # Errors
/// [`StartError`]; the data directory is unchanged if an address is taken or the directory is rejected.
#[allow(clippy::needless_pass_by_value, reason = "a released signature")]
pub fn start(options: Options) -> Result<Running, StartError> {
    crate::bootstrap::starter::start(&options).map_err(|failure| failure.error)
}

/// Makes a panic in the current scope halt the member. The network threads stop by themselves.
fn halt_on_panic(member: &Arc<Member>) {
    let member = Arc::downgrade(member);
    Scope::current().on_panic(move |panic| {
        if let Some(member) = member.upgrade() {
            member.proposer.push(ToNode::BackendFailed(panic.to_owned()));
        }
    });
}

/// Binds the listeners, boots the member and starts its threads. The inner error is a rejection of the data directory.
pub(crate) fn assemble(
    mut options: Options,
    place: Option<joining::JoinInfo>,
) -> Result<Result<Running, Unbootable>, StartError> {
    let (backup, standby) = open_archives(&mut options).map_err(StartError::Flags)?;
    let audit = open_audit_log(&mut options).map_err(StartError::Flags)?;
    let tls = options.security.clients.as_ref();
    let budget = descriptors::Budget::new(os::process::fd_limit());
    let clients = listen(&options.client_addresses, tls, &budget.clients, &options)?;
    let http_clients = listen(&options.client_http_addresses, tls, &budget.clients, &options)?;
    let metrics_tls = tls.map(|tls| Arc::new(tls.for_metrics()));
    let monitoring = listen(&options.monitoring_addresses, metrics_tls.as_ref(), &budget.metrics, &options)?;
    let peer_listeners =
        listen(&options.peer_addresses, options.security.peers.as_ref(), &budget.peers, &options)?;
    let listeners = [&clients, &http_clients, &monitoring, &peer_listeners].into_iter().flatten();
    let socket_files: Vec<_> = listeners.filter_map(Listener::socket_file).collect();
    let log_stats = Arc::new(LogStats::default());
    let disk = Arc::new(MeasuredDisk::new(Arc::new(real_disk(&options)), log_stats.clone()));
    let overload = options.extensions.settings.client_limits.start(&options.boot.limits);
    let runtime = match open(&options, place, disk.clone(), &overload) {
        Ok(runtime) => runtime,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let info = runtime.info().clone();
    let unlisted =
        runtime.unlisted_members().unwrap_or_default().iter().filter(|member| member.id != info.member);
    let acquaintances = unlisted.map(|member| (member.id, member.peer_urls.clone())).collect();
    let mut member = new_member(&options, &runtime, backup.as_ref())?;
    member.overload = overload;
    member.stats.log = log_stats;
    member.stats.disk = disk.in_flight();
    member.stats.debugging.snapshot_saves = disk.snapshot_saves();
    let audit = audit.map(|audit| audit.start(&mut member, &info)).transpose()?;
    let member = Arc::new(member);
    halt_on_panic(&member);
    let net = start_threads(&options, &member)?;
    let peers = start_peers(&options, &member, disk.clone(), acquaintances)?;
    let (notices, received) = channel();
    let mut mailboxes = open_mailboxes(&net, &member, 0);
    mailboxes.extend(open_mailboxes(&peers.pool, &member, net.threads()));
    peers.serve(peer_listeners, peer_limits(), local, etcdhttp::serve_peer)?;
    let limits = client_limits(&options);
    let spans = options.tracing.map(spans::Exporter::start).transpose()?;
    let driver = Driver {
        config: options.boot.clone(),
        workers: WorkerSettings { disk, compaction_pause: options.compaction_pause },
        hashes: compare_hashes(&net),
        member: member.clone(),
        peers: peers.orders,
        mailboxes,
        notices,
    };
    let is_fenced = runtime.fence().is_some();
    let thread = driver::wal_thread::spawn(driver, runtime, &peers.pool)?;
    let site = site(options.site, &options.extensions.settings, &member);
    serve_monitoring(&net, monitoring, &site)?;
    if is_fenced && let Err(error) = await_fence_review(&received) {
        // A panic was printed by its thread.
        let _ = thread.join();
        net.stop();
        socket_files.iter().for_each(grpc::SocketFile::remove);
        return if let StartError::Boot(error) = error {
            Ok(Err(Unbootable::upheld(error)))
        } else {
            Err(error)
        };
    }
    let (data_dir, enables_v2) = (options.boot.data_dir, options.extensions.settings.v2 == V2Api::V2Store);
    peers.pool.run_on(0, move || crate::tasks::v2_tasks::spawn(local(), &data_dir, enables_v2));
    let set = options.extensions.settings.stateful_set.clone();
    Ok(Ok(Running {
        pod: Mutex::new(set.map(|set| stateful_set::Task::start(set, &member, &net))),
        member,
        info,
        notices: Mutex::new(received),
        sheds_clients: options.extensions.settings.rejoin.is_some(),
        ended: Mutex::new(None),
        scope: Scope::current(),
        net,
        clients: Mutex::default(),
        client_addresses: clients.iter().filter_map(Listener::tcp_address).collect(),
        socket_files: Mutex::new(socket_files),
        thread: Mutex::new(Some(thread)),
        peers: peers.pool,
        pending: Mutex::new(Some(Pending {
            listeners: clients,
            http_listeners: http_clients,
            limits,
            site,
            extensions: options.extensions,
            times_calls: options.times_calls,
            traces: spans.as_ref().map(spans::Exporter::source),
            checks: options.corruption_checks,
            defragments_from: options.defragments_from,
            backup,
            standby,
        })),
        backup: Arc::default(),
        audit,
        spans: Mutex::new(spans),
    }))
}

/// Opens the data directory at the start of the process.
fn open(
    options: &Options,
    place: Option<joining::JoinInfo>,
    disk: Arc<dyn vfs::Disk>,
    overload: &service::overload::Overload,
) -> Result<node::Runtime, Unbootable> {
    let config = node::BootConfig {
        joining: place.as_ref().map(|place| place.joining),
        now_ms: os::clock::wall_ms(),
        ..options.boot.clone()
    };
    let mut features = options.extensions.settings.features.clone();
    features.offload = Some(overload.offload());
    features.reports_applied = tracing::enabled!(tracing::Level::DEBUG);
    features.returns_to = place.map(|place| place.members);
    features.runs_wal_turns = true;
    features.is_archived = options.extensions.settings.backup.is_some();
    let mut entropy = [0; 8];
    os::entropy::fill(&mut entropy)
        .map_err(|error| node::BootError::Config(format!("cannot get random bytes: {error}")))?;
    features.entropy = u64::from_be_bytes(entropy);
    let checks = options.corruption_checks;
    features.has_corruption_checks = checks.of_data.is_some() || checks.of_compactions.is_some();
    lifecycle::open(config, features, disk)
}

/// Starts the Raft thread. `acquaintances` are the peers that the transport must know before the Raft log names them.
fn start_peers(
    options: &Options,
    member: &Arc<Member>,
    disk: Arc<dyn vfs::Disk>,
    acquaintances: Vec<(types::MemberId, Vec<String>)>,
) -> Result<Peers, grpc::Error> {
    let transport = rafthttp::Settings {
        identity: rafthttp::Identity {
            own: member.id,
            cluster: member.cluster,
            peer_urls: options.advertise_peer_urls.clone(),
        },
        dialing: options.limits.dialing.clone(),
        timeouts: options.peer_timeouts,
        disk,
        snapshot_dir: options.boot.data_dir.join("member").join("snap"),
        stats: member.stats.peers.clone(),
        acquaintances,
    };
    let settings = &options.extensions.settings;
    let peers = PeerSettings {
        transport,
        hold: options.boot.hold,
        snapshot_bytes_per_second: settings.snapshot_bytes_per_second,
        index_file: settings.features.index_file,
        pods: settings.stateful_set.as_ref().map(|set| set.pods.clone()),
    };
    Peers::start(peers, member.clone())
}

/// Starts the network threads, and the work that needs neither peers nor clients.
fn start_threads(options: &Options, member: &Arc<Member>) -> Result<NetPool, StartError> {
    let (mut limits, buffer) = (options.extensions.settings.client_limits.clone(), options.boot.limits);
    let memory_bytes = limits.memory_bytes;
    let resize = Box::new(move |bytes, member: &Member| limits.resize(bytes, member, buffer));
    driver::heap_thread::spawn(member, memory_bytes, resize)?;
    let net = NetPool::start(options.net_threads, "net")?;
    let checker = crate::tasks::self_check::Checker::new(options, member);
    net.run_on(0, move || drop(unwind::spawn_local(checker.run())));
    Ok(net)
}

fn real_disk(options: &Options) -> RealDisk {
    let disk = if options.never_sync { RealDisk::without_syncs() } else { RealDisk::new() };
    let disk = if options.locks_pages { disk.with_locked_pages() } else { disk };
    disk.with_path_checks().with_unreadable_page_notes()
}

/// Opens the targets of `--backup-url` and `--standby-url`.
pub(crate) fn open_archives(
    options: &mut Options,
) -> Result<(Option<OpenedBackup>, Option<OpenedStandby>), String> {
    let (settings, boot) = (&mut options.extensions.settings, &options.boot);
    let backup =
        settings.backup.as_ref().map(|flags| flags.open(boot, &options.advertise_peer_urls)).transpose()?;
    let standby = settings.standby.as_ref().map(|flags| flags.open(boot)).transpose()?;
    settings.features.standby = standby.as_ref().map(|opened| opened.standby.clone());
    Ok((backup, standby))
}

fn open_audit_log(options: &mut Options) -> Result<Option<OpenedAudit>, String> {
    let settings = &mut options.extensions.settings;
    let Some(flags) = &settings.audit else { return Ok(None) };
    let opened = flags.open(&options.boot)?;
    settings.features.receipts = Some(opened.auditor.clone());
    Ok(Some(opened))
}

/// Creates the state that the member's threads share.
fn new_member(
    options: &Options,
    runtime: &node::Runtime,
    backup: Option<&OpenedBackup>,
) -> io::Result<Member> {
    let (info, memory) = (runtime.info(), lifecycle::memory(runtime));
    let ids = RequestIds::for_clients(info.member, os::clock::wall_ms());
    let mut key = [0; 32];
    os::entropy::fill(&mut key)?;
    let mut member = Member::new(
        info.member,
        info.cluster,
        options.limits.clone(),
        ids,
        Logins::new(options.logins.clone(), key),
        (memory, os::clock::monotonic_ns),
    );
    member.set_standing(node::Standing::Starting);
    member.backup = backup.map(|backup| backup.feed.clone());
    member.backup_target = backup.map(|backup| backup.store.clone());
    member.standby.clone_from(&runtime.features().standby);
    member.standby.iter().zip(runtime.member()).for_each(|(standby, node)| standby.published(node));
    Ok(member)
}

fn await_fence_review(notices: &Receiver<Notice>) -> Result<(), StartError> {
    match notices.recv() {
        Ok(Notice::Fence(outcome)) => Ok(outcome?),
        Ok(Notice::Ended(Ended::Failed(reason))) => Err(StartError::Failed(reason)),
        _ => Err(StartError::Stopped),
    }
}

/// Starts the task that fetches KV hashes for the runtime, on the first network thread, and returns its mailbox.
fn compare_hashes(net: &NetPool) -> Mailbox<node::HashRequest> {
    let (requests, received) = mailbox();
    net.run_on(0, move || drop(unwind::spawn_local(crate::tasks::history::serve(local(), received))));
    requests
}

fn client_limits(options: &Options) -> grpc::Limits {
    let (keepalive_interval, keepalive_timeout) =
        options.keepalive.unwrap_or((NEVER, grpc::Limits::default().keepalive_timeout));
    grpc::Limits {
        keepalive_interval,
        keepalive_timeout,
        protocols: if options.client_http_addresses.is_empty() {
            Protocols::Both
        } else {
            Protocols::GrpcOnly
        },
        message_received_max: options.limits.request_bytes_max + MESSAGE_OVERHEAD_BYTES,
        concurrent_streams_max: options.concurrent_streams_max,
        ping_interval_min: options.ping_interval_min,
        ..grpc::Limits::default()
    }
}

fn site(site: etcdhttp::SiteSettings, settings: &Settings, member: &Member) -> Arc<Site> {
    let mut site = Site::new(site);
    match &settings.v2 {
        V2Api::V3Store(prefix) => site.serve_v2v3(prefix.clone()),
        V2Api::V2Store => site.serve_v2(member.logins.are_by_certificate()),
        V2Api::Off => {}
    }
    if settings.enables_dashboard {
        site.serve_dashboard();
    }
    Arc::new(site)
}

impl Running {
    /// The member and cluster IDs, and the state of the data directory at boot.
    pub fn info(&self) -> &BootInfo {
        &self.info
    }

    /// The state that the member's threads share: its current view, its request queue and its metrics.
    pub fn member(&self) -> &Arc<Member> {
        &self.member
    }

    /// The TCP addresses of the client listeners. Port 0 is replaced by the port that was assigned.
    pub fn client_addresses(&self) -> &[SocketAddr] {
        &self.client_addresses
    }

    /// Blocks until the member has caught up, agrees with its peers' history, has published its attributes and knows the
    /// cluster version. Call it only once.
    ///
    /// # Errors
    /// [`StartError::Failed`], [`StartError::Stopped`] or `StartError::Removed` if the member stops first.
    /// [`Running::wait_ended`] then returns the same reason.
    pub fn wait_ready(&self) -> Result<(), StartError> {
        let notice = self.notices.lock().iter().find(|notice| !matches!(notice, Notice::Leaving));
        let ended = match notice {
            Some(Notice::Ready) => return Ok(()),
            Some(Notice::Ended(ended)) => ended,
            _ => Ended::Failed("the WAL thread exited unexpectedly".into()),
        };
        *self.ended.lock() = Some(ended.clone());
        match ended {
            Ended::Failed(reason) => Err(StartError::Failed(reason)),
            Ended::Stopped => Err(StartError::Stopped),
            Ended::Removed => Err(StartError::Removed),
        }
    }

    /// Runs the initial corruption check if it is enabled, starts the background tasks, and starts serving clients. Later calls do nothing.
    ///
    /// # Errors
    /// [`StartError::Net`]; [`StartError::Failed`] after a failed corruption check or a panic.
    pub fn serve_clients(&self) -> Result<(), StartError> {
        let Some(pending) = self.pending.lock().take() else { return Ok(()) };
        let (site, extensions, times_calls) = (pending.site, pending.extensions, pending.times_calls);
        let (traces, rejoin) = (pending.traces, extensions.settings.rejoin.clone());
        let root_password = extensions.settings.root_password.clone();
        let services = move |_: usize| {
            let local = local();
            let mut services = Services::new();
            if times_calls {
                services.time_calls(&CALL_BOUNDS_NS);
            }
            if let Some(Ok(begin)) = traces.clone().map(spans::Source::begin_span) {
                services.trace_calls(begin);
            }
            v3rpc::register(&mut services, &local);
            extensions.register(&mut services);
            v3rpc::audited::rpcs(&mut services, &local);
            local.member().stats.add_methods(services.stats());
            etcdhttp::serve_clients(&mut services, local, site.clone());
            services
        };
        let (member, info, net) = (self.member.clone(), self.info.clone(), NetThread::of(&self.net));
        if pending.checks.at_start && self.info.is_restart {
            net.perform("the corruption check", async |local| {
                os::progress::in_steps(corruption::check_at_start(&local)).await
            })?;
        }
        let writers =
            Writers { member, info, net, root_password, opened: pending.backup, backup: self.backup.clone() };
        let start = || {
            pending.standby.map(|standby| standby.start(&self.member)).transpose()?;
            writers.start()
        };
        // This precedes serving, so that `--root-password-file` enables auth before the first request, except on a standby.
        self.scope.catch(start).map_err(StartError::Failed)??;
        let mut servers = Vec::new();
        if !pending.http_listeners.is_empty() {
            // HTTP-only listeners need the gRPC services too, because the gateway calls them.
            let limits = grpc::Limits { protocols: Protocols::HttpOnly, ..pending.limits.clone() };
            servers.push(self.net.serve(pending.http_listeners, limits, services.clone())?);
        }
        servers.push(self.net.serve(pending.listeners, pending.limits, services)?);
        self.net.run_on(0, move || {
            corruption::watch(&local(), pending.checks);
            unwind::spawn_local(descriptors::watch());
            defragment::at_start(&local(), pending.defragments_from);
        });
        if let Some(rejoin) = rejoin {
            let (member, id) = (self.member.clone(), self.info.member);
            self.net.run_on(0, move || {
                unwind::spawn_local(rejoin.promote(member, id));
            });
        }
        servers.iter().for_each(|server| self.member.stats.add_connections(server.counters().clone()));
        *self.clients.lock() = servers;
        self.wait_for_net_threads();
        self.scope.failure().map_or(Ok(()), |panic| Err(StartError::Failed(panic)))
    }

    /// Whether [`Running::serve_clients`] was called.
    pub(crate) fn has_served(&self) -> bool {
        self.pending.lock().is_none()
    }

    /// Waits until each network thread has run the commands sent so far, or has exited.
    fn wait_for_net_threads(&self) {
        let (pending, all_dropped) = channel::<()>();
        for (thread, pending) in vec![pending; self.net.threads()].into_iter().enumerate() {
            self.net.run_on(thread, move || drop(pending));
        }
        let _disconnected = all_dropped.recv();
    }

    /// Removes the Unix socket files, but only once: a member that starts later may reuse the paths.
    fn remove_socket_files(&self) {
        self.socket_files.lock().drain(..).for_each(|file| file.remove());
    }

    /// Shuts down gracefully: gives RPCs in flight up to `grace`, then tells the member to close its WAL and backend. Returns
    /// once the client connections are closed; [`Running::wait_ended`] waits for the rest. With `--stateful-set`, it first
    /// completes a scale-down.
    pub fn shut_down(&self, grace: Duration) {
        let pod = self.pod.lock().take();
        pod.into_iter().for_each(stateful_set::Task::prepare_to_stop);
        // As in etcd; after a crash the next start replaces them.
        self.remove_socket_files();
        self.close_clients(grace);
        self.member.proposer.push(ToNode::Stop);
    }

    fn close_clients(&self, grace: Duration) {
        let clients = std::mem::take(&mut *self.clients.lock());
        // Start draining all servers before waiting for any, so that they share one grace period.
        let ending: Vec<Draining> = clients.iter().map(|server| server.shutdown(grace)).collect();
        self.member.v2.watchers().close();
        ending.into_iter().for_each(Draining::wait);
    }

    /// Frees the ports of a member that has stopped, and stops dialing its peers.
    pub(crate) fn disconnect(&self) {
        self.remove_socket_files();
        drop(self.pending.lock().take());
        self.net.stop();
        self.peers.stop();
    }

    /// Blocks until the member has stopped, and returns why. After a panic its ports and file locks are free when this returns.
    /// It may be called repeatedly.
    pub fn wait_ended(&self) -> Ended {
        let mut known = self.ended.lock();
        let mut ended = loop {
            if let Some(ended) = known.take() {
                break ended;
            }
            match self.notices.lock().recv() {
                Ok(Notice::Ended(ended)) => break ended,
                Ok(Notice::Leaving) if self.sheds_clients => self.close_clients(REMOVAL_GRACE),
                Ok(Notice::Ready | Notice::Fence(_) | Notice::Leaving) => {}
                Err(_) => break Ended::Failed("the WAL thread exited unexpectedly".into()),
            }
        };
        if let Some(thread) = self.thread.lock().take() {
            // A panic was printed by its thread.
            let _ = thread.join();
        }
        self.member.standby.iter().for_each(|standby| standby.close());
        self.backup.lock().take().into_iter().for_each(Backup::finish);
        drop(self.spans.lock().take());
        if let Some(panic) = self.scope.failure() {
            self.disconnect();
            ended = Ended::Failed(panic);
        }
        if self.audit.as_ref().is_some_and(|audit| !audit.finish(ended == Ended::Stopped)) {
            // A thread that hangs in the kernel outlives the process, and would keep its ports bound.
            self.disconnect();
        }
        known.insert(ended).clone()
    }
}

thread_local! {
    /// This net thread's access to the member; a pool's threads belong to one member.
    static LOCAL: RefCell<Option<Rc<Local>>> = const { RefCell::new(None) };
}

/// This net thread's access to the member.
pub(crate) fn local() -> Rc<Local> {
    LOCAL.with_borrow(Clone::clone).expect("mailboxes are opened before anything is served")
}

/// Opens a mailbox on each thread of a pool, whose messages go to the thread's [`Local`]; the first one has the number
/// `first` among all threads.
fn open_mailboxes(net: &NetPool, member: &Arc<Member>, first: usize) -> Vec<Mailbox<ToNet>> {
    let open = |thread: usize| {
        let (sender, mut receiver) = mailbox();
        let member = member.clone();
        net.run_on(thread, move || {
            let local = Rc::new(Local::new(member, first + thread));
            LOCAL.set(Some(local.clone()));
            unwind::spawn_local(async move {
                while let Some(batch) = receiver.next_batch().await {
                    batch.into_iter().for_each(|message| local.deliver(message));
                }
            });
        });
        sender
    };
    (0..net.threads()).map(open).collect()
}

/// Binds `addresses`; `tls` is for those with TLS.
fn listen(
    addresses: &[Address],
    tls: Option<&Arc<tls::Server>>,
    limit: &grpc::ConnectionLimit,
    options: &Options,
) -> Result<Vec<Listener>, StartError> {
    bind(addresses, tls, limit, SocketOptions { reuse_port: options.reuse_port })
}

/// [`listen`] for a process that is not a member.
pub(crate) fn bind(
    addresses: &[Address],
    tls: Option<&Arc<tls::Server>>,
    limit: &grpc::ConnectionLimit,
    socket: SocketOptions,
) -> Result<Vec<Listener>, StartError> {
    let mut listeners = Vec::new();
    for address in addresses {
        let has_twin = addresses.contains(&address.twin());
        if has_twin && address.is_tls() {
            continue;
        }
        let (name, listener) = match address {
            Address::Tcp(address) | Address::TcpTls(address) => {
                (address.to_string(), Listener::tcp(*address, socket))
            }
            Address::Unix(path) | Address::UnixTls(path) => {
                (path.display().to_string(), Listener::unix(path))
            }
        };
        let listen = |reason| StartError::Listen { address: name, reason };
        let security = match tls {
            _ if !has_twin && !address.is_tls() => Security::Plain,
            Some(tls) if has_twin => Security::Either(tls.clone()),
            Some(tls) => Security::Tls(tls.clone()),
            None => {
                return Err(listen(
                    "no TLS certificate is configured; set the certificate and key flags".into(),
                ));
            }
        };
        listeners.push(
            listener.map_err(|error| listen(os::words(&error)))?.secured(security).limited(limit.clone()),
        );
    }
    Ok(listeners)
}

/// Serves metrics and health from the start on, so that operators see a member that does not get ready.
fn serve_monitoring(net: &NetPool, listeners: Vec<Listener>, site: &Arc<Site>) -> Result<(), StartError> {
    let site = site.clone();
    net.serve(listeners, http_only(), move |_| {
        let (local, site) = (local(), site.clone());
        let mut services = Services::new();
        let member = local.member().clone();
        services.charge_sockets_to(move |peer| {
            let origin = admission::Origin { address: peer.address, ..admission::Origin::default() };
            member.overload.clients.open(origin, member.now())
        });
        services.http(move |request, _| etcdhttp::handle_monitoring(request, local.clone(), site.clone()));
        services
    })?;
    Ok(())
}

/// Go etcd has a read timeout on the peer port alone.
fn peer_limits() -> grpc::Limits {
    grpc::Limits { first_bytes_timeout: Duration::from_secs(10), ..http_only() }
}

pub(crate) fn http_only() -> grpc::Limits {
    grpc::Limits { protocols: Protocols::HttpOnly, ..grpc::Limits::default() }
}

/// The bucket bounds of the RPC latency histogram, in nanoseconds, as in grpc-go's Prometheus middleware.
static CALL_BOUNDS_NS: [u64; 11] = [
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    500_000_000,
    1_000_000_000,
    2_500_000_000,
    5_000_000_000,
    10_000_000_000,
];

/// How long a removed member drains its clients, so that earlier writes still get their responses.
const REMOVAL_GRACE: Duration = Duration::from_millis(100);
/// Longer than any connection lives.
const NEVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);
/// How much larger than `--max-request-bytes` a gRPC message may be, as in etcd.
const MESSAGE_OVERHEAD_BYTES: usize = 512 << 10;
