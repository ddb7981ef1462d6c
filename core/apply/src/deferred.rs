//! Responses of writes that apply leaves to the client's thread (contract C21).
//!
//! The store keeps every state that a transaction passed through, so its ranges and previous key-values can be read after
//! it. Apply then neither waits for them nor holds them, and the replicated state does not depend on them.

use crate::applier::Applier;
use crate::pending_response::PendingResponse;
use crate::response::Response;
use mvcc::{CompactionHold, View};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use types::RequestId;

/// The proposals whose handlers can finish a response. Apply builds the response of any other proposal whole.
#[derive(Default)]
pub struct DeferredResponses(Mutex<BTreeMap<RequestId, Weak<Slot>>>);

pub(crate) type Slot = Mutex<(usize, Option<Box<DeferredResponse>>)>;

/// A handler's claim on the response to its proposal. Once it is dropped, apply builds none.
pub struct Deferred(Arc<Slot>);

/// A response that still lacks key-values. The reply to its proposal has an empty body.
pub struct DeferredResponse {
    /// Finds the missing key-values. A compaction of the index waits until this is dropped.
    pub pending: PendingResponse,
    /// The view from which their records are read.
    pub view: View,
}

impl DeferredResponses {
    /// To be called before the transaction, deletion or lease revocation `id` is proposed.
    pub fn claim(&self, id: RequestId) -> Deferred {
        let (slot, mut claims) = (Arc::default(), self.0.lock());
        if claims.len() == CLAIMS_MAX {
            claims.pop_first();
        }
        claims.insert(id, Arc::downgrade(&slot));
        Deferred(slot)
    }
}

impl Deferred {
    /// After the reply: the keys that apply looked at, and the response if it is not in the reply.
    pub fn take(self) -> (usize, Option<Box<DeferredResponse>>) {
        std::mem::take(&mut self.0.lock())
    }
}

/// Who gets the response of an entry.
pub(crate) enum Recipient {
    /// No client of this member.
    None,
    /// A local client may be waiting, and needs the complete response.
    Whole,
    Deferring(Weak<Slot>),
}

impl Recipient {
    pub fn is_waiting(&self) -> bool {
        match self {
            Self::None => false,
            Self::Whole => true,
            Self::Deferring(slot) => slot.strong_count() > 0,
        }
    }
}

/// Apply's state for deferred responses: the handlers' claims, and the holds on compaction.
#[derive(Default)]
pub(crate) struct Deferral {
    responses: Option<Arc<DeferredResponses>>,
    holds: Vec<CompactionHold>,
}

impl Applier {
    /// Defers the responses that are claimed in `responses`. The caller must then ask [`Applier::delays_compaction`] before
    /// each step of an index compaction.
    pub fn defer_responses(&mut self, responses: Arc<DeferredResponses>) {
        self.deferral.responses = Some(responses);
    }

    /// Whether a deferred response still needs what a compaction at `revision` drops from the index. If the compaction
    /// `is_overdue` such responses fail instead.
    pub fn delays_compaction(&mut self, revision: i64, is_overdue: bool) -> bool {
        let holds = &mut self.deferral.holds;
        holds.retain(|hold| !hold.is_released());
        if is_overdue {
            holds.iter().for_each(|hold| hold.overrule(revision));
        }
        holds.iter().any(|hold| hold.delays(revision))
    }

    pub(crate) fn recipient_of(&self, id: RequestId) -> Recipient {
        if !self.has_waiting_client {
            return Recipient::None;
        }
        let claim = self.deferral.responses.as_ref().and_then(|responses| responses.0.lock().remove(&id));
        claim.map_or(Recipient::Whole, Recipient::Deferring)
    }

    /// Fills the slot of the entry that has just been applied.
    pub(crate) fn deliver(&mut self, slot: &Weak<Slot>, effort: usize, response: Option<Response>) {
        let Some(slot) = slot.upgrade() else { return };
        let response = response.map(|response| {
            let view = self.store.view(self.data.clone());
            let (pending, hold) = PendingResponse::held(&view, response);
            let holds = &mut self.deferral.holds;
            if holds.len() == holds.capacity() {
                holds.retain(|hold| !hold.is_released());
                holds.reserve(holds.len());
            }
            holds.push(hold);
            Box::new(DeferredResponse { pending, view })
        });
        *slot.lock() = (effort, response);
    }
}

/// Far more than Raft has in flight. The oldest claims are of proposals that never reached apply.
const CLAIMS_MAX: usize = 65_536;
