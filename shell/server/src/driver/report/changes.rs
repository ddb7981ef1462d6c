//! Go etcd's log lines for changes of the membership, the cluster version and alarms.

use crate::driver::report::node_log::level;
use apply::{Alarm, View};
use membership::Cluster;
use observe::log;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{ClusterId, MemberId, Version};

/// The state that was last logged.
pub(crate) struct Changes {
    own: MemberId,
    id: ClusterId,
    alarms: Arc<BTreeSet<Alarm>>,
    cluster: Arc<Cluster>,
}

impl Changes {
    /// Logs the cluster as the backend held it at the start.
    pub fn new(own: MemberId, id: ClusterId, cluster: &Cluster) -> Self {
        for member in cluster.members() {
            tracing::info!(
                "cluster-id" = %id,
                "local-member-id" = %own,
                "recovered-remote-peer-id" = %member.id,
                "recovered-remote-peer-urls" = log::Json::strings(&member.peer_urls).value(),
                "recovered-remote-peer-is-learner" = member.is_learner,
                "recovered/added member from store"
            );
        }
        let version = cluster.version().map(level);
        if version.is_some() {
            tracing::info!("cluster-version" = version, "set cluster version from store");
        }
        tracing::info!(
            "local-member-id" = %own,
            "local-server-version" = %types::ETCD_VERSION,
            "cluster-id" = %id,
            "cluster-version" = version.as_deref().unwrap_or("to_be_decided"),
            "starting etcd server"
        );
        Self { own, id, alarms: Arc::default(), cluster: Arc::new(cluster.clone()) }
    }

    /// Writes a line for each thing that changed since the last view. The first one shows what was there at the start.
    pub fn look(&mut self, view: &View) {
        if !Arc::ptr_eq(&self.alarms, &view.alarms) {
            log_alarms(&self.alarms, &view.alarms);
            self.alarms = view.alarms.clone();
        }
        if !Arc::ptr_eq(&self.cluster, &view.cluster) {
            let before = std::mem::replace(&mut self.cluster, view.cluster.clone());
            self.log_members(&before, &view.cluster);
            self.log_version(before.version(), view.cluster.version());
            if let Some(version) = view.storage_version
                && view.cluster.version() == Some(version)
                && before.version() != Some(version)
            {
                tracing::info!("new-storage-version" = %version, "updated storage version");
            }
        }
    }

    fn log_members(&self, before: &Cluster, now: &Cluster) {
        let (own, cluster) = (self.own, self.id);
        for member in now.members().filter(|member| before.member(member.id).is_none()) {
            tracing::info!(
                "cluster-id" = %cluster,
                "local-member-id" = %own,
                "added-peer-id" = %member.id,
                "added-peer-peer-urls" = log::Json::strings(&member.peer_urls).value(),
                "added-peer-is-learner" = member.is_learner,
                "added member"
            );
        }
        for (old, member) in now.members().filter_map(|member| Some((before.member(member.id)?, member))) {
            if old.is_learner && !member.is_learner {
                tracing::info!(
                    "cluster-id" = %cluster,
                    "local-member-id" = %own,
                    "promoted-member-id" = %member.id,
                    "promote member"
                );
            }
            if old.peer_urls != member.peer_urls {
                tracing::info!(
                    "cluster-id" = %cluster,
                    "local-member-id" = %own,
                    "updated-remote-peer-id" = %member.id,
                    "updated-remote-peer-urls" = log::Json::strings(&member.peer_urls).value(),
                    "updated-remote-peer-is-learner" = member.is_learner,
                    "updated member"
                );
            }
        }
        for member in before.members().filter(|member| now.member(member.id).is_none()) {
            tracing::info!(
                "cluster-id" = %cluster,
                "local-member-id" = %own,
                "removed-remote-peer-id" = %member.id,
                "removed-remote-peer-urls" = log::Json::strings(&member.peer_urls).value(),
                "removed-remote-peer-is-learner" = member.is_learner,
                "removed member"
            );
        }
    }

    fn log_version(&self, before: Option<Version>, now: Option<Version>) {
        let Some(now) = now.filter(|now| Some(*now) != before) else { return };
        let (own, cluster) = (self.own, self.id);
        match before {
            None => tracing::info!(
                "cluster-id" = %cluster,
                "local-member-id" = %own,
                "cluster-version" = level(now),
                "set initial cluster version"
            ),
            Some(before) => tracing::info!(
                "cluster-id" = %cluster,
                "local-member-id" = %own,
                from = level(before),
                to = level(now),
                "updated cluster version"
            ),
        }
        tracing::info!("cluster-version" = level(now), "enabled capabilities for version");
    }
}

fn log_alarms(before: &BTreeSet<Alarm>, now: &BTreeSet<Alarm>) {
    let state = |alarms| (apply::seal::is_sealed(alarms), apply::seal::handed_to(alarms).is_some());
    match state(now) {
        new if new == state(before) => {}
        (_, true) => tracing::warn!("a switchover has handed the primary over to a standby; it stays sealed"),
        (true, _) => tracing::warn!("a switchover has sealed the primary"),
        _ => tracing::warn!("the seal is lifted"),
    }
    for alarm in now.difference(before).filter(|alarm| !alarm.is_seal()) {
        tracing::warn!(alarm = alarm.name(), from = %MemberId(alarm.member), "alarm raised");
    }
    for alarm in before.difference(now).filter(|alarm| !alarm.is_seal()) {
        tracing::warn!(alarm = alarm.name(), from = %MemberId(alarm.member), "alarm disarmed");
    }
}
