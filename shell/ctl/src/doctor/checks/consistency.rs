//! Whether the members hold the same keys.

use super::super::cluster::Member;
use super::super::facts::{Fault, Hash, Hashes};
use super::super::report::{Check, Finding, Gap};
use super::{Exam, names};
use cli::format::size_text;
use std::collections::BTreeMap;

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    if cluster.is_listed && cluster.members.len() == 1 {
        exam.not_applicable.push(Check::Hashes);
        return;
    }
    let mut finding = None;
    let mut reasons = Vec::new();
    match &cluster.facts.hashes {
        Hashes::NotAsked => reasons.push("fewer than two voters could be asked for a hash".to_owned()),
        Hashes::TooLarge(bytes) => reasons.push(format!(
            "a hash would read {} on each member. To compare them, add --hash --timeout=10m",
            size_text(*bytes)
        )),
        Hashes::Asked(responses) => {
            let hashes: Vec<_> = cluster
                .members
                .iter()
                .filter_map(|it| Some((it, *responses.get(&it.id)?.as_ref().ok()?)))
                .collect();
            finding = differing_hashes(exam, &hashes);
            reasons = uncompared(exam, responses);
        }
    }
    // The hash of an empty store is unreliable while Go etcd compacts it.
    let is_empty = |member: &Member| member.metric("etcd_debugging_mvcc_keys_total") == Some(0.0);
    if finding.is_some() && cluster.examined().all(is_empty) {
        finding = None;
        reasons
            .push("the hashes differ, but no member has a key; a compaction may be in progress".to_owned());
    }
    exam.findings.extend(finding.or_else(|| differing_revisions(exam)));
    let gap = if cluster.facts.is_hash_required { Gap::essential } else { Gap::minor };
    exam.gaps.extend(reasons.into_iter().map(|reason: String| gap(&[Check::Hashes], reason)));
    let learners: Vec<_> = cluster.examined().filter(|member| member.is_learner).collect();
    if !learners.is_empty() {
        exam.gaps
            .push(Gap::minor(&[Check::Hashes], format!("on {}: a learner gives no hash", names(&learners))));
    }
}

fn differing_hashes(exam: &Exam, hashes: &[(&Member, Hash)]) -> Option<Finding> {
    let (_, first) = hashes.iter().find(|(_, a)| hashes.iter().any(|(_, b)| a.contradicts(b)))?;
    let comparable = hashes.iter().filter(|(_, hash)| hash.is_comparable(first));
    let evidence = format!("their hashes of revision {} differ", first.revision);
    Some(divergence(exam, &evidence, comparable.map(|(member, hash)| (*member, i64::from(hash.value)))))
}

/// The same entries must lead to the same revision. A status is not atomic, so only members that stood still count.
fn differing_revisions(exam: &Exam) -> Option<Finding> {
    let idle = |member: &Member| {
        let (now, then) = (member.vitals.as_ref()?, member.earlier_vitals.as_ref()?);
        let position = (now.applied_index, now.revision);
        (member.is_working() && position == (then.applied_index, then.revision)).then_some(position)
    };
    let positions: Vec<_> =
        exam.cluster.examined().filter_map(|member| Some((member, idle(member)?))).collect();
    let (_, (index, _)) =
        positions.iter().find(|(_, a)| positions.iter().any(|(_, b)| a.0 == b.0 && a.1 != b.1))?;
    let revisions = positions.iter().filter(|(_, it)| it.0 == *index).map(|(member, it)| (*member, it.1));
    Some(divergence(exam, &format!("their revisions after entry {index} differ"), revisions).if_it_lasts())
}

/// The finding for members whose `values` should be equal.
fn divergence<'a>(
    exam: &Exam,
    evidence: &str,
    values: impl Iterator<Item = (&'a Member<'a>, i64)>,
) -> Finding {
    let mut sides = BTreeMap::<i64, Vec<&Member>>::new();
    values.for_each(|(member, value)| sides.entry(value).or_default().push(member));
    let mut sides: Vec<_> = sides.into_values().collect();
    sides.sort_by_key(|side| std::cmp::Reverse(side.len()));
    let parts: Vec<_> = sides.iter().map(|side| names(side)).collect();
    let message = format!("members hold different data, as {evidence}: {}", parts.join(" against "));
    let finding = Finding::critical(Check::Hashes, "data-differs", message);
    if sides[0].iter().filter(|member| !member.is_learner).count() < exam.cluster.quorum() {
        let save = |member: &&Member| {
            Some(exam.etcdctl.at(&[member.url()?], &format!("snapshot save {:x}.db", member.id)))
        };
        return finding
            .about(&sides.concat())
            .run("No quorum agrees. Save the data of each side", sides.iter().filter_map(|side| side.iter().find_map(save)))
            .advise("Stop all members, start the one to keep with --force-new-cluster, and add the others again, empty");
    }
    let outvoted = sides[1..].concat();
    outvoted.iter().fold(finding.about(&outvoted), |finding, member| exam.with_replacement(finding, member))
}

/// Why not all voters that responded were compared with each other.
fn uncompared(exam: &Exam, responses: &BTreeMap<u64, Result<Hash, Fault>>) -> Vec<String> {
    let mut failures = BTreeMap::<String, Vec<&Member>>::new();
    for member in exam.cluster.examined().filter(|member| !member.is_learner) {
        let cause = match responses.get(&member.id) {
            Some(Ok(_)) => continue,
            Some(Err(Fault::Denied(cause))) => format!("a hash needs the root role ({cause})"),
            Some(Err(Fault::Silent)) => "no hash in time; raise --timeout".to_owned(),
            Some(Err(fault)) => fault.to_string(),
            None => "no status to take a revision from".to_owned(),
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
