//! Whether a data directory or a running cluster can migrate between Go etcd and oxetcd, and by which steps.
//!
//! The caller collects the facts; the verdict is here. An obstacle could lose or expose data, and names its remedy.

mod clients;
mod releases;
mod setup;

pub use clients::ClientAccess;
pub use releases::peer_warning;
pub use setup::{Handshake, Setup, Topology};
use types::{ETCD_VERSION, Version, Voters};

/// How much a finding matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    /// As it should be.
    Fine,
    /// Worth knowing before.
    Remark,
    /// To be dealt with first.
    Obstacle,
}

/// One thing that was looked at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How much it matters.
    pub grade: Grade,
    /// A clause for people; an obstacle's says what to do.
    pub text: String,
}

impl Finding {
    /// A finding of `grade`.
    pub fn new(grade: Grade, text: impl Into<String>) -> Self {
        Self { grade, text: text.into() }
    }

    /// The member enables the v2 API, and its peer at `url` has no v2 store.
    pub fn v2_unsupported(url: &str) -> Self {
        let text = format!(
            "the member at {url} cannot apply v2 requests, so they would be rejected; migrate all members before you \
             add --enable-v2"
        );
        Self::new(Grade::Obstacle, text)
    }

    /// `subject`, a member or its configuration, turns the v2 API on.
    pub fn v2_enabled(subject: &str) -> Self {
        let text = format!(
            "{subject} enables the v2 API; keep --enable-v2, and run only Go etcd 3.4, 3.5 or this oxetcd release on the \
             other members"
        );
        Self::new(Grade::Remark, text)
    }
}

/// What is known about one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberFacts {
    /// Its name, or its id as long as it has none.
    pub name: String,
    /// The release that it runs, or why it does not say.
    pub release: Result<Version, String>,
    /// It leads.
    pub is_leader: bool,
    /// It has no vote.
    pub is_learner: bool,
    /// The hash of its keys, with the revision up to which history was compacted; all of one revision.
    pub hash: Option<(i64, u32)>,
}

impl MemberFacts {
    /// A voter that does not lead, of which no more is known.
    pub fn new(name: impl Into<String>, release: Result<Version, String>) -> Self {
        Self { name: name.into(), release, is_leader: false, is_learner: false, hash: None }
    }
}

/// What is known about a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterFacts {
    /// Its members.
    pub members: Vec<MemberFacts>,
    /// Its version.
    pub version: Option<Version>,
    /// The version that a downgrade in progress goes to, if one is.
    pub downgrade: Option<Version>,
    /// Active alarms: kind, as in `NOSPACE`, and member.
    pub alarms: Vec<(String, String)>,
}

impl ClusterFacts {
    /// The version to hold the cluster at (`ETCD_HOLD_CLUSTER_VERSION`), so that rollback stays possible; none if it is oxetcd's own.
    pub fn held(&self) -> Option<Version> {
        self.version.map(Version::level).filter(|version| *version < ETCD_VERSION.level())
    }

    /// Everything that running members and their cluster are looked at for.
    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = vec![self.answers()];
        findings.extend(self.release_findings());
        findings.extend(self.common_findings());
        findings.push(self.hashes());
        findings
    }

    /// What a data directory tells about its cluster too.
    pub fn common_findings(&self) -> Vec<Finding> {
        let mut findings = vec![self.version_finding()];
        if let Some(target) = self.downgrade {
            let text = format!(
                "a downgrade to {} is in progress; finish it, or `etcdctl downgrade cancel`",
                short(target)
            );
            findings.push(Finding::new(Grade::Obstacle, text));
        }
        for learner in self.members.iter().filter(|member| member.is_learner) {
            let text = format!(
                "{} is a learner; promote or remove it first, if it is not to stay one",
                learner.name
            );
            findings.push(Finding::new(Grade::Remark, text));
        }
        let voters = self.members.iter().filter(|member| !member.is_learner).count();
        if Voters::quorum_of(voters) == voters {
            let text =
                format!("clients wait while a member restarts, because the quorum of {voters} is {voters}");
            findings.push(Finding::new(Grade::Remark, text));
        }
        findings.extend(self.alarms.iter().map(|(kind, member)| {
            let advice = match kind.as_str() {
                "NOSPACE" => "compact, defragment, and `etcdctl alarm disarm`",
                "CORRUPT" => concat!(
                    "members differ, and ",
                    types::advice!(members_differ),
                    " before `etcdctl alarm disarm`"
                ),
                "SEALED" => "finish the switchover, or run `etcdctl standby switchover --abort`",
                _ => "find out why, and `etcdctl alarm disarm`",
            };
            Finding::new(Grade::Obstacle, format!("alarm {kind} of {member}: {advice}"))
        }));
        if self.alarms.is_empty() {
            findings.push(Finding::new(Grade::Fine, "no alarm"));
        }
        findings
    }

    fn answers(&self) -> Finding {
        let silent: Vec<String> = self
            .members
            .iter()
            .filter_map(|member| member.release.as_ref().err().map(|why| format!("{} ({why})", member.name)))
            .collect();
        if !silent.is_empty() {
            let text = format!(
                "no response from {}; all members must be healthy, and with auth preflight needs --user",
                silent.join(", ")
            );
            return Finding::new(Grade::Obstacle, text);
        }
        match self.members.iter().find(|member| member.is_leader) {
            Some(leader) => Finding::new(
                Grade::Fine,
                format!("all {} members respond; {} is the leader", self.members.len(), leader.name),
            ),
            None => Finding::new(
                Grade::Obstacle,
                "there is no leader; wait for an election, or restore the quorum",
            ),
        }
    }

    /// What the known releases of the members mean for a migration.
    pub fn release_findings(&self) -> Vec<Finding> {
        let releases = self.members.iter().filter_map(|member| member.release.clone().ok());
        releases::findings(&releases.collect(), self.members.len())
    }

    fn version_finding(&self) -> Finding {
        let level = ETCD_VERSION.level();
        match self.version {
            None => Finding::new(
                Grade::Obstacle,
                "the cluster has no version yet; wait until all members have run",
            ),
            Some(version) if version.level() > level => {
                Finding::new(Grade::Obstacle, format!("cluster version {version} is above {level}"))
            }
            Some(version) if version < Version::new(3, 4, 0) => Finding::new(
                Grade::Obstacle,
                format!("cluster version {version}: upgrade to 3.4 with Go etcd first"),
            ),
            Some(version) => Finding::new(Grade::Fine, format!("cluster version {version}")),
        }
    }

    fn hashes(&self) -> Finding {
        let hashes: Vec<_> = self.members.iter().filter_map(|member| Some((member, member.hash?))).collect();
        let Some((_, first)) = hashes.first() else {
            return Finding::new(Grade::Remark, "the data of members could not be compared");
        };
        // After a compaction at different times the hashes say nothing about each other.
        let others = hashes.iter().filter(|(_, (compacted, _))| *compacted == first.0);
        if let Some((member, _)) = others.clone().find(|(_, (_, hash))| *hash != first.1) {
            let text = format!(
                "the data of {} and {} differs; {}",
                hashes[0].0.name,
                member.name,
                types::advice!(members_differ)
            );
            return Finding::new(Grade::Obstacle, text);
        }
        if others.count() < self.members.len() {
            return Finding::new(Grade::Remark, "not all members could be compared; run preflight again");
        }
        Finding::new(Grade::Fine, "all members have the same data")
    }

    /// How to change over and back, one line for each step.
    pub fn steps(&self) -> Vec<String> {
        let mut order: Vec<&MemberFacts> = self.members.iter().collect();
        order.sort_by_key(|member| member.is_leader);
        let order = order.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ");
        let hold = self.held().map(|version| format!(" and ETCD_HOLD_CLUSTER_VERSION={}", short(version)));
        let mut steps = vec![
            "run preflight on every member's host, with its flags after `--`".to_owned(),
            "save a snapshot: etcdctl snapshot save FILE".to_owned(),
            format!("for one member after the other, in the order {order}:"),
            "  stop it with SIGTERM and wait until it has exited".to_owned(),
            format!(
                "  start oxetcd's etcd on the same directory with the same flags{}",
                hold.unwrap_or_default()
            ),
            "  continue when `etcdctl endpoint health --cluster` succeeds".to_owned(),
        ];
        steps.extend(match self.held() {
            Some(version) => vec![
                format!("rollback: the same with etcd {}, which ignores that variable", short(version)),
                "to finish: restart each member without that variable; rollback ends there".to_owned(),
            ],
            None => vec![
                format!("rollback: the same with etcd {}", short(ETCD_VERSION)),
                "rollback to 3.6: `etcdctl downgrade enable 3.6` first, then the same with etcd 3.6"
                    .to_owned(),
            ],
        });
        steps
    }
}

/// Everything that was learned from a data directory or a running cluster.
#[derive(Clone, Debug)]
pub struct Survey {
    /// The members, versions and alarms.
    pub facts: ClusterFacts,
    /// The IDs and peer URLs.
    pub topology: Topology,
    /// How clients connect.
    pub clients: ClientAccess,
    /// The results of the checks so far.
    pub findings: Vec<Finding>,
}

impl Survey {
    /// One from its parts.
    pub fn new(
        facts: ClusterFacts,
        topology: Topology,
        clients: ClientAccess,
        findings: Vec<Finding>,
    ) -> Self {
        Self { facts, topology, clients, findings }
    }
}

/// X.Y of a version.
fn short(version: Version) -> String {
    format!("{}.{}", version.major, version.minor)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(minor: u32) -> ClusterFacts {
        let release = Ok(Version::new(3, minor, if minor == 7 { 1 } else { 23 }));
        let member = |name| MemberFacts { hash: Some((-1, 7)), ..MemberFacts::new(name, release.clone()) };
        let mut members = vec![member("m1"), member("m2"), member("m3")];
        members[0].is_leader = true;
        ClusterFacts { members, version: Some(Version::new(3, minor, 0)), ..ClusterFacts::default() }
    }

    fn check(change: impl FnOnce(&mut ClusterFacts), worst: Grade, text: &str) {
        let mut facts = cluster(7);
        change(&mut facts);
        let findings = facts.findings();
        let found = findings.iter().max_by_key(|finding| finding.grade).unwrap();
        assert_eq!(found.grade, worst, "{findings:?}");
        assert!(
            findings.iter().any(|finding| finding.grade == worst && finding.text.contains(text)),
            "{findings:?}"
        );
    }

    #[test]
    fn what_is_in_the_way_is_said() {
        check(|_| {}, Grade::Fine, "all 3 members respond; m1 is the leader");
        check(|facts| facts.members[1].release = Err("timeout".into()), Grade::Obstacle, "m2 (timeout)");
        check(|facts| facts.members[0].is_leader = false, Grade::Obstacle, "no leader");
        check(
            |facts| facts.members[2].release = Ok(Version::new(3, 8, 0)),
            Grade::Obstacle,
            "3.7.1 and 3.8.0",
        );
        let run = |patch| Ok(Version::new(3, 6, patch));
        check(|facts| facts.members[2].release = run(14), Grade::Remark, "3.6.14 and 3.7.1");
        check(|facts| facts.members[2].release = run(13), Grade::Remark, "during a NOSPACE alarm");
        check(|facts| facts.version = None, Grade::Obstacle, "no version yet");
        check(|facts| facts.version = Some(Version::new(3, 3, 0)), Grade::Obstacle, "to 3.4 with Go etcd");
        check(|facts| *facts = cluster(4), Grade::Remark, "empty password");
        let sole_member_of_34 = |facts: &mut ClusterFacts| {
            *facts = cluster(4);
            facts.members.truncate(1);
        };
        check(sole_member_of_34, Grade::Remark, "quorum of 1");
        check(|facts| facts.downgrade = Some(Version::new(3, 6, 0)), Grade::Obstacle, "downgrade to 3.6");
        check(|facts| facts.alarms = vec![("NOSPACE".into(), "m1".into())], Grade::Obstacle, "NOSPACE of m1");
        check(|facts| facts.members[2].is_learner = true, Grade::Remark, "m3 is a learner");
        check(|facts| facts.members[2].hash = Some((-1, 8)), Grade::Obstacle, "m1 and m3 differs");
        check(|facts| facts.members[2].hash = Some((5, 8)), Grade::Remark, "run preflight again");
        check(|facts| facts.members[2].hash = None, Grade::Remark, "run preflight again");
    }

    #[test]
    fn the_leader_comes_last_and_the_way_back_stays_open() {
        let steps = cluster(6).steps().join("\n");
        assert!(steps.contains("m2, m3, m1:") && steps.contains("ETCD_HOLD_CLUSTER_VERSION=3.6"), "{steps}");
        assert!(!cluster(7).steps().join("\n").contains("HOLD"));
    }
}
