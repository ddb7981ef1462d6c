//! What docs/production.md asks for, and the cluster lacks. Only what the members report is judged.

use super::super::report::{Recommendation, safe};
use super::{Exam, names};
use extapi::facts::MemberFacts;

/// A code, whether a member lacks it, and the advice.
type Item = (&'static str, fn(&MemberFacts) -> bool, &'static str);

const OF_EACH_MEMBER: [Item; 8] = [
    (
        "no-client-mtls",
        |it| !has_mtls(it, "listen-client-urls", "trusted-ca-file"),
        "Require mTLS on the client port",
    ),
    (
        "no-peer-mtls",
        |it| !has_mtls(it, "listen-peer-urls", "peer-trusted-ca-file"),
        "Require mTLS on the peer port",
    ),
    (
        "shared-ca",
        |it| !it.setting("client-cas").is_empty() && it.setting("client-cas") == it.setting("peer-cas"),
        "Use separate CAs for clients and peers",
    ),
    ("no-auth", |it| !it.is_auth_enabled, "Enable auth"),
    (
        "no-auto-compaction",
        |it| ["", "0"].contains(&it.setting("auto-compaction-retention")),
        "Set --auto-compaction-retention=1h, unless a client such as kube-apiserver compacts",
    ),
    ("no-auto-maintenance", |it| it.setting("auto-maintenance") != "true", "Set --auto-maintenance"),
    (
        "no-backup",
        |it| it.setting("backup-url").is_empty(),
        "Set --backup-url, unless you schedule snapshots",
    ),
    (
        "backup-unencrypted",
        |it| !it.setting("backup-url").is_empty() && it.setting("backup-recipients").is_empty(),
        "Encrypt the backup with --backup-recipients",
    ),
];
const SPARE_BYTES: u64 = 1 << 30;

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    let reporting = Vec::from_iter(cluster.examined().filter(|member| member.report.is_some()));
    let mut add =
        |code, message: String| exam.recommendations.push(Recommendation { code, message: safe(message) });
    if cluster.is_listed && !cluster.is_standby() && cluster.voter_set().len() == 1 {
        add("one-voter", "Run three or five voters, each on its own machine".to_owned());
    }
    for (code, lacks, advice) in OF_EACH_MEMBER {
        let members = Vec::from_iter(reporting.iter().copied().filter(|it| it.report.is_some_and(lacks)));
        match members.len() {
            0 => {}
            count if count == reporting.len() => add(code, advice.to_owned()),
            _ => add(code, format!("{advice} (on {})", names(&members))),
        }
    }
    let small = Vec::from_iter(cluster.examined().filter(|member| {
        let sizes = member.vitals.as_ref().zip(member.host.free_bytes[0]);
        sizes.is_some_and(|(it, free)| {
            free.saturating_add(it.db_bytes) < it.quota_bytes.saturating_mul(3).saturating_add(SPARE_BYTES)
        })
    }));
    if !small.is_empty() {
        add("small-volume", format!("Give {} a volume of three times the quota plus 1 GiB", names(&small)));
    }
}

fn has_mtls(report: &MemberFacts, urls: &str, ca: &str) -> bool {
    !report.setting(ca).is_empty() && report.setting(urls).split(',').all(super::super::urls::has_tls)
}
