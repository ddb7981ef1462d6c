//! Deletions of very many keys: others have their turn meanwhile, and see all of it or nothing.

use crate::common::{Machine, config};
use mvcc::KeyRange;
use node::{Input, Output, Submission};
use prost::Message;
use proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, InternalRaftRequest, LeaseGrantRequest, LeaseRevokeRequest,
    PutRequest, RequestHeader,
};
use stdx::Instant;
use vfs::mem::MemDisk;

/// A member with these keys, all attached to a lease.
fn filled(keys: usize) -> Machine {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    let lease_grant = Some(LeaseGrantRequest { id: LEASE, ttl: 1000 });
    machine.propose(InternalRaftRequest { lease_grant, ..Default::default() }).result.unwrap();
    for number in 0..keys {
        let key = format!("k{number:05}").into();
        let put = Some(PutRequest { key, value: "v".into(), lease: LEASE, ..Default::default() });
        machine.propose(InternalRaftRequest { put, ..Default::default() }).result.unwrap();
    }
    machine
}

fn delete_all() -> InternalRaftRequest {
    let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    InternalRaftRequest { delete_range: Some(delete), ..Default::default() }
}

fn revoke() -> InternalRaftRequest {
    InternalRaftRequest { lease_revoke: Some(LeaseRevokeRequest { id: LEASE }), ..Default::default() }
}

fn keys(view: &mvcc::View) -> usize {
    view.index().count(&KeyRange::all(), view.revision())
}

#[test]
fn others_have_their_turn_and_see_all_of_it_or_nothing() {
    for request in [delete_all(), revoke()] {
        let mut machine = filled(KEYS);
        let before = machine.view.as_ref().unwrap().state.store.revision();
        // A commit that ends meanwhile has a view published.
        let flush = machine.member.request_ids().next_id();
        machine.member.handle(Input::Request(flush, Submission::Flush));
        (machine.pauses, machine.seen) = (0, Some(Vec::new()));
        let is_range = request.delete_range.is_some();
        let answer = machine.propose(request).result.unwrap();
        assert!(machine.pauses >= 4, "{} pauses for {KEYS} keys", machine.pauses);
        assert_eq!(answer.revision, before + 1);
        if is_range {
            let response = DeleteRangeResponse::decode(answer.body).unwrap();
            let previous = response.prev_kvs.iter().enumerate();
            assert!(previous.clone().all(|(number, pair)| pair.key == format!("k{number:05}")));
            assert_eq!((response.deleted.try_into(), previous.count()), (Ok(KEYS), KEYS));
        }
        let seen = machine.seen.take().unwrap();
        let seen: Vec<_> = seen.iter().map(|view| (view.store.revision(), keys(&view.store))).collect();
        assert!(seen.contains(&(before, KEYS)) && seen.ends_with(&[(before + 1, 0)]), "{seen:?}");
        assert!(seen.iter().all(|seen| [(before, KEYS), (before + 1, 0)].contains(seen)), "{seen:?}");
        let is_attached =
            machine.member.applier().leases().attached().read(types::LeaseId(LEASE), |keys| !keys.is_empty());
        assert!(!is_attached);
    }
}

#[test]
fn a_member_that_stops_amid_one_ends_it_first() {
    let mut machine = filled(KEYS);
    let id = machine.member.request_ids().next_id();
    let header = Some(RequestHeader { id: id.0, ..Default::default() });
    let data = InternalRaftRequest { header, ..delete_all() }.encode_to_vec();
    machine.member.handle(Input::Request(id, Submission::Propose(data.into())));
    while !matches!(
        machine.member.next_output(Instant::from_nanos(machine.now())).expect("it is not done at once"),
        Output::Continue
    ) {}
    let machine = Machine::boot(machine.stop(), config()).unwrap();
    assert_eq!(keys(&machine.view.unwrap().state.store), 0);
}

const LEASE: i64 = 7;
const KEYS: usize = 9000;
