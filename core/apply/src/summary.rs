//! Requests as text for the server log: keys, names and sizes, but never a value, password or token.

use crate::counts::RequestKind;
use crate::entry::{Payload, decode_payload};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestOp, TxnRequest};
use proto::raftpb::Entry;

/// Longer keys and names are cut.
const SHOWN_BYTES_MAX: usize = 256;
/// Compares, and operations of each branch, that are shown of a transaction.
const SHOWN_OPS_MAX: usize = 4;

/// The request in `entry`, in the style of etcd's `request` log field; a few kilobytes at most.
pub fn summarize(entry: &Entry) -> String {
    match decode_payload(entry) {
        Ok(Payload::Request(request)) => {
            let header = request.header.clone().unwrap_or_default();
            format!("header:<ID:{} {}> {}", header.id, text("username", &header.username), body(&request))
        }
        _ => format!("entry:<index:{} >", entry.index),
    }
}

/// The keys of a range, in the same style.
pub fn summarize_range(key: &[u8], range_end: &[u8]) -> String {
    text("key", key) + &text("range_end", range_end)
}

fn body(request: &InternalRaftRequest) -> String {
    let fields = if let Some(request) = &request.put {
        put(request)
    } else if let Some(request) = &request.txn {
        summarize_txn(request)
    } else if let Some(delete) = &request.delete_range {
        summarize_range(&delete.key, &delete.range_end)
    } else if let Some(compaction) = &request.compaction {
        format!("revision:{} ", compaction.revision)
    } else if let Some(grant) = &request.lease_grant {
        format!("ttl:{}-second id:{:016x}", grant.ttl, grant.id)
    } else if let Some(revoke) = &request.lease_revoke {
        format!("id:{:016x}", revoke.id)
    } else {
        auth_subject(request).map(|name| text("name", name)).unwrap_or_default()
    };
    format!("{}:<{fields}>", RequestKind::of(request).field_name())
}

/// The user or role that an auth request is about.
fn auth_subject(request: &InternalRaftRequest) -> Option<&String> {
    let names = [
        request.authenticate.as_ref().map(|it| &it.name),
        request.auth_user_add.as_ref().map(|it| &it.name),
        request.auth_user_delete.as_ref().map(|it| &it.name),
        request.auth_user_change_password.as_ref().map(|it| &it.name),
        request.auth_user_grant_role.as_ref().map(|it| &it.user),
        request.auth_user_revoke_role.as_ref().map(|it| &it.name),
        request.auth_role_add.as_ref().map(|it| &it.name),
        request.auth_role_delete.as_ref().map(|it| &it.role),
        request.auth_role_grant_permission.as_ref().map(|it| &it.name),
        request.auth_role_revoke_permission.as_ref().map(|it| &it.role),
    ];
    names.into_iter().flatten().next()
}

fn put(put: &PutRequest) -> String {
    let lease = if put.lease == 0 { String::new() } else { format!("lease:{} ", put.lease) };
    format!("{}value_size:{} {lease}", text("key", &put.key), put.value.len())
}

/// A transaction, in the same style.
pub fn summarize_txn(txn: &TxnRequest) -> String {
    let compares =
        list(&txn.compare, |it| format!("target:{} {}", it.target().as_str_name(), text("key", &it.key)));
    let (success, failure) = (list(&txn.success, operation), list(&txn.failure, operation));
    format!("compare:<{compares}> success:<{success}> failure:<{failure}>")
}

fn operation(operation: &RequestOp) -> String {
    match &operation.request {
        Some(Request::RequestPut(it)) => format!("request_put:<{}>", put(it)),
        Some(Request::RequestRange(it)) => {
            format!("request_range:<{}>", summarize_range(&it.key, &it.range_end))
        }
        Some(Request::RequestDeleteRange(it)) => {
            format!("request_delete_range:<{}>", summarize_range(&it.key, &it.range_end))
        }
        Some(Request::RequestTxn(_)) => "request_txn:<...>".to_owned(),
        None => String::new(),
    }
}

fn list<T>(items: &[T], show: impl Fn(&T) -> String) -> String {
    let rest = (items.len() > SHOWN_OPS_MAX).then(|| format!("and {} more", items.len() - SHOWN_OPS_MAX));
    items.iter().take(SHOWN_OPS_MAX).map(show).chain(rest).collect::<Vec<_>>().join(" ")
}

/// A quoted field; nothing if it is empty.
fn text(name: &str, value: impl AsRef<[u8]>) -> String {
    match value.as_ref() {
        [] => String::new(),
        long if long.len() > SHOWN_BYTES_MAX => {
            format!("{name}:\"{}\"... ", long[..SHOWN_BYTES_MAX].escape_ascii())
        }
        short => format!("{name}:\"{}\" ", short.escape_ascii()),
    }
}
