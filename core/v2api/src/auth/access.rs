//! Authenticates a request and checks its permissions.

use super::GUEST;
use super::records::User;
use super::storage::Read;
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

    pub(crate) async fn may_access(&self, key: &[u8], recursive: bool) -> Outcome<bool> {
        if !self.is_auth_enabled().await? {
            return Ok(true);
        }
        let (roles, recursive) = match self.authenticate().await? {
            Some(user) => (user.roles().to_vec(), recursive),
            // As in etcd, a guest's permission for a directory covers recursive requests.
            None if self.request.authorization.is_empty() => (vec![GUEST.to_owned()], false),
            None => return Ok(false),
        };
        for name in roles {
            let role = self.role(&name, Read::Local).await?;
            if role.is_some_and(|role| role.allows(key, !self.request.is_read(), recursive)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The user of the `Authorization` header or, without one, of the client certificate.
    async fn authenticate(&self) -> Outcome<Option<User>> {
        if let ([], Some(name)) = (self.request.authorization, self.request.common_name) {
            return self.user(name, Read::Local).await;
        }
        let Some((name, password)) = basic_credentials(self.request.authorization) else { return Ok(None) };
        let Some(user) = self.user(&name, Read::Local).await? else { return Ok(None) };
        let is_right = self.passwords.verify(password, user.password.clone()).await;
        Ok(is_right.map_err(v2store::Error::internal)?.then_some(user))
    }
}

fn basic_credentials(header: &[u8]) -> Option<(String, Vec<u8>)> {
    let (_, encoded) =
        header.split_at_checked(6).filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"Basic "))?;
    let decoded = BASE64_STANDARD.decode(encoded).ok()?;
    let mut parts = decoded.splitn(2, |byte| *byte == b':');
    Some((str::from_utf8(parts.next()?).ok()?.to_owned(), parts.next()?.to_vec()))
}
