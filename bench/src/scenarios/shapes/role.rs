//! The two users that run the shapes, and their login.

use anyhow::ensure;
use http::HeaderValue;
use proto::etcdserverpb as pb;

use super::rpc::Session;

#[derive(Clone, Copy)]
pub(super) enum Role {
    Root,
    /// A user who may read and write one prefix.
    Tenant,
}

impl Role {
    /// Also the name of the user's role.
    pub(super) const fn user(self) -> &'static str {
        match self {
            Role::Root => "root",
            Role::Tenant => "tenant",
        }
    }
}

/// Returns a token.
pub(super) async fn authenticate(client: &Session, role: Role) -> anyhow::Result<HeaderValue> {
    let request = pb::AuthenticateRequest { name: role.user().into(), password: PASSWORD.into() };
    let response: pb::AuthenticateResponse = client.unary("Auth/Authenticate", &request).await?;
    ensure!(!response.token.is_empty(), "a login returned no token");
    Ok(response.token.try_into()?)
}

pub(super) const BOTH: &[Role] = &[Role::Root, Role::Tenant];
pub(super) const ROOT: &[Role] = &[Role::Root];
pub(super) const TENANT: &[Role] = &[Role::Tenant];
pub(super) const PASSWORD: &str = "secret";
