//! Whether writes are committed. Heartbeats and reads can work while they are not, as on a link that drops large packets.

use super::super::cluster::{Cluster, ExaminedMember};
use super::super::report::{Action, Check, Finding, Gap};
use super::Exam;
use super::stalls::OBSERVATION_TIME;

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    let Some(leader) = cluster.leader().filter(|it| it.visit.is_some() && cluster.members.len() > 1) else {
        return;
    };
    let name = &leader.name;
    if is_open(cluster) {
        let reason =
            "a write waits for the quorum, and the time was too short to see it committed. Raise --timeout";
        exam.gaps.push(Gap::new(&[Check::Quorum], reason));
    } else if is_waiting(cluster) {
        let seconds = cluster.facts.observed.as_secs();
        let message =
            format!("the leader {name} has committed nothing for {seconds} s, although writes wait");
        let advice =
            "Check that large packets pass between the members (the MTU), and that the followers' disks work";
        let finding = Finding::critical(Check::Quorum, "writes-stuck", message).about(&[leader]);
        exam.findings.push(finding.act(advice, Action::RepairNetwork, &cluster.voters().collect::<Vec<_>>()));
        exam.covered.extend([Check::Links, Check::Disks]);
    } else if lacks_evidence(cluster, leader) {
        let reason = format!(
            "whether writes reach the followers shows in /debug/vars of {name}. Add a URL that serves it to --endpoints, or raise --timeout"
        );
        exam.gaps.push(Gap::new(&[Check::Links], reason));
    }
}

/// Whether more rounds can settle a doubt.
pub(super) fn is_open(cluster: &Cluster) -> bool {
    is_waiting(cluster) && cluster.facts.observed < OBSERVATION_TIME
}

/// Whether the same entry has waited on the leader in the first and the last round.
fn is_waiting(cluster: &Cluster) -> bool {
    let Some(leader) = cluster.leader() else { return false };
    let [first, last] =
        [&cluster.facts.earlier, &cluster.facts.visits].map(|round| leader.variables_in(round)?.waits_after);
    first.is_some() && first == last
}

/// One round is enough only if nothing waits in it.
fn lacks_evidence(cluster: &Cluster, leader: &ExaminedMember) -> bool {
    match (leader.variables_in(&cluster.facts.earlier), leader.variables_in(&cluster.facts.visits)) {
        (Some(_), Some(_)) => false,
        (Some(only), None) | (None, Some(only)) => only.waits_after.is_some(),
        (None, None) => true,
    }
}
