//! What a user and a role add to [`crate::auth::Auth::digest`]; see `docs/internals/formats/history.md`.

use proto::authpb::{Permission, Role, User};
use stdx::fnv::fnv1a_64;
use stdx::mix::mix;

/// Leaves out the password, which each member of Go etcd 3.4 salts itself.
pub(crate) fn of_user(user: &User) -> u64 {
    let roles = user.roles.iter().map(|role| fnv1a_64(role.as_bytes()));
    roles.fold(mix(1, fnv1a_64(&user.name)), mix)
}

/// Ignores the order of the permissions, which differs between Go releases.
pub(crate) fn of_role(role: &Role) -> u64 {
    let of_permission = |permission: &Permission| {
        let kind = permission.perm_type.cast_unsigned().into();
        [kind, fnv1a_64(&permission.key), fnv1a_64(&permission.range_end)].into_iter().fold(0, mix)
    };
    let permissions = role.key_permission.iter().map(of_permission).fold(0, u64::wrapping_add);
    mix(mix(2, fnv1a_64(&role.name)), permissions)
}

#[cfg(test)]
mod tests {
    use crate::auth::Auth;
    use backend::Buffer;
    use prost::Message as _;
    use proto::authpb::Permission;
    use proto::etcdserverpb::{AuthRoleGrantPermissionRequest, AuthUserAddRequest};
    use std::collections::BTreeSet;

    #[test]
    fn the_digest_follows_every_change_and_survives_a_restart() {
        let user = |name: &str| AuthUserAddRequest { name: name.into(), ..AuthUserAddRequest::default() };
        let perm = Some(Permission { key: "k".into(), ..Permission::default() });
        let grant = AuthRoleGrantPermissionRequest { name: "reader".into(), perm };
        let (mut auth, mut seen) = (Auth::default(), BTreeSet::new());
        for step in 0..10 {
            let buffer = &mut Buffer::default();
            match step {
                0 => auth.add_user(&user("root"), [0; 16], buffer),
                1 => auth.grant_role("root", "root", buffer),
                2 => auth.add_role("reader", buffer),
                3 => auth.grant_permission(&grant, buffer),
                4 => auth.add_user(&user("ann"), [0; 16], buffer),
                5 => auth.grant_role("ann", "reader", buffer),
                6 => auth.delete_role("reader", buffer),
                7 => auth.enable(buffer),
                8 => auth.delete_user("ann", buffer),
                _ => auth.add_role("writer", buffer),
            }
            .unwrap();
            assert!(seen.insert(auth.digest()), "step {step}");
            let users = auth.users().map(|name| auth.user(name).unwrap().encode_to_vec().into());
            let roles = auth.roles().map(|name| auth.role(name).unwrap().encode_to_vec().into());
            let restarted = Auth::restore(auth.is_enabled(), auth.revision(), users, roles).unwrap();
            assert_eq!(restarted.digest(), auth.digest(), "step {step}");
        }
    }
}
