//! Certificates that have expired, or will soon.

use super::super::cluster::{ExaminedMember, Presence};
use super::super::facts::{Chain, Facts, Origin};
use super::super::report::{Check, Finding, Gap, Severity};
use super::{Exam, names};
use std::collections::BTreeSet;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tls::Validity;

pub(super) fn check(exam: &mut Exam) {
    let facts = exam.cluster.facts;
    if facts.chains.is_empty() {
        exam.not_applicable.push(Check::Certificates);
    }
    let mut unread = Vec::new();
    for chain in &facts.chains {
        match &chain.certificates {
            Ok(_) => exam.findings.extend(first_expiry(chain, facts)),
            Err(_) if exam.cluster.examined().any(|it| it.reports_host() && is_at(it, &chain.origin)) => {}
            // It has responded at another URL, with the same certificate.
            Err(_) if exam.cluster.examined().any(|it| is_spare_url(it, &chain.origin)) => {}
            Err(fault) => unread.push(format!("{} ({fault})", place(&chain.origin))),
        }
    }
    if exam.cluster.members.is_empty() {
        return;
    }
    if !unread.is_empty() {
        exam.gaps.push(Gap::new(&[Check::Certificates], unread.join(", ")));
    }
    if !exam.cluster.is_listed {
        exam.gaps.push(Gap::new(&[Check::Certificates], "the peer URLs are unknown"));
    }
    for member in exam.cluster.examined() {
        exam.findings.extend(unseen_expiries(member, facts));
        if member.report.is_some_and(|report| report.has_more_certificates) {
            let reason = format!("on {}: its clients use more certificates than it lists", member.name);
            exam.gaps.push(Gap::new(&[Check::Certificates], reason));
        }
    }
    of_cas(exam);
    of_clients(exam);
}

/// The CAs in the members' files, which no handshake shows.
fn of_cas(exam: &mut Exam) {
    let facts = exam.cluster.facts;
    let known = facts.chains.iter().flat_map(|chain| {
        chain.certificates.iter().flatten().filter(|it| is_in_use(it, chain, &facts.chains))
    });
    let mut judged = BTreeSet::from_iter(known.map(|it| it.not_after));
    for member in exam.cluster.examined() {
        for (port, flag) in [("client", "--trusted-ca-file"), ("peer", "--peer-trusted-ca-file")] {
            let time =
                |name| Some(member.metrics?.matching(name, &[("file", "trusted"), ("use", port)])? as i64);
            let Some(period) =
                time("oxetcd_tls_ca_not_before_seconds").zip(time("oxetcd_tls_ca_not_after_seconds"))
            else {
                continue;
            };
            let mut ca = Validity::default();
            (ca.not_before, ca.not_after) = period;
            // A bundle may keep an expired CA that nothing uses. If something does, its rejections show.
            if (ca.not_before..ca.not_after).contains(&facts.now) && judged.insert(ca.not_after) {
                exam.findings.extend(expiry(&ca, &Origin::CaOfMember(member.name.clone(), flag), facts.now));
            }
        }
    }
}

/// The certificates with which clients have connected. An open connection outlives its certificate and its CA.
fn of_clients(exam: &mut Exam) {
    let facts = exam.cluster.facts;
    let reported =
        exam.cluster.examined().filter_map(|member| member.report).flat_map(|it| &it.client_certificates);
    let mut used = Vec::from_iter(reported.filter(|it| it.connections > 0 || it.defect.is_none()));
    used.sort_by_key(|it| (it.not_after, &it.subject, &it.issuer, it.defect.is_none()));
    used.dedup_by_key(|it| (it.not_after, &it.subject, &it.issuer));
    let known = || facts.chains.iter().flat_map(|chain| chain.certificates.iter().flatten());
    let findings = used.into_iter().filter_map(|it| {
        let origin = Origin::Client(it.address.clone());
        if let Some(defect) = &it.defect {
            let message = format!(
                "{} is connected with the certificate \"{}\" of \"{}\", and will be rejected when it reconnects: {defect}",
                place(&origin), it.subject, it.issuer
            );
            let advice = "Give that client a new certificate and the current CA, and restart it. Until then, restart no member";
            return Some(Finding::warning(Check::Certificates, "client-certificate-invalid", message).advise(advice));
        }
        let mut validity = Validity::default();
        (validity.subject, validity.not_before, validity.not_after) = (it.subject.clone(), it.not_before, it.not_after);
        let is_judged = known().any(|other| (&other.subject, other.not_after) == (&it.subject, it.not_after));
        expiry(&validity, &origin, facts.now).filter(|_| !is_judged)
    });
    exam.findings.extend(findings.take(CLIENT_FINDINGS_MAX));
}

fn is_at(member: &ExaminedMember, origin: &Origin) -> bool {
    matches!(origin, Origin::PeerUrl(url) if member.peer_urls.contains(url))
}

fn is_spare_url(member: &ExaminedMember, origin: &Origin) -> bool {
    let Origin::ClientUrl(url) = origin else { return false };
    member.client_urls.contains(url)
        && member.url().is_some_and(|used| used != url && super::super::urls::has_tls(used))
}

/// For the certificates that no handshake from here has shown.
fn unseen_expiries(member: &ExaminedMember, facts: &Facts) -> Vec<Finding> {
    let reported = |name| {
        let time = |metric| Some(member.metrics?.labelled(metric, "use", name)? as i64);
        let mut it = Validity::default();
        (it.not_before, it.not_after) =
            (time("oxetcd_tls_not_before_seconds")?, time("oxetcd_tls_not_after_seconds")?);
        Some(it)
    };
    let is_unread =
        facts.chains.iter().any(|chain| is_at(member, &chain.origin) && chain.certificates.is_err());
    let as_client =
        reported("peer_client").filter(|_| member.host.has("has-peer-client-certificate", "true"));
    let files = [
        ("--peer-cert-file", reported("peer").filter(|_| is_unread)),
        ("--peer-client-cert-file", as_client.or_else(|| member.host.peer_client_certificate.clone())),
    ];
    let check = |(flag, it): (_, Option<Validity>)| {
        expiry(&it?, &Origin::MemberFile(member.name.clone(), flag), facts.now)
    };
    files.into_iter().filter_map(check).collect()
}

/// Whether there is a finding that a certificate of the handshake with the client URL `url` is not valid now.
pub(super) fn is_invalid_at(facts: &Facts, url: &str) -> bool {
    let is_involved = |chain: &&Chain| match &chain.origin {
        Origin::ClientUrl(own) => own == url,
        Origin::PeerUrl(_) | Origin::MemberFile(..) | Origin::CaOfMember(..) | Origin::Client(_) => false,
        Origin::CertFile(_) | Origin::CaFile(_) => true,
    };
    let mut findings = facts.chains.iter().filter(is_involved).filter_map(|chain| first_expiry(chain, facts));
    findings.any(|finding| finding.severity == Severity::Critical)
}

/// Whether there is a finding that a certificate of `member` is not valid now, which explains why it seems absent.
pub(super) fn locks_out(member: &ExaminedMember, facts: &Facts) -> bool {
    let is_own = |chain: &&Chain| match &chain.origin {
        Origin::ClientUrl(url) => member.presence != Presence::Examined && member.client_urls.contains(url),
        origin => is_at(member, origin),
    };
    let seen = facts.chains.iter().filter(is_own).filter_map(|chain| first_expiry(chain, facts));
    seen.chain(unseen_expiries(member, facts)).any(|finding| finding.severity == Severity::Critical)
}

/// Takes the place of the remedies that remove `members` or give up their data.
pub(super) fn renew_first(finding: Finding, members: &[&ExaminedMember]) -> Finding {
    finding.advise(format!(
        "A certificate of {} is not valid. Keep all data, renew it as above, and run doctor again",
        names(members)
    ))
}

fn first_expiry(chain: &Chain, facts: &Facts) -> Option<Finding> {
    let in_use = chain.certificates.iter().flatten().filter(|it| is_in_use(it, chain, &facts.chains));
    let first_to_end = in_use.min_by_key(|it| (it.not_before <= facts.now, it.not_after))?;
    expiry(first_to_end, &chain.origin, facts.now)
}

/// A CA counts only if it has issued one of the certificates, and the same bundle has no renewal of it.
fn is_in_use(certificate: &Validity, own: &Chain, all: &[Chain]) -> bool {
    let is_bundle = |chain: &Chain| matches!(chain.origin, Origin::CaFile(_));
    let siblings = own.certificates.as_deref().unwrap_or_default();
    if !is_bundle(own) && siblings.first() == Some(certificate) {
        return true;
    }
    let mut issued =
        all.iter().filter(|chain| !is_bundle(chain)).flat_map(|chain| chain.certificates.iter().flatten());
    issued.any(|other| other.issuer == certificate.subject)
        && !siblings
            .iter()
            .any(|other| other.subject == certificate.subject && other.not_after > certificate.not_after)
}

fn expiry(certificate: &Validity, origin: &Origin, now: i64) -> Option<Finding> {
    let Validity { subject, issuer, not_before, not_after, .. } = certificate;
    let name = if subject.is_empty() { String::new() } else { format!(" \"{subject}\"") };
    let what = format!("the certificate{name} of {}", place(origin));
    let left = not_after.saturating_sub(now);
    // Short-lived certificates are renewed automatically, usually with a third of their lifetime left.
    let notice = NOTICE_SECONDS.min(not_after.saturating_sub(*not_before) / 5);
    let finding = if now < *not_before {
        let message = format!("{what} is not valid before {}", date(*not_before));
        return Some(
            Finding::critical(Check::Certificates, "certificate-not-yet-valid", message)
                .advise("Correct the clock of this machine or of the CA, and issue the certificate again"),
        );
    } else if left < 0 {
        // With --peer-auto-tls, members do not verify each other.
        let is_unverified = subject == issuer && matches!(origin, Origin::PeerUrl(_));
        let finding = if is_unverified { Finding::warning } else { Finding::critical };
        finding(
            Check::Certificates,
            "certificate-expired",
            format!("{what} expired at {}; the clock of this machine says {}", date(*not_after), date(now)),
        )
    } else if left < notice {
        let time = if left < 2 * DAY { format!("{} h", left / 3600) } else { format!("{} days", left / DAY) };
        let message = format!("{what} expires in {time}, at {}", date(*not_after));
        Finding::warning(Check::Certificates, "certificate-expiring", message)
    } else {
        return None;
    };
    Some(finding.advise(match origin {
        Origin::ClientUrl(_) | Origin::PeerUrl(_) if subject == issuer => {
            "Renew it. If it comes from --auto-tls or --peer-auto-tls, delete fixtures/ in the data directory and restart the member"
        }
        Origin::ClientUrl(_) => "Renew it, and overwrite that member's --cert-file and --key-file. No restart is needed",
        Origin::PeerUrl(_) => {
            "Renew it, and overwrite that member's --peer-cert-file and --peer-key-file. No restart is needed"
        }
        Origin::MemberFile(..) => "Renew it, and overwrite that file and its key. No restart is needed",
        Origin::Client(_) => "Renew it, and have that client load it",
        Origin::CertFile(_) => "Renew it, here and on the clients that share it",
        Origin::CaFile(_) | Origin::CaOfMember(..) => "Renew the CA, and distribute it to all members and clients. Go etcd must be restarted to load it",
    }))
}

pub(super) fn place(origin: &Origin) -> String {
    match origin {
        Origin::ClientUrl(url) => format!("the client URL {url}"),
        Origin::PeerUrl(url) => format!("the peer URL {url}"),
        Origin::MemberFile(name, flag) => format!("{name}'s {flag}"),
        Origin::CaOfMember(name, flag) => format!("a CA in {name}'s {flag}"),
        Origin::Client(address) => format!("the client at {address}"),
        Origin::CertFile(path) => format!("--cert {path}"),
        Origin::CaFile(path) => format!("--cacert {path}"),
    }
}

fn date(seconds: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok().and_then(|time| time.format(&Rfc3339).ok());
    time.unwrap_or_else(|| "an invalid time".to_owned())
}

pub(super) const PEER_ADVICE: &str = "An expired peer certificate or a wrong clock can cause this too. Check --peer-cert-file and --peer-client-cert-file on all members";
/// `etcdctl endpoint certificates` lists all.
const CLIENT_FINDINGS_MAX: usize = 10;
const DAY: i64 = 24 * 3600;
const NOTICE_SECONDS: i64 = 30 * DAY;
