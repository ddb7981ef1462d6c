//! Election: the client with the oldest key under a name leads, and the key's value is what it proclaims.

use crate::place::QueuedKey;
use crate::queue::{create_revision_is, first, new_lease, op, plain, prefix_of, txn};
use crate::{Caller, Error, Host, Result};
use apply::Access;
use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, TxnResponse};
use proto::mvccpb::KeyValue;
use proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use types::Code;

/// Waits until the caller leads. Dropping the future leaves the queue.
pub async fn campaign(caller: &Caller<impl Host>, request: CampaignRequest) -> Result<CampaignResponse> {
    let CampaignRequest { name, lease, value } = request;
    loop {
        let mut place = QueuedKey::take(caller, &name, lease, value.clone()).await.map_err(plain)?;
        let leader =
            LeaderKey { name: name.clone(), key: place.key(), rev: place.revision, lease: place.lease };
        if place.value != value {
            put(caller, &leader, value.clone()).await?;
        }
        // If the caller's key was deleted during the wait, it queues again. etcd elects both it and the next candidate
        // (docs/compat.md).
        if place.is_first || place.wait_for_turn(caller).await.map_err(plain)?.is_some() {
            let header = place.header;
            place.keep();
            return Ok(CampaignResponse { header, leader: Some(leader) });
        }
    }
}

/// Changes the leader's value without an election.
pub async fn proclaim(caller: &Caller<impl Host>, request: ProclaimRequest) -> Result<ProclaimResponse> {
    let leader = request.leader.ok_or_else(no_leader_field)?;
    Ok(ProclaimResponse { header: put(caller, &leader, request.value).await?.header })
}

/// Gives up the leadership.
pub async fn resign(caller: &Caller<impl Host>, request: ResignRequest) -> Result<ResignResponse> {
    let leader = request.leader.ok_or_else(no_leader_field)?;
    let delete = DeleteRangeRequest { key: leader.key.clone(), ..DeleteRangeRequest::default() };
    let response = guarded(caller, &leader, Request::RequestDeleteRange(delete)).await?;
    // Resigning succeeds even if the caller no longer leads.
    Ok(ResignResponse { header: response.header })
}

/// The leader's key and value.
pub async fn leader(caller: &Caller<impl Host>, request: LeaderRequest) -> Result<LeaderResponse> {
    match first(caller, &prefix_of(&request.name)).await.map_err(plain)? {
        (header, kv @ Some(_)) => Ok(LeaderResponse { header, kv }),
        _ => Err(Error::new(Code::Unknown, "election: no leader")),
    }
}

/// Checks that an observer may still read a proclamation.
pub(crate) async fn permit_read(caller: &Caller<impl Host>, kv: &KeyValue) -> Result<()> {
    let read = RangeRequest { key: kv.key.clone(), ..RangeRequest::default() };
    caller.permit(&*caller.view()?, Access::Range(&read)).await.map_err(plain)
}

/// Puts the leader's value, if it still leads.
async fn put(caller: &Caller<impl Host>, leader: &LeaderKey, value: Bytes) -> Result<TxnResponse> {
    // Without a lease the key would never expire, and would block every other candidate.
    let lease = if leader.lease == 0 { new_lease(caller).await? } else { leader.lease };
    let put = PutRequest { key: leader.key.clone(), value, lease, ..PutRequest::default() };
    let response = guarded(caller, leader, Request::RequestPut(put)).await?;
    if response.succeeded { Ok(response) } else { Err(Error::new(Code::Unknown, "election: not leader")) }
}

/// Runs `request` only if the leader's key still has its original create revision.
async fn guarded(caller: &Caller<impl Host>, leader: &LeaderKey, request: Request) -> Result<TxnResponse> {
    let request = TxnRequest {
        compare: vec![create_revision_is(&leader.key, leader.rev)],
        success: vec![op(request)],
        failure: Vec::new(),
    };
    txn(caller, request).await.map_err(plain)
}

fn no_leader_field() -> Error {
    Error::new(Code::Unknown, "\"leader\" field must be provided")
}
