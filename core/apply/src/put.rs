//! What a put does alone and in a transaction alike.

use crate::answer::put_bytes;
use bytes::Bytes;
use mvcc::Put;
use proto::etcdserverpb::PutRequest;

/// Converts a request into a put of the MVCC store.
pub(crate) fn to_put(request: PutRequest) -> Put {
    Put {
        key: request.key,
        value: request.value,
        lease: request.lease,
        keeps_value: request.ignore_value,
        keeps_lease: request.ignore_lease,
        wants_previous: request.prev_kv,
    }
}

/// The fields of a `PutResponse` after the header.
pub(crate) fn put_body(previous: Option<&Bytes>, out: &mut Vec<u8>) {
    if let Some(previous) = previous {
        put_bytes(2, previous, out);
    }
}
