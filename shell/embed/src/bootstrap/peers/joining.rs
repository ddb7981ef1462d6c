//! How a new member learns of a cluster that exists already.

use crate::configure::options::Options;
use membership::Member;
use membership::bootstrap::{Status, Waiting};
use node::Joining;
use node::start::MemberList;
use rafthttp::Client;
use service::Clock;
use service::join::{self, Peers, Rejection};
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::runtime::{Builder, LocalOptions};
use types::{ClusterId, MemberId, Version};

/// Why a new member cannot join or bootstrap its cluster. The messages are Go etcd's.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The check against the peers failed, for example because their member list or version does not match.
    #[error(transparent)]
    Rejected(Rejection),
    /// Discovery failed.
    #[error("{0}")]
    Discovery(String),
    /// The async runtime for querying the peers could not be created.
    #[error("cannot query peers: {0}")]
    Runtime(#[from] io::Error),
}

/// What a member without a Raft log has learned of its cluster before it boots.
#[derive(Clone, Debug)]
pub(crate) struct JoinInfo {
    /// The cluster ID and this member's ID.
    pub joining: Joining,
    /// See [`node::BootConfig::returns_to`].
    pub members: Vec<Member>,
}

/// See [`join::find_place`].
pub(crate) fn find_place(options: &Options) -> Result<JoinInfo, JoinError> {
    let (boot, client) = (&options.boot, Client::new(options.limits.dialing.clone()));
    let flags = join::Flags { name: &boot.name, initial_cluster: &boot.initial_cluster, token: &boot.token };
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
    let join::Assignment { joining, members, .. } = runtime
        .block_on(join::find_place(&HttpPeers { client, logs_failures: true }, &flags))
        .map_err(rejected)?;
    Ok(JoinInfo { joining, members })
}

/// See [`service::stateful_set::find_learner`].
pub(crate) async fn as_learner(
    options: &Options,
    urls: &[String],
    fenced: Option<MemberId>,
    known: &[Member],
) -> Option<JoinInfo> {
    let peers = HttpPeers::new(options.limits.dialing.clone());
    let (joining, members) = service::stateful_set::find_learner(&peers, urls, fenced, known).await?;
    tracing::info!("local-member-id" = %joining.member, "rejoining as a learner");
    Some(JoinInfo { joining, members })
}

/// The member lists of the peers that respond at `urls`.
pub(crate) fn member_lists(
    options: &Options,
    urls: &[String],
    timeout: Duration,
) -> Result<Vec<MemberList>, JoinError> {
    if urls.is_empty() {
        return Ok(Vec::new());
    }
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
    Ok(runtime.block_on(async {
        let peers = HttpPeers::new(options.limits.dialing.clone());
        join::ask_for_lists(&peers, urls.iter().map(String::as_str).collect(), timeout).await
    }))
}

/// See [`join::ask_for_confirmed_lists`].
pub(crate) fn confirmed_lists(
    options: &Options,
    urls: Vec<&str>,
    timeout: Duration,
) -> Result<Vec<MemberList>, JoinError> {
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
    let peers = HttpPeers::new(options.limits.dialing.clone());
    Ok(runtime.block_on(join::ask_for_confirmed_lists(&peers, urls, timeout)))
}

/// See [`join::lists_any`].
pub(crate) fn lists_any(options: &Options, members: &[Member]) -> Result<bool, JoinError> {
    let (boot, client) = (&options.boot, Client::new(options.limits.dialing.clone()));
    let initial_cluster = &options.listed;
    let flags = join::Flags { name: &boot.name, initial_cluster, token: &boot.token };
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
    Ok(runtime.block_on(join::lists_any(&HttpPeers { client, logs_failures: false }, &flags, members)))
}

fn rejected(rejection: Rejection) -> JoinError {
    if let Rejection::Incompatible { found: Some((member, version)), supported } = &rejection {
        tracing::warn!(
            "remote-member-id" = %member,
            "remote-member-cluster-version" = %version,
            "minimum-cluster-version-supported" = %supported.start(),
            "maximum-cluster-version-supported" = %supported.end(),
            "cluster version of remote member is not compatible"
        );
    }
    JoinError::Rejected(rejection)
}

/// The peers, over their peer ports.
pub(crate) struct HttpPeers {
    client: Rc<Client>,
    /// False where the peers need not be up yet, as in a new cluster.
    logs_failures: bool,
}

impl HttpPeers {
    pub fn new(dialing: rafthttp::Dialing) -> Self {
        Self { client: Client::new(dialing), logs_failures: false }
    }
}

impl Clock for HttpPeers {
    fn now(&self) -> stdx::Instant {
        os::clock::monotonic()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> {
        tokio::time::sleep(duration)
    }
}

impl Peers for HttpPeers {
    async fn members(&self, url: &str) -> Option<(ClusterId, Vec<Member>)> {
        let response = self.client.members(url).await;
        if let (Err(error), true) = (&response, self.logs_failures) {
            tracing::warn!(address = format!("{url}/members"), %error, "failed to get cluster response");
        }
        response.ok()
    }

    async fn downgrade_is_enabled(&self, url: &str) -> Option<bool> {
        self.client.downgrade_is_enabled(url).await.ok()
    }

    async fn has_removed(&self, url: &str, cluster: ClusterId, id: MemberId) -> bool {
        self.client.has_removed(url, cluster, id).await
    }

    async fn waits_to_join(&self, url: &str) -> bool {
        self.client.status(url).await.is_ok_and(|status| status == Status::Waiting(Waiting::ToRejoin))
    }

    async fn cluster_version(&self, peer: &Member) -> Option<Version> {
        self.client.version(&peer.peer_urls).await.ok()?.etcdcluster.parse().ok()
    }

    async fn resolve(&self, url: &str) -> Result<String, String> {
        let (Some((scheme @ ("http" | "https"), _)), Some(address)) =
            (url.split_once("://"), dial::Address::of_url(url, 0))
        else {
            return Ok(url.to_owned());
        };
        match dial::Resolver::system().resolve(&address).await {
            Ok(found) => Ok(format!("{scheme}://{}", found[0])),
            Err(error) => {
                tracing::warn!(url, host = %address, %error, "failed to resolve URL Host");
                Err(format!("failed to resolve {url:?} ({error})"))
            }
        }
    }
}
