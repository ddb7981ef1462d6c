//! The fields of a report that release 0.2.0 lacks. Each is `None` or empty if a member does not send it.

use crate::report::{
    ClientLoad, LaggingWatcher, Member, PrefixLoad, PrefixSize, Report, SlowRequest, Vitals,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A report with its details. Its JSON is that of [`Report`], with more fields in each member and each large prefix.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Json", into = "Json")]
pub struct DetailedReport {
    /// The fields that all releases have.
    pub report: Report,
    /// The others.
    pub details: Details,
}

/// What a [`DetailedReport`] adds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Details {
    /// By [`Member::id`].
    pub members: BTreeMap<String, MemberDetails>,
    /// For each of [`Report::largest_prefixes`]: the size of the overwritten and deleted revisions that are not compacted.
    pub history_bytes: Vec<u64>,
}

/// Further figures of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberDetails {
    /// As the reporting member finds it.
    pub reachability: Option<Reachability>,
    /// The round-trip time of the reporting member's last probe.
    pub rtt_ms: Option<f64>,
    /// The state of its supervisor, unless it simply serves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<MemberState>,
    /// Whether it knows a leader.
    pub has_leader: Option<bool>,
    /// The leaders that it has seen since it started, the first included.
    pub leader_changes: Option<u64>,
    /// The resident memory of its process, including mapped pages of the database.
    pub rss_bytes: Option<u64>,
    /// Whether it runs with `--backup-url`.
    pub has_backup: Option<bool>,
    /// As the metric `oxetcd_backup_lag_seconds`.
    pub backup_lag_seconds: Option<f64>,
    /// Of a standby that has not been promoted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<crate::standby::StandbyState>,
    /// As the metric `oxetcd_standby_lag_seconds`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby_lag_seconds: Option<f64>,
}

/// What a member responds to a peer that asks for its vitals.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DetailedVitals {
    /// The fields that all releases have.
    #[serde(flatten)]
    pub vitals: Vitals,
    /// The others.
    #[serde(flatten)]
    pub details: MemberDetails,
}

/// Whether a member is up, and why it has no vitals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reachability {
    /// It sent its vitals.
    Ok,
    /// It is up and runs Go etcd.
    GoEtcd,
    /// It is up and runs a release of oxetcd that has no vitals.
    NoVitals,
    /// It is starting or being repaired.
    NotReady,
    /// Its Raft stream is open, but it did not respond in time.
    Slow,
    /// It has no Raft stream and sent no vitals.
    Unreachable,
    /// A state of a later release.
    #[serde(other)]
    Unknown,
}

/// A state of the metric `oxetcd_member_state` in which a member sends vitals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    /// It has lost its Raft log, and does not vote yet.
    Recovering,
    /// It catches up, and compares its history.
    Starting,
    /// It serves, but has not compared its keys with a peer's.
    Unverified,
    /// No quorum agrees with its history.
    Suspended,
    /// It is shutting down.
    Stopping,
    /// A switchover has sealed its cluster. In the metrics this is `oxetcd_sealed`.
    Sealed,
    /// A state of a later release.
    #[serde(other)]
    Unknown,
}

/// What the peer at the other end of an open Raft stream runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Implementation {
    /// Go etcd.
    Go,
    /// oxetcd.
    Oxetcd,
}

impl DetailedReport {
    /// Joins the two.
    pub fn new(report: Report, details: Details) -> Self {
        Self { report, details }
    }
}

impl Details {
    /// See the fields.
    pub fn new(members: BTreeMap<String, MemberDetails>, history_bytes: Vec<u64>) -> Self {
        Self { members, history_bytes }
    }
}

impl DetailedVitals {
    /// Joins the two.
    pub fn new(vitals: Vitals, details: MemberDetails) -> Self {
        Self { vitals, details }
    }
}

impl Reachability {
    /// That of a peer that sent no vitals, from the HTTP `status` of its response, if any, and its open Raft `stream`, if any.
    pub fn without_vitals(status: Option<u16>, stream: Option<Implementation>) -> Self {
        match (status, stream) {
            (Some(503), _) => Self::NotReady,
            // Any other process at its URL would respond 404 too.
            (_, None) => Self::Unreachable,
            (None, Some(_)) => Self::Slow,
            (Some(_), Some(Implementation::Go)) => Self::GoEtcd,
            (Some(_), Some(Implementation::Oxetcd)) => Self::NoVitals,
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Json {
    member_id: String,
    time_ms: u64,
    window_seconds: f64,
    members: Vec<MemberJson>,
    largest_prefixes: Vec<PrefixJson>,
    prefixes_revision: i64,
    busiest_prefixes: Vec<PrefixLoad>,
    clients: Vec<ClientLoad>,
    slow_requests: Vec<SlowRequest>,
    lagging_watchers: Vec<LaggingWatcher>,
}

#[derive(Serialize, Deserialize)]
struct MemberJson {
    #[serde(flatten)]
    member: Member,
    #[serde(flatten)]
    details: MemberDetails,
}

#[derive(Serialize, Deserialize)]
struct PrefixJson {
    #[serde(flatten)]
    size: PrefixSize,
    history_bytes: Option<u64>,
}

impl From<DetailedReport> for Json {
    fn from(DetailedReport { report, details }: DetailedReport) -> Self {
        let member = |member: Member| MemberJson {
            details: details.members.get(&member.id).copied().unwrap_or_default(),
            member,
        };
        let prefix = |(at, size): (usize, PrefixSize)| PrefixJson {
            size,
            history_bytes: details.history_bytes.get(at).copied(),
        };
        Self {
            member_id: report.member_id,
            time_ms: report.time_ms,
            window_seconds: report.window_seconds,
            members: report.members.into_iter().map(member).collect(),
            largest_prefixes: report.largest_prefixes.into_iter().enumerate().map(prefix).collect(),
            prefixes_revision: report.prefixes_revision,
            busiest_prefixes: report.busiest_prefixes,
            clients: report.clients,
            slow_requests: report.slow_requests,
            lagging_watchers: report.lagging_watchers,
        }
    }
}

impl From<Json> for DetailedReport {
    fn from(json: Json) -> Self {
        let details = Details {
            members: json.members.iter().map(|row| (row.member.id.clone(), row.details)).collect(),
            history_bytes: json.largest_prefixes.iter().map_while(|row| row.history_bytes).collect(),
        };
        let report = Report {
            member_id: json.member_id,
            time_ms: json.time_ms,
            window_seconds: json.window_seconds,
            members: json.members.into_iter().map(|row| row.member).collect(),
            largest_prefixes: json.largest_prefixes.into_iter().map(|row| row.size).collect(),
            prefixes_revision: json.prefixes_revision,
            busiest_prefixes: json.busiest_prefixes,
            clients: json.clients,
            slow_requests: json.slow_requests,
            lagging_watchers: json.lagging_watchers,
        };
        Self { report, details }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_up_only_with_a_raft_stream() {
        let (go, oxetcd) = (Some(Implementation::Go), Some(Implementation::Oxetcd));
        for (status, stream, expected) in [
            (Some(404), go, Reachability::GoEtcd),
            (Some(404), oxetcd, Reachability::NoVitals),
            (Some(404), None, Reachability::Unreachable),
            (None, None, Reachability::Unreachable),
            (None, go, Reachability::Slow),
            (Some(503), None, Reachability::NotReady),
        ] {
            assert_eq!(Reachability::without_vitals(status, stream), expected, "{status:?} {stream:?}");
        }
    }
}
