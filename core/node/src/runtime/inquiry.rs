//! Messages that Raft must not see until their sender has shown its member list.

use super::{Action, Runtime};
use crate::member::io::Input;
use membership::Member;
use proto::raftpb::Message;
use std::collections::btree_map::Entry;
use types::MemberId;

/// An [`Action::AskPeers`] in flight.
pub(super) struct Inquiry {
    /// The message that has raised it. The sender's list is newer than this one.
    cause: Input,
    /// The sender's latest message of each type since.
    later: Vec<Input>,
}

impl Runtime {
    /// Returns `input`, unless it is withheld.
    pub(super) fn screen(&mut self, input: Input) -> Option<Input> {
        let Some(message) = message_of(&input) else { return Some(input) };
        self.notice_unknown_candidate(message);
        if !self.features.asks_peers || !self.must_ask_as_founder(message) {
            return Some(input);
        }
        let (sender, kind) = (MemberId(message.from), message.r#type());
        match self.inquiries.entry(sender) {
            Entry::Vacant(vacant) => {
                vacant.insert(Inquiry { cause: input, later: Vec::new() });
                self.actions.push_back(Action::AskPeers(sender));
            }
            Entry::Occupied(inquiry) => {
                let later = &mut inquiry.into_mut().later;
                later.retain(|other| message_of(other).is_some_and(|other| other.r#type() != kind));
                later.push(input);
            }
        }
        None
    }

    /// Takes the result of [`Action::AskPeers`]. If that settles nothing, the sender's next message asks again.
    pub(super) fn take_member_lists(&mut self, sender: MemberId, lists: &[(MemberId, Vec<Member>)]) {
        let Some(Inquiry { cause, later }) = self.inquiries.remove(&sender) else { return };
        if self.admits_as_founder(sender, lists) {
            self.handle(cause);
        }
        later.into_iter().for_each(|input| self.handle(input));
    }
}

fn message_of(input: &Input) -> Option<&Message> {
    match input {
        Input::Message(message) | Input::Snapshot(message) => Some(message),
        _ => None,
    }
}
