//! The WAL as boot reads it, before anything is opened for writing.

use super::{BootInfo, reopen};
use crate::error::BootError;
use crate::recovery::paths::Paths;
use apply::Payload;
use proto::raftpb::{Entry, HardState};
use proto::walpb;
use types::{ClusterId, LogIndex, MemberId, Term, Version};
use vfs::Disk;
use wal::Replay;

/// The WAL as read before it was opened for writing.
pub(crate) struct LogContent {
    pub metadata: walpb::Metadata,
    /// The snapshot record at which the WAL is opened; all zero without a snapshot.
    pub snapshot: walpb::Snapshot,
    pub hard_state: HardState,
    /// The consecutive entries that follow the snapshot.
    pub entries: Vec<Entry>,
    /// See [`Replay::last_covered`].
    pub last_covered: Option<Entry>,
    /// The last v2 request in `entries`.
    pub(super) last_v2: Option<LogIndex>,
    /// The last applied entry that set a cluster version above the current one, as before a downgrade.
    pub(super) last_above: Option<LogIndex>,
    /// This boot has installed the database of the snapshot.
    pub(super) is_backend_received: bool,
    pub(super) repaired: Option<String>,
    /// The WAL as it was found; boot may change the fields above.
    pub(super) reading: reopen::Reading,
}

impl LogContent {
    pub fn own(&self) -> MemberId {
        MemberId(self.metadata.node_id)
    }

    pub fn last_index(&self) -> u64 {
        self.entries.last().map_or(self.snapshot.index, |entry| entry.index)
    }

    /// The term and index of the last entry, in the order in which Raft compares logs.
    pub fn last_id(&self) -> (u64, u64) {
        self.entries
            .last()
            .map_or((self.snapshot.term, self.snapshot.index), |entry| (entry.term, entry.index))
    }

    /// What the WAL alone says about the member.
    pub fn info(&self) -> BootInfo {
        BootInfo {
            member: self.own(),
            cluster: ClusterId(self.metadata.cluster_id),
            is_restart: true,
            revision: 0,
            consistent_index: LogIndex(0),
            commit: LogIndex(self.hard_state.commit),
            cluster_version: None,
            repaired: None,
            corrected_members: Vec::new(),
            is_backend_foreign: false,
        }
    }

    pub fn entry(&self, index: u64) -> Option<&Entry> {
        self.entries.get(usize::try_from(index.checked_sub(self.snapshot.index + 1)?).ok()?)
    }

    /// The term of entry `index`, if it is known.
    pub fn term(&self, index: LogIndex) -> Option<Term> {
        if index.0 == self.snapshot.index {
            return Some(Term(self.snapshot.term));
        }
        self.entry(index.0).map(|entry| Term(entry.term))
    }
}

pub(crate) fn read_log(disk: &dyn Disk, paths: &Paths) -> Result<LogContent, BootError> {
    read_log_on(vfs::Workers::default(), disk, paths)
}

pub(super) fn read_log_on(
    workers: vfs::Workers,
    disk: &dyn Disk,
    paths: &Paths,
) -> Result<LogContent, BootError> {
    read_log_at(disk, paths, wal::newest_snapshot(workers, disk, &paths.wal)?)
}

pub(crate) fn read_log_at(
    disk: &dyn Disk,
    paths: &Paths,
    snapshot: walpb::Snapshot,
) -> Result<LogContent, BootError> {
    let replay = wal::read_only(disk, &paths.wal, &snapshot)?;
    let reading = reopen::Reading::of(&snapshot, &replay);
    let Replay { node, mut hard_state, entries, last_covered, .. } = replay;
    // A sole voter of etcd up to 3.5 writes the first entry of its term before the state with that term, and may die
    // between the two. No peer was told of a vote that is not in the WAL.
    let last_term = entries.last().map_or(0, |entry| entry.term);
    if last_term > hard_state.term {
        hard_state = HardState { term: last_term, vote: 0, ..hard_state };
    }
    Ok(LogContent {
        metadata: node,
        snapshot,
        hard_state,
        entries,
        last_covered,
        last_v2: None,
        last_above: None,
        is_backend_received: false,
        repaired: None,
        reading,
    })
}

/// Finds the entries that releases of the cluster's `version` may not read; see [`Applier::last_unreadable`].
pub(super) fn find_unreadable(log: &mut LogContent, applied: LogIndex, version: Option<Version>) {
    let is_above = |set: &str| set.parse::<Version>().is_ok_and(|set| Some(set) > version);
    for entry in &log.entries {
        match apply::decode_payload(entry) {
            Ok(Payload::V2(_)) => log.last_v2 = Some(LogIndex(entry.index)),
            Ok(Payload::Request(request))
                if entry.index <= applied.0
                    && request.cluster_version_set.as_ref().is_some_and(|set| is_above(&set.ver)) =>
            {
                log.last_above = Some(LogIndex(entry.index));
            }
            _ => {}
        }
    }
}
