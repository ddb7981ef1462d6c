//! What a member with `--stateful-set` shows to probes and metrics.

/// The member as a pod.
#[derive(Clone, Debug, Default)]
pub struct PodStatus {
    /// Those of the StatefulSet; `None` while it cannot be read.
    pub replicas: Option<u32>,
    /// The remedy, if these pods are too few for a quorum.
    pub shortage: Option<String>,
    /// Why other pods cannot connect to this one. The pod is not ready then.
    pub unreachable: Option<String>,
    /// The names of the pods that serve other data than this one. The pod is not ready while there are any.
    pub rivals: Vec<String>,
}

impl PodStatus {
    /// Why clients must not be sent to this pod.
    pub fn problem(&self) -> Option<String> {
        if self.rivals.is_empty() {
            return self.unreachable.clone();
        }
        Some(format!(
            "this pod serves other data than {}; either side may have the data that you want. Save both (etcdctl snapshot \
             save), compare them (etcdutl snapshot status), and give the pods of the unwanted side new volumes",
            self.rivals.join(", ")
        ))
    }
}
