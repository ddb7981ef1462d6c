//! Keeps writes out of the Raft log that would certainly fail, or would exceed the quota of a prefix (contracts C14 and C35).
//!
//! A write that passes in this member's view is proposed, and apply has the last word. One that does not is checked again after a read
//! index, because the view may be stale: another member may have granted the permission, disarmed the alarm or deleted the keys.

use crate::api::{Identity, error};
use crate::propose::check_quota;
use crate::{Caller, Host, Result, quota, read, seal, standby};
use admission::prefix::{Claim, Shortage};
use apply::{Access, LEASE_GRANT_COST, Leases, Refusal, authorise, put_cost, txn_cost};
use node::View;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest};
use std::time::Duration;
use types::LeaseId;

/// How often a write looks whether those in flight have left it room.
const ROOM_POLL: Duration = Duration::from_millis(1);

/// A valid request that needs the Raft log.
#[derive(Clone, Copy)]
pub(crate) enum Write<'a> {
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
    Grant,
    Revoke(LeaseId),
    /// Any that needs the root role.
    Administration,
}

/// A write that may be proposed.
pub(crate) struct Admitted {
    pub identity: Identity,
    /// Its room under the prefix quotas, to be held until it is applied.
    pub _room: Claim,
}

impl Write<'_> {
    /// The bytes that it counts against the database's quota.
    pub fn cost(self) -> u64 {
        match self {
            Self::Put(put) => put_cost(put),
            Self::Txn(txn) => txn_cost(txn),
            Self::Grant => LEASE_GRANT_COST,
            Self::Delete(_) | Self::Revoke(_) | Self::Administration => 0,
        }
    }

    /// What apply would say in the state of `view`, with the checks in apply's order.
    fn check(self, host: &impl Host, view: &View, who: &Identity) -> std::result::Result<(), Refusal> {
        let auth = &view.state.auth;
        if matches!(self, Self::Administration) {
            return Ok(auth.permit_administration(who)?);
        }
        if !view.state.alarms.is_empty() {
            view.state.check_alarms(self.cost())?;
        }
        if auth.is_enabled() {
            let leases =
                &Leases::with_keys(host.with_lessor(|lessor| lessor.keys().cloned()).unwrap_or_default());
            match self {
                Self::Put(put) => authorise(auth, who, Access::Put(put, leases))?,
                Self::Delete(delete) => authorise(auth, who, Access::Delete(delete))?,
                Self::Txn(txn) => authorise(auth, who, Access::Txn(txn, leases))?,
                Self::Revoke(lease) => authorise(auth, who, Access::Lease(lease.0, leases))?,
                Self::Grant | Self::Administration => {}
            }
        }
        match self {
            Self::Put(put) if put.lease != 0 && !host.with_lessor(|it| it.contains(LeaseId(put.lease))) => {
                Err(Refusal::LeaseNotFound)
            }
            _ => Ok(()),
        }
    }
}

impl<H: Host> Caller<H> {
    /// Admits `write`.
    ///
    /// # Errors
    /// That of apply, or that a prefix is over its quota. Nothing is proposed.
    pub(crate) async fn admit(&self, write: Write<'_>) -> Result<Admitted> {
        let view = self.view()?;
        let identity = self.identity(&view).await?;
        if write.check(self.host(), &view, &identity).is_ok()
            && let Some(room) = quota::claim_roughly(&view.state.store, write)
        {
            return Ok(Admitted { identity, _room: room });
        }
        drop(view);
        Box::pin(self.admit_exactly(write)).await
    }

    async fn admit_exactly(&self, write: Write<'_>) -> Result<Admitted> {
        let (host, began) = (self.host(), self.now());
        standby::reject(host)?;
        let (mut is_confirmed, mut _waiting) = (false, None);
        loop {
            let view = host.view()?;
            let identity = self.identity(&view).await?;
            let outcome =
                write.check(host, &view, &identity).map(|()| quota::claim(host, &view.state.store, write));
            if is_confirmed && let Ok(Err(Shortage::Exceeded(excess))) = &outcome {
                return Err(quota::reject(self, &view.state.store, excess));
            }
            // Waiting must not pin pages.
            drop(view);
            match outcome {
                Ok(Ok(room)) => return Ok(Admitted { identity, _room: room }),
                Ok(Err(Shortage::Undecided(_))) if host.since(began) >= host.settings().request_timeout => {
                    return Err(error::TOO_MANY_REQUESTS.into());
                }
                Ok(Err(Shortage::Undecided(waiting))) => {
                    _waiting = Some(waiting);
                    host.sleep(ROOM_POLL).await;
                }
                Err(refusal) if is_confirmed => {
                    if refusal == Refusal::NoSpace {
                        // As in etcd, each member that is full raises an alarm of its own.
                        check_quota(host, write.cost()).await?;
                    }
                    return Err(seal::explain(host, refusal.into()));
                }
                Err(_) | Ok(Err(Shortage::Exceeded(_))) => {
                    read::linearizable_view(host).await?;
                    is_confirmed = true;
                }
            }
        }
    }
}
