//! Calls of a user, beside those of nobody.

use std::sync::Arc;

use bytes::Bytes;
use proto::authpb::{Permission, permission};
use proto::etcdserverpb as pb;

use crate::harness::client::Client;
use crate::harness::load::{Kind, Load};
use crate::harness::run::Run;
use crate::harness::target::{Target, runtime};
use crate::scenarios::kv::measure;

/// 1000 clients read with the token of a user who may read and write every key.
pub(crate) fn get(run: &mut Run<'_>) -> anyhow::Result<()> {
    let servers = [run.start_one()?];
    let token = runtime()?.block_on(log_in(&servers[0].target))?;
    let load = Load { token: Some(token), ..Load::new(Kind::Get, &servers[0].target, 1000, 100) };
    load.fill()?;
    measure(run, "", &servers, &load)
}

/// Turns authentication on, and returns the token of the user.
async fn log_in(target: &Target) -> anyhow::Result<Arc<str>> {
    let client = Client::connect(target).await?;
    let role = "everything";
    client.call::<()>("etcdserverpb.Auth/RoleAdd", &pb::AuthRoleAddRequest { name: role.into() }).await?;
    let all = Bytes::from_static(b"\0");
    let perm = Permission { perm_type: permission::Type::Readwrite as i32, key: all.clone(), range_end: all };
    let grant = pb::AuthRoleGrantPermissionRequest { name: role.into(), perm: Some(perm) };
    client.call::<()>("etcdserverpb.Auth/RoleGrantPermission", &grant).await?;
    for (name, role) in [("root", "root"), (USER, role)] {
        let user =
            pb::AuthUserAddRequest { name: name.into(), password: PASSWORD.into(), ..Default::default() };
        client.call::<()>("etcdserverpb.Auth/UserAdd", &user).await?;
        let grant = pb::AuthUserGrantRoleRequest { user: name.into(), role: role.into() };
        client.call::<()>("etcdserverpb.Auth/UserGrantRole", &grant).await?;
    }
    client.call::<()>("etcdserverpb.Auth/AuthEnable", &pb::AuthEnableRequest {}).await?;
    let who = pb::AuthenticateRequest { name: USER.into(), password: PASSWORD.into() };
    let answer: pb::AuthenticateResponse = client.call("etcdserverpb.Auth/Authenticate", &who).await?;
    Ok(answer.token.into())
}

const USER: &str = "reader";
const PASSWORD: &str = "secret";
