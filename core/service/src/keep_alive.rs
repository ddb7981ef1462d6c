//! LeaseKeepAlive: a renewal reaches the leader whichever member receives it, and whatever that member knows.
//!
//! The usual path goes to the leader of the newest view. That view is stale on a member whose disk hangs, so a slow
//! renewal is also offered to every other member. Only a leader that a quorum confirms accepts it.

use crate::api::{Command, Identity, error};
use crate::forward::{Leader, to_leader};
use crate::peer::{PeerRequest, PeerResponse, Route};
use crate::tenant::Tenant;
use crate::wait::{first, timeout, unless};
use crate::{Caller, Event, Host, Result, propose, read};
use apply::auth::Kind;
use apply::lease::Renewal;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{
    LeaseCheckpoint, LeaseCheckpointRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, RequestHeader,
};
use std::pin::pin;
use std::time::Duration;
use types::{LeaseId, MemberId, Term};

/// The polling interval while an expired lease is being revoked.
const REVOCATION_POLL: Duration = Duration::from_millis(10);

/// One keep-alive stream.
#[derive(Debug, Default)]
pub struct KeepAlive {
    /// The peer that accepted the last offer, and this member's term then. Later renewals try that peer first: a stream
    /// renews its leases one at a time, so the delays of the usual path would add up.
    detour: Option<(MemberId, Term)>,
}

impl KeepAlive {
    /// Renews a lease. The TTL in the response is 0 if the lease is gone.
    ///
    /// # Errors
    /// The caller may not write its keys, or no leader is found in time. The stream ends then.
    pub async fn renew(&mut self, caller: &Caller<impl Host>, id: LeaseId) -> Result<LeaseKeepAliveResponse> {
        // As in etcd, the revision from before the renewal.
        let (revision, has_auth) =
            caller.view().map(|view| (view.state.store.revision(), view.state.auth.is_enabled()))?;
        caller.fail_point("beforeCheckpointInLeaseRenew").await;
        if has_auth {
            Box::pin(authorize(caller, id)).await?;
        }
        let ttl = match try_renew(caller.host(), id, false) {
            Renewal::Renewed { ttl } => ttl,
            // Boxed, so that idle streams stay small.
            _ => Box::pin(self.renew_anywhere(caller, id)).await?,
        };
        Ok(LeaseKeepAliveResponse { header: Some(caller.header().at(revision)), id: id.0, ttl })
    }

    async fn renew_anywhere(&mut self, caller: &Caller<impl Host>, id: LeaseId) -> Result<i64> {
        let (host, term) = (caller.host(), caller.view()?.term);
        // The fast path in `renew` needs no such check, because a sealed leader's lessor renews nothing.
        crate::seal::admit(host).await.map_err(crate::seal::for_stream)?;
        let delay = host.settings().election_timeout / 2;
        if let Some((peer, _)) = self.detour.take().filter(|(_, since)| *since == term)
            && let Some((_, ttl)) = timeout(host, delay, Box::pin(offer(caller, id, Some(peer)))).await
        {
            self.detour = Some((peer, term));
            return Ok(ttl);
        }
        let mut accepted = 0;
        let offers = async {
            host.sleep(delay).await;
            let (peer, ttl) = Box::pin(offer(caller, id, None)).await;
            (self.detour, accepted) = (Some((peer, term)), ttl);
        };
        unless(pin!(renew_at_leader(caller, id)), offers).await.unwrap_or(Ok(accepted))
    }
}

async fn authorize(caller: &Caller<impl Host>, id: LeaseId) -> Result<()> {
    // After a switchover the token may be the other site's, and the client must go there.
    crate::seal::admit(caller.host()).await.map_err(crate::seal::for_stream)?;
    caller.permit_lease(id, Kind::Write).await
}

/// The usual path: renews the lease at the leader of this member's view.
async fn renew_at_leader(caller: &Caller<impl Host>, id: LeaseId) -> Result<i64> {
    let host = caller.host();
    to_leader(host, async |leader| match leader {
        // A leader without a quorum fails the stream, so that the client tries another member in time.
        Leader::Local => match renew_local(host, id).await {
            Err(_) if host.leader() != Some(host.settings().id) => None,
            result => Some(result),
        },
        Leader::At(url) => {
            let request = PeerRequest::new(Route::Renew, &LeaseKeepAliveRequest { id: id.0 });
            let response = host.post(&url, &request).await.ok()?;
            if response.is_lease_not_found() { Some(Ok(0)) } else { renewed_ttl(response, id).map(Ok) }
        }
    })
    .await
}

/// The TTL in a peer's response. The ID must match: an empty 200 from a proxy also decodes, and would look like an
/// expired lease.
fn renewed_ttl(response: PeerResponse, id: LeaseId) -> Option<i64> {
    response
        .decode::<LeaseKeepAliveResponse>()
        .filter(|renewed| renewed.id == id.0)
        .map(|renewed| renewed.ttl)
}

/// Offers a renewal to `only` this peer, or to all, until one accepts it. Errors are left to the usual path.
async fn offer(caller: &Caller<impl Host>, id: LeaseId, only: Option<MemberId>) -> (MemberId, i64) {
    let (host, settings) = (caller.host(), caller.settings());
    let Ok(view) = host.view() else { return std::future::pending().await };
    let Ok(identity) = caller.identity(&view).await else { return std::future::pending().await };
    // Include learners: if this view is stale, one of them may lead by now.
    let peers = view.state.cluster.members();
    let urls: Vec<(MemberId, String)> = peers
        .filter(|peer| peer.id != settings.id && only.is_none_or(|only| peer.id == only))
        .flat_map(|peer| peer.peer_urls.iter().map(|url| (peer.id, url.clone())))
        .collect();
    // If the identity is current in this view, the leader must not reject its auth revision as old, however stale the
    // view is.
    let is_current = !identity.user.is_empty() && identity.auth_revision >= view.state.auth.revision();
    let auth_revision = if is_current { u64::MAX } else { identity.auth_revision };
    drop(view);
    let body = RequestHeader { id: id.0.cast_unsigned(), username: identity.user, auth_revision };
    let request = &PeerRequest::new(Route::RenewIfLeader, &body);
    first(urls.into_iter().map(|(peer, url)| async move {
        loop {
            if let Some(Ok(response)) =
                timeout(host, 2 * settings.election_timeout, host.post(&url, request)).await
                && let Some(ttl) = renewed_ttl(response, id)
            {
                return (peer, ttl);
            }
            host.sleep(settings.election_timeout / 4).await;
        }
    }))
    .await
}

fn try_renew(host: &impl Host, id: LeaseId, is_confirmed: bool) -> Renewal {
    let renewal = host.with_lessor(|lessor| lessor.renew(id, host.now(), is_confirmed));
    if matches!(renewal, Renewal::Renewed { .. }) {
        host.record(Event::LeaseRenewed);
    }
    renewal
}

/// Renews a lease on this member; returns its TTL in seconds, 0 if it is gone.
///
/// # Errors
/// This member does not lead, or no quorum confirms it within two election timeouts.
pub async fn renew_local(host: &impl Host, id: LeaseId) -> Result<i64> {
    let mut is_confirmed = false;
    loop {
        match try_renew(host, id, is_confirmed) {
            Renewal::Renewed { ttl } => return Ok(ttl),
            Renewal::Unknown if is_confirmed => return Ok(0),
            Renewal::Ended => host.sleep(REVOCATION_POLL).await,
            Renewal::Checkpointed => {
                host.with_lessor(|lessor| lessor.postpone(id, host.now()));
                let checkpoints = vec![LeaseCheckpoint { id: id.0, remaining_ttl: 0 }];
                propose::internal(host, Command::LeaseCheckpoint, &LeaseCheckpointRequest { checkpoints })
                    .await?;
            }
            Renewal::NotPrimary if is_confirmed || host.leader() != Some(host.settings().id) => {
                return Err(error::NOT_PRIMARY.into());
            }
            Renewal::Unknown | Renewal::NotPrimary => {
                host.with_lessor(|lessor| lessor.postpone(id, host.now()));
                if let Some(ttl) = Box::pin(confirm_leadership(host, id)).await? {
                    return Ok(ttl);
                }
                is_confirmed = true;
            }
        }
    }
}

/// Waits for a read index, which confirms the leadership and applies a grant that is only committed. A known lease needs just
/// the confirmation: it is renewed, and its TTL returned, while a long entry is still being applied.
async fn confirm_leadership(host: &impl Host, id: LeaseId) -> Result<Option<i64>> {
    let (election_timeout, began) = (host.settings().election_timeout, host.now());
    let mut applied = pin!(read::confirmed_view(host));
    while host.since(began) < 2 * election_timeout {
        if let Some(view) = timeout(host, election_timeout / 20, &mut applied).await {
            return view.map(|_| None);
        }
        if let Renewal::Renewed { ttl } = try_renew(host, id, false) {
            return Ok(Some(ttl));
        }
    }
    Err(error::NOT_PRIMARY.into())
}

/// Serves [`Route::Renew`].
pub(crate) async fn serve(host: &impl Host, body: Bytes) -> PeerResponse {
    let Ok(LeaseKeepAliveRequest { id }) = Message::decode(body) else { return PeerResponse::malformed() };
    host.fail_point("beforeServeHTTPLeaseRenew").await;
    match renew_local(host, LeaseId(id)).await {
        Ok(0) => PeerResponse::lease_not_found(),
        result => respond(LeaseId(id), result),
    }
}

/// Serves [`Route::RenewIfLeader`]. The sender has authenticated its client. Its state is stale while its disk hangs, so the
/// keys of the lease are authorized here.
pub(crate) async fn serve_if_leader(host: &impl Host, body: Bytes) -> PeerResponse {
    let Ok(RequestHeader { id, username, auth_revision }) = Message::decode(body) else {
        return PeerResponse::malformed();
    };
    let (id, identity) = (LeaseId(id.cast_signed()), Identity { user: username, auth_revision });
    host.fail_point("beforeServeHTTPLeaseRenew").await;
    let renewal = async {
        if host.leader() != Some(host.settings().id) {
            return Err(error::NOT_PRIMARY.into());
        }
        let tenant = Tenant::of(&host.view()?.state.auth, identity)?;
        if let Some(tenant) = tenant {
            tenant.permit_lease(host, id, Kind::Write).await?;
        }
        renew_local(host, id).await
    };
    respond(id, renewal.await)
}

fn respond(id: LeaseId, result: Result<i64>) -> PeerResponse {
    match result {
        Ok(ttl) => PeerResponse::ok(&LeaseKeepAliveResponse { header: None, id: id.0, ttl }),
        Err(error) => PeerResponse::text(400, &error.message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_of_a_proxy_do_not_pass_for_an_expired_lease() {
        for (status, text) in [(404, "404 page not found\n"), (200, ""), (200, "<html>"), (503, "")] {
            let response = PeerResponse::text(status, text);
            assert!(!response.is_lease_not_found());
            assert_eq!(renewed_ttl(response, LeaseId(7)), None, "{status} {text}");
        }
        assert!(PeerResponse::text(404, "lease not found\n").is_lease_not_found());
        assert_eq!(renewed_ttl(respond(LeaseId(7), Ok(5)), LeaseId(7)), Some(5));
    }
}
