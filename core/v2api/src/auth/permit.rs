//! A watch's permission, which is checked again before each event. Go etcd checks it only at the start.

use super::records::{Record, Role, User};
use super::storage::{ENABLED, safe_path};
use super::{GUEST, ROOT};
use crate::backend::Watch;

/// Who has sent a request.
pub(crate) enum Principal {
    /// A client without a password, perhaps with the CN of a certificate. It is a guest unless that names a user.
    Passwordless(Option<String>),
    /// A user whose password was right, with the hash that it was checked against.
    Verified { name: String, hash: String },
    /// A client whose password was not checked, because auth was disabled.
    Unverified,
}

/// What a watch needs to be allowed to read.
pub(crate) struct Permit {
    pub principal: Principal,
    pub key: Vec<u8>,
    pub recursive: bool,
}

impl Permit {
    /// Whether the newest auth data of `watch` allows it; not if that is unreadable.
    pub fn holds(&self, watch: &dyn Watch) -> bool {
        self.check(watch).unwrap_or(false)
    }

    fn check(&self, watch: &dyn Watch) -> Option<bool> {
        if watch.value(ENABLED.as_bytes()).ok()?.is_none_or(|value| value != "true") {
            return Some(true);
        }
        let user = match &self.principal {
            Principal::Passwordless(None) => None,
            Principal::Passwordless(Some(name)) => load::<User>(watch, name)?,
            Principal::Verified { name, hash } => {
                Some(load::<User>(watch, name)?.filter(|it| it.password == *hash)?)
            }
            Principal::Unverified => return Some(false),
        };
        let (roles, recursive) = roles_of(user.map(User::with_implied_role).as_ref(), self.recursive);
        for name in roles {
            let role = if name == ROOT { Some(Role::unrestricted(ROOT)) } else { load(watch, &name)? };
            if role.is_some_and(|role| role.allows(&self.key, false, recursive)) {
                return Some(true);
            }
        }
        Some(false)
    }
}

/// The roles of a user or a guest, and whether a `recursive` request needs a recursive permission. As in etcd, a guest's
/// permission for a directory covers recursive requests.
pub(super) fn roles_of(user: Option<&User>, recursive: bool) -> (Vec<String>, bool) {
    user.map_or_else(|| (vec![GUEST.to_owned()], false), |user| (user.roles().to_vec(), recursive))
}

/// `Some(None)` if the record does not exist, `None` if it is unreadable.
fn load<R: Record>(watch: &dyn Watch, name: &str) -> Option<Option<R>> {
    let Some(path) = safe_path::<R>(name) else { return Some(None) };
    watch.value(path.as_bytes()).ok()?.map_or(Some(None), |json| R::from_json(&json).map(Some))
}
