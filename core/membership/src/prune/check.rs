//! `member prune --check`: whether a cluster consists of exactly the listed members, all of them healthy voters.

use crate::InitialCluster;
use crate::replace::shares_url;
use proto::etcdserverpb::{Member, MemberListResponse, ResponseHeader, StatusResponse};
use std::collections::BTreeSet;
use types::{ServerError, StatusAlarm};

/// What the requests to one URL have shown.
#[derive(Clone, Debug, Default)]
pub struct Probe {
    /// A given endpoint, or a client URL of a member.
    pub url: String,
    /// Whether a server responded, if only with a denial.
    pub has_responded: bool,
    /// The response to Status.
    pub status: Option<StatusResponse>,
    /// The response to a linearizable MemberList, which proves that the member has a leader and a quorum.
    pub list: Option<MemberListResponse>,
    /// Whether the caller gave credentials although auth is disabled.
    pub has_unused_credentials: bool,
    /// The error, if the credentials are missing, wrong, or without the root role.
    pub denial: Option<String>,
    /// Any other error.
    pub error: Option<String>,
}

impl Probe {
    /// Who responded. Behind a load balancer, each request may have reached another member.
    fn header(&self) -> Option<ResponseHeader> {
        self.list.as_ref().and_then(|list| list.header).or_else(|| self.status.as_ref()?.header)
    }

    fn failure(&self) -> &str {
        self.denial.as_ref().or(self.error.as_ref()).map_or("no response", String::as_str)
    }
}

/// One way in which the cluster is not as listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// What differs, and the remedy. It quotes the servers, so it may contain control characters.
    pub text: String,
    /// Whether it may pass without the operator.
    pub is_transient: bool,
}

fn lasting(text: String) -> Difference {
    Difference { text, is_transient: false }
}

fn transient(text: String) -> Difference {
    Difference { text, is_transient: true }
}

/// All differences between `keep` and what `probes` show. They must cover the endpoints and every listed client URL.
pub fn differences(keep: &InitialCluster, probes: &[Probe]) -> Vec<Difference> {
    let Some(list) = closest_list(keep, probes) else { return without_list(probes) };
    let cluster = list.header.unwrap_or_default().cluster_id;
    let (own, others): (Vec<_>, Vec<_>) =
        probes.iter().partition(|probe| probe.header().is_some_and(|header| header.cluster_id == cluster));

    let mut found = Vec::from_iter(access(&own));
    let (pairs, surplus) = pair(keep, &list.members);
    for (name, urls, member) in pairs {
        let Some(member) = member else {
            found.push(lasting(format!(
                "no member has the name or a peer URL of {name}; add it to the cluster, or take it out of --keep"
            )));
            continue;
        };
        found.extend(identity(name, urls, member));
        found.extend(health(member, cluster, probes));
    }
    found.extend(surplus.into_iter().map(|member| {
        lasting(format!(
            "{} at {} is not in --keep; list it, or run `etcdctl member remove {:x}`",
            label(member),
            member.peer_ur_ls.join(","),
            member.id
        ))
    }));
    found.extend(alarms(&own));
    found.extend(own.iter().filter_map(|probe| split(probe, list)));
    found.extend(others.iter().filter_map(|probe| outsider(probe, cluster)));
    found
}

/// If the endpoints are in several clusters, the one with the most members of `keep` is compared; the first of equals.
fn closest_list<'a>(keep: &InitialCluster, probes: &'a [Probe]) -> Option<&'a MemberListResponse> {
    let missing = |list: &&MemberListResponse| super::unmatched(keep, &list.members).len();
    probes.iter().filter_map(|probe| probe.list.as_ref()).min_by_key(missing)
}

fn without_list(probes: &[Probe]) -> Vec<Difference> {
    if let Some(denial) = access(&Vec::from_iter(probes)) {
        return vec![denial];
    }
    let failures = Vec::from_iter(probes.iter().map(|probe| format!("{}: {}", probe.url, probe.failure())));
    vec![transient(format!(
        "no endpoint listed the members ({}); check --endpoints and the TLS flags, and that a quorum is running",
        failures.join("; ")
    ))]
}

/// The members of a cluster share their users, so one report is enough.
fn access(probes: &[&Probe]) -> Option<Difference> {
    if let Some(denial) = probes.iter().find_map(|probe| probe.denial.as_ref()) {
        return Some(lasting(format!(
            "{denial}; auth is enabled, so give the current credentials of a user with the root role"
        )));
    }
    probes.iter().any(|probe| probe.has_unused_credentials).then(|| {
        lasting(
            "credentials were given, but auth is disabled; leave them out, or enable auth once every client has a user"
                .to_owned(),
        )
    })
}

type Pair<'a> = (&'a str, &'a [String], Option<&'a Member>);

/// Gives each entry of `keep` at most one member, and returns the remaining members too.
fn pair<'a>(keep: &'a InitialCluster, members: &'a [Member]) -> (Vec<Pair<'a>>, Vec<&'a Member>) {
    let mut pairs: Vec<Pair<'a>> = keep.iter().map(|(name, urls)| (name, urls, None)).collect();
    let mut rest = Vec::from_iter(members);
    // Peer URLs come first because they are unique. Two members may have one name.
    for by_url in [true, false] {
        for (name, urls, paired) in pairs.iter_mut().filter(|(_, _, paired)| paired.is_none()) {
            let fits = |member: &&Member| {
                if by_url { shares_url(urls, &member.peer_ur_ls) } else { member.name == *name }
            };
            *paired = rest.iter().position(fits).map(|index| rest.remove(index));
        }
    }
    (pairs, rest)
}

/// Compares a member with its entry. An entry without URLs accepts any.
fn identity(name: &str, urls: &[String], member: &Member) -> Vec<Difference> {
    let (label, id, mut found) = (label(member), member.id, Vec::new());
    if member.name.is_empty() {
        found.push(transient(format!("{label} was added, but has never run; start {name}")));
    } else if member.name != name {
        found.push(lasting(format!(
            "{label} has the peer URL of {name}; correct --keep, or restart the member with --name={name}"
        )));
    }
    if !urls.is_empty() && BTreeSet::from_iter(urls) != BTreeSet::from_iter(&member.peer_ur_ls) {
        let (actual, wanted) = (member.peer_ur_ls.join(","), urls.join(","));
        found.push(lasting(format!(
            "{label} has the peer URL {actual}, not {wanted}; correct --keep, or, if the member is reachable there, run \
             `etcdctl member update {id:x} --peer-urls={wanted}`"
        )));
    }
    if member.is_learner {
        found.push(transient(format!("{label} is a learner; run `etcdctl member promote {id:x}`")));
    }
    found
}

/// A voter must itself respond at one of its client URLs. The others may be those of a load balancer.
fn health(member: &Member, cluster: u64, probes: &[Probe]) -> Option<Difference> {
    if member.name.is_empty() || member.is_learner {
        return None;
    }
    let mut failures = Vec::new();
    for probe in probes.iter().filter(|probe| member.client_ur_ls.contains(&probe.url)) {
        let failure = match probe.header() {
            Some(header) if header.cluster_id != cluster => "another cluster responded",
            Some(header) if header.member_id != member.id => "another member responded",
            // A denial is a difference of its own.
            Some(_) if probe.list.is_some() && probe.error.is_none() => return None,
            _ => probe.failure(),
        };
        failures.push(format!("{}: {failure}", probe.url));
    }
    let failures = if failures.is_empty() { "it has no client URL".to_owned() } else { failures.join("; ") };
    Some(transient(format!(
        "{} is not healthy ({failures}); start it, or check its log and its --advertise-client-urls",
        label(member)
    )))
}

/// As for `endpoint health`, a cluster with an alarm or a suspended member is not healthy.
fn alarms(probes: &[&Probe]) -> Vec<Difference> {
    let errors = probes.iter().filter_map(|probe| probe.status.as_ref()).flat_map(|status| &status.errors);
    let kinds: BTreeSet<_> =
        errors.clone().filter_map(|error| Some(StatusAlarm::parse(error)?.kind)).collect();
    let describe = |kind| {
        lasting(format!("the alarm {kind} is active; remove its cause, then run `etcdctl alarm disarm`"))
    };
    let suspension = errors
        .filter(|error| ServerError::parse(error) == Some(ServerError::Suspended))
        .take(1)
        .map(|_| lasting("a member is suspended, because its data differs; run `etcdctl doctor`".to_owned()));
    kinds.into_iter().map(describe).chain(suspension).collect()
}

/// `--force-new-cluster` keeps the cluster ID, so only the members tell such a cluster from the original.
fn split(probe: &Probe, list: &MemberListResponse) -> Option<Difference> {
    let ids = |list: &MemberListResponse| BTreeSet::from_iter(list.members.iter().map(|member| member.id));
    // The members may also have changed between the two requests.
    (ids(probe.list.as_ref()?) != ids(list)).then(|| {
        transient(format!("{} has the same cluster ID, but lists other members; {REMEDY}", probe.url))
    })
}

const REMEDY: &str = "either side may have the data that you want. Save both (etcdctl snapshot save), and compare them \
    (etcdutl snapshot status). Then add the members of the unwanted side to the other, on new data directories";

/// A server that responds must be shown to be in the cluster.
fn outsider(probe: &Probe, cluster: u64) -> Option<Difference> {
    let url = &probe.url;
    if let Some(ResponseHeader { cluster_id: other, .. }) = probe.header() {
        return Some(lasting(format!("{url} is in cluster {other:x}, not in {cluster:x}; {REMEDY}")));
    }
    probe.has_responded.then(|| Difference {
        text: format!(
            "{url} did not tell which cluster it is in ({}); check that it is a member, with the same users",
            probe.failure()
        ),
        is_transient: probe.denial.is_none(),
    })
}

fn label(member: &Member) -> String {
    format!("member {:x} ({})", member.id, if member.name.is_empty() { "unstarted" } else { &member.name })
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEP: &str = "m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380";
    const SERVICE: &str = "http://service:2379";

    fn member(id: u64) -> Member {
        Member {
            id,
            name: format!("m{id}"),
            peer_ur_ls: vec![format!("http://m{id}:2380")],
            client_ur_ls: vec![format!("http://m{id}:2379"), SERVICE.to_owned()],
            is_learner: false,
        }
    }

    fn healthy(cluster_id: u64, member_id: u64, members: &[Member]) -> Probe {
        let header = Some(ResponseHeader { cluster_id, member_id, ..ResponseHeader::default() });
        Probe {
            url: format!("http://m{member_id}:2379"),
            has_responded: true,
            status: Some(StatusResponse { header, ..StatusResponse::default() }),
            list: Some(MemberListResponse { header, members: members.to_vec() }),
            ..Probe::default()
        }
    }

    fn silent(url: &str) -> Probe {
        Probe { url: url.to_owned(), error: Some("timeout".to_owned()), ..Probe::default() }
    }

    /// The probes of three healthy members, after `change` to their list.
    fn cluster(change: impl FnOnce(&mut Vec<Member>)) -> Vec<Probe> {
        let mut members = Vec::from([1, 2, 3].map(member));
        change(&mut members);
        members.iter().map(|member| healthy(7, member.id, &members)).collect()
    }

    /// `expected` has a part of each difference, and whether it is transient.
    #[track_caller]
    fn check(keep: &str, probes: &[Probe], expected: &[(&str, bool)]) {
        let found = differences(&InitialCluster::parse_selection(keep).unwrap(), probes);
        let fits = |(found, (text, is_transient)): (&Difference, &(&str, bool))| {
            found.text.contains(text) && found.is_transient == *is_transient
        };
        assert!(found.len() == expected.len() && found.iter().zip(expected).all(fits), "{found:#?}");
    }

    #[test]
    fn a_service_url_neither_fails_the_check_nor_vouches_for_another_member() {
        let mut probes = cluster(|_| {});
        probes.push(silent(SERVICE));
        check(KEEP, &probes, &[]);
        check("m1,m2,m3", &probes, &[]);
        probes[3] = Probe { url: SERVICE.to_owned(), ..probes[0].clone() };
        check(KEEP, &probes, &[]);
        probes[1] = silent("http://m2:2379");
        let text =
            "(m2) is not healthy (http://m2:2379: timeout; http://service:2379: another member responded)";
        check(KEEP, &probes, &[(text, true)]);
    }

    #[test]
    fn every_difference_of_the_members_is_listed() {
        let probes = cluster(|members| {
            members[0].peer_ur_ls = vec!["https://m1:2380".to_owned()];
            members[1].name = "old".to_owned();
            members[2] = member(4);
        });
        let expected = [
            ("member update 1 --peer-urls=http://m1:2380", false),
            ("(old) has the peer URL of m2", false),
            ("no member has the name or a peer URL of m3", false),
            ("member remove 4", false),
        ];
        check(KEEP, &probes, &expected);
        let namesake = cluster(|members| members.insert(0, Member { name: "m1".to_owned(), ..member(9) }));
        check(KEEP, &namesake, &[("member remove 9", false)]);
        let two_urls = cluster(|members| members[0].peer_ur_ls.push("http://more:1".to_owned()));
        check(KEEP, &two_urls, &[("member update 1", false)]);
    }

    #[test]
    fn a_member_that_is_joining_or_has_no_leader_is_waited_for() {
        let mut probes = cluster(|members| {
            members[1].name.clear();
            members[2].is_learner = true;
        });
        let mut expected = vec![("start m2", true), ("member promote 3", true)];
        check(KEEP, &probes, &expected);
        (probes[0].list, probes[0].error) = (None, Some("no leader".to_owned()));
        expected.insert(0, ("(m1) is not healthy (http://m1:2379: no leader)", true));
        check(KEEP, &probes, &expected);
        check(KEEP, &[silent("a")], &[("no endpoint listed the members (a: timeout)", true)]);
    }

    #[test]
    fn every_server_that_responds_must_be_in_the_cluster() {
        let with = |probe: Probe| [vec![probe], cluster(|_| {})].concat();
        let (alone, other) = (healthy(8, 4, &[member(4)]), [("m4:2379 is in cluster 8, not in 7", false)]);
        check(KEEP, &with(alone.clone()), &other);
        check(KEEP, &with(Probe { list: None, ..alone }), &other);
        check(KEEP, &with(healthy(7, 4, &[member(4)])), &[("lists other members", true)]);
        let unknown = Probe { has_responded: true, ..silent("a") };
        check(KEEP, &with(unknown.clone()), &[("a did not tell", true)]);
        check(KEEP, &with(Probe { denial: Some("denied".to_owned()), ..unknown }), &[("(denied)", false)]);
    }

    #[test]
    fn wrong_credentials_and_alarms_fail_at_once() {
        let changed = |change: fn(&mut Probe)| {
            let mut probes = cluster(|_| {});
            probes.iter_mut().for_each(change);
            probes
        };
        check(KEEP, &changed(|probe| probe.denial = Some("denied".to_owned())), &[("root role", false)]);
        let denied = Probe { denial: Some("denied".to_owned()), ..Probe::default() };
        check(KEEP, &[silent("a"), denied], &[("root role", false)]);
        check(KEEP, &changed(|probe| probe.has_unused_credentials = true), &[("auth is disabled", false)]);
        let suspended =
            changed(|probe| probe.status.as_mut().unwrap().errors = vec![types::SUSPENDED_ERROR.into()]);
        check(KEEP, &suspended, &[("suspended", false)]);
        let full = changed(|probe| {
            probe.status.as_mut().unwrap().errors = vec!["memberID:1 alarm:NOSPACE ".to_owned()];
        });
        check(KEEP, &full, &[("the alarm NOSPACE is active", false)]);
    }
}
