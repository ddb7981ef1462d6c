//! What an `Applied` line shows of a change that creates no revision. The fields are those of the request's own line.

use crate::audit::fields::Fields;
use crate::audit::ranges::Ranges;
use apply::{Action, Alarm, AuthEvent};
use membership::Change;

pub(crate) fn describe(action: &Action, out: &mut Fields) {
    match action {
        Action::Auth(event) => auth(event, out),
        Action::Membership(change) => membership(change, out),
        Action::Compaction(revision) => _ = request(out, "Compact").plain("compact_revision", revision),
        Action::AlarmRaised(raised) => alarm("ACTIVATE", raised, out),
        Action::AlarmDisarmed(disarmed) => alarm("DEACTIVATE", disarmed, out),
        Action::Downgrade(Some(version)) => {
            request(out, "Downgrade").word("action", "ENABLE").text("version", version.to_string());
        }
        Action::Downgrade(None) => _ = request(out, "Downgrade").word("action", "CANCEL"),
        Action::StandbyPromotion => _ = request(out, "oxetcd.Standby/Promote"),
        Action::V2 { method, path } => {
            let (name, path) = path.strip_prefix(b"/1").map_or(("path", &**path), |key| ("v2_key", key));
            out.text("request", method).text(name, path);
        }
    }
}

fn request<'a>(out: &'a mut Fields, method: &'static str) -> &'a mut Fields {
    out.word("request", method)
}

fn alarm(action: &'static str, alarm: &Alarm, out: &mut Fields) {
    request(out, "Alarm").word("action", action).word("alarm", alarm.name()).member(alarm.member);
}

fn membership(change: &Change, out: &mut Fields) {
    match change {
        Change::Add(member) => request(out, "MemberAdd")
            .member(member.id.0)
            .peer_urls(&member.peer_urls)
            .flag("learner", member.is_learner),
        Change::Promote(id) => request(out, "MemberPromote").member(id.0),
        Change::Update { id, peer_urls } => request(out, "MemberUpdate").member(id.0).peer_urls(peer_urls),
        Change::Remove(id) => request(out, "MemberRemove").member(id.0),
    };
}

fn auth(event: &AuthEvent, out: &mut Fields) {
    let (method, user, role) = match event {
        AuthEvent::Enabled | AuthEvent::AlreadyEnabled => ("AuthEnable", None, None),
        AuthEvent::Disabled => ("AuthDisable", None, None),
        AuthEvent::UserAdded { user } => ("UserAdd", Some(user), None),
        AuthEvent::UserDeleted { user, .. } => ("UserDelete", Some(user), None),
        AuthEvent::PasswordChanged { user, .. } => ("UserChangePassword", Some(user), None),
        AuthEvent::RoleGranted { user, role, .. } => ("UserGrantRole", Some(user), Some(role)),
        AuthEvent::RoleRevoked { user, role, .. } => ("UserRevokeRole", Some(user), Some(role)),
        AuthEvent::RoleAdded { role } => ("RoleAdd", None, Some(role)),
        AuthEvent::RoleDeleted { role } => ("RoleDelete", None, Some(role)),
        AuthEvent::PermissionGranted { role, .. } => ("RoleGrantPermission", None, Some(role)),
        AuthEvent::PermissionRevoked { role, .. } => ("RoleRevokePermission", None, Some(role)),
    };
    request(out, method);
    for (field, name) in [("name", user), ("role", role)] {
        if let Some(name) = name {
            out.text(field, name);
        }
    }
    match event {
        AuthEvent::PermissionGranted { permission, .. } => {
            out.word("permission", permission.perm_type().as_str_name());
            Ranges::of(out).add("grant", &permission.key, &permission.range_end, 0, 0);
        }
        AuthEvent::PermissionRevoked { key, range_end, .. } => {
            Ranges::of(out).add("revoke", key, range_end, 0, 0)
        }
        _ => {}
    }
}
