//! What each request needs of whoever asks: the one place where access to keys is decided (contract C14).
//!
//! Writes are decided on when they are applied, with the identity that travels in their entry; reads inside the view that
//! they read, so that a permission which is gone cannot serve a reader any more.

use crate::answer::Refusal;
use crate::lease::Leases;
use auth::{Auth, Identity, Kind};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

/// What somebody wants to do.
#[derive(Clone, Copy, Debug)]
pub enum Access<'a> {
    /// Read a range.
    Range(&'a RangeRequest),
    /// Put a key. One attached to a lease ends with it, so that takes the right to write all keys of the lease.
    Put(&'a PutRequest, &'a Leases),
    /// Delete a range.
    Delete(&'a DeleteRangeRequest),
    /// All of a transaction, both branches and those inside.
    Txn(&'a TxnRequest, &'a Leases),
    /// End a lease, and with it its keys.
    Lease(i64, &'a Leases),
}

/// Whether `who` may do that.
///
/// # Errors
/// The refusal that it earns; none while authentication is off.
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
            if let Some(keys) = leases.keys(lease).filter(|_| auth.permit_administration(who).is_err()) {
                auth.permit_keys(who, Kind::Write, keys)?;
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
