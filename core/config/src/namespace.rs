//! `--initial-cluster` of a pod whose namespace was restored under another name.
//!
//! A pod's own URLs follow its namespace through the downward API. Kubernetes expands no variable in a ConfigMap, so the list
//! still has the pods of the original, which this pod must not join.

use crate::config::{ClusterState, Config};
use crate::parse_members;
use types::Url;

impl Config {
    /// `listed` with this pod's namespace, if it has only pods of `--stateful-set`, and all in one other namespace.
    pub(crate) fn in_own_namespace(&self, listed: &str) -> Option<String> {
        let set = self.settings.text("stateful-set");
        if set.is_empty() || self.initial_cluster_state == ClusterState::Existing {
            return None;
        }
        let own = self.initial_advertise_peer_urls.iter().find_map(|url| service_of(set, url))?;
        let members = parse_members(listed).ok()?;
        let mut services = members.values().flatten().map(|url| service_of(set, url));
        let other = services.next()??;
        let is_copied = other.0 == own.0 && services.all(|service| service == Some(other));
        let domain = |(service, namespace)| format!(".{service}.{namespace}.svc");
        is_copied.then(|| listed.replace(&domain(other), &domain(own)))
    }
}

/// The Service and the namespace in the host name of a pod of `set`.
fn service_of<'a>(set: &str, url: &'a Url) -> Option<(&'a str, &'a str)> {
    let labels: Vec<_> = url.host_port()?.0.strip_prefix(set)?.strip_prefix('-')?.split('.').collect();
    match labels[..] {
        [ordinal, service, namespace, "svc", ..] if ordinal.parse::<u32>().is_ok() => {
            Some((service, namespace))
        }
        _ => None,
    }
}
