//! Room under a quota is claimed before a write is proposed, and until it is applied. So the writes of one member cannot overshoot together.

use super::{Ledger, Prefix, State};
use crate::prefix::{Amounts, Resource, UNLIMITED};
use smallvec::SmallVec;
use std::sync::Arc;

/// Amounts by the ID of a prefix.
type Parts = SmallVec<[(usize, Amounts); 1]>;

/// Room that is held until this is dropped.
#[derive(Debug, Default)]
pub struct Claim {
    ledger: Option<Arc<Ledger>>,
    parts: Parts,
    is_waiting: bool,
}

/// What a write would do to one prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    /// By the puts that create or grow a key.
    pub added: Amounts,
    /// By its deletes, and the puts that shrink a key.
    pub removed: Amounts,
    /// It has a put there that is not exempt.
    pub has_put: bool,
}

/// Why a write gets no room.
#[derive(Debug)]
pub enum Shortage {
    /// That depends on writes in flight. While this claim is held, they claim no more than they need, so that they end.
    Undecided(Claim),
    /// The prefix is over its quota.
    Exceeded(Excess),
}

/// The limit that rejects a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Excess {
    /// The prefix.
    pub prefix: Vec<u8>,
    /// Which of its limits.
    pub resource: Resource,
    /// What the prefix has.
    pub used: i64,
    /// What the write would add.
    pub added: i64,
    /// The limit.
    pub limit: i64,
}

impl Ledger {
    /// Claims room as if each of `puts`, a key and the most bytes that its record can have, created a key and replaced one too.
    /// This needs no look at the store. `None` means that [`Ledger::claim`] has to decide.
    #[inline]
    pub fn claim_roughly<'a>(self: &Arc<Self>, puts: impl Iterator<Item = (&'a [u8], i64)>) -> Option<Claim> {
        let (mut parts, mut fits) = (Parts::new(), true);
        let mut state = self.state.lock();
        for (key, bytes) in puts {
            state.for_each_prefix(key, |state, id| {
                let (prefix, amounts) = (&mut state.prefixes[id], Amounts::new(bytes, 1, bytes));
                if prefix.limits == NO_LIMITS {
                    return state.forget_if_idle(id);
                }
                prefix.claims += 1;
                prefix.claimed += amounts;
                parts.push((id, amounts));
                fits &= prefix.waiters == 0
                    && Resource::ALL
                        .iter()
                        .all(|&it| prefix.used[it] + prefix.claimed[it] <= prefix.limits[it]);
            });
        }
        if !fits {
            state.release(&parts, false);
            return None;
        }
        drop(state);
        Some(Claim { ledger: (!parts.is_empty()).then(|| self.clone()), parts, is_waiting: false })
    }

    /// Claims what a write adds to each of these prefixes, in a store that is compacted at `compacted`.
    ///
    /// # Errors
    /// There is no room, or that is not known yet.
    pub fn claim<'a>(
        self: &Arc<Self>,
        growths: impl Iterator<Item = (&'a [u8], Growth)>,
        compacted: i64,
    ) -> Result<Claim, Shortage> {
        let (mut parts, mut is_waiting, mut excess) = (Parts::new(), false, None);
        let mut state = self.state.lock();
        let is_history_stale = state.freed < compacted;
        for (text, growth) in growths.filter(|(_, growth)| growth.has_put) {
            state.for_each_prefix(text, |state, id| {
                let prefix = &mut state.prefixes[id];
                if prefix.text.as_deref() != Some(text) {
                    return state.forget_if_idle(id);
                }
                for resource in Resource::ALL {
                    match prefix.room_for(&growth, resource) {
                        Room::Enough => {}
                        Room::Undecided => is_waiting = true,
                        Room::None if resource == Resource::History && is_history_stale => is_waiting = true,
                        Room::None => {
                            let (used, limit) = (prefix.used[resource], prefix.limits[resource]);
                            let added = growth.added[resource] - growth.removed[resource];
                            // No delete helps while the history is over its limit.
                            if excess.is_none() || resource == Resource::History {
                                excess = Some(Excess { prefix: text.to_vec(), resource, used, added, limit });
                            }
                        }
                    }
                }
                prefix.claims += 1;
                parts.push((id, growth.added));
            });
        }
        for (id, amounts) in &mut parts {
            let prefix = &mut state.prefixes[*id];
            if is_waiting || excess.is_some() {
                *amounts = Amounts::default();
            }
            prefix.claimed += *amounts;
            prefix.waiters += usize::from(is_waiting);
        }
        drop(state);
        let claim = Claim { ledger: Some(self.clone()), parts, is_waiting };
        match excess {
            Some(excess) => Err(Shortage::Exceeded(excess)),
            None if is_waiting => Err(Shortage::Undecided(claim)),
            None => Ok(claim),
        }
    }

    /// Counts a write that a client was told exceeds the quota of `text`.
    pub fn count_rejection(&self, text: &[u8]) {
        self.state.lock().for_each_prefix(text, |state, id| {
            let prefix = &mut state.prefixes[id];
            prefix.rejected += u64::from(prefix.text.as_deref() == Some(text));
            state.forget_if_idle(id);
        });
    }
}

enum Room {
    Enough,
    Undecided,
    None,
}

impl Prefix {
    fn room_for(&self, growth: &Growth, resource: Resource) -> Room {
        let (used, claimed, limit) = (self.used[resource], self.claimed[resource], self.limits[resource]);
        let (added, removed) = match resource {
            // Any put can become history, also through a delete, which always passes.
            Resource::History => (0, 0),
            _ if growth.added[resource] == 0 => return Room::Enough,
            _ => (growth.added[resource], growth.removed[resource]),
        };
        let frees_as_much = added > 0 && added <= removed;
        if used + claimed + added <= limit {
            Room::Enough
        } else if used + added - removed > limit && !frees_as_much {
            Room::None
        } else if claimed > 0 {
            // Those writes may fail, may have been counted already, or may delete the same keys.
            Room::Undecided
        } else {
            Room::Enough
        }
    }
}

impl State {
    fn release(&mut self, parts: &[(usize, Amounts)], is_waiting: bool) {
        for &(id, amounts) in parts {
            let prefix = &mut self.prefixes[id];
            prefix.claims -= 1;
            prefix.claimed -= amounts;
            prefix.waiters -= usize::from(is_waiting);
            self.forget_if_idle(id);
        }
    }
}

impl Drop for Claim {
    #[inline]
    fn drop(&mut self) {
        if let Some(ledger) = &self.ledger {
            ledger.state.lock().release(&self.parts, self.is_waiting);
        }
    }
}

const NO_LIMITS: Amounts = Amounts::new(UNLIMITED, UNLIMITED, UNLIMITED);
