//! The lease permissions of a user who is not root.

use crate::api::Identity;
use crate::{Host, Result, lease};
use apply::auth::{Auth, Kind};
use std::sync::Arc;
use types::LeaseId;

/// A user who may use a lease only with a permission for each of its keys.
pub(crate) struct Tenant {
    auth: Arc<Auth>,
    who: Identity,
}

impl Tenant {
    /// `None` if `who` may use every lease. Fails for an anonymous caller.
    pub fn of(auth: &Arc<Auth>, who: Identity) -> Result<Option<Self>> {
        auth.permit_any_user(&who)?;
        Ok(auth.permit_administration(&who).is_err().then(|| Self { auth: auth.clone(), who }))
    }

    /// Checks the keys that the lease has on this member.
    pub async fn permit_lease(&self, host: &impl Host, id: LeaseId, kind: Kind) -> Result<()> {
        let permit = |keys: &_| self.auth.permit_keys(&self.who, kind, keys);
        if let Some(verdict) = host.with_lessor(|lessor| Some(lessor.keys()?.read(id, permit))) {
            return Ok(verdict?);
        }
        // The host has a lessor of its own.
        let keys = Box::pin(lease::attached_keys(host, None, id)).await?;
        Ok(permit(&keys.into_iter().flatten().collect())?)
    }
}
