//! Auth: logins, users, roles and permissions.

use crate::v3rpc::caller::Caller;
use crate::v3rpc::handlers::{encoded, messages};
use crate::v3rpc::local::status;
use grpc::{Frame, Status};
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest,
    AuthRoleGetResponse, AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleListResponse,
    AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthStatusResponse, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest, AuthUserGetResponse,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserListResponse, AuthUserRevokeRoleRequest,
    AuthenticateRequest,
};

pub(crate) async fn authenticate(request: AuthenticateRequest, caller: Caller) -> Result<Frame, Status> {
    let logged_user = tracing::enabled!(tracing::Level::DEBUG).then(|| request.name.clone());
    let answer = service::auth::authenticate(&caller, request).await.map_err(status)?;
    if let Some(user) = logged_user {
        crate::v3rpc::request_log::login(&user, &answer.body);
    }
    caller.respond(&answer)
}

encoded! { auth:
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
