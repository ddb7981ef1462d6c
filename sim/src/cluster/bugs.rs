//! Bugs that the loop puts in, and that the checks must find.

use crate::machine::Planted;

/// A bug of a cluster, from etcd's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Votes and acknowledgements leave before they are durable (etcd issue 14370).
    ReplyBeforeSync,
    /// The consistent index is committed apart from the data (etcd 3.5.0 to 3.5.2, issue 13766).
    IndexApartFromData,
    /// Reads look at the state at hand, of leaders too, without asking anybody (found by Jepsen in 2014).
    LocalReads,
    /// A put that was not answered in time is sent again (issues 14890 and 18424).
    ResentProposal,
    /// A snapshot carries a database that is older than it claims (as in issue 13933).
    OldImage,
    /// One member carries out another request than the rest (issues 11651, 14571 and 18667).
    MemberDiffers,
    /// Votes are granted to whoever asks.
    UncheckedVote,
    /// A leader that was held up revokes leases that have run out by its clock, though another one leads and renews them
    /// (issue 15247).
    LateLeaderRevokes,
    /// A renewal succeeds while the lease is being revoked (fixed in etcd 3.6.5).
    DeadRenewal,
    /// The answer to an earlier round of reads counts for those that began later (issue 20418).
    EarlierAnswer,
    /// Two snapshots that are received one after the other go into one file (issue 18055).
    SnapshotsMixed,
    /// Watchers at a member that receives a snapshot are told the last events again (issue 15271).
    SnapshotReplaysEvents,
    /// One member goes on to take a promoted member for a learner (issue 19557).
    PromotionForgotten,
    /// One member goes on to count a removed member (issue 20967).
    RemovalForgotten,
    /// A proposal that has arrived comes back as one that has not, and is made again (as issue 18424, between members).
    ReturnedAndDelivered,
}

impl Bug {
    /// All of them.
    pub const ALL: [Self; 15] = [
        Self::ReplyBeforeSync,
        Self::IndexApartFromData,
        Self::LocalReads,
        Self::ResentProposal,
        Self::OldImage,
        Self::MemberDiffers,
        Self::UncheckedVote,
        Self::LateLeaderRevokes,
        Self::DeadRenewal,
        Self::EarlierAnswer,
        Self::SnapshotsMixed,
        Self::SnapshotReplaysEvents,
        Self::PromotionForgotten,
        Self::RemovalForgotten,
        Self::ReturnedAndDelivered,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::ReplyBeforeSync => Planted::ReplyBeforeSync.name(),
            Self::IndexApartFromData => Planted::IndexApartFromData.name(),
            Self::LocalReads => "local-reads",
            Self::ResentProposal => "resent-proposal",
            Self::OldImage => "old-image",
            Self::MemberDiffers => "member-differs",
            Self::UncheckedVote => "unchecked-vote",
            Self::LateLeaderRevokes => "late-leader-revokes",
            Self::DeadRenewal => "dead-renewal",
            Self::EarlierAnswer => "earlier-answer",
            Self::SnapshotsMixed => "snapshots-mixed",
            Self::SnapshotReplaysEvents => "snapshot-replays-events",
            Self::PromotionForgotten => "promotion-forgotten",
            Self::RemovalForgotten => "removal-forgotten",
            Self::ReturnedAndDelivered => "returned-and-delivered",
        }
    }

    /// The first seed to try.
    #[deprecated(since = "0.4.0", note = "every bug is found from seed 1 on")]
    pub fn seed(self) -> u64 {
        1
    }
}
