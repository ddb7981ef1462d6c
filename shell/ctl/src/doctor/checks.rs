//! The diagnosis: pure functions from the facts to findings and gaps. docs/internals/doctor.md lists the codes.

mod bundles;
mod certificates;
mod choice;
mod commits;
mod consistency;
mod coverage;
mod differences;
mod disks;
mod file_form;
mod links;
mod membership;
mod peer_tls;
mod permissions;
mod probes;
mod production;
mod quorum;
mod rejections;
mod rules;
mod services;
mod settings;
mod space;
mod splits;
mod stalls;
mod storage;
mod symptoms;
#[cfg(test)]
mod tests;
mod volumes;

use super::cluster::{Cluster, ExaminedMember, Presence};
use super::commands::Etcdctl;
use super::facts::Facts;
use super::report::{Check, Finding, Gap, MemberRow, Note, Recommendation, Report, Severity, Verdict, safe};

/// The cluster under examination, and what the checks have said about it so far.
struct Exam<'a> {
    cluster: &'a Cluster<'a>,
    etcdctl: &'a Etcdctl,
    findings: Vec<Finding>,
    evidence: Vec<Note>,
    recommendations: Vec<Recommendation>,
    gaps: Vec<Gap>,
    not_applicable: Vec<Check>,
    /// Checks that have not passed, although the finding belongs to another one.
    covered: Vec<Check>,
    /// Members hold different data, so only the finding about that may advise to give any up.
    has_open_choice: bool,
}

pub(super) fn diagnose(facts: &Facts, etcdctl: &Etcdctl) -> Report {
    let cluster = &Cluster::of(facts);
    let is_split = splits::groups(cluster).len() > 1;
    let mut exam = Exam {
        cluster,
        etcdctl,
        findings: Vec::new(),
        evidence: Vec::new(),
        recommendations: Vec::new(),
        gaps: Vec::new(),
        not_applicable: Vec::new(),
        covered: Vec::new(),
        has_open_choice: is_split || consistency::divergence(cluster).is_some(),
    };
    splits::check(&mut exam);
    coverage::check(&mut exam);
    services::check_waiting(&mut exam);
    certificates::check(&mut exam);
    bundles::check(&mut exam);
    if !cluster.members.is_empty() {
        // Causes come before their symptoms.
        if !is_split {
            consistency::check(&mut exam);
        }
        settings::check(&mut exam);
        differences::check(&mut exam);
        peer_tls::check(&mut exam);
        volumes::check(&mut exam);
        quorum::check(&mut exam);
        commits::check(&mut exam);
        membership::check(&mut exam);
        storage::check(&mut exam);
        rules::check(&mut exam);
        disks::check(&mut exam);
        links::check(&mut exam);
        stalls::check(&mut exam);
        services::check(&mut exam);
        probes::check(&mut exam);
        rejections::check(&mut exam);
        symptoms::check(&mut exam);
        production::check(&mut exam);
    }
    file_form::rewrite(&mut exam);
    permissions::annotate(&mut exam);
    exam.into_report()
}

/// The symptoms in `facts` that may pass within seconds, in a form that can be compared between rounds.
pub(super) fn passing_symptoms(facts: &Facts) -> Vec<(&'static str, Vec<String>)> {
    let report = diagnose(facts, &Etcdctl::default());
    let findings = report.findings.into_iter().filter(|finding| finding.may_pass);
    let mut symptoms: Vec<_> = findings.map(|finding| (finding.code, finding.members)).collect();
    if report.members.is_empty() {
        symptoms.push(("no-response", Vec::new()));
    }
    // A member that restarts reaches its peers before it serves clients.
    let unseen = report.members.into_iter().filter(|member| member.presence == Presence::SeenByPeers);
    symptoms.extend(unseen.map(|member| ("not-examined", vec![member.name])));
    symptoms
}

/// Whether a disk or a write may hang or be slow, and more rounds can tell.
pub(super) fn awaits_disk(facts: &Facts) -> bool {
    let cluster = &Cluster::of(facts);
    stalls::is_open(cluster) || commits::is_open(cluster)
}

/// When another round can show that the idle links work, as a time since the first.
pub(super) fn awaits_links(facts: &Facts) -> Option<std::time::Duration> {
    links::next_look(&Cluster::of(facts))
}

/// How long to wait before the members' reports can show whether something goes on.
pub(super) fn awaits_recurrence(facts: &Facts) -> Option<std::time::Duration> {
    let is_explained = !diagnose(facts, &Etcdctl::default()).findings.is_empty();
    symptoms::next_look(&Cluster::of(facts), is_explained)
}

impl Exam<'_> {
    /// The command line that sends `command` to the working voters.
    fn command(&self, command: &str) -> String {
        self.etcdctl.at(&self.cluster.endpoints(), command)
    }

    /// The command line that sends `command` to the working voters other than `member`.
    fn command_without(&self, member: &ExaminedMember, command: &str) -> String {
        let mut endpoints = self.cluster.endpoints();
        if endpoints.len() > 1 {
            endpoints.retain(|url| Some(*url) != member.url());
        }
        self.etcdctl.at(&endpoints, command)
    }

    /// Adds a cause to the advice for a member that may be unable to connect to its peers.
    fn with_peer_certificates(&self, finding: Finding) -> Finding {
        if self.cluster.has_peer_tls() { finding.advise(certificates::PEER_ADVICE) } else { finding }
    }

    fn into_report(self) -> Report {
        let Self {
            cluster,
            mut findings,
            evidence,
            recommendations,
            mut gaps,
            mut not_applicable,
            covered,
            ..
        } = self;
        findings.sort_by_key(|finding| finding.severity);
        for gap in &mut gaps {
            gap.essential &= !gap.checks.iter().all(|check| cluster.facts.allowed_gaps.contains(check));
        }
        let is_mentioned = |check: &Check| {
            covered.contains(check)
                || findings.iter().any(|it| it.check == *check)
                || gaps.iter().any(|it| it.checks.contains(check))
        };
        not_applicable =
            Check::ALL.into_iter().filter(|it| not_applicable.contains(it) && !is_mentioned(it)).collect();
        let passed =
            Check::ALL.into_iter().filter(|it| !is_mentioned(it) && !not_applicable.contains(it)).collect();
        let verdict = match findings.first().map(|finding| finding.severity) {
            Some(Severity::Critical) => Verdict::Critical,
            _ if cluster.members.is_empty() => Verdict::Incomplete,
            // The verdict `warning` says that the cluster serves.
            _ if cluster.has_quorum().is_none() && !cluster.is_standby() => Verdict::Incomplete,
            Some(Severity::Warning) => Verdict::Warning,
            None if gaps.iter().any(|gap| gap.essential) => Verdict::Incomplete,
            None => Verdict::Healthy,
        };
        Report {
            verdict,
            cluster_id: cluster.id.map(|id| format!("{id:x}")),
            members: cluster.members.iter().map(|member| row(cluster, member)).collect(),
            findings,
            evidence,
            recommendations,
            not_checked: gaps,
            passed,
            not_applicable,
        }
    }
}

fn row(cluster: &Cluster, member: &ExaminedMember) -> MemberRow {
    let role = match member {
        _ if member.standby_state().is_some() => "standby",
        _ if cluster.leader().is_some_and(|leader| leader.id == member.id) => "leader",
        ExaminedMember { is_learner: true, .. } => "learner",
        _ if cluster.is_listed || member.presence == Presence::Examined => "voter",
        _ => "unknown",
    };
    let vitals = member.vitals.as_ref();
    MemberRow {
        id: format!("{:x}", member.id),
        name: safe(&member.name),
        role,
        presence: member.presence,
        endpoint: member.url().or(member.client_urls.first().map(String::as_str)).map(safe),
        version: member.version().map(safe),
        release: member.release().map(safe),
        db_bytes: vitals.map(|it| it.db_bytes),
        db_in_use_bytes: vitals.map(|it| it.db_in_use_bytes),
        quota_bytes: vitals.map(|it| it.quota_bytes).filter(|bytes| *bytes > 0),
    }
}

/// As `m1, m2`.
fn names(members: &[&ExaminedMember]) -> String {
    members.iter().map(|member| &*member.name).collect::<Vec<_>>().join(", ")
}

/// Why `member` did not respond at its advertised client URLs.
fn why_unreached(cluster: &Cluster, member: &ExaminedMember) -> String {
    match (member.attempts(cluster.facts).next(), member.client_urls.first()) {
        (Some(visit), _) => match visit.fault() {
            Some(fault) => format!("{}: {fault}", visit.url),
            None if visit.cluster_id().is_some_and(|id| Some(id) != cluster.id) => {
                format!("{} is served by another cluster", visit.url)
            }
            None => format!("{} leads to another member", visit.url),
        },
        (None, Some(url)) => format!("it advertises {url}, which is local to its host"),
        (None, None) => "its client URL is unknown".to_owned(),
    }
}
