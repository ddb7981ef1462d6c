//! Lease: LeaseGrant, LeaseRevoke, LeaseKeepAlive, LeaseTimeToLive, LeaseLeases.

use crate::caller::Caller;
use crate::local::{Local, status};
use api::{Command, error};
use apply::{Access, Answer, LEASE_GRANT_COST};
use auth::Kind;
use grpc::{Frame, Replies, Requests, Status};
use lease::{Lifetime, Renewal};
use prost::Message;
use proto::etcdserverpb::{
    LeaseCheckpoint, LeaseCheckpointRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeRequest,
};
use proto::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use std::time::Duration;
use tokio::task::yield_now;
use tokio::time::timeout;
use types::LeaseId;

/// Leases listed before other requests of the thread have their turn.
const STEP_LEASES: usize = 1000;
/// Between two looks at a lease that has run out and is being revoked.
const REVOCATION_LOOK: Duration = Duration::from_millis(10);

pub(crate) async fn grant(request: LeaseGrantRequest, caller: Caller) -> Result<Frame, Status> {
    caller.check_quota(LEASE_GRANT_COST).await?;
    caller.permit_any_user().await?;
    let mut request = request;
    while request.id == 0 {
        request.id = (caller.member().next_id().0 & i64::MAX.cast_unsigned()).cast_signed();
    }
    let answer = caller.propose(Command::LeaseGrant, &request).await?;
    // Those that are granted through other members are counted there.
    let granted = LeaseGrantResponse::decode(answer.body.clone()).unwrap_or_default();
    caller.stats().lease_ttls.observe(u64::try_from(granted.ttl).unwrap_or(0));
    caller.respond(&answer)
}

pub(crate) async fn revoke(request: LeaseRevokeRequest, caller: Caller) -> Result<Frame, Status> {
    caller.permit_any_user().await?;
    let answer = caller.propose(Command::LeaseRevoke, &request).await?;
    caller.respond(&answer)
}

pub(crate) async fn time_to_live(request: LeaseTimeToLiveRequest, caller: Caller) -> Result<Frame, Status> {
    caller.permit_any_user().await?;
    if request.keys {
        caller.permit_lease(LeaseId(request.id), Kind::Read).await?;
    }
    let response = if caller.leads(&*caller.view()?) {
        // Whatever was acknowledged to anyone counts.
        caller.linearizable_view().await?;
        crate::fail_points::reach("beforeLookupWhenLeaseTimeToLive").await;
        lifetime(request, &caller).await?
    } else {
        ask_lifetime(request, &caller).await?
    };
    let view = caller.view()?;
    if view.state.auth.is_enabled() {
        // The leader may know of more than this member did.
        for key in &response.keys {
            let read = RangeRequest { key: key.clone(), ..RangeRequest::default() };
            caller.permit(&view, Access::Range(&read)).await?;
        }
    }
    let revision = view.state.store.revision();
    drop(view);
    caller.respond_with(revision, response.encoded_len(), |out| response.encode_raw(out))
}

/// How long a lease lives, from the leader.
async fn ask_lifetime(
    request: LeaseTimeToLiveRequest,
    local: &Local,
) -> Result<LeaseTimeToLiveResponse, Status> {
    let id = request.id;
    let question = LeaseInternalRequest { lease_time_to_live_request: Some(request) };
    let body = question.encode_to_vec().into();
    local
        .ask_leader("/leases/internal", body, |response| match response.status().as_u16() {
            200 => {
                let answer = LeaseInternalResponse::decode(response.body().clone()).ok()?;
                let found = answer.lease_time_to_live_response?;
                Some(Ok(LeaseTimeToLiveResponse { header: None, ..found }))
            }
            404 => Some(Ok(LeaseTimeToLiveResponse { id, ttl: -1, ..LeaseTimeToLiveResponse::default() })),
            _ => None,
        })
        .await
}

/// How long a lease lives, by this member, without a header.
///
/// # Errors
/// It does not lead any more.
pub async fn lifetime(
    request: LeaseTimeToLiveRequest,
    local: &Local,
) -> Result<LeaseTimeToLiveResponse, Status> {
    let lifetime = local.member().lifetime(request.id).map_err(|_| status(error::LEADER_CHANGED))?;
    let keys = match lifetime {
        Some(_) if request.keys => local.lease_keys(LeaseId(request.id)).await?,
        Some(_) => Some(Answer::default()),
        None => None,
    };
    // Unknown, or gone since: no error, but a time that no lease has.
    let (lifetime, keys) =
        lifetime.zip(keys).unwrap_or((Lifetime { granted: 0, left: -1 }, Answer::default()));
    let keys = LeaseTimeToLiveResponse::decode(keys.body).map(|found| found.keys).unwrap_or_default();
    let (ttl, granted_ttl) = (lifetime.left, lifetime.granted);
    Ok(LeaseTimeToLiveResponse { header: None, id: request.id, ttl, granted_ttl, keys })
}

pub(crate) async fn leases(_: LeaseLeasesRequest, caller: Caller) -> Result<LeaseLeasesResponse, Status> {
    let mut listed = Vec::new();
    loop {
        let last = listed.last().map(|(_, id)| *id);
        let part = caller.member().memory().lessor.list(last, STEP_LEASES);
        let is_last = part.len() < STEP_LEASES;
        listed.extend(part);
        if is_last {
            break;
        }
        yield_now().await;
    }
    // As in etcd: all or none.
    if caller.permit_administration().await.is_err() {
        caller.permit_any_user().await?;
        for (_, id) in &listed {
            caller.permit_lease(*id, Kind::Read).await?;
        }
    }
    // Those with the least time left first.
    listed.sort_unstable();
    Ok(LeaseLeasesResponse {
        header: Some(caller.header().at(caller.view()?.state.store.revision())),
        leases: listed.into_iter().map(|(_, id)| LeaseStatus { id: id.0 }).collect(),
    })
}

/// Answers each request of the stream in turn. Those that have arrived together are answered together.
pub(crate) async fn keep_alive(
    mut requests: Requests<LeaseKeepAliveRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    while let Some(LeaseKeepAliveRequest { id }) = requests.next().await? {
        caller.permit_lease(LeaseId(id), Kind::Write).await?;
        // As in etcd of before the renewal.
        let revision = caller.view()?.state.store.revision();
        let ttl = match renew(id, &caller).await {
            // Boxed, because streams to the leader never need it.
            Err(_) if !caller.leads(&*caller.view()?) => Box::pin(ask_renewal(id, &caller)).await?,
            renewed => renewed?,
        };
        let header = Some(caller.header().at(revision));
        replies.send(LeaseKeepAliveResponse { header, id, ttl })?;
        // A client that takes no answers is read no further.
        replies.ready().await;
    }
    Ok(())
}

/// Has the leader begin the time of a lease anew, as [`renew`].
async fn ask_renewal(id: i64, local: &Local) -> Result<i64, Status> {
    let body = LeaseKeepAliveRequest { id }.encode_to_vec().into();
    local
        .ask_leader("/leases", body, |response| match response.status().as_u16() {
            200 => Some(Ok(LeaseKeepAliveResponse::decode(response.body().clone()).ok()?.ttl)),
            404 => Some(Ok(0)),
            _ => None,
        })
        .await
}

/// Begins the time of a lease anew; returns its time to live in seconds, 0 if it is gone.
///
/// # Errors
/// This member does not lead, or nobody confirms it.
pub async fn renew(id: i64, local: &Local) -> Result<i64, Status> {
    crate::fail_points::reach("beforeCheckpointInLeaseRenew").await;
    let mut has_asked = false;
    loop {
        match local.member().renew(id, has_asked) {
            Renewal::Renewed { ttl } => {
                local.stats().lease_renewals.add(1);
                return Ok(ttl);
            }
            Renewal::Unknown if has_asked => return Ok(0),
            Renewal::Ended => tokio::time::sleep(REVOCATION_LOOK).await,
            Renewal::Checkpointed => {
                let checkpoints = vec![LeaseCheckpoint { id, remaining_ttl: 0 }];
                local.propose_own(Command::LeaseCheckpoint, &LeaseCheckpointRequest { checkpoints }).await?;
            }
            Renewal::NotPrimary if has_asked || !local.leads(&*local.view()?) => {
                return Err(status(error::NOT_PRIMARY));
            }
            Renewal::Unknown | Renewal::NotPrimary => {
                // A round that a majority answers shows that this member leads, and brings what is committed and not applied
                // yet, such as the grant. Without one in this time another member leads, and the client may still reach
                // that before its lease ends.
                let patience = 2 * local.member().limits.election_timeout;
                match timeout(patience, local.confirmed_view()).await {
                    Ok(confirmed) => drop(confirmed?),
                    Err(_) => return Err(status(error::NOT_PRIMARY)),
                }
                has_asked = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::{Harness, REQUEST_TIMEOUT};
    use grpc::Response;
    use proto::etcdserverpb::PutRequest;

    async fn granted(harness: &mut Harness, id: i64, ttl: i64) -> LeaseGrantResponse {
        let caller = harness.caller.clone();
        let frame = harness.run(grant(LeaseGrantRequest { id, ttl }, caller)).await.unwrap();
        LeaseGrantResponse::decode(frame.message()).unwrap()
    }

    async fn lifetime(harness: &mut Harness, id: i64, keys: bool) -> LeaseTimeToLiveResponse {
        let caller = harness.caller.clone();
        let frame = harness.run(time_to_live(LeaseTimeToLiveRequest { id, keys }, caller)).await.unwrap();
        LeaseTimeToLiveResponse::decode(frame.message()).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_without_an_id_gets_a_positive_one_and_at_least_the_smallest_ttl() {
        let mut harness = Harness::new(0);
        let (first, second) = (granted(&mut harness, 0, -5).await, granted(&mut harness, 0, 100).await);
        assert!(0 < first.id && first.id < second.id);
        assert_eq!((first.ttl, second.ttl), (2, 100));
    }

    #[tokio::test(start_paused = true)]
    async fn time_to_live_tells_keys_and_what_is_left() {
        let mut harness = Harness::new(0);
        granted(&mut harness, 7, 100).await;
        for key in ["b", "a"] {
            let request = PutRequest { key: key.into(), lease: 7, ..PutRequest::default() };
            let caller = harness.caller.clone();
            harness.run(crate::kv::put(request, caller)).await.unwrap();
        }
        tokio::time::advance(Duration::from_millis(1500)).await;
        let found = lifetime(&mut harness, 7, true).await;
        assert_eq!((found.id, found.ttl, found.granted_ttl), (7, 98, 100));
        assert_eq!((found.keys, found.header.unwrap().revision), (vec!["a".into(), "b".into()], 3));
        assert!(lifetime(&mut harness, 7, false).await.keys.is_empty());
        let unknown = lifetime(&mut harness, 8, true).await;
        assert_eq!((unknown.id, unknown.ttl, unknown.granted_ttl), (8, -1, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn leases_are_listed_by_the_time_left() {
        let mut harness = Harness::new(0);
        for (id, ttl) in [(1, 500), (2, 5), (-3, 50)] {
            granted(&mut harness, id, ttl).await;
        }
        let caller = harness.caller.clone();
        let listed = harness.run(leases(LeaseLeasesRequest {}, caller)).await.unwrap();
        assert_eq!(listed.leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), [2, -3, 1]);
        assert!(listed.into_frame().is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_of_a_lease_that_has_run_out_waits_until_it_is_gone() {
        let mut harness = Harness::new(0);
        granted(&mut harness, 7, 5).await;
        let caller = harness.caller.clone();
        tokio::time::advance(Duration::from_secs(4)).await;
        assert_eq!(renew(7, &caller).await.unwrap(), 5);
        tokio::time::advance(Duration::from_secs(5)).await;
        // The member has not looked yet.
        let mut renewal = std::pin::pin!(renew(7, &caller));
        assert!(timeout(Duration::from_secs(60), &mut renewal).await.is_err());
        harness.wake();
        assert_eq!(harness.go_on(&mut renewal).await.unwrap(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_nobody_confirms_soon_sends_renewals_elsewhere() {
        let mut harness = Harness::new(0);
        granted(&mut harness, 7, 20).await;
        let local = harness.caller.clone();
        tokio::time::advance(Duration::from_secs(1)).await;
        local.member().memory().lessor.confirm(0);
        // The member's thread does nothing, as if its disk hung.
        let refused = timeout(REQUEST_TIMEOUT / 2, renew(7, &local)).await.expect("it is refused in time");
        assert_eq!(refused.unwrap_err().message, error::NOT_PRIMARY.text);
    }
}
