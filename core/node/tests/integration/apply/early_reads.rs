//! A linearizable read passes a long entry only if it then returns what it would after the entry.

use super::requests::held_at;
use crate::apply::requests::*;
use crate::common::Machine;
use apply::Outlook;
use mvcc::RangeRead;
use node::{EarlyReads, Input, Output, Submission};
use proto::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestPut};
use proto::etcdserverpb::*;
use std::sync::Arc;
use stdx::Instant;
use types::LogIndex;
use vfs::mem::MemDisk;

const LEASE: i64 = 7;

/// Has `a`, `z`, and so many leased keys under `k` that deleting them takes several steps.
fn filled() -> (Machine, Arc<EarlyReads>) {
    let reads = Arc::<EarlyReads>::default();
    let links = node::Links { offload: Some((Arc::default(), reads.clone())), ..Default::default() };
    let mut machine = Machine::boot_with(MemDisk::new(), held_at(7), links).unwrap();
    machine.forwarded("", request!(lease_grant: LeaseGrantRequest { id: LEASE, ttl: 1000 }));
    let leased = (0..30_000).map(|number| PutRequest { lease: LEASE, ..put(&format!("k{number:05}")) });
    machine.forwarded("", request!(txn: txn(leased.chain([put("a"), put("z")]).map(RequestPut))));
    machine.after_commit_interval();
    (machine, reads)
}

/// Runs the member until `is_done`, which is asked after each output.
fn run_until(machine: &mut Machine, is_done: impl Fn(&Machine) -> bool) {
    while !is_done(machine) {
        if let Some(Output::Continue) =
            machine.member.step(Instant::from_nanos(machine.now())).expect("the member has work left")
        {
            machine.member.handle(Input::Wake);
        }
    }
}

/// Commits `entries`, of which the first is long, and asks for a read index amid that one.
fn outlook_amid(
    machine: &mut Machine,
    reads: &EarlyReads,
    entries: Vec<InternalRaftRequest>,
) -> Option<Arc<Outlook>> {
    let last = LogIndex(machine.member.status().last.0 + entries.len() as u64);
    for request in entries {
        let id = machine.member.request_ids().next_id();
        machine
            .member
            .handle(Input::Request(id, Submission::Propose(machine.encode(id.0, "", request).into())));
    }
    run_until(machine, |machine| {
        machine.member.applier().is_amid_entry() && machine.member.status().commit == last
    });
    let read = machine.member.request_ids().next_id();
    assert!(reads.outlook_for(read).is_none(), "only a confirmed read has an outlook");
    machine.member.handle(Input::Request(read, Submission::ReadIndex));
    run_until(machine, |machine| {
        reads.outlook_for(read).is_some() || !machine.member.applier().is_amid_entry()
    });
    let outlook = reads.outlook_for(read).filter(|_| machine.member.applier().is_amid_entry());
    machine.run();
    assert!(!reads.is_open());
    outlook
}

fn range(key: &'static str, range_end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() }
}

fn found(view: &apply::View, request: &RangeRequest) -> Vec<u8> {
    let mut body = Vec::new();
    RangeRead::new(view.store.clone(), request.clone()).unwrap().run().unwrap().encode_body(&mut body);
    body
}

fn delete() -> DeleteRangeRequest {
    DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false }
}

#[test]
fn reads_of_other_keys_pass_a_long_deletion_and_the_puts_after_it() {
    let in_txn = txn([RequestPut(put("b")), RequestDeleteRange(delete()), RequestPut(put("c"))]);
    for (long, writes_others) in [
        (request!(lease_revoke: LeaseRevokeRequest { id: LEASE }), false),
        (request!(delete_range: delete()), false),
        (request!(txn: in_txn), true),
    ] {
        let (mut machine, reads) = filled();
        let before = machine.view.as_ref().unwrap().state.clone();
        let grant = request!(lease_grant: LeaseGrantRequest { id: 8, ttl: 1000 });
        let outlook = outlook_amid(&mut machine, &reads, vec![long, grant, request!(put: put("z"))]).unwrap();
        let (after, revision) = (&machine.view.as_ref().unwrap().state, before.store.revision());
        for (request, passes) in [
            (range("a", ""), true),
            (range("l", "z"), true),
            (range("b", ""), !writes_others),
            (range("c", "d"), !writes_others),
            (range("k00000", ""), false),
            (range("k29999", ""), false),
            (range("d", "k1"), false),
            (range("z", ""), false),
            (range("y", "\0"), false),
            (RangeRequest { revision, ..range("k", "l") }, true),
            (RangeRequest { revision: revision + 1, ..range("a", "") }, false),
        ] {
            let told = outlook.revision_for(before.applied, &request);
            assert_eq!(told, passes.then_some(after.store.revision()), "{request:?}");
            assert!(!passes || found(&before, &request) == found(after, &request), "{request:?}");
        }
        assert_eq!(outlook.revision_for(after.applied, &range("a", "")), None, "it is about one view");
    }
}

#[test]
fn no_read_passes_an_entry_whose_effect_is_unknown() {
    for unknown in [
        request!(txn: txn([RequestPut(put("b"))])),
        request!(delete_range: DeleteRangeRequest { key: "b".into(), ..Default::default() }),
        request!(put: PutRequest { lease: LEASE, ..put("b") }),
        request!(put: PutRequest { ignore_lease: true, ..put("b") }),
        request!(compaction: CompactionRequest { revision: 2, physical: false }),
        add_user("root"),
    ] {
        let (mut machine, reads) = filled();
        let revoke = request!(lease_revoke: LeaseRevokeRequest { id: LEASE });
        assert!(outlook_amid(&mut machine, &reads, vec![revoke, unknown.clone()]).is_none(), "{unknown:?}");
    }
}
