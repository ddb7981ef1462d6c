//! Requests as text for the server log: keys, names and sizes, but never a value, password or token.

use crate::counts::RequestKind;
use crate::entry::{Payload, decode_payload};
use proto::etcdserverpb::compare::TargetUnion;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use proto::raftpb::Entry;

/// Longer keys and names are cut.
const SHOWN_BYTES_MAX: usize = 256;

/// The request in `entry`, in the style of etcd's `request` log field; a few kilobytes at most.
pub fn summarize(entry: &Entry) -> String {
    Summary::brief().entry(entry)
}

/// The keys of a range, in the same style.
pub(crate) fn summarize_range(key: &[u8], range_end: &[u8]) -> String {
    text("key", key) + &text("range_end", range_end)
}

/// A transaction, in the same style.
pub fn summarize_txn(txn: &TxnRequest) -> String {
    Summary::brief().txn(txn)
}

/// Writes one request in the protobuf text format of etcd's server log, and limits how much of a transaction is shown.
#[derive(Debug)]
pub struct Summary {
    /// The most compares, or operations of one branch.
    list_len_max: usize,
    /// The compares and operations that may still be shown, at all levels of nesting together.
    items_left: usize,
}

impl Summary {
    /// For warnings: a few kilobytes at most.
    pub fn brief() -> Self {
        Self { list_len_max: 4, items_left: 3 * 4 }
    }

    /// For log level `debug`: all of a flat transaction within the default `--max-txn-ops`.
    pub fn full() -> Self {
        Self { list_len_max: 128, items_left: 3 * 128 }
    }

    /// The request in `entry`, with its user.
    pub fn entry(&mut self, entry: &Entry) -> String {
        let Ok(Payload::Request(request)) = decode_payload(entry) else {
            return format!("entry:<index:{} >", entry.index);
        };
        let header = request.header.clone().unwrap_or_default();
        let user = text("username", &header.username) + &field("auth_revision", header.auth_revision);
        format!("header:<ID:{} {user}> {}", header.id, self.body(&request))
    }

    /// A range with its options.
    pub fn range(range: &RangeRequest) -> String {
        [
            summarize_range(&range.key, &range.range_end),
            field("limit", range.limit),
            field("revision", range.revision),
            variant("sort_order", range.sort_order, range.sort_order().as_str_name()),
            variant("sort_target", range.sort_target, range.sort_target().as_str_name()),
            field("serializable", range.serializable),
            field("keys_only", range.keys_only),
            field("count_only", range.count_only),
            field("min_mod_revision", range.min_mod_revision),
            field("max_mod_revision", range.max_mod_revision),
            field("min_create_revision", range.min_create_revision),
            field("max_create_revision", range.max_create_revision),
        ]
        .concat()
    }

    /// A put, with the size of its value.
    pub fn put(put: &PutRequest) -> String {
        [
            text("key", &put.key),
            field("value_size", put.value.len()),
            field("lease", put.lease),
            field("prev_kv", put.prev_kv),
            field("ignore_value", put.ignore_value),
            field("ignore_lease", put.ignore_lease),
        ]
        .concat()
    }

    /// A deletion.
    pub fn delete_range(delete: &DeleteRangeRequest) -> String {
        summarize_range(&delete.key, &delete.range_end) + &field("prev_kv", delete.prev_kv)
    }

    /// A transaction.
    pub fn txn(&mut self, txn: &TxnRequest) -> String {
        let compares = self.list(&txn.compare, |_, it| compare(it));
        let success = self.list(&txn.success, Self::operation);
        let failure = self.list(&txn.failure, Self::operation);
        format!("compare:<{compares}> success:<{success}> failure:<{failure}>")
    }

    /// The size of a response with `body_bytes` after its header. As in etcd's log, the header has only its revision.
    pub fn response_size(revision: i64, body_bytes: usize) -> String {
        format!("size:{}", 3 + prost::encoding::encoded_len_varint(revision.cast_unsigned()) + body_bytes)
    }

    fn body(&mut self, request: &InternalRaftRequest) -> String {
        let fields = if let Some(put) = &request.put {
            Self::put(put)
        } else if let Some(txn) = &request.txn {
            self.txn(txn)
        } else if let Some(delete) = &request.delete_range {
            Self::delete_range(delete)
        } else if let Some(compaction) = &request.compaction {
            format!("revision:{} ", compaction.revision)
        } else if let Some(grant) = &request.lease_grant {
            format!("ttl:{}-second id:{:016x}", grant.ttl, grant.id)
        } else if let Some(revoke) = &request.lease_revoke {
            format!("id:{:016x}", revoke.id)
        } else {
            auth_subject(request).map(|name| text("name", &*name)).unwrap_or_default()
        };
        format!("{}:<{fields}>", RequestKind::of(request).field_name())
    }

    fn operation(&mut self, operation: &RequestOp) -> String {
        match &operation.request {
            Some(Request::RequestPut(it)) => format!("request_put:<{}>", Self::put(it)),
            Some(Request::RequestRange(it)) => format!("request_range:<{}>", Self::range(it)),
            Some(Request::RequestDeleteRange(it)) => {
                format!("request_delete_range:<{}>", Self::delete_range(it))
            }
            Some(Request::RequestTxn(it)) => format!("request_txn:<{}>", self.txn(it)),
            None => String::new(),
        }
    }

    fn list<T>(&mut self, items: &[T], show: impl Fn(&mut Self, &T) -> String) -> String {
        let (shown, rest) = items.split_at(items.len().min(self.list_len_max).min(self.items_left));
        self.items_left -= shown.len();
        let rest = (!rest.is_empty()).then(|| format!("and {} more", rest.len()));
        shown.iter().map(|item| show(self, item)).chain(rest).collect::<Vec<_>>().join(" ")
    }
}

/// The user or role that an auth request is about. A user's name may be `NAME:PASSWORD` by mistake.
fn auth_subject(request: &InternalRaftRequest) -> Option<std::borrow::Cow<'_, str>> {
    let users = [
        request.authenticate.as_ref().map(|it| &it.name),
        request.auth_user_add.as_ref().map(|it| &it.name),
        request.auth_user_delete.as_ref().map(|it| &it.name),
        request.auth_user_change_password.as_ref().map(|it| &it.name),
        request.auth_user_grant_role.as_ref().map(|it| &it.user),
        request.auth_user_revoke_role.as_ref().map(|it| &it.name),
    ];
    let roles = [
        request.auth_role_add.as_ref().map(|it| &it.name),
        request.auth_role_delete.as_ref().map(|it| &it.role),
        request.auth_role_grant_permission.as_ref().map(|it| &it.name),
        request.auth_role_revoke_permission.as_ref().map(|it| &it.role),
    ];
    let user = users.into_iter().flatten().next().map(|name| stdx::gostd::redact::user(name));
    user.or_else(|| roles.into_iter().flatten().next().map(Into::into))
}

fn compare(compare: &Compare) -> String {
    let operand = match &compare.target_union {
        Some(TargetUnion::Version(it)) => format!("version:{it} "),
        Some(TargetUnion::CreateRevision(it)) => format!("create_revision:{it} "),
        Some(TargetUnion::ModRevision(it)) => format!("mod_revision:{it} "),
        Some(TargetUnion::Lease(it)) => format!("lease:{it} "),
        Some(TargetUnion::Value(it)) => field("value_size", it.len()),
        None => String::new(),
    };
    [
        variant("result", compare.result, compare.result().as_str_name()),
        variant("target", compare.target, compare.target().as_str_name()),
        text("key", &compare.key),
        operand,
        text("range_end", &compare.range_end),
    ]
    .concat()
}

/// An unquoted field; nothing if it has its default value.
fn field<T: Default + PartialEq + std::fmt::Display + Copy>(name: &str, value: T) -> String {
    if value == T::default() { String::new() } else { format!("{name}:{value} ") }
}

/// The same for the variant of an enum.
fn variant(name: &str, number: i32, variant: &str) -> String {
    field(name, if number == 0 { "" } else { variant })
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
