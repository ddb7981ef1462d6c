//! Auth: logins, users, roles and permissions.

use crate::handlers::{encoded, messages};
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest,
    AuthRoleGetResponse, AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleListResponse,
    AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthStatusResponse, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest, AuthUserGetResponse,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserListResponse, AuthUserRevokeRoleRequest,
    AuthenticateRequest,
};

encoded! { auth:
    authenticate(AuthenticateRequest);
    enable(AuthEnableRequest);
    disable(AuthDisableRequest);
    user_add(AuthUserAddRequest);
    user_change_password(AuthUserChangePasswordRequest);
    user_delete(AuthUserDeleteRequest);
    user_grant_role(AuthUserGrantRoleRequest);
    user_revoke_role(AuthUserRevokeRoleRequest);
    role_add(AuthRoleAddRequest);
    role_delete(AuthRoleDeleteRequest);
    role_grant_permission(AuthRoleGrantPermissionRequest);
    role_revoke_permission(AuthRoleRevokePermissionRequest);
}

messages! { auth:
    auth_status(AuthStatusRequest) -> AuthStatusResponse;
    user_get(AuthUserGetRequest) -> AuthUserGetResponse;
    user_list(AuthUserListRequest) -> AuthUserListResponse;
    role_get(AuthRoleGetRequest) -> AuthRoleGetResponse;
    role_list(AuthRoleListRequest) -> AuthRoleListResponse;
}
