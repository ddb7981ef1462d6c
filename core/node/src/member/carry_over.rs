//! In-memory state that a member keeps across boots within one process (decision 7).

use crate::config::BootConfig;
use crate::member::internal::auto_compaction::AutoCompaction;
use crate::member::internal::internal_proposals::InternalProposals;
use crate::member::replica::Replica;
use crate::member::requests::publisher::Publisher;
use apply::auth::Tokens;
use std::sync::Arc;
use types::{LogIndex, RequestIds};

/// See [`crate::renew`].
#[derive(Debug)]
pub struct CarryOver {
    /// Kept so that no request ID repeats, even if the wall clock was set back.
    ids: RequestIds,
    /// Kept so that frequent snapshot installs cannot postpone auto-compaction forever.
    auto_compaction: Option<AutoCompaction>,
    tokens: Arc<Tokens>,
    /// The auth revision at which the tokens were last valid.
    auth_revision: u64,
    v2: Arc<apply::v2::Shared>,
    /// The applied index of the last published view.
    shown: LogIndex,
    /// The process has not booted the member yet.
    pub(crate) is_first: bool,
}

impl CarryOver {
    pub(crate) fn first(ids: RequestIds, config: &BootConfig) -> Self {
        Self {
            ids,
            auto_compaction: InternalProposals::new(config).auto_compaction,
            tokens: Arc::new(Tokens::new(config.token_ttl)),
            auth_revision: 0,
            v2: Arc::default(),
            shown: LogIndex(0),
            is_first: true,
        }
    }

    /// The v2 store that the next member publishes to.
    pub fn v2_shared(&self) -> &Arc<apply::v2::Shared> {
        &self.v2
    }

    pub(crate) fn take(replica: Replica, internal: InternalProposals, publisher: Publisher) -> Self {
        Self {
            shown: publisher.shown(),
            is_first: false,
            auto_compaction: internal.auto_compaction,
            tokens: replica.apply.tokens().clone(),
            auth_revision: replica.apply.applier().auth().revision(),
            v2: publisher.withheld_v2.unwrap_or_else(|| replica.apply.applier().v2_shared().clone()),
            ids: replica.ids,
        }
    }

    pub(crate) fn restore(
        self,
        replica: &mut Replica,
        internal: &mut InternalProposals,
        publisher: &mut Publisher,
    ) {
        (replica.ids, internal.auto_compaction) = (self.ids, self.auto_compaction);
        publisher.withhold_until(self.shown);
        if replica.applied() < self.shown {
            publisher.withheld_v2 = Some(self.v2);
        } else {
            replica.apply.inherit_v2(self.v2);
        }
        // A snapshot does not show which tokens the skipped changes have ended.
        if replica.apply.applier().auth().revision() != self.auth_revision {
            self.tokens.clear();
        }
        replica.apply.replace_tokens(self.tokens);
    }
}
