//! Applies the primary's entries on a [standby](crate::standby), and its promotion.

use super::Applier;
use crate::answer::{Refusal, Reply};
use crate::entry::{Payload, decode_for_apply};
use crate::error::{Error, Result};
use crate::receipt::Action;
use crate::seal;
use crate::standby::{Position, Promotion, Record, Standby, Step};
use crate::v2::request::cluster_change;
use backend::Bucket;
use membership::V2Request;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, CompactionRequest, InternalRaftRequest};
use proto::raftpb::Entry;
use types::{LogIndex, MemberId, RequestId, Revision, Term};

impl Applier {
    /// The record of a member that is a standby, or was one.
    pub fn standby(&self) -> Option<&Record> {
        self.standby.as_ref().map(|standby| &standby.record)
    }

    /// Whether it is a standby that has not been promoted.
    #[inline]
    pub fn is_standby(&self) -> bool {
        self.standby().is_some_and(|record| record.promotion.is_none())
    }

    fn record(&mut self) -> &mut Record {
        &mut self.standby_mut().record
    }

    fn standby_mut(&mut self) -> &mut Standby {
        self.standby.as_mut().expect("only a standby takes steps")
    }

    /// Adds the record to the write buffer, so that it is committed together with the data (contract C34).
    pub(super) fn write_standby_record(&mut self) {
        self.record().applied = self.begun.0.0;
        let bytes = self.record().to_bytes();
        self.buffer.put(Bucket::Meta, Record::KEY, bytes);
    }

    /// Whether a standby may propose `request` by itself: it must not change what it has from the primary.
    pub(super) fn admit_on_standby(request: &InternalRaftRequest) -> std::result::Result<(), Refusal> {
        let lists_alarms = request.alarm.is_some_and(|alarm| alarm.action() == AlarmAction::Get);
        let is_harmless = request.authenticate.is_some() || request.range.is_some() || lists_alarms;
        if is_harmless { Ok(()) } else { Err(crate::auth::Refusal::Denied.into()) }
    }

    pub(super) fn take_step(&mut self, id: RequestId, step: Step) -> Result<Option<Reply>> {
        if let Some(promotion) = step.promotion {
            let result = self.promote(promotion).map(|()| self.answer(Vec::new()));
            if result.is_ok() {
                self.report_action(id, || Action::StandbyPromotion);
            }
            return Ok(Some(Reply { id, result }));
        }
        let record = self.record();
        let next = record.position.as_ref().filter(|_| !record.is_wrong).map(|at| at.index + 1);
        // A retried proposal may repeat an entry. Skipping all but the next index applies each entry once.
        let Some(position) = step.position.clone().filter(|to| Some(to.index) == next) else {
            return Ok(None);
        };
        let (LogIndex(index), Term(term)) = self.begun;
        let entry = Entry { r#type: step.kind, term, index, data: Some(step.data.clone()) };
        if self.depends_on_release(&entry) {
            let Some(releases) = step.marked_releases() else {
                self.record().stop(None);
                return Ok(None);
            };
            self.markers.decide(self.begun.0, releases);
        }
        let own_ttl = std::mem::replace(&mut self.options.min_lease_ttl, step.min_lease_ttl);
        self.has_waiting_client = false;
        // The primary has recorded its entry, and a standby may have the ID of the member that proposed it.
        let receipts = self.receipts.take();
        let applied = self.apply_of_primary(&entry, position.index);
        self.receipts = receipts;
        self.options.min_lease_ttl = own_ttl;
        match applied {
            // The entry has changed nothing. A fatal error would leave a standby that cannot even be promoted.
            Err(Error::UnknownEntry { reason, .. }) => self.record().stop(Some(reason)),
            Err(error) => return Err(error),
            Ok(()) => self.standby_mut().pending = Some(position),
        }
        Ok(None)
    }

    /// The primary's members, logins and v2 keys are not the standby's.
    fn apply_of_primary(&mut self, entry: &Entry, source_index: u64) -> Result<()> {
        let index = LogIndex(entry.index);
        let unknown = |reason| Error::UnknownEntry { index, reason };
        let (payload, txn) = decode_for_apply(entry).map_err(unknown)?;
        match payload {
            Payload::Empty | Payload::ConfChange(_) => {}
            Payload::V2(request) => match cluster_change(&request).map_err(|it| unknown(it.to_string()))? {
                Some(V2Request::MemberAttributes { id, .. }) => self.record().started(id, source_index),
                Some(V2Request::ClusterVersion(version)) => self.set_cluster_version(index, version)?,
                None => {}
            },
            Payload::Request(request) if request.authenticate.is_some() => {}
            Payload::Request(mut request) => {
                if let Some(set) = &request.cluster_member_attr_set {
                    self.record().started(MemberId(set.member_id), source_index);
                    return Ok(());
                }
                if let Some(compaction) = &mut request.compaction {
                    compaction.physical = false;
                }
                self.request(index, *request, txn)?;
            }
        }
        Ok(())
    }

    /// Moves the position past an entry of the primary that is complete. Returns whether it was one.
    #[inline]
    pub(super) fn end_step(&mut self) -> bool {
        let Some(standby) = &mut self.standby else { return false };
        let Some(position) = standby.pending.take() else { return false };
        let record = &mut standby.record;
        let revision = self.store.revision();
        record.is_wrong = position.revision != 0 && position.revision != revision;
        record.position = Some(Position { revision, ..position });
        record.awaits_marker = false;
        record.obstacle = None;
        true
    }

    fn promote(&mut self, promotion: Promotion) -> std::result::Result<(), Refusal> {
        let record = self.record();
        if record.position.is_none() || record.is_wrong {
            return Err(Refusal::Corrupt);
        }
        if promotion.revision != 0 && promotion.revision != self.store.revision() {
            return Err(Refusal::Compacted);
        }
        if promotion.seal.is_some_and(|seal| !seal::seals(&self.alarms).contains(&seal)) {
            return Err(Refusal::Compacted);
        }
        let raised = self.store.revision().checked_add_unsigned(promotion.revisions_added);
        let revision = raised.filter(|it| *it <= Revision::MAIN_MAX).ok_or(Refusal::FutureRevision)?;
        // The alarms concern the primary. Clear them in reverse order, because a seal cannot be lifted while its handover exists.
        for alarm in self.alarms.clone().into_iter().rev() {
            let action = AlarmAction::Deactivate.into();
            self.alarm(&AlarmRequest { action, member_id: alarm.member, alarm: alarm.kind })?;
        }
        assert!(self.alarms.is_empty(), "a promoted standby has no alarm or seal of its primary");
        if promotion.revisions_added > 0 {
            self.store.skip_to(revision);
            let compacted = self.compaction(&CompactionRequest { revision, physical: false }, RequestId(0));
            assert!(
                matches!(compacted, Some(Ok(_))),
                "nothing keeps the newest revision from being compacted"
            );
        }
        self.record().promotion = Some(promotion);
        self.write_standby_record();
        Ok(())
    }
}
