//! What the examination has collected. Strings in it come from servers, and are not yet escaped.

use super::metrics::Metrics;
use super::variables::Variables;
use extapi::facts::{MemberFacts, Setting};
use extapi::usage::report::Vitals;
use proto::etcdserverpb as pb;
use std::collections::BTreeMap;
use std::time::Duration;
use tls::Validity;
use types::{HealthReason, ProbeLine};

/// The input of the diagnosis.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    /// In Unix seconds.
    pub now: i64,
    /// The last round of visits, the given endpoints first.
    pub visits: Vec<Visit>,
    /// The first round, if there were several. Rates are differences from it.
    pub earlier: Vec<Visit>,
    /// The time between the starts of these two rounds.
    pub observed: Duration,
    pub hashes: Hashes,
    pub lacks: Vec<Lack>,
    pub tokens: Tokens,
    /// By member ID, for those whose metrics do not tell.
    pub hosts: BTreeMap<u64, Host>,
    /// By listed or advertised peer URL: whether it accepts a connection from here.
    pub peer_ports: BTreeMap<String, Result<(), Fault>>,
    /// The test of the `--backup-url` that a standby will use after its promotion, if it has one.
    pub standby_backup: Option<Result<(), Fault>>,
    /// `--allow-unchecked`.
    pub allowed_gaps: Vec<super::report::Check>,
    pub chains: Vec<Chain>,
    /// By URL: the names of the CAs whose client certificates it accepts.
    pub accepted_cas: BTreeMap<Origin, Vec<String>>,
    /// By member ID: what an oxetcd member has heard from peers that could not be visited.
    pub relayed: BTreeMap<u64, Relayed>,
    /// The report of an oxetcd member that is short of space or has rules. Its sizes by prefix are current, or absent.
    pub usage: Option<extapi::usage::report::Report>,
    /// By member ID: what the members that can report about themselves have said.
    pub reports: BTreeMap<u64, Result<MemberFacts, Fault>>,
    /// The same a few seconds later, if that could show whether something goes on.
    pub later_reports: BTreeMap<u64, Result<MemberFacts, Fault>>,
}

/// What is known of a member's process and machine.
#[derive(Clone, Debug, Default)]
pub(super) struct Host {
    /// See [`config::examined_settings`].
    pub settings: Vec<(String, String)>,
    /// See [`config::effective_settings`]. Only from a command line or a process.
    pub effective: Vec<Setting>,
    /// Otherwise only the command line is known, and variables may set more.
    pub has_all_settings: bool,
    /// The search for its process has not ended in time.
    pub is_pending: bool,
    /// Under the database and the WAL.
    pub free_bytes: [Option<u64>; 2],
    /// These two are known only for a process on this machine.
    pub peer_client_certificate: Option<Validity>,
    pub has_peer_connections: bool,
}

/// A linearizable read on the member `behind` has lacked `what` the member `ahead` had shown before.
#[derive(Clone, Debug)]
pub(super) struct Lack {
    pub ahead: u64,
    pub behind: u64,
    pub what: String,
}

/// Whether the members accept each other's auth tokens.
#[derive(Clone, Debug, Default)]
pub(super) enum Tokens {
    #[default]
    Untried,
    /// Auth is disabled.
    Unused,
    /// By member ID: whether it has accepted one and the same token.
    Tried(BTreeMap<u64, bool>),
}

/// What a member has told a peer about itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Relayed {
    pub vitals: Option<Vitals>,
    /// The state of its supervisor, unless it simply serves.
    pub state: Option<String>,
}

/// The responses at one URL. Behind a load balancer, `status` and `metrics` may come from different members.
#[derive(Clone, Debug)]
pub(super) struct Visit {
    pub url: String,
    /// From `--endpoints`, and not from the member list.
    pub is_given: bool,
    pub status: Result<pb::StatusResponse, Fault>,
    pub list: Result<pb::MemberListResponse, Fault>,
    pub metrics: Result<Metrics, Fault>,
    pub variables: Result<Variables, Fault>,
    /// An RPC without a login was denied, so auth is enabled.
    pub needs_login: bool,
    pub read: Read,
    /// How much longer that read took than a serializable one, which needs no other member.
    pub quorum_delay: Option<Duration>,
    pub liveness_failure: Option<LivenessFailure>,
    /// The `reason` of `/health`, empty if it passes. Requested only from oxetcd, or if there is no status.
    pub health_reason: Option<String>,
    /// What keeps a standby from following.
    pub standby_problem: Option<String>,
}

/// Why there is no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The connection was accepted, and then nothing came.
    Silent,
    /// The credentials are missing, wrong or insufficient, or the login is not possible.
    Denied(Denial, String),
    /// The server's certificate is rejected.
    Untrusted(Cause, String),
    /// No connection, or another error.
    Failed(Cause, String),
}

/// Why a request is denied, as far as the advice differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denial {
    /// The request had no credentials.
    NoUser,
    /// No login was tried, because it needs a quorum.
    NoQuorum,
    /// The member's rules file blocks this client.
    Blocked,
    Other,
}

/// Why a request has failed, as far as the advice differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The name does not resolve, or nothing accepts the connection.
    Unreachable,
    /// The certificate of either side has expired.
    ExpiredCertificate,
    /// One side rejects the other's certificate for another reason, or the server requires one.
    RejectedCertificate,
    Other,
}

/// The checks of `/livez` that fail.
#[derive(Clone, Debug)]
pub(super) struct LivenessFailure {
    /// Their names and reasons.
    pub text: String,
    pub is_disk_stalled: bool,
}

/// The outcome of a linearizable read, which succeeds only if the member reaches a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    Served,
    Failed,
    /// It has failed once, and there was no time to repeat it.
    Unconfirmed,
    /// Not tried, or rejected for a reason that says nothing about the quorum.
    Unknown,
}

/// The comparison of the members' keys.
#[derive(Clone, Debug, Default)]
pub(super) enum Hashes {
    /// Not requested, or there are no two voters to ask.
    #[default]
    NotAsked,
    /// The bytes in use of the largest database.
    TooLarge(u64),
    /// By member ID.
    Asked(BTreeMap<u64, Result<Hash, Fault>>),
}

/// Two hashes are comparable if they cover the same revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hash {
    pub compact_revision: i64,
    pub revision: i64,
    pub value: u32,
}

/// The certificates at one place.
#[derive(Clone, Debug)]
pub(super) struct Chain {
    pub origin: Origin,
    pub certificates: Result<Vec<Validity>, Fault>,
}

/// A URL or a path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    ClientUrl(String),
    PeerUrl(String),
    /// A flag of the member with this name.
    MemberFile(String, &'static str),
    /// The same for a CA bundle.
    CaOfMember(String, &'static str),
    /// `--cert`.
    CertFile(String),
    /// `--cacert`.
    CaFile(String),
    /// The address of a client that has connected to a member.
    Client(String),
}

impl Visit {
    /// A visit that got no response.
    pub(super) fn failed(url: &str, is_given: bool, fault: &Fault) -> Self {
        Self {
            url: url.to_owned(),
            is_given,
            status: Err(fault.clone()),
            list: Err(fault.clone()),
            metrics: Err(fault.clone()),
            variables: Err(fault.clone()),
            needs_login: false,
            read: Read::Unknown,
            quorum_delay: None,
            liveness_failure: None,
            health_reason: None,
            standby_problem: None,
        }
    }

    /// The member that responded.
    pub(super) fn member_id(&self) -> Option<u64> {
        self.header().map(|header| header.member_id).or_else(|| self.metrics.as_ref().ok()?.member_id())
    }

    /// Its member list, if it has given one.
    pub(super) fn listed(&self) -> &[pb::Member] {
        self.list.as_ref().map_or(&[], |list| &list.members)
    }

    pub(super) fn cluster_id(&self) -> Option<u64> {
        self.header().map(|header| header.cluster_id)
    }

    fn header(&self) -> Option<pb::ResponseHeader> {
        self.status.as_ref().ok().and_then(|status| status.header).or_else(|| self.list.as_ref().ok()?.header)
    }

    /// Why nothing that looks like etcd has responded.
    pub(super) fn fault(&self) -> Option<&Fault> {
        self.status
            .as_ref()
            .err()
            .filter(|fault| !matches!(fault, Fault::Denied(..)) && self.metrics.is_err())
    }
}

impl LivenessFailure {
    /// `None` if the `body` of `/livez` lists no failure.
    pub(super) fn parse(body: &str) -> Option<Self> {
        let (mut failures, mut is_disk_stalled) = (Vec::new(), false);
        for line in body.lines().filter_map(ProbeLine::parse) {
            if let ProbeLine::Failed { check, reason } = line {
                failures.push(format!("{check} failed: {reason}"));
                is_disk_stalled |= matches!(HealthReason::parse(reason), Some(HealthReason::DiskStalled(_)));
            }
        }
        (!failures.is_empty()).then(|| Self { text: failures.join("; "), is_disk_stalled })
    }
}

impl Fault {
    /// A failure for which there is no particular advice.
    pub(super) fn other(text: impl ToString) -> Self {
        Self::Failed(Cause::Other, text.to_string())
    }

    pub(super) fn cause(&self) -> Cause {
        match self {
            Self::Untrusted(cause, _) | Self::Failed(cause, _) => *cause,
            Self::Silent | Self::Denied(..) => Cause::Other,
        }
    }
}

/// For the error of a connection or an HTTP request.
impl From<std::io::Error> for Fault {
    fn from(error: std::io::Error) -> Self {
        let certificate = tls::RejectedCertificate::of(&error);
        let cause = match certificate {
            Some(certificate) if certificate.has_expired => Cause::ExpiredCertificate,
            Some(_) => Cause::RejectedCertificate,
            None if dial::is_unreachable(&error) => Cause::Unreachable,
            None => Cause::Other,
        };
        match error.downcast::<Self>() {
            Ok(fault) => fault,
            Err(error) if certificate.is_some_and(|it| it.is_of_server) => {
                Self::Untrusted(cause, error.to_string())
            }
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                Self::Failed(cause, "the server has closed the connection".to_owned())
            }
            Err(error) => Self::Failed(cause, error.to_string()),
        }
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Silent => f.write_str("no response in time"),
            Self::Denied(_, text) | Self::Untrusted(_, text) | Self::Failed(_, text) => f.write_str(text),
        }
    }
}

impl std::error::Error for Fault {}
