//! The queue under Lock and Election: each waiter has a key under one name, and the oldest key wins.
//!
//! As in etcd these services are clients of KV and Lease inside the server, and report every error as UNKNOWN.

use crate::{Caller, Error, Host, Result, kv, lease};
use api::{Code, TxnMessage};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, LeaseGrantResponse, PutRequest,
    RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
};
use proto::mvccpb::KeyValue;

/// Seconds that a place lasts whose caller brings no lease; nobody renews it.
const LEASE_TTL: i64 = 60;

/// A place in the queue. Dropping it gives it up, unless it is kept.
pub(crate) struct Place<H: Host> {
    caller: Caller<H>,
    prefix: Bytes,
    /// Its key: the name, a slash, and the lease in hexadecimal.
    pub key: Bytes,
    /// Its lease.
    pub lease: i64,
    /// The revision that made the key.
    pub revision: i64,
    /// Of the answer that made or found it.
    pub header: Option<ResponseHeader>,
    /// What the key holds.
    pub value: Bytes,
    /// Nobody was older.
    pub is_first: bool,
    is_kept: bool,
}

impl<H: Host> Place<H> {
    /// Takes a place under `name` for `lease` (0: a new one), or finds the one that this lease has.
    ///
    /// # Errors
    /// Those of a put.
    pub async fn take(caller: &Caller<H>, name: &[u8], lease: i64, value: Bytes) -> Result<Self> {
        let lease = if lease == 0 { new_lease(caller).await? } else { lease };
        let prefix = prefix_of(name);
        let key = Bytes::from([&prefix[..], hex(lease).as_bytes()].concat());
        let put = PutRequest { key: key.clone(), value: value.clone(), lease, ..PutRequest::default() };
        let get = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let response = txn(
            caller,
            TxnRequest {
                compare: vec![is_of(&key, 0)],
                success: vec![op(Request::RequestPut(put)), op(Request::RequestRange(oldest(&prefix)))],
                failure: vec![op(Request::RequestRange(get)), op(Request::RequestRange(oldest(&prefix)))],
            },
        );
        let TxnResponse { header, succeeded, responses } = response.await?;
        let mut pairs = responses.into_iter().map(|response| match response.response {
            Some(Response::ResponseRange(range)) => range.kvs.into_iter().next(),
            _ => None,
        });
        let (own, first) = (pairs.next().flatten(), pairs.next().flatten());
        let own = own.filter(|_| !succeeded);
        let revision =
            own.as_ref().map_or(header.map_or(0, |header| header.revision), |own| own.create_revision);
        Ok(Self {
            caller: caller.clone(),
            prefix,
            key,
            lease,
            revision,
            header,
            value: own.map_or(value, |own| own.value),
            is_first: first.is_none_or(|first| first.create_revision == revision),
            is_kept: false,
        })
    }

    /// Waits until nobody older is there.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn wait_for_turn(&self) -> Result<()> {
        loop {
            let before = RangeRequest {
                sort_order: SortOrder::Descend as i32,
                max_create_revision: self.revision - 1,
                ..oldest(&self.prefix)
            };
            let RangeResponse { header, kvs, .. } = range(&self.caller, before).await?;
            let Some(before) = kvs.into_iter().next() else { return Ok(()) };
            self.caller.deletion(before.key, header.map_or(0, |header| header.revision)).await?;
        }
    }

    /// The place stays when this is dropped.
    pub fn keep(mut self) {
        self.is_kept = true;
    }
}

impl<H: Host> Drop for Place<H> {
    fn drop(&mut self) {
        if self.is_kept {
            return;
        }
        let (caller, key) = (self.caller.clone(), self.key.clone());
        self.caller.spawn(async move {
            // As in etcd: if this fails, the key stays until its lease ends.
            let _ = delete(&caller, key).await;
        });
    }
}

/// Where the keys under `name` begin.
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

/// Holds if the key was made at `revision`; at 0, if it is not there.
pub(crate) fn is_of(key: &Bytes, revision: i64) -> Compare {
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
    let answer = kv::txn(caller, &TxnMessage::from(request)).await?;
    Ok(TxnResponse { header: Some(caller.header().at(answer.revision)), ..decode(&answer.body)? })
}

pub(crate) async fn delete(caller: &Caller<impl Host>, key: Bytes) -> Result<DeleteRangeResponse> {
    let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
    let answer = kv::delete_range(caller, &request).await?;
    Ok(DeleteRangeResponse { header: Some(caller.header().at(answer.revision)), ..decode(&answer.body)? })
}

/// `error` as these services let it out.
pub fn plain(error: Error) -> Error {
    Error { code: Code::Unknown, ..error }
}

/// The oldest pair under `prefix`, with the header of the answer.
pub async fn first(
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

/// A lease as Go prints it in hexadecimal: a sign, and no leading zeros.
fn hex(lease: i64) -> String {
    let sign = if lease < 0 { "-" } else { "" };
    format!("{sign}{:x}", lease.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_those_of_other_clients() {
        assert_eq!(hex(0x4d), "4d");
        assert_eq!(hex(-0x4d), "-4d");
        assert_eq!(hex(i64::MIN), "-8000000000000000");
        assert_eq!(prefix_end(&prefix_of(b"a/b")), "a/b0");
    }
}
