//! A standby proposes the primary's entries to its own Raft log, as fast as it applies them.

use crate::member::replica::Replica;
use crate::standby::Base;
use bytes::Bytes;
use std::collections::VecDeque;

/// Entries that may be proposed and not applied. Logins must still find room in the backlog.
const UNAPPLIED_MAX: u64 = 2048;

#[derive(Debug, Default)]
pub(crate) struct Following {
    queue: VecDeque<Bytes>,
    /// A new base, which replaces the state once the member has ended.
    pub base: Option<Box<Base>>,
}

impl Following {
    /// They take the place of those that still wait: a follower sends more only when in doubt.
    pub fn take_entries(&mut self, entries: Vec<Bytes>) {
        self.queue = entries.into();
    }

    pub fn propose_due(&mut self, replica: &mut Replica) {
        if self.queue.is_empty() {
            return;
        }
        if !replica.apply.applier().is_standby() || replica.is_stopping() || self.base.is_some() {
            return self.queue.clear();
        }
        let unapplied = replica.raft.status().last.0 - replica.applied().0;
        for _ in unapplied..UNAPPLIED_MAX {
            let Some(data) = self.queue.front() else { break };
            // The limit on uncommitted bytes passes with the next fsync.
            if replica.propose_data(data.clone()).is_err() {
                break;
            }
            self.queue.pop_front();
        }
    }

    /// Whether the member must end now for the new base. A promotion that is in the Raft log comes first.
    pub fn ends_for_base(&mut self, replica: &Replica, is_wal_idle: bool) -> bool {
        if !replica.apply.applier().is_standby() || replica.is_stopping() {
            self.base = None;
        }
        self.base.is_some() && is_wal_idle && replica.raft.status().last == replica.applied()
    }
}
