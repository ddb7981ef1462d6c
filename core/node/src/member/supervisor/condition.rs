//! The supervisor's state as clients and operators see it.

use super::State;

/// A member's state, as its runtime publishes it. Requests, health checks, metrics and `etcdctl top` derive theirs from it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    condition: Condition,
    /// The condition that decides which requests are served. A member that stops, or replaces an intact backend, serves as before.
    basis: Condition,
}

impl Standing {
    /// That of a member which has come into `condition`.
    pub fn of(condition: Condition) -> Self {
        Self { condition, basis: condition }
    }

    /// What the supervisor's `state` makes of it. Clients stay connected across boots, so a member that `was_ready` goes on
    /// serving while it compares a new backend.
    pub(crate) fn following(self, state: State, was_ready: bool) -> Self {
        match state {
            State::Recovering => Self::of(Condition::Recovering),
            State::Suspended | State::AwaitingAlarm => Self::of(Condition::Suspended),
            State::Starting | State::Serving | State::Unverified if !was_ready => {
                Self::of(Condition::Starting)
            }
            State::Starting | State::Unverified => Self::of(Condition::Unverified),
            State::Serving => Self::of(Condition::Serving),
            State::HandingOver | State::Draining | State::Closing => {
                Self { condition: Condition::Stopping, ..self }
            }
            State::Quarantined(_) | State::Isolated(_) => Self { condition: Condition::Repairing, ..self },
            State::Ended(_) => self,
        }
    }

    /// What the member does, for the operator.
    pub fn condition(self) -> Condition {
        self.condition
    }

    /// Whether it has not yet caught up and compared its history.
    pub fn is_starting(self) -> bool {
        matches!(self.basis, Condition::Fenced | Condition::Recovering | Condition::Starting)
    }

    /// Whether it serves clients.
    pub fn is_serving(self) -> bool {
        matches!(self.basis, Condition::Serving | Condition::Unverified)
    }

    /// Whether no quorum agrees with its history. Its views then serve only to compare it with its peers.
    pub fn is_suspended(self) -> bool {
        self.basis == Condition::Suspended
    }

    /// Whether its backend is corrupt, so that its view must be withdrawn.
    pub fn is_corrupt(self) -> bool {
        self.basis == Condition::Repairing
    }
}

/// What a member does, and why.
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
