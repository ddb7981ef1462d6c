//! The RPCs of a recovery. Each attempt reads a batch of keys, plans, and writes under a compare, so any can be repeated.

use super::batch::{self, Limits};
use super::plan::{Outcome, Pending, Policy, Put, Step};
use super::rejection::{Rejection, explain};
use super::report::Report;
use cli::{Failure, Flags};
use client::{Client, Code, Error};
use proto::etcdserverpb as pb;
use proto::mvccpb::KeyValue;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub(super) struct Transfer<'a> {
    client: &'a Client,
    report: &'a mut Report,
    policy: Policy,
    is_dry_run: bool,
    retry_timeout: Duration,
    limits: Limits,
    /// At most one key more than a batch of [`Limits::INITIAL`].
    pending: Vec<Pending>,
}

impl<'a> Transfer<'a> {
    pub fn new(client: &'a Client, flags: &Flags, report: &'a mut Report) -> Self {
        Self {
            client,
            report,
            policy: Policy {
                overwrites: flags.bool("overwrite"),
                drops_expired_leases: flags.bool("without-expired-leases"),
            },
            is_dry_run: flags.bool("dry-run"),
            retry_timeout: flags.duration("retry-timeout"),
            limits: Limits::INITIAL,
            pending: Vec::new(),
        }
    }

    /// Reports an outcome for each of `keys`, unless it fails.
    pub async fn run(
        mut self,
        mut keys: impl Iterator<Item = Result<KeyValue, Failure>>,
    ) -> Result<(), Failure> {
        let (mut failing_since, mut conflicts) = (None, 0);
        loop {
            while self.batch_len() == self.pending.len()
                && let Some(key) = keys.next()
            {
                self.pending.push(Pending::new(key?));
            }
            if self.pending.is_empty() {
                return Ok(());
            }
            let mut outcomes = vec![None; self.batch_len()];
            let attempted = self.attempt(&mut outcomes).await;
            if outcomes.iter().any(Option::is_some) {
                (failing_since, conflicts) = (None, 0);
            }
            self.settle(outcomes);
            let Err(error) = attempted else {
                conflicts += 1;
                if conflicts > CONFLICTS_MAX {
                    return Err(Failure::error("clients keep creating and deleting these keys; stop them"));
                }
                continue;
            };
            let is_new = failing_since.is_none();
            let failing_for = failing_since.get_or_insert_with(Instant::now).elapsed();
            if Rejection::of(&error) != Rejection::Transient || failing_for >= self.retry_timeout {
                return Err(Failure::error(explain(&error)));
            }
            if is_new {
                self.report.retrying(&error);
            }
            tokio::time::sleep(failing_for.clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)).await;
        }
    }

    fn batch_len(&self) -> usize {
        self.limits.fitting(self.pending.iter().map(|key| &key.archived))
    }

    /// Reports and forgets the keys that have an outcome.
    fn settle(&mut self, outcomes: Vec<Option<Outcome>>) {
        let mut outcomes = outcomes.into_iter();
        self.pending.retain(|key| {
            let outcome = outcomes.next().flatten();
            outcome.inspect(|outcome| self.report.key(&key.archived.key, *outcome)).is_none()
        });
    }

    /// Tries to find the outcomes of the first pending keys. Those left open are for the next attempt.
    async fn attempt(&mut self, outcomes: &mut [Option<Outcome>]) -> Result<(), Error> {
        let count = outcomes.len();
        let read = batch::read(self.pending[..count].iter().map(|key| &key.archived));
        let live = match self.client.txn(read).await {
            Ok(response) => batch::found(response, count).ok_or_else(|| Error::Status {
                code: Code::Internal,
                message: "the response does not match the request; check that --endpoints names etcd"
                    .to_owned(),
            })?,
            Err(error) => {
                match Rejection::of(&error) {
                    Rejection::TooManyOps | Rejection::TooLarge if count > 1 => self.limits.halve_keys(count),
                    Rejection::TooLarge => outcomes[0] = Some(Outcome::TooLarge),
                    _ => return Err(error),
                }
                return Ok(());
            }
        };
        let (mut leases, mut puts) = (BTreeMap::new(), Vec::new());
        for (position, (key, live)) in self.pending.iter_mut().zip(live).enumerate() {
            loop {
                match key.plan(live.as_ref(), leases.get(&key.archived.lease).copied(), self.policy) {
                    Step::CheckLease(id) => {
                        leases.insert(id, is_alive(self.client, id).await?);
                        continue;
                    }
                    Step::Done(outcome) => outcomes[position] = Some(outcome),
                    Step::Put(put) if self.is_dry_run => outcomes[position] = Some(put.outcome),
                    Step::Put(put) => puts.push((position, put)),
                }
                break;
            }
        }
        if puts.is_empty() { Ok(()) } else { self.write(&puts, outcomes).await }
    }

    /// `puts` have the positions of their keys.
    async fn write(&mut self, puts: &[(usize, Put)], outcomes: &mut [Option<Outcome>]) -> Result<(), Error> {
        let keys = || puts.iter().map(|(position, put)| (&self.pending[*position].archived, *put));
        let error = match self.client.txn(batch::write(keys())).await {
            Ok(response) => {
                // Otherwise the next read shows which key has changed.
                for (position, put) in puts.iter().filter(|_| response.succeeded) {
                    outcomes[*position] = Some(put.outcome);
                }
                return Ok(());
            }
            Err(error) => error,
        };
        match (Rejection::of(&error), puts) {
            (Rejection::TooLarge, [(position, _)]) => outcomes[*position] = Some(Outcome::TooLarge),
            (Rejection::TooLarge, _) => self.limits.halve_bytes(keys().map(|(key, _)| key)),
            (Rejection::TooManyOps, [_, _, ..]) => self.limits.halve_keys(puts.len()),
            _ => {
                puts.iter().for_each(|(position, put)| self.pending[*position].in_doubt = Some(put.outcome));
                return Err(error);
            }
        }
        Ok(())
    }
}

async fn is_alive(client: &Client, id: i64) -> Result<bool, Error> {
    Ok(client.lease_time_to_live(pb::LeaseTimeToLiveRequest { id, keys: false }).await?.ttl >= 0)
}

/// Attempts in a row that may settle no key, for a failed compare or a batch that is too large.
const CONFLICTS_MAX: u32 = 1000;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
