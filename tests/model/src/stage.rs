//! Prepares the state from which a search begins. The same properties are checked on the way there.

use crate::cluster::{Cluster, Move, STEPS_MAX};
use crate::member::{Action, Id, Work};
use crate::search::{Path, Violation};
use crate::table::{Step, Table};
use proto::raftpb::{Message, MessageType};
use std::rc::Rc;

pub struct Stage<'a> {
    table: &'a mut Table,
    cluster: Cluster,
    path: Option<Rc<Path>>,
    steps: usize,
    failure: Option<String>,
}

impl<'a> Stage<'a> {
    pub fn new(table: &'a mut Table, cluster: Cluster) -> Self {
        Self { table, cluster, path: None, steps: 0, failure: None }
    }

    /// Returns the prepared cluster, and the moves to it. The steps since the last move belong to the search.
    pub fn finish(self) -> Result<(Cluster, Option<Rc<Path>>), Violation> {
        match self.failure {
            Some(what) => Err(Violation { path: self.path, what }),
            None => Ok((self.cluster, self.path)),
        }
    }

    fn make(&mut self, choice: Move) -> &mut Self {
        if self.failure.is_none() {
            let steps = std::mem::take(&mut self.steps);
            self.path = Some(Rc::new(Path { before: self.path.take(), steps, choice }));
            self.failure = self.cluster.make(self.table, choice).err();
        }
        self
    }

    /// Runs until the next step is the wanted one, and returns false if the cluster is idle before that.
    fn run_until(&mut self, is_wanted: impl Fn(&Table, Step) -> bool) -> bool {
        while let Some(step) =
            self.cluster.next_step().filter(|_| self.failure.is_none() && self.steps < STEPS_MAX)
        {
            if is_wanted(self.table, step) {
                return true;
            }
            self.steps += 1;
            self.failure = self.cluster.advance(self.table).err();
        }
        false
    }

    fn interrupt(&mut self, choice: Move, is_wanted: impl Fn(&Table, Step) -> bool) -> &mut Self {
        let is_found = self.run_until(is_wanted);
        assert!(is_found || self.failure.is_some(), "the scenario waits for a step that never comes");
        self.make(choice)
    }

    /// Once the cluster is idle, `action` happens to member `id`.
    pub fn then(&mut self, id: Id, action: Action) -> &mut Self {
        self.run_until(|_, _| false);
        self.make(Move::Act(id, action))
    }

    /// Once the cluster is idle, member `id` crosses the partition.
    pub fn cross(&mut self, id: Id) -> &mut Self {
        self.run_until(|_, _| false);
        self.make(Move::Cross(id))
    }

    /// Member 1 leads, and all members have a write and its commit index on disk.
    pub fn running(&mut self) -> &mut Self {
        self.then(1, Action::Timeout).then(1, Action::Write(0)).then(1, Action::Write(0))
    }

    /// Makes `choice` just before the next message that `is_wanted`.
    pub fn at(&mut self, choice: Move, is_wanted: impl Fn(&Message) -> bool) -> &mut Self {
        self.interrupt(
            choice,
            |table, step| matches!(step, Step::Deliver { message, .. } if is_wanted(table.message(message))),
        )
    }

    /// Holds back the next such message.
    pub fn delay(&mut self, kind: MessageType, from: u64, to: u64) -> &mut Self {
        self.at(Move::Hold, |message| (message.r#type(), message.from, message.to) == (kind, from, to))
    }

    /// Holds back the next such work of member `id`.
    pub fn stall(&mut self, id: Id, work: Work) -> &mut Self {
        self.interrupt(Move::Hold, |_, step| step == Step::Work(id, work))
    }

    /// Once the cluster is idle, the stalled work of member `id` is done.
    pub fn resume(&mut self, id: Id, work: Work) -> &mut Self {
        self.run_until(|_, _| false);
        self.make(Move::Release(Step::Work(id, work)))
    }

    /// Member `id` has the newest entry, and is cut off before it learns of the commit.
    pub fn cut_before_commit(&mut self, id: Id) -> &mut Self {
        self.at(Move::Cross(id), |it| {
            it.r#type() == MessageType::MsgApp && it.to == u64::from(id) && it.entries.is_empty()
        })
    }
}
