//! The messages that only oxetcd members exchange (`docs/internals/formats/peer-protocol.md`).
//!
//! All but the challenge travel in a `MsgSnapStatus`, a local type that Go etcd drops when it comes from the network. Older
//! releases of oxetcd drop those that they do not know in the same way.

use crate::member::integrity::history::report::Report;
use bytes::Bytes;
use prost::Message as _;
use proto::raftpb::{Entry, Message, MessageType};
use types::{LogIndex, MemberId, Term};

const HISTORY: &[u8] = b"oxetcd-history-1";
const PRIORITY: &[u8] = b"oxetcd-priority-1";
const STATUS: &[u8] = b"oxetcd-status-1";
const RESET_PROGRESS: &[u8] = b"oxetcd-reset-1";
const REPAIR: &[u8] = b"oxetcd-repair";
const CHALLENGE: &[u8] = b"oxetcd-challenge";
/// Longer payloads are dropped without being decoded.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PeerMessage {
    History(Report),
    /// The sender's `--leader-priority`, and whether it could lead now.
    Priority {
        priority: i64,
        is_fit: bool,
    },
    Status(PeerStatus),
    /// To a leader: the sender has lost its Raft log, and is sure to have only the entries up to this one.
    ResetProgress(LogIndex),
    /// The sender needs a snapshot at the entry `oldest` or a later one.
    RepairRequest {
        oldest: (LogIndex, Term),
        history: Option<Report>,
    },
    /// A `MsgReadIndex` with this ID, which a leader confirms without counting the sender.
    Challenge(u64),
}

/// What a member tells each peer once per election timeout.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PeerStatus {
    /// The members that it is connected to.
    #[prost(fixed64, repeated, tag = 1)]
    pub connected: Vec<u64>,
    /// It has lost its Raft log, and does not vote yet.
    #[prost(bool, tag = 2)]
    pub is_recovering: bool,
    /// Then, the voters that it was told of after the loss.
    #[prost(fixed64, repeated, tag = 3)]
    pub voters: Vec<u64>,
}

impl PeerMessage {
    /// `None` for a message of Raft itself, and for one that is malformed or of a later release.
    pub fn decode(message: &Message) -> Option<Self> {
        match message.r#type() {
            MessageType::MsgSnapStatus => Self::decode_context(message),
            MessageType::MsgReadIndex => challenge_id(message).map(Self::Challenge),
            _ => None,
        }
    }

    fn decode_context(message: &Message) -> Option<Self> {
        let context = message.context.as_deref().filter(|context| context.len() <= PAYLOAD_BYTES_MAX)?;
        if let Some(payload) = context.strip_prefix(HISTORY) {
            Report::decode(payload).ok().map(Self::History)
        } else if let Some(payload) = context.strip_prefix(PRIORITY) {
            let (priority, rest) = payload.split_first_chunk()?;
            Some(Self::Priority { priority: i64::from_be_bytes(*priority), is_fit: *rest.first()? == 1 })
        } else if let Some(payload) = context.strip_prefix(STATUS) {
            PeerStatus::decode(payload).ok().map(Self::Status)
        } else if context == RESET_PROGRESS {
            Some(Self::ResetProgress(LogIndex(message.index)))
        } else if context == REPAIR {
            let payload = first_data(message).filter(|payload| payload.len() <= PAYLOAD_BYTES_MAX);
            let history = payload.and_then(|it| Report::decode(it).ok()).filter(|it| it.asks_for.is_none());
            Some(Self::RepairRequest { oldest: (LogIndex(message.index), Term(message.log_term)), history })
        } else {
            None
        }
    }

    pub fn encode(&self, from: MemberId, to: MemberId) -> Message {
        let carrier = |parts: &[&[u8]]| Message {
            r#type: MessageType::MsgSnapStatus as i32,
            from: from.0,
            to: to.0,
            context: Some(parts.concat().into()),
            ..Message::default()
        };
        let entry = |data: Vec<u8>| Entry { data: Some(Bytes::from(data)), ..Entry::default() };
        match self {
            Self::History(report) => carrier(&[HISTORY, &report.encode_to_vec()]),
            Self::Priority { priority, is_fit } => {
                carrier(&[PRIORITY, &priority.to_be_bytes(), &[u8::from(*is_fit)]])
            }
            Self::Status(status) => carrier(&[STATUS, &status.encode_to_vec()]),
            Self::ResetProgress(last) => Message { index: last.0, ..carrier(&[RESET_PROGRESS]) },
            Self::RepairRequest { oldest: (index, term), history } => Message {
                index: index.0,
                log_term: term.0,
                entries: history.iter().map(|report| entry(report.encode_to_vec())).collect(),
                ..carrier(&[REPAIR])
            },
            Self::Challenge(id) => Message {
                r#type: MessageType::MsgReadIndex as i32,
                entries: vec![entry([CHALLENGE, &id.to_be_bytes()].concat())],
                context: None,
                ..carrier(&[])
            },
        }
    }
}

/// The ID in a challenge, or in the `MsgReadIndexResp` that responds to one.
pub(crate) fn challenge_id(message: &Message) -> Option<u64> {
    Some(u64::from_be_bytes(first_data(message)?.strip_prefix(CHALLENGE)?.try_into().ok()?))
}

fn first_data(message: &Message) -> Option<&[u8]> {
    message.entries.first()?.data.as_deref()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each message with its context and the data of its entry. Release 0.3.0 sends and reads the first four so.
    fn samples() -> [(PeerMessage, &'static [u8], &'static [u8]); 6] {
        let report = Report { last_index: 9, ..Report::default() };
        let oldest = (LogIndex(5), Term(2));
        [
            (PeerMessage::History(report.clone()), b"oxetcd-history-1\x12\x00\x38\x09", b""),
            (
                PeerMessage::Priority { priority: 3, is_fit: true },
                b"oxetcd-priority-1\0\0\0\0\0\0\0\x03\x01",
                b"",
            ),
            (
                PeerMessage::RepairRequest { oldest, history: Some(report) },
                b"oxetcd-repair",
                b"\x12\x00\x38\x09",
            ),
            (PeerMessage::Challenge(7), b"", b"oxetcd-challenge\0\0\0\0\0\0\0\x07"),
            (
                PeerMessage::Status(PeerStatus {
                    connected: vec![4],
                    is_recovering: true,
                    voters: Vec::new(),
                }),
                b"oxetcd-status-1\x0a\x08\x04\0\0\0\0\0\0\0\x10\x01",
                b"",
            ),
            (PeerMessage::ResetProgress(LogIndex(8)), b"oxetcd-reset-1", b""),
        ]
    }

    #[test]
    fn each_message_keeps_its_bytes_and_decodes_to_itself() {
        for (sample, context, data) in samples() {
            let message = sample.encode(MemberId(1), MemberId(2));
            assert_eq!(message.context.as_deref().unwrap_or_default(), context);
            assert_eq!(first_data(&message).unwrap_or_default(), data);
            assert_eq!(PeerMessage::decode(&message), Some(sample));
        }
    }

    #[test]
    fn a_cut_oversized_or_unknown_context_is_not_taken_for_the_message() {
        for (sample, context, _) in samples().into_iter().filter(|(_, context, _)| !context.is_empty()) {
            let decode = |context: Vec<u8>| {
                let message = sample.encode(MemberId(1), MemberId(2));
                PeerMessage::decode(&Message { context: Some(context.into()), ..message })
            };
            (0..context.len())
                .for_each(|len| assert_ne!(decode(context[..len].to_vec()), Some(sample.clone())));
            assert_eq!(decode([context, &vec![0; PAYLOAD_BYTES_MAX]].concat()), None);
            assert_eq!(decode([b"later-", context].concat()), None);
        }
    }
}
