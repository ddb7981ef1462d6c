//! The gigabyte that the members hold.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseGrantResponse, PutRequest, RangeRequest, TxnResponse};
use stdx::prng::Prng;
use tokio::task::JoinSet;

use super::scale::Scale;
use crate::harness::client::Client;
use crate::harness::requests::txn;
use crate::harness::target::{Target, runtime};

/// Keys with values of one size.
#[derive(Clone, Copy)]
pub(super) struct Prefix {
    /// Ends with `/`.
    pub(super) name: &'static str,
    pub(super) keys: u64,
    value_bytes: usize,
    pub(super) lease: i64,
}

pub(super) const SMALL: Prefix = Prefix { name: "/small/", keys: 500_000, value_bytes: 1000, lease: 0 };
pub(super) const MB_30: Prefix = Prefix { name: "/thirty/", keys: 30_000, value_bytes: 1000, lease: 0 };
pub(super) const MB_100: Prefix = Prefix { name: "/hundred/", keys: 10_000, value_bytes: 10_000, lease: 0 };
pub(super) const DELETED: Prefix = Prefix { name: "/deleted/", keys: 20_000, value_bytes: 5000, lease: 0 };
pub(super) const LEASED: Prefix = Prefix { name: "/leased/", keys: 200_000, value_bytes: 100, lease: 1 };
const LARGE: Prefix = Prefix { name: "/large/", keys: 250, value_bytes: 1_000_000, lease: 0 };

impl Prefix {
    pub(super) fn key(&self, number: u64) -> Bytes {
        format!("{}{number:07}", self.name).into()
    }
}

/// The range of the keys that start with `prefix`, which ends with `/`.
pub(super) fn under(prefix: &'static str) -> RangeRequest {
    let range_end = format!("{}0", prefix.trim_end_matches('/')).into();
    RangeRequest { key: prefix.into(), range_end, ..RangeRequest::default() }
}

/// Bytes that gzip cannot compress.
pub(super) fn random(bytes: usize) -> Bytes {
    let mut prng = Prng::new(1);
    std::iter::repeat_with(|| prng.next_u64().to_le_bytes()).flatten().take(bytes).collect()
}

pub(super) fn write(target: &Target, scale: &Scale) -> anyhow::Result<()> {
    let pool = random(2 * LARGE.value_bytes);
    runtime()?.block_on(async {
        let client = Client::connect(target).await?;
        let grant = LeaseGrantRequest { id: LEASED.lease, ttl: 3600 };
        client.call::<LeaseGrantResponse>("etcdserverpb.Lease/LeaseGrant", &grant).await?;
        for prefix in [LARGE, SMALL, MB_30, MB_100, DELETED, LEASED] {
            let puts = Rc::new(RefCell::new(puts(prefix, scale.of(prefix.keys), pool.clone())));
            let per_txn = (LARGE.value_bytes / prefix.value_bytes).min(TXN_OPS_MAX);
            let mut writers = JoinSet::new();
            for _ in 0..WRITERS {
                let (client, puts) = (client.clone(), Rc::clone(&puts));
                writers.spawn_local(async move {
                    loop {
                        let request = txn(puts.borrow_mut().by_ref().take(per_txn));
                        if request.success.is_empty() {
                            return anyhow::Ok(());
                        }
                        client.call::<TxnResponse>("etcdserverpb.KV/Txn", &request).await?;
                    }
                });
            }
            writers.join_all().await.into_iter().collect::<anyhow::Result<()>>()?;
        }
        Ok(())
    })
}

/// One for each key. The orders by key, by revision and by value all differ.
fn puts(prefix: Prefix, keys: u64, pool: Bytes) -> impl Iterator<Item = Request> {
    let offsets = (0..).step_by(STRIDE).map(|offset| offset % LARGE.value_bytes);
    (0..keys).zip(offsets).map(move |(number, offset)| {
        Request::RequestPut(PutRequest {
            key: prefix.key(number * STRIDE as u64 % keys),
            value: pool.slice(offset..offset + prefix.value_bytes),
            lease: prefix.lease,
            ..PutRequest::default()
        })
    })
}

/// The default of `--max-txn-ops`.
pub(super) const TXN_OPS_MAX: usize = 128;
const WRITERS: usize = 8;
/// A prime that divides no number of keys.
const STRIDE: usize = 104_729;
