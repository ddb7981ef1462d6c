//! The apply rules that differ between releases of Go etcd (`docs/internals/formats/raft-entries.md 2.3`).

pub(crate) mod clients;

use membership::PeerRelease;
use types::Version;

/// A behaviour that etcd gained in some release.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule {
    /// All releases from 3.`minor`.0 on have it.
    pub minor: u32,
    /// For each older minor version that has it, the first patch release that does.
    pub backports: &'static [Version],
}

const fn v3(minor: u32, patch: u32) -> Version {
    Version::new(3, minor, patch)
}

/// The newest release of each minor version whose apply code was compared with these rules.
const NEWEST_COMPARED: [Version; 4] = [v3(4, 44), v3(5, 37), v3(6, 18), v3(7, 5)];

/// For each rule that an operator must know of: the feature, and what a release without the rule does.
const DIFFERENCES: [(Rule, &str); 8] = [
    (Rule::CHECKS_NESTED_TXNS, "with auth, it does not check permissions in nested transactions"),
    (
        Rule::CHECKS_PUT_OPTIONS_IN_TXNS,
        "with auth, it does not check prev_kv and the lease of a put in a transaction",
    ),
    (Rule::CHECKS_PERMISSIONS_UNDER_ALARM, "with auth, it checks no permissions during an alarm"),
    (
        Rule::EXEMPTS_ROOT_FROM_LEASE_CHECK,
        "it rejects a lease revocation by root whose token predates an auth change",
    ),
    (Rule::REJECTS_EMPTY_PERMISSIONS, "it grants permissions for empty key ranges"),
    (Rule::COUNTS_NESTED_PUTS, "it applies the puts of nested transactions during a NOSPACE alarm"),
    (
        Rule::UPDATE_KEEPS_LEARNER,
        "it lists a learner as a voter after a `member update` that a Go member received",
    ),
    (
        Rule::TAKES_HASHED_PASSWORDS,
        "it stores an empty password for a user who is added or changed through Go etcd 3.5",
    ),
];

/// Whether `peer` may take a learner for a voter after a member update that did not say that it is one.
pub fn forgets_learners(peer: PeerRelease) -> bool {
    applies_as(peer).is_some_and(|release| !Rule::UPDATE_KEEPS_LEARNER.holds_in(release))
}

/// How Go etcd `release` applies entries differently from the newest release, one clause for each feature.
pub fn release_differences(release: Version) -> impl Iterator<Item = &'static str> {
    DIFFERENCES.into_iter().filter(move |(rule, _)| !rule.holds_in(release)).map(|(_, text)| text)
}

/// The newest release that the rules were compared with, if Go etcd `release` is newer and so may have others.
pub fn newest_known_before(release: Version) -> Option<Version> {
    NEWEST_COMPARED
        .into_iter()
        .rfind(|known| known.level() <= release.level())
        .filter(|known| *known < release)
}

impl Rule {
    /// A simple token ends with the index of the entry before the login, not with that of the login.
    pub const TOKEN_HAS_PREVIOUS_INDEX: Self = Self { minor: 5, backports: &[] };
    /// An entry may have the hash of a password instead of the password. Without this rule an empty password is hashed like
    /// any other. The backport lets a marker decide, as members of 3.5 can run at cluster version 3.4.
    pub const TAKES_HASHED_PASSWORDS: Self = Self { minor: 5, backports: &[v3(5, 0)] };
    /// A permission whose range has no key is rejected.
    pub const REJECTS_EMPTY_PERMISSIONS: Self = Self { minor: 6, backports: &[v3(4, 25), v3(5, 8)] };
    /// Root may revoke a lease without a check of its keys, which an outdated auth revision fails.
    pub const EXEMPTS_ROOT_FROM_LEASE_CHECK: Self = Self { minor: 6, backports: &[v3(4, 27), v3(5, 10)] };
    /// Every active alarm is enforced, not only the type that changed last.
    pub const ENFORCES_ALL_ALARMS: Self = Self { minor: 6, backports: &[] };
    /// Permissions are checked while an alarm is enforced.
    pub const CHECKS_PERMISSIONS_UNDER_ALARM: Self = Self { minor: 6, backports: &[v3(5, 36)] };
    /// An outermost range that fails rejects its transaction.
    pub const OUTER_RANGES_REJECT: Self = Self { minor: 7, backports: &[] };
    /// Permissions are checked in nested transactions.
    pub const CHECKS_NESTED_TXNS: Self = Self { minor: 7, backports: &[v3(4, 42), v3(5, 28), v3(6, 9)] };
    /// A put in a transaction needs the permissions for `prev_kv` and for its lease.
    pub const CHECKS_PUT_OPTIONS_IN_TXNS: Self =
        Self { minor: 7, backports: &[v3(4, 44), v3(5, 30), v3(6, 11)] };
    /// A member update changes only the peer URLs. Without this rule it also takes `isLearner` from the entry.
    pub const UPDATE_KEEPS_LEARNER: Self = Self { minor: 7, backports: &[v3(5, 31), v3(6, 12)] };
    /// The puts of nested transactions count for the quota.
    pub const COUNTS_NESTED_PUTS: Self = Self { minor: 8, backports: &[v3(5, 33), v3(6, 14), v3(7, 1)] };

    pub fn holds_in(self, release: Version) -> bool {
        release >= Version::new(3, self.minor, 0)
            || self.backports.iter().any(|first| first.level() == release.level() && *first <= release)
    }
}

/// The Go release that `peer` applies as; `None` if it follows release markers.
pub(crate) fn applies_as(peer: PeerRelease) -> Option<Version> {
    match peer {
        PeerRelease::Etcd(release) => Some(release),
        PeerRelease::Oxetcd(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backport_counts_for_its_own_minor_version_only() {
        for (release, holds) in
            [("3.4.44", false), ("3.5.35", false), ("3.5.36", true), ("3.5.37", true), ("3.6.0", true)]
        {
            let rule = Rule::CHECKS_PERMISSIONS_UNDER_ALARM;
            assert_eq!(rule.holds_in(release.parse().unwrap()), holds, "{release}");
        }
    }

    #[test]
    fn the_table_reaches_the_reported_version_and_names_what_is_newer() {
        assert_eq!(NEWEST_COMPARED.last(), Some(&types::ETCD_VERSION));
        assert!(NEWEST_COMPARED[1..].iter().all(|known| release_differences(*known).count() == 0));
        let newer = [v3(3, 25), v3(5, 37), v3(5, 38), v3(6, 0), v3(8, 0)].map(newest_known_before);
        assert_eq!(newer, [None, None, Some(v3(5, 37)), None, Some(v3(7, 5))]);
    }
}
