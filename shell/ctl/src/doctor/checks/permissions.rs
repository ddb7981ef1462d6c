//! With auth enabled, most commands in the advice need the root role.

use super::super::facts::{Facts, Fault, Hashes};
use super::super::report::Step;
use super::Exam;

/// Says so before the first such command of each finding.
pub(super) fn annotate(exam: &mut Exam) {
    if !may_lack_root(exam.cluster.facts) {
        return;
    }
    for finding in &mut exam.findings {
        if let Some(at) = finding.fix.iter().position(|step| step.commands.iter().any(|it| needs_root(it))) {
            // It holds for all choices.
            let at = finding.fix[..at].iter().position(|step| !step.keeps.is_empty()).unwrap_or(at);
            let text = "Auth is enabled: run the etcdctl commands below as a user with the root role, with --user or --cert";
            finding.fix.insert(at, Step::new(text, []));
        }
    }
}

/// Only a hash shows whether the user has the role.
fn may_lack_root(facts: &Facts) -> bool {
    match &facts.hashes {
        Hashes::Asked(responses) if responses.values().any(Result::is_ok) => false,
        Hashes::Asked(responses) if responses.values().any(|it| matches!(it, Err(Fault::Denied(..)))) => true,
        _ => facts.visits.iter().any(|visit| visit.needs_login),
    }
}

fn needs_root(command: &str) -> bool {
    command.contains("etcdctl ")
        && ![" doctor", " member list", " standby status"].iter().any(|it| command.ends_with(it))
}
