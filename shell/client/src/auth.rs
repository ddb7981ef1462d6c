//! The RPCs of the Auth service: users, roles, and enabling authentication.

use crate::client::Client;
use crate::error::Result;
use crate::method::{Method, once, repeatable};
use proto::etcdserverpb as pb;

const ENABLE: Method = once("/etcdserverpb.Auth/AuthEnable");
const DISABLE: Method = once("/etcdserverpb.Auth/AuthDisable");
const STATUS: Method = repeatable("/etcdserverpb.Auth/AuthStatus");
const USER_ADD: Method = once("/etcdserverpb.Auth/UserAdd");
const USER_GET: Method = repeatable("/etcdserverpb.Auth/UserGet");
const USER_LIST: Method = repeatable("/etcdserverpb.Auth/UserList");
const USER_DELETE: Method = once("/etcdserverpb.Auth/UserDelete");
const USER_CHANGE_PASSWORD: Method = once("/etcdserverpb.Auth/UserChangePassword");
const USER_GRANT_ROLE: Method = once("/etcdserverpb.Auth/UserGrantRole");
const USER_REVOKE_ROLE: Method = once("/etcdserverpb.Auth/UserRevokeRole");
const ROLE_ADD: Method = once("/etcdserverpb.Auth/RoleAdd");
const ROLE_GET: Method = repeatable("/etcdserverpb.Auth/RoleGet");
const ROLE_LIST: Method = repeatable("/etcdserverpb.Auth/RoleList");
const ROLE_DELETE: Method = once("/etcdserverpb.Auth/RoleDelete");
const ROLE_GRANT_PERMISSION: Method = once("/etcdserverpb.Auth/RoleGrantPermission");
const ROLE_REVOKE_PERMISSION: Method = once("/etcdserverpb.Auth/RoleRevokePermission");

impl Client {
    /// Enables authentication.
    pub async fn auth_enable(&self) -> Result<pb::AuthEnableResponse> {
        self.call(ENABLE, pb::AuthEnableRequest {}).await
    }

    /// Disables authentication.
    pub async fn auth_disable(&self) -> Result<pb::AuthDisableResponse> {
        self.call(DISABLE, pb::AuthDisableRequest {}).await
    }

    /// Returns whether authentication is enabled.
    pub async fn auth_status(&self) -> Result<pb::AuthStatusResponse> {
        self.call(STATUS, pb::AuthStatusRequest {}).await
    }

    /// Adds a user.
    pub async fn user_add(&self, request: pb::AuthUserAddRequest) -> Result<pb::AuthUserAddResponse> {
        self.call(USER_ADD, request).await
    }

    /// Returns the roles of a user.
    pub async fn user_get(&self, request: pb::AuthUserGetRequest) -> Result<pb::AuthUserGetResponse> {
        self.call(USER_GET, request).await
    }

    /// Lists all users.
    pub async fn user_list(&self) -> Result<pb::AuthUserListResponse> {
        self.call(USER_LIST, pb::AuthUserListRequest {}).await
    }

    /// Deletes a user.
    pub async fn user_delete(
        &self,
        request: pb::AuthUserDeleteRequest,
    ) -> Result<pb::AuthUserDeleteResponse> {
        self.call(USER_DELETE, request).await
    }

    /// Changes the password of a user.
    pub async fn user_change_password(
        &self,
        request: pb::AuthUserChangePasswordRequest,
    ) -> Result<pb::AuthUserChangePasswordResponse> {
        self.call(USER_CHANGE_PASSWORD, request).await
    }

    /// Grants a role to a user.
    pub async fn user_grant_role(
        &self,
        request: pb::AuthUserGrantRoleRequest,
    ) -> Result<pb::AuthUserGrantRoleResponse> {
        self.call(USER_GRANT_ROLE, request).await
    }

    /// Revokes a role from a user.
    pub async fn user_revoke_role(
        &self,
        request: pb::AuthUserRevokeRoleRequest,
    ) -> Result<pb::AuthUserRevokeRoleResponse> {
        self.call(USER_REVOKE_ROLE, request).await
    }

    /// Adds a role.
    pub async fn role_add(&self, request: pb::AuthRoleAddRequest) -> Result<pb::AuthRoleAddResponse> {
        self.call(ROLE_ADD, request).await
    }

    /// Returns the permissions of a role.
    pub async fn role_get(&self, request: pb::AuthRoleGetRequest) -> Result<pb::AuthRoleGetResponse> {
        self.call(ROLE_GET, request).await
    }

    /// Lists all roles.
    pub async fn role_list(&self) -> Result<pb::AuthRoleListResponse> {
        self.call(ROLE_LIST, pb::AuthRoleListRequest {}).await
    }

    /// Deletes a role.
    pub async fn role_delete(
        &self,
        request: pb::AuthRoleDeleteRequest,
    ) -> Result<pb::AuthRoleDeleteResponse> {
        self.call(ROLE_DELETE, request).await
    }

    /// Grants a role a permission on a key or range.
    pub async fn role_grant_permission(
        &self,
        request: pb::AuthRoleGrantPermissionRequest,
    ) -> Result<pb::AuthRoleGrantPermissionResponse> {
        self.call(ROLE_GRANT_PERMISSION, request).await
    }

    /// Revokes a permission from a role.
    pub async fn role_revoke_permission(
        &self,
        request: pb::AuthRoleRevokePermissionRequest,
    ) -> Result<pb::AuthRoleRevokePermissionResponse> {
        self.call(ROLE_REVOKE_PERMISSION, request).await
    }
}
