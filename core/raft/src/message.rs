//! Kinds of messages and how they are made.

use proto::raftpb::{Message, MessageType};

/// The context of a vote request in a leadership transfer. Voters may grant it despite the leader lease.
pub(crate) const CAMPAIGN_TRANSFER: &[u8] = b"CampaignTransfer";

/// A message to `to`; sender and term are filled in when it is sent.
pub(crate) fn message(kind: MessageType, to: u64) -> Message {
    Message { r#type: kind as i32, to, ..Message::default() }
}

/// Whether only a member itself makes such messages; from others they are rejected.
pub(crate) fn is_local(kind: MessageType) -> bool {
    matches!(
        kind,
        MessageType::MsgHup
            | MessageType::MsgBeat
            | MessageType::MsgUnreachable
            | MessageType::MsgSnapStatus
            | MessageType::MsgCheckQuorum
            | MessageType::MsgStorageAppend
            | MessageType::MsgStorageAppendResp
            | MessageType::MsgStorageApply
            | MessageType::MsgStorageApplyResp
            | MessageType::MsgForgetLeader
    )
}

/// Whether it is a response, which is accepted only from members of the configuration.
pub(crate) fn is_response(kind: MessageType) -> bool {
    matches!(
        kind,
        MessageType::MsgAppResp
            | MessageType::MsgVoteResp
            | MessageType::MsgHeartbeatResp
            | MessageType::MsgReadIndexResp
            | MessageType::MsgPreVoteResp
    )
}

/// Whether it may be sent only once the state that it depends on is durable (contract C3).
pub(crate) fn waits_for_disk(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgAppResp | MessageType::MsgVoteResp | MessageType::MsgPreVoteResp)
}

/// Whether it carries no term, because it is forwarded to the leader and handled there like a local request.
pub(crate) fn has_no_term(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgProp | MessageType::MsgReadIndex)
}

/// Whether only the leader of a term sends it.
pub(crate) fn is_from_leader(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgApp | MessageType::MsgHeartbeat | MessageType::MsgSnap)
}

/// The type of the response to a vote or pre-vote request.
pub(crate) fn response_to(request: MessageType) -> MessageType {
    if request == MessageType::MsgVote { MessageType::MsgVoteResp } else { MessageType::MsgPreVoteResp }
}

pub(crate) fn is_vote_request(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgVote | MessageType::MsgPreVote)
}
