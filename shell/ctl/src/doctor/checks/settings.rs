//! Flags and keys with which the cluster works now, and fails at a restart or on another member.

use super::super::cluster::ExaminedMember;
use super::super::facts::{Fault, Tokens};
use super::super::report::{Action, Check, Finding, Gap, Step};
use super::super::urls;
use super::{Exam, names};
use cli::shell_word;
use std::collections::BTreeMap;

pub(super) fn check(exam: &mut Exam) {
    for member in exam.cluster.examined() {
        let findings = [
            forced(member),
            without_fsync(member),
            stale_peer_url(exam, member),
            borrowed_client_url(exam, member),
        ];
        exam.findings.extend(findings.into_iter().flatten().map(|finding| finding.about(&[member])));
        exam.gaps.extend(changed_files(member));
    }
    exam.findings.extend(differing_clocks(exam));
    tokens(exam);
}

fn changed_files(member: &ExaminedMember) -> Option<Gap> {
    let flags: Vec<_> = member.host.values("changed-file").collect();
    let check_of = |flag: &&str| {
        if ["auth-token", "config-file"].contains(flag) { Check::Settings } else { Check::Certificates }
    };
    let checks: Vec<_> =
        Check::ALL.into_iter().filter(|check| flags.iter().map(check_of).any(|it| it == *check)).collect();
    let reason = format!(
        "on {}: the files of --{} have changed or gone since its start, and only a restart shows whether they work. Check them, \
         and restart one member at a time",
        member.name,
        flags.join(", --")
    );
    (!flags.is_empty()).then(|| Gap::new(&checks, reason))
}

fn differing_clocks(exam: &Exam) -> Option<Finding> {
    let cluster = exam.cluster;
    let known = || {
        cluster.examined().filter_map(|it| Some((it.variables_in(&cluster.facts.visits)?.clock_ahead?, it)))
    };
    let ([least, _], ahead) = known().max_by(|a, b| a.0[0].total_cmp(&b.0[0]))?;
    let ([_, most], behind) = known().min_by(|a, b| a.0[1].total_cmp(&b.0[1]))?;
    let seconds = (least - most).floor();
    let message =
        format!("the clock of {} is at least {seconds} s ahead of that of {}", ahead.name, behind.name);
    let advice = "Synchronize them with NTP. Raft does not depend on them, but JWTs, certificates and restores by time do";
    (seconds >= 1.0).then(|| {
        Finding::warning(Check::Settings, "clocks-differ", message).about(&[ahead, behind]).advise(advice)
    })
}

/// A URL that all members advertise is a load balancer's, or local to each host.
fn borrowed_client_url(exam: &Exam, member: &ExaminedMember) -> Option<Finding> {
    let (cluster, [url]) = (exam.cluster, &member.client_urls[..]) else { return None };
    let owner = cluster.member(member.attempts(cluster.facts).next()?.member_id()?)?;
    if owner.id == member.id || cluster.examined().all(|it| it.client_urls.contains(url)) {
        return None;
    }
    let name = &member.name;
    let message = format!(
        "{name} advertises {url}, where {} responds, so commands with --cluster miss {name}",
        owner.name
    );
    let advice = format!("Correct the --advertise-client-urls of {name}, and restart it");
    Some(Finding::warning(Check::Settings, "wrong-client-url", message).advise(advice))
}

fn forced(member: &ExaminedMember) -> Option<Finding> {
    member.host.has("force-new-cluster", "true").then(|| {
        let name = &member.name;
        let message = format!("{name} was started with --force-new-cluster; with other members, that flag makes its next start fail or split the cluster");
        let text = match member.config_file() {
            Some(path) => format!("Remove `force-new-cluster: true` from {path}, and then restart {name}"),
            None => format!("Remove the flag from the command line or environment of {name}, and then restart it"),
        };
        Finding::warning(Check::Settings, "force-new-cluster", message)
            .step(Step::new(text, []).on(Action::RemoveForceFlag, std::slice::from_ref(name)))
    })
}

fn without_fsync(member: &ExaminedMember) -> Option<Finding> {
    member.host.has("unsafe-no-fsync", "true").then(|| {
        let message = format!(
            "{} runs with --unsafe-no-fsync, so a power failure can lose or corrupt its data",
            member.name
        );
        Finding::warning(Check::Settings, "unsafe-no-fsync", message).advise("Restart it without that flag")
    })
}

/// The flag counts only at the first start, so it may be the outdated one. The listed URL must be seen to fail.
fn stale_peer_url(exam: &Exam, member: &ExaminedMember) -> Option<Finding> {
    let (cluster, ports) = (exam.cluster, &exam.cluster.facts.peer_ports);
    let is_open = |url: &String| ports.get(url) == Some(&Ok(()));
    let is_refused = |url: &String| matches!(ports.get(url), Some(Err(Fault::Failed(..))));
    if member.peer_urls.is_empty() || member.peer_urls.iter().any(is_open) {
        return None;
    }
    let advertised = member.advertised_peer_urls();
    let has_moved = !advertised.is_empty() && advertised.iter().all(|url| !member.peer_urls.contains(url));
    let mut peers = cluster.examined().filter(|peer| peer.id != member.id);
    // oxetcd counts a peer as connected only if it has dialled it. Go etcd does so also if it was dialled.
    let dials = |peer: &ExaminedMember| {
        peer.metrics.map(|it| {
            it.connected_peers().contains(&member.id) && !it.undiallable_peers().contains(&member.id)
        })
    };
    if cluster.examined().any(|peer| peer.reports_host() && dials(peer) == Some(true)) {
        return None;
    }
    let is_stale = if has_moved {
        advertised.iter().any(is_open)
            || member.peer_urls.iter().all(|url| urls::is_local(url))
            || peers.any(|it| dials(it) == Some(false))
    } else {
        // A firewall between here and the peer ports would block them all.
        member.peer_urls.iter().all(is_refused)
            && peers.any(|peer| peer.peer_urls.iter().any(|url| is_open(url) && !urls::is_local(url)))
    };
    if !is_stale {
        return None;
    }
    let (name, listed) = (&member.name, member.peer_urls.join(","));
    let new = if has_moved { shell_word(&advertised.join(",")) } else { "PEER_URL".to_owned() };
    let detail = if has_moved { format!("; its flags say {new}") } else { String::new() };
    let message =
        format!("the member list has the peer URL {listed} for {name}, where it cannot be reached{detail}");
    let finding = Finding::warning(Check::Members, "stale-peer-url", message);
    let back = format!("make {name} reachable at {listed} again, with --listen-peer-urls");
    if cluster.has_quorum() != Some(true) {
        let text = format!("The list cannot change without a quorum, so {back}");
        return Some(finding.step(Step::new(text, []).on(Action::RepairNetwork, std::slice::from_ref(name))));
    }
    let update = exam.command_without(member, &format!("member update {:x} --peer-urls={new}", member.id));
    Some(finding.run("If it has moved, update the list", [update]).advise(format!("Otherwise {back}")))
}

/// A client logs in at one member and sends its token to all.
fn tokens(exam: &mut Exam) {
    let cluster = exam.cluster;
    let known: Vec<_> = cluster.examined().filter(|member| member.host.has_all_settings).collect();
    let tried = match &cluster.facts.tokens {
        Tokens::Unused => return,
        Tokens::Tried(accepted) => accepted,
        Tokens::Untried => &BTreeMap::new(),
    };
    let by_setting =
        |name| grouped(known.iter().filter_map(|it| Some((it.host.values(name).next()?.to_owned(), *it))));
    let by_trial = grouped(cluster.examined().filter_map(|it| Some((tried.get(&it.id)?.to_string(), it))));
    let evidence = [
        (by_setting("auth-token"), "have different types of --auth-token"),
        (by_setting("jwt-public-key"), "have different JWT keys or sign methods"),
        (by_trial, "do not all accept the same auth token"),
    ];
    if let Some((groups, what)) = evidence.into_iter().find(|(groups, _)| groups.len() > 1) {
        let parts: Vec<_> = groups.iter().map(|group| names(group)).collect();
        let message =
            format!("the members {what}, so a login at one fails on another: {}", parts.join(" against "));
        let advice = "Give all members the same --auth-token and key files, and restart those that change. A clock that is off by \
                      more than the token's TTL has the same effect";
        exam.findings.push(
            Finding::critical(Check::Settings, "auth-tokens-differ", message)
                .about(&groups.concat())
                .advise(advice),
        );
        return;
    }
    let with_jwt: Vec<_> = cluster.examined().filter(|member| member.host.has("auth-token", "jwt")).collect();
    let is_compared = with_jwt.iter().all(|it| it.host.values("jwt-public-key").next().is_some())
        || with_jwt.iter().all(|it| tried.get(&it.id) == Some(&true));
    if with_jwt.len() > 1 && !is_compared {
        let reason = "the JWT keys can be compared only by a login, on members that serve. Add --user";
        exam.gaps.push(Gap::new(&[Check::Settings], reason));
    }
}

fn grouped<'a>(
    values: impl Iterator<Item = (String, &'a ExaminedMember<'a>)>,
) -> Vec<Vec<&'a ExaminedMember<'a>>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    values.for_each(|(value, member)| groups.entry(value).or_default().push(member));
    groups.into_values().collect()
}
