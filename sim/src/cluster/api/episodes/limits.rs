//! Requests at the limits of `docs/sizing.md` and just beyond them, and invalid ones.

use super::{any_voter, decode, fresh_name, same, succeeds, wrong, yields};
use crate::cluster::api::client::Client;
use crate::cluster::api::kv::get;
use crate::request::{put_of, txn_of};
use bytes::Bytes;
use proto::etcdserverpb::{self as pb, request_op::Request};
use service::api::{ApiError, error};
use service::{Host, Result, kv, lease};

pub async fn run(mut root: Client) -> Result<()> {
    let (world, key) = (root.world.clone(), Bytes::from(fresh_name(&root.world)));
    let host = any_voter(&world)?;
    let (operations, bytes) = (host.settings().txn_ops_max, host.settings().request_bytes_max);
    for (operation, expected) in requests(&key, operations, bytes) {
        match &operation {
            Request::RequestTxn(txn) => {
                yields!(root, "Txn", kv::txn, &txn.clone().into(), expected).map(drop)
            }
            // The same check applies inside a transaction.
            _ if world.below(2) == 0 => {
                yields!(root, "Txn", kv::txn, &txn_of([operation.clone()]).into(), expected).map(drop)
            }
            Request::RequestPut(put) => yields!(root, "Put", super::put, put, expected).map(drop),
            Request::RequestDeleteRange(it) => {
                yields!(root, "DeleteRange", kv::delete_range, it, expected).map(drop)
            }
            Request::RequestRange(range) => root
                .expect("Range", expected, async |caller| kv::range(caller, range, 0).await)
                .await
                .map(drop),
        }?;
    }
    let request = pb::LeaseGrantRequest { id: 0, ttl: 9_000_000_001 };
    yields!(root, "LeaseGrant", lease::grant, request, error::LEASE_TTL_TOO_LARGE)?;
    let request = pb::LeaseGrantRequest { id: 0, ttl: -world.below(2).cast_signed() };
    let granted: pb::LeaseGrantResponse = decode(succeeds!(root, "LeaseGrant", lease::grant, request)?)?;
    same(&world, "the sign of a chosen ID, and the least TTL", (granted.id.signum(), granted.ttl), (1, 1))?;
    exhaust_leases(&mut root).await
}

fn requests(key: &Bytes, operations: usize, bytes: usize) -> Vec<(Request, Option<ApiError>)> {
    let (put, read) = (|| put_of(key.clone(), "v"), Request::RequestRange(get(key.clone())));
    let flat = |count: usize| txn_of(vec![read.clone(); count]);
    let nested = |inner: usize| {
        let last = Request::RequestTxn(flat(inner));
        Request::RequestTxn(txn_of(vec![read.clone(); operations - 3].into_iter().chain([last])))
    };
    let compares = |key: &Bytes, count: usize| {
        let compare = vec![pb::Compare { key: key.clone(), ..Default::default() }; count];
        Request::RequestTxn(pb::TxnRequest { compare, ..flat(1) })
    };
    let failure = pb::TxnRequest { failure: flat(operations + 1).success, ..flat(1) };
    let rejected = [
        (Request::RequestTxn(flat(operations + 1)), error::TOO_MANY_OPS),
        (Request::RequestTxn(failure), error::TOO_MANY_OPS),
        (compares(key, operations + 1), error::TOO_MANY_OPS),
        (nested(3), error::TOO_MANY_OPS),
        (Request::RequestPut(put_of(key.clone(), vec![0; bytes])), error::REQUEST_TOO_LARGE),
        (compares(&Bytes::new(), 1), error::EMPTY_KEY),
        (Request::RequestPut(Default::default()), error::EMPTY_KEY),
        (Request::RequestRange(Default::default()), error::EMPTY_KEY),
        (Request::RequestDeleteRange(Default::default()), error::EMPTY_KEY),
        (Request::RequestPut(pb::PutRequest { ignore_value: true, ..put() }), error::VALUE_PROVIDED),
        (
            Request::RequestPut(pb::PutRequest { ignore_lease: true, lease: 1, ..put() }),
            error::LEASE_PROVIDED,
        ),
        (
            Request::RequestRange(pb::RangeRequest { sort_order: 9, ..get(key.clone()) }),
            error::INVALID_SORT_OPTION,
        ),
    ];
    let accepted = [Request::RequestTxn(flat(operations)), nested(2)].map(|request| (request, None));
    rejected.into_iter().map(|(request, error)| (request, Some(error))).chain(accepted).collect()
}

/// Grants leases until `--max-leases` rejects one.
async fn exhaust_leases(root: &mut Client) -> Result<()> {
    let (world, host) = (root.world.clone(), any_voter(&root.world)?);
    let (Some(limit), mut granted) = (world.limits.leases_max, Vec::new()) else { return Ok(()) };
    loop {
        let request = pb::LeaseGrantRequest { id: world.serial().cast_signed(), ttl: 3600 };
        if root
            .call_at(&host, "LeaseGrant", async |caller| lease::grant(caller, request).await)
            .await
            .is_err()
        {
            break;
        }
        granted.push(request.id);
        if host.with_lessor(apply::lease::Lessor::lease_count) as u64 > limit {
            return Err(wrong(&world, format!("a member grants more than {limit} leases")));
        }
    }
    for id in granted {
        succeeds!(root, "LeaseRevoke", lease::revoke, pb::LeaseRevokeRequest { id })?;
    }
    Ok(())
}
