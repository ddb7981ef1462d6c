//! Whether the members hold the same keys.

use super::super::cluster::{Cluster, Member, Presence};
use super::super::facts::{Fault, Hash, Hashes};
use super::super::report::{Check, Finding, Gap};
use super::{Exam, names};
use cli::format::size_text;
use std::collections::BTreeMap;

/// Members that should hold the same data, and do not.
pub(super) struct Divergence<'a> {
    /// Whether a quorum agrees, which makes the first side the right one.
    pub is_decided: bool,
    /// The members that agree with each other, the largest group first.
    sides: Vec<Vec<&'a Member<'a>>>,
    evidence: String,
    /// The evidence was not confirmed by a second request.
    may_pass: bool,
}

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    if cluster.is_listed && cluster.members.len() == 1 {
        exam.not_applicable.push(Check::Hashes);
        return;
    }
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
    if differing_hashes(cluster).is_some() && is_empty(cluster) {
        reasons
            .push("the hashes differ, but no member has a key; a compaction may be in progress".to_owned());
    }
    exam.findings.extend(divergence(cluster).map(|it| data_differs(exam, &it)));
    let gap = if cluster.facts.is_hash_required { Gap::essential } else { Gap::minor };
    exam.gaps.extend(reasons.into_iter().map(|reason: String| gap(&[Check::Hashes], reason)));
    let learners: Vec<_> = cluster.examined().filter(|member| member.is_learner).collect();
    if !learners.is_empty() {
        exam.gaps
            .push(Gap::minor(&[Check::Hashes], format!("on {}: a learner gives no hash", names(&learners))));
    }
}

pub(super) fn divergence<'a>(cluster: &'a Cluster<'a>) -> Option<Divergence<'a>> {
    differing_hashes(cluster).filter(|_| !is_empty(cluster)).or_else(|| differing_revisions(cluster))
}

/// Whether every voter has given the same hash.
pub(super) fn all_voters_agree(cluster: &Cluster) -> bool {
    let hashes = hashes(cluster);
    cluster.is_listed
        && hashes.len() > 1
        && hashes.len() == cluster.voter_set().len()
        && hashes.iter().all(|(_, hash)| *hash == hashes[0].1)
}

fn hashes<'a>(cluster: &'a Cluster<'a>) -> Vec<(&'a Member<'a>, Hash)> {
    let Hashes::Asked(responses) = &cluster.facts.hashes else { return Vec::new() };
    cluster.members.iter().filter_map(|it| Some((it, *responses.get(&it.id)?.as_ref().ok()?))).collect()
}

/// The hash of an empty store is unreliable while Go etcd compacts it.
fn is_empty(cluster: &Cluster) -> bool {
    cluster.examined().all(|member| member.metric("etcd_debugging_mvcc_keys_total") == Some(0.0))
}

fn differing_hashes<'a>(cluster: &'a Cluster<'a>) -> Option<Divergence<'a>> {
    let hashes = hashes(cluster);
    let (_, first) = hashes.iter().find(|(_, a)| hashes.iter().any(|(_, b)| a.contradicts(b)))?;
    let comparable = hashes.iter().filter(|(_, hash)| hash.is_comparable(first));
    let evidence = format!("their hashes of revision {} differ", first.revision);
    Some(split(cluster, evidence, comparable.map(|(member, hash)| (*member, i64::from(hash.value)))))
}

/// The same entries must lead to the same revision. A status is not atomic, so only members that stood still count.
fn differing_revisions<'a>(cluster: &'a Cluster<'a>) -> Option<Divergence<'a>> {
    let idle = |member: &Member| {
        let (now, then) = (member.vitals.as_ref()?, member.earlier_vitals.as_ref()?);
        let position = (now.applied_index, now.revision);
        (member.is_working() && position == (then.applied_index, then.revision)).then_some(position)
    };
    let positions: Vec<_> = cluster.examined().filter_map(|member| Some((member, idle(member)?))).collect();
    let (_, (index, _)) =
        positions.iter().find(|(_, a)| positions.iter().any(|(_, b)| a.0 == b.0 && a.1 != b.1))?;
    let revisions = positions.iter().filter(|(_, it)| it.0 == *index).map(|(member, it)| (*member, it.1));
    let evidence = format!("their revisions after entry {index} differ");
    Some(Divergence { may_pass: true, ..split(cluster, evidence, revisions) })
}

/// Groups members by `values` that should be equal.
fn split<'a>(
    cluster: &Cluster,
    evidence: String,
    values: impl Iterator<Item = (&'a Member<'a>, i64)>,
) -> Divergence<'a> {
    let mut sides = BTreeMap::<i64, Vec<&Member>>::new();
    values.for_each(|(member, value)| sides.entry(value).or_default().push(member));
    let mut sides: Vec<_> = sides.into_values().collect();
    let is_quorum =
        |side: &[&Member]| cluster.is_quorum(|voter| side.iter().any(|member| member.id == voter.id));
    sides.sort_by_key(|side| std::cmp::Reverse((is_quorum(side), side.len())));
    let is_decided = is_quorum(&sides[0]);
    Divergence { is_decided, sides, evidence, may_pass: false }
}

fn data_differs(exam: &Exam, divergence: &Divergence) -> Finding {
    let Divergence { is_decided, sides, evidence, may_pass } = divergence;
    let parts: Vec<_> = sides.iter().map(|side| names(side)).collect();
    let message = format!("members hold different data, as {evidence}: {}", parts.join(" against "));
    let finding =
        Finding { may_pass: *may_pass, ..Finding::critical(Check::Hashes, "data-differs", message) };
    if !is_decided {
        return with_choice_of_side(exam, finding.about(&sides.concat()), sides);
    }
    let outvoted = sides[1..].concat();
    outvoted.iter().fold(finding.about(&outvoted), |finding, member| exam.with_replacement(finding, member))
}

/// The steps if no quorum agrees. A voter that was not examined may still complete one.
fn with_choice_of_side(exam: &Exam, mut finding: Finding, sides: &[Vec<&Member>]) -> Finding {
    let is_missing = |member: &&Member| ![Presence::Examined, Presence::Unstarted].contains(&member.presence);
    let missing: Vec<_> = exam.cluster.voters().filter(is_missing).collect();
    let mut text = "No quorum agrees. Save the data of each side";
    if !missing.is_empty() {
        let remedy = if missing.iter().all(|member| member.is_up()) { "Add to --endpoints" } else { "Start" };
        finding = finding.advise(format!(
            "{remedy} {}, and run doctor again: that can show which side is right",
            names(&missing)
        ));
        text = "Only if that is impossible, or still no quorum agrees, save the data of each side";
    }
    let save = |member: &&Member| {
        Some(exam.etcdctl.at(&[member.url()?], &format!("snapshot save {:x}.db", member.id)))
    };
    finding
        .run(text, sides.iter().filter_map(|side| side.iter().find_map(save)))
        .advise("Then stop all members, start the one to keep with --force-new-cluster, and add the others again, empty")
}

/// The reason, if `member` was not asked for a hash because it denied its status.
fn missing_login(member: &Member) -> Option<String> {
    let Err(Fault::Denied(cause)) = &member.visit?.status else { return None };
    Some(login_reason(cause))
}

fn login_reason(cause: &str) -> String {
    format!("a hash needs a login with the root role ({cause})")
}

/// Why not all voters that responded were compared with each other.
fn uncompared(exam: &Exam, responses: &BTreeMap<u64, Result<Hash, Fault>>) -> Vec<String> {
    let mut failures = BTreeMap::<String, Vec<&Member>>::new();
    for member in exam.cluster.examined().filter(|member| !member.is_learner) {
        let cause = match responses.get(&member.id) {
            Some(Ok(_)) => continue,
            Some(Err(Fault::Denied(cause))) if cause.contains("user name is empty") => login_reason(cause),
            Some(Err(Fault::Denied(cause))) => format!("a hash needs the root role ({cause})"),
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
