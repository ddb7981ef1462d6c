//! What the offender sends.

use bytes::Bytes;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
};

use super::dataset::{DELETED, LEASED, MB_30, MB_100, SMALL, TXN_OPS_MAX, random, under};
use super::offender::{Rpc, Work};
use super::scale::Scale;
use crate::harness::requests::txn;

pub(super) struct Load {
    pub(super) name: &'static str,
    /// For the reader of the table.
    pub(super) about: &'static str,
    pub(super) work: fn(&Scale) -> anyhow::Result<Work>,
}

/// In the order in which they run. Those that delete or add stored data come last.
pub(super) const LOADS: &[Load] = &[
    Load {
        name: "txn-128",
        about: "a txn of 128 ranges over 30 MB",
        work: |_| Ok(repeat(1, 1, [ranges(TXN_OPS_MAX, None)?])),
    },
    Load {
        name: "txn-128-put",
        about: "the same, one of them a put",
        work: |_| Ok(repeat(1, 1, [ranges(TXN_OPS_MAX - 1, Some(put("/txn/key", 1)))?])),
    },
    Load {
        name: "txn-60",
        about: "60 ranges, which fit a gRPC message",
        work: |_| Ok(repeat(1, 1, [ranges(60, None)?])),
    },
    Load {
        name: "txn-60-put",
        about: "the same and a put",
        work: |_| Ok(repeat(1, 1, [ranges(60, Some(put("/txn/key", 1)))?])),
    },
    Load {
        name: "txn-100mb",
        about: "8 read-only txns of 100 MB",
        work: |_| Ok(repeat(8, 1, [txn_of_100_mb()?])),
    },
    Load {
        name: "lists",
        about: "100 full lists",
        work: |scale| Ok(repeat(scale.of(100), 1, [Rpc::new(RANGE, &all())?])),
    },
    Load {
        name: "sort-value",
        about: "4 full lists sorted by value",
        work: |_| Ok(repeat(4, 1, [sorted(all(), SortTarget::Value)?])),
    },
    Load {
        name: "sort-mod",
        about: "4 full lists sorted by mod revision",
        work: |_| Ok(repeat(4, 1, [sorted(all(), SortTarget::Mod)?])),
    },
    Load {
        name: "keys-only",
        about: "32 full lists of keys",
        work: |scale| {
            Ok(repeat(scale.of(32), 1, [Rpc::new(RANGE, &RangeRequest { keys_only: true, ..all() })?]))
        },
    },
    Load {
        name: "gzip",
        about: "4 full lists and 4 of 30 MB, with gzip",
        work: |_| Ok(repeat(8, 1, [Rpc::gzip(RANGE, &all())?, Rpc::gzip(RANGE, &under(MB_30.name))?])),
    },
    Load {
        name: "json",
        about: "the same through the JSON gateway",
        work: |_| Ok(Work::Gateway { connections: 8, ranges: vec![all(), under(MB_30.name)] }),
    },
    Load {
        name: "unread-large",
        about: "800 lists and txns of 30 MB to 1 GB, never read",
        work: |scale| {
            let rpcs =
                vec![Rpc::new(RANGE, &all())?, txn_of_100_mb()?, sorted(under(MB_30.name), SortTarget::Mod)?];
            Ok(Work::Unread { connections: scale.of(200).max(6), streams: 4, rpcs })
        },
    },
    Load {
        name: "unread-small",
        about: "10,000 lists of 200 KB, never read",
        work: |scale| {
            let range = RangeRequest { key: SMALL.key(0), range_end: SMALL.key(200), ..Default::default() };
            Ok(Work::Unread { connections: scale.of(200), streams: 50, rpcs: vec![Rpc::new(RANGE, &range)?] })
        },
    },
    Load {
        name: "watchers",
        about: "watchers until rejected, at most 4 million",
        work: |scale| Ok(Work::Watchers { connections: 16, each: scale.of(250_000) }),
    },
    Load {
        name: "watch-unread",
        about: "20,000 watchers on 200 unread streams, during puts of 10 KB",
        work: |scale| {
            let put = Rpc::new(PUT, &put("/watched/key", 10_000))?;
            Ok(Work::UnreadWatchers { connections: scale.of(200), each: 100, range: under("/watched/"), put })
        },
    },
    Load {
        name: "delete",
        about: "a DeleteRange of 100 MB with `prev_kv`",
        work: |_| {
            let RangeRequest { key, range_end, .. } = under(DELETED.name);
            let request = DeleteRangeRequest { key, range_end, prev_kv: true };
            Ok(Work::Once(Rpc::new("etcdserverpb.KV/DeleteRange", &request)?))
        },
    },
    Load {
        name: "revoke",
        about: "the revoke of a lease with 200,000 keys",
        work: |_| {
            let request = LeaseRevokeRequest { id: LEASED.lease };
            Ok(Work::Once(Rpc::new("etcdserverpb.Lease/LeaseRevoke", &request)?))
        },
    },
    Load {
        name: "puts",
        about: "1,000 puts of 1 MB",
        work: |scale| Ok(repeat(scale.of(100), 10, [Rpc::new(PUT, &put("/puts/key", 1_000_000))?])),
    },
    Load {
        name: "grants",
        about: "1,000 lease grants",
        work: |scale| {
            let grant = Rpc::new("etcdserverpb.Lease/LeaseGrant", &LeaseGrantRequest { id: 0, ttl: 3600 })?;
            Ok(repeat(scale.of(100), 10, [grant]))
        },
    },
];

fn repeat(connections: u64, streams: u32, rpcs: impl Into<Vec<Rpc>>) -> Work {
    Work::Repeat { connections, streams, rpcs: rpcs.into() }
}

fn all() -> RangeRequest {
    let zero = Bytes::from_static(b"\0");
    RangeRequest { key: zero.clone(), range_end: zero, ..RangeRequest::default() }
}

fn sorted(range: RangeRequest, target: SortTarget) -> anyhow::Result<Rpc> {
    let (sort_target, sort_order) = (target.into(), SortOrder::Descend.into());
    Rpc::new(RANGE, &RangeRequest { sort_target, sort_order, ..range })
}

fn put(key: &'static str, value_bytes: usize) -> PutRequest {
    PutRequest { key: key.into(), value: random(value_bytes), ..PutRequest::default() }
}

fn ranges(count: usize, put: Option<PutRequest>) -> anyhow::Result<Rpc> {
    let ranges = std::iter::repeat_n(Request::RequestRange(under(MB_30.name)), count);
    Rpc::new(TXN, &txn(ranges.chain(put.map(Request::RequestPut))))
}

fn txn_of_100_mb() -> anyhow::Result<Rpc> {
    Rpc::new(TXN, &txn([Request::RequestRange(under(MB_100.name))]))
}

const RANGE: &str = "etcdserverpb.KV/Range";
const PUT: &str = "etcdserverpb.KV/Put";
const TXN: &str = "etcdserverpb.KV/Txn";
