//! A probe that fails on a member is a finding, with the member's error. One that has not ended is a gap.

use super::super::report::{Check, Finding, Gap};
use super::Exam;
use extapi::facts::Subject;

const RESTART_FAILS: &str = "Correct that before the member restarts, which would fail";

pub(super) fn check(exam: &mut Exam) {
    for member in exam.cluster.examined() {
        for problem in member.report.iter().flat_map(|report| &report.problems) {
            let (check, code, what, advice) = match problem.subject {
                Subject::Disk => (
                    Check::Volumes,
                    "disk-failing",
                    "write to its volume",
                    "Check the mount and its free space, and see dmesg",
                ),
                Subject::Archive => (
                    Check::Backup,
                    "backup-failing",
                    "list its continuous backup",
                    "Check the address and credentials of its --backup-url, and that nothing deletes objects there",
                ),
                Subject::TlsFiles => {
                    (Check::Certificates, "tls-files-unusable", "load its TLS files", RESTART_FAILS)
                }
                Subject::RulesFile => (
                    Check::Settings,
                    "rules-file-rejected",
                    "load its rules file, and keeps the earlier rules",
                    RESTART_FAILS,
                ),
                Subject::ConfigFile => {
                    (Check::Settings, "config-file-unusable", "load its configuration file", RESTART_FAILS)
                }
                Subject::Unknown => (
                    Check::State,
                    "probe-failed",
                    "pass a probe",
                    "Use the etcdctl of its release for advice",
                ),
            };
            let name = &member.name;
            let is_known = [Check::Volumes, Check::Backup].contains(&check)
                && exam.findings.iter().any(|it| it.check == check && it.members.contains(name));
            match &problem.error {
                _ if is_known => {}
                Some(error) => {
                    let message = format!("{name} cannot {what}: {error}");
                    exam.findings
                        .push(Finding::warning(check, code, message).about(&[member]).advise(advice));
                }
                // The times of its fsyncs say more.
                None if problem.subject == Subject::Disk => {}
                None => {
                    let reason = format!(
                        "on {name}: the attempt to {what} has not ended in time. Check the target, or raise --timeout"
                    );
                    exam.gaps.push(Gap::new(&[check], reason));
                }
            }
        }
    }
}
