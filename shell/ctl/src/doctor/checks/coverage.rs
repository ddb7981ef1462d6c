//! What could not be examined, and what is wrong with the given endpoints.

use super::super::cluster::{ExaminedMember, Presence};
use super::super::facts::{Cause, Denial, Fault, Origin, Read, Visit};
use super::super::report::{Action, Check, Finding, Gap, Step};
use super::super::urls;
use super::{Exam, certificates, choice, names, why_unreached};
use std::collections::BTreeMap;

/// The checks that need a member's `/metrics`.
const FROM_METRICS: [Check; 9] = [
    Check::Compaction,
    Check::Disks,
    Check::Links,
    Check::State,
    Check::Backup,
    Check::Standby,
    Check::Volumes,
    Check::Settings,
    Check::Clients,
];

pub(super) fn check(exam: &mut Exam) {
    let given: Vec<_> = exam.cluster.facts.visits.iter().filter(|visit| visit.is_given).collect();
    if exam.cluster.members.is_empty() {
        exam.gaps.push(Gap::new(&Check::ALL, "no member has responded"));
    } else {
        member_list(exam, &given);
        unexamined_members(exam);
        missing_metrics(exam);
        unseen_hosts(exam);
        unconfirmed_reads(exam);
        missing_reports(exam);
    }
    given.iter().for_each(|visit| failed_endpoint(exam, visit, &given));
    // That is no matter of reachability, so clients fail there too.
    for visit in &exam.cluster.facts.visits {
        if !visit.is_given && matches!(visit.fault(), Some(Fault::Untrusted(..))) {
            failed_endpoint(exam, visit, &given);
        }
    }
}

fn member_list(exam: &mut Exam, given: &[&Visit]) {
    if exam.cluster.is_listed {
        return;
    }
    let faults = given.iter().filter(|visit| visit.fault().is_none()).filter_map(|it| it.list.as_ref().err());
    let cause = match faults.min_by_key(|fault| !matches!(fault, Fault::Denied(..))) {
        Some(Fault::Denied(Denial::NoQuorum, cause)) => {
            format!("{cause}. Use a client certificate, or make sure that --endpoints has all members")
        }
        Some(Fault::Denied(Denial::Blocked, cause)) => {
            format!("{cause}. Remove that block, or run doctor with another certificate, user or address")
        }
        Some(Fault::Denied(_, cause)) => format!("{cause}. Give valid credentials with --user or --cert"),
        Some(fault) => format!("{fault}. Give the client URL of a voter in --endpoints"),
        None => "no response".to_owned(),
    };
    // One member of a quorum knows the alarms of all. The certificates have a gap of their own.
    let checks: Vec<_> =
        Check::ALL.into_iter().filter(|it| ![Check::Alarms, Check::Certificates].contains(it)).collect();
    exam.gaps.push(Gap::new(
        &checks,
        format!("the member list is unknown, so members may be missing from this report: {cause}"),
    ));
}

fn unexamined_members(exam: &mut Exam) {
    let cluster = exam.cluster;
    let remedy = "Add client URLs that work from here to --endpoints";
    for presence in [Presence::Down, Presence::Silent, Presence::SeenByPeers, Presence::Unknown] {
        let members: Vec<_> = cluster.members.iter().filter(|member| member.presence == presence).collect();
        let cause =
            |member: &&ExaminedMember| format!("{} ({})", member.name, why_unreached(cluster, member));
        let causes = members.iter().map(cause).collect::<Vec<_>>().join(", ");
        let mut checks = [&FROM_METRICS[..], &[Check::Versions]].concat();
        checks.extend(members.iter().any(|member| member.vitals.is_none()).then_some(Check::Space));
        checks.extend(members.iter().any(|member| !member.is_learner).then_some(Check::Hashes));
        let reason = match presence {
            _ if members.is_empty() => continue,
            Presence::SeenByPeers => {
                format!("on {causes}: connected to peers, but not reachable from here. {remedy}")
            }
            Presence::Unknown => {
                checks.extend([Check::Quorum, Check::Members]);
                format!("on {causes}: down, or not reachable from here. {remedy}")
            }
            _ => format!("on {}: no response", names(&members)),
        };
        checks.sort_by_key(|check| *check as u8);
        exam.gaps.push(Gap::new(&checks, reason));
    }
}

fn missing_metrics(exam: &mut Exam) {
    let lacking: Vec<&ExaminedMember> =
        exam.cluster.examined().filter(|member| member.metrics.is_none()).collect();
    let Some(first) = lacking.first() else { return };
    let cause = match first.visit.map(|visit| &visit.metrics) {
        Some(Err(fault)) => fault.to_string(),
        _ => "a proxy sent the request to another member".to_owned(),
    };
    let mut checks = FROM_METRICS.to_vec();
    // The status of etcd 3.5 has no quota.
    if lacking.iter().any(|member| member.status.is_none_or(|status| status.db_size_quota == 0)) {
        checks.insert(0, Check::Space);
    }
    if lacking.iter().any(|member| member.version().is_none()) {
        checks.push(Check::Versions);
    }
    let reason = format!(
        "no metrics of {} ({cause}). Add the URLs that serve /metrics to --endpoints",
        names(&lacking)
    );
    exam.gaps.push(Gap::new(&checks, reason));
}

/// Go etcd and oxetcd 0.5.0 report nothing about their clients, and no operator can change that.
fn missing_reports(exam: &mut Exam) {
    let cluster = exam.cluster;
    let mut causes = BTreeMap::<_, Vec<_>>::new();
    for member in cluster.examined().filter(|_| cluster.is_listed) {
        let cause = match cluster.facts.reports.get(&member.id) {
            Some(Err(Fault::Denied(Denial::Other | Denial::NoUser, _))) => {
                "a member's report needs the root role".to_owned()
            }
            Some(Err(Fault::Silent)) => "no report in time. Check its load, or raise --timeout".to_owned(),
            Some(Err(fault)) => fault.to_string(),
            _ => continue,
        };
        causes.entry(cause).or_default().push(member);
    }
    for (cause, members) in causes {
        exam.gaps
            .push(Gap::new(&[Check::Settings, Check::Clients], format!("on {}: {cause}", names(&members))));
    }
    let mute = Vec::from_iter(cluster.examined().filter(|it| it.metrics.is_some() && it.release().is_none()));
    if mute.len() == cluster.examined().count() {
        exam.not_applicable.push(Check::Clients);
    } else if !mute.is_empty() {
        let reason = format!(
            "on {}: Go etcd and earlier releases of oxetcd do not report whom they reject",
            names(&mute)
        );
        exam.gaps.push(Gap { essential: false, ..Gap::new(&[Check::Clients], reason) });
    }
}

fn unconfirmed_reads(exam: &mut Exam) {
    let cluster = exam.cluster;
    // Without any read, the check of the quorum has a gap.
    let is_unknown = |it: &ExaminedMember| {
        it.read() == Read::Unknown
            && cluster.has_quorum() == Some(true)
            && !it.is_learner
            && !it.is_held_back()
    };
    let members: Vec<_> =
        cluster.examined().filter(|it| it.read() == Read::Unconfirmed || is_unknown(it)).collect();
    if !members.is_empty() {
        let reason = format!(
            "on {}: the last linearizable read was not served. Repeat this with a longer --timeout",
            names(&members)
        );
        exam.gaps.push(Gap::new(&[Check::Members], reason));
    }
}

fn unseen_hosts(exam: &mut Exam) {
    let with_metrics = || exam.cluster.examined().filter(|member| member.metrics.is_some());
    let is_late = |it: &&ExaminedMember| {
        it.host.is_pending || it.visit.is_some_and(|it| matches!(it.variables, Err(Fault::Silent)))
    };
    let (pending, unseen): (Vec<_>, Vec<_>) =
        with_metrics().filter(|it| !it.host.has_all_settings).partition(is_late);
    let unmeasured: Vec<_> =
        with_metrics().filter(|it| it.host.has_all_settings && it.host.free_bytes.contains(&None)).collect();
    if !pending.is_empty() {
        let mut checks = Vec::from_iter(exam.cluster.has_peer_tls().then_some(Check::Certificates));
        checks.extend([Check::Volumes, Check::Settings]);
        let reason = format!(
            "on {}: the time was too short to look for the process on this machine. Raise --timeout",
            names(&pending)
        );
        exam.gaps.push(Gap::new(&checks, reason));
    }
    if !unseen.is_empty() {
        let reason = format!(
            "on {}: Go etcd and oxetcd before 0.5.0 show their free disk space and their environment only to root on their own host. \
             If you monitor those otherwise, add --allow-unchecked=volumes,settings",
            names(&unseen)
        );
        exam.gaps.push(Gap::new(&[Check::Volumes, Check::Settings], reason));
        let reason = format!(
            "on {}: whether the TLS files have changed since the start is visible only on each host",
            names(&unseen)
        );
        exam.gaps.extend(exam.cluster.has_peer_tls().then(|| Gap::new(&[Check::Certificates], reason)));
    }
    if !unmeasured.is_empty() {
        let reason = format!(
            "on {}: the database or the WAL is not at its path, or its volume reports an error",
            names(&unmeasured)
        );
        exam.gaps.push(Gap::new(&[Check::Volumes], reason));
    }
}

/// An endpoint of a member that is down is covered by the finding about that member.
fn failed_endpoint(exam: &mut Exam, visit: &Visit, given: &[&Visit]) {
    let Some(fault) = visit.fault() else { return };
    let is_covered = |member: &ExaminedMember| {
        member.client_urls.contains(&visit.url)
            && matches!(member.presence, Presence::Down | Presence::Silent)
    };
    if exam.cluster.members.iter().any(is_covered) {
        return;
    }
    let has_expired = fault.cause() == Cause::ExpiredCertificate;
    if has_expired && certificates::is_invalid_at(exam.cluster.facts, &visit.url) {
        return;
    }
    let is_closed = fault.cause() == Cause::Unreachable;
    let advice = match fault {
        Fault::Silent => {
            "It accepts connections, so it is frozen or starting. A member does not respond until it has reached a quorum: start the \
             others, and read its server log. Its --listen-metrics-urls respond earlier, and can be given in --endpoints"
        }
        _ if has_expired => {
            "Renew the certificate that has expired, or correct the clock of this machine or of the member"
        }
        Fault::Untrusted(..) => {
            "Give --cacert the server's CA, and use a host name that its certificate has. If both are right, correct its --cert-file"
        }
        Fault::Failed(Cause::RejectedCertificate, _) => {
            "Give a client certificate that the server accepts, with --cert and --key"
        }
        _ if is_closed => "Start the member there, or correct --endpoints",
        _ if exam.cluster.facts.accepted_cas.contains_key(&Origin::ClientUrl(visit.url.clone()))
            && urls::has_tls(&visit.url) =>
        {
            "It speaks TLS, and closes the connection after the handshake. A member does that if its CRL lists the client certificate, \
             or is unreadable; its server log says which, as \"rejected connection\". Otherwise check that this is a client URL"
        }
        _ if urls::has_tls(&visit.url) => "Check that this is a client URL with TLS; otherwise use http://",
        _ => "Check that this is a client URL. If it has TLS, use https:// and --cacert",
    };
    let finding = Finding::warning(Check::Members, "endpoint-unreachable", format!("{}: {fault}", visit.url));
    let members = || exam.cluster.members.iter();
    let is_unlisted = exam.cluster.is_listed && members().all(|it| !it.client_urls.contains(&visit.url));
    let unstarted = Vec::from_iter(members().filter(|it| it.presence == Presence::Unstarted));
    let step = if is_closed && is_unlisted && !unstarted.is_empty() {
        // A member that a restore has skipped has the same cluster ID and a later term, so it can replace the restored data.
        let advice = "Correct --endpoints, or read the advice for";
        Step::new(format!("{advice} {} before you start a member there", names(&unstarted)), [])
    } else if is_closed {
        Step::new(advice, []).on(Action::Start, std::slice::from_ref(&visit.url))
    } else {
        Step::new(advice, [])
    };
    let mut finding = finding.step(step).if_it_lasts();
    if is_unlisted {
        finding = finding.advise("No member advertises this URL. If a former member is there, its data may have writes that the cluster lacks");
    }
    // Without the member list, only the client URL suggests that the peers use TLS.
    if *fault == Fault::Silent
        && (exam.cluster.has_peer_tls() || (!exam.cluster.is_listed && urls::has_tls(&visit.url)))
    {
        finding = finding.advise(certificates::PEER_ADVICE);
    }
    // A survivor that was restarted looks like this.
    let is_last_silent =
        given.iter().rfind(|it| it.fault() == Some(&Fault::Silent)).is_some_and(|it| it.url == visit.url);
    if exam.cluster.members.is_empty() && is_last_silent {
        finding =
            choice::of_unseen_survivor(finding, &given.iter().map(|it| it.url.clone()).collect::<Vec<_>>());
    }
    exam.findings.push(finding);
}
