//! The seal of a switchover, which stops a primary's writes (`docs/internals/formats/standby.md`).
//!
//! It is stored as a CORRUPT alarm of a reserved member ID. Every release of Go etcd and oxetcd rejects writes under that
//! alarm. So each of them computes the same state from a sealed Raft log, and a sealed directory stays sealed under each.

use crate::alarm::{Alarm, AlarmKind};
use crate::private_entry::PrivateEntry;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest, RequestHeader};
use std::collections::BTreeSet;
use types::{MemberId, RequestId};

/// The upper halves of the reserved IDs. The lower half is a seal's ID, or the tag of a standby.
pub(crate) const SEAL: u64 = 0x5ea1_ed00;
pub(crate) const HANDOVER: u64 = 0x5ea1_ed01;
const COMPLETION: u64 = 0x5ea1_ed02;

pub(crate) fn alarm_of(prefix: u64, value: u32) -> Alarm {
    Alarm { member: prefix << 32 | u64::from(value), kind: AlarmKind::Corrupt.number() }
}

fn values(alarms: &BTreeSet<Alarm>, prefix: u64) -> impl Iterator<Item = u32> {
    alarms.iter().filter_map(move |alarm| alarm.value_after(prefix))
}

impl Alarm {
    pub(crate) fn value_after(&self, prefix: u64) -> Option<u32> {
        (self.kind == AlarmKind::Corrupt.number() && self.member >> 32 == prefix)
            .then_some(self.member as u32)
    }

    /// Whether it stores the state of a switchover, and reports no fault.
    pub fn is_seal(&self) -> bool {
        [SEAL, HANDOVER, COMPLETION].into_iter().any(|prefix| self.value_after(prefix).is_some())
    }
}

/// Whether a cluster with these alarms is sealed.
#[inline]
pub fn is_sealed(alarms: &BTreeSet<Alarm>) -> bool {
    !alarms.is_empty() && alarms.iter().any(Alarm::is_seal)
}

/// The IDs of the active seals. Concurrent switchovers can make several.
pub fn seals(alarms: &BTreeSet<Alarm>) -> Vec<u32> {
    values(alarms, SEAL).collect()
}

/// The tag of the standby that the cluster was handed over to.
pub fn handed_to(alarms: &BTreeSet<Alarm>) -> Option<u32> {
    values(alarms, HANDOVER).next()
}

/// Whether that standby is known to have been promoted.
pub fn is_complete(alarms: &BTreeSet<Alarm>) -> bool {
    values(alarms, COMPLETION).next().is_some()
}

/// The request that records the promotion of `standby`.
pub fn completion(standby: u32) -> AlarmRequest {
    let Alarm { member, kind } = alarm_of(COMPLETION, standby);
    AlarmRequest { action: AlarmAction::Activate.into(), member_id: member, alarm: kind }
}

/// Requests that raise the seals and the handover among `alarms` again. They change nothing here. Go etcd and 0.3.0 skip a
/// handover entry and obey a late abort, and have the same alarms as this release after these requests.
pub fn restatement(alarms: &BTreeSet<Alarm>) -> Vec<AlarmRequest> {
    let activate = |alarm: &Alarm| AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: alarm.member,
        alarm: alarm.kind,
    };
    alarms.iter().filter(|alarm| alarm.is_seal()).map(activate).collect()
}

/// The ID of the seal that the request `id` proposes. No proposal is repeated, so a lifted seal never returns.
pub fn id_of(id: RequestId) -> u32 {
    fold(id.0)
}

/// The 32-bit tag that identifies a standby in a handover.
pub fn tag_of(standby: MemberId) -> u32 {
    fold(standby.0)
}

fn fold(value: u64) -> u32 {
    (value >> 32 ^ value) as u32
}

/// The request that raises or lifts a seal.
pub fn request(action: AlarmAction, seal: u32) -> AlarmRequest {
    let Alarm { member, kind } = alarm_of(SEAL, seal);
    AlarmRequest { action: action.into(), member_id: member, alarm: kind }
}

/// The entry that makes `seal` final. Other releases skip it, and still have the seal.
pub fn handover_entry(id: RequestId, seal: u32, standby: u32) -> Bytes {
    let header = Some(RequestHeader { id: id.0, ..RequestHeader::default() });
    InternalRaftRequest { header, ..PrivateEntry::Handover { seal, standby }.into_request() }
        .encode_to_vec()
        .into()
}

/// The entry that lifts `seal` unless a handover precedes it. It differs from an `alarm disarm` only in repeating its ID in the
/// legacy field `id`, which every release reads and none sets alongside a header.
pub fn abort_entry(id: RequestId, seal: u32) -> Bytes {
    let header = Some(RequestHeader { id: id.0, ..RequestHeader::default() });
    let alarm = Some(request(AlarmAction::Deactivate, seal));
    InternalRaftRequest { header, id: id.0, alarm, ..InternalRaftRequest::default() }.encode_to_vec().into()
}
