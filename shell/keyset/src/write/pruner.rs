//! Deletes the keys that the cluster has and the stream lacks.

use super::plan::{Goal, Policy};
use super::report::Report;
use super::writer::Writer;
use crate::{At, Connection, Pair, Stream, merge};
use cli::Failure;

type Pairs<'a> = Box<dyn Iterator<Item = Result<Pair, Failure>> + 'a>;

pub(super) struct Pruner<'a, 'b> {
    connection: &'a Connection,
    prefix: &'b [u8],
    wanted: &'b dyn Fn() -> Result<Stream<'a>, Failure>,
    policy: Policy,
    /// The keys that are still to be compared, and how many the cluster had at the start.
    rest: Option<(Pairs<'a>, u64)>,
    compared: u64,
    /// How many keys the next call of [`Pruner::make_room`] deletes.
    step: u64,
}

impl<'a, 'b> Pruner<'a, 'b> {
    pub fn new(
        connection: &'a Connection,
        prefix: &'b [u8],
        wanted: &'b dyn Fn() -> Result<Stream<'a>, Failure>,
        policy: Policy,
    ) -> Self {
        Self { connection, prefix, wanted, policy, rest: None, compared: 0, step: 1 }
    }

    /// Deletes a few keys ahead of time, because the prefix is at its quota. They become history, which may have a limit
    /// too, so the number starts at one and grows slowly. Returns false if none was left.
    pub fn make_room(&mut self, report: &mut Report) -> Result<bool, Failure> {
        let keys = self.step;
        self.step += keys.div_ceil(4);
        Ok(self.delete(keys, report)? > 0)
    }

    pub fn finish(mut self, report: &mut Report) -> Result<(), Failure> {
        self.delete(u64::MAX, report).map(drop)
    }

    /// Returns how many keys it has found to delete.
    fn delete(&mut self, keys_max: u64, report: &mut Report) -> Result<u64, Failure> {
        let (pairs, total) = match &mut self.rest {
            _ if !self.policy.prunes => return Ok(0),
            Some(rest) => rest,
            rest @ None => {
                let live = self.connection.keys(self.prefix, At::LiveKeys)?;
                let total = live.total();
                rest.insert((Box::new(merge(live, (self.wanted)()?)), total))
            }
        };
        let (mut no_room, mut found) = (|_: &mut Report| Ok(false), 0);
        let mut writer = Writer::new(self.connection, self.policy, &mut no_room);
        while found < keys_max
            && let Some(pair) = pairs.next().transpose()?
        {
            self.compared += u64::from(pair.old.is_some());
            report.pruning(self.compared.min(*total), *total);
            if let (Some(live), None) = (pair.old, pair.new) {
                writer.push(Goal::Delete(live.key), report)?;
                found += 1;
            }
        }
        writer.finish(report).map(|()| found)
    }
}
