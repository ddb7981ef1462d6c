//! Linearizable reads that need not wait for a long entry, because it does not touch their keys (contract C30).

use crate::apply_stage::ApplyStage;
use crate::reads::Reads;
use apply::Outlook;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use types::RequestId;

/// The confirmed reads whose read index an [`Outlook`] covers. Their handlers poll it; the usual reply still follows.
#[derive(Debug, Default)]
pub struct EarlyReads {
    is_open: AtomicBool,
    offer: Mutex<Option<Offer>>,
}

#[derive(Debug)]
struct Offer {
    outlook: Arc<Outlook>,
    reads: BTreeSet<RequestId>,
}

impl EarlyReads {
    /// Whether a long entry with a known outcome is being applied.
    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    /// An outlook that reaches the read index of the read `id`.
    pub fn outlook_for(&self, id: RequestId) -> Option<Arc<Outlook>> {
        let offer = self.is_open().then(|| self.offer.lock())?;
        offer.as_ref().filter(|offer| offer.reads.contains(&id)).map(|offer| offer.outlook.clone())
    }

    fn set(&self, offer: Option<Offer>) {
        self.is_open.store(offer.is_some(), Ordering::Relaxed);
        // Dropped outside the lock: an outlook can hold all keys of a lease.
        let _old = std::mem::replace(&mut *self.offer.lock(), offer);
    }
}

/// The member's side.
pub(crate) struct Lookahead {
    shared: Arc<EarlyReads>,
    /// Of the entry that follows the applied index, which is the first value.
    current: Option<(types::LogIndex, Arc<Outlook>)>,
    /// The entry after the covered ones is not foreseeable.
    is_complete: bool,
}

impl Lookahead {
    pub fn new(shared: Arc<EarlyReads>) -> Self {
        shared.set(None);
        Self { shared, current: None, is_complete: false }
    }

    /// To be called after each pass of apply.
    pub fn update(&mut self, apply: &ApplyStage, reads: &Reads) {
        let (applier, applied) = (apply.applier(), apply.applier().applied().0);
        if self.current.take_if(|(before, _)| *before != applied).is_some() {
            self.shared.set(None);
        }
        if self.current.is_none() {
            (self.current, self.is_complete) =
                (applier.outlook().map(|outlook| (applied, outlook.into())), false);
        }
        let Some((_, outlook)) = &mut self.current else { return };
        let covered = usize::try_from(outlook.covered().0 - applied.0 - 1).unwrap_or(usize::MAX);
        for entry in apply.waiting().skip(covered) {
            self.is_complete = self.is_complete || !applier.extend_outlook(Arc::make_mut(outlook), entry);
            if self.is_complete {
                break;
            }
        }
        let ready = reads.confirmed().filter(|(index, _)| *index <= outlook.covered());
        let reads = ready.flat_map(|(_, reads)| reads).copied().collect();
        self.shared.set(Some(Offer { outlook: outlook.clone(), reads }));
    }
}
