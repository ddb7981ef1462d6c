//! Validation of a `WatchCreateRequest`, and the `cancel_reason` texts for rejecting one.
//!
//! A rejection does not end the stream. It is a response with a `cancel_reason`, which may be a gRPC error as Go prints
//! it.

use crate::api::error::COMPACTED;
use bytes::Bytes;
use mvcc::KeyRange;
use mvcc::watch::{Refused, Spec, Wants};
use proto::etcdserverpb::WatchCreateRequest;
use proto::etcdserverpb::watch_create_request::FilterType;
use std::fmt;

/// The key range of `request`. An empty key means a single zero byte.
///
/// # Errors
/// The `cancel_reason` for a negative start revision.
pub fn range(request: &WatchCreateRequest) -> Result<KeyRange, String> {
    if request.start_revision < 0 {
        return Err(COMPACTED.text.to_owned());
    }
    let key = if request.key.is_empty() { Bytes::from_static(b"\0") } else { request.key.clone() };
    Ok(KeyRange::new(&key, &request.range_end))
}

/// The watcher of `range` that `request` asks for.
///
/// # Errors
/// The `cancel_reason` for an empty range.
pub(crate) fn spec(request: &WatchCreateRequest, range: KeyRange) -> Result<Spec, String> {
    if range.is_empty() {
        return Err("mvcc: watcher range is empty".to_owned());
    }
    let has = |filter: FilterType| request.filters.contains(&(filter as i32));
    Ok(Spec {
        watch_id: request.watch_id,
        range,
        start_revision: request.start_revision,
        wants: Wants {
            no_puts: has(FilterType::Noput),
            no_deletes: has(FilterType::Nodelete),
            previous: request.prev_kv,
        },
        takes_fragments: request.fragment,
        wants_progress: request.progress_notify,
    })
}

/// The `cancel_reason` for a watcher that the hub has rejected.
pub(crate) fn refused(refused: Refused) -> String {
    match refused {
        Refused::DuplicateId => "mvcc: duplicate watch ID provided on the WatchStream".to_owned(),
    }
}

/// Formats a gRPC error as Go does, for a `cancel_reason`. The `Debug` output of `code` must be its name.
pub(crate) fn denied(code: impl fmt::Debug, text: &str) -> String {
    format!("rpc error: code = {code:?} desc = {text}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_worded_as_clients_know_them() {
        let request = |key: &'static str, range_end: &'static str, start_revision| WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision,
            ..WatchCreateRequest::default()
        };
        assert_eq!(range(&request("a", "", -1)).unwrap_err(), COMPACTED.text);
        let empty = request("b", "a", 0);
        assert_eq!(spec(&empty, range(&empty).unwrap()).unwrap_err(), "mvcc: watcher range is empty");
        assert_eq!(range(&request("", "", 0)).unwrap(), KeyRange::Single("\0".into()));
        assert_eq!(range(&request("", "\0", 0)).unwrap(), KeyRange::From("\0".into()));
        let denial =
            "rpc error: code = OutOfRange desc = etcdserver: mvcc: required revision has been compacted";
        assert_eq!(denied(COMPACTED.code, COMPACTED.text), denial);
    }
}
