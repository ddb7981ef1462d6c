//! Auth: logins, users, roles and permissions.
//!
//! Changes are authorized before their proposal, and again by apply. Queries are linearizable reads and need no entry in the Raft log.

use crate::admit::Write;
use crate::api::{Command, Identity, error};
use crate::overload::admit_data;
use crate::{Caller, Event, Host, Login, Result, TokenKind, propose, read};
use apply::Answer;
use apply::auth::{Auth, Refusal};
use bytes::Bytes;
use node::View;
use prost::Message;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest,
    AuthRoleGetResponse, AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleListResponse,
    AuthRoleRevokePermissionRequest, AuthStatusRequest, AuthStatusResponse, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest, AuthUserGetResponse,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserListResponse, AuthUserRevokeRoleRequest,
    AuthenticateRequest, AuthenticateResponse, InternalAuthenticateRequest, ResponseHeader,
};
use std::sync::Arc;

/// Defines the handlers of requests that are proposed unchanged. One that adds to the auth store names a check to pass first.
macro_rules! changes {
    ($($name:ident($request:ident) as $command:ident $(if $admit:ident)?;)*) => {
        $(#[doc = concat!("Proposes an [`", stringify!($request), "`].")]
        pub async fn $name(caller: &Caller<impl Host>, request: $request) -> Result<Answer> {
            caller.admit(Write::Administration).await?;
            $($admit(caller.host()).await?;)?
            caller.propose(Command::$command, &request).await
        })*
    };
}

changes! {
    enable(AuthEnableRequest) as AuthEnable;
    disable(AuthDisableRequest) as AuthDisable;
    user_delete(AuthUserDeleteRequest) as AuthUserDelete;
    user_grant_role(AuthUserGrantRoleRequest) as AuthUserGrantRole if admit_data;
    user_revoke_role(AuthUserRevokeRoleRequest) as AuthUserRevokeRole;
    role_add(AuthRoleAddRequest) as AuthRoleAdd if admit_data;
    role_delete(AuthRoleDeleteRequest) as AuthRoleDelete;
    role_grant_permission(AuthRoleGrantPermissionRequest) as AuthRoleGrantPermission if admit_data;
    role_revoke_permission(AuthRoleRevokePermissionRequest) as AuthRoleRevokePermission;
}

/// Exchanges a password for a token. The password never enters the Raft log.
pub async fn authenticate(caller: &Caller<impl Host>, request: AuthenticateRequest) -> Result<Answer> {
    let AuthenticateRequest { name, password } = request;
    let mut verified = None;
    loop {
        let (stored, login) = stored_password(caller.host(), &name).await?;
        let auth_revision = login.identity.auth_revision;
        if verified.as_ref() != Some(&stored)
            && !caller.verify_password(&name, caller.address, password.clone(), stored.clone()).await?
        {
            caller.record(Event::WrongPassword(&name));
            return Err(error::AUTHENTICATION_FAILED.into());
        }
        verified = Some(stored);
        if caller.overload().clients.rule_of(&format!("user:{name}")).is_blocked == Some(true) {
            return Err(caller.reject(admission::Rejection::Blocked));
        }
        let answer = match caller.settings().tokens {
            TokenKind::Jwt => {
                let token = caller.sign_jwt(&login)?;
                let body = AuthenticateResponse { header: None, token }.encode_to_vec().into();
                Answer { revision: caller.view()?.state.store.revision(), body }
            }
            TokenKind::None => return Err(error::AUTHENTICATION_FAILED.into()),
            TokenKind::Simple => {
                let simple_token = crate::seal::mark_token(&*caller.view()?, caller.new_token_prefix()?);
                let login =
                    InternalAuthenticateRequest { name: name.clone(), password: String::new(), simple_token };
                propose::internal(caller.host(), Command::Authenticate, &login).await?
            }
        };
        // If the auth store has changed meanwhile, so may the password.
        if caller.view()?.state.auth.revision() == auth_revision {
            return Ok(answer);
        }
    }
}

/// The hash of a user's password, and what a JWT says of a login with it. A login that waits for bcrypt must not keep the auth store itself,
/// of which every change makes a copy.
async fn stored_password(host: &impl Host, user: &str) -> Result<(Bytes, Login)> {
    let auth = &read::linearizable_view(host).await?.state.auth;
    let stored = auth.stored_password(user).cloned().inspect_err(|refusal| {
        if auth.is_enabled() {
            host.record(Event::LoginRejected(user, &(*refusal).into()));
        }
    })?;
    let identity = Identity { user: user.to_owned(), auth_revision: auth.revision() };
    Ok((stored, Login { identity, password_fingerprint: auth.password_fingerprint(user) }))
}

/// The plaintext password if the entry needs it, which it does before cluster version 3.5. etcd 3.4 ignores the hash,
/// and would store an empty password.
fn for_etcd_3_4(host: &impl Host, password: &str) -> Result<Option<String>> {
    let dialect = types::Dialect::new(host.view()?.state.cluster.version());
    Ok(dialect.applies_as_before(5).then(|| password.to_owned()))
}

/// Adds a user; from cluster version 3.5 on only the hash of the password is proposed.
pub async fn user_add(caller: &Caller<impl Host>, request: AuthUserAddRequest) -> Result<Answer> {
    caller.admit(Write::Administration).await?;
    admit_data(caller.host()).await?;
    let needs_password = request.options.is_none_or(|options| !options.no_password);
    let password =
        for_etcd_3_4(caller.host(), &request.password)?.filter(|_| needs_password).unwrap_or_default();
    let hashed_password =
        if needs_password { caller.hash_password(request.password).await? } else { String::new() };
    let request = AuthUserAddRequest { password, hashed_password, ..request };
    caller.propose(Command::AuthUserAdd, &request).await
}

/// Changes a password, which is proposed as by [`user_add`].
pub async fn user_change_password(
    caller: &Caller<impl Host>,
    request: AuthUserChangePasswordRequest,
) -> Result<Answer> {
    caller.admit(Write::Administration).await?;
    let AuthUserChangePasswordRequest { name, password, mut hashed_password } = request;
    let plain = for_etcd_3_4(caller.host(), &password)?;
    if plain.as_ref().is_some_and(String::is_empty) && !hashed_password.is_empty() {
        let text = "etcdserver: a hashed password needs cluster version 3.5; send the password itself";
        return Err(crate::Error::new(types::Code::FailedPrecondition, text));
    }
    // As in etcd, the client's own hash is used only if it sends no password.
    if !password.is_empty() {
        hashed_password = caller.hash_password(password).await?;
    }
    let request =
        AuthUserChangePasswordRequest { name, password: plain.unwrap_or_default(), hashed_password };
    caller.propose(Command::AuthUserChangePassword, &request).await
}

/// A linearizable view in which `may` permits the caller.
async fn authorized_view(
    caller: &Caller<impl Host>,
    may: impl FnOnce(&Auth, &Identity) -> std::result::Result<(), Refusal>,
) -> Result<(Option<ResponseHeader>, Arc<View>)> {
    let view = read::linearizable_view(caller.host()).await?;
    let identity = caller.identity(&view).await?;
    may(&view.state.auth, &identity)?;
    Ok((Some(caller.header().at(view.state.store.revision())), view))
}

/// Whether auth is enabled; needs no user.
pub async fn auth_status(caller: &Caller<impl Host>, _: AuthStatusRequest) -> Result<AuthStatusResponse> {
    let (header, view) = authorized_view(caller, |_, _| Ok(())).await?;
    let auth = &view.state.auth;
    Ok(AuthStatusResponse { header, enabled: auth.is_enabled(), auth_revision: auth.revision() })
}

/// The roles of a user, for root and for that user.
pub async fn user_get(
    caller: &Caller<impl Host>,
    request: AuthUserGetRequest,
) -> Result<AuthUserGetResponse> {
    let may = |auth: &Auth, who: &Identity| match auth.permit_administration(who) {
        Err(_) if who.user == request.name => Ok(()),
        outcome => outcome,
    };
    let (header, view) = authorized_view(caller, may).await?;
    let user = view.state.auth.user(&request.name).ok_or(Refusal::UserNotFound)?;
    Ok(AuthUserGetResponse { header, roles: user.roles.clone() })
}

/// The names of all users.
pub async fn user_list(caller: &Caller<impl Host>, _: AuthUserListRequest) -> Result<AuthUserListResponse> {
    let (header, view) = authorized_view(caller, Auth::permit_administration).await?;
    Ok(AuthUserListResponse { header, users: view.state.auth.users().map(str::to_owned).collect() })
}

/// The permissions of a role, for root and for users with that role.
pub async fn role_get(
    caller: &Caller<impl Host>,
    request: AuthRoleGetRequest,
) -> Result<AuthRoleGetResponse> {
    let name = &request.role;
    let may = |auth: &Auth, who: &Identity| match auth.permit_administration(who) {
        Err(_) if auth.user(&who.user).is_some_and(|user| user.roles.contains(name)) => Ok(()),
        outcome => outcome,
    };
    let (header, view) = authorized_view(caller, may).await?;
    let role = view.state.auth.role(name).ok_or(Refusal::RoleNotFound)?;
    let everything = || Permission {
        perm_type: Type::Readwrite as i32,
        key: Bytes::new(),
        range_end: Bytes::from_static(b"\0"),
    };
    let perm = if name == apply::auth::ROOT { vec![everything()] } else { role.key_permission.clone() };
    Ok(AuthRoleGetResponse { header, perm })
}

/// The names of all roles.
pub async fn role_list(caller: &Caller<impl Host>, _: AuthRoleListRequest) -> Result<AuthRoleListResponse> {
    let (header, view) = authorized_view(caller, Auth::permit_administration).await?;
    Ok(AuthRoleListResponse { header, roles: view.state.auth.roles().map(str::to_owned).collect() })
}
