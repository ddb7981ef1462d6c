//! Numbers the states of members and the messages, and remembers each step of a member.
//!
//! A cluster has far more states than its members, so most steps of the search are lookups.

use crate::member::{Action, Effects, Id, MemberList, ModelMember, Work};
use prost::Message as _;
use proto::raftpb::{Entry, Message};
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StateId(u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId(u32);

/// Something that is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Step {
    Deliver { from: Id, to: Id, message: MessageId },
    Work(Id, Work),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    Action(Action),
    Message(MessageId, MemberList),
    Work(Work),
}

/// The result of an input.
pub struct Outcome {
    pub state: StateId,
    pub steps: Vec<Step>,
    pub committed: Vec<Entry>,
    pub reads: Vec<(u8, u64)>,
    /// The term that the member has just won.
    pub won: Option<u64>,
}

#[derive(Default)]
pub struct Table {
    members: Vec<ModelMember>,
    member_ids: HashMap<u64, StateId>,
    messages: Vec<Message>,
    message_ids: HashMap<Vec<u8>, MessageId>,
    outcomes: HashMap<(StateId, Input), Rc<Outcome>>,
}

impl Table {
    pub fn member(&self, id: StateId) -> &ModelMember {
        &self.members[id.0 as usize]
    }

    pub fn message(&self, id: MessageId) -> &Message {
        &self.messages[id.0 as usize]
    }

    pub fn add_member(&mut self, member: &ModelMember) -> StateId {
        *self.member_ids.entry(member.fingerprint()).or_insert_with(|| {
            self.members.push(member.clone());
            StateId(self.members.len() as u32 - 1)
        })
    }

    fn add_message(&mut self, from: Id, message: Message) -> Step {
        let to = message.to as Id;
        let message = *self.message_ids.entry(message.encode_to_vec()).or_insert_with(|| {
            self.messages.push(message);
            MessageId(self.messages.len() as u32 - 1)
        });
        Step::Deliver { from, to, message }
    }

    /// What `input` does to a member. The error is a fatal one of Raft, a failed assertion, or a violation of contract C13.
    pub fn outcome(&mut self, state: StateId, input: Input) -> Result<Rc<Outcome>, String> {
        if let Some(known) = self.outcomes.get(&(state, input)) {
            return Ok(known.clone());
        }
        let (mut member, mut effects) = (self.member(state).clone(), Effects::default());
        let (id, led) = (member.id, member.leads());
        catch_unwind(AssertUnwindSafe(|| self.run(&mut member, input, &mut effects)))
            .map_err(|_| format!("member {id} fails an assertion"))?
            .map_err(|error| format!("member {id} exits: {error}"))?;
        if member.campaigns_with_outdated_voters() {
            return Err(format!("member {id} campaigns with voters that it knows to be outdated"));
        }
        let Effects { messages, work, committed, reads } = effects;
        let mut steps: Vec<_> = messages.into_iter().map(|message| self.add_message(id, message)).collect();
        steps.extend(work.into_iter().map(|work| Step::Work(id, work)));
        let won = (member.leads() && !led).then(|| member.raft.status().term.0);
        let outcome = Rc::new(Outcome { state: self.add_member(&member), steps, committed, reads, won });
        self.outcomes.insert((state, input), outcome.clone());
        Ok(outcome)
    }

    fn run(&self, member: &mut ModelMember, input: Input, effects: &mut Effects) -> Result<(), raft::Error> {
        match input {
            Input::Action(action) => member.act(action, effects)?,
            Input::Message(id, list) => member.receive(self.message(id).clone(), list, effects)?,
            Input::Work(work) => member.work(work, effects)?,
        }
        member.settle(effects)
    }
}
