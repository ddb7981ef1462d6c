//! Shapes of the Auth service, and the accounts that all shapes use.

use anyhow::ensure;
use bytes::Bytes;
use proto::authpb::{Permission, UserAddOptions, permission};
use proto::etcdserverpb as pb;

use super::case::{Case, for_each};
use super::fixture::Work::{Constant, Linear};
use super::fixture::{Fixture, fixture, shape};
use super::kv::{self, get, key, put};
use super::role::{BOTH, PASSWORD, ROOT, Role, TENANT, authenticate};
use super::rpc::Session;

/// N other users, each with a role that has a permission.
pub(super) const USERS: Fixture = fixture(
    "users",
    5000,
    store_users,
    &[
        shape("users-login", BOTH, Constant, 30, log_in),
        shape("users-range", BOTH, Constant, 500, get_first),
        shape("users-list", ROOT, Linear, 5, |case| list(case, "Auth/UserList", &(), case.size + ACCOUNTS)),
        shape("users-role-list", ROOT, Linear, 5, |case| {
            list(case, "Auth/RoleList", &(), case.size + ACCOUNTS)
        }),
        shape("users-team", ROOT, Constant, 2, add_and_delete_team),
        shape("users-role-delete", ROOT, Constant, 5, add_and_delete_role),
        shape("users-after-change", TENANT, Constant, 3, get_after_change),
    ],
);

/// The tenant has N more roles, each with a permission.
pub(super) const ROLES: Fixture = fixture(
    "roles",
    1000,
    store_roles,
    &[
        shape("roles-login", TENANT, Constant, 30, log_in),
        shape("roles-range", TENANT, Constant, 500, get_first),
        shape("roles-put", TENANT, Constant, 500, put_first),
        shape("roles-user-get", BOTH, Linear, 20, |case| {
            list(case, "Auth/UserGet", &pb::AuthUserGetRequest { name: TENANT_NAME.into() }, case.size + 1)
        }),
        // A change rewrites the user's or the role's record, which lists them all.
        shape("roles-grant", ROOT, Linear, 2, grant_and_revoke_role),
        shape("roles-after-change", TENANT, Constant, 5, get_after_change),
    ],
);

/// The tenant's role has N more permissions.
pub(super) const PERMISSIONS: Fixture = fixture(
    "permissions",
    1000,
    store_permissions,
    &[
        shape("permissions-range", TENANT, Constant, 500, get_first),
        shape("permissions-put", TENANT, Constant, 500, put_first),
        shape("permissions-role-get", BOTH, Linear, 20, |case| {
            list(case, "Auth/RoleGet", &pb::AuthRoleGetRequest { role: TENANT_NAME.into() }, case.size + 1)
        }),
        shape("permissions-grant", ROOT, Linear, 5, grant_and_revoke_permission),
        shape("permissions-after-change", TENANT, Constant, 10, get_after_change),
    ],
);

pub(super) async fn add_accounts(root: &Session) -> anyhow::Result<()> {
    add_team(root, Role::Root.user(), PASSWORD).await?;
    add_team(root, TENANT_NAME, PASSWORD).await
}

pub(super) fn add_and_delete_team(case: &Case) -> anyhow::Result<()> {
    case.serially(async |_| {
        add_team(&case.root, NEW, "").await?;
        delete_user(&case.root, NEW).await?;
        delete_role(&case.root, NEW).await
    })
}

/// The permission is the tenant's, for a prefix that it does not use.
pub(super) fn grant_and_revoke_permission(case: &Case) -> anyhow::Result<()> {
    let Permission { key, range_end, .. } = permission(NEW);
    let revoke = pb::AuthRoleRevokePermissionRequest { role: TENANT_NAME.into(), key, range_end };
    case.serially(async |_| {
        grant_permission(&case.root, TENANT_NAME, NEW).await?;
        case.root.send("Auth/RoleRevokePermission", &revoke).await
    })
}

/// To read and write the keys under `/NAME/`.
fn permission(name: &str) -> Permission {
    let (key, range_end) = (format!("/{name}/").into(), format!("/{name}0").into());
    Permission { perm_type: permission::Type::Readwrite.into(), key, range_end }
}

/// Adds a user and a role with a permission, all of one name.
async fn add_team(root: &Session, name: &str, password: &str) -> anyhow::Result<()> {
    add_user(root, name, password).await?;
    add_role(root, name).await?;
    grant_role(root, name, name).await
}

async fn add_user(root: &Session, name: &str, password: &str) -> anyhow::Result<()> {
    let options = Some(UserAddOptions { no_password: password.is_empty() });
    let user = pb::AuthUserAddRequest {
        name: name.into(),
        password: password.into(),
        options,
        ..Default::default()
    };
    root.send("Auth/UserAdd", &user).await
}

/// With the permission of the same name.
async fn add_role(root: &Session, name: &str) -> anyhow::Result<()> {
    root.send("Auth/RoleAdd", &pb::AuthRoleAddRequest { name: name.into() }).await?;
    grant_permission(root, name, name).await
}

async fn grant_permission(root: &Session, role: &str, name: &str) -> anyhow::Result<()> {
    let request = pb::AuthRoleGrantPermissionRequest { name: role.into(), perm: Some(permission(name)) };
    root.send("Auth/RoleGrantPermission", &request).await
}

async fn grant_role(root: &Session, user: &str, role: &str) -> anyhow::Result<()> {
    root.send("Auth/UserGrantRole", &pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() })
        .await
}

async fn delete_user(root: &Session, name: &str) -> anyhow::Result<()> {
    root.send("Auth/UserDelete", &pb::AuthUserDeleteRequest { name: name.into() }).await
}

async fn delete_role(root: &Session, name: &str) -> anyhow::Result<()> {
    root.send("Auth/RoleDelete", &pb::AuthRoleDeleteRequest { role: name.into() }).await
}

/// Puts the first key, and calls `add` with N names.
fn store(case: &Case, add: impl AsyncFn(&str) -> anyhow::Result<()>) -> anyhow::Result<()> {
    case.block_on(case.root.send("KV/Put", &put(key(0), 0)))?;
    case.block_on(for_each(0..case.size, async |number| add(&format!("team-{number:05}")).await))
}

fn store_users(case: &Case) -> anyhow::Result<()> {
    store(case, async |name| add_team(&case.root, name, "").await)
}

fn store_roles(case: &Case) -> anyhow::Result<()> {
    store(case, async |name| {
        add_role(&case.root, name).await?;
        grant_role(&case.root, TENANT_NAME, name).await
    })
}

fn store_permissions(case: &Case) -> anyhow::Result<()> {
    store(case, async |name| grant_permission(&case.root, TENANT_NAME, name).await)
}

fn log_in(case: &Case) -> anyhow::Result<()> {
    case.serially(async |_| authenticate(case.client(), case.role).await.map(drop))
}

fn get_first(case: &Case) -> anyhow::Result<()> {
    case.concurrently(async |_| kv::get_one(case.client(), &get(key(0))).await)
}

fn put_first(case: &Case) -> anyhow::Result<()> {
    case.concurrently(async |_| case.client().send("KV/Put", &put(key(0), 0)).await)
}

/// The tenant reads after each change to another user.
fn get_after_change(case: &Case) -> anyhow::Result<()> {
    case.serially(async |_| {
        add_user(&case.root, NEW, "").await?;
        kv::get_one(&case.tenant, &get(key(0))).await?;
        delete_user(&case.root, NEW).await?;
        kv::get_one(&case.tenant, &get(key(0))).await
    })
}

fn add_and_delete_role(case: &Case) -> anyhow::Result<()> {
    case.serially(async |_| {
        add_role(&case.root, NEW).await?;
        delete_role(&case.root, NEW).await
    })
}

fn grant_and_revoke_role(case: &Case) -> anyhow::Result<()> {
    case.block_on(add_role(&case.root, NEW))?;
    let revoke = pb::AuthUserRevokeRoleRequest { name: TENANT_NAME.into(), role: NEW.into() };
    case.serially(async |_| {
        grant_role(&case.root, TENANT_NAME, NEW).await?;
        case.root.send("Auth/UserRevokeRole", &revoke).await
    })
}

fn list(
    case: &Case,
    method: &'static str,
    request: &impl prost::Message,
    items: usize,
) -> anyhow::Result<()> {
    case.serially(async |_| {
        let response: List = case.client().unary(method, request).await?;
        ensure!(response.items.len() == items, "{} items instead of {items}", response.items.len());
        Ok(())
    })
}

/// Any response that lists users, roles or permissions.
#[derive(prost::Message)]
struct List {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    items: Vec<Bytes>,
}

const TENANT_NAME: &str = Role::Tenant.user();
/// Root and the tenant.
const ACCOUNTS: usize = 2;
/// Of the users, roles and permissions that a shape adds.
const NEW: &str = "new";
