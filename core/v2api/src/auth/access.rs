//! Authenticates a request and checks its permissions.

use super::permit::{Principal, roles_of};
use super::records::User;
use super::storage::Read;
use crate::backend::Detail;
use crate::message::{HttpResponse, Outcome};
use crate::routes::Exchange;
use base64::prelude::{BASE64_STANDARD, Engine};

impl Exchange<'_> {
    pub(crate) async fn require_root(&self) -> Outcome<()> {
        if self.is_auth_enabled().await?
            && !self.authenticate().await?.is_some_and(|user| user.has_root_role())
        {
            return Err(HttpResponse::error(401, "Insufficient credentials"));
        }
        Ok(())
    }

    pub(crate) async fn require_root_to_write(&self) -> Outcome<()> {
        if self.request.is_read() { Ok(()) } else { self.require_root().await }
    }

    /// The request's sender, if it may access `key`.
    pub(crate) async fn authorize(&self, key: &[u8], recursive: bool) -> Outcome<Option<Principal>> {
        let passwordless = self
            .request
            .authorization
            .is_empty()
            .then(|| Principal::Passwordless(self.request.common_name.map(str::to_owned)));
        if !self.is_auth_enabled().await? {
            return Ok(passwordless.or(Some(Principal::Unverified)));
        }
        let user = self.authenticate().await?;
        let (roles, recursive) = roles_of(user.as_ref(), recursive);
        let Some(principal) =
            passwordless.or(user.map(|user| Principal::Verified { name: user.name, hash: user.password }))
        else {
            return Ok(None);
        };
        for name in roles {
            let role = self.role(&name, Read::Local).await?;
            if role.is_some_and(|role| role.allows(key, !self.request.is_read(), recursive)) {
                return Ok(Some(principal));
            }
        }
        Ok(None)
    }

    /// The user of the `Authorization` header or, without one, of the client certificate.
    async fn authenticate(&self) -> Outcome<Option<User>> {
        Ok(self.verified_user().await?.inspect(|user| self.backend.describe(Detail::User(&user.name))))
    }

    async fn verified_user(&self) -> Outcome<Option<User>> {
        if let ([], Some(name)) = (self.request.authorization, self.request.common_name) {
            return self.user(name, Read::Local).await;
        }
        let Some((name, password)) = basic_credentials(self.request.authorization) else { return Ok(None) };
        self.backend.describe(Detail::Login(&name));
        let Some(user) = self.user(&name, Read::Local).await? else { return Ok(None) };
        let is_right = self.passwords.verify_user(name, password, user.password.clone()).await;
        Ok(is_right.map_err(crate::v2store::Error::internal)?.then_some(user))
    }
}

fn basic_credentials(header: &[u8]) -> Option<(String, Vec<u8>)> {
    let (_, encoded) =
        header.split_at_checked(6).filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"Basic "))?;
    let decoded = BASE64_STANDARD.decode(encoded).ok()?;
    let mut parts = decoded.splitn(2, |byte| *byte == b':');
    Some((str::from_utf8(parts.next()?).ok()?.to_owned(), parts.next()?.to_vec()))
}
