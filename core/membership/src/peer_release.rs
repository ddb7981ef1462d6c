//! The program that a peer runs.

use types::Version;

/// What a peer says about itself in its requests. Unlike the rest of this crate, it is not replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerRelease {
    /// Go etcd of this release.
    Etcd(Version),
    /// oxetcd of this release; 0.2.0 reports 0.1.0.
    Oxetcd(Version),
}
