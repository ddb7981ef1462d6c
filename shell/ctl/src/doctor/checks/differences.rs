//! A setting that differs between members is a finding unless it is per member. So is one that a member does not use as it is written.

use super::super::cluster::ExaminedMember;
use super::super::facts::{Denial, Fault};
use super::super::report::{Check, Finding};
use super::{Exam, names};
use extapi::facts::{Origin, Setting};
use std::collections::BTreeMap;

const NAMED_MAX: usize = 10;
/// Go etcd lacks these, and so serves a client that the others limit.
const LIMITS: [&str; 2] = ["rules", "client-rate-limits"];

pub(super) fn check(exam: &mut Exam) {
    exam.findings.extend(differing(exam));
    exam.findings.extend(deaf_to_certificates(exam));
    for member in exam.cluster.examined() {
        exam.findings
            .extend([ignored(member), pending(member)].into_iter().flatten().map(|it| it.about(&[member])));
    }
}

/// By name, what is known of the settings that `member` should share.
fn shared(member: &ExaminedMember) -> BTreeMap<String, String> {
    let pair = |setting: &Setting| Some((setting.name.clone(), setting.shared.clone()?));
    let mut known = BTreeMap::new();
    if let Some(report) = member.report {
        known.extend(report.settings.iter().filter_map(pair));
    } else if member.metrics.is_some() && !member.is_oxetcd() {
        let is_of_go = |it: &&Setting| {
            config::find_flag(&it.name).is_none_or(|flag| flag.section != config::Section::Own)
        };
        known.extend(member.host.effective.iter().filter(is_of_go).filter_map(pair));
        known.extend(LIMITS.map(|name| (name.to_owned(), String::new())));
    }
    // Every member tells this one, and with the default filled in.
    known.remove("quota-backend-bytes");
    known.extend(
        member.vitals.as_ref().map(|it| ("quota-backend-bytes".to_owned(), it.quota_bytes.to_string())),
    );
    known
}

fn differing(exam: &Exam) -> Option<Finding> {
    let mut all = BTreeMap::<String, BTreeMap<String, Vec<&ExaminedMember>>>::new();
    for member in exam.cluster.examined() {
        for (name, value) in shared(member) {
            all.entry(name).or_default().entry(value).or_default().push(member);
        }
    }
    let has_own_finding =
        |name: &str| name == "auth-token" && exam.findings.iter().any(|it| it.code == "auth-tokens-differ");
    all.retain(|name, values| values.len() > 1 && !has_own_finding(name));
    let describe = |(name, values): (&String, &BTreeMap<String, Vec<&ExaminedMember>>)| {
        let part = |(value, members): (&String, &Vec<&ExaminedMember>)| {
            format!("{} on {}", if value.is_empty() { "unset" } else { value }, names(members))
        };
        format!("{} is {}", title(name), Vec::from_iter(values.iter().map(part)).join(" and "))
    };
    let mut parts = Vec::from_iter(all.iter().take(NAMED_MAX).map(describe));
    parts.extend((all.len() > NAMED_MAX).then(|| format!("and {} more", all.len() - NAMED_MAX)));
    let is_odd = |member: &&ExaminedMember| {
        all.values().any(|values| {
            let own = values.values().find(|group| group.iter().any(|it| it.id == member.id));
            own.is_some_and(|own| values.values().filter(|other| other.len() >= own.len()).count() > 1)
        })
    };
    let odd = Vec::from_iter(exam.cluster.examined().filter(is_odd));
    let mut finding = Finding::warning(Check::Settings, "settings-differ", format!("the members differ: {}", parts.join("; ")))
        .about(&odd)
        .advise("Give all members the same values, and restart one at a time. Rules, CAs and CRLs are reloaded without a restart");
    if LIMITS.iter().any(|name| all.contains_key(*name)) && exam.cluster.examined().any(|it| !it.is_oxetcd())
    {
        finding =
            finding.advise("Go etcd enforces no rules; replace it, or keep limited clients away from it");
    }
    (!all.is_empty()).then_some(finding)
}

/// Such a member denies the report that would show the difference.
fn deaf_to_certificates(exam: &Exam) -> Option<Finding> {
    let cluster = exam.cluster;
    let sees_no_user = |it: &&ExaminedMember| {
        matches!(cluster.facts.reports.get(&it.id), Some(Err(Fault::Denied(Denial::NoUser, _))))
    };
    let deaf = Vec::from_iter(cluster.examined().filter(sees_no_user));
    let other = cluster.examined().find(|it| it.report.is_some_and(|report| report.is_auth_enabled))?;
    let message = format!(
        "the members differ: {} takes a client certificate's CN as the user, but not {}",
        other.name,
        names(&deaf)
    );
    let advice = format!("Set --client-cert-auth on {}, and check its spelling there", names(&deaf));
    (!deaf.is_empty())
        .then(|| Finding::warning(Check::Settings, "settings-differ", message).about(&deaf).advise(advice))
}

fn title(name: &str) -> &str {
    match name {
        "rules" => "the fingerprint of the rules in force",
        "client-crl" => "the client CRL",
        "peer-crl" => "the peer CRL",
        "client-cas" => "the list of trusted client CAs",
        "peer-cas" => "the list of trusted peer CAs",
        other => other,
    }
}

/// Kubernetes and container images set variables such as `ETCD_PORT` for other purposes, so unknown ones are only listed by `endpoint config`.
fn ignored(member: &ExaminedMember) -> Option<Finding> {
    let ignored = member
        .report?
        .ignored
        .iter()
        .filter(|it| it.origin != Origin::Variable || it.meant.is_some())
        .take(NAMED_MAX);
    let parts = Vec::from_iter(ignored.map(|it| match (it.origin, &it.meant) {
        (Origin::File, Some(meant)) => format!("the unknown key {}, which should be {meant}", it.name),
        (Origin::File, None) => format!("the unknown key {}", it.name),
        _ => format!("{}, which its configuration file hides", it.name),
    }));
    let message = format!("{} ignores {}", member.name, parts.join("; "));
    let advice = format!("Correct {}, and restart {}", member.config_file()?, member.name);
    (!parts.is_empty()).then(|| Finding::warning(Check::Settings, "setting-ignored", message).advise(advice))
}

fn pending(member: &ExaminedMember) -> Option<Finding> {
    let (name, changed) = (&member.name, &member.report?.pending_settings);
    let message = format!(
        "{name} runs with other values than {} has now, for {}",
        member.config_file()?,
        changed.join(", ")
    );
    let advice =
        format!("Restart {name} if the change is wanted, and otherwise undo it before the next start");
    (!changed.is_empty())
        .then(|| Finding::warning(Check::Settings, "restart-pending", message).advise(advice))
}
