//! Changes that create no revision, and changes that the member skips.

use super::*;
use apply::{Action, Alarm, Applied, AuthEvent};
use types::{LogIndex, MemberId};

fn receipt(action: Action) -> Receipt {
    Receipt { id: RequestId(1), action: Some(Box::new(action)), ..Receipt::default() }
}

#[test]
fn a_change_of_auth_or_membership_has_its_outcome_whenever_its_client_leaves() {
    let grant = AuthEvent::RoleGranted { user: "eve".into(), roles: Vec::new(), role: "root".into() };
    for (path, action, subject) in [
        ("Auth/UserGrantRole", Action::Auth(grant), json!(["applied", "UserGrantRole", "eve", "root", null])),
        (
            "Cluster/MemberRemove",
            Action::Membership(membership::Change::Remove(MemberId(0xab))),
            json!(["applied", "MemberRemove", null, null, "ab"]),
        ),
        ("KV/Compact", Action::Compaction(3), json!(["applied", "Compact", null, null, null])),
    ] {
        let log = Log::new(Level::Writes);
        let mut record = log.begin(path, &());
        record.proposes(RequestId(1));
        log.0.take(receipt(action.clone()));
        drop(record);
        log.begin(path, &()).proposes(RequestId(1));
        assert_eq!(log.take(&["result", "proposals"]), json!([["applied", null], ["unknown", ["1"]]]));
        log.0.take(receipt(action));
        assert_eq!(log.take(&["result", "request", "name", "role", "member_id"]), json!([subject]));
    }
}

#[test]
fn the_alarm_that_a_rejected_write_raises_is_not_its_effect() {
    let log = Log::new(Level::Writes);
    let mut record = log.begin("Lease/LeaseGrant", &());
    record.proposes(RequestId(1));
    log.0.take(receipt(Action::AlarmRaised(Alarm { member: 1, kind: AlarmType::Nospace as i32 })));
    record.failed(error::NO_SPACE.code as u8, error::NO_SPACE.text.into());
    drop(record);
    assert_eq!(
        log.take(&["method", "alarm", "result"]),
        json!([["Applied", "NOSPACE", "applied"], ["LeaseGrant", null, "failed"]])
    );
}

#[test]
fn only_skipped_entries_are_a_gap() {
    let (log, at) = (Log::new(Level::Writes), |index, revision| Applied { index: LogIndex(index), revision });
    log.0.resume(at(10, 5));
    log.0.reach(at(12, 7));
    log.0.resume(at(12, 7));
    log.0.resume(at(11, 6));
    log.0.resume(at(20, 9));
    // A change of auth creates no revision.
    log.0.resume(at(21, 9));
    assert_eq!(log.take(&["after_revision", "up_to_revision"]), json!([[6, 9], [9, 9]]));
}
