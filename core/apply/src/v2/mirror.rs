//! The copy of the membership under `/0`. Each change takes as many store indexes as in etcd 3.5, because clients see them.
//!
//! The backend has the membership that counts, so a write that the store rejects is skipped, on all members alike.

use membership::{Change, Cluster, Member, attributes_json};
use types::{MemberId, Version};
use v2api::v2store::Store;

const MEMBERS: &str = "/0/members";
const REMOVED: &str = "/0/removed_members";
const VERSION: &str = "/0/version";

/// Records a change that `cluster` has accepted.
pub(super) fn change(store: &mut Store, change: &Change, cluster: &Cluster) {
    let id = change.id();
    let _ = match (change, cluster.member(id).map(raft_attributes)) {
        (Change::Add(_), Some((path, value))) => store.create(&path, &value),
        (_, Some((path, value))) => store.update(&path, &value),
        (_, None) => store
            .delete(&format!("{MEMBERS}/{id}"))
            .and_then(|_| store.create(&format!("{REMOVED}/{id}"), "")),
    };
}

/// Records the name and client URLs that `id` has published, unless it was removed.
pub(super) fn published(store: &mut Store, id: MemberId, cluster: &Cluster) {
    if let Some((path, value)) = cluster.member(id).map(attributes) {
        let _ = store.set(&path, &value);
    }
}

pub(super) fn version(store: &mut Store, version: Version) {
    let _ = store.set(VERSION, &version.to_string());
}

/// Makes `/0` describe `cluster`, with one write for each difference.
pub fn reconcile(store: &mut Store, cluster: &Cluster) {
    let mut wanted: Vec<_> = cluster.members().map(raft_attributes).collect();
    wanted.extend(cluster.members().filter(|member| !member.client_urls.is_empty()).map(attributes));
    wanted.extend(cluster.removed().map(|id| (format!("{REMOVED}/{id}"), String::new())));
    wanted.extend(cluster.version().map(|version| (VERSION.to_owned(), version.to_string())));
    let present = [store.children(MEMBERS), store.children(REMOVED), vec![VERSION.into()]].concat();
    for key in present.iter().map(|key| String::from_utf8_lossy(key)) {
        if !wanted.iter().any(|(path, _)| path.trim_end_matches("/raftAttributes") == key) {
            let _ = store.delete(&key);
        }
    }
    for (path, value) in wanted {
        if store.value(&path).is_none_or(|stored| *stored != value) {
            let _ = store.set(&path, &value);
        }
    }
}

fn raft_attributes(member: &Member) -> (String, String) {
    (format!("{MEMBERS}/{}/raftAttributes", member.id), member.raft_attributes_json())
}

fn attributes(member: &Member) -> (String, String) {
    (format!("{MEMBERS}/{}/attributes", member.id), attributes_json(&member.name, &member.client_urls))
}
