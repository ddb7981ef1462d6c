//! `/v2/auth`: manages users and roles, and turns auth on and off.

use super::records::{Record, Role, User};
use super::storage::Read::{Local, Quorum};
use super::{GUEST, ROOT, rejection};
use crate::message::{HttpResponse, Outcome};
use crate::routes::Exchange;
use crate::v2store::json::Object;

fn existing<R: Record>(record: Option<R>, name: &str) -> Outcome<R> {
    record.ok_or_else(|| rejection(404, format!("{} {name} does not exist.", R::KIND)))
}

fn done() -> HttpResponse {
    HttpResponse::json(200, String::new())
}

fn collection(name: &str, items: &[String]) -> HttpResponse {
    let list = if items.is_empty() { "null".to_owned() } else { format!("[{}]", items.join(",")) };
    HttpResponse::json_line(200, Object::new().raw(name, list).finish())
}

fn require_mutable(role: &str) -> Outcome<()> {
    if role == ROOT { Err(rejection(403, "Cannot modify role root: is root role.")) } else { Ok(()) }
}

impl Exchange<'_> {
    pub(crate) async fn enable(&self) -> Outcome {
        let is_enabled = self.is_auth_enabled().await?;
        if self.request.is_read() {
            return Ok(HttpResponse::json_line(200, Object::new().raw("enabled", is_enabled).finish()));
        }
        let enables = self.request.method == "PUT";
        // etcd reads the flag again, which `/v2/stats/store` shows.
        if self.is_auth_enabled().await? == enables {
            return Err(rejection(409, if enables { "already enabled" } else { "already disabled" }));
        }
        if enables && self.user(ROOT, Quorum).await?.is_none() {
            return Err(rejection(409, "No root user available, please create one"));
        }
        if enables && self.role(GUEST, Quorum).await?.is_none() {
            self.create(&Role::unrestricted(GUEST)).await?;
        }
        self.set_auth_enabled(enables).await?;
        Ok(done())
    }

    pub(crate) async fn users(&self, name: &str) -> Outcome {
        match self.request.method {
            "GET" if name.is_empty() => {
                let mut users = Vec::new();
                for name in self.names::<User>(None).await? {
                    users.push(self.describe_user(&name, true).await?);
                }
                Ok(collection("users", &users))
            }
            "GET" => Ok(HttpResponse::json_line(200, self.describe_user(name, false).await?)),
            "PUT" => self.put_user(self.record_in_body(name)?).await,
            _ => {
                if self.is_auth_enabled().await? && name == ROOT {
                    return Err(rejection(403, "Cannot delete root user while auth is enabled."));
                }
                self.delete::<User>(name)
                    .await?
                    .then(done)
                    .ok_or_else(|| rejection(404, format!("User {name} does not exist")))
            }
        }
    }

    async fn describe_user(&self, name: &str, skips_missing_roles: bool) -> Outcome<String> {
        let user = existing(self.user(name, Local).await?, name)?;
        let mut roles = Vec::new();
        for name in user.roles() {
            match self.role(name, Local).await? {
                None if skips_missing_roles => {}
                role => roles.push(existing(role, name)?.to_json()),
            }
        }
        let mut out = Object::new();
        out.string("user", &user.name);
        if !roles.is_empty() {
            out.raw("roles", format_args!("[{}]", roles.join(",")));
        }
        Ok(out.finish())
    }

    async fn put_user(&self, given: User) -> Outcome {
        let (status, mut user) = match (given.grants_or_revokes(), given.roles().is_empty()) {
            (true, false) => {
                return Err(HttpResponse::error(400, "User JSON contains both roles and grant/revoke"));
            }
            (false, false) => (200, self.create_user(given).await?),
            (false, true) if self.user(&given.name, Quorum).await?.is_none() => {
                (201, self.create_user(given).await?)
            }
            (_, true) => (200, self.update_user(given).await?),
        };
        user.password.clear();
        Ok(HttpResponse::json_line(status, user.to_json()))
    }

    async fn create_user(&self, given: User) -> Outcome<User> {
        if given.password.is_empty() {
            return Err(rejection(400, format!("Cannot create user {} with an empty password", given.name)));
        }
        let user = self.hashed(given).await?.with_implied_role();
        self.create(&user).await?;
        Ok(user)
    }

    async fn update_user(&self, change: User) -> Outcome<User> {
        let old = existing(self.user(&change.name, Quorum).await?, &change.name)?;
        let new = old.changed(self.hashed(change).await?)?;
        if new == old {
            return Err(rejection(400, "User not updated. Use grant/revoke/password to update the user."));
        }
        self.update(&new).await?;
        Ok(new)
    }

    async fn hashed(&self, mut user: User) -> Outcome<User> {
        if !user.password.is_empty() {
            user.password = self.passwords.hash(user.password).await.map_err(HttpResponse::internal)?;
        }
        Ok(user)
    }

    pub(crate) async fn roles(&self, name: &str) -> Outcome {
        match self.request.method {
            "GET" if name.is_empty() => {
                let mut roles = Vec::new();
                for name in self.names::<Role>(Some(ROOT)).await? {
                    roles.push(existing(self.role(&name, Local).await?, &name)?.to_json());
                }
                Ok(collection("roles", &roles))
            }
            "GET" => {
                Ok(HttpResponse::json_line(200, existing(self.role(name, Local).await?, name)?.to_json()))
            }
            "PUT" => self.put_role(self.record_in_body(name)?).await,
            _ => {
                require_mutable(name)?;
                self.delete::<Role>(name)
                    .await?
                    .then(done)
                    .ok_or_else(|| rejection(404, format!("Role {name} doesn't exist.")))
            }
        }
    }

    async fn put_role(&self, given: Role) -> Outcome {
        if given.grants_or_revokes() && !given.permissions.is_empty() {
            return Err(HttpResponse::error(400, "Role JSON contains both permissions and grant/revoke"));
        }
        require_mutable(given.name())?;
        if !given.grants_or_revokes() {
            self.create(&given).await?;
            return Ok(HttpResponse::json_line(201, given.to_json()));
        }
        let old = existing(self.role(given.name(), Quorum).await?, given.name())?;
        let new = old.changed(given)?;
        if new == old {
            return Err(rejection(400, "Role not updated. Use grant/revoke to update the role."));
        }
        self.update(&new).await?;
        Ok(HttpResponse::json_line(200, new.to_json()))
    }

    fn record_in_body<R: Record>(&self, name: &str) -> Outcome<R> {
        let invalid = |cause: &str| HttpResponse::error(400, cause);
        let record = R::from_json(self.request.body.map_err(invalid)?)
            .ok_or_else(|| invalid("Invalid JSON in request body."))?;
        if record.name() != name {
            return Err(invalid(&format!("{} JSON name does not match the name in the URL", R::KIND)));
        }
        Ok(record)
    }
}
