//! All other members together.

use observe::log::{Json, Sampler};
use os::unwind;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use http::header::{ALLOW, HeaderValue};
use membership::Cluster;
use membership::address::{Link, is_for_another};
use membership::stateful_set::Pods;
use net::{HttpConnection, HttpRequest, HttpResponse, text_error};
use node::{Input, OutgoingSnapshot};
use prost::Message as _;
use proto::raftpb::{Message, MessageType};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::{LogIndex, MemberId, Term, Version};
use vfs::Disk;

use crate::client::{Client, Dialing};
use crate::frames::Kind;
use crate::headers::{Identity, Sender};
use crate::peer::Peer;
use crate::stats::{OnePeer, PeerStats, PeerTransfers};
use crate::{page_transfer, pipeline, prober, snapshots, streams};

/// What members may have told us that ours has not looked at yet, in KiB.
const INTAKE_KIB: usize = 64 << 10;
/// How long a member that was removed is still told what was meant for it.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);
/// Members that may come before the log names them.
const GUESTS_MAX: usize = 64;

/// The paths of streams begin so.
pub(crate) const STREAMS: &str = "/raft/stream/";

/// Whether a request for `path` is one to a [`Transport`].
pub fn serves(path: &str) -> bool {
    path.starts_with(STREAMS) || matches!(path, "/raft" | "/raft/snapshot" | page_transfer::PATH)
}

/// Where what other members say goes. The permit is held until the member has taken it.
pub type Deliver = Box<dyn Fn(Input, Option<OwnedSemaphorePermit>)>;

/// When a stream between members is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerTimeouts {
    /// The other end has said nothing for so long; it says something every 1.7 seconds at least.
    pub read: Duration,
    /// Its socket has accepted nothing for so long.
    pub write: Duration,
}

impl Default for PeerTimeouts {
    /// Five seconds each, as in etcd.
    fn default() -> Self {
        Self { read: Duration::from_secs(5), write: Duration::from_secs(5) }
    }
}

/// What a transport is made with.
#[derive(Clone)]
pub struct Settings {
    /// This member.
    pub identity: Identity,
    /// How connections to the others are made.
    pub dialing: Dialing,
    /// When streams are given up.
    pub timeouts: PeerTimeouts,
    /// For the databases of snapshots.
    pub disk: Arc<dyn Disk>,
    /// Where those are put.
    pub snapshot_dir: PathBuf,
    /// What is counted about other members.
    pub stats: Arc<PeerStats>,
    /// Members known before the log names them, with their peer URLs.
    pub acquaintances: Vec<(MemberId, Vec<String>)>,
}

/// What the member tells its transport.
#[derive(Debug)]
pub enum ToPeers {
    /// Send these.
    Send(Vec<Message>),
    /// Send this.
    Snapshot(Box<OutgoingSnapshot>),
    /// These are the members now.
    Members(Arc<Cluster>),
}

/// The connections with all other members; lives on one thread, in its runtime.
pub struct Transport {
    pub(crate) settings: Settings,
    client: Rc<Client>,
    deliver: Deliver,
    intake: Arc<Semaphore>,
    peers: RefCell<BTreeMap<MemberId, Rc<Peer>>>,
    cluster: RefCell<Arc<Cluster>>,
    temporaries: Cell<u64>,
    /// Of the responses to snapshots that could not be saved.
    pub(crate) receive_backoff: Cell<node::Backoff>,
    /// See [`page_transfer::PartialFileLock`].
    pub(crate) is_receiving: Arc<std::sync::atomic::AtomicBool>,
    /// When a sender last used the unfinished file.
    pub(crate) received_at: Cell<tokio::time::Instant>,
    pub(crate) snapshot_rate: Cell<u64>,
    pub(crate) index_file: Cell<Option<bolt::IndexPolicy>>,
    /// The highest term that this member has sent a message in.
    pub(crate) term: Cell<u64>,
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").field("peers", &self.peers.borrow().len()).finish_non_exhaustive()
    }
}

impl Transport {
    /// A transport that knows `settings.acquaintances`.
    pub fn new(settings: Settings, deliver: Deliver) -> Rc<Self> {
        let transport = Rc::new(Self {
            client: Client::of_cluster(settings.dialing.clone(), settings.identity.cluster),
            deliver,
            intake: Arc::new(Semaphore::new(INTAKE_KIB)),
            peers: RefCell::default(),
            cluster: RefCell::default(),
            temporaries: Cell::new(0),
            receive_backoff: Cell::default(),
            is_receiving: Arc::default(),
            received_at: Cell::new(tokio::time::Instant::now()),
            snapshot_rate: Cell::new(0),
            index_file: Cell::new(None),
            term: Cell::new(0),
            settings,
        });
        for (id, urls) in &transport.settings.acquaintances {
            transport.add(*id, urls.clone());
        }
        transport
    }

    /// Limits how fast a snapshot for an oxetcd peer is read; 0, the default, is no limit.
    pub fn limit_snapshots(&self, bytes_per_second: u64) {
        self.snapshot_rate.set(bytes_per_second);
    }

    /// Has the verification of a received snapshot write its index file by this policy; by default it writes none.
    pub fn index_snapshots(&self, policy: Option<bolt::IndexPolicy>) {
        self.index_file.set(policy);
    }

    /// Removes an aborted snapshot transfer that no sender resumes. Runs for as long as the transport lives.
    pub fn expire_transfers(self: &Rc<Self>) -> impl Future<Output = ()> + use<> {
        page_transfer::expire(Rc::downgrade(self))
    }

    /// Does what the member asks for.
    pub fn obey(self: &Rc<Self>, order: ToPeers) {
        match order {
            ToPeers::Send(messages) => messages.into_iter().for_each(|message| self.send(message)),
            ToPeers::Snapshot(snapshot) => {
                drop(unwind::spawn_local(snapshots::deliver(self.clone(), snapshot)));
            }
            ToPeers::Members(cluster) => self.set_members(cluster),
        }
    }

    /// Answers a request that [`serves`] is true for.
    pub async fn answer(self: &Rc<Self>, request: HttpRequest, connection: &HttpConnection) -> HttpResponse {
        self.limit_writes(connection);
        let path = request.uri().path();
        let is_stream = path.starts_with(STREAMS);
        let asks_held = path == page_transfer::PATH && request.method() == Method::GET;
        let method = if is_stream || asks_held { Method::GET } else { Method::POST };
        let mut response = if *request.method() != method {
            let mut response = text_error(405, "Method Not Allowed");
            let allowed = if is_stream { "GET" } else { "POST" };
            response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
            response
        } else {
            if crate::addressee::differs(
                request.headers().get(crate::CLUSTER_ID),
                Some(self.identity().cluster),
            ) {
                self.settings.stats.count_foreign_request();
            }
            let checked = self.settings.identity.check(request.headers());
            if let Ok(sender) = &checked
                && let Some(peer) = sender.id.and_then(|id| self.peer(id))
            {
                let release = Some((sender.release, sender.is_go));
                if peer.release.replace(release) != release {
                    self.settings.stats.set_runs_go_etcd(peer.id, sender.is_go);
                    self.warn_of_mix();
                }
            }
            match checked {
                Err((status, text)) => text_error(status, text),
                Ok(sender) if is_stream => streams::answer(self, &request, connection, &sender),
                Ok(_) if asks_held => page_transfer::tell_held(self).await,
                Ok(sender) if path == "/raft" => pipeline::take(self, request, sender).await,
                Ok(sender) => snapshots::take(self, request, sender).await,
            }
        };
        if is_stream {
            self.settings.identity.sign_stream(&mut response);
        } else {
            self.settings.identity.sign(&mut response);
        }
        response
    }

    /// The response to a request that was meant for another member. `pods` are those of `--stateful-set`.
    pub fn reject_misdirected(&self, request: &HttpRequest, pods: Option<&Pods>) -> Option<HttpResponse> {
        let Identity { own, cluster, peer_urls } = self.identity();
        let is_another = |url: &str| {
            // Raft's requests carry the IDs, but a copy of a sole member in another namespace has the same ones.
            pods.is_some_and(|pods| pods.is_other_pod(&[url.to_owned()]))
                || !serves(request.uri().path())
                    && is_for_another(url, *own, peer_urls, self.cluster.borrow().members())
        };
        crate::reject_misdirected(request.headers(), Some(*cluster), is_another)
    }

    pub(crate) fn update_link(&self, id: MemberId, update: impl FnOnce(&mut Link)) {
        self.settings.stats.links().entry(id).and_modify(update);
    }

    /// Applies [`PeerTimeouts::write`] to a connection of the peer port.
    pub fn limit_writes(&self, connection: &HttpConnection) {
        connection.set_write_timeout(self.settings.timeouts.write);
    }

    /// For requests of other kinds to other members.
    pub fn client(&self) -> &Rc<Client> {
        &self.client
    }

    /// Each URL of each peer, including those that only their own requests have made known.
    pub fn peer_urls(&self) -> Vec<(MemberId, String)> {
        let peers = self.peers.borrow();
        peers
            .values()
            .flat_map(|peer| peer.urls.borrow().clone().into_iter().map(|url| (peer.id, url)))
            .collect()
    }

    pub(crate) fn timeouts(&self) -> PeerTimeouts {
        self.settings.timeouts
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.settings.identity
    }

    pub(crate) fn count(&self, id: MemberId, count: impl FnOnce(&OnePeer)) {
        self.settings.stats.count(id, count);
    }

    pub(crate) fn transfers(&self, id: MemberId) -> Option<&PeerTransfers> {
        self.settings.stats.transfers_of(id)
    }

    pub(crate) fn snapshots(&self) -> (Arc<dyn Disk>, PathBuf) {
        (self.settings.disk.clone(), self.settings.snapshot_dir.clone())
    }

    /// The name of a file in the making, which a boot removes.
    pub(crate) fn temporary_name(&self) -> String {
        self.temporaries.set(self.temporaries.get() + 1);
        format!("tmp-received-{}", self.temporaries.get())
    }

    /// The lowest level among the releases that others have named when they called. It may be old: one that was asked for
    /// counts more.
    pub fn lowest_caller(&self) -> Option<Version> {
        self.peers
            .borrow()
            .values()
            .filter_map(|peer| peer.release.get())
            .map(|(release, _)| release.level())
            .min()
    }

    /// Go etcd itself does not refuse it.
    fn warn_of_mix(&self) {
        let releases: Vec<_> = self.peers.borrow().values().filter_map(|peer| peer.release.get()).collect();
        if is_unsafe_mix(&releases) {
            tracing::warn!(
                "Go etcd 3.7 members crash on entries from the 3.5 members of this cluster, unless they run 3.7.4 or \
                 later; stop one of the two"
            );
        }
    }

    pub(crate) fn peer(&self, id: MemberId) -> Option<Rc<Peer>> {
        self.peers.borrow().get(&id).cloned()
    }

    pub(crate) fn is_removed(&self, id: MemberId) -> bool {
        self.cluster.borrow().is_removed(id)
    }

    /// Whether a message is one for us, and what is wrong with it if not.
    pub(crate) fn check(&self, message: &Message) -> Result<(), &'static str> {
        let own = self.settings.identity.own;
        if self.is_removed(MemberId(message.from)) {
            tracing::warn!(
                "local-member-id" = %own,
                "removed-member-id" = %MemberId(message.from),
                "rejected Raft message from removed member"
            );
            Err("cannot process message from removed member")
        } else if message.to != own.0 {
            tracing::warn!(
                "local-member-id" = %own,
                "mismatch-member-id" = %MemberId(message.to),
                "rejected Raft message to mismatch member"
            );
            Err("cannot process message to mismatch member")
        } else {
            Ok(())
        }
    }

    /// Hands a message to the member, when that has looked at enough of those before.
    pub(crate) async fn take(&self, message: Message) {
        if message.r#type == MessageType::MsgApp as i32 {
            self.settings.stats.count_appends(MemberId(message.from), |peer| peer.received.add(1));
        } else if message.r#type == MessageType::MsgAppResp as i32 && !message.reject {
            let entry = (Term(message.term), LogIndex(message.index));
            self.update_link(MemberId(message.from), |link| link.acknowledged = link.acknowledged.max(entry));
        }
        let kib = if message.entries.is_empty() { 0 } else { 1 + message.encoded_len() / 1024 };
        let kib = u32::try_from(kib.min(INTAKE_KIB)).unwrap_or(u32::MAX);
        // The semaphore is never closed.
        let permit = if kib == 0 { None } else { self.intake.clone().acquire_many_owned(kib).await.ok() };
        (self.deliver)(Input::Message(Box::new(message)), permit);
    }

    pub(crate) fn tell(&self, input: Input) {
        (self.deliver)(input, None);
    }

    /// A message was given up before any of it had left.
    pub(crate) fn was_not_sent(&self, message: Message) {
        // Consensus repeats everything else by itself.
        if message.r#type == MessageType::MsgProp as i32 {
            self.tell(Input::Undelivered(Box::new(message)));
        }
    }

    pub(crate) fn unreachable(&self, id: MemberId) {
        self.count(id, |peer| peer.send_failures.add(1));
        self.tell(Input::Unreachable(id));
    }

    /// Another member says that this one is in the cluster no more.
    pub(crate) fn was_removed(&self) {
        self.tell(Input::Removed);
    }

    /// Tells the member who is connected.
    pub(crate) fn tell_connections(&self) {
        let peers = self.peers.borrow();
        let since = |peer: &Rc<Peer>| peer.connected_since().map(|since| (peer.id, since));
        self.tell(Input::Connections(peers.values().filter_map(since).collect()));
    }

    /// Somebody that the log does not name yet has sent something: how to answer is in its request.
    pub(crate) fn meet(self: &Rc<Self>, sender: &Sender) {
        let Some(id) = sender.id.filter(|id| *id != self.settings.identity.own) else { return };
        let is_known = self.peers.borrow().contains_key(&id) || self.is_removed(id);
        if !is_known && !sender.peer_urls.is_empty() && self.peers.borrow().len() < GUESTS_MAX {
            self.add(id, sender.peer_urls.clone());
        }
    }

    fn send(&self, message: Message) {
        let to = MemberId(message.to);
        // A pre-vote names a term that may never begin.
        if !matches!(message.r#type(), MessageType::MsgPreVote | MessageType::MsgPreVoteResp) {
            self.term.set(self.term.get().max(message.term));
        }
        // Whoever was removed a moment ago may still be addressed.
        let Some(peer) = self.peer(to) else { return };
        if message.r#type == MessageType::MsgApp as i32 {
            self.settings.stats.count_appends(to, |peer| peer.sent.add(1));
        }
        let refused = match peer.outbox(&message) {
            Some(outbox) => outbox.push(message),
            None => peer.pipeline.push(message),
        };
        if let Some(message) = refused {
            static DROPPED: Sampler = Sampler::new();
            if DROPPED.admits() {
                tracing::warn!(
                    "message-type" = message.r#type().as_str_name(),
                    "local-member-id" = %self.settings.identity.own,
                    from = %MemberId(message.from),
                    "remote-peer-id" = %to,
                    "remote-peer-name" = peer.outbox(&message).map_or("pipeline", |it| it.kind.log_name()),
                    "remote-peer-active" = peer.is_connected(),
                    "dropped internal Raft message since sending buffer is full"
                );
            }
            self.unreachable(to);
            self.was_not_sent(message);
        }
    }

    fn set_members(self: &Rc<Self>, cluster: Arc<Cluster>) {
        let own = self.settings.identity.own;
        for member in cluster.members().filter(|member| member.id != own) {
            match self.peer(member.id) {
                Some(peer) => {
                    if peer.set_urls(&member.peer_urls) {
                        tracing::info!(
                            "local-member-id" = %own,
                            "updated-remote-peer-id" = %member.id,
                            "updated-remote-peer-urls" = Json::strings(&member.peer_urls).value(),
                            "updated remote peer"
                        );
                    }
                }
                None => self.add(member.id, member.peer_urls.clone()),
            }
        }
        // A member that has just joined knows others before its log does.
        let is_there = cluster.member(own).is_some();
        let is_gone = |id: MemberId| cluster.is_removed(id) || (is_there && cluster.member(id).is_none());
        let gone: Vec<MemberId> = self.peers.borrow().keys().copied().filter(|id| is_gone(*id)).collect();
        for id in gone {
            self.settings.stats.links().remove(&id);
            if let Some(peer) = self.peers.borrow_mut().remove(&id) {
                tracing::info!(
                    "local-member-id" = %own,
                    "removed-remote-peer-id" = %id,
                    "removed remote peer"
                );
                // It may not know yet that its removal is committed; that is on its way.
                unwind::spawn_local(async move {
                    tokio::time::sleep(REMOVAL_GRACE).await;
                    peer.end();
                });
            }
        }
        *self.cluster.borrow_mut() = cluster;
        // A member that began anew on a snapshot knows of no connection.
        self.tell_connections();
    }

    fn add(self: &Rc<Self>, id: MemberId, urls: Vec<String>) {
        tracing::info!(
            "local-member-id" = %self.settings.identity.own,
            "remote-peer-id" = %id,
            "remote-peer-urls" = Json::strings(&urls).value(),
            "added remote peer"
        );
        let peer = Peer::new(id, urls);
        self.settings.stats.links().insert(id, Link::default());
        let tasks = [
            unwind::spawn_local(streams::listen(self.clone(), peer.clone(), Kind::App)),
            unwind::spawn_local(streams::listen(self.clone(), peer.clone(), Kind::Message)),
            unwind::spawn_local(pipeline::run(self.clone(), peer.clone())),
            unwind::spawn_local(prober::run(self.clone(), peer.clone())),
        ];
        *peer.tasks.borrow_mut() = tasks.iter().map(tokio::task::JoinHandle::abort_handle).collect();
        self.peers.borrow_mut().insert(id, peer);
    }
}

/// Whether members of these releases, each with whether it is of Go etcd, must not run side by side. Ours read what either
/// writes.
fn is_unsafe_mix(releases: &[(Version, bool)]) -> bool {
    let has_old = releases.iter().any(|(release, _)| release.level() <= Version::new(3, 5, 0));
    has_old && releases.iter().any(|(release, is_go)| *is_go && release.level() >= Version::new(3, 7, 0))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use types::ClusterId;
    use vfs::mem::MemDisk;

    #[test]
    fn go_etcd_3_7_does_not_run_beside_3_5() {
        let [old, middle, new] = [5, 6, 7].map(|minor| Version::new(3, minor, 1));
        assert!(is_unsafe_mix(&[(old, true), (new, true)]));
        assert!(!is_unsafe_mix(&[(old, true), (new, false)]), "ours read both");
        assert!(
            !is_unsafe_mix(&[(old, true), (middle, true)]) && !is_unsafe_mix(&[(middle, true), (new, true)])
        );
    }

    /// One that knows a member at `urls`, and what it tells its own.
    pub(crate) fn transport_to(urls: Vec<String>) -> (Rc<Transport>, Rc<RefCell<Vec<Input>>>) {
        let settings = Settings {
            identity: Identity { own: MemberId(1), cluster: ClusterId(9), peer_urls: Vec::new() },
            dialing: Dialing { timeout: Duration::from_secs(1), source: None, tls: None },
            timeouts: PeerTimeouts::default(),
            disk: Arc::new(MemDisk::new()),
            snapshot_dir: PathBuf::from("/snap"),
            acquaintances: vec![(MemberId(2), urls)],
            stats: Arc::default(),
        };
        let told: Rc<RefCell<Vec<Input>>> = Rc::default();
        let inputs = told.clone();
        (Transport::new(settings, Box::new(move |input, _| inputs.borrow_mut().push(input))), told)
    }

    #[tokio::test]
    async fn a_process_has_ended_when_nothing_listens_and_no_stream_is_left() {
        tokio::task::LocalSet::new()
            .run_until(async {
                // Bound and not listening, so that nobody else takes it.
                let deserted = tokio::net::TcpSocket::new_v4().unwrap();
                deserted.bind("127.0.0.1:0".parse().unwrap()).unwrap();
                let url = format!("http://{}", deserted.local_addr().unwrap());
                let (transport, told) = transport_to(vec![url]);
                let peer = transport.peer(MemberId(2)).expect("it is an acquaintance");
                peer.stream_begins(stdx::Instant::from_nanos(7));
                tokio::time::sleep(Duration::from_millis(250)).await;
                assert!(told.borrow().is_empty(), "a stream stands");
                peer.stream_ends();
                while told.borrow().is_empty() {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                assert!(matches!(told.borrow()[0], Input::Gone(MemberId(2))));
            })
            .await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_that_calls_is_called_at_once() {
        tokio::task::LocalSet::new()
            .run_until(async {
                let starting = tokio::net::TcpSocket::new_v4().unwrap();
                starting.bind("127.0.0.1:0".parse().unwrap()).unwrap();
                let url = format!("http://{}", starting.local_addr().unwrap());
                // The clock of the runtime stands still as long as this waits, so no pause ends.
                let (start, started) = std::sync::mpsc::channel::<std::net::TcpListener>();
                let is_called = unwind::spawn_blocking(move || {
                    let listener = started.recv().unwrap();
                    let begin = std::time::Instant::now();
                    while listener.accept().is_err() && begin.elapsed() < Duration::from_secs(5) {
                        std::thread::sleep(Duration::from_millis(1));
                    }
                    begin.elapsed() < Duration::from_secs(5)
                });
                let (transport, told) = transport_to(vec![url]);
                while told.borrow().is_empty() {
                    tokio::task::yield_now().await;
                }
                start.send(starting.listen(8).unwrap().into_std().unwrap()).unwrap();
                transport.peer(MemberId(2)).expect("it is an acquaintance").has_called.notify_waiters();
                assert!(is_called.await.unwrap());
            })
            .await;
    }

    #[tokio::test]
    async fn a_member_that_begins_anew_is_told_who_is_connected() {
        tokio::task::LocalSet::new()
            .run_until(async {
                let (transport, told) = transport_to(Vec::new());
                transport.peer(MemberId(2)).expect("it is an acquaintance").stream_begins(stdx::Instant::from_nanos(7));
                transport.obey(ToPeers::Members(Arc::default()));
                let told = told.borrow();
                assert!(
                    matches!(&told[..], [Input::Connections(now)] if now[..] == [(MemberId(2), stdx::Instant::from_nanos(7))]),
                    "{told:?}"
                );
            })
            .await;
    }
}
