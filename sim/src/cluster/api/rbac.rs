//! Users and roles: an acknowledged grant or revocation holds for the next request, on every member.

use super::World;
use super::client::{Client, PASSWORD, send};
use super::kv::get;
use super::watches;
use super::world::Phase;
use api::error;
use bytes::Bytes;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::etcdserverpb as pb;
use service::{Result, auth, kv};
use std::rc::Rc;

pub async fn set_up(world: Rc<World>) {
    let mut root = Client::with_certificate(&world, "root");
    let steps = async {
        for name in ["root", "app", "guest"] {
            add_user_with_role(&mut root, name).await?;
        }
        grant(&mut root, "app", "k".into(), "m".into()).await?;
        watches::enable_auth(&mut root).await
    };
    match steps.await {
        Ok(()) => world.enter(Phase::SingleFaults),
        Err(error) => world.violate(format!("the setup fails: {error}")),
    }
}

pub async fn tear_down(world: Rc<World>) {
    let _ =
        send!(Client::with_password(&world, "root"), "AuthDisable", auth::disable, pb::AuthDisableRequest {});
}

pub async fn run(world: Rc<World>) {
    let (mut root, mut guest) =
        (Client::with_certificate(&world, "root"), Client::with_password(&world, "guest"));
    while world.think(3000).await {
        // A fresh name each time, since a request that timed out may be applied later.
        let name = format!("secret{}", world.serial());
        let _ = match world.below(5) {
            0 => user_lifecycle(&mut root, &name).await,
            1 | 2 => watches::revocation(&mut root, &name).await,
            _ => grant_and_revoke(&mut root, &mut guest, name.into()).await,
        };
    }
}

async fn grant_and_revoke(root: &mut Client, guest: &mut Client, key: Bytes) -> Result<()> {
    let watch = pb::WatchCreateRequest { key: key.clone(), ..pb::WatchCreateRequest::default() };
    if guest.call("Watch", async |caller| caller.permit_watch(&watch).await).await.is_ok() {
        root.world.violate(format!("{key:?} may be watched without a permission"));
    }
    grant(root, "guest", key.clone(), Bytes::new()).await?;
    if touch(guest, &key).await.is_err_and(|error| error == error::PERMISSION_DENIED) {
        root.world.violate(format!("access to {key:?} is denied after the grant"));
    }
    let request = pb::AuthRoleRevokePermissionRequest {
        role: "guest".into(),
        key: key.clone(),
        range_end: Bytes::new(),
    };
    send!(root, "RoleRevokePermission", auth::role_revoke_permission, request)?;
    if touch(guest, &key).await.is_ok() {
        root.world.violate(format!("access to {key:?} is permitted after the revocation"));
    }
    Ok(())
}

async fn touch(guest: &mut Client, key: &Bytes) -> Result<()> {
    if guest.world.below(3) == 0 {
        let request = pb::PutRequest { key: key.clone(), ..pb::PutRequest::default() };
        return guest.call("Put", async |caller| kv::put(caller, &request).await).await.map(drop);
    }
    guest.call("Range", async |caller| kv::range(caller, &get(key.clone()), usize::MAX).await).await.map(drop)
}

async fn user_lifecycle(root: &mut Client, name: &str) -> Result<()> {
    add_user_with_role(root, name).await?;
    let name = || name.to_owned();
    let lists = [
        send!(root, "UserGet", auth::user_get, pb::AuthUserGetRequest { name: name() })?.roles,
        send!(root, "UserList", auth::user_list, pb::AuthUserListRequest {})?.users,
        send!(root, "RoleList", auth::role_list, pb::AuthRoleListRequest {})?.roles,
    ];
    let is_enabled = send!(root, "AuthStatus", auth::auth_status, pb::AuthStatusRequest {})?.enabled;
    if !is_enabled || !lists.iter().all(|list| list.contains(&name())) {
        root.world.violate(format!("a stale auth store is served after {} was added: {lists:?}", name()));
    }
    send!(root, "RoleGet", auth::role_get, pb::AuthRoleGetRequest { role: name() })?;
    let change =
        pb::AuthUserChangePasswordRequest { name: name(), password: name(), hashed_password: String::new() };
    send!(root, "UserChangePassword", auth::user_change_password, change)?;
    send!(
        root,
        "UserRevokeRole",
        auth::user_revoke_role,
        pb::AuthUserRevokeRoleRequest { name: name(), role: name() }
    )?;
    send!(root, "RoleDelete", auth::role_delete, pb::AuthRoleDeleteRequest { role: name() })?;
    send!(root, "UserDelete", auth::user_delete, pb::AuthUserDeleteRequest { name: name() }).map(drop)
}

pub async fn add_user_with_role(root: &mut Client, name: &str) -> Result<()> {
    let name = || name.to_owned();
    let user = pb::AuthUserAddRequest {
        name: name(),
        password: PASSWORD.into(),
        ..pb::AuthUserAddRequest::default()
    };
    send!(root, "UserAdd", auth::user_add, user)?;
    send!(root, "RoleAdd", auth::role_add, pb::AuthRoleAddRequest { name: name() })?;
    send!(
        root,
        "UserGrantRole",
        auth::user_grant_role,
        pb::AuthUserGrantRoleRequest { user: name(), role: name() }
    )
    .map(drop)
}

pub async fn grant(root: &mut Client, role: &str, key: Bytes, range_end: Bytes) -> Result<()> {
    let perm = Some(Permission { perm_type: Type::Readwrite as i32, key, range_end });
    let request = pb::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm };
    send!(root, "RoleGrantPermission", auth::role_grant_permission, request).map(drop)
}
