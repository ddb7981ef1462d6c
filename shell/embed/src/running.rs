//! The handle of a running member: readiness, serving clients, and the shutdown.

pub(crate) mod assemble;
pub(crate) mod listeners;
pub(crate) mod local;

use crate::configure::descriptors;
use crate::configure::options::Options;
use crate::error::StartError;
use crate::tasks::audit_log::RunningAudit;
use crate::tasks::backup::{Backup, OpenedBackup};
use crate::tasks::corruption::{self};
use crate::tasks::defragment;
use crate::tasks::standby::OpenedStandby;
use crate::tasks::writers::{NetThread, Writers};
use crate::{spans, stateful_set};
use etcdhttp::Site;
use grpc::{Listener, NetPool, Protocols, Server, Services};
use listeners::client_limits;
use local::local;
use net::Draining;
use node::BootInfo;
use os::unwind;
use os::unwind::Scope;
use parking_lot::Mutex;
use server::driver::Ended;
use server::driver::raft_loop::Notice;
use server::shared::LocalMember;
use server::v3rpc;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// The low-level handle of a running member. Threads may share it, so that one waits for the member while another shuts it down.
pub struct Running {
    member: Arc<LocalMember>,
    info: BootInfo,
    notices: Mutex<Receiver<Notice>>,
    ended: Mutex<Option<Ended>>,
    /// All threads and tasks of the member.
    scope: Scope,
    net: NetPool,
    clients: Mutex<Vec<Server>>,
    client_addresses: Vec<SocketAddr>,
    /// Files of unix sockets.
    socket_files: Mutex<Vec<net::SocketFile>>,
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
    options: Options,
    listeners: Vec<Listener>,
    /// The listeners of `--listen-client-http-urls`.
    http_listeners: Vec<Listener>,
    site: Arc<Site>,
    traces: Option<spans::Source>,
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

impl Running {
    /// The member and cluster IDs, and the state of the data directory at boot.
    pub fn info(&self) -> &BootInfo {
        &self.info
    }

    /// The state that the member's threads share: its current view, its request queue and its metrics.
    pub fn member(&self) -> &Arc<LocalMember> {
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
        let Pending { options, site, traces, .. } = pending;
        let limits = client_limits(&options);
        let Options {
            extensions,
            times_calls,
            rejoin,
            root_password,
            corruption_checks,
            defragments_from,
            ..
        } = options;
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
        let net = NetThread::of(&self.net);
        if corruption_checks.at_start && self.info.is_restart {
            net.perform("the corruption check", async |local| {
                os::progress::in_steps(corruption::check_at_start(&local)).await
            })?;
        }
        let writers = Writers {
            member: self.member.clone(),
            info: self.info.clone(),
            net,
            root_password,
            opened: pending.backup,
            backup: self.backup.clone(),
        };
        let start = || {
            pending.standby.map(|standby| standby.start(&self.member)).transpose()?;
            writers.start()
        };
        // This precedes serving, so that `--root-password-file` enables auth before the first request, except on a standby.
        self.scope.catch(start).map_err(StartError::Failed)??;
        let mut servers = Vec::new();
        if !pending.http_listeners.is_empty() {
            // HTTP-only listeners need the gRPC services too, because the gateway calls them.
            let limits = grpc::Limits { protocols: Protocols::HttpOnly, ..limits.clone() };
            servers.push(self.net.serve(pending.http_listeners, limits, services.clone())?);
        }
        servers.push(self.net.serve(pending.listeners, limits, services)?);
        self.net.run_on(0, move || {
            corruption::watch(&local(), corruption_checks);
            unwind::spawn_local(descriptors::watch());
            defragment::at_start(&local(), defragments_from);
        });
        if let Some(rejoin) = rejoin {
            let member = self.member.clone();
            let id = self.info.member;
            self.net.run_on(0, move || {
                unwind::spawn_local(rejoin.promote(member, id));
            });
        }
        for server in &servers {
            self.member.stats.add_connections(server.counters().clone());
        }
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
        if let Some(pod) = pod {
            pod.prepare_to_stop();
        }
        // As in etcd; after a crash the next start replaces them.
        self.remove_socket_files();
        self.close_clients(grace);
        self.member.proposer.push(node::Input::Stop);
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
        if let Some(standby) = &self.member.standby {
            standby.close();
        }
        if let Some(backup) = self.backup.lock().take() {
            backup.finish();
        }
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
