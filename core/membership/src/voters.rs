//! The [`Voters`] of a cluster and of a member list.

use proto::etcdserverpb as pb;
use types::{MemberId, Voters};

use crate::Cluster;

impl Cluster {
    /// The voters, for questions about a quorum. None abstains: replicated state does not say who recovers a lost log.
    pub fn voter_set(&self) -> Voters {
        self.voters().map(|voter| voter.id).collect()
    }
}

/// The voters in the response to `MemberList`. None abstains.
pub fn voters_of<'a>(members: impl IntoIterator<Item = &'a pb::Member>) -> Voters {
    members.into_iter().filter(|member| !member.is_learner).map(|voter| MemberId(voter.id)).collect()
}
