//! Which path calls which method.

use proto::schema::Method;

/// What a path stands for.
#[derive(Debug)]
pub(crate) struct Route {
    path: &'static str,
    method: &'static str,
    pub(crate) flow: Flow,
}

/// Who says how much.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// One message each.
    Unary,
    /// One request, many answers.
    Answers,
    /// Many of both.
    Both,
}

impl Route {
    /// The route of `path`, which begins with `/v3/`.
    pub(crate) fn of_path(path: &str) -> Option<&'static Route> {
        ROUTES.iter().find(|route| route.path == path)
    }

    /// The method with its messages.
    pub(crate) fn method(&self) -> &'static Method {
        Method::of_path(self.method).expect("every route has a method")
    }
}

const fn unary(path: &'static str, method: &'static str) -> Route {
    Route { path, method, flow: Flow::Unary }
}

/// Source: the paths that etcd 3.7.1 serves; docs/internals/formats/gateway.md.
const ROUTES: &[Route] = &[
    unary("/v3/kv/range", "/etcdserverpb.KV/Range"),
    unary("/v3/kv/put", "/etcdserverpb.KV/Put"),
    unary("/v3/kv/deleterange", "/etcdserverpb.KV/DeleteRange"),
    unary("/v3/kv/txn", "/etcdserverpb.KV/Txn"),
    unary("/v3/kv/compaction", "/etcdserverpb.KV/Compact"),
    Route { path: "/v3/watch", method: "/etcdserverpb.Watch/Watch", flow: Flow::Both },
    unary("/v3/lease/grant", "/etcdserverpb.Lease/LeaseGrant"),
    unary("/v3/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    unary("/v3/kv/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    Route { path: "/v3/lease/keepalive", method: "/etcdserverpb.Lease/LeaseKeepAlive", flow: Flow::Both },
    unary("/v3/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    unary("/v3/kv/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    unary("/v3/lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    unary("/v3/kv/lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    unary("/v3/cluster/member/add", "/etcdserverpb.Cluster/MemberAdd"),
    unary("/v3/cluster/member/remove", "/etcdserverpb.Cluster/MemberRemove"),
    unary("/v3/cluster/member/update", "/etcdserverpb.Cluster/MemberUpdate"),
    unary("/v3/cluster/member/list", "/etcdserverpb.Cluster/MemberList"),
    unary("/v3/cluster/member/promote", "/etcdserverpb.Cluster/MemberPromote"),
    unary("/v3/maintenance/alarm", "/etcdserverpb.Maintenance/Alarm"),
    unary("/v3/maintenance/status", "/etcdserverpb.Maintenance/Status"),
    unary("/v3/maintenance/defragment", "/etcdserverpb.Maintenance/Defragment"),
    unary("/v3/maintenance/hash", "/etcdserverpb.Maintenance/Hash"),
    unary("/v3/maintenance/hashkv", "/etcdserverpb.Maintenance/HashKV"),
    Route {
        path: "/v3/maintenance/snapshot",
        method: "/etcdserverpb.Maintenance/Snapshot",
        flow: Flow::Answers,
    },
    unary("/v3/maintenance/transfer-leadership", "/etcdserverpb.Maintenance/MoveLeader"),
    unary("/v3/maintenance/downgrade", "/etcdserverpb.Maintenance/Downgrade"),
    unary("/v3/auth/enable", "/etcdserverpb.Auth/AuthEnable"),
    unary("/v3/auth/disable", "/etcdserverpb.Auth/AuthDisable"),
    unary("/v3/auth/status", "/etcdserverpb.Auth/AuthStatus"),
    unary("/v3/auth/authenticate", "/etcdserverpb.Auth/Authenticate"),
    unary("/v3/auth/user/add", "/etcdserverpb.Auth/UserAdd"),
    unary("/v3/auth/user/get", "/etcdserverpb.Auth/UserGet"),
    unary("/v3/auth/user/list", "/etcdserverpb.Auth/UserList"),
    unary("/v3/auth/user/delete", "/etcdserverpb.Auth/UserDelete"),
    unary("/v3/auth/user/changepw", "/etcdserverpb.Auth/UserChangePassword"),
    unary("/v3/auth/user/grant", "/etcdserverpb.Auth/UserGrantRole"),
    unary("/v3/auth/user/revoke", "/etcdserverpb.Auth/UserRevokeRole"),
    unary("/v3/auth/role/add", "/etcdserverpb.Auth/RoleAdd"),
    unary("/v3/auth/role/get", "/etcdserverpb.Auth/RoleGet"),
    unary("/v3/auth/role/list", "/etcdserverpb.Auth/RoleList"),
    unary("/v3/auth/role/delete", "/etcdserverpb.Auth/RoleDelete"),
    unary("/v3/auth/role/grant", "/etcdserverpb.Auth/RoleGrantPermission"),
    unary("/v3/auth/role/revoke", "/etcdserverpb.Auth/RoleRevokePermission"),
    unary("/v3/lock/lock", "/v3lockpb.Lock/Lock"),
    unary("/v3/lock/unlock", "/v3lockpb.Lock/Unlock"),
    unary("/v3/election/campaign", "/v3electionpb.Election/Campaign"),
    unary("/v3/election/proclaim", "/v3electionpb.Election/Proclaim"),
    unary("/v3/election/leader", "/v3electionpb.Election/Leader"),
    Route { path: "/v3/election/observe", method: "/v3electionpb.Election/Observe", flow: Flow::Answers },
    unary("/v3/election/resign", "/v3electionpb.Election/Resign"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_but_one_has_a_path() {
        let called: Vec<_> = ROUTES.iter().map(|route| route.method().path).collect();
        let without = proto::schema::METHODS.iter().filter(|method| !called.contains(&method.path));
        assert_eq!(without.map(|method| method.path).collect::<Vec<_>>(), ["/etcdserverpb.KV/RangeStream"]);
    }
}
