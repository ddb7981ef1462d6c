//! Validation of a downgrade by one minor version.

use crate::api::error::{self, ApiError};
use types::Version;

/// Reads the target of a downgrade: `3.6`, or `3.6.5`, whose patch does not matter.
///
/// # Errors
/// `DOWNGRADE_FORMAT` if `text` is not a version.
pub(crate) fn parse_target(text: &str) -> Result<Version, ApiError> {
    let version: Version =
        text.parse().or_else(|_| format!("{text}.0").parse()).map_err(|_| error::DOWNGRADE_FORMAT)?;
    Ok(version.level())
}

/// Checks a downgrade to `target` of a cluster at `version`.
///
/// # Errors
/// In etcd's order: the cluster version is undecided, the target is not the previous minor version, or a downgrade is
/// in progress.
pub fn check(target: Version, version: Option<Version>, is_under_way: bool) -> Result<(), ApiError> {
    let version = version.ok_or(error::NO_CLUSTER_VERSION)?;
    if target.one_above() != version.level() {
        return Err(error::DOWNGRADE_TARGET);
    }
    if is_under_way { Err(error::DOWNGRADE_UNDER_WAY) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_levels_with_or_without_a_patch() {
        for good in ["3.6", "3.6.0", "3.6.5", "3.6.0-rc.1"] {
            assert_eq!(parse_target(good), Ok(Version::new(3, 6, 0)), "{good}");
        }
        for bad in ["", "3", "v3.6", "3.6.1.2", "x"] {
            assert_eq!(parse_target(bad), Err(error::DOWNGRADE_FORMAT), "{bad}");
        }
    }

    #[test]
    fn only_the_level_below_is_a_target() {
        let level = |minor| Version::new(3, minor, 0);
        assert_eq!(check(level(6), Some(level(7)), false), Ok(()));
        assert_eq!(check(level(6), Some(level(7)), true), Err(error::DOWNGRADE_UNDER_WAY));
        for other in [level(5), level(7), level(8), Version::new(2, 6, 0)] {
            assert_eq!(check(other, Some(level(7)), true), Err(error::DOWNGRADE_TARGET), "{other}");
        }
        assert_eq!(check(level(6), None, false), Err(error::NO_CLUSTER_VERSION));
    }
}
