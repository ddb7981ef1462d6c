//! Members, cluster version, downgrade: configuration changes and the requests that the cluster makes to itself.

use super::Applier;
use crate::answer::{Answer, Outcome, Refusal, Reply};
use crate::effect::Effect;
use crate::entry::apply_change;
use crate::error::{Error, Result};
use crate::inspect::changes_nothing;
use crate::private_entry::PrivateEntry;
use crate::receipt::Action;
use crate::v2::request::cluster_change;
use backend::{Bucket, META_STORAGE_VERSION};
use membership::{Change, Downgrade, Rejection, V2Request, Write};
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{ConfChange, Entry};
use proto::v2pb;
use std::sync::Arc;
use types::{Dialect, LogIndex, MemberId, RequestId, Version};

impl Applier {
    /// Applies a request that is not about keys, leases, alarms or auth.
    pub(super) fn cluster_request(&mut self, index: LogIndex, request: InternalRaftRequest) -> Outcome {
        if let Some(set) = request.cluster_version_set {
            let version = set.ver.parse().map_err(|error| unknown(index, error))?;
            self.set_cluster_version(index, version)?;
        } else if let Some(set) = request.cluster_member_attr_set {
            let attributes = set.member_attributes.unwrap_or_default();
            self.set_attributes(index, MemberId(set.member_id), attributes.name, attributes.client_urls)?;
        } else if let Some(set) = request.downgrade_info_set {
            let target = if set.enabled {
                Some(set.ver.parse().map_err(|error| unknown(index, error))?)
            } else {
                None
            };
            let write = self.cluster.set_downgrade(Downgrade { target });
            self.note_action(|| Some(Action::Downgrade(target)));
            self.write(write);
        } else if let Some(PrivateEntry::Handover { seal, standby }) =
            request.range.clone().and_then(PrivateEntry::of_range)
        {
            return Ok(self.hand_over(seal, standby));
        } else if !changes_nothing(&request) {
            return Err(unknown(index, "unknown request type; run the etcd release that wrote it"));
        }
        Ok(Ok(self.answer(Vec::new())))
    }

    pub(super) fn v2_request(&mut self, entry: &Entry, request: &v2pb::Request) -> Result<Option<Reply>> {
        let index = LogIndex(entry.index);
        let change = cluster_change(request).map_err(|reason| unknown(index, reason))?;
        // Clients that use v2 at a later cluster version must not force a snapshot with each request.
        if change.is_some() || self.dialect().proposes_v2_requests() {
            self.last_v2 = self.last_v2.max(Some(index));
        }
        match change {
            Some(V2Request::MemberAttributes { id, name, client_urls }) => {
                self.set_attributes(index, id, name, client_urls)?;
            }
            Some(V2Request::ClusterVersion(version)) => self.set_cluster_version(index, version)?,
            None => {
                let before = self.v2_store().index();
                self.v2.request(entry, &self.cluster).map_err(|error| unknown(index, error))?;
                if self.v2_store().index() != before && matches!(&*request.method, "PUT" | "POST" | "DELETE")
                {
                    self.report_action(RequestId(request.id), || Action::V2 {
                        method: request.method.clone(),
                        path: bytes::Bytes::copy_from_slice(request.path.as_ref()),
                    });
                }
                return Ok(Some(Reply { id: RequestId(request.id), result: Ok(Answer::default()) }));
            }
        }
        Ok(None)
    }

    pub(super) fn conf_change(&mut self, index: LogIndex, change: &ConfChange) -> Result<Reply> {
        let id = RequestId(change.id.unwrap_or_default());
        let mut applied = change.clone();
        let changed = if change.node_id == 0 {
            Err(Rejection::IdNotFound) // nobody has this id: consensus takes it for no change
        } else {
            let change = Change::from_conf_change(change).map_err(|error| unknown(index, error))?;
            apply_change(&mut self.cluster, change.clone(), self.options.max_learners)
                .inspect(|_| self.v2.change(&change, &self.cluster))
                .inspect(|_| self.report_action(id, || Action::Membership(change)))
        };
        let result = match changed {
            Ok(writes) => {
                for write in writes {
                    self.write(write);
                }
                let json = membership::conf_state_to_json(&self.cluster.conf_state());
                self.conf_state = Some(json.into());
                Ok(Answer { revision: 0, body: Default::default() })
            }
            Err(rejection) => {
                applied.node_id = 0;
                Err(refusal(rejection))
            }
        };
        self.effects.push(Effect::ConfApplied(applied));
        Ok(Reply { id, result })
    }

    /// For a replay outside the cluster. It does not know the members' `--max-learners`, so it may accept a learner that they
    /// rejected, and then reject the one that they added at the same URLs. No key, lease or user depends on the members.
    pub fn ignore_unknown_members(&mut self) {
        self.ignores_unknown_members = true;
    }

    fn set_attributes(
        &mut self,
        index: LogIndex,
        id: MemberId,
        name: String,
        client_urls: Vec<String>,
    ) -> Result<()> {
        let write = match self.cluster.set_attributes(id, name, client_urls) {
            Err(membership::Error::UnknownMember(_)) if self.ignores_unknown_members => return Ok(()),
            outcome => outcome.map_err(|error| unknown(index, error))?,
        };
        if let Some(write) = write {
            self.write(write);
        }
        self.v2.published(id, &self.cluster);
        Ok(())
    }

    /// Storage version and entry forms follow the cluster version at once, in the same entry (contract C10).
    pub(super) fn set_cluster_version(&mut self, index: LogIndex, version: Version) -> Result<()> {
        if version.level() > types::ETCD_VERSION.level() {
            // This release may not understand the entries that follow. Go etcd exits here too.
            return Err(unknown(index, format!("it raises the cluster version to {version}")));
        }
        let is_lowered = self.cluster.version().is_some_and(|before| before > version);
        self.last_above = if is_lowered { Some(index) } else { self.last_above };
        let write = self.cluster.set_version(version);
        self.write(write);
        self.v2.version(version);
        let after = Dialect::new(Some(version));
        self.follow_cluster_version();
        if after.writes_term_and_conf_state() && self.conf_state.is_none() {
            self.conf_state = Some(membership::conf_state_to_json(&self.cluster.conf_state()).into());
        }
        Ok(())
    }

    /// Updates what depends on the cluster version.
    pub(super) fn follow_cluster_version(&mut self) {
        let dialect = self.dialect();
        Arc::make_mut(&mut self.auth).set_dialect(dialect);
        self.align_enforcement();
        self.align_storage_version();
    }

    /// Brings the storage version to the cluster version, where that has one. Also due at a start: the process that
    /// raised the cluster version may have ended before the storage version followed.
    fn align_storage_version(&mut self) {
        let Some(version) = self.cluster.version() else { return };
        if Dialect::new(Some(version)).writes_storage_version() && self.storage_version != Some(version) {
            self.storage_version = Some(version);
            self.buffer.put(Bucket::Meta, META_STORAGE_VERSION, version.to_string());
        }
    }

    fn write(&mut self, write: Write) {
        self.cluster_changed = true;
        match write.value {
            Some(value) => self.buffer.put(write.bucket, write.key, value),
            None => self.buffer.delete(write.bucket, write.key),
        }
    }
}

fn unknown(index: LogIndex, reason: impl ToString) -> Error {
    Error::UnknownEntry { index, reason: reason.to_string() }
}

fn refusal(rejection: Rejection) -> Refusal {
    match rejection {
        Rejection::IdRemoved | Rejection::IdNotFound => Refusal::MemberNotFound,
        Rejection::IdExists => Refusal::MemberExists,
        Rejection::PeerUrlExists => Refusal::PeerUrlsExist,
        Rejection::NotLearner => Refusal::NotALearner,
        Rejection::TooManyLearners => Refusal::TooManyLearners,
    }
}
