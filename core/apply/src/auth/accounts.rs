//! Who is known and what each may do, as replicated state. What changes is written to the buffer in the same step.

use crate::auth::grants::Grants;
use crate::auth::interval_tree::Ties;
use crate::auth::ranges::is_well_formed;
use crate::auth::refusal::Refusal;
use crate::auth::reliance::Reliance;
use crate::auth::{digest, name, password, permission_order, user_record};
use backend::{AUTH_ENABLED, AUTH_REVISION, Bucket, Buffer};
use base64::Engine;
use base64::engine::general_purpose::{GeneralPurpose, PAD};
use bytes::Bytes;
use prost::Message;
use proto::authpb::permission::Type;
use proto::authpb::{Role, User, UserAddOptions};
use proto::etcdserverpb::{
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, RequestHeader,
};
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use types::Dialect;

/// The user that must exist before authentication is turned on, and the role that may do everything.
pub const ROOT: &str = "root";

/// Who asks. Every command carries one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// User name, empty for nobody and without authentication.
    pub user: String,
    /// The revision of [`Auth`] at which the identity was established; 0 for nobody.
    pub auth_revision: u64,
}

impl From<&RequestHeader> for Identity {
    fn from(header: &RequestHeader) -> Self {
        Self { user: header.username.clone(), auth_revision: header.auth_revision }
    }
}

/// What a permission is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// To see pairs.
    Read,
    /// To put and delete them.
    Write,
}

/// A user, and the keys that its roles open.
#[derive(Debug, PartialEq)]
pub(crate) struct Account {
    user: User,
    pub is_root: bool,
    pub reads: Grants,
    writes: Grants,
}

impl Account {
    fn has_password(&self) -> bool {
        self.user.options.is_none_or(|options| !options.no_password)
    }
}

/// Users, roles and permissions as of one state: immutable once it is part of a view. Copies share their maps, so a change
/// costs what it touches.
///
/// Invariants: the ranges of each account are those that its roles give it; `holders` has exactly the roles of the accounts.
#[derive(Clone, Default, PartialEq)]
pub struct Auth {
    is_enabled: bool,
    revision: u64,
    accounts: RedBlackTreeMapSync<String, Arc<Account>>,
    roles: RedBlackTreeMapSync<String, Arc<Role>>,
    /// Role and user.
    holders: RedBlackTreeSetSync<(String, String)>,
    ties: Ties,
    /// The sum of the hashes of all users and roles.
    records: u64,
}

/// Without the shape of the trees, which depends on the order of the changes: the simulator compares members by this text.
impl std::fmt::Debug for Auth {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Auth")
            .field("is_enabled", &self.is_enabled)
            .field("revision", &self.revision)
            .field("accounts", &Vec::from_iter(&self.accounts))
            .field("roles", &Vec::from_iter(&self.roles))
            .field("holders", &Vec::from_iter(&self.holders))
            .field("ties", &self.ties)
            .finish()
    }
}

type Outcome = Result<(), Refusal>;

impl Auth {
    /// Takes up the stored state; `users` and `roles` are the values of their buckets. `None` if one is malformed.
    pub fn restore(
        is_enabled: bool,
        revision: u64,
        users: impl IntoIterator<Item = Bytes>,
        roles: impl IntoIterator<Item = Bytes>,
    ) -> Option<Self> {
        let name = |name: &Bytes| name::from_bytes(name).into_owned();
        let mut auth = Self { is_enabled, revision, ..Self::default() };
        for record in roles {
            let role = Role::decode(record).ok()?;
            auth.keep_role(role);
        }
        for record in users {
            let user = user_record::decode(record)?;
            user.roles.iter().for_each(|role| auth.holders.insert_mut((role.clone(), name(&user.name))));
            auth.update_account(user);
        }
        Some(auth)
    }

    /// Checks permissions from now on as the Go release of that cluster version does.
    pub(crate) fn set_dialect(&mut self, dialect: Dialect) {
        self.ties = if dialect.applies_as_before(7) { Ties::ByInsertion } else { Ties::ByEnd };
    }

    /// Whether users must say who they are.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Goes up by one with every change.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// A hash of the users, the roles and whether auth is enabled, which members compare. While auth is enabled it also covers the
    /// revision, and so the changes of passwords.
    pub fn digest(&self) -> u64 {
        stdx::mix::mix(self.records, if self.is_enabled { self.revision.max(1) } else { 0 })
    }

    /// A user, with the stored form of its password.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.accounts.get(name).map(|account| &account.user)
    }

    /// Identifies the password of the user `name`. Hashes are salted, so it also changes when the same password is set again, and
    /// does not help to guess one.
    pub fn password_fingerprint(&self, name: &str) -> Option<u64> {
        self.user(name).map(|user| stdx::fnv::fnv1a_64(&user.password))
    }

    /// The names of all users, ascending.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.accounts.keys().map(String::as_str)
    }

    /// A role.
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name).map(Arc::as_ref)
    }

    /// The names of all roles, ascending.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.roles.keys().map(String::as_str)
    }

    /// The stored form of the password that `name` logs in with.
    ///
    /// # Errors
    /// There is nobody to log in, or not by a password.
    pub fn stored_password(&self, name: &str) -> Result<&Bytes, Refusal> {
        if !self.is_enabled {
            return Err(Refusal::NotEnabled);
        }
        let account = self.accounts.get(name).ok_or(Refusal::Failed)?;
        if account.has_password() { Ok(&account.user.password) } else { Err(Refusal::HasNoPassword) }
    }

    /// Whether somebody may touch all keys of a range, which is named as in requests.
    ///
    /// # Errors
    /// The refusal that it earns; none while authentication is off.
    pub fn permit(&self, who: &Identity, kind: Kind, key: &[u8], range_end: &[u8]) -> Outcome {
        self.permit_if(who, kind, |grants| grants.cover(key, range_end, self.ties))
    }

    /// As [`Auth::permit`] for each of `keys`, in a time that hardly grows with their number.
    ///
    /// # Errors
    /// As [`Auth::permit`].
    pub fn permit_keys(&self, who: &Identity, kind: Kind, keys: &BTreeSet<Bytes>) -> Outcome {
        if keys.is_empty() {
            return Ok(());
        }
        self.permit_if(who, kind, |grants| grants.cover_keys(keys, self.ties))
    }

    /// As [`Auth::permit`] for a read that lasts, such as a watcher. Adds the permission that it uses to `reliance`, which
    /// must belong to this user alone.
    ///
    /// # Errors
    /// As [`Auth::permit`].
    pub fn permit_lasting_read(
        &self,
        who: &Identity,
        (key, range_end): (&[u8], &[u8]),
        reliance: &mut Reliance,
    ) -> Outcome {
        self.permit(who, Kind::Read, key, range_end)?;
        reliance.add(self.accounts.get(&who.user).filter(|_| self.is_enabled), self.ties, key, range_end);
        Ok(())
    }

    /// Whether `user` may certainly still make all reads that `reliance` has noted. If not, each must be checked again.
    pub fn still_permits(&self, user: &str, reliance: &mut Reliance) -> bool {
        // An empty name is no identity, whatever the backend holds.
        let account = self.accounts.get(user).filter(|_| !user.is_empty());
        !self.is_enabled || account.is_some_and(|account| reliance.holds_with(account, self.ties))
    }

    fn permit_if(&self, who: &Identity, kind: Kind, is_granted: impl FnOnce(&Grants) -> bool) -> Outcome {
        if !self.is_enabled {
            return Ok(());
        }
        if who.auth_revision == 0 {
            return Err(Refusal::NoIdentity);
        }
        if who.auth_revision < self.revision {
            return Err(Refusal::OldRevision);
        }
        let account = self.accounts.get(&who.user).ok_or(Refusal::Denied)?;
        let grants = match kind {
            Kind::Read => &account.reads,
            Kind::Write => &account.writes,
        };
        if account.is_root || is_granted(grants) { Ok(()) } else { Err(Refusal::Denied) }
    }

    /// Whether somebody may do what only administrators may. An old identity is as good as a new one.
    ///
    /// # Errors
    /// The refusal that it earns; none while authentication is off.
    pub fn permit_administration(&self, who: &Identity) -> Outcome {
        if !self.is_enabled {
            return Ok(());
        }
        if who.user.is_empty() {
            return Err(Refusal::NoIdentity);
        }
        let account = self.accounts.get(&who.user).ok_or(Refusal::UserNotFound)?;
        if account.is_root { Ok(()) } else { Err(Refusal::Denied) }
    }

    /// Whether the caller may do what any user may. A certificate without a CN has an auth revision but no name, and counts.
    ///
    /// # Errors
    /// [`Refusal::NoIdentity`]; none while authentication is off.
    pub fn permit_any_user(&self, who: &Identity) -> Outcome {
        let is_anonymous = who.user.is_empty() && who.auth_revision == 0;
        if self.is_enabled && is_anonymous { Err(Refusal::NoIdentity) } else { Ok(()) }
    }

    /// Turns authentication on.
    ///
    /// # Errors
    /// Nobody could administer it.
    pub fn enable(&mut self, buffer: &mut Buffer) -> Outcome {
        if self.is_enabled {
            return Ok(());
        }
        let root = self.accounts.get(ROOT).ok_or(Refusal::NoRootUser)?;
        if !root.is_root {
            return Err(Refusal::NoRootRole);
        }
        self.is_enabled = true;
        buffer.put(Bucket::Auth, AUTH_ENABLED, &[1][..]);
        Ok(())
    }

    /// Turns authentication off.
    pub fn disable(&mut self, buffer: &mut Buffer) {
        if self.is_enabled {
            self.is_enabled = false;
            buffer.put(Bucket::Auth, AUTH_ENABLED, &[0][..]);
            self.raise_revision(buffer);
        }
    }

    /// Adds a user. `salt` is for a password that the entry holds in plain text: members below 3.5 write such.
    ///
    /// # Errors
    /// The name is empty or too long, or there is such a user.
    pub fn add_user(&mut self, request: &AuthUserAddRequest, salt: [u8; 16], buffer: &mut Buffer) -> Outcome {
        if request.name.is_empty() {
            return Err(Refusal::EmptyUser);
        }
        if self.accounts.contains_key(&request.name) {
            return Err(Refusal::UserExists);
        }
        let options = request.options.unwrap_or(UserAddOptions { no_password: false });
        let password = match options.no_password {
            true => Bytes::new(),
            false => stored_form(&request.password, &request.hashed_password, salt)?,
        };
        let name = new_key(&request.name)?;
        self.put_user(User { name, password, roles: Vec::new(), options: Some(options) }, buffer);
        self.raise_revision(buffer);
        Ok(())
    }

    /// Removes a user.
    ///
    /// # Errors
    /// There is none, or it is `root` and authentication is on.
    pub(crate) fn delete_user(&mut self, name: &str, buffer: &mut Buffer) -> Outcome {
        if self.is_enabled && name == ROOT {
            return Err(Refusal::InvalidManagement);
        }
        let user = &self.accounts.get(name).ok_or(Refusal::UserNotFound)?.user;
        self.records = self.records.wrapping_sub(digest::of_user(user));
        for role in &user.roles {
            self.holders.remove_mut(&(role.clone(), name.to_owned()));
        }
        self.accounts.remove_mut(name);
        buffer.delete(Bucket::AuthUsers, name::to_bytes(name).into_owned());
        self.raise_revision(buffer);
        Ok(())
    }

    /// Changes a password; one that has none keeps none. `salt` as in [`Auth::add_user`].
    ///
    /// # Errors
    /// No such user.
    pub(crate) fn change_password(
        &mut self,
        request: &AuthUserChangePasswordRequest,
        salt: [u8; 16],
        buffer: &mut Buffer,
    ) -> Outcome {
        let account = self.accounts.get(&request.name).ok_or(Refusal::UserNotFound)?;
        let password = match account.has_password() {
            true => stored_form(&request.password, &request.hashed_password, salt)?,
            false => Bytes::new(),
        };
        let user = User { password, ..account.user.clone() };
        self.put_user(user, buffer);
        self.raise_revision(buffer);
        Ok(())
    }

    /// Gives a user a role. The role `root` need not exist.
    ///
    /// # Errors
    /// No such user or role.
    pub fn grant_role(&mut self, user: &str, role: &str, buffer: &mut Buffer) -> Outcome {
        let account = self.accounts.get(user).ok_or(Refusal::UserNotFound)?;
        if role != ROOT && !self.roles.contains_key(role) {
            return Err(Refusal::RoleNotFound);
        }
        let holder = (role.to_owned(), user.to_owned());
        let mut user = account.user.clone();
        let found = user.roles.binary_search_by_key(&name::to_bytes(role), |has| name::to_bytes(has));
        let Err(place) = found else { return Ok(()) };
        user.roles.insert(place, role.to_owned());
        check_record_len(&user)?;
        self.holders.insert_mut(holder);
        self.put_user(user, buffer);
        self.raise_revision(buffer);
        Ok(())
    }

    /// Takes a role from a user.
    ///
    /// # Errors
    /// No such user, it does not have the role, or both are `root` and authentication is on.
    pub(crate) fn revoke_role(&mut self, user: &str, role: &str, buffer: &mut Buffer) -> Outcome {
        if self.is_enabled && user == ROOT && role == ROOT {
            return Err(Refusal::InvalidManagement);
        }
        let account = self.accounts.get(user).ok_or(Refusal::UserNotFound)?;
        let without = without_role(&account.user, role).ok_or(Refusal::RoleNotGranted)?;
        self.holders.remove_mut(&(role.to_owned(), user.to_owned()));
        self.put_user(without, buffer);
        self.raise_revision(buffer);
        Ok(())
    }

    /// Adds a role without permissions.
    ///
    /// # Errors
    /// The name is empty or too long, or there is such a role.
    pub(crate) fn add_role(&mut self, name: &str, buffer: &mut Buffer) -> Outcome {
        if name.is_empty() {
            return Err(Refusal::EmptyRole);
        }
        if self.roles.contains_key(name) {
            return Err(Refusal::RoleExists);
        }
        self.put_role(Role { name: new_key(name)?, key_permission: Vec::new() }, buffer);
        self.raise_revision(buffer);
        Ok(())
    }

    /// Removes a role, from all users that have it too.
    ///
    /// # Errors
    /// There is none, or it is `root` and authentication is on.
    pub(crate) fn delete_role(&mut self, name: &str, buffer: &mut Buffer) -> Outcome {
        if self.is_enabled && name == ROOT {
            return Err(Refusal::InvalidManagement);
        }
        let role = self.roles.get(name).ok_or(Refusal::RoleNotFound)?;
        self.records = self.records.wrapping_sub(digest::of_role(role));
        self.roles.remove_mut(name);
        buffer.delete(Bucket::AuthRoles, name::to_bytes(name).into_owned());
        let users: Vec<User> = self.holders_of(name).filter_map(|user| without_role(user, name)).collect();
        for user in &users {
            self.holders.remove_mut(&(name.to_owned(), name::from_bytes(&user.name).into_owned()));
        }
        users.into_iter().for_each(|user| self.put_user(user, buffer));
        self.raise_revision(buffer);
        Ok(())
    }

    /// Gives a role a permission, or changes what one with the same range is for.
    ///
    /// # Errors
    /// No permission is named or none that a key can have, or no such role.
    pub(crate) fn grant_permission(
        &mut self,
        request: &AuthRoleGrantPermissionRequest,
        buffer: &mut Buffer,
    ) -> Outcome {
        if Self::grants_empty_range(request) {
            return Err(Refusal::InvalidManagement);
        }
        self.grant_any_permission(request, buffer)
    }

    /// The `hashed_password` of a request that sets the empty password.
    pub(crate) fn hash_of_empty_password(salt: [u8; 16]) -> String {
        base64::engine::general_purpose::STANDARD
            .encode(password::hash(b"", PLAIN_COST, salt).unwrap_or_default())
    }

    /// Whether the range of the permission has no key.
    pub(crate) fn grants_empty_range(request: &AuthRoleGrantPermissionRequest) -> bool {
        request.perm.as_ref().is_some_and(|granted| !is_well_formed(&granted.key, &granted.range_end))
    }

    /// As [`Auth::grant_permission`], but also for an empty range, as etcd did up to 3.5.7.
    ///
    /// # Errors
    /// No permission is named, or there is no such role.
    pub(crate) fn grant_any_permission(
        &mut self,
        request: &AuthRoleGrantPermissionRequest,
        buffer: &mut Buffer,
    ) -> Outcome {
        let granted = request.perm.as_ref().ok_or(Refusal::NoPermission)?;
        let (key, end) = (&granted.key, &granted.range_end);
        let mut role = Role::clone(self.roles.get(&request.name).ok_or(Refusal::RoleNotFound)?);
        // As in etcd only the first with this key is looked at; another one may be there twice then.
        let permissions = &mut role.key_permission;
        let place = permissions.partition_point(|permission| permission.key < *key);
        match permissions.get_mut(place) {
            Some(first) if first.key == *key && first.range_end == *end => {
                first.perm_type = granted.perm_type
            }
            _ => permission_order::insert(permissions, granted.clone(), |permission| &permission.key),
        }
        check_record_len(&role)?;
        self.change_role(role, buffer);
        Ok(())
    }

    /// Takes a permission from a role.
    ///
    /// # Errors
    /// No such role, or it does not have the permission.
    pub(crate) fn revoke_permission(
        &mut self,
        request: &AuthRoleRevokePermissionRequest,
        buffer: &mut Buffer,
    ) -> Outcome {
        let mut role = Role::clone(self.roles.get(&request.role).ok_or(Refusal::RoleNotFound)?);
        let before = role.key_permission.len();
        role.key_permission
            .retain(|permission| permission.key != request.key || permission.range_end != request.range_end);
        if role.key_permission.len() == before {
            return Err(Refusal::PermissionNotGranted);
        }
        self.change_role(role, buffer);
        Ok(())
    }

    /// Stores a role whose permissions have changed, and what that means for those who have it.
    fn change_role(&mut self, role: Role, buffer: &mut Buffer) {
        let name = name::from_bytes(&role.name).into_owned();
        self.put_role(role, buffer);
        let users: Vec<User> = self.holders_of(&name).cloned().collect();
        users.into_iter().for_each(|user| self.update_account(user));
        self.raise_revision(buffer);
    }

    /// The users that have `role`, ascending.
    fn holders_of(&self, role: &str) -> impl Iterator<Item = &User> {
        let from_role =
            self.holders.range((Bound::Included((role.to_owned(), String::new())), Bound::Unbounded));
        // A backend with two records of one user can leave a holder without an account.
        from_role.take_while(move |(held, _)| held == role).filter_map(|(_, user)| self.user(user))
    }

    fn put_role(&mut self, role: Role, buffer: &mut Buffer) {
        buffer.put(Bucket::AuthRoles, role.name.clone(), role.encode_to_vec());
        self.keep_role(role);
    }

    fn keep_role(&mut self, role: Role) {
        let name = name::from_bytes(&role.name).into_owned();
        let replaced = self.role(&name).map_or(0, digest::of_role);
        self.records = self.records.wrapping_sub(replaced).wrapping_add(digest::of_role(&role));
        self.roles.insert_mut(name, Arc::new(role));
    }

    fn put_user(&mut self, user: User, buffer: &mut Buffer) {
        buffer.put(Bucket::AuthUsers, user.name.clone(), user_record::encode(&user));
        self.update_account(user);
    }

    fn raise_revision(&mut self, buffer: &mut Buffer) {
        self.revision += 1;
        buffer.put(Bucket::Auth, AUTH_REVISION, Bytes::copy_from_slice(&self.revision.to_be_bytes()));
    }

    /// Keeps the user with the ranges that its roles give it.
    fn update_account(&mut self, user: User) {
        let name = name::from_bytes(&user.name).into_owned();
        let replaced = self.user(&name).map_or(0, digest::of_user);
        self.records = self.records.wrapping_sub(replaced).wrapping_add(digest::of_user(&user));
        let roles: Arc<[_]> = user.roles.iter().filter_map(|name| self.roles.get(name).cloned()).collect();
        let account = Account {
            is_root: user.roles.iter().any(|role| role == ROOT),
            user,
            reads: Grants::new(Type::Read, roles.clone()),
            writes: Grants::new(Type::Write, roles),
        };
        self.accounts.insert_mut(name, Arc::new(account));
    }
}

/// The backend key of a new user or role. Go etcd exits on one that is too long, so there is no outcome to match.
fn new_key(name: &str) -> Result<Bytes, Refusal> {
    let key = name::to_bytes(name);
    if key.len() > name::BYTES_MAX { Err(Refusal::InvalidManagement) } else { Ok(key.into_owned().into()) }
}

/// Keeps a record that grows with each grant within bbolt's limit for values, on which Go etcd exits too.
fn check_record_len(record: &impl Message) -> Outcome {
    if record.encoded_len() < i32::MAX as usize { Ok(()) } else { Err(Refusal::InvalidManagement) }
}

/// The user without a role; `None` if it does not have it.
fn without_role(user: &User, role: &str) -> Option<User> {
    let mut user = user.clone();
    let before = user.roles.len();
    user.roles.retain(|has| has != role);
    (user.roles.len() < before).then_some(user)
}

/// The stored form of a password as an entry holds it: hashed by the member that took it, or plain by an old one.
fn stored_form(plain: &str, hashed: &str, salt: [u8; 16]) -> Result<Bytes, Refusal> {
    if !plain.is_empty() && hashed.is_empty() {
        let hashed = password::hash(&name::to_bytes(plain), PLAIN_COST, salt);
        return hashed.map(Bytes::from).map_err(|password::TooLong| Refusal::HasNoPassword);
    }
    // A client can supply this text. Go's decoder skips line breaks and ignores the unused bits of the last symbol.
    let base64 = GeneralPurpose::new(&base64::alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));
    base64.decode(hashed.replace(['\r', '\n'], "")).map(Bytes::from).map_err(|_| Refusal::HasNoPassword)
}

/// The cost at which passwords of old entries are hashed; etcd's default.
const PLAIN_COST: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;
    use proto::authpb::Permission;

    #[test]
    fn a_role_does_not_outgrow_a_value_of_the_backend() {
        let range_end = Bytes::from(vec![b'z'; 1 << 20]);
        let permission =
            |key: &'static str| Permission { key: key.into(), range_end: range_end.clone(), perm_type: 0 };
        let role = Role { name: "r".into(), key_permission: vec![permission("a"); 2047] };
        let mut auth =
            Auth { roles: [("r".into(), Arc::new(role))].into_iter().collect(), ..Auth::default() };
        let grant = AuthRoleGrantPermissionRequest { name: "r".into(), perm: Some(permission("b")) };
        assert_eq!(auth.grant_permission(&grant, &mut Buffer::default()), Err(Refusal::InvalidManagement));
    }

    #[test]
    fn two_records_of_one_user_cause_no_panic() {
        let user = |roles| User { name: "u".into(), roles, ..User::default() }.encode_to_vec().into();
        let role = Role { name: "r".into(), ..Role::default() }.encode_to_vec().into();
        let mut auth = Auth::restore(false, 1, [user(vec!["r".into()]), user(vec![])], [role]).unwrap();
        auth.delete_user("u", &mut Buffer::default()).unwrap();
        assert_eq!(auth.delete_role("r", &mut Buffer::default()), Ok(()));
    }
}
