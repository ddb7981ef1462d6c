//! What a request does to the auth store, as far as the request alone tells.

use crate::auth::Auth;
use proto::etcdserverpb::InternalRaftRequest;

/// Whether the request sets a password and has none in plain text.
pub(crate) fn sets_empty_password(request: &InternalRaftRequest) -> bool {
    let added =
        request.auth_user_add.as_ref().filter(|add| add.options.is_none_or(|options| !options.no_password));
    added.is_some_and(|add| add.password.is_empty())
        || request.auth_user_change_password.as_ref().is_some_and(|change| change.password.is_empty())
}

/// Whether the request grants a permission whose range has no key.
pub(crate) fn grants_empty_range(request: &InternalRaftRequest) -> bool {
    request.auth_role_grant_permission.as_ref().is_some_and(Auth::grants_empty_range)
}

/// Whether the request changes the auth store.
pub(crate) fn changes(request: &InternalRaftRequest) -> bool {
    request.auth_enable.is_some()
        || request.auth_disable.is_some()
        || request.auth_user_add.is_some()
        || request.auth_user_delete.is_some()
        || request.auth_user_change_password.is_some()
        || request.auth_user_grant_role.is_some()
        || request.auth_user_revoke_role.is_some()
        || request.auth_role_add.is_some()
        || request.auth_role_delete.is_some()
        || request.auth_role_grant_permission.is_some()
        || request.auth_role_revoke_permission.is_some()
}
