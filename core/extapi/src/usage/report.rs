//! What a member reports about its load: the JSON that `etcdctl top` and the dashboard show.
//!
//! A report never holds a value. Keys and client names are printable text: control characters, bidirectional
//! overrides, backslashes and bytes that are not UTF-8 are escaped as `\xNN`. Fields may be added in later releases.
//!
//! The row of a prefix includes the longer prefixes under it, so rows may overlap.

use serde::{Deserialize, Serialize};

/// The gRPC service on the client port. Its unary [`METHOD`] takes an empty message and responds with a message whose
/// field 1 (bytes) is a [`Report`] in JSON. It needs the root role while auth is enabled.
pub const SERVICE: &str = "oxetcd.Usage";
/// See [`SERVICE`].
pub const METHOD: &str = "Report";

/// One member's load. Rates and totals cover the last `window_seconds`; lists are sorted, heaviest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The reporting member's ID, in hex.
    pub member_id: String,
    /// When it was made, in milliseconds since 1970.
    pub time_ms: u64,
    /// The period that the rates cover.
    pub window_seconds: f64,
    /// Every member of the cluster, this one included.
    pub members: Vec<MemberReport>,
    /// The alarms for which the whole cluster rejects writes: `CORRUPT`, `NOSPACE` or `SEALED`. An alarm need not name a member.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub alarms: Vec<String>,
    /// Prefixes by the size of their live keys and values plus that of their history.
    pub largest_prefixes: Vec<PrefixSize>,
    /// The revision that `largest_prefixes` describes; 0 until the first scan has ended.
    pub prefixes_revision: i64,
    /// The size of all history at that revision; `None` until then.
    pub history_bytes: Option<u64>,
    /// The prefixes of the rules file, those closest to a limit first. Empty while the member counts them.
    pub quotas: Vec<PrefixQuota>,
    /// Prefixes by the requests that this member received.
    pub busiest_prefixes: Vec<PrefixLoad>,
    /// This member's clients.
    pub clients: Vec<ClientLoad>,
    /// Requests of the last minute that took longer than `--warning-apply-duration`, slowest first.
    pub slow_requests: Vec<SlowRequest>,
    /// Watch streams that are behind, furthest first.
    pub lagging_watchers: Vec<LaggingWatcher>,
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberReport {
    /// In hex.
    pub id: String,
    /// Its `--name`.
    pub name: String,
    /// Its advertised client URLs.
    pub client_urls: Vec<String>,
    /// Whether it leads, as far as the reporting member knows.
    pub is_leader: bool,
    /// Whether it is a learner.
    pub is_learner: bool,
    /// Its active alarms, such as `NOSPACE`.
    pub alarms: Vec<String>,
    /// Committed entries that it has not applied, against the highest commit index in this report.
    pub lag_entries: Option<u64>,
    /// `None` if it is unreachable or runs Go etcd; [`Reachability`] tells which.
    pub vitals: Option<Vitals>,
    /// In JSON, these fields are on the same level as the others.
    #[serde(flatten)]
    pub details: MemberDetails,
}

/// The state of a member and of its link to the reporting member. A field is `None` if it is unknown.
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

/// Whether a member is up, and why it has no vitals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reachability {
    /// It sent its vitals.
    Ok,
    /// It is up and runs Go etcd.
    GoEtcd,
    /// It is up and runs oxetcd, but responded with an error.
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
    /// Its keys fill its memory, so it rejects puts. `/health` reports this as `MEMORY FULL`.
    MemoryFull,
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

/// The figures of a member that name no key and no client. Peers exchange them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Vitals {
    /// Raft term.
    pub term: u64,
    /// Raft commit index.
    pub commit_index: u64,
    /// The last entry applied.
    pub applied_index: u64,
    /// The store's revision.
    pub revision: i64,
    /// Median WAL fsync of the window; `None` if there was none.
    pub fsync_p50_ms: Option<f64>,
    /// Its 99th percentile.
    pub fsync_p99_ms: Option<f64>,
    /// Size of the backend file.
    pub db_bytes: u64,
    /// The part of it that is in use.
    pub db_in_use_bytes: u64,
    /// `--quota-backend-bytes`; 0 if there is no quota.
    pub quota_bytes: u64,
    /// What requests, responses and watchers hold of the memory budget.
    pub memory_used_bytes: u64,
    /// The memory budget; 0 if there is none.
    pub memory_budget_bytes: u64,
    /// RPCs received.
    pub requests_per_second: f64,
    /// RPCs rejected by the memory budget, a limit, a block, the quota of a prefix or an alarm.
    pub rejected_per_second: f64,
    /// Watchers on this member.
    pub watchers: u64,
    /// Leases in the cluster.
    pub leases: u64,
}

/// What is stored under a prefix.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PrefixSize {
    /// The prefix.
    pub prefix: String,
    /// Live keys.
    pub keys: u64,
    /// Their stored size, values included.
    pub bytes: u64,
    /// The size of the overwritten and deleted revisions that are not compacted; `None` if the member does not report it.
    pub history_bytes: Option<u64>,
}

/// A prefix of the rules file. Each maximum is `None` if there is no such limit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PrefixQuota {
    /// What it stores. In JSON, these fields are on the same level as the others.
    #[serde(flatten)]
    pub size: PrefixSize,
    /// Its limit `keys`.
    pub keys_max: Option<u64>,
    /// Its limit `bytes`.
    pub bytes_max: Option<u64>,
    /// Its limit `history`.
    pub history_bytes_max: Option<u64>,
    /// The largest part of any of these that it uses, where 1 is all; the sort key.
    pub used: f64,
    /// The writes that the reporting member has rejected for its quota.
    pub rejected: u64,
}

/// What the rules allow a client, on the reporting member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientLimits {
    /// `None` is no limit.
    pub requests_per_second: Option<u64>,
    /// `None` is no limit.
    pub bytes_per_second: Option<u64>,
    /// Whether all its RPCs are rejected.
    pub is_blocked: bool,
}

/// The requests for keys under a prefix.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PrefixLoad {
    /// The prefix.
    pub prefix: String,
    /// Ranges, also those in transactions.
    pub reads_per_second: f64,
    /// Puts and deletes, also those in transactions.
    pub writes_per_second: f64,
    /// Those of both kinds that failed, which the other two rates leave out.
    pub failed_per_second: f64,
    /// Of requests and responses.
    pub bytes_per_second: f64,
}

/// The requests of one client.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientLoad {
    /// `user:NAME`, else `cn:NAME` of its certificate, else its IP address, else `unix`.
    pub client: String,
    /// IP address and port of its heaviest recent request.
    pub address: String,
    /// The RPC of that request, such as `Range`.
    pub method: String,
    /// RPCs, and messages on its streams.
    pub requests_per_second: f64,
    /// Those rejected by the memory budget, a limit, a block, the quota of a prefix or an alarm.
    pub rejected_per_second: f64,
    /// Of requests.
    pub received_bytes_per_second: f64,
    /// Of responses.
    pub sent_bytes_per_second: f64,
    /// Keys that its requests scanned, wrote, deleted or revoked.
    pub keys_per_second: f64,
    /// What it holds of the memory budget now.
    pub memory_bytes: u64,
    /// Its watchers now.
    pub watchers: u64,
    /// Its part of the member's estimated load, from 0 to 1; the sort key.
    pub share: f64,
    /// That load, on a scale that all members share.
    pub cost_per_second: f64,
    /// `None` if it has none.
    pub limits: Option<ClientLimits>,
}

/// A request that took long.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowRequest {
    /// When it ended, in milliseconds since 1970.
    pub time_ms: u64,
    /// As [`ClientLoad::client`].
    pub client: String,
    /// The RPC.
    pub method: String,
    /// Its first key, shortened; empty if it has none.
    pub key: String,
    /// How long it took.
    pub took_ms: f64,
    /// The size of its response.
    pub response_bytes: u64,
}

/// A watch stream whose client has not received the newest events.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LaggingWatcher {
    /// As [`ClientLoad::client`].
    pub client: String,
    /// The first key of the watcher that is furthest behind, shortened.
    pub key: String,
    /// How many of the stream's watchers are behind.
    pub watchers: u64,
    /// Revisions that the furthest is behind.
    pub lag_revisions: u64,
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
