//! Users and roles: an acknowledged grant or revocation holds for the next request, on every member.

use super::client::{Client, PASSWORD, send};
use super::episodes::yields;
use super::host::SimHost;
use super::world::Phase;
use super::{World, watches};
use bytes::Bytes;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::etcdserverpb as pb;
use service::api::error;
use service::{Authenticator, Caller, Credentials, Host, Result, auth};
use std::rc::Rc;

pub async fn set_up(world: Rc<World>) {
    let mut root = Client::with_certificate(&world, "root");
    let steps = async {
        // Auth cannot be enabled without somebody who administers it.
        let enable = pb::AuthEnableRequest {};
        yields!(root, "AuthEnable", auth::enable, enable, error::ROOT_USER_MISSING)?;
        add_user_with_role(&mut root, "root").await?;
        let (user, role) = (|| "root".to_owned(), || "root".to_owned());
        send!(
            root,
            "UserRevokeRole",
            auth::user_revoke_role,
            pb::AuthUserRevokeRoleRequest { name: user(), role: role() }
        )?;
        yields!(root, "AuthEnable", auth::enable, enable, error::ROOT_ROLE_MISSING)?;
        send!(
            root,
            "UserGrantRole",
            auth::user_grant_role,
            pb::AuthUserGrantRoleRequest { user: user(), role: role() }
        )?;
        for name in ["app", "guest"] {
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
    let mut root = Client::with_password(&world, "root");
    while root.call("AuthDisable", async |caller| disable(caller).await).await.is_err() {
        root = Client::with_certificate(&world, "root");
        world.think(1000).await;
    }
}

/// Disabling auth ends all simple tokens.
async fn disable(caller: &Caller<SimHost>) -> Result<()> {
    auth::disable(caller, pb::AuthDisableRequest {}).await?;
    if let Credentials::Token(token) = &caller.credentials
        && token.split_once('.').is_some_and(|(prefix, _)| caller.token_user(prefix).is_some())
    {
        caller.world.violate("a token outlives AuthDisable".into());
    }
    Ok(())
}

pub async fn run(world: Rc<World>) {
    let mut root = Client::with_certificate(&world, "root");
    while world.next_turn(3000).await {
        // A fresh name each time, since a request that timed out may be applied later.
        let name = format!("secret{}", world.serial());
        let _ = match world.below(5) {
            0 => user_lifecycle(&mut root, &name).await,
            1 | 2 => watches::revocation(&mut root, &name).await,
            _ => super::permissions::episode(&mut root, &name).await,
        };
    }
}

/// A user logs in and has its password set, over and over. A change ends all tokens from before it.
pub async fn rotate_password(world: Rc<World>) {
    let (mut root, mut tokens) = (Client::with_certificate(&world, "root"), Vec::new());
    while world.next_turn(200).await {
        if let Ok(Credentials::Token(token)) = Client::with_password(&world, "guest").log_in().await {
            tokens.extend(token.split_once('.').map(|(prefix, _)| prefix.to_owned()));
        }
        world.think(2000).await;
        let (name, password) = ("guest".into(), PASSWORD.into());
        let change = pb::AuthUserChangePasswordRequest { name, password, hashed_password: String::new() };
        let changed = root.call("UserChangePassword", async |caller| {
            auth::user_change_password(caller, change).await?;
            Ok(caller.view()?.state.applied)
        });
        if let Ok(by) = changed.await {
            world.invariants.borrow_mut().dead_tokens.extend(tokens.drain(..).map(|token| (token, by)));
        }
    }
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
    send!(root, "RoleDelete", auth::role_delete, pb::AuthRoleDeleteRequest { role: name() })?;
    send!(root, "UserDelete", auth::user_delete, pb::AuthUserDeleteRequest { name: name() }).map(drop)
}

pub async fn add_user_with_role(root: &mut Client, name: &str) -> Result<()> {
    let name = || name.to_owned();
    let user = pb::AuthUserAddRequest { name: name(), password: PASSWORD.into(), ..Default::default() };
    send!(root, "UserAdd", auth::user_add, user)?;
    send!(root, "RoleAdd", auth::role_add, pb::AuthRoleAddRequest { name: name() })?;
    let request = pb::AuthUserGrantRoleRequest { user: name(), role: name() };
    send!(root, "UserGrantRole", auth::user_grant_role, request).map(drop)
}

pub async fn grant(root: &mut Client, role: &str, key: Bytes, range_end: Bytes) -> Result<()> {
    let perm = Some(Permission { perm_type: Type::Readwrite as i32, key, range_end });
    let request = pb::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm };
    send!(root, "RoleGrantPermission", auth::role_grant_permission, request).map(drop)
}
