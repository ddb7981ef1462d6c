//! Who the members are, where an older release may have left the records in the database wrong.
//!
//! Go etcd up to 3.6 starts without them, so it does not show there:
//! * Voters and learners are those of the snapshot and the changes after it. Up to 3.5.19 the record of a promoted member stays
//!   that of a learner, also in a database that such a member has sent to a later one.
//! * Up to 3.5, everything else is that of snapshot file and log. Up to 3.5.19 a record that exists is never written again, so it has
//!   no URLs for clients; up to 3.5.25 a member that is gone may still have one, and after `snapshot restore` of 3.4 those of the
//!   old cluster have.
//!
//! A member that believed such records could lead alone. From 3.7 on they are what Raft starts with, and right.

use crate::member::internal::alarms::FIRST_TERM;
use crate::recovery::boot::LogContent;
use crate::recovery::paths::Paths;
use crate::recovery::restore::Scan;
use apply::{Inspection, Payload};
use membership::{Change, Cluster, Member, V2Membership, Write};
use proto::raftpb::{Entry, EntryType, Snapshot};
use snap::SnapshotName;
use std::collections::{BTreeMap, BTreeSet};
use types::{LogIndex, MemberId, Term, Version};
use vfs::{Cx, Disk};

/// Corrects `cluster`, as the records have it, and returns what must be written. Where nothing says better, they stand.
pub(crate) fn correct(
    cluster: &mut Cluster,
    disk: &dyn Disk,
    paths: &Paths,
    scan: &Scan,
    log: &LogContent,
) -> Vec<Write> {
    let written_by = scan.version(&scan.meta, backend::META_STORAGE_VERSION).and_then(Result::ok);
    // The tool of 3.4 restores the snapshot of any release, and leaves its records as they are.
    let is_restored_by_34 = log.snapshot.term == FIRST_TERM
        && scan.consistent().0 == log.snapshot.index
        && log.snapshot.conf_state.as_ref().is_none_or(|state| state.voters.is_empty());
    let written_by = written_by.filter(|_| !is_restored_by_34);
    if written_by >= Some(Version::new(3, 7, 0)) {
        return Vec::new();
    }
    let consistent = scan.consistent().0;
    let applied = || log.entries.iter().take_while(|entry| entry.index <= consistent);
    let snapshot = snapshot_file(disk, paths, log);
    let roles = roles(log, snapshot.as_ref(), applied());
    let told = if written_by.is_none() { replay(log, snapshot.as_ref(), applied(), cluster) } else { None };
    let members: Vec<Member> = match &told {
        // Who has joined and heard nothing yet knows the others from the records alone.
        Some(told) if told.members().len() == 0 => return Vec::new(),
        Some(told) => told.members().map(|member| with_attributes(member.clone(), cluster)).collect(),
        None => cluster.members().cloned().collect(),
    };
    let members = members.into_iter().map(|member| {
        let is_learner = match roles.get(&member.id) {
            // 3.6 may have lost an addition or a promotion in its snapshots, which has its record all the same.
            Some(is_learner) if told.is_some() || !is_learner => *is_learner,
            _ => member.is_learner,
        };
        Member { is_learner, ..member }
    });
    cluster.replace_members(members, told.iter().flat_map(Cluster::removed))
}

/// A snapshot file leaves out the name of who has not told its URLs.
fn with_attributes(member: Member, records: &Cluster) -> Member {
    match records.member(member.id).filter(|_| member.client_urls.is_empty()) {
        Some(Member { name, client_urls, .. }) => {
            Member { name: name.clone(), client_urls: client_urls.clone(), ..member }
        }
        None => member,
    }
}

/// The members after the `applied` entries, and whether each is a learner; also those whose addition was rejected.
///
/// The database has this as well (`confState`), but there it may be older: `snapshot restore` and 3.4 leave it alone, and etcd
/// goes through all changes since the snapshot again whenever it starts. What counts here although it was rejected is the promotion of a
/// learner that had moved, up to 3.5.30.
fn roles<'a>(
    log: &LogContent,
    snapshot: Option<&Snapshot>,
    applied: impl Iterator<Item = &'a Entry>,
) -> BTreeMap<MemberId, bool> {
    // 3.4 has it in the file alone.
    let starts = [log.snapshot.conf_state.as_ref(), snapshot.map(|file| &file.metadata.conf_state)];
    let start = starts.into_iter().flatten().find(|start| !start.voters.is_empty());
    let start = start.cloned().unwrap_or_default();
    let voters = start.voters.into_iter().map(|id| (MemberId(id), false));
    let mut roles: BTreeMap<_, _> =
        voters.chain(start.learners.into_iter().map(|id| (MemberId(id), true))).collect();
    for entry in applied.filter(|entry| entry.r#type == EntryType::EntryConfChange as i32) {
        let Ok(Payload::ConfChange(change)) = apply::decode_payload(entry) else { continue };
        match Change::from_conf_change(&change) {
            Ok(Change::Add(member)) => drop(roles.entry(member.id).or_insert(member.is_learner)),
            Ok(Change::Promote(id)) => drop(roles.get_mut(&id).map(|is_learner| *is_learner = false)),
            Ok(Change::Remove(id)) => drop(roles.remove(&id)),
            Ok(Change::Update { .. }) | Err(_) => {}
        }
    }
    roles
}

/// The cluster as snapshot file and log have it; none without the file. The `records` only tell which additions were rejected.
fn replay<'a>(
    log: &LogContent,
    snapshot: Option<&Snapshot>,
    applied: impl Iterator<Item = &'a Entry>,
    records: &Cluster,
) -> Option<Cluster> {
    let cluster = if log.snapshot.index == 0 {
        Cluster::default()
    } else {
        V2Membership::parse(snapshot?.data.as_deref()?).ok()?.into()
    };
    let version_max = (types::ETCD_VERSION.level(), "the supported version");
    let mut told = Inspection { cluster, version_max, max_learners: usize::MAX };
    for payload in applied.filter_map(|entry| apply::decode_payload(entry).ok()) {
        let has_left_nothing = |cluster: &Cluster, id| cluster.member(id).or(records.member(id)).is_none();
        if let Payload::ConfChange(change) = &payload
            && has_left_nothing(&told.cluster, MemberId(change.node_id))
        {
            continue;
        }
        // What cannot be served is no obstacle here: it was applied already, and none of it is about members.
        let _ = told.take(&payload);
    }
    Some(told.cluster)
}

/// The file of the snapshot that the WAL begins at. Etcd goes on without one that a crash has spoiled.
fn snapshot_file(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Option<Snapshot> {
    let name = SnapshotName { term: Term(log.snapshot.term), index: LogIndex(log.snapshot.index) };
    snap::load(disk, &paths.snap.join(name.to_string())).ok()
}

/// Writes what [`correct`] has found; returns the members that it is about.
///
/// # Errors
/// Those of the disk.
pub(crate) async fn write(cx: &Cx, db: &mut bolt::Db, corrections: Vec<Write>) -> bolt::Result<Vec<String>> {
    let members: BTreeSet<_> =
        corrections.iter().map(|write| String::from_utf8_lossy(&write.key).into_owned()).collect();
    let mut batch = bolt::Batch::new();
    for Write { bucket, key, value } in corrections {
        match value {
            Some(value) => batch.put(bucket.name().as_bytes(), key.into(), value.into()),
            None => batch.delete(bucket.name().as_bytes(), key.into()),
        }
    }
    db.commit(cx, batch).await?;
    Ok(members.into_iter().collect())
}
