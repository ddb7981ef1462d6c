//! What a v2 entry is about: a key, or the cluster.

use crate::entry::{Payload, decode_payload};
use membership::V2Request;
use proto::raftpb::Entry;
use proto::v2pb;

/// The method of an entry whose value replaces every store that no client has written to. Only oxetcd applies it.
pub const ALIGN: &str = "ALIGN";

/// What `request` changes about the cluster; `None` if it is for the store alone.
///
/// # Errors
/// It is malformed.
pub(crate) fn cluster_change(request: &v2pb::Request) -> Result<Option<V2Request>, String> {
    let v2pb::Request { method, path, val, .. } = request;
    let change = (is_write(request) && !writes_key(request)).then(|| V2Request::parse(method, path, val));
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
