//! What names keys among the calls about leases.

use super::{Proxy, status};
use grpc::{Context, Services, Status};
use proto::etcdserverpb as pb;
use std::rc::Rc;

pub(super) fn register(services: &mut Services, proxy: &Rc<Proxy>) {
    let (proxy, revoker) = (proxy.clone(), proxy.clone());
    services.unary("etcdserverpb.Lease", "LeaseRevoke", move |request, context| {
        revoker.clone().revoke(request, context)
    });
    services.unary("etcdserverpb.Lease", "LeaseTimeToLive", move |request, context| {
        proxy.clone().time_to_live(request, context)
    });
}

/// A revocation in flight. The lease's keys are unknown, so its end, in whatever way, drops all current responses.
struct Revoking(Rc<Proxy>);

impl Drop for Revoking {
    fn drop(&mut self) {
        self.0.cache.borrow_mut().invalidate(&[0], &[0]);
    }
}

impl Proxy {
    async fn revoke(
        self: Rc<Self>,
        request: pb::LeaseRevokeRequest,
        context: Context,
    ) -> Result<pb::LeaseRevokeResponse, Status> {
        let caller = self.caller(&context)?;
        let _revoking = Revoking(self.clone());
        caller.lease_revoke(request).await.map_err(status)
    }

    async fn time_to_live(
        self: Rc<Self>,
        request: pb::LeaseTimeToLiveRequest,
        context: Context,
    ) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        let mut response = self.caller(&context)?.lease_time_to_live(request).await.map_err(status)?;
        response.keys.retain(|key| key.starts_with(&self.namespace.0));
        response.keys.iter_mut().for_each(|key| self.namespace.strip(key));
        Ok(response)
    }
}
