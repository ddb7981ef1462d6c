//! Disks that may hang. The metrics count an fsync only when it returns, so a hang shows as work without progress.
//!
//! The `/livez` of oxetcd reports it after 5 s, as `member-not-live`. Go etcd never does.

use super::super::cluster::{Cluster, ExaminedMember};
use super::super::facts::{Fault, Read};
use super::super::report::{Check, Gap};
use super::disks::{self, FSYNC};
use super::{Exam, names};
use std::collections::BTreeMap;
use std::time::Duration;

/// Why a member's disk cannot be said to work.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Doubt {
    /// It does not serve, for whatever reason.
    Stuck,
    /// It had work throughout, and has finished none.
    NoProgress,
}

pub(super) fn check(exam: &mut Exam) {
    let mut doubts = BTreeMap::<Doubt, Vec<&ExaminedMember>>::new();
    for member in exam.cluster.examined() {
        if let Some(doubt) = doubt(exam.cluster, member) {
            doubts.entry(doubt).or_default().push(member);
        }
    }
    for (doubt, members) in doubts {
        let reason = match doubt {
            Doubt::Stuck => {
                "requests fail or hang, and the metrics do not show an fsync that hangs. If the link from here is slow, raise --timeout"
            }
            Doubt::NoProgress => {
                "writes waited throughout the examination, or an fsync has not returned. The disk may hang; see dmesg"
            }
        };
        exam.gaps.push(Gap::new(&[Check::Disks], format!("on {}: {reason}", names(&members))));
    }
}

/// Whether more rounds can settle a doubt.
pub(super) fn is_open(cluster: &Cluster) -> bool {
    cluster.facts.observed < OBSERVATION_TIME
        && (disks::is_open(cluster)
            || cluster.examined().any(|it| doubt(cluster, it) == Some(Doubt::NoProgress)))
}

fn doubt(cluster: &Cluster, member: &ExaminedMember) -> Option<Doubt> {
    if member.visit.and_then(|it| it.liveness_failure.as_ref()).is_some_and(|it| it.is_disk_stalled) {
        // That is a finding.
        return None;
    }
    if member.read() == Read::Failed || member.visit.is_some_and(|it| it.status == Err(Fault::Silent)) {
        return Some(Doubt::Stuck);
    }
    let (first, last) = (member.earlier_metrics?, member.metrics?);
    let waited = last.value("oxetcd_disk_waiting_seconds");
    if waited >= Some(WAITING_SECONDS_MAX) {
        return Some(Doubt::NoProgress);
    }
    if first.histogram(FSYNC, None).count() != last.histogram(FSYNC, None).count() {
        return None;
    }
    let applied = member.vitals.as_ref()?.applied_index;
    let has_applied = applied != member.earlier_vitals.as_ref()?.applied_index;
    let has_proposals = [first, last].iter().all(|it| it.value("etcd_server_proposals_pending") > Some(0.0));
    // A learner rejects the read that would show that it is stuck.
    let is_behind = member.read() != Read::Served && cluster.earlier_commit_index() > Some(applied);
    (!has_applied && (has_proposals || is_behind)).then_some(Doubt::NoProgress)
}

/// Less than the pause between two rounds, so a hang that began before the examination is seen.
const WAITING_SECONDS_MAX: f64 = 0.9;
/// The 5 s of `/livez`, for an fsync that began between the first two rounds.
pub(super) const OBSERVATION_TIME: Duration = Duration::from_secs(6);
