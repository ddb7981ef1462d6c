//! Which release's gateway is imitated where those of etcd 3.5 and 3.7 conflict.

use types::Version;

/// The form of errors. A request that either release accepts means the same in both dialects, except for unknown enum
/// names, which only 3.7 ignores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// etcd 3.4 and 3.5, with grpc-gateway v1.
    V3_5,
    /// etcd 3.6 and 3.7, with grpc-gateway v2.
    V3_7,
}

impl Dialect {
    /// The dialect of a cluster whose version is `cluster_version`, or not decided yet.
    pub(crate) fn of(cluster_version: Option<Version>) -> Dialect {
        match cluster_version {
            Some(version) if version < Version::new(3, 6, 0) => Dialect::V3_5,
            _ => Dialect::V3_7,
        }
    }
}
