//! The NOSPACE alarms that a member raises and disarms by itself, with the entries that `etcdctl alarm` would cause.
//!
//! An alarm is *orphaned* if its member was removed, or belonged to the cluster that this one was restored from. An ID that
//! is merely unknown does not suffice: operators and etcd's tests raise alarms for ID 0 or a made-up one to block writes.
//! The seal of a switchover is orphaned too if Go's `etcdutl` has restored it.

use crate::event::Event;
use crate::member::replica::Replica;
use apply::{Alarm, Payload};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest};
use proto::raftpb::Entry;
use std::collections::BTreeSet;
use std::time::Duration;
use stdx::Instant;
use types::MemberId;

/// The term before the first election: that of bootstrap entries, and of the snapshot that a restore writes.
pub(crate) const FIRST_TERM: u64 = 1;
/// After this long a proposal to disarm counts as lost.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Disarms orphaned alarms. Every member does, since the leader may be Go etcd; a duplicate entry changes nothing.
#[derive(Debug, Default)]
pub(crate) struct OrphanedAlarms {
    /// The active alarms that came with a restored snapshot.
    inherited: BTreeSet<Alarm>,
    retry_at: Option<Instant>,
}

impl OrphanedAlarms {
    /// A restore, by Go's `etcdutl` too, begins the WAL with a snapshot of the term before the first election. An alarm
    /// that no later entry has raised is therefore older than the cluster.
    pub fn at_boot(snapshot_term: u64, entries: &[Entry], active: &BTreeSet<Alarm>) -> Self {
        if snapshot_term != FIRST_TERM || active.is_empty() {
            return Self::default();
        }
        let mut inherited = active.clone();
        inherited.retain(|alarm| alarm.member != 0);
        for entry in entries.iter().filter(|entry| entry.term > FIRST_TERM) {
            if let Ok(Payload::Request(request)) = apply::decode_payload(entry)
                && let Some(raised) = request.alarm.filter(|alarm| alarm.action() == AlarmAction::Activate)
            {
                inherited.remove(&Alarm { member: raised.member_id, kind: raised.alarm });
            }
        }
        // A handover begins without an alarm entry, so it counts as being as old as its seals.
        if apply::seal::seals(&inherited).is_empty()
            || apply::seal::seals(&inherited) != apply::seal::seals(active)
        {
            inherited.retain(|alarm| !alarm.is_seal());
        }
        Self { inherited, retry_at: None }
    }

    pub fn disarm_due(&mut self, replica: &mut Replica, now: Instant) {
        let (active, cluster) = (replica.apply.applier().alarms(), replica.cluster());
        if !self.inherited.is_empty() {
            self.inherited.retain(|alarm| active.contains(alarm));
        }
        if active.is_empty() {
            self.retry_at = None;
            return;
        }
        if self.retry_at.is_some_and(|at| now < at) {
            return;
        }
        let is_orphaned = |alarm: &&Alarm| {
            let id = MemberId(alarm.member);
            alarm.kind == AlarmType::Nospace as i32
                && cluster.member(id).is_none()
                && (cluster.is_removed(id) || self.inherited.contains(alarm))
        };
        // In descending order, because after a restart a handover is recognized as inherited only by its seal.
        let seals: Vec<_> = self.inherited.iter().rev().filter(|alarm| alarm.is_seal()).copied().collect();
        let orphans: Vec<_> = active.iter().filter(is_orphaned).map(|alarm| MemberId(alarm.member)).collect();
        for seal in seals {
            if propose(replica, AlarmAction::Deactivate, seal) {
                self.retry_at = Some(now + RETRY_INTERVAL);
            }
        }
        for member in orphans {
            if disarm(replica, member) {
                self.retry_at = Some(now + RETRY_INTERVAL);
                replica.events.push(Event::DisarmingOrphanedAlarm(member));
            }
        }
    }

    pub fn wake_at(&self) -> Option<Instant> {
        self.retry_at
    }
}

/// Whether any member has an alarm of this type.
pub(crate) fn is_active(replica: &Replica, kind: AlarmType) -> bool {
    replica.apply.applier().alarms().iter().any(|alarm| alarm.kind == kind as i32)
}

/// Every member checks its own file, as in etcd.
pub(crate) fn raise_if_over_quota(replica: &mut Replica) {
    if replica.apply.take_no_space_alarm() && !replica.apply.applier().has_no_space_alarm() {
        replica.events.push(Event::QuotaExceeded);
        // If it is lost, the next write that finds no space raises it again.
        propose(replica, AlarmAction::Activate, no_space(replica.own));
    }
}

/// Returns whether it was proposed. It is not during a CORRUPT alarm, which etcd 3.5 would then stop enforcing.
pub(crate) fn disarm(replica: &mut Replica, member: MemberId) -> bool {
    replica.raft.status().leader.is_some()
        && !is_active(replica, AlarmType::Corrupt)
        && propose(replica, AlarmAction::Deactivate, no_space(member))
}

fn no_space(member: MemberId) -> Alarm {
    Alarm { member: member.0, kind: AlarmType::Nospace as i32 }
}

fn propose(replica: &mut Replica, action: AlarmAction, Alarm { member, kind }: Alarm) -> bool {
    let alarm = AlarmRequest { action: action as i32, member_id: member, alarm: kind };
    replica.propose_own(InternalRaftRequest { alarm: Some(alarm), ..InternalRaftRequest::default() }).is_ok()
}
