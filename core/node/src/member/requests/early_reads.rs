//! Linearizable reads that need not wait for a long entry, because it does not touch their keys (contract C30).

use crate::member::applying::apply_stage::ApplyStage;
use crate::member::requests::reads::Reads;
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

    fn add(&self, outlook: &Arc<Outlook>, reads: impl Iterator<Item = RequestId>) {
        let offer = &mut *self.offer.lock();
        let offer = offer.get_or_insert_with(|| Offer { outlook: outlook.clone(), reads: BTreeSet::new() });
        offer.outlook = outlook.clone();
        offer.reads.extend(reads);
        self.is_open.store(true, Ordering::Relaxed);
    }

    fn close(&self) {
        self.is_open.store(false, Ordering::Relaxed);
        // Dropped outside the lock: an outlook can hold all keys of a lease.
        let _old = self.offer.lock().take();
    }
}

/// Computes the outlook on the Raft thread, and publishes it in `EarlyReads`.
pub(crate) struct Lookahead {
    shared: Arc<EarlyReads>,
    /// The applied index, and the outlook of the entries that follow it.
    current: Option<(types::LogIndex, Arc<Outlook>)>,
    /// The outlook cannot grow, because the effect of the next entry is not known in advance.
    is_complete: bool,
    /// Confirmed rounds whose reads are in the offer. They stay confirmed until the entry ends.
    offered: usize,
}

impl Lookahead {
    pub fn new(shared: Arc<EarlyReads>) -> Self {
        shared.close();
        Self { shared, current: None, is_complete: false, offered: 0 }
    }

    /// To be called after each pass of apply.
    pub fn update(&mut self, apply: &ApplyStage, reads: &Reads) {
        let (applier, applied) = (apply.applier(), apply.applier().applied().0);
        if self.current.take_if(|(before, _)| *before != applied).is_some() {
            self.shared.close();
            self.offered = 0;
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
        let rounds =
            reads.confirmed().skip(self.offered).take_while(|(index, _)| *index <= outlook.covered());
        self.shared.add(outlook, rounds.inspect(|_| self.offered += 1).flat_map(|(_, reads)| reads).copied());
    }
}
