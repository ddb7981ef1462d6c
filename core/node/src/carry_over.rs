//! What a member has that is not in its directory, for the one that takes its place in the same process (decision 7).

use crate::auto_compaction::AutoCompaction;
use crate::member::Member;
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
}

impl Member {
    /// Alias of [`Self::into_carry_over`].
    pub fn into_heritage(self) -> CarryOver {
        self.into_carry_over()
    }

    /// Ends the member, whose files are closed then.
    pub fn into_carry_over(mut self) -> CarryOver {
        CarryOver {
            auto_compaction: self.internal.auto_compaction.take(),
            tokens: self.tokens().clone(),
            auth_revision: self.apply.applier().auth().revision(),
            ids: self.ids,
        }
    }

    /// Takes over from the one before. Tokens count as long as nobody has changed users since.
    pub(crate) fn inherit(&mut self, carry_over: CarryOver) {
        let CarryOver { ids, auto_compaction, tokens, auth_revision } = carry_over;
        (self.ids, self.internal.auto_compaction) = (ids, auto_compaction);
        if auth_revision == self.apply.applier().auth().revision() {
            self.apply.replace_tokens(tokens);
        }
    }
}
