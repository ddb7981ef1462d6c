//! What becomes of each archived key. No I/O.

use proto::mvccpb::KeyValue;

/// What the operator allows.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Policy {
    pub overwrites: bool,
    pub drops_expired_leases: bool,
}

/// What became of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    PutBack,
    PutBackWithoutLease,
    Overwritten,
    OverwrittenWithoutLease,
    /// It has the archived value.
    Same,
    /// It has another value, and overwriting is not allowed.
    Differs,
    /// A client wrote or deleted it after it was first read here.
    Changed,
    LeaseExpired,
    /// The cluster rejects even a request with this key alone.
    TooLarge,
}

/// A put that must only happen while the key has `mod_revision`, which is 0 for a missing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Put {
    pub mod_revision: i64,
    pub lease: i64,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Done(Outcome),
    Put(Put),
    /// The step depends on whether this lease is alive.
    CheckLease(i64),
}

/// An archived key without an outcome yet.
#[derive(Debug)]
pub(super) struct Pending {
    pub archived: KeyValue,
    /// Its `mod_revision` in the cluster when it was first read.
    first_read: Option<i64>,
    /// The outcome of a put that got no response, and may have been applied.
    pub in_doubt: Option<Outcome>,
}

impl Pending {
    pub fn new(archived: KeyValue) -> Self {
        Self { archived, first_read: None, in_doubt: None }
    }

    /// The next step, given what the cluster has and, if known, whether the archived key's lease is alive.
    pub fn plan(&mut self, live: Option<&KeyValue>, is_lease_alive: Option<bool>, policy: Policy) -> Step {
        let mod_revision = live.map_or(0, |live| live.mod_revision);
        let first_read = *self.first_read.get_or_insert(mod_revision);
        if live.is_some_and(|live| live.value == self.archived.value) {
            return Step::Done(self.in_doubt.unwrap_or(Outcome::Same));
        }
        if mod_revision != first_read {
            return Step::Done(Outcome::Changed);
        }
        if live.is_some() && !policy.overwrites {
            return Step::Done(Outcome::Differs);
        }
        let lease = match (self.archived.lease, is_lease_alive) {
            (lease @ 0, _) | (lease, Some(true)) => lease,
            (lease, None) => return Step::CheckLease(lease),
            (_, Some(false)) if policy.drops_expired_leases => 0,
            (_, Some(false)) => return Step::Done(Outcome::LeaseExpired),
        };
        let outcome = match (live.is_some(), lease == self.archived.lease) {
            (false, true) => Outcome::PutBack,
            (false, false) => Outcome::PutBackWithoutLease,
            (true, true) => Outcome::Overwritten,
            (true, false) => Outcome::OverwrittenWithoutLease,
        };
        Step::Put(Put { mod_revision, lease, outcome })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAUTIOUS: Policy = Policy { overwrites: false, drops_expired_leases: false };
    const BOLD: Policy = Policy { overwrites: true, drops_expired_leases: true };

    fn archived(lease: i64) -> Pending {
        Pending::new(KeyValue { value: "old".into(), lease, ..KeyValue::default() })
    }

    fn live(value: &'static str, mod_revision: i64) -> KeyValue {
        KeyValue { value: value.into(), mod_revision, ..KeyValue::default() }
    }

    fn put(mod_revision: i64, lease: i64, outcome: Outcome) -> Step {
        Step::Put(Put { mod_revision, lease, outcome })
    }

    #[test]
    fn only_missing_keys_are_put_unless_more_is_allowed() {
        let (old, new) = (live("old", 9), live("new", 9));
        for (lease, live, is_alive, policy, step) in [
            (0, None, None, CAUTIOUS, put(0, 0, Outcome::PutBack)),
            (0, Some(&old), None, BOLD, Step::Done(Outcome::Same)),
            (7, Some(&new), None, CAUTIOUS, Step::Done(Outcome::Differs)),
            (0, Some(&new), None, BOLD, put(9, 0, Outcome::Overwritten)),
            (7, None, None, BOLD, Step::CheckLease(7)),
            (7, None, Some(true), BOLD, put(0, 7, Outcome::PutBack)),
            (7, None, Some(false), CAUTIOUS, Step::Done(Outcome::LeaseExpired)),
            (7, None, Some(false), BOLD, put(0, 0, Outcome::PutBackWithoutLease)),
            (7, Some(&new), Some(false), BOLD, put(9, 0, Outcome::OverwrittenWithoutLease)),
        ] {
            assert_eq!(archived(lease).plan(live, is_alive, policy), step);
        }
    }

    #[test]
    fn a_write_during_the_recovery_is_never_overwritten() {
        let (before, during) = (live("new", 9), live("newer", 10));
        for (first, second) in [(None, Some(&during)), (Some(&before), Some(&during)), (Some(&before), None)]
        {
            let mut key = archived(0);
            assert!(matches!(key.plan(first, None, BOLD), Step::Put(_)));
            assert_eq!(key.plan(second, None, BOLD), Step::Done(Outcome::Changed));
        }
    }

    #[test]
    fn a_put_without_a_response_counts_once_it_is_seen() {
        let mut key = archived(0);
        key.in_doubt = Some(Outcome::PutBack);
        assert_eq!(key.plan(None, None, CAUTIOUS), put(0, 0, Outcome::PutBack));
        assert_eq!(key.plan(Some(&live("old", 9)), None, CAUTIOUS), Step::Done(Outcome::PutBack));
    }
}
