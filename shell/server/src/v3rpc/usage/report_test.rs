//! Reports of a member on a disk in memory.

use super::{Sample, cluster_trends, usage_report};
use crate::v3rpc::advisories_test::{DENIED, guarded};
use crate::v3rpc::harness::Harness;
use crate::v3rpc::kv;
use extapi::usage::Kind;
use extapi::usage::report::Report;
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, request_op::Request,
};
use service::Credentials;
use std::time::Duration;
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

async fn report(harness: &Harness) -> Report {
    usage_report(&harness.caller.host, Credentials::None).await.unwrap()
}

fn sizes(report: &Report) -> Vec<(&str, u64)> {
    report.largest_prefixes.iter().map(|row| (row.prefix.as_str(), row.keys)).collect()
}

async fn compact(harness: &mut Harness, revision: i64) {
    let (request, caller) = (CompactionRequest { revision, physical: false }, harness.caller.clone());
    harness.run(kv::compact(request, caller)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_root_gets_a_report_while_auth_is_enabled() {
    let local = guarded().await.caller.host;
    let outcome = async |credentials| {
        let report = usage_report(&local, credentials).await;
        report.map(|found| found.members[0].vitals.as_ref().unwrap().leases).map_err(|status| status.message)
    };
    let checks = async {
        assert_eq!(outcome(Credentials::Certificate("root".into())).await, Ok(1));
        assert_eq!(outcome(Credentials::None).await.unwrap_err(), "etcdserver: user name is empty");
        assert_eq!(
            outcome(Credentials::Token("made.1".into())).await.unwrap_err(),
            "etcdserver: invalid auth token"
        );
        assert_eq!(outcome(Credentials::Certificate("alice".into())).await.unwrap_err(), DENIED);
        let trends_as =
            async |name: &str| cluster_trends(&local, Credentials::Certificate(name.into())).await;
        assert_eq!(trends_as("root").await.unwrap().members.len(), 1);
        assert_eq!(trends_as("alice").await.unwrap_err().message, DENIED);
    };
    LocalSet::new().run_until(checks).await;
}

#[tokio::test(start_paused = true)]
async fn a_report_follows_the_store_and_holds_no_value() {
    let mut harness = Harness::new(0);
    let caller = harness.caller.clone();
    let checks = async {
        // The record of the first is too large for the index to know its length.
        for (key, len) in [("/huge/a", (1 << 20) - 60), ("/small/a", 600), ("/small/b", 600)] {
            let key = format!("{key}{}", "k".repeat(20)).into();
            let value = b"secret".iter().copied().cycle().take(len).collect();
            harness
                .run(kv::put(PutRequest { key, value, ..PutRequest::default() }, caller.clone()))
                .await
                .unwrap();
        }
        caller.account(&Sample {
            client: "user:a",
            key: b"/small/a",
            kind: Kind::Write,
            ..Sample::default()
        });
        let first = report(&harness).await;
        assert_eq!((sizes(&first), first.prefixes_revision), (vec![("/huge/", 1), ("/small/", 2)], 4));
        assert!(first.largest_prefixes[0].bytes > 1_000_000);
        assert_eq!([&first.clients[0].client, &first.busiest_prefixes[0].prefix], ["user:a", "/small/"]);
        assert!(first.members[0].is_leader && first.members[0].lag_entries == Some(0));
        assert!(!serde_json::to_string(&first).unwrap().contains("secret"));

        let delete = DeleteRangeRequest { key: "/h".into(), range_end: "/i".into(), prev_kv: false };
        harness.run(kv::delete_range(delete, caller.clone())).await.unwrap();
        assert_eq!(sizes(&report(&harness).await), [("/huge/", 0), ("/small/", 2)]);
        compact(&mut harness, 5).await;
        let second = report(&harness).await;
        assert_eq!(sizes(&second), [("/small/", 2)]);
        assert_eq!(second.clients.len(), 1, "reports are not load");
    };
    LocalSet::new().run_until(checks).await;
}

#[tokio::test(start_paused = true)]
async fn a_large_store_is_scanned_in_the_background() {
    let mut harness = Harness::new(0);
    let caller = harness.caller.clone();
    let checks = async {
        for batch in 0..480 {
            let put =
                |number| PutRequest { key: format!("/k/{batch}-{number}").into(), ..PutRequest::default() };
            let success =
                (0..125).map(|number| RequestOp { request: Some(Request::RequestPut(put(number))) });
            let txn = TxnRequest { success: success.collect(), ..TxnRequest::default() };
            harness.run(kv::txn(txn.into(), caller.clone())).await.unwrap();
        }
        assert_eq!(report(&harness).await.prefixes_revision, 0);
        sleep(Duration::from_secs(1)).await;
        let report = report(&harness).await;
        assert_eq!((sizes(&report), report.prefixes_revision), (vec![("/k/", 60_000)], 481));
    };
    LocalSet::new().run_until(checks).await;
}

#[test]
fn the_scan_reads_on_another_thread_and_survives_a_cancelled_report() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().max_blocking_threads(1).build();
    LocalSet::new().block_on(&runtime.unwrap(), async {
        let mut harness = Harness::new(0);
        let (put, caller) =
            (PutRequest { key: "/k/a".into(), ..PutRequest::default() }, harness.caller.clone());
        harness.run(kv::put(put, caller)).await.unwrap();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let _occupies_the_pool = os::unwind::spawn_blocking(move || released.recv());
        let _cancelled = timeout(Duration::from_millis(50), report(&harness)).await;
        assert_eq!(report(&harness).await.prefixes_revision, 0, "it has read on this thread");
        drop(release);
        let scanned = async {
            while report(&harness).await.prefixes_revision == 0 {
                tokio::task::yield_now().await;
            }
        };
        timeout(Duration::from_secs(60), scanned).await.expect("the scan goes on");
    });
}

#[tokio::test(start_paused = true)]
async fn history_counts_once_and_until_it_is_compacted() {
    async fn put(harness: &mut Harness, key: &'static str, kilobytes: usize) {
        let request =
            PutRequest { key: key.into(), value: vec![0; kilobytes * 1000].into(), ..PutRequest::default() };
        let caller = harness.caller.clone();
        harness.run(kv::put(request, caller)).await.unwrap();
    }
    /// Each prefix with its live kilobytes and those of its history.
    async fn rows(harness: &Harness) -> Vec<String> {
        let found = usage_report(&harness.caller.host, Credentials::None).await.unwrap();
        let rows = found.largest_prefixes.iter().map(|row| (row, row.history_bytes.unwrap()));
        rows.map(|(row, history)| format!("{} {} {}", row.prefix, row.bytes / 1000, history / 1000)).collect()
    }
    let mut harness = Harness::new(0);
    let checks = async {
        put(&mut harness, "/cold/key", 100).await;
        for _ in 0..7 {
            put(&mut harness, "/hot/key", 900).await;
        }
        put(&mut harness, "/hot/key", 1).await;
        assert_eq!(rows(&harness).await, ["/hot/ 1 6300", "/cold/ 100 0"]);
        put(&mut harness, "/hot/key", 2).await;
        assert_eq!(rows(&harness).await, ["/hot/ 2 6301", "/cold/ 100 0"]);
        // Keeps the last large value, which is the state at that revision.
        compact(&mut harness, 9).await;
        assert_eq!(rows(&harness).await, ["/hot/ 2 901", "/cold/ 100 0"]);
        compact(&mut harness, 11).await;
        assert_eq!(rows(&harness).await, ["/cold/ 100 0", "/hot/ 2 0"]);
    };
    LocalSet::new().run_until(checks).await;
}
