//! Requests that members forward to the leader's peer port.
//!
//! Source: etcd's `leasehttp` and `etcdhttp`. Members match status codes and parts of the error texts.

use crate::{Host, keep_alive, lease, promote};
use bytes::Bytes;
use prost::Message;
use std::rc::Rc;
use types::{MemberId, ServerError};

/// What is forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// A keep-alive.
    Renew,
    /// A keep-alive sent to a member that may not lead. Only oxetcd serves this route: a deposed Go leader would
    /// acknowledge [`Route::Renew`] without asking a quorum.
    RenewIfLeader,
    /// LeaseTimeToLive.
    TimeToLive,
    /// MemberPromote.
    Promote(MemberId),
}

impl Route {
    /// Its HTTP path.
    pub fn path(self) -> String {
        match self {
            Self::Renew => "/leases".to_owned(),
            Self::RenewIfLeader => "/leases/confirmed".to_owned(),
            Self::TimeToLive => "/leases/internal".to_owned(),
            Self::Promote(id) => format!("/members/promote/{}", id.0),
        }
    }
}

/// A POST request to a peer.
#[derive(Clone, Debug)]
pub struct PeerRequest {
    /// What it asks for.
    pub route: Route,
    /// The client's token, for the `Authorization` header: the leader authorizes promotions again.
    pub token: Option<Rc<str>>,
    /// The body.
    pub body: Bytes,
}

impl PeerRequest {
    pub(crate) fn new(route: Route, body: &impl Message) -> Self {
        Self { route, token: None, body: body.encode_to_vec().into() }
    }
}

/// The response of a peer.
#[derive(Clone, Debug)]
pub struct PeerResponse {
    /// The HTTP status.
    pub status: u16,
    /// With status 200 protobuf, or JSON for a promotion; else text.
    pub body: Bytes,
}

impl PeerResponse {
    pub(crate) fn ok(message: &impl Message) -> Self {
        Self { status: 200, body: message.encode_to_vec().into() }
    }

    pub(crate) fn text(status: u16, text: &str) -> Self {
        Self { status, body: Bytes::copy_from_slice(text.as_bytes()) }
    }

    pub(crate) fn malformed() -> Self {
        Self::text(400, "error unmarshalling request")
    }

    pub(crate) fn lease_not_found() -> Self {
        Self::text(404, LEASE_NOT_FOUND)
    }

    /// The status alone is not enough: a proxy in front of the leader responds 404 while it has no route.
    pub(crate) fn is_lease_not_found(&self) -> bool {
        self.status == 404 && self.error() == Some(ServerError::LeaseNotFound)
    }

    /// The error that the body names.
    pub(crate) fn error(&self) -> Option<ServerError> {
        ServerError::parse(str::from_utf8(&self.body).ok()?)
    }

    /// The message of a successful response.
    pub(crate) fn decode<M: Message + Default>(self) -> Option<M> {
        (self.status == 200).then(|| M::decode(self.body).ok())?
    }
}

const LEASE_NOT_FOUND: &str = "lease not found";

/// Why there is no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerError {
    /// There was no connection: the peer has not seen the request.
    NotSent,
    /// The peer may have seen it.
    Broken,
}

/// Serves a forwarded request. It is never forwarded again.
pub async fn serve(host: &impl Host, request: PeerRequest) -> PeerResponse {
    let PeerRequest { route, token, body } = request;
    match route {
        Route::Renew => keep_alive::serve(host, body).await,
        Route::RenewIfLeader => keep_alive::serve_if_leader(host, body).await,
        Route::TimeToLive => lease::serve_time_to_live(host, body).await,
        Route::Promote(id) => promote::serve(host, id, token).await,
    }
}

/// The members as the JSON of `/members`.
pub fn members_json(host: &impl Host) -> String {
    let view = host.published();
    let members = view.iter().flat_map(|view| view.state.cluster.members());
    format!("[{}]\n", members.map(membership::Member::to_json).collect::<Vec<_>>().join(","))
}
