//! The Lease RPCs that the proxy cannot just forward: those that affect its cache or return keys, and keep-alives.

use super::{Proxy, status};
use grpc::{Context, Replies, Requests, Services, Status};
use proto::etcdserverpb as pb;
use std::rc::Rc;

/// The proxy reads no further renewals of a stream while this many lack a response.
const RENEWALS_PENDING_MAX: usize = 1024;

pub(super) fn register(services: &mut Services, proxy: &Rc<Proxy>) {
    let (proxy, revoker, keeper) = (proxy.clone(), proxy.clone(), proxy.clone());
    services.stream("etcdserverpb.Lease", "LeaseKeepAlive", move |requests, replies, context| {
        keeper.clone().keep_alive(requests, replies, context)
    });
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
        let zero = bytes::Bytes::from_static(&[0]);
        self.0.cache.borrow_mut().invalidate(&zero, &zero);
    }
}

impl Proxy {
    /// The client's stream outlives those to members. Every response comes from a member, so none overstates a lease's life.
    async fn keep_alive(
        self: Rc<Self>,
        mut requests: Requests<pb::LeaseKeepAliveRequest>,
        replies: Replies,
        context: Context,
    ) -> Result<(), Status> {
        let mut renewals = self.stream_caller(&context)?.renewals();
        let mut is_closed = false;
        while !is_closed || renewals.pending() > 0 {
            tokio::select! {
                request = requests.next(), if !is_closed && renewals.pending() < RENEWALS_PENDING_MAX => {
                    match request? {
                        Some(request) => renewals.request(request.id),
                        None => is_closed = true,
                    }
                }
                renewed = renewals.next() => {
                    replies.send(renewed.map_err(status)?.0)?;
                    replies.ready_regardless().await;
                }
            }
        }
        Ok(())
    }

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
