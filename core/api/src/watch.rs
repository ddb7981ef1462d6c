//! What a request for a watcher stands for, and the words in which one is refused.
//!
//! A refusal does not end the stream: it is a message with a reason, and some reasons are errors as Go prints them.

use crate::error::COMPACTED;
use bytes::Bytes;
use mvcc::KeyRange;
use proto::etcdserverpb::WatchCreateRequest;
use proto::etcdserverpb::watch_create_request::FilterType;
use std::fmt;
use watch::{Refused, Spec, Wants};

/// The keys that `request` names. The one empty key stands for a zero byte.
///
/// # Errors
/// The reason of the refusal: it starts before all history.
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
/// The reason of the refusal: no key can be in the range.
pub fn spec(request: &WatchCreateRequest, range: KeyRange) -> Result<Spec, String> {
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

/// The reason for a refusal by the hub.
pub fn refused(refused: Refused) -> String {
    match refused {
        Refused::DuplicateId => "mvcc: duplicate watch ID provided on the WatchStream".to_owned(),
    }
}

/// The reason for a refusal with an error, as Go prints it; `code` must print its name.
pub fn denied(code: impl fmt::Debug, text: &str) -> String {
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
