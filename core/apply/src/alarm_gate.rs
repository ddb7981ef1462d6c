//! What the active alarms mean for the entries that follow.
//!
//! From etcd 3.6 on every active alarm is enforced. Up to 3.5 only the last change counts: raising the first alarm of a
//! type enforces that type alone, and clearing the last alarm of a type enforces nothing, even if the other type is still
//! active. Up to 3.5.35 *permissions are not checked* while an alarm is enforced.
//!
//! A Go member forgets this when it restarts, and then disagrees with those that keep running. Here it is replicated state:
//! where it does not follow from the active alarms, the backend has a record of it.

use crate::alarm::{Alarm, AlarmKind, is_active};
use crate::answer::Refusal;
use backend::{Bucket, Buffer, FileState};
use bytes::Bytes;
use std::collections::BTreeSet;

/// The record's key in bucket `meta`; Go etcd ignores it.
const RECORD_KEY: &[u8] = b"oxetcdEnforcedAlarm";

/// The rules that the alarms put in force.
#[derive(Clone, Copy)]
pub(crate) struct AlarmGate {
    pub enforced: Option<AlarmKind>,
    pub checks_auth: bool,
}

impl AlarmGate {
    /// Checks a write that counts as `cost` bytes for the quota.
    pub fn admit(self, cost: u64) -> Result<(), Refusal> {
        match self.enforced {
            Some(AlarmKind::Corrupt) => Err(Refusal::Corrupt),
            Some(AlarmKind::NoSpace) if cost > 0 => Err(Refusal::NoSpace),
            _ => Ok(()),
        }
    }
}

/// The enforced alarm type.
pub(crate) struct Enforcement {
    kind: Option<AlarmKind>,
    has_record: bool,
}

impl Enforcement {
    /// A record about other alarms than `alarms` is ignored: Go etcd has used the directory since.
    pub fn restore(file: &FileState, alarms: &BTreeSet<Alarm>) -> Self {
        // Boot has verified every page of bucket `meta`, so this read does not fail.
        let meta = file.root.bucket(Bucket::Meta.name().as_bytes());
        let stored = meta.and_then(|meta| Some(meta.get(RECORD_KEY).ok()??.to_vec()));
        let is_stored = |kind: &Option<AlarmKind>| stored.as_deref() == Some(&record(*kind, alarms));
        let kind = [None, Some(AlarmKind::NoSpace)].into_iter().find(is_stored);
        Self { kind: kind.unwrap_or(strictest(alarms)), has_record: stored.is_some() }
    }

    #[inline]
    pub fn kind(&self) -> Option<AlarmKind> {
        self.kind
    }

    /// To be called when `changed` has been raised or cleared; `alarms` are those after the change.
    pub fn note_change(&mut self, changed: Alarm, alarms: &BTreeSet<Alarm>) {
        let kind =
            [AlarmKind::NoSpace, AlarmKind::Corrupt].into_iter().find(|kind| kind.number() == changed.kind);
        let has_others = alarms.iter().any(|alarm| alarm.kind == changed.kind && *alarm != changed);
        if kind.is_some() && !has_others {
            self.kind = kind.filter(|_| alarms.contains(&changed));
        }
    }

    /// Enforces the strictest type if the cluster version `enforces_all` alarms, and writes or deletes the record.
    pub fn align(&mut self, enforces_all: bool, alarms: &BTreeSet<Alarm>, buffer: &mut Buffer) {
        let strictest = strictest(alarms);
        let kind = if enforces_all { strictest } else { self.kind };
        let has_record = kind != strictest;
        if has_record {
            buffer.put(Bucket::Meta, RECORD_KEY, record(kind, alarms));
        } else if self.has_record {
            buffer.delete(Bucket::Meta, RECORD_KEY);
        }
        *self = Self { kind, has_record };
    }
}

/// The number of the enforced type, then the active alarms.
fn record(enforced: Option<AlarmKind>, alarms: &BTreeSet<Alarm>) -> Bytes {
    let enforced = enforced.map_or(0, |kind| kind.number() as u8);
    [enforced].into_iter().chain(alarms.iter().flat_map(|alarm| alarm.encode())).collect()
}

fn strictest(alarms: &BTreeSet<Alarm>) -> Option<AlarmKind> {
    [AlarmKind::Corrupt, AlarmKind::NoSpace].into_iter().find(|kind| is_active(alarms, *kind))
}
