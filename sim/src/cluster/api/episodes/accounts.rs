//! Random changes of a user and two roles against a model: their errors, what the queries return, and what the user may then do.

use super::{fresh_name, same, succeeds, yields};
use crate::cluster::api::client::{Client, PASSWORD};
use crate::cluster::api::kv::get;
use crate::request::put_of;
use bytes::Bytes;
use proto::authpb::{Permission, UserAddOptions, permission::Type};
use proto::etcdserverpb as pb;
use service::api::error;
use service::{Result, auth, kv};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy)]
enum Step {
    AddUser,
    DeleteUser,
    AddRole,
    DeleteRole,
    GrantRole,
    RevokeRole,
    Grant,
    Revoke,
}

struct Accounts {
    /// Of the user, and the prefix of roles and keys.
    name: String,
    /// The user's roles, if it exists.
    user: Option<BTreeSet<String>>,
    /// The type of each role's permission, by key.
    roles: BTreeMap<String, BTreeMap<Bytes, Type>>,
}

pub async fn run(mut root: Client) -> Result<()> {
    use Step::*;
    let world = root.world.clone();
    let mut accounts = Accounts { name: fresh_name(&world), user: None, roles: BTreeMap::new() };
    for (step, role) in [(AddUser, 0), (AddRole, 0), (AddRole, 1), (GrantRole, 1), (GrantRole, 0)] {
        accounts.change(&mut root, step, role).await?;
    }
    for _ in 0..12 {
        let any = [AddUser, DeleteUser, AddRole, DeleteRole, GrantRole, RevokeRole, Revoke, Revoke];
        let (step, role) = (world.pick(any).filter(|_| world.below(2) == 0).unwrap_or(Grant), world.below(2));
        accounts.change(&mut root, step, role).await?;
        accounts.query(&mut root, role).await?;
        accounts.use_key(&root).await?;
    }
    let password = world.pick(["", "wrong", &PASSWORD[1..]]).unwrap_or_default();
    let login = || pb::AuthenticateRequest { name: accounts.name.clone(), password: password.into() };
    yields!(root, "Authenticate", auth::authenticate, login(), error::AUTHENTICATION_FAILED)?;
    add_without_password(&mut root).await?;
    protect_root(&mut root).await?;
    for (step, role) in [(DeleteUser, 0), (DeleteRole, 0), (DeleteRole, 1)] {
        accounts.change(&mut root, step, role).await?;
    }
    Ok(())
}

/// Such a user has only its certificate, even if the request names a password.
async fn add_without_password(root: &mut Client) -> Result<()> {
    let (name, options) = (fresh_name(&root.world), Some(UserAddOptions { no_password: true }));
    let user = pb::AuthUserAddRequest {
        name: name.clone(),
        password: PASSWORD.into(),
        options,
        ..Default::default()
    };
    succeeds!(root, "UserAdd", auth::user_add, user.clone())?;
    let password = root.world.pick(["", PASSWORD]).unwrap_or_default();
    let login = || pb::AuthenticateRequest { name: name.clone(), password: password.into() };
    yields!(root, "Authenticate", auth::authenticate, login(), error::PASSWORD_NOT_WANTED)?;
    succeeds!(root, "UserDelete", auth::user_delete, pb::AuthUserDeleteRequest { name: name.clone() })
        .map(drop)
}

/// While auth is enabled, somebody must be able to administer it.
async fn protect_root(root: &mut Client) -> Result<()> {
    let (name, refusal) = (|| "root".to_owned(), error::INVALID_AUTH_MANAGEMENT);
    yields!(root, "UserDelete", auth::user_delete, pb::AuthUserDeleteRequest { name: name() }, refusal)?;
    yields!(root, "RoleDelete", auth::role_delete, pb::AuthRoleDeleteRequest { role: name() }, refusal)?;
    let request = || pb::AuthUserRevokeRoleRequest { name: name(), role: name() };
    yields!(root, "UserRevokeRole", auth::user_revoke_role, request(), refusal).map(drop)
}

impl Accounts {
    fn key(&self, root: &Client) -> Bytes {
        format!("{}/{}", self.name, root.world.below(2)).into()
    }

    async fn change(&mut self, root: &mut Client, step: Step, role: u64) -> Result<()> {
        let (name, role, key) = (self.name.clone(), format!("{}-{role}", self.name), self.key(root));
        let no_user = self.user.is_none().then_some(error::USER_NOT_FOUND);
        let no_role = (!self.roles.contains_key(&role)).then_some(error::ROLE_NOT_FOUND);
        match step {
            Step::AddUser => {
                let request =
                    pb::AuthUserAddRequest { name, password: PASSWORD.into(), ..Default::default() };
                let exists = no_user.is_none().then_some(error::USER_EXISTS);
                self.user.get_or_insert_default();
                yields!(root, "UserAdd", auth::user_add, request.clone(), exists)
            }
            Step::DeleteUser => {
                self.user = None;
                yields!(
                    root,
                    "UserDelete",
                    auth::user_delete,
                    pb::AuthUserDeleteRequest { name: name.clone() },
                    no_user
                )
            }
            Step::AddRole => {
                let exists = no_role.is_none().then_some(error::ROLE_EXISTS);
                self.roles.entry(role.clone()).or_default();
                yields!(
                    root,
                    "RoleAdd",
                    auth::role_add,
                    pb::AuthRoleAddRequest { name: role.clone() },
                    exists
                )
            }
            Step::DeleteRole => {
                self.roles.remove(&role);
                self.user.iter_mut().for_each(|roles| _ = roles.remove(&role));
                yields!(
                    root,
                    "RoleDelete",
                    auth::role_delete,
                    pb::AuthRoleDeleteRequest { role: role.clone() },
                    no_role
                )
            }
            Step::GrantRole => {
                self.user.iter_mut().for_each(|roles| roles.extend(no_role.is_none().then(|| role.clone())));
                let request = pb::AuthUserGrantRoleRequest { user: name, role };
                yields!(root, "UserGrantRole", auth::user_grant_role, request.clone(), no_user.or(no_role))
            }
            Step::RevokeRole => {
                let had = self.user.as_mut().is_some_and(|roles| roles.remove(&role));
                let expected = no_user.or((!had).then_some(error::ROLE_NOT_GRANTED));
                let request = pb::AuthUserRevokeRoleRequest { name, role };
                yields!(root, "UserRevokeRole", auth::user_revoke_role, request.clone(), expected)
            }
            Step::Grant => {
                let kind = [Type::Read, Type::Write, Type::Readwrite][root.world.below(3) as usize];
                self.roles.get_mut(&role).map(|granted| granted.insert(key.clone(), kind));
                let perm = Some(Permission { perm_type: kind as i32, key, range_end: Bytes::new() });
                let request = pb::AuthRoleGrantPermissionRequest { name: role, perm };
                yields!(root, "RoleGrantPermission", auth::role_grant_permission, request.clone(), no_role)
            }
            Step::Revoke => {
                let had = self.roles.get_mut(&role).and_then(|granted| granted.remove(&key)).is_some();
                let expected = no_role.or((!had).then_some(error::PERMISSION_NOT_GRANTED));
                let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end: Bytes::new() };
                yields!(root, "RoleRevokePermission", auth::role_revoke_permission, request.clone(), expected)
            }
        }
        .map(drop)
    }

    async fn query(&self, root: &mut Client, role: u64) -> Result<()> {
        let (world, role) = (root.world.clone(), format!("{}-{role}", self.name));
        match world.below(4) {
            0 => {
                let missing = self.user.is_none().then_some(error::USER_NOT_FOUND);
                let request = || pb::AuthUserGetRequest { name: self.name.clone() };
                let found = yields!(root, "UserGet", auth::user_get, request(), missing)?.map(|it| it.roles);
                same(&world, "the roles of a user", found, self.user.clone().map(Vec::from_iter))
            }
            1 => {
                let users = succeeds!(root, "UserList", auth::user_list, pb::AuthUserListRequest {})?.users;
                let roles = succeeds!(root, "RoleList", auth::role_list, pb::AuthRoleListRequest {})?.roles;
                let expected = (self.user.is_some(), self.roles.contains_key(&role));
                same(
                    &world,
                    "user and role are listed",
                    (users.contains(&self.name), roles.contains(&role)),
                    expected,
                )
            }
            _ => {
                let expected = self.roles.get(&role).cloned().map(Vec::from_iter);
                let missing = expected.is_none().then_some(error::ROLE_NOT_FOUND);
                let request = || pb::AuthRoleGetRequest { role: role.clone() };
                let found = yields!(root, "RoleGet", auth::role_get, request(), missing)?;
                let found =
                    found.map(|it| it.perm.iter().map(|it| (it.key.clone(), it.perm_type())).collect());
                same(&world, "the permissions of a role", found, expected)
            }
        }
    }

    /// A user has the permissions of all its roles.
    async fn use_key(&self, root: &Client) -> Result<()> {
        let (key, mut user) = (self.key(root), Client::with_certificate(&root.world, &self.name));
        let denied_without = |needed: Type| {
            let mut kinds = self.user.iter().flatten().filter_map(|role| self.roles[role].get(&key));
            (!kinds.any(|kind| [needed, Type::Readwrite].contains(kind))).then_some(error::PERMISSION_DENIED)
        };
        if root.world.below(3) == 0 {
            let put = put_of(key.clone(), "");
            return yields!(user, "Put", super::put, &put, denied_without(Type::Write)).map(drop);
        }
        let read = async |caller: &_| kv::range(caller, &get(key.clone()), usize::MAX).await.map(drop);
        user.expect("Range", denied_without(Type::Read), read).await.map(drop)
    }
}
