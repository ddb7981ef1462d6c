//! CA bundles that have the root of an intermediate CA, and so admit every certificate under that root.
//!
//! A port names the CAs of its bundle when it asks for a client certificate, also with Go etcd.

use super::super::facts::{Chain, Facts, Origin};
use super::super::report::{Check, Finding};
use super::Exam;
use super::certificates::place;
use std::collections::BTreeSet;
use tls::Validity;

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    let (mut origins, mut names) = (Vec::new(), BTreeSet::new());
    for chain in &cluster.facts.chains {
        let excess = excess(chain, cluster.facts);
        origins.extend((!excess.is_empty()).then_some(&chain.origin));
        names.extend(excess.into_iter().map(|name| format!("\"{name}\"")));
    }
    if origins.is_empty() {
        return;
    }
    let is_among = |urls: &[String]| {
        origins
            .iter()
            .any(|it| matches!(it, Origin::ClientUrl(url) | Origin::PeerUrl(url) if urls.contains(url)))
    };
    let members: Vec<_> =
        cluster.members.iter().filter(|it| is_among(&it.client_urls) || is_among(&it.peer_urls)).collect();
    let message = format!(
        "every certificate under {} is accepted, not only those of the issuing CA, at {}",
        Vec::from_iter(names).join(" or "),
        Vec::from_iter(origins.iter().map(|origin| place(origin))).join(", ")
    );
    let advice = "Unless clients or members need that, keep only the issuing CA in --trusted-ca-file and --peer-trusted-ca-file. \
                  Run this on the directory of the certificates, and copy the changed files. Restart Go etcd members one at a time";
    let finding = Finding::warning(Check::Certificates, "ca-bundle-too-wide", message).about(&members);
    exam.findings.push(finding.run(advice, ["etcdutl cert trim --dir DIR".to_owned()]));
}

/// The CAs that the port of `chain` accepts, and that are above the CA of its certificate or of `--cert`.
fn excess<'a>(chain: &Chain, facts: &'a Facts) -> Vec<&'a str> {
    let Some(accepted) = facts.accepted_cas.get(&chain.origin) else { return Vec::new() };
    let is_involved = |other: &&Chain| {
        other.origin == chain.origin
            || matches!((&chain.origin, &other.origin), (Origin::ClientUrl(_), Origin::CertFile(_)))
    };
    let leaves: Vec<&Validity> = facts
        .chains
        .iter()
        .filter(is_involved)
        .filter_map(|it| it.certificates.as_ref().ok()?.first())
        .collect();
    let all: Vec<_> = facts.chains.iter().flat_map(|it| it.certificates.iter().flatten()).collect();
    tls::cas_above_issuer(accepted, &leaves, &all)
}
