//! Gets the times that surviving members know into the archive.
//!
//! Marks are only in memory, and a member has late ones for what it missed. So it leaves those entries to a peer that saw them in
//! time, and that peer uploads before it may be restarted too. This decides only who uploads and when: no mark changes.

use super::{Archiver, Host};
use crate::archiving::attach::Head;
use membership::Cluster;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;

/// How long a member waits for a peer, in tenths of the maximum lag. The last follower uploads after nine.
const WAIT_TENTHS: u32 = 10;
/// After a restart, members upload this far apart, the leader first. A slower target gets overlapping segments.
const RANK_DELAY: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Survivors {
    /// The members at the last step.
    cluster: Option<Arc<Cluster>>,
    /// When a member last started. It stays until the entries before it are archived.
    restarted_at: Option<Instant>,
    /// When the archived log last grew, or the target last failed.
    waits_from: Instant,
}

impl Survivors {
    /// Peers get their time again, because they are working through a backlog or could not reach the target either.
    pub fn extend_wait(&mut self, now: Instant) {
        self.waits_from = now;
    }
}

impl Archiver {
    /// A member publishes its attributes at each start, which gives the view a new member list. The list's other changes are rare,
    /// and cost one early segment.
    pub(super) fn watch_restarts(&mut self, cluster: Arc<Cluster>, host: &dyn Host) {
        let Survivors { cluster: known, restarted_at, .. } = &mut self.survivors;
        restarted_at.take_if(|at| self.feed.unarchived_since().is_none_or(|since| since > *at));
        if known.replace(cluster.clone()).is_some_and(|known| !Arc::ptr_eq(&known, &cluster)) {
            restarted_at.get_or_insert(host.now());
            self.paused_until = Instant::ZERO;
        }
    }

    /// A restart ends the batch that began at `since`: in a rolling restart, the last member that knows its times may be next.
    pub(super) fn is_due_after_restart(&self, since: Instant, host: &dyn Host) -> bool {
        let turn_delay = self.rank * RANK_DELAY;
        self.survivors.restarted_at.is_some_and(|at| since <= at && host.now() - at >= turn_delay)
    }

    /// Waits for a peer's upload or for the WAL. Right after a restart, a tenth of a long maximum lag would be too much.
    pub(super) fn pause_briefly(&mut self, host: &dyn Host) {
        self.pause(host, 1);
        if let Some(at) = self.survivors.restarted_at {
            let backoff = RANK_DELAY.max((host.now() - at) / 2);
            self.paused_until = self.paused_until.min(host.now() + backoff);
        }
    }

    /// The index at which this member stops uploading for now, because a peer can date the next entry and it cannot.
    ///
    /// That peer does not leave the same entry to anyone, so members never wait for each other.
    pub(super) fn leaves_to_peer_after(&self, head: Head, host: &dyn Host) -> Option<u64> {
        // The entries matter more than their times, and writes are paused while a switchover waits for them.
        let cannot_wait = self.may_be_purged() || self.is_sealed || self.handed_over_at.is_some();
        // The peer may be unable to reach the target.
        let since = self.feed.unarchived_since()?.max(self.survivors.waits_from);
        let has_waited = host.now() - since >= self.tenths(WAIT_TENTHS);
        let late = self.feed.late_runs();
        if late.is_empty() || cannot_wait || has_waited {
            return None;
        }
        let peers = host.peer_progress().into_iter().filter(|peer| peer.follows(head.name));
        let dated = peers.flat_map(|peer| peer.dated.iter());
        let overlaps =
            dated.flat_map(|theirs| late.iter().map(move |own| (own.0.max(theirs.0), own.1.min(theirs.1))));
        overlaps.filter(|(after, last)| after < last).map(|(after, _)| after).min()
    }
}
