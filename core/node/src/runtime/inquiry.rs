//! Messages that Raft must not see until their sender has shown its member list.

use super::{Action, Runtime, State};
use crate::member::integrity::lost_log::voters_in;
use crate::member::io::Input;
use membership::Member;
use proto::raftpb::Message;
use raft::LogRecovery;
use std::collections::btree_map::Entry;
use types::MemberId;

/// An [`Action::AskPeers`] or [`Action::AskSender`] in flight. It outlasts a boot, so that no later message gets its result.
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
        if self.has_set_aside(message) {
            return None;
        }
        self.notice_stranger(message);
        let Some(question) = self.question_for(message) else { return Some(input) };
        let (sender, kind) = (MemberId(message.from), message.r#type());
        match self.inquiries.entry(sender) {
            Entry::Vacant(vacant) => {
                vacant.insert(Inquiry { cause: input, later: Vec::new() });
                self.actions.push_back(question);
            }
            Entry::Occupied(inquiry) => {
                let later = &mut inquiry.into_mut().later;
                later.retain(|other| message_of(other).is_some_and(|other| other.r#type() != kind));
                later.push(input);
            }
        }
        None
    }

    /// Takes the result of an inquiry. If that settles nothing, the sender's next message asks again.
    pub(super) fn take_member_lists(&mut self, sender: MemberId, lists: &[(MemberId, Vec<Member>)]) {
        let Some(Inquiry { cause, later }) = self.inquiries.remove(&sender) else { return };
        match cause {
            Input::Message(request) if self.must_ask_to_recover(&request) => {
                let list = lists.iter().find(|(peer, _)| *peer == sender);
                if let (Some((_, members)), State::Running(member)) = (list, &mut self.state) {
                    let has_learners = members.iter().any(|member| member.is_learner);
                    let request =
                        LogRecovery::with_list(member.id(), *request, &voters_in(members), has_learners);
                    member.handle(Input::Message(Box::new(request)));
                }
            }
            cause if self.admits_as_founder(sender, lists) => self.handle(cause),
            _ => {}
        }
        later.into_iter().for_each(|input| self.handle(input));
    }

    fn question_for(&self, message: &Message) -> Option<Action> {
        let sender = MemberId(message.from);
        if !self.features.asks_peers {
            None
        } else if self.must_ask_as_founder(message) {
            Some(Action::AskPeers(sender))
        } else {
            self.must_ask_to_recover(message).then_some(Action::AskSender(sender))
        }
    }

    /// Whether this member recovers its Raft log, and `message` may be the vote request of a Go member that is the other of two.
    fn must_ask_to_recover(&self, message: &Message) -> bool {
        let is_recovering =
            matches!(&self.state, State::Running(member) if member.recovers_among().is_some());
        is_recovering && LogRecovery::needs_list_for(message)
    }
}

fn message_of(input: &Input) -> Option<&Message> {
    match input {
        Input::Message(message) | Input::Snapshot(message) => Some(message),
        _ => None,
    }
}
