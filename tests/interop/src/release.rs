//! The releases of Go etcd that the tests of mixed clusters run against.

use crate::program::Programs;
use std::fmt;

/// The newest patch release of each minor version that CI builds.
const REFERENCES: &str = "etcd-3.5 etcd-3.6 etcd-3.7";

/// A server of Go etcd in `target/interop/bin`.
pub struct Release {
    /// The program's name, such as `etcd-3.5.16` or `etcd-3.7`.
    pub name: String,
    /// 5 for 3.5.16.
    pub minor: u32,
    /// 16 for 3.5.16.
    pub patch: u32,
}

impl Release {
    /// The programs that `OXETCD_RELEASES` names, separated by spaces, or else the references. One that is not built is
    /// left out, as by [`Programs::find`].
    ///
    /// # Panics
    /// If a program does not report a version 3.x.y.
    pub fn selected() -> Vec<Self> {
        let names = std::env::var("OXETCD_RELEASES").unwrap_or_else(|_| REFERENCES.into());
        names.split(' ').filter_map(Self::find).collect()
    }

    fn find(name: &str) -> Option<Self> {
        let output = Programs::find(&[name])?.run(name, &["--version"]).expect_success();
        let numbers = output.lines().find_map(|line| line.strip_prefix("etcd Version: 3.")?.split_once('.'));
        let numbers = numbers.and_then(|(minor, patch)| minor.parse().ok().zip(patch.parse().ok()));
        let (minor, patch) = numbers.unwrap_or_else(|| panic!("{name} reports no version: {output}"));
        Some(Self { name: name.to_owned(), minor, patch })
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "3.{}.{}", self.minor, self.patch)
    }
}
