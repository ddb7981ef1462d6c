//! Reports of a cluster of three members, for tests.

use super::merge::{Outcome, Overview, Sample, merge};
use super::reading::{ReadError, Reading, parse};
use extapi::usage::report::{
    ClientLoad, LaggingWatcher, MemberDetails, MemberReport, PrefixLoad, PrefixSize, Reachability, Report,
    SlowRequest, Vitals,
};

/// The report of the idle member `m1`, `m2` or `m3`; the first leads.
pub(super) fn report(number: u32) -> Report {
    let member = |number: u32| MemberReport {
        id: format!("a{number}"),
        name: format!("m{number}"),
        client_urls: vec![format!("http://m{number}:2379")],
        is_leader: number == 1,
        lag_entries: Some(0),
        vitals: Some(Vitals {
            term: 2,
            commit_index: 100,
            applied_index: 100,
            fsync_p99_ms: Some(4.2),
            db_bytes: 1_000_000_000,
            quota_bytes: 2_000_000_000,
            memory_used_bytes: 128_000_000,
            memory_budget_bytes: 512_000_000,
            requests_per_second: 12_345.0,
            ..Vitals::default()
        }),
        ..MemberReport::default()
    };
    Report {
        member_id: format!("a{number}"),
        window_seconds: 10.0,
        members: (1..=3).map(member).collect(),
        ..Report::default()
    }
}

/// The report of `m1` with 30 rows in every list, whose names begin with `name`.
pub(super) fn loaded(name: &str) -> Report {
    let mut report = Report { prefixes_revision: 9, ..report(1) };
    for number in 0..30 {
        let (client_name, key) = (format!("{name}-client{number}"), format!("{name}/key{number}"));
        report.clients.push(client(&client_name, 100.0, 0.03));
        report.largest_prefixes.push(PrefixSize {
            prefix: key.clone(),
            keys: 1000,
            bytes: 5_000_000,
            history_bytes: None,
        });
        report.busiest_prefixes.push(PrefixLoad {
            prefix: key.clone(),
            reads_per_second: 8.0,
            ..Default::default()
        });
        let (client, method) = (client_name, "Range".to_owned());
        report.lagging_watchers.push(LaggingWatcher {
            client: client.clone(),
            key: key.clone(),
            watchers: 2,
            lag_revisions: 77,
        });
        report.slow_requests.push(SlowRequest { client, method, key, took_ms: 2100.0, ..Default::default() });
    }
    report
}

pub(super) fn client(name: &str, requests_per_second: f64, share: f64) -> ClientLoad {
    let (client, method) = (name.to_owned(), "Range".to_owned());
    ClientLoad { client, method, requests_per_second, share, watchers: 1, ..ClientLoad::default() }
}

/// `report` with the details of the members that have vitals, and 2 MB of history under each prefix.
pub(super) fn detailed(mut report: Report) -> Report {
    let has_leader = report.members.iter().any(|member| member.is_leader);
    for member in report.members.iter_mut().filter(|member| member.vitals.is_some()) {
        member.details = MemberDetails {
            reachability: Some(Reachability::Ok),
            rtt_ms: (member.id != report.member_id).then_some(0.7),
            has_leader: Some(has_leader),
            leader_changes: Some(3),
            rss_bytes: Some(210_000_000),
            has_backup: Some(true),
            backup_lag_seconds: Some(1.5),
            ..MemberDetails::default()
        };
    }
    for prefix in &mut report.largest_prefixes {
        prefix.history_bytes = Some(2_000_000);
    }
    report
}

/// An endpoint that has sent `report` with details.
pub(super) fn read(report: Report) -> Sample {
    sent(&detailed(report))
}

/// An endpoint that has sent `report` as it is.
pub(super) fn sent(report: &Report) -> Sample {
    let reading = Reading::of(parse(&serde_json::to_vec(report).unwrap()).unwrap());
    let id = reading.report.member_id.clone();
    Sample {
        urls: vec![format!("{id}:2379")],
        member_id: Some(id),
        outcome: Outcome::Read(Box::new(reading)),
        is_late: false,
    }
}

/// An endpoint that has never responded.
pub(super) fn failed(url: &str, error: &str) -> Sample {
    Sample {
        urls: vec![url.to_owned()],
        member_id: None,
        outcome: Outcome::Failed(ReadError::new(error)),
        is_late: false,
    }
}

pub(super) fn overview(samples: &[Sample]) -> Overview {
    merge(&samples.iter().collect::<Vec<_>>())
}
