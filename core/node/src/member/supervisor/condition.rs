//! The supervisor's state as an operator sees it.

/// What a member does, and why. See [`crate::RuntimeEvent::Condition`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "`reason` describes each")]
pub enum Condition {
    Fenced,
    Recovering,
    #[default]
    Starting,
    Serving,
    Unverified,
    Suspended,
    Repairing,
    Stopping,
}

impl Condition {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::Fenced,
        Self::Recovering,
        Self::Starting,
        Self::Serving,
        Self::Unverified,
        Self::Suspended,
        Self::Repairing,
        Self::Stopping,
    ];

    /// One word, for metrics and tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Fenced => "fenced",
            Self::Recovering => "recovering",
            Self::Starting => "starting",
            Self::Serving => "serving",
            Self::Unverified => "unverified",
            Self::Suspended => "suspended",
            Self::Repairing => "repairing",
            Self::Stopping => "stopping",
        }
    }

    /// Why a member is in it.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Fenced => {
                "the data directory is fenced, and the member asks its peers whether that still holds"
            }
            Self::Recovering => {
                "the member is new or has lost its Raft log, and does not vote until it has recovered it from a quorum of the others; \
                 start those that are down, or if they are gone, restart the one with the newest data with --force-new-cluster"
            }
            Self::Starting => "the member has not yet caught up and compared its history with its peers",
            Self::Serving => "the member has caught up, and has the same history as its peers",
            Self::Unverified => "the member serves, but has not compared its keys with a peer's yet",
            Self::Suspended => "no quorum agrees with this member's history; see its server log",
            Self::Repairing => "the backend is being replaced; see the server log",
            Self::Stopping => "the member is shutting down",
        }
    }
}
