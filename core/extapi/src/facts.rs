//! What a member reports about itself for `etcdctl doctor`: facts, of which it judges none.
//!
//! They hold no key, value or secret. Their texts come from clients and files, and are not escaped. Later releases may add fields.

mod history;
mod tally;

pub use history::{Counter, History};
pub use tally::Tally;

use crate::usage::report::{ClientLoad, LaggingWatcher};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The gRPC service on the client port. Its unary [`METHOD`] takes a [`Request`] and returns [`MemberFacts`], each as JSON in
/// field 1 (bytes). It needs the root role while auth is enabled, but no leader.
pub const SERVICE: &str = "oxetcd.Facts";
/// See [`SERVICE`].
pub const METHOD: &str = "Report";

/// What the caller wants.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Request {
    /// How long the member may take to probe its disks and its archive. With 0 it probes neither.
    pub probe_ms: u64,
}

/// The response.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberFacts {
    /// The member's ID.
    pub member_id: u64,
    /// Its release of oxetcd.
    pub release: String,
    /// Whether the cluster requires a login.
    pub is_auth_enabled: bool,
    /// What it runs with, by name.
    pub settings: Vec<Setting>,
    /// What it was given and does not use.
    pub ignored: Vec<Ignored>,
    /// The settings that its configuration file has changed since the start.
    pub pending_settings: Vec<String>,
    /// What it has rejected or dropped in the last minutes, by cause and client.
    pub rejections: Vec<Rejections>,
    /// The other warnings and errors of its server log in the last minutes, by message.
    pub warnings: Vec<Warnings>,
    /// The leaders that it has seen.
    pub leader_changes: History,
    /// By member ID: the round trip of the last probe of each peer.
    pub round_trips_ms: BTreeMap<u64, f64>,
    /// The certificates of the clients that are connected, or were in the last minutes.
    pub client_certificates: Vec<ClientCertificate>,
    /// Whether there were too many of those to list all.
    pub has_more_certificates: bool,
    /// Watch streams that are behind, without their keys.
    pub lagging_watchers: Vec<LaggingWatcher>,
    /// The client that causes the most load.
    pub busiest_client: Option<ClientLoad>,
    /// The probes that have failed or not ended.
    pub problems: Vec<Problem>,
    /// For each volume that was probed, the times of a few fsyncs. The last may not have returned yet.
    pub fsyncs_ms: Vec<Vec<f64>>,
}

/// A flag, or something that a member has derived from the file of one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Setting {
    /// Without dashes.
    pub name: String,
    /// With secrets masked.
    pub value: String,
    /// Where that comes from.
    pub origin: Origin,
    /// What all members should have in common: the value, or for a path only whether it is set. `None` if it is per member.
    pub shared: Option<String>,
}

/// Where the value of a setting comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// The command line.
    Flag,
    /// The environment.
    Variable,
    /// The configuration file.
    File,
    /// The content of a file that a setting names.
    Content,
    /// It was not given.
    #[default]
    #[serde(other)]
    Default,
}

/// An unknown key or variable, or a flag that the configuration file hides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ignored {
    /// As it was written. The value is left out, because it may be a secret.
    pub name: String,
    /// Where it was given.
    pub origin: Origin,
    /// The key that was probably meant.
    pub meant: Option<String>,
}

macro_rules! causes {
    ($($(#[$attribute:meta])* $name:ident = $label:literal,)*) => {
        /// Why a member has rejected or dropped something.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Cause {
            $($(#[$attribute])* $name,)*
        }

        impl Cause {
            /// In the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Its label in `oxetcd_rejections_total`.
            pub fn label(self) -> &'static str {
                match self {
                    $(Self::$name => $label,)*
                }
            }
        }
    };
}

causes! {
    /// A TLS handshake on a client port has failed.
    ClientTls = "client_tls",
    /// One on a peer port has.
    PeerTls = "peer_tls",
    /// A wrong user name or password.
    Login = "login",
    /// An auth token that has expired or is invalid. Clients that work meet this now and then, and log in again.
    Token = "token",
    /// No credentials, or no permission.
    Permission = "permission",
    /// A rate limit, a block, the memory budget or the limit on leases.
    Limit = "limit",
    /// The quota of a prefix.
    Quota = "quota",
    /// A request or response is too large, or has too many operations.
    TooLarge = "too_large",
    /// An HTTP request that reached no RPC.
    Http = "http",
    /// The member has closed a connection that misbehaved, or that it had no room for.
    Connection = "connection",
    /// A Raft request of another process.
    Peer = "peer",
    /// The revision is compacted, or in the future.
    Revision = "revision",
    /// The lease has expired.
    Lease = "lease",
    /// The member cannot serve: no leader, a timeout, an alarm, or its role.
    Unavailable = "unavailable",
    /// A line of the audit log was dropped.
    AuditLine = "audit_line",
    /// A line of the server log was.
    LogLine = "log_line",
    /// A health check or a tool has asked in a way that is expected to fail, such as without a login to see whether it needs one.
    Probe = "probe",
    /// Any other error of a request.
    #[default]
    #[serde(other)]
    Other = "other",
}

/// The rejections of one cause and client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rejections {
    /// Why.
    pub cause: Cause,
    /// `user:NAME`, `cn:NAME` or an IP address. Empty for dropped lines, and [`Tally::OTHERS`] if there are too many clients.
    pub client: String,
    /// The member's last message about it.
    pub message: String,
    /// When.
    pub history: History,
}

/// The lines of the server log with one message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Warnings {
    /// The message.
    pub message: String,
    /// Of the last one.
    pub detail: Detail,
    /// When.
    pub history: History,
}

/// The fields of a log line that say who and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Detail {
    /// The client or peer.
    pub who: Option<String>,
    /// The cause.
    pub error: Option<String>,
    /// Set if the line says that something took long.
    pub took: Option<String>,
}

/// A certificate with which clients have connected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientCertificate {
    /// Its distinguished name.
    pub subject: String,
    /// That of its CA.
    pub issuer: String,
    /// In Unix seconds.
    pub not_before: i64,
    /// In Unix seconds.
    pub not_after: i64,
    /// The IP address of its last handshake.
    pub address: String,
    /// The connections that are open.
    pub connections: u64,
    /// Why the member would reject it in a handshake now.
    pub defect: Option<String>,
}

/// A probe that has not passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// What was probed.
    pub subject: Subject,
    /// `None` if the probe has not ended.
    pub error: Option<String>,
}

/// What a member probes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// It writes and fsyncs an unnamed file beside the WAL and the database.
    Disk,
    /// It lists its `--backup-url`.
    Archive,
    /// It loads its certificates, keys, CAs and CRLs.
    TlsFiles,
    /// It loads its `--rules-file`.
    RulesFile,
    /// It parses its `--config-file`.
    ConfigFile,
    /// Of a later release.
    #[serde(other)]
    Unknown,
}

impl MemberFacts {
    /// The value of the setting `name`; empty if there is none.
    pub fn setting(&self, name: &str) -> &str {
        self.settings.iter().find(|setting| setting.name == name).map_or("", |setting| &setting.value)
    }
}

impl Setting {
    /// One that all members should derive alike from their files.
    pub fn of_content(name: &str, value: String) -> Self {
        Self { name: name.to_owned(), shared: Some(value.clone()), value, origin: Origin::Content }
    }
}
