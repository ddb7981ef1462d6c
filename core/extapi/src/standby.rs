//! The JSON of the RPCs `oxetcd.Standby/Status` and `oxetcd.Standby/Promote`.

use serde::{Deserialize, Serialize};

/// The gRPC service.
pub const SERVICE: &str = "oxetcd.Standby";

/// The request of `Promote`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PromoteRequest {
    /// `--force`.
    pub force: bool,
    /// `--final-revision`.
    pub final_revision: Option<i64>,
    /// `--bump-revision`.
    pub bump_revision: Option<u64>,
    /// `--skip-unapplied`. Release 0.3.0 rejects the field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skip_unapplied: bool,
    /// `--timeline`. Releases up to 0.5.0 reject the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeline: Option<String>,
}

/// The response of both.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyStatus {
    /// `bootstrapping`, `following`, `stalled`, `forked` or `promoted`.
    pub state: String,
    /// Why it does not go on.
    pub problem: Option<String>,
    /// Its own cluster ID, in hex.
    pub cluster_id: String,
    /// The timeline of the last state that it has from the primary.
    pub timeline: Option<String>,
    /// The revision of that state.
    pub revision: Option<i64>,
    /// By when the primary had reached it, in Unix microseconds.
    pub time_us: Option<u64>,
    /// The age of the oldest change that it may lack.
    pub lag_seconds: Option<f64>,
    /// The newest revision that it has seen in the archive.
    pub archive_revision: Option<i64>,
    /// `archiving`, `stopped`, `partly stopped`, `silent`, `sealed`, `handed over` or `unknown`; none after the promotion.
    pub primary: Option<String>,
    /// The bytes of the base being read.
    pub base_read_bytes: Option<u64>,
    /// Its size.
    pub base_bytes: Option<u64>,
    /// After the promotion: whether it had all of the primary's writes.
    pub is_complete: Option<bool>,
    /// After the promotion: what was added to the revision.
    pub bump_revision: Option<u64>,
    /// After the promotion: whether it was that of a switchover.
    pub is_switchover: Option<bool>,
    /// After a promotion that left out archived entries: the revision that the archive reached.
    pub skipped_to_revision: Option<i64>,
    /// After the promotion: whether it went ahead without a complete listing of the archive.
    pub is_archive_unread: Option<bool>,
    /// What would surprise after a promotion.
    pub warnings: Vec<String>,
}

/// A standby's state in the usage report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StandbyState {
    /// Its first base is not complete.
    Bootstrapping,
    /// It applies what the archive gets.
    Following,
    /// Another history has taken the place of its own.
    Forked,
    /// Anything else keeps it from following.
    #[serde(other)]
    Stalled,
}
