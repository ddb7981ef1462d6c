//! Servers that clients may take for one cluster, and that are several.

use super::super::cluster::{Cluster, ExaminedMember};
use super::super::facts::{Read, Visit};
use super::super::report::{Check, Finding};
use super::Exam;
use super::choice::{self, Holder, Side};
use std::collections::BTreeSet;

pub(super) fn check(exam: &mut Exam) {
    let groups = groups(exam.cluster);
    if groups.len() > 1 {
        exam.findings.push(split(exam, &groups));
        exam.covered.push(Check::Hashes);
    } else {
        let called: Vec<_> =
            exam.cluster.examined().filter(|it| has_foreign_callers(exam.cluster, it)).collect();
        exam.findings.extend((!called.is_empty()).then(|| foreign_callers(exam, &called)));
    }
}

/// The servers that have responded, by the Raft group that they belong to. That of the report is first.
pub(super) fn groups<'a>(cluster: &Cluster<'a>) -> Vec<Vec<&'a Visit>> {
    let ids = |visit: &Visit| visit.listed().iter().map(|member| member.id).collect::<BTreeSet<_>>();
    let listed: BTreeSet<_> = cluster.members.iter().map(|member| member.id).collect();
    let mut groups = vec![Vec::<&Visit>::new()];
    for visit in cluster.facts.visits.iter().filter(|visit| visit.cluster_id().is_some()) {
        // A member that is cut off may have an old list. One that serves has the list of its quorum.
        let has_own_quorum = visit.read == Read::Served && visit.list.is_ok() && ids(visit) != listed;
        let is_member =
            visit.cluster_id() == cluster.id && visit.member_id().is_some_and(|id| listed.contains(&id));
        // From here, the URL of a member that runs may lead elsewhere, as `localhost` does.
        let is_bystander = !visit.is_given
            && visit.cluster_id() != cluster.id
            && cluster.members.iter().any(|it| it.is_up() && it.client_urls.contains(&visit.url));
        let is_with = |other: &&Visit| other.cluster_id() == visit.cluster_id() && ids(other) == ids(visit);
        let place = if is_member && !has_own_quorum {
            Some(0)
        } else {
            groups.iter().skip(1).position(|group| group.iter().any(is_with)).map(|at| at + 1)
        };
        match place {
            _ if is_bystander => {}
            Some(at) if groups[at].iter().any(|other| other.member_id() == visit.member_id()) => {}
            Some(at) => groups[at].push(visit),
            None => groups.push(vec![visit]),
        }
    }
    groups.retain(|group| !group.is_empty());
    groups
}

fn split(exam: &Exam, groups: &[Vec<&Visit>]) -> Finding {
    let urls = |group: &[&Visit]| group.iter().map(|visit| visit.url.clone()).collect::<Vec<_>>().join(",");
    let sides: Vec<Side> =
        groups.iter().map(|group| group.iter().copied().map(Holder::of_visit).collect()).collect();
    if groups.iter().all(|group| group[0].cluster_id() == exam.cluster.id) {
        let parts: Vec<_> = groups.iter().map(|group| urls(group)).collect();
        let message = format!(
            "the cluster has split into parts with their own members and writes: {}",
            parts.join(" against ")
        );
        return choice::between(
            exam,
            Finding::critical(Check::Quorum, "split-brain", message).if_it_lasts(),
            &sides,
        );
    }
    let parts: Vec<_> =
        groups.iter().map(|it| format!("{:x} at {}", it[0].cluster_id().unwrap_or(0), urls(it))).collect();
    let message = format!(
        "the client URLs belong to {} clusters, so clients that use them all see different data: {}. This report is about the first",
        groups.len(),
        parts.join("; ")
    );
    let finding = Finding::critical(Check::Members, "several-clusters", message).run(
        "If they are meant to be separate, give each client the endpoints of one only. To examine each",
        groups.iter().map(|group| exam.etcdctl.at(&[&urls(group)], "doctor")),
    );
    let is_of_two_sites =
        |visit: &&Visit| visit.metrics.as_ref().is_ok_and(|it| it.value("oxetcd_standby_state").is_some());
    // The members of one cluster have different names.
    let names: BTreeSet<_> = sides.iter().flatten().map(|holder| &holder.name).collect();
    if groups.iter().flatten().any(is_of_two_sites) || names.len() < sides.iter().flatten().count() {
        return finding;
    }
    choice::between(exam, finding.advise("The rest applies only if they should be one cluster"), &sides)
}

/// The members of a cluster dial a lost peer ten times a second.
fn has_foreign_callers(cluster: &Cluster, member: &ExaminedMember) -> bool {
    const REQUESTS: &str = "oxetcd_peer_foreign_requests_total";
    let earlier = member.earlier_metrics.and_then(|it| it.value(REQUESTS));
    let is_sole = cluster.is_listed && cluster.members.len() == 1;
    (earlier.is_some() && member.metric(REQUESTS) > earlier) || (is_sole && member.host.has_peer_connections)
}

fn foreign_callers(exam: &Exam, called: &[&ExaminedMember]) -> Finding {
    let names = super::names(called);
    let message = format!(
        "servers outside this cluster keep calling the peer port of {names}, so another cluster may count on it"
    );
    let endpoints = [exam.cluster.endpoints(), vec!["OTHER_CLIENT_URLS"]].concat();
    let text = "One side may have been wiped or restored, and have started as a new cluster. Change neither yet. The server log names \
                the callers, as \"request cluster ID mismatch\". To compare both sides";
    Finding::warning(Check::Members, "foreign-peers", message)
        .about(called)
        .run(text, [exam.etcdctl.at(&endpoints, "doctor")])
}
