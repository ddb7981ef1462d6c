//! The facts, sorted by member. Each response counts for the member that it names, whichever URL it came from.

use super::facts::{Facts, Fault, Host, Read, Visit};
use super::metrics::Metrics;
use super::urls;
use super::variables::Variables;
use extapi::facts::MemberFacts;
use extapi::usage::report::Vitals;
use proto::etcdserverpb as pb;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use types::{MemberId, Voters};

/// Bounds the work that a member list can cause.
pub(super) const MEMBERS_MAX: usize = 32;

/// The cluster that most of the given endpoints belong to.
pub(super) struct Cluster<'a> {
    pub facts: &'a Facts,
    /// Unknown if all RPCs were denied.
    pub id: Option<u64>,
    /// By name.
    pub members: Vec<ExaminedMember<'a>>,
    /// Whether `members` is the member list. Otherwise it has those that metrics mention, without names or roles.
    pub is_listed: bool,
}

pub(super) struct ExaminedMember<'a> {
    pub id: u64,
    /// Its ID in hex if the name is unknown.
    pub name: String,
    pub client_urls: Vec<String>,
    pub peer_urls: Vec<String>,
    pub is_learner: bool,
    pub presence: Presence,
    /// Where it responded.
    pub visit: Option<&'a Visit>,
    pub status: Option<&'a pb::StatusResponse>,
    pub metrics: Option<&'a Metrics>,
    /// From its status, its metrics or a peer. Only Raft indexes, revision and sizes are set.
    pub vitals: Option<Vitals>,
    /// The state of its supervisor, if it runs oxetcd.
    pub state: Option<&'a str>,
    /// Those of the first round.
    pub earlier_metrics: Option<&'a Metrics>,
    pub earlier_vitals: Option<Vitals>,
    /// By the clock of this machine.
    pub uptime_seconds: Option<f64>,
    pub host: Host,
    /// What it has reported about itself, and the same a few seconds later.
    pub report: Option<&'a MemberFacts>,
    pub later_report: Option<&'a MemberFacts>,
    /// The peer URLs in its flags, if they accept connections and the listed ones do not.
    pub moved_to: Option<Vec<String>>,
}

/// What is known about whether a member runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Presence {
    /// It has responded.
    Examined,
    /// It has not, but a peer has a Raft connection with it.
    SeenByPeers,
    /// Its client URL accepts connections and does not respond.
    Silent,
    /// No member that has responded has a Raft connection with it.
    Down,
    /// It was added, and has never published its client URLs.
    Unstarted,
    /// It has not responded, and no peer's metrics are available.
    Unknown,
}

impl<'a> Cluster<'a> {
    pub(super) fn of(facts: &'a Facts) -> Self {
        let id = main_cluster_id(&facts.visits);
        let own = |visits: &'a [Visit]| -> Vec<&'a Visit> {
            visits.iter().filter(|visit| visit.cluster_id().is_none_or(|it| Some(it) == id)).collect()
        };
        let (visits, earlier) = (own(&facts.visits), own(&facts.earlier));
        let list = newest_list(&visits);
        let listed = list.map_or_else(|| mentioned(&visits), |list| list.members.clone());
        let mut members: Vec<_> =
            listed.iter().map(|it| ExaminedMember::new(it, &visits, &earlier, facts)).collect();
        let has_witness = members.iter().any(|member| member.metrics.is_some());
        let connected = connected_members(&members);
        for member in members.iter_mut().filter(|member| member.presence != Presence::Examined) {
            let is_silent = member.attempts(facts).any(|visit| visit.fault() == Some(&Fault::Silent));
            if let Some(relayed) = facts.relayed.get(&member.id) {
                (member.vitals, member.state) = (relayed.vitals.clone(), relayed.state.as_deref());
            }
            member.presence = match () {
                // A new member publishes its client URLs only once a quorum of the others is up.
                () if member.state == Some("recovering") && member.client_urls.is_empty() => {
                    Presence::SeenByPeers
                }
                () if list.is_some() && member.client_urls.is_empty() => Presence::Unstarted,
                () if is_silent => Presence::Silent,
                () if connected.contains(&member.id) => Presence::SeenByPeers,
                () if !has_witness => Presence::Unknown,
                () => Presence::Down,
            };
        }
        let is_open = |urls: &Vec<String>| urls.iter().any(|url| facts.peer_ports.get(url) == Some(&Ok(())));
        for member in members.iter_mut().filter(|member| !is_open(&member.peer_urls)) {
            member.moved_to = Some(member.advertised_peer_urls()).filter(is_open);
        }
        members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        Self { facts, id, members, is_listed: list.is_some() }
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &ExaminedMember<'a>> {
        self.members.iter().filter(|member| !member.is_learner)
    }

    pub(super) fn examined(&self) -> impl Iterator<Item = &ExaminedMember<'a>> {
        self.members.iter().filter(|member| member.presence == Presence::Examined)
    }

    pub(super) fn member(&self, id: u64) -> Option<&ExaminedMember<'a>> {
        self.members.iter().find(|member| member.id == id)
    }

    /// The voters, of which those that recover a lost Raft log abstain.
    pub(super) fn voter_set(&self) -> Voters {
        let voters: Voters = self.voters().map(|voter| MemberId(voter.id)).collect();
        voters.abstaining(|id| self.member(id.0).is_some_and(|member| member.state == Some("recovering")))
    }

    /// The other voters that are not up.
    pub(super) fn absent_voters_besides(&self, member: &ExaminedMember) -> Vec<&ExaminedMember<'a>> {
        self.voters().filter(|it| it.id != member.id && !it.is_up()).collect()
    }

    /// Whether the members that satisfy `test` are a quorum.
    pub(super) fn is_quorum(&self, test: impl Fn(&ExaminedMember<'a>) -> bool) -> bool {
        self.voter_set().is_quorum(|id| self.member(id.0).is_some_and(&test))
    }

    /// `None` if no member could be asked for a linearizable read, and a voter may be up.
    pub(super) fn has_quorum(&self) -> Option<bool> {
        let any = |read| self.examined().any(|member| member.read() == read);
        if any(Read::Served) {
            Some(true)
        } else {
            (any(Read::Failed) || self.has_lost_all_voters()).then_some(false)
        }
    }

    /// A learner of Go etcd rejects linearizable reads, and keeps naming a leader that is gone. Its connections tell.
    fn has_lost_all_voters(&self) -> bool {
        self.examined().any(|member| member.metrics.is_some())
            && self.voters().all(|member| member.presence == Presence::Down)
    }

    /// A standby has no quorum to check.
    pub(super) fn is_standby(&self) -> bool {
        self.examined().all(|member| member.standby_state().is_some())
    }

    /// Whether members connect to each other with TLS.
    pub(super) fn has_peer_tls(&self) -> bool {
        self.members.len() > 1
            && self.members.iter().flat_map(|it| &it.peer_urls).any(|url| urls::has_tls(url))
    }

    /// The highest commit index of the first round. Entries up to it are no longer in flight.
    pub(super) fn earlier_commit_index(&self) -> Option<u64> {
        self.examined().filter_map(|it| Some(it.earlier_vitals.as_ref()?.commit_index)).max()
    }

    pub(super) fn leader(&self) -> Option<&ExaminedMember<'a>> {
        if self.has_quorum() == Some(false) {
            return None;
        }
        let informed = self.examined().filter(|member| member.read() != Read::Failed);
        self.member(informed.filter_map(ExaminedMember::leader_id).next()?)
    }

    /// The URLs to send a command to: those of the voters that work, or else of all that responded.
    pub(super) fn endpoints(&self) -> Vec<&'a str> {
        let working: Vec<_> =
            self.voters().filter(|it| it.is_working()).filter_map(ExaminedMember::url).collect();
        if working.is_empty() { self.examined().filter_map(ExaminedMember::url).collect() } else { working }
    }
}

impl<'a> ExaminedMember<'a> {
    fn new(listed: &pb::Member, visits: &[&'a Visit], earlier: &[&'a Visit], facts: &'a Facts) -> Self {
        let id = listed.id;
        let client_urls: Vec<_> = listed.client_ur_ls.iter().map(|url| urls::normalize(url, false)).collect();
        let best = |visits: &[&'a Visit]| {
            let own = visits.iter().copied().filter(|visit| visit.member_id() == Some(id));
            // An advertised URL is less likely to be that of a load balancer.
            own.min_by_key(|it| (it.status.is_err(), it.read != Read::Served, !client_urls.contains(&it.url)))
        };
        let status_in = |visits| best(visits).and_then(|visit| visit.status.as_ref().ok());
        let metrics_in = |visits: &[&'a Visit]| {
            visits
                .iter()
                .filter_map(|visit| visit.metrics.as_ref().ok())
                .find(|it| it.member_id() == Some(id))
        };
        let (visit, status, metrics) = (best(visits), status_in(visits), metrics_in(visits));
        let is_learner = metrics.and_then(|it| it.value("etcd_server_is_learner")) == Some(1.0);
        Self {
            id,
            name: if listed.name.is_empty() { format!("{id:x}") } else { listed.name.clone() },
            peer_urls: listed.peer_ur_ls.iter().map(|url| urls::normalize(url, false)).collect(),
            is_learner: listed.is_learner || (listed.name.is_empty() && is_learner),
            presence: if visit.is_some() || metrics.is_some() {
                Presence::Examined
            } else {
                Presence::Unknown
            },
            visit,
            status,
            metrics,
            vitals: vitals(status, metrics),
            state: metrics.and_then(|it| it.active("oxetcd_member_state", "state")),
            earlier_metrics: metrics_in(earlier),
            earlier_vitals: vitals(status_in(earlier), metrics_in(earlier)),
            uptime_seconds: metrics
                .and_then(|it| it.value("process_start_time_seconds"))
                .map(|at| facts.now as f64 - at),
            host: metrics
                .and_then(Host::of_metrics)
                .or_else(|| facts.hosts.get(&id).cloned())
                .unwrap_or_default(),
            report: facts.reports.get(&id).and_then(|report| report.as_ref().ok()),
            later_report: facts.later_reports.get(&id).and_then(|report| report.as_ref().ok()),
            client_urls,
            moved_to: None,
        }
    }

    pub(super) fn url(&self) -> Option<&'a str> {
        self.visit.map(|visit| &*visit.url)
    }

    /// Its identity in the member list.
    pub(super) fn entry(&self) -> pb::Member {
        pb::Member {
            id: self.id,
            name: self.name.clone(),
            peer_ur_ls: self.peer_urls.clone(),
            ..Default::default()
        }
    }

    /// Its `--initial-advertise-peer-urls`, if known.
    pub(super) fn advertised_peer_urls(&self) -> Vec<String> {
        self.host.values("peer-url").take(MEMBERS_MAX).map(|url| urls::normalize(url, false)).collect()
    }

    /// Whether its metrics describe its host, its TLS files and its attempts to dial its peers, as those of oxetcd 0.5.0 do.
    pub(super) fn reports_host(&self) -> bool {
        self.metric("oxetcd_setting_info").is_some()
    }

    /// Its release of oxetcd. Those that tell it also report about themselves.
    pub(super) fn release(&self) -> Option<&'a str> {
        self.metrics?.active("oxetcd_build_info", "release")
    }

    /// The configuration file that it reads, which hides its flags and variables.
    pub(super) fn config_file(&self) -> Option<&str> {
        self.host.values("config-file").next()
    }

    /// Its `/debug/vars` in a round of visits.
    pub(super) fn variables_in<'v>(&self, round: &'v [Visit]) -> Option<&'v Variables> {
        round.iter().filter_map(|visit| visit.variables.as_ref().ok()).find(|it| it.member_id == self.id)
    }

    /// The visits to its advertised client URLs.
    pub(super) fn attempts<'f>(&self, facts: &'f Facts) -> impl Iterator<Item = &'f Visit> {
        facts.visits.iter().filter(|visit| self.client_urls.contains(&visit.url))
    }

    pub(super) fn metric(&self, name: &str) -> Option<f64> {
        self.metrics?.value(name)
    }

    pub(super) fn read(&self) -> Read {
        match self.visit {
            Some(visit) => visit.read,
            None if self.metric("etcd_server_has_leader") == Some(0.0) => Read::Failed,
            None => Read::Unknown,
        }
    }

    /// Whether it runs, and nothing shows that it is cut off from the quorum.
    pub(super) fn is_working(&self) -> bool {
        self.is_up() && self.read() != Read::Failed && !self.is_held_back()
    }

    pub(super) fn is_up(&self) -> bool {
        matches!(self.presence, Presence::Examined | Presence::SeenByPeers)
    }

    /// Whether it has received Raft messages from `peer` since the first round.
    pub(super) fn has_heard(&self, peer: u64) -> bool {
        self.has_counted("etcd_network_peer_received_bytes_total", "From", peer)
    }

    /// Whether it has lost its connection to `peer` since the first round.
    fn has_lost(&self, peer: u64) -> bool {
        self.has_counted("etcd_network_disconnected_peers_total", "Remote", peer)
    }

    fn has_counted(&self, counter: &str, label: &str, peer: u64) -> bool {
        let count = |metrics: Option<&Metrics>| {
            metrics?.labelled(counter, label, &format!("{peer:x}")).filter(|it| *it > 0.0)
        };
        self.earlier_metrics.is_some() && count(self.metrics) > count(self.earlier_metrics)
    }

    pub(super) fn is_oxetcd(&self) -> bool {
        let compiler = self.metrics.and_then(|it| it.active("etcd_server_go_version", "server_go_version"));
        compiler.is_some_and(|name| name.starts_with("rustc"))
    }

    /// Whether its supervisor keeps it from serving.
    pub(super) fn is_held_back(&self) -> bool {
        self.state.is_some_and(|state| !["serving", "unverified"].contains(&state))
    }

    /// The state of a standby that has not been promoted.
    pub(super) fn standby_state(&self) -> Option<&'a str> {
        self.metrics?.active("oxetcd_standby_state", "state").filter(|state| *state != "promoted")
    }

    pub(super) fn version(&self) -> Option<&'a str> {
        self.status
            .map(|it| &*it.version)
            .or_else(|| self.metrics?.active("etcd_server_version", "server_version"))
    }

    fn leader_id(&self) -> Option<u64> {
        let own = || (self.metric("etcd_server_is_leader") == Some(1.0)).then_some(self.id);
        self.status.map(|status| status.leader).filter(|id| *id != 0).or_else(own)
    }
}

/// The members with which some other has a lasting Raft connection. One in a restart loop connects briefly at each start.
///
/// Go etcd can count a connection from its join for the rest of its run, so its word needs traffic. While there is a leader, every
/// running voter causes some: it responds to heartbeats, or it campaigns.
fn connected_members(members: &[ExaminedMember]) -> BTreeSet<u64> {
    let leads =
        |metrics: Option<&Metrics>| metrics.and_then(|it| it.value("etcd_server_is_leader")) == Some(1.0);
    let has_leader = members.iter().any(|member| leads(member.earlier_metrics) && leads(member.metrics));
    let mut connected = BTreeSet::new();
    for witness in members {
        let needs_traffic = has_leader && !witness.is_oxetcd() && witness.earlier_metrics.is_some();
        let peers = witness.metrics.map(Metrics::connected_peers).unwrap_or_default();
        let lasts = |peer: &u64| !witness.has_lost(*peer) && (!needs_traffic || witness.has_heard(*peer));
        connected.extend(peers.into_iter().filter(lasts));
    }
    connected
}

/// The ID that most given endpoints have; of equals, the first.
fn main_cluster_id(visits: &[Visit]) -> Option<u64> {
    let ids: Vec<_> = visits.iter().filter(|visit| visit.is_given).filter_map(Visit::cluster_id).collect();
    ids.iter().copied().min_by_key(|id| Reverse(ids.iter().filter(|other| *other == id).count()))
}

/// A member that is cut off may have an old list.
fn newest_list<'a>(visits: &[&'a Visit]) -> Option<&'a pb::MemberListResponse> {
    let lists = visits.iter().filter_map(|visit| Some((visit, visit.list.as_ref().ok()?)));
    let applied = |visit: &Visit| visit.status.as_ref().map_or(0, |status| status.raft_applied_index);
    lists.min_by_key(|(visit, _)| Reverse((visit.read == Read::Served, applied(visit)))).map(|(_, list)| list)
}

/// The members that have responded, and those that their metrics know.
fn mentioned(visits: &[&Visit]) -> Vec<pb::Member> {
    let mut ids: BTreeSet<_> = visits.iter().filter_map(|visit| visit.member_id()).collect();
    for metrics in visits.iter().filter_map(|visit| visit.metrics.as_ref().ok()) {
        // Go etcd can keep showing a removed member as connected.
        let known = metrics.known_peers();
        ids.extend(if known.is_empty() { metrics.connected_peers() } else { known });
        ids.extend(metrics.member_id());
    }
    ids.into_iter().take(MEMBERS_MAX).map(|id| pb::Member { id, ..Default::default() }).collect()
}

fn vitals(status: Option<&pb::StatusResponse>, metrics: Option<&Metrics>) -> Option<Vitals> {
    // The conversion makes 0 of the negative number that stands for no quota.
    let metric = |name| Some(metrics?.value(name)? as u64);
    let quota_bytes = metric("etcd_server_quota_backend_bytes");
    if let Some(status) = status {
        let vitals = crate::top::vitals_of(status);
        // The status of etcd 3.5 has no quota.
        return Some(Vitals { quota_bytes: quota_bytes.unwrap_or(vitals.quota_bytes), ..vitals });
    }
    Some(Vitals {
        commit_index: metric("etcd_server_proposals_committed_total")?,
        applied_index: metric("etcd_server_proposals_applied_total")?,
        revision: metrics?.value("etcd_debugging_mvcc_current_revision")? as i64,
        db_bytes: metric("etcd_mvcc_db_total_size_in_bytes")?,
        db_in_use_bytes: metric("etcd_mvcc_db_total_size_in_use_in_bytes")?,
        quota_bytes: quota_bytes?,
        ..Vitals::default()
    })
}
