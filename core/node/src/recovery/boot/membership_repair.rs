//! Corrects the member records that older releases of Go etcd leave wrong in the backend.
//!
//! Go etcd up to 3.6 does not boot from these records, so it does not notice:
//! * It takes voters and learners from the snapshot and the later configuration changes. Up to 3.5.19 a promoted member stays recorded as a
//!   learner, also in a database that is sent to a newer release.
//! * Up to 3.5 it takes everything else from the `.snap` file and the WAL. Up to 3.5.19 it never updates a record, which therefore lacks
//!   client URLs. Up to 3.5.25 a removed member may keep its record, and `snapshot restore` of 3.4 keeps those of the old cluster.
//!
//! A member that trusted such records could elect itself without a quorum. From 3.7 on, Raft starts from the records and they are correct.

use crate::member::internal::alarms::FIRST_TERM;
use crate::recovery::boot::log_content::LogContent;
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::Paths;
use apply::{Inspection, Payload};
use membership::{Change, Cluster, Member, V2Membership, Write};
use proto::raftpb::{Entry, EntryType, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use types::{LogIndex, MemberId, Term, Version};
use vfs::{Cx, Disk};
use wal::snap::SnapshotName;

/// Corrects `cluster`, which was loaded from the backend, and returns the writes that persist the corrections. A record stays unless the
/// `.snap` file or the WAL contradicts it.
pub(crate) fn correct(
    cluster: &mut Cluster,
    disk: &dyn Disk,
    paths: &Paths,
    scan: &Scan,
    log: &LogContent,
) -> Vec<Write> {
    let written_by = scan.version(&scan.meta, backend::META_STORAGE_VERSION).and_then(Result::ok);
    // `etcdctl` 3.4 restores a snapshot of any release, and leaves its records unchanged.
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
    let told =
        if written_by.is_none() { replay(log, snapshot.as_ref(), applied(), Some(cluster)) } else { None };
    let members: Vec<Member> = match &told {
        // A member that has joined but received no entries knows its peers only from the records.
        Some(told) if told.members().len() == 0 => return Vec::new(),
        Some(told) => told.members().map(|member| with_attributes(member.clone(), cluster)).collect(),
        None => cluster.members().cloned().collect(),
    };
    let members = members.into_iter().map(|member| {
        let is_learner = match roles.get(&member.id) {
            // The snapshots of 3.6 may lack an addition or a promotion that the backend has recorded.
            Some(is_learner) if told.is_some() || !is_learner => *is_learner,
            _ => member.is_learner,
        };
        Member { is_learner, ..member }
    });
    cluster.replace_members(members, told.iter().flat_map(Cluster::removed))
}

/// Fills in name and client URLs from `records`. A `.snap` file omits the name of a member that has not published its URLs.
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
/// The backend's `confState` may be stale: `snapshot restore` and etcd 3.4 do not update it, and etcd replays all changes since the
/// snapshot at each start. One rejected change takes effect here: up to 3.5.30, the promotion of a learner whose URLs had changed.
fn roles<'a>(
    log: &LogContent,
    snapshot: Option<&Snapshot>,
    applied: impl Iterator<Item = &'a Entry>,
) -> BTreeMap<MemberId, bool> {
    // etcd 3.4 stores the configuration only in the `.snap` file.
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

/// Rebuilds the cluster from the `.snap` file and the WAL; `None` if that file is unusable. `records` only shows which additions were
/// rejected.
fn replay<'a>(
    log: &LogContent,
    snapshot: Option<&Snapshot>,
    applied: impl Iterator<Item = &'a Entry>,
    records: Option<&Cluster>,
) -> Option<Cluster> {
    let cluster = if log.snapshot.index == 0 {
        Cluster::default()
    } else {
        V2Membership::parse(snapshot?.data.as_deref()?).ok()?.into()
    };
    let version_max = (types::ETCD_VERSION.level(), "the supported version");
    let mut told = Inspection { cluster, version_max, max_learners: usize::MAX };
    for payload in applied.filter_map(|entry| apply::decode_payload(entry).ok()) {
        let has_left_nothing =
            |cluster: &Cluster, id| records.is_some_and(|it| cluster.member(id).or(it.member(id)).is_none());
        if let Payload::ConfChange(change) = &payload
            && has_left_nothing(&told.cluster, MemberId(change.node_id))
        {
            continue;
        }
        // An unsupported entry does not matter here: it was applied already, and does not change the membership.
        let _ = told.take(&payload);
    }
    Some(told.cluster)
}

/// The members at the end of the WAL, for a directory whose backend cannot tell.
pub(crate) fn members_in_wal(disk: &dyn Disk, paths: &Paths) -> Option<Vec<Member>> {
    let log = crate::recovery::boot::log_content::read_log(disk, paths).ok()?;
    let cluster = replay(&log, snapshot_file(disk, paths, &log).as_ref(), log.entries.iter(), None)?;
    Some(cluster.members().cloned().collect())
}

/// Loads the `.snap` file of the snapshot at which the WAL was opened. As in etcd, a missing or corrupt file is tolerated.
fn snapshot_file(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Option<Snapshot> {
    let name = SnapshotName { term: Term(log.snapshot.term), index: LogIndex(log.snapshot.index) };
    wal::snap::load(disk, &paths.snap.join(name.to_string())).ok()
}

/// Commits the corrections from [`correct`], and returns the IDs of the affected members.
///
/// # Errors
/// The backend commit failed.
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
