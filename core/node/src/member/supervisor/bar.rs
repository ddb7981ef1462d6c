//! The findings that keep a member from voting with its data directory.

use proto::raftpb::{Message, MessageType};
use types::MemberId;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Bar {
    /// The WAL lacks entries which the member had acknowledged, as a leader's heartbeat may have shown.
    LostEntries(Option<LostEntry>),
    /// Its history differs from the quorum's.
    Diverged {
        /// In words.
        finding: String,
        /// The Raft logs differ, and not only the keys. Equal digests would then disprove the finding.
        is_of_log: bool,
    },
}

impl Bar {
    pub const DIVERGED_REMEDY: &str = types::advice!(member_differs);
    pub const SOLE_VOTER_REMEDY: &str = concat!(
        types::advice!(compare),
        ". To keep this directory, stop the members of that cluster and start this one again. To rejoin them without its \
         writes, move it away and start with the same flags. Keep the directories of both sides"
    );

    /// What a broken Raft log means, if `message` has shown it.
    pub fn lost_entries(message: &Message) -> Self {
        let entry = LostEntry { leader: MemberId(message.from), term: message.term, index: message.commit };
        Self::LostEntries((message.r#type() == MessageType::MsgHeartbeat).then_some(entry))
    }
}

/// `leader` had committed entry `index` by `term`, and knew that this member had it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LostEntry {
    pub leader: MemberId,
    pub term: u64,
    pub index: u64,
}
