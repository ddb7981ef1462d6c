//! The state of the whole model: the members, what is in flight between them, and the history.
//!
//! Left alone, the cluster takes its steps in order until it is idle. A [`Move`] is anything else. Since any step can be held
//! back and released later, enough moves give every interleaving.

use crate::disk::Disk;
use crate::history::Observations;
use crate::member::{Action, Id, Kind, ModelMember};
use crate::table::{Input, StateId, Step, Table};
use proto::raftpb::Entry;
use std::collections::VecDeque;
use std::rc::Rc;

/// More steps without a timer or a client mean that members send each other messages forever.
pub const STEPS_MAX: usize = 2000;

/// No run has this many elections.
const TERM_MAX: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    Act(Id, Action),
    /// The next step waits. A message that is never released is lost.
    Hold,
    /// The next message arrives, and a copy of it waits.
    Repeat,
    Release(Step),
    /// The member changes to the other side of a partition.
    Cross(Id),
}

#[derive(Clone, Debug, Hash)]
pub struct Cluster {
    members: Vec<StateId>,
    queue: VecDeque<Step>,
    /// Sorted, each once.
    pub held: Vec<Step>,
    /// The members on the far side of the partition, with one bit per ID.
    pub cut_off: u8,
    writes: u8,
    has_lost_disk: bool,
    pub history: Rc<Observations>,
}

impl Cluster {
    /// Members beyond the founders run with an empty log, and wait to be added.
    pub fn new(table: &mut Table, members: Id, founders: Id, kind_of: impl Fn(Id) -> Kind) -> Self {
        let boot = |id| {
            let added = Disk { is_recovering: kind_of(id).newcomers & 1 << id != 0, ..Disk::default() };
            let disk = if id <= founders { Disk::bootstrapped(founders) } else { added };
            table.add_member(&ModelMember::boot(id, kind_of(id), disk, 0).expect("a new disk boots"))
        };
        let (members, history) =
            ((1..=members).map(boot).collect(), Observations::new(Disk::bootstrapped(founders).entries));
        Self {
            members,
            queue: VecDeque::new(),
            held: Vec::new(),
            cut_off: 0,
            writes: 0,
            has_lost_disk: false,
            history,
        }
    }

    pub fn member<'a>(&self, table: &'a Table, id: Id) -> &'a ModelMember {
        table.member(self.members[usize::from(id) - 1])
    }

    pub fn all<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a ModelMember> + Clone {
        self.members.iter().map(|state| table.member(*state))
    }

    pub fn running<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a ModelMember> + Clone {
        self.all(table).filter(|member| !member.has_exited())
    }

    pub fn next_step(&self) -> Option<Step> {
        self.queue.front().copied()
    }

    fn is_cut(&self, step: Step) -> bool {
        matches!(step, Step::Deliver { from, to, .. } if (self.cut_off >> from ^ self.cut_off >> to) & 1 == 1)
    }

    pub fn make(&mut self, table: &mut Table, choice: Move) -> Result<(), String> {
        match choice {
            Move::Act(id, action) => {
                let action = match action {
                    Action::Write(_) => {
                        self.writes += 1;
                        Action::Write(self.writes - 1)
                    }
                    Action::Read(_) => Action::Read(Observations::begin_read(&mut self.history)),
                    other => other,
                };
                self.has_lost_disk |= matches!(action, Action::Wipe | Action::WipeAsFounder(_));
                if action == Action::RestoreCopy {
                    Observations::restore_copy(&mut self.history);
                }
                self.feed(table, id, Input::Action(action))?;
            }
            Move::Hold | Move::Repeat => {
                let step = self.queue.pop_front().expect("a step is next");
                if let Err(position) = self.held.binary_search(&step) {
                    self.held.insert(position, step);
                }
                if choice == Move::Repeat {
                    self.take(table, step)?;
                }
            }
            Move::Release(step) => {
                self.held.retain(|held| *held != step);
                self.take(table, step)?;
            }
            Move::Cross(id) => {
                self.cut_off ^= 1 << id;
                self.queue = self.queue.iter().copied().filter(|step| !self.is_cut(*step)).collect();
            }
        }
        Ok(())
    }

    /// Takes the next step, if there is one.
    pub fn advance(&mut self, table: &mut Table) -> Result<(), String> {
        self.queue.pop_front().map_or(Ok(()), |step| self.take(table, step))
    }

    pub fn run_until_idle(&mut self, table: &mut Table) -> Result<(), String> {
        for _ in 0..STEPS_MAX {
            if self.queue.is_empty() {
                return Ok(());
            }
            self.advance(table)?;
        }
        Err("the members send each other messages without end".to_owned())
    }

    /// Ends the partition, loses the messages that wait, and lets stalled work go on.
    pub fn end_faults(&mut self) {
        self.cut_off = 0;
        self.queue.extend(self.held.drain(..).filter(|step| matches!(step, Step::Work(..))));
    }

    fn take(&mut self, table: &mut Table, step: Step) -> Result<(), String> {
        match step {
            // The transport rejects removed members.
            Step::Deliver { from, to, .. } if self.member(table, to).has_removed(from) => Ok(()),
            Step::Deliver { from, to, message } => {
                self.feed(table, to, Input::Message(message, self.member(table, from).list()))
            }
            Step::Work(id, work) => self.feed(table, id, Input::Work(work)),
        }
    }

    /// Once its nonce is committed, a newcomer cannot show that it has lost nothing.
    fn may_skip_terms(&self) -> bool {
        let is_nonce = |entry: &Entry| matches!(entry.data.as_deref(), Some([b'n', ..]));
        self.has_lost_disk || self.history.committed.iter().any(is_nonce)
    }

    fn feed(&mut self, table: &mut Table, id: Id, input: Input) -> Result<(), String> {
        if self.member(table, id).has_exited() {
            return Ok(());
        }
        let state = &mut self.members[usize::from(id) - 1];
        let outcome = table.outcome(*state, input)?;
        *state = outcome.state;
        if table.member(outcome.state).raft.status().term.0 > TERM_MAX && !self.may_skip_terms() {
            return Err(format!("member {id} skips terms for a member that has never voted"));
        }
        // An outcome lists all work that is due. Work that was due before keeps its place.
        let stays =
            |step: &Step| !matches!(step, Step::Work(of, _) if *of == id) || outcome.steps.contains(step);
        self.queue.retain(stays);
        self.held.retain(stays);
        for step in &outcome.steps {
            let is_known =
                matches!(step, Step::Work(..)) && (self.queue.contains(step) || self.held.contains(step));
            if !is_known && !self.is_cut(*step) {
                self.queue.push_back(*step);
            }
        }
        Observations::record(&mut self.history, id, &outcome)
    }
}
