//! What a member says about itself: liveness, resources, and for oxetcd its supervisor's state, backup and standby.

use super::super::cluster::{Cluster, ExaminedMember};
use super::super::facts::Fault;
use super::super::report::{Action, Check, Finding, Gap};
use super::{Exam, choice, names};
use types::{HealthReason, ServerError};

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    for member in &cluster.members {
        let findings = [
            not_live(member),
            state(exam, member),
            corruption(member),
            memory_full(member),
            file_descriptors(exam, member),
            backup(member),
            lost_backup_history(member),
            shared_backup(member),
            standby(exam, member),
        ];
        exam.findings.extend(findings.into_iter().flatten().map(|finding| finding.about(&[member])));
    }
    exam.findings.extend(sealed(cluster));
    if let Some(outcome) = &cluster.facts.standby_backup {
        standby_backup(exam, outcome);
    } else if cluster.examined().all(|member| member.metric(BACKUP_LAG).is_none()) {
        exam.not_applicable.push(Check::Backup);
    }
    if cluster.examined().all(|member| member.standby_state().is_none()) {
        exam.not_applicable.push(Check::Standby);
    }
}

/// A member without data has no ID yet, and responds only at its `--listen-metrics-urls`.
pub(super) fn check_waiting(exam: &mut Exam) {
    for visit in &exam.cluster.facts.visits {
        if let Some(goal) =
            visit.metrics.as_ref().ok().and_then(|it| it.active("oxetcd_member_waiting", "to"))
        {
            let message = format!("the member at {} has no data, and waits to {goal}", visit.url);
            let readiness = format!("curl {}", cli::shell_word(&format!("{}/readyz", visit.url)));
            let finding = Finding::critical(Check::State, "member-waiting", message);
            exam.findings.push(
                finding.run("Start the other members. To see what it waits for", [readiness]).if_it_lasts(),
            );
        }
    }
}

fn sealed(cluster: &Cluster) -> Option<Finding> {
    let reports_seal = |error: &String| {
        ServerError::parse(error).is_some_and(ServerError::is_seal)
            || crate::top::parse_alarm(error).is_some_and(|(name, _)| name == "SEALED")
    };
    let is_sealed = |member: &&ExaminedMember| {
        member.metric("oxetcd_sealed") == Some(1.0)
            || member.status.is_some_and(|status| status.errors.iter().any(reports_seal))
    };
    let members: Vec<_> = cluster.examined().filter(is_sealed).collect();
    let message =
        "a switchover has sealed the cluster, so writes fail, and on oxetcd also linearizable reads"
            .to_owned();
    (!members.is_empty()).then(|| {
        Finding::critical(Check::State, "cluster-sealed", message).about(&members).advise(
            "If the standby has taken over, use that and stop these members. Otherwise run etcdctl standby switchover \
             again, or before the handover with --abort; both need oxetcd 0.4.0 or later on these members. If they were restored from a \
             sealed snapshot, restore it again with oxetcd's etcdutl, which drops the seal",
        )
    })
}

fn not_live(member: &ExaminedMember) -> Option<Finding> {
    let failure = member.visit?.liveness_failure.as_ref()?;
    let check = if failure.is_disk_stalled { Check::Disks } else { Check::State };
    let finding = Finding::critical(
        check,
        "member-not-live",
        format!("{} fails /livez: {}", member.name, failure.text),
    );
    Some(
        finding
            .run("Check its disk, and then restart it. On its host", ["dmesg | tail".to_owned()])
            .if_it_lasts(),
    )
}

fn state(exam: &Exam, member: &ExaminedMember) -> Option<Finding> {
    let name = &member.name;
    let warning = |code, what: &str| Finding::warning(Check::State, code, format!("{name} {what}"));
    let critical = |code, what: &str| Finding::critical(Check::State, code, format!("{name} {what}"));
    let finding = match member.state? {
        "serving" => return None,
        "starting" => {
            let finding = warning(
                "member-starting",
                "is starting: it catches up and compares its history before it serves",
            )
            .advise("Wait. If the others have no quorum, start them");
            choice::for_absent(exam, finding, member, "If its server log shows no progress")
        }
        "unverified" => warning("member-unverified", "serves, but could not compare its history with a peer")
            .advise("Make /members/hashkv reachable at the peer URLs of the others. It keeps trying"),
        "recovering" => recovering(
            exam,
            warning("member-recovering", "is new or has lost its Raft log, and does not vote or serve yet"),
            member,
        ),
        "repairing" => warning("member-repairing", "is repairing its corrupt database, and does not serve")
            .advise("Keep the other members running, and leave room on its disk for a second database"),
        "suspended" => {
            let finding =
                critical("member-suspended", "serves no keys, because no quorum agrees with its history");
            choice::for_absent(exam, finding.advise("Start the members that are down"), member, "If all run")
        }
        "fenced" => choice::for_absent(
            exam,
            critical("member-fenced", "has lost its WAL, or holds another history"),
            member,
            "To go on",
        ),
        other => warning("member-not-serving", &format!("is {other}"))
            .advise("Its server log has the reason, as \"member state changed\""),
    };
    Some(finding.if_it_lasts())
}

/// It needs a quorum of the other voters, and a connection to each of those.
fn recovering(exam: &Exam, finding: Finding, member: &ExaminedMember) -> Finding {
    let (cluster, name) = (exam.cluster, &member.name);
    let absent = cluster.absent_voters_besides(member);
    if cluster.has_quorum() != Some(true) {
        let step = if absent.is_empty() {
            "Follow".to_owned()
        } else {
            format!("Start {}. If that is impossible, follow", names(&absent))
        };
        return finding.advise(format!(
            "It recovers only from a quorum of the others. {step} no-quorum, and continue from a member that has data, not from {name}"
        ));
    }
    let is_apart = |peer: &&ExaminedMember| {
        peer.id != member.id && peer.metrics.is_some_and(|it| !it.connected_peers().contains(&member.id))
    };
    let apart: Vec<_> = cluster.voters().filter(is_apart).collect();
    let finding = if apart.is_empty() {
        finding
            .advise("Wait, and keep all other members running. It recovers once it has received their data")
    } else {
        finding.act(
            format!("Restore the network between {name} and {}", names(&apart)),
            Action::RepairNetwork,
            &apart,
        )
    };
    choice::for_absent(exam, finding, member, "If its server log shows no progress")
}

fn corruption(member: &ExaminedMember) -> Option<Finding> {
    let count = member.metric("oxetcd_corruption_detected_total").filter(|count| *count > 0.0)?;
    let message =
        format!("{} has found corruption in its files since its start (count: {count})", member.name);
    let text = "It repairs itself, but its disk or memory is suspect. On its host";
    Some(
        Finding::warning(Check::State, "corruption-detected", message).run(text, ["dmesg | tail".to_owned()]),
    )
}

fn memory_full(member: &ExaminedMember) -> Option<Finding> {
    member
        .visit?
        .health_reason
        .as_deref()
        .and_then(HealthReason::parse)
        .filter(|it| *it == HealthReason::MemoryFull)?;
    let message = format!("{} rejects writes, because keys and leases fill its memory", member.name);
    let advice = "Delete keys and compact, or restart it with more memory. There is no alarm to disarm";
    Some(Finding::critical(Check::State, "memory-full", message).advise(advice).if_it_lasts())
}

fn file_descriptors(exam: &Exam, member: &ExaminedMember) -> Option<Finding> {
    let (open, limit) = (member.metric("process_open_fds")?, member.metric("process_max_fds")?);
    (limit > 0.0 && open >= 0.8 * limit).then(|| {
        let message = format!("{} uses {open} of its {limit} file descriptors", member.name);
        let finding = Finding::warning(Check::State, "file-descriptors", message)
            .advise("Restart it with a higher limit, such as LimitNOFILE=65536, or stop the client that leaks connections");
        if member.is_oxetcd() { finding.run("To see the clients", [exam.command("top --cluster")]) } else { finding }
    })
}

fn backup(member: &ExaminedMember) -> Option<Finding> {
    let lag = member.metric(BACKUP_LAG)?;
    let log = "Its server log has the cause, as \"failed to archive\"";
    // These count as lag, and have findings of their own.
    let is_apart = |problem: &str| [HISTORY_LOST, NOT_OWNER].contains(&problem);
    let is_lag_hidden = backup_problems(member).any(is_apart);
    let lasting = backup_problems(member).find(|problem| !is_apart(problem));
    let (code, what, advice) = match lasting {
        Some("rolled_back") => (
            "backup-failing",
            "is paused, because the cluster lacks writes that it had archived",
            types::advice!(rolled_back).to_owned(),
        ),
        Some("no_quorum") => {
            ("backup-failing", "cannot tell whether it is complete", "Restore the quorum".to_owned())
        }
        Some(_) => (
            "backup-failing",
            "fails",
            format!(
                "Check the address, credentials and free space of its --backup-url, and that it has the --backup-recipients of an encrypted backup. {log}"
            ),
        ),
        None if lag > LAG_SECONDS_MAX && !is_lag_hidden => (
            "backup-behind",
            "is behind",
            "Check that its --backup-url responds, and is fast enough".to_owned(),
        ),
        None => return None,
    };
    let age = if is_lag_hidden { String::new() } else { format!("; its lag is {lag:.0} s") };
    let message = format!("the continuous backup of {} {what}{age}", member.name);
    Some(Finding::warning(Check::Backup, code, message).advise(advice).if_it_lasts())
}

fn lost_backup_history(member: &ExaminedMember) -> Option<Finding> {
    backup_problems(member).find(|problem| *problem == HISTORY_LOST)?;
    let message = format!("the continuous backup of {} has lost objects within the last hour", member.name);
    let advice = "Find what deletes or changes objects at its --backup-url, such as a lifecycle rule";
    Some(Finding::warning(Check::Backup, "backup-history-lost", message).advise(advice).if_it_lasts())
}

const HISTORY_LOST: &str = "history_lost";
const NOT_OWNER: &str = "not_owner";

fn backup_problems<'a>(member: &ExaminedMember<'a>) -> impl Iterator<Item = &'a str> {
    member.metrics.into_iter().flat_map(|metrics| metrics.all_active("oxetcd_backup_problem", "problem"))
}

fn standby_backup(exam: &mut Exam, outcome: &Result<(), Fault>) {
    let gap = |reason: &str| Gap::new(&[Check::Backup], format!("the standby's own --backup-url: {reason}"));
    match outcome {
        Ok(()) => {}
        Err(Fault::Silent) => {
            exam.gaps.push(gap("its test has not ended in time. Check that it responds, or raise --timeout"))
        }
        Err(Fault::Denied(_, cause)) => {
            exam.gaps.push(gap(&format!("{cause}. Its test needs a client URL and the root role")))
        }
        Err(fault) => {
            let message =
                format!("the standby cannot use its own --backup-url, so a switchover is refused: {fault}");
            let advice = "Check the address, credentials and free space of that target";
            exam.findings.push(Finding::warning(Check::Backup, "backup-failing", message).advise(advice));
        }
    }
}

fn shared_backup(member: &ExaminedMember) -> Option<Finding> {
    if backup_problems(member).any(|problem| problem == NOT_OWNER) {
        let timeline =
            member.metrics?.all_active("oxetcd_backup_timeline", "timeline").pop().unwrap_or("TIMELINE");
        let message = format!(
            "the cluster does not own the archive at the --backup-url of {}, or not alone, so a restore does not choose its data",
            member.name
        );
        let text = "If this is a drill or a clone, give it its own --backup-url. If it is production, stop any other cluster that \
                    writes there or has replaced it, and take the archive over";
        let commands = [
            "etcdutl backup list BACKUP_URL -w table".to_owned(),
            format!("etcdutl backup take-over BACKUP_URL --timeline {}", cli::shell_word(timeline)),
        ];
        return Some(Finding::warning(Check::Backup, "backup-not-owned", message).run(text, commands));
    }
    member.metric("oxetcd_backup_other_histories").filter(|count| *count > 0.0)?;
    let message = format!("another cluster has written to the --backup-url of {}", member.name);
    let text = "This cluster owns the archive. Give the other one its own --backup-url; once it no longer writes there, delete the \
                directories of its timelines. To list them";
    Some(
        Finding::warning(Check::Backup, "backup-ambiguous", message)
            .run(text, ["etcdutl backup list BACKUP_URL -w table".to_owned()]),
    )
}

fn standby(exam: &Exam, member: &ExaminedMember) -> Option<Finding> {
    let problem = member.visit.and_then(|visit| visit.standby_problem.as_ref());
    let problem = problem.map(|text| format!(": {text}")).unwrap_or_default();
    let message = |what: &str| format!("the standby {} {what}{problem}", member.name);
    let lag = member.metric("oxetcd_standby_lag_seconds").unwrap_or(0.0);
    let own_limit = member.host.duration("standby-max-lag-ms").filter(|limit| !limit.is_zero());
    let lag_max = own_limit.map_or(LAG_SECONDS_MAX, |limit| limit.as_secs_f64());
    let (finding, advice) = match member.standby_state()? {
        "following" if member.metric("oxetcd_standby_primary_sealed") == Some(1.0) => (
            Finding::warning(
                Check::Standby,
                "standby-of-sealed",
                message("follows a sealed primary, so it gets no more writes"),
            ),
            "Unless a switchover is in progress, run etcdctl standby switchover again; it finishes one, or says why it cannot. If \
             another standby has taken over, start a standby of that one's --backup-url on a new data directory",
        ),
        "following" if lag <= lag_max => return None,
        "following" => (
            Finding::warning(Check::Standby, "standby-behind", message(&format!("is {lag:.0} s behind"))),
            "Check that the primary runs and archives, and that the clocks of both sites agree",
        ),
        "bootstrapping" => (
            Finding::warning(Check::Standby, "standby-bootstrapping", message("has no base snapshot yet")),
            "Wait while it reads one. Otherwise check that --standby-url is the primary's --backup-url",
        ),
        "forked" => {
            // The steps say the same.
            let message = message("has stopped at a fork of the primary's history")
                .replace(types::advice!(standby_forked), "");
            return Some(choice::for_forked_standby(
                exam,
                Finding::critical(Check::Standby, "standby-forked", message),
                member,
            ));
        }
        _ => (
            Finding::warning(Check::Standby, "standby-stalled", message("cannot follow the archive")),
            "Fix its access to --standby-url. It then continues by itself",
        ),
    };
    let status = member.url().map(|url| exam.etcdctl.at(&[url], "standby status"));
    Some(finding.advise(advice).run("For details", status).if_it_lasts())
}

const BACKUP_LAG: &str = "oxetcd_backup_lag_seconds";
/// As in the Prometheus rules of the Helm chart.
const LAG_SECONDS_MAX: f64 = 60.0;
