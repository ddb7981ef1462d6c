//! Alarms, the quota, fragmentation and missing compaction.

use super::super::cluster::{ExaminedMember, Presence};
use super::super::report::{Check, Finding, Gap};
use super::choice::{self, Holder};
use super::space::{self, Remedy};
use super::{Exam, consistency, names};
use extapi::usage::report::Vitals;
use std::collections::BTreeSet;
use stdx::text::size_text;
use types::HealthReason;

pub(super) fn check(exam: &mut Exam) {
    let alarms = alarms(exam);
    let raised = |kind: &str| -> Option<Vec<&ExaminedMember>> {
        let ids: Vec<_> = alarms.iter().filter(|(name, _)| name == kind).map(|(_, id)| *id).collect();
        (!ids.is_empty()).then(|| ids.iter().filter_map(|id| exam.cluster.member(*id)).collect())
    };
    let (corrupt, full) = (raised("CORRUPT"), raised("NOSPACE"));
    if alarms.iter().any(|(_, id)| *id == types::ROLLBACK_ALARM_ID.0) {
        let message =
            "the cluster lacks writes that its continuous backup holds, so the CORRUPT alarm blocks writes";
        let finding = Finding::critical(Check::Alarms, "cluster-rolled-back", message);
        exam.findings.push(finding.advise(types::advice!(rolled_back)));
    } else {
        exam.findings.extend(corrupt.map(|members| corrupt_alarm(exam, &members)));
    }
    match full {
        Some(members) => {
            // The finding about the alarm gives the sizes.
            exam.findings.push(nospace_alarm(exam, &members));
            exam.covered.push(Check::Space);
        }
        None => exam.findings.extend(near_quota(exam).or_else(|| fragmented(exam))),
    }
    let Some(mut finding) = exam.cluster.examined().find_map(|member| missing_compaction(exam, member))
    else {
        return;
    };
    // A second compaction at the same revision would fail.
    if !exam.findings.iter().any(|it| ["alarm-nospace", "quota-nearly-full"].contains(&it.code)) {
        finding = with_copy(exam, finding)
            .run("Drop the history; watchers that are behind must then list again", compact(exam));
    }
    let advice = "Unless a client such as kube-apiserver should compact, give all members --auto-compaction-retention=1h";
    exam.findings.push(finding.advise(advice));
}

/// The active alarms, each with its member's ID or 0. A member that is cut off may know alarms that have been disarmed.
fn alarms(exam: &mut Exam) -> BTreeSet<(String, u64)> {
    let cluster = exam.cluster;
    let is_complete = cluster.is_listed && cluster.voters().all(|it| it.presence == Presence::Examined);
    if cluster.has_quorum() != Some(true) && !is_complete {
        let reason = "no member is known to have a quorum, so the others may have newer ones";
        exam.gaps.push(Gap::new(&[Check::Alarms], reason));
    }
    let informed =
        || cluster.examined().filter(|member| member.is_working() || cluster.has_quorum() != Some(true));
    let statuses: Vec<_> = informed().filter_map(|member| member.status).collect();
    if !statuses.is_empty() {
        return statuses
            .iter()
            .flat_map(|it| &it.errors)
            .filter_map(|it| crate::top::parse_alarm(it))
            .collect();
    }
    let reasons: Vec<_> = informed().filter_map(|member| member.visit?.health_reason.as_deref()).collect();
    let named = reasons.iter().filter_map(|reason| match HealthReason::parse(reason)? {
        HealthReason::Alarm(name) => Some(name),
        _ => None,
    });
    let alarms: BTreeSet<_> = named.map(|name| (name.to_owned(), 0)).collect();
    if alarms.is_empty() && !reasons.contains(&"") {
        exam.gaps.push(Gap::new(&[Check::Alarms], "neither the status nor /health of any member tells them"));
    }
    alarms
}

fn corrupt_alarm(exam: &Exam, members: &[&ExaminedMember]) -> Finding {
    let message = format!("the CORRUPT alarm{} blocks requests", raised_for(members));
    let finding =
        after_quorum(exam, Finding::critical(Check::Alarms, "alarm-corrupt", message).about(members));
    let disarm = exam.command("alarm disarm");
    if consistency::divergence(exam.cluster).is_some() {
        return finding.run("Follow the steps of data-differs. Then", [disarm]);
    }
    // A learner gives no hash.
    if consistency::all_voters_agree(exam.cluster) && !members.iter().any(|member| member.is_learner) {
        return finding.run("The hashes of all voters agree now, so the alarm can be disarmed", [disarm]);
    }
    let finding = finding.run(
        "Check whether a member still differs from the others",
        [exam.command("endpoint hashkv --cluster")],
    );
    let finding = match members {
        [member] => choice::for_absent(exam, finding, member, "If one does"),
        _ => finding.run(
            "If one does, this shows the sides and how to keep either",
            [exam.command("doctor --hash --timeout=10m")],
        ),
    };
    finding.run("Then", [disarm])
}

fn nospace_alarm(exam: &Exam, members: &[&ExaminedMember]) -> Finding {
    let sized: Vec<_> = sized(exam).collect();
    let fullest = sized.iter().max_by(|a, b| quota_used(a.1).total_cmp(&quota_used(b.1)));
    let detail = fullest.map(|(member, vitals)| format!("; {}", usage(member, vitals))).unwrap_or_default();
    let message =
        format!("the NOSPACE alarm{} blocks writes{detail}{}", raised_for(members), space::holder_text(exam));
    let finding =
        after_quorum(exam, Finding::critical(Check::Alarms, "alarm-nospace", message).about(members));
    let disarm = exam.command("alarm disarm");
    let full: Vec<_> =
        sized.iter().filter(|(_, it)| quota_used(it) >= QUOTA_USED_MAX).map(|it| it.0).collect();
    // A large write raises the alarm well below the quota.
    let has_room = sized.len() == exam.cluster.members.len()
        && sized.iter().all(|(_, it)| it.quota_bytes > 0 && quota_used(it) < 0.5);
    if has_room {
        return with_unknown_members(exam, finding.run("There is room again, so disarm it", [disarm]));
    }
    let all: Vec<_> = sized.iter().map(|(member, _)| *member).collect();
    let then = defragment(exam, &all).into_iter().chain([disarm.clone()]);
    let finding = match fullest.map_or(Remedy::Compact, |(_, it)| space::remedy(exam, it, QUOTA_USED_MAX)) {
        Remedy::Delete => return space::with_deletion(exam, finding),
        Remedy::Defragment => with_room(finding, &all).run("Return the free space, and disarm", then),
        Remedy::Compact => with_copy(exam, space::with_search(exam, with_room(finding, &all))).run(
            "Drop the key history, return the free space, and disarm",
            compact(exam).into_iter().chain(then),
        ),
    };
    let steps = finding.fix.len();
    let mut finding = with_unmeasured_members(exam, with_other_defragmentations(finding, &full));
    if finding.fix.len() > steps {
        finding = finding.run("Then, if the alarm has returned", [disarm]);
    }
    with_unknown_members(exam, finding).advise(IF_STILL_FULL)
}

fn near_quota(exam: &Exam) -> Option<Finding> {
    let (members, parts) = matching(exam, |vitals| quota_used(vitals) >= QUOTA_USED_MAX)?;
    let message = format!("writes stop at the quota, and {parts}{}", space::holder_text(exam));
    let finding =
        after_quorum(exam, Finding::warning(Check::Space, "quota-nearly-full", message).about(&members));
    let then = defragment(exam, &members);
    let finding = match space::remedy(exam, members[0].vitals.as_ref()?, QUOTA_USED_MAX) {
        Remedy::Delete => return Some(space::with_deletion(exam, finding)),
        Remedy::Defragment => with_room(finding, &members).run("Return the free space", then),
        Remedy::Compact => with_copy(exam, space::with_search(exam, with_room(finding, &members)))
            .run("Drop the key history, and return the free space", compact(exam).into_iter().chain(then)),
    };
    let finding = with_unmeasured_members(exam, with_other_defragmentations(finding, &members));
    Some(with_unknown_members(exam, finding).advise(IF_STILL_FULL))
}

fn fragmented(exam: &Exam) -> Option<Finding> {
    let (members, parts) = matching(exam, |vitals| {
        let free = vitals.db_bytes.saturating_sub(vitals.db_in_use_bytes);
        let worthwhile =
            if vitals.quota_bytes == 0 { FREE_BYTES_MIN } else { FREE_BYTES_MIN.min(vitals.quota_bytes / 4) };
        free > vitals.db_in_use_bytes && free >= worthwhile
    })?;
    let mut finding =
        Finding::warning(Check::Space, "fragmented", format!("most of the database is free pages: {parts}"))
            .about(&members);
    if let Some(command) = defragment(exam, &members) {
        finding = with_room(finding, &members)
            .run("Return the free space; a Go etcd member serves no requests meanwhile", [command]);
    }
    Some(with_unknown_members(exam, with_other_defragmentations(finding, &members)))
}

/// Old revisions are normal between two compactions, so they count only when they are many, large or old.
fn missing_compaction(exam: &Exam, member: &ExaminedMember) -> Option<Finding> {
    let vitals =
        member.vitals.as_ref().filter(|_| member.standby_state().is_none() && member.is_working())?;
    let compacted = member.metric("etcd_debugging_mvcc_compact_revision")?.max(0.0);
    let keys = member.metric("etcd_debugging_mvcc_keys_total")?;
    let superseded = vitals.revision as f64 - compacted - keys;
    // The time of the last compaction is 0 after a restart.
    let since_last =
        exam.cluster.facts.now as f64 - member.metric("etcd_debugging_mvcc_db_compaction_last")?;
    let idle_seconds = since_last.min(member.uptime_seconds?);
    let is_overdue = compacted == 0.0 || idle_seconds > 2.0 * HOUR;
    let is_large = vitals.quota_bytes > 0 && vitals.db_in_use_bytes >= vitals.quota_bytes / 4;
    let is_costly = is_large || superseded >= 1e6 || (superseded >= 1e4 && idle_seconds > 24.0 * HOUR);
    (is_overdue && is_costly && superseded > keys.max(3.0)).then(|| {
        let when = match compacted {
            0.0 => "has never been compacted".to_owned(),
            _ => format!("has not been compacted for {:.0} h", idle_seconds / HOUR),
        };
        let (revisions, size) = (superseded + keys, size_text(vitals.db_in_use_bytes));
        let keys = if keys == 1.0 { "1 key".to_owned() } else { format!("{keys} keys") };
        let message = format!("the key history {when}: {revisions} revisions of {keys} take {size}");
        Finding::warning(Check::Compaction, "no-compaction", message)
    })
}

/// Adds the step that must precede a defragmentation of `members`. One that fails can leave the volume of Go etcd full.
fn with_room(mut finding: Finding, members: &[&ExaminedMember]) -> Finding {
    for member in members {
        if let (Some(free), Some(vitals)) = (member.host.free_bytes[0], &member.vitals)
            && free < vitals.db_in_use_bytes
        {
            let [free, needed] = [free, vitals.db_in_use_bytes].map(size_text);
            finding = finding.advise(format!(
                "First make room on the volume of {}: defrag needs up to {needed}, and {free} are free",
                member.name
            ));
        }
    }
    finding
}

/// Adds the step that keeps the old revisions, before one that compacts them.
fn with_copy(exam: &Exam, finding: Finding) -> Finding {
    let all: Vec<_> = exam.cluster.examined().map(Holder::of_member).collect();
    match choice::save(exam, &all).filter(|_| compact(exam).is_some()) {
        Some(save) => finding.run("Save the key history, on another volume than the member's", [save]),
        None => finding,
    }
}

/// `None` if the newest revision is compacted already, because the command would fail.
fn compact(exam: &Exam) -> Option<String> {
    let members = || exam.cluster.examined();
    let revision = members().filter_map(|member| Some(member.vitals.as_ref()?.revision)).max()?;
    let is_done =
        members().any(|it| it.metric("etcd_debugging_mvcc_compact_revision") >= Some(revision as f64));
    // A standby gets its compactions from the primary.
    (!is_done && !exam.cluster.is_standby())
        .then(|| exam.command(&format!("compaction {revision} --physical {LONG_TIMEOUT}")))
}

/// Names the URLs, because `--cluster` fails at a member that is down or out of reach.
fn defragment(exam: &Exam, members: &[&ExaminedMember]) -> Option<String> {
    let urls: Vec<_> = members.iter().filter(|member| !member.is_learner).filter_map(|it| it.url()).collect();
    (!urls.is_empty()).then(|| exam.etcdctl.at(&urls, &format!("defrag {LONG_TIMEOUT}")))
}

/// Adds the steps for the members that [`defragment`] leaves out.
fn with_other_defragmentations(mut finding: Finding, members: &[&ExaminedMember]) -> Finding {
    for member in members {
        if member.is_learner {
            let text = format!("The learner {} rejects defrag. Stop it, and run on its host", member.name);
            finding = finding.run(text, [OFFLINE_DEFRAG.to_owned()]);
        } else if member.url().is_none() {
            finding = finding.run(format!("On the host of {}", member.name), [local_defrag(member)]);
        }
    }
    finding
}

/// For the host of `member`. Without endpoints, it would follow a context there.
fn local_defrag(member: &ExaminedMember) -> String {
    let url = member.client_urls.first().map_or("127.0.0.1:2379", String::as_str);
    format!("etcdctl --endpoints={} defrag {LONG_TIMEOUT}", cli::shell_word(url))
}

/// Adds the steps for members of unknown size. One that is down has to apply the compaction before a defrag frees anything.
fn with_unmeasured_members(exam: &Exam, mut finding: Finding) -> Finding {
    let is_absent =
        |member: &&ExaminedMember| ![Presence::Examined, Presence::Unstarted].contains(&member.presence);
    for member in exam.cluster.members.iter().filter(is_absent).filter(|member| member.vitals.is_none()) {
        let name = &member.name;
        let (remedy, url) = match member.client_urls.first() {
            _ if member.is_up() => ("On its host", None),
            Some(url) => ("Once it runs and has caught up", Some(url)),
            None => ("Once it runs and has caught up, on its host", None),
        };
        let text = format!("That does not defragment {name}, which can then raise the alarm for all members");
        finding = if member.is_learner {
            let text = format!("{text}. Once it has caught up, stop it, and run on its host");
            finding.run(text, [OFFLINE_DEFRAG.to_owned()])
        } else {
            let defrag = format!("defrag {LONG_TIMEOUT}");
            let command = url.map_or_else(|| local_defrag(member), |url| exam.etcdctl.at(&[url], &defrag));
            finding.run(format!("{text}. {remedy}"), [command])
        };
    }
    finding
}

fn with_unknown_members(exam: &Exam, finding: Finding) -> Finding {
    if exam.cluster.is_listed {
        return finding;
    }
    finding.advise(
        "The member list is unknown, so these steps may be incomplete: every member needs its own defrag",
    )
}

/// The members whose sizes satisfy `is_wanted`, and those sizes as text; `None` if there are none.
fn matching<'a>(
    exam: &Exam<'a>,
    is_wanted: impl Fn(&Vitals) -> bool,
) -> Option<(Vec<&'a ExaminedMember<'a>>, String)> {
    let (members, parts): (Vec<_>, Vec<_>) =
        sized(exam).filter(|(_, it)| is_wanted(it)).map(|(member, it)| (member, usage(member, it))).unzip();
    (!members.is_empty()).then(|| (members, parts.join("; ")))
}

fn sized<'a>(exam: &Exam<'a>) -> impl Iterator<Item = (&'a ExaminedMember<'a>, &'a Vitals)> + use<'a> {
    exam.cluster.members.iter().filter_map(|member| Some((member, member.vitals.as_ref()?)))
}

fn quota_used(vitals: &Vitals) -> f64 {
    if vitals.quota_bytes == 0 { 0.0 } else { vitals.db_bytes as f64 / vitals.quota_bytes as f64 }
}

fn usage(member: &ExaminedMember, vitals: &Vitals) -> String {
    let [size, used, quota] = [vitals.db_bytes, vitals.db_in_use_bytes, vitals.quota_bytes].map(size_text);
    let quota = if vitals.quota_bytes == 0 { String::new() } else { format!(" of {quota}") };
    format!("{} takes {size}{quota}, with {used} in use", member.name)
}

fn raised_for(members: &[&ExaminedMember]) -> String {
    if members.is_empty() { String::new() } else { format!(" of {}", names(members)) }
}

/// Adds the first step of a fix that goes through Raft.
fn after_quorum(exam: &Exam, finding: Finding) -> Finding {
    if exam.cluster.has_quorum() != Some(false) {
        return finding;
    }
    finding.advise(
        "These commands need a quorum. Restore it first, and run doctor again to get them for all members",
    )
}

const QUOTA_USED_MAX: f64 = 0.8;
const FREE_BYTES_MIN: u64 = 100_000_000;
const HOUR: f64 = 3600.0;
/// The default of 5 s is too short for a large database.
const LONG_TIMEOUT: &str = "--command-timeout=10m";
const OFFLINE_DEFRAG: &str = "etcdutl defrag --data-dir DIR";
const IF_STILL_FULL: &str = "To keep the history instead, or if that frees too little, restart the members with a larger --quota-backend-bytes";
