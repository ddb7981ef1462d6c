//! Registers the handler of each gRPC method.

use crate::shared::stats::CallKind;
use crate::v3rpc::accounting::{Call, Described};
use crate::v3rpc::caller::caller_of;
use crate::v3rpc::client_policy::Policy;
use crate::v3rpc::local::{Local, status};
use crate::v3rpc::range_stream::range_stream;
use crate::v3rpc::request_stats::Waiting;
use crate::v3rpc::{
    auth, cluster, downgrade, election, health, interceptor, kv, lease, lock, maintenance, snapshot, watch,
};
use grpc::{Answer, Services};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use service::api::TxnMessage;
use std::rc::Rc;

/// A request up to this size needs no reservation, because the transport has charged it already.
const UNRESERVED_REQUEST_BYTES: usize = 4 << 10;

/// The kind, as clients see it, of a method with a stream handler. Lock and Campaign are unary.
fn kind_of(method: &str) -> CallKind {
    if matches!(method, "Lock" | "Campaign") { CallKind::Unary } else { CallKind::Stream }
}

macro_rules! add_unary {
    // The call keeps a KV request for the server log. Other handlers take their request.
    (@keep $request:ident $lent:ident) => {
        $request
    };
    (@keep $request:ident) => {
        ()
    };
    (@run $handler:path, $request:ident, $caller:ident, $call:ident lent) => {
        $handler(&$call.request, &$caller, &mut $call.outcome)
    };
    (@run $handler:path, $request:ident, $caller:ident, $call:ident recorded) => {
        $handler(&$call.request, &$caller, &mut $call.record)
    };
    (@run $handler:path, $request:ident, $caller:ident, $call:ident) => {
        $handler($request, $caller)
    };
    (@decode) => {
        grpc::decode_flat
    };
    (@decode $decode:expr) => {
        $decode
    };
    ($services:ident, $local:ident, $service:literal, $method:literal, $handler:path $(, $lent:ident: $kind:ty)? $(; $decode:expr)?) => {{
        let local = $local.clone();
        $services.unary_decoded($service, $method, add_unary!(@decode $($decode)?), move |request $(: $kind)?, context, admitted| {
            let passed = interceptor::pass(&context, &local, CallKind::Unary, $method);
            let (path, subject) = (concat!("/", $service, "/", $method), Described::subject(&request));
            let mut call =
                Call::begin(path, $method, subject, add_unary!(@keep request $($lent)?), &admitted, &local);
            let (request_bytes, needs_leader) = (admitted.request_bytes, interceptor::needs_leader(&context));
            let caller = caller_of(&local, &context, admitted.account);
            async move {
                passed.and_then(|()| call.admit_bytes()).map_err(|status| call.failed(status))?;
                let _memory = match request_bytes {
                    ..=UNRESERVED_REQUEST_BYTES => None,
                    _ => {
                        let reserved = Box::pin(caller.admit_request(request_bytes)).await;
                        Some(reserved.map_err(|error| call.failed(status(error)))?)
                    }
                };
                if needs_leader {
                    Box::pin(interceptor::require_leader(&caller)).await.map_err(|status| call.failed(status))?;
                }
                let result = add_unary!(@run $handler, request, caller, call $($lent)?).await;
                call.end(result.and_then(Answer::into_reply))
            }
        });
    }};
}

macro_rules! add_stream {
    ($services:ident, $local:ident, $kind:ident, $service:literal, $method:literal, $handler:path) => {{
        let local = $local.clone();
        $services.$kind($service, $method, move |requests, replies, context| {
            let passed = interceptor::pass(&context, &local, kind_of($method), $method);
            // The handler's future is boxed, because the async block below would hold it three times.
            let mut caller = caller_of(&local, &context, replies.account().clone());
            let passed = passed.and_then(|()| interceptor::check_go_watch(&context, &mut caller, $method));
            crate::v3rpc::accounting::count_stream(&caller, $method);
            let waiting = (kind_of($method) == CallKind::Unary)
                .then(|| Waiting::begin(&caller, concat!("/", $service, "/", $method)));
            let account = caller.account.clone();
            let answering = Box::pin($handler(requests, replies, caller));
            let (local, needs_leader) = (local.clone(), interceptor::needs_leader(&context));
            async move {
                let _waiting = waiting;
                passed?;
                if needs_leader {
                    Box::pin(interceptor::require_leader(&local)).await?;
                }
                let answering = interceptor::until_blocked(&local, &account, answering);
                if needs_leader && kind_of($method) == CallKind::Stream {
                    return interceptor::while_led(&local, answering).await;
                }
                answering.await
            }
        });
    }};
}

/// Adds all methods of all services, for the net thread that `local` belongs to.
pub fn register(services: &mut Services, local: &Rc<Local>) {
    macro_rules! unary {
        ($($method:tt)*) => { add_unary!(services, local, $($method)*) };
    }
    macro_rules! stream {
        ($($method:tt)*) => { add_stream!(services, local, $($method)*) };
    }
    unary!("etcdserverpb.KV", "Range", kv::serve_range, lent: RangeRequest);
    unary!("etcdserverpb.KV", "Put", kv::serve_put, recorded: PutRequest);
    unary!("etcdserverpb.KV", "DeleteRange", kv::serve_delete_range, lent: DeleteRangeRequest);
    unary!("etcdserverpb.KV", "Txn", kv::serve_txn, lent: TxnMessage; kv::decode_txn(local.member().limits.txn_ops_max));
    unary!("etcdserverpb.KV", "Compact", kv::compact);
    stream!(stream_finite, "etcdserverpb.KV", "RangeStream", range_stream);
    unary!("etcdserverpb.Lease", "LeaseGrant", lease::grant);
    unary!("etcdserverpb.Lease", "LeaseRevoke", lease::revoke);
    unary!("etcdserverpb.Lease", "LeaseTimeToLive", lease::time_to_live);
    unary!("etcdserverpb.Lease", "LeaseLeases", lease::leases);
    unary!("etcdserverpb.Maintenance", "Status", maintenance::status);
    unary!("etcdserverpb.Maintenance", "Hash", maintenance::hash);
    unary!("etcdserverpb.Maintenance", "HashKV", maintenance::hash_kv);
    unary!("etcdserverpb.Maintenance", "Defragment", maintenance::defragment);
    unary!("etcdserverpb.Maintenance", "Alarm", maintenance::alarm);
    stream!(stream_finite, "etcdserverpb.Maintenance", "Snapshot", snapshot::snapshot);
    unary!("etcdserverpb.Maintenance", "MoveLeader", maintenance::move_leader);
    unary!("etcdserverpb.Maintenance", "Downgrade", downgrade::downgrade);
    unary!("etcdserverpb.Cluster", "MemberAdd", cluster::member_add);
    unary!("etcdserverpb.Cluster", "MemberRemove", cluster::member_remove);
    unary!("etcdserverpb.Cluster", "MemberUpdate", cluster::member_update);
    unary!("etcdserverpb.Cluster", "MemberList", cluster::member_list);
    unary!("etcdserverpb.Cluster", "MemberPromote", cluster::member_promote);
    stream!(stream, "etcdserverpb.Watch", "Watch", watch::watch);
    stream!(stream, "etcdserverpb.Lease", "LeaseKeepAlive", lease::keep_alive);
    stream!(stream, "v3lockpb.Lock", "Lock", lock::lock);
    unary!("v3lockpb.Lock", "Unlock", lock::unlock);
    stream!(stream, "v3electionpb.Election", "Campaign", election::campaign);
    unary!("v3electionpb.Election", "Proclaim", election::proclaim);
    unary!("v3electionpb.Election", "Leader", election::leader);
    stream!(stream, "v3electionpb.Election", "Observe", election::observe);
    unary!("v3electionpb.Election", "Resign", election::resign);
    unary!("etcdserverpb.Auth", "AuthEnable", auth::enable);
    unary!("etcdserverpb.Auth", "AuthDisable", auth::disable);
    unary!("etcdserverpb.Auth", "AuthStatus", auth::auth_status);
    unary!("etcdserverpb.Auth", "Authenticate", auth::authenticate);
    unary!("etcdserverpb.Auth", "UserAdd", auth::user_add);
    unary!("etcdserverpb.Auth", "UserGet", auth::user_get);
    unary!("etcdserverpb.Auth", "UserList", auth::user_list);
    unary!("etcdserverpb.Auth", "UserDelete", auth::user_delete);
    unary!("etcdserverpb.Auth", "UserChangePassword", auth::user_change_password);
    unary!("etcdserverpb.Auth", "UserGrantRole", auth::user_grant_role);
    unary!("etcdserverpb.Auth", "UserRevokeRole", auth::user_revoke_role);
    unary!("etcdserverpb.Auth", "RoleAdd", auth::role_add);
    unary!("etcdserverpb.Auth", "RoleGet", auth::role_get);
    unary!("etcdserverpb.Auth", "RoleList", auth::role_list);
    unary!("etcdserverpb.Auth", "RoleDelete", auth::role_delete);
    unary!("etcdserverpb.Auth", "RoleGrantPermission", auth::role_grant_permission);
    unary!("etcdserverpb.Auth", "RoleRevokePermission", auth::role_revoke_permission);
    // These handlers share the bcrypt queue with all other connections, which a paused one would block.
    services.never_pause("etcdserverpb.Auth");
    // These handlers must read a deferred response promptly: a compaction waits for that only for a limited time
    // (contract C21).
    services.never_pause_method("/etcdserverpb.KV/Txn");
    services.never_pause_method("/etcdserverpb.KV/DeleteRange");
    for path in ["/etcdserverpb.KV/Put", "/etcdserverpb.KV/DeleteRange", "/etcdserverpb.KV/Txn"] {
        services.keep_responses(path);
    }
    unary!("grpc.health.v1.Health", "Check", health::check);
    unary!("grpc.health.v1.Health", "List", health::list);
    stream!(stream, "grpc.health.v1.Health", "Watch", health::watch);
    services.exempt(service::overload::is_essential);
    services.admit_with(Rc::new(Policy(local.clone())));
    close_connections_after_handover(services, local);
    crate::v3rpc::usage::register(services, local);
    crate::v3rpc::facts::register(services, local);
    crate::v3rpc::standby::register(services, local);
}

fn close_connections_after_handover(services: &mut Services, local: &Local) {
    let policy = grpc::MovePolicy {
        served_for: service::seal::CONNECTION_SERVED_FOR,
        closed_after: service::seal::CONNECTION_CLOSED_AFTER,
    };
    let (member, asked) = (local.member().clone(), local.member().clone());
    let moved = grpc::Move::new(policy, move || asked.is_handed_over());
    services.close_connections_when(moved.clone());
    os::unwind::spawn_local(async move { member.follow_handover(|| moved.announce()).await });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes of what a handler of streams returns.
    fn future_bytes<Q, R, C, F>(_: fn(Q, R, C) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn streams_that_wait_take_little_memory() {
        let bytes = [future_bytes(watch::watch), future_bytes(lease::keep_alive)];
        assert!(bytes.iter().all(|bytes| *bytes < 1000), "{bytes:?}");
    }
}
