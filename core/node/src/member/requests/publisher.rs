//! When readers get a new view (contract C5).

use crate::io::{Output, View};
use crate::member::replica::Replica;
use raft::Status;
use std::sync::Arc;
use types::{LogIndex, MemberId, Term};

/// Invariant: neither the applied index nor the term of the published views decreases.
#[derive(Debug, Default)]
pub(crate) struct Publisher {
    last: (LogIndex, Term, Option<MemberId>),
    /// The last view shows the present backend file and ledger.
    has_current_file: bool,
    /// The last view serves linearizable reads by itself.
    serves_alone: bool,
    /// The commit index when this member was first seen without peers. A former peer may have shown entries up to there.
    alone_since: Option<LogIndex>,
    /// The applied index that readers saw before this boot. A repaired backend can be older, and is not published until it catches up.
    floor: LogIndex,
    /// The v2 store that they see until then: an older one would bring back old passwords and repeat events.
    pub withheld_v2: Option<Arc<apply::v2::Shared>>,
}

impl Publisher {
    pub fn withhold_until(&mut self, applied: LogIndex) {
        self.floor = applied;
    }

    /// The highest applied index that readers have seen.
    pub fn shown(&self) -> LogIndex {
        self.floor.max(self.last.0)
    }

    /// A sole voter has learned of a larger cluster. Readers keep its last view while it recovers, so that one must not stand for
    /// the newest state.
    pub fn fenced(&mut self, replica: &mut Replica) {
        if std::mem::take(&mut self.serves_alone) {
            self.has_current_file = false;
            self.publish_if_changed(replica, &replica.raft.status());
        }
    }

    pub fn backend_changed(&mut self) {
        self.has_current_file = false;
    }

    pub fn publish_if_changed(&mut self, replica: &mut Replica, status: &Status) {
        let next = (replica.applied(), status.term, status.leader);
        if self.has_current_file && self.last == next || next.0 < self.floor {
            return;
        }
        assert!(next.0 >= self.last.0 && next.1 >= self.last.1, "readers never go back in time");
        (self.last, self.has_current_file) = (next, true);
        if let Some(shared) = self.withheld_v2.take() {
            replica.apply.inherit_v2(shared);
        }
        self.serves_alone = self.is_newest_view(replica, status) && !replica.is_over();
        let view = View {
            is_learner: replica.cluster().member(replica.own).is_some_and(|own| own.is_learner),
            state: replica.apply.publish(),
            term: status.term,
            leader: status.leader,
            commit: status.commit,
            serves_linearizable: self.serves_alone,
            compaction_hashes: replica.apply.compaction_hashes().clone(),
        };
        replica.outbox.push(Output::Publish(Box::new(view)));
    }

    /// Whether no client can have seen a later entry than this member has applied. A learner may apply an entry before the voter does.
    fn is_newest_view(&mut self, replica: &Replica, status: &Status) -> bool {
        self.alone_since = replica.is_alone().then(|| self.alone_since.unwrap_or(status.commit));
        replica.is_established_leader(status) && self.alone_since.is_some_and(|it| it <= replica.applied())
    }
}
