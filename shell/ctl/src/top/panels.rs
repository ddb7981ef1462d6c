//! An overview as tables of text, for the live view and for `--once`.

use super::merge::{MemberRow, Overview, Source, name_of};
use super::text::{milliseconds, number, percent};
use extapi::standby::StandbyState;
use extapi::usage::report::{ClientLimits, MemberState, PrefixQuota, PrefixSize, Reachability};
use stdx::text::size_text;

/// One table.
pub(super) struct Panel {
    pub title: &'static str,
    /// Shown in place of the rows if there are none.
    pub if_empty: &'static str,
    pub columns: &'static [Column],
    pub rows: Vec<Vec<Cell>>,
}

pub(super) struct Column {
    pub header: &'static str,
    /// Aligned right and never shortened.
    pub is_number: bool,
    /// A narrow panel drops the columns of the highest rank first, and never those of rank 0.
    pub rank: u8,
}

pub(super) struct Cell {
    pub text: String,
    pub tone: Tone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tone {
    Plain,
    Good,
    Warning,
    Bad,
}

pub(super) const PANEL_COUNT: usize = 6;

pub(super) fn panels(overview: &Overview) -> [Panel; PANEL_COUNT] {
    let has_reports = overview.members.iter().any(|row| row.source == Source::Report);
    let panel = |title, if_empty, columns, rows| Panel {
        title,
        if_empty: if has_reports { if_empty } else { "no data" },
        columns,
        rows,
    };
    let no_prefixes =
        if overview.prefixes_revision == 0 { "the first scan is in progress" } else { "no keys" };
    let has_limits = overview.clients.iter().any(|row| row.load.limits.is_some());
    let client_columns = &CLIENTS[..CLIENTS.len() - usize::from(!has_limits)];
    [
        panel("Members", "no data", MEMBERS, rows(&overview.members, |row| member(row, overview))),
        panel(
            "Heaviest clients",
            "no recent requests",
            client_columns,
            clients(overview, client_columns.len()),
        ),
        if overview.quotas.is_empty() {
            panel("Largest prefixes", no_prefixes, &LARGEST[..4], rows(&overview.largest_prefixes, stored))
        } else {
            panel("Quotas, largest prefixes", no_prefixes, LARGEST, quotas_and_largest(overview))
        },
        panel("Busiest prefixes", "no recent requests for keys", BUSIEST, busiest(overview)),
        panel("Slow requests", "none", SLOW, slow(overview)),
        panel("Lagging watchers", "none", LAGGING, lagging(overview)),
    ]
}

/// Whose clients the overview shows; `remedy` tells how to see the others.
pub(super) fn scope(overview: &Overview, remedy: &str) -> String {
    let reporting = overview.members.iter().filter(|row| row.source == Source::Report);
    let names: Vec<_> = reporting.map(|row| name_of(&row.member)).collect();
    let (count, total) = (names.len(), overview.members.len());
    let is_unasked = |row: &MemberRow| {
        matches!(row.source, Source::Peer | Source::Unknown)
            && !row.member.client_urls.is_empty()
            && overview.endpoints.iter().all(|endpoint| endpoint.member_id.as_ref() != Some(&row.member.id))
    };
    let scope = match count {
        0 if total == 0 => "No member has responded".to_owned(),
        0 => "No clients shown: Go etcd does not report them".to_owned(),
        1 if total == 1 => format!("Clients of {}", names[0]),
        _ if count == total => format!("Clients of all {total} members"),
        _ => format!("Clients of {} only ({count} of {total} members)", names.join(", ")),
    };
    if overview.members.iter().any(is_unasked) { format!("{scope}; {remedy}") } else { scope }
}

/// That the cluster rejects writes and why, if it does.
pub(super) fn alarm_notice(overview: &Overview) -> Option<String> {
    let names = overview.alarms.join(", ");
    (!names.is_empty()).then(|| {
        format!("{names}: the cluster rejects writes; run `{}`", cli::complete_commands("etcdctl doctor"))
    })
}

const fn text(header: &'static str, rank: u8) -> Column {
    Column { header, is_number: false, rank }
}

const fn figure(header: &'static str, rank: u8) -> Column {
    Column { header, is_number: true, rank }
}

const MEMBERS: &[Column] = &[
    text("NAME", 0),
    text("ID", 12),
    text("ROLE", 1),
    figure("LAG", 2),
    figure("RTT", 8),
    figure("LEADER CHANGES", 10),
    figure("FSYNC P50", 11),
    figure("FSYNC P99", 3),
    figure("DB", 6),
    figure("IN USE", 7),
    figure("QUOTA", 3),
    figure("RSS", 6),
    figure("MEMORY", 9),
    figure("BUDGET", 3),
    figure("REQ/S", 4),
    figure("REJ/S", 5),
    figure("WATCHERS", 9),
    figure("BACKUP LAG", 8),
    text("STATE", 0),
];

fn member(row: &MemberRow, overview: &Overview) -> Vec<Cell> {
    let member = &row.member;
    let details = &member.details;
    let vitals = member.vitals.as_ref();
    let reported = vitals.filter(|_| row.source != Source::Status);
    let latency = |ms: f64| graded(milliseconds(ms), ms, FSYNC_LIMITS_MS);
    // A member may lack a detail, as a sole one lacks a round-trip time.
    let detail = |cell: Option<Cell>| reported.map(|_| cell.unwrap_or_else(|| plain(UNKNOWN)));
    let rtt = details.rtt_ms.map(|ms| plain(&milliseconds(ms)));
    let backup_lag = match details.has_backup {
        Some(false) => Some(plain("off")),
        _ => details.backup_lag_seconds.map(|seconds| plain(&format!("{}s", number(seconds)))),
    };
    let figures = [
        match details.standby {
            Some(_) => details.standby_lag_seconds.map(|seconds| plain(&format!("{}s", number(seconds)))),
            None => member.lag_entries.map(|lag| graded(number(lag as f64), lag as f64, LAG_LIMITS)),
        },
        if details.reachability.is_some() { rtt } else { detail(rtt) },
        detail(details.leader_changes.map(count)),
        reported.and_then(|vitals| vitals.fsync_p50_ms).map(latency),
        reported.and_then(|vitals| vitals.fsync_p99_ms).map(latency),
        vitals.map(|vitals| size(vitals.db_bytes)),
        vitals.map(|vitals| size(vitals.db_in_use_bytes)),
        vitals.and_then(|vitals| used(vitals.db_bytes, vitals.quota_bytes)),
        detail(details.rss_bytes.map(size)),
        reported.map(|vitals| size(vitals.memory_used_bytes)),
        reported.and_then(|vitals| used(vitals.memory_used_bytes, vitals.memory_budget_bytes)),
        reported.map(|vitals| rate(vitals.requests_per_second)),
        reported.map(|vitals| rejections(vitals.rejected_per_second)),
        reported.map(|vitals| count(vitals.watchers)),
        detail(backup_lag),
    ];
    let mut cells = vec![plain(name_of(member)), plain(&member.id), role(row, overview)];
    cells.extend(figures.map(|cell| cell.unwrap_or_else(|| plain("-"))));
    cells.push(state(row, overview));
    cells
}

/// A voter is called leader or follower only on current evidence.
fn role(row: &MemberRow, overview: &Overview) -> Cell {
    let (member, details) = (&row.member, &row.member.details);
    let is_up = match row.source {
        Source::Report | Source::Status => !is_late(row, overview),
        Source::Peer => true,
        Source::Unreachable | Source::Unknown => {
            matches!(details.reachability, Some(Reachability::GoEtcd | Reachability::NoVitals))
        }
    };
    let is_down = !is_up
        && (row.source == Source::Unreachable || details.reachability == Some(Reachability::Unreachable));
    let is_led = details.has_leader != Some(false) && overview.members.iter().any(|it| it.member.is_leader);
    match (member.is_leader, member.is_learner) {
        _ if details.standby.is_some() => plain("standby"),
        (_, true) => plain("learner"),
        (true, _) if !is_down && !overview.is_stale => toned("leader".to_owned(), Tone::Good),
        (false, _) if is_up && is_led && !overview.is_stale => plain("follower"),
        _ => plain("voter"),
    }
}

/// Whether the member's figures are from an earlier round.
fn is_late(row: &MemberRow, overview: &Overview) -> bool {
    let mut endpoints = overview.endpoints.iter().filter(|it| it.member_id.as_ref() == Some(&row.member.id));
    overview.is_stale
        || matches!(row.source, Source::Report | Source::Status) && endpoints.all(|it| it.is_late)
}

fn state(row: &MemberRow, overview: &Overview) -> Cell {
    let has_leader = row.member.details.has_leader.or(overview.has_leader);
    let (word, tone) = match (row.source, row.member.details.reachability) {
        _ if is_late(row, overview) => ("waiting", Tone::Warning),
        (Source::Report | Source::Peer, _) if let Some(state) = row.member.details.state => match state {
            _ if has_leader == Some(false)
                && !matches!(state, MemberState::Suspended | MemberState::Recovering) =>
            {
                ("no leader", Tone::Bad)
            }
            MemberState::Recovering => ("recovering", Tone::Warning),
            MemberState::Unverified => ("unverified", Tone::Warning),
            MemberState::Suspended => ("suspended", Tone::Bad),
            MemberState::Sealed => ("sealed", Tone::Bad),
            MemberState::MemoryFull => ("memory full", Tone::Bad),
            MemberState::Stopping => ("stopping", Tone::Warning),
            _ => ("not ready", Tone::Warning),
        },
        (Source::Report | Source::Peer | Source::Status, _) if has_leader == Some(false) => {
            ("no leader", Tone::Bad)
        }
        (Source::Report | Source::Peer, _) => match row.member.details.standby {
            None | Some(StandbyState::Following) => ("ok", Tone::Good),
            Some(StandbyState::Bootstrapping) => ("bootstrapping", Tone::Warning),
            Some(StandbyState::Forked) => ("forked", Tone::Bad),
            Some(_) => ("stalled", Tone::Bad),
        },
        (_, Some(Reachability::GoEtcd)) => ("Go etcd", Tone::Plain),
        (Source::Status, _) => ("status only", Tone::Plain),
        (_, Some(Reachability::NoVitals)) => ("up", Tone::Plain),
        (_, Some(Reachability::NotReady)) => ("not ready", Tone::Warning),
        (Source::Unreachable, _) | (_, Some(Reachability::Unreachable)) => ("unreachable", Tone::Bad),
        (_, Some(Reachability::Slow)) => ("waiting", Tone::Warning),
        (Source::Unknown, _) => ("no data", Tone::Warning),
    };
    let alarms = row.member.alarms.join(",");
    match tone {
        Tone::Good if alarms.is_empty() && !overview.alarms.is_empty() => {
            toned("no writes".to_owned(), Tone::Bad)
        }
        _ if alarms.is_empty() => toned(word.to_owned(), tone),
        Tone::Good => toned(alarms, Tone::Bad),
        _ => toned(format!("{word},{alarms}"), Tone::Bad),
    }
}

const CLIENTS: &[Column] = &[
    text("CLIENT", 0),
    figure("SHARE", 0),
    figure("REQ/S", 1),
    figure("REJ/S", 3),
    figure("KEYS/S", 4),
    figure("IN/S", 5),
    figure("OUT/S", 2),
    figure("MEMORY", 3),
    figure("WATCHERS", 7),
    text("RPC", 6),
    text("ADDRESS", 8),
    text("MEMBERS", 9),
    text("LIMIT", 3),
];

fn clients(overview: &Overview, columns: usize) -> Vec<Vec<Cell>> {
    rows(&overview.clients, |row| {
        let load = &row.load;
        let mut cells = vec![
            plain(&load.client),
            plain(&percent(load.share)),
            rate(load.requests_per_second),
            rejections(load.rejected_per_second),
            rate(load.keys_per_second),
            size(load.received_bytes_per_second as u64),
            size(load.sent_bytes_per_second as u64),
            size(load.memory_bytes),
            count(load.watchers),
            plain(&load.method),
            plain(&load.address),
            plain(&row.members.join(",")),
            limits(load.limits.unwrap_or_default()),
        ];
        cells.truncate(columns);
        cells
    })
}

fn limits(limits: ClientLimits) -> Cell {
    let requests = limits.requests_per_second.map(|rate| format!("{}/s", number(rate as f64)));
    let bytes = limits.bytes_per_second.map(|rate| format!("{}/s", size_text(rate)));
    match (limits.is_blocked, Vec::from_iter(requests.into_iter().chain(bytes)).join(", ")) {
        (true, _) => toned("blocked".to_owned(), Tone::Bad),
        (_, text) if text.is_empty() => plain("-"),
        (_, text) => plain(&text),
    }
}

/// The last three appear with a rules file.
const LARGEST: &[Column] = &[
    text("PREFIX", 0),
    figure("KEYS", 2),
    figure("LIVE", 0),
    figure("HISTORY", 1),
    figure("QUOTA", 0),
    text("OF", 3),
    figure("REJECTED", 4),
];

fn stored(row: &PrefixSize) -> Vec<Cell> {
    let history = row.history_bytes.map_or_else(|| plain(UNKNOWN), size);
    vec![plain(&row.prefix), count(row.keys), size(row.bytes), history]
}

/// The prefixes of the rules file, then the largest others.
fn quotas_and_largest(overview: &Overview) -> Vec<Vec<Cell>> {
    let has_rule = |row: &&PrefixSize| overview.quotas.iter().any(|it| it.size.prefix == row.prefix);
    let ruled = overview.quotas.iter().map(|row| (&row.size, quota(row)));
    let others = overview.largest_prefixes.iter().filter(|row| !has_rule(row)).map(|row| (row, None));
    let cells = |(row, quota): (_, Option<[Cell; 3]>)| {
        stored(row).into_iter().chain(quota.unwrap_or_else(|| ["-"; 3].map(plain))).collect()
    };
    ruled.chain(others).map(cells).collect()
}

/// How much of its tightest limit the prefix uses, that limit, and the rejected writes.
fn quota(row: &PrefixQuota) -> Option<[Cell; 3]> {
    let part = |used: u64, limit: u64| used as f64 / limit.max(1) as f64;
    let history = row.size.history_bytes.unwrap_or(0);
    let limits = [
        row.history_bytes_max.map(|max| (part(history, max), format!("{} history", size_text(max)))),
        row.keys_max.map(|max| (part(row.size.keys, max), format!("{} keys", number(max as f64)))),
        row.bytes_max.map(|max| (part(row.size.bytes, max), format!("{} live", size_text(max)))),
    ];
    let (part, limit) = limits.into_iter().flatten().max_by(|a, b| a.0.total_cmp(&b.0))?;
    Some([graded(percent(part), part, USE_LIMITS), plain(&limit), rejections(row.rejected as f64)])
}

const BUSIEST: &[Column] = &[
    text("PREFIX", 0),
    figure("READ/S", 0),
    figure("WRITE/S", 1),
    figure("FAILED/S", 3),
    figure("BYTES/S", 2),
];

fn busiest(overview: &Overview) -> Vec<Vec<Cell>> {
    rows(&overview.busiest_prefixes, |row| {
        let bytes = size(row.bytes_per_second as u64);
        let failed = rejections(row.failed_per_second);
        vec![plain(&row.prefix), rate(row.reads_per_second), rate(row.writes_per_second), failed, bytes]
    })
}

const SLOW: &[Column] = &[
    text("CLIENT", 0),
    text("RPC", 1),
    text("KEY", 2),
    figure("TOOK", 0),
    figure("RESPONSE", 4),
    figure("AGE", 3),
    text("MEMBER", 5),
];

fn slow(overview: &Overview) -> Vec<Vec<Cell>> {
    rows(&overview.slow_requests, |row| {
        let request = &row.item;
        let age_seconds = overview.time_ms.saturating_sub(request.time_ms) / 1000;
        vec![
            plain(&request.client),
            plain(&request.method),
            plain(&request.key),
            plain(&milliseconds(request.took_ms)),
            size(request.response_bytes),
            plain(&format!("{}s", number(age_seconds as f64))),
            plain(&row.member),
        ]
    })
}

const LAGGING: &[Column] =
    &[text("CLIENT", 0), text("KEY", 1), figure("WATCHERS", 2), figure("REVISIONS", 0), text("MEMBER", 3)];

fn lagging(overview: &Overview) -> Vec<Vec<Cell>> {
    rows(&overview.lagging_watchers, |row| {
        let stream = &row.item;
        vec![
            plain(&stream.client),
            plain(&stream.key),
            count(stream.watchers),
            count(stream.lag_revisions),
            plain(&row.member),
        ]
    })
}

fn rows<T>(items: &[T], cells: impl Fn(&T) -> Vec<Cell>) -> Vec<Vec<Cell>> {
    items.iter().map(cells).collect()
}

fn toned(text: String, tone: Tone) -> Cell {
    Cell { text, tone }
}

fn plain(text: &str) -> Cell {
    toned(text.to_owned(), Tone::Plain)
}

fn size(bytes: u64) -> Cell {
    toned(size_text(bytes), Tone::Plain)
}

fn count(value: u64) -> Cell {
    rate(value as f64)
}

fn rate(value: f64) -> Cell {
    toned(number(value), Tone::Plain)
}

fn rejections(per_second: f64) -> Cell {
    toned(number(per_second), if per_second > 0.0 { Tone::Warning } else { Tone::Plain })
}

/// `None` without a limit.
fn used(bytes: u64, limit_bytes: u64) -> Option<Cell> {
    let part = (limit_bytes > 0).then(|| bytes as f64 / limit_bytes as f64)?;
    Some(graded(percent(part), part, USE_LIMITS))
}

fn graded(text: String, value: f64, [warning, bad]: [f64; 2]) -> Cell {
    let tone = match value {
        _ if value >= bad => Tone::Bad,
        _ if value >= warning => Tone::Warning,
        _ => Tone::Plain,
    };
    toned(text, tone)
}

/// A figure that the member's release does not report.
const UNKNOWN: &str = "unknown";

// From where a figure is a warning, and from where it is bad. The dashboard has the same limits.
const FSYNC_LIMITS_MS: [f64; 2] = [10.0, 100.0];
const LAG_LIMITS: [f64; 2] = [1000.0, 5000.0];
const USE_LIMITS: [f64; 2] = [0.8, 0.95];

#[cfg(test)]
mod tests {
    use super::super::fixtures::{detailed, loaded, overview, read, report, sent};
    use super::super::merge::Sample;
    use super::*;
    use extapi::usage::report::{MemberDetails, Report};

    /// The cells under `header` in the first panel that has it.
    fn column(samples: &[Sample], header: &str) -> Vec<String> {
        let cells = |panel: Panel| {
            let at = panel.columns.iter().position(|column| column.header == header)?;
            Some(panel.rows.iter().map(|row| row[at].text.clone()).collect::<Vec<_>>())
        };
        panels(&overview(samples)).into_iter().find_map(cells).unwrap()
    }

    fn leaderless(number: u32) -> Report {
        let mut report = report(number);
        report.members[0].is_leader = false;
        report
    }

    #[test]
    fn a_member_without_a_leader_is_not_ok_in_any_release() {
        for sample in [read(leaderless(2)), sent(&leaderless(2))] {
            assert_eq!(column(&[sample], "STATE"), ["no leader"; 3]);
        }
    }

    #[test]
    fn an_isolated_member_does_not_hide_the_leader_of_the_others() {
        let mut isolated = leaderless(3);
        isolated.members[2].vitals.as_mut().unwrap().term = 9;
        let samples = [read(isolated), read(report(2))];
        assert_eq!(column(&samples, "STATE"), ["ok", "ok", "no leader"]);
        assert_eq!(column(&samples, "ROLE")[0], "leader");
    }

    #[test]
    fn a_go_member_is_told_from_a_dead_one_without_asking_them() {
        let mut report = report(1);
        for member in &mut report.members[1..] {
            (member.vitals, member.alarms) = (None, vec!["NOSPACE".to_owned()]);
        }
        let mut report = detailed(report);
        for (at, reachability) in [(1, Reachability::GoEtcd), (2, Reachability::Unreachable)] {
            report.members[at].details.reachability = Some(reachability);
        }
        assert_eq!(
            column(&[sent(&report)], "STATE"),
            ["no writes", "Go etcd,NOSPACE", "unreachable,NOSPACE"]
        );
        assert_eq!(column(&[sent(&report)], "ROLE"), ["leader", "follower", "voter"]);
    }

    #[test]
    fn what_release_0_2_does_not_report_is_unknown() {
        for (header, expected) in [
            ("RSS", "210 MB"),
            ("RTT", "0.7ms"),
            ("LEADER CHANGES", "3"),
            ("BACKUP LAG", "1.5s"),
            ("HISTORY", "2.0 MB"),
        ] {
            assert_eq!(column(&[read(loaded("a"))], header)[1], expected);
            assert_eq!(column(&[sent(&loaded("a"))], header)[1], "unknown", "{header}");
        }
    }

    #[test]
    fn every_row_has_a_cell_for_each_column() {
        for panel in panels(&overview(&[read(loaded("a"))])) {
            assert!(
                !panel.rows.is_empty() && panel.rows.iter().all(|row| row.len() == panel.columns.len()),
                "{}",
                panel.title
            );
        }
    }

    #[test]
    fn a_member_whose_response_is_late_is_not_ok() {
        let overview = overview(&[read(report(1)), Sample { is_late: true, ..read(report(2)) }]);
        assert!(overview.members.iter().map(|row| state(row, &overview).text).eq(["ok", "waiting", "ok"]));
    }

    #[test]
    fn the_scope_names_the_members_whose_clients_are_shown() {
        let scope_of = |count| {
            scope(&overview(&(1..=count).map(|number| read(report(number))).collect::<Vec<_>>()), "remedy")
        };
        assert_eq!(scope_of(0), "No member has responded");
        assert_eq!(scope_of(2), "Clients of m1, m2 only (2 of 3 members); remedy");
        assert_eq!(scope_of(3), "Clients of all 3 members");
        let mut growing = report(1);
        growing.members.truncate(2);
        growing.members[1].client_urls.clear();
        assert_eq!(scope(&overview(&[read(growing)]), "remedy"), "Clients of m1 only (1 of 2 members)");
    }

    #[test]
    fn a_late_response_vouches_for_no_peer() {
        let late = Sample { is_late: true, ..read(report(1)) };
        assert_eq!(column(std::slice::from_ref(&late), "STATE"), ["waiting"; 3]);
        assert_eq!(column(std::slice::from_ref(&late), "ROLE"), ["voter"; 3]);
        let mut current = detailed(report(2));
        current.members[2].vitals = None;
        current.members[2].details =
            MemberDetails { reachability: Some(Reachability::Unreachable), ..MemberDetails::default() };
        assert_eq!(column(&[late, sent(&current)], "STATE"), ["waiting", "ok", "unreachable"]);
    }

    #[test]
    fn an_alarm_of_no_member_leaves_none_ok() {
        let samples = [read(Report { alarms: vec!["CORRUPT".to_owned()], ..report(1) })];
        assert_eq!(column(&samples, "STATE"), ["no writes"; 3]);
        assert!(
            alarm_notice(&overview(&samples)).unwrap().starts_with("CORRUPT: the cluster rejects writes")
        );
    }
}
