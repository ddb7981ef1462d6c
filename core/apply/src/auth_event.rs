//! Changes of the auth store, for the server log. An event holds no password, hash or token.

use crate::auth::Auth;
use bytes::Bytes;
use proto::authpb::Permission;
use proto::etcdserverpb::InternalRaftRequest;

/// An applied change. `roles` are the user's roles before it.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum AuthEvent {
    Enabled,
    AlreadyEnabled,
    Disabled,
    UserAdded { user: String },
    UserDeleted { user: String, roles: Vec<String> },
    PasswordChanged { user: String, roles: Vec<String> },
    RoleGranted { user: String, roles: Vec<String>, role: String },
    RoleRevoked { user: String, roles: Vec<String>, role: String },
    RoleAdded { role: String },
    RoleDeleted { role: String },
    PermissionGranted { role: String, permission: Permission },
    PermissionRevoked { role: String, key: Bytes, range_end: Bytes },
}

impl AuthEvent {
    /// What `request` does to `auth` if it succeeds.
    pub(crate) fn of(request: &InternalRaftRequest, auth: &Auth) -> Option<Self> {
        let roles = |user: &str| auth.user(user).map(|user| user.roles.clone()).unwrap_or_default();
        Some(if request.auth_enable.is_some() {
            if auth.is_enabled() { Self::AlreadyEnabled } else { Self::Enabled }
        } else if request.auth_disable.is_some() {
            auth.is_enabled().then_some(Self::Disabled)?
        } else if let Some(add) = &request.auth_user_add {
            Self::UserAdded { user: add.name.clone() }
        } else if let Some(delete) = &request.auth_user_delete {
            Self::UserDeleted { user: delete.name.clone(), roles: roles(&delete.name) }
        } else if let Some(change) = &request.auth_user_change_password {
            Self::PasswordChanged { user: change.name.clone(), roles: roles(&change.name) }
        } else if let Some(grant) = &request.auth_user_grant_role {
            Self::RoleGranted {
                user: grant.user.clone(),
                roles: roles(&grant.user),
                role: grant.role.clone(),
            }
        } else if let Some(revoke) = &request.auth_user_revoke_role {
            Self::RoleRevoked {
                user: revoke.name.clone(),
                roles: roles(&revoke.name),
                role: revoke.role.clone(),
            }
        } else if let Some(add) = &request.auth_role_add {
            Self::RoleAdded { role: add.name.clone() }
        } else if let Some(delete) = &request.auth_role_delete {
            Self::RoleDeleted { role: delete.role.clone() }
        } else if let Some(grant) = &request.auth_role_grant_permission {
            Self::PermissionGranted { role: grant.name.clone(), permission: grant.perm.clone()? }
        } else {
            let revoke = request.auth_role_revoke_permission.clone()?;
            Self::PermissionRevoked { role: revoke.role, key: revoke.key, range_end: revoke.range_end }
        })
    }
}
