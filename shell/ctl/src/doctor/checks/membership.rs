//! Members that are down, were never started, are cut off or lag, and members of different versions.

use super::super::cluster::{ExaminedMember, Presence};
use super::super::facts::Read;
use super::super::report::{Action, Check, Finding, Step};
use super::{Exam, certificates, choice, names, why_unreached};
use cli::shell_word;
use std::collections::BTreeMap;
use types::Version;

pub(super) fn check(exam: &mut Exam) {
    for member in &exam.cluster.members {
        let finding = match member.presence {
            Presence::Down => Some(down(exam, member)),
            // The finding about its state says more.
            Presence::Silent if member.is_held_back() => None,
            Presence::Silent => Some(silent(exam, member)),
            Presence::Unstarted => Some(unstarted(exam, member)),
            Presence::Examined => cut_off(exam, member).or_else(|| lagging(exam, member)),
            Presence::SeenByPeers | Presence::Unknown => None,
        };
        exam.findings.extend(finding.map(|finding| finding.about(&[member]).if_it_lasts()));
    }
    exam.findings.extend(downgrade(exam).or_else(|| mixed_versions(exam)).or_else(|| mixed_releases(exam)));
}

fn down(exam: &Exam, member: &ExaminedMember) -> Finding {
    let (name, cause) = (&member.name, why_unreached(exam.cluster, member));
    let message = format!("{name} is down or cut off: no peer stays connected to it, and {cause}");
    let finding = Finding::warning(Check::Members, "member-down", message);
    if exam.has_open_choice || certificates::locks_out(member, exam.cluster.facts) {
        return choice::for_absent(exam, finding, member, "");
    }
    let text =
        format!("Start {name}, unless its data is lost. {COPY_FIRST}. If it exits, its server log says why");
    let finding = exam.with_peer_certificates(finding.act(text, Action::Start, &[member]));
    // Membership changes need a quorum.
    if exam.cluster.has_quorum() != Some(true) {
        return finding;
    }
    let remove = exam.command(&format!("member remove {:x}", member.id));
    choice::for_absent(exam, with_move(exam, finding, member), member, "If it does not come back").step(
        Step::new("If it is no longer needed, remove it. That leaves its files", [remove])
            .on(Action::Retire, std::slice::from_ref(name)),
    )
}

/// A leader overwrites the Raft log of a member that returns.
pub(super) const COPY_FIRST: &str =
    "If any member was restored or wiped since, copy all data directories first";

fn with_move(exam: &Exam, finding: Finding, member: &ExaminedMember) -> Finding {
    let update = exam.command(&format!("member update {:x} --peer-urls=PEER_URL", member.id));
    finding.run(format!("If it has moved away from the peer URL {}", member.peer_urls.join(",")), [update])
}

fn silent(exam: &Exam, member: &ExaminedMember) -> Finding {
    let name = &member.name;
    let message =
        format!("{name} accepts connections at {} but does not respond", member.client_urls.join(", "));
    let finding = Finding::warning(Check::Members, "member-not-responding", message);
    if certificates::locks_out(member, exam.cluster.facts) {
        return certificates::renew_first(finding, &[member]);
    }
    if exam.cluster.has_quorum() != Some(true) {
        let advice =
            "A member does not respond until it has reached a quorum after its start. Start the others";
        return exam.with_peer_certificates(finding.advise(advice));
    }
    let advice =
        "It is starting, frozen or overloaded. Read its server log, and restart it if that shows no progress";
    let finding = exam.with_peer_certificates(finding.act(advice, Action::Restart, &[member]));
    choice::for_absent(exam, with_move(exam, finding, member), member, "If it still does not serve")
}

fn unstarted(exam: &Exam, member: &ExaminedMember) -> Finding {
    let effect = if member.is_learner { "as a learner" } else { "as a voter, and counts toward the quorum" };
    let urls = member.peer_urls.join(",");
    let message = format!("{} at {urls} has never started; it was added {effect}", member.name);
    // Only a restore or a first start gives a name to a member that has not run.
    let has_name = member.name != format!("{:x}", member.id);
    let own_name = if has_name { &member.name } else { "NAME" };
    let mut initial = Vec::new();
    for other in &exam.cluster.members {
        let name = if other.id == member.id { own_name } else { &other.name };
        initial.extend(other.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    let flags = format!(
        "--name={} --initial-cluster-state=existing --initial-advertise-peer-urls={} --initial-cluster={}",
        shell_word(own_name),
        shell_word(&urls),
        shell_word(&initial.join(","))
    );
    let start = |text: &str| {
        if exam.cluster.examined().any(|it| it.config_file().is_some()) {
            Step::new(format!("{text}, with {flags}"), [])
        } else {
            Step::new(text, [format!("etcd ITS_OTHER_FLAGS {flags}")])
        }
    };
    let finding = Finding::warning(Check::Members, "member-never-started", message);
    let finding = if has_name {
        let finding =
            finding.step(start("If its host has no data, or was restored from the same snapshot, start it"));
        choice::for_absent(exam, finding, member, "If it has the data of an earlier cluster")
    } else {
        finding.step(start("Start it on a new data directory, under a name of your choice"))
    };
    if exam.cluster.has_quorum() != Some(true) {
        return finding.advise(
            "If it runs oxetcd already, it waits for a quorum of the other voters; follow no-quorum",
        );
    }
    let remove = exam.command(&format!("member remove {:x}", member.id));
    finding.step(
        Step::new("If it was added by mistake", [remove])
            .on(Action::Retire, std::slice::from_ref(&member.name)),
    )
}

/// A member that does not serve while others do. The state of an oxetcd member may give the reason instead.
fn cut_off(exam: &Exam, member: &ExaminedMember) -> Option<Finding> {
    if member.read() != Read::Failed || exam.cluster.has_quorum() != Some(true) || member.is_held_back() {
        return None;
    }
    let (name, urls) = (&member.name, member.peer_urls.join(", "));
    let message = format!("{name} runs, but its linearizable reads fail while the others have a quorum");
    let advice = format!(
        "Check its disk, and the network between its peer URL {urls} and those of the others, in both directions. Until \
         then, take it out of the clients' endpoints"
    );
    let finding = Finding::critical(Check::Members, "member-cut-off", message).act(
        advice,
        Action::RepairNetwork,
        &[member],
    );
    Some(choice::for_absent(exam, exam.with_peer_certificates(finding), member, "If disk and network work"))
}

/// Compares with the commit index of the first round, so that entries in flight do not count.
fn lagging(exam: &Exam, member: &ExaminedMember) -> Option<Finding> {
    let lag = exam.cluster.earlier_commit_index()?.saturating_sub(member.vitals.as_ref()?.applied_index);
    (lag > LAG_ENTRIES_MAX).then(|| {
        Finding::warning(
            Check::Members,
            "member-lagging",
            format!("{} is at least {lag} entries behind", member.name),
        )
        .run(
            "If it has just started, wait. Otherwise check its disk, CPU and network. To watch it catch up",
            [exam.command("top --cluster")],
        )
    })
}

fn downgrade(exam: &Exam) -> Option<Finding> {
    let mut downgrades = exam.cluster.examined().filter_map(|member| member.status?.downgrade_info.as_ref());
    let target = &downgrades.find(|downgrade| downgrade.enabled)?.target_version;
    let finding = Finding::warning(
        Check::Versions,
        "downgrade-unfinished",
        format!("a downgrade to {target} is in progress"),
    )
    .advise(format!("Restart the members with version {target}, one at a time"))
    .run("To give it up", [exam.command("downgrade cancel")]);
    Some(finding)
}

/// oxetcd states the version of etcd that it matches, so its patch number cannot be compared with a Go member's.
fn mixed_versions(exam: &Exam) -> Option<Finding> {
    let known: Vec<(Version, &ExaminedMember)> = exam
        .cluster
        .examined()
        .filter_map(|member| Some((member.version()?.parse().ok()?, member)))
        .collect();
    let is_older = |(version, member): &&(Version, &ExaminedMember)| {
        known.iter().any(|(newer, other)| {
            newer.level() > version.level() || (newer > version && other.is_oxetcd() == member.is_oxetcd())
        })
    };
    let older: Vec<_> = known.iter().filter(is_older).map(|(_, member)| *member).collect();
    if older.is_empty() {
        return None;
    }
    let mut groups = BTreeMap::<Version, Vec<&ExaminedMember>>::new();
    known.iter().for_each(|(version, member)| groups.entry(*version).or_default().push(member));
    let parts: Vec<_> =
        groups.iter().map(|(version, members)| format!("{version} on {}", names(members))).collect();
    let message = format!("the members run different versions: {}", parts.join("; "));
    let advice =
        format!("Finish the upgrade: restart {} with the newer version, one at a time", names(&older));
    Some(Finding::warning(Check::Versions, "mixed-versions", message).about(&older).advise(advice))
}

/// Releases of oxetcd may match the same version of etcd.
fn mixed_releases(exam: &Exam) -> Option<Finding> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for member in exam.cluster.examined().filter(|member| member.is_oxetcd()) {
        groups.entry(member.release().unwrap_or("0.5.0 or earlier")).or_default().push(member);
    }
    let parts =
        Vec::from_iter(groups.iter().map(|(release, members)| format!("{release} on {}", names(members))));
    let message = format!("the members run different releases of oxetcd: {}", parts.join("; "));
    let advice = "Finish the upgrade: restart the others with the newest release, one at a time";
    (parts.len() > 1).then(|| Finding::warning(Check::Versions, "mixed-versions", message).advise(advice))
}

const LAG_ENTRIES_MAX: u64 = 1000;
