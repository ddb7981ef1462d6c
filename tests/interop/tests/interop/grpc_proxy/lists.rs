//! Large responses through oxetcd's proxy.
#![allow(clippy::unwrap_used)]

use super::streams::{MEMBERS, Setup, connect, in_time, put};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;

const MIB: u64 = 1 << 20;

/// Stores `mib` keys of 1 MiB, and returns the request that lists them.
async fn fill(setup: &Setup, prefix: &str, mib: u64) -> pb::RangeRequest {
    for number in 0..mib {
        setup.put(&format!("{prefix}k{number:02}"), 1 << 20).await;
    }
    pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

#[tokio::test]
async fn lists_that_nobody_reads_are_not_held_and_delay_no_other_client() {
    for member in MEMBERS {
        let Some(setup) = Setup::start(member, &["--max-concurrent-streams=4"], &[]) else { return };
        let list = fill(&setup, "", 96).await;
        let before = setup.proxy.resident_bytes();
        let mut stalled = Vec::new();
        for _ in 0..4 {
            stalled.push(connect(&setup.door).begin_range(&list).await.unwrap());
        }
        let other = connect(&setup.door);
        let expected = setup.direct.range(list.clone()).await.unwrap();
        assert!(in_time(other.range(list.clone())).await.unwrap() == expected);
        // Each is ahead of its reader by a window, which is 32 MiB at most.
        let grown = setup.proxy.resident_bytes().saturating_sub(before);
        assert!(grown < 4 * 48 * MIB, "{grown} bytes for four lists of 96 MiB");
        other.put(put("x", 1)).await.unwrap();
        assert!(in_time(stalled.remove(0).whole()).await.unwrap() == expected);
    }
}

#[tokio::test]
async fn large_responses_arrive_whole_within_the_smallest_budget() {
    for (prefix, namespace) in [("", "--namespace="), ("ns/", "--namespace=ns/")] {
        let Some(setup) = Setup::start("etcd", &[], &[namespace, "--memory-budget-bytes=33554432"]) else {
            return;
        };
        let (list, client) = (fill(&setup, prefix, 40).await, connect(&setup.door));
        let (first, second) = tokio::join!(client.range(list.clone()), client.range(list.clone()));
        let kvs = first.unwrap().kvs;
        assert!(kvs == second.unwrap().kvs);
        assert!(
            kvs.iter()
                .map(|kv| (kv.key.clone(), kv.value.len()))
                .eq((0..40).map(|n| (format!("k{n:02}").into(), 1 << 20)))
        );

        let success = vec![pb::RequestOp { request: Some(Request::RequestRange(list.clone())) }];
        let read = client.txn(pb::TxnRequest { success, ..Default::default() }).await.unwrap();
        let Some(pb::response_op::Response::ResponseRange(range)) = &read.responses[0].response else {
            panic!("the response is that of a range");
        };
        assert!(range.kvs == kvs);

        let delete = pb::DeleteRangeRequest { key: list.key, range_end: list.range_end, prev_kv: true };
        assert!(client.delete_range(delete).await.unwrap().prev_kvs == kvs);
        setup.expect_metric_in("etcd_grpc_proxy_memory_used_bytes", 0..=MIB).await;
    }
}

#[tokio::test]
async fn a_list_that_has_outgrown_the_cache_is_not_served_from_it() {
    let Some(setup) = Setup::start("etcd", &[], &[]) else { return };
    let (list, client) = (fill(&setup, "", 0).await, connect(&setup.door));
    let cached = pb::RangeRequest { serializable: true, ..list.clone() };
    assert_eq!(client.range(cached.clone()).await.unwrap().count, 0);
    fill(&setup, "", 2).await;
    assert_eq!(client.range(list).await.unwrap().count, 2);
    assert_eq!(client.range(cached).await.unwrap().count, 2);
}

#[tokio::test]
async fn a_stalled_reader_of_a_rewritten_list_gives_way() {
    let Some(setup) = Setup::start("etcd", &[], &["--namespace=ns/", "--memory-budget-bytes=134217728"])
    else {
        return;
    };
    let list = fill(&setup, "ns/", 48).await;
    let _stalled = connect(&setup.door).begin_range(&list).await.unwrap();
    assert_eq!(connect(&setup.door).range(list).await.unwrap().count, 48);
}
