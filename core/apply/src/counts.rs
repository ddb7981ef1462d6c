//! Counters of applied requests, for metrics.

use crate::answer::Refusal;
use proto::etcdserverpb::InternalRaftRequest;

/// Counters since the boot. They are not part of the replicated state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// What the store did.
    pub store: mvcc::Counts,
    pub(crate) requests: [Outcomes; RequestKind::ALL.len()],
}

/// How requests of one kind ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcomes {
    /// Requests that succeeded. As in etcd, this includes those rejected for a compacted revision.
    pub succeeded: u64,
    /// Rejected.
    pub refused: u64,
}

impl Counts {
    /// Requests of `kind`.
    pub fn requests(&self, kind: RequestKind) -> Outcomes {
        self.requests[kind as usize]
    }

    /// All requests.
    pub fn total(&self) -> u64 {
        self.requests.iter().map(|outcomes| outcomes.succeeded + outcomes.refused).sum()
    }

    pub(crate) fn count(&mut self, kind: RequestKind, refusal: Option<Refusal>) {
        let outcomes = &mut self.requests[kind as usize];
        match refusal {
            None | Some(Refusal::Compacted) => outcomes.succeeded += 1,
            Some(_) => outcomes.refused += 1,
        }
    }
}

macro_rules! request_kinds {
    ($($name:ident: $field:ident,)*) => {
        /// Kinds of requests in the Raft log. Their names are those that etcd gives them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs)]
        pub enum RequestKind {
            $($name,)*
            /// Any other.
            Unknown,
        }

        impl RequestKind {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)* Self::Unknown];

            /// Its field in `InternalRaftRequest`.
            pub(crate) fn field_name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($field),)*
                    Self::Unknown => "unknown",
                }
            }

            /// The kind of `request`.
            pub(crate) fn of(request: &InternalRaftRequest) -> Self {
                $(if request.$field.is_some() {
                    return Self::$name;
                })*
                Self::Unknown
            }
        }
    };
}

request_kinds! {
    Put: put,
    Txn: txn,
    DeleteRange: delete_range,
    Compaction: compaction,
    LeaseGrant: lease_grant,
    LeaseRevoke: lease_revoke,
    LeaseCheckpoint: lease_checkpoint,
    Alarm: alarm,
    ClusterVersionSet: cluster_version_set,
    ClusterMemberAttrSet: cluster_member_attr_set,
    DowngradeInfoSet: downgrade_info_set,
    AuthEnable: auth_enable,
    AuthDisable: auth_disable,
    AuthStatus: auth_status,
    Authenticate: authenticate,
    AuthUserAdd: auth_user_add,
    AuthUserDelete: auth_user_delete,
    AuthUserGet: auth_user_get,
    AuthUserChangePassword: auth_user_change_password,
    AuthUserGrantRole: auth_user_grant_role,
    AuthUserRevokeRole: auth_user_revoke_role,
    AuthUserList: auth_user_list,
    AuthRoleList: auth_role_list,
    AuthRoleAdd: auth_role_add,
    AuthRoleDelete: auth_role_delete,
    AuthRoleGet: auth_role_get,
    AuthRoleGrantPermission: auth_role_grant_permission,
    AuthRoleRevokePermission: auth_role_revoke_permission,
}
