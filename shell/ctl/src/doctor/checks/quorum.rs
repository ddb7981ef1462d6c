//! Whether the cluster can commit, and how many more failures it survives.

use super::super::cluster::{ExaminedMember, Presence};
use super::super::facts::Read;
use super::super::report::{Action, Check, Finding, Gap};
use super::membership::COPY_FIRST;
use super::{Exam, certificates, choice, names};
use types::MemberId;

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    if cluster.is_standby() {
        exam.not_applicable.push(Check::Quorum);
        return;
    }
    match cluster.has_quorum() {
        Some(false) => exam.findings.push(no_quorum(exam)),
        Some(true) => exam.findings.extend(failure_tolerance(exam)),
        None => {
            exam.gaps.push(Gap::new(&[Check::Quorum], "no member could be asked for a linearizable read"))
        }
    }
    let elections = cluster.examined().find_map(|member| frequent_elections(exam, member));
    exam.findings.extend(elections);
}

fn no_quorum(exam: &Exam) -> Finding {
    let cluster = exam.cluster;
    let all = cluster.voter_set();
    let (up, missing): (Vec<&ExaminedMember>, Vec<&ExaminedMember>) =
        cluster.voters().partition(|member| member.is_up() && all.may_vote(MemberId(member.id)));
    let (voters, needed) = (all.len(), all.quorum());
    let finding = |detail: String| {
        let message = format!("writes and linearizable reads fail: {detail}");
        Finding::critical(Check::Quorum, "no-quorum", message).if_it_lasts()
    };
    if !cluster.is_listed {
        let failing: Vec<_> =
            cluster.examined().filter(|it| it.read() == Read::Failed || it.is_learner).collect();
        let finding = finding(format!("there is no quorum for {}", names(&failing)))
            .advise("Start the members that are down, or restore the network to them");
        return with_last_resort(exam, finding, &up);
    }
    if cluster.is_quorum(ExaminedMember::is_up) {
        let urls: Vec<_> = up.iter().flat_map(|member| &member.peer_urls).map(String::as_str).collect();
        let finding = finding(format!("{} of {voters} voters are up, but no leader serves them", up.len())).act(format!(
            "Fix the other findings first. Then check the disks, and that the members reach each other at {}. Their \
             server logs say why a connection fails",
            urls.join(", ")
        ), Action::RepairNetwork, &up);
        return with_last_resort(exam, exam.with_peer_certificates(finding), &up);
    }
    let mut finding =
        finding(format!("{} of {voters} voters are available, and {needed} are needed", up.len()))
            .about(&missing);
    let (with_data, emptied): (Vec<_>, Vec<_>) =
        missing.into_iter().partition(|it| all.may_vote(MemberId(it.id)));
    if !emptied.is_empty() {
        finding = finding.advise(format!(
            "{} cannot vote until a quorum of the others has sent it the Raft log",
            names(&emptied)
        ));
    }
    if !with_data.is_empty() {
        let text = format!(
            "Bring back {}: start what is down, but not on an empty data directory, or restore the network. {COPY_FIRST}",
            names(&with_data)
        );
        finding = finding.act(text, Action::Start, &with_data);
    }
    with_last_resort(exam, finding, &up)
}

/// Membership changes need a quorum, so only a forced new cluster helps if the others do not return.
fn with_last_resort(exam: &Exam, finding: Finding, up: &[&ExaminedMember]) -> Finding {
    if exam.has_open_choice {
        return finding.advise("The survivors hold different data. If the others are lost for good, choose as the finding above says");
    }
    let cluster = exam.cluster;
    let is_locked_out = |member: &ExaminedMember| certificates::locks_out(member, cluster.facts);
    let locked_out: Vec<_> = cluster.voters().filter(|it| is_locked_out(it)).collect();
    if !locked_out.is_empty()
        && cluster.is_quorum(|it| is_locked_out(it) || up.iter().any(|up| up.id == it.id))
    {
        return certificates::renew_first(finding, &locked_out);
    }
    let known = up.iter().filter_map(|member| Some((member.vitals.as_ref()?.commit_index, member)));
    match known.max_by_key(|(index, _)| *index) {
        Some((_, newest)) if exam.cluster.is_listed => choice::of_survivor(exam, finding, newest),
        _ => choice::of_unseen_survivor(
            finding,
            &exam.cluster.members.iter().map(|it| it.name.clone()).collect::<Vec<_>>(),
        ),
    }
}

fn failure_tolerance(exam: &Exam) -> Option<Finding> {
    let cluster = exam.cluster;
    let all = cluster.voter_set();
    let (voters, needed) = (all.len(), all.quorum());
    let failed: Vec<_> =
        cluster.voters().filter(|it| !it.is_working() && it.presence != Presence::Unknown).collect();
    if !cluster.is_listed || exam.has_open_choice {
        return None;
    }
    if failed.is_empty() {
        return surplus_voters(exam, voters);
    }
    let working = voters - failed.len();
    (voters > 1 && working <= needed).then(|| {
        let message = format!("{working} of {voters} voters work, so one more failure stops the cluster");
        Finding::warning(Check::Quorum, "no-failure-tolerance", message)
            .about(&failed)
            .advise(format!("Restart no other member until you have fixed {}", names(&failed)))
            .if_it_lasts()
    })
}

/// A voter that adds no failure tolerance only makes the quorum larger.
fn surplus_voters(exam: &Exam, voters: usize) -> Option<Finding> {
    let cluster = exam.cluster;
    let finding = if voters > VOTERS_MAX {
        let message = format!("{voters} voters slow down every write; {VOTERS_MAX} tolerate three failures");
        Finding::warning(Check::Quorum, "too-many-voters", message)
    } else if voters.is_multiple_of(2) {
        let message = match voters {
            2 => "with 2 voters, the failure of either one stops the cluster".to_owned(),
            _ => format!("{voters} voters tolerate no more failures than {} do", voters - 1),
        };
        let finding = Finding::warning(Check::Quorum, "even-voters", message);
        if let Some(learner) = cluster.members.iter().find(|member| member.is_learner) {
            let promote = exam.command(&format!("member promote {:x}", learner.id));
            return Some(
                finding.run(format!("Promote the learner {} once it has caught up", learner.name), [promote]),
            );
        }
        let add = exam.command("member add NAME --learner --peer-urls=URL");
        finding.run("Add a member, and promote it once it runs", [add])
    } else {
        return None;
    };
    if voters == 2 {
        return Some(finding);
    }
    let follower =
        cluster.voters().filter(|it| cluster.leader().is_none_or(|leader| leader.id != it.id)).last()?;
    let remove = exam.command_without(follower, &format!("member remove {:x}", follower.id));
    Some(finding.run(format!("To do with fewer, remove one, such as {}", follower.name), [remove]))
}

fn frequent_elections(exam: &Exam, member: &ExaminedMember) -> Option<Finding> {
    let (is_frequent, changes, period) = if let Some(history) = member.report.map(|it| &it.leader_changes) {
        // More than a start and a rolling restart cause.
        let count_min = exam.cluster.voter_set().len() as u64 + 3;
        (history.is_rising(count_min), history.count() as f64, format!("the last {} s", history.span()))
    } else {
        let changes = member.metric("etcd_server_leader_changes_seen_total")?;
        let hours = member.uptime_seconds? / 3600.0;
        let is_frequent = changes >= LEADER_CHANGES_MIN && changes >= LEADER_CHANGES_PER_HOUR * hours;
        (is_frequent, changes, format!("the {hours:.1} h since its start"))
    };
    is_frequent.then(|| {
        let message = format!("{} has seen {changes} leaders in {period}", member.name);
        Finding::warning(Check::Quorum, "frequent-elections", message).about(&[member]).advise(
            "Look for a slow disk or link, a starved CPU, or a member that keeps restarting. On a slow network, raise \
             --heartbeat-interval and --election-timeout on all members",
        )
    })
}

const VOTERS_MAX: usize = 7;
/// More than a rolling restart of the largest cluster causes.
const LEADER_CHANGES_MIN: f64 = 10.0;
const LEADER_CHANGES_PER_HOUR: f64 = 4.0;
