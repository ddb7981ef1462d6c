//! Whether one member, restarted with its flags, would rejoin its cluster.

use super::{ClusterFacts, Finding, Grade, short};
use types::{ClusterId, MemberId, Version};

/// The members of a cluster and where they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// The cluster's ID.
    pub cluster: ClusterId,
    /// ID and peer URLs of each member.
    pub members: Vec<(MemberId, Vec<String>)>,
}

/// The result of a request to a peer URL, made with the member's own TLS and proxy settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handshake {
    /// The peer responded, as a member of this cluster.
    Accepted(ClusterId),
    /// Nothing listens there.
    NotListening,
    /// Why DNS, TCP, TLS or HTTP failed.
    Failed(String),
}

/// What a member's flags, files and network amount to.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The cluster was reached through its client ports, so its peers must be up.
    pub is_live: bool,
    /// The IDs in the WAL, if the flags lead to one.
    pub identity: Option<(ClusterId, MemberId)>,
    /// `--hold-cluster-version`.
    pub hold: Option<Version>,
    /// `--force-new-cluster`.
    pub forces_new_cluster: bool,
    /// A flag turns the v2 API on.
    pub enables_v2: bool,
    /// For each other member, the result at each of its peer URLs.
    pub handshakes: Vec<Vec<(String, Handshake)>>,
}

impl Setup {
    /// What keeps the member from rejoining the cluster of `facts` and `topology`.
    pub fn findings(&self, facts: &ClusterFacts, topology: &Topology) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut reject = |text| findings.push(Finding::new(Grade::Obstacle, text));
        if let Some((cluster, member)) = self.identity
            && (cluster != topology.cluster || topology.members.iter().all(|(id, _)| *id != member))
        {
            reject(format!(
                "the data directory belongs to member {member} of cluster {cluster}, which is not a member of cluster \
                 {}; check --data-dir",
                topology.cluster
            ));
        }
        if let (Some(hold), Some(version)) = (self.hold, facts.version)
            && hold < version.level()
        {
            reject(format!(
                "ETCD_HOLD_CLUSTER_VERSION or --hold-cluster-version={} is below the cluster version; use {}",
                short(hold),
                short(version)
            ));
        }
        if self.forces_new_cluster && topology.members.len() > 1 {
            reject("--force-new-cluster would split the member from its cluster; remove the flag".into());
        }
        if let (Some(hold), Some(version)) = (self.hold, facts.held())
            && hold > version
        {
            let (hold, version) = (short(hold), short(version));
            let text = format!(
                "these flags hold the cluster version at {hold}, so it will rise from {version} and end rollback to \
                 etcd {version}; set ETCD_HOLD_CLUSTER_VERSION={version} to keep that"
            );
            findings.push(Finding::new(Grade::Remark, text));
        }
        if self.enables_v2 {
            findings.push(Finding::v2_enabled("this member's configuration"));
        }
        findings.extend(self.handshakes.iter().flat_map(|urls| self.judge_peer(urls, topology.cluster)));
        findings
    }

    /// One working URL is enough: a member tries them in turn.
    fn judge_peer(&self, urls: &[(String, Handshake)], cluster: ClusterId) -> Vec<Finding> {
        let is_reached = urls.iter().any(|(_, result)| *result == Handshake::Accepted(cluster));
        let failed = if is_reached { Grade::Remark } else { Grade::Obstacle };
        let judge = |(url, result): &(String, Handshake)| match result {
            Handshake::Accepted(id) if *id == cluster => {
                Finding::new(Grade::Fine, format!("peer {url} accepts this member"))
            }
            Handshake::Accepted(id) => Finding::new(
                failed,
                format!(
                    "peer {url} is in cluster {id}, not {cluster}; correct DNS or run `etcdctl member update`"
                ),
            ),
            Handshake::NotListening => Finding::new(
                if self.is_live { failed } else { Grade::Remark },
                format!("nothing listens at peer {url}; repeat when that member is reachable"),
            ),
            Handshake::Failed(why) => Finding::new(
                failed,
                format!(
                    "no handshake with peer {url}: {why}; check the --peer-* TLS flags and that peer's log"
                ),
            ),
        };
        urls.iter().map(judge).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn worst(change: impl FnOnce(&mut Setup)) -> Option<Grade> {
        let members = vec![(MemberId(1), Vec::new()), (MemberId(2), Vec::new())];
        let facts = ClusterFacts { version: Some(Version::new(3, 6, 0)), ..ClusterFacts::default() };
        let mut setup = Setup { identity: Some((ClusterId(7), MemberId(1))), ..Setup::default() };
        change(&mut setup);
        setup.findings(&facts, &Topology { cluster: ClusterId(7), members }).iter().map(|it| it.grade).max()
    }

    #[test]
    fn a_member_that_would_not_rejoin_is_rejected() {
        assert_eq!(worst(|setup| setup.hold = Some(Version::new(3, 6, 0))), None);
        assert_eq!(worst(|setup| setup.hold = Some(Version::new(3, 7, 0))), Some(Grade::Remark));
        let changes: [fn(&mut Setup); 4] = [
            |setup| setup.identity = Some((ClusterId(8), MemberId(1))),
            |setup| setup.identity = Some((ClusterId(7), MemberId(3))),
            |setup| setup.hold = Some(Version::new(3, 5, 0)),
            |setup| setup.forces_new_cluster = true,
        ];
        assert_eq!(changes.map(worst), [Some(Grade::Obstacle); 4]);
        assert_eq!(worst(|setup| setup.enables_v2 = true), Some(Grade::Remark));
    }

    #[test]
    fn each_peer_needs_one_working_url() {
        use Handshake::{Accepted, Failed, NotListening};
        for (is_live, results, grade) in [
            (true, vec![Accepted(ClusterId(7))], Grade::Fine),
            (true, vec![NotListening, Accepted(ClusterId(7))], Grade::Remark),
            (true, vec![Accepted(ClusterId(8))], Grade::Obstacle),
            (true, vec![NotListening], Grade::Obstacle),
            (false, vec![NotListening], Grade::Remark),
            (false, vec![Failed("bad certificate".into())], Grade::Obstacle),
        ] {
            let handshakes = vec![results.iter().map(|result| (String::new(), result.clone())).collect()];
            assert_eq!(
                worst(|setup| *setup = Setup { is_live, handshakes, ..Setup::default() }),
                Some(grade),
                "{results:?}"
            );
        }
    }
}
