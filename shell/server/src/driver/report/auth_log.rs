//! etcd's log lines for changes of the auth store.

use apply::AuthEvent;
use observe::log::Json;
use tracing::{info, warn};

pub(crate) fn write(event: AuthEvent) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match event {
        AuthEvent::Enabled => info!("enabled authentication"),
        AuthEvent::AlreadyEnabled => info!("authentication is already enabled; ignored auth enable request"),
        AuthEvent::Disabled => info!("disabled authentication"),
        AuthEvent::UserAdded { user } => info!("user-name" = user, "added a user"),
        AuthEvent::UserDeleted { user, roles } => {
            info!("user-name" = user, "user-roles" = Json::strings(roles).value(), "deleted a user");
        }
        AuthEvent::PasswordChanged { user, roles } => info!(
            "user-name" = user,
            "user-roles" = Json::strings(roles).value(),
            "changed a password of a user"
        ),
        AuthEvent::RoleGranted { user, roles, role } if roles.contains(&role) => warn!(
            "user-name" = user,
            "user-roles" = Json::strings(roles).value(),
            "duplicate-role-name" = role,
            "ignored grant role request to a user"
        ),
        AuthEvent::RoleGranted { user, mut roles, role } => {
            roles.push(role.clone());
            roles.sort_unstable();
            info!(
                "user-name" = user,
                "user-roles" = Json::strings(roles).value(),
                "added-role-name" = role,
                "granted a role to a user"
            );
        }
        AuthEvent::RoleRevoked { user, roles, role } => info!(
            "user-name" = user,
            "old-user-roles" = Json::strings(&roles).value(),
            "new-user-roles" = Json::strings(roles.iter().filter(|kept| **kept != role)).value(),
            "revoked-role-name" = role,
            "revoked a role from a user"
        ),
        AuthEvent::RoleAdded { role } => info!("role-name" = role, "created a role"),
        AuthEvent::RoleDeleted { role } => info!("role-name" = role, "deleted a role"),
        // etcd calls the role a user here.
        AuthEvent::PermissionGranted { role, permission } => info!(
            "user-name" = role,
            "permission-name" = permission.perm_type().as_str_name(),
            key = text(&permission.key),
            "range-end" = text(&permission.range_end),
            "granted/updated a permission to a user"
        ),
        AuthEvent::PermissionRevoked { role, key, range_end } => info!(
            "role-name" = role,
            key = text(&key),
            "range-end" = text(&range_end),
            "revoked a permission on range"
        ),
    }
}
