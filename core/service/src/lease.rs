//! LeaseGrant, LeaseRevoke, LeaseTimeToLive and LeaseLeases.

use crate::admit::Write;
use crate::api::{Command, error};
use crate::forward::{Leader, to_leader};
use crate::peer::{PeerRequest, PeerResponse, Route};
use crate::{Caller, Error, Event, Host, Result, propose, read};
use admission::{Account, Charge, Reservation};
use apply::auth::Kind;
use apply::{Answer, LEASE_GRANT_COST, lease};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
    LeaseStatus, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, ResponseHeader,
};
use proto::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use std::rc::Rc;
use stdx::Instant;
use types::LeaseId;

/// Leases listed before yielding to other requests.
const STEP_LEASES: usize = 1000;
/// The memory per listed lease: its list entry, its `LeaseStatus` and the encoding.
const LISTED_LEASE_BYTES: usize = 40;
/// The size of a typical key, for estimating how many keys a lease has.
const LEASED_KEY_BYTES: usize = 32;

/// Grants a lease, with a fresh positive ID if the request has none.
pub async fn grant(caller: &Caller<impl Host>, mut request: LeaseGrantRequest) -> Result<Answer> {
    caller.permit_any_user().await?;
    caller.admit(Write::Grant).await?;
    propose::check_quota(caller.host(), LEASE_GRANT_COST).await?;
    let leases = caller.with_lessor(lease::Lessor::lease_count) as u64;
    let admitted = caller.overload().clients.admit_lease(caller.account.client(), leases);
    admitted.map_err(|rejection| caller.reject(rejection))?;
    while request.id == 0 {
        request.id = (caller.next_id().0 & i64::MAX.cast_unsigned()).cast_signed();
    }
    let answer = caller.propose(Command::LeaseGrant, &request).await?;
    let granted = LeaseGrantResponse::decode(answer.body.clone()).unwrap_or_default();
    caller.record(Event::LeaseGranted(granted.ttl));
    Ok(answer)
}

/// Revokes a lease, which needs the write permission for its keys.
pub async fn revoke(caller: &Caller<impl Host>, request: LeaseRevokeRequest) -> Result<Answer> {
    caller.permit_any_user().await?;
    caller.admit(Write::Revoke(LeaseId(request.id))).await?;
    Ok(caller.propose_deferring(caller.next_id(), Command::LeaseRevoke, &request).await?.0)
}

/// The remaining TTL of a lease, from the leader; -1 if there is no such lease.
pub async fn time_to_live(
    caller: &Caller<impl Host>,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse> {
    let mut memory = Reservation::new(&caller.account);
    loop {
        let response = find_time_to_live(caller, request).await?;
        let bytes = caller.account.in_transit(response.encoded_len());
        if memory.try_cover(bytes).is_ok() {
            return Ok(response);
        }
        drop(response);
        memory.restart(bytes).await.map_err(|rejection| caller.reject(rejection))?;
    }
}

async fn find_time_to_live(
    caller: &Caller<impl Host>,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse> {
    if request.keys {
        caller.permit_lease(LeaseId(request.id), Kind::Read).await?;
    } else {
        caller.permit_any_user().await?;
    }
    let host = caller.host();
    crate::seal::admit(host).await?;
    let response = to_leader(host, async |leader| match leader {
        Leader::Local => match confirmed_time_to_live(
            host,
            Some(&caller.account),
            request,
            "beforeLookupWhenLeaseTimeToLive",
        )
        .await
        {
            Err(error) if error == error::LEADER_CHANGED => None,
            result => Some(result),
        },
        Leader::At(url) => {
            let body = LeaseInternalRequest { lease_time_to_live_request: Some(request) };
            let response = host.post(&url, &PeerRequest::new(Route::TimeToLive, &body)).await.ok()?;
            if response.is_lease_not_found() {
                return Some(Ok(not_found(request)));
            }
            response.decode::<LeaseInternalResponse>()?.lease_time_to_live_response.map(Ok)
        }
    })
    .await?;
    let view = caller.view()?;
    if view.state.auth.is_enabled() && !response.keys.is_empty() {
        // The leader may know of more keys than this member did.
        let who = caller.identity(&view).await?;
        response.keys.iter().try_for_each(|key| view.state.auth.permit(&who, Kind::Read, key, &[]))?;
    }
    Ok(LeaseTimeToLiveResponse { header: Some(caller.header().at(view.state.store.revision())), ..response })
}

/// Looks a lease up after a read index has confirmed the leadership. A deposed leader would miss new leases and
/// renewals.
async fn confirmed_time_to_live(
    host: &impl Host,
    account: Option<&Rc<Account>>,
    request: LeaseTimeToLiveRequest,
    fail_point: &'static str,
) -> Result<LeaseTimeToLiveResponse> {
    if host.leader() != Some(host.settings().id) {
        return Err(error::LEADER_CHANGED.into());
    }
    read::linearizable_view(host).await?;
    host.fail_point(fail_point).await;
    time_to_live_here(host, account, request).await
}

/// What this member's lessor says about a lease, without a header.
///
/// # Errors
/// This member does not lead.
pub async fn local_time_to_live(
    host: &impl Host,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse> {
    time_to_live_here(host, None, request).await
}

async fn time_to_live_here(
    host: &impl Host,
    account: Option<&Rc<Account>>,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse> {
    let id = LeaseId(request.id);
    let lifetime = host.with_lessor(|lessor| lessor.lifetime(id, host.now()));
    let Some(lifetime) = lifetime.map_err(|_| error::LEADER_CHANGED)? else { return Ok(not_found(request)) };
    let keys = if request.keys { attached_keys(host, account, id).await? } else { Some(Vec::new()) };
    let Some(keys) = keys else { return Ok(not_found(request)) };
    Ok(LeaseTimeToLiveResponse {
        header: None,
        id: id.0,
        ttl: lifetime.left,
        granted_ttl: lifetime.granted,
        keys,
    })
}

fn not_found(request: LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse {
    LeaseTimeToLiveResponse { id: request.id, ttl: -1, ..LeaseTimeToLiveResponse::default() }
}

/// The keys of a lease as applied here; `None` if there is no such lease.
pub(crate) async fn attached_keys(
    host: &impl Host,
    account: Option<&Rc<Account>>,
    id: LeaseId,
) -> Result<Option<Vec<Bytes>>> {
    let Some(answer) = read::lease_keys(host, id).await? else { return Ok(None) };
    if let Some(account) = account.filter(|_| answer.body.len() > mvcc::PIECE_BYTES) {
        account.count_keys(answer.body.len() / LEASED_KEY_BYTES);
        let _memory = Charge::new(account.clone(), answer.body.len() as u64);
        host.quick_turn(account).await;
    }
    Ok(Some(LeaseTimeToLiveResponse::decode(answer.body).map_err(Error::internal)?.keys))
}

/// Serves [`Route::TimeToLive`].
pub(crate) async fn serve_time_to_live(host: &impl Host, body: Bytes) -> PeerResponse {
    let Ok(LeaseInternalRequest { lease_time_to_live_request: Some(request) }) = Message::decode(body) else {
        return PeerResponse::malformed();
    };
    match confirmed_time_to_live(host, None, request, "beforeLookupWhenForwardLeaseTimeToLive").await {
        Ok(found) if found.ttl < 0 => PeerResponse::lease_not_found(),
        Ok(found) => {
            let found = LeaseTimeToLiveResponse { header: Some(ResponseHeader::default()), ..found };
            PeerResponse::ok(&LeaseInternalResponse { lease_time_to_live_response: Some(found) })
        }
        Err(error) => PeerResponse::text(500, &error.message),
    }
}

/// Lists all leases in order of expiry.
pub async fn leases(caller: &Caller<impl Host>, _: LeaseLeasesRequest) -> Result<LeaseLeasesResponse> {
    let leases = caller.with_lessor(lease::Lessor::lease_count);
    let _memory = caller.reserve(caller.account.in_transit(leases * LISTED_LEASE_BYTES)).await?;
    caller.account.count_keys(leases);
    let mut listed: Vec<(Instant, LeaseId)> = Vec::new();
    loop {
        let last = listed.last().map(|(_, id)| *id);
        let part = caller.with_lessor(|lessor| lessor.list(last, STEP_LEASES));
        let is_last = part.len() < STEP_LEASES;
        listed.extend(part);
        if is_last {
            break;
        }
        caller.turn(&caller.account).await;
    }
    // As in etcd, the RPC fails unless the caller may read the keys of every lease.
    if let Some(tenant) = caller.as_tenant().await? {
        for (number, (_, id)) in (1_usize..).zip(&listed) {
            tenant.permit_lease(caller.host(), *id, Kind::Read).await?;
            if number.is_multiple_of(STEP_LEASES) {
                caller.turn(&caller.account).await;
            }
        }
    }
    listed.sort_unstable();
    Ok(LeaseLeasesResponse {
        header: Some(caller.header().at(caller.view()?.state.store.revision())),
        leases: listed.into_iter().map(|(_, id)| LeaseStatus { id: id.0 }).collect(),
    })
}
