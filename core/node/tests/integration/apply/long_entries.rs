//! However much an entry reads or writes, the member pauses in it to handle messages and ticks.

use crate::apply::requests::*;
use crate::common::Machine;
use node::{Input, Submission};
use prost::Message;
use proto::etcdserverpb::compare::CompareResult;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestPut, RequestRange, RequestTxn};
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::*;
use proto::raftpb::Entry;
use stdx::Instant;
use vfs::mem::MemDisk;

const KEYS: usize = 9000;

fn puts(keys: usize, template: &PutRequest) -> TxnRequest {
    txn((0..keys)
        .map(|number| RequestPut(PutRequest { key: format!("k{number:05}").into(), ..template.clone() })))
}

fn filled(keys: usize, value_len: usize) -> Machine {
    let mut machine = boot(MemDisk::new(), 7);
    let template = PutRequest { value: vec![b'v'; value_len].into(), ..Default::default() };
    machine.forwarded("", request!(txn: puts(keys, &template)));
    machine.after_commit_interval();
    machine
}

fn read_all() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

fn delete_all() -> DeleteRangeRequest {
    DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true }
}

/// Holds for all keys: their version is above zero.
fn compare_all() -> TxnRequest {
    let result = CompareResult::Greater.into();
    let compare = Compare { key: "k".into(), range_end: "l".into(), result, ..Default::default() };
    TxnRequest { compare: vec![compare], ..Default::default() }
}

#[track_caller]
fn ask_with_pauses(machine: &mut Machine, request: InternalRaftRequest) -> apply::Answer {
    machine.pauses = 0;
    let answer = machine.ask("", request).unwrap();
    assert!(machine.pauses >= 3, "{} pauses", machine.pauses);
    answer
}

#[test]
fn every_kind_of_operation_on_many_keys_pauses() {
    let mut machine = filled(KEYS, 1);
    let (sort_order, sort_target) = (SortOrder::Descend.into(), SortTarget::Value.into());
    for request in [
        compare_all(),
        txn([RequestTxn(compare_all())]),
        txn([RequestRange(RangeRequest { sort_order, sort_target, limit: 1, ..read_all() })]),
        txn(vec![RequestTxn(TxnRequest::default()); KEYS]),
        puts(KEYS, &put("")),
        txn([RequestDeleteRange(delete_all())]),
        // Only tombstones are left.
        txn([RequestDeleteRange(delete_all())]),
    ] {
        let answer = ask_with_pauses(&mut machine, request!(txn: request.clone()));
        let response = TxnResponse::decode(answer.body).unwrap();
        assert_eq!((response.succeeded, response.responses.len()), (true, request.success.len()));
    }
}

#[test]
fn every_kind_of_operation_on_a_few_large_values_pauses() {
    let mut machine = filled(10, 1 << 20);
    let rewrite = PutRequest { ignore_value: true, ..Default::default() };
    ask_with_pauses(&mut machine, request!(txn: txn([RequestRange(read_all())])));
    ask_with_pauses(&mut machine, request!(txn: puts(10, &rewrite)));
    let answer = ask_with_pauses(&mut machine, request!(delete_range: delete_all()));
    let response = DeleteRangeResponse::decode(answer.body).unwrap();
    assert!(response.prev_kvs.iter().map(|kv| kv.value.len()).eq([1 << 20; 10]));
}

#[test]
fn a_batch_of_entries_that_only_read_pauses() {
    let mut machine = filled(1000, 1);
    let data = Some(machine.encode(1, "", request!(txn: compare_all())).into());
    machine.pauses = 0;
    machine.commit(vec![Entry { data, ..Default::default() }; 50]);
    assert!(machine.pauses >= 5, "{} pauses", machine.pauses);
}

#[test]
fn a_paused_transaction_sees_its_own_writes_and_readers_see_all_or_none() {
    let mut machine = filled(KEYS, 10);
    // The commit of this flush ends amid the transaction, and publishes a view.
    let before = machine.put("other", "v");
    let flush = machine.member.request_ids().next_id();
    machine.member.handle(Input::Request(flush, Submission::Flush));
    machine.seen = Some(Vec::new());
    let read = || RequestRange(read_all());
    let request = txn([RequestPut(put("k")), read(), RequestDeleteRange(delete_all()), read()]);
    let answer = ask_with_pauses(&mut machine, request!(txn: request));
    let responses = TxnResponse::decode(answer.body).unwrap().responses.into_iter();
    let [
        _,
        Response::ResponseRange(full),
        Response::ResponseDeleteRange(deleted),
        Response::ResponseRange(empty),
    ] = &responses.filter_map(|operation| operation.response).collect::<Vec<_>>()[..]
    else {
        panic!("there is one response for each operation");
    };
    assert!(full.kvs.len() == KEYS + 1 && full.kvs == deleted.prev_kvs && empty.kvs.is_empty());
    let state =
        |view: &mvcc::View| (view.revision(), view.index().count(&mvcc::KeyRange::all(), view.revision()));
    let mut seen: Vec<_> = machine.seen.unwrap().iter().map(|view| state(&view.store)).collect();
    seen.dedup();
    assert_eq!(seen, [(before, KEYS + 1), (before + 1, 1)]);
}

#[test]
fn a_flush_amid_an_entry_that_writes_nothing_completes() {
    let mut machine = filled(KEYS, 1);
    machine.forwarded("", request!(txn: TxnRequest::default()));
    let [id, flush] = [(); 2].map(|()| machine.member.request_ids().next_id());
    let data = machine.encode(id.0, "", request!(txn: compare_all())).into();
    machine.member.handle(Input::Request(id, Submission::Propose(data)));
    while !machine.member.applier().is_amid_entry() {
        machine.member.step(Instant::from_nanos(machine.now())).unwrap();
    }
    machine.member.handle(Input::Request(flush, Submission::Flush));
    machine.member.handle(Input::Wake);
    assert!(machine.reply_to(flush).result.is_ok());
}
