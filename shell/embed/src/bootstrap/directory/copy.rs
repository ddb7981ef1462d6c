//! Keeps a copy of a data directory away from the cluster that it was copied from; see [`membership::copy`].

use crate::bootstrap::directory::removal;
use crate::bootstrap::peers::joining;
use crate::bootstrap::peers::probe::Probe;
use crate::bootstrap::peers::waiting::WaitingServer;
use crate::{Options, StartError};
use futures_util::future::join_all;
use membership::Member;
use membership::copy::{self, Observation, Responder, Verdict};
use os::RealDisk;
use tokio::runtime::{Builder, LocalOptions};
use types::{ClusterId, MemberId};

const LOOKS_LIKE_COPY: &str = "the data directory looks like a copy, because its peer URLs do not lead here, and \
    --initial-cluster names none of its members";
const REMEDY: &str = "to make a cluster of its own from a copy, use etcdutl snapshot restore --skip-hash-check on its \
    member/snap/db; if this is the member itself, correct --initial-advertise-peer-urls or run etcdctl member update";

/// A directory whose member has other peer URLs than this process.
pub(crate) struct Suspect {
    cluster: ClusterId,
    id: MemberId,
    members: Vec<Member>,
    /// The member's peer URLs in the directory.
    recorded: String,
    is_of_other_pod: bool,
    /// Present from the first examination until one clears the directory.
    servers: Option<(Probe, WaitingServer)>,
}

impl Suspect {
    pub fn of(options: &Options, members: Vec<Member>) -> Option<Self> {
        let (disk, boot) = (RealDisk::new(), &options.boot);
        let is_of_other_pod = is_of_other_pod(options, &members);
        if !is_of_other_pod && !copy::is_suspect(&options.advertise_peer_urls, &members) {
            return None;
        }
        // Boot reports an unreadable WAL or a removed member.
        let (cluster, id) = node::recorded::identity(&disk, &boot.data_dir, boot.wal_dir.as_deref())?;
        let recorded = members.iter().find(|member| member.id == id)?.peer_urls.join(",");
        Some(Self { cluster, id, members, recorded, is_of_other_pod, servers: None })
    }

    /// Finds out who responds at the recorded peer URLs.
    pub fn examine(&mut self, options: &Options) -> Result<Verdict, StartError> {
        let servers = match self.servers.take() {
            Some(servers) => servers,
            None => (Probe::start(options)?, WaitingServer::for_probes(options)?),
        };
        let finding = observe(options, &servers.0, (self.cluster, self.id), &self.members)?;
        match finding {
            Verdict::Start => {}
            Verdict::Rejoin => removal::record(&options.boot.data_dir),
            _ => self.servers = Some(servers),
        }
        Ok(finding)
    }

    /// Whether the last examination has shown that the directory is this member's.
    pub fn is_cleared(&self) -> bool {
        self.servers.is_none()
    }

    /// Tells the operator and the probes why the member waits.
    pub fn report_wait(&mut self) {
        let Self { id, recorded, is_of_other_pod, servers: Some((_, probes)), .. } = self else { return };
        if *is_of_other_pod {
            let reason = format!(
                "this volume is that of the member at {recorded}, or a copy of it; give each pod its own volume or a new \
                 one, and keep this one: it may be that member's only copy"
            );
            if probes.set_reason(&reason) {
                tracing::warn!("local-member-id" = %id, "waiting: {reason}");
            }
        } else if probes.set_reason(LOOKS_LIKE_COPY) {
            tracing::warn!(
                "local-member-id" = %id,
                "recorded-peer-urls" = recorded.as_str(),
                remedy = REMEDY,
                "waiting: {LOOKS_LIKE_COPY}"
            );
        }
    }

    pub fn error_of_copy(&self, options: &Options) -> StartError {
        let Self { id, recorded, .. } = self;
        StartError::Failed(format!(
            "data directory {} is a copy: its member {id} is running at {recorded}, and this process advertises {}. \
             Starting would disturb that cluster; {REMEDY}",
            options.boot.data_dir.display(),
            options.advertise_peer_urls.join(",")
        ))
    }

    pub fn error_of_port(&self, options: &Options) -> StartError {
        StartError::Flags(format!(
            "the other members dial this one at the peer URL {}, but it now advertises {}. Scheme and port \
             cannot change in a rollout; undo the change, or make it while the StatefulSet has one replica. \
             If this pod is no longer a member, give it a new volume, and keep this one until you have checked that the \
             cluster has its data",
            self.recorded,
            options.advertise_peer_urls.join(",")
        ))
    }
}

/// Whether the volume belongs to another pod of the StatefulSet. The members would mistake this pod for that one, and a
/// scale-down would remove the wrong member.
fn is_of_other_pod(options: &Options, members: &[Member]) -> bool {
    let (Some(set), boot) = (&options.stateful_set, &options.boot) else { return false };
    let id = node::recorded::member_id(&RealDisk::new(), &boot.data_dir, boot.wal_dir.as_deref());
    let own = members.iter().find(|member| Some(member.id) == id);
    own.and_then(|own| set.pods.ordinal_at(&own.peer_urls)).is_some_and(|ordinal| ordinal != set.pods.own())
}

fn observe(
    options: &Options,
    probe: &Probe,
    (cluster, id): (ClusterId, MemberId),
    members: &[Member],
) -> Result<Verdict, StartError> {
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
    let client = &rafthttp::Client::new(options.limits.dialing.clone());
    let urls_of =
        |is_own| members.iter().filter(move |it| (it.id == id) == is_own).flat_map(|it| &it.peer_urls);
    let list_at = async |url: &String| client.members(url).await.ok().filter(|(found, _)| *found == cluster);
    // The requests run concurrently, so that an address that drops packets costs only one timeout.
    let look_at = async |url: &String| {
        let (_, list) = tokio::join!(client.ping(url, probe.query()), list_at(url));
        let is_original = list.is_some() && !client.is_other_member(url, cluster, id).await;
        (list, is_original)
    };
    let (at_own, originals): (Vec<_>, Vec<_>) =
        runtime.block_on(join_all(urls_of(true).map(look_at))).into_iter().unzip();
    let (mut responder, mut lists) = (Responder::Itself, Vec::new());
    let pods = options.stateful_set.as_ref().map(|set| &set.pods);
    let recorded: Vec<_> = urls_of(true).cloned().collect();
    // The host name of another pod leads here only while DNS has its old address.
    if !probe.was_reached() || pods.is_some_and(|pods| pods.is_other_pod(&recorded)) {
        let at_peers = runtime.block_on(join_all(urls_of(false).map(&list_at)));
        responder = if originals.contains(&true) { Responder::Original } else { Responder::Nobody };
        lists.extend(at_own.into_iter().chain(at_peers).flatten().flat_map(|(_, list)| list));
    }
    let is_recorded_at_pod = pods.map(|pods| pods.ordinal_at(&recorded) == Some(pods.own()));
    let mut is_removed = false;
    if let Some(pods) = pods.filter(|_| is_recorded_at_pod == Some(true)) {
        // Dial the other pods with this pod's scheme and port, which differ from those in the recorded URLs.
        let ordinals =
            members.iter().filter(|it| it.id != id).filter_map(|it| pods.ordinal_at(&it.peer_urls));
        let urls: Vec<_> = ordinals.map(|ordinal| pods.url(ordinal)).collect();
        let at_pods = runtime.block_on(join_all(urls.iter().map(&list_at)));
        lists.extend(at_pods.into_iter().flatten().flat_map(|(_, list)| list));
        let removals = join_all(urls.iter().map(|url| client.has_removed(url, cluster, id)));
        is_removed = runtime.block_on(removals).contains(&true);
    }
    let as_listed = lists.iter().filter(|member| member.id == id);
    let known_to_peers: &Vec<_> = &as_listed.flat_map(|member| member.peer_urls.clone()).collect();
    lists.extend_from_slice(members);
    let is_renamed = members.iter().any(|it| it.id == id && !["", &options.boot.name].contains(&&*it.name));
    let lists_only_strangers = responder == Responder::Nobody
        && copy::describes_a_cluster(options.listed.len(), is_renamed)
        && !joining::lists_any(options, &lists)?;
    let advertised = &options.advertise_peer_urls;
    Ok(copy::judge(Observation {
        advertised,
        known_to_peers,
        responder,
        lists_only_strangers,
        is_recorded_at_pod,
        is_removed,
    }))
}
