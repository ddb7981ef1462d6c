//! Shapes that read, watch and compact the long history of one key.

use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{self as pb, RangeRequest};

use super::case::{Case, for_each};
use super::fixture::Work::{Constant, Linear};
use super::fixture::{Fixture, fixture, shape};
use super::kv::{FIRST_REVISION, PRIME, commit, compact, delete, exists, get, key, put};
use super::role::{BOTH, ROOT};
use super::watch;
use crate::harness::requests::txn;

/// N revisions of the first key, and then one of the second.
pub(super) const OVERWRITTEN: Fixture = fixture(
    "history",
    10_000,
    store_history,
    &[
        shape("range-old", BOTH, Constant, 50, |case| get_old(case, 1)),
        shape("watch-old", BOTH, Linear, 1, watch::from_old_revisions),
        shape("watch-history", BOTH, Linear, 1, |case| watch::replay(case, case.size, false)),
    ],
);

/// The first key was created and deleted N times.
pub(super) const RECREATED: Fixture = fixture(
    "recreated",
    12_000,
    store_recreated,
    &[
        shape("recreated-range", BOTH, Constant, 50, |case| get_old(case, 2)),
        shape("recreated-watch", BOTH, Linear, 1, |case| watch::replay(case, 2 * case.size, true)),
        shape("recreated-compact", ROOT, Linear, 1, |case| {
            case.measure(async { compact(case, 2 * case.size as i64 + 1).await.map(|()| 1) })
        }),
    ],
);

fn store_history(case: &Case) -> anyhow::Result<()> {
    case.block_on(for_each(0..case.size, async |_| case.root.send("KV/Put", &put(key(0), 0)).await))?;
    case.block_on(case.root.send("KV/Put", &put(key(1), 0)))
}

fn store_recreated(case: &Case) -> anyhow::Result<()> {
    let toggle = pb::TxnRequest {
        compare: vec![exists(key(0), Bytes::new())],
        failure: txn([Request::RequestPut(put(key(0), 0))]).success,
        ..txn([Request::RequestDeleteRange(delete(key(0), Bytes::new()))])
    };
    case.block_on(for_each(0..2 * case.size, async |_| case.root.send("KV/Txn", &toggle).await))
}

/// Reads the first key, which was put at every `step`th revision, at revisions all over its history.
fn get_old(case: &Case, step: usize) -> anyhow::Result<()> {
    case.concurrently(async |number| {
        let read = |index| {
            let revision = FIRST_REVISION + (index * PRIME % case.size * step) as i64;
            Request::RequestRange(RangeRequest { revision, ..get(key(0)) })
        };
        commit(case.client(), &txn((number * OLD_READS..(number + 1) * OLD_READS).map(read))).await
    })
}

/// In one transaction, so that the lookups outweigh the RPC.
const OLD_READS: usize = 50;
