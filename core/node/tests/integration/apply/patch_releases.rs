//! Requests that only older patch releases apply: this member proposes none, and applies them as its peers do.

use crate::apply::requests::*;
use crate::common::{Machine, config};
use apply::{Refusal, auth};
use membership::{Change, PeerRelease};
use node::BootConfig;
use proto::authpb::{Permission, permission};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::request_op::Request::{RequestPut, RequestRange, RequestTxn};
use proto::etcdserverpb::*;
use types::{MemberId, RequestId, Version};
use vfs::mem::MemDisk;

fn held(minor: u32) -> BootConfig {
    BootConfig { hold: Some(Version::new(3, minor, 0)), max_learners: 3, ..config() }
}

fn grant(key: &'static str, range_end: &'static str) -> InternalRaftRequest {
    let (key, range_end, perm_type) = (key.into(), range_end.into(), permission::Type::Write.into());
    let perm = Some(Permission { perm_type, key, range_end });
    request!(auth_role_grant_permission: AuthRoleGrantPermissionRequest { name: "user".into(), perm })
}

/// With the key `secret` on lease 1, and a `user` who may write but not read `blind`.
fn member(minor: u32, patches: &[u32]) -> Machine {
    let mut machine = Machine::boot(MemDisk::new(), held(minor)).unwrap();
    machine
        .add_peers(&Vec::from_iter(patches.iter().map(|it| PeerRelease::Etcd(Version::new(3, minor, *it)))));
    machine.forwarded("", request!(lease_grant: LeaseGrantRequest { id: 1, ttl: 1000 }));
    machine.forwarded("", request!(put: PutRequest { lease: 1, ..put("secret") }));
    enable_auth("user").into_iter().for_each(|request| machine.forwarded("", request));
    machine.forwarded("root", grant("blind", ""));
    machine
}

fn revisions(machine: &Machine) -> (i64, u64) {
    (machine.member.applier().revision(), machine.member.applier().auth().revision())
}

/// `firsts` are the first releases of their minor versions that reject `request`.
fn check(
    firsts: &[(u32, u32)],
    prepare: impl Fn(&mut Machine),
    user: &str,
    request: &InternalRaftRequest,
    error: Refusal,
) {
    for &(minor, first) in firsts {
        for (patches, takes_effect) in
            [(&[first - 1][..], true), (&[first], false), (&[first - 1, first], false), (&[], false)]
        {
            let mut machine = member(minor, patches);
            prepare(&mut machine);
            machine.after_commit_interval();
            let (before, last) = (revisions(&machine), machine.member.status().last);
            assert_eq!(machine.ask(user, request.clone()), Err(error));
            assert_eq!(machine.member.status().last, last, "it is not proposed");
            machine.forwarded(user, request.clone());
            let after = revisions(&machine);
            assert_eq!(after != before, takes_effect, "3.{minor}.{patches:?}: {request:?}");
            assert_eq!(revisions(&Machine::boot(machine.disk.kill(), held(minor)).unwrap()), after);
        }
    }
}

#[test]
fn a_nested_transaction_without_permission() {
    let read = RequestRange(RangeRequest { key: "secret".into(), ..Default::default() });
    let compare = vec![Compare { key: "secret".into(), ..Default::default() }];
    for nested in [txn([RequestPut(put("secret"))]), txn([read]), TxnRequest { compare, ..txn([]) }] {
        let request = request!(txn: txn([RequestTxn(nested), RequestPut(put("own"))]));
        check(&[(4, 42), (5, 28), (6, 9)], |_| {}, "user", &request, DENIED);
    }
}

#[test]
fn a_put_in_a_transaction_with_a_forbidden_option() {
    for put in [PutRequest { prev_kv: true, ..put("blind") }, PutRequest { lease: 1, ..put("own") }] {
        for request in [txn([RequestPut(put.clone())]), txn([RequestTxn(txn([RequestPut(put)]))])] {
            check(&[(4, 44), (5, 30), (6, 11)], |_| {}, "user", &request!(txn: request), DENIED);
        }
    }
}

#[test]
fn a_nested_put_during_a_space_alarm() {
    let raise = |machine: &mut Machine| {
        let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Nospace.into());
        machine.forwarded("root", request!(alarm: AlarmRequest { action, member_id: 1, alarm }));
    };
    let request = request!(txn: txn([RequestTxn(txn([RequestPut(put("own"))]))]));
    check(&[(5, 33), (6, 14), (7, 1)], raise, "user", &request, Refusal::NoSpace);
}

#[test]
fn a_permission_for_an_empty_range() {
    for request in [grant("b", "a"), grant("", "a")] {
        check(&[(4, 25), (5, 8)], |_| {}, "root", &request, auth::Refusal::InvalidManagement.into());
    }
}

#[test]
fn what_every_release_decides_alike_needs_no_marker() {
    let mut machine = member(5, &[9]);
    let nested = RequestTxn(txn([RequestPut(PutRequest { prev_kv: true, ..put("own") })]));
    for (operation, takes_effect) in
        [(nested, true), (RequestPut(PutRequest { lease: 1, ..put("secret") }), false)]
    {
        let (before, last) = (revisions(&machine), machine.member.status().last.0);
        machine.forwarded("user", request!(txn: txn([operation])));
        assert_eq!((revisions(&machine) != before, machine.member.status().last.0), (takes_effect, last + 1));
    }
}

#[test]
fn the_update_of_a_learner_says_that_it_is_one() {
    let update = Change::Update { id: MemberId(1), peer_urls: vec!["http://moved:2380".into()] };
    let encoded = member(6, &[5]).member.applier().encode_change(&update, RequestId(1));
    assert_eq!(
        encoded.context.as_deref().unwrap(),
        br#"{"id":1,"peerURLs":["http://moved:2380"],"isLearner":true}"#
    );
    assert_eq!(Change::from_conf_change(&encoded).unwrap(), update);
}

#[test]
fn root_with_an_outdated_token_revokes_a_lease_only_where_its_peers_do() {
    for (patch, is_revoked) in [(9, false), (10, true)] {
        let mut machine = member(5, &[patch]);
        let outdated = machine.encode(1, "root", request!(lease_revoke: LeaseRevokeRequest { id: 1 }));
        machine.forwarded("root", add_role("later"));
        machine.commit_data(outdated);
        assert_eq!(machine.get("secret").is_none(), is_revoked);
    }
}

#[test]
fn what_etcd_3_4_cannot_apply_is_not_proposed() {
    let mut machine = member(4, &[23]);
    let last = machine.member.status().last;
    let grant = AuthRoleGrantPermissionRequest { name: "user".into(), perm: None };
    assert_eq!(
        machine.ask("root", request!(auth_role_grant_permission: grant)),
        Err(auth::Refusal::NoPermission.into())
    );
    let alarm =
        AlarmRequest { action: AlarmAction::Activate.into(), member_id: 1, alarm: AlarmType::None.into() };
    assert_eq!(machine.ask("root", request!(alarm: alarm)), Err(Refusal::UnknownAlarmAction));
    assert_eq!(machine.member.status().last, last);
}

#[test]
fn an_entry_with_only_a_hash_sets_the_empty_password_only_among_members_of_3_4() {
    for (other, is_hash_taken) in [(Version::new(3, 4, 23), false), (Version::new(3, 5, 37), true)] {
        let mut machine = member(4, &[23, 23]);
        let peers = [(MemberId(1), Version::new(3, 4, 23)), (MemberId(2), other)];
        machine.member.set_peer_releases(&peers.map(|(id, release)| (id, PeerRelease::Etcd(release))));
        let change = AuthUserChangePasswordRequest {
            name: "user".into(),
            password: String::new(),
            hashed_password: "YQ==".into(),
        };
        machine.forwarded("root", request!(auth_user_change_password: change));
        let stored = &machine.member.applier().auth().user("user").unwrap().password;
        assert_eq!((*stored == "a", stored.starts_with(b"$2")), (is_hash_taken, !is_hash_taken));
    }
}
