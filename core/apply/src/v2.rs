//! Requests of the v2 API, which etcd up to 3.5 logs. oxetcd has no v2 store.

use crate::entry::{Payload, decode_payload};
use membership::V2Request;
use proto::raftpb::Entry;
use proto::v2pb;

/// What `request` changes about the cluster. `None` if it writes nothing: `QGET` (quorum reads and `/health`), `SYNC` (the
/// leader's clock, for TTLs) and methods that Go does not know either.
///
/// # Errors
/// It is malformed, or writes a v2 key. Skipping that would lose an acknowledged write at the next snapshot; a member that
/// stops keeps it in its WAL.
pub(crate) fn cluster_change(request: &v2pb::Request) -> Result<Option<V2Request>, String> {
    let v2pb::Request { method, path, val, .. } = request;
    if writes_key(request) {
        return Err(format!(
            "{method} {path:?} writes to the v2 store, which oxetcd does not have; run Go etcd on this data directory \
             again, move the clients to the v3 API and turn --enable-v2 off on all members"
        ));
    }
    let change = is_write(request).then(|| V2Request::parse(method, path, val));
    change.transpose().map_err(|error| error.to_string())
}

/// Whether `entry` writes a key of the v2 store.
pub fn writes_v2_key(entry: &Entry) -> bool {
    matches!(decode_payload(entry), Ok(Payload::V2(request)) if writes_key(&request))
}

fn is_write(request: &v2pb::Request) -> bool {
    ["PUT", "POST", "DELETE"].contains(&request.method.as_str())
}

/// Members and the cluster version are stored under `/0`.
fn writes_key(request: &v2pb::Request) -> bool {
    is_write(request) && !request.path.starts_with("/0/")
}
