//! Faults of the request path, planted from outside by hosts that hide or alter what it sees.

use super::World;
use super::host::SimHost;
use api::error;
use node::View;
use proto::etcdserverpb::watch_request::RequestUnion;
use service::peer::{PeerError, Route};
use service::{Clock as _, Error, Host as _};
use std::sync::Arc;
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
    /// A progress request moves the watchers to the newest keys, but not to the newest permissions.
    ProgressSkipsRevocation,
    /// Memory is not returned when its client is gone.
    MemoryLeaks,
    /// A write that waits for a leader is proposed after its client has left.
    WriteOutlivesClient,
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
        Self::ProgressSkipsRevocation,
        Self::MemoryLeaks,
        Self::WriteOutlivesClient,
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
            Self::ProgressSkipsRevocation => "progress-skips-revocation",
            Self::MemoryLeaks => "memory-leaks",
            Self::WriteOutlivesClient => "write-outlives-client",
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

    /// So little that no request notices, and only the check of the budget can find it.
    pub(super) fn leak(&self, host: &SimHost) {
        if self.bug == Some(Bug::MemoryLeaks) {
            let origin = admission::Origin { user: Some("flood0"), ..admission::Origin::default() };
            std::mem::forget(admission::Charge::new(
                host.overload().clients.open(origin, host.now()),
                256 << 10,
            ));
        }
    }

    pub(super) fn spoil_error(&self, error: Error) -> Error {
        let is_spoilt = self.bug == Some(Bug::LeaderChangedForWrite) && error == error::TIMEOUT_LEADER_FAILED;
        if is_spoilt { error::LEADER_CHANGED.into() } else { error }
    }
}

impl SimHost {
    pub(super) fn note_watch_request(&self, request: &RequestUnion) {
        if self.world.bug == Some(Bug::ProgressSkipsRevocation)
            && matches!(request, RequestUnion::ProgressRequest(_))
        {
            self.watching.progress_task.set(Some(self.world.executor.current()));
        }
    }

    /// The newest view as the running task sees it.
    pub(super) fn spoil_view(&self, view: Arc<View>) -> Arc<View> {
        let is_spoilt = self.watching.progress_task.get() == Some(self.world.executor.current());
        let Some(auth) = is_spoilt.then(|| self.watching.shown_auth.borrow().clone()).flatten() else {
            return view;
        };
        let mut view = View::clone(&view);
        view.state.auth = auth;
        Arc::new(view)
    }
}
