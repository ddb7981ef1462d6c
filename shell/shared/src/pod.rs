//! What a member with `--stateful-set` shows to probes and metrics.

/// The member as a pod.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PodStatus {
    /// Those of the StatefulSet; `None` while it cannot be read.
    pub replicas: Option<u32>,
    /// The remedy, if these pods are too few for a quorum.
    pub shortage: Option<String>,
    /// Why other pods with the same flags could not connect to this one. The pod is not ready then.
    pub unreachable: Option<String>,
}
