//! What a member proposes by itself: its own attributes and alarms, and as leader the cluster's version, compactions
//! and the ends of leases, which carry the term they were decided in (contract C15).

use crate::auto_compaction::AutoCompaction;
use crate::io::{Failure, Note, Output, Policy, Reply};
use crate::member::{Member, Phase};
use apply::Refusal;
use bytes::Bytes;
use membership::V2Request;
use prost::Message;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, InternalRaftRequest, RequestHeader, alarm_request,
};
use proto::membershippb;
use raft::{Role, Status};
use types::{Dialect, LogIndex, RequestId, Version};

/// Nanoseconds after which no answer to an own request is expected any more: as long as one of a client may take.
const REQUEST_NS: u64 = 7_000_000_000;

/// Nanoseconds from the wish for a downgrade until the cluster version goes down.
///
/// Source: etcd's server, `monitorVersionInterval`.
const LOWER_NS: u64 = 4_000_000_000;

/// The cluster version as long as some members have not said theirs.
///
/// Source: etcd's server, `MinClusterVersion`.
const UNSETTLED: Version = Version::new(3, 0, 0);

/// A compaction that the member asked for and has no answer to yet.
#[derive(Clone, Copy, Debug)]
struct OwnCompaction {
    id: RequestId,
    revision: i64,
    began_at: u64,
}

/// How far a member is with them.
#[derive(Debug, Default)]
pub(crate) struct InternalProposals {
    /// What was committed when a leader was known first: the own attributes go behind it.
    publish_behind: Option<LogIndex>,
    /// When the own attributes were proposed.
    published_at: Option<u64>,
    /// The own attributes were applied since the start.
    is_published: bool,
    /// The version that was proposed in this term.
    proposed_version: Option<(u64, Version)>,
    /// The lowest release among those of the other members that are known, and whether all are.
    pub releases: Option<(Version, bool)>,
    /// When the cluster version is lowered.
    lower_at: Option<u64>,
    /// A downgrade was seen: what is known of releases may be from before it.
    had_downgrade: bool,
    /// The end of a downgrade was proposed.
    ends_downgrade: bool,
    pub auto_compaction: Option<AutoCompaction>,
    own_compaction: Option<OwnCompaction>,
}

impl InternalProposals {
    pub fn new(policy: &Policy) -> Self {
        Self { auto_compaction: policy.auto_compaction.map(AutoCompaction::new), ..Self::default() }
    }

    /// When the own attributes are to be proposed again.
    fn publish_again_at(&self) -> Option<u64> {
        let published_at = self.published_at.filter(|_| !self.is_published)?;
        Some(published_at + REQUEST_NS)
    }

    /// When something is to be done.
    pub fn wake_at(&self) -> Option<u64> {
        let compaction = match &self.own_compaction {
            Some(own) => Some(own.began_at + REQUEST_NS),
            None => self.auto_compaction.as_ref().and_then(AutoCompaction::look_at),
        };
        self.publish_again_at().into_iter().chain(compaction).chain(self.lower_at).min()
    }
}

impl Member {
    /// Proposes what is due, through the log as everything.
    pub(crate) fn propose_internal(&mut self, now: u64) {
        let status = self.raft.status();
        if matches!(self.phase, Phase::Stopping | Phase::Closing) {
            return;
        }
        self.internal.is_published |= self.internal.published_at.is_some() && self.knows_itself();
        let is_due = self.internal.published_at.is_none()
            || self.internal.publish_again_at().is_some_and(|at| at <= now);
        // At the own place in the log: the proposal may rest on everything before. What is committed later must not hold it up,
        // as under load there is always something.
        if status.leader.is_some() && (status.role != Role::Leader || status.has_committed_in_term) {
            self.internal.publish_behind.get_or_insert(status.commit);
        }
        let applied = self.apply.applier().applied().0;
        if !self.internal.is_published
            && is_due
            && self.internal.publish_behind.is_some_and(|index| applied >= index)
            && self.knows_dialect()
            && self.propose_attributes().is_ok()
        {
            self.internal.published_at = Some(now);
        }
        self.propose_alarm();
        self.forget_old_releases(&status);
        if self.rules(&status) {
            match self.apply.applier().cluster().downgrade().target {
                Some(target) => self.see_to_downgrade(now, &status, target),
                None => self.propose_version(&status),
            }
            self.propose_ends_of_leases(&status, now);
        }
        self.compact_if_due(now, &status);
    }

    /// Only who leads a settled cluster asks the others for their releases. What it knows from an earlier reign, or from
    /// before a downgrade, may be of members that are gone; those in their place end when the cluster version is above them.
    fn forget_old_releases(&mut self, status: &Status) {
        let has_downgrade = self.apply.applier().cluster().downgrade_is_enabled();
        let is_over = std::mem::replace(&mut self.internal.had_downgrade, has_downgrade) && !has_downgrade;
        if is_over || (status.role != Role::Leader && self.settled_version().is_some()) {
            self.internal.releases = None;
        }
    }

    /// Compacts the history by itself, where that is wanted; one compaction at a time.
    fn compact_if_due(&mut self, now: u64, status: &Status) {
        if let Some(own) = self.internal.own_compaction {
            if now >= own.began_at + REQUEST_NS {
                self.compaction_ended(now, own, Some(Failure::LeaderChanged));
            }
            return;
        }
        let is_leader = self.rules(status);
        let revision = self.apply.applier().revision();
        let due = self.internal.auto_compaction.as_mut().and_then(|auto| auto.look(now, revision, is_leader));
        let Some(revision) = due else { return };
        self.outputs.push_back(Output::Note(Note::CompactionBegins(revision)));
        let own = OwnCompaction { id: self.ids.next_id(), revision, began_at: now };
        let compaction = Some(CompactionRequest { revision, physical: false });
        let request = InternalRaftRequest { compaction, ..InternalRaftRequest::default() };
        match self.propose_as_leader(status, own.id, request) {
            Ok(()) => self.internal.own_compaction = Some(own),
            Err(failure) => self.compaction_ended(now, own, Some(failure)),
        }
    }

    /// Keeps the answer to an own compaction, which nobody else waits for.
    pub(crate) fn take_own_reply(&mut self, now: u64, replies: &mut Vec<Reply>) {
        let Some(own) = self.internal.own_compaction else { return };
        let Some(position) = replies.iter().position(|reply| reply.id == own.id) else { return };
        let reply = replies.remove(position);
        // That a client was faster is as good.
        let failure = reply.result.err().filter(|failure| *failure != Failure::Refused(Refusal::Compacted));
        self.compaction_ended(now, own, failure);
    }

    fn compaction_ended(&mut self, now: u64, own: OwnCompaction, failure: Option<Failure>) {
        self.internal.own_compaction = None;
        let OwnCompaction { revision, began_at, .. } = own;
        let current = self.apply.applier().revision();
        if let Some(auto) = &mut self.internal.auto_compaction {
            auto.finished(now, current, failure.is_none().then_some(revision));
        }
        let note = Note::CompactionEnded { revision, took_ns: now - began_at, failure };
        self.outputs.push_back(Output::Note(note));
    }

    /// Whether this member leads, can commit, and has applied what the leaders before it have left. Something newer is nearly
    /// always committed and not applied yet under load, and is no reason to wait.
    pub(crate) fn rules(&self, status: &Status) -> bool {
        status.role == Role::Leader && self.apply.applier().applied().0 >= status.own_term_start
    }

    /// Whether the cluster knows this member as it is configured.
    pub(crate) fn knows_itself(&self) -> bool {
        self.apply.applier().cluster().member(self.settings.own).is_some_and(|member| {
            member.name == self.settings.name && member.client_urls == self.settings.client_urls
        })
    }

    /// Whether everything is there that clients may ask for.
    pub(crate) fn is_published(&self) -> bool {
        let version = self.apply.applier().cluster().version();
        // With others it may take a while until all of them are there.
        let is_enough = |version| !self.is_alone() || Some(version) >= self.target_version();
        self.internal.is_published && version.is_some_and(is_enough)
    }

    /// The version to bring the cluster to, as far as it is known. While a downgrade is under way nothing is raised.
    fn target_version(&self) -> Option<Version> {
        let cluster = self.apply.applier().cluster();
        cluster.version().filter(|_| cluster.downgrade_is_enabled()).or_else(|| self.lowest_release())
    }

    /// How far all members let the cluster version rise, learners included.
    fn lowest_release(&self) -> Option<Version> {
        let own = self.settings.target_version();
        match self.internal.releases {
            _ if self.is_alone() => Some(own),
            Some((lowest, true)) => Some(lowest.min(own)),
            _ => None,
        }
    }

    fn is_alone(&self) -> bool {
        self.raft.is_sole_voter() && self.apply.applier().cluster().members().len() <= 1
    }

    /// The version that the cluster has settled on.
    fn settled_version(&self) -> Option<Version> {
        self.apply.applier().cluster().version().filter(|version| *version > UNSETTLED)
    }

    fn propose_attributes(&mut self) -> Result<(), Failure> {
        let attributes = membershippb::Attributes {
            name: self.settings.name.clone(),
            client_urls: self.settings.client_urls.clone(),
        };
        if self.dialect().proposes_v2_requests() {
            let membershippb::Attributes { name, client_urls } = attributes;
            let id = self.settings.own;
            return self.propose_v2(&V2Request::MemberAttributes { id, name, client_urls });
        }
        self.propose_own(InternalRaftRequest {
            cluster_member_attr_set: Some(membershippb::ClusterMemberAttrSetRequest {
                member_id: self.settings.own.0,
                member_attributes: Some(attributes),
            }),
            ..InternalRaftRequest::default()
        })
    }

    fn propose_version(&mut self, status: &Status) {
        self.internal.lower_at = None;
        self.internal.ends_downgrade = false;
        // Those who do not answer may be of any release.
        let unsettled = self.internal.releases.map(|_| UNSETTLED);
        let Some(target) = self.target_version().or(unsettled) else { return };
        if self.apply.applier().cluster().version().is_none_or(|version| version < target) {
            self.propose_version_of(status, target);
        }
    }

    fn propose_version_of(&mut self, status: &Status, target: Version) {
        let attempt = Some((status.term.0, target));
        if self.internal.proposed_version == attempt {
            return;
        }
        let id = self.ids.next_id();
        let data = if self.dialect().proposes_v2_requests() {
            V2Request::ClusterVersion(target).to_message(id).encode_to_vec().into()
        } else {
            let set = membershippb::ClusterVersionSetRequest { ver: target.to_string() };
            self.encode(
                id,
                InternalRaftRequest { cluster_version_set: Some(set), ..InternalRaftRequest::default() },
            )
        };
        let proposed = self.raft.propose_as_leader(status.term, data);
        if proposed.is_ok() {
            self.internal.proposed_version = attempt;
        }
    }

    /// Lowers the cluster version by one level when a downgrade asks for it, and ends a downgrade that has arrived.
    ///
    /// Source: etcd's server, which looks every few seconds: who changes his mind before that finds nothing changed.
    fn see_to_downgrade(&mut self, now: u64, status: &Status, target: Version) {
        let level = types::ETCD_VERSION.level();
        if self.lowest_release() != Some(level) || self.apply.applier().cluster().version() != Some(level) {
            return;
        }
        if target == level {
            if !self.internal.ends_downgrade {
                let set = membershippb::DowngradeInfoSetRequest::default();
                let request =
                    InternalRaftRequest { downgrade_info_set: Some(set), ..InternalRaftRequest::default() };
                let id = self.ids.next_id();
                self.internal.ends_downgrade = self.propose_as_leader(status, id, request).is_ok();
            }
        } else if target.one_above() == level {
            let at = *self.internal.lower_at.get_or_insert(now + LOWER_NS);
            if at <= now {
                self.propose_version_of(status, target);
            }
        }
    }

    /// Every member looks at its own file, as in etcd.
    fn propose_alarm(&mut self) {
        if !self.apply.take_no_space_alarm() || self.apply.applier().has_no_space_alarm() {
            return;
        }
        // Nobody waits for it; the next write that finds no space asks again.
        let _ = self.propose_own(InternalRaftRequest {
            alarm: Some(AlarmRequest {
                action: alarm_request::AlarmAction::Activate as i32,
                member_id: self.settings.own.0,
                alarm: AlarmType::Nospace as i32,
            }),
            ..InternalRaftRequest::default()
        });
    }

    fn propose_v2(&mut self, request: &V2Request) -> Result<(), Failure> {
        let id = self.ids.next_id();
        self.propose_data(request.to_message(id).encode_to_vec().into())
    }

    /// The forms to propose in: those of the version that the cluster is brought to, which no older one reads any more.
    fn dialect(&self) -> Dialect {
        let answering = self.internal.releases.map(|(lowest, _)| lowest.min(self.settings.target_version()));
        Dialect::new(self.target_version().or(self.settled_version()).or(answering))
    }

    /// Whether it is known what the others understand.
    fn knows_dialect(&self) -> bool {
        self.is_alone() || self.settled_version().is_some() || self.internal.releases.is_some()
    }

    fn propose_own(&mut self, request: InternalRaftRequest) -> Result<(), Failure> {
        let id = self.ids.next_id();
        self.propose_data(self.encode(id, request))
    }

    /// Proposes what only the leader of this term may decide (contract C15).
    pub(crate) fn propose_as_leader(
        &mut self,
        status: &Status,
        id: RequestId,
        request: InternalRaftRequest,
    ) -> Result<(), Failure> {
        let proposed = self.raft.propose_as_leader(status.term, self.encode(id, request));
        proposed.map_err(|error| Failure::from(&error))
    }

    /// An entry of the member's own. Whoever may do everything does it, as in etcd: a lease that has run out ends whatever
    /// keys it has.
    fn encode(&self, id: RequestId, request: InternalRaftRequest) -> Bytes {
        let auth = self.apply.applier().auth();
        let (username, auth_revision) =
            if auth.is_enabled() { (auth::ROOT.to_owned(), auth.revision()) } else { Default::default() };
        let header = RequestHeader { id: id.0, username, auth_revision };
        InternalRaftRequest { header: Some(header), ..request }.encode_to_vec().into()
    }
}
