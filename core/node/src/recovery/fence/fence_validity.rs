//! A fence applies to one WAL and one member list. It is void once either has been replaced.
//!
//! Go etcd and `etcdutl` ignore the file, so it outlives what an operator does with them.

use crate::member::supervisor::Bar;
use crate::recovery::boot::log_content::LogContent;
use crate::recovery::repair::members_of;
use crate::recovery::wal_loss::lost_wal::{Fence, Finding};

/// Whether the fence no longer applies to `log`. If that still differs from the peers' history, the next comparison detects it.
pub(crate) fn is_void(fence: &Fence, finding: &Finding, log: &LogContent) -> bool {
    // A fence without a member ID guards files that are being moved or rewritten.
    let Some(own) = fence.own else { return false };
    let is_of_other_member = own != log.own();
    // Only a leader's entries or a forced new cluster make a WAL grow, and oxetcd takes neither while it is fenced.
    let has_moved_on = finding.wal_end.is_some_and(|end| log.last_id() > end);
    // The next two also hold for the fences of releases that did not record the end of the WAL.
    let has_lost_entry = matches!(&finding.bar, Some(Bar::LostEntries(Some(lost))) if lost.index > 0
        && finding.wal_end.is_none() && log.last_index() >= lost.index);
    let has_dropped_peers = fence.members.len() > 1 && members_of(log).into_iter().eq([own.0]);
    is_of_other_member || has_moved_on || has_lost_entry || has_dropped_peers
}
