//! The permissions that a user's lasting reads rely on, so that a change of the auth store need not check each read.

use crate::auth::accounts::Account;
use crate::auth::interval_tree::Ties;
use crate::auth::ranges::{Range, is_well_formed};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What [`crate::auth::Auth::permit_lasting_read`] has permitted one user. Its size depends on the user's permissions, not on the
/// number of reads. It forgets no read, so its owner replaces it after checking those that are left.
#[derive(Debug, Default)]
pub struct Reliance {
    /// The permitted ranges that the reads are in.
    ranges: BTreeSet<Range>,
    /// A read is in none of `ranges`: it was permitted to root, without auth, or by Go's rules for ill-formed ranges.
    has_other_reads: bool,
    /// An account that is known to permit all of the reads.
    permitted_by: Option<(Arc<Account>, Ties)>,
}

impl Reliance {
    /// Notes a read that `account` permits; `None` while auth is disabled.
    pub(crate) fn add(&mut self, account: Option<&Arc<Account>>, ties: Ties, key: &[u8], range_end: &[u8]) {
        if self.ranges.is_empty() && !self.has_other_reads {
            self.permitted_by = account.map(|account| (account.clone(), ties));
        } else if !account.is_some_and(|account| self.is_permitted_by(account, ties)) {
            self.permitted_by = None;
        }
        let by_ranges = account.filter(|account| !account.is_root && is_well_formed(key, range_end));
        match by_ranges.and_then(|account| account.reads.union()?.around(key)) {
            Some(range) if self.ranges.contains(range) => {}
            Some(range) => drop(self.ranges.insert(range.clone())),
            None => self.has_other_reads = true,
        }
    }

    /// Whether `account` certainly permits all of the reads.
    pub(crate) fn holds_with(&mut self, account: &Arc<Account>, ties: Ties) -> bool {
        if self.is_permitted_by(account, ties) {
            return true;
        }
        let holds = account.is_root || !self.has_other_reads && self.has_ranges_of(account);
        self.permitted_by = holds.then(|| (account.clone(), ties));
        holds
    }

    fn has_ranges_of(&self, account: &Account) -> bool {
        account.reads.union().is_some_and(|union| self.ranges.iter().all(|range| union.contain(range)))
    }

    fn is_permitted_by(&self, account: &Arc<Account>, ties: Ties) -> bool {
        self.permitted_by.as_ref().is_some_and(|known| Arc::ptr_eq(&known.0, account) && known.1 == ties)
    }
}

#[cfg(test)]
mod tests {
    use crate::auth::{Auth, Identity, Kind, ROOT, Reliance};
    use backend::Buffer;
    use bytes::Bytes;
    use prost::Message;
    use proto::authpb::{Permission, UserAddOptions};
    use proto::etcdserverpb::{
        AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    };
    use stdx::prng::Prng;
    use types::{Dialect, Version};

    fn add_user(auth: &mut Auth, name: &str) -> bool {
        let options = Some(UserAddOptions { no_password: true });
        let request = AuthUserAddRequest { name: name.into(), options, ..Default::default() };
        auth.add_user(&request, [0; 16], &mut Buffer::default()).is_ok()
    }

    fn grant(auth: &mut Auth, role: &str, perm_type: i32, (key, range_end): (Bytes, Bytes)) -> bool {
        let perm = Some(Permission { key, range_end, perm_type });
        let request = AuthRoleGrantPermissionRequest { name: role.into(), perm };
        auth.grant_any_permission(&request, &mut Buffer::default()).is_ok()
    }

    fn revoke(auth: &mut Auth, role: &str, (key, range_end): (Bytes, Bytes)) -> bool {
        let request = AuthRoleRevokePermissionRequest { role: role.into(), key, range_end };
        auth.revoke_permission(&request, &mut Buffer::default()).is_ok()
    }

    /// Auth is enabled, and the user `u` has the role `r`.
    fn enabled() -> Auth {
        let (mut auth, buffer) = (Auth::default(), &mut Buffer::default());
        for (user, role) in [(ROOT, ROOT), ("u", "r")] {
            assert!(add_user(&mut auth, user));
            auth.add_role(role, buffer).unwrap();
            auth.grant_role(user, role, buffer).unwrap();
        }
        auth.enable(buffer).unwrap();
        auth
    }

    fn user(auth: &Auth) -> Identity {
        Identity { user: "u".into(), auth_revision: auth.revision() }
    }

    fn any_range(random: &mut Prng, is_well_formed: bool) -> (Bytes, Bytes) {
        let (start, end) = (b'b' + random.below(5) as u8, random.below(7) as u8);
        let end = match end {
            0 => vec![],
            1 => vec![0],
            _ if is_well_formed => vec![start + end - 1],
            _ => vec![b'a' + end - 2],
        };
        (vec![start].into(), end.into())
    }

    fn change(auth: &mut Auth, random: &mut Prng, is_well_formed: bool) {
        let buffer = &mut Buffer::default();
        let (user, role) = (["u", "u", "v"][random.below(3) as usize], ["r", "s"][random.below(2) as usize]);
        let held = if random.chance(1, 6) { ROOT } else { role };
        let range = any_range(random, is_well_formed);
        match random.below(40) {
            0..=11 => drop(grant(auth, role, random.below(3) as i32, range)),
            12..=20 => drop(revoke(auth, role, range)),
            21..=25 => drop(auth.grant_role(user, held, buffer)),
            26..=28 => drop(auth.revoke_role(user, held, buffer)),
            29..=30 => drop(add_user(auth, user)),
            31..=32 => drop(auth.add_role(role, buffer)),
            33 => drop(auth.delete_user(user, buffer)),
            34 => drop(auth.delete_role(role, buffer)),
            35 => auth.disable(buffer),
            36 => auth.set_dialect(Dialect::new(Some(Version::new(3, 6 + random.below(2) as u32, 0)))),
            _ => auth.enable(buffer).unwrap(),
        }
    }

    #[test]
    fn a_reliance_holds_only_while_all_of_its_reads_are_permitted() {
        let (mut kept, mut lost) = (0, 0);
        for seed in 0..200 {
            let (mut random, mut auth) = (Prng::new(seed), enabled());
            let (mut reliance, mut reads) = (Reliance::default(), Vec::new());
            for _ in 0..200 {
                change(&mut auth, &mut random, seed % 4 != 0);
                let is_permitted =
                    |(key, end): &(Bytes, Bytes)| auth.permit(&user(&auth), Kind::Read, key, end).is_ok();
                let are_permitted = reads.iter().all(is_permitted);
                lost += usize::from(!are_permitted);
                if auth.still_permits("u", &mut reliance) {
                    assert!(are_permitted, "seed {seed}: {reads:?} {auth:?}");
                    kept += usize::from(!reads.is_empty() && auth.is_enabled());
                } else {
                    (reliance, reads) = Default::default();
                }
                let (key, end) = any_range(&mut random, seed % 8 != 0);
                if auth.permit_lasting_read(&user(&auth), (&key, &end), &mut reliance).is_ok() {
                    reads.push((key, end));
                }
            }
        }
        assert!(kept > 1000 && lost > 100, "{kept} {lost}");
    }

    #[test]
    fn changes_that_leave_the_used_permissions_alone_keep_a_reliance() {
        let (mut auth, mut reliance) = (enabled(), Reliance::default());
        let range = |key: &'static str, end: &'static str| (Bytes::from(key), Bytes::from(end));
        assert!(grant(&mut auth, "r", 0, range("a", "b")) && grant(&mut auth, "r", 0, range("x", "y")));
        auth.permit_lasting_read(&user(&auth), (b"a1", b"a2"), &mut reliance).unwrap();
        assert!(add_user(&mut auth, "v") && auth.still_permits("u", &mut reliance));
        assert!(grant(&mut auth, "r", 2, range("b", "c")) && auth.still_permits("u", &mut reliance));
        assert!(revoke(&mut auth, "r", range("b", "c")) && auth.still_permits("u", &mut reliance));
        assert!(revoke(&mut auth, "r", range("x", "y")) && auth.still_permits("u", &mut reliance));
        assert!(grant(&mut auth, "r", 1, range("a", "b")) && !auth.still_permits("u", &mut reliance));
    }

    #[test]
    fn a_changed_store_equals_one_that_is_restored_from_its_records() {
        for seed in 0..50 {
            let (mut random, mut auth) = (Prng::new(seed), enabled());
            for _ in 0..100 {
                change(&mut auth, &mut random, true);
                auth.set_dialect(Dialect::new(Some(Version::new(3, 7, 0))));
                let users = auth.users().map(|name| auth.user(name).unwrap().encode_to_vec().into());
                let roles = auth.roles().map(|name| auth.role(name).unwrap().encode_to_vec().into());
                let restored = Auth::restore(auth.is_enabled(), auth.revision(), users, roles).unwrap();
                assert_eq!(auth, restored, "seed {seed}");
                assert_eq!(format!("{auth:?}"), format!("{restored:?}"), "seed {seed}");
            }
        }
    }
}
