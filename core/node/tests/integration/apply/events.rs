//! What apply reports for the server log.

use crate::common::{Machine, config};
use apply::AuthEvent;
use node::Event;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    AuthRoleAddRequest, AuthUserChangePasswordRequest, Compare, DeleteRangeRequest,
    InternalAuthenticateRequest, InternalRaftRequest, PutRequest, RequestOp, TxnRequest, compare,
};
use vfs::mem::MemDisk;

fn started() -> Machine {
    let mut machine =
        Machine::boot(MemDisk::new(), node::BootConfig { snapshot_count: 100_000, ..config() }).unwrap();
    events(&mut machine);
    machine
}

fn events(machine: &mut Machine) -> Vec<Event> {
    std::iter::from_fn(|| machine.member.poll_event()).collect()
}

fn put_with_unknown_lease() -> PutRequest {
    PutRequest { key: vec![b'\n'; 10_000].into(), value: "secret".into(), lease: 7, ..PutRequest::default() }
}

#[test]
fn failed_requests_are_reported_briefly_and_without_secrets() {
    let (mut machine, secret, none) = (started(), || "secret".to_owned(), InternalRaftRequest::default);
    let puts = vec![RequestOp { request: Some(Request::RequestPut(put_with_unknown_lease())) }; 50];
    let compare = Compare {
        key: "k".into(),
        target_union: Some(compare::TargetUnion::Value("secret".into())),
        ..Compare::default()
    };
    let txn = TxnRequest { compare: vec![compare], success: puts.clone(), failure: puts };
    let login = InternalAuthenticateRequest { name: "u".into(), password: secret(), simple_token: secret() };
    let change =
        AuthUserChangePasswordRequest { name: "u".into(), password: secret(), hashed_password: secret() };
    for (request, part) in [
        (InternalRaftRequest { put: Some(put_with_unknown_lease()), ..none() }, "value_size:6 lease:7"),
        (InternalRaftRequest { txn: Some(txn), ..none() }, "and 46 more"),
        (InternalRaftRequest { authenticate: Some(login), ..none() }, "authenticate:<name:\"u\" >"),
        (InternalRaftRequest { auth_user_change_password: Some(change), ..none() }, "name:\"u\""),
    ] {
        machine.propose(request);
        let events = events(&mut machine);
        let [Event::ApplyFailed { request, .. }] = &events[..] else { panic!("{events:?}") };
        assert!(request.contains(part) && request.len() < 5000, "{request}");
        assert!(!request.contains("secret") && !request.contains('\n'), "{request}");
    }
}

#[test]
fn a_flood_of_failures_displaces_no_auth_change() {
    let mut machine = started();
    let auth_role_add = Some(AuthRoleAddRequest { name: "r".into() });
    for _ in 0..1100 {
        machine.propose(InternalRaftRequest { auth_role_add: auth_role_add.clone(), ..Default::default() });
    }
    let events = events(&mut machine);
    assert!(matches!(&events[0], Event::Auth(AuthEvent::RoleAdded { role }) if role == "r"));
    assert_eq!(events.len(), 100);
}

#[test]
fn successful_writes_record_nothing_but_the_costliest_is_known() {
    let mut machine = started();
    for key in 0..20 {
        machine.put(&format!("k{key}"), "v");
    }
    let delete_range = Some(DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false });
    machine.propose(InternalRaftRequest { delete_range, ..Default::default() });
    machine.put("later", "v");
    assert!(events(&mut machine).is_empty());
    let request = apply::summarize(&machine.member.take_costliest().unwrap().0);
    assert!(request.ends_with("delete_range:<key:\"k\" range_end:\"l\" >"), "{request}");
    assert!(machine.member.take_costliest().is_none());
}

#[test]
fn the_summary_of_a_nested_transaction_is_bounded() {
    let operation = |request| RequestOp { request: Some(request) };
    let mut txn = TxnRequest::default();
    for _ in 0..250 {
        let put = operation(Request::RequestPut(put_with_unknown_lease()));
        txn = TxnRequest { success: vec![put, operation(Request::RequestTxn(txn))], ..TxnRequest::default() };
    }
    let puts = |text: String| text.matches("request_put").count();
    assert_eq!([apply::summarize_txn(&txn), apply::Summary::full().txn(&txn)].map(puts), [6, 192]);
}
