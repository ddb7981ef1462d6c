//! `--force-new-cluster`: turns a member of a lost cluster into a cluster of one.
//!
//! As in etcd, the membership changes are appended as if they had been committed. Unlike etcd, oxetcd keeps the entries after the WAL's
//! commit index: they may have been committed and acknowledged before this member learned of it.
//!
//! The file `member/forced` shows that the previous start had the flag too. A flag that was left on then removes no member: the
//! others may still be a quorum, and would go on as a second cluster.

use crate::error::{BootError, ForceObstacle};
use crate::recovery::boot::log_content::LogContent;
use crate::recovery::paths::Paths;
use apply::change_of;
use membership::{Change, Cluster, Member};
use prost::Message as _;
use proto::raftpb::{Entry, EntryType, HardState};
use std::path::{Path, PathBuf};
use types::MemberId;
use vfs::{Cx, Disk, OpenMode};

/// The peer URL of a member restored from `etcdutl backup`, as in etcd.
pub(crate) const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// Whether the only member is the placeholder that Go's `etcdutl backup` leaves.
pub(crate) fn is_go_backup(cluster: &Cluster) -> bool {
    cluster.members().flat_map(|member| &member.peer_urls).eq(["http://use-flag--force-new-cluster:2080"])
}

/// Rejects a forcing that would remove members, if the flag may only be left over from the previous start.
pub(crate) fn check_is_deliberate(disk: &dyn Disk, paths: &Paths) -> Result<(), BootError> {
    if !disk.exists(&marker(paths))? {
        return Ok(());
    }
    let reason = format!(
        "its previous start also forced a new cluster, and the cluster now has other members, so --force-new-cluster would \
         split it; remove that flag. If the other members are lost for good, run `rm {}` or start once without the flag, and \
         then start with it again",
        marker(paths).display()
    );
    Err(BootError::NotForced { path: paths.data.clone(), obstacle: ForceObstacle::Repeated, reason })
}

/// Durably notes that this start has the flag. It follows the forced entries, so that a crash before them can be retried.
pub(crate) async fn record_forcing(cx: &Cx, disk: &dyn Disk, paths: &Paths) -> vfs::Result<()> {
    disk.open(&marker(paths), OpenMode::Create { mode: 0o600 })?;
    cx.sync_dir(&paths.member).await
}

/// Lets the next forced start of `data_dir` remove members: the flag was not left on, or the loss of a quorum is proven.
///
/// # Errors
/// The file cannot be removed.
pub fn forget_forcing(disk: &dyn Disk, data_dir: &Path) -> vfs::Result<()> {
    // It needs no fsync: if the file returns, it only makes a forced start ask.
    let path = marker(&Paths::new(data_dir, None));
    if disk.exists(&path)? { disk.remove_file(&path) } else { Ok(()) }
}

fn marker(paths: &Paths) -> PathBuf {
    paths.member.join(vfs::PrivateFile::Forced.name())
}

/// Appends the removal of all other members to `log`, and returns the hard state and entries to write to the WAL.
/// Fails with the reason if the member is not in its own member list.
///
/// `cluster` is that of the backend, which has applied everything up to `consistent`.
pub(crate) fn force_new_cluster(
    paths: &Paths,
    log: &mut LogContent,
    cluster: &Cluster,
    consistent: u64,
    max_learners: usize,
) -> Result<(HardState, Vec<Entry>), BootError> {
    let not_forced = |obstacle, why| BootError::NotForced {
        path: paths.data.clone(),
        obstacle,
        reason: format!("{why}; use --force-new-cluster on another member"),
    };
    let own = log.own();
    let last = log.last_index();
    let mut cluster = cluster.clone();
    let unchanged = cancel_own_removal(log, consistent);
    for change in log.entries.iter().filter(|entry| entry.index > consistent).filter_map(change_of) {
        // What apply will reject must be rejected here: it could keep out a later member at the same URLs.
        let _ = cluster.apply(change, max_learners);
    }
    let others: Vec<MemberId> = cluster.members().map(|member| member.id).filter(|id| *id != own).collect();
    let mut changes = Vec::new();
    if is_go_backup(&cluster) {
        let peer_urls = vec![DEFAULT_PEER_URL.to_owned()];
        changes.push(Change::Add(Member { id: own, peer_urls, ..Member::default() }));
    } else if cluster.is_removed(own) {
        return Err(not_forced(ForceObstacle::Removed, "the member has been removed from its cluster"));
    } else {
        let Some(member) = cluster.member(own) else {
            return Err(not_forced(
                ForceObstacle::NotAdded,
                "the member has not yet replicated its own addition",
            ));
        };
        if member.is_learner {
            changes.push(Change::Promote(own));
        }
    }
    changes.extend(others.into_iter().map(Change::Remove));
    let term = log.hard_state.term;
    let entry = |(index, change): (u64, Change)| Entry {
        r#type: EntryType::EntryConfChange as i32,
        term,
        index,
        data: Some(change.to_conf_change(None).encode_to_vec().into()),
    };
    log.entries.extend((last + 1..).zip(changes).map(entry));
    log.hard_state.commit = log.last_index();
    Ok((log.hard_state, log.entries[unchanged..].to_vec()))
}

/// Empties each removal of this member that is not known to be committed, which etcd would drop. Returns how many entries are unchanged.
///
/// Index and term identify an entry, so the entries from there on get a new term.
fn cancel_own_removal(log: &mut LogContent, consistent: u64) -> usize {
    let (removal, commit) = (Some(Change::Remove(log.own())), log.hard_state.commit.max(consistent));
    let is_removal = |entry: &Entry| entry.index > commit && change_of(entry) == removal;
    let Some(first) = log.entries.iter().position(is_removal) else { return log.entries.len() };
    let term = log.hard_state.term.max(log.last_id().0).saturating_add(1);
    (log.hard_state.term, log.hard_state.vote) = (term, 0);
    for entry in &mut log.entries[first..] {
        if is_removal(entry) {
            *entry = Entry { index: entry.index, ..Entry::default() };
        }
        entry.term = term;
    }
    first
}
