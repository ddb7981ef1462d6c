//! The warnings that members log, and the errors that need not be a fault. Beside other findings they are evidence. If nothing explains
//! them and they go on during the examination, they are the finding.

use super::super::cluster::{Cluster, ExaminedMember};
use super::super::report::{Check, Finding, Note, safe};
use super::rejections::{Meaning, meaning};
use super::{Exam, names};
use extapi::facts::{Cause, History, MemberFacts};
use std::collections::BTreeMap;
use std::time::Duration;

/// Seconds with an event, before another is waited for.
const SECONDS_MIN: usize = 2;
/// The default `--timeout` leaves no more.
const WAIT_SECONDS_MAX: u64 = 6;
const NOTES_MAX: usize = 8;
const LAG_REVISIONS_MIN: u64 = 1000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Warning,
    Failure(Cause),
    Slowness,
}

struct Symptom<'a> {
    /// The same in every report.
    key: (Kind, &'a str),
    text: String,
    history: &'a History,
    has_error: bool,
    /// The member that it is about.
    peer: Option<u64>,
}

/// One symptom on all members that have it.
type Shared<'a> = (Vec<&'a ExaminedMember<'a>>, Symptom<'a>);

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    exam.findings.extend(cluster.examined().filter_map(lagging_watcher));
    if exam.findings.is_empty() {
        let has_grown = |member: &ExaminedMember, earlier: &Symptom| {
            let mut later = member.later_report.into_iter().flat_map(|it| symptoms(cluster, it));
            earlier.history.recurs(SECONDS_MIN)
                && later.any(|it| it.key == earlier.key && it.history.total > earlier.history.total)
        };
        exam.findings.extend(shared(cluster, has_grown).iter().take(NOTES_MAX).map(finding));
    } else {
        note_symptoms(exam);
    }
    exam.evidence.extend(cluster.examined().filter_map(heavy_client));
}

fn heavy_client(member: &ExaminedMember) -> Option<Note> {
    let it = member.report?.busiest_client.as_ref()?;
    let bytes = it.received_bytes_per_second + it.sent_bytes_per_second;
    let message = format!(
        "the busiest client is {}, with {:.0} requests/s such as {}, {}/s, {:.0} keys/s and {} watchers",
        it.client,
        it.requests_per_second,
        it.method,
        stdx::text::size_text(bytes as u64),
        it.keys_per_second,
        it.watchers
    );
    let is_heavy =
        it.requests_per_second >= 20.0 || bytes >= 1e5 || it.keys_per_second >= 1e4 || it.watchers >= 500;
    is_heavy.then(|| Note { members: vec![safe(&member.name)], message: safe(message) })
}

fn note_symptoms(exam: &mut Exam) {
    let cluster = exam.cluster;
    let is_telling = |member: &ExaminedMember, it: &Symptom| {
        let is_connected =
            it.peer.zip(member.metrics).is_some_and(|(id, metrics)| metrics.connected_peers().contains(&id));
        let has_passed = is_connected && it.history.age() > WAIT_SECONDS_MAX;
        // A member may log a lasting error only once.
        !has_passed && (it.history.recurs(SECONDS_MIN) || it.has_error)
    };
    let note = |(members, symptom): Shared| Note {
        members: members.iter().map(|member| safe(&member.name)).collect(),
        message: safe(describe(&symptom)),
    };
    exam.evidence.extend(shared(cluster, is_telling).into_iter().take(NOTES_MAX).map(note));
}

/// How long until the next of the events that recur is due, if one would be a finding.
pub(super) fn next_look(cluster: &Cluster, is_explained: bool) -> Option<Duration> {
    let reports = || cluster.examined().filter_map(|member| member.report);
    let recurring = reports()
        .flat_map(|it| symptoms(cluster, it))
        .filter(|it| !is_explained && it.history.recurs(SECONDS_MIN));
    let due = recurring.map(|it| it.history.pause().saturating_sub(it.history.age()).saturating_add(1));
    let is_lagging =
        reports().flat_map(|it| &it.lagging_watchers).any(|it| it.lag_revisions >= LAG_REVISIONS_MIN);
    due.filter(|seconds| *seconds <= WAIT_SECONDS_MAX)
        .chain(is_lagging.then_some(1))
        .max()
        .map(Duration::from_secs)
}

fn symptoms<'a>(cluster: &'a Cluster, report: &'a MemberFacts) -> impl Iterator<Item = Symptom<'a>> {
    let warnings = report.warnings.iter().map(|row| {
        let peer = cluster.members.iter().find(|it| row.detail.who == Some(format!("{:x}", it.id)));
        let who = peer.map(|it| it.name.clone()).or_else(|| row.detail.who.clone());
        let fields = [("", &who), ("took ", &row.detail.took), ("", &row.detail.error)];
        let fields = Vec::from_iter(
            fields.iter().filter_map(|(name, value)| Some(format!("{name}{}", value.as_ref()?))),
        );
        let text = if fields.is_empty() {
            row.message.clone()
        } else {
            format!("{} ({})", row.message, fields.join(": "))
        };
        let kind = if row.detail.took.is_some() { Kind::Slowness } else { Kind::Warning };
        Symptom {
            key: (kind, &row.message),
            text,
            history: &row.history,
            has_error: row.detail.error.is_some(),
            peer: peer.map(|it| it.id),
        }
    });
    let failures =
        report.rejections.iter().filter(|row| matches!(meaning(row.cause), Meaning::Symptom)).map(|row| {
            let what =
                if row.cause == Cause::PeerTls { "a TLS handshake on the peer port" } else { "a request" };
            let text = format!("{what} from {} has failed ({})", row.client, row.message);
            Symptom {
                key: (Kind::Failure(row.cause), &row.client),
                text,
                history: &row.history,
                has_error: false,
                peer: None,
            }
        });
    warnings.chain(failures)
}

/// The symptoms that pass `test`, those with a cause and the newest first.
fn shared<'a>(cluster: &'a Cluster<'a>, test: impl Fn(&ExaminedMember, &Symptom) -> bool) -> Vec<Shared<'a>> {
    let mut all = BTreeMap::<_, Shared>::new();
    for member in cluster.examined() {
        for symptom in
            member.report.into_iter().flat_map(|it| symptoms(cluster, it)).filter(|it| test(member, it))
        {
            let (mut members, newest) = match all.remove(&symptom.key) {
                Some((members, other)) if other.history.age() <= symptom.history.age() => (members, other),
                other => (other.map(|it| it.0).unwrap_or_default(), symptom),
            };
            members.push(member);
            all.insert(newest.key, (members, newest));
        }
    }
    let mut all = Vec::from_iter(all.into_values());
    all.sort_by_key(|(_, it)| (!it.history.recurs(SECONDS_MIN), !it.has_error, it.history.age()));
    all
}

fn describe(Symptom { text, history, .. }: &Symptom) -> String {
    match history.count() {
        1 => format!("{text}, {} s ago", history.age()),
        count => format!("{text}, {count} times in {} s", history.span()),
    }
}

fn finding((members, symptom): &Shared) -> Finding {
    let (check, code, advice) = match symptom.key.0 {
        Kind::Warning => (Check::State, "repeated-warning", "The server log has the whole lines"),
        Kind::Slowness => (
            Check::State,
            "slow-requests",
            "etcdctl top shows the slow requests and the busiest clients. If there are none, check the CPU and memory of the host",
        ),
        Kind::Failure(Cause::Peer | Cause::PeerTls) => (
            Check::Links,
            "requests-failing",
            "Find what calls the peer port from there. Stop it if it is a former member, and give a client the client URL",
        ),
        Kind::Failure(Cause::Revision) => (
            Check::Clients,
            "requests-failing",
            "Have that client list its keys again after this error, or keep more history with --auto-compaction-retention",
        ),
        Kind::Failure(Cause::Lease) => (
            Check::Clients,
            "requests-failing",
            "Have that client renew its lease in time, and take a new one after this error",
        ),
        Kind::Failure(_) => (
            Check::Clients,
            "requests-failing",
            "Check that client's requests, its timeout and its endpoints",
        ),
    };
    Finding::warning(check, code, format!("on {}: {}", names(members), describe(symptom)))
        .about(members)
        .advise(advice)
}

/// One that catches up is no finding.
fn lagging_watcher(member: &ExaminedMember) -> Option<Finding> {
    let earlier = member.report?.lagging_watchers.iter().filter(|it| it.lag_revisions >= LAG_REVISIONS_MIN);
    let is_stuck = |later: &&extapi::usage::report::LaggingWatcher| {
        earlier.clone().any(|it| it.client == later.client && it.lag_revisions <= later.lag_revisions)
    };
    let stuck = member.later_report?.lagging_watchers.iter().find(is_stuck)?;
    let message = format!(
        "a watcher of {} on {} is {} revisions behind, and does not catch up",
        stuck.client, member.name, stuck.lag_revisions
    );
    let advice =
        "That client reads its events too slowly or not at all. Restart it, or have it watch fewer keys";
    Some(Finding::warning(Check::Clients, "watcher-lagging", message).about(&[member]).advise(advice))
}
