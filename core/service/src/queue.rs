//! The queue under Lock and Election: each waiter has a key under one name, and the oldest key wins.
//!
//! As in etcd these services are clients of KV and Lease inside the server, and report every error as UNKNOWN.

use crate::api::TxnMessage;
use crate::{Caller, Error, Host, Result, kv, lease};
use apply::Answer;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, LeaseGrantResponse, RangeRequest,
    RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
};
use proto::mvccpb::KeyValue;
use types::Code;

/// The TTL in seconds of the lease for a caller that supplies none. The server does not renew it.
const LEASE_TTL: i64 = 60;

/// The key prefix of the queue called `name`.
pub fn prefix_of(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// Asks for the oldest key that begins with `prefix`, which ends with a slash.
pub fn oldest(prefix: &Bytes) -> RangeRequest {
    RangeRequest {
        key: prefix.clone(),
        range_end: prefix_end(prefix),
        limit: 1,
        sort_target: SortTarget::Create as i32,
        sort_order: SortOrder::Ascend as i32,
        ..RangeRequest::default()
    }
}

/// The range end of `prefix`, which ends with a slash.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let name = prefix.strip_suffix(b"/").unwrap_or(prefix);
    [name, &[b'/' + 1]].concat().into()
}

/// A compare that holds if the key's create revision is `revision`. 0 means that the key does not exist.
pub(crate) fn create_revision_is(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Create as i32,
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}

pub(crate) fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// A linearizable range, decoded.
pub async fn range(caller: &Caller<impl Host>, request: RangeRequest) -> Result<RangeResponse> {
    let kv::FoundRange { revision, answer, .. } = kv::find_whole(caller, &request).await?;
    let mut body = Vec::with_capacity(answer.encoded_len());
    answer.encode_body(&mut body);
    Ok(RangeResponse { header: Some(caller.header().at(revision)), ..decode(&body)? })
}

pub(crate) async fn txn(caller: &Caller<impl Host>, request: TxnRequest) -> Result<TxnResponse> {
    txn_response(caller, kv::txn(caller, &TxnMessage::from(request)).await?)
}

pub(crate) fn txn_response(caller: &Caller<impl Host>, answer: Answer) -> Result<TxnResponse> {
    Ok(TxnResponse { header: Some(caller.header().at(answer.revision)), ..decode(&answer.body)? })
}

pub(crate) async fn delete(caller: &Caller<impl Host>, key: Bytes) -> Result<DeleteRangeResponse> {
    let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
    let answer = kv::delete_range(caller, &request).await?;
    Ok(DeleteRangeResponse { header: Some(caller.header().at(answer.revision)), ..decode(&answer.body)? })
}

/// Replaces the code of `error` with UNKNOWN, as etcd's Lock and Election services do for all but an expired deadline.
pub(crate) fn plain(error: Error) -> Error {
    if error.code == Code::DeadlineExceeded { error } else { Error { code: Code::Unknown, ..error } }
}

/// The oldest KV under `prefix`, with the response header.
pub(crate) async fn first(
    caller: &Caller<impl Host>,
    prefix: &Bytes,
) -> Result<(Option<ResponseHeader>, Option<KeyValue>)> {
    let RangeResponse { header, kvs, .. } = range(caller, oldest(prefix)).await?;
    Ok((header, kvs.into_iter().next()))
}

/// Grants a lease for a caller that brings none.
pub(crate) async fn new_lease(caller: &Caller<impl Host>) -> Result<i64> {
    let request = LeaseGrantRequest { ttl: LEASE_TTL, id: 0 };
    let response: LeaseGrantResponse = decode(&lease::grant(caller, request).await?.body)?;
    Ok(response.id)
}

fn decode<M: Message + Default>(message: &[u8]) -> Result<M> {
    M::decode(message).map_err(Error::internal)
}
