//! The order and the timing of the examination.

use super::checks::{awaits_disk, awaits_links, awaits_recurrence, passing_symptoms};
use super::cluster::{Cluster, MEMBERS_MAX, Presence};
use super::facts::{Chain, Denial, Facts, Fault, Origin, Read, Relayed, Visit};
use super::lookups::Lookups;
use super::visit::{Access, Caller};
use super::{hashes, order, reports, tokens, urls};
use cli::Flags;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tls::Validity;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

/// The URLs to visit, each with the member IDs of the list that it comes from; none if it was given.
type Targets = Vec<(String, Vec<u64>)>;
/// By URL.
pub(super) type Callers = BTreeMap<String, Caller>;

/// Returns within `timeout`, with what has arrived by then.
pub(super) async fn collect(access: Access, timeout: Duration, flags: &Flags) -> Facts {
    let (access, end) = (Arc::new(access), Instant::now() + timeout.saturating_sub(EXIT_MARGIN));
    let mut lookups = Lookups::default();
    let (mut facts, callers) = observe(&access, &mut lookups, end).await;
    let halfway = end - end.saturating_duration_since(Instant::now()) / 2;
    // Before any connection to a peer port, which would look like a caller's.
    lookups.finish(&mut facts, halfway).await;
    let cluster = Cluster::of(&facts);
    let (
        hashes,
        (mut chains, accepted_cas),
        relayed,
        lacks,
        tokens,
        peer_ports,
        standby_backup,
        usage,
        reports,
    ) = tokio::join!(
        hashes::collect(&cluster, &callers, flags.bool("hash"), end),
        server_chains(&access, &cluster, end),
        relayed(&cluster, &callers, access.step, end),
        timeout_at(end, order::collect(&cluster, &callers, access.step)),
        timeout_at(end, tokens::collect(&access, &cluster, &callers)),
        peer_ports(&access, &cluster, end),
        standby_backup(&cluster, &callers, end),
        super::usage::collect(&cluster, &callers, access.step, end),
        reports::collect(&cluster, &callers, access.step, end),
    );
    let (lacks, tokens) = (lacks.unwrap_or_default(), tokens.unwrap_or_default());
    for (flag, origin) in [("cert", Origin::CertFile as fn(String) -> Origin), ("cacert", Origin::CaFile)] {
        // A pipe has been read already, and would block.
        if flags.path(flag).is_file() {
            let certificates = Validity::of_file(&flags.path(flag)).map_err(Fault::other);
            chains.push(Chain { origin: origin(flags.text(flag)), certificates });
        }
    }
    let mut facts = Facts {
        hashes,
        chains,
        accepted_cas,
        relayed,
        lacks,
        tokens,
        peer_ports,
        standby_backup,
        usage,
        reports,
        ..facts
    };
    if let Some(wait) = awaits_recurrence(&facts) {
        sleep_until((Instant::now() + wait).min(end - access.step / 4)).await;
        let later = reports::collect(&Cluster::of(&facts), &callers, Duration::ZERO, end).await;
        facts.later_reports = later;
    }
    facts
}

/// Visits all members at least twice, to get rates. Symptoms that an election or a restart also has must outlast
/// [`SETTLING_TIME`], and be the same in two rounds. A disk that may hang and an idle link are observed for longer.
async fn observe(access: &Arc<Access>, lookups: &mut Lookups, end: Instant) -> (Facts, Callers) {
    let start = Instant::now();
    let mut targets: Targets = access.config.endpoints.iter().map(|url| (url.clone(), Vec::new())).collect();
    let (mut facts, mut callers, mut symptoms) = (Facts::default(), Callers::new(), None);
    let mut served_before = BTreeSet::new();
    loop {
        let (round_start, is_first) = (Instant::now(), symptoms.is_none());
        let (visits, new_callers) = round(access, &mut targets, end).await;
        if !is_first && Instant::now() >= end {
            // The time limit, and not the members, has caused the timeouts of this round.
            break;
        }
        let previous = std::mem::replace(&mut facts.visits, visits);
        served_before =
            previous.iter().filter(|it| it.read == Read::Served).map(|it| it.url.clone()).collect();
        if facts.earlier.is_empty() {
            facts.earlier = previous;
        }
        facts.now = time::OffsetDateTime::now_utc().unix_timestamp();
        facts.observed = round_start - start;
        callers = new_callers;
        lookups.advance(&mut facts);
        let found = passing_symptoms(&facts);
        let has_lasted = round_start >= start + SETTLING_TIME || start.elapsed() >= SETTLING_TIME + PAUSE;
        let is_settled = !is_first && (found.is_empty() || (has_lasted && symptoms.as_ref() == Some(&found)));
        let mut next = (round_start + PAUSE).max(Instant::now());
        if is_settled && !awaits_disk(&facts) {
            let Some(wait) = awaits_links(&facts) else { break };
            next = next.max(start + wait);
        }
        // What follows the rounds needs a step too.
        if next + round_start.elapsed().min(access.step) + access.step > end {
            break;
        }
        symptoms = Some(found);
        sleep_until(next).await;
    }
    // The time has run out right after a first failure, which an election or a slow moment also causes.
    for visit in
        facts.visits.iter_mut().filter(|it| it.read == Read::Failed && served_before.contains(&it.url))
    {
        visit.read = Read::Unconfirmed;
    }
    (facts, callers)
}

/// Visits all `targets` concurrently, and adds the members that they list.
async fn round(access: &Arc<Access>, targets: &mut Targets, end: Instant) -> (Vec<Visit>, Callers) {
    let (mut tasks, mut visits, mut callers) = (JoinSet::new(), Vec::new(), Callers::new());
    loop {
        for (at, (url, listed)) in targets.iter().cloned().enumerate().skip(visits.len()) {
            visits.push(Visit::failed(&url, listed.is_empty(), &Fault::Silent));
            let access = access.clone();
            tasks.spawn(async move { (at, access.visit(&url, &listed).await) });
        }
        let Ok(Some(joined)) = timeout_at(end, tasks.join_next()).await else { return (visits, callers) };
        let Ok((at, (visit, caller))) = joined else { continue };
        discover(&visit, &targets[at].1.clone(), targets);
        callers.extend(caller.map(|caller| (visit.url.clone(), caller)));
        visits[at] = visit;
    }
}

/// Adds the client URLs that `visit` lists. `expected` are the members that may respond at its URL; none if any may.
fn discover(visit: &Visit, expected: &[u64], targets: &mut Targets) {
    let Ok(list) = &visit.list else { return };
    if !expected.is_empty() && !visit.member_id().is_some_and(|id| expected.contains(&id)) {
        return;
    }
    let listed: Vec<_> = list.members.iter().map(|member| member.id).collect();
    for url in list.members.iter().flat_map(|member| &member.client_ur_ls) {
        let url = urls::normalize(url, false);
        // The localhost of a remote member is not this machine.
        let is_elsewhere = urls::is_local(&url) && !urls::is_local(&visit.url);
        if !is_elsewhere && targets.len() < TARGETS_MAX && targets.iter().all(|(known, _)| *known != url) {
            targets.push((url, listed.clone()));
        }
    }
}

/// Has a standby write and delete a test object, as before a switchover. Nothing else uses that target before the promotion.
async fn standby_backup(cluster: &Cluster<'_>, callers: &Callers, end: Instant) -> Option<Result<(), Fault>> {
    let standby = cluster
        .examined()
        .find(|it| it.standby_state().is_some() && it.host.has("has-backup-url", "true"))?;
    // Without a status it serves no RPCs at this URL, which says nothing about the target.
    let Some(caller) = standby.status.and(standby.url()).and_then(|url| callers.get(url)) else {
        return Some(Err(Fault::Denied(Denial::Other, "its status is unavailable".into())));
    };
    let request = &serde_json::json!(extapi::switchover::Request::CheckBackup).to_string();
    let limit = end.saturating_duration_since(Instant::now());
    let call =
        caller.call(limit, |client| async move { client.standby_switchover(request.clone().into()).await });
    Some(timeout_at(end, call).await.unwrap_or(Err(Fault::Silent)).map(drop))
}

async fn peer_ports(
    access: &Arc<Access>,
    cluster: &Cluster<'_>,
    end: Instant,
) -> BTreeMap<String, Result<(), Fault>> {
    let all: BTreeSet<_> = cluster
        .examined()
        .flat_map(|it| [it.peer_urls.clone(), it.advertised_peer_urls()].concat())
        .collect();
    let is_here = access.config.endpoints.iter().any(|url| urls::is_local(url));
    let mut tasks = JoinSet::new();
    for url in all.into_iter().filter(|url| is_here || !urls::is_local(url)).take(2 * TARGETS_MAX) {
        let access = access.clone();
        tasks.spawn(timeout_at(end, async move { (url.clone(), access.knock(&url).await) }));
    }
    tasks.join_all().await.into_iter().flatten().collect()
}

/// The certificates at the client and peer URLs that have TLS, and the CAs that these accept.
async fn server_chains(
    access: &Arc<Access>,
    cluster: &Cluster<'_>,
    end: Instant,
) -> (Vec<Chain>, BTreeMap<Origin, Vec<String>>) {
    let visited = cluster.facts.visits.iter().map(|visit| (&visit.url, Origin::ClientUrl(visit.url.clone())));
    let peers = cluster.members.iter().filter(|member| member.presence != Presence::Unstarted);
    let peers = peers.flat_map(|member| &member.peer_urls).map(|url| (url, Origin::PeerUrl(url.clone())));
    let is_here = access.config.endpoints.iter().any(|url| urls::is_local(url));
    let places: BTreeSet<_> = visited.chain(peers).filter(|(url, _)| urls::has_tls(url)).collect();
    let (mut tasks, mut chains) = (JoinSet::new(), Vec::new());
    for (url, origin) in places.into_iter().take(2 * TARGETS_MAX) {
        if urls::is_local(url) && !is_here {
            chains.push(Chain { origin, certificates: Err(Fault::other("the URL is local to its host")) });
            continue;
        }
        let (access, url) = (access.clone(), url.clone());
        tasks.spawn(async move {
            (origin, timeout_at(end, access.inspect(&url)).await.unwrap_or(Err(Fault::Silent)))
        });
    }
    let mut accepted_cas = BTreeMap::new();
    for (origin, presented) in tasks.join_all().await {
        if let Ok(presented) = &presented {
            accepted_cas.insert(origin.clone(), presented.accepted_cas.clone());
        }
        chains.push(Chain { origin, certificates: presented.map(|it| it.chain) });
    }
    chains.sort_by(|a, b| a.origin.cmp(&b.origin));
    (chains, accepted_cas)
}

/// An oxetcd member hears from its peers over the peer port. That helps where their client URLs are out of reach, and while
/// they do not serve.
async fn relayed(
    cluster: &Cluster<'_>,
    callers: &Callers,
    step: Duration,
    end: Instant,
) -> BTreeMap<u64, Relayed> {
    let asking = async {
        cluster.members.iter().find(|member| {
            matches!(member.presence, Presence::SeenByPeers | Presence::Silent | Presence::Unstarted)
        })?;
        let relay = cluster.members.iter().find(|member| member.is_oxetcd() && member.status.is_some())?;
        let caller = callers.get(&relay.visit?.url)?;
        let json = caller.call(step, |client| async move { client.usage_report().await }).await.ok()?;
        let report = crate::top::parse_report(&json).ok()?;
        let of_member = |member: extapi::usage::report::MemberReport| {
            let state = serde_json::to_value(member.details.state).ok()?.as_str().map(str::to_owned);
            Some((u64::from_str_radix(&member.id, 16).ok()?, Relayed { vitals: member.vitals, state }))
        };
        Some(report.members.into_iter().filter_map(of_member).collect())
    };
    timeout_at(end, asking).await.ok().flatten().unwrap_or_default()
}

/// Longer than an election with the default timeouts.
const SETTLING_TIME: Duration = Duration::from_secs(3);
/// The least time between the starts of two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// For starting the process, the diagnosis and the output.
const EXIT_MARGIN: Duration = Duration::from_millis(500);
/// Bounds the connections that a member list can cause.
const TARGETS_MAX: usize = 2 * MEMBERS_MAX;

#[cfg(test)]
mod tests {
    use super::super::fixtures::healthy;
    use super::*;

    fn discovered(visit: &Visit, expected: &[u64]) -> Vec<String> {
        let mut targets = Targets::new();
        discover(visit, expected, &mut targets);
        targets.into_iter().map(|(url, _)| url).collect()
    }

    #[test]
    fn the_localhost_of_a_remote_member_is_not_visited() {
        let mut visit = healthy(2).visits.remove(0);
        visit.list.as_mut().unwrap().members[1].client_ur_ls = vec!["http://localhost:2379".into()];
        assert_eq!(discovered(&visit, &[]), ["http://m1:2379"]);
        visit.url = "http://127.0.0.1:1".into();
        assert_eq!(discovered(&visit, &[]), ["http://m1:2379", "http://localhost:2379"]);
    }

    #[test]
    fn the_list_of_a_stranger_at_an_advertised_url_is_not_followed() {
        let visit = healthy(2).visits.remove(0);
        assert_eq!((discovered(&visit, &[8, 9]).len(), discovered(&visit, &[1, 9]).len()), (0, 2));
    }
}
