//! What a member has that is not in its directory, for the one that takes its place in the same process (decision 7).

use crate::auto_compaction::AutoCompaction;
use crate::internal_proposals::InternalProposals;
use crate::replica::Replica;
use auth::Tokens;
use std::sync::Arc;
use types::RequestIds;

/// See [`crate::boot::renew`].
#[derive(Debug)]
pub struct CarryOver {
    /// None of those that were drawn may come again, also when the wall clock was set back.
    ids: RequestIds,
    /// Else a period would never end where snapshots come more often.
    auto_compaction: Option<AutoCompaction>,
    tokens: Arc<Tokens>,
    /// That of the users for whom the tokens stand.
    auth_revision: u64,
    v2: Arc<apply::v2::Shared>,
}

impl CarryOver {
    pub(crate) fn take(replica: Replica, internal: InternalProposals) -> Self {
        Self {
            auto_compaction: internal.auto_compaction,
            tokens: replica.apply.tokens().clone(),
            auth_revision: replica.apply.applier().auth().revision(),
            v2: replica.apply.applier().v2_shared().clone(),
            ids: replica.ids,
        }
    }

    /// Tokens stay valid unless the snapshot has changed the auth store.
    pub(crate) fn restore(self, replica: &mut Replica, internal: &mut InternalProposals) {
        (replica.ids, internal.auto_compaction) = (self.ids, self.auto_compaction);
        replica.apply.inherit_v2(self.v2);
        if self.auth_revision == replica.apply.applier().auth().revision() {
            replica.apply.replace_tokens(self.tokens);
        }
    }
}
