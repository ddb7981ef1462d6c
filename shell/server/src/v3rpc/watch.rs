//! Watch: connects the RPC's two halves with [`service::watch`].

use crate::shared::stats::StreamApi;
use crate::v3rpc::accounting::Messages;
use crate::v3rpc::caller::Caller;
use crate::v3rpc::local::status;
use crate::v3rpc::request_log::receive_failed;
use crate::v3rpc::watch_responses::WatchReplies;
use grpc::{Replies, Requests, Status};
use proto::etcdserverpb::WatchRequest;
use proto::etcdserverpb::watch_request::RequestUnion;

pub(crate) async fn watch(
    mut requests: Requests<WatchRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    let mut messages = Messages::of("Watch");
    let replies = WatchReplies::new(&caller, replies);
    let is_health_check = replies.is_health_check.clone();
    let next_request = async || {
        let Some(request) =
            requests.next().await.inspect_err(|error| receive_failed(&caller, StreamApi::Watch, error))?
        else {
            return Ok(None);
        };
        let key = match &request.request_union {
            Some(RequestUnion::CreateRequest(create)) => &create.key[..],
            _ => &[],
        };
        is_health_check.set(crate::v3rpc::rejections::is_health_check(&caller.account, key));
        // The result is ignored, because `serve` counts requests and yields by itself.
        messages.received(&caller, key);
        Ok(Some(request))
    };
    let interval = caller.member().limits.progress_interval;
    let Err(end) = service::watch::serve(&caller, replies, interval, next_request).await;
    Err(end.into_error(status))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v3rpc::advisories_test::{DENIED, guarded};
    use crate::v3rpc::harness::Harness;
    use crate::v3rpc::{Local, auth, kv};
    use proto::etcdserverpb as pb;
    use service::Credentials;
    use service::watch::Feed;
    use std::rc::Rc;
    use tokio::task::LocalSet;

    fn watch_of(range_end: &'static [u8]) -> pb::WatchCreateRequest {
        pb::WatchCreateRequest { key: "a".into(), range_end: range_end.into(), ..Default::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn cve_2026_73499_who_reads_one_key_watches_one_key() {
        let caller = guarded().await.user("alice");
        let watches = async {
            assert!(Feed::open(&caller, &watch_of(b"")).await.is_ok());
            for range_end in [&b"\0"[..], b"b", b"a\0\0"] {
                let refused = Feed::open(&caller, &watch_of(range_end)).await.err().unwrap();
                assert_eq!(refused.message, DENIED, "{range_end:?}");
            }
        };
        LocalSet::new().run_until(watches).await;
    }

    /// Watches on a thread whose views are late, while `revoke` and a put are applied. Then another stream moves that thread
    /// to the newest view. Returns how the watcher ends.
    async fn overtake(
        mut harness: Harness,
        credentials: Credentials,
        revoke: impl AsyncFnOnce(Caller) -> Result<(), Status>,
    ) -> String {
        let (late, root) = (Rc::new(Local::new(harness.caller.member().clone(), 1)), harness.user("root"));
        let feed = Feed::open(&Caller::new(&late, credentials), &watch_of(b"")).await.unwrap();
        harness.run(revoke(root.clone())).await.unwrap();
        let put = pb::PutRequest { key: "a".into(), ..Default::default() };
        harness.run(kv::put(put, root.clone())).await.unwrap();
        let _other = Feed::open(&Caller::new(&late, root.credentials), &watch_of(b"")).await.unwrap();
        feed.next().await.expect_err("a write after the revocation is delivered").to_string()
    }

    #[tokio::test(start_paused = true)]
    async fn no_kind_of_revocation_is_overtaken_by_a_newer_view() {
        let test = async {
            let name = || "alice".to_owned();
            macro_rules! check {
                ($handler:path, $request:expr) => {
                    let revoke = async |root| $handler($request, root).await.map(drop);
                    let alice = Credentials::Certificate(name().into());
                    assert_eq!(overtake(guarded().await, alice, revoke).await, DENIED, stringify!($handler));
                };
            }
            check!(
                auth::role_revoke_permission,
                pb::AuthRoleRevokePermissionRequest { role: name(), key: "a".into(), ..Default::default() }
            );
            check!(auth::user_revoke_role, pb::AuthUserRevokeRoleRequest { name: name(), role: name() });
            check!(auth::role_delete, pb::AuthRoleDeleteRequest { role: name() });
            check!(auth::user_delete, pb::AuthUserDeleteRequest { name: name() });

            let mut harness = guarded().await;
            harness.run(auth::disable(pb::AuthDisableRequest {}, harness.user("root"))).await.unwrap();
            let enable = async |root| auth::enable(pb::AuthEnableRequest {}, root).await.map(drop);
            assert_eq!(
                overtake(harness, Credentials::None, enable).await,
                service::api::error::EMPTY_USER.text
            );
        };
        LocalSet::new().run_until(test).await;
    }
}
