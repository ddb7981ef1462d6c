//! What the KV handlers reserve, and that a request without memory is not proposed.

use crate::v3rpc::advisories_test::DENIED;
use crate::v3rpc::caller::Caller;
use crate::v3rpc::harness::Harness;
use crate::v3rpc::kv;
use admission::{ClientRules, Clients, Origin, Reservation};
use grpc::{Reply, Status};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request::{self, RequestPut, RequestRange};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use service::api::TxnMessage;
use std::time::Duration;
use stdx::Instant;
use tokio::task::LocalSet;

const MIB: u64 = 1 << 20;
const BUDGET: u64 = 16 * MIB;

/// 10 MB under `k`, which is more than a request may reserve.
async fn filled() -> Harness {
    let mut harness = Harness::with_clients(0, Clients::new(Some(BUDGET), ClientRules::default(), None));
    for number in 0..10 {
        let put = |key| PutRequest { value: vec![7; 10_000].into(), ..put(&format!("k{number}{key:02}")) };
        let request = txn((0..100).map(put).map(RequestPut));
        harness.run(kv::txn(request, harness.caller.clone())).await.unwrap();
    }
    harness
}

fn client(harness: &Harness, user: &str) -> Caller {
    let account = harness
        .caller
        .member()
        .overload
        .clients
        .open(Origin { user: Some(user), ..Origin::default() }, Instant::ZERO);
    Caller { account, ..harness.user(user) }
}

fn used_bytes(harness: &Harness) -> u64 {
    harness.caller.member().overload.clients.budget().used_bytes()
}

fn applied(harness: &Harness) -> types::LogIndex {
    harness.caller.view().unwrap().state.applied
}

fn put(key: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), ..PutRequest::default() }
}

fn all() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() }
}

fn by_value() -> RangeRequest {
    RangeRequest { sort_target: SortTarget::Value.into(), sort_order: SortOrder::Ascend.into(), ..all() }
}

fn txn(operations: impl IntoIterator<Item = Request>) -> TxnMessage {
    let success = operations.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    TxnRequest { success, ..TxnRequest::default() }.into()
}

/// Every way to get all values in one response; the last one deletes them.
async fn read_all(way: usize, caller: Caller) -> Result<Reply, Status> {
    let ranges = || std::iter::repeat_n(RequestRange(all()), 20);
    match way {
        0 => kv::range(all(), caller).await,
        1 => kv::txn(txn(ranges()), caller).await,
        2 => kv::txn(txn(ranges().chain([RequestPut(put("other"))])), caller).await,
        _ => {
            kv::delete_range(
                DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true },
                caller,
            )
            .await
        }
    }
}

#[tokio::test(start_paused = true)]
async fn responses_larger_than_the_budget_are_streamed_within_it() {
    let test = async {
        let mut harness = filled().await;
        for way in 0..4 {
            let reply = harness.run(read_all(way, client(&harness, "user"))).await.unwrap();
            assert!(reply.message_len() > 10_000_000, "{way}");
            assert!((MIB / 4..2 * MIB).contains(&used_bytes(&harness)), "{way}: {}", used_bytes(&harness));
            drop(reply);
            assert_eq!(used_bytes(&harness), 0, "{way}");
        }
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_without_memory_waits_before_its_proposal() {
    let test = async {
        let mut harness = filled().await;
        let greedy = client(&harness, "greedy");
        let reserve = || {
            let mut memory = Reservation::new(&greedy.account);
            memory.try_cover(MIB / 16).ok().map(|()| memory)
        };
        let (held, before): (Vec<_>, _) = (std::iter::from_fn(reserve).collect(), applied(&harness));
        for way in 0..4 {
            let waiting = harness.run(read_all(way, greedy.clone()));
            assert!(
                tokio::time::timeout(Duration::from_secs(30), waiting).await.is_err()
                    && applied(&harness) == before,
                "{way}"
            );
        }
        harness.run(read_all(0, client(&harness, "other"))).await.unwrap();
        let free = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            drop(held);
        };
        tokio::join!(harness.run(read_all(2, greedy.clone())), free).0.unwrap();
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_can_never_fit_names_the_limit_and_is_not_proposed() {
    let test = async {
        let mut harness = filled().await;
        let (caller, before) = (client(&harness, "user"), applied(&harness));
        let sorted = || RequestRange(by_value());
        for result in [
            harness.run(kv::range(by_value(), caller.clone())).await,
            harness.run(kv::txn(txn([sorted()]), caller.clone())).await,
            harness.run(kv::txn(txn([RequestPut(put("other")), sorted()]), caller.clone())).await,
        ] {
            let error = result.unwrap_err();
            assert!(error.message.contains("--memory-budget-bytes=16777216"), "{error:?}");
        }
        assert_eq!((applied(&harness), used_bytes(&harness)), (before, 0));
        let half = RangeRequest { range_end: "k5".into(), ..by_value() };
        harness.run(kv::range(half, caller)).await.unwrap();
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
async fn a_user_learns_nothing_about_the_size_of_forbidden_keys() {
    let test = async {
        let mut harness = crate::v3rpc::advisories_test::guard(filled().await).await;
        let request = txn([RequestPut(put("a")), RequestRange(by_value())]);
        let error = harness.run(kv::txn(request, client(&harness, "alice"))).await.unwrap_err();
        assert_eq!(error.message, DENIED);
    };
    LocalSet::new().run_until(test).await;
}
