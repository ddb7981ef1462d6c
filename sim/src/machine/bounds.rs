//! Every queue of a member and of its writer is bounded, however slow its disk is (contract C7).

use super::Machine;
use node::Queues;

/// What Raft hands to apply at a time.
const COMMITTED_BYTES_MAX: u64 = 1 << 20;
/// The most that one simulated entry writes: the ballast of `--cluster`.
const ENTRY_BYTES_MAX: u64 = 9 << 17;
/// One each for the buffer's age, its size, a compaction, a snapshot, and apply's wait for maintenance; and as many again that
/// have been followed by their successors.
const COMMITS_MAX: usize = 10;
/// A batch, a read, a snapshot, the end, and the corrupt segments that are left.
const WAL_TASKS_MAX: usize = 8;
const PARKED_BYTES_MAX: usize = 64 << 20;

impl Machine {
    pub(super) fn assert_bounded_queues(&self) {
        let member = self.member();
        let queues = member.queues();
        let Queues { committed_bytes, buffered_bytes, commits, waiting_requests, wal_tasks, .. } = queues;
        // The search for a release marker reads ahead.
        assert!(
            committed_bytes <= COMMITTED_BYTES_MAX || member.applier().awaits_marker().is_some(),
            "{queues:?}"
        );
        assert!(buffered_bytes <= queues.buffered_bytes_max + ENTRY_BYTES_MAX, "{queues:?}");
        // Each waiting request has a client, and clients are limited by the memory budget. A member that stops takes no proposals.
        assert!(commits <= COMMITS_MAX + waiting_requests || self.is_stopping, "{queues:?}");
        assert!(wal_tasks <= WAL_TASKS_MAX && queues.parked_bytes <= PARKED_BYTES_MAX, "{queues:?}");
        // A compaction and a defragmentation.
        let (writer_commits, chores) = self.writer.queued();
        assert!(writer_commits <= commits && queues.maintenance_tasks + chores <= 2, "{chores}, {queues:?}");
    }
}
