//! What etcd's advisories about permissions describe, refused here. SECURITY.md lists them.
#![allow(clippy::unwrap_used, reason = "a failed test says where")]

use apply::auth::{Auth, Identity, Refusal::Denied};
use apply::{Access, Leases, Refusal, authorise};
use bytes::Bytes;
use prost::Message as _;
use proto::authpb::permission::Type;
use proto::authpb::{Permission, Role, User};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use proto::leasepb::Lease;

const REVISION: u64 = 5;
/// A lease with a key that alice may write, and one with a key that she may not.
const OWN_LEASE: i64 = 1;
const FOREIGN_LEASE: i64 = 2;

/// Users of whom alice may read and write `both`, read `read`, and write `write`.
fn users() -> Auth {
    let permission = |key: &'static str, kind: Type| Permission {
        perm_type: kind as i32,
        key: key.into(),
        range_end: Bytes::new(),
    };
    let key_permission = vec![
        permission("both", Type::Readwrite),
        permission("read", Type::Read),
        permission("write", Type::Write),
    ];
    let role = Role { name: "keeper".into(), key_permission };
    let user = User { name: "alice".into(), roles: vec!["keeper".to_owned()], ..User::default() };
    Auth::restore(true, REVISION, [user.encode_to_vec().into()], [role.encode_to_vec().into()]).unwrap()
}

fn leases() -> Leases {
    let mut leases = Leases::default();
    for (id, key) in [(OWN_LEASE, "both"), (FOREIGN_LEASE, "other")] {
        leases.restore(&Lease { id, ttl: 100, remaining_ttl: 0 }.encode_to_vec()).unwrap();
        leases.attach(key.as_bytes(), id);
    }
    leases
}

fn ask(access: Access<'_>) -> Result<(), Refusal> {
    authorise(&users(), &Identity { user: "alice".to_owned(), auth_revision: REVISION }, access)
}

fn get(key: &'static str) -> Request {
    Request::RequestRange(RangeRequest { key: key.into(), ..RangeRequest::default() })
}

fn put(key: &'static str, prev_kv: bool, lease: i64) -> Request {
    Request::RequestPut(PutRequest { key: key.into(), prev_kv, lease, ..PutRequest::default() })
}

fn delete(key: &'static str, prev_kv: bool) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest {
        key: key.into(),
        prev_kv,
        ..DeleteRangeRequest::default()
    })
}

/// Asks for a transaction that does `request` inside `levels` others, in the branch that is taken or in the other one.
fn ask_nested(request: &Request, levels: usize, succeeds: bool) -> Result<(), Refusal> {
    let wrap = |request: Request| {
        let operations = vec![RequestOp { request: Some(request) }];
        let (success, failure) = if succeeds { (operations, Vec::new()) } else { (Vec::new(), operations) };
        TxnRequest { success, failure, ..TxnRequest::default() }
    };
    let inner = (0..levels).fold(request.clone(), |request, _| Request::RequestTxn(wrap(request)));
    ask(Access::Txn(&wrap(inner), &leases()))
}

#[test]
fn cve_2026_33343_operations_of_nested_transactions_need_permission() {
    for levels in 0..=5 {
        for succeeds in [true, false] {
            for allowed in [get("read"), put("write", false, 0), delete("write", false)] {
                assert_eq!(ask_nested(&allowed, levels, succeeds), Ok(()), "{allowed:?} at level {levels}");
            }
            for denied in [get("write"), put("read", false, 0), delete("read", false)] {
                let outcome = ask_nested(&denied, levels, succeeds);
                assert_eq!(outcome, Err(Denied.into()), "{denied:?} at level {levels}");
            }
        }
    }
    let compare = vec![Compare { key: "write".into(), ..Compare::default() }];
    let txn = TxnRequest { compare, ..TxnRequest::default() };
    assert_eq!(ask(Access::Txn(&txn, &leases())), Err(Denied.into()), "a comparison tells of its key");
}

#[test]
fn cve_2026_44283_previous_pair_and_lease_of_a_put_need_permission() {
    for levels in 0..=5 {
        let ask = |request: &Request| ask_nested(request, levels, true);
        assert_eq!(ask(&put("both", true, OWN_LEASE)), Ok(()));
        for denied in [put("write", true, 0), delete("write", true), put("both", false, FOREIGN_LEASE)] {
            assert_eq!(ask(&denied), Err(Denied.into()), "{denied:?} at level {levels}");
        }
    }
}

#[test]
fn cve_2026_73499_reading_one_key_does_not_open_all_behind_it() {
    let ask = |key: &'static str, range_end: &'static [u8]| {
        ask(Access::Range(&RangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            ..RangeRequest::default()
        }))
    };
    assert_eq!((ask("read", b""), ask("read", b"read\0")), (Ok(()), Ok(())));
    for range_end in [&b"\0"[..], b"read\0\0", b"reae", b"\xff"] {
        assert_eq!(ask("read", range_end), Err(Denied.into()), "{range_end:?}");
    }
    assert_eq!(ask("", b"\0"), Err(Denied.into()));
}

/// Permissions could change between the check of a request and its application (etcd's issues 11651 and 14571).
#[test]
fn what_was_asked_before_users_changed_is_refused() {
    let who = Identity { user: "alice".to_owned(), auth_revision: REVISION - 1 };
    let request = PutRequest { key: "both".into(), ..PutRequest::default() };
    let outcome = authorise(&users(), &who, Access::Put(&request, &leases()));
    assert_eq!(outcome, Err(apply::auth::Refusal::OldRevision.into()));
}
