//! A response that apply leaves to the client's thread equals the one that it builds itself.

use super::requests::held_at;
use crate::apply::requests::*;
use crate::common::Machine;
use apply::{Answer, Deferred, DeferredResponses, Refusal};
use bytes::Bytes;
use mvcc::Budget;
use node::{Input, Submission};
use proto::etcdserverpb::request_op::Request::{
    self, RequestDeleteRange, RequestPut, RequestRange, RequestTxn,
};
use proto::etcdserverpb::*;
use std::sync::Arc;
use stdx::prng::Prng;
use vfs::mem::MemDisk;

fn deferring() -> (Machine, Arc<DeferredResponses>) {
    let responses = Arc::<DeferredResponses>::default();
    let links = node::Links { offload: Some((responses.clone(), Arc::default())), ..Default::default() };
    let machine = Machine::boot_with(MemDisk::new(), held_at(7), links).unwrap();
    (machine, responses)
}

fn ask(
    machine: &mut Machine,
    responses: &DeferredResponses,
    request: InternalRaftRequest,
) -> (Option<Answer>, Deferred) {
    let id = machine.member.request_ids().next_id();
    let claim = responses.claim(id);
    machine.member.handle(Input::Request(id, Submission::Propose(machine.encode(id.0, "", request).into())));
    (machine.reply_to(id).result.ok(), claim)
}

/// The body of a deferred response, or `None` if it was not deferred.
fn finish(claim: Deferred, copied_max: usize, step_keys: usize) -> Option<Result<Bytes, Refusal>> {
    let response = claim.take().1?;
    let mut pending = response.pending.deferring(copied_max);
    let body =
        std::iter::repeat_with(|| pending.advance(&mut Budget::new(step_keys)).unwrap()).flatten().next();
    Some(body.unwrap().map(|body| {
        let announced = body.encoded_len();
        let bytes = body.into_bytes(&response.view).unwrap();
        assert_eq!(bytes.len(), announced);
        bytes
    }))
}

fn key(rng: &mut Prng) -> Bytes {
    format!("k{}", rng.below(10)).into()
}

fn end(rng: &mut Prng) -> Bytes {
    [Bytes::new(), key(rng), "l".into()][rng.below(3) as usize].clone()
}

fn any_delete(rng: &mut Prng) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key(rng), range_end: end(rng), prev_kv: rng.chance(2, 3) }
}

/// A key may be written more than once, which only an old release would propose.
fn any_operation(rng: &mut Prng, revision: i64, levels: u64) -> Request {
    match rng.below(8 + levels) {
        0..4 => {
            let value = vec![rng.below(256) as u8; if rng.chance(1, 4) { 40_000 } else { 3 }].into();
            RequestPut(PutRequest { key: key(rng), value, prev_kv: rng.chance(2, 3), ..Default::default() })
        }
        4 => RequestDeleteRange(any_delete(rng)),
        5..8 => RequestRange(RangeRequest {
            key: key(rng),
            range_end: end(rng),
            limit: rng.below(4).cast_signed(),
            revision: if rng.chance(1, 5) { revision - rng.below(2).cast_signed() } else { 0 },
            sort_order: rng.below(3) as i32,
            sort_target: rng.below(5) as i32,
            keys_only: rng.chance(1, 4),
            count_only: rng.chance(1, 8),
            ..Default::default()
        }),
        _ => RequestTxn(any_txn(rng, revision, levels - 1)),
    }
}

fn any_txn(rng: &mut Prng, revision: i64, levels: u64) -> TxnRequest {
    txn((0..rng.below(7)).map(|_| any_operation(rng, revision, levels)).collect::<Vec<_>>())
}

#[test]
fn a_deferred_response_is_the_same_whatever_is_applied_before_it_is_read() {
    let (mut plain, (mut machine, responses)) = (boot(MemDisk::new(), 7), deferring());
    let (mut rng, mut deferred) = (Prng::new(1), 0);
    for round in 0..600 {
        let revision = plain.member.applier().revision();
        let request = match rng.below(8) {
            0 => request!(delete_range: any_delete(&mut rng)),
            _ => request!(txn: any_txn(&mut rng, revision, 2)),
        };
        let expected = plain.ask("", request.clone()).ok();
        let (answer, claim) = ask(&mut machine, &responses, request.clone());
        let (overwrites, compacts) = (format!("k{}", rng.below(10)), rng.chance(1, 3));
        for machine in [&mut plain, &mut machine] {
            let revision = machine.put(&overwrites, "later");
            if compacts {
                machine
                    .ask("", request!(compaction: CompactionRequest { revision, physical: false }))
                    .unwrap();
                machine.after_commit_interval();
            }
        }
        let body = finish(claim, [0, 100, usize::MAX][round % 3], 1 + round % 7);
        deferred += usize::from(body.is_some());
        let answer = answer.map(|answer| Answer { body: body.map_or(answer.body, Result::unwrap), ..answer });
        assert!(answer == expected, "round {round}: {request:?}");
        let counts = |machine: &Machine| machine.view.as_ref().unwrap().state.counts.store;
        assert_eq!(counts(&machine), counts(&plain), "round {round}");
    }
    assert!(deferred > 300, "{deferred}");
}

/// A response to a range of `k`, which has been overwritten and compacted since.
fn overtaken() -> (Machine, Deferred) {
    let (mut machine, responses) = deferring();
    let range = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let (_, claim) =
        ask(&mut machine, &responses, request!(txn: txn([RequestPut(put("k")), RequestRange(range)])));
    let revision = machine.put("k", "later");
    machine.ask("", request!(compaction: CompactionRequest { revision, physical: false })).unwrap();
    machine.after_commit_interval();
    assert!(!has_compacted(&mut machine));
    (machine, claim)
}

fn has_compacted(machine: &mut Machine) -> bool {
    machine.notes().iter().any(|note| matches!(note, node::Event::Compacted(..)))
}

#[test]
fn a_compaction_goes_on_once_the_response_is_read() {
    let (mut machine, claim) = overtaken();
    assert!(finish(claim, 0, 100).unwrap().is_ok());
    machine.after_commit_interval();
    assert!(has_compacted(&mut machine));
}

#[test]
fn a_response_that_is_never_read_fails_rather_than_stop_compactions() {
    let (mut machine, claim) = overtaken();
    machine.pass(31_000_000_000);
    machine.after_commit_interval();
    assert!(has_compacted(&mut machine));
    assert_eq!(finish(claim, 0, 100), Some(Err(Refusal::Compacted)));
}

#[test]
fn an_overruled_response_fails_also_if_its_own_revision_is_compacted() {
    let (mut machine, responses) = deferring();
    machine.put("k", "deleted");
    let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    let (answer, claim) =
        ask(&mut machine, &responses, request!(txn: txn([RequestPut(put("a")), RequestDeleteRange(delete)])));
    let compaction = CompactionRequest { revision: answer.unwrap().revision, physical: false };
    machine.ask("", request!(compaction: compaction)).unwrap();
    machine.pass(31_000_000_000);
    machine.after_commit_interval();
    assert_eq!(finish(claim, 0, 100), Some(Err(Refusal::Compacted)));
}

#[test]
fn nothing_is_read_for_a_client_that_is_gone() {
    let (mut machine, responses) = deferring();
    machine.put("k", &"v".repeat(10_000));
    let id = machine.member.request_ids().next_id();
    drop(responses.claim(id));
    let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    machine.member.handle(Input::Request(
        id,
        Submission::Propose(machine.encode(id.0, "", request!(delete_range: delete)).into()),
    ));
    assert!(machine.reply_to(id).result.unwrap().body.len() < 100);
    assert_eq!(machine.get("k"), None);
}
