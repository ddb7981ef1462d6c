//! Whether the members hold the same keys.

use super::super::cluster::{Cluster, ExaminedMember, Presence};
use super::super::facts::{Denial, Fault, Hash, Hashes, Origin, Read, Visit};
use super::super::report::{Check, Finding, Gap};
use super::choice::{self, Holder, Side};
use super::{Exam, names};
use std::collections::BTreeMap;
use stdx::text::size_text;

/// Members that should hold the same data, and do not.
pub(super) struct Divergence<'a> {
    /// Groups within which no difference is known.
    sides: Vec<Vec<&'a ExaminedMember<'a>>>,
    difference: Difference,
}

struct Difference {
    evidence: String,
    /// It was not confirmed by a second request.
    may_pass: bool,
}

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    if cluster.is_listed && cluster.members.len() == 1 {
        exam.not_applicable.push(Check::Hashes);
        return;
    }
    let hashes = hashes(cluster);
    let mut reasons = match &cluster.facts.hashes {
        Hashes::NotAsked => {
            let reason = cluster.examined().find_map(missing_login);
            vec![reason.unwrap_or_else(|| "fewer than two voters could be asked for a hash".to_owned())]
        }
        Hashes::TooLarge(bytes) => vec![format!(
            "a hash would read {} on each member. To compare them, add --hash --timeout=10m",
            size_text(*bytes)
        )],
        Hashes::Asked(responses) => uncompared(exam, responses),
    };
    if is_empty(cluster) && hashes.iter().any(|(_, a)| hashes.iter().any(|(_, b)| a.contradicts(b))) {
        reasons
            .push("the hashes differ, but no member has a key; a compaction may be in progress".to_owned());
    }
    exam.findings.extend(divergence(cluster).map(|it| data_differs(exam, &it)));
    exam.gaps.extend(reasons.into_iter().map(|reason: String| Gap::new(&[Check::Hashes], reason)));
    let learners: Vec<_> = cluster.examined().filter(|member| member.is_learner).collect();
    if !learners.is_empty() {
        exam.gaps
            .push(Gap::new(&[Check::Hashes], format!("on {}: a learner gives no hash", names(&learners))));
    }
}

pub(super) fn divergence<'a>(cluster: &'a Cluster<'a>) -> Option<Divergence<'a>> {
    let (mut sides, mut first) = (Vec::<Vec<&ExaminedMember>>::new(), None);
    for member in cluster.examined() {
        let Some(found) = cluster.examined().find_map(|other| difference(cluster, member, other)) else {
            continue;
        };
        first.get_or_insert(found);
        match sides
            .iter_mut()
            .find(|side| side.iter().all(|other| difference(cluster, member, other).is_none()))
        {
            Some(side) => side.push(member),
            None => sides.push(vec![member]),
        }
    }
    Some(Divergence { sides, difference: first? })
}

/// Whether every voter has given the same hash.
pub(super) fn all_voters_agree(cluster: &Cluster) -> bool {
    let hashes = hashes(cluster);
    cluster.is_listed
        && hashes.len() > 1
        && hashes.len() == cluster.voter_set().len()
        && hashes.iter().all(|(_, hash)| *hash == hashes[0].1)
}

fn hashes<'a>(cluster: &'a Cluster<'a>) -> Vec<(&'a ExaminedMember<'a>, Hash)> {
    let Hashes::Asked(responses) = &cluster.facts.hashes else { return Vec::new() };
    cluster.members.iter().filter_map(|it| Some((it, *responses.get(&it.id)?.as_ref().ok()?))).collect()
}

/// The hash of an empty store is unreliable while Go etcd compacts it.
fn is_empty(cluster: &Cluster) -> bool {
    cluster.examined().all(|member| member.metric("etcd_debugging_mvcc_keys_total") == Some(0.0))
}

/// What shows that two members hold different data.
fn difference(cluster: &Cluster, a: &ExaminedMember, b: &ExaminedMember) -> Option<Difference> {
    let proven = differing_hashes(cluster, a, b).or_else(|| missed_change(cluster, a, b));
    let may_pass = proven.is_none();
    let evidence = proven.or_else(|| differing_revisions(a, b)).or_else(|| differing_auth(a, b));
    let evidence = evidence.or_else(|| differing_auth_switch(cluster, a, b))?;
    Some(Difference { evidence, may_pass })
}

fn differing_hashes(cluster: &Cluster, a: &ExaminedMember, b: &ExaminedMember) -> Option<String> {
    let Hashes::Asked(responses) = &cluster.facts.hashes else { return None };
    let (a, b) = (responses.get(&a.id)?.as_ref().ok()?, responses.get(&b.id)?.as_ref().ok()?);
    (a.contradicts(b) && !is_empty(cluster))
        .then(|| format!("their hashes of revision {} differ", a.revision))
}

fn missed_change(cluster: &Cluster, a: &ExaminedMember, b: &ExaminedMember) -> Option<String> {
    let lack = cluster
        .facts
        .lacks
        .iter()
        .find(|it| [(a.id, b.id), (b.id, a.id)].contains(&(it.ahead, it.behind)))?;
    Some(format!("a linearizable read on {} lacks {}", cluster.member(lack.behind)?.name, lack.what))
}

/// The same entries must lead to the same revision. A status is not atomic, so only members that stood still count.
fn differing_revisions(a: &ExaminedMember, b: &ExaminedMember) -> Option<String> {
    let idle = |member: &ExaminedMember| {
        let (now, then) = (member.vitals.as_ref()?, member.earlier_vitals.as_ref()?);
        let position = (now.applied_index, now.revision);
        (member.is_working() && position == (then.applied_index, then.revision)).then_some(position)
    };
    let (a, b) = (idle(a)?, idle(b)?);
    (a.0 == b.0 && a.1 != b.1).then(|| format!("their revisions after entry {} differ", a.0))
}

/// A hash does not cover users and roles.
fn differing_auth(a: &ExaminedMember, b: &ExaminedMember) -> Option<String> {
    const REVISION: &str = "etcd_debugging_auth_revision";
    let settled = |member: &ExaminedMember, other: &ExaminedMember| {
        let has_caught_up =
            member.vitals.as_ref()?.applied_index >= other.earlier_vitals.as_ref()?.commit_index;
        let revision =
            member.earlier_metrics?.value(REVISION).filter(|it| Some(*it) == member.metric(REVISION))?;
        (has_caught_up && member.is_working()).then_some(revision as u64)
    };
    (settled(a, b)? != settled(b, a)?).then(|| "the revisions of their users and roles differ".to_owned())
}

/// `auth enable` raises no revision. A client certificate may be an identity on one member only, so this takes anonymous reads.
fn differing_auth_switch(cluster: &Cluster, a: &ExaminedMember, b: &ExaminedMember) -> Option<String> {
    let in_both_rounds = |member: &ExaminedMember, test: fn(&Visit) -> bool| {
        let earlier = member.visit.and_then(|now| cluster.facts.earlier.iter().find(|it| it.url == now.url));
        member.visit.is_some_and(test) && earlier.is_some_and(test)
    };
    let is_open = |it: &Visit| !it.needs_login && it.status.is_ok() && it.read == Read::Served;
    let is_closed = |it: &Visit| it.needs_login;
    let (open, _) = [(a, b), (b, a)]
        .into_iter()
        .find(|(a, b)| in_both_rounds(a, is_open) && in_both_rounds(b, is_closed))?;
    let has_certificate =
        cluster.facts.chains.iter().any(|chain| matches!(chain.origin, Origin::CertFile(_)));
    (!has_certificate).then(|| format!("{} has auth disabled, and serves anonymous reads", open.name))
}

fn data_differs(exam: &Exam, Divergence { sides, difference }: &Divergence) -> Finding {
    let parts: Vec<_> = sides.iter().map(|side| names(side)).collect();
    let message =
        format!("members hold different data, as {}: {}", difference.evidence, parts.join(" against "));
    let mut finding = Finding {
        may_pass: difference.may_pass,
        ..Finding::critical(Check::Hashes, "data-differs", message)
    };
    let is_missing =
        |member: &&ExaminedMember| ![Presence::Examined, Presence::Unstarted].contains(&member.presence);
    let missing: Vec<_> = exam.cluster.voters().filter(is_missing).collect();
    if !missing.is_empty() {
        let remedy = if missing.iter().all(|member| member.is_up()) {
            "Add to --endpoints"
        } else {
            "Copy the data directories. Start"
        };
        finding = finding.advise(format!(
            "{remedy} {}, and run doctor again, to see all the data before you choose",
            names(&missing)
        ));
    }
    let holders: Vec<Side> =
        sides.iter().map(|side| side.iter().copied().map(Holder::of_member).collect()).collect();
    choice::between(exam, finding.about(&sides.concat()), &holders)
}

/// The reason, if `member` was not asked for a hash because it denied its status.
fn missing_login(member: &ExaminedMember) -> Option<String> {
    let Err(Fault::Denied(_, cause)) = &member.visit?.status else { return None };
    Some(login_reason(cause))
}

fn login_reason(cause: &str) -> String {
    format!("a hash needs a login with the root role ({cause})")
}

/// Why not all voters that responded were compared with each other.
fn uncompared(exam: &Exam, responses: &BTreeMap<u64, Result<Hash, Fault>>) -> Vec<String> {
    let mut failures = BTreeMap::<String, Vec<&ExaminedMember>>::new();
    for member in exam.cluster.examined().filter(|member| !member.is_learner) {
        let cause = match responses.get(&member.id) {
            Some(Ok(_)) => continue,
            Some(Err(Fault::Denied(Denial::NoUser, cause))) => login_reason(cause),
            Some(Err(Fault::Denied(_, cause))) => format!("a hash needs the root role ({cause})"),
            Some(Err(Fault::Silent)) => "no hash in time; raise --timeout".to_owned(),
            Some(Err(fault)) => fault.to_string(),
            None => missing_login(member).unwrap_or_else(|| "no status to take a revision from".to_owned()),
        };
        failures.entry(cause).or_default().push(member);
    }
    let mut reasons: Vec<_> =
        failures.iter().map(|(cause, members)| format!("on {}: {cause}", names(members))).collect();
    let hashes: Vec<_> = responses.values().flatten().collect();
    if hashes.iter().any(|hash| !hash.is_comparable(hashes[0])) {
        reasons.push(
            "the members are at different revisions or compactions, so their hashes cannot be compared"
                .to_owned(),
        );
    }
    reasons
}
