//! No entry that a client can cause, or that Go etcd survives, stops a member or keeps it from starting.

use crate::apply::requests::*;
use crate::common::Machine;
use membership::Change;
use prost::Message;
use proto::etcdserverpb::*;
use proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use proto::v2pb;
use vfs::mem::MemDisk;

fn member() -> Machine {
    boot(MemDisk::new(), 5)
}

/// Checks the state as applied, as replayed from the WAL, and as restored from the backend.
fn check_across_restarts(machine: Machine, check: impl Fn(&Machine)) {
    check(&machine);
    let replayed = boot(machine.disk.kill(), 5);
    check(&replayed);
    check(&boot(replayed.stop(), 5));
}

/// Replaces the first byte of each `???` with `byte`.
fn with_invalid_utf8(mut data: Vec<u8>, byte: u8) -> Vec<u8> {
    while let Some(at) = data.windows(3).position(|window| window == b"???") {
        data[at] = byte;
    }
    data
}

fn field(number: u32, message: Vec<u8>) -> Vec<u8> {
    let mut out = Vec::new();
    prost::encoding::bytes::encode(number, &message, &mut out);
    out
}

#[test]
fn names_are_stored_up_to_the_key_limit_of_the_backend() {
    let mut machine = member();
    for name in [bolt::MAX_KEY_LEN, bolt::MAX_KEY_LEN + 1].map(|len| "n".repeat(len)) {
        for request in [add_user(&name), add_role(&name), grant_role(&name, &name)] {
            machine.forwarded("", request);
        }
    }
    check_across_restarts(machine, |machine| {
        let auth = machine.member.applier().auth();
        assert!(auth.users().chain(auth.roles()).map(str::len).eq([bolt::MAX_KEY_LEN; 2]));
        assert_eq!(auth.revision(), 4);
    });
}

#[test]
fn v2_requests_that_write_nothing_are_skipped() {
    let mut machine = member();
    for (method, path) in [("QGET", ""), ("QGET", "/1/???"), ("SYNC", ""), ("HEAD", "/0/version")] {
        let request = v2pb::Request { method: method.into(), path: path.into(), ..Default::default() };
        let data = with_invalid_utf8(request.encode_to_vec(), 0xff);
        machine.commit_data(field(2, data.clone()));
        machine.commit_data(data);
    }
    machine.put("after", "v");
    check_across_restarts(machine, |machine| assert_eq!(machine.member.applier().revision(), 2));
}

#[test]
fn a_write_of_a_v2_key_is_not_dropped() {
    let request =
        v2pb::Request { method: "PUT".into(), path: "/1/key".into(), val: "v".into(), ..Default::default() };
    for data in [request.encode_to_vec(), field(2, request.encode_to_vec())] {
        let mut machine = member();
        machine.commit_data(data);
        check_across_restarts(machine, |machine| {
            assert_eq!(machine.member.applier().v2_store().value("/1/key").unwrap(), "v");
        });
    }
}

#[test]
fn names_that_are_not_utf8_keep_their_bytes_and_permissions() {
    let mut machine = member();
    let mut commit = |byte, user, request| {
        machine.commit_data(with_invalid_utf8(machine.encode(1, user, request), byte));
    };
    commit(0xfe, "", add_user("???"));
    enable_auth("???").into_iter().for_each(|request| commit(0xff, "", request));
    let name = apply::auth::name::from_bytes(b"\xff??");
    // Only the first of these has the permission.
    for (byte, user) in [(0xff, "???"), (0xfe, "???"), (0, &name)] {
        commit(byte, user, request!(put: put("own")));
    }
    check_across_restarts(machine, |machine| {
        let applier = machine.member.applier();
        let user = applier.auth().user(&name).unwrap();
        assert_eq!((&user.name[..], &user.roles), (&b"\xff??"[..], &vec![name.to_string()]));
        assert_eq!((applier.auth().users().count(), applier.revision()), (3, 2));
    });
}

#[test]
fn a_member_name_need_not_be_utf8() {
    let mut machine = member();
    let own = machine.member.status().leader.unwrap();
    let member_attributes = Some(Attributes { name: "???".into(), client_urls: Vec::new() });
    let set = ClusterMemberAttrSetRequest { member_id: own.0, member_attributes };
    machine.commit_data(with_invalid_utf8(request!(cluster_member_attr_set: set).encode_to_vec(), 0xe4));
    assert_eq!(machine.member.applier().cluster().member(own).unwrap().name, "\u{fffd}??");
}

#[test]
fn unknown_fields_and_any_nesting_depth_are_applied() {
    let mut machine = member();
    // Field 3, the lease, with the wrong wire type.
    let odd_put = |key: &str| [put(key).encode_to_vec(), field(3, vec![1])].concat();
    machine.commit_data(field(4, odd_put("0")));
    for levels in [1, 257, 20_000] {
        let innermost = field(2, field(2, odd_put(&levels.to_string())));
        machine.commit_data(field(6, (1..levels).fold(innermost, |inner, _| field(2, field(4, inner)))));
    }
    check_across_restarts(machine, |machine| {
        assert!(["0", "1", "257", "20000"].iter().all(|key| machine.get(key).is_some()));
    });
}

#[test]
fn the_last_voter_is_not_removed() {
    let mut machine = member();
    let own = machine.member.status().leader.unwrap();
    machine.commit_change(&Change::Remove(own));
    check_across_restarts(machine, |machine| assert!(machine.member.raft().is_sole_voter()));
}

#[test]
fn extreme_numbers_and_keys_are_survived() {
    let mut machine = member();
    let numbers = [i64::MIN, -1, 0, 1, 9_000_000_000, i64::MAX];
    for (one, other) in numbers.into_iter().flat_map(|one| numbers.map(|other| (one, other))) {
        let key = "k".repeat(other.clamp(0, 70_000) as usize);
        let checkpoints = vec![LeaseCheckpoint { id: one, remaining_ttl: other }];
        let (sort_order, sort_target) = (one as i32, other as i32);
        let range =
            RangeRequest { limit: one, revision: other, sort_order, sort_target, ..Default::default() };
        let alarm = AlarmRequest { action: one as i32, member_id: 0, alarm: other.min(0) as i32 };
        for request in [
            request!(lease_grant: LeaseGrantRequest { id: one, ttl: other }),
            request!(lease_checkpoint: LeaseCheckpointRequest { checkpoints }),
            request!(put: PutRequest { lease: one, ..put(&key) }),
            request!(compaction: CompactionRequest { revision: one, physical: false }),
            request!(txn: txn([request_op::Request::RequestRange(range)])),
            request!(alarm: alarm),
            request!(lease_revoke: LeaseRevokeRequest { id: one }),
        ] {
            let id = machine.member.request_ids().next_id();
            machine.commit_data(machine.encode(id.0, "", request));
        }
    }
    let revision = machine.put("after", "v");
    check_across_restarts(machine, |machine| assert_eq!(machine.member.applier().revision(), revision));
}
