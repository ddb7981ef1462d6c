//! Lease: LeaseGrant, LeaseRevoke, LeaseKeepAlive, LeaseTimeToLive, LeaseLeases.

use crate::shared::stats::StreamApi;
use crate::v3rpc::accounting::Messages;
use crate::v3rpc::caller::Caller;
use crate::v3rpc::handlers::{encoded, messages};
use crate::v3rpc::local::status;
use crate::v3rpc::request_log::receive_failed;
use grpc::{Replies, Requests, Status};
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use service::keep_alive::KeepAlive;
use types::LeaseId;

encoded! { lease:
    grant(LeaseGrantRequest);
    revoke(LeaseRevokeRequest);
}

messages! { lease:
    time_to_live(LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse;
    leases(LeaseLeasesRequest) -> LeaseLeasesResponse;
}

/// Responds to each request of the stream in turn.
pub(crate) async fn keep_alive(
    mut requests: Requests<LeaseKeepAliveRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    let (mut stream, mut messages) = (KeepAlive::default(), Messages::of("LeaseKeepAlive"));
    while let Some(LeaseKeepAliveRequest { id }) = requests
        .next()
        .await
        .inspect_err(|error| receive_failed(&caller, StreamApi::LeaseKeepAlive, error))?
    {
        crate::v3rpc::audited::note(|record| record.set_lease(id));
        replies.send(stream.renew(&caller, LeaseId(id)).await.map_err(status)?)?;
        if messages.received(&caller, &[]) {
            // A plain yield rather than a turn, so that renewals never queue behind expensive requests (contract C29).
            tokio::task::yield_now().await;
        }
        // Stop reading requests while the client does not read this stream's responses. Its other streams do not delay
        // this one.
        replies.ready_regardless().await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v3rpc::harness::{Harness, REQUEST_TIMEOUT};
    use crate::v3rpc::local::Local;
    use grpc::Response;
    use prost::Message;
    use proto::etcdserverpb::{LeaseGrantResponse, PutRequest};
    use service::api::error;
    use service::keep_alive::renew_local;
    use std::time::Duration;
    use stdx::Instant;
    use tokio::time::timeout;

    async fn renew(id: i64, local: &Local) -> Result<i64, Status> {
        renew_local(local, LeaseId(id)).await.map_err(status)
    }

    async fn granted(harness: &mut Harness, id: i64, ttl: i64) -> LeaseGrantResponse {
        let caller = harness.caller.clone();
        let frame = harness.run(grant(LeaseGrantRequest { id, ttl }, caller)).await.unwrap();
        LeaseGrantResponse::decode(frame.message()).unwrap()
    }

    async fn lifetime(harness: &mut Harness, id: i64, keys: bool) -> LeaseTimeToLiveResponse {
        let caller = harness.caller.clone();
        harness.run(time_to_live(LeaseTimeToLiveRequest { id, keys }, caller)).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_without_an_id_gets_a_positive_one_and_at_least_the_smallest_ttl() {
        let mut harness = Harness::new(0);
        let (first, second) = (granted(&mut harness, 0, -5).await, granted(&mut harness, 0, 100).await);
        assert!(0 < first.id && first.id < second.id);
        assert_eq!((first.ttl, second.ttl), (2, 100));
    }

    #[tokio::test(start_paused = true)]
    async fn time_to_live_tells_keys_and_what_is_left() {
        let mut harness = Harness::new(0);
        granted(&mut harness, 7, 100).await;
        for key in ["b", "a"] {
            let request = PutRequest { key: key.into(), lease: 7, ..PutRequest::default() };
            let caller = harness.caller.clone();
            harness.run(crate::v3rpc::kv::put(request, caller)).await.unwrap();
        }
        tokio::time::advance(Duration::from_millis(1500)).await;
        let found = lifetime(&mut harness, 7, true).await;
        assert_eq!((found.id, found.ttl, found.granted_ttl), (7, 98, 100));
        assert_eq!((found.keys, found.header.unwrap().revision), (vec!["a".into(), "b".into()], 3));
        assert!(lifetime(&mut harness, 7, false).await.keys.is_empty());
        let unknown = lifetime(&mut harness, 8, true).await;
        assert_eq!((unknown.id, unknown.ttl, unknown.granted_ttl), (8, -1, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn leases_are_listed_by_the_time_left() {
        let mut harness = Harness::new(0);
        for (id, ttl) in [(1, 500), (2, 5), (-3, 50)] {
            granted(&mut harness, id, ttl).await;
        }
        let caller = harness.caller.clone();
        let listed = harness.run(leases(LeaseLeasesRequest {}, caller)).await.unwrap();
        assert_eq!(listed.leases.iter().map(|lease| lease.id).collect::<Vec<_>>(), [2, -3, 1]);
        assert!(listed.into_frame().is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_of_a_lease_that_has_run_out_waits_until_it_is_gone() {
        let mut harness = Harness::new(0);
        granted(&mut harness, 7, 5).await;
        let caller = harness.caller.clone();
        tokio::time::advance(Duration::from_secs(4)).await;
        assert_eq!(renew(7, &caller).await.unwrap(), 5);
        tokio::time::advance(Duration::from_secs(5)).await;
        // The member has not looked yet.
        let mut renewal = std::pin::pin!(renew(7, &caller));
        assert!(timeout(Duration::from_secs(60), &mut renewal).await.is_err());
        harness.wake();
        assert_eq!(harness.go_on(&mut renewal).await.unwrap(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_nobody_confirms_soon_sends_renewals_elsewhere() {
        let mut harness = Harness::new(0);
        granted(&mut harness, 7, 20).await;
        let local = harness.caller.clone();
        tokio::time::advance(Duration::from_secs(1)).await;
        local.member().with_lessor(|lessor| lessor.confirm(Instant::ZERO));
        // The member's thread does nothing, as if its disk hung.
        let refused = timeout(REQUEST_TIMEOUT / 2, renew(7, &local)).await.expect("it is refused in time");
        assert_eq!(refused.unwrap_err().message, error::NOT_PRIMARY.text);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_does_not_expire_while_its_renewal_waits_for_a_quorum() {
        let mut harness = Harness::new(0);
        granted(&mut harness, 7, 5).await;
        let local = harness.caller.clone();
        tokio::time::advance(Duration::from_secs(4)).await;
        local.member().with_lessor(|lessor| lessor.confirm(Instant::ZERO));
        let mut renewal = std::pin::pin!(renew(7, &local));
        assert!(timeout(Duration::from_millis(1500), &mut renewal).await.is_err());
        assert_eq!(harness.go_on(&mut renewal).await.unwrap(), 5);
    }

    #[tokio::test(start_paused = true)]
    async fn a_permission_check_does_not_wait_for_the_raft_thread() {
        let mut harness = crate::v3rpc::advisories_test::guarded().await;
        let (alice, mut stream) = (harness.user("alice"), KeepAlive::default());
        harness.run(grant(LeaseGrantRequest { id: 8, ttl: 5 }, alice.clone())).await.unwrap();
        tokio::time::advance(Duration::from_secs(2)).await;
        // The member's thread does nothing, as if its disk hung.
        let renewed = timeout(Duration::ZERO, stream.renew(&alice, LeaseId(8))).await.unwrap();
        assert_eq!(renewed.unwrap().ttl, 5);
        let listed =
            timeout(Duration::ZERO, service::lease::leases(&alice, LeaseLeasesRequest {})).await.unwrap();
        assert_eq!(listed.map_err(|error| error.message), Err(error::PERMISSION_DENIED.text.into()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_confirmed_leader_renews_without_waiting_for_apply() {
        let mut harness = Harness::new(0);
        granted(&mut harness, 7, 5).await;
        let (local, lessor) =
            (harness.caller.clone(), harness.caller.member().with_lessor(std::sync::Arc::clone));
        tokio::time::advance(Duration::from_secs(1)).await;
        lessor.confirm(Instant::ZERO);
        // A quorum responds, but the read index is never applied.
        let (renewed, ()) = tokio::join!(biased; renew(7, &local), async { lessor.confirm(Instant::MAX) });
        assert_eq!(renewed, Ok(5));
    }
}
