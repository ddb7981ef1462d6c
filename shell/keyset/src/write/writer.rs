//! The RPCs that write keys. Each attempt reads a batch of keys, plans, and writes under a compare, so any can be repeated.

use super::batch::{self, Limits};
use super::plan::{Goal, Live, Outcome, Pending, Policy, Step, Write};
use super::report::Report;
use crate::Connection;
use crate::pages::PageSize;
use crate::rejection::{Rejection, explain};
use cli::Failure;
use client::{Code, Error};
use prost::Message as _;
use std::collections::BTreeMap;
use std::time::Instant;

/// Frees space in a prefix that is at its quota. Returns false if it cannot.
type MakeRoom<'a> = &'a mut dyn FnMut(&mut Report) -> Result<bool, Failure>;

pub(super) struct Writer<'a> {
    connection: &'a Connection,
    policy: Policy,
    make_room: MakeRoom<'a>,
    limits: Limits,
    /// The cluster's values may be far larger than the wanted ones, so a batch is read in parts.
    read_size: PageSize,
    /// At most one batch of [`Limits::INITIAL`], and one more key.
    pending: Vec<Pending>,
    pending_bytes: usize,
}

impl<'a> Writer<'a> {
    pub fn new(connection: &'a Connection, policy: Policy, make_room: MakeRoom<'a>) -> Self {
        Self {
            connection,
            policy,
            make_room,
            limits: Limits::INITIAL,
            read_size: PageSize::INITIAL,
            pending: Vec::new(),
            pending_bytes: 0,
        }
    }

    /// Adds a key that was not added before, and writes a batch if one is full.
    pub fn push(&mut self, goal: Goal, report: &mut Report) -> Result<(), Failure> {
        self.pending_bytes += batch::size_bytes(&goal);
        self.pending.push(Pending::new(goal));
        while !self.pending.is_empty() && self.limits.is_full(self.pending.len(), self.pending_bytes) {
            self.advance(report)?;
        }
        Ok(())
    }

    /// Reports an outcome for each key that has none yet, unless it fails.
    pub fn finish(mut self, report: &mut Report) -> Result<(), Failure> {
        while !self.pending.is_empty() {
            self.advance(report)?;
        }
        Ok(())
    }

    /// Makes attempts until at least one key has an outcome.
    fn advance(&mut self, report: &mut Report) -> Result<(), Failure> {
        let (mut failing_since, mut conflicts) = (None, 0);
        loop {
            let mut outcomes = vec![None; self.limits.fitting(self.pending.iter().map(|key| &key.goal))];
            let attempted = self.attempt(&mut outcomes, report.is_dry_run());
            let has_advanced = outcomes.iter().any(Option::is_some);
            self.settle(outcomes, report);
            match attempted {
                Ok(()) => conflicts += 1,
                Err(Failed::Write(error))
                    if Rejection::of(&error) == Rejection::Transient
                        && self.connection.pause(&error, *failing_since.get_or_insert_with(Instant::now)) => {
                }
                Err(Failed::Write(error))
                    if Rejection::of(&error) == Rejection::Full && (self.make_room)(report)? => {}
                Err(Failed::Read(error) | Failed::Write(error)) => {
                    return Err(Failure::error(explain(&error)));
                }
            }
            if has_advanced {
                return Ok(());
            }
            if conflicts > CONFLICTS_MAX {
                return Err(Failure::error("clients keep creating and deleting these keys; stop them"));
            }
        }
    }

    /// Reports and forgets the keys that have an outcome.
    fn settle(&mut self, outcomes: Vec<Option<Outcome>>, report: &mut Report) {
        let mut outcomes = outcomes.into_iter();
        self.pending.retain(|key| {
            let Some(outcome) = outcomes.next().flatten() else { return true };
            report.key(&key.goal, outcome);
            self.pending_bytes -= batch::size_bytes(&key.goal);
            false
        });
    }

    /// Tries to find the outcomes of the first pending keys. Those left open are for the next attempt.
    fn attempt(&mut self, outcomes: &mut [Option<Outcome>], is_dry_run: bool) -> Result<(), Failed> {
        let found = self.read(outcomes).map_err(Failed::Read)?;
        let (mut leases, mut writes) = (BTreeMap::new(), Vec::new());
        for (position, (key, live)) in self.pending.iter_mut().zip(found).enumerate() {
            loop {
                match key.plan(live, leases.get(&key.goal.lease()).copied(), self.policy) {
                    Step::CheckLease(id) => {
                        leases.insert(id, self.connection.is_lease_alive(id).map_err(Failed::Read)?);
                        continue;
                    }
                    Step::Done(outcome) => outcomes[position] = Some(outcome),
                    Step::Write(write) if is_dry_run => outcomes[position] = Some(write.outcome),
                    Step::Write(write) => writes.push((position, write)),
                }
                break;
            }
        }
        if writes.is_empty() { Ok(()) } else { self.write(&writes, outcomes).map_err(Failed::Write) }
    }

    /// What the cluster has of the keys of `outcomes`. It stops early at one of the cluster's limits.
    fn read(&mut self, outcomes: &mut [Option<Outcome>]) -> Result<Vec<Option<Live>>, Error> {
        let mut found = Vec::new();
        while found.len() < outcomes.len() {
            let count = self.read_size.keys().min(outcomes.len() - found.len());
            let goals = self.pending[found.len()..][..count].iter().map(|key| &key.goal);
            let response = match self.connection.look_up(&batch::read(goals.clone())) {
                Ok(response) => response,
                Err(error) => {
                    match Rejection::of(&error) {
                        Rejection::TooManyOps if count > 1 => self.limits.halve_keys(count),
                        Rejection::TooLarge if count > 1 => self.read_size.shrink(count),
                        Rejection::TooLarge => outcomes[found.len()] = Some(Outcome::TooLarge),
                        _ => return Err(error),
                    }
                    break;
                }
            };
            self.read_size.adapt(count, response.encoded_len());
            let live = batch::found(response, count).ok_or_else(|| Error::Status {
                code: Code::Internal,
                message: "the response does not match the request; check that --endpoints names etcd"
                    .to_owned(),
            })?;
            found.extend(goals.zip(live).map(|(goal, live)| live.map(|live| goal.compare(&live))));
        }
        Ok(found)
    }

    /// `writes` have the positions of their keys.
    fn write(&mut self, writes: &[(usize, Write)], outcomes: &mut [Option<Outcome>]) -> Result<(), Error> {
        let goals = || writes.iter().map(|(position, write)| (&self.pending[*position].goal, *write));
        let error = match self.connection.commit(&batch::write(goals())) {
            Ok(response) => {
                // Otherwise the next read shows which key has changed.
                for (position, write) in writes.iter().filter(|_| response.succeeded) {
                    outcomes[*position] = Some(write.outcome);
                }
                return Ok(());
            }
            Err(error) => error,
        };
        match (Rejection::of(&error), writes) {
            (Rejection::TooLarge, [(position, _)]) => outcomes[*position] = Some(Outcome::TooLarge),
            (Rejection::TooLarge, _) => self.limits.halve_bytes(goals().map(|(goal, _)| goal)),
            (Rejection::TooManyOps, [_, _, ..]) => self.limits.halve_keys(writes.len()),
            _ => {
                for (position, write) in writes {
                    self.pending[*position].in_doubt = Some(*write);
                }
                return Err(error);
            }
        }
        Ok(())
    }
}

enum Failed {
    /// The connection has already retried it.
    Read(Error),
    Write(Error),
}

/// Attempts in a row that may settle no key, for a failed compare or a batch that is too large.
const CONFLICTS_MAX: u32 = 1000;
