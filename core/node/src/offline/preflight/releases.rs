//! What the releases of Go etcd in a cluster mean for oxetcd: the same words for preflight and for the server log.

use super::{Finding, Grade};
use std::collections::BTreeSet;
use types::{ETCD_VERSION, Version};

/// The first releases of 3.4 and 3.5 that agree with their own peers. Earlier ones can lose a write in a crash, or lose
/// their permissions in a restart and then reject what the other members apply.
const FIRST_CONSISTENT: [Version; 2] = [Version::new(3, 4, 23), Version::new(3, 5, 6)];

/// The findings for a cluster of `members` that run `releases`.
pub(super) fn findings(releases: &BTreeSet<Version>, members: usize) -> Vec<Finding> {
    let (Some(oldest), Some(newest)) = (releases.first(), releases.last()) else {
        return vec![Finding::new(Grade::Obstacle, "no member reported its version")];
    };
    let shown = releases.iter().map(Version::to_string).collect::<Vec<_>>().join(" and ");
    let summary = if newest.level() > ETCD_VERSION.level() {
        (Grade::Obstacle, format!(", and oxetcd supports releases up to {ETCD_VERSION}"))
    } else if oldest.minor <= 5 && newest.level() == ETCD_VERSION.level() {
        let rule = "Go etcd 3.7 must not share a cluster with 3.5 or older";
        (Grade::Remark, format!(": fine if those of {newest} run oxetcd; {rule}"))
    } else if oldest.level() != newest.level() {
        (Grade::Remark, ": fine during a rolling migration; otherwise finish the upgrade first".to_owned())
    } else if !apply::release_differences(*oldest).eq(apply::release_differences(*newest)) {
        (
            Grade::Remark,
            ": they disagree about the requests named below; upgrade them to one release first".to_owned(),
        )
    } else {
        (Grade::Fine, String::new())
    };
    let mut findings = vec![Finding::new(summary.0, format!("members run {shown}{}", summary.1))];
    // A sole member never runs alongside its old release.
    if members > 1 {
        findings.extend(releases.iter().filter_map(|release| peer_warning(*release)));
    }
    findings
}

/// What an operator must know while a peer runs Go etcd `release`.
pub fn peer_warning(release: Version) -> Option<Finding> {
    let first = FIRST_CONSISTENT.into_iter().find(|first| release.level() <= first.level());
    if let Some(first) = first.filter(|first| release < *first) {
        let text = format!(
            "members of etcd {release} can diverge from their peers when they restart; upgrade all of them to {first} \
             or later first, with Go etcd"
        );
        return Some(Finding::new(Grade::Obstacle, text));
    }
    let mut parts = Vec::new();
    let differences: Vec<_> = apply::release_differences(release).collect();
    if !differences.is_empty() {
        parts.push(format!(
            "etcd {release} differs from later releases: {}. oxetcd keeps its own clients from causing that, and \
             applies other entries as its Go peers do if they run one release",
            differences.join("; ")
        ));
    }
    parts.extend(apply::newest_known_before(release).map(|known| {
        format!(
            "etcd {release} is newer than {known}, the last release that oxetcd was compared with, and may apply \
             entries differently; upgrade oxetcd, or compare `etcdctl endpoint hashkv --cluster`"
        )
    }));
    (!parts.is_empty()).then(|| Finding::new(Grade::Remark, parts.join(". ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn worst(release: &str, members: usize) -> Finding {
        let findings = findings(&[release.parse().unwrap()].into(), members);
        findings.into_iter().max_by_key(|finding| finding.grade).unwrap()
    }

    #[test]
    fn only_releases_that_diverge_by_themselves_or_are_unknown_are_obstacles() {
        for (grade, releases) in [
            (Grade::Obstacle, &["3.3.25", "3.4.22", "3.5.0", "3.5.5", "3.8.0"][..]),
            (Grade::Remark, &["3.4.23", "3.5.6", "3.5.35", "3.5.38", "3.6.0", "3.6.13", "3.7.0", "3.7.6"]),
            (Grade::Fine, &["3.5.36", "3.5.37", "3.6.14", "3.6.18", "3.7.1", "3.7.5"]),
        ] {
            releases.iter().for_each(|release| assert_eq!(worst(release, 3).grade, grade, "{release}"));
        }
        assert_eq!(worst("3.5.5", 1).grade, Grade::Fine);
    }

    #[test]
    fn patch_releases_that_disagree_are_named() {
        let summary =
            |other| findings(&[Version::new(3, 5, 16), Version::new(3, 5, other)].into(), 3)[0].grade;
        assert_eq!([24, 37].map(summary), [Grade::Fine, Grade::Remark]);
    }

    #[test]
    fn a_note_names_only_the_features_concerned() {
        let text = worst("3.6.11", 3).text;
        assert!(text.contains("learner") && text.contains("NOSPACE") && !text.contains("auth"), "{text}");
        assert!(worst("3.6.19", 3).text.contains("newer than 3.6.18"));
    }
}
