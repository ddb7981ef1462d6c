//! The apply rules that differ between releases of Go etcd (`docs/internals/formats/raft-entries.md 2.3`).

use crate::applier::Applier;
use membership::PeerRelease;
use types::Version;

/// A behaviour that etcd gained in some release.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule {
    /// All releases from 3.`minor`.0 on have it.
    minor: u32,
    /// For each older minor version that has it, the first patch release that does.
    backports: &'static [Version],
}

impl Rule {
    /// A simple token ends with the index of the entry before the login, not with that of the login.
    pub const TOKEN_HAS_PREVIOUS_INDEX: Self = Self { minor: 5, backports: &[] };
    /// Every active alarm is enforced, not only the type that changed last.
    pub const ENFORCES_ALL_ALARMS: Self = Self { minor: 6, backports: &[] };
    /// Permissions are checked while an alarm is enforced.
    pub const CHECKS_PERMISSIONS_UNDER_ALARM: Self = Self { minor: 6, backports: &[Version::new(3, 5, 36)] };
    /// An outermost range that fails rejects its transaction.
    pub const OUTER_RANGES_REJECT: Self = Self { minor: 7, backports: &[] };

    fn holds_in(self, release: Version) -> bool {
        release >= Version::new(3, self.minor, 0)
            || self.backports.iter().any(|first| first.level() == release.level() && *first <= release)
    }
}

/// The Go release that `peer` applies as; `None` if it follows release markers.
pub(crate) fn applies_as(peer: PeerRelease) -> Option<Version> {
    match peer {
        PeerRelease::Etcd(release) => Some(release),
        PeerRelease::Oxetcd(release) if release < Version::new(0, 3, 0) => Some(Version::new(3, 5, 33)),
        _ => None,
    }
}

impl Applier {
    /// Whether every release that can run at the cluster version has `rule`.
    pub(crate) fn all_follow(&self, rule: Rule) -> bool {
        !self.dialect().applies_as_before(rule.minor)
    }

    /// Whether the entry that was begun last is applied with `rule`.
    ///
    /// A backported rule holds unless the entry's release marker names only releases without it. Such rules add checks,
    /// so a request is rejected if the peers disagree or are unknown.
    pub(crate) fn follows(&self, rule: Rule) -> bool {
        let releases = self.markers.releases_of(self.begun.0);
        let is_marked = || releases.is_empty() || releases.iter().any(|release| rule.holds_in(*release));
        self.all_follow(rule) || (!rule.backports.is_empty() && is_marked())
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
}
