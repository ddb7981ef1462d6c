//! A recovering member withholds a vote request from Raft until its sender has shown its member list. That list tells whether the two
//! are the only voters (decision 27).

use super::{Runtime, State};
use crate::io::{Input, Output};
use crate::member::integrity::lost_log::{past_in, voters_in};
use membership::Member;
use proto::raftpb::Message;
use raft::{LogRecovery, SendersList};
use std::collections::btree_map::Entry;
use types::MemberId;

/// An [`Action::AskSender`] in flight. It outlasts a boot, so that no later request gets its result.
pub(super) struct Inquiry {
    /// The request that has raised it. The sender's list is newer than this one.
    cause: Box<Message>,
    /// The sender's latest request since.
    later: Option<Box<Message>>,
}

impl Runtime {
    /// Returns `input`, unless it is dropped or withheld.
    pub(super) fn screen(&mut self, input: Input) -> Option<Input> {
        if matches!(&input, Input::Message(message) | Input::Snapshot(message) if !self.admits_as_founder(message))
        {
            return None;
        }
        let is_recovering =
            matches!(&self.state, State::Running(member) if member.recovers_among().is_some());
        let request = match input {
            Input::Message(request) if is_recovering && LogRecovery::needs_list_for(&request) => request,
            input => return Some(input),
        };
        match self.inquiries.entry(MemberId(request.from)) {
            Entry::Vacant(vacant) => {
                self.outputs.push_back(Output::AskSender(*vacant.key()));
                vacant.insert(Inquiry { cause: request, later: None });
            }
            Entry::Occupied(inquiry) => inquiry.into_mut().later = Some(request),
        }
        None
    }

    /// Takes the result of an inquiry. Without a list, the request counts for what it says itself.
    pub(super) fn take_member_list(&mut self, sender: MemberId, members: Option<&[Member]>) {
        let Some(Inquiry { cause: mut request, later }) = self.inquiries.remove(&sender) else { return };
        if let State::Running(member) = &mut self.state {
            if let Some(members) = members {
                let list = SendersList {
                    voters: voters_in(members),
                    has_learners: members.iter().any(|member| member.is_learner),
                    past: past_in(members.iter().find(|listed| listed.id == member.id())),
                };
                *request = LogRecovery::with_list(member.id(), *request, &list);
            }
            member.handle(Input::Message(request));
        }
        if let Some(request) = later {
            self.handle(Input::Message(request));
        }
    }
}
