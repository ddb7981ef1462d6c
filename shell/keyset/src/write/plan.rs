//! What becomes of each key. No I/O.

use bytes::Bytes;
use proto::mvccpb::KeyValue;

/// What the operator allows.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// Whether a key that the cluster has may be put.
    pub overwrites: bool,
    /// Whether the other keys under the prefix are deleted.
    pub prunes: bool,
    /// Whether a key with the right value is overwritten for having another lease.
    pub compares_leases: bool,
    /// What is done with keys that have a lease.
    pub leases: Leases,
}

/// What is done with keys that have a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leases {
    /// The lease is part of the key. If it has expired, the key is not written.
    Keep,
    /// As `Keep`, but a key whose lease has expired is written without one.
    KeepOrDrop,
    /// The key is treated as if it had no lease.
    Drop,
    /// The key is left out, whichever side has the lease.
    Skip,
}

/// What became of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// It was missing.
    Created,
    /// It was missing, and its lease was dropped.
    CreatedWithoutLease,
    /// It had another value or lease.
    Overwritten,
    /// It had another value or lease, and its lease was dropped.
    OverwrittenWithoutLease,
    /// It was pruned.
    Deleted,
    /// It is as wanted.
    Same,
    /// It has another value, and overwriting is not allowed.
    Differs,
    /// A client wrote or deleted it after it was first read here.
    Changed,
    /// It falls under [`Leases::Skip`].
    Leased,
    /// The cluster does not have its lease.
    LeaseExpired,
    /// The cluster rejects even a request with this key alone.
    TooLarge,
}

#[derive(Clone, Debug)]
pub(super) enum Goal {
    Put(KeyValue),
    Delete(Bytes),
}

impl Goal {
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Put(KeyValue { key, .. }) | Self::Delete(key) => key,
        }
    }

    /// 0 for none.
    pub fn lease(&self) -> i64 {
        if let Self::Put(kv) = self { kv.lease } else { 0 }
    }

    /// What planning needs of `live`. Its value may be large, and is not kept.
    pub fn compare(&self, live: &KeyValue) -> Live {
        let has_value = matches!(self, Self::Put(kv) if kv.value == live.value);
        Live { mod_revision: live.mod_revision, lease: live.lease, has_value }
    }
}

/// A key that the cluster has.
#[derive(Clone, Copy, Debug)]
pub(super) struct Live {
    mod_revision: i64,
    lease: i64,
    /// Whether it has the wanted value.
    has_value: bool,
}

/// A put or delete that must only happen while the key has `mod_revision`, which is 0 for a missing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Write {
    pub mod_revision: i64,
    pub lease: i64,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Done(Outcome),
    Write(Write),
    /// The step depends on whether this lease is alive.
    CheckLease(i64),
}

/// A key without an outcome yet.
#[derive(Debug)]
pub(super) struct Pending {
    pub goal: Goal,
    /// Its `mod_revision` in the cluster when it was first read.
    first_read: Option<i64>,
    /// A write that got no response, and may have been applied.
    pub in_doubt: Option<Write>,
}

impl Pending {
    pub fn new(goal: Goal) -> Self {
        Self { goal, first_read: None, in_doubt: None }
    }

    /// The next step, given what the cluster has and, if known, whether the wanted lease is alive.
    pub fn plan(&mut self, live: Option<Live>, is_lease_alive: Option<bool>, policy: Policy) -> Step {
        let mod_revision = live.map_or(0, |live| live.mod_revision);
        let first_read = *self.first_read.get_or_insert(mod_revision);
        if let Some(outcome) = self.reached(live, policy) {
            return Step::Done(outcome);
        }
        if mod_revision != first_read {
            return Step::Done(Outcome::Changed);
        }
        let (is_put, wanted_lease) = (matches!(self.goal, Goal::Put(_)), self.goal.lease());
        if is_put && live.is_some() && !policy.overwrites {
            return Step::Done(Outcome::Differs);
        }
        if policy.leases == Leases::Skip && (wanted_lease != 0 || live.is_some_and(|live| live.lease != 0)) {
            return Step::Done(Outcome::Leased);
        }
        let lease = match (policy.leases, is_lease_alive) {
            _ if wanted_lease == 0 => 0,
            (Leases::Drop, _) | (Leases::KeepOrDrop, Some(false)) => 0,
            (_, None) => return Step::CheckLease(wanted_lease),
            (_, Some(true)) => wanted_lease,
            (_, Some(false)) => return Step::Done(Outcome::LeaseExpired),
        };
        let outcome = match (live, lease == wanted_lease) {
            _ if !is_put => Outcome::Deleted,
            (Some(live), _) if live.has_value && live.lease == lease => return Step::Done(Outcome::Same),
            (None, true) => Outcome::Created,
            (None, false) => Outcome::CreatedWithoutLease,
            (Some(_), true) => Outcome::Overwritten,
            (Some(_), false) => Outcome::OverwrittenWithoutLease,
        };
        Step::Write(Write { mod_revision, lease, outcome })
    }

    /// The outcome if nothing is left to write.
    fn reached(&self, live: Option<Live>, policy: Policy) -> Option<Outcome> {
        let Goal::Put(wanted) = &self.goal else { return live.is_none().then_some(Outcome::Deleted) };
        let live = live.filter(|live| live.has_value)?;
        if let Some(write) = self.in_doubt.filter(|write| write.lease == live.lease) {
            return Some(write.outcome);
        }
        let wanted_lease = if policy.leases == Leases::Drop { 0 } else { wanted.lease };
        (live.lease == wanted_lease || !(policy.overwrites && policy.compares_leases))
            .then_some(Outcome::Same)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAUTIOUS: Policy =
        Policy { overwrites: false, prunes: false, compares_leases: false, leases: Leases::Keep };
    const BOLD: Policy = Policy { overwrites: true, leases: Leases::KeepOrDrop, ..CAUTIOUS };

    fn exact(leases: Leases) -> Policy {
        Policy { overwrites: true, prunes: true, compares_leases: true, leases }
    }

    fn wanted(lease: i64) -> Pending {
        Pending::new(Goal::Put(KeyValue { value: "old".into(), lease, ..KeyValue::default() }))
    }

    fn surplus() -> Pending {
        Pending::new(Goal::Delete("k".into()))
    }

    fn leased(value: &'static str, mod_revision: i64, lease: i64) -> Option<Live> {
        Some(wanted(0).goal.compare(&KeyValue {
            value: value.into(),
            mod_revision,
            lease,
            ..KeyValue::default()
        }))
    }

    fn live(value: &'static str, mod_revision: i64) -> Option<Live> {
        leased(value, mod_revision, 0)
    }

    fn write(mod_revision: i64, lease: i64, outcome: Outcome) -> Step {
        Step::Write(Write { mod_revision, lease, outcome })
    }

    #[test]
    fn only_missing_keys_are_put_unless_more_is_allowed() {
        let (old, new) = (live("old", 9), live("new", 9));
        for (lease, live, is_alive, policy, step) in [
            (0, None, None, CAUTIOUS, write(0, 0, Outcome::Created)),
            (0, old, None, BOLD, Step::Done(Outcome::Same)),
            (7, old, None, BOLD, Step::Done(Outcome::Same)),
            (7, new, None, CAUTIOUS, Step::Done(Outcome::Differs)),
            (0, new, None, BOLD, write(9, 0, Outcome::Overwritten)),
            (7, None, None, BOLD, Step::CheckLease(7)),
            (7, None, Some(true), BOLD, write(0, 7, Outcome::Created)),
            (7, None, Some(false), CAUTIOUS, Step::Done(Outcome::LeaseExpired)),
            (7, None, Some(false), BOLD, write(0, 0, Outcome::CreatedWithoutLease)),
            (7, new, Some(false), BOLD, write(9, 0, Outcome::OverwrittenWithoutLease)),
        ] {
            assert_eq!(wanted(lease).plan(live, is_alive, policy), step);
        }
    }

    #[test]
    fn an_exact_copy_has_the_leases_that_the_policy_names() {
        let (permanent, held) = (live("old", 9), leased("old", 9, 7));
        for (mut key, live, is_alive, leases, step) in [
            (wanted(7), held, None, Leases::Keep, Step::Done(Outcome::Same)),
            (wanted(7), permanent, Some(true), Leases::Keep, write(9, 7, Outcome::Overwritten)),
            (wanted(0), held, None, Leases::Keep, write(9, 0, Outcome::Overwritten)),
            (wanted(7), held, None, Leases::Drop, write(9, 0, Outcome::OverwrittenWithoutLease)),
            (wanted(7), permanent, None, Leases::Drop, Step::Done(Outcome::Same)),
            (wanted(7), permanent, Some(false), Leases::KeepOrDrop, Step::Done(Outcome::Same)),
            (wanted(7), None, None, Leases::Skip, Step::Done(Outcome::Leased)),
            (wanted(0), held, None, Leases::Skip, Step::Done(Outcome::Leased)),
            (surplus(), held, None, Leases::Skip, Step::Done(Outcome::Leased)),
            (surplus(), permanent, None, Leases::Skip, write(9, 0, Outcome::Deleted)),
            (surplus(), held, None, Leases::Keep, write(9, 0, Outcome::Deleted)),
        ] {
            assert_eq!(key.plan(live, is_alive, exact(leases)), step, "{key:?} {live:?} {leases:?}");
        }
    }

    #[test]
    fn a_write_of_another_client_is_never_overwritten() {
        let (before, during) = (live("new", 9), live("newer", 10));
        for (mut key, first, second) in [
            (wanted(0), None, during),
            (wanted(0), before, during),
            (wanted(0), before, None),
            (surplus(), before, during),
        ] {
            assert!(matches!(key.plan(first, None, BOLD), Step::Write(_)));
            assert_eq!(key.plan(second, None, BOLD), Step::Done(Outcome::Changed));
        }
    }

    #[test]
    fn a_write_without_a_response_counts_once_it_is_seen() {
        for (mut key, before, after, outcome) in [
            (wanted(0), None, live("old", 9), Outcome::Created),
            (wanted(7), live("old", 8), leased("old", 9, 7), Outcome::Overwritten),
            (surplus(), live("old", 8), None, Outcome::Deleted),
        ] {
            let plan = |key: &mut Pending, live| key.plan(live, Some(true), exact(Leases::Keep));
            let Step::Write(write) = plan(&mut key, before) else { panic!("{key:?} is not written") };
            key.in_doubt = Some(write);
            assert_eq!(plan(&mut key, before), Step::Write(write));
            assert_eq!(plan(&mut key, after), Step::Done(outcome));
        }
    }
}
