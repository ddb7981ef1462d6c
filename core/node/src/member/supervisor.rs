//! The supervisor: one state machine decides whether a member may serve, vote and lead, and why it ends (decision 26).
//!
//! The other parts of a member report [`Evidence`] and read the [`State`]. All transitions are in [`State::after`], and
//! `docs/internals/member.md` draws them.

mod bar;
mod condition;
pub(crate) mod shutdown;
#[cfg(test)]
mod tests;

pub(crate) use bar::{Bar, LostEntry};
pub use condition::{Condition, Standing};

use crate::error::Fatal;
use types::LogIndex;

/// The state of a member during one boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    /// It has lost its Raft log, and receives it again without counting for any quorum.
    Recovering,
    /// It catches up, and compares its history with its peers'.
    Starting,
    Serving,
    /// It serves, although no peer could give a hash to compare with.
    Unverified,
    /// No quorum agrees with its history.
    Suspended,
    /// Its keys differ from the quorum's. It opens its client URLs, so that etcd's corruption checks raise their alarm.
    AwaitingAlarm,
    /// It rejects proposals, and transfers its leadership.
    HandingOver,
    /// It ignores its peers, and writes what is committed to the backend.
    Draining,
    /// It closes the WAL.
    Closing,
    /// Its backend must be replaced. It applies and publishes nothing, and transfers its leadership.
    Quarantined(Then),
    /// The same after that transfer: it ignores its peers, and finishes its WAL writes.
    Isolated(Then),
    Ended(Ending),
}

/// What follows a quarantine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Then {
    Repair,
    Stop,
}

/// Why a boot ends. After the first three the process boots the member again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    /// A snapshot from the leader replaces the state.
    InstallSnapshot,
    /// A base from the archive replaces the state of a standby.
    InstallBase,
    Repair,
    Stopped,
    Removed,
    Fenced,
    Failed,
}

/// What a part of the member has found. Reporting the same again changes nothing.
#[derive(Clone, Debug)]
pub(crate) enum Evidence {
    /// A quorum of the others has committed an entry that it proposed after the loss of its Raft log, and it has that entry.
    Recovered,
    /// It has caught up, and a quorum or the leader has the same history.
    Verified,
    /// It has caught up, and the voters that it reaches give no hash that it could compare.
    Incomparable,
    /// A voter has another history, and no quorum agrees with either side.
    Disputed,
    /// A quorum has the same Raft log and other keys, and etcd's corruption checks are on.
    KeysDiffer,
    /// No voter contradicts its history, or a quorum agrees with it.
    Undisputed,
    StopRequested,
    /// The leadership transfer has finished, timed out or was not needed.
    HandedOver,
    /// All that is committed is applied and in the backend.
    Drained,
    /// Nothing more will be written to the WAL.
    WalClosed,
    BackendUnusable(Defect),
    /// The leader's snapshot is in the WAL.
    SnapshotSaved,
    /// A standby has a new base, and has applied its whole Raft log.
    BaseReady,
    Removed,
    /// It must not vote with this data directory; with the line for the operator.
    Barred(Bar, String),
    Failed(Fatal),
}

/// Why a backend must be replaced.
#[derive(Clone, Debug)]
pub(crate) enum Defect {
    Corrupt(bolt::Error),
    /// The Raft log does not tell how to apply this entry, and a peer has applied it.
    UnknownOutcome(LogIndex),
}

impl State {
    /// The table of transitions. The first row that matches counts.
    pub fn after(self, evidence: &Evidence) -> Self {
        use Evidence as E;
        use State::{
            AwaitingAlarm, Closing, Draining, Ended, HandingOver, Isolated, Quarantined, Recovering, Serving,
            Starting, Suspended, Unverified,
        };
        match (self, evidence) {
            (Ended(_), _) => self,
            (_, E::Failed(_)) => Ended(Ending::Failed),
            (_, E::Barred(..)) => Ended(Ending::Fenced),
            (_, E::Removed) => Ended(Ending::Removed),

            (Recovering, E::Recovered) | (Suspended | AwaitingAlarm, E::Undisputed) => Starting,
            (Starting | Unverified, E::Verified) => Serving,
            (Starting, E::Incomparable) => Unverified,
            (Starting | Serving | Unverified, E::Disputed) => Suspended,
            (Starting | Serving | Unverified | Suspended, E::KeysDiffer) => AwaitingAlarm,

            // A member that may not lead has nothing to hand over, and must not regain its rights on the way out.
            (Starting | Serving | Unverified, E::StopRequested) => HandingOver,
            (Recovering | Suspended | AwaitingAlarm, E::StopRequested) | (HandingOver, E::HandedOver) => {
                Draining
            }
            (Draining, E::Drained) => Closing,

            (Starting | Serving | Unverified, E::BackendUnusable(_)) => Quarantined(Then::Repair),
            (Recovering | Suspended | AwaitingAlarm, E::BackendUnusable(_)) => Isolated(Then::Repair),
            (HandingOver, E::BackendUnusable(_)) | (Quarantined(_), E::StopRequested) => {
                Quarantined(Then::Stop)
            }
            (Draining | Closing, E::BackendUnusable(_)) | (Isolated(_), E::StopRequested) => {
                Isolated(Then::Stop)
            }
            (Quarantined(then), E::HandedOver) => Isolated(then),

            (Isolated(Then::Repair), E::WalClosed)
            | (Quarantined(Then::Repair) | Isolated(Then::Repair), E::SnapshotSaved) => Ended(Ending::Repair),
            // A member that stops need not install a snapshot: its next boot finds it.
            (Closing | Isolated(_), E::WalClosed)
            | (HandingOver | Draining | Closing | Quarantined(_) | Isolated(_), E::SnapshotSaved) => {
                Ended(Ending::Stopped)
            }
            (_, E::SnapshotSaved) => Ended(Ending::InstallSnapshot),
            (Starting | Serving | Unverified, E::BaseReady) => Ended(Ending::InstallBase),
            _ => self,
        }
    }

    /// Whether clients may rely on its keys.
    pub fn serves(self) -> bool {
        matches!(self, Self::Serving | Self::Unverified)
    }

    pub(crate) fn opens_client_urls(self) -> bool {
        self.serves() || self == Self::AwaitingAlarm
    }

    pub fn is_recovering(self) -> bool {
        self == Self::Recovering
    }

    /// Whether its peers contradict its history.
    pub fn is_suspended(self) -> bool {
        matches!(self, Self::Suspended | Self::AwaitingAlarm)
    }

    /// Whether it may win an election, stay leader, and confirm reads.
    pub(crate) fn may_lead(self) -> bool {
        !self.is_recovering() && !self.is_suspended()
    }

    /// Whether it takes new proposals.
    pub(crate) fn takes_proposals(self) -> bool {
        self <= Self::AwaitingAlarm || self == Self::Quarantined(Then::Repair)
    }

    /// Whether Raft gets the peers' messages. Unless it is recovering, it then votes and acknowledges.
    pub(crate) fn hears_peers(self) -> bool {
        self <= Self::HandingOver || matches!(self, Self::Quarantined(_))
    }

    pub(crate) fn is_quarantined(self) -> bool {
        matches!(self, Self::Quarantined(_) | Self::Isolated(_))
    }

    /// Why the member has ended, if it has. Nothing more may then be written or sent.
    pub(crate) fn ending(self) -> Option<Ending> {
        match self {
            Self::Ended(ending) => Some(ending),
            _ => None,
        }
    }
}

/// The state, and the evidence that the next boot or the operator needs.
#[derive(Debug)]
pub(crate) struct Supervisor {
    state: State,
    defect: Option<Defect>,
    /// Why it is fenced, with the line for the operator.
    bar: Option<(Bar, String)>,
    failure: Option<Fatal>,
}

impl Supervisor {
    pub fn new(has_lost_log: bool) -> Self {
        let state = if has_lost_log { State::Recovering } else { State::Starting };
        Self { state, defect: None, bar: None, failure: None }
    }

    pub fn state(&self) -> State {
        self.state
    }

    /// Takes evidence, and returns whether the state has changed.
    pub fn report(&mut self, evidence: Evidence) -> bool {
        let next = self.state.after(&evidence);
        if std::mem::replace(&mut self.state, next) == next {
            return false;
        }
        match evidence {
            Evidence::BackendUnusable(defect) => self.defect = Some(defect),
            Evidence::Barred(bar, line) => self.bar = Some((bar, line)),
            Evidence::Failed(error) => self.failure = Some(error),
            _ => {}
        }
        true
    }

    pub fn defect(&self) -> Option<&Defect> {
        self.defect.as_ref()
    }

    pub fn bar(&self) -> Option<&(Bar, String)> {
        self.bar.as_ref()
    }

    pub fn failure(&self) -> Option<&Fatal> {
        self.failure.as_ref()
    }
}
