//! What of an RPC's metadata the proxy forwards to members.

use grpc::Context;

/// RPCs with equal ones may share a stream to a member.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    token: String,
    pub requires_leader: bool,
}

impl Identity {
    pub(super) fn of(context: &Context) -> Self {
        Self { token: token(context).to_owned(), requires_leader: requires_leader(context) }
    }
}

/// The auth token; empty if there is none.
pub(super) fn token(context: &Context) -> &str {
    context.metadata("token").or_else(|| context.metadata("authorization")).unwrap_or_default()
}

/// Whether the RPC is to fail while its member has no leader.
pub(super) fn requires_leader(context: &Context) -> bool {
    context.metadata("hasleader") == Some("true")
}
