//! The JSON of the RPC `oxetcd.Standby/Switchover`.

use serde::{Deserialize, Serialize};

/// One step. Each may be repeated, and needs the root role while auth is enabled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Request {
    /// To either site: changes nothing. A primary responds with its state after a linearizable read.
    Inspect,
    /// To the primary: checks that it can be sealed, and commits an entry without effect for the standby to receive.
    Probe,
    /// To the primary: seals it, unless it is sealed.
    Seal,
    /// To the standby: as `Inspect`, and it lists the archive without its usual pause.
    Poll,
    /// To the primary: makes a seal final, unless that was lifted or the primary was handed over before.
    HandOver {
        /// One that the standby has applied.
        seal: u32,
        /// The standby's [`Report::tag`].
        standby: u32,
    },
    /// To the primary: lifts its seals, unless it was handed over.
    Unseal,
    /// To the standby that the primary was handed over to.
    Promote {
        /// The primary's seals, of which the standby must have applied one.
        seals: Vec<u32>,
        /// The primary's revision, which the standby must have.
        revision: i64,
    },
    /// To a primary that was handed over: records that its standby is promoted.
    Complete,
    /// To a standby with [`Report::can_check_backup`]: fails unless it can write to its own `--backup-url`.
    CheckBackup,
}

/// The state of a site after a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// Its cluster ID, in hex.
    pub cluster_id: String,
    /// Stands for this member in a handover.
    pub tag: u32,
    /// Whether it is a standby that has not been promoted.
    pub is_standby: bool,
    /// The ID of the cluster that it follows or has followed as a standby, in hex.
    pub follows: Option<String>,
    /// Whether a switchover has promoted it.
    pub has_taken_over: bool,
    /// The last entry of the primary's Raft log that it has applied.
    pub index: u64,
    /// Its revision.
    pub revision: i64,
    /// The active seals. Each has a random ID, so none is mistaken for an earlier one.
    pub seals: Vec<u32>,
    /// The tag of the standby that the primary was handed over to.
    pub handed_to: Option<u32>,
    /// Whether the primary knows that this standby was promoted.
    pub is_complete: bool,
    /// Why a standby cannot take over now, with the remedy.
    pub obstacle: Option<String>,
    /// Whether it is a standby that has a `--backup-url` and knows [`Request::CheckBackup`].
    pub can_check_backup: bool,
    /// What the operator should know.
    pub warnings: Vec<String>,
}
