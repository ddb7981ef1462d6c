//! Why something about users, roles or permissions is refused.

/// A refusal that every member gives alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Nobody says who asks.
    NoIdentity,
    /// Users, roles or permissions have changed since the identity was established.
    OldRevision,
    /// Not to this user.
    Denied,
    /// Name or password are wrong.
    Failed,
    /// A password was given for a user that has none.
    HasNoPassword,
    /// Authentication is off.
    NotEnabled,
    /// Authentication cannot be turned on without the user `root`.
    NoRootUser,
    /// Authentication cannot be turned on unless the user `root` has the role `root`.
    NoRootRole,
    /// It would lock everybody out, or names no range.
    InvalidManagement,
    /// A user needs a name.
    EmptyUser,
    /// The user exists.
    UserExists,
    /// No such user.
    UserNotFound,
    /// A role needs a name.
    EmptyRole,
    /// The role exists.
    RoleExists,
    /// No such role.
    RoleNotFound,
    /// The user does not have the role.
    RoleNotGranted,
    /// The request names no permission.
    NoPermission,
    /// The role does not have the permission.
    PermissionNotGranted,
}
