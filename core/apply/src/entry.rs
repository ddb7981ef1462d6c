//! Decodes the payload of a Raft entry. Source: `docs/internals/formats/raft-entries.md 2`.

use crate::flat_txn::FlatTxn;
use crate::nested::decode_raft_request;
use crate::{auth, auth_request, lenient};
use bytes::Bytes;
use membership::{Change, Cluster, Rejection, Write};
use prost::Message;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType};
use proto::v2pb;

/// A decoded payload.
#[derive(Clone, Debug)]
pub enum Payload {
    /// A leader's first entry, or a rejected configuration change.
    Empty,
    /// A v3 request.
    Request(Box<InternalRaftRequest>),
    /// A v2 request. etcd 3.4 and 3.5 also use these for member attributes and the cluster version.
    V2(Box<v2pb::Request>),
    /// A configuration change.
    ConfChange(Box<ConfChange>),
}

/// Decodes the payload of `entry` for inspection. Invalid UTF-8 in strings is replaced, and transactions are cut off at
/// [`crate::TXN_LEVELS_MAX`] levels; [`crate::Applier::apply`] loses neither.
///
/// # Errors
/// A description of the problem, if the payload is malformed or of an unknown type.
pub fn decode_payload(entry: &Entry) -> Result<Payload, String> {
    decode(entry, |data| {
        let (request, txn) = lenient::request(data, String::from_utf8_lossy)?;
        Some(InternalRaftRequest { txn: txn.map(FlatTxn::into_request), ..request })
    })
}

/// The membership change in `entry`, if it has a valid one. Other entries are not decoded.
pub fn change_of(entry: &Entry) -> Option<Change> {
    let data = entry.data.clone().filter(|_| entry.r#type() == EntryType::EntryConfChange)?;
    Change::from_conf_change(&ConfChange::decode(data).ok()?).ok()
}

/// As [`Cluster::apply`], but keeps the last voter. Two removals that each passed the check before their proposal can
/// leave none; Go etcd panics then.
pub(crate) fn apply_change(
    cluster: &mut Cluster,
    change: Change,
    max_learners: usize,
) -> Result<Vec<Write>, Rejection> {
    match change {
        Change::Remove(id) if cluster.voter_set().is_sole(id) => Err(Rejection::IdNotFound),
        _ => cluster.apply(change, max_learners),
    }
}

/// Decodes the payload of `entry` without loss: names are in the form of [`auth::name`], and a transaction may come
/// separately instead of inside the request.
pub(crate) fn decode_for_apply(entry: &Entry) -> Result<(Payload, Option<FlatTxn>), String> {
    let mut flat = None;
    let mut exactly = |data| {
        let request;
        (request, flat) = lenient::request(data, auth::name::from_bytes)?;
        Some(request)
    };
    let mut payload = decode(entry, &mut exactly)?;
    if let Payload::Request(request) = &mut payload
        && may_need_escapes(request)
        && let Some(exact) = entry.data.clone().and_then(exactly)
    {
        **request = exact;
    }
    Ok((payload, flat))
}

fn may_need_escapes(request: &InternalRaftRequest) -> bool {
    request.header.as_ref().is_some_and(|header| !auth::name::is_plain(&header.username))
        || request.put.is_none() && (request.authenticate.is_some() || auth_request::changes(request))
}

/// `fallback` is for requests that prost rejects.
fn decode(
    entry: &Entry,
    fallback: impl FnOnce(Bytes) -> Option<InternalRaftRequest>,
) -> Result<Payload, String> {
    let data = entry.data.clone().unwrap_or_default();
    match EntryType::try_from(entry.r#type) {
        Ok(EntryType::EntryNormal) if data.is_empty() => Ok(Payload::Empty),
        Ok(EntryType::EntryNormal) => decode_request(data, fallback),
        Ok(EntryType::EntryConfChange) => decode_change(data),
        Ok(EntryType::EntryConfChangeV2) => Err("a ConfChangeV2, which is not supported".into()),
        Err(_) => Err(format!("unknown entry type {}", entry.r#type)),
    }
}

fn decode_change(data: Bytes) -> Result<Payload, String> {
    let change =
        ConfChange::decode(data).map_err(|error| format!("malformed configuration change: {error}"))?;
    match ConfChangeType::try_from(change.r#type) {
        Ok(_) => Ok(Payload::ConfChange(Box::new(change))),
        Err(_) => Err(format!("configuration change of unknown kind {}", change.r#type)),
    }
}

fn decode_request(
    data: Bytes,
    fallback: impl FnOnce(Bytes) -> Option<InternalRaftRequest>,
) -> Result<Payload, String> {
    match decode_raft_request(data.clone()) {
        Ok(mut request) if request.v2.is_empty() => {
            // As in etcd, a range takes precedence. The no-op has both.
            if request.range.is_some() {
                request.txn = None;
            }
            Ok(Payload::Request(Box::new(request)))
        }
        Ok(request) => decode_v2(request.v2).ok_or_else(|| "malformed v2 request".into()),
        // A v2 request has a bool where a v3 request has a message, so it never decodes as one.
        Err(error) => fallback(data.clone())
            .map(|request| Payload::Request(Box::new(request)))
            .or_else(|| decode_v2(data))
            .ok_or_else(|| format!("malformed request: {error}")),
    }
}

fn decode_v2(data: Bytes) -> Option<Payload> {
    // The store decodes it again: what fails there must fail here, where boot inspects the WAL.
    v2api::v2store::Request::decode(data.clone()).ok()?;
    let request = v2pb::Request::decode(data.clone()).ok().or_else(|| lenient::v2_request(data))?;
    // Without a method it is a corrupt v3 request, which must not be skipped.
    (!request.method.is_empty()).then(|| Payload::V2(Box::new(request)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_v2_request_that_the_store_cannot_decode_is_malformed() {
        let valid = v2api::v2store::Request::new("PUT", b"/1/\xff").encode_to_vec();
        assert!(decode_v2(valid.clone().into()).is_some());
        // Field 0, and field 7 with the wrong wire type.
        for tail in [[0, 0], [0x3a, 0]] {
            assert!(decode_v2([&valid[..], &tail].concat().into()).is_none());
        }
    }

    #[test]
    fn a_configuration_change_of_an_unknown_kind_is_refused() {
        let entry = |kind: i32| {
            let change = ConfChange { r#type: kind, node_id: 7, ..ConfChange::default() };
            let (r#type, data) = (EntryType::EntryConfChange.into(), Some(change.encode_to_vec().into()));
            Entry { r#type, data, term: 1, index: 1 }
        };
        assert!(matches!(decode_payload(&entry(3)), Ok(Payload::ConfChange(_))));
        assert_eq!(decode_payload(&entry(5)).unwrap_err(), "configuration change of unknown kind 5");
    }
}
