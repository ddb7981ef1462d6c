//! Changes of users and roles while everything else goes on. Authentication stays off: clients here have no names.
//!
//! What is checked is that all members agree (`checker.rs` compares users at every entry), also behind crashes and
//! received snapshots.

use proto::authpb::Permission;
use proto::etcdserverpb::*;
use stdx::prng::Prng;

/// Some change; many are refused, because names are few.
pub fn draw(rng: &mut Prng) -> InternalRaftRequest {
    let mut any = |of: &str| format!("{of}{}", rng.below(3));
    let (user, role, key) = (any("user"), any("role"), any("key"));
    let mut request = InternalRaftRequest::default();
    match rng.below(8) {
        // Stored forms that no password has: nobody logs in.
        0 => {
            let hashed_password = "c2VjcmV0".to_owned();
            let add = AuthUserAddRequest { name: user, hashed_password, ..AuthUserAddRequest::default() };
            request.auth_user_add = Some(add);
        }
        1 => request.auth_user_delete = Some(AuthUserDeleteRequest { name: user }),
        2 => {
            let (hashed_password, password) = ("b3RoZXI=".to_owned(), String::new());
            let change = AuthUserChangePasswordRequest { name: user, hashed_password, password };
            request.auth_user_change_password = Some(change);
        }
        3 => request.auth_user_grant_role = Some(AuthUserGrantRoleRequest { user, role }),
        4 => request.auth_user_revoke_role = Some(AuthUserRevokeRoleRequest { name: user, role }),
        5 => request.auth_role_add = Some(AuthRoleAddRequest { name: role }),
        6 => request.auth_role_delete = Some(AuthRoleDeleteRequest { role }),
        _ => {
            let perm = Some(Permission { key: key.into(), ..Permission::default() });
            request.auth_role_grant_permission = Some(AuthRoleGrantPermissionRequest { name: role, perm });
        }
    }
    request
}
