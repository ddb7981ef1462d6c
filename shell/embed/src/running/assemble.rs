//! Boots a member and starts its threads.

use super::listeners::{Listeners, peer_limits, serve_monitoring};
use super::local::{local, open_mailboxes};
use super::{Pending, Running};
use crate::bootstrap::peers::joining;
use crate::configure::options::{Options, V2Api};
use crate::error::StartError;
use crate::tasks::backup::OpenedBackup;
use crate::tasks::standby::OpenedStandby;
use crate::{spans, stateful_set};
use etcdhttp::Site;
use grpc::{Listener, NetPool};
use net::{Mailbox, mailbox};
use node::BootError;
use os::unwind::Scope;
use os::{RealDisk, unwind};
use parking_lot::Mutex;
use server::driver;
use server::driver::Ended;
use server::driver::lifecycle::{self, WorkerSettings};
use server::driver::measured_disk::MeasuredDisk;
use server::driver::peers::{PeerSettings, Peers};
use server::driver::raft_loop::{Driver, Notice};
use server::shared::stats::LogStats;
use server::shared::{LocalMember, Logins, ToNode};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use types::RequestIds;

/// Binds the listeners, boots the member and starts its threads. The inner error is a rejection of the data directory.
pub(crate) fn assemble(
    options: Options,
    joined: Option<joining::JoinInfo>,
) -> Result<Result<Running, BootError>, StartError> {
    let (backup, standby) = open_archives(&options).map_err(StartError::Flags)?;
    let audit = options.audit.as_ref().map(|flags| flags.open(&options.boot)).transpose();
    let audit = audit.map_err(StartError::Flags)?;
    let listeners = Listeners::bind(&options)?;
    let socket_files = listeners.socket_files();
    let log_stats = Arc::new(LogStats::default());
    let disk = Arc::new(MeasuredDisk::new(Arc::new(real_disk(&options)), log_stats.clone()));
    let overload = options.client_limits.start(&options.boot.limits);
    if let Some(file) = &options.rules_file {
        overload.clients.set_rules(file.clients.clone().over(&options.client_limits.rates));
        file.log();
    }
    let links = node::Links {
        offload: Some(overload.offload()),
        standby: standby.as_ref().map(|opened| opened.standby.clone()),
        receipts: audit.as_ref().map(|opened| opened.auditor.clone() as _),
    };
    let runtime =
        match boot_config(&options, joined).and_then(|config| lifecycle::open(config, links, disk.clone())) {
            Ok(runtime) => runtime,
            Err(rejection) => return Ok(Err(rejection)),
        };
    let info = runtime.info().clone();
    let mut member = new_member(&options, &runtime, backup.as_ref())?;
    member.overload = overload;
    member.stats.log = log_stats;
    member.stats.disk = disk.in_flight();
    member.stats.debugging.snapshot_saves = disk.snapshot_saves();
    let audit = audit.map(|audit| audit.start(&mut member, &info)).transpose()?;
    let member = Arc::new(member);
    halt_on_panic(&member);
    let net = start_threads(&options, &member)?;
    let peers = start_peers(&options, &member, disk.clone(), &runtime)?;
    let (notices, received) = channel();
    let mut mailboxes = open_mailboxes(&net, &member, 0);
    mailboxes.extend(open_mailboxes(&peers.pool, &member, net.threads()));
    peers.serve(listeners.peers, peer_limits(), local, etcdhttp::serve_peer)?;
    let spans = options.tracing.clone().map(spans::Exporter::start).transpose()?;
    let driver = Driver {
        config: options.boot.clone(),
        workers: WorkerSettings { disk, compaction_pause: options.compaction_pause },
        hashes: compare_hashes(&net),
        member: member.clone(),
        mailboxes,
        notices,
    };
    let is_fenced = runtime.fence().is_some();
    let thread = driver::wal_thread::spawn(driver, runtime, &peers.pool)?;
    if options.rules_file.is_some() {
        net.run_on(0, || {
            drop(unwind::spawn_local(async { service::quota::count_histories(&*local()).await }))
        });
    }
    let site = site(&options, &member);
    serve_monitoring(&net, listeners.monitoring, &site)?;
    if is_fenced && let Err(error) = await_fence_review(&received) {
        // A panic was printed by its thread.
        let _ = thread.join();
        net.stop();
        socket_files.iter().for_each(net::SocketFile::remove);
        return if let StartError::Boot(error) = error { Ok(Err(error)) } else { Err(error) };
    }
    let data_dir = options.boot.data_dir.clone();
    let enables_v2 = options.v2 == V2Api::V2Store;
    peers.pool.run_on(0, move || crate::tasks::v2_tasks::spawn(local(), &data_dir, enables_v2));
    Ok(Ok(Running {
        pod: Mutex::new(
            options.stateful_set.clone().map(|set| stateful_set::Task::start(set, &member, &net)),
        ),
        member,
        info,
        notices: Mutex::new(received),
        sheds_clients: options.rejoin.is_some(),
        ended: Mutex::new(None),
        scope: Scope::current(),
        net,
        clients: Mutex::default(),
        client_addresses: listeners.clients.iter().filter_map(Listener::tcp_address).collect(),
        socket_files: Mutex::new(socket_files),
        thread: Mutex::new(Some(thread)),
        peers: peers.pool,
        pending: Mutex::new(Some(Pending {
            options,
            listeners: listeners.clients,
            http_listeners: listeners.http_clients,
            site,
            traces: spans.as_ref().map(spans::Exporter::source),
            backup,
            standby,
        })),
        backup: Arc::default(),
        audit,
        spans: Mutex::new(spans),
    }))
}

/// Completes the flags with what this start has found out.
fn boot_config(options: &Options, joined: Option<joining::JoinInfo>) -> Result<node::BootConfig, BootError> {
    let mut entropy = [0; 8];
    os::entropy::fill(&mut entropy)
        .map_err(|error| BootError::Config(format!("cannot get random bytes: {error}")))?;
    let checks = options.corruption_checks;
    Ok(node::BootConfig {
        has_corruption_checks: checks.of_data.is_some() || checks.of_compactions.is_some(),
        reports_applied: tracing::enabled!(tracing::Level::DEBUG),
        is_archived: options.backup.is_some(),
        prefix_rules: options.rules_file.as_ref().map(|file| file.prefixes.clone()),
        joining: joined.as_ref().map(|joined| joined.joining),
        returns_to: joined.map(|joined| joined.members),
        entropy: u64::from_be_bytes(entropy),
        now_ms: os::clock::wall_ms(),
        ..options.boot.clone()
    })
}

/// Makes a panic in the current scope halt the member. The network threads stop by themselves.
fn halt_on_panic(member: &Arc<LocalMember>) {
    let member = Arc::downgrade(member);
    Scope::current().on_panic(move |panic| {
        if let Some(member) = member.upgrade() {
            member.proposer.push(ToNode::ThreadFailed(panic.to_owned()));
        }
    });
}

/// Starts the Raft thread.
fn start_peers(
    options: &Options,
    member: &Arc<LocalMember>,
    disk: Arc<dyn vfs::Disk>,
    runtime: &node::Runtime,
) -> Result<Peers, grpc::Error> {
    // The transport must know these peers before the Raft log names them.
    let unlisted = runtime.unlisted_members().unwrap_or_default().iter().filter(|peer| peer.id != member.id);
    let acquaintances = unlisted.map(|peer| (peer.id, peer.peer_urls.clone())).collect();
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
    let peers = PeerSettings {
        transport,
        hold: options.boot.hold,
        snapshot_bytes_per_second: options.snapshot_bytes_per_second,
        index_file: options.boot.index_file,
        pods: options.stateful_set.as_ref().map(|set| set.pods.clone()),
    };
    Peers::start(peers, member.clone())
}

/// Starts the network threads, and the work that needs neither peers nor clients.
fn start_threads(options: &Options, member: &Arc<LocalMember>) -> Result<NetPool, StartError> {
    let mut limits = options.client_limits.clone();
    let buffer = options.boot.limits;
    let memory_bytes = limits.memory_bytes;
    let resize = Box::new(move |bytes, member: &LocalMember| limits.resize(bytes, member, buffer));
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
    options: &Options,
) -> Result<(Option<OpenedBackup>, Option<OpenedStandby>), String> {
    let boot = &options.boot;
    let backup =
        options.backup.as_ref().map(|flags| flags.open(boot, &options.advertise_peer_urls)).transpose()?;
    let standby = options.standby.as_ref().map(|flags| flags.open(boot)).transpose()?;
    Ok((backup, standby))
}

/// Creates the state that the member's threads share.
fn new_member(
    options: &Options,
    runtime: &node::Runtime,
    backup: Option<&OpenedBackup>,
) -> io::Result<LocalMember> {
    let info = runtime.info();
    let memory = lifecycle::memory(runtime);
    let ids = RequestIds::for_clients(info.member, os::clock::wall_ms());
    let mut key = [0; 32];
    os::entropy::fill(&mut key)?;
    let mut member = LocalMember::new(
        info.member,
        info.cluster,
        options.limits.clone(),
        ids,
        Logins::new(options.logins.clone(), key),
        (memory, os::clock::monotonic),
    );
    member.backup = backup.map(|backup| backup.feed.clone());
    member.backup_target = backup.map(|backup| backup.store.clone());
    member.standby.clone_from(&runtime.links().standby);
    if let Some((standby, node)) = member.standby.as_ref().zip(runtime.member()) {
        standby.published(node);
    }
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

fn site(options: &Options, member: &LocalMember) -> Arc<Site> {
    let mut site = Site::new(options.site.clone());
    match &options.v2 {
        V2Api::V3Store(prefix) => site.serve_v2v3(prefix.clone()),
        V2Api::V2Store => site.serve_v2(member.logins.are_by_certificate()),
        V2Api::Off => {}
    }
    if options.enables_dashboard {
        site.serve_dashboard();
    }
    Arc::new(site)
}
