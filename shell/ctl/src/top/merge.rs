//! One overview from the readings of several members. Serialized, it is the output of `-w json`.

use super::reading::{ReadError, Reading};
use extapi::usage::report::{
    ClientLoad, LaggingWatcher, MemberDetails, MemberReport, PrefixLoad, PrefixQuota, PrefixSize, Report,
    SlowRequest,
};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The state of one endpoint.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    /// As given, or all that a discovered member advertises.
    pub urls: Vec<String>,
    /// Who responded there last, or is expected to.
    pub member_id: Option<String>,
    pub outcome: Outcome,
    /// The response of this round is outstanding; `outcome` is older.
    pub is_late: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Outcome {
    Pending,
    Read(Box<Reading>),
    Failed(ReadError),
}

/// The lists of [`Report`], merged, and where they come from.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Overview {
    pub time_ms: u64,
    pub window_seconds: f64,
    pub endpoints: Vec<EndpointRow>,
    /// Whether a member that responded knows a leader; `None` if none responded.
    pub has_leader: Option<bool>,
    /// The alarms for which the cluster rejects writes.
    pub alarms: Vec<String>,
    /// Every response is from an earlier round.
    #[serde(skip)]
    pub is_stale: bool,
    /// By name.
    pub members: Vec<MemberRow>,
    pub largest_prefixes: Vec<PrefixSize>,
    pub prefixes_revision: i64,
    pub quotas: Vec<PrefixQuota>,
    pub busiest_prefixes: Vec<PrefixLoad>,
    pub clients: Vec<ClientRow>,
    pub slow_requests: Vec<OnMember<SlowRequest>>,
    pub lagging_watchers: Vec<OnMember<LaggingWatcher>>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct EndpointRow {
    pub endpoint: String,
    pub member_id: Option<String>,
    pub error: Option<String>,
    #[serde(skip)]
    pub is_denied: bool,
    #[serde(skip)]
    pub is_late: bool,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct MemberRow {
    #[serde(flatten)]
    pub member: MemberReport,
    pub source: Source,
}

/// Where the figures of a member come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Source {
    /// Its own report: its clients are in the overview.
    Report,
    /// The report of another member.
    Peer,
    /// The Status RPC, which has only Raft indexes and sizes.
    Status,
    /// There are none, and its endpoint has failed.
    Unreachable,
    /// There are none, and it has not been asked or has yet to respond. Its reachability may tell why.
    Unknown,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct ClientRow {
    #[serde(flatten)]
    pub load: ClientLoad,
    /// The names of the members that it uses.
    pub members: Vec<String>,
}

/// An item of one member's report.
#[derive(Clone, Debug, Serialize)]
pub(super) struct OnMember<T> {
    #[serde(flatten)]
    pub item: T,
    /// Its name.
    pub member: String,
}

impl Sample {
    /// Whether this is an endpoint of `member`. One that has never responded is recognized by its address.
    pub(super) fn is_of(&self, member: &MemberReport) -> bool {
        fn address(url: &str) -> &str {
            url.split_once("://").map_or(url, |(_, address)| address)
        }
        match &self.member_id {
            Some(id) => *id == member.id,
            None => {
                self.urls.iter().any(|own| member.client_urls.iter().any(|url| address(url) == address(own)))
            }
        }
    }

    fn reading(&self) -> Option<&Reading> {
        if let Outcome::Read(reading) = &self.outcome { Some(reading) } else { None }
    }

    fn error(&self) -> Option<&ReadError> {
        if let Outcome::Failed(error) = &self.outcome { Some(error) } else { None }
    }
}

/// The name of `member`, or its ID if it has not started.
pub(super) fn name_of(member: &MemberReport) -> &str {
    if member.name.is_empty() { &member.id } else { &member.name }
}

pub(super) fn merge(samples: &[&Sample]) -> Overview {
    let readings = best_first(samples);
    let reports: Vec<&Report> =
        readings.iter().filter(|reading| !reading.is_status_only).map(|reading| &reading.report).collect();
    let has_history = |report: &Report| report.largest_prefixes.iter().any(|row| row.history_bytes.is_some());
    let scanned = readings.iter().max_by_key(|it| (has_history(&it.report), it.report.prefixes_revision));
    let mut slow_requests = on_members(&reports, |report| &report.slow_requests);
    slow_requests.sort_by(|a, b| b.item.took_ms.total_cmp(&a.item.took_ms));
    let mut lagging_watchers = on_members(&reports, |report| &report.lagging_watchers);
    lagging_watchers.sort_by_key(|row| Reverse(row.item.lag_revisions));
    let is_stale = samples.iter().all(|sample| sample.is_late || sample.reading().is_none());
    let endpoint = |sample: &&Sample| EndpointRow {
        endpoint: stdx::gostd::redact::text(&sample.urls.join(",")).into_owned(),
        member_id: sample.member_id.clone(),
        error: sample.error().map(|error| error.message.clone()),
        is_denied: sample.error().is_some_and(|error| error.is_denied),
        is_late: sample.is_late,
    };
    Overview {
        time_ms: reports.iter().map(|report| report.time_ms).max().unwrap_or(0),
        window_seconds: reports.iter().map(|report| report.window_seconds).fold(0.0, f64::max),
        endpoints: samples.iter().map(endpoint).collect(),
        has_leader: readings.first().map(|best| best.has_leader()),
        alarms: readings.first().map(|best| alarms(&best.report)).unwrap_or_default(),
        is_stale,
        members: members(&readings, samples, is_stale),
        largest_prefixes: scanned.map(|reading| reading.report.largest_prefixes.clone()).unwrap_or_default(),
        prefixes_revision: scanned.map_or(0, |reading| reading.report.prefixes_revision),
        quotas: quotas(&reports),
        busiest_prefixes: busiest_prefixes(&reports),
        clients: clients(&reports),
        slow_requests,
        lagging_watchers,
    }
}

/// One reading for each member. The first knows the cluster best: it is current, has a leader, is of the highest term,
/// and is the leader's.
fn best_first<'a>(samples: &[&'a Sample]) -> Vec<&'a Reading> {
    let mut readings: Vec<_> =
        samples.iter().filter_map(|sample| Some((sample.is_late, sample.reading()?))).collect();
    readings.sort_by_key(|(is_late, reading)| {
        let own = own(&reading.report);
        let term = own.and_then(|own| own.vitals.as_ref()).map(|vitals| vitals.term);
        let is_leader = own.map(|own| own.is_leader);
        (*is_late, Reverse((reading.has_leader(), term, is_leader, reading.report.members.len())))
    });
    let mut seen = BTreeSet::new();
    readings
        .into_iter()
        .map(|(_, reading)| reading)
        .filter(|reading| seen.insert(&reading.report.member_id))
        .collect()
}

fn own(report: &Report) -> Option<&MemberReport> {
    report.members.iter().find(|member| member.id == report.member_id)
}

fn reporter(report: &Report) -> String {
    own(report).map_or(&*report.member_id, name_of).to_owned()
}

/// Those of the cluster and of its members, each once.
fn alarms(report: &Report) -> Vec<String> {
    let of_members = report.members.iter().flat_map(|member| &member.alarms);
    let names: BTreeSet<_> = report.alarms.iter().chain(of_members).filter(|name| *name != "NONE").collect();
    names.into_iter().cloned().collect()
}

fn members(readings: &[&Reading], samples: &[&Sample], is_stale: bool) -> Vec<MemberRow> {
    let Some(best) = readings.first() else { return Vec::new() };
    let mut listed = best.report.members.clone();
    for own in readings.iter().filter_map(|reading| own(&reading.report)) {
        if listed.iter().all(|member| member.id != own.id) {
            listed.push(MemberReport { is_leader: false, ..own.clone() });
        }
    }
    let commit_index =
        best.report.members.iter().filter_map(|member| Some(member.vitals.as_ref()?.commit_index)).max();
    let is_current = |reading: &Reading| {
        samples.iter().any(|it| !it.is_late && it.reading().is_some_and(|it| std::ptr::eq(it, reading)))
    };
    let row = |mut member: MemberReport| {
        // An old response must not vouch for a peer that a current one finds unreachable.
        let counts = |it: &&Reading| is_stale || is_current(it) || it.report.member_id == member.id;
        let readings: Vec<_> = readings.iter().copied().filter(counts).collect();
        let measured = |reading: &&Reading| {
            reading
                .report
                .members
                .iter()
                .find(|other| other.id == member.id && other.vitals.is_some())
                .cloned()
        };
        let measured = readings.iter().find_map(measured).unwrap_or_default();
        // A report measures the lag of all its members at one moment. Only the others are compared across readings.
        member.lag_entries = member.lag_entries.or_else(|| {
            let vitals = measured.vitals.as_ref()?;
            let lag = commit_index.unwrap_or(0).max(vitals.commit_index).saturating_sub(vitals.applied_index);
            Some(lag.max(measured.lag_entries.unwrap_or(0)))
        });
        member.vitals = measured.vitals;
        let has_failed =
            |sample: &&Sample| sample.is_of(&member) && sample.error().is_some_and(|error| !error.is_denied);
        let source = match readings.iter().find(|reading| reading.report.member_id == member.id) {
            Some(reading) if reading.is_status_only => Source::Status,
            Some(_) => Source::Report,
            None if member.vitals.is_some() => Source::Peer,
            None if samples.iter().any(has_failed) => Source::Unreachable,
            None => Source::Unknown,
        };
        member.details = details(&member.id, &readings);
        MemberRow { member, source }
    };
    let mut rows: Vec<_> = listed.into_iter().map(row).collect();
    rows.sort_by(|a, b| (&a.member.name, &a.member.id).cmp(&(&b.member.name, &b.member.id)));
    rows
}

/// A member's figures from its own reading if it has one, and its reachability and RTT from the best reading of a peer.
fn details(id: &str, readings: &[&Reading]) -> MemberDetails {
    let own = readings.iter().find(|reading| reading.report.member_id == id);
    let stated = own.and_then(|reading| reading.details_of(id));
    let peers = readings.iter().filter(|reading| reading.report.member_id != id);
    let seen = || peers.clone().filter_map(|reading| reading.details_of(id));
    let measured = stated.or_else(|| seen().find(|details| details.has_leader.is_some()));
    let mut details = measured.copied().unwrap_or_default();
    details.has_leader = own.map(|reading| reading.has_leader()).or(details.has_leader);
    details.reachability = seen().find_map(|details| details.reachability).or(details.reachability);
    details.rtt_ms = seen().find_map(|details| details.rtt_ms);
    details
}

fn on_members<T: Clone>(reports: &[&Report], list: impl Fn(&Report) -> &Vec<T>) -> Vec<OnMember<T>> {
    let mut rows = Vec::new();
    for report in reports {
        rows.extend(
            list(report).iter().map(|item| OnMember { item: item.clone(), member: reporter(report) }),
        );
    }
    rows
}

/// Those of the best report that has any, with the rejections of all.
fn quotas(reports: &[&Report]) -> Vec<PrefixQuota> {
    let mut lists = reports.iter().map(|report| &report.quotas).filter(|list| !list.is_empty());
    let mut rows = lists.next().cloned().unwrap_or_default();
    for other in lists.flatten() {
        if let Some(row) = rows.iter_mut().find(|row| row.size.prefix == other.size.prefix) {
            row.rejected = row.rejected.saturating_add(other.rejected);
        }
    }
    rows
}

fn busiest_prefixes(reports: &[&Report]) -> Vec<PrefixLoad> {
    // The member's own order also counts the keys scanned, which the rows lack.
    if let [report] = reports {
        return report.busiest_prefixes.clone();
    }
    let by_prefix: Vec<BTreeMap<&str, &PrefixLoad>> = reports
        .iter()
        .map(|report| report.busiest_prefixes.iter().map(|load| (&*load.prefix, load)).collect())
        .collect();
    let prefixes: BTreeSet<&str> = by_prefix.iter().flat_map(BTreeMap::keys).copied().collect();
    let sum = |prefix: &str| {
        let mut sum = PrefixLoad { prefix: prefix.to_owned(), ..PrefixLoad::default() };
        for load in by_prefix.iter().flat_map(|loads| outermost_under(prefix, loads)) {
            sum.reads_per_second += load.reads_per_second;
            sum.writes_per_second += load.writes_per_second;
            sum.failed_per_second += load.failed_per_second;
            sum.bytes_per_second += load.bytes_per_second;
        }
        sum
    };
    let mut rows: Vec<_> = prefixes.into_iter().map(sum).collect();
    rows.sort_by(|a, b| prefix_cost(b).total_cmp(&prefix_cost(a)));
    rows
}

/// The row of `prefix`, or else the longer ones that make it up. A row includes those under it, which must not count twice.
fn outermost_under<'a>(prefix: &str, loads: &BTreeMap<&str, &'a PrefixLoad>) -> Vec<&'a PrefixLoad> {
    let mut found = Vec::<&PrefixLoad>::new();
    for (_, load) in loads.range(prefix..).take_while(|(other, _)| other.starts_with(prefix)) {
        if found.last().is_none_or(|outer| !load.prefix.starts_with(&outer.prefix)) {
            found.push(load);
        }
    }
    found
}

/// Sums each client over the members. A share is relative to its member, so it is weighted by that member's load: the only
/// client of an idle member must not outrank the heaviest of a busy one.
fn clients(reports: &[&Report]) -> Vec<ClientRow> {
    let weight = |report: &Report| report.clients.iter().map(client_cost).sum::<f64>().max(f64::MIN_POSITIVE);
    let total: f64 = reports.iter().map(|report| weight(report)).sum();
    let mut parts = Vec::new();
    for report in reports {
        let (part, member) = (weight(report) / total, reporter(report));
        parts.extend(report.clients.iter().map(|load| (load.share * part, load, member.clone())));
    }
    // A client's heaviest part comes first and gives the address and the RPC.
    parts.sort_by(|a, b| b.0.total_cmp(&a.0));
    let mut rows = Vec::<ClientRow>::new();
    let mut positions = BTreeMap::new();
    for (share, load, member) in parts {
        let position = *positions.entry(&load.client).or_insert(rows.len());
        match rows.get_mut(position) {
            Some(row) => row.add(load, share, member),
            None => {
                rows.push(ClientRow { load: ClientLoad { share, ..load.clone() }, members: vec![member] })
            }
        }
    }
    rows.sort_by(|a, b| b.load.share.total_cmp(&a.load.share));
    rows
}

impl ClientRow {
    fn add(&mut self, load: &ClientLoad, share: f64, member: String) {
        let sum = &mut self.load;
        sum.share += share;
        sum.cost_per_second += load.cost_per_second;
        sum.requests_per_second += load.requests_per_second;
        sum.rejected_per_second += load.rejected_per_second;
        sum.received_bytes_per_second += load.received_bytes_per_second;
        sum.sent_bytes_per_second += load.sent_bytes_per_second;
        sum.keys_per_second += load.keys_per_second;
        sum.memory_bytes = sum.memory_bytes.saturating_add(load.memory_bytes);
        sum.watchers = sum.watchers.saturating_add(load.watchers);
        self.members.push(member);
        self.members.sort();
    }
}

/// No request costs less than a read. That is all that is known of a member that reports no cost.
fn client_cost(load: &ClientLoad) -> f64 {
    load.cost_per_second.max(load.requests_per_second * READ_COST)
}

/// An estimate from the rates, on the scale of `core/extapi/src/usage/cost.rs`.
fn prefix_cost(load: &PrefixLoad) -> f64 {
    (load.reads_per_second + load.failed_per_second) * READ_COST
        + load.writes_per_second * WRITE_COST
        + load.bytes_per_second
}

const READ_COST: f64 = 7e3;
const WRITE_COST: f64 = 20e3;

#[cfg(test)]
mod tests {
    use super::super::fixtures::{client, failed, loaded, overview, read, report, sent};
    use super::*;

    fn sources(overview: &Overview) -> Vec<Source> {
        overview.members.iter().map(|row| row.source).collect()
    }

    #[test]
    fn the_only_client_of_an_idle_member_does_not_outrank_a_heavy_one() {
        let idle = Report { clients: vec![client("probe", 1.0, 1.0)], ..report(1) };
        let busy =
            Report { clients: vec![client("batch", 600.0, 0.6), client("web", 400.0, 0.4)], ..report(2) };
        let merged = overview(&[read(idle), read(busy)]);
        let names: Vec<_> = merged.clients.iter().map(|row| &row.load.client).collect();
        assert_eq!(names, ["batch", "web", "probe"]);
        assert!((merged.clients.iter().map(|row| row.load.share).sum::<f64>() - 1.0).abs() < 1e-9);
    }

    #[test]
    fn a_client_is_summed_over_members_and_a_member_counts_once() {
        let first =
            Report { clients: vec![client("batch", 60.0, 0.6), client("web", 40.0, 0.4)], ..report(1) };
        let txns = ClientLoad { method: "Txn".to_owned(), watchers: u64::MAX, ..client("web", 50.0, 1.0) };
        let second = Report { clients: vec![txns], ..report(2) };
        let merged = overview(&[read(first.clone()), read(second), read(first)]);
        let web = &merged.clients[0];
        assert_eq!(
            (&*web.load.client, web.load.requests_per_second, &*web.load.method),
            ("web", 90.0, "Txn")
        );
        assert_eq!(web.members, ["m1", "m2"]);
        assert_eq!(sources(&merged), [Source::Report, Source::Report, Source::Peer]);
    }

    #[test]
    fn lists_are_merged_and_sorted() {
        let with_lists = |number: u32| {
            let mut report = report(number);
            let busy = |prefix: &str, reads| PrefixLoad {
                prefix: prefix.to_owned(),
                reads_per_second: reads,
                ..Default::default()
            };
            report.busiest_prefixes =
                vec![busy(&format!("/{number}/"), 10.0 + f64::from(number)), busy("/both/", 7.0)];
            report.largest_prefixes = vec![PrefixSize { keys: number.into(), ..Default::default() }];
            report.prefixes_revision = number.into();
            report.slow_requests = vec![SlowRequest { took_ms: number.into(), ..Default::default() }];
            report.lagging_watchers =
                vec![LaggingWatcher { lag_revisions: number.into(), ..Default::default() }];
            read(report)
        };
        let merged = overview(&[with_lists(1), with_lists(3), with_lists(2)]);
        let busiest: Vec<_> =
            merged.busiest_prefixes.iter().map(|load| (&*load.prefix, load.reads_per_second)).collect();
        assert_eq!(busiest, [("/both/", 21.0), ("/3/", 13.0), ("/2/", 12.0), ("/1/", 11.0)]);
        assert_eq!((merged.prefixes_revision, merged.largest_prefixes[0].keys), (3, 3));
        assert!(merged.slow_requests.iter().map(|row| &row.member).eq(["m3", "m2", "m1"]));
        assert!(merged.lagging_watchers.iter().map(|row| &row.member).eq(["m3", "m2", "m1"]));
    }

    #[test]
    fn a_prefix_includes_the_longer_ones_that_other_members_list() {
        let with = |number, rows: &[(&str, f64)]| {
            let load = |(prefix, reads): &(&str, f64)| PrefixLoad {
                prefix: (*prefix).to_owned(),
                reads_per_second: *reads,
                ..Default::default()
            };
            read(Report { busiest_prefixes: rows.iter().map(load).collect(), ..report(number) })
        };
        let merged = overview(&[
            with(1, &[("/a/", 10.0), ("/a/b/", 8.0)]),
            with(2, &[("/a/b/", 5.0), ("/a/b/c/", 4.0), ("/a/d/", 2.0), ("/b/", 1.0)]),
        ]);
        let reads: Vec<_> =
            merged.busiest_prefixes.iter().map(|load| (&*load.prefix, load.reads_per_second)).collect();
        assert_eq!(reads, [("/a/", 17.0), ("/a/b/", 13.0), ("/a/b/c/", 4.0), ("/a/d/", 2.0), ("/b/", 1.0)]);
    }

    #[test]
    fn a_deposed_or_late_leader_is_not_believed() {
        let elected = |term| {
            let mut report = report(2);
            report.members.iter_mut().for_each(|member| member.is_leader = member.name == "m2");
            report.members[1].vitals.as_mut().unwrap().term = term;
            read(report)
        };
        for samples in
            [[read(report(1)), elected(3)], [Sample { is_late: true, ..read(report(1)) }, elected(2)]]
        {
            assert!(
                overview(&samples).members.iter().map(|row| row.member.is_leader).eq([false, true, false])
            );
        }
    }

    #[test]
    fn members_without_vitals_are_filled_in_or_marked() {
        let (mut leader, mut go) = (report(1), report(2));
        for member in &mut leader.members[1..] {
            (member.vitals, member.lag_entries) = (None, None);
        }
        assert_eq!(
            sources(&overview(&[read(leader.clone())])),
            [Source::Report, Source::Unknown, Source::Unknown]
        );
        go.members.truncate(2);
        let vitals = go.members[1].vitals.as_mut().unwrap();
        (vitals.commit_index, vitals.applied_index) = (95, 93);
        let go = Sample {
            outcome: Outcome::Read(Box::new(Reading { report: go, is_status_only: true })),
            ..read(report(2))
        };
        let merged = overview(&[go, failed("m3:2379", "connection refused"), read(leader)]);
        assert_eq!(sources(&merged), [Source::Report, Source::Status, Source::Unreachable]);
        assert!(merged.members.iter().map(|row| row.member.lag_entries).eq([Some(0), Some(7), None]));
    }

    #[test]
    fn the_json_reads_as_a_report() {
        let one = Report { clients: vec![client("batch", 6.0, 0.75), client("web", 2.0, 0.25)], ..report(1) };
        let json = serde_json::to_vec(&overview(&[read(one.clone())])).unwrap();
        assert_eq!(
            serde_json::from_slice::<Report>(&json).unwrap(),
            Report { member_id: String::new(), ..super::super::fixtures::detailed(one) }
        );
    }

    #[test]
    fn prefixes_with_history_are_preferred_to_newer_ones_without() {
        let old = Report { member_id: "a2".to_owned(), prefixes_revision: 10, ..loaded("old") };
        let merged = overview(&[sent(&old), read(loaded("new"))]);
        assert_eq!(
            (merged.prefixes_revision, merged.largest_prefixes[0].history_bytes),
            (9, Some(2_000_000))
        );
    }
}
