//! Alarms: a set of (member, kind), kept in the backend.

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{AlarmMember, AlarmType};
use std::collections::BTreeSet;

/// The kinds that change what is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AlarmKind {
    /// The quota is used up: writes that need space are rejected.
    NoSpace,
    /// Members differ: reads through the Raft log and all writes are rejected.
    Corrupt,
}

impl AlarmKind {
    /// Its number in `AlarmType`.
    pub(crate) fn number(self) -> i32 {
        match self {
            Self::NoSpace => AlarmType::Nospace.into(),
            Self::Corrupt => AlarmType::Corrupt.into(),
        }
    }
}

/// One active alarm. `kind` is the number of `AlarmType`; unknown ones are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    /// The member it is about.
    pub member: u64,
    /// Number of `AlarmType`.
    pub kind: i32,
}

impl Alarm {
    /// The cluster lacks writes that its continuous backup holds.
    pub const ROLLBACK: Self = Self { member: types::ROLLBACK_ALARM_ID.0, kind: AlarmType::Corrupt as i32 };

    /// Reads the key of bucket `alarm`.
    pub fn from_key(key: &[u8]) -> Option<Self> {
        let member = AlarmMember::decode(key).ok()?;
        Some(Self { member: member.member_id, kind: member.alarm })
    }

    /// Its kind as etcd writes it, as in `NOSPACE`; `SEALED` for a [seal](crate::seal).
    pub fn name(&self) -> &'static str {
        if self.is_seal() {
            return "SEALED";
        }
        AlarmType::try_from(self.kind).map_or("UNKNOWN", |kind| kind.as_str_name())
    }

    pub(crate) fn encode(self) -> Bytes {
        AlarmMember { member_id: self.member, alarm: self.kind }.encode_to_vec().into()
    }
}

/// Whether an alarm of `kind` is active on any member.
pub(crate) fn is_active(alarms: &BTreeSet<Alarm>, kind: AlarmKind) -> bool {
    alarms.iter().any(|alarm| alarm.kind == kind.number())
}
