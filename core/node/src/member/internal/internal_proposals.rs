//! What a member proposes by itself: its own attributes, alarms and release markers, and as leader the cluster's version,
//! compactions and the ends of leases, which carry the term they were decided in (contract C15).

use crate::config::BootConfig;
use crate::event::Event;
use crate::io::{Failure, Reply};
use crate::member::internal::alarms::{self, OrphanedAlarms};
use crate::member::internal::auto_compaction::AutoCompaction;
use crate::member::internal::leases::PrimaryLessor;
use crate::member::internal::release_markers::ReleaseMarkers;
use crate::member::replica::Replica;
use apply::Refusal;
use bytes::Bytes;
use membership::V2Request;
use prost::Message;
use proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};
use proto::membershippb;
use raft::{Role, Status};
use std::time::Duration;
use stdx::Instant;
use types::{Dialect, LogIndex, RequestId, Version};

/// The time after which an internal proposal times out, as a client's does.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// The time from the wish for a downgrade until the cluster version goes down.
///
/// Source: etcd's server, `monitorVersionInterval`.
const LOWERING_DELAY: Duration = Duration::from_secs(4);

/// The cluster version as long as some members have not said theirs.
///
/// Source: etcd's server, `MinClusterVersion`.
const UNSETTLED: Version = Version::new(3, 0, 0);

/// A compaction that the member has proposed and not yet applied.
#[derive(Clone, Copy, Debug)]
struct OwnCompaction {
    id: RequestId,
    revision: i64,
    began_at: Instant,
}

/// How far a member is with them.
#[derive(Debug, Default)]
pub(crate) struct InternalProposals {
    /// The commit index when a leader was first known: the member's attributes are proposed once that is applied.
    publish_behind: Option<LogIndex>,
    /// When the own attributes were proposed.
    published_at: Option<Instant>,
    /// The own attributes were applied since the start.
    is_published: bool,
    /// The version that was proposed in this term.
    proposed_version: Option<(u64, Version)>,
    /// The lowest release among those of the other members that are known, and whether all are.
    pub releases: Option<(Version, bool)>,
    /// When the cluster version is lowered.
    lower_at: Option<Instant>,
    /// A downgrade was seen: what is known of releases may be from before it.
    had_downgrade: bool,
    /// The end of a downgrade was proposed.
    ends_downgrade: bool,
    pub auto_compaction: Option<AutoCompaction>,
    own_compaction: Option<OwnCompaction>,
    pub orphaned_alarms: OrphanedAlarms,
    pub markers: ReleaseMarkers,
}

impl InternalProposals {
    pub fn new(config: &BootConfig) -> Self {
        Self { auto_compaction: config.auto_compaction.map(AutoCompaction::new), ..Self::default() }
    }

    /// When the own attributes are to be proposed again.
    fn publish_again_at(&self) -> Option<Instant> {
        let published_at = self.published_at.filter(|_| !self.is_published)?;
        Some(published_at + REQUEST_TIMEOUT)
    }

    /// When something is to be done.
    pub fn wake_at(&self) -> Option<Instant> {
        let compaction = match &self.own_compaction {
            Some(own) => Some(own.began_at + REQUEST_TIMEOUT),
            None => self.auto_compaction.as_ref().and_then(AutoCompaction::look_at),
        };
        [self.publish_again_at(), compaction, self.lower_at, self.markers.wake_at()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Proposes what is due.
    pub fn propose_due(&mut self, replica: &mut Replica, lessor: &mut PrimaryLessor, now: Instant) {
        self.markers.propose_due(replica, now);
        let status = replica.raft.status();
        if replica.is_stopping() {
            return;
        }
        self.is_published |= self.published_at.is_some() && knows_itself(replica);
        let is_due = self.published_at.is_none() || self.publish_again_at().is_some_and(|at| at <= now);
        // The proposal may rest on all earlier entries. What is committed later must not hold it up,
        // as under load there is always something.
        if status.leader.is_some() && (status.role != Role::Leader || status.has_committed_in_term) {
            self.publish_behind.get_or_insert(status.commit);
        }
        let has_caught_up = self.publish_behind.is_some_and(|index| replica.applied() >= index);
        // Before the attributes, so that a restored member accepts writes as soon as it is ready.
        if has_caught_up && !replica.apply.applier().is_standby() {
            self.orphaned_alarms.disarm_due(replica, now);
        }
        if !self.is_published
            && is_due
            && has_caught_up
            && has_left_bootstrap(replica)
            && !replica.supervisor.state().is_recovering()
            && self.knows_dialect(replica)
            && self.propose_attributes(replica).is_ok()
        {
            if self.published_at.is_some() {
                replica.events.push(Event::PublishTimedOut(REQUEST_TIMEOUT));
            }
            self.published_at = Some(now);
        }
        alarms::raise_if_over_quota(replica);
        self.forget_old_releases(replica, &status);
        if replica.is_established_leader(&status) && !has_primarys_version(replica) {
            match replica.cluster().downgrade().target {
                Some(target) => self.see_to_downgrade(replica, now, &status, target),
                None => self.propose_version(replica, &status),
            }
            lessor.propose_expiries(replica, &status, now);
        }
        self.compact_if_due(replica, now, &status);
    }

    /// Only who leads a settled cluster asks the others for their releases. What it knows from an earlier term, or from
    /// before a downgrade, may be of members that are gone; those in their place end when the cluster version is above them.
    fn forget_old_releases(&mut self, replica: &Replica, status: &Status) {
        let has_downgrade = replica.cluster().downgrade_is_enabled();
        let is_over = std::mem::replace(&mut self.had_downgrade, has_downgrade) && !has_downgrade;
        if is_over || (status.role != Role::Leader && settled_version(replica).is_some()) {
            self.releases = None;
        }
    }

    /// Compacts the history by itself, where that is wanted; one compaction at a time.
    fn compact_if_due(&mut self, replica: &mut Replica, now: Instant, status: &Status) {
        if let Some(own) = self.own_compaction {
            if now >= own.began_at + REQUEST_TIMEOUT {
                self.compaction_ended(replica, now, own, Some(Failure::LeaderChanged));
            }
            return;
        }
        let is_leader = replica.is_in_charge(status);
        let revision = replica.apply.applier().revision();
        let due = self.auto_compaction.as_mut().and_then(|auto| auto.look(now, revision, is_leader));
        let Some(revision) = due else { return };
        replica.events.push(Event::AutoCompactionStarted(revision));
        let own = OwnCompaction { id: replica.ids.next_id(), revision, began_at: now };
        let compaction = Some(CompactionRequest { revision, physical: false });
        let request = InternalRaftRequest { compaction, ..InternalRaftRequest::default() };
        match replica.propose_as_leader(status, own.id, request) {
            Ok(()) => self.own_compaction = Some(own),
            Err(failure) => self.compaction_ended(replica, now, own, Some(failure)),
        }
    }

    /// Takes the reply to an auto-compaction, for which no client waits.
    pub fn take_own_reply(&mut self, replica: &mut Replica, now: Instant, replies: &mut Vec<Reply>) {
        let Some(own) = self.own_compaction else { return };
        let Some(position) = replies.iter().position(|reply| reply.id == own.id) else { return };
        let reply = replies.remove(position);
        // That a client was faster is as good.
        let failure = reply.result.err().filter(|failure| *failure != Failure::Refused(Refusal::Compacted));
        self.compaction_ended(replica, now, own, failure);
    }

    fn compaction_ended(
        &mut self,
        replica: &mut Replica,
        now: Instant,
        own: OwnCompaction,
        failure: Option<Failure>,
    ) {
        self.own_compaction = None;
        let OwnCompaction { revision, began_at, .. } = own;
        let current = replica.apply.applier().revision();
        if let Some(auto) = &mut self.auto_compaction {
            auto.finished(now, current, failure.is_none().then_some(revision));
        }
        let took = now - began_at;
        replica.events.push(Event::AutoCompactionEnded { revision, took, failure });
    }

    /// Whether everything is there that clients may ask for.
    pub fn is_published(&self, replica: &Replica) -> bool {
        let version = replica.cluster().version();
        // With others it may take a while until all of them are there.
        let is_enough = |version| !replica.is_alone() || Some(version) >= self.target_version(replica);
        self.is_published && (version.is_some_and(is_enough) || has_primarys_version(replica))
    }

    /// The version to bring the cluster to, as far as it is known. While a downgrade is in progress nothing is raised.
    fn target_version(&self, replica: &Replica) -> Option<Version> {
        let cluster = replica.cluster();
        cluster.version().filter(|_| cluster.downgrade_is_enabled()).or_else(|| self.lowest_release(replica))
    }

    /// How far all members let the cluster version rise, learners included.
    fn lowest_release(&self, replica: &Replica) -> Option<Version> {
        let own = replica.config.target_version();
        match self.releases {
            _ if replica.is_alone() => Some(own),
            Some((lowest, true)) => Some(lowest.min(own)),
            _ => None,
        }
    }

    fn propose_attributes(&self, replica: &mut Replica) -> Result<(), Failure> {
        let data = self.encode_attributes(replica);
        replica.propose_data(data)
    }

    /// The request that publishes the member's name and client URLs.
    pub fn encode_attributes(&self, replica: &mut Replica) -> Bytes {
        let (id, own) = (replica.ids.next_id(), replica.own);
        let (name, client_urls) = (replica.config.name.clone(), replica.config.client_urls.clone());
        if self.dialect(replica).proposes_v2_requests() {
            let request = V2Request::MemberAttributes { id: own, name, client_urls };
            return request.to_message(id).encode_to_vec().into();
        }
        let cluster_member_attr_set = Some(membershippb::ClusterMemberAttrSetRequest {
            member_id: own.0,
            member_attributes: Some(membershippb::Attributes { name, client_urls }),
        });
        replica.encode(id, InternalRaftRequest { cluster_member_attr_set, ..InternalRaftRequest::default() })
    }

    fn propose_version(&mut self, replica: &mut Replica, status: &Status) {
        self.lower_at = None;
        self.ends_downgrade = false;
        // Peers that do not respond may be of any release.
        let unsettled = self.releases.map(|_| UNSETTLED);
        let Some(target) = self.target_version(replica).or(unsettled) else { return };
        if replica.cluster().version().is_none_or(|version| version < target) {
            self.propose_version_of(replica, status, target);
        }
    }

    fn propose_version_of(&mut self, replica: &mut Replica, status: &Status, target: Version) {
        let attempt = Some((status.term.0, target));
        if self.proposed_version == attempt {
            return;
        }
        let id = replica.ids.next_id();
        let data = if self.dialect(replica).proposes_v2_requests() {
            V2Request::ClusterVersion(target).to_message(id).encode_to_vec().into()
        } else {
            let set = membershippb::ClusterVersionSetRequest { ver: target.to_string() };
            replica.encode(
                id,
                InternalRaftRequest { cluster_version_set: Some(set), ..InternalRaftRequest::default() },
            )
        };
        let proposed = replica.raft.propose_as_leader(status.term, data);
        if proposed.is_ok() {
            self.proposed_version = attempt;
            let from = replica.cluster().version();
            replica.events.push(Event::ClusterVersionProposed { from, to: target });
        }
    }

    /// Lowers the cluster version by one level when a downgrade asks for it, and ends a downgrade that has arrived.
    ///
    /// Source: etcd's server, which polls every few seconds, so a downgrade that is cancelled before that changes nothing.
    fn see_to_downgrade(&mut self, replica: &mut Replica, now: Instant, status: &Status, target: Version) {
        let level = types::ETCD_VERSION.level();
        if self.lowest_release(replica) != Some(level) || replica.cluster().version() != Some(level) {
            return;
        }
        if target == level {
            if !self.ends_downgrade {
                let set = membershippb::DowngradeInfoSetRequest::default();
                let request =
                    InternalRaftRequest { downgrade_info_set: Some(set), ..InternalRaftRequest::default() };
                let id = replica.ids.next_id();
                self.ends_downgrade = replica.propose_as_leader(status, id, request).is_ok();
            }
        } else if target.one_above() == level {
            let at = *self.lower_at.get_or_insert(now + LOWERING_DELAY);
            if at <= now {
                self.propose_version_of(replica, status, target);
            }
        }
    }

    /// The forms to propose in: those of the version that the cluster is brought to, which no older one reads any more.
    fn dialect(&self, replica: &Replica) -> Dialect {
        let answering = self.releases.map(|(lowest, _)| lowest.min(replica.config.target_version()));
        Dialect::new(self.target_version(replica).or(settled_version(replica)).or(answering))
    }

    /// Whether it is known what the others understand.
    pub fn knows_dialect(&self, replica: &Replica) -> bool {
        replica.is_alone() || settled_version(replica).is_some() || self.releases.is_some()
    }
}

/// Whether the cluster knows this member as it is configured.
fn knows_itself(replica: &Replica) -> bool {
    replica.cluster().member(replica.own).is_some_and(|member| {
        member.name == replica.config.name && member.client_urls == replica.config.client_urls
    })
}

/// A standby applies entries by the rules of the primary's cluster version, and so must keep it.
fn has_primarys_version(replica: &Replica) -> bool {
    let applier = replica.apply.applier();
    applier.is_standby() && applier.standby().is_some_and(|record| record.position.is_some())
}

/// Published attributes tell a founder with nothing but bootstrap entries that it has lost its disk. So they must not precede its
/// first durable entry from a leader.
fn has_left_bootstrap(replica: &Replica) -> bool {
    replica.raft.term_of(replica.raft.durable_index()) != Some(types::Term(alarms::FIRST_TERM))
}

/// The version that the cluster has settled on.
fn settled_version(replica: &Replica) -> Option<Version> {
    replica.cluster().version().filter(|version| *version > UNSETTLED)
}
