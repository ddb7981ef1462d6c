//! Users and roles, in the JSON that both requests and the store use.

use super::{ROOT, rejection};
use crate::message::Outcome;
use crate::v2store::json::{Document, Kind, Object, Value};
use std::collections::BTreeSet;

/// A list. etcd keeps `null` and `[]` apart.
type Names = Option<Vec<String>>;

/// A user or a role.
pub(super) trait Record: Sized {
    /// Its name in messages.
    const KIND: &str;
    /// Its directory in the store.
    const DIRECTORY: &str;

    fn read(value: Value<'_>) -> Option<Self>;
    fn name(&self) -> &str;
    fn to_json(&self) -> String;

    fn from_json(json: &[u8]) -> Option<Self> {
        Self::read(object(Document::parse_first(json).ok()?.root())?)
    }
}

fn object(value: Value<'_>) -> Option<Value<'_>> {
    matches!(value.kind(), Kind::Object | Kind::Null).then_some(value)
}

/// A missing field has the default value, and one of the wrong type gives `None`.
fn field<T: Default>(parent: Value<'_>, name: &str, read: fn(Value<'_>) -> Option<T>) -> Option<T> {
    parent.field(name).map_or_else(|| Some(T::default()), read)
}

fn text(value: Value<'_>) -> Option<String> {
    if value.kind() == Kind::Null { Some(String::new()) } else { value.text() }
}

fn names(value: Value<'_>) -> Option<Names> {
    let list = value.elements().map(text).collect::<Option<_>>()?;
    (value.kind() == Kind::Array).then_some(Some(list))
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct User {
    pub name: String,
    /// Plaintext in a request, a bcrypt hash in the store.
    pub password: String,
    roles: Names,
    grant: Vec<String>,
    revoke: Vec<String>,
}

impl Record for User {
    const KIND: &str = "User";
    const DIRECTORY: &str = "/2/users/";

    fn read(value: Value<'_>) -> Option<Self> {
        Some(Self {
            name: field(value, "user", text)?,
            password: field(value, "password", text)?,
            roles: field(value, "roles", names)?,
            grant: field(value, "grant", names)?.unwrap_or_default(),
            revoke: field(value, "revoke", names)?.unwrap_or_default(),
        })
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn to_json(&self) -> String {
        let mut out = Object::new();
        out.string("user", &self.name);
        if !self.password.is_empty() {
            out.string("password", &self.password);
        }
        out.strings("roles", self.roles.as_deref()).finish()
    }
}

impl User {
    pub fn roles(&self) -> &[String] {
        self.roles.as_deref().unwrap_or_default()
    }

    pub fn has_root_role(&self) -> bool {
        self.roles().iter().any(|role| role == ROOT)
    }

    /// The root user has the root role, whatever is stored.
    pub fn with_implied_role(mut self) -> Self {
        if self.name == ROOT && !self.has_root_role() {
            self.roles.get_or_insert_default().push(ROOT.to_owned());
        }
        self
    }

    pub fn grants_or_revokes(&self) -> bool {
        !self.grant.is_empty() || !self.revoke.is_empty()
    }

    /// Applies the grants, revocations and hashed password of `change`.
    pub fn changed(&self, change: Self) -> Outcome<Self> {
        let name = change.name;
        let mut roles: BTreeSet<_> = self.roles().iter().collect();
        if let Some(role) = change.grant.iter().find(|role| !roles.insert(role)) {
            return Err(rejection(409, format!("Granting duplicate role {role} for user {name}")));
        }
        if let Some(role) = change.revoke.iter().find(|role| !roles.remove(role)) {
            return Err(rejection(409, format!("Revoking ungranted role {role} for user {name}")));
        }
        let password = if change.password.is_empty() { self.password.clone() } else { change.password };
        Ok(Self { name, password, roles: Some(roles.into_iter().cloned().collect()), ..Self::default() })
    }
}

/// Key patterns for reads and for writes.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Permissions([Names; 2]);

impl Permissions {
    fn read(value: Value<'_>) -> Option<Self> {
        field(object(value)?, "kv", |kv| {
            Some(Self([field(object(kv)?, "read", names)?, field(kv, "write", names)?]))
        })
    }

    fn to_json(&self) -> String {
        let [read, write] = &self.0;
        Object::new()
            .raw("kv", "{")
            .strings("read", read.as_deref())
            .strings("write", write.as_deref())
            .push("}")
            .finish()
    }

    fn patterns(&self, writes: bool) -> &[String] {
        self.0[usize::from(writes)].as_deref().unwrap_or_default()
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().flatten().all(Vec::is_empty)
    }
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct Role {
    name: String,
    pub permissions: Permissions,
    grant: Option<Permissions>,
    revoke: Option<Permissions>,
}

impl Record for Role {
    const KIND: &str = "Role";
    const DIRECTORY: &str = "/2/roles/";

    fn read(value: Value<'_>) -> Option<Self> {
        let optional = |name| field(value, name, |value| Permissions::read(value).map(Some));
        Some(Self {
            name: field(value, "role", text)?,
            permissions: field(value, "permissions", Permissions::read)?,
            grant: optional("grant")?,
            revoke: optional("revoke")?,
        })
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn to_json(&self) -> String {
        let mut out = Object::new();
        out.string("role", &self.name).raw("permissions", self.permissions.to_json());
        for (name, permissions) in [("grant", &self.grant), ("revoke", &self.revoke)] {
            if let Some(permissions) = permissions {
                out.raw(name, permissions.to_json());
            }
        }
        out.finish()
    }
}

impl Role {
    /// A role that may read and write every key.
    pub fn unrestricted(name: &str) -> Self {
        let all = Some(vec!["/*".to_owned()]);
        Self { name: name.to_owned(), permissions: Permissions([all.clone(), all]), ..Self::default() }
    }

    pub fn allows(&self, key: &[u8], writes: bool, recursive: bool) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => key.starts_with(prefix.as_bytes()),
            None => !recursive && !key.is_empty() && key == pattern.as_bytes(),
        };
        self.name == ROOT || self.permissions.patterns(writes).iter().any(matches)
    }

    pub fn grants_or_revokes(&self) -> bool {
        !self.grant.iter().chain(&self.revoke).all(Permissions::is_empty)
    }

    /// Applies the grants and revocations of `change`.
    pub fn changed(&self, change: Self) -> Outcome<Self> {
        let (grant, revoke) = (change.grant.unwrap_or_default(), change.revoke.unwrap_or_default());
        let merge = |writes, access: &str| {
            let mut patterns: BTreeSet<_> = self.permissions.patterns(writes).iter().collect();
            if let Some(pattern) = grant.patterns(writes).iter().find(|pattern| !patterns.insert(pattern)) {
                return Err(rejection(409, format!("Granting duplicate {access} permission {pattern}")));
            }
            for pattern in revoke.patterns(writes) {
                patterns.remove(pattern);
            }
            Ok(Some(patterns.into_iter().cloned().collect()))
        };
        let permissions = Permissions([merge(false, "read")?, merge(true, "write")?]);
        Ok(Self { name: change.name, permissions, ..Self::default() })
    }
}
