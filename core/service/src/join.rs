//! What a member without data checks with its peers before it bootstraps or joins a cluster.

use crate::Clock;
use crate::wait::{all, timeout};
use membership::Member;
use node::Joining;
use node::start::MemberList;
use std::ops::RangeInclusive;
use std::time::Duration;
use types::{ClusterId, MemberId, Version};

/// The DNS record of a new pod appears late. Source: etcd's `ValidateClusterAndAssignIDs`.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);
const RESOLVE_INTERVAL: Duration = Duration::from_secs(1);

/// What the new member is started with.
#[derive(Clone, Copy, Debug)]
pub struct Flags<'a> {
    /// `--name`.
    pub name: &'a str,
    /// `--initial-cluster`: names and peer URLs.
    pub initial_cluster: &'a [(String, Vec<String>)],
    /// `--initial-cluster-token`.
    pub token: &'a str,
}

/// The peers of a member that does not run yet. `None` stands for no usable response.
pub trait Peers: Clock {
    /// The cluster ID and the members, as the peer at `url` knows them.
    fn members(&self, url: &str) -> impl Future<Output = Option<(ClusterId, Vec<Member>)>>;

    /// Whether a downgrade is in progress.
    fn downgrade_is_enabled(&self, url: &str) -> impl Future<Output = Option<bool>>;

    /// Whether the peer at `url` has recorded the removal of `id` from `cluster`.
    fn has_removed(&self, _url: &str, _cluster: ClusterId, _id: MemberId) -> impl Future<Output = bool> {
        std::future::ready(false)
    }

    /// Whether a member without a usable WAL waits at `url` to be added to the cluster.
    fn waits_to_join(&self, _url: &str) -> impl Future<Output = bool> {
        std::future::ready(false)
    }

    /// The cluster version, as `peer` knows it.
    fn cluster_version(&self, peer: &Member) -> impl Future<Output = Option<Version>>;

    /// `url` with an address in place of its host name, or why that does not resolve.
    fn resolve(&self, url: &str) -> impl Future<Output = Result<String, String>>;
}

/// Why a new member must not start, in etcd's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// No peer responds.
    #[error(
        "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs"
    )]
    Unreachable,
    /// `--initial-cluster` does not name the cluster's members.
    #[error("error validating peerURLs {found}: {reason}")]
    Mismatch {
        /// The cluster that responded.
        found: String,
        /// What differs.
        reason: String,
    },
    /// This release cannot serve the cluster version.
    #[error("incompatible with current running cluster")]
    Incompatible {
        /// The peer and the version that it reported; `None` if no peer reported one.
        found: Option<(MemberId, Version)>,
        /// The cluster versions that this member supports.
        supported: RangeInclusive<Version>,
    },
    /// A member with this ID has run before: its data is lost, or elsewhere.
    #[error(
        "member {0} has already been bootstrapped, but has no WAL here; check --data-dir and --wal-dir. If its data is \
         lost, take the other members': start it with --initial-cluster-state=existing, or replace the member (etcdctl \
         member replace, or --auto-rejoin)"
    )]
    Bootstrapped(MemberId),
}

/// The responses of those peers at `urls` that respond within `limit`.
pub async fn ask_for_lists(peers: &impl Peers, urls: Vec<&str>, limit: Duration) -> Vec<MemberList> {
    let responses = all(urls.iter().map(|url| timeout(peers, limit, peers.members(url)))).await;
    let responses = urls.iter().zip(responses).filter_map(|(url, response)| Some((url, response??)));
    responses.map(|(url, (cluster, members))| MemberList::new(url, cluster, members)).collect()
}

/// As [`ask_for_lists`], of the peers that confirm a linearizable read, and so have a quorum. Go etcd 3.4 confirms none.
pub async fn ask_for_confirmed_lists(
    peers: &impl Peers,
    urls: Vec<&str>,
    limit: Duration,
) -> Vec<MemberList> {
    let reads = all(urls.iter().map(|url| timeout(peers, limit, peers.downgrade_is_enabled(url)))).await;
    let confirmed = urls.iter().zip(reads).filter(|(_, read)| read.flatten().is_some());
    ask_for_lists(peers, confirmed.map(|(url, _)| *url).collect(), limit).await
}

/// The place of a member without data in a cluster that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// Its identity.
    pub joining: Joining,
    /// All members, this one included.
    pub members: Vec<Member>,
}

/// Checks `--initial-cluster-state=existing`.
///
/// # Errors
/// [`Rejection`], but never [`Rejection::Bootstrapped`].
pub async fn find_place(peers: &impl Peers, flags: &Flags<'_>) -> Result<Assignment, Rejection> {
    // A peer serves this request with a linearizable read. The requests are concurrent, so unreachable peers cost only
    // one timeout.
    let urls = other_urls(flags);
    let downgrades = all(urls.iter().map(|url| peers.downgrade_is_enabled(url))).await;
    // A lagging peer may still list the member that this one replaces, so ask the peers whose read succeeded first.
    let mut urls: Vec<_> = urls.into_iter().zip(&downgrades).collect();
    urls.sort_by_key(|(_, response)| response.is_none());
    let (mut found, mut rejection) = (None, Rejection::Unreachable);
    for (url, _) in urls {
        let Some((cluster, members)) = peers.members(url).await.filter(|(_, list)| !list.is_empty()) else {
            continue;
        };
        match find_own(peers, flags, &members).await {
            Ok(member) => {
                found = Some((Joining { cluster, member }, members));
                break;
            }
            Err(reason) => {
                if rejection == Rejection::Unreachable {
                    rejection = Rejection::Mismatch { found: shown(cluster, &members), reason };
                }
                found = found
                    .or(find_earlier_run(flags, &members)
                        .map(|member| (Joining { cluster, member }, members)));
            }
        }
    }
    let (joining, members) = found.ok_or(rejection)?;
    let others: Vec<_> = members.iter().filter(|member| member.id != joining.member).cloned().collect();
    check_versions(peers, &others, downgrades.into_iter().flatten().next() == Some(true)).await?;
    Ok(Assignment { joining, members })
}

/// Whether one of `members` is in `--initial-cluster` under its peer URLs, or under names for the same addresses.
pub async fn lists_any(peers: &impl Peers, flags: &Flags<'_>, members: &[Member]) -> bool {
    for member in members {
        if name_of(peers, flags, &member.peer_urls).await.is_ok() {
            return true;
        }
    }
    false
}

/// The peer URLs of the other members, in the order in which etcd asks them.
fn other_urls<'a>(flags: &Flags<'a>) -> Vec<&'a str> {
    let others = flags.initial_cluster.iter().filter(|(name, _)| *name != flags.name);
    let mut urls: Vec<&str> = others.flat_map(|(_, urls)| urls.iter().map(String::as_str)).collect();
    urls.sort_unstable();
    urls
}

fn sorted(mut urls: Vec<String>) -> Vec<String> {
    urls.sort_unstable();
    urls
}

async fn resolved(peers: &impl Peers, urls: &[String]) -> Result<Vec<String>, String> {
    all(urls.iter().map(|url| peers.resolve(url))).await.into_iter().collect::<Result<_, _>>().map(sorted)
}

/// The name that `--initial-cluster` has for `urls`, by text or else by address. The error is that of a failed lookup, if any.
async fn name_of<'a>(
    peers: &impl Peers,
    flags: &Flags<'a>,
    urls: &[String],
) -> Result<&'a str, Option<String>> {
    let texts = sorted(urls.to_vec());
    if let Some((name, _)) = flags.initial_cluster.iter().find(|(_, listed)| sorted(listed.clone()) == texts)
    {
        return Ok(name);
    }
    let (wanted, mut failure) = (resolved(peers, urls).await?, None);
    for (name, listed) in flags.initial_cluster.iter().filter(|(_, listed)| listed.len() == urls.len()) {
        match resolved(peers, listed).await {
            Ok(addresses) if addresses == wanted => return Ok(name),
            outcome => failure = outcome.err().or(failure),
        }
    }
    Err(failure)
}

/// Checks that at least one peer reports a cluster version, and that this release supports every reported one.
async fn check_versions(
    peers: &impl Peers,
    others: &[Member],
    is_downgrading: bool,
) -> Result<(), Rejection> {
    let own = types::ETCD_VERSION.level();
    let supported =
        if is_downgrading { own.one_above()..=own.one_above() } else { Version::new(3, 0, 0)..=own };
    let versions = all(others.iter().map(|member| peers.cluster_version(member))).await;
    let mut has_found_one = false;
    for (member, version) in others.iter().zip(versions) {
        let Some(version) = version else { continue };
        if !supported.contains(&version) {
            return Err(Rejection::Incompatible { found: Some((member.id, version)), supported });
        }
        has_found_one = true;
    }
    if has_found_one { Ok(()) } else { Err(Rejection::Incompatible { found: None, supported }) }
}

/// Finds each member of the cluster in `--initial-cluster` by its peer URLs; returns the identity of this one.
async fn find_own(peers: &impl Peers, flags: &Flags<'_>, members: &[Member]) -> Result<MemberId, String> {
    if members.len() != flags.initial_cluster.len() {
        return Err("member count is unequal".into());
    }
    let (mut own, start) = (None, peers.now());
    let may_retry = || peers.now() - start < RESOLVE_TIMEOUT;
    for member in members {
        let name = loop {
            match name_of(peers, flags, &member.peer_urls).await {
                Ok(name) => break name,
                Err(Some(_)) if may_retry() => peers.sleep(RESOLVE_INTERVAL).await,
                Err(failure) => {
                    let (id, urls, failure) =
                        (member.id, member.peer_urls.join(" "), failure.as_deref().unwrap_or("<nil>"));
                    return Err(format!(
                        "PeerURLs: no match found for existing member ({id}, [{urls}]), last resolver error ({failure})"
                    ));
                }
            }
        };
        if name == flags.name {
            own = Some(member.id);
        }
    }
    own.ok_or_else(|| {
        format!("couldn't find local name {:?} in the initial cluster configuration", flags.name)
    })
}

/// The member that has run under this one's name and peer URLs. Its flags are from its first start, and need not list today's members.
fn find_earlier_run(flags: &Flags<'_>, members: &[Member]) -> Option<MemberId> {
    let (_, urls) = flags.initial_cluster.iter().find(|(name, _)| *name == flags.name)?;
    let is_own = |member: &&Member| {
        member.name == flags.name && sorted(member.peer_urls.clone()) == sorted(urls.clone())
    };
    members.iter().find(is_own).filter(|member| !member.client_urls.is_empty()).map(|member| member.id)
}

/// The cluster as Go prints it.
fn shown(cluster: ClusterId, members: &[Member]) -> String {
    let member = |member: &Member| {
        format!(
            "&{{ID:{} RaftAttributes:{{PeerURLs:[{}] IsLearner:{}}} Attributes:{{Name:{} ClientURLs:[{}]}}}}",
            member.id,
            member.peer_urls.join(" "),
            member.is_learner,
            member.name,
            member.client_urls.join(" ")
        )
    };
    let members: Vec<String> = members.iter().map(member).collect();
    format!("{{ClusterID:{cluster} Members:[{}] RemovedMemberIDs:[]}}", members.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::task::{Context, Poll, Waker};
    use stdx::Instant;

    /// A cluster of which only `b` responds.
    struct Scripted {
        members: Vec<Member>,
        version: Option<Version>,
        is_downgrading: bool,
        seconds: Cell<u64>,
    }

    impl Clock for Scripted {
        fn now(&self) -> Instant {
            Instant::from_nanos(self.seconds.get() * 1_000_000_000)
        }

        async fn sleep(&self, duration: Duration) {
            self.seconds.update(|seconds| seconds + duration.as_secs());
        }
    }

    impl Peers for Scripted {
        async fn members(&self, url: &str) -> Option<(ClusterId, Vec<Member>)> {
            (url == "http://b:1").then(|| (ClusterId(9), self.members.clone()))
        }

        async fn downgrade_is_enabled(&self, _: &str) -> Option<bool> {
            Some(self.is_downgrading)
        }

        async fn cluster_version(&self, _: &Member) -> Option<Version> {
            self.version
        }

        async fn resolve(&self, url: &str) -> Result<String, String> {
            if url.contains("never") || (url.contains("late") && self.seconds.get() < 3) {
                return Err("no such host".into());
            }
            Ok(url.replace("alias", "a").replace("late", "a"))
        }
    }

    fn listed(names: &[&str]) -> Vec<(String, Vec<String>)> {
        names.iter().map(|name| (name.to_string(), vec![format!("http://{name}:1")])).collect()
    }

    fn cluster() -> Scripted {
        let member = |(_, peer_urls): (String, Vec<String>)| Member {
            id: membership::member_id(&peer_urls, "t", None),
            peer_urls,
            ..Member::default()
        };
        let members = listed(&["a", "b", "c"]).into_iter().map(member).collect();
        Scripted {
            members,
            version: Some(Version::new(3, 5, 0)),
            is_downgrading: false,
            seconds: Cell::new(0),
        }
    }

    fn ready<T>(future: impl Future<Output = T>) -> T {
        match std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => output,
            Poll::Pending => panic!("scripted peers respond at once"),
        }
    }

    #[test]
    fn only_a_name_that_does_not_resolve_is_waited_for() {
        for (host, seconds, ending) in
            [("late", 3, "joined"), ("never", 30, "(no such host)"), ("x", 0, "(<nil>)")]
        {
            let (peers, flags) =
                (cluster(), Flags { name: "c", initial_cluster: &listed(&[host, "b", "c"]), token: "" });
            let outcome =
                ready(find_place(&peers, &flags)).map_or_else(|error| error.to_string(), |_| "joined".into());
            assert!(outcome.ends_with(ending), "{outcome}");
            assert_eq!(peers.seconds.get(), seconds, "{host}");
        }
    }

    #[test]
    fn a_member_joins_only_the_cluster_of_its_flags_at_a_version_that_it_serves() {
        let joins = |peers: Scripted, names: &[&str]| {
            let flags = Flags { name: "c", initial_cluster: &listed(names), token: "" };
            ready(find_place(&peers, &flags)).map(|place| (place.joining.member, place.members.len()))
        };
        assert_eq!(joins(cluster(), &["alias", "b", "c"]), Ok((cluster().members[2].id, 3)));
        assert_eq!(joins(cluster(), &["a", "x", "c"]), Err(Rejection::Unreachable));
        for names in [&["b", "c"][..], &["x", "b", "c"]] {
            assert!(matches!(joins(cluster(), names), Err(Rejection::Mismatch { .. })), "{names:?}");
        }
        let next = Some(types::ETCD_VERSION.level().one_above());
        for (version, is_downgrading, is_ok) in
            [(None, false, false), (next, false, false), (next, true, true), (cluster().version, true, false)]
        {
            let joined = joins(Scripted { version, is_downgrading, ..cluster() }, &["a", "b", "c"]);
            assert_eq!(joined.is_ok(), is_ok, "{version:?} {is_downgrading}");
        }
    }
}
