//! What etcd's advisories about calls without a check describe, refused here. SECURITY.md lists them.

use crate::v3rpc::caller::Caller;
use crate::v3rpc::harness::Harness;
use crate::v3rpc::{auth, cluster, kv, lease, maintenance};
use auth::{enable, role_add, role_grant_permission, user_add, user_grant_role};
use grpc::Status;
use proto::authpb::permission::Type;
use proto::authpb::{Permission, UserAddOptions};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{
    AlarmRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, CompactionRequest, DefragmentRequest, HashKvRequest,
    LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, MemberListRequest,
    MemberRemoveRequest, PutRequest, StatusRequest,
};

/// A member with authentication, where `alice` may read and write `a`; lease 7 has the key `x`.
pub(crate) async fn guarded() -> Harness {
    guard(Harness::new(0)).await
}

/// The same for an existing member.
pub(crate) async fn guard(mut harness: Harness) -> Harness {
    let root = harness.caller.clone();
    harness.run(lease::grant(LeaseGrantRequest { id: 7, ttl: 1000 }, root.clone())).await.unwrap();
    let put = PutRequest { key: "x".into(), lease: 7, ..PutRequest::default() };
    harness.run(kv::put(put, root.clone())).await.unwrap();
    for name in ["root", "alice"] {
        let options = Some(UserAddOptions { no_password: true });
        let add = AuthUserAddRequest { name: name.to_owned(), options, ..AuthUserAddRequest::default() };
        harness.run(user_add(add, root.clone())).await.unwrap();
        harness.run(role_add(AuthRoleAddRequest { name: name.to_owned() }, root.clone())).await.unwrap();
        let grant = AuthUserGrantRoleRequest { user: name.to_owned(), role: name.to_owned() };
        harness.run(user_grant_role(grant, root.clone())).await.unwrap();
    }
    let perm = Permission { perm_type: Type::Readwrite as i32, key: "a".into(), ..Permission::default() };
    let grant = AuthRoleGrantPermissionRequest { name: "alice".to_owned(), perm: Some(perm) };
    harness.run(role_grant_permission(grant, root.clone())).await.unwrap();
    harness.run(enable(AuthEnableRequest {}, root)).await.unwrap();
    harness
}

/// How a call ended for whoever made it.
fn outcome<T>(result: Result<T, Status>) -> String {
    result.map_or_else(|status| status.message.into_owned(), |_| "an answer".to_owned())
}

const NOBODY: &str = "etcdserver: user name is empty";
pub(crate) const DENIED: &str = "etcdserver: permission denied";

#[tokio::test(start_paused = true)]
async fn cve_2026_33413_upkeep_is_for_users_and_changes_for_administrators() {
    let mut harness = guarded().await;
    let (nobody, alice) = (harness.caller.clone(), harness.user("alice"));
    macro_rules! check {
        ($handler:path, $request:expr, $alice:expr) => {
            for (caller, expected) in [(&nobody, NOBODY), (&alice, $alice)] {
                let found = outcome(harness.run($handler($request, Caller::clone(caller))).await);
                assert_eq!(found, expected, stringify!($handler));
            }
        };
    }
    let alarm = |action: AlarmAction| AlarmRequest { action: action as i32, ..AlarmRequest::default() };
    check!(kv::compact, CompactionRequest { revision: 1, physical: false }, DENIED);
    check!(maintenance::alarm, alarm(AlarmAction::Activate), DENIED);
    check!(maintenance::alarm, alarm(AlarmAction::Deactivate), DENIED);
    check!(maintenance::alarm, alarm(AlarmAction::Get), "an answer");
    check!(maintenance::defragment, DefragmentRequest {}, DENIED);
    check!(maintenance::hash_kv, HashKvRequest { revision: 0 }, DENIED);
    check!(maintenance::status, StatusRequest {}, "an answer");
    check!(cluster::member_remove, MemberRemoveRequest { id: 1 }, DENIED);
    check!(cluster::member_list, MemberListRequest { linearizable: true }, "an answer");
    check!(lease::grant, LeaseGrantRequest { id: 0, ttl: 100 }, "an answer");
    check!(lease::revoke, LeaseRevokeRequest { id: 7 }, DENIED);
    check!(lease::leases, LeaseLeasesRequest {}, DENIED);
}

#[tokio::test(start_paused = true)]
async fn cve_2023_32082_the_keys_of_a_lease_are_told_to_who_may_read_them() {
    let mut harness = guarded().await;
    for (user, keys, expected) in
        [("alice", true, DENIED), ("alice", false, "an answer"), ("root", true, "an answer")]
    {
        let caller = harness.user(user);
        let request = LeaseTimeToLiveRequest { id: 7, keys };
        assert_eq!(
            outcome(harness.run(lease::time_to_live(request, caller)).await),
            expected,
            "{user}, {keys}"
        );
    }
}

/// etcd's issue 15619.
#[tokio::test(start_paused = true)]
async fn a_permission_for_no_key_is_refused() {
    let mut harness = Harness::new(0);
    let caller = harness.caller.clone();
    harness.run(role_add(AuthRoleAddRequest { name: "r".to_owned() }, caller.clone())).await.unwrap();
    for (key, range_end) in [("", ""), ("", "b"), ("b", "a"), ("b", "b")] {
        let perm = Permission { perm_type: 0, key: key.into(), range_end: range_end.into() };
        let grant = AuthRoleGrantPermissionRequest { name: "r".to_owned(), perm: Some(perm) };
        let found = outcome(harness.run(role_grant_permission(grant, caller.clone())).await);
        assert_eq!(found, "etcdserver: invalid auth management", "{key:?} to {range_end:?}");
    }
}

/// GHSA-vjg6-93fv-qv64.
#[tokio::test(start_paused = true)]
async fn a_user_without_a_password_has_none_to_log_in_with() {
    let mut harness = guarded().await;
    for password in ["", "x"] {
        let login = AuthenticateRequest { name: "alice".to_owned(), password: password.to_owned() };
        let caller = harness.caller.clone();
        let found = outcome(harness.run(auth::authenticate(login, caller)).await);
        assert_eq!(found, "auth: authentication failed, password was given for no password user");
    }
}

#[tokio::test(start_paused = true)]
async fn the_peer_port_promotes_and_renews_only_for_permitted_users() {
    use service::peer::{PeerRequest, Route, serve};
    let mut harness = guarded().await;
    let local = harness.caller.clone();
    let promote = Route::Promote(types::MemberId(9));
    for (route, token, user, expected) in [
        (promote, None, "", NOBODY),
        (promote, Some("invented.1"), "", "etcdserver: invalid auth token"),
        (Route::RenewIfLeader, None, "", NOBODY),
        (Route::RenewIfLeader, None, "alice", DENIED),
    ] {
        let auth_revision = if user.is_empty() { 0 } else { u64::MAX };
        let header = proto::etcdserverpb::RequestHeader { id: 7, username: user.into(), auth_revision };
        let body = prost::Message::encode_to_vec(&header).into();
        let request = PeerRequest { route, token: token.map(Into::into), body };
        let response = harness.run(async { Ok::<_, ()>(serve(local.host(), request).await) }).await.unwrap();
        assert_eq!(response.body, expected, "{route:?}");
    }
}

#[tokio::test]
async fn a_login_that_waits_for_bcrypt_keeps_no_auth_store() {
    let mut harness = guarded().await;
    let root = harness.user("root");
    let add = AuthUserAddRequest { name: "bob".into(), password: "right".into(), ..Default::default() };
    harness.run(user_add(add, root.clone())).await.unwrap();
    let store = std::sync::Arc::downgrade(&root.view().unwrap().state.auth);
    let (holders, mut waiting) = (store.strong_count(), Vec::new());
    while waiting.len() < 20 {
        let request = AuthenticateRequest { name: "bob".into(), password: "wrong".into() };
        let mut login = Box::pin(auth::authenticate(request, harness.caller.clone()));
        if login.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_pending() {
            waiting.push(login);
        }
    }
    assert_eq!(store.strong_count(), holders);
}
