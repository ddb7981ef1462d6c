//! Faults in how the server uses [`service::stateful_set`] and [`membership::stateful_set`], planted from outside.

/// A bug that [`run`](super::run) must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// A member stops at SIGTERM without `prepare_to_stop`.
    SkipsPreparation,
    /// A member reads the StatefulSet from a cache.
    CachedStatefulSet,
    /// A StatefulSet that cannot be read has Kubernetes' default of one replica.
    UnreadableMeansOne,
    /// A read of the StatefulSet has no timeout.
    ReadHangs,
    /// An empty pod asks only the members of `--initial-cluster`.
    AsksOnlyListed,
    /// An empty pod ignores the siblings that do not respond.
    IgnoresSilentPods,
}

impl Bug {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::SkipsPreparation,
        Self::CachedStatefulSet,
        Self::UnreadableMeansOne,
        Self::ReadHangs,
        Self::AsksOnlyListed,
        Self::IgnoresSilentPods,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::SkipsPreparation => "skips-preparation",
            Self::CachedStatefulSet => "cached-stateful-set",
            Self::UnreadableMeansOne => "unreadable-means-one",
            Self::ReadHangs => "read-hangs",
            Self::AsksOnlyListed => "asks-only-listed",
            Self::IgnoresSilentPods => "ignores-silent-pods",
        }
    }
}
