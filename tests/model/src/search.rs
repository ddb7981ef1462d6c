//! A breadth-first search by the number of moves, so the first violation has the fewest.

use crate::cluster::{Cluster, Move, STEPS_MAX};
use crate::fingerprint;
use crate::heal::Healer;
use crate::limits::{self, Wait};
use crate::member::{Action, Change, Id, ModelMember};
use crate::scenarios::Scenario;
use crate::table::{Step, Table};
use raft::LogRecovery;
use std::collections::{BTreeMap, HashSet};
use std::rc::Rc;
use types::MemberId;

/// A move, after so many undisturbed steps since the one before.
pub struct Path {
    pub before: Option<Rc<Path>>,
    pub steps: usize,
    pub choice: Move,
}

pub struct Violation {
    pub path: Option<Rc<Path>>,
    pub what: String,
}

/// The undisturbed run after a move.
struct Run {
    start: Cluster,
    path: Option<Rc<Path>>,
    /// The scenario's actions that were taken, with one bit for each.
    used: u32,
    /// So many of its states were new.
    length: usize,
}

pub struct Search<'a> {
    scenario: &'a Scenario,
    table: &'a mut Table,
    healer: Healer,
    seen: HashSet<u64>,
    /// The idle states, each of which was healed.
    pub healed: usize,
    pub waits: BTreeMap<Wait, usize>,
}

impl<'a> Search<'a> {
    pub fn new(scenario: &'a Scenario, table: &'a mut Table) -> Self {
        Self {
            scenario,
            table,
            healer: Healer::default(),
            seen: HashSet::new(),
            healed: 0,
            waits: BTreeMap::new(),
        }
    }

    pub fn states(&self) -> usize {
        self.seen.len()
    }

    /// Checks every state that up to `depth` moves reach from `start`. `progress` gets the number of moves and of states.
    pub fn run(
        &mut self,
        start: Cluster,
        path: Option<Rc<Path>>,
        depth: u8,
        mut progress: impl FnMut(u8, usize),
    ) -> Result<(), Violation> {
        let length = self.check(start.clone(), 0).map_err(|what| Violation { path: path.clone(), what })?;
        let mut runs = vec![Run { start, path, used: 0, length }];
        for moves in 1..=depth {
            for run in std::mem::take(&mut runs) {
                let branches = self.branch(run, moves == depth)?;
                runs.extend(branches.into_iter().filter(|_| moves < depth));
                progress(moves, self.states());
            }
        }
        Ok(())
    }

    /// Makes every possible move in every new state of `run`.
    fn branch(&mut self, run: Run, is_last: bool) -> Result<Vec<Run>, Violation> {
        let (mut cluster, mut branches) = (run.start, Vec::new());
        for steps in 0..run.length {
            for (choice, used) in self.moves(&cluster, run.used) {
                // No move would be left to release the copy.
                if is_last && choice == Move::Repeat {
                    continue;
                }
                let (mut start, path) =
                    (cluster.clone(), Some(Rc::new(Path { before: run.path.clone(), steps, choice })));
                match start.make(self.table, choice).and_then(|()| self.check(start.clone(), used)) {
                    Ok(0) => {}
                    Ok(length) => branches.push(Run { start, path, used, length }),
                    Err(what) => return Err(Violation { path, what }),
                }
            }
            cluster.advance(self.table).expect("the run was checked");
        }
        Ok(branches)
    }

    /// Runs until the cluster is idle, and heals it. Stops at a known state, and returns the number of new ones.
    fn check(&mut self, mut cluster: Cluster, used: u32) -> Result<usize, String> {
        let mut passed = Vec::new();
        loop {
            let state = fingerprint::of(&(&cluster, used));
            if passed.contains(&state) || passed.len() > STEPS_MAX {
                return Err("the members send each other messages without end".to_owned());
            }
            if !self.seen.insert(state) {
                return Ok(passed.len());
            }
            passed.push(state);
            if cluster.next_step().is_none() {
                break;
            }
            cluster.advance(self.table)?;
        }
        self.healed += 1;
        if let Some(wait) = self.healer.heal(self.table, &mut cluster)? {
            *self.waits.entry(wait).or_default() += 1;
        }
        Ok(passed.len())
    }

    fn moves(&self, cluster: &Cluster, used: u32) -> Vec<(Move, u32)> {
        let mut moves = match cluster.next_step() {
            Some(Step::Deliver { to, .. }) => {
                return [Move::Hold, Move::Repeat, Move::Cross(to)].map(|it| (it, used)).into();
            }
            Some(Step::Work(..)) => return vec![(Move::Hold, used)],
            None => Vec::from_iter(cluster.held.iter().map(|step| (Move::Release(*step), used))),
        };
        for member in cluster.running(self.table) {
            moves
                .extend([Move::Act(member.id, Action::Timeout), Move::Cross(member.id)].map(|it| (it, used)));
            for (position, action) in self.scenario.actions.iter().enumerate() {
                let choice = Move::Act(member.id, *action);
                let is_left = used & 1 << position == 0 && moves.iter().all(|(other, _)| *other != choice);
                if is_left && self.is_possible(cluster, member, *action) {
                    moves.push((choice, used | 1 << position));
                }
            }
        }
        moves
    }

    fn is_possible(&self, cluster: &Cluster, member: &ModelMember, action: Action) -> bool {
        match action {
            Action::Change(Change::Remove(id)) => {
                let rest = member.raft.voters().clone().without(MemberId(id.into()));
                let rest = rest.abstaining(|id| cluster.member(self.table, id.0 as Id).disk.is_recovering);
                member.leads() && LogRecovery::is_possible(&rest)
            }
            // A follower would only forward these.
            Action::Write(_)
            | Action::Change(_)
            | Action::Transfer(_)
            | Action::StepDown
            | Action::Compact => member.leads(),
            Action::AskForRepair(to) | Action::Report(to) => to != member.id,
            Action::SaveCopy | Action::RestoreCopy => unreachable!("only a preparation has old copies"),
            Action::Read(_) => member.raft.status().leader.is_some(),
            Action::Wipe | Action::WipeAsFounder(_) => limits::may_wipe(self.table, cluster, member.id),
            Action::Timeout | Action::Crash | Action::Restart | Action::Exit => true,
        }
    }
}
