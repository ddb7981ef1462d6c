//! Slow or broken links between members. One slow probe is normal, so the rules use medians.

use super::super::cluster::{Cluster, ExaminedMember};
use super::super::metrics::Histogram;
use super::super::report::{Action, Check, Finding, Gap};
use super::{Exam, names};
use std::time::Duration;

pub(super) fn check(exam: &mut Exam) {
    let cluster = exam.cluster;
    if cluster.members.len() == 1 {
        exam.not_applicable.push(Check::Links);
    }
    // A member that recovers or is suspended may keep away from its peers.
    let (held_back, running): (Vec<_>, Vec<_>) =
        cluster.members.iter().filter(|it| it.is_up()).partition(|it| it.is_held_back());
    if !held_back.is_empty() {
        exam.gaps.push(Gap::new(&[Check::Links], format!("on {}: not serving", names(&held_back))));
    }
    let (mut broken, mut slow, mut is_unmeasured) = (Vec::new(), Vec::new(), false);
    for (at, a) in running.iter().enumerate() {
        for b in &running[at + 1..] {
            match link(a, b) {
                Link::Broken => broken.push([*a, *b]),
                Link::Slow(seconds) => slow.push(([*a, *b], seconds)),
                Link::Unmeasured => is_unmeasured = true,
                Link::Fine | Link::Unknown => {}
            }
        }
    }
    exam.findings.extend(broken_links(&broken));
    exam.findings.extend(slow.into_iter().map(|(ends, seconds)| slow_link(ends, seconds)));
    // A slow disk or link is the cause then.
    if exam.findings.iter().all(|finding| ![Check::Disks, Check::Links].contains(&finding.check)) {
        exam.findings.extend(slow_reads(exam));
    }
    if next_look(cluster).is_some() {
        exam.gaps.push(Gap::new(
            &[Check::Links],
            "the time was too short to see whether idle links still work. Raise --timeout",
        ));
    }
    if is_unmeasured {
        exam.gaps.push(Gap::new(
            &[Check::Links],
            "members that have just started have not measured round trips yet",
        ));
    }
}

/// A broken link counts as connected until its read timeout. So it must have carried something, or have outlasted that timeout.
/// Returns the time since the first round at which another round can tell, if one is needed.
pub(super) fn next_look(cluster: &Cluster) -> Option<Duration> {
    let working = || cluster.examined().filter(|member| member.is_working());
    let pairs = working().flat_map(|a| working().filter(|b| a.id < b.id).map(move |b| (a, b)));
    let quiet = pairs.filter(|(a, b)| {
        !matches!(link(a, b), Link::Broken | Link::Unknown) && !a.has_heard(b.id) && !b.has_heard(a.id)
    });
    // Go etcd does not count keep-alives by peer.
    let wait = |(a, b): (&ExaminedMember, &ExaminedMember)| {
        if (a.is_oxetcd() || b.is_oxetcd()) && cluster.facts.observed < KEEP_ALIVE {
            KEEP_ALIVE
        } else {
            // The end with the shorter timeout shows the loss first.
            let of = |member: &ExaminedMember| {
                member.host.duration("raft-read-timeout-ms").unwrap_or(DEFAULT_READ_TIMEOUT)
            };
            of(a).min(of(b)).min(READ_TIMEOUT_MAX) + READ_TIMEOUT_MARGIN
        }
    };
    quiet.map(wait).max().filter(|wait| cluster.facts.observed < *wait)
}

/// The histograms cover a member's whole run, and so miss a link that has just become slow. A read shows it at once.
fn slow_reads(exam: &Exam) -> Option<Finding> {
    let delay = |member: &ExaminedMember| {
        let visit = member.visit?;
        let earlier = exam.cluster.facts.earlier.iter().find(|earlier| earlier.url == visit.url)?;
        Some(visit.quorum_delay?.min(earlier.quorum_delay?)).filter(|delay| *delay >= SLOW_READ)
    };
    let (members, delays): (Vec<_>, Vec<_>) =
        exam.cluster.examined().filter_map(|it| Some((it, delay(it)?))).unzip();
    let least = delays.into_iter().min()?.as_millis();
    let message = format!("linearizable reads on {} wait {least} ms or more for the quorum", names(&members));
    let text = "Check the network to the leader, and the CPU and disk load of the members. To see the load";
    let finding = Finding::warning(Check::Links, "slow-reads", message).about(&members);
    Some(finding.run(text, [exam.command("top --cluster")]).if_it_lasts())
}

enum Link {
    Fine,
    Broken,
    /// What the median round trip exceeds, in seconds.
    Slow(f64),
    Unmeasured,
    /// Neither end has given its metrics.
    Unknown,
}

fn link(a: &ExaminedMember, b: &ExaminedMember) -> Link {
    let views: Vec<_> =
        [(a, b), (b, a)].into_iter().filter_map(|(from, to)| Some((from.metrics?, to.id))).collect();
    if views.is_empty() {
        return Link::Unknown;
    }
    if views.iter().any(|(metrics, to)| !metrics.connected_peers().contains(to)) {
        return Link::Broken;
    }
    // Go etcd records a moving average, which one probe of a starting peer inflates for a minute. That affects one direction
    // only, whereas a slow link is slow in both.
    let probes: Vec<_> = views.iter().map(|(metrics, to)| metrics.histogram(ROUND_TRIP, Some(*to))).collect();
    let measured = probes.iter().filter(|probes| probes.count() > 0.0);
    let count_min = if probes.len() == 2 { 2.0 } else { 8.0 };
    match measured.map(Histogram::median_exceeds).reduce(f64::min) {
        Some(seconds) if seconds < SLOW_ROUND_TRIP_SECONDS => Link::Fine,
        // The histograms cover a member's whole run.
        Some(_) if is_fast_now(a, b) && is_fast_now(b, a) => Link::Fine,
        Some(seconds) if probes.iter().all(|probes| probes.count() >= count_min) => Link::Slow(seconds),
        // A linearizable read takes a round trip too.
        _ if [a, b]
            .iter()
            .all(|it| it.visit.and_then(|it| it.quorum_delay).is_some_and(|it| it < SLOW_READ)) =>
        {
            Link::Fine
        }
        _ => Link::Unmeasured,
    }
}

fn is_fast_now(from: &ExaminedMember, to: &ExaminedMember) -> bool {
    from.report
        .and_then(|it| it.round_trips_ms.get(&to.id))
        .is_some_and(|ms| *ms < SLOW_ROUND_TRIP_SECONDS * 1e3)
}

fn broken_links(links: &[[&ExaminedMember; 2]]) -> Option<Finding> {
    let mut ends: Vec<_> = links.iter().flatten().copied().collect();
    ends.sort_by_key(|member| (&member.name, member.id));
    ends.dedup_by_key(|member| member.id);
    let pairs: Vec<_> = links.iter().map(|[a, b]| format!("{} and {}", a.name, b.name)).collect();
    let urls: Vec<_> = ends.iter().flat_map(|member| &member.peer_urls).map(String::as_str).collect();
    let message = format!("there is no Raft connection between {}", pairs.join(", "));
    let advice = format!(
        "Check firewalls, DNS and certificates for the peer URLs {}. The server logs of {} have the error",
        urls.join(", "),
        names(&ends)
    );
    (!links.is_empty()).then(|| {
        Finding::warning(Check::Links, "link-down", message)
            .about(&ends)
            .act(advice, Action::RepairNetwork, &ends)
            .if_it_lasts()
    })
}

fn slow_link([a, b]: [&ExaminedMember; 2], seconds: f64) -> Finding {
    let message =
        format!("the median round trip between {} and {} takes over {:.0} ms", a.name, b.name, seconds * 1e3);
    Finding::warning(Check::Links, "slow-link", message).about(&[a, b]).advise(
        "Check the network and the CPU load of both. If the distance is intended, set --heartbeat-interval to the round \
         trip time and --election-timeout to ten times that, on all members",
    )
}

const ROUND_TRIP: &str = "etcd_network_peer_round_trip_time_seconds";
/// Just above the interval of keep-alives on a Raft stream.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
const DEFAULT_READ_TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT_MARGIN: Duration = Duration::from_millis(200);
/// Keeps a server's value from overflowing a deadline.
const READ_TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);
const SLOW_READ: Duration = Duration::from_millis(200);
/// Just below a bucket bound of its histogram.
const SLOW_ROUND_TRIP_SECONDS: f64 = 0.1;
