//! What a member keeps by its flags, no less and no more: the history under auto-compaction, WAL segments, `.snap` files, and the
//! entries for slow followers.

use super::SECOND_NS;
use super::sim_node::{SimNode, snap_dir};
use crate::shape::DATA_DIR;
use node::{Event, HistoryKept, Retention};
use std::collections::BTreeMap;
use std::path::Path;
use types::LogIndex;
use vfs::Disk;

/// When each revision was first reached by any member.
#[derive(Default)]
pub struct Revisions(BTreeMap<i64, u64>);

impl Revisions {
    pub fn note(&mut self, revision: i64, now: u64) {
        if self.0.last_key_value().is_none_or(|(newest, _)| *newest < revision) {
            self.0.insert(revision, now);
        }
    }

    /// Whether a compaction at `revision` leaves what `kept` promises.
    fn may_compact(&self, revision: i64, kept: HistoryKept, now: u64) -> bool {
        match kept {
            HistoryKept::Period(period) => {
                self.0.range(revision..).next().is_some_and(|(_, at)| at + period.as_nanos() as u64 <= now)
            }
            HistoryKept::Revisions(count) => self.0.range(revision + count..).next().is_some(),
        }
    }
}

/// What one member has purged and compacted since its boot.
#[derive(Default)]
pub struct Kept {
    /// The first of its local snapshots, and their number.
    snapshots: Option<(LogIndex, usize)>,
    /// Its last snapshot, or what it had applied at its boot; and since when the next is due.
    last_snapshot: Option<(LogIndex, Option<u64>)>,
    /// When that was last checked.
    awaited_at: u64,
    oldest_segment: Option<u64>,
    /// Its commit index when it last had no peer to keep entries for.
    alone_until: LogIndex,
    /// The revision of its last auto-compaction, and whether that is still in flight.
    compaction: (i64, bool),
    /// Since when it has neither paused nor compacted, and its revision then.
    rests: Option<(u64, i64)>,
    leads_since: Option<u64>,
    stepped_at: u64,
}

impl Kept {
    pub fn take(
        &mut self,
        node: &SimNode,
        note: &Event,
        (files, revisions): (Retention, &Revisions),
        now: u64,
    ) -> Result<(), String> {
        if let Event::SnapshotSaved(index) = *note {
            self.last_snapshot = Some((index, None));
        }
        match *note {
            Event::AutoCompactionStarted(revision) => {
                (self.compaction, self.rests) = ((revision, true), None);
                if !node.flags.auto_compaction.is_some_and(|kept| revisions.may_compact(revision, kept, now))
                {
                    return Err(format!(
                        "{} compacts at revision {revision}, which keeps too little",
                        node.name
                    ));
                }
            }
            Event::AutoCompactionEnded { .. } => self.compaction.1 = false,
            // A failing disk may keep a file, and a full or corrupt one may lose a segment.
            Event::SnapshotSaved(_) if node.has_faults || node.is_damaged => self.oldest_segment = None,
            Event::SnapshotSaved(index) => {
                self.check_files(node, index, files).map_err(|what| format!("{} keeps {what}", node.name))?;
            }
            _ => {}
        }
        Ok(())
    }

    fn check_files(&mut self, node: &SimNode, index: LogIndex, files: Retention) -> Result<(), String> {
        let Some(raft) = node.member().map(node::Node::raft) else { return Ok(()) };
        let (first, saved) = self.snapshots.get_or_insert((index, 0));
        *saved += usize::from(*saved == 0 || index > *first);
        // Listing the member's own disk would count as one of its operations.
        let disk = node.disk.kill();
        let list = |dir: &Path| disk.list(dir).unwrap_or_default();
        let snaps = list(&snap_dir()).iter().filter(|name| name.ends_with(".snap")).count();
        if snaps < files.snapshots.min(*saved).min(2) || files.snapshots > 0 && snaps > files.snapshots + 1 {
            return Err(format!("{snaps} .snap files with {files:?}"));
        }
        let names = list(&Path::new(DATA_DIR).join("member/wal"));
        let segments: Vec<_> = names.iter().filter_map(|name| wal::SegmentName::parse(name)).collect();
        let oldest = segments.first().map(|segment| segment.sequence);
        let has_purged =
            std::mem::replace(&mut self.oldest_segment, oldest).is_some_and(|it| Some(it) < oldest);
        // The oldest segment is needed while the Raft log reaches back before the second.
        let is_needed = |second: &wal::SegmentName| {
            second.first_index > index
                || raft.term_of(LogIndex(second.first_index.0.saturating_sub(1))).is_some()
        };
        let is_surplus = files.wals > 0 && segments.len() > files.wals && !is_needed(&segments[1]);
        if is_surplus || has_purged && (files.wals == 0 || segments.len() < files.wals) {
            return Err(format!("the segments {names:?} at snapshot {index} with {files:?}"));
        }
        // It may keep fewer if the segments are limited, or if its peers must copy its state (contract C23).
        let start = LogIndex(index.0.saturating_sub(node.catch_up_entries));
        let is_copied = node.member().is_some_and(|member| member.applier().last_unmarked() > Some(start));
        // A snapshot from the leader may have replaced the Raft log meanwhile.
        let is_expected = start >= self.alone_until.max(*first) && raft.term_of(index).is_some();
        if files.wals == 0 && !is_copied && is_expected && raft.term_of(start).is_none() {
            return Err(format!("fewer than {} entries before snapshot {index}", node.catch_up_entries));
        }
        Ok(())
    }

    /// A member takes a snapshot after `--snapshot-count` entries. That is `None` while faults may delay it.
    pub fn await_snapshot(&mut self, node: &SimNode, count: Option<u64>, now: u64) -> Result<(), String> {
        let Some(applied) = node.member().map(|member| member.applier().applied().0) else { return Ok(()) };
        let (last, due_since) = self.last_snapshot.get_or_insert((applied, None));
        let was_paused = std::mem::replace(&mut self.awaited_at, now) + SECOND_NS < now;
        let is_due = node.serves()
            && !was_paused
            && count.is_some_and(|count| applied.0 > last.0 + count + node.extra_snapshot_count);
        *due_since = is_due.then(|| due_since.unwrap_or(now).max(node.paused_until));
        if due_since.is_some_and(|since| since + 3 * SECOND_NS < now) {
            return Err(format!(
                "{} has applied entry {applied}, and takes no snapshot after {last}",
                node.name
            ));
        }
        Ok(())
    }

    /// Call it after each step of the member, before [`Kept::take`].
    pub fn note_peers(&mut self, raft: &raft::Raft) {
        if raft.progress().len() <= 1 {
            self.alone_until = raft.status().commit;
        }
    }

    /// A leader compacts once per period, if there is anything new. Call it after each step of the member.
    pub fn look(&mut self, node: &SimNode, now: u64) -> Result<(), String> {
        let (Some(HistoryKept::Period(period)), Some(member)) = (node.flags.auto_compaction, node.member())
        else {
            return Ok(());
        };
        // It wakes ten times per period.
        let period_ns = period.as_nanos() as u64;
        let was_paused = std::mem::replace(&mut self.stepped_at, now) + period_ns / 8 < now;
        if was_paused || self.compaction.1 || node.is_stopping || !node.serves() {
            self.rests = None;
        }
        let (status, applier) = (member.status(), member.applier());
        let leads = status.role == raft::Role::Leader && applier.applied().0 >= status.own_term_start;
        self.leads_since = leads.then(|| self.leads_since.unwrap_or(now));
        let (since, revision) = *self.rests.get_or_insert((now, applier.revision()));
        let is_late =
            since + period_ns * 3 / 2 < now && self.leads_since.is_some_and(|at| at + SECOND_NS < now);
        if is_late && revision > self.compaction.0 {
            return Err(format!(
                "{} leads, and has not compacted for {} ms",
                node.name,
                (now - since) / 1_000_000
            ));
        }
        Ok(())
    }
}
