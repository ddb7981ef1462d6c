//! Whether the members could connect to each other again. Open connections outlive the certificates that they began with.

use super::super::cluster::{Cluster, ExaminedMember};
use super::super::facts::Origin;
use super::super::report::{Check, Finding, Gap};
use super::{Exam, names};
use tls::Validity;

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    let before = exam.findings.len();
    if cluster.has_peer_tls() {
        for member in &cluster.members {
            match defect(cluster, member) {
                Ok(defect) => exam.findings.extend(defect.map(|it| rejected(member, &it))),
                Err(doubt) => {
                    exam.gaps.push(Gap::new(&[Check::Certificates], format!("on {}: {doubt}", member.name)))
                }
            }
        }
        exam.gaps.extend(several_issuers(cluster));
    }
    if exam.findings.len() == before {
        let finding = failing_redials(cluster);
        exam.covered.extend((finding.is_some() && cluster.has_peer_tls()).then_some(Check::Certificates));
        exam.findings.extend(finding);
    } else {
        exam.covered.push(Check::Links);
    }
}

/// The certificate at each peer URL of `member`, with the URL.
fn presented<'a>(cluster: &Cluster<'a>, member: &ExaminedMember) -> Vec<(&'a str, &'a Validity)> {
    let mut found = Vec::new();
    for chain in &cluster.facts.chains {
        if let (Origin::PeerUrl(url), Ok([leaf, ..])) = (&chain.origin, chain.certificates.as_deref())
            && member.peer_urls.contains(url)
        {
            found.push((&**url, leaf));
        }
    }
    found
}

/// Why peers reject a certificate of `member`. The error says why that is unknown.
fn defect(cluster: &Cluster, member: &ExaminedMember) -> Result<Option<String>, &'static str> {
    let (host, certificates) = (&member.host, presented(cluster, member));
    let peers = || cluster.examined().filter(|peer| peer.id != member.id).map(|peer| &peer.host);
    for (url, certificate) in &certificates {
        // A self-signed certificate suggests --peer-auto-tls, which a variable may have set.
        let is_verified = peers().any(|peer| {
            !peer.has("verifies-peer-host", "false")
                && (peer.has_all_settings || certificate.subject != certificate.issuer)
        });
        let defect =
            dial::Address::of_url(url, 443).and_then(|address| certificate.defect_as_server(address.host()));
        if let Some(defect) = defect.filter(|_| is_verified && !url.starts_with("unix")) {
            return Ok(Some(format!("--peer-cert-file: {defect}")));
        }
    }
    if host.has("has-peer-client-certificate", "true") {
        return match &host.peer_client_certificate {
            Some(it) if it.lacks_client_auth() => {
                Ok(Some(format!("--peer-client-cert-file: {NO_CLIENT_AUTH}")))
            }
            None if !member.reports_host() => Err("its --peer-client-cert-file can be read only on its host"),
            _ => Ok(None),
        };
    }
    if !certificates.iter().any(|(_, it)| it.lacks_client_auth()) {
        return Ok(None);
    }
    if !host.settings.is_empty() && peers().any(|peer| peer.has("requires-peer-certificate", "true")) {
        return Ok(Some(format!("--peer-cert-file: {NO_CLIENT_AUTH}")));
    }
    if host.has_all_settings && peers().all(|peer| peer.has_all_settings) {
        return Ok(None);
    }
    Err(
        "its peer certificate lacks clientAuth, which is right only with a --peer-client-cert-file or without mTLS",
    )
}

const NO_CLIENT_AUTH: &str = "its extended key usage lacks clientAuth";

fn rejected(member: &ExaminedMember, defect: &str) -> Finding {
    let message =
        format!("only the open connections of {} work, because its peers reject its {defect}", member.name);
    Finding::critical(Check::Certificates, "peer-certificate-rejected", message).about(&[member]).advise(
        "Restart no member. Issue a certificate with the host of the peer URL as a SAN, and with serverAuth and clientAuth. \
         Overwrite the file and its key; the member loads them by itself",
    )
}

/// oxetcd dials its peers every few seconds, and so finds out. Go etcd loads its CAs only at its start.
fn several_issuers(cluster: &Cluster) -> Option<Gap> {
    let all = cluster.members.iter().flat_map(|member| presented(cluster, member));
    let issuers: Vec<_> = all.filter(|(_, it)| it.subject != it.issuer).map(|(_, it)| &it.issuer).collect();
    let is_tried = cluster.examined().all(ExaminedMember::reports_host);
    (!is_tried && issuers.iter().any(|it| *it != issuers[0])).then(|| {
        Gap::new(
            &[Check::Certificates],
            "the peer certificates have different CAs, and Go etcd does not show which it trusts",
        )
    })
}

fn failing_redials(cluster: &Cluster) -> Option<Finding> {
    let mut pairs = Vec::new();
    let mut diallers = Vec::new();
    for member in cluster.examined() {
        let ids = member.metrics.map(|it| it.undiallable_peers()).unwrap_or_default();
        let peers: Vec<_> =
            cluster.members.iter().filter(|peer| peer.is_up() && ids.contains(&peer.id)).collect();
        if !peers.is_empty() {
            pairs.push(format!("from {} to {}", member.name, names(&peers)));
            diallers.push(member);
        }
    }
    let message = format!("only open connections work, and new ones fail {}", pairs.join("; "));
    let advice = format!(
        "Restart no member. Check the peer certificates, their CAs, DNS and firewalls. The server log of {} has the error, as \
         \"new connections to a connected peer\"",
        names(&diallers)
    );
    (!pairs.is_empty()).then(|| {
        Finding::warning(Check::Links, "reconnect-fails", message)
            .about(&diallers)
            .advise(advice)
            .if_it_lasts()
    })
}
