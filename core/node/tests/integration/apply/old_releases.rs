//! Entries are applied as by the Go release of the cluster version; this member's own clients get the rules of 3.7.

use crate::apply::requests::*;
use crate::common::Machine;
use apply::Refusal;
use membership::PeerRelease;
use prost::Message;
use proto::etcdserverpb::AlarmType::{Corrupt, Nospace};
use proto::etcdserverpb::alarm_request::AlarmAction::{self, Activate, Deactivate};
use proto::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestPut, RequestRange, RequestTxn};
use proto::etcdserverpb::*;
use vfs::mem::MemDisk;

/// With auth on, and the key `secret` on lease 1.
fn member(minor: u32) -> Machine {
    let mut machine = boot(MemDisk::new(), minor);
    machine.forwarded("", request!(lease_grant: LeaseGrantRequest { id: 1, ttl: 1000 }));
    machine.forwarded("", request!(put: PutRequest { lease: 1, ..put("secret") }));
    enable_auth("user").into_iter().for_each(|request| machine.forwarded("", request));
    machine
}

fn alarm(action: AlarmAction, kind: impl Into<i32>) -> InternalRaftRequest {
    request!(alarm: AlarmRequest { action: action.into(), member_id: 1, alarm: kind.into() })
}

fn put_and_read(key: &'static str, revision: i64) -> TxnRequest {
    txn([
        RequestPut(put("own")),
        RequestRange(RangeRequest { key: key.into(), revision, ..Default::default() }),
    ])
}

#[test]
fn an_alarm_turns_permission_checks_off_beside_3_5_33_but_not_for_clients_of_this_member() {
    let delete = DeleteRangeRequest { key: "secret".into(), ..Default::default() };
    for request in [
        request!(delete_range: delete.clone()),
        request!(txn: txn([RequestDeleteRange(delete)])),
        request!(lease_revoke: LeaseRevokeRequest { id: 1 }),
        grant_role("user", "root"),
    ] {
        for minor in [5, 6] {
            let mut machine = member(minor);
            machine.add_peers(&[PeerRelease::Etcd(types::Version::new(3, minor, 33))]);
            machine.forwarded("root", alarm(Activate, Nospace));
            let state =
                |machine: &Machine| (machine.get("secret"), machine.member.applier().auth().revision());
            let before = state(&machine);
            assert_eq!(machine.ask("user", request.clone()), Err(DENIED));
            assert_eq!(state(&machine), before);
            machine.forwarded("user", request.clone());
            assert_eq!(state(&machine) != before, minor == 5, "3.{minor}: {request:?}");
        }
    }
}

#[test]
fn only_the_last_alarm_change_counts_at_3_5_across_restarts_and_until_an_upgrade() {
    let write = |machine: &mut Machine| machine.ask("root", request!(put: put("k"))).err();
    let mut machine = member(5);
    for (change, expected) in [
        (alarm(Activate, Corrupt), Some(Refusal::Corrupt)),
        (alarm(Activate, Nospace), Some(Refusal::NoSpace)),
        (alarm(Activate, Corrupt), Some(Refusal::NoSpace)),
        (alarm(Deactivate, Nospace), None),
    ] {
        machine.forwarded("root", change);
        assert_eq!(write(&mut machine), expected);
        machine = boot(machine.stop(), 5);
        assert_eq!(write(&mut machine), expected);
    }
    assert_eq!(write(&mut boot(machine.stop(), 6)), Some(Refusal::Corrupt));
}

#[test]
fn an_alarm_type_that_crashes_3_5_is_not_proposed_there() {
    assert_eq!(member(5).ask("root", alarm(Activate, 7)), Err(Refusal::UnknownAlarmAction));
    assert!(member(6).ask("root", alarm(Activate, 7)).is_ok());
}

#[test]
fn a_failing_outer_range_is_ignored_before_3_7_unless_this_member_proposed_it() {
    for (request, error) in
        [(put_and_read("secret", 0), DENIED), (put_and_read("own", 99), Refusal::FutureRevision)]
    {
        for minor in [5, 6, 7] {
            let mut machine = member(minor);
            assert_eq!(machine.ask("user", request!(txn: request.clone())), Err(error));
            machine.forwarded("user", request!(txn: txn([RequestTxn(request.clone())])));
            let mut machine = boot(machine.disk.kill(), minor);
            assert_eq!(machine.get("own"), None);
            // Even if a client here waits for it, the range is not read.
            // The ID must differ from the replayed ones, although the test clock stands still.
            let id = types::RequestId(machine.member.request_ids().next_id().0 + 1000);
            machine.commit_data(machine.encode(id.0, "user", request!(txn: request.clone())));
            assert_eq!(machine.reply_to(id).result, Err(node::Failure::Refused(error)));
            assert_eq!(machine.get("own").is_some(), minor < 7);
        }
    }
}

#[test]
fn a_client_sees_nothing_of_a_guard() {
    let [guarded, plain] =
        [6, 7].map(|minor| member(minor).ask("root", request!(txn: put_and_read("secret", 2))));
    assert_eq!(guarded, plain);
    assert_eq!(TxnResponse::decode(guarded.unwrap().body).unwrap().responses.len(), 2);
}

#[test]
fn a_hashed_password_is_decoded_as_by_go() {
    let mut machine = member(7);
    for (text, is_valid) in [("Y\r\nQ==\n", true), ("YR==", true), ("YQ", false), ("Y Q==", false)] {
        let (name, hashed_password) = ("user".into(), text.into());
        let change = AuthUserChangePasswordRequest { name, hashed_password, ..Default::default() };
        assert_eq!(machine.ask("root", request!(auth_user_change_password: change)).is_ok(), is_valid);
        assert_eq!(machine.member.applier().auth().user("user").unwrap().password, "a");
    }
}

#[test]
fn a_second_learner_is_not_proposed_at_3_5_but_one_in_the_raft_log_is_kept() {
    let add = |id: u64| {
        let (id, peer_urls) = (types::MemberId(id), vec![format!("http://localhost:{id}")]);
        membership::Change::Add(membership::Member { id, peer_urls, is_learner: true, ..Default::default() })
    };
    for (minor, expected) in [(5, Err(node::Failure::Refused(Refusal::TooManyLearners))), (6, Ok(()))] {
        let hold = Some(types::Version::new(3, minor, 0));
        let config = node::BootConfig { hold, max_learners: 2, ..crate::common::config() };
        let mut machine = Machine::boot(MemDisk::new(), config).unwrap();
        assert_eq!(machine.change(add(1)), Ok(()));
        assert_eq!(machine.change(add(2)), expected);
        machine.commit_change(&add(2));
        assert_eq!(machine.member.applier().cluster().conf_state().learners.len(), 2);
    }
}

#[test]
fn a_jwt_newer_than_this_member_is_checked_before_the_proposal_at_3_5() {
    let machine = member(5);
    let applier = machine.member.applier();
    let admit = |user: &str| {
        let header = Some(RequestHeader {
            id: 1,
            username: user.into(),
            auth_revision: applier.auth().revision() + 1,
        });
        applier
            .admit(InternalRaftRequest { header, ..grant_role("user", "root") }.encode_to_vec().into())
            .err()
    };
    assert_eq!((admit("root"), admit("user")), (None, Some(apply::auth::Refusal::OldRevision.into())));
}
