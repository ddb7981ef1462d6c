//! Compares what HashKV does not cover: the auth switch, users, roles and leases.

use client::Client;
use node::preflight::{Finding, Grade};
use std::collections::BTreeSet;

/// What one member has, each item in words.
pub(super) type Items = BTreeSet<String>;

/// Reads a member's items; `None` if a request fails. Without `has_auth_status`, as in etcd 3.4, the caller adds the auth switch.
pub(super) async fn read(client: &Client, has_auth_status: bool) -> Option<Items> {
    // These go through the Raft log, so the member has caught up when it lists its leases.
    let users = client.user_list().await.ok()?.users;
    let roles = client.role_list().await.ok()?.roles;
    let leases = client.leases().await.ok()?.leases;
    let mut items = Items::new();
    items.extend(users.iter().map(|name| format!("the user {name:?}")));
    items.extend(roles.iter().map(|name| format!("the role {name:?}")));
    items.extend(leases.iter().map(|lease| format!("the lease {:016x}", lease.id)));
    if has_auth_status && let Some(status) = Some(client.auth_status().await.ok()?).filter(|it| it.enabled) {
        items.extend([AUTH_ENABLED.to_owned(), format!("auth revision {}", status.auth_revision)]);
    }
    Some(items)
}

pub(super) const AUTH_ENABLED: &str = "auth enabled";

/// `members` has each member's name and its items in two rounds. Clients go on writing, so an item counts only if one member has
/// it in both rounds, and another in neither.
pub(super) fn compare(members: &[(String, [Option<Items>; 2])]) -> Finding {
    let read = Vec::from_iter(
        members.iter().filter_map(|(name, [first, second])| Some((name, first.as_ref()?, second.as_ref()?))),
    );
    for (name, first, second) in &read {
        for (other, others_first, others_second) in &read {
            let is_lacked = |item: &&String| !others_first.contains(*item) && !others_second.contains(*item);
            if let Some(item) = first.intersection(second).find(is_lacked) {
                let text =
                    format!("{name} has {item}, and {other} has not; {}", types::advice!(members_differ));
                return Finding::new(Grade::Obstacle, text);
            }
        }
    }
    if read.len() < members.len() {
        return Finding::new(
            Grade::Remark,
            "the users, roles and leases of some members could not be compared",
        );
    }
    Finding::new(Grade::Fine, "all members have the same users, roles and leases")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_difference_that_lasts_is_an_obstacle() {
        let has = |is_there: bool| Some(Items::from_iter(is_there.then(|| AUTH_ENABLED.to_owned())));
        let grade = |one, other| compare(&[("m1".into(), one), ("m2".into(), other)]).grade;
        assert_eq!(grade([has(true), has(true)], [has(false), has(false)]), Grade::Obstacle);
        assert_eq!(grade([has(false), has(false)], [has(true), has(true)]), Grade::Obstacle);
        assert_eq!(grade([has(true), has(true)], [has(false), has(true)]), Grade::Fine);
        assert_eq!(grade([has(true), has(false)], [has(false), has(false)]), Grade::Fine);
        assert_eq!(grade([has(true), has(true)], [None, has(false)]), Grade::Remark);
    }
}
