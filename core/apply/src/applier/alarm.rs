//! Alarm requests, the writes that active alarms reject, and the entries of a [seal](crate::seal).

use super::Applier;
use crate::access::{Access, authorise};
use crate::alarm::{Alarm, AlarmKind};
use crate::alarm_gate::AlarmGate;
use crate::answer::{Answer, Refusal, put_bytes};
use crate::auth::Identity;
use crate::receipt::Action;
use crate::rules::Rule;
use crate::seal::{HANDOVER, SEAL, alarm_of, handed_to, is_sealed};
use backend::Bucket;
use bytes::Bytes;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType};

impl Applier {
    pub(super) fn alarm(&mut self, request: &AlarmRequest) -> Result<Answer, Refusal> {
        let wanted = Alarm { member: request.member_id, kind: request.alarm };
        let listed: Vec<Alarm> = match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => self
                .alarms
                .iter()
                .filter(|alarm| request.alarm == AlarmType::None as i32 || alarm.kind == request.alarm)
                // Tools disarm whatever is listed.
                .filter(|alarm| !alarm.is_seal())
                .copied()
                .collect(),
            Ok(AlarmAction::Activate) if request.alarm == AlarmType::None as i32 => Vec::new(),
            Ok(AlarmAction::Activate) => {
                if self.alarms.insert(wanted) {
                    self.buffer.put(Bucket::Alarm, wanted.encode(), Bytes::new());
                    self.note_action(|| Some(Action::AlarmRaised(wanted)));
                    self.alarm_changed(wanted);
                }
                vec![wanted]
            }
            Ok(AlarmAction::Deactivate) if self.alarms.remove(&wanted) => {
                self.buffer.delete(Bucket::Alarm, wanted.encode());
                self.note_action(|| Some(Action::AlarmDisarmed(wanted)));
                self.alarm_changed(wanted);
                vec![wanted]
            }
            Ok(AlarmAction::Deactivate) => Vec::new(),
            Err(_) => return Err(Refusal::UnknownAlarmAction),
        };
        let mut body = Vec::new();
        for alarm in listed {
            put_bytes(2, &alarm.encode(), &mut body);
        }
        Ok(self.answer(body))
    }

    pub(super) fn alarm_gate(&self) -> AlarmGate {
        // At every cluster version: a later change of another alarm must not let writes pass a seal.
        let enforced = if self.is_sealed() { Some(AlarmKind::Corrupt) } else { self.enforcement.kind() };
        AlarmGate {
            enforced,
            checks_auth: enforced.is_none() || self.follows(Rule::CHECKS_PERMISSIONS_UNDER_ALARM),
        }
    }

    /// Checks a write against the alarms, then against the user's permissions.
    pub(super) fn check_write(&self, who: &Identity, access: Access<'_>, cost: u64) -> Result<(), Refusal> {
        let gate = self.alarm_gate();
        gate.admit(cost)?;
        if gate.checks_auth { authorise(&self.auth, who, access) } else { Ok(()) }
    }

    fn alarm_changed(&mut self, changed: Alarm) {
        self.enforcement.note_change(changed, &self.alarms);
        self.align_enforcement();
    }

    /// Brings the enforced type and its record in line with the alarms and the cluster version.
    pub(super) fn align_enforcement(&mut self) {
        let enforces_all = self.follows(Rule::ENFORCES_ALL_ALARMS);
        self.enforcement.align(enforces_all, &self.alarms, &mut self.buffer);
    }

    /// Whether a switchover has sealed the cluster.
    #[inline]
    pub fn is_sealed(&self) -> bool {
        is_sealed(&self.alarms)
    }

    /// Of a handover and an abort, the first in the Raft log takes effect. The proposer reads the outcome from the state.
    pub(super) fn hand_over(&mut self, seal: u32, standby: u32) -> Result<Answer, Refusal> {
        if self.alarms.contains(&alarm_of(SEAL, seal)) && handed_to(&self.alarms).is_none() {
            let Alarm { member, kind } = alarm_of(HANDOVER, standby);
            self.alarm(&AlarmRequest {
                action: AlarmAction::Activate.into(),
                member_id: member,
                alarm: kind,
            })?;
        }
        Ok(self.answer(Vec::new()))
    }

    /// Whether `request` is an [abort](crate::seal::abort_entry) that follows a handover. A plain disarm, which a member of another release can
    /// propose, must take effect even then: that member applies the writes that follow it (contract C23).
    pub(super) fn is_late_abort(&self, request: &AlarmRequest, legacy_id: u64) -> bool {
        let is_of_seal = Alarm { member: request.member_id, kind: request.alarm }.value_after(SEAL).is_some();
        legacy_id != 0 && is_of_seal && handed_to(&self.alarms).is_some()
    }
}
