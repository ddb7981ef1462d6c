//! The permissions that each request needs. All access to keys is authorized here (contract C14).
//!
//! A write is authorized at apply, with the identity in its entry. A read is authorized in the view that it reads, so a revoked permission
//! cannot expose later data.

use crate::answer::Refusal;
use crate::auth::{Auth, Identity, Kind};
use crate::lease_store::Leases;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use types::LeaseId;

/// An operation to authorize.
#[derive(Clone, Copy, Debug)]
pub enum Access<'a> {
    /// Read a range.
    Range(&'a RangeRequest),
    /// Put a key. With a lease, it also needs write permission for all keys of that lease.
    Put(&'a PutRequest, &'a Leases),
    /// Delete a range.
    Delete(&'a DeleteRangeRequest),
    /// A whole transaction: its compares, both branches, and nested transactions.
    Txn(&'a TxnRequest, &'a Leases),
    /// Revoke a lease, which deletes its keys.
    Lease(i64, &'a Leases),
}

/// Checks that `who` has the permissions for `access`.
///
/// # Errors
/// `Refusal::Auth` if access is denied. Nothing is denied while auth is disabled.
pub fn authorise(auth: &Auth, who: &Identity, access: Access<'_>) -> Result<(), Refusal> {
    if !auth.is_enabled() {
        return Ok(());
    }
    let permit = |kind, key: &[u8], range_end: &[u8]| auth.permit(who, kind, key, range_end);
    match access {
        Access::Range(range) => permit(Kind::Read, &range.key, &range.range_end)?,
        Access::Put(put, leases) => {
            permit(Kind::Write, &put.key, &[])?;
            authorise(auth, who, Access::Lease(put.lease, leases))?;
            if put.prev_kv {
                permit(Kind::Read, &put.key, &[])?;
            }
        }
        Access::Delete(delete) => {
            permit(Kind::Write, &delete.key, &delete.range_end)?;
            if delete.prev_kv {
                permit(Kind::Read, &delete.key, &delete.range_end)?;
            }
        }
        Access::Txn(txn, leases) => {
            for compare in &txn.compare {
                permit(Kind::Read, &compare.key, &compare.range_end)?;
            }
            for operation in txn.success.iter().chain(&txn.failure) {
                authorise_operation(auth, who, operation, leases)?;
            }
        }
        Access::Lease(lease, leases) => {
            if lease != 0 && auth.permit_administration(who).is_err() {
                leases.attached().read(LeaseId(lease), |keys| auth.permit_keys(who, Kind::Write, keys))?;
            }
        }
    }
    Ok(())
}

fn authorise_operation(
    auth: &Auth,
    who: &Identity,
    operation: &RequestOp,
    leases: &Leases,
) -> Result<(), Refusal> {
    match &operation.request {
        Some(Request::RequestRange(range)) => authorise(auth, who, Access::Range(range)),
        Some(Request::RequestPut(put)) => authorise(auth, who, Access::Put(put, leases)),
        Some(Request::RequestDeleteRange(delete)) => authorise(auth, who, Access::Delete(delete)),
        Some(Request::RequestTxn(txn)) => authorise(auth, who, Access::Txn(txn, leases)),
        None => Ok(()),
    }
}
