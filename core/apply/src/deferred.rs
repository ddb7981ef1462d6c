//! Responses of writes that apply leaves to the client's thread (contract C21).
//!
//! The store keeps every state that a transaction passed through, so its ranges and previous key-values can be read after
//! it. Apply then neither waits for them nor holds them, and the replicated state does not depend on them.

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
    pub responses: Option<Arc<DeferredResponses>>,
    holds: Vec<CompactionHold>,
}

impl Deferral {
    /// See `Applier::delays_compaction`.
    pub fn delays_compaction(&mut self, revision: i64, is_overdue: bool) -> bool {
        self.holds.retain(|hold| !hold.is_released());
        if is_overdue {
            for hold in &self.holds {
                hold.overrule(revision);
            }
        }
        self.holds.iter().any(|hold| hold.delays(revision))
    }

    /// Takes the claim on the response to `id`, for which a local client may be waiting.
    pub fn take_claim(&self, id: RequestId) -> Recipient {
        let claim = self.responses.as_ref().and_then(|responses| responses.0.lock().remove(&id));
        claim.map_or(Recipient::Whole, Recipient::Deferring)
    }

    /// Holds back compactions until the rest of `response` has been read from `view`.
    pub fn defer(&mut self, view: View, response: Response) -> Box<DeferredResponse> {
        let (pending, hold) = PendingResponse::held(&view, response);
        if self.holds.len() == self.holds.capacity() {
            self.holds.retain(|hold| !hold.is_released());
            self.holds.reserve(self.holds.len());
        }
        self.holds.push(hold);
        Box::new(DeferredResponse { pending, view })
    }
}

/// Far more than Raft has in flight. The oldest claims are of proposals that never reached apply.
const CLAIMS_MAX: usize = 65_536;
