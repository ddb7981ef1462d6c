//! Faults of the request path, planted from outside by hosts that hide or alter what it sees.

use super::World;
use api::error;
use service::Error;
use service::peer::{PeerError, Route};
use types::MemberId;

/// A bug that [`run`](super::run) must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// A follower that is elected while it forwards a keep-alive keeps waiting for another leader.
    KeepAliveAtNewLeader,
    /// The same for LeaseTimeToLive.
    TimeToLiveAtNewLeader,
    /// The same for MemberPromote.
    PromoteAtNewLeader,
    /// A forwarded request keeps waiting for a leader that was replaced.
    ForwardOutlivesLeader,
    /// A member whose disk hangs offers renewals to no other member.
    HungMemberKeepsRenewals,
    /// A write with an unknown outcome fails with `leader changed`.
    LeaderChangedForWrite,
}

impl Bug {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::KeepAliveAtNewLeader,
        Self::TimeToLiveAtNewLeader,
        Self::PromoteAtNewLeader,
        Self::ForwardOutlivesLeader,
        Self::HungMemberKeepsRenewals,
        Self::LeaderChangedForWrite,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::KeepAliveAtNewLeader => "keep-alive-at-new-leader",
            Self::TimeToLiveAtNewLeader => "time-to-live-at-new-leader",
            Self::PromoteAtNewLeader => "promote-at-new-leader",
            Self::ForwardOutlivesLeader => "forward-outlives-leader",
            Self::HungMemberKeepsRenewals => "hung-member-keeps-renewals",
            Self::LeaderChangedForWrite => "leader-changed-for-write",
        }
    }
}

impl World {
    /// Whether the running RPC does not notice that its own member, `id`, was elected.
    pub(super) fn hides_election_of(&self, id: MemberId) -> bool {
        let method = match self.bug {
            Some(Bug::KeepAliveAtNewLeader) => "LeaseKeepAlive",
            Some(Bug::TimeToLiveAtNewLeader) => "LeaseTimeToLive",
            Some(Bug::PromoteAtNewLeader) => "MemberPromote",
            _ => return false,
        };
        let rpcs = self.rpcs.borrow();
        rpcs.get(&self.executor.current())
            .is_some_and(|rpc| rpc.method == method && rpc.at_follower == Some(id))
    }

    pub(super) fn spoil_route(&self, route: Route) -> Result<(), PeerError> {
        let is_dropped = self.bug == Some(Bug::HungMemberKeepsRenewals) && route == Route::RenewIfLeader;
        if is_dropped { Err(PeerError::NotSent) } else { Ok(()) }
    }

    pub(super) fn spoil_error(&self, error: Error) -> Error {
        let is_spoilt = self.bug == Some(Bug::LeaderChangedForWrite) && error == error::TIMEOUT_LEADER_FAILED;
        if is_spoilt { error::LEADER_CHANGED.into() } else { error }
    }
}
